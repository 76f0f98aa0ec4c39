/**
 * Speeds up a source walk with the scan cache. Entries whose stat fingerprints are unchanged are copied from the cached
 * tree in contiguous ranges, instead of being listed and examined again.
 */
import { assert } from "../assert.ts";
import { copyEntries, grown, type IndexBody, type IndexBuilder } from "../index/builder.ts";
import { KIND_DIRECTORY } from "../index/packed.ts";
import type { Run } from "../index/runs.ts";
import { compareName, directoryPathOf, ownNameOf } from "../index/view.ts";
import { compareText } from "../text.ts";
import {
  type FileName,
  type Handle,
  type NamesFound,
  STAMP_WORDS,
  type Stamped,
  type StorageProgram,
} from "./call.ts";
import { checkpoint, orElse } from "./calls.ts";
import type { Kept } from "./shelf-file.ts";
import { RACY, REMOTE, UNCACHEABLE } from "./stamps.ts";

/**
 * A directory of the cached tree: its own entry number, the end of its files and symbolic links, and the names of its
 * subdirectories.
 */
export type KeptFolder = { readonly entry: number; readonly end: number; readonly subdirectories: FileName[] };

export type Copying = {
  readonly builder: IndexBuilder;
  readonly cached: Kept | null;
  /** The directories of the cached tree, keyed by path with a trailing slash. */
  readonly folders: ReadonlyMap<string, KeptFolder>;
  /** The stat fingerprint of each entry added so far, in a buffer with spare capacity. */
  stamps: Uint32Array<ArrayBuffer>;
  /**
   * The flags of each entry, as in `Observations`. The array may be short, because entries copied from the cache have
   * no flags.
   */
  flags: Uint8Array<ArrayBuffer>;
  /** The ranges of entries that have been copied from the cache. */
  readonly runs: Run[];
  /** The range of cached entries [`next`, `nextEnd`) that is queued for copying to the builder. */
  next: number;
  nextEnd: number;
};

/** Number of stat calls between checkpoints, at which other routines may run. That takes a few milliseconds. */
export const LOOKS_AT_ONCE = 1024;

export function createCopying(builder: IndexBuilder, kept: Kept | null): Copying {
  const folders = kept === null ? new Map() : foldersOf(kept.tree);
  const stamps = new Uint32Array((kept?.stamps.length ?? 0) + LOOKS_AT_ONCE * STAMP_WORDS);
  return {
    builder,
    cached: kept,
    folders,
    stamps,
    flags: new Uint8Array(LOOKS_AT_ONCE),
    runs: [],
    next: 0,
    nextEnd: 0,
  };
}

export function foldersOf(tree: IndexBody): ReadonlyMap<string, KeptFolder> {
  const folders = new Map<string, KeptFolder>();
  for (let own = 0, entry = 0; entry >= 0; own++) {
    const next = tree.kinds.indexOf(KIND_DIRECTORY, entry + 1);
    const path = directoryPathOf(tree, own);
    const name = path.lastIndexOf("/") + 1;
    folders.get(path.slice(0, name))?.subdirectories.push(path.slice(name) as FileName);
    folders.set(`${path}/`, { entry, end: next < 0 ? tree.entryCount : next, subdirectories: [] });
    entry = next;
  }
  return folders;
}

/**
 * A cached directory compared with the disk. `same` has a match flag for the directory itself and for each file and
 * symbolic link; `processed` counts the flags already processed.
 */
export type Looked = KeptFolder & { readonly tree: IndexBody; readonly same: Uint8Array; processed: number };

export function* lookAgain(
  dir: Handle,
  { tree, stamps }: Kept,
  folder: KeptFolder,
  plain: Stamped["plain"],
): StorageProgram<Looked> {
  const same = new Uint8Array(folder.end - folder.entry);
  for (let first = folder.entry; first < folder.end; first += LOOKS_AT_ONCE) {
    if (first > folder.entry) yield* checkpoint();
    const end = Math.min(folder.end, first + LOOKS_AT_ONCE);
    const starts = tree.nameStarts.subarray(first, end + 1);
    const own = stamps.subarray(first * STAMP_WORDS, end * STAMP_WORDS);
    const found = yield* orElse(null, compareStamps(dir, { starts, bytes: tree.names, stamps: own, plain }));
    if (found !== null) same.set(found, first - folder.entry);
  }
  return { entry: folder.entry, end: folder.end, subdirectories: folder.subdirectories, tree, same, processed: 1 };
}

export function* compareStamps(dir: Handle, stamped: Stamped): StorageProgram<Uint8Array> {
  const found = yield { call: "stat_names", dir, names: [], stamped };
  assert(found instanceof Uint8Array, "a fingerprint comparison returns one byte per name");
  return found;
}

/**
 * For a directory whose listing is unchanged, returns the names that still need a stat call (changed files and all
 * subdirectories), in listing order.
 */
export function othersOf({ tree, entry, same, subdirectories: folders }: Looked): readonly FileName[] {
  const others: FileName[] = [];
  for (let nth = same.indexOf(0); nth >= 0; nth = same.indexOf(0, nth + 1))
    others.push(ownNameOf(tree, entry + nth) as FileName);
  return others.length === 0 ? folders : [...others, ...folders].toSorted(compareText);
}

/** Filters a fresh directory listing down to the names that did not match the cache. */
export function othersAmong(
  names: readonly FileName[],
  { tree, entry, end, same }: Looked,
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
export function takeBefore(copying: Copying, looked: Looked, name: FileName | null): void {
  const { tree, entry, same } = looked;
  let [low, high] = [name === null ? same.length : looked.processed, same.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (compareName(tree, entry + middle, name ?? "") < 0) low = middle + 1;
    else high = middle;
  }
  const some = same.subarray(0, low);
  for (let first = some.indexOf(1, looked.processed); first >= 0; ) {
    const gap = some.indexOf(0, first);
    const end = gap < 0 ? low : gap;
    take(copying, entry + first, entry + end);
    first = some.indexOf(1, end);
  }
  looked.processed = low;
}

/** Queues a range of cached entries for copying, merging it with the queued range if they are adjacent. */
export function take(copying: Copying, first: number, end: number): void {
  if (copying.nextEnd !== first) {
    copyTaken(copying);
    copying.next = first;
  }
  copying.nextEnd = end;
}

/**
 * Copies the queued cached entries to the builder. Must be called before any other entry is added, and at the end of
 * the walk.
 */
export function copyTaken(copying: Copying): void {
  const { builder, cached: kept, next, nextEnd } = copying;
  if (kept === null || next === nextEnd) return;
  copying.runs.push({ before: next, after: builder.entryCount, count: nextEnd - next });
  addStamps(copying, builder.entryCount, kept.stamps.subarray(next * STAMP_WORDS, nextEnd * STAMP_WORDS));
  copyEntries(builder, kept.tree, next, nextEnd);
  copying.next = nextEnd;
}

/** Stores the stat fingerprints of consecutive entries, starting at `entry`. */
function addStamps(copying: Copying, entry: number, stamps: Uint32Array): void {
  copying.stamps = grown(copying.stamps, entry * STAMP_WORDS + stamps.length);
  copying.stamps.set(stamps, entry * STAMP_WORDS);
}

/** Records the `nth` result of a stat call for an entry that is not copied from the cache. */
export function observe(copying: Copying, entry: number, found: NamesFound, nth: number): void {
  copying.stamps = grown(copying.stamps, (entry + 1) * STAMP_WORDS);
  for (let word = 0; word < STAMP_WORDS; word++)
    copying.stamps[entry * STAMP_WORDS + word] = found.stamps[nth * STAMP_WORDS + word] ?? 0;
  const racy = (found.settledAtMs[nth] ?? 0) > found.nowMs ? RACY : 0;
  const uncacheable = found.cacheable[nth] === true ? 0 : UNCACHEABLE;
  addFlags(copying, entry, racy | uncacheable | (found.isLocal ? 0 : REMOTE));
}

export function addFlags(copying: Copying, entry: number, flags: number): void {
  copying.flags = grown(copying.flags, entry + 1);
  copying.flags[entry] = (copying.flags[entry] ?? 0) | flags;
}
