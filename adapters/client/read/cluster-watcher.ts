/** Runs the kernel's watcher (`kernel/client/watch/watcher.ts`) against a real cluster, for as long as it has subscriptions. */
import { isIPv4 } from "node:net";
import { networkInterfaces } from "node:os";
import type { Subscription, SubscriptionOptions, WatcherState } from "../../../kernel/client/watch/state.ts";
import * as watcher from "../../../kernel/client/watch/watcher.ts";
import type { Address, VPath } from "../../../kernel/core/model/ids.ts";
import { normaliseHost, splitAddress } from "../../net/address.ts";
import { tryOr } from "../../process/io/os-error.ts";
import { now } from "../../runtime/clock.ts";
import type { Driver } from "../../runtime/driver.ts";
import type { Machine } from "../../runtime/ports.ts";
import type { ReadSettings } from "../settings.ts";

export type WatcherSettings = Pick<ReadSettings, "access" | "entryPoints" | "features">;

export type Watch = {
  readonly subscription: Subscription;
  /** Resolves when the subscription may have changed, or has ended. Rejects if the user's keys fail. One call at a time. */
  changed(): Promise<void>;
  readonly end: () => void;
};

type Run = { readonly stop: AbortController; feed: Driver["feed"] | null };
type Waiter = { readonly resolve: () => void; readonly reject: (error: unknown) => void };

export class ClusterWatcher {
  readonly settings: WatcherSettings;
  readonly #state: WatcherState;
  readonly #listeners = new Map<Subscription, (subscription: Subscription) => void>();
  readonly #waiters = new Map<Subscription, Waiter>();
  readonly #idleMs: number | null;
  #idleTimer: NodeJS.Timeout | undefined;
  #run: Run | null = null;
  #isWakeQueued = false;

  /** @param idleMs if set, the connections are suspended once no caller has been waiting for this long */
  constructor(settings: WatcherSettings, idleMs: number | null = null) {
    const { entryPoints, features } = settings;
    this.settings = settings;
    this.#idleMs = idleMs;
    this.#state = watcher.createWatcher({ entryPoints, features, isLocal: isLocalAddress });
  }

  /** Subscribes to a path until `end` or `stop`. `onChange` is called even while the caller is not waiting. */
  watch(
    path: VPath,
    options: SubscriptionOptions,
    stop: AbortSignal,
    onChange: (subscription: Subscription) => void = () => {},
  ): Watch {
    const subscription = watcher.subscribe(this.#state, path, options, now());
    const end = (): void => {
      stop.removeEventListener("abort", end);
      if (!this.#listeners.delete(subscription)) return;
      watcher.unsubscribe(this.#state, subscription);
      this.#resume(subscription);
      if (this.#listeners.size === 0) this.#suspend();
      else this.#wake();
    };
    const changed = (): Promise<void> =>
      new Promise((resolve, reject) => {
        if (!this.#listeners.has(subscription)) return resolve();
        this.#waiters.set(subscription, { resolve, reject });
        if (this.#run === null) void this.#start();
      });
    this.#listeners.set(subscription, onChange);
    stop.addEventListener("abort", end);
    if (stop.aborted) end();
    this.#wake();
    return { subscription, changed, end };
  }

  /** Requests the present state of a path. Resolves to null if no server serves it. */
  async query(path: VPath, stop: AbortSignal): Promise<Subscription["watched"]["source"]> {
    const watch = this.watch(path, {}, stop);
    try {
      const { subscription } = watch;
      // A new subscription would wait for a server that times out.
      while (subscription.start === "pending" && subscription.watched.status !== "silent" && !stop.aborted)
        await watch.changed();
      return subscription.watched.source;
    } finally {
      watch.end();
    }
  }

  async #start(): Promise<void> {
    const run: Run = { stop: new AbortController(), feed: null };
    const state = this.#state;
    this.#run = run;
    if (this.#idleMs !== null)
      this.#idleTimer = setTimeout(() => this.#waiters.size === 0 && this.#suspend(), this.#idleMs);
    const step: Machine["step"] = (event, at) => {
      if (this.#run !== run) return [{ kind: "stopped" }];
      const effects = watcher.step(state, event, at);
      if (state.changed.size > 0) queueMicrotask(() => this.#notify());
      return run.feed === null ? [{ kind: "ready" }, ...effects] : effects;
    };
    try {
      const { runClientMachine } = await import("../connection/client-driver.ts");
      const { access, features } = this.settings;
      await runClientMachine(
        { step, wakeAt: () => watcher.wakeAt(state) },
        {
          access,
          features,
          stop: run.stop.signal,
          ready: (feed) => (run.feed = feed),
          awaitsPushes: true,
        },
      );
    } catch (error) {
      if (this.#run !== run) return;
      this.#suspend();
      for (const { reject } of this.#waiters.values()) reject(error);
      this.#waiters.clear();
    }
  }

  #suspend(): void {
    const run = this.#run;
    this.#run = null;
    clearTimeout(this.#idleTimer);
    watcher.suspend(this.#state);
    run?.stop.abort();
  }

  /** Subscriptions that start or end together share one step, and therefore one request. */
  #wake(): void {
    if (this.#isWakeQueued) return;
    this.#isWakeQueued = true;
    queueMicrotask(() => {
      this.#isWakeQueued = false;
      this.#run?.feed?.({ kind: "wake" });
    });
  }

  #notify(): void {
    for (const subscription of this.#state.changed) {
      this.#state.changed.delete(subscription);
      this.#listeners.get(subscription)?.(subscription);
      this.#resume(subscription);
    }
  }

  #resume(subscription: Subscription): void {
    this.#waiters.get(subscription)?.resolve();
    if (this.#waiters.delete(subscription) && this.#waiters.size === 0) this.#idleTimer?.refresh();
  }
}

export function isLocalAddress(address: Address): boolean {
  const { host } = splitAddress(address);
  if (isIPv4(host) && host.startsWith("127.")) return true; // Loopback range (RFC 1122, section 3.2.1.3).
  // A sandbox may forbid the netlink sockets that this needs.
  const interfaces = tryOr([], () => Object.values(networkInterfaces()).flat());
  return interfaces.some((each) => each !== undefined && normaliseHost(each.address) === host);
}
