/**
 * Anti-entropy for the logs, which carries records to returning and new servers.
 *
 *   gossiped digest differs -> digest of each directory -> digest of each bucket -> records of the buckets that differ
 *
 * A record normally arrives with its version, so a digest is compared only at the next gossip round, when it usually matches.
 * Logs can differ permanently, because servers have different directories, keys or limits. Every digest is therefore remembered once
 * its records have been processed. It is computed from what the peer sent, so a peer cannot claim a set that it withholds.
 */
import type { Address } from "../../core/model/ids.ts";
import { sample } from "../../core/base/prng.ts";
import { BUCKETS_PER_REQUEST_MAX } from "../../core/wire/limits.ts";
import type { Request, Response } from "../../core/wire/messages/message-types.ts";
import { recordIdOf } from "../../core/wire/record-codec.ts";
import { peerAt } from "../../gossip/peer-table.ts";
import { combineDigests, EMPTY_LOG_DIGEST } from "../../reconciliation/record-log.ts";
import { connectionTo, connSupports } from "../../rpc/connections.ts";
import { sendPeerRequest } from "../state/network-effects.ts";
import type { NodeState } from "../state/node-state.ts";
import {
  forgetReconciledLogs,
  type LogReconciliation,
  type RecordsState,
} from "../state/replication/records.ts";
import { markReconciled, saveErrorOf } from "./log-store.ts";
import { receiveRecords } from "./receive-records.ts";

export const REPORTED_MAX = 16;
/** Differs from every digest of a log. */
const UNKNOWN_DIGEST = "unknown";

/** Returns the field with the digest of all logs. It is absent if they are empty. */
export function logDigestFieldOf({ records, config }: NodeState): { readonly log?: string } {
  return records.digest !== EMPTY_LOG_DIGEST && config.features.includes("records")
    ? { log: records.digest }
    : {};
}

/** Handles the digest in a peer's gossip or listing. A server that is catching up compares at once. */
export function handlePeerLogDigest(node: NodeState, address: Address, digest: string | undefined): void {
  const { records: state } = node;
  if (
    digest === undefined ||
    isReconciled(state, digest, state.digest) ||
    !node.config.features.includes("records")
  )
    return;
  if (state.reported.size < REPORTED_MAX) state.reported.set(address, digest);
  if (!node.antiEntropy.catchUp.isDone && state.reconciliation === null) compareLogs(node);
}

/** Compares our logs with those of a peer that has not sent their digest. Only a peer that lists this server gossips it. */
export function requestLogComparison(node: NodeState, address: Address): void {
  const seenAt = peerAt(node.gossip.view, address)?.lastSeenAt ?? -Infinity;
  if (node.now.mono - seenAt > node.config.limits.silenceMs)
    handlePeerLogDigest(node, address, UNKNOWN_DIGEST);
}

/** Compares our logs with those of one of these peers, without waiting for its gossip. */
export function forceLogComparison(node: NodeState, addresses: readonly Address[]): void {
  for (const address of addresses) handlePeerLogDigest(node, address, UNKNOWN_DIGEST);
  compareLogs(node);
}

/** Returns true until the pending comparisons have ended, and the log of this directory is durable or cannot be written. */
export function isFetchingRecords({ records: state }: NodeState, key: string): boolean {
  const log = state.directories.get(key);
  return (
    (log !== undefined && saveErrorOf(log) === null && (log.unsaved.size > 0 || log.saving !== null)) ||
    state.reconciliation !== null ||
    [...state.reported.values()].some((digest) => !isReconciled(state, digest, state.digest))
  );
}

function isReconciled({ reconciled }: RecordsState, theirs: string, ours: string | undefined): boolean {
  return theirs === ours || reconciled.has(theirs);
}

/** Starts a reconciliation with one of the peers whose digest still differs. Called once per gossip round. */
export function compareLogs(node: NodeState): void {
  const { records: state } = node;
  if (node.now.mono >= state.forgetAt) forgetReconciledLogs(state, node.now);
  if (state.reconciliation !== null || state.reported.size === 0) return;
  const differing = [...state.reported].filter(([, digest]) => !isReconciled(state, digest, state.digest));
  state.reported.clear();
  for (const [address] of sample(node.runtime.prng, differing, 1)) {
    const conn = connectionTo(node.connections, address, node.now.mono, node.effects);
    if (conn !== null)
      state.reconciliation = { address, conn, queries: [{ expected: null }], isBusy: false, covered: [] };
  }
}

/** Sends the next request of the running reconciliation, or ends it. */
export function advanceReconciliation(node: NodeState): void {
  const { reconciliation } = node.records;
  if (reconciliation === null || reconciliation.isBusy) return;
  const { address, conn, queries, covered } = reconciliation;
  const [query] = queries;
  if (query === undefined) markReconciled(node.records, covered ?? []);
  else if (node.connections.conns.get(conn)?.open === false) return;
  else if (connSupports(node.connections, conn, "records")) {
    const { expected: _, ...scope } = query;
    reconciliation.isBusy = sendPeerRequest(
      node,
      address,
      { type: "GetRecords", ...scope },
      { kind: "records", reconciliation },
    );
  }
  if (!reconciliation.isBusy) node.records.reconciliation = null;
}

/** `response` is null if the request has failed. */
export function handleRecordsResponse(
  node: NodeState,
  reconciliation: LogReconciliation,
  response: Response | null,
): void {
  const { records: state } = node;
  const { address, queries } = reconciliation;
  const query = queries.shift();
  reconciliation.isBusy = false;
  if (response?.type !== "GetRecords" || query === undefined) {
    state.reconciliation = null;
    // Offers wait for a running comparison. If the next one started in this step, a slow peer could hold them forever.
    state.reported.clear();
    return;
  }
  const { directory, buckets, expected } = query;
  const parts = buckets === undefined ? [...response.digests.values()] : response.records.map(recordIdOf);
  const digest = parts.reduce(combineDigests, EMPTY_LOG_DIGEST);
  if (expected !== null && digest !== expected) reconciliation.covered = null;
  if (buckets !== undefined) {
    reconciliation.isBusy =
      receiveRecords(node, response.records, { kind: "peer", address, reconciliation }) === null;
    return;
  }
  reconciliation.covered?.push(digest);
  if (directory === undefined) {
    for (const [key, theirs] of response.digests) {
      const log = state.directories.get(key)?.log;
      if (log !== undefined && !isReconciled(state, theirs, log.digest))
        queries.push({ directory: key, expected: theirs });
    }
    return;
  }
  const ours = state.directories.get(directory)?.log.buckets;
  const differing = [...response.digests].filter(
    ([name, theirs]) =>
      /^\d{1,3}$/.test(name) && !isReconciled(state, theirs, ours?.get(Number(name))?.digest),
  );
  for (let at = 0; at < differing.length; at += BUCKETS_PER_REQUEST_MAX) {
    const batch = differing.slice(at, at + BUCKETS_PER_REQUEST_MAX);
    const digests = batch.map(([, theirs]) => theirs);
    reconciliation.covered?.push(...digests);
    queries.push({
      directory,
      buckets: batch.map(([name]) => Number(name)),
      expected: digests.reduce(combineDigests),
    });
  }
}

export function respondWithRecords(
  { directories }: RecordsState,
  { directory, buckets }: Extract<Request, { type: "GetRecords" }>,
): Response {
  const stored = directories.get(directory ?? "")?.log.buckets;
  const records = [...new Set(buckets)].flatMap((number) => [
    ...(stored?.get(number)?.records.values() ?? []),
  ]);
  const digests =
    directory === undefined
      ? Array.from(directories, ([key, { log }]) => [key, log.digest] as const)
      : Array.from(
          buckets === undefined ? (stored ?? []) : [],
          ([number, { digest }]) => [String(number), digest] as const,
        );
  return { type: "GetRecords", digests: new Map(digests), records };
}
