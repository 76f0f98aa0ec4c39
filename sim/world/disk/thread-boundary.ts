/**
 * The boundary between a simulated process and its storage threads. It clones and transfers with `structuredClone`, as
 * `postMessage` does, so that code which uses a buffer after giving it up fails in the simulator too.
 *
 * Production transfers only large buffers. Simulated data is small, so every buffer that may be transferred is.
 */
import { HEADROOM_BYTES, withHeadroom } from "../../../kernel/core/base/headroom.ts";
import {
  consumedBytesOf,
  detachResult,
  markSharedArguments,
} from "../../../kernel/storage/buffer-ownership.ts";
import type { DiskRequest } from "../../../kernel/storage/disk-requests.ts";
import type { DiskResult } from "../../../kernel/storage/disk-results.ts";

declare function structuredClone<Value>(value: Value, options?: { transfer: ArrayBufferLike[] }): Value;

export type ThreadBoundary = {
  /** Detaches the bytes that a request consumes, and returns the request that now has them. */
  take(request: DiskRequest): DiskRequest;
  /** Returns the requests of one message as a storage thread receives them. */
  send(requests: readonly DiskRequest[]): readonly DiskRequest[];
  /** Returns a result as the main thread receives it. */
  receive(kind: DiskRequest["kind"], result: DiskResult): DiskResult;
};

const NOT_PLAIN = Symbol("not plain data");

/** Copies a tree of primitives, arrays and plain objects. Most messages are such trees, and `structuredClone` is slow. */
function copyPlainData<Value>(value: Value): Value | typeof NOT_PLAIN {
  if (typeof value === "function" || typeof value === "symbol") return NOT_PLAIN;
  if (typeof value !== "object" || value === null) return value;
  if (!Array.isArray(value) && Object.getPrototypeOf(value) !== Object.prototype) return NOT_PLAIN;
  const copy = (Array.isArray(value) ? [...value] : { ...value }) as Record<string, unknown>;
  for (const key in copy) if ((copy[key] = copyPlainData(copy[key])) === NOT_PLAIN) return NOT_PLAIN;
  return copy as Value;
}

export const THREAD_BOUNDARY: ThreadBoundary = {
  take(request) {
    const bytes = consumedBytesOf(request);
    return bytes === null ? request : structuredClone(request, { transfer: [bytes.buffer] });
  },
  send(requests) {
    const copy = copyPlainData(requests);
    if (copy !== NOT_PLAIN) return copy;
    const received = structuredClone(requests);
    markSharedArguments(received);
    return received;
  },
  receive(kind, result) {
    // Blocks are read into a buffer that then becomes the frame.
    if ((kind === "read_sources" || kind === "read_blocks") && result.ok && result.value.kind === "bytes") {
      const bytes = withHeadroom(new ArrayBuffer(HEADROOM_BYTES + result.value.bytes.length));
      bytes.set(result.value.bytes);
      return { ok: true, value: { kind: "bytes", bytes } };
    }
    const copy = copyPlainData(result);
    if (copy !== NOT_PLAIN) return copy;
    const transferList = new Set<ArrayBuffer>();
    const message = detachResult(result, transferList, 1);
    return structuredClone(message, { transfer: [...transferList] });
  },
};

/** The requests and results of a user-defined protocol may be any values, so they are passed as they are. */
export const SAME_THREAD: ThreadBoundary = {
  take: (request) => request,
  send: (requests) => requests,
  receive: (_, result) => result,
};

/** Moves bytes to a new view, and detaches their old buffer. */
export function transferBytes(bytes: Uint8Array): Uint8Array {
  return structuredClone(bytes, { transfer: [bytes.buffer] });
}
