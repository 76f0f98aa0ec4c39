/**
 * Writes an image that a client downloads into a local directory.
 *
 * The tree is written under a temporary name, finalised and verified like a server's stage, and then renamed to its
 * destination, which must not exist. A partial tree is therefore never visible there.
 */
import type { PackedIndex } from "../../core/index/packed.ts";
import { openOrCreateDirectory, writeVerifiedBlock } from "../staging/block-io.ts";
import type { StorageRoutine } from "../io/syscall-types.ts";
import { rename, root, statName, sync, unless, using } from "../io/syscalls.ts";
import { imageName, stageName } from "../io/on-disk-names.ts";
import { finaliseStage } from "../commit/finalise-stage.ts";
import { refuse } from "../io/storage-error.ts";
import { removeTree } from "../io/remove-tree.ts";
import type { BlockData, LocalCopyTarget } from "../disk-requests.ts";

export function* copyBlock(copy: LocalCopyTarget & BlockData): StorageRoutine<void> {
  const top = yield* root(copy.root);
  yield* using(openOrCreateDirectory(top, stageName(copy.name, copy.stage)), (dir) =>
    writeVerifiedBlock(dir, copy),
  );
}

export function* finishCopy(
  { root: rootName, name, stage }: LocalCopyTarget,
  index: PackedIndex,
): StorageRoutine<void> {
  const top = yield* root(rootName);
  const stageDirectory = stageName(name, stage);
  yield* using(openOrCreateDirectory(top, stageDirectory), (dir) => finaliseStage(dir, index, null));
  const existing = yield* unless("missing", statName(top, imageName(name)));
  if (existing !== null) refuse("already_exists", name);
  yield* rename(top, stageDirectory, top, imageName(name), "keep");
  yield* sync(top);
}

export function* dropCopy({ root: rootName, name, stage }: LocalCopyTarget): StorageRoutine<void> {
  yield* removeTree(yield* root(rootName), stageName(name, stage));
}
