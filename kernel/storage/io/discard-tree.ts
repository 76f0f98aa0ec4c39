/** Deletes a replaced tree or an aborted stage. */
import { claimTree } from "./claim-tree.ts";
import { trashName } from "./on-disk-names.ts";
import { removeTree } from "./remove-tree.ts";
import { type FileName, FsFailure, type Handle, type StorageRoutine } from "./syscall-types.ts";
import { orElse, rename, unless } from "./syscalls.ts";
import { type Base, treeOf } from "./trees.ts";

/** Deletes the tree that has the name of a stage. `claimTree` explains `isForced`, the result and the failures. */
export function discardTree(
  base: Base,
  name: string,
  stage: string,
  isForced: boolean,
): StorageRoutine<boolean> {
  const tree = treeOf(name, stage);
  return claimTree(base, tree, isForced, () => deleteThroughTrash(base.hidden, tree.entry, name, stage));
}

/**
 * Renames a tree to its trash name in one step, then deletes it. A missing tree is not an error. If the trash of an earlier attempt
 * cannot be deleted, or the tree is a mount point and cannot be renamed, the tree is deleted in place as far as possible.
 */
function* deleteThroughTrash(dir: Handle, tree: FileName, name: string, tag: string): StorageRoutine<void> {
  const trash = trashName(name, tag);
  if (yield* orElse(false, renameIfExists(dir, tree, trash))) {
    yield* removeTree(dir, trash);
    return;
  }
  try {
    yield* removeTree(dir, trash);
  } catch (failure) {
    if (failure instanceof FsFailure) yield* orElse(undefined, removeTree(dir, tree));
    throw failure;
  }
  const moved = yield* unless("busy", renameIfExists(dir, tree, trash));
  if (moved !== false) yield* removeTree(dir, moved === null ? tree : trash);
}

function* renameIfExists(dir: Handle, from: FileName, to: FileName): StorageRoutine<boolean> {
  return (yield* unless("missing", rename(dir, from, dir, to, "keep"))) !== null;
}
