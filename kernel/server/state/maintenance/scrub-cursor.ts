/**
 * A scrub position that stays valid across versions of an image. It stores a file path, because block numbers change
 * with every version but the order of paths does not.
 */
import { KIND_DIRECTORY, type PackedIndex } from "../../../core/index/packed.ts";
import { firstBlockOf, kindOf, pathOf, locateBlock } from "../../../core/index/accessors.ts";
import { partitionPoint } from "../../../core/base/binary-search.ts";

/** A scrub position: a file's sort key and a block number within that file. */
export type ScrubCursor = { readonly file: string; readonly block: number };

export function scrubCursorAt(index: PackedIndex, block: number): ScrubCursor {
  const { entry } = locateBlock(index, block);
  return { file: sortKeyOf(index, entry), block: block - firstBlockOf(index, entry) };
}

/**
 * Returns the block number at a cursor. If its file no longer exists, returns the first block after it, or `blockCount`
 * at the end.
 */
export function blockAtCursor(index: PackedIndex, { file, block }: ScrubCursor): number {
  const low = partitionPoint(0, index.entryCount, (at) => sortKeyOf(index, at) < file);
  const exists = low < index.entryCount && sortKeyOf(index, low) === file;
  return exists
    ? Math.min(firstBlockOf(index, low) + block, firstBlockOf(index, low + 1))
    : firstBlockOf(index, low);
}

/**
 * Returns a key that sorts in index order: a directory, its files, its subdirectories, its next sibling. Names never
 * contain NUL.
 */
function sortKeyOf(index: PackedIndex, entry: number): string {
  const path = pathOf(index, entry).replaceAll("/", "\0");
  if (kindOf(index, entry) === KIND_DIRECTORY) return path;
  const last = path.lastIndexOf("\0");
  return `${path.slice(0, last)}\0${path.slice(last)}`;
}
