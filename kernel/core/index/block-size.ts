/**
 * The rules for the two block sizes of an index.
 *
 * The image ID does not cover the header that states the size. A file above `BLOCK_BYTES` has fewer hashes with large blocks,
 * so the body of its index determines the size. Without such a file both sizes give the same body, and the header must state
 * `BLOCK_BYTES`. One ID therefore never has two block sizes.
 *
 * Limits on work and memory are expressed in small blocks. The functions at the end convert them for an index.
 */
import { locateBlock } from "./accessors.ts";
import type { IndexBody } from "./builder.ts";
import { BLOCK_BYTES, LARGE_BLOCK_BYTES } from "./packed.ts";
import { LARGE_RESPONSE_BYTES_MAX, LONG_RESPONSE_BYTES_MAX } from "../wire/limits.ts";

export const BLOCK_SIZES = [BLOCK_BYTES, LARGE_BLOCK_BYTES] as const;

type SizedTree = Pick<IndexBody, "blockBytes" | "sizes">;

/** Returns true if a file has different hashes with the two block sizes. */
export function dependsOnBlockSize({ sizes }: Pick<IndexBody, "sizes">): boolean {
  return sizes.some((size) => size > BLOCK_BYTES);
}

/** Returns true if only a server with the `large-blocks` feature can store the tree. */
export function hasLargeBlocks(tree: SizedTree): boolean {
  return tree.blockBytes === LARGE_BLOCK_BYTES && dependsOnBlockSize(tree);
}

/** Returns the maximum block data in one response of the tree's uploader. */
export function uploadResponseBytesMaxOf({ blockBytes }: Pick<IndexBody, "blockBytes">): number {
  return blockBytes === LARGE_BLOCK_BYTES ? LARGE_RESPONSE_BYTES_MAX : LONG_RESPONSE_BYTES_MAX;
}

/** Returns the factor by which that exceeds a long response. Request sizes and windows grow by the same factor. */
export function uploadScaleOf(tree: Pick<IndexBody, "blockBytes">): number {
  return uploadResponseBytesMaxOf(tree) / LONG_RESPONSE_BYTES_MAX;
}

/** Returns the block size that the tree's index states. */
export function statedBlockBytes(tree: SizedTree): number {
  return tree.blockBytes !== LARGE_BLOCK_BYTES || hasLargeBlocks(tree) ? tree.blockBytes : BLOCK_BYTES;
}

/** Returns the block size of a tree that combines files of both, or null if their hashes cannot be combined. */
export function commonBlockBytes(base: SizedTree, added: SizedTree): number | null {
  if (base.blockBytes === added.blockBytes || !dependsOnBlockSize(added)) return base.blockBytes;
  return dependsOnBlockSize(base) ? null : added.blockBytes;
}

/** Returns how many blocks of the tree may take the place of `smallBlocks` blocks of the default size. */
export function blockLimitOf({ blockBytes }: Pick<IndexBody, "blockBytes">, smallBlocks: number): number {
  return Math.max(1, Math.floor((smallBlocks * BLOCK_BYTES) / blockBytes));
}

/** Estimates how many blocks of the default size would hold `count` blocks of the tree. */
export function inSmallBlocks({ totalBytes, blockCount }: IndexBody, count: number): number {
  return count * Math.max(1, totalBytes / Math.max(1, blockCount) / BLOCK_BYTES);
}

/** Returns the end of the longest range from block `from` that `smallBlocks` blocks of the default size could replace. */
export function endOfBlockRange(index: IndexBody, from: number, smallBlocks: number): number {
  const last = Math.min(from + smallBlocks, index.blockCount);
  if (index.blockBytes === BLOCK_BYTES) return last;
  let end = from;
  for (let bytes = 0; end < last && bytes < smallBlocks * BLOCK_BYTES; end++)
    bytes += locateBlock(index, end).length;
  return end;
}
