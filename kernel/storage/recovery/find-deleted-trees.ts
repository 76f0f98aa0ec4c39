/**
 * Finds live and retained trees that another program has deleted, renamed or emptied. An untouched tree costs one stat call.
 *
 * The request takes no lock, so the caller must discard the result for a path that has changed meanwhile.
 */
import { nameOf, parentOf, type VPath } from "../../core/model/ids.ts";
import { loadCachedIndex } from "../database/index-file.ts";
import type { DiskRequest, LiveTree } from "../disk-requests.ts";
import { usingBaseIfPresent } from "../io/base-directory.ts";
import { allNamesIn, rootDirectoryOf } from "../io/index-directories.ts";
import { statePathOf } from "../io/on-disk-names.ts";
import { unlessRefused } from "../io/storage-error.ts";
import type { Handle, RootName, StorageRoutine } from "../io/syscall-types.ts";
import { checkpoint, list, orElse, using } from "../io/syscalls.ts";
import { isTreeTouched } from "../commit/foreign-content.ts";
import { usingDatabase } from "../io/database-directory.ts";
import { type Base, openTree, statTree, treeOf } from "../io/trees.ts";

const TREES_PER_CHECKPOINT = 64;

/** Identifies a tree in the result: a live one by its path, and a retained one as `PATH/STAGE`. */
export function treeIdOf(path: VPath, stage?: string): VPath {
  return stage === undefined ? path : (`${path}/${stage}` as VPath);
}

/** Returns the deleted trees. A tree that cannot be examined keeps its last result, and is left to the scrub. */
export function* findDeletedTrees(
  db: RootName,
  { trees, changedSince, ...images }: DiskRequest<"find_deleted">,
): StorageRoutine<readonly VPath[]> {
  const deleted: VPath[] = [];
  const byBase = new Map<VPath | null, LiveTree[]>();
  for (const tree of trees) {
    const siblings = byBase.get(parentOf(tree.path)) ?? [];
    siblings.push(tree);
    byBase.set(parentOf(tree.path), siblings);
  }
  let examined = 0;
  for (const siblings of byBase.values()) {
    const examine = function* (base: Base): StorageRoutine<true> {
      for (const tree of siblings) {
        if (++examined % TREES_PER_CHECKPOINT === 0) yield* checkpoint();
        if (yield* orElse(tree.isMissing === true, isDeleted(db, base, tree, changedSince)))
          deleted.push(treeIdOf(tree.path, tree.stage));
      }
      return true;
    };
    const { path } = siblings[0] as LiveTree;
    const hasBase = yield* orElse(false, usingBaseIfPresent({ ...images, path }, examine));
    for (const tree of hasBase === true ? [] : siblings)
      if (hasBase === null || tree.isMissing === true) deleted.push(treeIdOf(tree.path, tree.stage));
  }
  return deleted;
}

export function* isDeleted(
  db: RootName,
  base: Base,
  { path, image, stage, isMissing }: LiveTree,
  changedSince: number | null,
): StorageRoutine<boolean> {
  const tree = treeOf(nameOf(path), stage ?? null);
  const status = yield* statTree(base, tree);
  if (status?.kind !== "directory") return true;
  // Only the ctime reveals every change, because programs such as rsync set the mtime.
  const isRoutine = changedSince !== null && isMissing !== true;
  if (isRoutine && status.changedMs < changedSince) return false;
  const present = new Set(yield* using(openTree(base, tree), list));
  if ([...present].some((name) => !name.startsWith("."))) {
    if (stage !== undefined) return false; // a rollback can use a tree that has lost only some files
    // A commit also sets the ctime, and an index is expensive to load.
    const isTouched = (states: Handle): StorageRoutine<boolean> =>
      isTreeTouched(states, nameOf(path), status);
    if (isRoutine && !(yield* usingDatabase(db, statePathOf(path), isTouched))) return false;
  }
  const index = yield* unlessRefused(loadCachedIndex(db, image));
  return index !== null && allNamesIn(rootDirectoryOf(index)).some((name) => !present.has(name));
}
