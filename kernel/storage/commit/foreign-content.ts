/**
 * Decides whether the tree at a path must be preserved as a foreign tree when a commit or removal displaces it.
 *
 * A repair is automatic, so it preserves any tree in which another program has added or edited something. A new
 * version or a removal discards such changes, as it must for applications that write caches, unless the tree no longer
 * is the deployed one: it has lost a top-level entry, or has none of its files. What cannot be read, or is hidden by a
 * mount point, counts as another program's.
 */
import type { FloorFile } from "../../core/wire/files/floor-file.ts";
import { equalBytes } from "../../core/base/text.ts";
import { hashesOf, kindOf, sizeOf } from "../../core/index/accessors.ts";
import { KIND_LINK, type PackedIndex } from "../../core/index/packed.ts";
import type { ImageId } from "../../core/model/ids.ts";
import { loadIndex } from "../database/index-file.ts";
import { hasRecordedTime, readFloor } from "../database/replay-protection.ts";
import { readState } from "../database/state-files.ts";
import { digestFile } from "../io/hash-blocks.ts";
import {
  allNamesIn,
  entryNames,
  type IndexDirectory,
  rootDirectoryOf,
  subdirectoriesIn,
} from "../io/index-directories.ts";
import { isMounted, leadsToMount, type MountPoints } from "../io/mount-points.ts";
import { foreignName } from "../io/on-disk-names.ts";
import { StorageRefusal } from "../io/storage-error.ts";
import {
  type FileName,
  type FileStat,
  FsFailure,
  type Handle,
  type RootName,
  type StorageRoutine,
} from "../io/syscall-types.ts";
import {
  checkpoint,
  list,
  listMounts,
  openDirectory,
  openFile,
  statName,
  using,
  statIfPresent,
} from "../io/syscalls.ts";
import { entryDiffersFromIndex } from "../recovery/verify-tree.ts";
import { type Base, hiddenTree, liveTree, locateTree, openTree, statTree } from "../io/trees.ts";

/**
 * Returns an unused name under which to preserve the tree at `name`, or null if it may be deleted.
 * @param next  the image that replaces the tree, or null for a removal
 */
export function* foreignNameFor(
  db: RootName,
  base: Base,
  states: Handle,
  name: string,
  stage: string,
  next: ImageId | null,
  knownFloor?: FloorFile,
): StorageRoutine<FileName | null> {
  const status = yield* statTree(base, liveTree(name));
  const image = status === null ? null : yield* committedImageOf(states, name);
  if (status === null || image === null) return null;
  const isTouched = yield* isTreeTouched(states, name, status, knownFloor);
  if (!isTouched && image !== next) return null;
  // Corruption changes no timestamp, and is not worth preserving.
  const mayBeEdited = (file: FileStat): boolean =>
    isTouched || !hasAssignedTime(file) || file.modified > status.modified;
  const examine = function* (tree: Handle): StorageRoutine<boolean> {
    const top = rootDirectoryOf(yield* loadIndex(db, image));
    const walk = { mounts: yield* listMounts(tree), mayBeEdited };
    const present = new Set(yield* list(tree));
    const mayBeDeployed = image !== next && allNamesIn(top).every((each) => present.has(each));
    if (mayBeDeployed && (yield* hasEntry("own", tree, top, walk))) return false;
    return yield* hasEntry("foreign", tree, top, walk);
  };
  try {
    if (!(yield* using(openTree(base, liveTree(name)), examine))) return null;
  } catch (failure) {
    if (!(failure instanceof FsFailure || failure instanceof StorageRefusal)) throw failure;
    if (next === null && failure.code === "io") throw failure; // unlike a commit, a removal can wait for a retry
  }
  return yield* unusedForeignName(base, name, stage);
}

/** A commit keeps its stage's tag when it is retried, so an earlier attempt may already have preserved a tree. */
export function* unusedForeignName(base: Base, name: string, stage: string): StorageRoutine<FileName> {
  for (let attempt = 0; ; attempt++) {
    const unused = foreignName(name, attempt === 0 ? stage : `${stage}${attempt}`);
    if ((yield* statIfPresent(base.hidden, unused)) === null) return unused;
  }
}

/** Returns the name that the operator must delete to get rid of a preserved tree, or null if there is no such tree. */
export function* findForeignTree(
  base: Base,
  name: string,
  foreign: FileName,
): StorageRoutine<FileName | null> {
  const { dir, entry } = yield* locateTree(base, hiddenTree(name, foreign));
  return (yield* statIfPresent(dir, entry)) === null ? null : entry;
}

export function* committedImageOf(states: Handle, name: string): StorageRoutine<ImageId | null> {
  return (yield* readState(states, name))?.image ?? null;
}

/** Returns true if a tree's directory no longer has the modification time that its commit recorded. */
export function* isTreeTouched(
  states: Handle,
  name: string,
  status: FileStat,
  knownFloor?: FloorFile,
): StorageRoutine<boolean> {
  return !hasAssignedTime(status) || !hasRecordedTime(knownFloor ?? (yield* readFloor(states, name)), status);
}

/** A commit assigns whole milliseconds, which a write almost never does. */
export function hasAssignedTime({ modifiedMs }: FileStat): boolean {
  return Number.isInteger(modifiedMs);
}

type Walk = { readonly mounts: MountPoints; readonly mayBeEdited: (file: FileStat) => boolean };

/** Returns true if the tree has a file or link of the image (`own`), or anything else (`foreign`). Modes are ignored. */
function* hasEntry(
  wanted: "own" | "foreign",
  dir: Handle,
  directory: IndexDirectory,
  walk: Walk,
): StorageRoutine<boolean> {
  const files = new Map(entryNames(directory).map((name, nth) => [name, directory.first + nth]));
  const directories = new Map(subdirectoriesIn(directory).map((each) => [each.name, each]));
  for (const name of yield* list(dir)) {
    const [at, inner] = [files.get(name), directories.get(name)];
    if ((inner === undefined ? leadsToMount : isMounted)(walk.mounts, directory, name)) {
      if (wanted === "foreign") return true; // A mount point may hide anything.
      continue;
    }
    yield* checkpoint();
    const status = yield* statName(dir, name);
    if (inner !== undefined && status.kind === "directory") {
      if (yield* using(openDirectory(dir, name), (below) => hasEntry(wanted, below, inner, walk)))
        return true;
      continue;
    }
    const isOwn = at !== undefined && (yield* isOwnEntry(dir, name, status, directory.index, at, walk));
    if (isOwn === (wanted === "own")) return true;
  }
  return false;
}

function* isOwnEntry(
  dir: Handle,
  name: FileName,
  status: FileStat,
  index: PackedIndex,
  at: number,
  walk: Walk,
): StorageRoutine<boolean> {
  if (kindOf(index, at) === KIND_LINK) return !(yield* entryDiffersFromIndex(dir, name, index, at));
  if (status.kind !== "file" || status.size !== sizeOf(index, at)) return false;
  if (!walk.mayBeEdited(status)) return true;
  const digests = using(openFile(dir, name), (file) =>
    digestFile(file, status.size, index.blockBytes, index.hashName),
  );
  return equalBytes(yield* digests, hashesOf(index, at));
}
