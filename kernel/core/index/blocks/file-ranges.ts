/** Converts block numbers to byte ranges of files, so that a disk request does not need the index. */
import type { ByteString } from "../../base/text.ts";
import type { HashName, PackedIndex } from "../packed.ts";
import { firstBlockOf, pathOf, locateBlock, sizeOf } from "../accessors.ts";

/** A block-aligned byte range of a file. Only the file's last block may be shorter than the block size. */
export type FileRange = { readonly file: ByteString; readonly offset: number; readonly length: number };

export type HashedFileRanges = {
  readonly pieces: readonly FileRange[];
  /** The 32-byte hashes of all the blocks in `pieces`, in order. */
  readonly hashes: Uint8Array;
  readonly blockBytes: number;
  readonly hashName: HashName;
};

/** Returns the file ranges and hashes of blocks `[from, end)`. */
export function fileRangesOf(index: PackedIndex, from: number, end: number): HashedFileRanges {
  const { blockBytes, hashName } = index;
  const pieces: FileRange[] = [];
  for (let block = from; block < end;) {
    const { entry, offset } = locateBlock(index, block);
    const stop = Math.min(firstBlockOf(index, entry + 1), end);
    const length = Math.min(sizeOf(index, entry) - offset, (stop - block) * blockBytes);
    pieces.push({ file: pathOf(index, entry), offset, length });
    block = stop;
  }
  return { pieces, hashes: index.hashes.slice(from * 32, end * 32), blockBytes, hashName };
}
