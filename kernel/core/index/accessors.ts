/** Accessors and lookups for a `PackedIndex`. Entries, directories and blocks are identified by their numbers. */
import { assert } from "../base/assert.ts";
import { type ByteString, byteString, toHex } from "../base/text.ts";
import type { BlockHash } from "../model/ids.ts";
import { type IndexEntry, type EntryKind, KIND_DIRECTORY, KIND_EXECUTABLE, KIND_LINK } from "./packed.ts";
import type { IndexBody } from "./builder.ts";
import { partitionPoint } from "../base/binary-search.ts";

const SLASH = 0x2f;

export function kindOf(index: IndexBody, entry: number): EntryKind {
  const kind = index.kinds[entry];
  assert(kind !== undefined, "an entry number is below entryCount");
  return kind as EntryKind;
}

export function pathOf(index: IndexBody, entry: number): ByteString {
  const directoryNumber = index.directoryOf[entry];
  assert(directoryNumber !== undefined, "an entry number is below entryCount");
  const directory = directoryPathOf(index, directoryNumber);
  if (kindOf(index, entry) !== KIND_DIRECTORY)
    return `${directory}/${baseNameOf(index, entry)}` as ByteString;
  return directory === "" ? ("/" as ByteString) : directory;
}

/** Returns the path of the directory with the given directory number. The root's path is empty. */
export function directoryPathOf(
  { directories, directoryStarts }: IndexBody,
  directoryNumber: number,
): ByteString {
  return byteString(
    directories.subarray(directoryStarts[directoryNumber], directoryStarts[directoryNumber + 1]),
  );
}

/** Returns the base name of a file or link. */
export function baseNameOf(index: IndexBody, entry: number): ByteString {
  return byteString(index.names.subarray(index.nameStarts[entry], index.nameStarts[entry + 1]));
}

/** Compares the base names of two entries in byte order. */
export function compareBaseNames(a: IndexBody, entry: number, b: IndexBody, other: number): number {
  const start = a.nameStarts[entry] ?? 0;
  const from = b.nameStarts[other] ?? 0;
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

export function entryOf(index: IndexBody, entry: number): IndexEntry {
  const path = pathOf(index, entry);
  const kind = kindOf(index, entry);
  if (kind === KIND_DIRECTORY) return { kind: "directory", path };
  if (kind === KIND_LINK) {
    const target = index.targets.subarray(index.targetStarts[entry], index.targetStarts[entry + 1]);
    return { kind: "link", path, target: byteString(target) };
  }
  return { kind: "file", path, executable: kind === KIND_EXECUTABLE, size: sizeOf(index, entry) };
}

/** Returns the number of files and links in the index, not counting directories. */
export function fileCount(index: IndexBody): number {
  return index.entryCount - (index.directoryStarts.length - 1);
}

/** Returns the number of an entry's first block. Its blocks end where those of the next entry begin. */
export function firstBlockOf(index: IndexBody, entry: number): number {
  return index.firstBlocks[entry] ?? 0;
}

/** Returns the concatenated 32-byte hashes of an entry's blocks. */
export function hashesOf(index: IndexBody, entry: number): Uint8Array {
  return index.hashes.subarray(firstBlockOf(index, entry) * 32, firstBlockOf(index, entry + 1) * 32);
}

/** Returns true if the hashes of two files show whether they are equal. Those of large files need the same block size. */
export function areComparable(a: IndexBody, entry: number, b: IndexBody, other: number): boolean {
  const size = sizeOf(a, entry);
  return (
    a.blockBytes === b.blockBytes || size !== sizeOf(b, other) || size <= Math.min(a.blockBytes, b.blockBytes)
  );
}

/** Returns true if two files are known to have the same content. */
export function sameContent(a: IndexBody, entry: number, b: IndexBody, other: number): boolean {
  if (sizeOf(a, entry) !== sizeOf(b, other) || !areComparable(a, entry, b, other)) return false;
  // Creating two views would cost more than comparing the hash of a small file.
  const end = firstBlockOf(a, entry + 1) * 32;
  for (let at = firstBlockOf(a, entry) * 32, from = firstBlockOf(b, other) * 32; at < end;)
    if (a.hashes[at++] !== b.hashes[from++]) return false;
  return true;
}

export type BlockLocation = { readonly entry: number; readonly offset: number; readonly length: number };

/** Returns the location of a block: its file, its byte offset in that file, and its length. */
export function locateBlock(index: IndexBody, block: number): BlockLocation {
  assert(block >= 0 && block < index.blockCount, "a block number is below blockCount");
  let low = 0;
  let high = index.entryCount - 1;
  while (low < high) {
    const middle = (low + high + 1) >> 1;
    if ((index.firstBlocks[middle] as number) <= block) low = middle;
    else high = middle - 1;
  }
  const offset = (block - firstBlockOf(index, low)) * index.blockBytes;
  return { entry: low, offset, length: Math.min(index.blockBytes, sizeOf(index, low) - offset) };
}

export function hashOfBlock(index: IndexBody, block: number): BlockHash {
  return toHex(index.hashes.subarray(block * 32, block * 32 + 32)) as BlockHash;
}

/** Returns the entry number of the regular file at this absolute path, or -1 if there is none. */
export function findFile(index: IndexBody, path: ByteString): number {
  const entry = findLeaf(index, path);
  return index.kinds[entry] === KIND_LINK ? -1 : entry;
}

/** Returns the entry number of the file or link at this absolute path, or -1 if there is none. */
export function findLeaf(index: IndexBody, path: string): number {
  const slash = path.lastIndexOf("/");
  const directory = slash < 0 ? -1 : findDirectory(index, path.slice(0, slash));
  return directory < 0 ? -1 : findName(index, directory, path.slice(slash + 1));
}

/** Returns the entry number of the file or link called `name` in the given directory, or -1 if there is none. */
export function findName(index: IndexBody, directory: number, name: string): number {
  let low = 0;
  let high = name === "" ? -1 : index.entryCount - 1;
  while (low <= high) {
    const middle = (low + high) >> 1;
    // Entries are sorted by directory number and then by name. The directory itself comes first, with an empty name.
    const order = (index.directoryOf[middle] ?? 0) - directory || compareName(index, middle, name);
    if (order === 0) return middle;
    if (order < 0) low = middle + 1;
    else high = middle - 1;
  }
  return -1;
}

/** Compares an entry's base name with `name` in byte order. */
export function compareName({ names, nameStarts }: IndexBody, entry: number, name: string): number {
  const start = nameStarts[entry] ?? 0;
  const length = (nameStarts[entry + 1] ?? 0) - start;
  for (let at = 0; at < length && at < name.length; at++) {
    const difference = (names[start + at] ?? 0) - name.charCodeAt(at);
    if (difference !== 0) return difference;
  }
  return length - name.length;
}

/** Returns the directory number for `path`, which has no trailing slash, or -1 if there is no such directory. */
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

/**
 * Converts a directory number to that directory's entry number. If `directory` is one past the last directory, returns
 * `entryCount`.
 */
export function entryOfDirectory({ directoryOf, entryCount }: IndexBody, directory: number): number {
  return partitionPoint(0, entryCount, (at) => (directoryOf[at] ?? 0) < directory);
}

/**
 * Returns the number of the first entry after a directory's subtree.
 *
 * @param from  where to start searching: after the directory's own entry, and not after the result
 */
export function subtreeEnd(index: IndexBody, directory: number, from: number): number {
  let [low, high] = [from, index.entryCount];
  // Start the binary search at `from` instead of the midpoint. For a directory without subdirectories, that ends the
  // search in one step.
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

/** Compares paths in index order. A slash sorts before every other byte, so a subtree precedes its next sibling. */
function compareDirectory(
  { directories, directoryStarts }: IndexBody,
  directoryNumber: number,
  path: string,
): number {
  const start = directoryStarts[directoryNumber] ?? 0;
  const length = (directoryStarts[directoryNumber + 1] ?? 0) - start;
  for (let at = 0; at < length && at < path.length; at++) {
    const [one, other] = [directories[start + at] ?? 0, path.charCodeAt(at)];
    if (one === other) continue;
    if (one === SLASH || other === SLASH) return one === SLASH ? -1 : 1;
    return one - other;
  }
  return length - path.length;
}
