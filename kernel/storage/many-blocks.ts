/** Reads many blocks of one tree in a single request, batching the reads by directory. */
import type { BlockHash } from "../ids.ts";
import { type ByteString, toHex } from "../text.ts";
import { usingTree } from "./base-directory.ts";
import { readBlock } from "./block.ts";
import { FsFailure, type Handle, type StorageProgram } from "./call.ts";
import { orElse, root } from "./calls.ts";
import { inOneFolder, joined, readSmall } from "./many-files.ts";
import { StorageRefusal } from "./refusal.ts";
import type { Blocks, DiskRequest } from "./request.ts";
import { readSource } from "./source-tree.ts";

type BlockToRead = {
  readonly file: ByteString;
  readonly offset: number;
  readonly length: number;
  readonly hash: BlockHash;
  readonly bytes: Uint8Array;
};

export function* readBlocks(asked: DiskRequest<"read_blocks">): StorageProgram<Uint8Array> {
  const { place, stage } = asked;
  const readOne = (part: BlockToRead) => readBlock(place, stage, part);
  const read = usingTree(place, stage, (tree) =>
    readByFolders(tree, { ...asked, hashes: NO_BYTES }, false, readOne),
  );
  return yield* orElse(NO_BYTES, read);
}

export function* readSources(asked: DiskRequest<"read_sources">): StorageProgram<Uint8Array> {
  return yield* readByFolders(yield* root(asked.root), asked, !asked.unchecked, (part) =>
    readSource({ kind: "read_source", root: asked.root, ...part }),
  );
}

/** Reads the blocks of each directory in one batched call, and falls back to reading them one by one if that fails. */
function* readByFolders(
  top: Handle,
  asked: Blocks & { readonly hashes: Uint8Array },
  isChecked: boolean,
  readOne: (part: BlockToRead) => StorageProgram<Uint8Array>,
): StorageProgram<Uint8Array> {
  const parts: Uint8Array[] = [];
  for (let at = 0; at < asked.files.length; ) {
    const some = inOneFolder(asked, at);
    const read =
      (yield* readSmall(top, isChecked ? some : { ...some, hashes: NO_BYTES })) ??
      (yield* readUntilLost(some, readOne, some.hashes));
    parts.push(read);
    if (read.length < sum(some.lengths)) break;
    at += some.files.length;
  }
  const [only = NO_BYTES] = parts;
  return parts.length > 1 ? joined(parts) : only;
}

/**
 * Reads blocks one by one, stopping at the first failure. The error is dropped, because it surfaces when that block is
 * requested on its own.
 */
function* readUntilLost(
  blocks: Blocks,
  read: (part: BlockToRead) => StorageProgram<Uint8Array>,
  hashes: Uint8Array,
): StorageProgram<Uint8Array> {
  const all = new Uint8Array(sum(blocks.lengths));
  let end = 0;
  try {
    for (const part of partsOf(blocks, hashes, NO_BYTES)) {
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

function partsOf(
  { files, offsets, lengths }: Blocks,
  hashes: Uint8Array,
  bytes: Uint8Array,
): readonly BlockToRead[] {
  let end = 0;
  return files.map((file, at) => {
    const length = lengths[at] ?? 0;
    end += length;
    return {
      file,
      offset: offsets[at] ?? 0,
      length,
      hash: toHex(hashes.subarray(at * 32, at * 32 + 32)) as BlockHash,
      bytes: bytes.subarray(end - length, end),
    };
  });
}
