/**
 * Checks the responses of the `block-deltas` feature against the uploaded content, with a reference implementation of
 * `docs/dev/protocol.md`. A receiver falls back to whole blocks after any wrong response, so a sender's mistake would
 * otherwise only show as extra traffic.
 */
import { equalBytesFast } from "../../../world/determinism/byte-interning.ts";
import { cborFieldOf, type DecodedCbor } from "../../frame-decoder.ts";

export const DELTA_MESSAGE_TYPES: readonly string[] = ["GetAnchors", "GetPieceSums", "GetPieces"];

const UNIT_BYTES = 256;
const UNITS_PER_BLOCK = 128;
const MULTIPLIER = 0x9e3779b1;
const FINGERPRINT_BYTES = 128;

/** Returns true if `data` is the correct response to the request for an image with these blocks. */
export function matchesDeltaResponse(
  blocks: readonly Uint8Array[],
  type: string,
  request: DecodedCbor,
  data: Uint8Array,
): boolean {
  const encoded = cborFieldOf(request, "ranges");
  if (!(encoded instanceof Uint8Array)) return false;
  const size = Number(cborFieldOf(request, "size"));
  let end = 0;
  for (const range of rangesOf(blocks, encoded)) {
    const expected = type === "GetPieces" ? range : summaryOf(range, size, type === "GetAnchors");
    if (!equalBytesFast(expected, data.subarray(end, (end += expected.length)))) return false;
  }
  return end === data.length;
}

function* rangesOf(blocks: readonly Uint8Array[], encoded: Uint8Array): Generator<Uint8Array> {
  const numbers = [0];
  let scale = 1;
  for (const byte of encoded) {
    numbers.push((numbers.pop() ?? 0) + (byte % 128) * scale);
    scale = byte < 128 ? 1 : scale * 128;
    if (byte < 128) numbers.push(0);
  }
  for (let [at, unit] = [0, 0]; at + 1 < numbers.length; at += 2) {
    unit += numbers[at] ?? 0;
    for (const end = unit + (numbers[at + 1] ?? 0); unit < end; ) {
      const first = unit % UNITS_PER_BLOCK;
      const count = Math.min(end - unit, UNITS_PER_BLOCK - first);
      const block = blocks[Math.floor(unit / UNITS_PER_BLOCK)] ?? new Uint8Array(0);
      yield block.subarray(first * UNIT_BYTES, (first + count) * UNIT_BYTES);
      unit += count;
    }
  }
}

function summaryOf(range: Uint8Array, size: number, isAnchors: boolean): Uint8Array {
  const bytes: number[] = [];
  const append = (value: number, width: number): void => {
    for (let at = 0; at < width; at++) bytes.push((value >>> (8 * at)) & 255);
  };
  for (let from = 0; from < range.length; from += size) {
    const end = Math.min(range.length, from + size);
    const start = Math.max(0, end - size);
    if (!isAnchors) append(checksumOf(range.subarray(start, end)), 4);
    else {
      const position = end - start < FINGERPRINT_BYTES ? 0 : anchorOf(range, start, end);
      append(position, 2);
      append(checksumOf(range.subarray(Math.max(0, position - FINGERPRINT_BYTES), position)), 4);
    }
  }
  return Uint8Array.from(bytes);
}

function checksumOf(bytes: Uint8Array): number {
  let sum = 0;
  for (const byte of bytes) sum = Math.imul(sum + byte, MULTIPLIER);
  return sum;
}

function anchorOf(range: Uint8Array, start: number, end: number): number {
  let [word, lowest, best] = [0, Infinity, 0];
  for (let position = start + 1; position <= end; position++) {
    word = (2 * word + (range[position - 1] ?? 0)) >>> 0;
    const score = Math.imul(word, MULTIPLIER);
    if (position - start < FINGERPRINT_BYTES || score >= lowest) continue;
    lowest = score;
    best = position;
  }
  return best;
}
