/**
 * Decides whether an existing stage may be filled again. After a failed commit, its name may lead to the replaced version,
 * which programs may still use, and whose real path must not show another image.
 */
import type { ImageId } from "../../core/model/ids.ts";
import { claimTree, openForLock, otherLinkTo, tryLock } from "../io/claim-tree.ts";
import { parseVersionName } from "../io/on-disk-names.ts";
import { removeTree } from "../io/remove-tree.ts";
import { unlessRefused } from "../io/storage-error.ts";
import type { StorageRoutine } from "../io/syscall-types.ts";
import { statIfPresent, statName, sync, unless, using } from "../io/syscalls.ts";
import { attachTree, type Base, detachTree, locateTree, moveTree, type Tree, treeOf } from "../io/trees.ts";

export function* isResumable(base: Base, tree: Tree, image: ImageId): StorageRoutine<boolean> {
  const found = yield* locateTree(base, tree);
  if (found.isLinked && !image.startsWith(parseVersionName(found.entry)?.image ?? "")) return false;
  if ((yield* otherLinkTo(base, tree, found)) !== null) return false;
  const status = yield* statIfPresent(found.dir, found.entry);
  if (status?.kind !== "directory" || !status.own) return false;
  return yield* using(openForLock(found), function* (dir) {
    return dir === null || (yield* tryLock(dir));
  });
}

/**
 * Gives a stage an unused real path. A switch that a power failure undid may have published an earlier one of the same
 * stage, even if that tree has been deleted since, so the tag includes the time of the directory.
 */
export function* assignRealPath(
  base: Base,
  tree: Tree,
  image: ImageId,
  stage: string,
  isNew: boolean,
): StorageRoutine<void> {
  const found = isNew ? null : yield* locateTree(base, tree);
  if (found?.isLinked === true) yield* detachTree(base, tree, found.entry);
  const { changedMs } = yield* statName(base.hidden, tree.entry);
  yield* attachTree(base, tree, image, `${stage}${isNew ? "" : "r"}${Math.floor(changedMs).toString(36)}`);
  if (!isNew) yield* sync(base.hidden);
}

/** Frees the stage's name. A tree that is in use gets another temporary name, under which the next start finds it. */
export function* resetStage(base: Base, tree: Tree, stage: string): StorageRoutine<void> {
  const removal = claimTree(base, tree, false, () => removeTree(base.hidden, tree.entry));
  if ((yield* unlessRefused(removal)) !== null) return;
  for (let attempt = 0; ; attempt++) {
    const aside = treeOf(tree.name, `${stage.slice(0, 12)}x${attempt}`);
    if ((yield* unless("exists", moveTree(base, tree, aside, "keep"))) !== null) return;
  }
}
