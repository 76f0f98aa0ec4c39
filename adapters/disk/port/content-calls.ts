/** The file-system calls that read, write or hash an open file. They are the same in the native and the portable adapter. */
import { createHash } from "node:crypto";
import * as fs from "node:fs";
import { unreachable } from "../../../kernel/core/base/assert.ts";
import { type HashName, WEAK_CHECKSUM_BYTES } from "../../../kernel/core/index/packed.ts";
import type { FsCall, FsValue } from "../../../kernel/storage/io/syscall-types.ts";
import type { Blake2b } from "../../crypto/primitives/blake2b.ts";
import { ErrnoError } from "../../process/io/os-error.ts";
import { computeWeakChecksums } from "./weak-checksums.ts";

const DIGEST_BYTES = 32;
export const READ_BUFFER_BYTES = 1024 * 1024;

const CONTENT_CALLS = ["read", "write", "truncate", "digest_blocks", "sum_blocks", "digest"] as const;
const CONTENT_CALL_SET: ReadonlySet<string> = new Set(CONTENT_CALLS);
type ContentCall = Extract<FsCall, { readonly call: (typeof CONTENT_CALLS)[number] }>;

export function isContentCall(call: FsCall): call is ContentCall {
  return CONTENT_CALL_SET.has(call.call);
}

/**
 * @param buffer  scratch space of `READ_BUFFER_BYTES`
 * @param onRead  called with the buffer that each `read` allocates
 */
export function createContentCallHandler(
  blake2b: Blake2b,
  buffer: Buffer,
  onRead: (buffer: ArrayBuffer) => void,
): (call: ContentCall) => FsValue {
  function digest(algorithm: HashName, bytes: Uint8Array): Uint8Array {
    if (algorithm === "sha512/256") return createHash("sha512-256").update(bytes).digest();
    const hash = new Uint8Array(DIGEST_BYTES);
    blake2b(bytes, hash, 0);
    return hash;
  }

  function digestBlocks(handle: number, offset: number, length: number, blockBytes: number): Uint8Array {
    const hashes = new Uint8Array(Math.ceil(length / blockBytes) * DIGEST_BYTES);
    // Read a whole number of blocks at a time: as many as fit in the buffer.
    const chunkBytes = Math.max(1, Math.floor(buffer.length / blockBytes)) * blockBytes;
    const into = chunkBytes <= buffer.length ? buffer : Buffer.alloc(chunkBytes);
    for (let at = 0, block = 0; at < length; at += chunkBytes) {
      const wanted = Math.min(chunkBytes, length - at);
      const bytesRead = readFully(handle, into, wanted, offset + at);
      if (bytesRead < wanted) throw new ErrnoError("EIO"); // The file was truncated while we were reading it.
      for (let start = 0; start < wanted; start += blockBytes, block++) {
        const bytes = into.subarray(start, Math.min(start + blockBytes, wanted));
        blake2b(bytes, hashes, block * DIGEST_BYTES);
      }
    }
    return hashes;
  }

  function checksumBlocks(handle: number, offset: number, length: number, blockBytes: number): Uint8Array {
    const sums = new Uint8Array(Math.ceil(length / blockBytes) * WEAK_CHECKSUM_BYTES);
    const chunkBytes = Math.floor(buffer.length / blockBytes) * blockBytes;
    for (let at = 0; at < length; at += chunkBytes) {
      const wanted = Math.min(chunkBytes, length - at);
      if (readFully(handle, buffer, wanted, offset + at) < wanted) throw new ErrnoError("EIO");
      computeWeakChecksums(
        buffer.subarray(0, wanted),
        blockBytes,
        sums,
        (at / blockBytes) * WEAK_CHECKSUM_BYTES,
      );
    }
    return sums;
  }

  return (call) => {
    switch (call.call) {
      case "read": {
        if (call.isTransient === true && call.length <= buffer.length)
          return buffer.subarray(0, readFully(call.handle, buffer, call.length, call.offset));
        const bytes = Buffer.alloc(call.length);
        onRead(bytes.buffer);
        return bytes.subarray(0, readFully(call.handle, bytes, call.length, call.offset));
      }
      case "write":
        return writeFully(call.handle, call.bytes, call.offset);
      case "truncate":
        return fs.ftruncateSync(call.handle, call.size);
      case "digest_blocks":
        return digestBlocks(call.handle, call.offset, call.length, call.blockBytes);
      case "sum_blocks":
        return checksumBlocks(call.handle, call.offset, call.length, call.blockBytes);
      case "digest":
        return digest(call.algorithm, call.bytes);
      default:
        return unreachable(call);
    }
  };
}

/** Reads into `into` from position `start`. Returns fewer bytes than `length` only at the end of the file. */
export function readFully(fd: number, into: Uint8Array, length: number, offset: number, start = 0): number {
  let bytesRead = 0;
  while (bytesRead < length) {
    const count = fs.readSync(fd, into, start + bytesRead, length - bytesRead, offset + bytesRead);
    if (count === 0) break;
    bytesRead += count;
  }
  return bytesRead;
}

export function writeFully(fd: number, bytes: Uint8Array, offset: number): void {
  for (let done = 0; done < bytes.length;) {
    done += fs.writeSync(fd, bytes, done, bytes.length - done, offset + done);
  }
}
