/**
 * Speeds up a source walk with the scan cache. Entries whose stat fingerprints are unchanged are copied from the cached
 * tree in contiguous ranges, instead of being listed and examined again.
 */
import { assert } from "../../core/base/assert.ts";
import { copyEntries, ensureCapacity, type IndexBody, type IndexBuilder } from "../../core/index/builder.ts";
import { KIND_DIRECTORY } from "../../core/index/packed.ts";
import type { CommonRange } from "../../core/index/trees/common-ranges.ts";
import { compareName, directoryPathOf, baseNameOf } from "../../core/index/accessors.ts";
import { compareText } from "../../core/base/text.ts";
import {
  type FileName,
  type Handle,
  type BatchStat,
  FINGERPRINT_WORDS,
  type FingerprintQuery,
  type StorageRoutine,
} from "../io/syscall-types.ts";
import { checkpoint, orElse } from "../io/syscalls.ts";
import type { CachedScan } from "./scan-cache-file.ts";
import { RACY, REMOTE, UNCACHEABLE } from "./stat-fingerprints.ts";
import { partitionPoint } from "../../core/base/binary-search.ts";

/**
 * A directory of the cached tree: its own entry number, the end of its files and symbolic links, and the names of its
 * subdirectories.
 */
export type CachedDirectory = {
  readonly entry: number;
  readonly end: number;
  readonly subdirectories: FileName[];
};

export type CacheMerge = {
  readonly builder: IndexBuilder;
  readonly cached: CachedScan | null;
  /** The directories of the cached tree, keyed by path with a trailing slash. */
  readonly folders: ReadonlyMap<string, CachedDirectory>;
  /** The stat fingerprint of each entry added so far, in a buffer with spare capacity. */
  stamps: Uint32Array<ArrayBuffer>;
  /**
   * The flags of each entry, as in `Observations`. The array may be short, because entries copied from the cache have
   * no flags.
   */
  flags: Uint8Array<ArrayBuffer>;
  /** The ranges of entries that have been copied from the cache. */
  readonly runs: CommonRange[];
  /** The cached entries from `next` up to but excluding `nextEnd` are waiting to be copied into the index builder. */
  next: number;
  nextEnd: number;
};

/** Number of stat calls between checkpoints, at which other routines may run. That takes a few milliseconds. */
export const STATS_PER_CHECKPOINT = 1024;

export function createCacheMerge(builder: IndexBuilder, cached: CachedScan | null): CacheMerge {
  const directories = cached === null ? new Map() : cachedDirectoriesOf(cached.tree);
  const stamps = new Uint32Array((cached?.stamps.length ?? 0) + STATS_PER_CHECKPOINT * FINGERPRINT_WORDS);
  return {
    builder,
    cached,
    folders: directories,
    stamps,
    flags: new Uint8Array(STATS_PER_CHECKPOINT),
    runs: [],
    next: 0,
    nextEnd: 0,
  };
}

export function cachedDirectoriesOf(tree: IndexBody): ReadonlyMap<string, CachedDirectory> {
  const directories = new Map<string, CachedDirectory>();
  for (let own = 0, entry = 0; entry >= 0; own++) {
    const next = tree.kinds.indexOf(KIND_DIRECTORY, entry + 1);
    const path = directoryPathOf(tree, own);
    const name = path.lastIndexOf("/") + 1;
    directories.get(path.slice(0, name))?.subdirectories.push(path.slice(name) as FileName);
    directories.set(`${path}/`, { entry, end: next < 0 ? tree.entryCount : next, subdirectories: [] });
    entry = next;
  }
  return directories;
}

/**
 * A cached directory compared with the disk. `same` has a match flag for the directory itself and for each file and
 * symbolic link; `processed` counts the flags already processed.
 */
export type ComparedDirectory = CachedDirectory & {
  readonly tree: IndexBody;
  readonly same: Uint8Array;
  processed: number;
};

export function* compareWithCache(
  dir: Handle,
  { tree, stamps }: CachedScan,
  directory: CachedDirectory,
  plain: FingerprintQuery["plain"],
): StorageRoutine<ComparedDirectory> {
  const same = new Uint8Array(directory.end - directory.entry);
  for (let first = directory.entry; first < directory.end; first += STATS_PER_CHECKPOINT) {
    if (first > directory.entry) yield* checkpoint();
    const end = Math.min(directory.end, first + STATS_PER_CHECKPOINT);
    const starts = tree.nameStarts.subarray(first, end + 1);
    const own = stamps.subarray(first * FINGERPRINT_WORDS, end * FINGERPRINT_WORDS);
    const found = yield* orElse(
      null,
      compareFingerprints(dir, { starts, bytes: tree.names, stamps: own, plain }),
    );
    if (found !== null) same.set(found, first - directory.entry);
  }
  const { entry, end, subdirectories } = directory;
  return { entry, end, subdirectories, tree, same, processed: 1 };
}

export function* compareFingerprints(dir: Handle, stamped: FingerprintQuery): StorageRoutine<Uint8Array> {
  const found = yield { call: "stat_names", dir, names: [], stamped };
  assert(found instanceof Uint8Array, "a fingerprint comparison returns one byte per name");
  return found;
}

/**
 * For a directory whose listing is unchanged, returns the names that still need a stat call (changed files and all
 * subdirectories), in listing order.
 */
export function namesToExamine({
  tree,
  entry,
  same,
  subdirectories,
}: ComparedDirectory): readonly FileName[] {
  const others: FileName[] = [];
  for (let nth = same.indexOf(0); nth >= 0; nth = same.indexOf(0, nth + 1))
    others.push(baseNameOf(tree, entry + nth) as FileName);
  return others.length === 0 ? subdirectories : [...others, ...subdirectories].toSorted(compareText);
}

/** Filters a fresh directory listing down to the names that did not match the cache. */
export function filterUnmatchedNames(
  names: readonly FileName[],
  { tree, entry, end, same }: ComparedDirectory,
): readonly FileName[] {
  let at = entry + 1;
  return names.filter((name) => {
    while (at < end && compareName(tree, at, name) < 0) at += 1;
    return at === end || same[at - entry] === 0 || compareName(tree, at, name) !== 0;
  });
}

/**
 * Queues the unchanged files and symbolic links that sort before `name` for copying, or all remaining ones if `name` is
 * null.
 */
export function queueUnchangedBefore(
  merge: CacheMerge,
  compared: ComparedDirectory,
  name: FileName | null,
): void {
  const { tree, entry, same } = compared;
  const from = name === null ? same.length : compared.processed;
  const low = partitionPoint(from, same.length, (at) => compareName(tree, entry + at, name ?? "") < 0);
  const some = same.subarray(0, low);
  for (let first = some.indexOf(1, compared.processed); first >= 0;) {
    const gap = some.indexOf(0, first);
    const end = gap < 0 ? low : gap;
    queueCachedRange(merge, entry + first, entry + end);
    first = some.indexOf(1, end);
  }
  compared.processed = low;
}

/** Queues a range of cached entries for copying, merging it with the queued range if they are adjacent. */
export function queueCachedRange(merge: CacheMerge, first: number, end: number): void {
  if (merge.nextEnd !== first) {
    flushCachedRange(merge);
    merge.next = first;
  }
  merge.nextEnd = end;
}

/**
 * Copies the queued cached entries to the builder. Must be called before any other entry is added, and at the end of
 * the walk.
 */
export function flushCachedRange(merge: CacheMerge): void {
  const { builder, cached, next, nextEnd } = merge;
  if (cached === null || next === nextEnd) return;
  merge.runs.push({ before: next, after: builder.entryCount, count: nextEnd - next });
  addFingerprints(
    merge,
    builder.entryCount,
    cached.stamps.subarray(next * FINGERPRINT_WORDS, nextEnd * FINGERPRINT_WORDS),
  );
  copyEntries(builder, cached.tree, next, nextEnd);
  merge.next = nextEnd;
}

/** Stores the stat fingerprints of consecutive entries, starting at `entry`. */
function addFingerprints(merge: CacheMerge, entry: number, stamps: Uint32Array): void {
  merge.stamps = ensureCapacity(merge.stamps, entry * FINGERPRINT_WORDS + stamps.length);
  merge.stamps.set(stamps, entry * FINGERPRINT_WORDS);
}

/**
 * Records the stat fingerprint of an entry that is not copied from the scan cache. `nth` is the entry's position in the
 * batch of stat results, `found`.
 */
export function recordObservation(merge: CacheMerge, entry: number, found: BatchStat, nth: number): void {
  merge.stamps = ensureCapacity(merge.stamps, (entry + 1) * FINGERPRINT_WORDS);
  for (let word = 0; word < FINGERPRINT_WORDS; word++)
    merge.stamps[entry * FINGERPRINT_WORDS + word] = found.stamps[nth * FINGERPRINT_WORDS + word] ?? 0;
  const racy = (found.settledAtMs[nth] ?? 0) > found.nowMs ? RACY : 0;
  const uncacheable = found.cacheable[nth] === true ? 0 : UNCACHEABLE;
  addEntryFlags(merge, entry, racy | uncacheable | (found.isLocal ? 0 : REMOTE));
}

export function addEntryFlags(merge: CacheMerge, entry: number, flags: number): void {
  merge.flags = ensureCapacity(merge.flags, entry + 1);
  merge.flags[entry] = (merge.flags[entry] ?? 0) | flags;
}
