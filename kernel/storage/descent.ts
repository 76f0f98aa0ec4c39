/**
 * What a version has in common with the versions before it, so that a later one can be made of a replaced tree (`spare.ts`). Nothing of it
 * is written to a disk: the server holds it in memory (`chores/spares.ts`).
 *
 *   age    of a file: how many versions before had the very same file at its path. Equal content is not enough: a file that was fetched
 *          again because it was damaged, or that went from A to B and back, begins at 0. A folder has the least age of all below it, and
 *          0 if it has lost a name. So a tree that is N versions behind has exactly the entries of age N and more.
 *   stamp  of a folder: a sum of its path, inode, mode and modification time. It changes when a program adds, removes or replaces a name.
 */
import type { ImageId } from "../ids.ts";
import type { PackedIndex } from "../index/packed.ts";
import { gapsOf } from "../index/runs.ts";
import { entryOfDirectory, findDirectory, pathOf } from "../index/view.ts";
import type { FileStat, Handle, StorageProgram } from "./call.ts";
import { apart, openDirectory, stat, statName, using } from "./calls.ts";
import { type Folder, foldersIn, hasFolders, isSettled, topOf } from "./layout.ts";
import { runsBetween } from "./parsed-indexes.ts";

/** In ascending order. An image may have a folder for each file, and a set would make an object of each number. */
export type Stamps = Float64Array;

/** Of a complete tree: an age for each entry, and the stamps of its folders. */
export type Descent = { readonly ages: Uint8Array; readonly stamps: Stamps };

/** A tree that no reader finds, under the name of a stage. `behind`: how many versions it is older than the present one. */
export type Spare = { readonly stage: string; readonly behind: number; readonly stamps: Stamps };

/** The present version of a path, with the ages of its entries. */
export type Present = { readonly image: ImageId; readonly ages: Uint8Array };

/** What a new stage can be made of. */
export type Heritage = { readonly present: Present; readonly spare: Spare | null };

/**
 * What the preparation of a stage hands to its commit. `ages`: as they will be if equal files become links. `settled`: 1 for each entry that was
 * moved from a spare, a folder with all below it; such an entry has been verified and durable since an earlier commit. `stamps`: of these folders.
 */
export type Inherited = Descent & { readonly settled: Uint8Array };

export const NOTHING_INHERITED: Inherited = {
  ages: new Uint8Array(0),
  settled: new Uint8Array(0),
  stamps: new Float64Array(0),
};

export const AGE_MAX = 255;

/** The ages of a new version, one more than in the present version where both have equal entries. */
export function agesAfter(present: PackedIndex, presentAges: Uint8Array, index: PackedIndex): Uint8Array {
  const ages = new Uint8Array(index.entryCount);
  const runs = runsBetween(present, index);
  for (const { before, after, count } of runs)
    for (let nth = 0; nth < count; nth++)
      ages[after + nth] = Math.min(AGE_MAX, (presentAges[before + nth] ?? 0) + 1);
  // Folders that have got a name, or lost one.
  for (const [tree, side] of [
    [index, "after"],
    [present, "before"],
  ] as const) {
    let last = -1;
    for (const { first, end } of gapsOf(runs, side, tree.entryCount))
      for (let entry = first; entry < end; entry++) {
        if (tree.directoryOf[entry] !== last) renewFolder(index, ages, folderAround(tree, entry));
        last = tree.directoryOf[entry] ?? 0;
      }
  }
  return ages;
}

/** The path of the folder that has the name of an entry, without a final slash. */
function folderAround(index: PackedIndex, entry: number): string {
  const path = pathOf(index, entry);
  return path.slice(0, path.lastIndexOf("/"));
}

/** With all folders above it. A folder that has the age 0 already, or is gone, has passed that on or will do so. */
function renewFolder(index: PackedIndex, ages: Uint8Array, path: string): void {
  const directory = findDirectory(index, path);
  const entry = entryOfDirectory(index, directory);
  if (directory < 0 || ages[entry] === 0) return;
  ages[entry] = 0;
  renewFolder(index, ages, folderAround(index, entry));
}

/**
 * Of a stage in which nothing changes any more.
 * @param renewed  entries of files that are not those of the present version
 */
export function* descentOf(
  dir: Handle,
  index: PackedIndex,
  inherited: Inherited,
  renewed: Iterable<number>,
): StorageProgram<Descent> {
  const top = topOf(index);
  const ages = new Uint8Array(index.entryCount);
  ages.set(inherited.ages);
  for (const entry of renewed) {
    if (ages[entry] !== 0) renewFolder(index, ages, folderAround(index, entry));
    ages[entry] = 0;
  }
  const stamps = [stampOf(top, yield* stat(dir))];
  yield* stampBelow(dir, top, inherited.settled, stamps);
  return { ages, stamps: withStamps(inherited.stamps, stamps) };
}

/** Adds the stamps of all folders below this one that are not settled. */
export function* stampBelow(
  dir: Handle,
  folder: Folder,
  settled: Uint8Array | null,
  stamps: number[],
): StorageProgram<void> {
  for (const inner of foldersIn(folder)) {
    if (isSettled(settled, inner.first - 1)) continue;
    stamps.push(stampOf(inner, yield* statName(dir, inner.name)));
    if (hasFolders(inner))
      yield* using(openDirectory(dir, inner.name), (below) =>
        apart(stampBelow(below, inner, settled, stamps)),
      );
  }
}

export function withStamps(stamps: Stamps, more: readonly number[]): Stamps {
  const all = new Float64Array(stamps.length + more.length);
  all.set(stamps);
  all.set(more, stamps.length);
  all.sort((a, b) => a - b);
  return all.slice(all.lastIndexOf(NO_STAMP) + 1);
}

export function isAmong(stamps: Stamps, stamp: number): boolean {
  let [low, high] = [0, stamps.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if ((stamps[middle] ?? 0) < stamp) low = middle + 1;
    else high = middle;
  }
  return stamps[low] === stamp;
}

/** It is among no stamps. */
const NO_STAMP = -1;

/** 52 bits. None on a file system that counts whole seconds: a name that comes in the second of a commit would leave no trace. */
export function stampOf({ prefix }: Folder, found: FileStat): number {
  if (found.kind !== "directory" || !found.own || found.changedMs % 1_000 === 0) return NO_STAMP;
  TIME[0] = found.modifiedMs;
  const sum = { low: prefix.length, high: 1 };
  for (let at = 0; at < prefix.length; at++) mix(sum, prefix.charCodeAt(at));
  for (let at = 0; at < found.identity.length; at++) mix(sum, found.identity.charCodeAt(at));
  for (let at = 0; at < TIME_PARTS.length; at++) mix(sum, TIME_PARTS[at] ?? 0);
  mix(sum, found.mode);
  return (sum.high >>> 12) * 2 ** 32 + (sum.low >>> 0);
}

/** A time as four numbers: to print it would take longer than the call that has found it. */
const TIME = new Float64Array(1);
const TIME_PARTS = new Uint16Array(TIME.buffer);

function mix(sum: { low: number; high: number }, part: number): void {
  sum.low = Math.imul(sum.low ^ part, 0x0100_0193);
  sum.high = Math.imul((sum.high ^ (sum.high >>> 15)) + part, 0x2c1b_3c6d);
}
