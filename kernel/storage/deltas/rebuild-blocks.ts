/**
 * Rebuilds blocks from ranges of the old version and from literal bytes, and writes them to the stage.
 *
 * The block's hash alone decides whether it is written. A mismatch is an expected result rather than an error, because
 * the ranges were chosen by weak checksums and the old version may have changed since.
 */
import type { BlockRecipe, DiskRequest } from "../disk-requests.ts";
import { usingBase, usingTreePath } from "../io/base-directory.ts";
import { sameHash } from "../io/hash-blocks.ts";
import { partsOfPath } from "../io/on-disk-names.ts";
import { nameOf } from "../../core/model/ids.ts";
import type { Handle, StorageRoutine } from "../io/syscall-types.ts";
import { checkpoint, digest, using } from "../io/syscalls.ts";
import { setStored } from "../staging/block-bitmap.ts";
import { openOrCreate, usingParentDirectory, writeVerifiedRanges } from "../staging/block-io.ts";
import { type OldTree, readOld, usingOldTree } from "./old-tree.ts";
import { treeOf } from "../io/trees.ts";

/** Maximum number of blocks that are held in memory and written together. A checkpoint follows each full batch. */
const BATCH_BLOCKS = 8;

type RebuiltBlock = { readonly offset: number; readonly bytes: Uint8Array };

/** Returns a bitmap over the recipes, in which a set bit means that the block matched its hash and was written. */
export function* rebuildBlocks(request: DiskRequest<"rebuild_blocks">): StorageRoutine<Uint8Array> {
  const { place, stage, older } = request;
  return yield* usingBase(place, (base) =>
    usingTreePath(base, treeOf(nameOf(place.path), stage), [], (dir) =>
      usingOldTree(base, older, (tree) => rebuildInto(dir, tree, request)),
    ),
  );
}

function* rebuildInto(
  stage: Handle,
  tree: OldTree,
  { recipes, hashName, hashes, bytes: literals }: DiskRequest<"rebuild_blocks">,
): StorageRoutine<Uint8Array> {
  const written = new Uint8Array(Math.ceil(recipes.length / 8));
  let batch: RebuiltBlock[] = [];
  let consumed = 0;
  for (const [at, recipe] of recipes.entries()) {
    const bytes = yield* assembleBlock(tree, recipe, literals.subarray(consumed));
    consumed += recipe.copies.reduce((gaps, { start, end }) => gaps - (end - start), recipe.length);
    // A signed index can list the hash of a block of the wrong size, so the length is checked too.
    if (bytes.length === recipe.length && sameHash(yield* digest(hashName, bytes), 0, hashes, at)) {
      batch.push({ offset: recipe.offset, bytes });
      setStored(written, at);
    }
    if (batch.length === BATCH_BLOCKS || recipes[at + 1]?.file !== recipe.file) {
      yield* writeBatch(stage, recipe, batch);
      batch = [];
    }
    if (at % BATCH_BLOCKS === BATCH_BLOCKS - 1) yield* checkpoint();
  }
  return written;
}

/** Returns a block that consists of its copies, with literal bytes in the gaps between them. */
function* assembleBlock(
  tree: OldTree,
  { length, copies }: BlockRecipe,
  literals: Uint8Array,
): StorageRoutine<Uint8Array> {
  const [first] = copies;
  if (first?.start === 0 && first.end === length)
    return yield* readOld(tree, first.file, first.offset, length);
  const block = new Uint8Array(length);
  let consumed = 0;
  let filled = 0;
  for (const { start, end, file, offset } of copies) {
    block.set(literals.subarray(consumed, (consumed += start - filled)), filled);
    block.set(yield* readOld(tree, file, offset, end - start), start);
    filled = end;
  }
  block.set(literals.subarray(consumed, consumed + length - filled), filled);
  return block;
}

function* writeBatch(
  stage: Handle,
  { file }: BlockRecipe,
  batch: readonly RebuiltBlock[],
): StorageRoutine<void> {
  if (batch.length === 0) return;
  yield* usingParentDirectory(stage, partsOfPath(file), (dir, name) =>
    using(openOrCreate(dir, name, batch[0]?.offset === 0), (handle) => writeVerifiedRanges(handle, batch)),
  );
}
