/** Unsigned LEB128 numbers, as the ranges and recipes of block deltas use them. */

export type ByteCursor = { readonly bytes: Uint8Array; at: number };

export function appendVarint(bytes: number[], value: number): void {
  let rest = value;
  for (; rest >= 128; rest = Math.floor(rest / 128)) bytes.push(128 + (rest % 128));
  bytes.push(rest);
}

/** Reads a number of at most `bytesMax` bytes. Returns null if it is longer or truncated. */
export function readVarint(cursor: ByteCursor, bytesMax = 5): number | null {
  let value = 0;
  for (let count = 0; count < bytesMax && cursor.at < cursor.bytes.length; count++) {
    const byte = cursor.bytes[cursor.at++] ?? 0;
    value += (byte & 127) * 128 ** count;
    if (byte < 128) return value;
  }
  return null;
}
