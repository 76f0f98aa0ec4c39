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
import type { FileStat, Handle, StorageProgram } from "./call.ts";
import { apart, openDirectory, stat, statName, using } from "./calls.ts";
import { type Folder, foldersOf, isSettled } from "./layout.ts";
import { runsBetween } from "./parsed-indexes.ts";

/** Of a complete tree: an age for each entry, and the stamps of its folders in any order. */
export type Descent = { readonly ages: Uint8Array; readonly stamps: Float64Array };

/** A tree that no reader finds, under the name of a stage. `behind`: how many versions it is older than the present one. */
export type Spare = { readonly stage: string; readonly behind: number; readonly stamps: Float64Array };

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
  for (const { before, after, count } of runsBetween(present, index))
    for (let nth = 0; nth < count; nth++)
      ages[after + nth] = Math.min(AGE_MAX, (presentAges[before + nth] ?? 0) + 1);
  const top = foldersOf(index);
  noteRemoved(foldersOf(present), top, ages);
  ageFolders(top, ages);
  return ages;
}

/** Where a folder has as many names as before and lost one, it has a new one, too: that has the age 0 already. */
function noteRemoved(theirs: Folder, own: Folder, ages: Uint8Array): void {
  if (theirs.end - theirs.first !== own.end - own.first || theirs.folders.length !== own.folders.length)
    ages[own.first - 1] = 0;
  if (own.folders.length === 0) return;
  const before = new Map(theirs.folders.map((each) => [each.name, each]));
  for (const inner of own.folders) {
    const other = before.get(inner.name);
    if (other !== undefined) noteRemoved(other, inner, ages);
  }
}

function ageFolders({ first, end, folders }: Folder, ages: Uint8Array): number {
  let least = AGE_MAX;
  for (let at = first - 1; at < end; at++) least = Math.min(least, ages[at] ?? 0);
  for (const inner of folders) least = Math.min(least, ageFolders(inner, ages));
  ages[first - 1] = least;
  return least;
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
  const top = foldersOf(index);
  const ages = new Uint8Array(index.entryCount);
  ages.set(inherited.ages);
  for (const entry of renewed) ages[entry] = 0;
  ageFolders(top, ages);
  const stamps = [...inherited.stamps, stampOf(top, yield* stat(dir))];
  yield* stampBelow(dir, top, inherited.settled, stamps);
  return { ages, stamps: Float64Array.from(stamps.filter((stamp) => stamp !== null)) };
}

/** Adds the stamps of all folders below this one that are not settled. */
export function* stampBelow(
  dir: Handle,
  folder: Folder,
  settled: Uint8Array | null,
  stamps: (number | null)[],
): StorageProgram<void> {
  for (const inner of folder.folders) {
    if (inner.name === null || isSettled(settled, inner.first - 1)) continue;
    stamps.push(stampOf(inner, yield* statName(dir, inner.name)));
    if (inner.folders.length > 0)
      yield* using(openDirectory(dir, inner.name), (below) =>
        apart(stampBelow(below, inner, settled, stamps)),
      );
  }
}

/** 52 bits. Null on a file system that counts whole seconds: a name that comes in the second of a commit would leave no trace. */
export function stampOf({ prefix }: Folder, found: FileStat): number | null {
  if (found.kind !== "directory" || !found.own || found.changedMs % 1_000 === 0) return null;
  const text = `${prefix} ${found.identity} ${found.mode} ${found.modifiedMs}`;
  let [low, high] = [text.length, 1];
  for (let at = 0; at < text.length; at++) {
    low = Math.imul(low ^ text.charCodeAt(at), 0x0100_0193);
    high = Math.imul((high ^ (high >>> 15)) + text.charCodeAt(at), 0x2c1b_3c6d);
  }
  return (high >>> 12) * 2 ** 32 + (low >>> 0);
}
