/**
 * Byte ranges within blocks, as the requests of the `block-deltas` feature name them, and their wire encoding.
 *
 * Each block occupies 128 units of 256 bytes in one address space, so that a run of whole blocks encodes as two
 * numbers. The decoder reads untrusted input. It accepts only ascending ranges, and stops at the limits below before it
 * allocates any more.
 */
import { type BlockLocation, locateBlock } from "../index/accessors.ts";
import { BLOCKS_MAX } from "../index/limits.ts";
import { BLOCK_BYTES, type PackedIndex } from "../index/packed.ts";
import { appendVarint, readVarint } from "./varint.ts";

/** Ranges start at multiples of this size, which is also the size of the smallest piece. */
export const RANGE_UNIT_BYTES = 256;
/** Maximum number of ranges in one request. */
export const RANGES_MAX = 4_096;
/** Maximum total size of the ranges whose anchors or checksums one request covers. The responder has to read them all. */
export const SUMMARISED_BYTES_MAX = 4 * 1024 * 1024;

const UNITS_PER_BLOCK = BLOCK_BYTES / RANGE_UNIT_BYTES;

/** The bytes [`start`, `end`) of a block. On the wire, `end` may lie beyond the end of a short block. */
export type BlockRange = { readonly block: number; readonly start: number; readonly end: number };

/** Returns the number of pieces of `size` bytes in a range of `length` bytes. */
export function countPieces(length: number, size: number): number {
  return Math.ceil(length / size);
}

/**
 * Returns the offset of a piece within its range. The last piece ends at the end of the range and overlaps its
 * predecessor, so that one rolling checksum of a fixed width finds all pieces.
 */
export function pieceStartOf(length: number, size: number, piece: number): number {
  return Math.max(0, Math.min(piece * size, length - size));
}

/** Returns the length of each range, before it is clipped to the end of its block. */
export function lengthsOfRanges(ranges: readonly BlockRange[]): readonly number[] {
  return ranges.map(({ start, end }) => end - start);
}

export function isPieceSize(size: number): boolean {
  return size >= RANGE_UNIT_BYTES && size <= BLOCK_BYTES && size % RANGE_UNIT_BYTES === 0;
}

/** Encodes ascending ranges as pairs of LEB128 numbers: the units to skip, and the units in the run. */
export function encodeRanges(ranges: readonly BlockRange[]): Uint8Array {
  const numbers: number[] = [];
  let position = 0;
  for (const { block, start, end } of ranges) {
    const first = block * UNITS_PER_BLOCK + start / RANGE_UNIT_BYTES;
    const units = Math.ceil((end - start) / RANGE_UNIT_BYTES);
    if (numbers.length > 0 && first === position) numbers.push((numbers.pop() ?? 0) + units);
    else numbers.push(first - position, units);
    position = first + units;
  }
  const bytes: number[] = [];
  for (const number of numbers) appendVarint(bytes, number);
  return Uint8Array.from(bytes);
}

/** Decodes the ranges of a request, splitting runs at block boundaries. Returns null if they are malformed or too many. */
export function decodeRanges(bytes: Uint8Array): readonly BlockRange[] | null {
  const ranges: BlockRange[] = [];
  const cursor = { bytes, at: 0 };
  for (let position = 0; cursor.at < bytes.length;) {
    const skipped = readVarint(cursor);
    const units = readVarint(cursor);
    if (skipped === null || units === null || units === 0) return null;
    if (skipped === 0 && ranges.length > 0) return null; // Adjacent runs must be merged.
    position += skipped;
    for (const last = position + units; position < last;) {
      const block = Math.floor(position / UNITS_PER_BLOCK);
      if (block >= BLOCKS_MAX || ranges.length >= RANGES_MAX) return null;
      const base = block * UNITS_PER_BLOCK;
      const next = Math.min(last, base + UNITS_PER_BLOCK);
      ranges.push({
        block,
        start: (position - base) * RANGE_UNIT_BYTES,
        end: (next - base) * RANGE_UNIT_BYTES,
      });
      position = next;
    }
  }
  return ranges.length === 0 ? null : ranges;
}

/**
 * Returns the location of each requested range in its file, clipped to the end of its block. Returns null if the image
 * has no such range, or if the ranges cover more than `bytesMax` bytes.
 */
export function locateRanges(
  index: PackedIndex,
  ranges: readonly BlockRange[],
  bytesMax: number,
): readonly { readonly location: BlockLocation }[] | null {
  if (index.blockBytes !== BLOCK_BYTES) return null;
  const parts: { readonly location: BlockLocation }[] = [];
  let bytes = 0;
  for (const { block, start, end } of ranges) {
    if (block >= index.blockCount) return null;
    const whole = locateBlock(index, block);
    const length = Math.min(end, whole.length) - start;
    bytes += length;
    if (length <= 0 || bytes > bytesMax) return null;
    parts.push({ location: { entry: whole.entry, offset: whole.offset + start, length } });
  }
  return parts;
}
