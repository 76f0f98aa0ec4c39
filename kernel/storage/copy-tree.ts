/**
 * Writes an image that a client downloads into a local directory.
 *
 * The tree is written under a temporary name, finalised and verified like a server's stage, and then renamed to its
 * destination, which must not exist. A partial tree is therefore never visible there.
 */
import type { PackedIndex } from "../index/packed.ts";
import { openMade, writeBlockIn } from "./block.ts";
import type { StorageProgram } from "./call.ts";
import { rename, root, statName, sync, unless, using } from "./calls.ts";
import { imageName, stageName } from "./names.ts";
import { readyStage } from "./ready-stage.ts";
import { refuse } from "./refusal.ts";
import { removeTree } from "./remove-tree.ts";
import type { Block, Copy } from "./request.ts";

export function* copyBlock(copy: Copy & Block): StorageProgram<void> {
  const top = yield* root(copy.root);
  yield* using(openMade(top, stageName(copy.name, copy.stage)), (dir) => writeBlockIn(dir, copy));
}

export function* finishCopy({ root: rootName, name, stage }: Copy, index: PackedIndex): StorageProgram<void> {
  const top = yield* root(rootName);
  const own = stageName(name, stage);
  yield* using(openMade(top, own), (dir) => readyStage(dir, index, null));
  const stands = yield* unless("missing", statName(top, imageName(name)));
  if (stands !== null) refuse("already_exists", name);
  yield* rename(top, own, top, imageName(name), "keep");
  yield* sync(top);
}

export function* dropCopy({ root: rootName, name, stage }: Copy): StorageProgram<void> {
  yield* removeTree(yield* root(rootName), stageName(name, stage));
}
