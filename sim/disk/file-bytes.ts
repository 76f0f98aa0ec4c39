/**
 * The content of a simulated file, stored as immutable chunks.
 *
 * Copying a file is therefore free, and a thousand disks can share identical data. All chunks except the last have the
 * same length.
 */
import { equalWords } from "../digest/pieces.ts";

export const PIECE_BYTES = 32_768; // the block size of an image

export type FileBytes = { readonly size: number; readonly chunks: readonly Uint8Array[] };

const ZEROS = new Uint8Array(PIECE_BYTES);
export const NO_BYTES: FileBytes = { size: 0, chunks: [] };

/** Returns the content truncated, or extended with zeros, to `size` bytes. */
export function resized(bytes: FileBytes, size: number): FileBytes {
  if (size === bytes.size) return bytes;
  const pieces = bytes.chunks.slice(0, Math.ceil(size / PIECE_BYTES));
  const last = pieces.length - 1;
  const piece = pieces[last];
  const length = Math.min(PIECE_BYTES, size - last * PIECE_BYTES);
  if (piece !== undefined && piece.length !== length) {
    if (isHole(piece)) pieces[last] = ZEROS.subarray(0, length);
    else pieces[last] = piece.length > length ? piece.subarray(0, length) : joined([piece], length);
  }
  for (let at = pieces.length * PIECE_BYTES; at < size; at += PIECE_BYTES) {
    pieces.push(size - at >= PIECE_BYTES ? ZEROS : ZEROS.subarray(0, size - at));
  }
  return { size, chunks: pieces };
}

/** Returns true if the file is sparse: at least one whole chunk was never written. */
export function hasHoles({ chunks: pieces }: FileBytes): boolean {
  return pieces.some(isHole);
}

function isHole({ buffer }: Uint8Array): boolean {
  return buffer === ZEROS.buffer;
}

/** Returns the content with `given` written at `offset`. The caller must not modify the array afterwards. */
export function written(bytes: FileBytes, offset: number, given: Uint8Array): FileBytes {
  // Copy zeros that were read from a hole, or they would count as a hole again.
  const data = isHole(given) ? given.slice() : given;
  const end = offset + data.length;
  const before = bytes.size < offset ? resized(bytes, offset) : bytes;
  const size = Math.max(before.size, end);
  const pieces = before.chunks.slice();
  for (let at = Math.floor(offset / PIECE_BYTES); at * PIECE_BYTES < end; at++) {
    const start = at * PIECE_BYTES;
    const length = Math.min(PIECE_BYTES, size - start);
    const from = Math.max(offset, start);
    const to = Math.min(end, start + PIECE_BYTES);
    if (from === start && to - from === length) {
      pieces[at] = length === data.length ? data : data.subarray(from - offset, to - offset);
      continue;
    }
    const piece = joined([before.chunks[at] ?? ZEROS.subarray(0, 0)], length);
    piece.set(data.subarray(from - offset, to - offset), from - start);
    pieces[at] = piece;
  }
  return { size, chunks: pieces };
}

/**
 * Returns a byte range, cut short at the end of the file. The result may alias a chunk, so callers must not modify it.
 */
export function sliceOf({ size, chunks: pieces }: FileBytes, from: number, to: number): Uint8Array {
  const end = Math.min(to, size);
  if (from >= end) return new Uint8Array(0);
  const first = Math.floor(from / PIECE_BYTES);
  const start = first * PIECE_BYTES;
  const piece = pieces[first] as Uint8Array;
  if (end <= start + PIECE_BYTES) {
    return from === start && end - start === piece.length ? piece : piece.subarray(from - start, end - start);
  }
  const last = Math.ceil(end / PIECE_BYTES);
  return joined(pieces.slice(first, last), last * PIECE_BYTES - start).subarray(from - start, end - start);
}

/** Returns the whole content as one array, which callers must not modify. */
export function wholeOf(bytes: FileBytes): Uint8Array {
  return sliceOf(bytes, 0, bytes.size);
}

/** Wraps an array as file content. The caller must not modify the array afterwards. */
export function fileBytesOf(whole: Uint8Array): FileBytes {
  return written(NO_BYTES, 0, whole);
}

/** Returns the content with one bit flipped, or unchanged if `bit` is beyond the end of the file. */
export function withBitFlipped(bytes: FileBytes, bit: number): FileBytes {
  const at = bit >> 3;
  if (at >= bytes.size) return bytes;
  return written(bytes, at, Uint8Array.of((sliceOf(bytes, at, at + 1)[0] as number) ^ (1 << (bit & 7))));
}

export function equalFileBytes(a: FileBytes, b: FileBytes): boolean {
  return a.size === b.size && a.chunks.every((piece, at) => equalWords(piece, b.chunks[at] as Uint8Array));
}

function joined(pieces: readonly Uint8Array[], length: number): Uint8Array {
  const whole = new Uint8Array(length);
  for (const [at, piece] of pieces.entries()) whole.set(piece, at * PIECE_BYTES);
  return whole;
}
