/** The connections, server health and concurrency limits of one command or one `Cluster`. */
import { CONCURRENT_RUNS_MAX } from "../../../kernel/client/pool/connection-pool.ts";
import { createServerMemory } from "../../../kernel/client/pool/server-memory.ts";
import { FEATURES, type Features } from "../../../kernel/core/features/feature.ts";
import type { MonoMs } from "../../../kernel/core/model/ids.ts";
import type { IdleAgents } from "../../net/http/page-agents.ts";
import { createClock } from "../../runtime/clock.ts";
import { RecentIndexes } from "../local/recent-indexes.ts";
import type { PooledSockets } from "./pooled-sockets.ts";

type RunKind = keyof typeof CONCURRENT_RUNS_MAX;

/** A program may call `connect` for every request and never close, so only the most recently used pools keep connections. */
const WARM_POOLS_MAX = 8;
/** The system resolver cannot be interrupted, and a DNS server that is down must not hold up `close` for long. */
const LOOKUP_WAIT_MS = 2_000;
const warmPools = new Set<ClientPool>();

export class ClientPool {
  readonly memory = createServerMemory();
  /** The protocol extensions that the client supports. */
  readonly features: Features;
  /** The WebSockets, by the features that they offer. */
  readonly sockets = new Map<string, PooledSockets>();
  readonly agents: IdleAgents = [];
  readonly indexes = new RecentIndexes();
  /** The hosts of a `Cluster`, which identify it whichever servers a call uses. A command may span several clusters. */
  readonly hosts: readonly string[] | null;
  readonly #lookups = new Set<Promise<void>>();
  readonly #runs = new Map<RunKind, { count: number; readonly waiting: Set<() => void> }>();

  constructor(features: Features = FEATURES, hosts: readonly string[] | null = null) {
    this.hosts = hosts;
    this.features = features;
  }

  /** Runs `work` when its kind is below its limit, or at its deadline, so that it can fail in its own way. */
  async limit<Value>(
    kind: RunKind,
    deadlineMs: number,
    signal: AbortSignal,
    work: (remainingMs: number) => Promise<Value>,
  ): Promise<Value> {
    const runs = this.#runs.get(kind) ?? { count: 0, waiting: new Set() };
    this.#runs.set(kind, runs);
    const queuedAt = performance.now();
    if (runs.count < CONCURRENT_RUNS_MAX[kind] || signal.aborted) runs.count += 1;
    else
      await new Promise<void>((admit) => {
        const clock = createClock();
        const start = (): void => {
          runs.waiting.delete(start);
          runs.count += 1;
          clock.close();
          signal.removeEventListener("abort", start);
          admit();
        };
        runs.waiting.add(start);
        signal.addEventListener("abort", start);
        clock.setAlarm((queuedAt + deadlineMs) as MonoMs, start);
      });
    try {
      signal.throwIfAborted();
      return await work(Math.max(0, deadlineMs - Math.floor(performance.now() - queuedAt)));
    } finally {
      const [next] = runs.waiting;
      if (--runs.count < CONCURRENT_RUNS_MAX[kind]) next?.();
    }
  }

  /** Registers a name lookup, and returns the function that ends it. */
  beginLookup(): () => void {
    let end = (): void => {};
    const lookup = new Promise<void>((ended) => (end = ended));
    this.#lookups.add(lookup);
    void lookup.then(() => this.#lookups.delete(lookup));
    return end;
  }

  /** Waits for the running name lookups, because each holds a socket. */
  async awaitLookups(): Promise<void> {
    let timer: NodeJS.Timeout | undefined;
    const timeout = new Promise((done) => (timer = setTimeout(done, LOOKUP_WAIT_MS)));
    await Promise.race([Promise.all(this.#lookups), timeout]);
    clearTimeout(timer);
  }

  markUsed(): void {
    warmPools.delete(this);
    const [oldest] = warmPools.add(this);
    if (warmPools.size > WARM_POOLS_MAX) oldest?.closeIdle();
  }

  closeIdle(): void {
    warmPools.delete(this);
    this.indexes.clear();
    for (const each of this.sockets.values()) each.closeIdle();
    for (const each of this.agents.splice(0)) each.destroy();
  }
}
