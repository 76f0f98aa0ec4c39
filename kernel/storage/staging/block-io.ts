/** Writes blocks into a stage, verifying each against its hash first, and reads single blocks from a tree. */
import { type BlockHash } from "../../core/model/ids.ts";
import type { FileRange } from "../../core/index/blocks/file-ranges.ts";
import { type ByteString, equalBytes, fromHex } from "../../core/base/text.ts";
import { usingTree } from "../io/base-directory.ts";
import {
  type FileName,
  type FilePart,
  FsFailure,
  type Handle,
  parseFileName,
  type StorageRoutine,
} from "../io/syscall-types.ts";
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
} from "../io/syscalls.ts";
import { createSmallFiles, hasBlake2bHashes, mergeAdjacentRanges } from "../io/batch-syscalls.ts";
import { partsOfPath } from "../io/on-disk-names.ts";
import { refuse } from "../io/storage-error.ts";
import type { BlockData, DiskRequest, HashedBlocks, ImageLocation } from "../disk-requests.ts";
import { formatFileList } from "../io/error-messages.ts";

const HASH_BYTES = 32;
/** Fewer blocks or files than this are hashed and written with single calls. */
const BATCH_PARTS_MIN = 4;

/** The blocks to write into one directory, with the blocks of each file next to each other. */
type DirectoryBatch = { readonly directories: readonly FileName[]; readonly parts: FilePart[] };

/**
 * Writes a batch of blocks. Each directory and file is opened once, and adjacent blocks are merged into one write. All
 * blocks are verified before the first write, so one wrong block rejects the whole batch.
 */
export function* writeBlocks(request: DiskRequest<"write_blocks">): StorageRoutine<void> {
  const { place, stage, files, lengths, hashes, bytes } = request;
  if (files.length < BATCH_PARTS_MIN || !(yield* hasBlake2bHashes(bytes, lengths, hashes)))
    yield* verifyEachBlock(request);
  yield* usingTree(place, stage, (dir) => writeGroups(dir, groupByDirectory(request)));
}

function* verifyEachBlock({
  files,
  lengths,
  hashes,
  bytes,
}: DiskRequest<"write_blocks">): StorageRoutine<void> {
  let end = 0;
  for (let at = 0; at < files.length; at++) {
    const block = bytes.subarray(end, (end += lengths[at] ?? 0));
    const hash = hashes.subarray(at * HASH_BYTES, (at + 1) * HASH_BYTES);
    if (!(yield* hasHash(block, hash))) refuse("block_hash_mismatch", files[at] ?? "");
  }
}

export function groupByDirectory(request: Omit<HashedBlocks, "hashes">): readonly DirectoryBatch[] {
  const { files, offsets, lengths } = mergeAdjacentRanges(request);
  const { bytes } = request;
  const groups: DirectoryBatch[] = [];
  let directory: string | null = null;
  let end = 0;
  for (let at = 0; at < files.length; at++) {
    const file = files[at] as ByteString;
    const slash = file.lastIndexOf("/");
    const parentPath = file.slice(0, slash);
    if (parentPath !== directory)
      groups.push({ directories: partsOfPath(parentPath as ByteString), parts: [] });
    directory = parentPath;
    const block = bytes.subarray(end, (end += lengths[at] ?? 0));
    const name = parseFileName(file.slice(slash + 1) as ByteString);
    if (name === null) refuse("block_hash_mismatch", "no name");
    groups.at(-1)?.parts.push({ name, offset: offsets[at] ?? 0, bytes: block });
  }
  return groups;
}

function* writeGroups(stage: Handle, groups: readonly DirectoryBatch[]): StorageRoutine<void> {
  for (const { directories, parts } of groups) yield* writeInCreatedPath(stage, directories, parts);
}

function* writeInCreatedPath(
  dir: Handle,
  directories: readonly FileName[],
  parts: readonly FilePart[],
): StorageRoutine<void> {
  const [first, ...rest] = directories;
  if (first === undefined) yield* writeDirectoryBlocks(dir, parts);
  else
    yield* using(openOrCreateDirectory(dir, first), (inner) => apart(writeInCreatedPath(inner, rest, parts)));
}

function* writeDirectoryBlocks(dir: Handle, all: readonly FilePart[]): StorageRoutine<void> {
  const parts =
    all.length < BATCH_PARTS_MIN ? all : yield* createSmallFiles(dir, all, SENTINEL_MTIME_SECONDS * 1_000);
  for (let at = 0; at < parts.length;) {
    const from = at;
    const first = parts[from];
    while (at < parts.length && parts[at]?.name === first?.name) at++;
    if (first === undefined) return;
    const file = openOrCreate(dir, first.name, first.offset === 0);
    yield* using(file, (opened) => writeVerifiedRanges(opened, parts.slice(from, at)));
  }
}

export function* writeBlock(request: DiskRequest<"write_block">): StorageRoutine<void> {
  const { place, stage } = request;
  yield* usingTree(place, stage, (dir) => writeVerifiedBlock(dir, request, writeWithSentinelTime));
}

/** Verifies a block against its hash, and writes it into its file in the stage `dir`. */
export function* writeVerifiedBlock(
  dir: Handle,
  { file, offset, hash, bytes }: BlockData,
  put: typeof writeStagedFile = writeStagedFile,
): StorageRoutine<void> {
  if (!(yield* matchesBlockHash(bytes, hash))) {
    refuse("block_hash_mismatch", file);
  }
  yield* usingParentDirectory(dir, partsOfPath(file), (directory, name) =>
    put(directory, name, offset, bytes),
  );
}

export function matchesBlockHash(bytes: Uint8Array, hash: BlockHash): StorageRoutine<boolean> {
  return hasHash(bytes, fromHex(hash));
}

/**
 * Returns true if the bytes match the hash. The request does not name its algorithm, so both are tried; the wrong one
 * cannot match by chance.
 */
export function* hasHash(bytes: Uint8Array, hash: Uint8Array): StorageRoutine<boolean> {
  return (
    equalBytes(yield* digest("blake2b/256", bytes), hash) ||
    equalBytes(yield* digest("sha512/256", bytes), hash)
  );
}

/**
 * Runs `use` in the parent directory of a staged file, creating missing directories. They are not synced, because a
 * stage need not be durable yet.
 */
export function* usingParentDirectory(
  dir: Handle,
  parts: readonly FileName[],
  use: (dir: Handle, name: FileName) => StorageRoutine<void>,
): StorageRoutine<void> {
  const [first, ...rest] = parts;
  if (first === undefined) throw new FsFailure("is_a_directory", "create_file", "no name");
  if (rest.length === 0) yield* use(dir, first);
  else yield* using(openOrCreateDirectory(dir, first), (inner) => usingParentDirectory(inner, rest, use));
}

/** Opens a directory of a stage, creating it if it does not exist. */
export function* openOrCreateDirectory(dir: Handle, name: FileName): StorageRoutine<Handle> {
  const existing = yield* unless("missing", openDirectory(dir, name));
  if (existing !== null) return existing;
  yield* unless("exists", makeDirectory(dir, name));
  return yield* openDirectory(dir, name);
}

/**
 * Writes bytes into a staged file. Fails if the file has other hard links, because it would then be shared with another
 * image.
 */
export function* writeStagedFile(
  dir: Handle,
  name: FileName,
  offset: number,
  bytes: Uint8Array,
): StorageRoutine<void> {
  yield* using(openOrCreate(dir, name, offset === 0), (file) => write(file, offset, bytes));
}

/**
 * Like `writeStagedFile`, but also sets the sentinel mtime (`SENTINEL_MTIME_SECONDS`), which shows that the last write was a verified
 * block.
 */
export function* writeWithSentinelTime(
  dir: Handle,
  name: FileName,
  offset: number,
  bytes: Uint8Array,
): StorageRoutine<void> {
  yield* using(openOrCreate(dir, name, offset === 0), (file) =>
    writeVerifiedRanges(file, [{ offset, bytes }]),
  );
}

/**
 * Sentinel mtime, in seconds since 1970, that a file receives after verified blocks are written to it. Any other write
 * sets the current time, which is much later, so the commit can detect it. The commit then gives all files their real
 * times.
 */
export const SENTINEL_MTIME_SECONDS = 31_415_926;

/**
 * Writes verified blocks into one open file. It then sets the file's mtime to `SENTINEL_MTIME_SECONDS`, which shows
 * that the last write was a verified block.
 */
export function* writeVerifiedRanges(
  file: Handle,
  parts: readonly { readonly offset: number; readonly bytes: Uint8Array }[],
): StorageRoutine<void> {
  for (const { offset, bytes } of parts) yield* write(file, offset, bytes);
  yield* setTimes(file, SENTINEL_MTIME_SECONDS * 1_000);
}

/**
 * Opens or creates a staged file for writing. Refuses an existing file with other hard links, because a write would
 * modify it under those names too.
 */
export function* openOrCreate(dir: Handle, name: FileName, likelyNew: boolean): StorageRoutine<Handle> {
  if (likelyNew) {
    const created = yield* unless("exists", createFile(dir, name));
    if (created !== null) return created;
  }
  const existing = yield* unless("missing", openForWrite(dir, name));
  if (existing === null)
    return (yield* unless("exists", createFile(dir, name))) ?? (yield* openForWrite(dir, name));
  try {
    const { kind, links } = yield* stat(existing);
    if (kind !== "file") throw new FsFailure("is_special", "open_for_write", "not a regular file");
    if (links !== 1)
      refuse("stage_linked", `${formatFileList([`/${name}` as ByteString])} has ${links} links`);
  } catch (failure) {
    yield* close(existing);
    throw failure;
  }
  return existing;
}

/**
 * Reads a byte range of a regular file in a stage, or in the committed tree if `stage` is null. Fails if the file is
 * too short.
 */
export function* readBlock(
  place: ImageLocation,
  stage: string | null,
  { file, offset, length }: FileRange,
): StorageRoutine<Uint8Array> {
  return yield* usingTree(place, stage, (tree) =>
    usingFileAt(tree, partsOfPath(file), (handle) => readFileRange(handle, offset, length)),
  );
}

export function* usingFileAt<T>(
  top: Handle,
  parts: readonly FileName[],
  use: (file: Handle) => StorageRoutine<T>,
): StorageRoutine<T> {
  const name = parts.at(-1);
  if (name === undefined) throw new FsFailure("is_a_directory", "read", "no name");
  return yield* usingPath(top, parts.slice(0, -1), (dir) => using(openFile(dir, name), use));
}

export function* readFileRange(file: Handle, offset: number, length: number): StorageRoutine<Uint8Array> {
  const { kind, size } = yield* stat(file);
  if (kind !== "file") throw new FsFailure("unsupported", "read", kind);
  if (offset + length > size) throw new FsFailure("io", "read", `ends at ${size}`);
  return yield* read(file, offset, length);
}
