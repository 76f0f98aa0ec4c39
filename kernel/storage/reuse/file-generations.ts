/**
 * Tracks how long each file has been unchanged, so that a later version can be built from a replaced tree (`recycle-tree.ts`).
 * This data is never written to disk; the server keeps it in memory (`gc/tree-recycling.ts`).
 *
 * - The age of a file is the number of previous versions that had the same inode at its path. Equal content is not
 *   enough: a file that was fetched again after corruption, or that changed from A to B and back, restarts at 0.
 * - The age of a directory is the minimum age of everything below it, or 0 if it has lost an entry. A tree that is N
 *   versions behind therefore shares exactly the entries of age N or more.
 * - The fingerprint ("stamp") of a directory is a hash of its path, inode, mode and mtime. It changes when any process
 *   adds, removes or replaces an entry.
 */
import type { ImageId } from "../../core/model/ids.ts";
import type { PackedIndex } from "../../core/index/packed.ts";
import { uncoveredRanges } from "../../core/index/trees/common-ranges.ts";
import { entryOfDirectory, findDirectory, pathOf } from "../../core/index/accessors.ts";
import type { FileStat, Handle, StorageRoutine } from "../io/syscall-types.ts";
import { apart, openDirectory, stat, statName, using } from "../io/syscalls.ts";
import {
  type IndexDirectory,
  subdirectoriesIn,
  hasSubdirectories,
  isRecycled,
  rootDirectoryOf,
} from "../io/index-directories.ts";
import { runsBetween } from "../database/parsed-index-cache.ts";
import { partitionPoint } from "../../core/base/binary-search.ts";

/**
 * Directory fingerprints in ascending order. A typed array is used because an image may have one directory per file,
 * and a Set would box each number.
 */
export type DirectoryFingerprints = Float64Array;

/**
 * The age of each entry of a complete tree (the number of earlier versions in which it was unchanged), and the stat
 * fingerprints of the tree's directories.
 */
export type FileGenerations = { readonly ages: Uint8Array; readonly stamps: DirectoryFingerprints };

/**
 * A replaced tree kept under a stage's name for recycling. `behind` is the number of versions by which it is older than
 * the current one.
 */
export type SpareTree = {
  readonly stage: string;
  readonly behind: number;
  readonly stamps: DirectoryFingerprints;
};

/**
 * The current image at a path, and for each of its entries the number of earlier versions in which it was unchanged
 * (`ages`).
 */
export type CurrentVersionAges = { readonly image: ImageId; readonly ages: Uint8Array };

/** The trees from which a new stage can be built: the current version, and a spare tree if there is one. */
export type RecyclingInput = { readonly present: CurrentVersionAges; readonly spare: SpareTree | null };

/**
 * Data that the preparation of a stage passes to its commit.
 * - `ages`: the ages that the entries will have if all unchanged files become hard links.
 * - `settled`: 1 for each entry moved from a spare tree, including everything below a moved directory. An earlier
 *   commit has already verified and synced these entries.
 * - `stamps`: the fingerprints of the moved directories.
 */
export type InheritedEntries = FileGenerations & { readonly settled: Uint8Array };

export const NOTHING_INHERITED: InheritedEntries = {
  ages: new Uint8Array(0),
  settled: new Uint8Array(0),
  stamps: new Float64Array(0),
};

export const AGE_MAX = 255;

/**
 * Computes the ages for a new version. An entry that equals its counterpart in the current version is one generation
 * older; all others are 0.
 */
export function agesAfter(current: PackedIndex, currentAges: Uint8Array, index: PackedIndex): Uint8Array {
  const ages = new Uint8Array(index.entryCount);
  const runs = runsBetween(current, index);
  for (const { before, after, count } of runs)
    for (let nth = 0; nth < count; nth++)
      ages[after + nth] = Math.min(AGE_MAX, (currentAges[before + nth] ?? 0) + 1);
  // A directory that has gained or lost an entry counts as changed, so reset its age (versions without a change) to 0.
  for (const [tree, side] of [
    [index, "after"],
    [current, "before"],
  ] as const) {
    let last = -1;
    for (const { first, end } of uncoveredRanges(runs, side, tree.entryCount))
      for (let entry = first; entry < end; entry++) {
        if (tree.directoryOf[entry] !== last) resetDirectoryAge(index, ages, parentPathOf(tree, entry));
        last = tree.directoryOf[entry] ?? 0;
      }
  }
  return ages;
}

/** Resets the age of a file, and of the directories above it, to 0. */
export function resetAge(index: PackedIndex, ages: Uint8Array, entry: number): void {
  if (ages[entry] !== 0) resetDirectoryAge(index, ages, parentPathOf(index, entry));
  ages[entry] = 0;
}

/** Returns the path of an entry's parent directory, without a trailing slash. */
function parentPathOf(index: PackedIndex, entry: number): string {
  const path = pathOf(index, entry);
  return path.slice(0, path.lastIndexOf("/"));
}

/**
 * Resets the age of a directory and its ancestors to 0. It stops at a directory that is already 0 or was deleted, whose
 * ancestors are reset by another call.
 */
function resetDirectoryAge(index: PackedIndex, ages: Uint8Array, path: string): void {
  const directory = findDirectory(index, path);
  const entry = entryOfDirectory(index, directory);
  if (directory < 0 || ages[entry] === 0) return;
  ages[entry] = 0;
  resetDirectoryAge(index, ages, parentPathOf(index, entry));
}

/**
 * Returns the final ages and directory fingerprints of a stage that will not be modified any more.
 * @param renewed  entries whose files are not hard links to those of the current version
 */
export function* computeGenerations(
  dir: Handle,
  index: PackedIndex,
  inherited: InheritedEntries,
  renewed: Iterable<number>,
): StorageRoutine<FileGenerations> {
  const top = rootDirectoryOf(index);
  const ages = new Uint8Array(index.entryCount);
  ages.set(inherited.ages);
  for (const entry of renewed) {
    resetAge(index, ages, entry);
  }
  const stamps = [directoryFingerprintOf(top, yield* stat(dir))];
  yield* collectFingerprints(dir, top, inherited.settled, stamps);
  return { ages, stamps: mergeFingerprints(inherited.stamps, stamps) };
}

/** Appends the fingerprints of all directories below this one, except those moved from a spare tree. */
export function* collectFingerprints(
  dir: Handle,
  directory: IndexDirectory,
  settled: Uint8Array | null,
  stamps: number[],
): StorageRoutine<void> {
  for (const inner of subdirectoriesIn(directory)) {
    if (isRecycled(settled, inner.first - 1)) continue;
    stamps.push(directoryFingerprintOf(inner, yield* statName(dir, inner.name)));
    if (hasSubdirectories(inner))
      yield* using(openDirectory(dir, inner.name), (below) =>
        apart(collectFingerprints(below, inner, settled, stamps)),
      );
  }
}

export function mergeFingerprints(
  stamps: DirectoryFingerprints,
  more: readonly number[],
): DirectoryFingerprints {
  const all = new Float64Array(stamps.length + more.length);
  all.set(stamps);
  all.set(more, stamps.length);
  all.sort((a, b) => a - b);
  return all.slice(all.lastIndexOf(NO_FINGERPRINT) + 1);
}

export function containsFingerprint(stamps: DirectoryFingerprints, fingerprint: number): boolean {
  const first = partitionPoint(0, stamps.length, (at) => (stamps[at] ?? 0) < fingerprint);
  return stamps[first] === fingerprint;
}

/** Placeholder for a directory without a usable fingerprint. It is never stored, so it matches nothing. */
const NO_FINGERPRINT = -1;

/**
 * Returns a 52-bit fingerprint of a directory. File systems with whole-second timestamps get none, because a change in
 * the same second as the commit would go unnoticed.
 */
export function directoryFingerprintOf({ prefix }: IndexDirectory, status: FileStat): number {
  if (status.kind !== "directory" || !status.own || status.changedMs % 1_000 === 0) return NO_FINGERPRINT;
  TIME[0] = status.modifiedMs;
  const sum = { low: prefix.length, high: 1 };
  for (let at = 0; at < prefix.length; at++) mix(sum, prefix.charCodeAt(at));
  for (let at = 0; at < status.identity.length; at++) mix(sum, status.identity.charCodeAt(at));
  for (let at = 0; at < TIME_PARTS.length; at++) mix(sum, TIME_PARTS[at] ?? 0);
  mix(sum, status.mode);
  return (sum.high >>> 12) * 2 ** 32 + (sum.low >>> 0);
}

/**
 * Scratch buffer for reading a timestamp as four 16-bit words. Formatting it as a string would take longer than the
 * stat call.
 */
const TIME = new Float64Array(1);
const TIME_PARTS = new Uint16Array(TIME.buffer);

function mix(sum: { low: number; high: number }, part: number): void {
  sum.low = Math.imul(sum.low ^ part, 0x0100_0193);
  sum.high = Math.imul((sum.high ^ (sum.high >>> 15)) + part, 0x2c1b_3c6d);
}
