/**
 * Compares the database records of one base directory with the trees on disk, and completes the commits and removals
 * that a crash interrupted. The header of `startup-recovery.ts` lists the cases.
 */
import { isPreviousTree } from "../commit/previous-tree.ts";
import { type VPath, nameOf, parentOf } from "../../core/model/ids.ts";
import { compareVersions, versionOf } from "../../reconciliation/version.ts";
import type { Tombstone } from "../../core/wire/files/floor-file.ts";
import { unlessRefused } from "../io/storage-error.ts";
import type { FileName, FileStat, Handle, StorageRoutine } from "../io/syscall-types.ts";
import { barrier, statIfPresent, unlessMounted, checkpoint, sync, unless, orElse } from "../io/syscalls.ts";
import { recordCommit, preserveUnlessImage, reclaimStage } from "../commit/commit.ts";
import { hasRecordedTime, raiseFloor } from "../database/replay-protection.ts";
import { usingIndex } from "../database/index-file.ts";
import type { StoredUploadRecord } from "../database/state-files.ts";
import { directoriesBelowRoot, foreignName, stageName, stateFile, statePathOf } from "../io/on-disk-names.ts";
import { completeRemoval } from "../commit/remove-image.ts";
import type { DirectoryLocation, ImageLocation } from "../disk-requests.ts";
import { isDurableImage } from "../commit/sync-tree.ts";
import { treeMatchesImage } from "./verify-tree.ts";
import { type RecoveryContext, attempt, reportUnusable, reportUndeleted } from "./recovery-context.ts";
import { type PathRecords, type BaseDirectoryRecords, readRecords } from "./read-path-records.ts";
import { foreignTreeProblem } from "./startup-checks.ts";
import { isDeleted } from "./find-deleted-trees.ts";
import { hasAssignedTime } from "../commit/foreign-content.ts";
import { hasHiddenEntries, usingBaseAt } from "../io/base-directory.ts";
import {
  attachTree,
  type Base,
  directoriesOf,
  liveTree,
  locateTree,
  statTree,
  syncBase,
  treeOf,
} from "../io/trees.ts";
import { FILLING_MODE } from "../staging/prepare-stage.ts";
import { resetStage } from "../staging/stage-reuse.ts";
import { listForeignTrees, sweepBase } from "./leftover-cleanup.ts";

const DOT_NAME_MESSAGE =
  "this state file has no version and is under a name with a leading dot, which is no longer allowed: the server ignores it, and you can delete it";

export function* recoverBase(
  recovery: RecoveryContext,
  states: Handle,
  path: VPath,
  images: DirectoryLocation,
  isInsideImage: boolean,
): StorageRoutine<void> {
  const read = yield* readRecords(recovery, states, path);
  yield* attempt(recovery, path, sync(states)); // The process that wrote these files may have died before syncing them.
  const names = directoriesBelowRoot(path);
  // Only the first commit makes a base directory durable, so a power failure may keep just its stages in the versions directory.
  const isNew = !isInsideImage && !read.unreadable && read.records.every((each) => each.committed === null);
  const missing = isNew && (yield* orElse(false, hasHiddenEntries(images, names))) ? "create" : "fail";
  const recovered = yield* attempt(
    recovery,
    path,
    unless(
      "missing",
      usingBaseAt(images, names, missing, (base, parents) =>
        recoverImages(recovery, base, parents, states, { ...images, path }, read, isInsideImage),
      ),
    ),
  );
  if (recovered !== true)
    for (const each of read.records)
      addToInventory(recovery, each, {
        missing: each.committed !== null,
        isOther: false,
        isRecovered: false,
      });
}

/**
 * Recovers every image in a base directory, and deletes its leftovers. Returns true, to distinguish success from a
 * failed attempt.
 */
function* recoverImages(
  recovery: RecoveryContext,
  base: Base,
  parents: readonly Handle[],
  states: Handle,
  { path, root, versions }: ImageLocation,
  { records, unreadable, otherDepthNames }: BaseDirectoryRecords,
  isInsideImage: boolean,
): StorageRoutine<true> {
  for (const each of records) yield* attempt(recovery, each.path, recoverImage(recovery, base, states, each));
  const live = new Set(records.map((each) => liveStage(recovery, each)).filter((stage) => stage !== null));
  for (const retained of recovery.records ?? [])
    if (parentOf(retained.path) === path) live.add(stageName(nameOf(retained.path), retained.stage));
  if (isInsideImage) return true;
  if (versions !== undefined) yield* attempt(recovery, path, linkLiveTrees(recovery, base, parents, records));
  const directory = { root: versions?.root ?? root, names: directoriesBelowRoot(path) };
  const { leftovers: left, leftEntriesMin: entriesMin, tag } = recovery;
  const sweep = { base, path, kept: new Set([...live, ...otherDepthNames]), entriesMin, left, tag };
  // Do not delete leftovers if any record was unreadable, because that record could refer to any of the stages in this
  // directory.
  const undeleted = unreadable ? null : yield* attempt(recovery, path, sweepBase(sweep));
  reportUndeleted(recovery, path, directory, undeleted ?? []);
  for (const name of yield* orElse([], listForeignTrees(base, path)))
    recovery.checks.push(foreignTreeProblem(directory.root, path, name));
  return true;
}

/** Gives a real path to each live tree that has none. A mount point, or another user's directory, cannot be moved. */
function* linkLiveTrees(
  { tag }: RecoveryContext,
  base: Base,
  parents: readonly Handle[],
  records: readonly PathRecords[],
): StorageRoutine<void> {
  let hasMoved = false;
  for (const { path, committed } of records) {
    const tree = liveTree(nameOf(path));
    if (committed === null || (yield* statIfPresent(base.live, tree.entry))?.kind !== "directory") continue;
    if (!hasMoved) yield* barrier(parents);
    hasMoved = true;
    yield* unlessMounted(unless("not_permitted", attachTree(base, tree, committed.image, tag)));
    yield* checkpoint();
  }
  if (hasMoved) yield* syncBase(base);
}

function liveStage(recovery: RecoveryContext, { path, pending }: PathRecords): FileName | null {
  return pending === null ? null : stageName(nameOf(path), pending.stage ?? recovery.tag);
}

/** Rolls forward a commit or removal that a crash interrupted, and adds the path to the inventory. */
export function* recoverImage(
  recovery: RecoveryContext,
  base: Base,
  states: Handle,
  record: PathRecords,
): StorageRoutine<void> {
  const { path, pending } = record;
  const name = nameOf(path);
  // If there is also an upload record, the tree on disk may be either the committed or the pending image. Treat the
  // committed image as missing until we know which.
  let missing = record.committed !== null && pending !== null;
  // If an error prevents the comparison, the tree may be any version.
  let isOther = record.committed !== null && !missing;
  let rootMs: number | undefined;
  let isRecovered = false;
  try {
    // If the state file is unreadable, we cannot tell whether the replaced tree is our old image or a foreign tree, so
    // change nothing.
    if (pending !== null && !record.stateUnread && (yield* isCommitted(recovery, base, record, pending))) {
      if (record.committed === null)
        yield* usingIndex(recovery.db, pending.state.image, (index) =>
          preserveUnlessImage(base, name, pending.stage ?? recovery.tag, index),
        );
      record.published = (yield* recordCommit(base, states, name, pending.state)) ?? record.published;
      record.committed = pending.state;
      record.canary = pending.canary ?? null;
      record.pending = null;
      record.treeTime = null; // The tree was verified just now, so skip the mtime comparison.
    } else if (pending !== null && record.committed === null) {
      const stage = pending.stage ?? recovery.tag;
      if ((yield* statIfPresent(base.hidden, foreignName(name, stage))) !== null)
        yield* unlessRefused(
          usingIndex(recovery.db, pending.state.image, (index) => reclaimStage(base, name, stage, index)),
        );
    } else if (pending !== null && !record.stateUnread) {
      const stage = pending.stage ?? recovery.tag;
      // A resumed download would write into files that programs may still have open.
      if (yield* isReplacedTreeStaged(base, record, pending, stage))
        yield* resetStage(base, treeOf(name, stage), stage);
    }
    isRecovered = !record.stateUnread;
    const { floor } = record;
    if (floor !== null && isBeingRemoved(record, floor)) {
      yield* completeRemoval(recovery.db, base, states, name, floor, recovery.tag);
      record.committed = null;
    }
    const status = yield* statTree(base, liveTree(name));
    missing = record.committed !== null && status?.kind !== "directory";
    isOther = isOtherTree(record, status, recovery.needsExactTimes);
    if (isOther && !missing && status !== null && hasAssignedTime(status))
      isOther = !(yield* orElse(false, restoreLostFloor(recovery, base, states, record, status)));
    // Only the floor and the upload record can show that a commit has switched the tree.
    isOther ||= record.committed !== null && record.treeTime === null && record.pendingUnread;
    // Loading an index is expensive, so only a modified tree or an interrupted repair is examined.
    const isModified = isOther || (record.treeTime !== null && status !== null && !hasAssignedTime(status));
    const image = record.committed?.image;
    if (!missing && image !== undefined && (isModified || record.pending?.state.image === image)) {
      missing = yield* orElse(false, isDeleted(recovery.db, base, { path, image }, null));
      isOther ||= missing;
    }
    if (isOther) rootMs = status?.modifiedMs;
  } finally {
    addToInventory(recovery, record, { missing, isOther, rootMs, isRecovered });
  }
  yield* checkpoint();
}

/**
 * Returns true if the image's directory seems to have been replaced, because its mtime differs from the one that the
 * last commit recorded, or because that commit raised the floor for another image and did not reach the state file.
 */
function isOtherTree(record: PathRecords, status: FileStat | null, isExact: boolean): boolean {
  const { committed, published, treeTime } = record;
  if (committed === null || treeTime === null || status === null) return false;
  if (!hasRecordedTime(record, status, isExact)) return true;
  const version = versionOf(committed);
  if (published === null || version === null) return false;
  return published.image !== version.image && compareVersions(published, version) > 0;
}

/**
 * A commit renames its floor and its state file before one flush, so a power failure may keep only the state file. The old floor
 * would then make the tree suspect at every start. Returns true if the tree has the committed image, and the floor now records it.
 */
function* restoreLostFloor(
  { db }: RecoveryContext,
  base: Base,
  states: Handle,
  record: PathRecords,
  { modifiedMs }: FileStat,
): StorageRoutine<boolean> {
  const version = record.committed === null ? null : versionOf(record.committed);
  if (version === null || record.published === null || compareVersions(version, record.published) <= 0)
    return false;
  const name = nameOf(record.path);
  const { dir, entry } = yield* locateTree(base, liveTree(name));
  const isSame = usingIndex(db, version.image, (index, directories) =>
    isDurableImage(dir, entry, index, directories),
  );
  if ((yield* unlessRefused(isSame)) !== true) return false;
  record.published = yield* raiseFloor(states, name, version, {
    modifiedMs,
    directories: directoriesOf(base),
  });
  yield* sync(states);
  return true;
}

/** Returns true if a removal was interrupted after it wrote the tombstone but before it deleted the state file. */
function isBeingRemoved({ committed, pending }: PathRecords, floor: Tombstone): boolean {
  const version = committed === null ? null : versionOf(committed);
  return floor.removing && pending === null && version !== null && compareVersions(version, floor) <= 0;
}

function* isCommitted(
  recovery: RecoveryContext,
  base: Base,
  record: PathRecords,
  pending: StoredUploadRecord,
): StorageRoutine<boolean> {
  const name = nameOf(record.path);
  if (yield* isPreviousTree(base, name, record, record.committed?.image ?? null, pending.state.image))
    return false;
  const { dir, entry } = yield* locateTree(base, liveTree(name));
  // Our own commit flushes the tree and the index before the switch, but a first tree may be an operator's copy.
  const isSame =
    record.committed === null
      ? usingIndex(recovery.db, pending.state.image, (index, directories) =>
          isDurableImage(dir, entry, index, directories),
        )
      : usingIndex(recovery.db, pending.state.image, (index) => treeMatchesImage(dir, entry, index));
  // If the pending image's index was never stored, that image cannot have been committed.
  if (record.committed?.image !== pending.state.image) return (yield* unlessRefused(isSame)) === true;
  // An unreadable file may be what a repair replaces. It can continue from either tree, once a past exchange is durable.
  yield* syncBase(base);
  return (yield* orElse(false, unlessRefused(isSame))) === true;
}

/** Returns true if an unfinished commit has switched to a tree that has changed since, so that the stage's name has the previous one. */
function* isReplacedTreeStaged(
  base: Base,
  record: PathRecords,
  { state }: StoredUploadRecord,
  stage: string,
): StorageRoutine<boolean> {
  const [name, committed] = [nameOf(record.path), record.committed?.image ?? null];
  if (committed === state.image || (yield* isPreviousTree(base, name, record, committed, state.image)))
    return false;
  const status = yield* statTree(base, treeOf(name, stage));
  if (status === null || status.mode === FILLING_MODE) return false;
  // A commit raises the floor after its switch.
  return record.published?.image === committed
    ? hasRecordedTime(record, status)
    : record.published?.timestamp === versionOf(state)?.timestamp && record.published?.image === state.image;
}

type TreeFindings = Readonly<Record<"missing" | "isOther" | "isRecovered", boolean>> & {
  readonly rootMs?: number | undefined;
};

function addToInventory(
  recovery: RecoveryContext,
  record: PathRecords,
  { missing, isOther, rootMs, isRecovered }: TreeFindings,
): void {
  const { path, committed, pending, floor, published } = record;
  // Leave a path out of the inventory if its records are unreadable. Fetching its image again could bring back a
  // removed version, and hide that version's tombstone from later startups.
  const nothing = committed === null && pending === null && floor === null && published === null;
  if ((record.floorUnread || record.stateUnread) && nothing) return;
  if (record.floorUnread && missing && pending === null) return;
  if (missing && pending === null && path.includes("/.")) {
    // A path component starts with a dot and the tree is missing. The state file may be in an operator's backup copy of
    // a state directory, so report it instead of fetching its image.
    reportUnusable(recovery, `${path}: ${DOT_NAME_MESSAGE}`, statePathOf(path), stateFile(nameOf(path)));
    recovery.complete = false;
    return;
  }
  recovery.found.push({
    path,
    committed,
    missing,
    isOther,
    ...(rootMs !== undefined && { rootMs }),
    ...(pending !== null && !isRecovered && { isUnrecovered: true }),
    promised: pending === null ? null : { ...pending, stage: pending.stage ?? recovery.tag },
    ...(record.canary === null || committed === null ? {} : { canary: record.canary }),
    floor: floor === null ? null : { ...floor, removing: floor.removing && committed !== null },
    published,
  });
}
