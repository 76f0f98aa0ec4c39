/**
 * Tests whether the destination file system can store all of an image's file names.
 *
 * Some file systems treat names that differ in case or Unicode normalisation as equal, and some allow only short names,
 * so part of the image would be lost or never created. Suspect names are tested before the stage exists, and possible
 * collisions are created in a temporary directory. Almost all images have no suspect names and cost no system calls.
 *
 * A probe directory left by a crash is an ordinary temporary, which the next attempt or the next startup deletes.
 */
import { nameOf } from "../ids.ts";
import { escapeBytes } from "../index/escape.ts";
import type { PackedIndex } from "../index/packed.ts";
import type { ByteString } from "../text.ts";
import { alikeOf } from "./alike.ts";
import { type FileName, type FileStat, FsFailure, type Handle, type StorageProgram } from "./call.ts";
import {
  checkpoint,
  close,
  createFile,
  makeDirectory,
  openDirectory,
  orElse,
  statName,
  unless,
  unlink,
  using,
} from "./calls.ts";
import { entryNames, type Folder, foldersIn } from "./layout.ts";
import { foreignName, probeName } from "./names.ts";
import { refuse } from "./refusal.ts";
import { removeTree } from "./remove-tree.ts";
import type { Place } from "./request.ts";

/** Name length that every supported file system accepts. eCryptfs has the lowest limit. */
const SHORT_NAME_BYTES = 143;
/** Number of names tested between checkpoints, at which other routines may run. */
const NAMES_AT_ONCE = 64;

/** Names in one directory of the image that may collide with each other. */
type Group = { readonly prefix: ByteString; readonly names: readonly FileName[] };

/**
 * Fails with `index_conflict` or `index_name_too_long` if the file system cannot store a name in the image, and with
 * `name_too_long` if the image's own name is too long.
 *
 * @param base  the directory in which the stage will be created
 * @param ages  the age of each entry; directories that are unchanged from the current version are skipped
 */
export function* tryNames(
  base: Handle,
  { path }: Place,
  stage: string,
  index: PackedIndex,
  top: Folder,
  ages: Uint8Array | null,
): StorageProgram<void> {
  // This is the longest temporary name that is derived from the image's name.
  const around = foreignName(nameOf(path), stage);
  const { longest: long, collisions: alike } = doubtsOf(index, top, ages);
  if (around.length > SHORT_NAME_BYTES && !(yield* isTaken(base, around)))
    throw new FsFailure(
      "name_too_long",
      "stat_name",
      `cannot create a name of ${around.length} bytes, such as ${around}`,
    );
  if (long !== null && !(yield* isTaken(base, long.name)))
    refuse(
      "index_name_too_long",
      `cannot create a name of ${long.name.length} bytes, such as ${shown(long.prefix, long.name)}`,
    );
  if (alike.size === 0) return;
  const trial = probeName(stage, "names");
  yield* removeTree(base, trial); // An earlier attempt may have left its probe directory behind.
  yield* makeDirectory(base, trial);
  try {
    yield* using(openDirectory(base, trial), (dir) => tryGroups(dir, alike.values()));
  } finally {
    yield* orElse(undefined, removeTree(base, trial));
  }
}

/**
 * Returns true if the file system accepts a name of this length. A stat call suffices, because it fails with
 * ENAMETOOLONG otherwise.
 */
function* isTaken(base: Handle, name: FileName): StorageProgram<boolean> {
  return (yield* unless("name_too_long", orMissing(statName(base, name)))) !== null;
}

function* orMissing(program: StorageProgram<FileStat>): StorageProgram<FileStat | "missing"> {
  return (yield* unless("missing", program)) ?? "missing";
}

function* make(dir: Handle, name: FileName): StorageProgram<void> {
  yield* close(yield* createFile(dir, name));
}

function* tryGroups(dir: Handle, groups: Iterable<Group>): StorageProgram<void> {
  for (const group of groups) yield* tryGroup(dir, group);
}

/** Creates all names of a group in the same directory, and fails if any of them already exists. */
function* tryGroup(dir: Handle, { prefix, names }: Group): StorageProgram<void> {
  yield* checkpoint();
  for (const [at, name] of names.entries()) {
    if (at % NAMES_AT_ONCE === NAMES_AT_ONCE - 1) yield* checkpoint();
    if ((yield* unless("exists", make(dir, name))) !== null) continue;
    const other = yield* otherOf(dir, name, names.slice(0, at));
    refuse("index_conflict", `${shown(prefix, other)} and ${shown(prefix, name)} collide`);
  }
  for (const [at, name] of names.entries()) {
    if (at % NAMES_AT_ONCE === NAMES_AT_ONCE - 1) yield* checkpoint();
    yield* unlink(dir, name);
  }
}

/** Returns the earlier name that collides with `name`, by deleting `name` and checking which other name disappears. */
function* otherOf(dir: Handle, name: FileName, before: readonly FileName[]): StorageProgram<FileName> {
  yield* unlink(dir, name);
  for (const each of before) if ((yield* unless("missing", statName(dir, each))) === null) return each;
  return name; // No earlier name collides, so another process must have created the file.
}

/** Escapes a path as in an index, because names in different Unicode normal forms would otherwise look identical. */
function shown(prefix: ByteString, name: FileName): string {
  return escapeBytes(`${prefix}${name}` as ByteString);
}

type Doubts = {
  /** The longest name, if it exceeds `SHORT_NAME_BYTES`. A file system that accepts it accepts all the others. */
  longest: { readonly prefix: ByteString; readonly name: FileName } | null;
  /** The groups of names that may collide. A group that occurs in several directories is listed once. */
  readonly collisions: Map<string, Group>;
};

function doubtsOf(index: PackedIndex, top: Folder, ages: Uint8Array | null): Doubts {
  const doubts: Doubts = { longest: null, collisions: new Map() };
  function look(folder: Folder): void {
    if ((ages?.[folder.first - 1] ?? 0) > 0) return;
    const names = isPlain(index, folder) ? [] : namesIn(folder);
    for (const name of names)
      if (name.length > (doubts.longest?.name.length ?? SHORT_NAME_BYTES))
        doubts.longest = { prefix: folder.prefix, name };
    for (const group of alikeOf(names)) {
      const key = group.join("/");
      if (!doubts.collisions.has(key)) doubts.collisions.set(key, { prefix: folder.prefix, names: group });
    }
    for (const inner of foldersIn(folder)) look(inner);
  }
  look(top);
  return doubts;
}

/**
 * Returns true if all names in a directory are short, ASCII and distinct ignoring case. It works on raw bytes and
 * hashes, because most directories pass and an index may have a million entries. A hash collision only causes the full
 * check to run.
 */
function isPlain(index: PackedIndex, folder: Folder): boolean {
  const { first, end } = folder;
  const seen = new Set<number>();
  for (let at = first; at < end; at++) {
    const start = index.nameStarts[at] ?? 0;
    const length = (index.nameStarts[at + 1] ?? 0) - start;
    if (!isPlainName(length, (nth) => index.names[start + nth] ?? 0, seen)) return false;
  }
  return foldersIn(folder).every(({ name }) => isPlainName(name.length, (nth) => name.charCodeAt(nth), seen));
}

/**
 * Returns true if a name is short and ASCII, and its case-insensitive hash is not in `seen` yet. Adds the hash to
 * `seen`.
 */
function isPlainName(length: number, byteAt: (nth: number) => number, seen: Set<number>): boolean {
  if (length > SHORT_NAME_BYTES) return false;
  let sum = length;
  for (let nth = 0; nth < length; nth++) {
    const byte = byteAt(nth);
    if (byte > 0x7f) return false;
    const isUpper = byte >= 0x41 && byte <= 0x5a;
    sum = Math.imul(sum ^ (isUpper ? byte | 0x20 : byte), FNV_PRIME);
  }
  if (seen.has(sum)) return false;
  seen.add(sum);
  return true;
}

const FNV_PRIME = 0x0100_0193;

/** Returns the names of a directory's files and symbolic links, followed by those of its subdirectories. */
function namesIn(folder: Folder): FileName[] {
  return [...entryNames(folder), ...foldersIn(folder).map(({ name }) => name)];
}
