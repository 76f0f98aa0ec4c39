/**
 * Chooses the servers at which a path is watched, and derives the path's version and status from their reports.
 *
 * The candidates are the user's hosts in order, and then the peers that those have listed. A path uses every candidate up to the
 * first that serves it, is neither isolated nor stuck, and is not behind a subscription or another server in use. Normally that is
 * the first host alone. A suspect server is thus supplemented and never dropped: the last server of a cluster stays in use, and the
 * watch returns to the first host once that has caught up.
 */
import { type Address, keyOf, type OpId } from "../../core/model/ids.ts";
import { withoutLocalAddresses } from "../local-addresses.ts";
import { READ_RESPONSE_TIMEOUT_MS } from "../read/reader.ts";
import { selectFallbacks } from "./fallback-servers.ts";
import { isLaterVersion } from "./served-version.ts";
import { createFeed, createLink, RETRY_MS, type StepContext } from "./server-link.ts";
import {
  type Fallbacks,
  type Feed,
  isDue,
  isNamed,
  type NamedHost,
  type ServedReport,
  type ServerLink,
  takeId,
  type WatchedPath,
  type WatcherState,
  type WatchStatus,
} from "./state.ts";
import { isBehindPath, updateStatuses } from "./subscription-status.ts";

/** The search for a server that is not isolated ends after this many that respond. */
const SOURCES_MAX = 8;
/** Servers notice the end of a partition at different times, so a shorter isolation is not reported. */
const ISOLATION_GRACE_MS = 3_000;

const START_RESULTS = {
  live: "ok",
  isolated: "ok",
  silent: "unreachable",
  refused: "may_not_read",
  not_configured: "nothing_there",
} as const;

type Choice = { readonly link: ServerLink; readonly feed: Feed };

export function planPath(context: StepContext, watched: WatchedPath): void {
  const { state, now } = context;
  const before = { report: watched.source?.report, status: watched.status };
  const { chosen, isSettled } = chooseServers(context, watched);
  for (const link of state.servers.values()) if (!chosen.has(link.address)) link.feeds.delete(watched.path);
  const choices = [...chosen.values()];
  watched.source = newestSourceOf(
    state,
    watched,
    choices.map(({ link }) => link),
  );
  const status = statusOf(choices);
  watched.isolatedSince = status === "isolated" ? (watched.isolatedSince ?? now) : null;
  const isCertain =
    status === "live" || (isSettled && choices.every(({ link }) => link.failure?.cause !== "lost"));
  if (isCertain && isDue(state, (watched.isolatedSince ?? -Infinity) + ISOLATION_GRACE_MS, now))
    watched.status = status;
  watched.isBlocked = isSettled && !choices.some(isReliable);
  updateStatuses(state, watched, isSettled, now);
  if (isCertain && isSettled) startSubscriptions(context, watched, choices, status);
  if (before.report !== watched.source?.report || before.status !== watched.status)
    for (const subscription of watched.subscriptions) state.changed.add(subscription);
}

/** `isSettled` is false while the choice depends on a lookup, or on a server's first response. */
function chooseServers(context: StepContext, watched: WatchedPath) {
  const { state } = context;
  const newest = newestSourceOf(state, watched, state.servers.values())?.report.version ?? null;
  const chosen = new Map<Address, Choice>();
  let sources = 0;
  for (const address of candidatesOf(context, watched)) {
    if (address === null) return { chosen, isSettled: false };
    if (chosen.has(address)) continue;
    const link = state.servers.get(address) ?? createLink(address);
    const feed = link.feeds.get(watched.path) ?? createFeed(watched);
    state.servers.set(address, link);
    link.feeds.set(watched.path, feed);
    chosen.set(address, { link, feed });
    const { report } = feed;
    // A server that returns reports its paths in batches. Those that are still to come keep their other servers.
    if (report === null && link.failure === null && !hasOtherReport(state, watched, chosen))
      return { chosen, isSettled: false };
    if (report?.kind !== "served") continue;
    if (feed.hasNewPeers && isNamed(state, address)) {
      learnFallbacks(state, watched, address, report);
      feed.hasNewPeers = false;
    }
    sources += 1;
    const isSuspect = !isReliable({ link, feed });
    if (sources === SOURCES_MAX || (!isSuspect && !isLaterVersion(newest, report.version))) break;
  }
  return { chosen, isSettled: true };
}

function isReliable({ link, feed: { watched, report } }: Choice): boolean {
  if (report?.kind !== "served") return false;
  return !link.isIsolated && report.isStuck !== true && !isBehindPath(watched, report);
}

function hasOtherReport(
  { servers }: WatcherState,
  { path }: WatchedPath,
  chosen: ReadonlyMap<Address, Choice>,
): boolean {
  return [...servers.values()].some(
    ({ address, feeds }) => !chosen.has(address) && feeds.get(path)?.report?.kind === "served",
  );
}

/** Yields null for a host whose first lookup is running. A host is looked up again whenever none of its addresses suffices. */
function* candidatesOf(context: StepContext, watched: WatchedPath): Generator<Address | null> {
  for (const host of context.state.hosts) {
    if (host.addresses === null) lookUp(context, host, 0);
    yield* host.addresses ?? [null];
    lookUp(context, host, RETRY_MS[watched.source === null ? "urgent" : "background"]);
  }
  for (const { addresses } of context.state.fallbacks.get(keyOf(watched.path))?.values() ?? [])
    yield* addresses;
}

function lookUp({ state, now, out }: StepContext, host: NamedHost, intervalMs: number): void {
  if (host.lookup !== null || !isDue(state, host.resolvedAt + intervalMs, now)) return;
  host.lookup = takeId(state) as OpId;
  out.push({ kind: "resolve", op: host.lookup, name: host.name });
}

/** A local server has only local fallbacks, because the user's command relies on its directory. */
function learnFallbacks(
  state: WatcherState,
  { path }: WatchedPath,
  from: Address,
  { peers }: ServedReport,
): void {
  const listed = peers.join();
  const fallbacks: Fallbacks = state.fallbacks.get(keyOf(path)) ?? new Map();
  // An empty list does not replace the old one, because a restarted server knows no peers yet.
  if (listed === "" || listed === fallbacks.get(from)?.listed) return;
  state.fallbacks.set(keyOf(path), fallbacks);
  const { isLocal } = state.config;
  const reachable = withoutLocalAddresses(peers as readonly Address[], [from]);
  for (const address of fallbacks.keys()) if (!isNamed(state, address)) fallbacks.delete(address);
  fallbacks.set(from, {
    listed,
    addresses: selectFallbacks(reachable, isLocal(from) ? isLocal : () => true),
  });
}

function newestSourceOf(
  state: WatcherState,
  { path }: WatchedPath,
  links: Iterable<ServerLink>,
): WatchedPath["source"] {
  let source: WatchedPath["source"] = null;
  for (const { address, feeds } of links) {
    const report = feeds.get(path)?.report;
    if (
      report?.kind === "served" &&
      (source === null || isLaterVersion(report.version, source.report.version))
    )
      source = { address, isFallback: !isNamed(state, address), report };
  }
  return source;
}

function statusOf(choices: readonly Choice[]): WatchStatus {
  const serving = choices.filter(({ feed }) => feed.report?.kind === "served");
  if (serving.length > 0) return serving.every(({ link }) => link.isIsolated) ? "isolated" : "live";
  const kinds = choices.map(({ feed }) => feed.report?.kind);
  return (["refused", "not_configured"] as const).find((kind) => kinds.includes(kind)) ?? "silent";
}

/** Gives each new subscription its first result, from responses and failures that came after it. A timeout is retried for a while. */
function startSubscriptions(
  { state, now }: StepContext,
  watched: WatchedPath,
  choices: readonly Choice[],
  status: WatchStatus,
): void {
  for (const subscription of watched.starting) {
    const { generation, createdAt } = subscription;
    const isConclusive = ({ link: { failure }, feed }: Choice): boolean => {
      if (failure === null) return feed.confirmed >= generation;
      if (watched.source !== null) return true;
      const mayBeSlow = status === "silent" && failure.cause === "timeout";
      return failure.at >= createdAt && (!mayBeSlow || now >= createdAt + READ_RESPONSE_TIMEOUT_MS);
    };
    if (!choices.every(isConclusive)) continue;
    subscription.start = START_RESULTS[status];
    if (subscription.onlyNew) subscription.latest = watched.source?.report.version ?? null;
    watched.starting.delete(subscription);
    state.changed.add(subscription);
  }
}
