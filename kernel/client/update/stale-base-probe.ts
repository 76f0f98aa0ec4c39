/**
 * Checks whether other servers have a newer version than the one on which a change is about to be based.
 *
 * A server is behind if it was down or its check hook rejected a version. A change based on its copy would undo the
 * newer version on all other servers.
 */
import { type JsonPage, stringFieldOf } from "../../boundary/status/status-page-parser.ts";
import { parseRfc3339 } from "../../core/base/rfc3339.ts";
import { type Address, parseImageId, type VPath } from "../../core/model/ids.ts";
import { compareVersions, type VersionRank } from "../../reconciliation/version.ts";
import {
  currentTime,
  hasEnded,
  runTask,
  startTask,
  type TaskOf,
  type UpdateRoutine,
  waitUntil,
} from "./routine.ts";
import { asObject } from "../../boundary/status/json-values.ts";

/** Maximum number of peers to query. A small sample is enough, because few servers are behind at the same time. */
const QUERIED_PEERS_MAX = 8;
/**
 * Stop waiting for unresponsive peers after this time, provided that half of the peers have responded or failed. That
 * condition adapts the wait to a busy machine or slow link. Each request has its own timeout.
 */
const PEER_WAIT_MS = 500;

type PeerQuery = { readonly lookup: TaskOf<"resolve">; page: TaskOf<"page"> | null };

/** Returns the address of a peer of `server` that has a newer version, or null if none of the queried peers has one. */
export function* findServerWithNewerVersion(
  path: VPath,
  base: VersionRank,
  server: Address,
): UpdateRoutine<Address | null> {
  const cutoff = (yield* currentTime()) + PEER_WAIT_MS;
  const peers = yield* runTask("page", { address: server, target: "/peers/" });
  const queries: PeerQuery[] = [];
  for (const name of addressesIn(peers).slice(0, QUERIED_PEERS_MAX))
    queries.push({ lookup: yield* startTask("resolve", { name }), page: null });
  const target = `/overview/?path=${encodeURIComponent(path)}`;
  const countSettled = (): number => queries.filter(isSettled).length;
  for (;;) {
    for (const query of queries) {
      const address = addressToQuery(query);
      if (address !== null) query.page = yield* startTask("page", { address, target });
    }
    const isLate = (yield* currentTime()) >= cutoff;
    const required = isLate ? Math.ceil(queries.length / 2) : queries.length;
    if (countSettled() >= required) break;
    const canProceed = (): boolean =>
      countSettled() >= required || queries.some((each) => addressToQuery(each) !== null);
    yield* waitUntil(canProceed, isLate ? Infinity : cutoff);
  }
  const ahead = queries.find(({ page }) => {
    const version = versionIn(page?.result ?? null, path);
    return version !== null && version.image !== base.image && compareVersions(version, base) > 0;
  });
  return ahead?.page?.request.address ?? null;
}

/** Returns the peer's address if its name has been resolved, but its page has not been requested yet. */
function addressToQuery({ lookup, page }: PeerQuery): Address | null {
  return page === null ? (lookup.result?.[0] ?? null) : null;
}

function isSettled({ lookup, page }: PeerQuery): boolean {
  return page === null ? lookup.result?.length === 0 : hasEnded(page);
}

function addressesIn(peers: JsonPage | null): readonly string[] {
  return Object.values(peers ?? {}).flatMap((peer) => stringFieldOf(peer, "addr") ?? []);
}

function versionIn(page: JsonPage | null, path: VPath): VersionRank | null {
  const version = asObject(page?.["paths"])[path];
  const image = parseImageId(stringFieldOf(version, "image") ?? "");
  const timestamp = parseRfc3339(stringFieldOf(version, "timestamp") ?? "");
  return image === null || timestamp === null ? null : { image, timestamp };
}
