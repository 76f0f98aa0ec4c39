/** Finds the runs of consecutive blocks that a staged file has in common with a local file, by comparing their indexes. */
import { hasBit, setBit } from "../../base/bitmap.ts";
import { equalBytes } from "../../base/text.ts";
import { firstBlockOf, locateBlock } from "../accessors.ts";
import type { PackedIndex } from "../packed.ts";
import { type BlockTable, buildBlockTable, findEqualBlock } from "./block-table.ts";

/**
 * A file of at least this size is cloned, or copied on several threads. For a smaller one, that would save less time than
 * its additional requests cost.
 */
const LARGE_FILE_BYTES_MIN = 1024 * 1024;

export function isLargeFile(size: number): boolean {
  return size >= LARGE_FILE_BYTES_MIN;
}

/** `count` consecutive blocks of one staged file, which another file has at `sourceOffset`. */
export type BlockRun = { readonly block: number; readonly count: number; readonly sourceOffset: number };

/**
 * Returns the runs of the file `entry` that are not `stored`, and that the file `from` of `source` has. A block that occurs
 * several times is taken from where the current run continues, so that a range of zeros remains one run.
 */
export function findRuns(
  index: PackedIndex,
  entry: number,
  source: PackedIndex,
  from: number,
  stored: Uint8Array,
): readonly BlockRun[] {
  const [first, end] = [firstBlockOf(source, from), firstBlockOf(source, from + 1)];
  const runs: { block: number; count: number; sourceOffset: number }[] = [];
  let table: BlockTable | null = null;
  let shift = first - firstBlockOf(index, entry);
  for (let block = firstBlockOf(index, entry); block < firstBlockOf(index, entry + 1); block++) {
    if (hasBit(stored, block)) continue;
    const continues = block + shift < end && equalBytes(hashAt(index, block), hashAt(source, block + shift));
    const last = runs.at(-1);
    if (continues && last !== undefined && last.block + last.count === block) {
      last.count += 1;
      continue;
    }
    if (!continues) {
      table ??= buildBlockTable(source, [{ first, end }]);
      const equal = findEqualBlock(table, source, index, block);
      if (equal < 0) continue;
      shift = equal - block;
    }
    runs.push({ block, count: 1, sourceOffset: (block + shift - first) * index.blockBytes });
  }
  return runs;
}

function hashAt({ hashes }: PackedIndex, block: number): Uint8Array {
  return hashes.subarray(block * 32, block * 32 + 32);
}

/** Adds runs that are now in a stage to its bitmap and its counters. */
export function markReused(
  index: PackedIndex,
  stage: { readonly stored: Uint8Array; reusedBlocks: number; reusedBytes: number },
  runs: readonly BlockRun[],
): void {
  for (const run of runs) {
    for (let at = 0; at < run.count; at++) setBit(stage.stored, run.block + at);
    stage.reusedBlocks += run.count;
    stage.reusedBytes += rangeOfRun(index, run).length;
  }
}

/** Returns the range of its file that a run covers. */
export function rangeOfRun(
  index: PackedIndex,
  { block, count }: BlockRun,
): { readonly offset: number; readonly length: number } {
  const { offset } = locateBlock(index, block);
  const last = locateBlock(index, block + count - 1);
  return { offset, length: last.offset + last.length - offset };
}

/** Splits the runs that are longer than `bytesMax`. No part is shorter than one block. */
export function splitRuns(
  { blockBytes }: PackedIndex,
  runs: readonly BlockRun[],
  bytesMax: number,
): readonly BlockRun[] {
  const step = Math.max(1, Math.floor(bytesMax / blockBytes));
  const parts: BlockRun[] = [];
  for (const { block, count, sourceOffset } of runs)
    for (let at = 0; at < count; at += step)
      parts.push({
        block: block + at,
        count: Math.min(step, count - at),
        sourceOffset: sourceOffset + at * blockBytes,
      });
  return parts;
}

/** Divides runs into groups of at most `bytesMax`. */
export function groupRuns(
  index: PackedIndex,
  runs: readonly BlockRun[],
  bytesMax: number,
): readonly (readonly BlockRun[])[] {
  const groups: BlockRun[][] = [];
  let bytes = Infinity;
  for (const run of splitRuns(index, runs, bytesMax)) {
    bytes += run.count * index.blockBytes;
    if (bytes <= bytesMax) groups.at(-1)?.push(run);
    else {
      groups.push([run]);
      bytes = run.count * index.blockBytes;
    }
  }
  return groups;
}
