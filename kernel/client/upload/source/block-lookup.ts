/**
 * Locates blocks in an upload source.
 *
 * Lookup by hash is needed for 0.6.12 servers, for servers that request a missing block individually, and for sources
 * that have only some blocks of the tree.
 */
import type { BlockHash } from "../../../core/model/ids.ts";
import { type BlockTable, findBlock, buildBlockTable } from "../../../core/index/blocks/block-table.ts";
import type { IndexBody } from "../../../core/index/builder.ts";
import { findHintedBlock } from "../../../core/index/blocks/location-hint.ts";
import type { PackedIndex } from "../../../core/index/packed.ts";
import type { IndexRange } from "../../../core/index/trees/common-ranges.ts";
import { findFile, firstBlockOf, pathOf, locateBlock } from "../../../core/index/accessors.ts";
import type { ByteString } from "../../../core/base/text.ts";
import type { BlockHint } from "../../../core/wire/messages/message-types.ts";
import type { SourceBlockRange, UploadSource, BlockSet } from "../state.ts";
import { partitionPoint } from "../../../core/base/binary-search.ts";

/** Returns the number of the source's block with this hash, or -1 if the source does not have it. */
export function findSourceBlock(
  source: UploadSource,
  hash: BlockHash,
  hint: BlockHint | null = null,
): number {
  const { index } = source;
  if (index === null) return -1;
  // First try the file and offset that the request gives as a hint, so that updating one small file does not require a
  // hash table of all blocks.
  const hinted =
    source.blocks === null && hint !== null ? findHintedBlock(index, hint.file, hint.offset, hash) : null;
  if (hinted !== null) return hinted;
  source.blocks ??= buildBlockTable(index, [{ first: 0, end: index.blockCount }]);
  return findBlock(source.blocks, index, hash);
}

/**
 * Builds a hash table of the blocks that belong to files in the source.
 *
 * @param sourceTree the entries of the index that come from the source rather than from the base tree
 */
export function blockTableOfFiles(index: PackedIndex, sourceTree: IndexBody): BlockTable {
  const files: IndexRange[] = [];
  for (let at = 0; at < sourceTree.entryCount; at++) {
    const entry = findFile(index, pathOf(sourceTree, at));
    if (entry >= 0) files.push({ first: firstBlockOf(index, entry), end: firstBlockOf(index, entry + 1) });
  }
  return buildBlockTable(index, files);
}

export function blockTableOfRanges(index: PackedIndex, ranges: readonly SourceBlockRange[]): BlockTable {
  return buildBlockTable(
    index,
    ranges.map(({ block, count }) => ({ first: block, end: block + count })),
  );
}

export type SourceByteRange = { readonly file: ByteString; readonly offset: number; readonly length: number };

/** Returns where the source stores `count` consecutive blocks of one file, or null if any of them is missing. */
export function locateInSource(
  { prepared, content }: UploadSource,
  index: PackedIndex,
  block: number,
  count = 1,
): SourceByteRange | null {
  if (content !== null) return null;
  const { entry, offset } = locateBlock(index, block);
  const last = locateBlock(index, block + count - 1);
  const length = last.offset + last.length - offset;
  if (prepared === null) return { file: pathOf(index, entry), offset, length };
  const range = findRange(prepared.runs, block);
  if (range === null || block + count > range.block + range.count) return null;
  return { file: range.file, offset: range.offset + (block - range.block) * index.blockBytes, length };
}

function findRange(ranges: readonly SourceBlockRange[], block: number): SourceBlockRange | null {
  const range = ranges[partitionPoint(0, ranges.length, (at) => (ranges[at]?.block ?? 0) <= block) - 1];
  return range !== undefined && block < range.block + range.count ? range : null;
}

/** Adds blocks to a set, and returns those that it did not contain before. */
export function addBlocks(set: BlockSet, { blockCount }: PackedIndex, blocks: readonly number[]): number[] {
  if (set.bitmap.length === 0) set.bitmap = new Uint8Array(Math.ceil(blockCount / 8));
  return blocks.filter((block) => {
    const [bits, bit] = [set.bitmap[block >> 3] ?? 0, 1 << (block & 7)];
    set.bitmap[block >> 3] = bits | bit;
    return (bits & bit) === 0;
  });
}
