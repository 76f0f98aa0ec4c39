/**
 * An uploader's tree: listed without digests, digested piece by piece, and read back block by block. Links below the
 * root are recorded and never followed. What cannot be read ends the walk; what has no content is skipped and named.
 *
 * Source: specification of the index format, sections 4 and 6.
 */
import type { ImageId } from "../ids.ts";
import {
  type IndexBody,
  type IndexBuilder,
  addDirectory,
  addFile,
  addLink,
  blocksOf,
  build,
  copyEntries,
  createBuilder,
  grown,
} from "../index/builder.ts";
import { BLOCKS_MAX, DEPTH_MAX, ENTRIES_MAX, PATH_BYTES_MAX } from "../index/limits.ts";
import { BLOCK_BYTES, type Entry } from "../index/packed.ts";
import type { Run } from "../index/runs.ts";
import { entryOf, pathOf } from "../index/view.ts";
import { type ByteString, byteString, compareText } from "../text.ts";
import {
  type FileKind,
  type FileName,
  FILES_AT_ONCE,
  FsFailure,
  type Handle,
  type NamesFound,
  type RootName,
  STAMP_WORDS,
  type StorageProgram,
} from "./call.ts";
import { checkpoint, list, openDirectory, read, readLink, root, stat, statName, using } from "./calls.ts";
import { digestFile } from "./digest-range.ts";
import { findKnown, hasStamp, isSameStamp, isWorthKeeping, type Known } from "./known-digests.ts";
import { type Folder, foldersOf } from "./layout.ts";
import { digestSmall, findNames, joined, nthOf, smallFiles } from "./many-files.ts";
import { partsOfPath } from "./names.ts";
import { isBlock, usingFileAt } from "./block.ts";
import { refuse } from "./refusal.ts";
import type { DiskRequest } from "./request.ts";
import { type Kept, readShelf, type Shelf } from "./shelf-file.ts";

const EXECUTABLE_BIT = 0o100;
/** With one of them a program runs as the owner or the group of its file. */
const PRIVILEGE_BITS = 0o6000;
/** Mode bits that other users (neither owner nor group) need to read a file, and to list a directory and enter it. */
const OPEN_FILE = 0o004;
const OPEN_DIRECTORY = 0o005;

type FileEntry = Extract<Entry, { kind: "file" }>;
type DigestFiles = Extract<DiskRequest, { kind: "digest_files" }>;
type ReadSource = Extract<DiskRequest, { kind: "read_source" }>;

export type Walked = {
  readonly tree: IndexBody;
  readonly skipped: readonly ByteString[];
  /** Files and directories that other users may not read here. What is below one that is named is not. */
  readonly closed: readonly ByteString[];
  /** Programs that run as the user or group of their file here. An index has no such bit. */
  readonly privileged: readonly ByteString[];
  readonly known?: Known;
};

/** @param shelf  where an earlier upload may have left the same directory: only what has changed since is listed and digested */
export function* walk(rootName: RootName, shelf?: Shelf): StorageProgram<Walked> {
  const top = yield* root(rootName);
  const kept = shelf === undefined ? null : yield* readShelf(shelf);
  const entries = (kept?.tree.entryCount ?? 0) + FILES_AT_ONCE;
  const builder = createBuilder("blake2b/256", BLOCK_BYTES, true, { entries, directories: 64, blocks: 0 });
  const names = { skipped: [], closed: [], privileged: [] };
  const stamps = shelf === undefined ? null : new Uint32Array(entries * STAMP_WORDS);
  const walking: Walking = {
    ...names,
    builder,
    kept,
    stamps,
    runs: [],
    same: 0,
    sameEnd: 0,
    listed: 0,
    looks: 0,
  };
  addDirectory(builder, "/" as ByteString);
  if (((yield* stat(top)).mode & OPEN_DIRECTORY) !== OPEN_DIRECTORY) walking.closed.push("/" as ByteString);
  const before = kept === null ? null : foldersOf({ ...kept.tree, image: "" as ImageId, textBytes: 0 });
  yield* walkFolder(top, { prefix: "/" as ByteString, depth: 0, isClosed: false, before }, walking);
  const tree = build(builder);
  if (shelf === undefined || walking.stamps === null || !isWorthKeeping(tree)) return { tree, ...names };
  const { runs, listed } = walking;
  return {
    tree,
    ...names,
    known: findKnown(tree, {
      shelf,
      kept,
      stamps: grown(walking.stamps, tree.entryCount * STAMP_WORDS),
      runs,
      listed,
    }),
  };
}

/** Names between two places where others may run: a millisecond or two. */
const LOOKS_AT_ONCE = 512;

type Walking = {
  readonly builder: IndexBuilder;
  readonly skipped: ByteString[];
  readonly closed: ByteString[];
  readonly privileged: ByteString[];
  readonly kept: Kept | null;
  /** Of each entry so far, with room for more; null when they are not needed. */
  stamps: Uint32Array<ArrayBuffer> | null;
  /** Entries that were copied from `kept`. */
  readonly runs: Run[];
  /** Entries of `kept`, from one up to before another, that were found unchanged and are not copied yet. */
  same: number;
  sameEnd: number;
  /** As in `Recalled`. */
  listed: number;
  /** Since others could run. */
  looks: number;
};

/** `before`: the folder with this path in the kept tree. `isClosed`: it, or one above it, is named in `closed`. */
type Visit = {
  readonly prefix: ByteString;
  readonly depth: number;
  readonly isClosed: boolean;
  readonly before: Folder | null;
};

/** Of one folder, so far. */
type Seen = {
  readonly folders: FileName[];
  readonly closed: Set<FileName>;
  /** Its files and links in the kept tree, and how many of them stand before the present name. */
  readonly leaves: readonly FileName[];
  passed: number;
};

/** Files and links first, then the directories: the order of an index. */
function* walkFolder(dir: Handle, visit: Visit, walking: Walking): StorageProgram<void> {
  const { prefix, depth, before } = visit;
  const { builder, kept } = walking;
  const [entry, skipped] = [builder.entryCount - 1, walking.skipped.length];
  const leaves = kept === null || before === null ? [] : leavesOf(kept.tree, before);
  const seen: Seen = { folders: [], closed: new Set(), leaves, passed: 0 };
  // A folder with the same stamp has the same names. The stamp is taken first: what changes it later is listed next time.
  const stamp = walking.stamps === null ? null : ((yield* findNames(dir, []))?.stamp ?? null);
  const isSame = stamp !== null && before !== null && isKept(kept, before.first - 1, stamp, 0);
  const names = isSame ? withFolders(leaves, before) : yield* naming(prefix, list(dir));
  for (let at = 0; at < names.length; at += FILES_AT_ONCE) {
    const some = names.slice(at, at + FILES_AT_ONCE);
    const many = yield* findNames(dir, some);
    for (let nth = 0; nth < some.length; nth++) {
      if (many !== null) nth = passSame(some, many, nth, visit, seen, walking);
      if (nth < some.length) yield* addName(dir, some, many, nth, visit, seen, walking);
    }
    walking.looks += some.length;
    if (walking.looks >= LOOKS_AT_ONCE) yield* pause(walking);
  }
  copySame(walking);
  // The tree lacks names that are skipped, so their folder is listed each time.
  if (stamp !== null && hasStamp(stamp, 0) && walking.skipped.length === skipped) {
    addStamps(walking, entry, stamp);
    if (!isSame) walking.listed += 1 + names.length;
  }
  if (seen.folders.length > 0 && depth >= DEPTH_MAX) throw new FsFailure("name_too_long", "list", prefix);
  const inner = new Map(before?.folders.map((each) => [each.name, each]));
  for (const name of seen.folders) {
    const path = (prefix + name) as ByteString;
    const isClosed = visit.isClosed || seen.closed.has(name);
    const next = {
      prefix: `${path}/` as ByteString,
      depth: depth + 1,
      isClosed,
      before: inner.get(name) ?? null,
    };
    addDirectory(builder, path);
    if (++walking.looks >= LOOKS_AT_ONCE) yield* pause(walking);
    yield* using(naming(path, openDirectory(dir, name)), (handle) => walkFolder(handle, next, walking));
  }
}

function pause(walking: Walking): StorageProgram<void> {
  walking.looks = 0;
  return checkpoint();
}

function leavesOf({ names, nameStarts }: IndexBody, { first, end }: Folder): readonly FileName[] {
  const start = nameStarts[first] ?? 0;
  const all = byteString(names.subarray(start, nameStarts[end]));
  const leaves: FileName[] = [];
  for (let entry = first; entry < end; entry++)
    leaves.push(
      all.slice((nameStarts[entry] ?? 0) - start, (nameStarts[entry + 1] ?? 0) - start) as FileName,
    );
  return leaves;
}

/** In the order of a listing. */
function withFolders(leaves: readonly FileName[], { folders }: Folder): readonly FileName[] {
  return folders.length === 0
    ? leaves
    : [...leaves, ...folders.flatMap(({ name }) => name ?? [])].toSorted(compareText);
}

function isKept(kept: Kept | null, entry: number, stamps: Uint32Array, nth: number): boolean {
  return kept !== null && hasStamp(stamps, nth) && isSameStamp(kept.stamps, entry, stamps, nth);
}

/** Passes over names, from one on, whose files and links are unchanged. Returns the first other one. */
function passSame(
  names: readonly FileName[],
  { kinds, modes, stamps }: NamesFound,
  from: number,
  visit: Visit,
  seen: Seen,
  walking: Walking,
): number {
  const { leaves } = seen;
  let nth = from;
  for (; nth < names.length; nth++) {
    const name = names[nth] as FileName;
    while (
      seen.passed < leaves.length &&
      leaves[seen.passed] !== name &&
      (leaves[seen.passed] ?? name) < name
    )
      seen.passed += 1;
    const entry = (visit.before?.first ?? 0) + seen.passed;
    if (leaves[seen.passed] !== name || !isKept(walking.kept, entry, stamps, nth)) break;
    const mode = modes[nth] ?? 0;
    if ((mode & (OPEN_FILE | PRIVILEGE_BITS)) !== OPEN_FILE)
      noteMode(name, kinds[nth] ?? "other", mode, visit, seen, walking);
    if (walking.sameEnd !== entry) {
      copySame(walking);
      walking.same = entry;
    }
    walking.sameEnd = entry + 1;
    seen.passed += 1;
  }
  return nth;
}

function copySame(walking: Walking): void {
  const { builder, kept, same, sameEnd } = walking;
  if (kept === null || same === sameEnd) return;
  walking.runs.push({ before: same, after: builder.entryCount, count: sameEnd - same });
  addStamps(walking, builder.entryCount, kept.stamps.subarray(same * STAMP_WORDS, sameEnd * STAMP_WORDS));
  copyEntries(builder, kept.tree, same, sameEnd);
  walking.same = sameEnd;
  if (builder.entryCount > ENTRIES_MAX) throw new FsFailure("unsupported", "list", "too many entries");
  checkSize(builder, pathOf(builder, builder.entryCount - 1), 0);
}

/** @param many  null: the name is looked at alone */
function* addName(
  dir: Handle,
  names: readonly FileName[],
  many: NamesFound | null,
  nth: number,
  visit: Visit,
  seen: Seen,
  walking: Walking,
): StorageProgram<void> {
  const { builder } = walking;
  const name = names[nth] as FileName;
  const path = (visit.prefix + name) as ByteString;
  if (path.length > PATH_BYTES_MAX) throw new FsFailure("name_too_long", "list", path);
  if (builder.entryCount >= ENTRIES_MAX) throw new FsFailure("unsupported", "list", "too many entries");
  const { kind, mode, size } = many === null ? yield* naming(path, statName(dir, name)) : nthOf(many, nth);
  noteMode(name, kind, mode, visit, seen, walking);
  if (kind === "directory") return void seen.folders.push(name);
  if (kind === "other") return void walking.skipped.push(path);
  copySame(walking);
  if (many !== null)
    addStamps(walking, builder.entryCount, many.stamps.subarray(nth * STAMP_WORDS, (nth + 1) * STAMP_WORDS));
  if (kind === "link") return addLink(builder, name, yield* naming(path, readLink(dir, name)));
  checkSize(builder, path, size);
  addFile(builder, name, (mode & EXECUTABLE_BIT) !== 0, size);
}

/** Names what the user is warned of. */
function noteMode(
  name: FileName,
  kind: FileKind,
  mode: number,
  visit: Visit,
  seen: Seen,
  walking: Walking,
): void {
  const needed = kind === "directory" ? OPEN_DIRECTORY : kind === "file" ? OPEN_FILE : 0;
  if (!visit.isClosed && (mode & needed) !== needed) {
    walking.closed.push((visit.prefix + name) as ByteString);
    seen.closed.add(name);
  }
  if (kind === "file" && (mode & EXECUTABLE_BIT) !== 0 && (mode & PRIVILEGE_BITS) !== 0)
    walking.privileged.push((visit.prefix + name) as ByteString);
}

/** Of entries from this one on. */
function addStamps(walking: Walking, entry: number, stamps: Uint32Array): void {
  if (walking.stamps === null) return;
  walking.stamps = grown(walking.stamps, entry * STAMP_WORDS + stamps.length);
  walking.stamps.set(stamps, entry * STAMP_WORDS);
}

/** Before there is room made for its digests: a sparse file may tell any size. */
function checkSize({ blockCount, blockBytes }: IndexBuilder, path: ByteString, size: number): void {
  if (blockCount + blocksOf(size, blockBytes) <= BLOCKS_MAX) return;
  refuse("index_too_large", `${path} has ${size} bytes, and all files at most ${BLOCKS_MAX * blockBytes}`);
}

/** Says at which path of the tree a call has failed. */
function* naming<T>(path: ByteString, program: StorageProgram<T>): StorageProgram<T> {
  try {
    return yield* program;
  } catch (failure) {
    if (!(failure instanceof FsFailure)) throw failure;
    throw new FsFailure(failure.code, failure.call, `${failure.detail} at ${path}`);
  }
}

/** Digests of the files among the entries from `from` up to before `to`, but for those that are known. */
export function* digestFiles({ root: name, tree, from, to, found }: DigestFiles): StorageProgram<Uint8Array> {
  const top = yield* root(name);
  const parts: Uint8Array[] = [];
  for (let at = from; at < to; ) {
    at = found?.indexOf(0, at) ?? at;
    if (at < 0 || at >= to) break;
    const small = smallFiles(tree, at, to, found);
    const together = small.length > 1 ? yield* digestSmall(top, tree, small) : null;
    if (together !== null) parts.push(together);
    const end = Math.max(at, ...small) + 1;
    for (; at < end; at++)
      if (together === null && found?.[at] !== 1) parts.push(yield* digestAlone(top, tree, at));
    yield* checkpoint();
  }
  return joined(parts);
}

/** Nothing of what is no file. */
function* digestAlone(top: Handle, tree: IndexBody, at: number): StorageProgram<Uint8Array> {
  const entry = entryOf(tree, at);
  if (entry.kind !== "file") return NOTHING;
  const same = usingFileAt(top, partsOfPath(entry.path), (file) => digestSame(file, entry, tree));
  return yield* naming(entry.path, same);
}
const NOTHING = new Uint8Array();

/** Of a file that is, before and after, what the walk has seen. */
function* digestSame(file: Handle, entry: FileEntry, tree: IndexBody): StorageProgram<Uint8Array> {
  const before = yield* stat(file);
  const executable = (before.mode & EXECUTABLE_BIT) !== 0;
  if (before.kind !== "file" || before.size !== entry.size || executable !== entry.executable)
    return refuse("source_changed", entry.path);
  const digests = yield* digestFile(file, entry.size, tree.blockBytes, tree.hashName);
  const after = yield* stat(file);
  if (after.size !== before.size || after.changed !== before.changed) refuse("source_changed", entry.path);
  return digests;
}

/** Errors of an open after another program has removed a file, or put another thing in its place or above it. */
const TAKEN_AWAY: readonly string[] = [
  "missing",
  "not_a_directory",
  "is_a_link",
  "is_a_directory",
  "is_special",
];

/** A block that is still what was digested: every server would refuse another one. */
export function* readSource(asked: ReadSource): StorageProgram<Uint8Array> {
  const { file, hash } = asked;
  const top = yield* root(asked.root);
  try {
    const bytes = yield* naming(
      file,
      usingFileAt(top, partsOfPath(file), (handle) => readWhole(handle, asked)),
    );
    if (bytes !== null && (yield* isBlock(bytes, hash))) return bytes;
  } catch (failure) {
    if (!(failure instanceof FsFailure) || !TAKEN_AWAY.includes(failure.code)) throw failure;
  }
  return refuse("source_changed", file);
}

/** Null where the file ends before. */
function* readWhole(handle: Handle, { offset, length }: ReadSource): StorageProgram<Uint8Array | null> {
  const { kind, size } = yield* stat(handle);
  return kind === "file" && offset + length <= size ? yield* read(handle, offset, length) : null;
}
