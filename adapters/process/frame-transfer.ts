/**
 * Moves the buffer of a large frame to a storage thread without copying, and frees it as soon as it is written. Left to
 * the garbage collector, every 25 MB of frames would trigger a full collection, which costs a fifth of the server's CPU
 * time for a large file.
 */
import { MessageChannel } from "node:worker_threads";
import { takenBufferOf } from "../../kernel/core/base/headroom.ts";
import { isShared } from "../../kernel/core/base/shared-buffers.ts";

/** The size of one socket read, whose buffer several frames may share. A longer frame has a buffer of its own. */
export const SHARED_BYTES_MAX = 65_536;

const { port1: closedPort } = new MessageChannel();
closedPort.close(); // Transferring a buffer to a closed port frees it.

/**
 * Returns the frame's buffer if no other frame shares it, so that it can be transferred or freed. Returns null
 * otherwise.
 */
export function exclusiveBufferOf({ length, buffer }: Uint8Array): ArrayBuffer | null {
  const isOwn = length > SHARED_BYTES_MAX && buffer instanceof ArrayBuffer && !isShared(buffer);
  return isOwn ? buffer : null;
}

/** Frees a buffer, unless it is marked as shared or has already been transferred. */
export function freeBuffer(buffer: ArrayBuffer): void {
  if (buffer.byteLength > 0 && !isShared(buffer)) closedPort.postMessage(null, [buffer]);
}

/** Frees a large frame that owns its buffer, so that the next read reuses the memory instead of faulting in new pages. */
export function freeSentFrame(frame: Uint8Array): void {
  const buffer = frame.length > SHARED_BYTES_MAX ? takenBufferOf(frame) : null;
  if (buffer !== null) freeBuffer(buffer);
}
