/**
 * Rolling weak checksums, as in rsync, for finding known blocks at any offset of a file. Implements the `sum_blocks`
 * and `find_block` calls of `kernel/storage/io/syscall-types.ts`.
 *
 * The search costs a few operations per byte. A bitmap indexed by 19 bits of the checksum rules out almost all offsets,
 * and only the remaining ones are looked up in the hash table.
 */
import { WEAK_CHECKSUM_BYTES } from "../../../kernel/core/index/packed.ts";
import type { ChecksumMatch } from "../../../kernel/storage/io/syscall-types.ts";
import { isStored } from "../../../kernel/storage/staging/block-bitmap.ts";

const FILTER_BITS = 19; // The bitmap is 64 KiB, so it stays in the CPU cache.
const NONE = 0;

type ChecksumTable = {
  readonly source: Uint8Array;
  readonly filter: Int32Array;
  /** Hash table with linear probing that maps a checksum to its 1-based block number. */
  readonly buckets: Uint32Array;
  readonly words: Int32Array;
};

/**
 * Writes the weak checksum of each block to `into`, starting at offset `from`.
 * @param bytes  consecutive blocks of `blockBytes`; the last block may be shorter
 */
export function computeWeakChecksums(
  bytes: Uint8Array,
  blockBytes: number,
  into: Uint8Array,
  from: number,
): void {
  const [read, written] = [viewOf(bytes), viewOf(into)];
  for (let start = 0, to = from; start < bytes.length; start += blockBytes, to += WEAK_CHECKSUM_BYTES) {
    computeChecksum(read, start, Math.min(bytes.length, start + blockBytes));
    written.setInt32(to, checksum[0] as number, true);
    written.setInt32(to + 4, checksum[1] as number, true);
  }
}

/**
 * The most recently computed plain and weighted sums. Returning them would exceed V8's small-integer range and force
 * heap allocation.
 */
const checksum = new Int32Array(2);
const EVEN_BYTES = 0x00ff00ff;

function computeChecksum(bytes: DataView, start: number, end: number): void {
  let plain = 0;
  let weighted = 0;
  let at = start;
  // Process eight bytes per step. `a` to `d` each hold two bytes, 16 bits apart, so one multiplication leaves the
  // weighted sum of both in the product's upper 16 bits.
  for (; at + 8 <= end; at += 8) {
    const first = bytes.getInt32(at, true);
    const second = bytes.getInt32(at + 4, true);
    const a = first & EVEN_BYTES;
    const b = (first >> 8) & EVEN_BYTES;
    const c = second & EVEN_BYTES;
    const d = (second >> 8) & EVEN_BYTES;
    const early = (Math.imul(a, 0x80006) + Math.imul(b, 0x70005)) | 0;
    const late = (Math.imul(c, 0x40002) + Math.imul(d, 0x30001)) | 0;
    weighted = (weighted + (plain << 3) + ((early + late) >>> 16)) | 0;
    plain = (plain + (Math.imul(a + b + c + d, 0x10001) >>> 16)) | 0;
  }
  for (; at < end; at++) {
    plain = (plain + bytes.getUint8(at)) | 0;
    weighted = (weighted + plain) | 0;
  }
  checksum[0] = plain;
  checksum[1] = weighted;
}

function viewOf({ buffer, byteOffset, byteLength }: Uint8Array): DataView {
  return new DataView(buffer, byteOffset, byteLength);
}

export type BlockFinder = (
  bytes: Uint8Array,
  blockBytes: number,
  checksums: Uint8Array,
  wanted: Uint8Array,
) => ChecksumMatch | null;

/**
 * Creates a block finder. It caches the table for the most recent checksums, because a file is searched in many chunks.
 */
export function createBlockFinder(): BlockFinder {
  let table: ChecksumTable | null = null;
  return (bytes, blockBytes, checksums, wanted) => {
    if (table?.source !== checksums) table = buildTable(checksums);
    return find(bytes, blockBytes, table, wanted);
  };
}

function buildTable(checksums: Uint8Array): ChecksumTable {
  const words = new Int32Array(checksums.slice().buffer); // The checksums are stored in the machine's native byte order.
  const count = words.length / 2;
  const buckets = new Uint32Array(2 ** Math.ceil(Math.log2(2 * count + 1)));
  const filter = new Int32Array(2 ** (FILTER_BITS - 5));
  for (let block = 0; block < count; block++) {
    const hash = hashOf(words[2 * block] as number, words[2 * block + 1] as number);
    const filterIndex = hash >>> (32 - FILTER_BITS);
    filter[filterIndex >>> 5] = (filter[filterIndex >>> 5] as number) | (1 << (filterIndex & 31));
    let bucket = hash & (buckets.length - 1);
    while (buckets[bucket] !== NONE && !hasSameChecksum(words, (buckets[bucket] as number) - 1, block))
      bucket = (bucket + 1) & (buckets.length - 1);
    if (buckets[bucket] === NONE) buckets[bucket] = block + 1;
  }
  return { source: checksums, filter, buckets, words };
}

function hasSameChecksum(words: Int32Array, a: number, b: number): boolean {
  return words[2 * a] === words[2 * b] && words[2 * a + 1] === words[2 * b + 1];
}

function hashOf(plain: number, weighted: number): number {
  return (weighted ^ (plain << 12)) | 0;
}

/**
 * Slides a window of `size` bytes over `bytes`, and returns the first match with the checksum of a wanted block, or
 * null if there is none.
 */
function find(
  bytes: Uint8Array,
  size: number,
  table: ChecksumTable,
  wanted: Uint8Array,
): ChecksumMatch | null {
  const view = viewOf(bytes);
  const last = bytes.length - size;
  for (let at = 0; at <= last; at += size) {
    computeChecksum(view, at, at + size);
    let block = lookUp(table, checksum[0] as number, checksum[1] as number);
    while (block === NONE && at < last) {
      at = rollToCandidate(bytes, size, table.filter, at, last);
      block = lookUp(table, checksum[0] as number, checksum[1] as number);
    }
    if (block !== NONE && isStored(wanted, block - 1)) return { offset: at, block: block - 1 };
  }
  return null;
}

/**
 * Rolls `checksum` forward to the next offset that passes the filter, or to the last offset. This is the hot loop of the
 * search. It calls no other function and returns often, so V8 optimises it early and only once.
 */
function rollToCandidate(
  bytes: Uint8Array,
  size: number,
  filter: Int32Array,
  from: number,
  last: number,
): number {
  let plain = checksum[0] as number;
  let weighted = checksum[1] as number;
  let at = from;
  for (let passes = 0; passes === 0 && at < last; at++) {
    const outgoing = bytes[at] as number;
    plain = (plain + (bytes[at + size] as number) - outgoing) | 0;
    weighted = (weighted + plain - Math.imul(size, outgoing)) | 0;
    const filterIndex = (weighted ^ (plain << 12)) >>> (32 - FILTER_BITS);
    passes = ((filter[filterIndex >>> 5] as number) >> filterIndex) & 1;
  }
  checksum[0] = plain;
  checksum[1] = weighted;
  return at;
}

/** Returns the 1-based number of the first block with this checksum, or `NONE`. */
function lookUp({ buckets, words }: ChecksumTable, plain: number, weighted: number): number {
  let bucket = hashOf(plain, weighted) & (buckets.length - 1);
  for (;;) {
    const block = buckets[bucket] as number;
    if (block === NONE) return NONE;
    if (words[2 * block - 2] === plain && words[2 * block - 1] === weighted) return block;
    bucket = (bucket + 1) & (buckets.length - 1);
  }
}
