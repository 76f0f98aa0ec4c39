/**
 * Returns a plain `Uint8Array` view of a Node `Buffer`. The kernel must never receive a `Buffer`, because it relies on
 * `slice` to copy, and `Buffer.slice` does not.
 */
export function plainBytes(bytes: Uint8Array): Uint8Array {
  return new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length);
}
