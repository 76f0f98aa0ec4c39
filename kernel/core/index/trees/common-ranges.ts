/**
 * Finds the ranges of consecutive entries that two indexes have in common.
 *
 * Files and links are equal if they have the same path, kind, content and target. Directories are equal if they have
 * the same path, whatever they contain. Changing one file out of a million yields two ranges.
 */
import type { IndexBody } from "../builder.ts";
import { KIND_DIRECTORY } from "../packed.ts";
import { compareBaseNames } from "../accessors.ts";

/**
 * A range of `count` equal entries, starting at entry `before` in the older index and at entry `after` in the newer
 * one.
 */
export type CommonRange = { readonly before: number; readonly after: number; readonly count: number };

/**
 * A tree built from another tree, and the ranges of entries (`runs`) that were copied from that tree. Entries outside
 * these ranges may also be equal in both trees.
 */
export type DerivedTree = { readonly tree: IndexBody; readonly runs: readonly CommonRange[] };

/** A half-open range `[first, end)` of entry or block numbers. */
export type IndexRange = { readonly first: number; readonly end: number };

const SLASH = 0x2f;

/** Returns all maximal ranges of equal entries, in order. Returns none if the hash algorithms or block sizes differ. */
export function findCommonRanges(before: IndexBody, after: IndexBody): readonly CommonRange[] {
  if (before.hashName !== after.hashName || before.blockBytes !== after.blockBytes) return [];
  const ranges: { before: number; after: number; count: number }[] = [];
  const [oldHashes, newHashes] = [wordsOf(before.hashes), wordsOf(after.hashes)];
  let last = { before: -1, after: -1, count: 0 };
  let [oldDirectory, newDirectory, directoryOrder] = [-1, -1, 0];
  for (let old = 0, current = 0; old < before.entryCount && current < after.entryCount;) {
    if (before.directoryOf[old] !== oldDirectory || after.directoryOf[current] !== newDirectory) {
      oldDirectory = before.directoryOf[old] ?? 0;
      newDirectory = after.directoryOf[current] ?? 0;
      directoryOrder = compareDirectories(before, oldDirectory, after, newDirectory);
    }
    // A directory's stored base name is empty, so it sorts before its files.
    const order = directoryOrder === 0 ? compareBaseNames(before, old, after, current) : directoryOrder;
    if (order === 0 && isEqual(before, oldHashes, old, after, newHashes, current)) {
      if (last.before + last.count === old && last.after + last.count === current) last.count += 1;
      else ranges.push((last = { before: old, after: current, count: 1 }));
    }
    if (order <= 0) old += 1;
    if (order >= 0) current += 1;
  }
  return ranges;
}

/** Composes ranges: given those common to indexes A and B, and to B and C, returns those common to A and C. */
export function composeRanges(
  earlier: readonly CommonRange[],
  later: readonly CommonRange[],
): readonly CommonRange[] {
  const ranges: CommonRange[] = [];
  for (let [nth, other] = [0, 0]; nth < earlier.length && other < later.length;) {
    const [one, two] = [earlier[nth] as CommonRange, later[other] as CommonRange];
    const first = Math.max(one.after, two.before);
    const end = Math.min(one.after + one.count, two.before + two.count);
    if (end > first)
      ranges.push({
        before: one.before + first - one.after,
        after: two.after + first - two.before,
        count: end - first,
      });
    if (end === one.after + one.count) nth += 1;
    else other += 1;
  }
  return ranges;
}

/**
 * Returns the entries that no range covers: removed or changed ones for `before`, and added or changed ones for
 * `after`.
 */
export function uncoveredRanges(
  ranges: readonly CommonRange[],
  side: "before" | "after",
  entryCount: number,
): readonly IndexRange[] {
  const gaps: IndexRange[] = [];
  let first = 0;
  for (const range of ranges) {
    if (range[side] > first) gaps.push({ first, end: range[side] });
    first = range[side] + range.count;
  }
  if (entryCount > first) gaps.push({ first, end: entryCount });
  return gaps;
}

/** Compares two entries in index order. */
export function compareEntries(a: IndexBody, entry: number, b: IndexBody, other: number): number {
  const order = compareDirectories(a, a.directoryOf[entry] ?? 0, b, b.directoryOf[other] ?? 0);
  return order === 0 ? compareBaseNames(a, entry, b, other) : order;
}

function wordsOf(hashes: Uint8Array): Int32Array {
  const aligned = hashes.byteOffset % 4 === 0 ? hashes : hashes.slice();
  return new Int32Array(aligned.buffer, aligned.byteOffset, aligned.length >> 2);
}

function isEqual(
  a: IndexBody,
  hashes: Int32Array,
  entry: number,
  b: IndexBody,
  otherHashes: Int32Array,
  other: number,
): boolean {
  if (a.kinds[entry] !== b.kinds[other] || a.sizes[entry] !== b.sizes[other]) return false;
  if (a.kinds[entry] === KIND_DIRECTORY) return true;
  const end = (a.firstBlocks[entry + 1] ?? 0) * 8;
  for (
    let at = (a.firstBlocks[entry] ?? 0) * 8, otherAt = (b.firstBlocks[other] ?? 0) * 8;
    at < end;
    at++, otherAt++
  )
    if (hashes[at] !== otherHashes[otherAt]) return false;
  const start = a.targetStarts[entry] ?? 0;
  const from = b.targetStarts[other] ?? 0;
  const length = (a.targetStarts[entry + 1] ?? 0) - start;
  if (length !== (b.targetStarts[other + 1] ?? 0) - from) return false;
  for (let at = 0; at < length; at++) if (a.targets[start + at] !== b.targets[from + at]) return false;
  return true;
}

/** Compares two directories, given by number, in index order. A slash sorts before every other byte. */
function compareDirectories(a: IndexBody, directory: number, b: IndexBody, other: number): number {
  const start = a.directoryStarts[directory] ?? 0;
  const from = b.directoryStarts[other] ?? 0;
  const length = (a.directoryStarts[directory + 1] ?? 0) - start;
  const otherLength = (b.directoryStarts[other + 1] ?? 0) - from;
  for (let at = 0; at < length && at < otherLength; at++) {
    const one = a.directories[start + at] ?? 0;
    const two = b.directories[from + at] ?? 0;
    if (one === two) continue;
    if (one === SLASH || two === SLASH) return one === SLASH ? -1 : 1;
    return one - two;
  }
  return length - otherLength;
}
