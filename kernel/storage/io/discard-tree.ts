/** Deletes a replaced tree or an aborted stage. */
import { claimTree, openForLock, tryLock } from "./claim-tree.ts";
import { trashName } from "./on-disk-names.ts";
import { removeTree } from "./remove-tree.ts";
import { refuse } from "./storage-error.ts";
import { type FileName, FsFailure, type Handle, type StorageRoutine } from "./syscall-types.ts";
import { orElse, rename, unless, unlink, using } from "./syscalls.ts";
import { type Base, treeOf } from "./trees.ts";

/** Deletes the tree that has the name of a stage. `claimTree` explains `isForced`, the result and the failures. */
export function* discardTree(
  base: Base,
  name: string,
  stage: string,
  isForced: boolean,
): StorageRoutine<boolean> {
  const tree = treeOf(name, stage);
  let wasTrashInUse = false;
  const wasInUse = yield* claimTree(base, tree, isForced, function* () {
    wasTrashInUse = yield* deleteThroughTrash(base.hidden, tree.entry, trashName(name, stage), isForced);
  });
  return wasInUse || wasTrashInUse;
}

/**
 * Renames a tree to its trash name in one step, then deletes it. A missing tree is not an error. If the trash of an earlier attempt
 * cannot be deleted, or the tree is a mount point and cannot be renamed, the tree is deleted in place as far as possible.
 * Returns true if it has overridden a lock on the trash of an earlier attempt.
 */
function* deleteThroughTrash(
  dir: Handle,
  tree: FileName,
  trash: FileName,
  isForced: boolean,
): StorageRoutine<boolean> {
  if (yield* orElse(false, renameIfExists(dir, tree, trash))) {
    yield* removeTree(dir, trash);
    return false;
  }
  let wasInUse: boolean;
  try {
    wasInUse = yield* deleteEarlierTrash(dir, trash, isForced);
  } catch (failure) {
    if (failure instanceof FsFailure) yield* orElse(undefined, removeTree(dir, tree));
    throw failure;
  }
  const moved = yield* unless("busy", renameIfExists(dir, tree, trash));
  if (moved !== false) yield* removeTree(dir, moved === null ? tree : trash);
  return wasInUse;
}

/** A lock follows its tree to the trash name. The tree may still be whole there, if a crash came right after the rename. */
function* deleteEarlierTrash(dir: Handle, trash: FileName, isForced: boolean): StorageRoutine<boolean> {
  // Only a directory can be locked, and the name is usually missing.
  if ((yield* orElse("left", unless("missing", unlink(dir, trash)))) !== "left") return false;
  return yield* using(openForLock({ dir, entry: trash, isLinked: false }), function* (handle) {
    const isInUse = handle !== null && !(yield* tryLock(handle));
    if (isInUse && !isForced) refuse("tree_in_use", trash);
    yield* removeTree(dir, trash);
    return isInUse;
  });
}

function* renameIfExists(dir: Handle, from: FileName, to: FileName): StorageRoutine<boolean> {
  return (yield* unless("missing", rename(dir, from, dir, to, "keep"))) !== null;
}
