/** Which blocks of a stage are there, one bit a block, and where they came from. */
import type { PackedIndex } from "../index/packed.ts";
import type { Inherited } from "./descent.ts";
import type { Movable } from "./request.ts";
import { firstBlockOf, sizeOf } from "../index/view.ts";

export type Prepared = {
  readonly stored: Uint8Array;
  readonly rings: Uint32Array;
  movable: readonly Movable[];
  linkedBlocks: number;
  linkedBytes: number;
  reusedBlocks: number;
  reusedBytes: number;
  replacedBytes?: number;
  inherited?: Inherited;
  pendingCopies?: { bytes: number; blocks: number; diskBytes: number };
  directoryBytes?: number;
  hasDeferredCopies?: true;
};

export function isStored(stored: Uint8Array, block: number): boolean {
  return (((stored[block >> 3] ?? 0) >> (block & 7)) & 1) === 1;
}

export function setStored(stored: Uint8Array, block: number): void {
  stored[block >> 3] = (stored[block >> 3] ?? 0) | (1 << (block & 7));
}

/** No block of this file. */
export function setAbsent(index: PackedIndex, entry: number, stored: Uint8Array): void {
  for (let block = firstBlockOf(index, entry); block < firstBlockOf(index, entry + 1); block++) {
    stored[block >> 3] = (stored[block >> 3] ?? 0) & ~(1 << (block & 7));
  }
}

export function isWhole(index: PackedIndex, stored: Uint8Array, entry: number): boolean {
  for (let block = firstBlockOf(index, entry); block < firstBlockOf(index, entry + 1); block++) {
    if (!isStored(stored, block)) return false;
  }
  return true;
}

/** The file was linked, or all entries from it up to before `end`. */
export function setLinked(index: PackedIndex, entry: number, prepared: Prepared, end = entry + 1): void {
  const [from, to] = [firstBlockOf(index, entry), firstBlockOf(index, end)];
  for (let block = from; block < to; block++) setStored(prepared.stored, block);
  prepared.linkedBlocks += to - from;
  for (let at = entry; at < end; at++) prepared.linkedBytes += sizeOf(index, at);
}
