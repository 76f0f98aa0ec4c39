/**
 * Commit: turns a stage into the visible image at its path, and its upload record into the state file.
 *
 *   finalise   set modes and times (`file-times.ts`), create empty files, then symbolic links
 *   sync       first barrier: the new files, every directory, and the names of the index, hook state and base directory
 *   verify     re-read data that may have been lost; this follows the sync, so that it sees what the disk has
 *   switch     rename the stage, or atomically exchange it with the current tree
 *   floor      second barrier: the base directory and the contents of the raised floor
 *   record     rename the floor and the upload record into place; third barrier: their directory
 *
 * The first three steps skip entries that were moved from a spare tree (`reuse/recycle-tree.ts`), because an earlier commit covered
 * them. For the same reason, a hard link with a record in the verified-file cache (`reuse/verified-files.ts`) is not read.
 *
 * A power failure at any point leaves either the complete old image or the complete new one. After the exchange, the
 * replaced tree has the stage's name. A failed sync clears the dirty flags of the affected pages, so such a stage must
 * never be reused. A commit that has reached its switch is never repeated before `recovery/recover-path.ts` has run.
 * `docs/dev/decisions.md` has the graph of what must be durable before what.
 */
import { nameOf } from "../../core/model/ids.ts";
import type { PackedIndex } from "../../core/index/packed.ts";
import { versionOf, type UploadMode, withLargeBlocks } from "../../reconciliation/version.ts";
import type { FloorFile, VersionRef } from "../../core/wire/files/floor-file.ts";
import type { SignedState } from "../../core/wire/signed-state.ts";
import { usingBase } from "../io/base-directory.ts";
import { discardTree } from "../io/discard-tree.ts";
import {
  FsFailure,
  type Handle,
  type RootName,
  type StorageRoutine,
  type FileName,
} from "../io/syscall-types.ts";
import { apart, barrier, close, orElse, rename, sync, unless, using, statIfPresent } from "../io/syscalls.ts";
import { usingHiddenTrees } from "../reuse/restore-retained.ts";
import type { FileGenerations } from "../reuse/file-generations.ts";
import {
  type FileTimes,
  openPreviousTree,
  computeFileTimes,
  probeStep,
  readSeenTime,
  timeBoundsOf,
} from "./file-times.ts";
import { raiseFloor, readFloor } from "../database/replay-protection.ts";
import { putHookState } from "../database/hook-state.ts";
import { usingIndex } from "../database/index-file.ts";
import { readUploadRecord, completeUploadRecord } from "../database/state-files.ts";
import { foreignName, uploadRecordFile, stateFile, statePathOf } from "../io/on-disk-names.ts";
import { finaliseStage } from "./finalise-stage.ts";
import { FailureBeforeSwitch, StorageRefusal, refuse } from "../io/storage-error.ts";
import type { DiskRequest } from "../disk-requests.ts";
import { isDurableImage, isWriteLoss } from "./sync-tree.ts";
import { firstDifference } from "../recovery/verify-tree.ts";
import { type DiskValue, type DiskValueFields, NO_OLD_TREE } from "../disk-results.ts";
import { findForeignTree, foreignNameFor, unusedForeignName } from "./foreign-content.ts";
import { usingDatabase } from "../io/database-directory.ts";
import {
  type Base,
  directoriesOf,
  hiddenTree,
  liveTree,
  locateTree,
  moveTree,
  openTree,
  statPresentTree,
  syncBase,
  type Tree,
  treeOf,
} from "../io/trees.ts";
import { hasLargeBlocks } from "../../core/index/block-size.ts";

export type CommitRequest = DiskRequest<"commit">;
type FinaliseRequest = DiskRequest<"ready_stage">;

export function* commitStage(
  db: RootName,
  request: CommitRequest,
  largeBytes = SYNCFS_BYTES_MIN,
): StorageRoutine<DiskValue> {
  const { place, image, mark, isReady } = request;
  const progress: CommitProgress = {
    db,
    request,
    largeBytes,
    unflushed: [],
    hasReachedSwitch: false,
    foreign: null,
    hasOldTree: false,
  };
  try {
    const descent = yield* usingIndex(db, image, (index, indexDirectories) => {
      const commit = (hookDirectories: readonly Handle[]): StorageRoutine<FileGenerations | null> => {
        progress.unflushed.push(...hookDirectories, ...(isReady === true ? [] : indexDirectories));
        return usingDatabase(db, statePathOf(place.path), (states) =>
          commitPendingUpload(states, index, progress),
        );
      };
      return mark === undefined ? commit([]) : putHookState(db, place.path, mark, commit);
    });
    if (progress.foreign !== null) return { kind: "done", foreign: progress.foreign };
    const report = progress.hasOldTree ? {} : NO_OLD_TREE;
    return descent === null ? { kind: "done", ...report } : { kind: "committed", descent, ...report };
  } catch (failure) {
    const isDiskFailure = failure instanceof FsFailure || failure instanceof StorageRefusal;
    if (!isDiskFailure || progress.hasReachedSwitch) throw failure;
    throw new FailureBeforeSwitch(failure.code, failure.message);
  }
}
type CommitProgress = {
  readonly db: RootName;
  readonly request: CommitRequest;
  readonly largeBytes: number;
  /** The directories outside the stage that must be durable before the switch. `ready_stage` flushes them too. */
  readonly unflushed: Handle[];
  hasReachedSwitch: boolean;
  foreign: FileName | null;
  hasOldTree: boolean;
};

/** Finalises, syncs and verifies a stage without making it visible. */
export function finaliseWithoutCommit(
  db: RootName,
  request: FinaliseRequest,
  largeBytes = SYNCFS_BYTES_MIN,
): StorageRoutine<DiskValueFields<"ready">> {
  return usingIndex(db, request.image, (index, directories) =>
    finalisePendingUpload(db, request, { index, largeBytes, alongside: directories }),
  );
}

/** What finalising a stage needs besides its request. The directories `alongside` are flushed with the stage. */
type StageContext = {
  readonly index: PackedIndex;
  readonly largeBytes: number;
  readonly alongside: readonly Handle[];
};

function* finalisePendingUpload(
  db: RootName,
  request: FinaliseRequest,
  context: StageContext,
): StorageRoutine<DiskValueFields<"ready">> {
  const { place, image, stage } = request;
  return yield* usingDatabase(db, statePathOf(place.path), function* (states) {
    const name = nameOf(place.path);
    const pending = yield* readUploadRecord(states, name);
    if (pending?.state.image !== image) refuse("stage_incomplete", "the version has no upload record");
    const timesAfter = chooseFileTimes.bind(null, yield* readFloor(states, name), pending.state, request);
    return yield* usingBase(place, function* (base, parents) {
      const alongside = [...context.alongside, ...parents];
      const finalised = yield* finaliseNamedStage(base, name, request, timesAfter, {
        ...context,
        alongside,
      });
      // Setting the stage directory's mtime was the last change to the stage, so that directory's ctime tells us when
      // the tree became complete.
      return { at: (yield* statPresentTree(base, treeOf(name, stage))).changedMs, ...finalised };
    });
  });
}

/**
 * Use `syncfs` for stages of at least this size. Smaller ones are quick to re-read, and `syncfs` also waits for other
 * processes' writes.
 */
export const SYNCFS_BYTES_MIN = 8 * 1024 * 1024;

function* commitPendingUpload(
  states: Handle,
  index: PackedIndex,
  progress: CommitProgress,
): StorageRoutine<FileGenerations | null> {
  const { place, image } = progress.request;
  const name = nameOf(place.path);
  const pending = yield* readUploadRecord(states, name);
  if (pending?.state.image !== image) refuse("stage_incomplete", "the version has no upload record");
  const { release } = progress.request;
  const state = withLargeBlocks({ ...(release && { release }), ...pending.state }, hasLargeBlocks(index));
  if (state.release !== pending.state.release || state.hasLargeBlocks !== pending.state.hasLargeBlocks)
    yield* completeUploadRecord(states, place.path, { ...pending, state });
  return yield* usingBase(place, (base, parents) => {
    if (progress.request.isReady !== true) progress.unflushed.push(...parents);
    return commitIn(base, states, index, pending.state, progress);
  });
}

/** Computes the modification times for the files of a stage that replaces the tree `before`. */
type FileTimesFactory = (stage: Handle, before: Handle | null) => StorageRoutine<FileTimes>;

function* chooseFileTimes(
  floor: FloorFile,
  state: SignedState,
  { wall, mtimeStepMs, peerTimes }: Pick<CommitRequest, "wall" | "mtimeStepMs" | "peerTimes">,
  stage: Handle,
  before: Handle | null,
): StorageRoutine<FileTimes> {
  const signed = versionOf(state)?.timestamp ?? wall;
  const seenMs = yield* readSeenTime(floor, before);
  const bounds = timeBoundsOf(wall, seenMs, yield* probeStep(stage, mtimeStepMs));
  return { ...computeFileTimes(signed, bounds), peerTimes };
}

function* commitIn(
  base: Base,
  states: Handle,
  index: PackedIndex,
  state: SignedState,
  progress: CommitProgress,
): StorageRoutine<FileGenerations | null> {
  const { request, largeBytes, unflushed: alongside } = progress;
  const { place, stage, mode, isReady } = request;
  const name = nameOf(place.path);
  const hasStateFile = (yield* statIfPresent(states, stateFile(name))) !== null;
  const floor = yield* readFloor(states, name);
  const timesAfter = chooseFileTimes.bind(null, floor, state, request);
  const context = { index, largeBytes, alongside };
  const finalised =
    isReady === true ? {} : yield* finaliseNamedStage(base, name, request, timesAfter, context);
  if (isReady === true) yield* barrier(alongside);
  if (hasStateFile)
    progress.foreign = yield* foreignNameFor(progress.db, base, states, name, stage, index.image, floor);
  progress.hasReachedSwitch = true;
  if (progress.foreign !== null) yield* switchAndPreserve(base, name, stage, progress.foreign);
  else progress.hasOldTree = yield* switchIntoPlace(base, name, stage, mode, hasStateFile, index);
  const foreign = progress.foreign ?? (hasStateFile ? null : foreignName(name, stage));
  if (foreign !== null)
    progress.foreign = yield* orElse(progress.foreign, findForeignTree(base, name, foreign));
  yield* recordCommit(base, states, name, state, floor);
  return finalised.descent ?? null;
}

/**
 * Records the commit of an image that is at its path, and returns the new high-water mark. Recovery also uses this. The
 * floor is raised first, so that a state file is never visible before the floor that identifies its tree.
 */
export function* recordCommit(
  base: Base,
  states: Handle,
  name: string,
  state: SignedState,
  knownFloor?: FloorFile,
): StorageRoutine<VersionRef | null> {
  const version = versionOf(state);
  const { modifiedMs } = yield* statPresentTree(base, liveTree(name));
  if (version === null) yield* syncBase(base);
  const tree = { modifiedMs, directories: directoriesOf(base) };
  const floor = version === null ? null : yield* raiseFloor(states, name, version, tree, knownFloor);
  yield* rename(states, uploadRecordFile(name), states, stateFile(name), "replace");
  yield* sync(states);
  return floor;
}

type FinalisedStage = { readonly descent?: FileGenerations };

/** Finalises, syncs and verifies the stage. */
function* finaliseNamedStage(
  base: Base,
  name: string,
  request: Pick<CommitRequest, "stage" | "comeback" | "inherited" | "verifiedCache" | "copyBytesMax">,
  timesAfter: FileTimesFactory,
  { index, largeBytes, alongside }: StageContext,
): StorageRoutine<FinalisedStage> {
  const { stage, comeback, inherited = null, copyBytesMax = Infinity } = request;
  const before = yield* openPreviousTree(base, liveTree(name));
  // A restore links files that it may not have read, so they must not be recorded as verified.
  const cache = comeback === undefined ? (request.verifiedCache ?? null) : null;
  const options = { before, inherited, cache, copyBytesMax, alongside };
  try {
    const descent = yield* using(openTree(base, treeOf(name, stage)), function* (dir) {
      const times = yield* timesAfter(dir, before);
      return yield* usingHiddenTrees(base, name, comeback ?? null, (hidden) =>
        apart(finaliseStage(dir, index, { ...options, times, hidden }, largeBytes)),
      );
    });
    return descent === null ? {} : { descent };
  } catch (failure) {
    if (failure instanceof FsFailure && (failure.code === "missing" || failure.code === "not_a_directory"))
      refuse("stage_incomplete", failure.message);
    if (failure instanceof FsFailure && isWriteLoss(failure)) {
      const left = yield* orElse("left", discardTree(base, name, stage, true));
      if (left === "left") refuse("stage_unsynced", failure.message);
    }
    throw failure;
  } finally {
    if (before !== null) yield* close(before);
  }
}

/**
 * Makes the stage visible in one atomic step, even over a foreign tree, so that readers never find the path missing.
 * Returns true if the stage's name now holds the tree of the previous version.
 */
function* switchIntoPlace(
  base: Base,
  name: string,
  stage: string,
  mode: UploadMode,
  hasStateFile: boolean,
  index: PackedIndex,
): StorageRoutine<boolean> {
  const [staged, live] = [treeOf(name, stage), liveTree(name)];
  const present = yield* locateTree(base, live);
  if ((yield* statIfPresent(present.dir, present.entry)) === null) {
    yield* moveTree(base, staged, live, present.isLinked ? "replace" : "keep");
    return false;
  }
  if (!hasStateFile) {
    // The image may have outlived its database, or an operator may have copied it.
    if (yield* isDurableImage(present.dir, present.entry, index)) return false;
    if (mode === "append") refuse("already_exists", `${name} exists without an upload record`);
    if (yield* differsFromImage(base, live, index)) {
      yield* switchAndPreserve(base, name, stage, yield* unusedForeignName(base, name, stage));
      return false;
    }
  }
  const swapped = yield* unless("unsupported", moveTree(base, staged, live, "exchange"));
  if (swapped === null) refuse("exchange_unsupported", name);
  return hasStateFile;
}

/** The stage takes the foreign name before the exchange, so the replaced tree never has a name that recovery deletes. */
function* switchAndPreserve(
  base: Base,
  name: string,
  stage: string,
  foreign: FileName,
): StorageRoutine<void> {
  const [staged, preserved] = [treeOf(name, stage), hiddenTree(name, foreign)];
  yield* moveTree(base, staged, preserved, "keep");
  try {
    yield* sync(base.hidden);
    const swapped = yield* unless("unsupported", moveTree(base, preserved, liveTree(name), "exchange"));
    if (swapped === null) refuse("exchange_unsupported", name);
  } catch (failure) {
    yield* orElse(undefined, moveTree(base, preserved, staged, "keep"));
    throw failure;
  }
}

/**
 * A copy of the image itself, such as one that an earlier attempt could not sync, holds nothing to preserve. The comparison
 * must not skip mount points, because they may hide an operator's files.
 */
function* differsFromImage(base: Base, tree: Tree, index: PackedIndex): StorageRoutine<boolean> {
  const comparison = using(openTree(base, tree), (dir) => firstDifference(dir, index));
  return (yield* orElse("unreadable", comparison)) !== null;
}

/** Returns the stage to its own name if a commit was interrupted between the two renames of `switchAndPreserve`. */
export function* reclaimStage(
  base: Base,
  name: string,
  stage: string,
  index: PackedIndex,
): StorageRoutine<void> {
  const [staged, preserved] = [treeOf(name, stage), hiddenTree(name, foreignName(name, stage))];
  if ((yield* statIfPresent(base.hidden, staged.entry)) !== null) return;
  if (!(yield* differsFromImage(base, preserved, index))) yield* moveTree(base, preserved, staged, "keep");
}

/** Earlier releases preserve a tree without a state file only after the exchange, so recovery may find it under the stage's name. */
export function* preserveUnlessImage(
  base: Base,
  name: string,
  stage: string,
  index: PackedIndex,
): StorageRoutine<void> {
  if (!(yield* differsFromImage(base, treeOf(name, stage), index))) return;
  const foreign = yield* unusedForeignName(base, name, stage);
  yield* unless("missing", moveTree(base, treeOf(name, stage), hiddenTree(name, foreign), "keep"));
}
