/**
 * What travels between the main thread and a storage thread. Blocks to be written lie in slots of shared memory: a
 * buffer that is made, moved and dropped for each costs the collector more than the block. Other bytes are moved, so
 * the sender of a message loses them: an index is copied once before, a result's bytes belong to its receiver alone.
 */
import type { OpId } from "../../kernel/ids.ts";
import type { StorageProgram } from "../../kernel/storage/call.ts";
import type { Parsed } from "../../kernel/storage/parsed-indexes.ts";
import type { DiskRequest, DiskResult } from "../../kernel/storage/request.ts";
import { ownBufferOf } from "../net/own-frame.ts";
import type { Slot } from "./shared-room.ts";

/** What `kernel/storage/program.ts` is: a module that makes one program of one request. */
export type ProgramModule = {
  programOf(request: DiskRequest, context: unknown): StorageProgram<DiskResult>;
};

/** Read once, when the thread starts. */
export type ThreadStart = {
  /** URL of a `ProgramModule` in JavaScript, in the place of the kernel's. */
  readonly program?: string;
  /** Handed to each program; a plain value. */
  readonly context: unknown;
};

/** With the memory that all threads share. */
export type ThreadData = ThreadStart & {
  readonly slots: SharedArrayBuffer;
  readonly watched: SharedArrayBuffer;
};

export type ToThread = readonly {
  readonly op: OpId;
  readonly request: DiskRequest;
  /** Where the bytes of the request are, if not in it. */
  readonly slot: Slot | null;
  /** Indexes that it names, if they are large and in memory already. */
  readonly lent: readonly Parsed[];
}[];
/** The first, empty one says that the thread is ready. */
export type FromThread = readonly {
  readonly op: OpId;
  /** Null: the request goes on. */
  readonly result: DiskResult | null;
  /** Large indexes that the request has parsed. */
  readonly parsed: readonly Parsed[];
}[];

/** The buffer that came with a request and is of no use after it. An index is kept as it was parsed, without its text. */
export function ownOf(request: DiskRequest): ArrayBuffer | null {
  if (request.kind === "store_index") return ownBufferOf(request.text);
  return request.kind === "write_blocks" ? ownBufferOf(request.bytes) : null;
}

/** The request with bytes of its own, and the buffers that may now be moved. The tree of an uploader stays with it, and is cloned. */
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
  const copy = new Uint8Array(bytes); // copies, also from a Buffer
  moved.push(copy.buffer);
  return copy;
}

/** The buffers of a result that move to its receiver. A small view into something large is cloned by itself instead. */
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
  // A packed index or its body: flat arrays one level down.
  return Object.fromEntries(
    Object.entries(member).map(([name, inner]) => [
      name,
      ArrayBuffer.isView(inner) ? detachView(inner, moved) : inner,
    ]),
  );
}

function detachView(view: ArrayBufferView, moved: Set<ArrayBuffer>): ArrayBufferView {
  const whole = view.buffer;
  // Programs answer "no bytes" with a constant, which would be unusable once it was moved.
  if (whole instanceof SharedArrayBuffer || whole.byteLength === 0) return view;
  if (whole instanceof ArrayBuffer && view.byteLength * 2 >= whole.byteLength) {
    moved.add(whole);
    return view;
  }
  // A view of a pool or of a slab that others use: only its own bytes travel.
  if (view instanceof Uint8Array) return Uint8Array.from(view);
  return view;
}
