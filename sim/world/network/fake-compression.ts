/**
 * The simulator's stand-in for brotli, whose output differs between releases of Node.js and would change every run.
 *
 * A stream is a sequence of tokens, each with a kind (1 byte) and a decoded length (2 bytes): literal bytes, hexadecimal
 * digits packed in pairs, or one repeated byte. Indexes therefore halve, generated text shrinks several times, and
 * random data does not shrink. Like brotli, the format has no checksum, so a corrupted stream may decode to other data.
 */

const TOKEN = { literal: 1, hex: 2, run: 3 } as const;
const HEADER_BYTES = 3;
const TOKEN_LENGTH_MAX = 0xfffe;
/** Shorter stretches are stored as literals. */
const MATCH_BYTES_MIN = 16;
const PROBE_STRIDE_BYTES = 2_048;
const HEX_DIGITS = "0123456789abcdef";
const HEX_VALUES = Int8Array.from({ length: 256 }, (_, byte) =>
  HEX_DIGITS.indexOf(String.fromCharCode(byte)),
);

/** Returns the time that brotli takes for this much data. Level 0 stands for decompression. */
export function codecMicros(bytes: number, level: number): number {
  return 20 + Math.floor((bytes * (1 + 2 * level)) / 1_000);
}

/** Returns the compressed data, or null if it would not be shorter. */
export function fakeCompress(data: Uint8Array): Uint8Array | null {
  if (!hasAsciiSample(data)) return null;
  const out = new Uint8Array(data.length + 2 * HEADER_BYTES * (1 + Math.ceil(data.length / MATCH_BYTES_MIN)));
  let end = 0;
  let literalFrom = 0;
  function putHeader(kind: number, length: number): void {
    out.set([kind, length & 0xff, length >> 8], end);
    end += HEADER_BYTES;
  }
  function flushLiteral(to: number): void {
    while (literalFrom < to) {
      const length = Math.min(TOKEN_LENGTH_MAX, to - literalFrom);
      putHeader(TOKEN.literal, length);
      out.set(data.subarray(literalFrom, (literalFrom += length)), end);
      end += length;
    }
  }
  for (let at = 0; at < data.length;) {
    const limit = Math.min(data.length - at, TOKEN_LENGTH_MAX);
    let run = 1;
    while (run < limit && data[at + run] === data[at]) run += 1;
    let hex = 0;
    if (run < MATCH_BYTES_MIN) while (hex < limit && hexValueAt(data, at + hex) >= 0) hex += 1;
    const length = Math.max(run, hex & ~1);
    if (length >= MATCH_BYTES_MIN) {
      flushLiteral(at);
      putHeader(length === run ? TOKEN.run : TOKEN.hex, length);
      if (length === run) out[end++] = data[at] ?? 0;
      else
        for (let pair = at; pair < at + length; pair += 2)
          out[end++] = (hexValueAt(data, pair) << 4) | hexValueAt(data, pair + 1);
      literalFrom = at + length;
    }
    at += length;
  }
  flushLiteral(data.length);
  return end < data.length ? out.slice(0, end) : null;
}

/** Returns the decompressed data, or null unless the stream decodes to exactly `length` bytes. */
export function fakeDecompress(stream: Uint8Array, length: number): Uint8Array | null {
  const out = new Uint8Array(length);
  let end = 0;
  for (let at = 0; at < stream.length;) {
    const kind = stream[at];
    const count = (stream[at + 1] ?? 0) | ((stream[at + 2] ?? 0) << 8);
    const from = at + HEADER_BYTES;
    at = from + (kind === TOKEN.run ? 1 : kind === TOKEN.hex ? Math.ceil(count / 2) : count);
    if (at > stream.length || end + count > length) return null;
    if (kind === TOKEN.literal) out.set(stream.subarray(from, at), end);
    else if (kind === TOKEN.run) out.fill(stream[from] ?? 0, end, end + count);
    else if (kind === TOKEN.hex)
      for (let digit = 0; digit < count; digit++)
        out[end + digit] = HEX_DIGITS.charCodeAt(
          ((stream[from + (digit >> 1)] ?? 0) >> (digit & 1 ? 0 : 4)) & 15,
        );
    else return null;
    end += count;
  }
  return end === length ? out : null;
}

function hexValueAt(data: Uint8Array, at: number): number {
  return HEX_VALUES[data[at] ?? 0] ?? -1;
}

/** Returns true if some sample is ASCII. Most generated files are random, and scanning them would slow every run. */
function hasAsciiSample(data: Uint8Array): boolean {
  for (let from = 0; from < data.length; from += PROBE_STRIDE_BYTES) {
    let at = from;
    while (at < from + MATCH_BYTES_MIN && (data[at] ?? 0x80) < 0x80) at += 1;
    if (at === from + MATCH_BYTES_MIN) return true;
  }
  return false;
}
