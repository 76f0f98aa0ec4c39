/**
 * Decides which versions of a path its records have removed. A deletion removes every version that is not newer than itself,
 * and so does an expiring deployment once its time has come. A later deployment is therefore not affected by either.
 */
import { directoryAt } from "../../boundary/config.ts";
import type { VPath } from "../../core/model/ids.ts";
import { RECORD_KINDS } from "../../core/model/record.ts";
import { entriesAt, isRemoval } from "../../reconciliation/record-log.ts";
import { isOwnPeerEntry } from "../cluster/membership/failure-detector.ts";
import { isClockTrusted } from "../state/maintenance/retention-clock.ts";
import { isInKeepList, keepListProblemOf } from "../state/maintenance/retention.ts";
import type { NodeState } from "../state/node-state.ts";
import { logAt } from "../state/replication/records.ts";

export type RemovalCause = "path_deleted" | "path_expired";

/** Returns the time of the path's latest deletion in Unix milliseconds, or null. */
export function deletionTimeOf({ records }: NodeState, path: VPath): number | null {
  const deletions =
    logAt(records, path)
      .removals.get(path)
      ?.filter(({ statement }) => statement.kind === RECORD_KINDS.delete) ?? [];
  return deletions.length === 0
    ? null
    : deletions.reduce((latest, { statement }) => Math.max(latest, statement.time), 0);
}

/** Returns why a version with this timestamp must not be served, or null. */
export function removalCauseOf(node: NodeState, path: VPath, timestamp: number): RemovalCause | null {
  const removals = logAt(node.records, path).removals.get(path);
  if (removals === undefined) return null;
  if (timestamp <= (deletionTimeOf(node, path) ?? -1)) return "path_deleted";
  const rejected = node.hooks.persisted.get(path)?.refused?.timestamp;
  const isExpired = removals.some(
    ({ statement: { time, expires = Infinity } }) =>
      timestamp <= time && time !== rejected && hasExpired(node, path, expires),
  );
  return isExpired ? "path_expired" : null;
}

/** Returns the time at which the path expired, or null if it has not, or if a deletion or a deployment has come later. */
export function expiryTimeOf(node: NodeState, path: VPath): number | null {
  const latest = entriesAt(logAt(node.records, path), path).findLast(({ records }) =>
    records.some(({ statement }) => statement.kind !== RECORD_KINDS.approve),
  );
  const expires = latest?.records.find(({ statement }) => isRemoval(statement))?.statement.expires;
  return expires !== undefined && hasExpired(node, path, expires) ? expires : null;
}

/** Returns true if the time has passed, and the keep list does not protect the path. */
export function hasExpired(node: NodeState, path: VPath, expires: number): boolean {
  if (!hasPassed(node, expires)) return false;
  const directory = directoryAt(node.config, path);
  if (directory === undefined || isInKeepList(node.retention, path)) return false;
  return !directory.autoClean || keepListProblemOf(node.retention, directory) === null;
}

/**
 * Returns true if a time has passed beyond doubt: by our own clock, and by most of the clocks that we know. A server without
 * peers has nothing to compare with, so it believes no more time than has elapsed since it started.
 */
export function hasPassed(node: NodeState, time: number): boolean {
  const { now, records, membership, gossip, auth } = node;
  if (now.wall < time || !isClockTrusted(node.retention.clock, now)) return false;
  const hasPeers =
    !auth.isPeerListResolved ||
    [...gossip.view.listed.values()].some((entry) => !entry.isDelisted && !isOwnPeerEntry(node, entry));
  if (!hasPeers) return records.startedAt.wall + now.mono - records.startedAt.mono >= time;
  const samples = [...membership.clocks.samples.values()];
  const agreeing = samples.filter(({ offset }) => offset + now.mono >= time).length;
  return agreeing > 0 && 2 * (agreeing + 1) > samples.length + 1;
}
