/**
 * A directory-by-directory view of an index, for routines that walk a tree through open handles.
 *
 * A directory is unpacked only when a routine reaches its parent, because an update skips most directories and an image
 * may have one per file.
 */
import { assert } from "../../core/base/assert.ts";
import { KIND_DIRECTORY, KIND_EXECUTABLE, type PackedIndex } from "../../core/index/packed.ts";
import { subtreeEnd, kindOf, baseNameOf } from "../../core/index/accessors.ts";
import { type ByteString, byteString } from "../../core/base/text.ts";
import { type FileName, parseFileName } from "./syscall-types.ts";

export type IndexDirectory = {
  readonly index: PackedIndex;
  /** The directory's absolute path within the image, with a trailing slash. */
  readonly prefix: ByteString;
  /**
   * The directory's files and symbolic links have the entry numbers from `first` up to but excluding `end`. The
   * directory's own entry number is `first - 1`.
   */
  readonly first: number;
  readonly end: number;
  /** The subdirectories and all of their contents have the entry numbers from `end` up to but excluding `endBelow`. */
  readonly endBelow: number;
};

export type IndexSubdirectory = IndexDirectory & { readonly name: FileName };

export function rootDirectoryOf(index: PackedIndex): IndexDirectory {
  return {
    index,
    prefix: "/" as ByteString,
    first: 1,
    end: endOfFiles(index, 0),
    endBelow: index.entryCount,
  };
}

/** Returns the immediate subdirectories of a directory. The list is rebuilt on every call. */
export function subdirectoriesIn(directory: IndexDirectory): readonly IndexSubdirectory[] {
  const { index } = directory;
  const subdirectories: IndexSubdirectory[] = [];
  for (let entry = directory.end; entry < directory.endBelow;) {
    const directoryNumber = index.directoryOf[entry] ?? 0;
    const start = (index.directoryStarts[directoryNumber] ?? 0) + directory.prefix.length;
    const name = toFileName(
      byteString(index.directories.subarray(start, index.directoryStarts[directoryNumber + 1])),
    );
    const prefix = `${directory.prefix}${name}/` as ByteString;
    const end = endOfFiles(index, entry);
    const below = subtreeEnd(index, directoryNumber, end);
    subdirectories.push({ index, prefix, name, first: entry + 1, end, endBelow: below });
    entry = below;
  }
  return subdirectories;
}

export function hasSubdirectories(directory: IndexDirectory): boolean {
  return directory.endBelow > directory.end;
}

function endOfFiles({ kinds, entryCount }: PackedIndex, entry: number): number {
  const next = kinds.indexOf(KIND_DIRECTORY, entry + 1);
  return next < 0 ? entryCount : Math.min(next, entryCount);
}

/**
 * Returns true if an entry of a stage was moved from a spare tree. For a directory, pass the entry before its first
 * file.
 */
export function isRecycled(settled: Uint8Array | null, entry: number): boolean {
  return settled?.[entry] === 1;
}

/** Returns the base name of a file or symbolic link. */
export function entryName(index: PackedIndex, entry: number): FileName {
  return toFileName(baseNameOf(index, entry));
}

/**
 * Returns the names of all files and symbolic links in a directory. Slicing one decoded string is four times as fast as
 * decoding each name.
 */
export function entryNames({
  index: { names, nameStarts },
  first,
  end,
}: Pick<IndexDirectory, "index" | "first" | "end">): FileName[] {
  const start = nameStarts[first] ?? 0;
  const all = byteString(names.subarray(start, nameStarts[end]));
  const result: FileName[] = [];
  for (let at = first; at < end; at++)
    result.push(
      toFileName(all.slice((nameStarts[at] ?? 0) - start, (nameStarts[at + 1] ?? 0) - start) as ByteString),
    );
  return result;
}

/** Returns the names of a directory's files and symbolic links, followed by those of its subdirectories. */
export function allNamesIn(directory: IndexDirectory): FileName[] {
  return [...entryNames(directory), ...subdirectoriesIn(directory).map(({ name }) => name)];
}

/** Returns the permission bits that a file of the image must have. */
export function modeOf(index: PackedIndex, entry: number): number {
  return kindOf(index, entry) === KIND_EXECUTABLE ? 0o755 : 0o644;
}

function toFileName(bytes: ByteString): FileName {
  const name = parseFileName(bytes);
  assert(name !== null, "the index parser accepts only valid file names");
  return name;
}
