/**
 * Deterministic pseudo-random numbers (xoshiro128**). Not suitable for secrets.
 *
 * Each stream is keyed by the decision that it drives (for example seed, node, kind and occurrence), so that removing
 * one random decision from a simulation does not change any other.
 *
 * Sources: Blackman and Vigna, "Scrambled linear pseudorandom number generators", 2021; the finaliser of MurmurHash3.
 */
import { assert } from "./assert.ts";

/** The generator state: four signed 32-bit words that are not all zero. Drawing a number modifies it in place. */
export type Prng = { a: number; b: number; c: number; d: number };

const TWO_32 = 2 ** 32;
const SPARSE_SAMPLE_RATIO = 16; // Sample without copying the list if it has more than this many items per sampled item.
const LANES = [0x9e3779b9, 0x243f6a88, 0xb7e15162, 0x6a09e667] as const;

/**
 * A hash of a seed and of the leading parts of a stream's identity. It is computed once, so that many random streams
 * can be derived from it cheaply.
 */
export type PrngKey = Readonly<Prng>;

/**
 * Creates the stream for a seed and an identity. Equal arguments give equal streams, and `("ab", "c")` differs from
 * `("a", "bc")`.
 */
export function keyedPrng(seed: number | string, ...identity: readonly string[]): Prng {
  return avoidZeroState(hashIdentity(seed, identity));
}

export function prngKeyOf(seed: number | string, ...identity: readonly string[]): PrngKey {
  return hashIdentity(seed, identity);
}

/**
 * Derives a random stream from a precomputed key. The result equals that of `keyedPrng` called with the key's seed and
 * identity parts, followed by `last`.
 */
export function derivePrng(key: PrngKey, last: string): Prng {
  const words = { a: key.a, b: key.b, c: key.c, d: key.d };
  absorb(words, last);
  return avoidZeroState(words);
}

function hashIdentity(seed: number | string, identity: readonly string[]): Prng {
  const [a, b, c, d] = LANES;
  const words = { a: a | 0, b: b | 0, c: c | 0, d: d | 0 };
  absorb(words, String(seed));
  for (const part of identity) absorb(words, part);
  return words;
}

/** Avoids the all-zero state, from which xoshiro would only ever produce zeros. */
function avoidZeroState(words: Prng): Prng {
  if ((words.a | words.b | words.c | words.d) === 0) words.a = 1;
  return words;
}

/** Returns a uniformly distributed integer from 0 to 2^32 - 1. */
export function nextUint32(prng: Prng): number {
  const result = Math.imul(rotate(Math.imul(prng.b, 5), 7), 9) >>> 0;
  const shifted = prng.b << 9;
  prng.c ^= prng.a;
  prng.d ^= prng.b;
  prng.b ^= prng.c;
  prng.a ^= prng.d;
  prng.c ^= shifted;
  prng.d = rotate(prng.d, 11);
  return result;
}

/** Returns a uniformly distributed integer in `[0, bound)`. Uses rejection sampling to avoid modulo bias. */
export function randomBelow(prng: Prng, bound: number): number {
  assert(Number.isInteger(bound) && bound >= 1 && bound <= TWO_32, "the bound is an integer from 1 to 2^32");
  const unbiasedLimit = TWO_32 - (TWO_32 % bound);
  for (;;) {
    const drawn = nextUint32(prng);
    if (drawn < unbiasedLimit) return drawn % bound;
  }
}

/** Returns true with probability `hits / outOf`. */
export function chance(prng: Prng, hits: number, outOf: number): boolean {
  return randomBelow(prng, outOf) < hits;
}

/** Returns a uniformly shuffled copy of `items`. */
export function shuffle<T>(prng: Prng, items: readonly T[]): T[] {
  return sample(prng, items, items.length);
}

/** Samples `count` items without replacement, in random order. Returns all items if there are fewer. */
export function sample<T>(prng: Prng, items: readonly T[], count: number): T[] {
  const sampleSize = Math.min(count, items.length);
  if (items.length > sampleSize * SPARSE_SAMPLE_RATIO) return sampleSparse(prng, items, sampleSize);
  const out = [...items];
  for (let at = 0; at < sampleSize; at++) {
    const other = at + randomBelow(prng, out.length - at);
    const moved = out[at] as T;
    out[at] = out[other] as T;
    out[other] = moved;
  }
  return out.slice(0, sampleSize);
}

/** Same result as `sample`, but tracks the swapped positions in a map instead of copying the whole list. */
function sampleSparse<T>(prng: Prng, items: readonly T[], sampleSize: number): T[] {
  const moved = new Map<number, T>();
  const itemAt = (at: number): T => (moved.has(at) ? moved.get(at) : items[at]) as T;
  return Array.from({ length: sampleSize }, (_, at) => {
    const other = at + randomBelow(prng, items.length - at);
    const chosen = itemAt(other);
    moved.set(other, itemAt(at));
    return chosen;
  });
}

/**
 * Samples up to `count` of the items that satisfy `matches`. Examines only a few items of a long list if most of them
 * match.
 */
export function sampleMatching<T>(
  prng: Prng,
  items: readonly T[],
  count: number,
  matches: (item: T) => boolean,
): T[] {
  if (items.length <= count * SPARSE_SAMPLE_RATIO) return sample(prng, items.filter(matches), count);
  const chosen: T[] = [];
  const moved = new Map<number, T>();
  const itemAt = (at: number): T => (moved.has(at) ? moved.get(at) : items[at]) as T;
  for (let at = 0; at < items.length && chosen.length < count; at++) {
    const other = at + randomBelow(prng, items.length - at);
    const item = itemAt(other);
    moved.set(other, itemAt(at));
    if (matches(item)) chosen.push(item);
  }
  return chosen;
}

function rotate(word: number, by: number): number {
  return (word << by) | (word >>> (32 - by));
}

/**
 * Mixes `text` into all four words of the generator state. The text's length is mixed in last, to separate it from the
 * next text that is mixed in.
 */
function absorb(words: Prng, text: string): void {
  for (let at = 0; at < text.length; at++) round(words, text.charCodeAt(at));
  round(words, text.length + 256);
}

function round(words: Prng, word: number): void {
  const a = finalize(words.a ^ word);
  const b = finalize((words.b + a) | 0);
  const c = finalize(words.c ^ b);
  const d = finalize((words.d + c) | 0);
  words.a = a ^ d;
  words.b = b;
  words.c = c;
  words.d = d;
}

function finalize(word: number): number {
  let mixed = Math.imul(word ^ (word >>> 16), 0x85ebca6b);
  mixed = Math.imul(mixed ^ (mixed >>> 13), 0xc2b2ae35);
  return mixed ^ (mixed >>> 16);
}
