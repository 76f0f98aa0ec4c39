/**
 * Format-agnostic mutations: flipping bits, replacing bytes, and inserting, deleting, duplicating or splicing byte
 * ranges.
 */
import type { Dice } from "./dice.ts";

export type Mutate = (dice: Dice, input: Uint8Array, other: Uint8Array) => Uint8Array;

const EDGES = [0, 1, 0x7f, 0x80, 0xff, 0x20, 0x0a, 0x2f, 0x5c, 0x1f, 0x3f, 0x5f, 0x7b, 0x9f, 0xbf, 0xfb];
const RUN_MAX = 32; // Maximum length of an inserted or deleted range.

export const mutateBytes: Mutate = (dice, input, other) => {
  let bytes = input;
  for (let more = 1 + dice.below(4); more > 0; more--) bytes = once(dice, bytes, other);
  return bytes;
};

function once(dice: Dice, input: Uint8Array, other: Uint8Array): Uint8Array {
  const at = dice.below(input.length + 1);
  const run = 1 + dice.below(Math.min(RUN_MAX, Math.max(1, input.length)));
  switch (dice.below(8)) {
    case 0: {
      const out = input.slice();
      if (out.length > 0) out[at % out.length] = (out[at % out.length] ?? 0) ^ (1 << dice.below(8));
      return out;
    }
    case 1: {
      const out = input.slice();
      if (out.length > 0) out[at % out.length] = dice.oneIn(2) ? dice.pick(EDGES) : dice.below(256);
      return out;
    }
    case 2:
      return joined(input.subarray(0, at), Uint8Array.of(dice.pick(EDGES)), input.subarray(at));
    case 3:
      return joined(input.subarray(0, at), input.subarray(at + run));
    case 4: {
      const from = dice.below(input.length + 1);
      return joined(input.subarray(0, at), input.subarray(from, from + run), input.subarray(at));
    }
    case 5: {
      const from = dice.below(other.length + 1);
      return joined(input.subarray(0, at), other.subarray(from, from + run), input.subarray(at));
    }
    case 6:
      return joined(input.subarray(0, at), other.subarray(dice.below(other.length + 1)));
    default:
      return dice.oneIn(4) ? input.slice(0, at) : input.slice();
  }
}

/**
 * Repeats a range of the input until the result has about `bytes` bytes, to expose parsers that are slow on long
 * inputs.
 */
export function inflate(dice: Dice, input: Uint8Array, bytes: number): Uint8Array {
  const start = dice.below(input.length + 1);
  const run = input.subarray(start, start + 1 + dice.below(Math.min(64, input.length + 1)));
  if (run.length === 0) return input.slice();
  const times = Math.ceil(bytes / run.length);
  const out = new Uint8Array(input.length + run.length * times);
  out.set(input.subarray(0, start));
  for (let time = 0; time < times; time++) out.set(run, start + time * run.length);
  out.set(input.subarray(start), start + run.length * times);
  return out;
}

export function joined(...parts: readonly Uint8Array[]): Uint8Array {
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
