/**
 * The watcher: a state machine that follows the versions of any number of paths, with at most one connection to each server.
 * `failover.ts` chooses the servers of a path, and `server-link.ts` obtains their reports. Only `balancer-probe.ts` briefly opens a
 * second connection.
 *
 * The caller delivers a `wake` event after it subscribes or unsubscribes, and examines the subscriptions in `changed` after each
 * step. It takes a version when it is ready for one, so a slow caller skips to the newest.
 */
import type { Effect } from "../../boundary/effect.ts";
import type { Event } from "../../boundary/event.ts";
import type { Address, ImageId, MonoMs, Now, VPath } from "../../core/model/ids.ts";
import { advanceProbe, concludeProbe } from "./balancer-probe.ts";
import { planPath } from "./failover.ts";
import { isLaterVersion } from "./served-version.ts";
import { advanceLink, closeLink, expireLink, handleLinkEvent } from "./server-link.ts";
import type {
  NamedHost,
  ServedReport,
  Subscription,
  SubscriptionOptions,
  WatchedPath,
  WatcherConfig,
  WatcherState,
} from "./state.ts";

const IDLE_MS = 3_600_000;

export type VersionChange = NonNullable<ServedReport["version"]> & {
  /** The image of the previous change. */
  readonly old: ImageId | null;
  readonly source: NonNullable<WatchedPath["source"]>;
};

export function createWatcher(config: WatcherConfig): WatcherState {
  const hosts = config.entryPoints.map((name) => ({
    name,
    addresses: null,
    lookup: null,
    resolvedAt: -Infinity,
  }));
  return {
    config,
    hosts,
    paths: new Map(),
    servers: new Map(),
    fallbacks: new Map(),
    changed: new Set(),
    generation: 0,
    nextId: 1,
    wakeAt: 0,
  };
}

export function subscribe(
  state: WatcherState,
  path: VPath,
  { onlyNew = false, reportsResigning = false }: SubscriptionOptions,
  now: Now,
): Subscription {
  const generation = ++state.generation;
  const watched: WatchedPath = state.paths.get(path) ?? {
    path,
    subscriptions: new Set(),
    starting: new Set(),
    generation,
    source: null,
    status: "live",
    isolatedSince: null,
    isBlocked: false,
  };
  const subscription: Subscription = {
    onlyNew,
    reportsResigning,
    watched,
    generation,
    createdAt: now.mono,
    start: "pending",
    latest: null,
    removed: null,
    status: "live",
    behindSince: null,
  };
  state.paths.set(path, watched);
  watched.generation = generation;
  watched.subscriptions.add(subscription);
  watched.starting.add(subscription);
  return subscription;
}

export function unsubscribe(state: WatcherState, subscription: Subscription): void {
  const { path, subscriptions, starting } = subscription.watched;
  starting.delete(subscription);
  state.changed.delete(subscription);
  if (!subscriptions.delete(subscription) || subscriptions.size > 0) return;
  state.paths.delete(path);
  for (const { feeds } of state.servers.values()) feeds.delete(path);
}

/** Returns the served version if it is newer than the last one that the subscription has taken. */
export function takeChange(subscription: Subscription): VersionChange | null {
  const { watched, latest, start, reportsResigning } = subscription;
  const { source } = watched;
  const version = source?.report.version ?? null;
  if (start === "pending" || source === null || version === null) return null;
  // A server that is behind must not lower the time, even for the same image.
  if (!isLaterVersion(version, latest)) return null;
  subscription.latest = version;
  const old = latest?.image ?? null;
  return version.image !== old || reportsResigning ? { ...version, old, source } : null;
}

/** Forgets all connections and operations, which the caller has ended. The subscriptions continue at the next step. */
export function suspend(state: WatcherState): void {
  state.servers.clear();
  for (const host of state.hosts) host.lookup = null;
  for (const watched of state.paths.values()) {
    watched.source = null;
    for (const subscription of watched.subscriptions) subscription.behindSince = null;
  }
}

export function step(state: WatcherState, event: Event, { mono: now }: Now): readonly Effect[] {
  const out: Effect[] = [];
  const context = { state, now, out };
  state.wakeAt = now + IDLE_MS;
  for (const host of state.hosts)
    if (event.kind === "resolved" && event.op === host.lookup) recordLookup(host, event.addresses, now);
  for (const link of state.servers.values()) {
    for (const each of link.search?.probe == null ? [link] : [link, link.search.probe]) {
      handleLinkEvent(context, each, event);
      expireLink(context, each);
    }
    concludeProbe(context, link);
  }
  for (const watched of state.paths.values()) planPath(context, watched);
  for (const link of state.servers.values()) {
    advanceProbe(context, link);
    if (link.feeds.size > 0) advanceLink(context, link);
    else {
      closeLink(link, out);
      state.servers.delete(link.address);
    }
  }
  return out;
}

export function wakeAt(state: WatcherState): MonoMs {
  return state.wakeAt as MonoMs;
}

/** Known addresses keep their order, so that round-robin DNS does not move a watch, and they survive a failed lookup. */
function recordLookup(host: NamedHost, found: readonly Address[], now: number): void {
  const kept = (host.addresses ?? []).filter((each) => found.length === 0 || found.includes(each));
  host.addresses = [...new Set([...kept, ...found])];
  host.lookup = null;
  host.resolvedAt = now;
}
