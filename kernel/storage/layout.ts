/** The directories of an index with the entries directly in each, for programs that follow it through open handles. */
import { assert } from "../assert.ts";
import { KIND_DIRECTORY, KIND_EXECUTABLE, type PackedIndex } from "../index/packed.ts";
import { kindOf, ownNameOf, pathOf } from "../index/view.ts";
import type { ByteString } from "../text.ts";
import { type FileName, parseFileName } from "./call.ts";

export type Folder = {
  /** Absolute path with a final slash. */
  readonly prefix: ByteString;
  readonly name: FileName | null;
  /** Its files and links are the entries from `first` up to before `end`. */
  readonly first: number;
  end: number;
  readonly folders: Folder[];
};

export function foldersOf(index: PackedIndex): Folder {
  const top: Folder = { prefix: "/" as ByteString, name: null, first: 1, end: 1, folders: [] };
  let way: Folder[] = [top];
  for (let at = 1; at < index.entryCount; at++) {
    const last = way.at(-1);
    assert(last !== undefined, "an index begins with its root");
    if (kindOf(index, at) !== KIND_DIRECTORY) {
      const next = index.kinds.indexOf(KIND_DIRECTORY, at);
      last.end = next < 0 ? index.entryCount : Math.min(next, index.entryCount);
      at = last.end - 1;
      continue;
    }
    const path = pathOf(index, at);
    const slash = path.lastIndexOf("/");
    while (way.length > 1 && way.at(-1)?.prefix !== path.slice(0, slash + 1)) way.pop();
    const folder: Folder = {
      prefix: `${path}/` as ByteString,
      name: checked(path.slice(slash + 1) as ByteString),
      first: at + 1,
      end: at + 1,
      folders: [],
    };
    way.at(-1)?.folders.push(folder);
    way.push(folder);
  }
  way = [];
  return top;
}

/** The entry behind the last one that is below a folder. */
export function endBelow(folder: Folder): number {
  const last = folder.folders.at(-1);
  return last === undefined ? folder.end : endBelow(last);
}

/** Whether an entry of a stage was moved from a spare. A folder is the entry before its first file. */
export function isSettled(settled: Uint8Array | null, entry: number): boolean {
  return settled?.[entry] === 1;
}

/** Own name of a file or link. */
export function entryName(index: PackedIndex, entry: number): FileName {
  return checked(ownNameOf(index, entry));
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
