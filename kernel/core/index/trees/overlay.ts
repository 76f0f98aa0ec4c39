/**
 * Overlays one tree on another, with the upper tree taking precedence, and checks whether a file can be written at a
 * path.
 */
import { assert } from "../../base/assert.ts";
import type { ByteString } from "../../base/text.ts";
import { build, copyEntries, createBuilder, type IndexBody } from "../builder.ts";
import { KIND_DIRECTORY, KIND_LINK } from "../packed.ts";
import { compareEntries, type DerivedTree, type CommonRange } from "./common-ranges.ts";
import { findDirectory, findLeaf, kindOf, pathOf } from "../accessors.ts";
import { partitionPoint } from "../../base/binary-search.ts";
import { commonBlockBytes } from "../block-size.ts";

/**
 * Returns the union of two trees. A file or link in `upper` replaces the entry at the same path in `lower`. A path must
 * not be a directory in only one of the trees; check that with `obstacleAt`. The lower tree is copied in bulk ranges.
 */
export function overlay(lower: IndexBody, upper: IndexBody): IndexBody {
  return overlayWithRanges(lower, upper).tree;
}

/** Like `overlay`, but also returns the ranges of entries that were copied from the lower tree. */
export function overlayWithRanges(lower: IndexBody, upper: IndexBody): DerivedTree {
  const [{ hashName }, blockBytes] = [lower, commonBlockBytes(lower, upper)];
  assert(upper.hashName === hashName && blockBytes !== null, "the hashes of both trees can be combined");
  const builder = createBuilder(hashName, blockBytes, false, {
    entries: lower.entryCount + upper.entryCount,
    directories: lower.directoryStarts.length + upper.directoryStarts.length,
    blocks: lower.blockCount + upper.blockCount,
  });
  const ranges: CommonRange[] = [];
  let copied = 0;
  function copyUpTo(end: number): void {
    if (end > copied) ranges.push({ before: copied, after: builder.entryCount, count: end - copied });
    copyEntries(builder, lower, copied, end);
  }
  for (let entry = 0; entry < upper.entryCount; entry++) {
    const path = pathOf(upper, entry);
    if (kindOf(upper, entry) === KIND_DIRECTORY)
      assert(findLeaf(lower, path) < 0, "a directory does not replace a file");
    else assert(findDirectory(lower, path) < 0, "a file does not replace a directory");
    const position = partitionPoint(
      copied,
      lower.entryCount,
      (at) => compareEntries(lower, at, upper, entry) < 0,
    );
    copyUpTo(position);
    copyEntries(builder, upper, entry, entry + 1);
    const isReplaced = position < lower.entryCount && compareEntries(lower, position, upper, entry) === 0;
    copied = isReplaced ? position + 1 : position;
  }
  copyUpTo(lower.entryCount);
  return { tree: build(builder), runs: ranges };
}

/** Returns the reason why a file cannot be created or overwritten at `path`, or null if it can. */
export function obstacleAt(
  index: IndexBody,
  path: ByteString,
): "is_a_directory" | "not_a_directory" | "is_a_link" | null {
  for (let end = path.indexOf("/", 1); end > 0; end = path.indexOf("/", end + 1))
    if (findLeaf(index, path.slice(0, end)) >= 0) return "not_a_directory";
  if (path === "/" || findDirectory(index, path) >= 0) return "is_a_directory";
  return index.kinds[findLeaf(index, path)] === KIND_LINK ? "is_a_link" : null;
}
