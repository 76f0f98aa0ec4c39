/** One tree over another: what is in both comes from the upper one; and what a path would meet in a tree. */
import { assert } from "../assert.ts";
import type { ByteString } from "../text.ts";
import { build, copyEntries, createBuilder, type IndexBody } from "./builder.ts";
import { KIND_DIRECTORY, KIND_LINK } from "./packed.ts";
import { compareEntries, type Copied, type Run } from "./runs.ts";
import { findDirectory, findLeaf, kindOf, pathOf } from "./view.ts";

/**
 * The entries of both, in index order. A file or link of the upper tree takes the place of one of the lower; where one
 * has a directory and the other has not, there is no answer: see `obstacleAt`. The lower tree is copied in runs.
 */
export function overlay(lower: IndexBody, upper: IndexBody): IndexBody {
  return overlaid(lower, upper).tree;
}

/** The same, with the runs that come from the lower tree. */
export function overlaid(lower: IndexBody, upper: IndexBody): Copied {
  const { hashName, blockBytes } = lower;
  assert(upper.hashName === hashName && upper.blockBytes === blockBytes, "trees of one kind");
  const builder = createBuilder(hashName, blockBytes, false, {
    entries: lower.entryCount + upper.entryCount,
    directories: lower.directoryStarts.length + upper.directoryStarts.length,
    blocks: lower.blockCount + upper.blockCount,
  });
  const runs: Run[] = [];
  let copied = 0;
  function copyUpTo(end: number): void {
    if (end > copied) runs.push({ before: copied, after: builder.entryCount, count: end - copied });
    copyEntries(builder, lower, copied, end);
  }
  for (let entry = 0; entry < upper.entryCount; entry++) {
    const path = pathOf(upper, entry);
    if (kindOf(upper, entry) === KIND_DIRECTORY)
      assert(findLeaf(lower, path) < 0, "a directory takes no file's place");
    else assert(findDirectory(lower, path) < 0, "a file takes no directory's place");
    const place = placeOf(lower, copied, upper, entry);
    copyUpTo(place);
    copyEntries(builder, upper, entry, entry + 1);
    const isReplaced = place < lower.entryCount && compareEntries(lower, place, upper, entry) === 0;
    copied = isReplaced ? place + 1 : place;
  }
  copyUpTo(lower.entryCount);
  return { tree: build(builder), runs };
}

/** The first entry, from one on, that does not stand before an entry of another tree. */
function placeOf(index: IndexBody, from: number, other: IndexBody, entry: number): number {
  let [low, high] = [from, index.entryCount];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (compareEntries(index, middle, other, entry) < 0) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Why a file cannot be written at a path of a tree; null when it can, whether it is there or not. */
export function obstacleAt(
  index: IndexBody,
  path: ByteString,
): "is_a_directory" | "not_a_directory" | "is_a_link" | null {
  for (let end = path.indexOf("/", 1); end > 0; end = path.indexOf("/", end + 1))
    if (findLeaf(index, path.slice(0, end)) >= 0) return "not_a_directory";
  if (path === "/" || findDirectory(index, path) >= 0) return "is_a_directory";
  return index.kinds[findLeaf(index, path)] === KIND_LINK ? "is_a_link" : null;
}
