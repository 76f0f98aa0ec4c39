/**
 * Headroom: spare bytes in front of block data, so that a message header can be prepended without copying the data.
 *
 * Only the sole owner of a new buffer may offer its headroom, and only the first `prependInPlace` receives it. The offer
 * does not move to another thread with the buffer. Any other bytes have no headroom, and are copied by the caller.
 *
 * The message then owns the buffer, and the transport frees it as soon as it is sent. Do not keep such data for later.
 */

/** Enough for the header of a response with the largest number of blocks. */
export const HEADROOM_BYTES = 128;

const offered = new WeakSet<ArrayBufferLike>();
const taken = new WeakSet<ArrayBufferLike>();

/** Returns the part of a new buffer that follows its first `HEADROOM_BYTES`. */
export function withHeadroom(buffer: ArrayBuffer): Uint8Array<ArrayBuffer> {
  offered.add(buffer);
  new Uint8Array(buffer, 0, HEADROOM_BYTES).fill(0);
  return new Uint8Array(buffer, HEADROOM_BYTES);
}

/** Returns `head` followed by `bytes` in the buffer of `bytes`, or null if that has no headroom for it. */
export function prependInPlace(head: Uint8Array, bytes: Uint8Array): Uint8Array<ArrayBuffer> | null {
  const { buffer, byteOffset, length } = bytes;
  if (byteOffset !== HEADROOM_BYTES || head.length > HEADROOM_BYTES || !offered.delete(buffer)) return null;
  taken.add(buffer);
  const joined = new Uint8Array(buffer as ArrayBuffer, byteOffset - head.length, head.length + length);
  joined.set(head);
  return joined;
}

/** Returns the buffer of a message that `prependInPlace` has built, or null for any other message. */
export function takenBufferOf({ buffer }: Uint8Array): ArrayBuffer | null {
  return taken.has(buffer) ? (buffer as ArrayBuffer) : null;
}
