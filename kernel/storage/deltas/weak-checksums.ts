/** Computes the weak checksums of the `moved-blocks` feature. Only servers of earlier releases request them. */
import { BLOCK_BYTES, WEAK_CHECKSUM_BYTES } from "../../core/index/packed.ts";
import { pathOf, locateBlock, sizeOf } from "../../core/index/accessors.ts";
import { CHECKSUMS_PER_RESPONSE } from "../../core/wire/limits.ts";
import { usingTree } from "../io/base-directory.ts";
import { usingFileAt } from "../staging/block-io.ts";
import { FsFailure, type Handle, type RootName, type StorageRoutine } from "../io/syscall-types.ts";
import { checkpoint, root, sumBlocks } from "../io/syscalls.ts";
import { loadIndex } from "../database/index-file.ts";
import { partsOfPath } from "../io/on-disk-names.ts";
import type { DiskRequest } from "../disk-requests.ts";
import { blockLimitOf } from "../../core/index/block-size.ts";

const BLOCKS_PER_CHECKPOINT = 64;

export function* checksumCommittedFile(
  db: RootName,
  { place, image, block }: DiskRequest<"sum_blocks">,
): StorageRoutine<Uint8Array> {
  const index = yield* loadIndex(db, image);
  if (block >= index.blockCount) throw new FsFailure("io", "sum_blocks", "no such block");
  const { entry, offset } = locateBlock(index, block);
  const length = Math.min(CHECKSUMS_PER_RESPONSE * index.blockBytes, sizeOf(index, entry) - offset);
  const parts = partsOfPath(pathOf(index, entry));
  return yield* usingTree(place, null, (tree) =>
    usingFileAt(tree, parts, (file) => checksumRange(file, offset, length, index.blockBytes)),
  );
}

export function* checksumSourceFile(request: DiskRequest<"sum_source">): StorageRoutine<Uint8Array> {
  const { file, offset, length } = request;
  return yield* usingFileAt(yield* root(request.root), partsOfPath(file), (handle) =>
    checksumRange(handle, offset, length, BLOCK_BYTES),
  );
}

function* checksumRange(
  file: Handle,
  offset: number,
  length: number,
  blockBytes: number,
): StorageRoutine<Uint8Array> {
  const sums = new Uint8Array(Math.ceil(length / blockBytes) * WEAK_CHECKSUM_BYTES);
  const chunkBytes = blockLimitOf({ blockBytes }, BLOCKS_PER_CHECKPOINT) * blockBytes;
  for (let at = 0; at < length; at += chunkBytes) {
    if (at > 0) yield* checkpoint();
    const piece = Math.min(chunkBytes, length - at);
    sums.set(yield* sumBlocks(file, offset + at, piece, blockBytes), (at / blockBytes) * WEAK_CHECKSUM_BYTES);
  }
  return sums;
}
