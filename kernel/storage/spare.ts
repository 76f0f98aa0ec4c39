/**
 * Tree recycling: once its readers have had time to finish, a replaced tree becomes its path's spare tree, from which
 * the next stage is built.
 *
 *   trim   delete everything that the current version does not share; only the directories then use extra space
 *   take   move each unchanged directory into the new stage with one rename; recreate every other directory, so that no
 *          directory ever holds two versions, and move its unchanged files one by one
 *
 * Only hard links to the current version's files are moved, and only from directories whose fingerprints show that no
 * other process has changed them (`descent.ts`). The files are not read. Anything that cannot be moved is linked or
 * downloaded as usual. The current version is never touched, so after a power failure the stage is resumed normally and
 * the spare tree is deleted.
 *
 * A tree that contains a mount point is never trimmed or taken. A mount moves with a renamed ancestor, and a
 * bind-mounted file changes no fingerprint, so the mount would reappear in the new version. The tree is deleted
 * instead, which reports the mount point.
 */
import { nameOf } from "../ids.ts";
import type { PackedIndex } from "../index/packed.ts";
import { usingTree } from "./base-directory.ts";
import { openMade } from "./block.ts";
import {
  type FileName,
  type FileStat,
  FsFailure,
  type Handle,
  mountPointFailure,
  type RootName,
  type StorageProgram,
} from "./call.ts";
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
} from "./calls.ts";
import {
  type Inherited,
  isAmong,
  NOTHING_INHERITED,
  type Spare,
  stampBelow,
  stampOf,
  type Stamps,
  withStamps,
} from "./descent.ts";
import { folderBefore } from "./file-times.ts";
import { knownIndex } from "./index-file.ts";
import { dropRecord } from "./kept.ts";
import { entryNames, type Folder, foldersIn, hasFolders, type InnerFolder, topOf } from "./layout.ts";
import { stageName } from "./names.ts";
import { type Prepared, setLinked } from "./prepared.ts";
import { removeTree } from "./remove-tree.ts";
import type { DiskRequest, Place } from "./request.ts";

/** Number of names processed between checkpoints, at which other routines may run. */
const NAMES_AT_ONCE = 256;

/** Relates a spare tree to a version: the two share exactly the entries whose age is at least `ageMin`. */
type Shared = {
  readonly index: PackedIndex;
  readonly ages: Uint8Array;
  readonly ageMin: number;
  readonly stamps: Stamps;
  /** Output: the fingerprints of the directories that have been trimmed or moved. */
  readonly newFingerprints: number[];
};

type Taking = Shared & { readonly prepared: Prepared; readonly settled: Uint8Array };

/**
 * Deletes everything from a spare tree that the current version does not share. Returns the tree's updated directory
 * fingerprints.
 */
export function* trimSpare(
  db: RootName,
  { place, spare, present }: DiskRequest<"trim_spare">,
): StorageProgram<Stamps> {
  const index = yield* knownIndex(db, present.image);
  const { stamps } = spare;
  const shared: Shared = { index, ages: present.ages, ageMin: spare.behind, stamps, newFingerprints: [] };
  const top = topOf(index);
  // Delete the record first, or a restart would mistake the trimmed tree for a retained version.
  yield* dropRecord(db, place.path, spare.stage);
  yield* usingTree(place, spare.stage, (dir) => trimTree(dir, top, shared));
  return withStamps(stamps, shared.newFingerprints);
}

function* trimTree(tree: Handle, top: Folder, shared: Shared): StorageProgram<void> {
  yield* failOnMounts(tree);
  yield* trimFolder(tree, top, shared);
}

function* takeTree(from: Handle, to: Handle, top: Folder, taking: Taking): StorageProgram<void> {
  yield* failOnMounts(from);
  yield* takeFolder(from, to, top, taking);
}

function* failOnMounts(tree: Handle): StorageProgram<void> {
  if ((yield* listMounts(tree)).length > 0) throw mountPointFailure("list_mounts", null);
}

function* trimFolder(dir: Handle, folder: Folder, shared: Shared): StorageProgram<void> {
  if (isShared(shared, folder.first - 1)) return;
  const staying = new Set<FileName>();
  for (const inner of foldersIn(folder))
    if (isShared(shared, inner.first - 1) || (yield* trimInner(dir, inner, shared))) staying.add(inner.name);
  const isOurs = isUntouched(shared, folder, yield* stat(dir));
  const names = isOurs ? entryNames(folder) : [];
  for (let nth = 0; nth < names.length; nth++)
    if (isShared(shared, folder.first + nth)) staying.add(names[nth] as FileName);
  const going = (yield* list(dir)).filter((name) => !staying.has(name));
  for (const [count, name] of going.entries()) {
    if (count % NAMES_AT_ONCE === NAMES_AT_ONCE - 1) yield* checkpoint();
    yield* removeTree(dir, name);
  }
  if (isOurs && going.length > 0) shared.newFingerprints.push(stampOf(folder, yield* stat(dir)));
  yield* checkpoint();
}

/** Trims one subdirectory. Returns false if the spare tree has no such directory. */
function* trimInner(dir: Handle, folder: InnerFolder, shared: Shared): StorageProgram<boolean> {
  const inner = yield* folderBefore(dir, folder.name);
  if (inner === null) return false;
  try {
    yield* apart(trimFolder(inner, folder, shared));
    return true;
  } finally {
    yield* close(inner);
  }
}

/** The new stage that a spare tree is moved into. `ages` holds the entry ages of the stage's version. */
export type Taker = {
  readonly place: Place;
  readonly dir: Handle;
  readonly index: PackedIndex;
  readonly ages: Uint8Array;
  readonly prepared: Prepared;
};

/**
 * Moves the unchanged parts of a spare tree into a new stage. Disk errors are ignored: entries that could not be moved
 * are simply not marked as recycled.
 */
export function* takeSpare(
  db: RootName,
  base: Handle,
  spare: Spare | null,
  { place, dir, index, ages, prepared }: Taker,
): StorageProgram<Inherited> {
  const settled = new Uint8Array(index.entryCount);
  if (spare === null) return { ...NOTHING_INHERITED, ages, settled };
  const { stamps } = spare;
  const taking: Taking = { index, ages, ageMin: spare.behind + 1, stamps, newFingerprints: [], prepared, settled };
  const tree = stageName(nameOf(place.path), spare.stage);
  const isDropped = (yield* orElse(null, dropRecord(db, place.path, spare.stage))) !== null;
  const take = usingPath(base, [tree], (from) => takeTree(from, dir, topOf(index), taking));
  if (isDropped) yield* orElse(undefined, take);
  return { ages, settled, stamps: withStamps(NOTHING_INHERITED.stamps, taking.newFingerprints) };
}

/** Moves the unchanged entries of the spare directory `from` into the newly created directory `to`. */
function* takeFolder(from: Handle, to: Handle, folder: Folder, taking: Taking): StorageProgram<void> {
  const names = isUntouched(taking, folder, yield* stat(from)) ? entryNames(folder) : [];
  for (let nth = 0; nth < names.length; nth++) {
    if (nth % NAMES_AT_ONCE === NAMES_AT_ONCE - 1) yield* checkpoint();
    const at = folder.first + nth;
    if (isShared(taking, at) && (yield* isMoved(from, to, names[nth] as FileName)))
      settle(taking, at, at + 1);
  }
  yield* checkpoint();
  for (const [count, inner] of foldersIn(folder).entries()) {
    if (count % NAMES_AT_ONCE === NAMES_AT_ONCE - 1) yield* checkpoint();
    const { name } = inner;
    if (yield* orElse(false, takeWhole(from, to, name, inner, taking))) continue;
    const both = using(openDirectory(from, name), (old) =>
      using(openMade(to, name), (made) => apart(takeFolder(old, made, inner, taking))),
    );
    yield* orElse(undefined, both);
  }
}

function* takeWhole(
  from: Handle,
  to: Handle,
  name: FileName,
  folder: Folder,
  taking: Taking,
): StorageProgram<boolean> {
  if (!isShared(taking, folder.first - 1)) return false;
  const stamps = [stampOf(folder, yield* statName(from, name))];
  if (hasFolders(folder))
    yield* using(openDirectory(from, name), (dir) => stampBelow(dir, folder, null, stamps));
  if (!stamps.every((stamp) => isAmong(taking.stamps, stamp))) return false;
  if (!(yield* isMoved(from, to, name))) return false;
  settle(taking, folder.first - 1, folder.endBelow);
  for (const stamp of stamps) taking.newFingerprints.push(stamp);
  return true;
}

/**
 * Renames one entry, and returns false on failure. It yields the call directly for speed, because it may run once for
 * every file in the image.
 */
function* isMoved(fromDir: Handle, toDir: Handle, name: FileName): StorageProgram<boolean> {
  try {
    yield { call: "rename", fromDir, from: name, toDir, to: name, mode: "keep" };
    return true;
  } catch (failure) {
    if (failure instanceof FsFailure) return false;
    throw failure;
  }
}

function settle({ index, prepared, settled }: Taking, first: number, end: number): void {
  settled.fill(1, first, end);
  setLinked(index, first, prepared, end);
}

function isShared({ ages, ageMin }: Shared, entry: number): boolean {
  return (ages[entry] ?? 0) >= ageMin;
}

/** Returns true if the directory's fingerprint shows that no other process has added, removed or replaced an entry. */
function isUntouched({ stamps }: Shared, folder: Folder, found: FileStat): boolean {
  return isAmong(stamps, stampOf(folder, found));
}
