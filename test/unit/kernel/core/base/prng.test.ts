/** Tests the seeded random number generator against a reference implementation, and the distribution of its helpers. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  randomBelow,
  chance,
  keyedPrng,
  prngKeyOf,
  nextUint32,
  type Prng,
  sample,
  sampleMatching,
  shuffle,
  derivePrng,
} from "../../../../../kernel/core/base/prng.ts";

const MASK = 0xffff_ffffn;
const rotate = (word: bigint, by: bigint) => ((word << by) | (word >> (32n - by))) & MASK;

/** Reference implementation: the published C code of xoshiro128**, transcribed with BigInt. */
function referenceNext(state: bigint[]): bigint {
  const [a = 0n, b = 0n, c = 0n, d = 0n] = state;
  const result = (rotate((b * 5n) & MASK, 7n) * 9n) & MASK;
  let [s0, s1, s2, s3] = [a, b, c, d];
  const t = (s1 << 9n) & MASK;
  s2 ^= s0;
  s3 ^= s1;
  s1 ^= s2;
  s0 ^= s3;
  s2 ^= t;
  s3 = rotate(s3, 11n);
  state.splice(0, 4, s0, s1, s2, s3);
  return result;
}

test("matches the reference implementation of xoshiro128**", async () => {
  const one: Prng = { a: 1, b: 2, c: 3, d: 4 };
  expect([nextUint32(one), nextUint32(one), nextUint32(one), nextUint32(one)]).toEqual([
    11520, 0, 5927040, 70819200,
  ]);
  const word = fc.integer({ min: 0, max: 0xffff_ffff });
  await fc.assert(
    fc.property(word, word, word, word, (a, b, c, d) => {
      const prng = { a, b, c, d };
      const wide = [a, b, c, d].map(BigInt);
      for (let n = 0; n < 20; n++) expect(BigInt(nextUint32(prng))).toBe(referenceNext(wide));
      expect([prng.a, prng.b, prng.c, prng.d].map((each) => BigInt(each >>> 0))).toEqual(wide);
    }),
  );
});

const firstOutputs = (prng: Prng) => [nextUint32(prng), nextUint32(prng)].join();

test("`keyedPrng` derives a distinct, reproducible random stream for each key", () => {
  expect(firstOutputs(keyedPrng(7, "node", "n1"))).toBe(firstOutputs(keyedPrng(7, "node", "n1")));
  const all = [
    keyedPrng(7),
    keyedPrng(8),
    keyedPrng(7, ""),
    keyedPrng(7, "", ""),
    keyedPrng(7, "ab", "c"),
    keyedPrng(7, "a", "bc"),
    keyedPrng(7, "abc"),
    keyedPrng(7, "c", "ab"),
    ...Array.from({ length: 2000 }, (_, n) => keyedPrng(7, "link", String(n))),
  ].map(firstOutputs);
  expect(new Set(all).size).toBe(all.length);
});

test("the first outputs of random streams with similar keys are uniformly distributed", () => {
  const buckets = Array.from({ length: 16 }, () => 0);
  for (let n = 0; n < 16_000; n++) {
    const bucket = nextUint32(keyedPrng(1, "x", String(n))) >>> 28;
    buckets[bucket] = (buckets[bucket] ?? 0) + 1;
  }
  const chiSquare = buckets.reduce((sum, seen) => sum + (seen - 1000) ** 2 / 1000, 0);
  expect(chiSquare).toBeLessThan(45); // With 15 degrees of freedom, a uniform source exceeds 45 once in 10,000 runs.
});

test("draws integers below a limit without modulo bias", async () => {
  const prng = keyedPrng(5, "below");
  const limit = 3 * 2 ** 30; // Plain modulo would draw the lowest third twice as often as the others.
  let low = 0;
  for (let n = 0; n < 9000; n++) if (randomBelow(prng, limit) < 2 ** 30) low += 1;
  expect(Math.abs(low - 3000)).toBeLessThan(200); // 200 is 4.5 standard deviations. A biased draw would give 4,500.
  await fc.assert(fc.property(fc.integer({ min: 1, max: 2 ** 32 }), (n) => randomBelow(prng, n) < n));
  for (const wrong of [0, -1, 1.5, 2 ** 32 + 1, Number.NaN])
    expect(() => randomBelow(prng, wrong)).toThrow(/bound/);
});

test("`chance` never returns true with probability 0, and always does with probability 1", () => {
  const prng = keyedPrng(5, "chance");
  let hits = 0;
  for (let n = 0; n < 1000; n++) {
    expect(chance(prng, 0, 10)).toBe(false);
    expect(chance(prng, 10, 10)).toBe(true);
    if (chance(prng, 1, 10)) hits += 1;
  }
  expect(Math.abs(hits - 100)).toBeLessThan(45);
});

test("shuffles without modifying its input, and can produce every permutation", () => {
  const prng = keyedPrng(5, "shuffle");
  const items = [1, 2, 3, 4];
  const orders = new Set(Array.from({ length: 1000 }, () => shuffle(prng, items).join()));
  expect(orders.size).toBe(24);
  expect(items).toEqual([1, 2, 3, 4]);
  expect(new Set(sample(prng, items, 3)).size).toBe(3);
  expect(sample(prng, items, 9)).toHaveLength(4);
  expect(sample(prng, items, 0)).toEqual([]);
});

test("`sample` returns the same items that `shuffle` would put first with the same seed", async () => {
  await fc.assert(
    fc.property(fc.nat(1_000), fc.nat(60), (size, count) => {
      const items = Array.from({ length: size }, (_, at) => at);
      const shuffled = shuffle(keyedPrng(size, "few"), items);
      expect(sample(keyedPrng(size, "few"), items, count)).toEqual(shuffled.slice(0, count));
    }),
  );
});

test("`derivePrng` with a precomputed key prefix gives the same random stream as `keyedPrng` with the full key", async () => {
  const text = fc.string({ unit: "binary" });
  await fc.assert(
    fc.property(text, text, text, (seed, one, last) => {
      expect(firstOutputs(derivePrng(prngKeyOf(seed, one), last))).toBe(
        firstOutputs(keyedPrng(seed, one, last)),
      );
    }),
  );
});

test("`sampleMatching` picks uniformly among the items that match a predicate, without scanning the whole list", async () => {
  await fc.assert(
    fc.property(fc.nat(600), fc.nat(8), fc.integer({ min: 1, max: 9 }), (size, count, every) => {
      const items = Array.from({ length: size }, (_, at) => at);
      const fits = (item: number): boolean => item % every === 0;
      const chosen = sampleMatching(keyedPrng(size, "some"), items, count, fits);
      expect(chosen.filter(fits)).toHaveLength(Math.min(count, items.filter(fits).length));
      expect(new Set(chosen).size).toBe(chosen.length);
    }),
  );
  const items = Array.from({ length: 400 }, (_, at) => at);
  const seen = new Map<number, number>();
  let predicateCalls = 0;
  for (let n = 0; n < 4_000; n++)
    for (const each of sampleMatching(
      keyedPrng(n, "even"),
      items,
      2,
      (item) => (predicateCalls += 1) > 0 && item % 2 === 0,
    ))
      seen.set(each, (seen.get(each) ?? 0) + 1);
  expect(predicateCalls).toBeLessThan(4_000 * 8);
  expect(seen.size).toBe(200);
  // Each item is expected 40 times; the tolerance is five standard deviations.
  for (const times of seen.values()) expect(Math.abs(times - 40)).toBeLessThan(32);
});
