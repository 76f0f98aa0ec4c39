/** A source as its shelf has it, beside a walk: what still has its stamp is copied from there in runs, and not listed or looked at again. */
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

/** A directory of the kept tree: its own entry, the end of its files and links, and the names of its directories. */
export type KeptFolder = { readonly entry: number; readonly end: number; readonly folders: FileName[] };

export type Copying = {
  readonly builder: IndexBuilder;
  readonly kept: Kept | null;
  /** By their paths, each with a final slash. */
  readonly folders: ReadonlyMap<string, KeptFolder>;
  /** Of each entry so far, with room for more. */
  stamps: Uint32Array<ArrayBuffer>;
  /** As in `Observations`. It may end early: copied entries have no flags. */
  flags: Uint8Array<ArrayBuffer>;
  /** Entries that were copied. */
  readonly runs: Run[];
  /** Entries of `kept`, from one up to before another, that come next and are not copied yet. */
  next: number;
  nextEnd: number;
};

/** Looks between two places where others may run: a few milliseconds. */
export const LOOKS_AT_ONCE = 1024;

export function createCopying(builder: IndexBuilder, kept: Kept | null): Copying {
  const folders = kept === null ? new Map() : foldersOf(kept.tree);
  const stamps = new Uint32Array((kept?.stamps.length ?? 0) + LOOKS_AT_ONCE * STAMP_WORDS);
  return {
    builder,
    kept,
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
    folders.get(path.slice(0, name))?.folders.push(path.slice(name) as FileName);
    folders.set(`${path}/`, { entry, end: next < 0 ? tree.entryCount : next, folders: [] });
    entry = next;
  }
  return folders;
}

/** A kept folder after a look at it. `same`: of the folder itself, then of each file and link. `passed`: so many of these are dealt with. */
export type Looked = KeptFolder & { readonly tree: IndexBody; readonly same: Uint8Array; passed: number };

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
  return { entry: folder.entry, end: folder.end, folders: folder.folders, tree, same, passed: 1 };
}

export function* compareStamps(dir: Handle, stamped: Stamped): StorageProgram<Uint8Array> {
  const found = yield { call: "stat_names", dir, names: [], stamped };
  assert(found instanceof Uint8Array, "stamps are compared, a byte for each");
  return found;
}

/** Of a folder whose names are the same: those that need a look, in the order of a listing. */
export function othersOf({ tree, entry, same, folders }: Looked): readonly FileName[] {
  const others: FileName[] = [];
  for (let nth = same.indexOf(0); nth >= 0; nth = same.indexOf(0, nth + 1))
    others.push(ownNameOf(tree, entry + nth) as FileName);
  return others.length === 0 ? folders : [...others, ...folders].toSorted(compareText);
}

/** The same among the names of a listing. */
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

/** Takes the unchanged files and links that stand before a name; without a name, all that are left. */
export function takeBefore(copying: Copying, looked: Looked, name: FileName | null): void {
  const { tree, entry, same } = looked;
  let [low, high] = [name === null ? same.length : looked.passed, same.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (compareName(tree, entry + middle, name ?? "") < 0) low = middle + 1;
    else high = middle;
  }
  const some = same.subarray(0, low);
  for (let first = some.indexOf(1, looked.passed); first >= 0; ) {
    const gap = some.indexOf(0, first);
    const end = gap < 0 ? low : gap;
    take(copying, entry + first, entry + end);
    first = some.indexOf(1, end);
  }
  looked.passed = low;
}

/** These entries of the kept tree come next. */
export function take(copying: Copying, first: number, end: number): void {
  if (copying.nextEnd !== first) {
    copyTaken(copying);
    copying.next = first;
  }
  copying.nextEnd = end;
}

/** Before anything else is added to the builder, and at the end. */
export function copyTaken(copying: Copying): void {
  const { builder, kept, next, nextEnd } = copying;
  if (kept === null || next === nextEnd) return;
  copying.runs.push({ before: next, after: builder.entryCount, count: nextEnd - next });
  addStamps(copying, builder.entryCount, kept.stamps.subarray(next * STAMP_WORDS, nextEnd * STAMP_WORDS));
  copyEntries(builder, kept.tree, next, nextEnd);
  copying.next = nextEnd;
}

/** Of entries from this one on. */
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
