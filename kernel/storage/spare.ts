/**
 * A replaced tree whose readers have had their time is the spare of its path, and the next version is made of it.
 *
 *   trim   U15: all goes that the present version does not have. What stays takes no room but for its folders
 *   take   U5: a folder in which nothing has changed moves into the stage by one rename. Any other folder is made anew, so that no
 *          folder ever shows two versions, and its unchanged files move one by one
 *
 * Only the very files of the present version are moved, and only out of folders in which no other program has changed a name
 * (`descent.ts`). They are not read. What cannot be moved is linked or fetched as in any other stage. The present version is never
 * touched, so after a power cut a stage is resumed like any other one, and the spare is deleted.
 *
 * A tree with a mount point is never trimmed or taken. A mount moves with a renamed ancestor, and a bind-mounted file changes no
 * stamp, so the mount would reappear in the new version. The tree is deleted instead, which reports the mount point.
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

/** Names between two places where others may run. */
const NAMES_AT_ONCE = 256;

/** A spare beside a version: it has the entries of `ageMin` and more. */
type Shared = {
  readonly index: PackedIndex;
  readonly ages: Uint8Array;
  readonly ageMin: number;
  readonly stamps: Stamps;
  /** Stamps of the folders that were trimmed, or moved. */
  readonly noted: number[];
};

type Taking = Shared & { readonly prepared: Prepared; readonly settled: Uint8Array };

/** The stamps of the spare afterwards. */
export function* trimSpare(
  db: RootName,
  { place, spare, present }: DiskRequest<"trim_spare">,
): StorageProgram<Stamps> {
  const index = yield* knownIndex(db, present.image);
  const { stamps } = spare;
  const shared: Shared = { index, ages: present.ages, ageMin: spare.behind, stamps, noted: [] };
  const top = topOf(index);
  yield* dropRecord(db, place.path, spare.stage); // a start would take what is left for a kept version
  yield* usingTree(place, spare.stage, (dir) => trimTree(dir, top, shared));
  return withStamps(stamps, shared.noted);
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
  if (isOurs && going.length > 0) shared.noted.push(stampOf(folder, yield* stat(dir)));
  yield* checkpoint();
}

/** False where the spare has no such folder. */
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

/** A new stage, and what it is made for. `ages`: of its version. */
export type Taker = {
  readonly place: Place;
  readonly dir: Handle;
  readonly index: PackedIndex;
  readonly ages: Uint8Array;
  readonly prepared: Prepared;
};

/** Never fails: what could not be moved is not settled. */
export function* takeSpare(
  db: RootName,
  base: Handle,
  spare: Spare | null,
  { place, dir, index, ages, prepared }: Taker,
): StorageProgram<Inherited> {
  const settled = new Uint8Array(index.entryCount);
  if (spare === null) return { ...NOTHING_INHERITED, ages, settled };
  const { stamps } = spare;
  const taking: Taking = { index, ages, ageMin: spare.behind + 1, stamps, noted: [], prepared, settled };
  const tree = stageName(nameOf(place.path), spare.stage);
  const isDropped = (yield* orElse(null, dropRecord(db, place.path, spare.stage))) !== null;
  const take = usingPath(base, [tree], (from) => takeTree(from, dir, topOf(index), taking));
  if (isDropped) yield* orElse(undefined, take);
  return { ages, settled, stamps: withStamps(NOTHING_INHERITED.stamps, taking.noted) };
}

/** `to` is a new folder. */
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
  for (const stamp of stamps) taking.noted.push(stamp);
  return true;
}

/** Without further programs between: changes in all folders bring a rename for each file of the image. */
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

/** No other program has changed a name in this folder. */
function isUntouched({ stamps }: Shared, folder: Folder, found: FileStat): boolean {
  return isAmong(stamps, stampOf(folder, found));
}
