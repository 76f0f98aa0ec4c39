/** Helpers for batches of blocks that are requested, read or written together. */
import type { PackedIndex } from "../packed.ts";
import { type BlockLocation, baseNameOf, directoryPathOf, locateBlock } from "../accessors.ts";
import type { ByteString } from "../../base/text.ts";

/** Converts block locations to the parallel arrays of files, offsets and lengths that disk requests use. */
export function blockLocationArrays(
  index: PackedIndex,
  parts: readonly { readonly location: BlockLocation }[],
): {
  readonly files: readonly ByteString[];
  readonly offsets: readonly number[];
  readonly lengths: readonly number[];
} {
  let last = -1;
  let directory = "";
  let file = "" as ByteString;
  return {
    files: parts.map(({ location: { entry } }) => {
      const parent = index.directoryOf[entry] ?? 0;
      if (last < 0 || parent !== index.directoryOf[last]) directory = `${directoryPathOf(index, parent)}/`;
      if (entry !== last) file = (directory + baseNameOf(index, entry)) as ByteString;
      last = entry;
      return file;
    }),
    offsets: parts.map(({ location }) => location.offset),
    lengths: parts.map(({ location }) => location.length),
  };
}

/** Returns the concatenated 32-byte hashes of the given blocks. */
export function hashesOfBlocks(index: PackedIndex, blocks: readonly number[]): Uint8Array {
  const hashes = new Uint8Array(blocks.length * 32);
  for (let at = 0, count = 1; at < blocks.length; at += count, count = 1) {
    const first = blocks[at] as number;
    while (blocks[at + count] === first + count) count++;
    hashes.set(index.hashes.subarray(first * 32, (first + count) * 32), at * 32);
  }
  return hashes;
}

/** Returns the total length of the requested blocks whose bit is set in `given`, or of all if `given` is null. */
export function bytesOfGivenBlocks(
  index: PackedIndex,
  blocks: readonly number[],
  given: Uint8Array | null,
): number {
  let bytes = 0;
  for (const [at, block] of blocks.entries())
    if (given === null || ((given[at >> 3] ?? 0) & (1 << (at & 7))) !== 0)
      bytes += locateBlock(index, block).length;
  return bytes;
}

/** Given the lengths of consecutive blocks, returns how many of them fit completely into `bytes` bytes. */
export function countWholeBlocks(lengths: readonly number[], bytes: number): number {
  let end = 0;
  const firstIncomplete = lengths.findIndex((length) => {
    end += length;
    return end > bytes;
  });
  return firstIncomplete < 0 ? lengths.length : firstIncomplete;
}

/** Encodes ascending numbers as a bitmap, least significant bit first. */
export function bitmapOf(numbers: readonly number[]): Uint8Array {
  const bits = new Uint8Array(((numbers.at(-1) ?? -1) >> 3) + 1);
  for (const at of numbers) bits[at >> 3] = (bits[at >> 3] ?? 0) | (1 << (at & 7));
  return bits;
}

export function prefixBitmap(count: number): Uint8Array {
  return new Uint8Array(Math.ceil(count / 8)).fill(0xff).fill((1 << (count & 7)) - 1, count >> 3);
}
