/**
 * Messages between the main thread and a storage thread.
 *
 * Blocks to be written are passed in shared memory, because allocating, transferring and dropping a buffer per block
 * costs the garbage collector more than writing the block. Other buffers are transferred, so the sender loses access to
 * them. An index is therefore copied once before it is sent, and the bytes of a result belong to the receiver alone.
 */
import type { OpId } from "../../kernel/core/model/ids.ts";
import type { StorageRoutine } from "../../kernel/storage/io/syscall-types.ts";
import type { CachedIndex } from "../../kernel/storage/database/parsed-index-cache.ts";
import type { DiskRequest, DiskResult } from "../../kernel/storage/disk-requests.ts";
import { exclusiveBufferOf } from "../net/websocket/frame-transfer.ts";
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
};

/** A storage thread's `workerData`: its startup options and the memory that all threads share. */
export type StorageThreadData = StorageThreadOptions & {
  readonly slots: SharedArrayBuffer;
  readonly watched: SharedArrayBuffer;
  readonly verified: SharedArrayBuffer;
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
  if (request.kind === "store_index") return exclusiveBufferOf(request.text);
  return request.kind === "write_blocks" ? exclusiveBufferOf(request.bytes) : null;
}

/**
 * Prepares a request for `postMessage`: copies bytes that it does not own, and appends the transferable buffers to
 * `transferList`. An uploader's tree is cloned, not transferred.
 */
export function detachRequest(request: DiskRequest, transferList: ArrayBuffer[]): DiskRequest {
  const exclusive = transferableBufferOf(request);
  if (exclusive !== null) {
    transferList.push(exclusive);
    return request;
  }
  if (request.kind === "store_index")
    return { ...request, text: copyForTransfer(request.text, transferList) };
  const isWrite = request.kind === "write_block" || request.kind === "write_blocks";
  return isWrite ? { ...request, bytes: copyForTransfer(request.bytes, transferList) } : request;
}

function copyForTransfer(bytes: Uint8Array, transferList: ArrayBuffer[]): Uint8Array {
  const copy = new Uint8Array(bytes); // This constructor copies, even from a Buffer.
  transferList.push(copy.buffer);
  return copy;
}

/**
 * Prepares a result for `postMessage`, adding its transferable buffers to `transferList`. A small view of a large buffer is
 * copied instead.
 */
export function detachResult(result: DiskResult, transferList: Set<ArrayBuffer>): DiskResult {
  if (!result.ok) return result;
  const value = Object.fromEntries(
    Object.entries(result.value).map(([name, field]) => [name, detachField(field, transferList)]),
  );
  return { ok: true, value: value as typeof result.value };
}

function detachField(field: unknown, transferList: Set<ArrayBuffer>): unknown {
  if (ArrayBuffer.isView(field)) return detachView(field, transferList);
  if (typeof field !== "object" || field === null || !("kinds" in field)) return field;
  if (ArrayBuffer.isView(field.kinds) && field.kinds.buffer instanceof SharedArrayBuffer) return field;
  // This is a packed index or its body, whose fields are flat typed arrays.
  return Object.fromEntries(
    Object.entries(field).map(([name, inner]) => [
      name,
      ArrayBuffer.isView(inner) ? detachView(inner, transferList) : inner,
    ]),
  );
}

function detachView(view: ArrayBufferView, transferList: Set<ArrayBuffer>): ArrayBufferView {
  const backing = view.buffer;
  // Never transfer an empty buffer. Storage routines share one constant for empty results, and transferring it would
  // detach it.
  if (backing instanceof SharedArrayBuffer || backing.byteLength === 0) return view;
  if (backing instanceof ArrayBuffer && view.byteLength * 2 >= backing.byteLength) {
    transferList.add(backing);
    return view;
  }
  // Other code uses the rest of the underlying buffer, so send a copy of just this view's bytes.
  if (view instanceof Uint8Array) return Uint8Array.from(view);
  return view;
}
