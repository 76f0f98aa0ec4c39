/**
 * The directories of an index with the entries directly in each, for programs that follow it through open handles. A folder is unpacked
 * when a program comes to its parent: an update leaves out most folders, and an image may have one for each file.
 */
import { assert } from "../assert.ts";
import { KIND_DIRECTORY, KIND_EXECUTABLE, type PackedIndex } from "../index/packed.ts";
import { endBelow, kindOf, ownNameOf } from "../index/view.ts";
import { type ByteString, byteString } from "../text.ts";
import { type FileName, parseFileName } from "./call.ts";

export type Folder = {
  readonly index: PackedIndex;
  /** Absolute path with a final slash. */
  readonly prefix: ByteString;
  /** Its files and links are the entries from `first` up to before `end`. Its own entry is the one before them. */
  readonly first: number;
  readonly end: number;
  /** Its folders, with all that is in them, are the entries from `end` up to before this one. */
  readonly endBelow: number;
};

export type InnerFolder = Folder & { readonly name: FileName };

export function topOf(index: PackedIndex): Folder {
  return {
    index,
    prefix: "/" as ByteString,
    first: 1,
    end: endOfFiles(index, 0),
    endBelow: index.entryCount,
  };
}

/** Made anew by each call. */
export function foldersIn(folder: Folder): readonly InnerFolder[] {
  const { index } = folder;
  const folders: InnerFolder[] = [];
  for (let entry = folder.end; entry < folder.endBelow; ) {
    const own = index.directoryOf[entry] ?? 0;
    const start = (index.directoryStarts[own] ?? 0) + folder.prefix.length;
    const name = checked(byteString(index.directories.subarray(start, index.directoryStarts[own + 1])));
    const prefix = `${folder.prefix}${name}/` as ByteString;
    const end = endOfFiles(index, entry);
    const below = endBelow(index, own, end);
    folders.push({ index, prefix, name, first: entry + 1, end, endBelow: below });
    entry = below;
  }
  return folders;
}

export function hasFolders(folder: Folder): boolean {
  return folder.endBelow > folder.end;
}

function endOfFiles({ kinds, entryCount }: PackedIndex, entry: number): number {
  const next = kinds.indexOf(KIND_DIRECTORY, entry + 1);
  return next < 0 ? entryCount : Math.min(next, entryCount);
}

/** Whether an entry of a stage was moved from a spare. A folder is the entry before its first file. */
export function isSettled(settled: Uint8Array | null, entry: number): boolean {
  return settled?.[entry] === 1;
}

/** Own name of a file or link. */
export function entryName(index: PackedIndex, entry: number): FileName {
  return checked(ownNameOf(index, entry));
}

/** Those of all files and links of a folder: parts of one text take a quarter of the time. */
export function entryNames({ index: { names, nameStarts }, first, end }: Folder): FileName[] {
  const start = nameStarts[first] ?? 0;
  const all = byteString(names.subarray(start, nameStarts[end]));
  const own: FileName[] = [];
  for (let at = first; at < end; at++)
    own.push(
      checked(all.slice((nameStarts[at] ?? 0) - start, (nameStarts[at + 1] ?? 0) - start) as ByteString),
    );
  return own;
}

/** Permission bits of a file. */
export function modeOf(index: PackedIndex, entry: number): number {
  return kindOf(index, entry) === KIND_EXECUTABLE ? 0o755 : 0o644;
}

function checked(own: ByteString): FileName {
  const name = parseFileName(own);
  assert(name !== null, "the parser lets only names through");
  return name;
}
