/**
 * What two indexes have in common, as runs of equal entries. Two entries are equal if they have the same path, kind, content and
 * target; two directories are equal if they have the same path, whatever is in them. One changed file of a million gives two runs.
 */
import type { IndexBody } from "./builder.ts";
import { KIND_DIRECTORY } from "./packed.ts";
import { compareOwnNames } from "./view.ts";

/** `count` entries, from the number `before` on in the older index and from `after` on in the newer one. */
export type Run = { readonly before: number; readonly after: number; readonly count: number };

/** A tree, and the runs that it has from the tree that it was made of. Other entries may be equal too. */
export type Copied = { readonly tree: IndexBody; readonly runs: readonly Run[] };

/** The entries from `first` up to before `end`. */
export type Gap = { readonly first: number; readonly end: number };

const SLASH = 0x2f;

/** All equal entries, in index order; no run continues the one before it. Indexes with other hashes or blocks have no run. */
export function equalRuns(before: IndexBody, after: IndexBody): readonly Run[] {
  if (before.hashName !== after.hashName || before.blockBytes !== after.blockBytes) return [];
  const runs: { before: number; after: number; count: number }[] = [];
  const [oldHashes, newHashes] = [wordsOf(before.hashes), wordsOf(after.hashes)];
  let last = { before: -1, after: -1, count: 0 };
  let [oldFolder, newFolder, folderOrder] = [-1, -1, 0];
  for (let old = 0, own = 0; old < before.entryCount && own < after.entryCount; ) {
    if (before.directoryOf[old] !== oldFolder || after.directoryOf[own] !== newFolder) {
      oldFolder = before.directoryOf[old] ?? 0;
      newFolder = after.directoryOf[own] ?? 0;
      folderOrder = compareFolders(before, oldFolder, after, newFolder);
    }
    // A directory has no own name here, so it stands before its files.
    const order = folderOrder === 0 ? compareOwnNames(before, old, after, own) : folderOrder;
    if (order === 0 && isEqual(before, oldHashes, old, after, newHashes, own)) {
      if (last.before + last.count === old && last.after + last.count === own) last.count += 1;
      else runs.push((last = { before: old, after: own, count: 1 }));
    }
    if (order <= 0) old += 1;
    if (order >= 0) own += 1;
  }
  return runs;
}

/** The runs from a first index to a third, of those from the first to a second and from that to the third. */
export function chainedRuns(earlier: readonly Run[], later: readonly Run[]): readonly Run[] {
  const runs: Run[] = [];
  for (let [nth, other] = [0, 0]; nth < earlier.length && other < later.length; ) {
    const [one, two] = [earlier[nth] as Run, later[other] as Run];
    const first = Math.max(one.after, two.before);
    const end = Math.min(one.after + one.count, two.before + two.count);
    if (end > first)
      runs.push({
        before: one.before + first - one.after,
        after: two.after + first - two.before,
        count: end - first,
      });
    if (end === one.after + one.count) nth += 1;
    else other += 1;
  }
  return runs;
}

/** What no run covers on one side: removed and changed entries `before`, added and changed ones `after`. */
export function gapsOf(runs: readonly Run[], side: "before" | "after", entryCount: number): readonly Gap[] {
  const gaps: Gap[] = [];
  let first = 0;
  for (const run of runs) {
    if (run[side] > first) gaps.push({ first, end: run[side] });
    first = run[side] + run.count;
  }
  if (entryCount > first) gaps.push({ first, end: entryCount });
  return gaps;
}

/** The number in the older index of an entry of the newer one; -1 if it is new or changed. */
export function entryBefore(runs: readonly Run[], entry: number): number {
  let [low, high] = [0, runs.length - 1];
  while (low <= high) {
    const middle = (low + high) >> 1;
    const run = runs[middle] as Run;
    if (entry < run.after) high = middle - 1;
    else if (entry >= run.after + run.count) low = middle + 1;
    else return run.before + entry - run.after;
  }
  return -1;
}

/** Index order of two entries. */
export function compareEntries(a: IndexBody, entry: number, b: IndexBody, other: number): number {
  const order = compareFolders(a, a.directoryOf[entry] ?? 0, b, b.directoryOf[other] ?? 0);
  return order === 0 ? compareOwnNames(a, entry, b, other) : order;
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
  for (let at = (a.firstBlocks[entry] ?? 0) * 8, its = (b.firstBlocks[other] ?? 0) * 8; at < end; at++, its++)
    if (hashes[at] !== otherHashes[its]) return false;
  const start = a.targetStarts[entry] ?? 0;
  const from = b.targetStarts[other] ?? 0;
  const length = (a.targetStarts[entry + 1] ?? 0) - start;
  if (length !== (b.targetStarts[other + 1] ?? 0) - from) return false;
  for (let at = 0; at < length; at++) if (a.targets[start + at] !== b.targets[from + at]) return false;
  return true;
}

/** Index order of two directories, by their numbers: a slash is less than any byte of a name. */
function compareFolders(a: IndexBody, own: number, b: IndexBody, other: number): number {
  const start = a.directoryStarts[own] ?? 0;
  const from = b.directoryStarts[other] ?? 0;
  const length = (a.directoryStarts[own + 1] ?? 0) - start;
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
