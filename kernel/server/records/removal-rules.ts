/**
 * Decides which versions of a path its records have removed.
 *
 * A deletion removes every version that is not newer than itself. An expiry belongs to its version. The log has it as soon as
 * one server accepts the upload, which a hook or a failure can still stop, so it removes older versions only with evidence that
 * its own went live: the client's confirmation, or this server's tombstone for it. Neither affects a later deployment.
 */
import { directoryAt } from "../../boundary/config.ts";
import type { VPath } from "../../core/model/ids.ts";
import { RECORD_KINDS } from "../../core/model/record.ts";
import { getEntry, headOf } from "../../reconciliation/catalog.ts";
import { expiryAt, isConfirmed } from "../../reconciliation/logged-version.ts";
import {
  entriesAt,
  type ExpiringVersion,
  expiringVersionsOf,
  recordsOf,
} from "../../reconciliation/record-log.ts";
import { sparseMetadataAt } from "../../reconciliation/sparse-metadata.ts";
import { isRollbackOf } from "../../reconciliation/version-role.ts";
import { type VersionRank, compareVersions, type Version } from "../../reconciliation/version.ts";
import { isOwnPeerEntry } from "../cluster/membership/roster.ts";
import { isClockTrusted } from "../state/maintenance/retention-clock.ts";
import { isInKeepList, keepListProblemOf } from "../state/maintenance/retention.ts";
import type { NodeState } from "../state/node-state.ts";
import { logAt } from "../state/replication/records.ts";

export type RemovalCause = "path_deleted" | "path_expired";

/** Returns the times of the path's deletions in Unix milliseconds, oldest first. */
export function deletionTimesOf({ records }: NodeState, path: VPath): readonly number[] {
  return (logAt(records, path).removals.get(path) ?? [])
    .flatMap(({ statement: { kind, time } }) => (kind === RECORD_KINDS.delete ? time : []))
    .toSorted((a, b) => a - b);
}

/** Returns the time of the path's latest deletion, or null. */
export function deletionTimeOf(node: NodeState, path: VPath): number | null {
  return deletionTimesOf(node, path).at(-1) ?? null;
}

/** Returns why a version must not be served, or null. */
export function removalCauseOf(node: NodeState, path: VPath, version: VersionRank): RemovalCause | null {
  const log = logAt(node.records, path);
  if (!log.removals.has(path)) return null;
  if (version.timestamp <= (deletionTimeOf(node, path) ?? -1)) return "path_deleted";
  const { committed, pending } = getEntry(node.catalog, path);
  // The rollback of a failed rollout must first replace that version, even if it has expired meanwhile.
  const isCancelling = [committed, pending].some((each) => each !== null && isRollbackOf(version, each));
  const isExpired =
    (!isCancelling && hasExpired(node, path, expiryAt(log, path, version) ?? Infinity)) ||
    expiredVersionsAfter(node, path, version).some((each) => wentLive(node, path, each));
  return isExpired ? "path_expired" : null;
}

/** Returns the versions after `version` that have an expiry, oldest first. */
export function expiringVersionsAfter(
  { records }: NodeState,
  path: VPath,
  version: VersionRank | null,
): readonly ExpiringVersion[] {
  return (logAt(records, path).removals.get(path) ?? [])
    .flatMap(({ statement }) => expiringVersionsOf(statement))
    .filter((each) => version === null || compareVersions(each, version) > 0)
    .toSorted(compareVersions);
}

/** Returns the versions after `version` whose time has come, whether or not they went live. */
export function expiredVersionsAfter(
  node: NodeState,
  path: VPath,
  version: VersionRank | null,
): readonly ExpiringVersion[] {
  return expiringVersionsAfter(node, path, version).filter(({ expires }) => hasExpired(node, path, expires));
}

export function wentLive({ catalog, records }: NodeState, path: VPath, version: VersionRank): boolean {
  const { floor } = sparseMetadataAt(catalog.sparse, path);
  return (
    (floor !== null && compareVersions(floor, version) === 0) ||
    isConfirmed(logAt(records, path), path, version)
  );
}

/** Returns the time at which the path expired, or null unless that is why it has no version. */
export function expiryTimeOf(node: NodeState, path: VPath): number | null {
  if (headOf(getEntry(node.catalog, path)) !== null) return null;
  const latest = expiringVersionsAfter(node, path, null).findLast((each) => wentLive(node, path, each));
  if (latest === undefined || !hasExpired(node, path, latest.expires)) return null;
  const { floor } = sparseMetadataAt(node.catalog.sparse, path);
  const isLastRemoval = latest.timestamp >= Math.max(floor?.timestamp ?? 0, deletionTimeOf(node, path) ?? 0);
  return isLastRemoval ? latest.expires : null;
}

/**
 * Returns true if the version's image has been deployed without an expiry, so that an expiry must leave it restorable. A deployment
 * that was deleted before this one does not count.
 */
export function wasPermanent(node: NodeState, path: VPath, { image, timestamp, first }: Version): boolean {
  const log = logAt(node.records, path);
  const isPermanentAt = (time: number): boolean => expiryAt(log, path, { image, timestamp: time }) === null;
  if (isPermanentAt(timestamp)) return true;
  if (first === undefined) return false;
  const signings = entriesAt(log, path).filter(
    (entry) =>
      first.timestamp < entry.time &&
      entry.time < timestamp &&
      recordsOf(entry, RECORD_KINDS.version, image).length > 0,
  );
  const deletedAt = deletionTimesOf(node, path).findLast((time) => time < timestamp) ?? -1;
  return [first.timestamp, ...signings.map(({ time }) => time)].some(
    (time) => time > deletedAt && isPermanentAt(time),
  );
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
