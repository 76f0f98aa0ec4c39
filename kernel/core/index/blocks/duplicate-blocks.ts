/**
 * Finds duplicate blocks within an index (hard links, copies, runs of zeros), so that each is transferred once and then
 * copied locally.
 *
 * Each set of duplicates forms a circular linked list in ascending order. A hash table in a typed array holds the last
 * block of each list, so a large index needs only one pass and no per-block objects.
 */
import type { PackedIndex } from "../packed.ts";
import { firstBlockOf, sizeOf } from "../accessors.ts";

const HASH_BYTES = 32;
/**
 * Maximum number of hash table slots to probe for one block, because an attacker can choose hashes that collide. A
 * block that needs more probes is treated as having no duplicates.
 */
const PROBES_MAX = 256;

/**
 * Maps each block to its next duplicate, wrapping from the last to the first. Returns an empty array if all blocks are
 * unique.
 */
export function duplicateBlockRings(index: PackedIndex): Uint32Array<ArrayBuffer> {
  const { blockCount, hashes, entryCount, blockBytes } = index;
  let next = new Uint32Array(0);
  const size = 2 ** Math.ceil(Math.log2(2 * blockCount + 1));
  const ringTails = new Uint32Array(size); // each slot holds a block number plus one, or 0 if empty
  const lengths = new Uint32Array(blockCount);
  for (let entry = 0; entry < entryCount; entry++) {
    const first = firstBlockOf(index, entry);
    for (let block = first, end = firstBlockOf(index, entry + 1); block < end; block++)
      lengths[block] = Math.min(blockBytes, sizeOf(index, entry) - (block - first) * blockBytes);
  }
  // Compare lengths too, because even a signed index may give the same hash to blocks of different lengths.
  const isEqual = (a: number, b: number): boolean => {
    if (lengths[a] !== lengths[b]) return false;
    for (let at = 0; at < HASH_BYTES; at++)
      if (hashes[a * HASH_BYTES + at] !== hashes[b * HASH_BYTES + at]) return false;
    return true;
  };
  for (let block = 0; block < blockCount; block++) {
    const from = block * HASH_BYTES;
    const word = (hashes[from] ?? 0) | ((hashes[from + 1] ?? 0) << 8) | ((hashes[from + 2] ?? 0) << 16);
    let slot = (word ^ ((hashes[from + 3] ?? 0) << 24)) & (size - 1);
    let probes = 0;
    while (ringTails[slot] !== 0 && !isEqual((ringTails[slot] ?? 0) - 1, block) && probes++ < PROBES_MAX)
      slot = (slot + 1) & (size - 1);
    if (probes > PROBES_MAX) continue;
    const last = (ringTails[slot] ?? 0) - 1;
    ringTails[slot] = block + 1;
    if (last < 0) continue;
    if (next.length === 0) next = Uint32Array.from(lengths, (_, self) => self);
    next[block] = next[last] ?? 0;
    next[last] = block;
  }
  return next;
}
