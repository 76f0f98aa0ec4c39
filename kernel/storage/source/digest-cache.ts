/**
 * Digest cache: reuses the block hashes that an earlier upload of the same directory saved (`scan-cache-file.ts`).
 *
 * Cached hashes are valid for the file with the same stat fingerprint: device, inode, size, and mtime and ctime in
 * nanoseconds. Any other file is hashed again.
 *
 * The walk matches most files at their old paths, in contiguous ranges. This module finds the rest by fingerprint
 * alone, for example after a directory was renamed.
 */
import type { IndexBody } from "../../core/index/builder.ts";
import { KIND_DIRECTORY, KIND_LINK } from "../../core/index/packed.ts";
import type { ReusableIndexText } from "../../core/index/format/print.ts";
import { type IndexRange, uncoveredRanges, type CommonRange } from "../../core/index/trees/common-ranges.ts";
import { firstBlockOf, sizeOf } from "../../core/index/accessors.ts";
import { FINGERPRINT_WORDS, type StorageRoutine } from "../io/syscall-types.ts";
import { type CachedScan, type ScanCacheLocation, writeScanCache } from "./scan-cache-file.ts";
import { hasFlag, type Observations, fingerprintsWithout, UNCACHEABLE } from "./stat-fingerprints.ts";

export { type ScanCacheLocation, SCAN_CACHE_SUFFIX } from "./scan-cache-file.ts";

/** The result of looking up every entry of a walked tree in the digest cache (`cacheFile`). */
export type DigestCacheLookup = {
  readonly cacheFile: ScanCacheLocation;
  readonly observed: Observations;
  /**
   * One byte per entry: 1 if its hashes were found in the cache or it has no blocks to hash, and 0 if it still has to
   * be hashed.
   */
  readonly found: Uint8Array;
  /** True if the cache is so out of date that rewriting it is worthwhile. */
  readonly isStale: boolean;
  /** The cached index text, from which the lines of unchanged entries can be copied. */
  readonly older?: ReusableIndexText;
};

/**
 * A source directory is not cached if it has both fewer than `FILES_MIN` files and fewer than `BYTES_MIN` bytes,
 * because hashing it is as fast as reading a cache.
 */
const FILES_MIN = 256;
const BYTES_MIN = 8 * 1024 * 1024;
/**
 * Cost model: hashing one small file takes as long as hashing this many bytes, listing this many names, or writing this
 * many cache entries.
 */
export const FILE_AS_BYTES = 16 * 1024;
const FILE_AS_NAMES = 16;
const FILE_AS_ENTRIES = 512;
const HASH_BYTES = 32;

export function isWorthCaching({ entryCount, totalBytes }: IndexBody): boolean {
  return entryCount >= FILES_MIN || totalBytes >= BYTES_MIN;
}

/**
 * The inputs of a digest cache lookup. `listed` is the number of names that the walk had to read from disk in
 * directories whose listing could have been cached.
 */
export type CacheLookupInput = {
  readonly cacheFile: ScanCacheLocation;
  /** Null if there is no cache, or its hashes are for another block size. */
  readonly cached: CachedScan | null;
  readonly observed: Observations;
  readonly listed: number;
};

/** Copies cached hashes into the tree, and returns which entries they cover. */
export function lookUpCachedDigests(
  tree: IndexBody,
  { cacheFile, cached, observed, listed }: CacheLookupInput,
): DigestCacheLookup {
  const { stamps, flags, cached: runs } = observed;
  const found = new Uint8Array(tree.entryCount).fill(1);
  for (const { before, after, count } of runs)
    if (cached !== null) copyDigests(cached.tree, before, count, tree, after);
  const unmatched: number[] = [];
  let savedCost = listed / FILE_AS_NAMES;
  for (const { first, end } of uncoveredRanges(runs, "after", tree.entryCount))
    for (let entry = first; entry < end; entry++) {
      if (tree.kinds[entry] === KIND_DIRECTORY || tree.kinds[entry] === KIND_LINK) continue;
      found[entry] = 0;
      if (hasFlag(flags, entry, UNCACHEABLE)) continue;
      unmatched.push(entry);
      savedCost += 1 + sizeOf(tree, entry) / FILE_AS_BYTES;
    }
  if (cached !== null && unmatched.length > 0)
    matchByFingerprint(cached, runs, tree, stamps, unmatched, found);
  const older = cached === null || cached.text.length === 0 ? {} : { older: { text: cached.text, runs } };
  const isStale = savedCost > (tree.entryCount + tree.blockCount) / 2 / FILE_AS_ENTRIES;
  return { cacheFile, observed, found, isStale, ...older };
}

export type FingerprintedTree = Pick<CachedScan, "tree" | "stamps">;

/**
 * Copies the hashes of an earlier scan into a new tree, for the files whose stat fingerprints are unchanged. Returns
 * `found` as in `DigestCacheLookup`.
 * @param cached  the `found` flags for the hashes that the digest cache has already supplied
 */
export function reuseDigests(
  previous: FingerprintedTree,
  { tree, stamps }: FingerprintedTree,
  cached: Uint8Array | null,
): Uint8Array {
  const found =
    cached?.slice() ?? tree.kinds.map((kind) => Number(kind === KIND_DIRECTORY || kind === KIND_LINK));
  const unknown: number[] = [];
  for (let entry = found.indexOf(0); entry >= 0; entry = found.indexOf(0, entry + 1)) unknown.push(entry);
  matchByFingerprint(previous, [], tree, stamps, unknown, found);
  return found;
}

/** Saves a fully hashed tree to the digest cache. */
export function saveDigestCache(
  { cacheFile, observed }: DigestCacheLookup,
  tree: IndexBody,
  text: Uint8Array,
): StorageRoutine<void> {
  return writeScanCache(cacheFile, { tree, stamps: fingerprintsWithout(observed, UNCACHEABLE), text });
}

function copyDigests(from: IndexBody, first: number, count: number, to: IndexBody, entry: number): void {
  const [start, end] = [firstBlockOf(from, first), firstBlockOf(from, first + count)];
  to.hashes.set(
    from.hashes.subarray(start * HASH_BYTES, end * HASH_BYTES),
    firstBlockOf(to, entry) * HASH_BYTES,
  );
}

/**
 * Matches `entries` by fingerprint against the cached entries that are no longer at their old paths. Other cached
 * entries cannot match, because adding a hard link changes a file's fingerprint.
 */
function matchByFingerprint(
  earlier: FingerprintedTree,
  runs: readonly CommonRange[],
  tree: IndexBody,
  stamps: Uint32Array,
  entries: readonly number[],
  found: Uint8Array,
): void {
  const table = buildInodeTable(earlier.stamps, uncoveredRanges(runs, "before", earlier.tree.entryCount));
  for (const entry of entries) {
    const nth = (table[slotOf(table, earlier.stamps, stamps, entry)] ?? 0) - 1;
    if (nth < 0 || blocksAt(earlier.tree, nth) !== blocksAt(tree, entry)) continue;
    copyDigests(earlier.tree, nth, 1, tree, entry);
    found[entry] = 1;
  }
}

function blocksAt(tree: IndexBody, entry: number): number {
  return firstBlockOf(tree, entry + 1) - firstBlockOf(tree, entry);
}

/**
 * Builds an open-addressing hash table of entries, keyed by inode. A slot holds the entry number plus 1, or 0 if it is
 * free.
 */
function buildInodeTable(stamps: Uint32Array, among: readonly IndexRange[]): Uint32Array {
  const count = among.reduce((sum, { first, end }) => sum + end - first, 0);
  const table = new Uint32Array(2 ** Math.ceil(Math.log2(2 * count + 2)));
  for (const { first, end } of among)
    for (let nth = first; nth < end; nth++) {
      if (!hasFingerprint(stamps, nth)) continue;
      const slot = slotOf(table, stamps, stamps, nth);
      // Hard links to one file have the same fingerprint, so they overwrite each other's table slot. That is harmless,
      // because their hashes are equal.
      table[slot] = nth + 1;
    }
  return table;
}

/** Returns the table slot of the entry with the same fingerprint, or a free slot if there is none. */
function slotOf(table: Uint32Array, earlier: Uint32Array, stamps: Uint32Array, entry: number): number {
  const last = table.length - 1;
  let slot = Math.imul(stamps[entry * FINGERPRINT_WORDS + 1] ?? 0, HASH_MULTIPLIER) >>> Math.clz32(last);
  for (let stored = table[slot] ?? 0; stored !== 0; stored = table[slot] ?? 0) {
    if (isSameFingerprint(earlier, stored - 1, stamps, entry)) break;
    slot = (slot + 1) & last;
  }
  return slot;
}
/**
 * Fibonacci hashing multiplier (2^32 divided by the golden ratio). It is needed because inode numbers may all be
 * multiples of a power of two.
 */
const HASH_MULTIPLIER = 0x9e3779b1;

function hasFingerprint(stamps: Uint32Array, at: number): boolean {
  return stamps[at * FINGERPRINT_WORDS] !== 0;
}
function isSameFingerprint(one: Uint32Array, nth: number, other: Uint32Array, at: number): boolean {
  for (let word = 0; word < FINGERPRINT_WORDS; word++)
    if (one[nth * FINGERPRINT_WORDS + word] !== other[at * FINGERPRINT_WORDS + word]) return false;
  return true;
}
