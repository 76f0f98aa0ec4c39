/** The result of preparing a stage: a bitmap of the blocks that it contains, and counters for where they came from. */
import type { PackedIndex } from "../../core/index/packed.ts";
import { firstBlockOf, sizeOf } from "../../core/index/accessors.ts";
import type { DiskValueFields } from "../disk-results.ts";

export type PreparedStage = { -readonly [Field in keyof StageFields]: StageFields[Field] } & {
  pendingCopies?: { bytes: number; blocks: number; diskBytes: number };
};
type StageFields = DiskValueFields<"stage">;

export function isStored(stored: Uint8Array, block: number): boolean {
  return (((stored[block >> 3] ?? 0) >> (block & 7)) & 1) === 1;
}

/** Marks the blocks [`first`, `end`) as stored. By default the range is one block. */
export function setStored(stored: Uint8Array, first: number, end = first + 1): void {
  for (let block = first; block < end; block++)
    stored[block >> 3] = (stored[block >> 3] ?? 0) | (1 << (block & 7));
}

export function clearStored(stored: Uint8Array, first: number, end: number): void {
  for (let block = first; block < end; block++)
    stored[block >> 3] = (stored[block >> 3] ?? 0) & ~(1 << (block & 7));
}

/** Marks every block of a file as missing from the stage. */
export function markFileMissing(index: PackedIndex, entry: number, stored: Uint8Array): void {
  clearStored(stored, firstBlockOf(index, entry), firstBlockOf(index, entry + 1));
}

export function isFileComplete(index: PackedIndex, stored: Uint8Array, entry: number): boolean {
  for (let block = firstBlockOf(index, entry); block < firstBlockOf(index, entry + 1); block++) {
    if (!isStored(stored, block)) return false;
  }
  return true;
}

/**
 * Marks the blocks of the entries [`entry`, `end`) as stored, and counts them as hard-linked. By default the range is
 * one file.
 */
export function markFileLinked(
  index: PackedIndex,
  entry: number,
  prepared: PreparedStage,
  end = entry + 1,
): void {
  const from = firstBlockOf(index, entry);
  const to = firstBlockOf(index, end);
  setStored(prepared.stored, from, to);
  prepared.linkedBlocks += to - from;
  for (let at = entry; at < end; at++) prepared.linkedBytes += sizeOf(index, at);
}
