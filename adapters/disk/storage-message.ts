/**
 * Messages between the main thread and a storage thread.
 *
 * Blocks to be written are passed in shared memory, because allocating, transferring and dropping a buffer per block
 * costs the garbage collector more than writing the block. Other buffers are transferred or copied, by the rules in
 * `kernel/storage/buffer-ownership.ts`.
 */
import type { OpId } from "../../kernel/core/model/ids.ts";
import { consumedBytesOf } from "../../kernel/storage/buffer-ownership.ts";
import type { StorageRoutine } from "../../kernel/storage/io/syscall-types.ts";
import type { CachedIndex } from "../../kernel/storage/database/parsed-index-cache.ts";
import type { DiskRequest } from "../../kernel/storage/disk-requests.ts";
import type { DiskResult } from "../../kernel/storage/disk-results.ts";
import { exclusiveBufferOf } from "../process/frame-transfer.ts";
import type { PoolAllocation } from "./buffer-pool.ts";

/** The interface of `kernel/storage/request-table.ts`: a module that turns a disk request into a storage routine. */
export type StorageRoutineModule = {
  programOf(request: DiskRequest, context: unknown): StorageRoutine<DiskResult>;
};

/** Options that a storage thread reads once, at startup. */
export type StorageThreadOptions = {
  /** URL of a JavaScript `StorageRoutineModule` to use instead of the kernel's. */
  readonly program?: string;
  /** The context argument for every storage routine. It must be plain data, because it is copied between threads. */
  readonly context: unknown;
  /** Set if the process may outlive the pool. An idle thread then holds no descriptor that its termination would leak. */
  readonly closesRoots?: boolean;
};

/** A storage thread's `workerData`: its startup options and the memory that all threads share. */
export type StorageThreadData = StorageThreadOptions & {
  readonly slots: SharedArrayBuffer;
  readonly watched: SharedArrayBuffer;
  readonly verified: SharedArrayBuffer;
  /** The number of further flushes that may run on libuv's thread pool (`flush-runner.ts`). */
  readonly freeFlushSlots: Int32Array;
};

export type StorageRequestBatch = readonly {
  readonly op: OpId;
  readonly request: DiskRequest;
  /** Location of the request's bytes in the shared buffer pool, or null if the request carries them itself. */
  readonly slot: PoolAllocation | null;
  /** Large, already parsed indexes that the request refers to. */
  readonly lent: readonly CachedIndex[];
}[];
/** A batch of results from a storage thread. The first message is empty and signals that the thread is ready. */
export type StorageResultBatch = readonly {
  readonly op: OpId;
  /** The request's result. Null means that the request is still running and this message only reports progress. */
  readonly result: DiskResult | null;
  /** Large indexes that were parsed while handling the request. */
  readonly parsed: readonly CachedIndex[];
}[];

/**
 * Returns the buffer that only this request uses, which can be freed afterwards. Index text qualifies, because only the
 * parsed index is cached.
 */
export function transferableBufferOf(request: DiskRequest): ArrayBuffer | null {
  const bytes = consumedBytesOf(request);
  return bytes === null ? null : exclusiveBufferOf(bytes);
}

/**
 * Prepares a request for `postMessage`: copies bytes that it does not own, and appends the transferable buffers to
 * `transferList`. An uploader's tree is cloned, not transferred.
 */
export function detachRequest(request: DiskRequest, transferList: Set<ArrayBuffer>): DiskRequest {
  const exclusive = transferableBufferOf(request);
  if (exclusive !== null) {
    transferList.add(exclusive);
    return request;
  }
  if (request.kind === "store_index")
    return { ...request, text: copyForTransfer(request.text, transferList) };
  const isWrite =
    request.kind === "write_block" || request.kind === "write_blocks" || request.kind === "copy_blocks";
  return isWrite ? { ...request, bytes: copyForTransfer(request.bytes, transferList) } : request;
}

function copyForTransfer(bytes: Uint8Array, transferList: Set<ArrayBuffer>): Uint8Array {
  const copy = new Uint8Array(bytes); // This constructor copies, even from a Buffer.
  transferList.add(copy.buffer);
  return copy;
}
