/**
 * Per-thread cache of recently parsed indexes. Every step of an upload reads its index and that of the previous
 * version. The text is hashed again each time, but identical bytes need not be parsed twice.
 *
 * The cache only saves time. Except through `indexInMemory`, no disk call or result may depend on its contents, which is
 * why simulated servers can share it.
 *
 * On a server, large indexes go to a cache in shared memory instead (`setIndexSharer`), which lends them to later requests on
 * any thread, so that each is stored and parsed once. Indexes are immutable.
 */
import type { ImageId } from "../../core/model/ids.ts";
import type { PackedIndex } from "../../core/index/packed.ts";
import { findCommonRanges, type CommonRange } from "../../core/index/trees/common-ranges.ts";
import { markShared } from "../../core/base/shared-buffers.ts";
import { setNewest } from "../../core/base/bounded-map.ts";

/**
 * Per-thread cache limit, measured in index text. It fits an index of 100,000 files, or the indexes of an image and its
 * predecessor.
 */
const CACHE_BYTES_MAX = 8 * 1024 * 1024;
/** A parsed index takes kilobytes of heap however short its text is, so the number of indexes is limited too. */
const CACHE_ENTRIES_MAX = 64;
/** Minimum text size for sharing a parsed index between threads. A smaller index is parsed in a millisecond or two. */
const SHARED_BYTES_MIN = 256 * 1024;

export type CachedIndex = {
  readonly index: PackedIndex;
  /** The header and footer of the index text, which the image ID does not cover. */
  readonly around: string;
  /**
   * Set if this index was parsed incrementally from an older one: that older index's image ID, and the ranges of
   * entries that are equal in both.
   */
  readonly since?: { readonly image: ImageId; readonly runs: readonly CommonRange[] };
};

/** This thread's parsed indexes, ordered from oldest to newest. */
const parsed = new Map<ImageId, CachedIndex>();
/**
 * The parsed indexes that this thread has borrowed from the cache shared between threads, each with the number of
 * routines that are using it.
 */
const lent = new Map<ImageId, { readonly from: CachedIndex; count: number }>();
let share: ((large: CachedIndex) => CachedIndex) | null = null;

/**
 * Installs the function that moves large indexes to shared memory.
 * @param sharer  receives each large index that this thread parses from now on, and returns it in shared memory
 */
export function setIndexSharer(sharer: (large: CachedIndex) => CachedIndex): void {
  share = sharer;
}

function find(image: ImageId): CachedIndex | undefined {
  return lent.get(image)?.from ?? parsed.get(image);
}

export function findParsedIndex(image: ImageId, around: string): PackedIndex | null {
  const known = find(image);
  return known?.around === around ? known.index : null;
}

/**
 * Returns the index of `image` if this storage thread has borrowed or recently parsed it, or null. Always null in the
 * simulator, whose servers share one cache.
 */
export function indexInMemory(image: ImageId): PackedIndex | null {
  return (share === null ? lent.get(image)?.from : find(image))?.index ?? null;
}

/** Caches a newly parsed index. Returns the index that the caller should use, which may be a copy in shared memory. */
export function cacheParsedIndex(entry: CachedIndex): PackedIndex {
  const { index } = entry;
  if (share !== null && index.textBytes >= SHARED_BYTES_MIN) return share(entry).index;
  if (index.textBytes > CACHE_BYTES_MAX) return index;
  // The previous version's index is needed until this version is committed, but the one before that is not.
  const obsolete = entry.since === undefined ? undefined : parsed.get(entry.since.image)?.since?.image;
  if (obsolete !== undefined) parsed.delete(obsolete);
  setNewest(parsed, index.image, entry, CACHE_ENTRIES_MAX);
  markShared(index);
  let bytes = 0;
  for (const each of parsed.values()) bytes += each.index.textBytes;
  for (const [image, each] of parsed) {
    if (bytes <= CACHE_BYTES_MAX) break;
    parsed.delete(image);
    bytes -= each.index.textBytes;
  }
  return index;
}

/**
 * Returns the ranges of equal entries, like `findCommonRanges`, but reuses the result of incremental parsing if there is one.
 */
export function runsBetween(before: PackedIndex, after: PackedIndex): readonly CommonRange[] {
  const since = find(after.image)?.since;
  return since?.image === before.image ? since.runs : findCommonRanges(before, after);
}

/**
 * Makes a shared index available on this thread until `returnBorrowedIndex`. Index files that are read in the meantime are still
 * verified.
 */
export function borrowIndex(from: CachedIndex): void {
  const { image } = from.index;
  lent.set(image, { from, count: (lent.get(image)?.count ?? 0) + 1 });
}

export function returnBorrowedIndex({ index: { image } }: CachedIndex): void {
  const known = lent.get(image);
  if (known !== undefined && --known.count === 0) lent.delete(image);
}
