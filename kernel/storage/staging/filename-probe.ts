/**
 * Tests whether the destination file system can store all of an image's file names.
 *
 * Some file systems treat names that differ in case or Unicode normalisation as equal, and some allow only short names,
 * so part of the image would be lost or never created. Suspect names are tested before the stage exists, and possible
 * collisions are created in a temporary directory. Almost all images have no suspect names and cost no system calls.
 *
 * A probe directory left by a crash is an ordinary temporary, which the next attempt or the next startup deletes.
 */
import { nameOf } from "../../core/model/ids.ts";
import { escapeBytes } from "../../core/index/format/escape.ts";
import type { ByteString } from "../../core/base/text.ts";
import { groupCollidingNames } from "./name-collisions.ts";
import {
  type FileName,
  type FileStat,
  FsFailure,
  type Handle,
  type StorageRoutine,
} from "../io/syscall-types.ts";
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
} from "../io/syscalls.ts";
import { allNamesIn, type IndexDirectory, subdirectoriesIn } from "../io/index-directories.ts";
import { foreignName, probeName } from "../io/on-disk-names.ts";
import { refuse } from "../io/storage-error.ts";
import { removeTree } from "../io/remove-tree.ts";
import type { ImageLocation } from "../disk-requests.ts";

/** The longest file name, in bytes, that every supported file system accepts. eCryptfs has the lowest limit. */
const SHORT_NAME_BYTES = 143;
/** Number of names tested between checkpoints, at which other routines may run. */
const NAMES_PER_CHECKPOINT = 64;

/** Names in one directory of the image that may collide with each other. */
export type CollisionGroup = { readonly prefix: ByteString; readonly names: readonly FileName[] };

/**
 * Fails with `index_conflict` or `index_name_too_long` if the file system cannot store a name in the image, and with
 * `name_too_long` if the image's own name is too long.
 *
 * @param base  the directory in which the stage will be created
 * @param ages  the age of each entry; directories that are unchanged from the current version are skipped
 */
export function* probeFileNames(
  base: Handle,
  { path }: ImageLocation,
  stage: string,
  top: IndexDirectory,
  ages: Uint8Array | null,
): StorageRoutine<void> {
  // Of all the temporary names derived from an image's name, the one for a foreign tree is the longest, so it is the
  // one to test.
  const longestTemporary = foreignName(nameOf(path), stage);
  if (longestTemporary.length > SHORT_NAME_BYTES && !(yield* acceptsNameLength(base, longestTemporary)))
    throw new FsFailure(
      "name_too_long",
      "stat_name",
      `cannot create a name of ${longestTemporary.length} bytes, such as ${longestTemporary}`,
    );
  yield* probeIndexNames(base, stage, top, ages);
}

/** Like `probeFileNames`, for the names inside the image only. */
export function* probeIndexNames(
  base: Handle,
  stage: string,
  top: IndexDirectory,
  ages: Uint8Array | null,
): StorageRoutine<void> {
  const { longest, collisions } = findSuspectNames(top, ages);
  if (longest !== null && !(yield* acceptsNameLength(base, longest.name)))
    refuse(
      "index_name_too_long",
      `cannot create a name of ${longest.name.length} bytes, such as ${formatPath(longest.prefix, longest.name)}`,
    );
  if (collisions.size === 0) return;
  yield* usingProbeDirectory(base, stage, function* (dir) {
    for (const group of collisions.values()) yield* probeGroup(dir, group);
  });
}

/** Runs `use` in a new temporary directory, and then removes it. */
export function* usingProbeDirectory(
  base: Handle,
  stage: string,
  use: (dir: Handle) => StorageRoutine<void>,
): StorageRoutine<void> {
  const probe = probeName(stage, "names");
  yield* removeTree(base, probe); // An earlier attempt may have left its probe directory behind.
  yield* makeDirectory(base, probe);
  try {
    yield* using(openDirectory(base, probe), use);
  } finally {
    yield* orElse(undefined, removeTree(base, probe));
  }
}

/**
 * Returns true if the file system accepts a name of this length. A stat call suffices, because it fails with
 * ENAMETOOLONG otherwise.
 */
function* acceptsNameLength(base: Handle, name: FileName): StorageRoutine<boolean> {
  return (yield* unless("name_too_long", orMissing(statName(base, name)))) !== null;
}

function* orMissing(program: StorageRoutine<FileStat>): StorageRoutine<FileStat | "missing"> {
  return (yield* unless("missing", program)) ?? "missing";
}

function* createEmptyFile(dir: Handle, name: FileName): StorageRoutine<void> {
  yield* close(yield* createFile(dir, name));
}

/**
 * Tests a group of similar names by creating them all in one directory. Fails if the file system treats two of them as
 * the same name.
 */
export function* probeGroup(dir: Handle, { prefix, names }: CollisionGroup): StorageRoutine<void> {
  yield* checkpoint();
  for (const [at, name] of names.entries()) {
    if (at % NAMES_PER_CHECKPOINT === NAMES_PER_CHECKPOINT - 1) yield* checkpoint();
    if ((yield* unless("exists", createEmptyFile(dir, name))) !== null) continue;
    const other = yield* findCollidingName(dir, name, names.slice(0, at));
    refuse("index_conflict", `${formatPath(prefix, other)} and ${formatPath(prefix, name)} collide`);
  }
  for (const [at, name] of names.entries()) {
    if (at % NAMES_PER_CHECKPOINT === NAMES_PER_CHECKPOINT - 1) yield* checkpoint();
    yield* unlink(dir, name);
  }
}

/** Returns the earlier name that collides with `name`, by deleting `name` and checking which other name disappears. */
function* findCollidingName(
  dir: Handle,
  name: FileName,
  before: readonly FileName[],
): StorageRoutine<FileName> {
  yield* unlink(dir, name);
  for (const each of before) if ((yield* unless("missing", statName(dir, each))) === null) return each;
  return name; // No earlier name collides, so another process must have created the file.
}

/** Escapes a path as in an index, because names in different Unicode normal forms would otherwise look identical. */
function formatPath(prefix: ByteString, name: FileName): string {
  return escapeBytes(`${prefix}${name}` as ByteString);
}

type SuspectNames = {
  /**
   * The longest file name in the image, or null if none exceeds `SHORT_NAME_BYTES`. If the file system accepts this
   * name, no other name is too long.
   */
  longest: { readonly prefix: ByteString; readonly name: FileName } | null;
  /** The groups of names that may collide. A group that occurs in several directories is listed once. */
  readonly collisions: Map<string, CollisionGroup>;
};

function findSuspectNames(top: IndexDirectory, ages: Uint8Array | null): SuspectNames {
  const suspects: SuspectNames = { longest: null, collisions: new Map() };
  function visit(directory: IndexDirectory): void {
    if ((ages?.[directory.first - 1] ?? 0) > 0) return;
    const names = hasOnlySafeNames(directory) ? [] : allNamesIn(directory);
    for (const name of names)
      if (name.length > (suspects.longest?.name.length ?? SHORT_NAME_BYTES))
        suspects.longest = { prefix: directory.prefix, name };
    for (const group of groupCollidingNames(names)) {
      const key = group.join("/");
      if (!suspects.collisions.has(key))
        suspects.collisions.set(key, { prefix: directory.prefix, names: group });
    }
    for (const inner of subdirectoriesIn(directory)) visit(inner);
  }
  visit(top);
  return suspects;
}

/**
 * Returns true if all names in a directory are short, ASCII and distinct ignoring case. It works on raw bytes and
 * hashes, because most directories pass and an index may have a million entries. A hash collision only causes the full
 * check to run.
 */
function hasOnlySafeNames(directory: IndexDirectory): boolean {
  const { index, first, end } = directory;
  const seen = new Set<number>();
  for (let at = first; at < end; at++) {
    const start = index.nameStarts[at] ?? 0;
    const length = (index.nameStarts[at + 1] ?? 0) - start;
    if (!isSafeName(length, (nth) => index.names[start + nth] ?? 0, seen)) return false;
  }
  return subdirectoriesIn(directory).every(({ name }) =>
    isSafeName(name.length, (nth) => name.charCodeAt(nth), seen),
  );
}

/**
 * Returns true if a name is short and ASCII, and its case-insensitive hash is not in `seen` yet. Adds the hash to
 * `seen`.
 */
function isSafeName(length: number, byteAt: (nth: number) => number, seen: Set<number>): boolean {
  if (length > SHORT_NAME_BYTES) return false;
  let hash = length;
  for (let nth = 0; nth < length; nth++) {
    const byte = byteAt(nth);
    if (byte > 0x7f) return false;
    const isUpper = byte >= 0x41 && byte <= 0x5a;
    hash = Math.imul(hash ^ (isUpper ? byte | 0x20 : byte), FNV_PRIME);
  }
  if (seen.has(hash)) return false;
  seen.add(hash);
  return true;
}

const FNV_PRIME = 0x0100_0193;
