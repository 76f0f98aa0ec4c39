/**
 * A hash table that finds the blocks of an index by their hashes.
 *
 * It is a single typed array, because a `Map` with string keys costs 2 µs and 100 bytes per block, which would be a
 * fifth of a client's work for an update.
 */
import type { BlockHash } from "../ids.ts";
import { fromHex } from "../text.ts";
import type { IndexBody } from "./builder.ts";
import type { Gap } from "./runs.ts";

/** An open-addressing hash table with linear probing. Each slot holds a block number plus one, or 0 if it is empty. */
export type BlockTable = Uint32Array;

const HASH_BYTES = 32;

/** Builds a table of the given block ranges. If several blocks have the same hash, lookups return the last one. */
export function tableOf({ hashes }: IndexBody, blocks: readonly Gap[]): BlockTable {
  const count = blocks.reduce((sum, { first, end }) => sum + end - first, 0);
  const table = new Uint32Array(2 ** Math.ceil(Math.log2(2 * count + 1)));
  for (const { first, end } of blocks)
    for (let block = first; block < end; block++)
      table[placeIn(table, hashes, hashes, block * HASH_BYTES)] = block + 1;
  return table;
}

/** Returns the number of the block with this hash, or -1 if it is not in the table. */
export function findBlock(table: BlockTable, { hashes }: IndexBody, hash: BlockHash): number {
  return (table[placeIn(table, hashes, fromHex(hash), 0)] ?? 0) - 1;
}

/** Returns the slot of the hash at offset `at` in `wanted`, or the empty slot where it would be inserted. */
function placeIn(table: BlockTable, hashes: Uint8Array, wanted: Uint8Array, at: number): number {
  const last = table.length - 1;
  const high = ((wanted[at + 2] ?? 0) << 16) | ((wanted[at + 3] ?? 0) << 24);
  let place = ((wanted[at] ?? 0) | ((wanted[at + 1] ?? 0) << 8) | high) & last;
  for (let taken = table[place] ?? 0; taken !== 0; taken = table[place] ?? 0) {
    const start = (taken - 1) * HASH_BYTES;
    let equal = 0;
    while (equal < HASH_BYTES && hashes[start + equal] === wanted[at + equal]) equal++;
    if (equal === HASH_BYTES) break;
    place = (place + 1) & last;
  }
  return place;
}
