/**
 * Ownership of the buffers that cross the boundary between a state machine and a storage thread.
 *
 * Moving a buffer to another thread, or freeing it, detaches it from every view on this thread. Only its sole owner may do either:
 *
 * - A request lends its bytes, and the port copies them. The exception is `consumedBytesOf`, whose whole buffer the
 *   state machine gives up.
 * - A request owns the buffers that arrived with it, unless another request of the same message refers to them too.
 * - A result gives up its buffers, except those that are marked as shared. The port copies those.
 *
 * A storage routine therefore needs no care about what it returns. Only code that keeps a buffer for later requests, such
 * as a cache, must call `markShared`. The simulator applies the same rules, and detaches buffers of any size.
 */
import { HEADROOM_BYTES, withHeadroom } from "../core/base/headroom.ts";
import { forEachBuffer, isShared, markBufferShared } from "../core/base/shared-buffers.ts";
import type { DiskRequest } from "./disk-requests.ts";
import type { DiskResult } from "./disk-results.ts";

/** Returns the bytes whose buffer the port may take from the caller, or null if the request only lends its bytes. */
export function consumedBytesOf(request: DiskRequest): Uint8Array | null {
  if (request.kind === "store_index") return request.text;
  return request.kind === "write_blocks" || request.kind === "copy_blocks" ? request.bytes : null;
}

/**
 * Marks the buffers that several requests of one message refer to. Structured cloning preserves identity, so arguments
 * that were the same on the sender's side are still the same here.
 */
export function markSharedArguments(requests: readonly DiskRequest[]): void {
  if (requests.length < 2) return;
  const owners = new Map<ArrayBufferLike, number>();
  for (const [at, request] of requests.entries())
    forEachBuffer(request, (buffer) => {
      if ((owners.get(buffer) ?? at) === at) owners.set(buffer, at);
      else markBufferShared(buffer);
    });
}

/**
 * Prepares a result for another thread, and adds the buffers that it owns to `transferList`.
 * @param bytesMin  smaller buffers are left to be cloned
 */
export function detachResult(
  result: DiskResult,
  transferList: Set<ArrayBuffer>,
  bytesMin: number,
): DiskResult {
  function detachView(view: ArrayBufferView): ArrayBufferView {
    const { buffer } = view;
    if (!isShared(buffer) && !(buffer instanceof ArrayBuffer)) return view; // Shared memory needs no transfer.
    if (buffer.byteLength < bytesMin && buffer instanceof ArrayBuffer) return view;
    // Cloning a view clones its whole buffer, so a small part of a large buffer is copied too.
    const owned = isShared(buffer) || view.byteLength * 2 < buffer.byteLength ? copyOf(view) : view;
    if (owned.buffer.byteLength >= bytesMin) transferList.add(owned.buffer as ArrayBuffer);
    return owned;
  }
  function detachField(field: unknown): unknown {
    if (ArrayBuffer.isView(field)) return detachView(field);
    const isIndex = typeof field === "object" && field !== null && "kinds" in field;
    return isIndex ? mapFields(field, detachField) : field;
  }
  return result.ok ? { ok: true, value: mapFields(result.value, detachField) } : result;
}

/** Offers the headroom of blocks that another thread has read, so that they become a response without a copy. */
export function adoptResult(kind: DiskRequest["kind"], result: DiskResult): DiskResult {
  const bytes =
    kind === "read_blocks" && result.ok && result.value.kind === "bytes" ? result.value.bytes : null;
  if (bytes?.byteOffset === HEADROOM_BYTES && bytes.buffer instanceof ArrayBuffer) withHeadroom(bytes.buffer);
  return result;
}

function mapFields<Fields extends object>(fields: Fields, map: (field: unknown) => unknown): Fields {
  let copy: Fields | null = null;
  for (const name in fields) {
    const field = fields[name];
    const mapped = typeof field === "object" ? map(field) : field;
    if (mapped !== field) (copy ??= { ...fields })[name] = mapped as typeof field;
  }
  return copy ?? fields;
}

function copyOf(view: ArrayBufferView): ArrayBufferView {
  // The `slice` method of a Node.js `Buffer` would not copy.
  return view instanceof Uint8Array ? new Uint8Array(view) : (view as Uint32Array | Float64Array).slice();
}
