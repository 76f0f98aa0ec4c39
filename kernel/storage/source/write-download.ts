/**
 * Writes an image that a client downloads into a local directory.
 *
 * The tree is written under a temporary name, finalised and verified like a server's stage, and then renamed to its
 * destination, which must not exist. A partial tree is therefore never visible there.
 */
import { bitmapOf } from "../../core/index/blocks/block-batch.ts";
import type { PackedIndex } from "../../core/index/packed.ts";
import {
  groupByDirectory,
  hasHash,
  openOrCreateDirectory,
  writeStagedFile,
  writeVerifiedBlock,
} from "../staging/block-io.ts";
import type { FileName, FilePart, Handle, StorageRoutine } from "../io/syscall-types.ts";
import { concatChunks } from "../../core/base/text.ts";
import {
  apart,
  makeDirectory,
  openDirectory,
  orElse,
  rename,
  root,
  statName,
  sync,
  unless,
  using,
  watch,
} from "../io/syscalls.ts";
import { imageName, stageName } from "../io/on-disk-names.ts";
import { SYNCFS_BYTES_MIN } from "../commit/commit.ts";
import { finaliseStage } from "../commit/finalise-stage.ts";
import { isWorthWatching } from "../commit/sync-tree.ts";
import { refuse } from "../io/storage-error.ts";
import { removeTree } from "../io/remove-tree.ts";
import type { BlockData, HashedBlocks, LocalCopyTarget } from "../disk-requests.ts";
import { checkDownloadNames } from "./check-download-names.ts";

/** Tests the image's names. For a large image, it also opens the descriptor that will report any lost write. */
export function* beginCopy(
  copy: LocalCopyTarget,
  index: PackedIndex,
  largeBytes = SYNCFS_BYTES_MIN,
): StorageRoutine<void> {
  yield* checkDownloadNames(copy, index);
  if (!isWorthWatching(index, largeBytes)) return;
  const top = yield* root(copy.root);
  const name = stageName(copy.name, copy.stage);
  // A directory that exists may have lost writes already.
  if ((yield* unless("exists", makeDirectory(top, name))) !== null)
    yield* orElse(undefined, using(openDirectory(top, name), watch));
}

/** Returns a bitmap of the blocks that matched their hashes, and were written. */
export function* copyBlocks(copy: LocalCopyTarget & HashedBlocks): StorageRoutine<Uint8Array> {
  const { files, offsets, lengths, hashes, bytes } = copy;
  const blocks: Uint8Array[] = [];
  const valid: number[] = [];
  let end = 0;
  for (const [at, length] of lengths.entries()) {
    const block = bytes.subarray(end, (end += length));
    if (!(yield* hasHash(block, hashes.subarray(at * 32, (at + 1) * 32)))) continue;
    valid.push(at);
    blocks.push(block);
  }
  const select = <Item>(items: readonly Item[]): Item[] => valid.map((at) => items[at] as Item);
  const groups = groupByDirectory({
    files: select(files),
    offsets: select(offsets),
    lengths: select(lengths),
    bytes: valid.length === lengths.length ? bytes : concatChunks(blocks),
  });
  const top = yield* root(copy.root);
  yield* using(openOrCreateDirectory(top, stageName(copy.name, copy.stage)), function* (dir) {
    for (const { directories, parts } of groups) yield* writeParts(dir, directories, parts);
  });
  return bitmapOf(valid);
}

function* writeParts(
  dir: Handle,
  directories: readonly FileName[],
  parts: readonly FilePart[],
): StorageRoutine<void> {
  const [first, ...rest] = directories;
  if (first === undefined)
    for (const { name, offset, bytes } of parts) yield* writeStagedFile(dir, name, offset, bytes);
  else yield* using(openOrCreateDirectory(dir, first), (inner) => apart(writeParts(inner, rest, parts)));
}

export function* copyBlock(copy: LocalCopyTarget & BlockData): StorageRoutine<void> {
  const top = yield* root(copy.root);
  yield* using(openOrCreateDirectory(top, stageName(copy.name, copy.stage)), (dir) =>
    writeVerifiedBlock(dir, copy),
  );
}

export function* finishCopy(
  { root: rootName, name, stage }: LocalCopyTarget,
  index: PackedIndex,
  largeBytes = SYNCFS_BYTES_MIN,
): StorageRoutine<void> {
  const top = yield* root(rootName);
  const stageDirectory = stageName(name, stage);
  yield* using(openOrCreateDirectory(top, stageDirectory), (dir) =>
    finaliseStage(dir, index, null, largeBytes),
  );
  const existing = yield* unless("missing", statName(top, imageName(name)));
  if (existing !== null) refuse("already_exists", name);
  yield* rename(top, stageDirectory, top, imageName(name), "keep");
  yield* sync(top);
}

export function* dropCopy({ root: rootName, name, stage }: LocalCopyTarget): StorageRoutine<void> {
  yield* removeTree(yield* root(rootName), stageName(name, stage));
}
