/** Reads single facts out of a `PackedIndex`. */
import { assert } from "../assert.ts";
import { type ByteString, byteString, equalBytes, toHex } from "../text.ts";
import type { BlockHash } from "../ids.ts";
import { type Entry, type EntryKind, KIND_DIRECTORY, KIND_EXECUTABLE, KIND_LINK } from "./packed.ts";
import type { IndexBody } from "./builder.ts";

const SLASH = 0x2f;

export function kindOf(index: IndexBody, entry: number): EntryKind {
  const kind = index.kinds[entry];
  assert(kind !== undefined, "an entry number is below entryCount");
  return kind as EntryKind;
}

export function pathOf(index: IndexBody, entry: number): ByteString {
  const own = index.directoryOf[entry];
  assert(own !== undefined, "an entry number is below entryCount");
  const directory = directoryPathOf(index, own);
  if (kindOf(index, entry) !== KIND_DIRECTORY) return `${directory}/${ownNameOf(index, entry)}` as ByteString;
  return directory === "" ? ("/" as ByteString) : directory;
}

/** By its number among the directories; empty for the root. */
export function directoryPathOf({ directories, directoryStarts }: IndexBody, own: number): ByteString {
  return byteString(directories.subarray(directoryStarts[own], directoryStarts[own + 1]));
}

/** The last name of a file's or link's path. */
export function ownNameOf(index: IndexBody, entry: number): ByteString {
  return byteString(index.names.subarray(index.nameStarts[entry], index.nameStarts[entry + 1]));
}

/** Order of the bytes of two own names. */
export function compareOwnNames(a: IndexBody, entry: number, b: IndexBody, other: number): number {
  const [start, from] = [a.nameStarts[entry] ?? 0, b.nameStarts[other] ?? 0];
  const length = (a.nameStarts[entry + 1] ?? 0) - start;
  const otherLength = (b.nameStarts[other + 1] ?? 0) - from;
  for (let at = 0; at < length && at < otherLength; at++) {
    const difference = (a.names[start + at] ?? 0) - (b.names[from + at] ?? 0);
    if (difference !== 0) return difference;
  }
  return length - otherLength;
}

export function sizeOf(index: IndexBody, entry: number): number {
  return index.sizes[entry] ?? 0;
}

export function entryOf(index: IndexBody, entry: number): Entry {
  const path = pathOf(index, entry);
  const kind = kindOf(index, entry);
  if (kind === KIND_DIRECTORY) return { kind: "directory", path };
  if (kind === KIND_LINK) {
    const target = index.targets.subarray(index.targetStarts[entry], index.targetStarts[entry + 1]);
    return { kind: "link", path, target: byteString(target) };
  }
  return { kind: "file", path, executable: kind === KIND_EXECUTABLE, size: sizeOf(index, entry) };
}

/** Files and links: with none of them, a tree is empty or has only empty directories. */
export function fileCount(index: IndexBody): number {
  return index.entryCount - (index.directoryStarts.length - 1);
}

/** First block of an entry; the end of its blocks is the first block of the next. */
export function firstBlockOf(index: IndexBody, entry: number): number {
  return index.firstBlocks[entry] ?? 0;
}

/** Hashes of all blocks of an entry, 32 bytes each. */
export function hashesOf(index: IndexBody, entry: number): Uint8Array {
  return index.hashes.subarray(firstBlockOf(index, entry) * 32, firstBlockOf(index, entry + 1) * 32);
}

/** Equal bytes in two files of trees that have one block size. */
export function sameContent(a: IndexBody, entry: number, b: IndexBody, other: number): boolean {
  return sizeOf(a, entry) === sizeOf(b, other) && equalBytes(hashesOf(a, entry), hashesOf(b, other));
}

export type BlockPlace = { readonly entry: number; readonly offset: number; readonly length: number };

/** Where a block belongs: the file, the byte offset in it, and the bytes of the block. */
export function placeOfBlock(index: IndexBody, block: number): BlockPlace {
  assert(block >= 0 && block < index.blockCount, "a block number is below blockCount");
  let low = 0;
  let high = index.entryCount - 1;
  while (low < high) {
    const middle = (low + high + 1) >> 1;
    if (firstBlockOf(index, middle) <= block) low = middle;
    else high = middle - 1;
  }
  const offset = (block - firstBlockOf(index, low)) * index.blockBytes;
  return { entry: low, offset, length: Math.min(index.blockBytes, sizeOf(index, low) - offset) };
}

export function hashOfBlock(index: IndexBody, block: number): BlockHash {
  return toHex(index.hashes.subarray(block * 32, block * 32 + 32)) as BlockHash;
}

/** The number of the file (not directory, not link) with this absolute path, or -1. */
export function findFile(index: IndexBody, path: ByteString): number {
  const entry = findLeaf(index, path);
  return index.kinds[entry] === KIND_LINK ? -1 : entry;
}

/** The same of a file or a link. */
export function findLeaf(index: IndexBody, path: string): number {
  const slash = path.lastIndexOf("/");
  const directory = slash < 0 ? -1 : findDirectory(index, path.slice(0, slash));
  return directory < 0 ? -1 : findName(index, directory, path.slice(slash + 1));
}

/** The same by the number of a directory, and a name in it. */
export function findName(index: IndexBody, directory: number, name: string): number {
  let low = 0;
  let high = name === "" ? -1 : index.entryCount - 1;
  while (low <= high) {
    const middle = (low + high) >> 1;
    // Of one directory's entries it is itself the first, and has no name here.
    const order = (index.directoryOf[middle] ?? 0) - directory || compareName(index, middle, name);
    if (order === 0) return middle;
    if (order < 0) low = middle + 1;
    else high = middle - 1;
  }
  return -1;
}

/** Order of an own name and another one. */
export function compareName({ names, nameStarts }: IndexBody, entry: number, name: string): number {
  const start = nameStarts[entry] ?? 0;
  const length = (nameStarts[entry + 1] ?? 0) - start;
  for (let at = 0; at < length && at < name.length; at++) {
    const difference = (names[start + at] ?? 0) - name.charCodeAt(at);
    if (difference !== 0) return difference;
  }
  return length - name.length;
}

/** The number among the directories of the one with this path, without a final slash; or -1. */
export function findDirectory(index: IndexBody, path: string): number {
  let low = 0;
  let high = index.directoryStarts.length - 2;
  while (low <= high) {
    const middle = (low + high) >> 1;
    const order = compareDirectory(index, middle, path);
    if (order === 0) return middle;
    if (order < 0) low = middle + 1;
    else high = middle - 1;
  }
  return -1;
}

/** The entry of a directory, by its number; the end of the index for the number behind the last one. */
export function entryOfDirectory({ directoryOf, entryCount }: IndexBody, directory: number): number {
  let [low, high] = [0, entryCount];
  while (low < high) {
    const middle = (low + high) >> 1;
    if ((directoryOf[middle] ?? 0) < directory) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** The entry behind all that is in a directory. @param from  behind its own entry, and not behind the answer */
export function endBelow(index: IndexBody, directory: number, from: number): number {
  let [low, high] = [from, index.entryCount];
  // The first look settles it for a directory without others in it.
  for (let middle = from; low < high; middle = (low + high) >> 1) {
    if (isWithin(index, directory, index.directoryOf[middle] ?? 0)) low = middle + 1;
    else high = middle;
  }
  return low;
}

function isWithin({ directories, directoryStarts }: IndexBody, outer: number, inner: number): boolean {
  const start = directoryStarts[outer] ?? 0;
  const from = directoryStarts[inner] ?? 0;
  const length = (directoryStarts[outer + 1] ?? 0) - start;
  const isLonger = (directoryStarts[inner + 1] ?? 0) - from > length;
  if (!isLonger || directories[from + length] !== SLASH) return outer === inner;
  for (let at = length - 1; at >= 0; at--)
    if (directories[start + at] !== directories[from + at]) return false;
  return true;
}

/** In index order what is below a directory stands before its next sibling: a slash is less than any byte of a name. */
function compareDirectory({ directories, directoryStarts }: IndexBody, own: number, path: string): number {
  const start = directoryStarts[own] ?? 0;
  const length = (directoryStarts[own + 1] ?? 0) - start;
  for (let at = 0; at < length && at < path.length; at++) {
    const [one, other] = [directories[start + at] ?? 0, path.charCodeAt(at)];
    if (one === other) continue;
    if (one === SLASH || other === SLASH) return one === SLASH ? -1 : 1;
    return one - other;
  }
  return length - path.length;
}
