/**
 * Builds the flat arrays of a `PackedIndex` from entries that are added in index order. The parser and the directory
 * scanner both use it.
 */
import { assert } from "../base/assert.ts";
import type { ByteString } from "../base/text.ts";
import {
  type EntryKind,
  type HashName,
  KIND_DIRECTORY,
  KIND_EXECUTABLE,
  KIND_FILE,
  KIND_LINK,
  type PackedIndex,
} from "./packed.ts";

/** An index without its image ID, which is only known once the body has been serialised and hashed. */
export type IndexBody = Omit<PackedIndex, "image" | "textBytes">;

const EMPTY_NAME = "" as ByteString;

export type IndexBuilder = {
  /**
   * If true, the array of block hashes is allocated once, by `build`, instead of being grown (and copied) as files are
   * added.
   */
  readonly hashesLater: boolean;
  readonly hashName: HashName;
  blockBytes: number;
  entryCount: number;
  blockCount: number;
  totalBytes: number;
  kinds: Uint8Array<ArrayBuffer>;
  directoryCount: number;
  directories: Uint8Array<ArrayBuffer>;
  directoryStarts: Uint32Array<ArrayBuffer>;
  directoryOf: Uint32Array<ArrayBuffer>;
  names: Uint8Array<ArrayBuffer>;
  nameStarts: Uint32Array<ArrayBuffer>;
  targets: Uint8Array<ArrayBuffer>;
  targetStarts: Uint32Array<ArrayBuffer>;
  sizes: Float64Array<ArrayBuffer>;
  firstBlocks: Uint32Array<ArrayBuffer>;
  hashes: Uint8Array<ArrayBuffer>;
};

/**
 * Expected sizes of an index, used to preallocate the builder's arrays. Growing an array later briefly needs memory for
 * both the old and the new copy.
 */
export type CapacityHint = {
  readonly entries: number;
  readonly directories: number;
  readonly blocks: number;
};

const DEFAULT_CAPACITY: CapacityHint = { entries: 64, directories: 64, blocks: 32 };

export function createBuilder(
  hashName: HashName,
  blockBytes: number,
  hashesLater = false,
  { entries, directories, blocks }: CapacityHint = DEFAULT_CAPACITY,
): IndexBuilder {
  return {
    hashesLater,
    hashName,
    blockBytes,
    entryCount: 0,
    blockCount: 0,
    totalBytes: 0,
    kinds: new Uint8Array(entries),
    directoryCount: 0,
    directories: new Uint8Array(64),
    directoryStarts: new Uint32Array(directories + 1),
    directoryOf: new Uint32Array(entries),
    names: new Uint8Array(1024),
    nameStarts: new Uint32Array(entries + 1),
    targets: new Uint8Array(64),
    targetStarts: new Uint32Array(entries + 1),
    sizes: new Float64Array(entries),
    firstBlocks: new Uint32Array(entries + 1),
    hashes: new Uint8Array(blocks * 32),
  };
}

export function blocksOf(size: number, blockBytes: number): number {
  return Math.ceil(size / blockBytes);
}

/** Divides the files of a builder that has no hashes yet into blocks of another size. */
export function setBlockBytes(builder: IndexBuilder, blockBytes: number): void {
  assert(builder.hashesLater, "the block size changes only before files are hashed");
  if (builder.blockBytes === blockBytes) return;
  builder.blockBytes = blockBytes;
  builder.blockCount = 0;
  for (let at = 0; at < builder.entryCount; at++)
    builder.firstBlocks[at + 1] = builder.blockCount += blocksOf(builder.sizes[at] ?? 0, blockBytes);
}

/** Adds a directory by its absolute path. Files and links that are added next belong to this directory. */
export function addDirectory(builder: IndexBuilder, path: ByteString): void {
  const at = builder.directoryCount;
  const start = builder.directoryStarts[at] ?? 0;
  const end = start + (path === "/" ? 0 : path.length);
  builder.directories = ensureCapacity(builder.directories, end);
  builder.directoryStarts = ensureCapacity(builder.directoryStarts, at + 2);
  if (end > start) put(builder.directories, start, path);
  builder.directoryStarts[at + 1] = end;
  builder.directoryCount = at + 1;
  setName(builder, EMPTY_NAME);
  addNamed(builder, KIND_DIRECTORY, 0, 0);
}

/** Adds a file and returns the number of its first block. The caller must fill in its hashes in `builder.hashes`. */
export function addFile(builder: IndexBuilder, name: ByteString, executable: boolean, size: number): number {
  setName(builder, name);
  return addNamedFile(builder, executable, size);
}

export function addLink(builder: IndexBuilder, name: ByteString, target: ByteString): void {
  setName(builder, name);
  addNamedLink(builder, target);
}

/** Sets the base name of the next entry to be added. */
export function setName(builder: IndexBuilder, name: ByteString): void {
  const start = reserveName(builder, name.length);
  put(builder.names, start, name);
}

/** Sets the base name of the next entry from a range of bytes. */
export function setNameBytes(builder: IndexBuilder, bytes: Uint8Array, from: number, end: number): void {
  const start = reserveName(builder, end - from);
  for (let at = from; at < end; at++) builder.names[start + at - from] = bytes[at] ?? 0;
}

/** Like `addFile`, for a file whose name has already been set with `setName` or `setNameBytes`. */
export function addNamedFile(builder: IndexBuilder, executable: boolean, size: number): number {
  const first = builder.blockCount;
  builder.blockCount += blocksOf(size, builder.blockBytes);
  builder.totalBytes += size;
  if (!builder.hashesLater) builder.hashes = ensureCapacity(builder.hashes, builder.blockCount * 32);
  addNamed(builder, executable ? KIND_EXECUTABLE : KIND_FILE, 0, size);
  return first;
}

export function addNamedLink(builder: IndexBuilder, target: ByteString): void {
  const start = builder.targetStarts[builder.entryCount] ?? 0;
  builder.targets = ensureCapacity(builder.targets, start + target.length);
  put(builder.targets, start, target);
  addNamed(builder, KIND_LINK, target.length, 0);
}

/**
 * Appends entries `[first, end)` of another index, including their hashes unless `hashesLater` is set. Files and links
 * that precede the first directory in the range go into the builder's current directory.
 */
export function copyEntries(to: IndexBuilder, from: IndexBody, first: number, end: number): void {
  if (end <= first) return;
  const [at, count] = [to.entryCount, end - first];
  reserveEntries(to, at + count);
  to.kinds.set(from.kinds.subarray(first, end), at);
  to.sizes.set(from.sizes.subarray(first, end), at);
  to.names = copyRanges(to.names, to.nameStarts, at, from.names, from.nameStarts, first, end);
  to.targets = copyRanges(to.targets, to.targetStarts, at, from.targets, from.targetStarts, first, end);

  const firstDirectory = (from.directoryOf[first] ?? 0) + (from.kinds[first] === KIND_DIRECTORY ? 0 : 1);
  const endDirectory = (from.directoryOf[end - 1] ?? 0) + 1;
  const directoryOffset = to.directoryCount;
  to.directoryCount += endDirectory - firstDirectory;
  to.directoryStarts = ensureCapacity(to.directoryStarts, to.directoryCount + 1);
  const { directories, directoryStarts } = from;
  to.directories = copyRanges(
    to.directories,
    to.directoryStarts,
    directoryOffset,
    directories,
    directoryStarts,
    firstDirectory,
    endDirectory,
  );

  const [firstBlock, endBlock] = [from.firstBlocks[first] ?? 0, from.firstBlocks[end] ?? 0];
  const blocks = to.blockCount;
  to.blockCount += endBlock - firstBlock;
  if (!to.hashesLater) {
    to.hashes = ensureCapacity(to.hashes, to.blockCount * 32);
    to.hashes.set(from.hashes.subarray(firstBlock * 32, endBlock * 32), blocks * 32);
  }
  putShifted(to.directoryOf, at, from.directoryOf.subarray(first, end), directoryOffset - firstDirectory);
  putShifted(to.firstBlocks, at + 1, from.firstBlocks.subarray(first + 1, end + 1), blocks - firstBlock);
  to.totalBytes += sumOf(from.sizes, first, end);
  to.entryCount += count;
}

/**
 * Appends byte strings and their offsets after the first `at` strings of `into`. Returns `into` or a larger copy of it.
 */
function copyRanges(
  into: Uint8Array<ArrayBuffer>,
  starts: Uint32Array,
  at: number,
  bytes: Uint8Array,
  from: Uint32Array,
  first: number,
  end: number,
): Uint8Array<ArrayBuffer> {
  const start = starts[at] ?? 0;
  const shift = start - (from[first] ?? 0);
  putShifted(starts, at + 1, from.subarray(first + 1, end + 1), shift);
  if (from[first] === from[end]) return into;
  const all = ensureCapacity(into, (from[end] ?? 0) + shift);
  all.set(bytes.subarray(from[first], from[end]), start);
  return all;
}

function putShifted(into: Uint32Array, at: number, numbers: Uint32Array, shift: number): void {
  if (shift === 0) return into.set(numbers, at);
  for (let nth = 0; nth < numbers.length; nth++) into[at + nth] = (numbers[nth] ?? 0) + shift;
}

function sumOf(sizes: Float64Array, first: number, end: number): number {
  let sum = 0;
  for (let at = first; at < end; at++) sum += sizes[at] ?? 0;
  return sum;
}

/** Trims the arrays to their final length and returns the index body. The builder must not be used afterwards. */
export function build(builder: IndexBuilder): IndexBody {
  const { entryCount, blockCount, directoryCount } = builder;
  return {
    hashName: builder.hashName,
    blockBytes: builder.blockBytes,
    entryCount,
    blockCount,
    totalBytes: builder.totalBytes,
    kinds: trim(builder.kinds, entryCount),
    directories: trim(builder.directories, builder.directoryStarts[directoryCount] ?? 0),
    directoryStarts: trim(builder.directoryStarts, directoryCount + 1),
    directoryOf: trim(builder.directoryOf, entryCount),
    names: trim(builder.names, builder.nameStarts[entryCount] ?? 0),
    nameStarts: trim(builder.nameStarts, entryCount + 1),
    targets: trim(builder.targets, builder.targetStarts[entryCount] ?? 0),
    targetStarts: trim(builder.targetStarts, entryCount + 1),
    sizes: trim(builder.sizes, entryCount),
    firstBlocks: trim(builder.firstBlocks, entryCount + 1),
    hashes: builder.hashesLater ? new Uint8Array(blockCount * 32) : trim(builder.hashes, blockCount * 32),
  };
}

function trim<A extends { readonly length: number; slice(start: number, end: number): A }>(
  array: A,
  length: number,
): A {
  return array.length === length ? array : array.slice(0, length);
}

/** Reserves space for the next entry's name and returns its offset. */
function reserveName(builder: IndexBuilder, bytes: number): number {
  const at = builder.entryCount;
  reserveEntries(builder, at + 1);
  const start = builder.nameStarts[at] ?? 0;
  builder.names = ensureCapacity(builder.names, start + bytes);
  builder.nameStarts[at + 1] = start + bytes;
  return start;
}

function reserveEntries(builder: IndexBuilder, count: number): void {
  if (count <= builder.kinds.length) return;
  const entries = Math.max(count, builder.kinds.length * 2);
  builder.kinds = resizeArray(builder.kinds, entries);
  builder.sizes = resizeArray(builder.sizes, entries);
  builder.directoryOf = resizeArray(builder.directoryOf, entries);
  builder.nameStarts = resizeArray(builder.nameStarts, entries + 1);
  builder.targetStarts = resizeArray(builder.targetStarts, entries + 1);
  builder.firstBlocks = resizeArray(builder.firstBlocks, entries + 1);
}

function addNamed(builder: IndexBuilder, kind: EntryKind, targetBytes: number, size: number): void {
  assert(builder.directoryCount > 0, "the root directory is the first entry of an index");
  const at = builder.entryCount;
  builder.kinds[at] = kind;
  builder.sizes[at] = size;
  builder.directoryOf[at] = builder.directoryCount - 1;
  builder.targetStarts[at + 1] = (builder.targetStarts[at] ?? 0) + targetBytes;
  builder.firstBlocks[at + 1] = builder.blockCount;
  builder.entryCount = at + 1;
}

function put(into: Uint8Array, start: number, text: ByteString): void {
  for (let at = 0; at < text.length; at++) into[start + at] = text.charCodeAt(at);
}

type NumericArray = Uint8Array<ArrayBuffer> | Uint32Array<ArrayBuffer> | Float64Array<ArrayBuffer>;

/** Returns `array` if it has capacity for `length` elements, and otherwise a copy that is at least twice as long. */
export function ensureCapacity<A extends NumericArray>(array: A, length: number): A {
  return length <= array.length ? array : resizeArray(array, Math.max(length, array.length * 2));
}

function resizeArray<A extends NumericArray>(array: A, length: number): A {
  const resized = new (array.constructor as new (length: number) => A)(length);
  resized.set(array);
  return resized;
}
