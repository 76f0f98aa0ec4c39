/** Hashes the blocks of an open file with the algorithm that an index specifies. */
import type { HashName } from "../../core/index/packed.ts";
import { equalBytes } from "../../core/base/text.ts";
import type { Handle, StorageRoutine } from "./syscall-types.ts";
import { checkpoint, digest, digestBlocks, read } from "./syscalls.ts";
import { blockLimitOf } from "../../core/index/block-size.ts";

/**
 * Number of small blocks hashed between checkpoints, at which other routines may run. That is 8 MiB, or a few milliseconds.
 */
const BLOCKS_PER_CHECKPOINT = 256;

/** Hashes the first `length` bytes of a file, returning 32 bytes per block. Fails with `io` if the file is shorter. */
export function digestFile(
  handle: Handle,
  length: number,
  blockBytes: number,
  hashName: HashName,
): StorageRoutine<Uint8Array<ArrayBuffer>> {
  return digestRange(handle, 0, length, blockBytes, hashName);
}

/** Like `digestFile`, but starts at `offset`, which must be a block boundary. */
export function* digestRange(
  handle: Handle,
  offset: number,
  length: number,
  blockBytes: number,
  hashName: HashName,
): StorageRoutine<Uint8Array<ArrayBuffer>> {
  const hashes = new Uint8Array(Math.ceil(length / blockBytes) * 32);
  const chunkBytes = blockLimitOf({ blockBytes }, BLOCKS_PER_CHECKPOINT) * blockBytes;
  for (let at = 0; at < length; at += chunkBytes) {
    if (at > 0) yield* checkpoint();
    const piece = Math.min(chunkBytes, length - at);
    hashes.set(yield* digestPiece(handle, offset + at, piece, blockBytes, hashName), (at / blockBytes) * 32);
  }
  return hashes;
}

function* digestPiece(
  handle: Handle,
  offset: number,
  length: number,
  blockBytes: number,
  hashName: HashName,
): StorageRoutine<Uint8Array> {
  if (hashName === "blake2b/256") return yield* digestBlocks(handle, offset, length, blockBytes);
  const hashes = new Uint8Array(Math.ceil(length / blockBytes) * 32);
  for (let at = 0; at < length; at += blockBytes) {
    const bytes = yield* read(handle, offset + at, Math.min(blockBytes, length - at));
    hashes.set(yield* digest(hashName, bytes), (at / blockBytes) * 32);
  }
  return hashes;
}

export function sameHash(a: Uint8Array, atBlock: number, b: Uint8Array, bBlock: number): boolean {
  return equalBytes(a.subarray(atBlock * 32, atBlock * 32 + 32), b.subarray(bBlock * 32, bBlock * 32 + 32));
}
