/**
 * Format-agnostic mutations: flipping bits, replacing bytes, and inserting, deleting, duplicating or splicing byte
 * ranges.
 */
import type { FuzzRandom } from "../random.ts";

export type Mutator = (random: FuzzRandom, input: Uint8Array, other: Uint8Array) => Uint8Array;

const BOUNDARY_BYTES = [
  0, 1, 0x7f, 0x80, 0xff, 0x20, 0x0a, 0x2f, 0x5c, 0x1f, 0x3f, 0x5f, 0x7b, 0x9f, 0xbf, 0xfb,
];
const RANGE_BYTES_MAX = 32; // Maximum length of an inserted or deleted range.

export const mutateBytes: Mutator = (random, input, other) => {
  let bytes = input;
  for (let more = 1 + random.below(4); more > 0; more--) bytes = mutateOnce(random, bytes, other);
  return bytes;
};

function mutateOnce(random: FuzzRandom, input: Uint8Array, other: Uint8Array): Uint8Array {
  const at = random.below(input.length + 1);
  const range = 1 + random.below(Math.min(RANGE_BYTES_MAX, Math.max(1, input.length)));
  switch (random.below(8)) {
    case 0: {
      const out = input.slice();
      if (out.length > 0) out[at % out.length] = (out[at % out.length] ?? 0) ^ (1 << random.below(8));
      return out;
    }
    case 1: {
      const out = input.slice();
      if (out.length > 0)
        out[at % out.length] = random.oneIn(2) ? random.pick(BOUNDARY_BYTES) : random.below(256);
      return out;
    }
    case 2:
      return concatParts(
        input.subarray(0, at),
        Uint8Array.of(random.pick(BOUNDARY_BYTES)),
        input.subarray(at),
      );
    case 3:
      return concatParts(input.subarray(0, at), input.subarray(at + range));
    case 4: {
      const from = random.below(input.length + 1);
      return concatParts(input.subarray(0, at), input.subarray(from, from + range), input.subarray(at));
    }
    case 5: {
      const from = random.below(other.length + 1);
      return concatParts(input.subarray(0, at), other.subarray(from, from + range), input.subarray(at));
    }
    case 6:
      return concatParts(input.subarray(0, at), other.subarray(random.below(other.length + 1)));
    default:
      return random.oneIn(4) ? input.slice(0, at) : input.slice();
  }
}

/**
 * Repeats a range of the input until the result has about `bytes` bytes, to expose parsers that are slow on long
 * inputs.
 */
export function inflate(random: FuzzRandom, input: Uint8Array, bytes: number): Uint8Array {
  const start = random.below(input.length + 1);
  const range = input.subarray(start, start + 1 + random.below(Math.min(64, input.length + 1)));
  if (range.length === 0) return input.slice();
  const times = Math.ceil(bytes / range.length);
  const out = new Uint8Array(input.length + range.length * times);
  out.set(input.subarray(0, start));
  for (let time = 0; time < times; time++) out.set(range, start + time * range.length);
  out.set(input.subarray(start), start + range.length * times);
  return out;
}

export function concatParts(...parts: readonly Uint8Array[]): Uint8Array {
  let length = 0;
  for (const part of parts) length += part.length;
  const out = new Uint8Array(length);
  let at = 0;
  for (const part of parts) {
    out.set(part, at);
    at += part.length;
  }
  return out;
}
