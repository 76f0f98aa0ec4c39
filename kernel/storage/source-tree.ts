/**
 * Reads an uploader's source directory: lists it, hashes its files in batches, and reads blocks back for sending.
 *
 * Symbolic links below the root are recorded and never followed. An unreadable entry fails the walk. Special files,
 * such as sockets and devices, are skipped and reported.
 *
 * The walk records a stat fingerprint for each entry. Only a file that still has that fingerprint is hashed, and
 * `verify-source.ts` checks afterwards that nothing changed in between.
 *
 * The entries and their order must match 0.6.12, so that both compute the same image ID for a tree.
 */
import {
  type IndexBody,
  type IndexBuilder,
  addDirectory,
  addFile,
  addLink,
  blocksOf,
  build,
  createBuilder,
  grown,
} from "../index/builder.ts";
import { BLOCKS_MAX, DEPTH_MAX, ENTRIES_MAX, PATH_BYTES_MAX } from "../index/limits.ts";
import { BLOCK_BYTES, KIND_EXECUTABLE } from "../index/packed.ts";
import { entryOf, ownNameOf, pathOf, sizeOf } from "../index/view.ts";
import type { ByteString } from "../text.ts";
import {
  type FileName,
  FILES_AT_ONCE,
  FsFailure,
  type Handle,
  type NamesFound,
  type RootName,
  STAMP_WORDS,
  type StorageProgram,
} from "./call.ts";
import {
  checkpoint,
  list,
  openDirectory,
  openFile,
  read,
  readLink,
  repinRoot,
  root,
  stat,
  using,
  usingPath,
} from "./calls.ts";
import { digestFile } from "./digest-range.ts";
import { findKnown, isWorthKeeping, type Known } from "./known-digests.ts";
import {
  addFlags,
  type Copying,
  copyTaken,
  createCopying,
  lookAgain,
  type Looked,
  LOOKS_AT_ONCE,
  observe,
  othersAmong,
  othersOf,
  take,
  takeBefore,
} from "./kept-source.ts";
import { digestSmall, findNames, joined, nthOf, smallFiles, statNames } from "./many-files.ts";
import { partsOfPath } from "./names.ts";
import { isBlock, usingFileAt } from "./block.ts";
import { refuse } from "./refusal.ts";
import type { DiskRequest } from "./request.ts";
import { readShelf, type Shelf } from "./shelf-file.ts";
import { isSameExceptCtime, type Observations, UNCACHEABLE } from "./stamps.ts";

const EXECUTABLE_BIT = 0o100;
/** The setuid and setgid mode bits. */
const PRIVILEGE_BITS = 0o6000;
/** Mode bits that other users (neither owner nor group) need to read a file, and to list a directory and enter it. */
const OPEN_FILE = 0o004;
const OPEN_DIRECTORY = 0o005;

type DigestFiles = DiskRequest<"digest_files">;
type ReadSource = DiskRequest<"read_source">;

export type Walked = {
  readonly tree: IndexBody;
  readonly skipped: readonly ByteString[];
  /** Files and directories that are not world-readable in the source. Entries below a listed directory are omitted. */
  readonly closed: readonly ByteString[];
  /** Executables with the setuid or setgid bit in the source, which an index cannot represent. */
  readonly privileged: readonly ByteString[];
  readonly observed: Observations;
  readonly known?: Known;
};

/**
 * Lists a source directory recursively, without hashing its files.
 * @param shelf  the scan cache of an earlier upload, so that only changed entries need to be listed and hashed
 */
export function* walk(rootName: RootName, shelf?: Shelf): StorageProgram<Walked> {
  const top = yield* repinRoot(rootName);
  const kept = shelf === undefined ? null : yield* readShelf(shelf);
  const { nowMs: startedAtMs } = yield* statNames(top, []);
  const entries = kept?.tree.entryCount ?? FILES_AT_ONCE;
  const builder = createBuilder("blake2b/256", BLOCK_BYTES, true, { entries, directories: 64, blocks: 0 });
  const names = { skipped: [], closed: [], privileged: [] };
  const copying = createCopying(builder, kept);
  const walking: Walking = {
    ...names,
    builder,
    merge: copying,
    startedAtMs,
    predatesWalk: true,
    listed: 0,
    statsSinceCheckpoint: 0,
  };
  if (((yield* stat(top)).mode & OPEN_DIRECTORY) !== OPEN_DIRECTORY) walking.closed.push("/" as ByteString);
  yield* walkFolder(top, { prefix: "/" as ByteString, depth: 0, isPrivate: false }, walking);
  copyTaken(copying);
  // Check the limits again, because entries copied from the cache were not checked individually.
  checkEntries(builder.entryCount);
  checkSize(builder, pathOf(builder, builder.entryCount - 1), 0);
  const tree = build(builder);
  const words = tree.entryCount * STAMP_WORDS;
  const observed: Observations = {
    stamps: grown(copying.stamps, words).subarray(0, words),
    flags: grown(copying.flags, tree.entryCount).subarray(0, tree.entryCount),
    cached: copying.runs,
    predatesWalk: walking.predatesWalk,
  };
  if (shelf === undefined || !isWorthKeeping(tree)) return { tree, observed, ...names };
  return {
    tree,
    observed,
    ...names,
    known: findKnown(tree, { shelf, cached: kept, observed, listed: walking.listed }),
  };
}

type Walking = {
  readonly builder: IndexBuilder;
  readonly skipped: ByteString[];
  readonly closed: ByteString[];
  readonly privileged: ByteString[];
  readonly merge: Copying;
  /** The start time of the walk, according to the clock that local file systems use for timestamps. */
  readonly startedAtMs: number;
  /** True while every entry seen so far was last changed before the walk began. */
  predatesWalk: boolean;
  /** Number of names in cacheable directories that had to be listed. It helps decide whether to rewrite the cache. */
  listed: number;
  /** Number of entries examined since the last checkpoint. */
  statsSinceCheckpoint: number;
};

/** A directory to walk. `isPrivate` is true if it, or an ancestor, is already reported as not world-readable. */
type Visit = { readonly prefix: ByteString; readonly depth: number; readonly isPrivate: boolean };

/** Walks one directory in index order: files and symbolic links first, then subdirectories. */
function* walkFolder(dir: Handle, visit: Visit, walking: Walking): StorageProgram<void> {
  const { prefix, depth } = visit;
  const { builder, merge: copying } = walking;
  const looked = yield* lookAt(dir, visit, walking);
  const entry = builder.entryCount + copying.nextEnd - copying.next;
  const skipped = walking.skipped.length;
  let folders: readonly Visit[];
  if (looked?.same[0] === 1) {
    // The directory's fingerprint is unchanged, so it has the same names and need not be listed.
    take(copying, looked.entry, looked.entry + 1);
    folders = yield* addNames(dir, othersOf(looked), looked, visit, walking);
  } else {
    copyTaken(copying);
    addDirectory(builder, (depth === 0 ? prefix : prefix.slice(0, -1)) as ByteString);
    // Take the fingerprint before listing, so that any later change causes the next walk to list the directory again.
    const own = yield* atEntry(prefix, statNames(dir, []));
    observe(copying, entry, own, 0);
    noteAge(walking, own, 0);
    const names = yield* atEntry(prefix, list(dir));
    folders = yield* addNames(
      dir,
      looked === null ? names : othersAmong(names, looked),
      looked,
      visit,
      walking,
    );
    if (own.cacheable[0] === true && walking.skipped.length === skipped) walking.listed += 1 + names.length;
  }
  // The tree omits skipped names, so their directory has to be listed by every walk.
  if (walking.skipped.length > skipped) addFlags(copying, entry, UNCACHEABLE);
  if (folders.length > 0 && depth >= DEPTH_MAX) throw new FsFailure("name_too_long", "list", prefix);
  for (const inner of folders) {
    const [path, name] = [
      inner.prefix.slice(0, -1) as ByteString,
      inner.prefix.slice(prefix.length, -1) as FileName,
    ];
    if (++walking.statsSinceCheckpoint >= LOOKS_AT_ONCE) yield* pause(walking);
    yield* using(atEntry(path, openDirectory(dir, name)), (handle) => walkFolder(handle, inner, walking));
  }
}

/**
 * Compares a directory with the scan cache, or returns null if it is not cached. Files that cause a warning count as
 * changed, so that the warning is repeated.
 */
function* lookAt(dir: Handle, { prefix, isPrivate: isClosed }: Visit, walking: Walking): StorageProgram<Looked | null> {
  const kept = walking.merge.cached;
  const folder = walking.merge.folders.get(prefix);
  if (kept === null || folder === undefined) return null;
  walking.statsSinceCheckpoint += folder.end - folder.entry;
  return yield* lookAgain(dir, kept, folder, { set: isClosed ? 0 : OPEN_FILE, clear: PRIVILEGE_BITS });
}

/**
 * Adds the files and symbolic links among `names` to the tree, merged in order with unchanged cached entries. Returns
 * the subdirectories.
 */
function* addNames(
  dir: Handle,
  names: readonly FileName[],
  looked: Looked | null,
  { prefix, depth, isPrivate: isClosed }: Visit,
  walking: Walking,
): StorageProgram<readonly Visit[]> {
  const { builder, merge: copying } = walking;
  const folders: Visit[] = [];
  let many: NamesFound | null = null;
  for (const [at, name] of names.entries()) {
    const path = (prefix + name) as ByteString;
    if (path.length > PATH_BYTES_MAX) throw new FsFailure("name_too_long", "list", path);
    checkEntries(builder.entryCount + 1);
    if (++walking.statsSinceCheckpoint >= LOOKS_AT_ONCE) yield* pause(walking);
    const nth = at % FILES_AT_ONCE;
    if (nth === 0) many = yield* findNames(dir, names.slice(at, at + FILES_AT_ONCE));
    const found = many ?? (yield* atEntry(path, statNames(dir, [name])));
    const place = many === null ? 0 : nth;
    const { kind, mode, size } = nthOf(found, place);
    noteAge(walking, found, place);
    const needed = kind === "directory" ? OPEN_DIRECTORY : kind === "file" ? OPEN_FILE : 0;
    const closes = !isClosed && (mode & needed) !== needed;
    if (closes) walking.closed.push(path);
    if (kind === "other") walking.skipped.push(path);
    if (kind === "directory")
      folders.push({ prefix: `${path}/` as ByteString, depth: depth + 1, isPrivate: isClosed || closes });
    if (kind !== "file" && kind !== "link") continue;
    if (looked !== null) takeBefore(copying, looked, name);
    copyTaken(copying);
    observe(copying, builder.entryCount, found, place);
    if (kind === "link") addLink(builder, name, yield* atEntry(path, readLink(dir, name)));
    else {
      checkSize(builder, path, size);
      const executable = (mode & EXECUTABLE_BIT) !== 0;
      if (executable && (mode & PRIVILEGE_BITS) !== 0) walking.privileged.push(path);
      addFile(builder, name, executable, size);
    }
  }
  if (looked !== null) takeBefore(copying, looked, null);
  return folders;
}

function noteAge(walking: Walking, { isLocal, settledAtMs }: NamesFound, nth: number): void {
  if (!isLocal || (settledAtMs[nth] ?? 0) > walking.startedAtMs) walking.predatesWalk = false;
}

function pause(walking: Walking): StorageProgram<void> {
  walking.statsSinceCheckpoint = 0;
  return checkpoint();
}

function checkEntries(count: number): void {
  if (count > ENTRIES_MAX) throw new FsFailure("unsupported", "list", "too many entries");
}

/**
 * Rejects a file that would exceed the block limit. This must precede allocating its hashes, because a sparse file can
 * have any size.
 */
function checkSize({ blockCount, blockBytes }: IndexBuilder, path: ByteString, size: number): void {
  if (blockCount + blocksOf(size, blockBytes) <= BLOCKS_MAX) return;
  refuse(
    "index_too_large",
    `${path} is ${size} bytes, and the limit for all files together is ${BLOCKS_MAX * blockBytes}`,
  );
}

/**
 * Runs a routine on an entry that was seen earlier. If the entry is gone or has another type, it fails with
 * `source_changed`; other errors get the path added.
 */
export function* atEntry<T>(path: ByteString, program: StorageProgram<T>): StorageProgram<T> {
  try {
    return yield* program;
  } catch (failure) {
    if (!(failure instanceof FsFailure)) throw failure;
    const isNoLongerLink = failure.call === "read_link" && failure.code === "unsupported";
    if (isNoLongerLink || TAKEN_AWAY.includes(failure.code)) return refuse("source_changed", path);
    throw new FsFailure(failure.code, failure.call, `${failure.detail} at ${path}`);
  }
}

/** Hashes the files among the entries [`from`, `to`), skipping files whose hashes are already known. */
export function* digestFiles(request: DigestFiles): StorageProgram<Uint8Array> {
  const { tree, from, to, found, stamps } = request;
  const top = yield* repinRoot(request.root);
  const parts: Uint8Array[] = [];
  for (let at = from; at < to; ) {
    at = found?.indexOf(0, at) ?? at;
    if (at < 0 || at >= to) break;
    const small = smallFiles(tree, at, to, found);
    const together = small.length > 1 ? yield* digestSmall(top, tree, small, stamps) : null;
    if (together !== null) parts.push(together);
    const end = Math.max(at, ...small) + 1;
    for (; at < end; at++)
      if (together === null && found?.[at] !== 1) parts.push(yield* digestAlone(top, tree, at, stamps));
    yield* checkpoint();
  }
  return joined(parts);
}

/** Hashes a single entry. Returns no bytes if the entry is not a regular file. */
function* digestAlone(
  top: Handle,
  tree: IndexBody,
  at: number,
  stamps?: Uint32Array,
): StorageProgram<Uint8Array> {
  const { kind, path } = entryOf(tree, at);
  if (kind !== "file") return NOTHING;
  const parents = partsOfPath(path).slice(0, -1);
  return yield* atEntry(
    path,
    usingPath(top, parents, (dir) => digestEntry(dir, tree, at, stamps)),
  );
}
const NOTHING = new Uint8Array();

/**
 * Hashes a file of the tree, given its open directory. Fails if the file's fingerprint, ignoring the ctime, has changed
 * since the walk.
 */
export function digestEntry(
  dir: Handle,
  tree: IndexBody,
  at: number,
  stamps?: Uint32Array,
): StorageProgram<Uint8Array> {
  return using(openFile(dir, ownNameOf(tree, at) as FileName), (file) => digestOpen(file, tree, at, stamps));
}

function* digestOpen(
  file: Handle,
  tree: IndexBody,
  at: number,
  stamps?: Uint32Array,
): StorageProgram<Uint8Array> {
  yield* checkUnchanged(file, tree, at, stamps);
  try {
    return yield* digestFile(file, sizeOf(tree, at), tree.blockBytes, tree.hashName);
  } catch (failure) {
    // Truncating a file during the read looks like a disk error, so check whether the file has changed.
    if (failure instanceof FsFailure) yield* checkUnchanged(file, tree, at, stamps);
    throw failure;
  }
}

function* checkUnchanged(
  file: Handle,
  tree: IndexBody,
  at: number,
  stamps?: Uint32Array,
): StorageProgram<void> {
  const found = yield* statNames(file, []);
  const { kind, size, mode } = nthOf(found, 0);
  const isSame =
    kind === "file" &&
    size === sizeOf(tree, at) &&
    ((mode & EXECUTABLE_BIT) !== 0) === (tree.kinds[at] === KIND_EXECUTABLE) &&
    (stamps === undefined || isSameExceptCtime(stamps, at, found.stamps, 0));
  if (!isSame) refuse("source_changed", pathOf(tree, at));
}

/** Errors from an open which mean that another process has removed or replaced the file or one of its ancestors. */
const TAKEN_AWAY: readonly string[] = [
  "missing",
  "not_a_directory",
  "is_a_link",
  "is_a_directory",
  "is_special",
];

/** Reads a source block, and fails if it no longer matches its hash, because every server would reject it. */
export function* readSource(asked: ReadSource): StorageProgram<Uint8Array> {
  const { file, hash } = asked;
  const top = yield* root(asked.root);
  const bytes = yield* atEntry(
    file,
    usingFileAt(top, partsOfPath(file), (handle) => readWhole(handle, asked)),
  );
  return bytes !== null && (yield* isBlock(bytes, hash)) ? bytes : refuse("source_changed", file);
}

/** Reads a byte range in full. Returns null if the file is too short or is not a regular file. */
function* readWhole(handle: Handle, { offset, length }: ReadSource): StorageProgram<Uint8Array | null> {
  const { kind, size } = yield* stat(handle);
  return kind === "file" && offset + length <= size ? yield* read(handle, offset, length) : null;
}
