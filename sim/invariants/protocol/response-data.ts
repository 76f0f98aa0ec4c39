/**
 * A reference implementation of the responses that carry file data (`docs/dev/protocol.md`). A receiver recovers from a
 * wrong response, so a sender's mistake would otherwise only show as extra traffic.
 */
import { equalBytesFast } from "../../world/determinism/byte-interning.ts";
import type { Content } from "../../world/disk/content/generated-trees.ts";
import { blockNumbersOf, cborFieldOf, type DecodedCbor, type DecodedFrame } from "../frame-decoder.ts";
import { getOrCreate } from "../tables.ts";

const UNIT_BYTES = 256;
const UNITS_PER_BLOCK = 128;
const MULTIPLIER = 0x9e3779b1;
const FINGERPRINT_BYTES = 128;

const blockCache = new WeakMap<Content, Map<number, readonly Uint8Array[]>>();

/** Returns the blocks in index order: a directory's files sorted by name, then each subdirectory recursively. */
export function blocksOf(content: Content | null, blockBytes: number): readonly Uint8Array[] {
  if (content === null) return [];
  const sortKeyOf = (path: string): string => `/${path}`.replace(/\/(?=.*\/)/gs, "\0d").replace("/", "\0a");
  return getOrCreate(
    getOrCreate(blockCache, content, () => new Map()),
    blockBytes,
    () =>
      [...content]
        .flatMap(([path, entry]) => (entry.kind === "file" ? [{ key: sortKeyOf(path), ...entry }] : []))
        .toSorted((a, b) => (a.key < b.key ? -1 : 1))
        .flatMap(({ bytes }) =>
          Array.from({ length: Math.ceil(bytes.length / blockBytes) }, (_, at) =>
            bytes.subarray(at * blockBytes, (at + 1) * blockBytes),
          ),
        ),
  );
}

/** Checks the data for a request by block numbers or ranges. `given` is the response's bitmap of included blocks. */
export function matchesRequest(
  blocks: readonly Uint8Array[],
  { type, body }: DecodedFrame,
  given: DecodedCbor,
  data: Uint8Array,
): boolean {
  const [ranges, size] = [cborFieldOf(body, "ranges"), Number(cborFieldOf(body, "size"))];
  const isGiven = (_: number, at: number): boolean =>
    given instanceof Uint8Array && ((given[at >> 3] ?? 0) & (1 << (at & 7))) !== 0;
  const parts =
    ranges instanceof Uint8Array
      ? Array.from(rangesOf(blocks, ranges), (range) =>
          type === "GetPieces" ? range : summaryOf(range, size, type === "GetAnchors"),
        )
      : blockNumbersOf(body)
          .filter(isGiven)
          .map((number) => blocks[number]);
  let end = 0;
  return (
    parts.every((part) => part && equalBytesFast(part, data.subarray(end, (end += part.length)))) &&
    end === data.length
  );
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
    for (const end = unit + (numbers[at + 1] ?? 0); unit < end;) {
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
