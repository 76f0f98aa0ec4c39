/** Reads many blocks of one tree in a single request, batching the reads by directory. */
import type { BlockHash } from "../../core/model/ids.ts";
import { HEADROOM_BYTES, withHeadroom } from "../../core/base/headroom.ts";
import { toHex } from "../../core/base/text.ts";
import { usingTree } from "../io/base-directory.ts";
import { readBlock } from "./block-io.ts";
import { FsFailure, type Handle, type StorageRoutine } from "../io/syscall-types.ts";
import { orElse, root } from "../io/syscalls.ts";
import { takeDirectoryBatch, readSmallFiles } from "../io/batch-syscalls.ts";
import { StorageRefusal } from "../io/storage-error.ts";
import type { BlockRanges, DiskRequest, BlockData } from "../disk-requests.ts";
import { readSource } from "../source/source-walk.ts";

type BlockToRead = Omit<BlockData, "bytes"> & { readonly length: number };

export function* readBlocks(request: DiskRequest<"read_blocks">): StorageRoutine<Uint8Array> {
  const { place, stage } = request;
  const readOne = (part: BlockToRead) => readBlock(place, stage, part);
  const read = usingTree(place, stage, (tree) =>
    readByDirectories(tree, { ...request, hashes: NO_BYTES }, false, readOne),
  );
  return yield* orElse(NO_BYTES, read);
}

export function* readSources(request: DiskRequest<"read_sources">): StorageRoutine<Uint8Array> {
  return yield* readByDirectories(yield* root(request.root), request, !request.unchecked, (part) =>
    readSource({ kind: "read_source", root: request.root, ...part }),
  );
}

/** Reads the blocks of each directory in one batched call, and falls back to reading them one by one if that fails. */
function* readByDirectories(
  top: Handle,
  request: BlockRanges & { readonly hashes: Uint8Array },
  isChecked: boolean,
  readOne: (part: BlockToRead) => StorageRoutine<Uint8Array>,
): StorageRoutine<Uint8Array> {
  // Several batches share one buffer, which becomes the response without a copy.
  let all: Uint8Array | undefined;
  let end = 0;
  for (let at = 0; at < request.files.length;) {
    const batch = takeDirectoryBatch(request, at);
    at += batch.files.length;
    if (at < request.files.length)
      all ??= withHeadroom(new ArrayBuffer(HEADROOM_BYTES + sum(request.lengths)));
    const into = all?.subarray(end, end + sum(batch.lengths));
    const read =
      (yield* readSmallFiles(top, isChecked ? batch : { ...batch, hashes: NO_BYTES }, into)) ??
      (yield* readUntilFailure(batch, readOne, batch.hashes));
    if (into === undefined) return read;
    if (read !== into) into.set(read);
    end += read.length;
    if (read.length < into.length) break;
  }
  return all?.subarray(0, end) ?? NO_BYTES;
}

/**
 * Reads blocks one by one, stopping at the first failure. The error is dropped, because it surfaces when that block is
 * requested on its own.
 */
function* readUntilFailure(
  blocks: BlockRanges,
  read: (part: BlockToRead) => StorageRoutine<Uint8Array>,
  hashes: Uint8Array,
): StorageRoutine<Uint8Array> {
  const all = new Uint8Array(sum(blocks.lengths));
  let end = 0;
  try {
    for (const part of splitBlocks(blocks, hashes)) {
      all.set(yield* read(part), end);
      end += part.length;
    }
  } catch (failure) {
    if (!(failure instanceof FsFailure || failure instanceof StorageRefusal)) throw failure;
  }
  return all.subarray(0, end);
}

const NO_BYTES = new Uint8Array();

function sum(lengths: readonly number[]): number {
  return lengths.reduce((all, length) => all + length, 0);
}

function splitBlocks({ files, offsets, lengths }: BlockRanges, hashes: Uint8Array): readonly BlockToRead[] {
  return files.map((file, at) => ({
    file,
    offset: offsets[at] ?? 0,
    length: lengths[at] ?? 0,
    hash: toHex(hashes.subarray(at * 32, at * 32 + 32)) as BlockHash,
  }));
}
