/**
 * Builds the report that a server with the `watch` feature would push from the status pages of one without it. A poll covers all
 * paths that are watched there, and requests one page at a time, so that it needs one connection.
 */
import { DEFAULT_LIMITS } from "../../boundary/config.ts";
import { asArray, asObject } from "../../boundary/status/json-values.ts";
import type { PageResponse } from "../../boundary/status/relay.ts";
import * as pages from "../../boundary/status/status-page-parser.ts";
import { parseRfc3339 } from "../../core/base/rfc3339.ts";
import { keyOf, levelOf, nameOf, parentOf, type VPath } from "../../core/model/ids.ts";
import { isIsolated } from "../../core/model/isolation.ts";
import type { PathReport, WatchReport } from "../../core/wire/messages/watch-types.ts";
import { parseMissingVersion } from "../survey/history-page.ts";
import { parseListedVersions } from "../survey/survey.ts";
import { servedVersionOf } from "./served-version.ts";

/** Minimum interval between polls. The interval grows in proportion to the server's response time. */
const POLL_INTERVAL_MS = 1_000;
const POLL_BACKOFF_FACTOR = 20;
/** How often to read a server's peers. */
const REDISCOVERY_INTERVAL_MS = 10_000;

/** Yields the target of each page that it needs. */
type PageRoutine<Result> = Generator<string, Result, PageResponse>;
/** The result is null if the server does not respond. */
export type Poll = PageRoutine<WatchReport | null>;

export type PollMemory = {
  /** True for a server too old to return the listing entry of a single path. We fetch the parent's whole listing. */
  needsListings: boolean;
  rediscoverAt: number;
  isIsolated: boolean;
  /** `directories` is undefined for a peer that has not announced them. */
  peers: readonly { readonly address: string; readonly directories: readonly unknown[] | undefined }[];
};

export function createPollMemory(): PollMemory {
  return { needsListings: false, rediscoverAt: 0, isIsolated: false, peers: [] };
}

export function pollDelayMs(responseMs: number): number {
  return Math.max(POLL_INTERVAL_MS, responseMs * POLL_BACKOFF_FACTOR);
}

/** @param previous the paths to poll, each with its last report */
export function* pollServer(
  memory: PollMemory,
  previous: ReadonlyMap<VPath, PathReport | null>,
  now: number,
): Poll {
  const cache = new Map<string, PageResponse>();
  function* get(target: string): PageRoutine<PageResponse> {
    const response = cache.get(target) ?? (yield target);
    cache.set(target, response);
    return response;
  }
  const listings = yield* fetchListings(memory, [...previous.keys()], get);
  if (listings === null) return null;

  function* reportOn(path: VPath, listing: PageResponse): PageRoutine<PathReport | null> {
    if (isRefusal(listing)) return { kind: "refused" };
    const empty = { kind: "served", version: null, root: null, peers: [] } as const;
    if (listing.page === null) {
      // A server has no listing for a directory until the first image is uploaded.
      const { page, status } = yield* get("/configs/");
      if (page === null && status !== 403) return null;
      if (page === null || !Object.hasOwn(page, keyOf(path))) return { kind: "not_configured" };
      const levels = asObject(page[keyOf(path)])["num_levels"] ?? levelOf(path);
      return levels === levelOf(path) ? empty : { kind: "not_configured" };
    }
    const downloads = yield* get("/downloading/");
    if (downloads.page === null) return isRefusal(downloads) ? { kind: "refused" } : null;
    const version = servedVersionOf(listing.page[path] ?? listing.page[nameOf(path)], downloads.page[path]);
    if (version === null) return empty;
    const last = previous.get(path);
    const before = last?.kind === "served" ? last : empty;
    if (version === undefined) return before;
    if (version.image === before.version?.image && version.signed === before.version.signed) return before;
    const root = pages.stringFieldOf((yield* get("/configs/")).page?.[keyOf(path)], "directory");
    const history = yield pages.historyPagePath(path);
    if (history.timedOut === true) return null;
    // A listing also names a version whose files are missing.
    if (parseMissingVersion(history.page ?? {}, path)?.image === version.image) return empty;
    const listed = parseListedVersions(history.page ?? {}, path).find(({ image }) => image === version.image);
    return { ...empty, root, version: { ...version, annotations: listed?.annotations ?? {} } };
  }

  const paths = new Map<VPath, PathReport>();
  for (const [path, listing] of listings) {
    const report = yield* reportOn(path, listing);
    if (report === null) return null;
    paths.set(path, report);
  }
  for (const [path, report] of paths) {
    if (report.kind !== "served") continue;
    if (now >= memory.rediscoverAt) yield* discoverPeers(memory, now);
    const peers = memory.peers.filter(({ directories }) => directories?.includes(`/${keyOf(path)}`) ?? true);
    paths.set(path, { ...report, peers: peers.map(({ address }) => address) });
  }
  return { isIsolated: memory.isIsolated, paths };
}

function isRefusal({ status }: PageResponse): boolean {
  return status === 401 || status === 403;
}

/** Fetches a page with the listing entry of each path. Returns null after a timeout. */
function* fetchListings(
  memory: PollMemory,
  paths: readonly VPath[],
  get: (target: string) => PageRoutine<PageResponse>,
): PageRoutine<ReadonlyMap<VPath, PageResponse> | null> {
  const batches: PageResponse[] = [];
  for (const target of memory.needsListings ? [] : pages.newestPagePaths(paths)) {
    const batch = yield target;
    if (batch.timedOut === true) return null;
    batches.push(batch);
  }
  const listings = new Map<VPath, PageResponse>();
  for (const path of paths) {
    const listing =
      batches.find(({ page }) => page?.[path] !== undefined) ??
      (yield* get(pages.listPagePath(parentOf(path) ?? path)));
    if (listing.timedOut === true) return null;
    memory.needsListings ||= listing.page !== null && batches.every(({ page }) => page === null);
    listings.set(path, listing);
  }
  return listings;
}

function* discoverPeers(memory: PollMemory, now: number): PageRoutine<void> {
  memory.rediscoverAt = now + REDISCOVERY_INTERVAL_MS;
  const { page, date } = yield "/peers/";
  if (page === null) return;
  const peers = pages.parsePeersPage(page);
  const configs = new Map(pages.parseClusterConfigsPage((yield "/cluster/configs/").page));
  memory.peers = peers.map(([machine, { addr }]) => ({ address: addr, directories: configs.get(machine) }));
  const { page: status } = yield "/status/";
  // Only its problems show that a server receives gossip, but cannot connect to its peers.
  const problems = new Set(asArray(status?.["problems"]).map((each) => asObject(each)["about"]));
  // Both times are from the server's clock. Ciruela 0.6.12 has no `last_heard`, and never counts as isolated.
  const silencesMs = peers.map(([, { addr, lastHeard }]) => {
    if (problems.has(`peer ${addr}`)) return Infinity;
    const seenAt = parseRfc3339(lastHeard ?? "");
    return seenAt === null || date === undefined ? 0 : date - seenAt;
  });
  // `/peers/` omits the servers that have not been seen since a restart.
  const silent = asArray(asObject(status?.["peers"])["silent"]);
  const unseen = silent.filter((each) => asObject(each)["since"] === null).map(() => Infinity);
  memory.isIsolated = problems.has("network") || isIsolated([...silencesMs, ...unseen], DEFAULT_LIMITS);
  if (memory.isIsolated) memory.rediscoverAt = now; // A server that has just started must not cause a warning.
}
