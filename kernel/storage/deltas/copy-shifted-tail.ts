/**
 * Copies the end of a file whose size has changed from its older version.
 *
 * After the last insertion or deletion in a file, all data has moved by the difference between the two sizes. Those
 * blocks can therefore be found without any checksums from a sender, and every server finds them at the same time.
 */
import { firstBlockOf, locateBlock, pathOf, sizeOf } from "../../core/index/accessors.ts";
import type { PackedIndex } from "../../core/index/packed.ts";
import { sameHash } from "../io/hash-blocks.ts";
import { partsOfPath } from "../io/on-disk-names.ts";
import type { Handle, StorageRoutine } from "../io/syscall-types.ts";
import { checkpoint, digest, orElse, read, using } from "../io/syscalls.ts";
import { isStored, type PreparedStage, setStored } from "../staging/block-bitmap.ts";
import { openOrCreate, usingParentDirectory, writeVerifiedRanges } from "../staging/block-io.ts";
import { blockLimitOf } from "../../core/index/block-size.ts";

/** The copy stops at this many mismatches in a row. One is tolerated, because files often end with a timestamp or hash. */
const MISMATCHES_MAX = 2;
/** Number of blocks that are written together. A checkpoint follows each full batch. */
const BATCH_BLOCKS = 16;

type Tail = { readonly stage: Handle; readonly index: PackedIndex; readonly prepared: PreparedStage };
type CopiedBlock = { readonly block: number; readonly offset: number; readonly bytes: Uint8Array };

/** Works backwards from the last block of the file `entry`. `old` is its older version, of `oldSize` bytes. */
export function* copyShiftedTail(
  tail: Tail,
  entry: number,
  old: Handle,
  oldSize: number,
): StorageRoutine<void> {
  const { index, prepared } = tail;
  const shift = oldSize - sizeOf(index, entry);
  const batch: CopiedBlock[] = [];
  let mismatches = 0;
  for (let block = firstBlockOf(index, entry + 1) - 1; block >= firstBlockOf(index, entry); block--) {
    if (isStored(prepared.stored, block)) continue;
    const { offset, length } = locateBlock(index, block);
    const bytes = offset + shift < 0 ? null : yield* orElse(null, read(old, offset + shift, length));
    if (bytes?.length !== length) break;
    const isEqual = sameHash(yield* digest(index.hashName, bytes), 0, index.hashes, block);
    mismatches = isEqual ? 0 : mismatches + 1;
    if (mismatches === MISMATCHES_MAX) break;
    if (isEqual) batch.unshift({ block, offset, bytes });
    if (batch.length < blockLimitOf(index, BATCH_BLOCKS)) continue;
    yield* writeBatch(tail, entry, batch.splice(0));
    yield* checkpoint();
  }
  if (batch.length > 0) yield* writeBatch(tail, entry, batch);
}

function* writeBatch(
  { stage, index, prepared }: Tail,
  entry: number,
  batch: readonly CopiedBlock[],
): StorageRoutine<void> {
  yield* usingParentDirectory(stage, partsOfPath(pathOf(index, entry)), (dir, name) =>
    using(openOrCreate(dir, name, false), (file) => writeVerifiedRanges(file, batch)),
  );
  for (const { block, bytes } of batch) {
    setStored(prepared.stored, block);
    prepared.reusedBlocks += 1;
    prepared.reusedBytes += bytes.length;
  }
}
