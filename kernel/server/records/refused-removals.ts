/**
 * Reports the paths that this server still serves, although a peer has deleted them or let them expire.
 *
 * A server refuses such a record if it does not accept the key, or if its policy differs from the peer's. It also keeps its
 * version if a later one has expired without evidence that it went live. The peer never takes the path back, so the cluster stays
 * divided until a user deletes or deploys the path again.
 *
 * Most expiries without evidence belong to failed deployments, which have removed nothing anywhere, so the server first asks its
 * peers. Neither their responses nor a refused record are verified, and they must cause nothing but this report.
 */
import { isSameProblem, type Problem, problemOf } from "../../boundary/status/problem-codes/catalog.ts";
import { isJsonObject } from "../../boundary/status/json-values.ts";
import { parsePathRules } from "../../boundary/status/record-pages.ts";
import { historyPagePath, parseJsonPage } from "../../boundary/status/status-page-parser.ts";
import { sampleMatching } from "../../core/base/prng.ts";
import { rfc3339 } from "../../core/base/rfc3339.ts";
import type { VPath, MonoMs } from "../../core/model/ids.ts";
import { type Statement, RECORD_KINDS } from "../../core/model/record.ts";
import { peersOf, servesPath } from "../../gossip/peer-table.ts";
import { getEntry } from "../../reconciliation/catalog.ts";
import { expiringVersionsOf } from "../../reconciliation/record-log.ts";
import type { VersionRank } from "../../reconciliation/version.ts";
import { setProblem } from "../state/monitoring/problems.ts";
import { requestPage } from "../state/network-effects.ts";
import type { NodeState } from "../state/node-state.ts";
import type { RefusedRemoval } from "../state/replication/records.ts";
import { expiredVersionsAfter, removalCauseOf, hasExpired } from "./removal-rules.ts";

const REFUSALS_MAX = 10_000;
const UNCONFIRMED = "unconfirmed";
const PEERS_PER_QUERY = 3;
const QUERIES_PER_ROUND_MAX = 4;
const QUERY_DELAY_MS = 2_000;
const QUERY_DELAY_MS_MAX = 600_000;

/** Remembers a peer's removal that we have refused. A new server may fetch the removed version only later. */
export function noteRefusedRecord(node: NodeState, statement: Statement, reason: string): void {
  const { kind, path, time } = statement;
  if (time > node.now.wall + node.config.limits.futureSkewMs) return;
  if (kind === RECORD_KINDS.delete) noteRefusal(node, path, { time, reason, expires: null });
  for (const { timestamp, expires } of expiringVersionsOf(statement))
    noteRefusal(node, path, { time: timestamp, reason, expires });
}

/** Remembers an expired version that is newer than the live one, which it has not removed. */
export function noteUnconfirmedExpiry(node: NodeState, path: VPath, live: VersionRank): void {
  for (const { timestamp, expires } of expiredVersionsAfter(node, path, live).slice(-1))
    noteRefusal(node, path, { time: timestamp, reason: UNCONFIRMED, expires });
}

function noteRefusal(
  node: NodeState,
  path: VPath,
  refusal: Pick<RefusedRemoval, "time" | "reason" | "expires">,
): void {
  const { refusedRemovals } = node.records;
  const known = refusedRemovals.get(path);
  const { committed } = getEntry(node.catalog, path);
  if (
    refusal.time < (committed?.timestamp ?? 0) ||
    (committed === null && refusedRemovals.size >= REFUSALS_MAX)
  )
    return;
  const isApplied = refusal.expires === null;
  // A record that was refused may have been accepted since.
  if (known?.time === refusal.time) known.reason = refusal.reason;
  // An expiry that may have had no effect does not displace a removal that has.
  if (known === undefined || (known.isApplied === isApplied ? refusal.time > known.time : isApplied))
    refusedRemovals.set(path, { ...refusal, isApplied, queryAt: node.now.mono, queries: 0 });
}

/** Called once per gossip round. It waits for the records in flight, which may have an acceptable signature or an approval. */
export function reportRefusedRemovals(node: NodeState): void {
  const { refusedRemovals, reconciliation, verifying } = node.records;
  if (reconciliation !== null || verifying > 0) return;
  let queries = 0;
  for (const [path, refusal] of refusedRemovals) {
    const { committed } = getEntry(node.catalog, path);
    const isSuperseded = committed !== null && committed.timestamp > refusal.time;
    if (isSuperseded) refusedRemovals.delete(path);
    const isServed = committed !== null && !isSuperseded && removalCauseOf(node, path, committed) === null;
    const isQueryDue = isServed && !refusal.isApplied && node.now.mono >= refusal.queryAt;
    if (isQueryDue && hasExpired(node, path, refusal.expires ?? 0) && queries++ < QUERIES_PER_ROUND_MAX)
      queryPeers(node, path, refusal);
    const problem = isServed && refusal.isApplied ? refusalProblem(refusal) : null;
    const subject = `deletion of ${path}` as const;
    if (!isSameProblem(node.problems.list.get(subject), problem)) setProblem(node, subject, problem);
  }
}

function queryPeers(node: NodeState, path: VPath, refusal: RefusedRemoval): void {
  refusal.queryAt = (node.now.mono +
    Math.min(QUERY_DELAY_MS * 2 ** refusal.queries++, QUERY_DELAY_MS_MAX)) as MonoMs;
  for (const { address } of sampleMatching(
    node.runtime.prng,
    peersOf(node.gossip.view),
    PEERS_PER_QUERY,
    servesPath(path),
  ))
    requestPage(node, { kind: "peer_history", address, refusal }, historyPagePath(path));
}

/** Handles a peer's `/history/PATH/` page. An older release reports an expiry even while it serves the path. */
export function handlePeerHistory(refusal: RefusedRemoval, body: Uint8Array | null): void {
  const page = parseJsonPage(body) ?? {};
  const { versions } = page;
  const isServed =
    Array.isArray(versions) && versions.some((row) => isJsonObject(row) && row["state"] === "present");
  refusal.isApplied ||= !isServed && (parsePathRules(page)?.expiredAt ?? null) !== null;
}

function refusalProblem({ time, reason }: RefusedRemoval): Problem {
  return reason === UNCONFIRMED
    ? problemOf("expiry_unconfirmed", { time: rfc3339(time) })
    : problemOf("removal_refused", { time: rfc3339(time), reason });
}
