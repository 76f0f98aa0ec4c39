/**
 * Tree recycling: once its readers have had time to finish, a replaced tree becomes its path's spare tree, from which
 * the next stage is built.
 *
 *   trim   delete everything that the current version does not share; only the directories then use extra space
 *   take   move each unchanged directory into the new stage with one rename; recreate every other directory, so that no
 *          directory ever holds two versions, and move its unchanged files one by one
 *
 * Only hard links to the current version's files are moved, and only from directories whose fingerprints show that no
 * other process has changed them (`file-generations.ts`). The files are not read, but one that has been modified is left
 * behind (`modified-spare-files.ts`). Anything that cannot be moved is linked or
 * downloaded as usual. The current version is never touched, so after a power failure the stage is resumed normally and
 * the spare tree is deleted.
 *
 * A tree that contains a mount point is never trimmed or taken. A mount moves with a renamed ancestor, and a
 * bind-mounted file changes no fingerprint, so the mount would reappear in the new version. The tree is deleted
 * instead, which reports the mount point.
 */
import { nameOf } from "../../core/model/ids.ts";
import type { PackedIndex } from "../../core/index/packed.ts";
import { usingBase } from "../io/base-directory.ts";
import { openOrCreateDirectory } from "../staging/block-io.ts";
import {
  type FileName,
  type FileStat,
  FsFailure,
  type Handle,
  mountPointFailure,
  type RootName,
  type StorageRoutine,
} from "../io/syscall-types.ts";
import {
  apart,
  checkpoint,
  close,
  list,
  listMounts,
  openDirectory,
  orElse,
  stat,
  statName,
  using,
  usingPath,
} from "../io/syscalls.ts";
import {
  type InheritedEntries,
  containsFingerprint,
  NOTHING_INHERITED,
  type SpareTree,
  collectFingerprints,
  directoryFingerprintOf,
  type DirectoryFingerprints,
  mergeFingerprints,
} from "./file-generations.ts";
import { excludeModifiedFiles } from "./modified-spare-files.ts";
import { openPreviousDirectory } from "../commit/file-times.ts";
import { loadCachedIndex } from "../database/index-file.ts";
import { deleteRetainedRecord } from "../database/retained-versions.ts";
import {
  entryNames,
  type IndexDirectory,
  subdirectoriesIn,
  hasSubdirectories,
  type IndexSubdirectory,
  rootDirectoryOf,
} from "../io/index-directories.ts";
import { type PreparedStage, markFileLinked } from "../staging/block-bitmap.ts";
import { removeTree } from "../io/remove-tree.ts";
import type { DiskRequest, ImageLocation } from "../disk-requests.ts";
import { claimTree } from "../io/claim-tree.ts";
import { unlessRefused } from "../io/storage-error.ts";
import { type Base, type Tree, treeOf } from "../io/trees.ts";

/** Number of names processed between checkpoints, at which other routines may run. */
const NAMES_PER_CHECKPOINT = 256;

/**
 * The data needed to compare a spare tree with a newer version. An entry is the same in both exactly if it has been
 * unchanged for at least `ageMin` versions, according to `ages`.
 */
type SpareComparison = {
  readonly index: PackedIndex;
  readonly ages: Uint8Array;
  readonly ageMin: number;
  readonly stamps: DirectoryFingerprints;
  /** Output: the fingerprints of the directories that have been trimmed or moved. */
  readonly newFingerprints: number[];
};

type RecyclingState = SpareComparison & { readonly prepared: PreparedStage; readonly settled: Uint8Array };

/**
 * Deletes everything from a spare tree that the current version does not share. Returns the tree's updated directory
 * fingerprints.
 */
export function* trimSpare(
  db: RootName,
  { place, spare, present }: DiskRequest<"trim_spare">,
): StorageRoutine<DirectoryFingerprints> {
  const index = yield* loadCachedIndex(db, present.image);
  const { stamps } = spare;
  const comparison: SpareComparison = {
    index,
    ages: present.ages,
    ageMin: spare.behind,
    stamps,
    newFingerprints: [],
  };
  const top = rootDirectoryOf(index);
  // Delete the tree's retained-version record before trimming it, or a restart would mistake the trimmed tree for a
  // complete retained version.
  yield* deleteRetainedRecord(db, place.path, spare.stage);
  yield* usingBase(place, (base) =>
    usingSpare(base, treeOf(nameOf(place.path), spare.stage), (tree) => trimDirectory(tree, top, comparison)),
  );
  return mergeFingerprints(stamps, comparison.newFingerprints);
}

/** Claims a spare tree and opens it. Fails if a program uses it, or if it contains a mount point. */
function usingSpare(
  base: Base,
  tree: Tree,
  use: (dir: Handle) => StorageRoutine<void>,
): StorageRoutine<unknown> {
  return claimTree(base, tree, false, () =>
    usingPath(base.hidden, [tree.entry], function* (dir) {
      if ((yield* listMounts(dir)).length > 0) throw mountPointFailure("list_mounts", null);
      yield* use(dir);
    }),
  );
}

function* trimDirectory(
  dir: Handle,
  directory: IndexDirectory,
  comparison: SpareComparison,
): StorageRoutine<void> {
  if (isShared(comparison, directory.first - 1)) return;
  const surviving = new Set<FileName>();
  for (const inner of subdirectoriesIn(directory))
    if (isShared(comparison, inner.first - 1) || (yield* trimSubdirectory(dir, inner, comparison)))
      surviving.add(inner.name);
  const isOurs = isUntouched(comparison, directory, yield* stat(dir));
  const names = isOurs ? entryNames(directory) : [];
  for (let nth = 0; nth < names.length; nth++)
    if (isShared(comparison, directory.first + nth)) surviving.add(names[nth] as FileName);
  const obsolete = (yield* list(dir)).filter((name) => !surviving.has(name));
  for (const [count, name] of obsolete.entries()) {
    if (count % NAMES_PER_CHECKPOINT === NAMES_PER_CHECKPOINT - 1) yield* checkpoint();
    yield* removeTree(dir, name);
  }
  if (isOurs && obsolete.length > 0)
    comparison.newFingerprints.push(directoryFingerprintOf(directory, yield* stat(dir)));
  yield* checkpoint();
}

/**
 * Deletes the changed entries from one subdirectory of the spare tree. Returns false if the spare tree has no such
 * directory.
 */
function* trimSubdirectory(
  dir: Handle,
  directory: IndexSubdirectory,
  comparison: SpareComparison,
): StorageRoutine<boolean> {
  const inner = yield* openPreviousDirectory(dir, directory.name);
  if (inner === null) return false;
  try {
    yield* apart(trimDirectory(inner, directory, comparison));
    return true;
  } finally {
    yield* close(inner);
  }
}

/**
 * The new stage that a spare tree is moved into. For each entry of the stage's image, `ages` gives the number of
 * earlier versions in which it was unchanged.
 */
export type RecyclingTarget = {
  readonly place: ImageLocation;
  readonly dir: Handle;
  readonly index: PackedIndex;
  readonly ages: Uint8Array;
  readonly prepared: PreparedStage;
  /** True if the files have records in the verified-file cache, against which they can be checked. */
  readonly usesCache: boolean;
};

/**
 * Moves the unchanged parts of a spare tree into a new stage. Disk errors are ignored: entries that could not be moved
 * are simply not marked as recycled.
 */
export function* recycleSpareTree(
  db: RootName,
  base: Base,
  spare: SpareTree | null,
  { place, dir, index, ages, prepared, usesCache }: RecyclingTarget,
): StorageRoutine<InheritedEntries> {
  const settled = new Uint8Array(index.entryCount);
  if (spare === null) return { ...NOTHING_INHERITED, ages, settled };
  const { stamps } = spare;
  const recycling: RecyclingState = {
    index,
    ages,
    ageMin: spare.behind + 1,
    stamps,
    newFingerprints: [],
    prepared,
    settled,
  };
  const tree = treeOf(nameOf(place.path), spare.stage);
  const isDropped = (yield* orElse(null, deleteRetainedRecord(db, place.path, spare.stage))) !== null;
  const take = usingSpare(base, tree, function* (from) {
    const top = rootDirectoryOf(index);
    if (usesCache) yield* apart(excludeModifiedFiles(from, top, recycling));
    yield* moveDirectoryContents(from, dir, top, recycling);
  });
  if (isDropped) yield* orElse(undefined, unlessRefused(take));
  return { ages, settled, stamps: mergeFingerprints(NOTHING_INHERITED.stamps, recycling.newFingerprints) };
}

/** Moves the unchanged entries of the spare directory `from` into the newly created directory `to`. */
function* moveDirectoryContents(
  from: Handle,
  to: Handle,
  directory: IndexDirectory,
  recycling: RecyclingState,
): StorageRoutine<void> {
  const names = isUntouched(recycling, directory, yield* stat(from)) ? entryNames(directory) : [];
  for (let nth = 0; nth < names.length; nth++) {
    if (nth % NAMES_PER_CHECKPOINT === NAMES_PER_CHECKPOINT - 1) yield* checkpoint();
    const at = directory.first + nth;
    if (isShared(recycling, at) && (yield* tryMove(from, to, names[nth] as FileName, true)))
      markRecycled(recycling, at, at + 1);
  }
  yield* checkpoint();
  for (const [count, inner] of subdirectoriesIn(directory).entries()) {
    if (count % NAMES_PER_CHECKPOINT === NAMES_PER_CHECKPOINT - 1) yield* checkpoint();
    const { name } = inner;
    if (yield* orElse(false, tryMoveWholeDirectory(from, to, name, inner, recycling))) continue;
    const both = using(openDirectory(from, name), (old) =>
      using(openOrCreateDirectory(to, name), (created) =>
        apart(moveDirectoryContents(old, created, inner, recycling)),
      ),
    );
    yield* orElse(undefined, both);
  }
}

function* tryMoveWholeDirectory(
  from: Handle,
  to: Handle,
  name: FileName,
  directory: IndexDirectory,
  recycling: RecyclingState,
): StorageRoutine<boolean> {
  if (!isShared(recycling, directory.first - 1)) return false;
  const stamps = [directoryFingerprintOf(directory, yield* statName(from, name))];
  if (hasSubdirectories(directory))
    yield* using(openDirectory(from, name), (dir) => collectFingerprints(dir, directory, null, stamps));
  if (!stamps.every((fingerprint) => containsFingerprint(recycling.stamps, fingerprint))) return false;
  if (!(yield* tryMove(from, to, name, false))) return false;
  markRecycled(recycling, directory.first - 1, directory.endBelow);
  for (const fingerprint of stamps) recycling.newFingerprints.push(fingerprint);
  return true;
}

/**
 * Renames one entry, and returns false on failure. It yields the call directly for speed, because it may run once for
 * every file in the image.
 */
function* tryMove(fromDir: Handle, toDir: Handle, name: FileName, isFile: boolean): StorageRoutine<boolean> {
  try {
    yield { call: "rename", fromDir, from: name, toDir, to: name, mode: "keep", keepsRecord: isFile };
    return true;
  } catch (failure) {
    if (failure instanceof FsFailure) return false;
    throw failure;
  }
}

function markRecycled({ index, prepared, settled }: RecyclingState, first: number, end: number): void {
  settled.fill(1, first, end);
  markFileLinked(index, first, prepared, end);
}

function isShared({ ages, ageMin }: SpareComparison, entry: number): boolean {
  return (ages[entry] ?? 0) >= ageMin;
}

/** Returns true if the directory's fingerprint shows that no other process has added, removed or replaced an entry. */
function isUntouched({ stamps }: SpareComparison, directory: IndexDirectory, found: FileStat): boolean {
  return containsFingerprint(stamps, directoryFingerprintOf(directory, found));
}
