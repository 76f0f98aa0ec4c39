/**
 * Looks for a better server behind a named address, which may be a load balancer, while a path cannot get new versions.
 *
 *   path is blocked -> backoff -> fresh connection -> reports of all paths -> replace the link's connection, or close the new one
 *
 * The probe is a second link to the same address. Its reports and failures are invisible until it replaces the first, so a worse
 * server changes no status, and the old connection misses no deletion.
 */
import { isBehindPath } from "./subscription-status.ts";
import { isLaterVersion } from "./served-version.ts";
import { advanceLink, closeLink, createFeed, createLink, dial, type StepContext } from "./server-link.ts";
import { type Feed, isDue, isNamed, type ServerLink } from "./state.ts";

/** The delay before the first probe doubles with each further one. */
const PROBE_BACKOFF_MS = { min: 3_000, max: 60_000 };

/** How useful a server is for a path. */
const RANKS = { unserved: 0, behind: 1, suspect: 2, healthy: 3 };

/** Starts, advances or cancels the probe of a link, as its paths require. */
export function advanceProbe(context: StepContext, link: ServerLink): void {
  const { state, now, out } = context;
  const isBlocked = [...link.feeds.values()].some(
    ({ watched, report }) => watched.isBlocked && report !== null,
  );
  if (!isBlocked || !isNamed(state, link.address)) {
    if (link.search?.probe != null) closeLink(link.search.probe, out);
    link.search = null;
    return;
  }
  const search = (link.search ??= { probe: null, since: now, backoffMs: PROBE_BACKOFF_MS.min });
  if (search.probe === null) {
    if (!isDue(state, search.since + search.backoffMs, now)) return;
    search.probe = createLink(link.address);
    dial(context, search.probe, { isFresh: true });
  }
  copyPaths(link, search.probe);
  advanceLink(context, search.probe);
}

/** Ends a probe that has failed or has reported every path. The link takes over its connection if that server is better. */
export function concludeProbe({ now, out }: StepContext, link: ServerLink): void {
  const { search } = link;
  if (search?.probe == null) return;
  const { probe } = search;
  copyPaths(link, probe);
  // Polls are not tied to a connection, so a second poller would learn nothing new.
  const isRedundant = probe.transport.kind === "polling" && link.transport.kind === "polling";
  const hasFailed = probe.failure !== null || isRedundant;
  if (!hasFailed && [...probe.feeds.values()].some(({ report }) => report === null)) return;
  link.search = { probe: null, since: now, backoffMs: Math.min(2 * search.backoffMs, PROBE_BACKOFF_MS.max) };
  if (hasFailed || !isBetter(probe, link)) return closeLink(probe, out);
  closeLink(link, out);
  link.transport = probe.transport;
  link.isIsolated = probe.isIsolated;
  link.dialledAt = probe.dialledAt;
  link.failure = null;
  for (const [path, feed] of probe.feeds) link.feeds.set(path, feed);
}

function copyPaths(link: ServerLink, probe: ServerLink): void {
  for (const [path, { watched }] of probe.feeds)
    if (link.feeds.get(path)?.watched !== watched) probe.feeds.delete(path);
  for (const [path, { watched }] of link.feeds)
    if (!probe.feeds.has(path)) probe.feeds.set(path, createFeed(watched));
}

/** Compares the total rank over all paths, because they share the connection. Newer versions break a tie. */
function isBetter(probe: ServerLink, link: ServerLink): boolean {
  let [ranks, versions] = [0, 0];
  for (const [path, offered] of probe.feeds) {
    const current = link.feeds.get(path) ?? offered;
    const [next, present] = [versionOf(offered), versionOf(current)];
    ranks += rankOf(probe, offered) - rankOf(link, current);
    versions += Number(isLaterVersion(next, present)) - Number(isLaterVersion(present, next));
  }
  return ranks === 0 ? versions > 0 : ranks > 0;
}

function versionOf({ report }: Feed) {
  return report?.kind === "served" ? report.version : null;
}

function rankOf({ isIsolated }: ServerLink, { watched, report }: Feed): number {
  if (report?.kind !== "served") return RANKS.unserved;
  if (isBehindPath(watched, report)) return RANKS.behind;
  return isIsolated || report.isStuck === true ? RANKS.suspect : RANKS.healthy;
}
