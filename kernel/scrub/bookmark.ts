/** A place in an image that is also one in its next versions: block numbers change with each of them, and the order of paths does not. */
import { KIND_DIRECTORY, type PackedIndex } from "../index/packed.ts";
import { firstBlockOf, kindOf, pathOf, placeOfBlock } from "../index/view.ts";

/** `block`: counted within the file. */
export type Bookmark = { readonly file: string; readonly block: number };

export function bookmarkAt(index: PackedIndex, block: number): Bookmark {
  const { entry } = placeOfBlock(index, block);
  return { file: orderOf(index, entry), block: block - firstBlockOf(index, entry) };
}

/** Where the file has gone, the first block of what follows it; `blockCount` at the end. */
export function blockAt(index: PackedIndex, { file, block }: Bookmark): number {
  let [low, high] = [0, index.entryCount];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (orderOf(index, middle) < file) low = middle + 1;
    else high = middle;
  }
  const isThere = low < index.entryCount && orderOf(index, low) === file;
  return isThere
    ? Math.min(firstBlockOf(index, low) + block, firstBlockOf(index, low + 1))
    : firstBlockOf(index, low);
}

/** Texts in index order: a directory, its files, its directories, its next sibling. No name has a NUL. */
function orderOf(index: PackedIndex, entry: number): string {
  const path = pathOf(index, entry).replaceAll("/", "\0");
  if (kindOf(index, entry) === KIND_DIRECTORY) return path;
  const last = path.lastIndexOf("\0");
  return `${path.slice(0, last)}\0${path.slice(last)}`;
}
