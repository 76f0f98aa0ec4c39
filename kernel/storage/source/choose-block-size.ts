/**
 * Chooses the block size of a walked source, and refuses one that no index can list. Both precede the allocation of its
 * hashes, because a sparse file can have any size.
 *
 * Large blocks are chosen only if the index would not fit otherwise, so that every other source keeps its image ID.
 */
import type { ByteString } from "../../core/base/text.ts";
import { dependsOnBlockSize } from "../../core/index/block-size.ts";
import { type IndexBuilder, setBlockBytes } from "../../core/index/builder.ts";
import { textBytesOf } from "../../core/index/format/print.ts";
import { BLOCKS_MAX } from "../../core/index/limits.ts";
import { BLOCK_BYTES, LARGE_BLOCK_BYTES } from "../../core/index/packed.ts";
import { INDEX_FRAME_BYTES_MAX } from "../../core/wire/limits.ts";
import { refuse } from "../io/storage-error.ts";

const TOTAL_BYTES_MAX = BLOCKS_MAX * LARGE_BLOCK_BYTES;
/** Upper bounds on the index text of a hash, of an escaped byte, and of the rest of a line. */
const [HASH_TEXT_BYTES, ESCAPE_BYTES, LINE_BYTES] = [65, 4, 32];

/** Refuses the next file of a walk if it exceeds the limit of either block size. */
export function checkFileSize({ totalBytes }: IndexBuilder, path: ByteString, size: number): void {
  if (totalBytes + size > TOTAL_BYTES_MAX)
    refuse(
      "index_too_large",
      `${path} is ${size} bytes, and the limit for all files together is ${TOTAL_BYTES_MAX}`,
    );
}

/** @param wanted  the size that the user or the base version prescribes */
export function chooseBlockSize(builder: IndexBuilder, wanted: number | undefined): void {
  const mayBeLarge = wanted !== BLOCK_BYTES && dependsOnBlockSize(builder);
  for (const blockBytes of mayBeLarge ? [wanted ?? BLOCK_BYTES, LARGE_BLOCK_BYTES] : [BLOCK_BYTES]) {
    setBlockBytes(builder, blockBytes);
    if (fitsInFrame(builder)) return;
  }
  const limit = `the index would be ${textBytesOf(builder)} bytes, and the limit is ${INDEX_FRAME_BYTES_MAX}`;
  setBlockBytes(builder, LARGE_BLOCK_BYTES);
  refuse(
    "index_too_large",
    fitsInFrame(builder) ? `${limit}; a version with blocks of 1 MiB would fit` : limit,
  );
}

function fitsInFrame(tree: IndexBuilder): boolean {
  const { blockCount, entryCount, names, targets, directories } = tree;
  const bytesMax =
    blockCount * HASH_TEXT_BYTES +
    (names.length + targets.length + directories.length) * ESCAPE_BYTES +
    (entryCount + 4) * LINE_BYTES;
  return bytesMax <= INDEX_FRAME_BYTES_MAX || textBytesOf(tree) <= INDEX_FRAME_BYTES_MAX;
}
