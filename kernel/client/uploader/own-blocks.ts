/**
 * Locates blocks in an upload source.
 *
 * Lookup by hash is needed for 0.6.12 servers, for servers that request a missing block individually, and for sources
 * that have only some blocks of the tree.
 */
import type { BlockHash } from "../../ids.ts";
import { type BlockTable, findBlock, tableOf } from "../../index/block-table.ts";
import type { IndexBody } from "../../index/builder.ts";
import { findHinted } from "../../index/hint.ts";
import type { PackedIndex } from "../../index/packed.ts";
import type { Gap } from "../../index/runs.ts";
import { findFile, firstBlockOf, pathOf, placeOfBlock } from "../../index/view.ts";
import type { ByteString } from "../../text.ts";
import type { BlockHint } from "../../wire/message.ts";
import type { Run, Source } from "./state.ts";

/** Returns the number of the source's block with this hash, or -1 if the source does not have it. */
export function findOwn(source: Source, hash: BlockHash, hint: BlockHint | null = null): number {
  const { index } = source;
  if (index === null) return -1;
  // Try the hint first, so that an update of one small file does not have to build the hash table.
  const hinted =
    source.blocks === null && hint !== null ? findHinted(index, hint.file, hint.offset, hash) : null;
  if (hinted !== null) return hinted;
  source.blocks ??= tableOf(index, [{ first: 0, end: index.blockCount }]);
  return findBlock(source.blocks, index, hash);
}

/**
 * Builds a hash table of the blocks that belong to files in the source.
 *
 * @param own the entries of the index that come from the source rather than from the base tree
 */
export function blocksIn(index: PackedIndex, own: IndexBody): BlockTable {
  const files: Gap[] = [];
  for (let at = 0; at < own.entryCount; at++) {
    const entry = findFile(index, pathOf(own, at));
    if (entry >= 0) files.push({ first: firstBlockOf(index, entry), end: firstBlockOf(index, entry + 1) });
  }
  return tableOf(index, files);
}

export function blocksOfRuns(index: PackedIndex, runs: readonly Run[]): BlockTable {
  return tableOf(
    index,
    runs.map(({ block, count }) => ({ first: block, end: block + count })),
  );
}

export type SourcePlace = { readonly file: ByteString; readonly offset: number; readonly length: number };

/** Returns where the source stores `count` consecutive blocks of one file, or null if any of them is missing. */
export function placeInSource(
  { prepared }: Source,
  index: PackedIndex,
  block: number,
  count = 1,
): SourcePlace | null {
  const { entry, offset } = placeOfBlock(index, block);
  const last = placeOfBlock(index, block + count - 1);
  const length = last.offset + last.length - offset;
  if (prepared === null) return { file: pathOf(index, entry), offset, length };
  const run = runOf(prepared.runs, block);
  if (run === null || block + count > run.block + run.count) return null;
  return { file: run.file, offset: run.offset + (block - run.block) * index.blockBytes, length };
}

function runOf(runs: readonly Run[], block: number): Run | null {
  let low = 0;
  let high = runs.length - 1;
  while (low < high) {
    const middle = (low + high + 1) >> 1;
    if ((runs[middle]?.block ?? 0) <= block) low = middle;
    else high = middle - 1;
  }
  const run = runs[low];
  return run !== undefined && block >= run.block && block < run.block + run.count ? run : null;
}
