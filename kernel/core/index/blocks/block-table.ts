/**
 * A hash table that finds the blocks of an index by their hashes.
 *
 * It is a single typed array, because a `Map` with string keys costs 2 µs and 100 bytes per block, which would be a
 * fifth of a client's work for an update.
 */
import type { BlockHash } from "../../model/ids.ts";
import { fromHex } from "../../base/text.ts";
import type { IndexBody } from "../builder.ts";
import type { IndexRange } from "../trees/common-ranges.ts";

/** An open-addressing hash table with linear probing. Each slot holds a block number plus one, or 0 if it is empty. */
export type BlockTable = Uint32Array;

const HASH_BYTES = 32;

/**
 * Builds a table that maps block hashes to block numbers, for the given ranges of blocks. If several blocks have the
 * same hash, lookups return the last one.
 */
export function buildBlockTable({ hashes }: IndexBody, blocks: readonly IndexRange[]): BlockTable {
  const count = blocks.reduce((sum, { first, end }) => sum + end - first, 0);
  const table = new Uint32Array(2 ** Math.ceil(Math.log2(2 * count + 1)));
  for (const { first, end } of blocks)
    for (let block = first; block < end; block++)
      table[findSlot(table, hashes, hashes, block * HASH_BYTES)] = block + 1;
  return table;
}

/** Returns the number of the block with this hash, or -1 if it is not in the table. */
export function findBlock(table: BlockTable, { hashes }: IndexBody, hash: BlockHash): number {
  return (table[findSlot(table, hashes, fromHex(hash), 0)] ?? 0) - 1;
}

/** Returns the number of the block that has the same hash as `block` of `other`, or -1 if it is not in the table. */
export function findEqualBlock(
  table: BlockTable,
  { hashes }: IndexBody,
  other: IndexBody,
  block: number,
): number {
  return (table[findSlot(table, hashes, other.hashes, block * HASH_BYTES)] ?? 0) - 1;
}

/**
 * Looks up the 32-byte hash that starts at `wanted[at]`. Returns the table slot that holds it, or the empty slot where
 * it would be inserted.
 */
function findSlot(table: BlockTable, hashes: Uint8Array, wanted: Uint8Array, at: number): number {
  const mask = table.length - 1;
  const high = ((wanted[at + 2] ?? 0) << 16) | ((wanted[at + 3] ?? 0) << 24);
  let slot = ((wanted[at] ?? 0) | ((wanted[at + 1] ?? 0) << 8) | high) & mask;
  for (let stored = table[slot] ?? 0; stored !== 0; stored = table[slot] ?? 0) {
    const start = (stored - 1) * HASH_BYTES;
    let matchingBytes = 0;
    while (matchingBytes < HASH_BYTES && hashes[start + matchingBytes] === wanted[at + matchingBytes])
      matchingBytes++;
    if (matchingBytes === HASH_BYTES) break;
    slot = (slot + 1) & mask;
  }
  return slot;
}
