/** Writes blocks into a stage, verifying each against its hash first, and reads single blocks from a tree. */
import { type BlockHash } from "../ids.ts";
import type { Piece } from "../index/pieces.ts";
import { type ByteString, equalBytes, fromHex } from "../text.ts";
import { usingTree } from "./base-directory.ts";
import { type FileName, FsFailure, type Handle, type StorageProgram } from "./call.ts";
import {
  apart,
  close,
  createFile,
  digest,
  makeDirectory,
  openDirectory,
  openFile,
  openForWrite,
  read,
  setTimes,
  stat,
  unless,
  using,
  usingPath,
  write,
} from "./calls.ts";
import { sideBySide } from "./many-files.ts";
import { partsOfPath } from "./names.ts";
import { refuse } from "./refusal.ts";
import type { Block, DiskRequest, Place } from "./request.ts";
import { namesOf } from "./words.ts";

const HASH_BYTES = 32;

type BlockToWrite = { readonly name: FileName; readonly offset: number; readonly bytes: Uint8Array };
/** The blocks to write into one directory, with the blocks of each file next to each other. */
type Group = { readonly folders: readonly FileName[]; readonly parts: BlockToWrite[] };

/**
 * Writes a batch of blocks. Each directory and file is opened once, and adjacent blocks are merged into one write. All
 * blocks are verified before the first write, so one wrong block rejects the whole batch.
 */
export function* writeBlocks(asked: DiskRequest<"write_blocks">): StorageProgram<void> {
  const { place, stage, files, lengths, hashes, bytes } = asked;
  let end = 0;
  for (let at = 0; at < files.length; at++) {
    const block = bytes.subarray(end, (end += lengths[at] ?? 0));
    const hash = hashes.subarray(at * HASH_BYTES, (at + 1) * HASH_BYTES);
    if (!(yield* hasHash(block, hash))) refuse("block_hash_mismatch", files[at] ?? "");
  }
  yield* usingTree(place, stage, (dir) => writeGroups(dir, groupsOf(asked)));
}

function groupsOf(asked: DiskRequest<"write_blocks">): readonly Group[] {
  const { files, offsets, lengths } = sideBySide(asked);
  const { bytes } = asked;
  const groups: Group[] = [];
  let folder: string | null = null;
  let end = 0;
  for (const [at, file] of files.entries()) {
    const slash = file.lastIndexOf("/");
    const own = file.slice(0, slash);
    if (own !== folder) groups.push({ folders: partsOfPath(own as ByteString), parts: [] });
    folder = own;
    const block = bytes.subarray(end, (end += lengths[at] ?? 0));
    const [name] = partsOfPath(file.slice(slash) as ByteString);
    if (name === undefined) refuse("block_hash_mismatch", "no name");
    groups.at(-1)?.parts.push({ name, offset: offsets[at] ?? 0, bytes: block });
  }
  return groups;
}

function* writeGroups(stage: Handle, groups: readonly Group[]): StorageProgram<void> {
  for (const { folders, parts } of groups) yield* inMade(stage, folders, parts);
}

function* inMade(
  dir: Handle,
  folders: readonly FileName[],
  parts: readonly BlockToWrite[],
): StorageProgram<void> {
  const [first, ...rest] = folders;
  if (first === undefined) yield* writeParts(dir, parts);
  else yield* using(openMade(dir, first), (inner) => apart(inMade(inner, rest, parts)));
}

function* writeParts(dir: Handle, parts: readonly BlockToWrite[]): StorageProgram<void> {
  for (let at = 0; at < parts.length; ) {
    const from = at;
    const first = parts[from];
    while (at < parts.length && parts[at]?.name === first?.name) at++;
    if (first === undefined) return;
    const file = openOrCreate(dir, first.name, first.offset === 0);
    yield* using(file, (opened) => writeAll(opened, parts.slice(from, at)));
  }
}

export function* writeBlock(request: DiskRequest<"write_block">): StorageProgram<void> {
  const { place, stage } = request;
  yield* usingTree(place, stage, (dir) => writeBlockIn(dir, request, writeMarked));
}

/** Verifies a block against its hash, and writes it into its file in the stage `dir`. */
export function* writeBlockIn(
  dir: Handle,
  { file, offset, hash, bytes }: Block,
  put: typeof writeInto = writeInto,
): StorageProgram<void> {
  if (!(yield* isBlock(bytes, hash))) {
    refuse("block_hash_mismatch", file);
  }
  yield* inFolder(dir, partsOfPath(file), (folder, name) => put(folder, name, offset, bytes));
}

export function isBlock(bytes: Uint8Array, hash: BlockHash): StorageProgram<boolean> {
  return hasHash(bytes, fromHex(hash));
}

/**
 * Returns true if the bytes match the hash. The request does not name its algorithm, so both are tried; the wrong one
 * cannot match by chance.
 */
export function* hasHash(bytes: Uint8Array, hash: Uint8Array): StorageProgram<boolean> {
  return (
    equalBytes(yield* digest("blake2b/256", bytes), hash) ||
    equalBytes(yield* digest("sha512/256", bytes), hash)
  );
}

/**
 * Runs `use` in the parent directory of a staged file, creating missing directories. They are not synced, because a
 * stage need not be durable yet.
 */
export function* inFolder(
  dir: Handle,
  parts: readonly FileName[],
  use: (dir: Handle, name: FileName) => StorageProgram<void>,
): StorageProgram<void> {
  const [first, ...rest] = parts;
  if (first === undefined) throw new FsFailure("is_a_directory", "create_file", "no name");
  if (rest.length === 0) yield* use(dir, first);
  else yield* using(openMade(dir, first), (inner) => inFolder(inner, rest, use));
}

/** Opens a directory of a stage, creating it if it does not exist. */
export function* openMade(dir: Handle, name: FileName): StorageProgram<Handle> {
  const there = yield* unless("missing", openDirectory(dir, name));
  if (there !== null) return there;
  yield* unless("exists", makeDirectory(dir, name));
  return yield* openDirectory(dir, name);
}

/**
 * Writes bytes into a staged file. Fails if the file has other hard links, because it would then be shared with another
 * image.
 */
export function* writeInto(
  dir: Handle,
  name: FileName,
  offset: number,
  bytes: Uint8Array,
): StorageProgram<void> {
  yield* using(openOrCreate(dir, name, offset === 0), (file) => write(file, offset, bytes));
}

/**
 * Like `writeInto`, but also sets the sentinel mtime (`MARK_SECONDS`), which shows that the last write was a verified
 * block.
 */
export function* writeMarked(
  dir: Handle,
  name: FileName,
  offset: number,
  bytes: Uint8Array,
): StorageProgram<void> {
  yield* using(openOrCreate(dir, name, offset === 0), (file) => writeAll(file, [{ offset, bytes }]));
}

/**
 * Sentinel mtime, in seconds since 1970, that a file receives after verified blocks are written to it. Any other write
 * sets the current time, which is much later, so the commit can detect it. The commit then gives all files their real
 * times.
 */
export const MARK_SECONDS = 31_415_926;

/** Writes verified blocks into one open file, and then sets the sentinel mtime. */
export function* writeAll(
  file: Handle,
  parts: readonly { readonly offset: number; readonly bytes: Uint8Array }[],
): StorageProgram<void> {
  for (const { offset, bytes } of parts) yield* write(file, offset, bytes);
  yield* setTimes(file, MARK_SECONDS * 1_000);
}

/**
 * Opens or creates a staged file for writing. Refuses an existing file with other hard links, because a write would
 * modify it under those names too.
 */
export function* openOrCreate(dir: Handle, name: FileName, likelyNew: boolean): StorageProgram<Handle> {
  if (likelyNew) {
    const made = yield* unless("exists", createFile(dir, name));
    if (made !== null) return made;
  }
  const there = yield* unless("missing", openForWrite(dir, name));
  if (there === null)
    return (yield* unless("exists", createFile(dir, name))) ?? (yield* openForWrite(dir, name));
  try {
    const { kind, links } = yield* stat(there);
    if (kind !== "file") throw new FsFailure("is_special", "open_for_write", "not a regular file");
    if (links !== 1) refuse("stage_linked", `${namesOf([`/${name}` as ByteString])} has ${links} links`);
  } catch (failure) {
    yield* close(there);
    throw failure;
  }
  return there;
}

/**
 * Reads a byte range of a regular file in a stage, or in the committed tree if `stage` is null. Fails if the file is
 * too short.
 */
export function* readBlock(
  place: Place,
  stage: string | null,
  { file, offset, length }: Piece,
): StorageProgram<Uint8Array> {
  return yield* usingTree(place, stage, (tree) =>
    usingFileAt(tree, partsOfPath(file), (handle) => readPart(handle, offset, length)),
  );
}

export function* usingFileAt<T>(
  top: Handle,
  parts: readonly FileName[],
  use: (file: Handle) => StorageProgram<T>,
): StorageProgram<T> {
  const own = parts.at(-1);
  if (own === undefined) throw new FsFailure("is_a_directory", "read", "no name");
  return yield* usingPath(top, parts.slice(0, -1), (dir) => using(openFile(dir, own), use));
}

export function* readPart(file: Handle, offset: number, length: number): StorageProgram<Uint8Array> {
  const { kind, size } = yield* stat(file);
  if (kind !== "file") throw new FsFailure("unsupported", "read", kind);
  if (offset + length > size) throw new FsFailure("io", "read", `ends at ${size}`);
  return yield* read(file, offset, length);
}
