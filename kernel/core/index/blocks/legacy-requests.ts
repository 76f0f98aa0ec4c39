/**
 * Predicts which blocks a ciruela 0.6.12 server will request when an image replaces another.
 *
 * It only reuses a file if the previous version has an identical one at the same path, with the same executable bit.
 * Our servers can reuse blocks from anywhere in the previous version.
 */
import type { IndexBody } from "../builder.ts";
import { findCommonRanges, uncoveredRanges, type CommonRange } from "../trees/common-ranges.ts";
import { findFile, firstBlockOf, hashOfBlock, kindOf, pathOf, sameContent, sizeOf } from "../accessors.ts";

/**
 * A file that a 0.6.12 server will request. `blocks` lists those of its blocks that the previous version also has,
 * where `before` is the block's number in that version.
 */
export type LegacyFileRequest = {
  readonly entry: number;
  readonly blocks: readonly { readonly block: number; readonly before: number }[];
};

/** Returns the files that ciruela 0.6.12 will request. `runs` are the ranges of entries known to be unchanged. */
export function legacyRequestsOf(
  tree: IndexBody,
  before: IndexBody,
  runs: readonly CommonRange[] = findCommonRanges(before, tree),
): readonly LegacyFileRequest[] {
  const files: number[] = [];
  for (const { first, end } of uncoveredRanges(runs, "after", tree.entryCount))
    for (let entry = first; entry < end; entry++)
      if (sizeOf(tree, entry) > 0 && !isUnchanged(tree, entry, before)) files.push(entry);
  if (files.length === 0) return [];
  const blockByHash = new Map<string, number>();
  for (let block = 0; block < before.blockCount; block++) blockByHash.set(hashOfBlock(before, block), block);
  return files.map((entry) => {
    const blocks: LegacyFileRequest["blocks"][number][] = [];
    for (let block = firstBlockOf(tree, entry); block < firstBlockOf(tree, entry + 1); block++) {
      const oldBlock = blockByHash.get(hashOfBlock(tree, block));
      if (oldBlock !== undefined) blocks.push({ block, before: oldBlock });
    }
    return { entry, blocks };
  });
}

function isUnchanged(tree: IndexBody, entry: number, before: IndexBody): boolean {
  const old = findFile(before, pathOf(tree, entry));
  return old >= 0 && kindOf(before, old) === kindOf(tree, entry) && sameContent(tree, entry, before, old);
}
