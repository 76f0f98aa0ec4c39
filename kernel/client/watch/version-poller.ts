/**
 * Polls a cluster for the version that it serves at a path.
 *
 * The poller keeps using one server for as long as it serves the path. If none of the hosts that the user specified
 * does, it can fall back to peers that it discovered earlier.
 */
import * as pages from "../../boundary/status/status-page-parser.ts";
import { type Address, keyOf, nameOf, parentOf, type VPath } from "../../core/model/ids.ts";
import { currentTime, type ProbeResult, runTask, type UpdateRoutine } from "../update/routine.ts";
import { selectPeerAddresses } from "./fallback-servers.ts";
import { type ServedVersion, servedVersionOf } from "./served-version.ts";

/** How often to refresh the list of fallback servers, or to retry the user's hosts while a fallback is in use. */
const REDISCOVERY_INTERVAL_MS = 10_000;

export type VersionPollResult =
  | { readonly kind: "version"; readonly version: ServedVersion; readonly address: Address }
  /** The server is downloading a newer version, and does not report which version it currently serves. */
  | { readonly kind: "unreported" }
  /** None of the user's keys is allowed to read the path on this server. */
  | { readonly kind: "refused" }
  | { readonly kind: "nothing" | "not_configured" | "silent" };

export type PollerConfig = {
  readonly path: VPath;
  readonly entryPoints: readonly string[];
  /** Enables fallback servers. `isLocal` returns true for an address of the client's own machine. */
  readonly fallback?: { readonly isLocal: (address: Address) => boolean };
};

export type Poller = PollerConfig & {
  /** Servers too old to return the listing entry of a single path. From these we fetch the parent's whole listing. */
  readonly olderServers: Set<Address>;
  current: { readonly address: Address; readonly isFallback: boolean } | null;
  fallbacks: readonly Address[];
  rediscoverAt: number;
  /** How long the server took to respond to the last poll, excluding time spent on servers that did not respond. */
  responseMs: number;
  /** True if a request timed out during the last poll. */
  hasTimedOut: boolean;
};

export function createPoller(config: PollerConfig): Poller {
  const servers = { olderServers: new Set<Address>(), current: null, fallbacks: [] };
  return { ...config, ...servers, rediscoverAt: 0, responseMs: 0, hasTimedOut: false };
}

/** Polls the cluster, and polls again if the requests timed out while the user was answering a prompt. */
export function* pollVersion(poller: Poller): UpdateRoutine<VersionPollResult> {
  poller.hasTimedOut = false;
  const since = yield* currentTime();
  const [isDue, before] = [since >= poller.rediscoverAt, poller.current];
  const result = yield* queryAnyServer(poller, isDue && before?.isFallback === true ? null : before);
  const { current } = poller;
  if (current !== null && (isDue || current.address !== before?.address)) {
    if (!current.isFallback) yield* discoverFallbacks(poller, current.address);
    poller.rediscoverAt = (yield* currentTime()) + REDISCOVERY_INTERVAL_MS;
  }
  const wasBlocked = result.kind === "silent" && (yield* runTask("prompt", { since }));
  return wasBlocked ? yield* pollVersion(poller) : result;
}

/** Queries the preferred server, then the user's hosts, then the fallbacks, until one of them serves the path. */
function* queryAnyServer(poller: Poller, preferred: Poller["current"]): UpdateRoutine<VersionPollResult> {
  let last: VersionPollResult = { kind: "silent" };
  if (preferred !== null) last = yield* queryAndMeasure(poller, preferred.address);
  if (servesPath(last)) return last;
  poller.current = null;
  for (const name of poller.entryPoints) {
    for (const address of yield* runTask("resolve", { name })) {
      const result = yield* queryAndMeasure(poller, address);
      if (result.kind !== "silent" && last.kind !== "refused") last = result;
      if (!servesPath(result)) continue;
      poller.current = { address, isFallback: false };
      return result;
    }
  }
  for (const address of poller.fallbacks) {
    const result = yield* queryAndMeasure(poller, address);
    if (result.kind === "refused") last = result;
    if (!servesPath(result)) continue;
    poller.current = { address, isFallback: true };
    poller.fallbacks = [address, ...poller.fallbacks.filter((each) => each !== address)];
    return result;
  }
  return last;
}

function servesPath({ kind }: VersionPollResult): boolean {
  return kind !== "silent" && kind !== "refused" && kind !== "not_configured";
}

function* queryAndMeasure(poller: Poller, address: Address): UpdateRoutine<VersionPollResult> {
  const startedAt = yield* currentTime();
  const result = yield* queryServer(poller, address);
  poller.responseMs = result.kind === "silent" ? 0 : (yield* currentTime()) - startedAt;
  return result;
}

function* queryServer(poller: Poller, address: Address): UpdateRoutine<VersionPollResult> {
  const { path } = poller;
  const listing = yield* fetchListing(poller, address);
  if (listing.page === null) {
    if (listing.isForbidden || listing.isKeyRefused) return { kind: "refused" };
    // A server has no listing for a directory until the first image is uploaded, so use `/configs/` to check whether
    // it is configured for the directory.
    const configs = yield* probe(poller, address, "/configs/");
    if (configs.page === null) return { kind: configs.isForbidden ? "not_configured" : "silent" };
    if (!Object.hasOwn(configs.page, keyOf(path))) return { kind: "not_configured" };
    const depth = path.split("/").length - 2;
    const levels = (configs.page[keyOf(path)] as pages.JsonPage | null)?.["num_levels"] ?? depth;
    return { kind: levels === depth ? "nothing" : "not_configured" };
  }
  const { page, isForbidden, isKeyRefused } = yield* probe(poller, address, "/downloading/");
  if (page === null) return { kind: isForbidden || isKeyRefused ? "refused" : "silent" };
  const version = servedVersionOf(listing.page[path] ?? listing.page[nameOf(path)], page[path]);
  if (version === undefined) return { kind: "unreported" };
  return version === null ? { kind: "nothing" } : { kind: "version", version, address };
}

/** Fetches the listing entry for the path, or the whole listing of its parent from an older server. */
function* fetchListing(poller: Poller, address: Address): UpdateRoutine<ProbeResult> {
  const { path, olderServers } = poller;
  const timeoutAt = (yield* currentTime()) + pages.PAGE_TIMEOUT_MS;
  const [target = ""] = pages.newestPagePaths([path]);
  const newest = olderServers.has(address) ? null : yield* probe(poller, address, target);
  if (newest?.page?.[path] !== undefined) return newest;
  if (newest?.page === null && (yield* currentTime()) >= timeoutAt) return { ...newest, isForbidden: false };
  const listing = yield* probe(poller, address, pages.listPagePath(parentOf(path) ?? path));
  if (newest?.page === null && listing.page !== null) olderServers.add(address);
  return listing;
}

/**
 * Discovers fallback servers from a server's peers. A local server has only local fallbacks, because the user's
 * command relies on its directory.
 */
function* discoverFallbacks(poller: Poller, address: Address): UpdateRoutine<void> {
  const { path, fallback } = poller;
  if (fallback === undefined) return;
  const peers = yield* probe(poller, address, "/peers/");
  const { page } = yield* probe(poller, address, "/cluster/configs/");
  const configs = new Map(pages.parseClusterConfigsPage(page));
  const found = selectPeerAddresses(peers.page, (machine, other) => {
    const serves = configs.get(machine)?.includes(`/${keyOf(path)}`) ?? true;
    return serves && (fallback.isLocal(other) || !fallback.isLocal(address));
  });
  if (found.length > 0) poller.fallbacks = found; // Keep the old list, since a restarted server knows no peers yet.
}

function* probe(poller: Poller, address: Address, target: string): UpdateRoutine<ProbeResult> {
  const result = yield* runTask("probe", { address, target });
  poller.hasTimedOut ||= result.hasTimedOut;
  return result;
}
