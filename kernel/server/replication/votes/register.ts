/**
 * A voter's rules for one path: when it grants a reservation, and when it counts a version.
 *
 * A voter grants a timestamp only once, and only on a base that is at least its own version. It counts a version only
 * if nothing later was reserved when the version was committed. A version that a majority has counted is therefore an
 * ancestor of every later version that a majority grants. Holds and fences affect progress only.
 */
import { setNewest } from "../../../core/base/bounded-map.ts";
import { keyOf, type VPath } from "../../../core/model/ids.ts";
import { type Grant, GRANTS_MAX, type VersionId, type VoteRecord } from "../../../core/model/votes.ts";
import type {
  ChangeAttempt,
  PathReading,
  ReservationVerdict,
  ReceiptCount,
} from "../../../core/wire/messages/vote-types.ts";
import { getEntry, isMissingAt } from "../../../reconciliation/catalog.ts";
import { sparseMetadataAt } from "../../../reconciliation/sparse-metadata.ts";
import { compareVersions, newestOf, rankOf } from "../../../reconciliation/version.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { DirectoryVotes, PathActivity } from "../../state/replication/votes.ts";
import { putRecord } from "./persistence.ts";

/** How long other changes wait for a granted version that this voter is not downloading yet. */
const HOLD_MS = 2_000;
const COUNTED_MAX = 8;
const FENCES_MAX = 64;
/** Maximum number of paths per directory with volatile state. Evicting it delays outcomes, but falsifies none. */
const ACTIVE_PATHS_MAX = 1_024;

export function isActiveVoter({ stored }: DirectoryVotes): boolean {
  return stored !== null && stored.epoch !== null && stored.activeIn === stored.epoch.id;
}

export function reserve(
  node: NodeState,
  directory: DirectoryVotes,
  path: VPath,
  grant: Grant,
): ReservationVerdict {
  const record = currentRecordOf(node, directory, path);
  const { version, base, attempt } = grant;
  const activity = activityOf(directory, path);
  const fence = attempt === null ? 0 : (activity.fences.get(attempt) ?? 0);
  const isRepeated = record.grants.some((each) => isSameGrant(each, grant));
  if (isRepeated && record.base !== null && compareVersions(record.base, version) === 0) return "granted";
  if (record.base !== null && compareVersions(record.base, base) > 0) return "stale_base";
  // A repeated grant is checked too, because we may have inherited it from the only voter that made it.
  if (isRepeated && version.timestamp > fence) return "granted";
  if (version.timestamp <= record.reserved) return "stale_time";
  if (version.timestamp <= fence || compareVersions(version, base) <= 0) return "stale_time";
  if (isHeldAgainst(node, directory, path, grant)) return "wait";
  countCommitted(node, path);
  putRecord(directory, withGrants({ ...record, reserved: version.timestamp }, [grant]));
  activity.hold = { grant, since: node.now.mono };
  return "granted";
}

export function release(directory: DirectoryVotes, path: VPath, version: VersionId): void {
  const activity = directory.activity.get(path);
  if (activity?.hold && compareVersions(activity.hold.grant.version, version) === 0) activity.hold = null;
}

export function readPath(
  node: NodeState,
  directory: DirectoryVotes,
  path: VPath,
  attempt: ChangeAttempt | null,
): PathReading {
  const record = currentRecordOf(node, directory, path);
  const arriving = arrivingAt(node, path);
  const isHeld = isHeldAgainst(node, directory, path, null);
  if (attempt === null) return { record: { ...record, grants: [] }, counted: [], arriving, isHeld };
  // The next epoch inherits only paths that have a record, so no count is reported without one.
  if (!directory.records.has(path) && record.base !== null) putRecord(directory, record);
  const activity = activityOf(directory, path);
  setNewest(
    activity.fences,
    attempt.id,
    Math.max(attempt.last, activity.fences.get(attempt.id) ?? 0),
    FENCES_MAX,
  );
  countCommitted(node, path);
  const grants = record.grants.filter(({ version }) => version.timestamp >= attempt.first);
  return { record: { ...record, grants }, counted: activity.counted, arriving, isHeld };
}

/** Counts the committed version of a path, unless something later is reserved. */
export function countCommitted(node: NodeState, path: VPath): void {
  const directory = node.votes.directories.get(keyOf(path));
  const record = directory?.records.get(path);
  const { committed } = getEntry(node.catalog, path);
  if (directory === undefined || record === undefined || committed === null || !isActiveVoter(directory))
    return;
  if (isMissingAt(node.catalog, path)) return;
  if (isOvertaken(record, committed)) return;
  const activity = activityOf(directory, path);
  if (activity.counted.some((each) => compareVersions(each, committed) === 0)) return;
  activity.counted = [...activity.counted, rankOf(committed)].slice(-COUNTED_MAX);
}

/** Returns the count of the committed version for a receipt. Like a reading, it may rest only on durable state. */
export function receiptCountOf(node: NodeState, path: VPath): ReceiptCount | undefined {
  const directory = node.votes.directories.get(keyOf(path));
  const { committed } = getEntry(node.catalog, path);
  const [epoch, record] = [directory?.stored?.epoch, directory?.records.get(path)];
  if (!directory || !epoch || !record || !committed || !isActiveVoter(directory)) return undefined;
  if (
    [directory.unsaved, directory.saving].some((batch) => batch && (batch.hasState || batch.paths.has(path)))
  )
    return undefined;
  const isCommitted = (version: VersionId): boolean => compareVersions(version, committed) === 0;
  const [grant, rival] = record.grants.filter(({ version }) => isCommitted(version));
  if (!grant?.attempt || rival !== undefined || record.forgotten >= committed.timestamp) return undefined;
  if (directory.activity.get(path)?.counted.some(isCommitted) !== true) return undefined;
  return {
    epoch: epoch.id,
    size: epoch.members.length,
    timestamp: committed.timestamp,
    attempt: grant.attempt,
  };
}

/** Returns true if something later than the version is reserved. An inherited grant may share its timestamp. */
export function isOvertaken({ reserved, grants }: VoteRecord, version: VersionId): boolean {
  return reserved > version.timestamp || grants.some((grant) => compareVersions(grant.version, version) > 0);
}

/** Returns the record of a path, with `base` raised to every version that this server has committed there. */
export function currentRecordOf(
  node: NodeState,
  { records, activity }: DirectoryVotes,
  path: VPath,
): VoteRecord {
  const { floor, published } = sparseMetadataAt(node.catalog.sparse, path);
  // The record of a removed path may have been deleted, together with its grants.
  const record = records.get(path) ?? {
    path,
    reserved: 0,
    base: null,
    grants: [],
    forgotten: floor?.timestamp ?? 0,
  };
  const counted = activity.get(path)?.counted ?? [];
  return {
    ...record,
    base: newestOf([record.base, getEntry(node.catalog, path).committed, floor, published, ...counted]),
  };
}

/** Merges the record of a voter of the previous epoch into ours. */
export function inheritRecord(directory: DirectoryVotes, theirs: VoteRecord): void {
  const ours = directory.records.get(theirs.path) ?? theirs;
  const merged = {
    ...ours,
    reserved: Math.max(ours.reserved, theirs.reserved),
    base: newestOf([ours.base, theirs.base]),
    forgotten: Math.max(ours.forgotten, theirs.forgotten),
  };
  putRecord(
    directory,
    withGrants(
      merged,
      theirs.grants.filter((grant) => !ours.grants.some((each) => isSameGrant(each, grant))),
    ),
  );
}

function withGrants(record: VoteRecord, added: readonly Grant[]): VoteRecord {
  const all = [...record.grants, ...added].toSorted((a, b) => compareVersions(a.version, b.version));
  const dropped = all.at(-GRANTS_MAX - 1)?.version.timestamp ?? 0;
  return { ...record, grants: all.slice(-GRANTS_MAX), forgotten: Math.max(record.forgotten, dropped) };
}

/**
 * Returns true if a change should wait for the version of the last grant. Without this, small changes would starve a
 * large one. A change that builds on that version waits only briefly, since it may be a rollback.
 */
function isHeldAgainst(
  node: NodeState,
  directory: DirectoryVotes,
  path: VPath,
  rival: Grant | null,
): boolean {
  const hold = directory.activity.get(path)?.hold ?? null;
  if (hold === null) return false;
  const { version, attempt } = hold.grant;
  const { committed } = getEntry(node.catalog, path);
  if (committed !== null && compareVersions(committed, version) >= 0) return false;
  if (attempt !== null && attempt === rival?.attempt) return false;
  if (node.now.mono - hold.since < HOLD_MS) return true;
  const arriving = arrivingAt(node, path);
  const buildsOnIt = rival !== null && compareVersions(rival.base, version) >= 0;
  return arriving !== null && compareVersions(arriving, version) === 0 && !buildsOnIt;
}

/** Returns the version that this server is downloading, unless no client or peer can supply it. */
export function arrivingAt({ catalog, downloads }: NodeState, path: VPath): VersionId | null {
  const { pending } = getEntry(catalog, path);
  const isOrphaned = (downloads.running.get(path)?.sourceLostSince ?? null) !== null;
  return pending === null || isOrphaned ? null : rankOf(pending);
}

function activityOf({ activity }: DirectoryVotes, path: VPath): PathActivity {
  const found = activity.get(path) ?? { counted: [], hold: null, fences: new Map() };
  setNewest(activity, path, found, ACTIVE_PATHS_MAX);
  return found;
}

export function isSameGrant(a: Grant, b: Grant): boolean {
  return (
    a.attempt === b.attempt &&
    compareVersions(a.version, b.version) === 0 &&
    compareVersions(a.base, b.base) === 0
  );
}
