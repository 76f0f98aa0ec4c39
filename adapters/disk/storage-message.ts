/**
 * Messages between the main thread and a storage thread.
 *
 * Blocks to be written are passed in shared memory, because allocating, transferring and dropping a buffer per block
 * costs the garbage collector more than writing the block. Other buffers are transferred, so the sender loses access to
 * them. An index is therefore copied once before it is sent, and the bytes of a result belong to the receiver alone.
 */
import type { OpId } from "../../kernel/ids.ts";
import type { StorageProgram } from "../../kernel/storage/call.ts";
import type { Parsed } from "../../kernel/storage/parsed-indexes.ts";
import type { DiskRequest, DiskResult } from "../../kernel/storage/request.ts";
import { ownBufferOf } from "../net/own-frame.ts";
import type { Slot } from "./shared-room.ts";

/** The interface of `kernel/storage/program.ts`: a module that turns a disk request into a storage routine. */
export type ProgramModule = {
  programOf(request: DiskRequest, context: unknown): StorageProgram<DiskResult>;
};

/** Options that a storage thread reads once, at startup. */
export type ThreadStart = {
  /** URL of a JavaScript `ProgramModule` to use instead of the kernel's. */
  readonly program?: string;
  /** Passed to every storage routine. It must be plain data. */
  readonly context: unknown;
};

/** A storage thread's `workerData`: its startup options and the memory that all threads share. */
export type ThreadData = ThreadStart & {
  readonly slots: SharedArrayBuffer;
  readonly watched: SharedArrayBuffer;
};

export type ToThread = readonly {
  readonly op: OpId;
  readonly request: DiskRequest;
  /** Location of the request's bytes in the shared buffer pool, or null if the request carries them itself. */
  readonly slot: Slot | null;
  /** Large, already parsed indexes that the request refers to. */
  readonly lent: readonly Parsed[];
}[];
/** A batch of results from a storage thread. The first message is empty and signals that the thread is ready. */
export type FromThread = readonly {
  readonly op: OpId;
  /** Null for a progress notification, which means that the request is still running. */
  readonly result: DiskResult | null;
  /** Large indexes that were parsed while handling the request. */
  readonly parsed: readonly Parsed[];
}[];

/**
 * Returns the buffer that only this request uses, which can be freed afterwards. Index text qualifies, because only the
 * parsed index is cached.
 */
export function ownOf(request: DiskRequest): ArrayBuffer | null {
  if (request.kind === "store_index") return ownBufferOf(request.text);
  return request.kind === "write_blocks" ? ownBufferOf(request.bytes) : null;
}

/**
 * Prepares a request for `postMessage`: copies bytes that it does not own, and appends the transferable buffers to
 * `moved`. An uploader's tree is cloned, not transferred.
 */
export function detachRequest(request: DiskRequest, moved: ArrayBuffer[]): DiskRequest {
  const own = ownOf(request);
  if (own !== null) {
    moved.push(own);
    return request;
  }
  if (request.kind === "store_index") return { ...request, text: movedCopy(request.text, moved) };
  const isWrite = request.kind === "write_block" || request.kind === "write_blocks";
  return isWrite ? { ...request, bytes: movedCopy(request.bytes, moved) } : request;
}

function movedCopy(bytes: Uint8Array, moved: ArrayBuffer[]): Uint8Array {
  const copy = new Uint8Array(bytes); // This constructor copies, even from a Buffer.
  moved.push(copy.buffer);
  return copy;
}

/**
 * Prepares a result for `postMessage`, adding its transferable buffers to `moved`. A small view of a large buffer is
 * copied instead.
 */
export function detachResult(result: DiskResult, moved: Set<ArrayBuffer>): DiskResult {
  if (!result.ok) return result;
  const value = Object.fromEntries(
    Object.entries(result.value).map(([name, member]) => [name, detachMember(member, moved)]),
  );
  return { ok: true, value: value as typeof result.value };
}

function detachMember(member: unknown, moved: Set<ArrayBuffer>): unknown {
  if (ArrayBuffer.isView(member)) return detachView(member, moved);
  if (typeof member !== "object" || member === null || !("kinds" in member)) return member;
  if (ArrayBuffer.isView(member.kinds) && member.kinds.buffer instanceof SharedArrayBuffer) return member;
  // This is a packed index or its body, whose fields are flat typed arrays.
  return Object.fromEntries(
    Object.entries(member).map(([name, inner]) => [
      name,
      ArrayBuffer.isView(inner) ? detachView(inner, moved) : inner,
    ]),
  );
}

function detachView(view: ArrayBufferView, moved: Set<ArrayBuffer>): ArrayBufferView {
  const whole = view.buffer;
  // Routines return a shared constant for empty results, which a transfer would make unusable.
  if (whole instanceof SharedArrayBuffer || whole.byteLength === 0) return view;
  if (whole instanceof ArrayBuffer && view.byteLength * 2 >= whole.byteLength) {
    moved.add(whole);
    return view;
  }
  // The view is part of a pool or slab that others use, so send a copy of only its bytes.
  if (view instanceof Uint8Array) return Uint8Array.from(view);
  return view;
}
