/**
 * Finds live trees that another program has deleted, renamed or emptied. An untouched tree costs one stat call.
 *
 * The request takes no lock, so the caller must discard the result for a path that has changed meanwhile.
 */
import { type ImageId, nameOf, parentOf, type VPath } from "../../core/model/ids.ts";
import { loadCachedIndex } from "../database/index-file.ts";
import type { DiskRequest, LiveTree } from "../disk-requests.ts";
import { usingBaseIfPresent } from "../io/base-directory.ts";
import { entryNames, rootDirectoryOf, subdirectoriesIn } from "../io/index-directories.ts";
import { imageName } from "../io/on-disk-names.ts";
import { StorageRefusal } from "../io/storage-error.ts";
import type { FileName, Handle, RootName, StorageRoutine } from "../io/syscall-types.ts";
import { checkpoint, list, openDirectory, orElse, statName, unless, using } from "../io/syscalls.ts";

const TREES_PER_CHECKPOINT = 64;

/** Returns the paths of the deleted trees. A tree that cannot be examined is left to the scrub. */
export function* findDeletedTrees(
  db: RootName,
  { root, trees, changedSince }: DiskRequest<"find_deleted">,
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
    const examine = function* (base: Handle): StorageRoutine<true> {
      for (const tree of siblings) {
        if (++examined % TREES_PER_CHECKPOINT === 0) yield* checkpoint();
        if (yield* orElse(false, isDeleted(db, base, tree, changedSince))) deleted.push(tree.path);
      }
      return true;
    };
    const { path } = siblings[0] as LiveTree;
    const hasBase = yield* orElse(true, usingBaseIfPresent({ root, path }, examine));
    if (hasBase === null) for (const tree of siblings) deleted.push(tree.path);
  }
  return deleted;
}

function* isDeleted(
  db: RootName,
  base: Handle,
  { path, image }: LiveTree,
  changedSince: number | null,
): StorageRoutine<boolean> {
  const status = yield* unless("missing", statName(base, imageName(nameOf(path))));
  if (status?.kind !== "directory") return true;
  // Removing an entry sets the directory's mtime and ctime to the same instant, whereas a commit backdates the mtime.
  const { modifiedMs, changedMs } = status;
  const isTouched =
    changedSince === null || (changedMs >= changedSince && Math.abs(changedMs - modifiedMs) < 1);
  if (!isTouched) return false;
  const present = new Set(yield* using(openDirectory(base, imageName(nameOf(path))), list));
  return (yield* topLevelNamesOf(db, image)).some((name) => !present.has(name));
}

function* topLevelNamesOf(db: RootName, image: ImageId): StorageRoutine<readonly FileName[]> {
  try {
    const top = rootDirectoryOf(yield* loadCachedIndex(db, image));
    return [...entryNames(top), ...subdirectoriesIn(top).map(({ name }) => name)];
  } catch (failure) {
    if (failure instanceof StorageRefusal) return [];
    throw failure;
  }
}
