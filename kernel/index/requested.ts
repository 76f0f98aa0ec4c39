/**
 * Predicts which blocks a ciruela 0.6.12 server will request when an image replaces another.
 *
 * It only reuses a file if the previous version has an identical one at the same path, with the same executable bit.
 * Our servers can reuse blocks from anywhere in the previous version.
 */
import type { IndexBody } from "./builder.ts";
import { equalRuns, gapsOf, type Run } from "./runs.ts";
import { findFile, firstBlockOf, hashOfBlock, kindOf, pathOf, sameContent, sizeOf } from "./view.ts";

/** A file that will be requested, and which of its blocks exist in the previous version (as block number `before`). */
export type Requested = {
  readonly entry: number;
  readonly blocks: readonly { readonly block: number; readonly before: number }[];
};

/** Returns the files that ciruela 0.6.12 will request. `runs` are the ranges of entries known to be unchanged. */
export function requestedOf(
  tree: IndexBody,
  before: IndexBody,
  runs: readonly Run[] = equalRuns(before, tree),
): readonly Requested[] {
  const files: number[] = [];
  for (const { first, end } of gapsOf(runs, "after", tree.entryCount))
    for (let entry = first; entry < end; entry++)
      if (sizeOf(tree, entry) > 0 && !isKept(tree, entry, before)) files.push(entry);
  if (files.length === 0) return [];
  const places = new Map<string, number>();
  for (let block = 0; block < before.blockCount; block++) places.set(hashOfBlock(before, block), block);
  return files.map((entry) => {
    const blocks: Requested["blocks"][number][] = [];
    for (let block = firstBlockOf(tree, entry); block < firstBlockOf(tree, entry + 1); block++) {
      const there = places.get(hashOfBlock(tree, block));
      if (there !== undefined) blocks.push({ block, before: there });
    }
    return { entry, blocks };
  });
}

function isKept(tree: IndexBody, entry: number, before: IndexBody): boolean {
  const old = findFile(before, pathOf(tree, entry));
  return old >= 0 && kindOf(before, old) === kindOf(tree, entry) && sameContent(tree, entry, before, old);
}
