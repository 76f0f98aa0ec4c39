/**
 * Masks WebSocket frames one 32-bit word at a time (RFC 6455, section 5.3). The build substitutes this module for
 * `bufferutil`, whose native code would have to be compiled on arm64. The byte-by-byte fallback in `ws` takes six times
 * as long.
 */

/** Bytes per 32-bit word. */
const WORD_BYTES = 4;

/** The masking key, rotated to match the word alignment of the buffer. */
const keyBytes = new Uint8Array(WORD_BYTES);
const keyWord = new Int32Array(keyBytes.buffer);

/** Writes `length` masked bytes of `source` to `output`, starting at `offset`. */
export function mask(source: Buffer, key: Buffer, output: Buffer, offset: number, length: number): void {
  source.copy(output, offset, 0, length);
  unmask(output.subarray(offset, offset + length), key);
}

/** XORs `bytes` with the key in place. Masking and unmasking are the same operation. */
export function unmask(bytes: Buffer, key: Buffer): void {
  const head = -bytes.byteOffset & (WORD_BYTES - 1); // Number of bytes before the first word boundary.
  const count = Math.floor((bytes.length - head) / WORD_BYTES);
  if (count <= 0) return maskBytes(bytes, key, 0, bytes.length);
  maskBytes(bytes, key, 0, head);
  for (let at = 0; at < WORD_BYTES; at++) keyBytes[at] = key[(head + at) % WORD_BYTES] as number;
  maskWords(new Int32Array(bytes.buffer, bytes.byteOffset + head, count), keyWord[0] as number);
  maskBytes(bytes, key, head + count * WORD_BYTES, bytes.length);
}

function maskBytes(bytes: Buffer, key: Buffer, from: number, to: number): void {
  for (let at = from; at < to; at++) bytes[at] = (bytes[at] as number) ^ (key[at % WORD_BYTES] as number);
}

/**
 * XORs each word with the mask. This is a separate function so that V8 compiles the loop once, whatever kind of buffer
 * a frame arrives in.
 */
function maskWords(words: Int32Array, word: number): void {
  for (let at = 0; at < words.length; at++) words[at] = (words[at] as number) ^ word;
}
