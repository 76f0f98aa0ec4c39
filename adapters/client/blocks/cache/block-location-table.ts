/**
 * Hash table that maps a block's hash to its location in the disk cache. It uses flat typed arrays, because there may
 * be a million small blocks.
 */
export type CacheTable = {
  /** @param at  offset of the 32-byte hash in `hashes` */
  add(hashes: Uint8Array, at: number, location: CacheLocation): void;
  find(hashes: Uint8Array, at: number): CacheLocation | null;
  /** Returns true if the cached block has already been verified against its hash. */
  isVerified(hashes: Uint8Array, at: number): boolean;
  markVerified(hashes: Uint8Array, at: number): void;
  /** Removes one block from the table. */
  remove(hashes: Uint8Array, at: number): void;
  removeSegment(segment: number): void;
};

export type CacheLocation = { readonly segment: number; readonly offset: number; readonly length: number };

export const HASH_BYTES = 32;
const INITIAL_CAPACITY = 4_096;
const REMOVED = 0;

export function createCacheTable(): CacheTable {
  let count = 0;
  let hashes = new Uint8Array(INITIAL_CAPACITY * HASH_BYTES);
  let segments = new Uint32Array(INITIAL_CAPACITY);
  let offsets = new Uint32Array(INITIAL_CAPACITY);
  let lengths = new Uint32Array(INITIAL_CAPACITY); // A length of 0 marks a removed record.
  let verifiedFlags = new Uint8Array(INITIAL_CAPACITY);
  /**
   * Buckets with linear probing, indexed by the first bytes of the hash. Each holds a record number plus 1, or 0 if
   * empty.
   */
  let slots = new Int32Array(INITIAL_CAPACITY * 2);

  function slotOf(from: Uint8Array, at: number): number {
    const key =
      (from[at] ?? 0) |
      ((from[at + 1] ?? 0) << 8) |
      ((from[at + 2] ?? 0) << 16) |
      ((from[at + 3] ?? 0) << 24);
    return (key >>> 0) & (slots.length - 1);
  }

  function isEqual(record: number, from: Uint8Array, at: number): boolean {
    const start = record * HASH_BYTES;
    for (let byte = 0; byte < HASH_BYTES; byte++) if (hashes[start + byte] !== from[at + byte]) return false;
    return true;
  }

  /** Returns the record number for a hash, or -1 if it is not in the table. */
  function recordOf(from: Uint8Array, at: number): number {
    for (let slot = slotOf(from, at); ; slot = (slot + 1) & (slots.length - 1)) {
      const record = (slots[slot] ?? 0) - 1;
      if (record < 0 || (lengths[record] !== REMOVED && isEqual(record, from, at))) return record;
    }
  }

  function insertRecord(record: number): void {
    let slot = slotOf(hashes, record * HASH_BYTES);
    while (slots[slot] !== 0) slot = (slot + 1) & (slots.length - 1);
    slots[slot] = record + 1;
  }

  /** Rebuilds the table with space for twice the live records, dropping the removed ones. */
  function grow(): void {
    const live: number[] = [];
    for (let record = 0; record < count; record++) if (lengths[record] !== REMOVED) live.push(record);
    const size = Math.max(INITIAL_CAPACITY, 2 ** Math.ceil(Math.log2(live.length * 2 + 1)));
    const before = { hashes, segments, offsets, lengths, verifiedFlags };
    hashes = new Uint8Array(size * HASH_BYTES);
    segments = new Uint32Array(size);
    offsets = new Uint32Array(size);
    lengths = new Uint32Array(size);
    verifiedFlags = new Uint8Array(size);
    slots = new Int32Array(size * 2);
    count = 0;
    for (const old of live) {
      hashes.set(before.hashes.subarray(old * HASH_BYTES, (old + 1) * HASH_BYTES), count * HASH_BYTES);
      segments[count] = before.segments[old] ?? 0;
      offsets[count] = before.offsets[old] ?? 0;
      lengths[count] = before.lengths[old] ?? 0;
      verifiedFlags[count] = before.verifiedFlags[old] ?? 0;
      insertRecord(count++);
    }
  }

  return {
    add(from, at, { segment, offset, length }) {
      if (count === segments.length) grow();
      hashes.set(from.subarray(at, at + HASH_BYTES), count * HASH_BYTES);
      segments[count] = segment;
      offsets[count] = offset;
      lengths[count] = length;
      verifiedFlags[count] = 0;
      insertRecord(count++);
    },
    find(from, at) {
      const record = recordOf(from, at);
      if (record < 0) return null;
      return { segment: segments[record] ?? 0, offset: offsets[record] ?? 0, length: lengths[record] ?? 0 };
    },
    isVerified: (from, at) => verifiedFlags[recordOf(from, at)] === 1,
    markVerified(from, at) {
      const record = recordOf(from, at);
      if (record >= 0) verifiedFlags[record] = 1;
    },
    remove(from, at) {
      const record = recordOf(from, at);
      if (record >= 0) lengths[record] = REMOVED;
    },
    removeSegment(segment) {
      for (let record = 0; record < count; record++)
        if (segments[record] === segment) lengths[record] = REMOVED;
    },
  };
}
