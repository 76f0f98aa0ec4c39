/**
 * The content of a simulated file, stored as immutable chunks.
 *
 * Copying a file is therefore free, and a thousand disks can share identical data. All chunks except the last have the
 * same length.
 */
import { equalBytesFast } from "../../determinism/byte-interning.ts";

export const FILE_CHUNK_BYTES = 32_768; // the block size of an image

export type FileBytes = { readonly size: number; readonly chunks: readonly Uint8Array[] };

const ZEROS = new Uint8Array(FILE_CHUNK_BYTES);
export const EMPTY_FILE_BYTES: FileBytes = { size: 0, chunks: [] };

/** Returns the content truncated, or extended with zeros, to `size` bytes. */
export function withSize(bytes: FileBytes, size: number): FileBytes {
  if (size === bytes.size) return bytes;
  const chunks = bytes.chunks.slice(0, Math.ceil(size / FILE_CHUNK_BYTES));
  const last = chunks.length - 1;
  const chunk = chunks[last];
  const length = Math.min(FILE_CHUNK_BYTES, size - last * FILE_CHUNK_BYTES);
  if (chunk !== undefined && chunk.length !== length) {
    if (isHole(chunk)) chunks[last] = ZEROS.subarray(0, length);
    else chunks[last] = chunk.length > length ? chunk.subarray(0, length) : joinChunks([chunk], length);
  }
  for (let at = chunks.length * FILE_CHUNK_BYTES; at < size; at += FILE_CHUNK_BYTES) {
    chunks.push(size - at >= FILE_CHUNK_BYTES ? ZEROS : ZEROS.subarray(0, size - at));
  }
  return { size, chunks };
}

/** Returns true if the file is sparse: at least one whole chunk was never written. */
export function hasHoles({ chunks }: FileBytes): boolean {
  return chunks.some(isHole);
}

function isHole({ buffer }: Uint8Array): boolean {
  return buffer === ZEROS.buffer;
}

/** Returns the content with `input` written at `offset`. The caller must not modify the array afterwards. */
export function withWrite(bytes: FileBytes, offset: number, input: Uint8Array): FileBytes {
  // If the input is a zero-filled array that was read from a hole in a sparse file, copy it, or the written range would
  // count as a hole too.
  const data = isHole(input) ? input.slice() : input;
  const end = offset + data.length;
  const before = bytes.size < offset ? withSize(bytes, offset) : bytes;
  const size = Math.max(before.size, end);
  const chunks = before.chunks.slice();
  for (let at = Math.floor(offset / FILE_CHUNK_BYTES); at * FILE_CHUNK_BYTES < end; at++) {
    const start = at * FILE_CHUNK_BYTES;
    const length = Math.min(FILE_CHUNK_BYTES, size - start);
    const from = Math.max(offset, start);
    const to = Math.min(end, start + FILE_CHUNK_BYTES);
    if (from === start && to - from === length) {
      chunks[at] = length === data.length ? data : data.subarray(from - offset, to - offset);
      continue;
    }
    const chunk = joinChunks([before.chunks[at] ?? ZEROS.subarray(0, 0)], length);
    chunk.set(data.subarray(from - offset, to - offset), from - start);
    chunks[at] = chunk;
  }
  return { size, chunks };
}

/**
 * Returns a byte range, cut short at the end of the file. The result may alias a chunk, so callers must not modify it.
 */
export function sliceOf({ size, chunks }: FileBytes, from: number, to: number): Uint8Array {
  const end = Math.min(to, size);
  if (from >= end) return new Uint8Array(0);
  const first = Math.floor(from / FILE_CHUNK_BYTES);
  const start = first * FILE_CHUNK_BYTES;
  const chunk = chunks[first] as Uint8Array;
  if (end <= start + FILE_CHUNK_BYTES) {
    return from === start && end - start === chunk.length ? chunk : chunk.subarray(from - start, end - start);
  }
  const last = Math.ceil(end / FILE_CHUNK_BYTES);
  const joined = joinChunks(chunks.slice(first, last), last * FILE_CHUNK_BYTES - start);
  return joined.subarray(from - start, end - start);
}

/** Returns the whole content as one array, which callers must not modify. */
export function allBytesOf(bytes: FileBytes): Uint8Array {
  return sliceOf(bytes, 0, bytes.size);
}

/** Wraps an array as file content. The caller must not modify the array afterwards. */
export function fileBytesOf(whole: Uint8Array): FileBytes {
  return withWrite(EMPTY_FILE_BYTES, 0, whole);
}

/** Returns the content with one bit flipped, or unchanged if `bit` is beyond the end of the file. */
export function withBitFlipped(bytes: FileBytes, bit: number): FileBytes {
  const at = bit >> 3;
  if (at >= bytes.size) return bytes;
  return withWrite(bytes, at, Uint8Array.of((sliceOf(bytes, at, at + 1)[0] as number) ^ (1 << (bit & 7))));
}

export function equalFileBytes(a: FileBytes, b: FileBytes): boolean {
  return (
    a.size === b.size && a.chunks.every((chunk, at) => equalBytesFast(chunk, b.chunks[at] as Uint8Array))
  );
}

function joinChunks(chunks: readonly Uint8Array[], length: number): Uint8Array {
  const whole = new Uint8Array(length);
  for (const [at, chunk] of chunks.entries()) whole.set(chunk, at * FILE_CHUNK_BYTES);
  return whole;
}
