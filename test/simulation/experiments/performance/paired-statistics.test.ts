/** Tests the statistics for comparing paired runs of two variants. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { comparePairs } from "../../../../sim/experiments/performance/paired-statistics.ts";

test("computes the mean difference and its confidence interval from Student's t-distribution", () => {
  // The differences are 1, 2, 3 and 4, so the standard deviation is 1.29099, and t(3) is 3.18245.
  const paired = comparePairs([
    [1, 2],
    [1, 3],
    [1, 4],
    [1, 5],
  ]);
  expect(paired).toMatchObject({ runs: 4, meanA: 1, meanB: 3.5, difference: 2.5, less: 0, same: 0, more: 4 });
  expect(paired.margin).toBeCloseTo((3.182_45 * 1.290_99) / 2, 1);
});

test.each([
  [0, 10, 2 / 1024],
  [1, 9, 22 / 1024],
  [5, 5, 1],
  [0, 0, 1],
])("computes the sign test's p-value for %i decreases and %i increases", (less, more, chance) => {
  const pairs = [...Array<number>(less).fill(-1), ...Array<number>(more).fill(1), 0].map(
    (b) => [0, b] as const,
  );
  expect(comparePairs(pairs).chance).toBeCloseTo(chance, 9);
});

test("swapping the variants negates the difference, and the p-value stays between 0 and 1 for up to 1,000 pairs", async () => {
  const value = fc.integer({ min: -50, max: 50 });
  await fc.assert(
    fc.property(fc.array(fc.tuple(value, value), { minLength: 2, maxLength: 1_000 }), (pairs) => {
      const forward = comparePairs(pairs);
      const swapped = comparePairs(pairs.map(([a, b]) => [b, a]));
      expect(swapped.difference).toBeCloseTo(-forward.difference, 9);
      expect(swapped.margin).toBeCloseTo(forward.margin, 9);
      expect(swapped.chance).toBe(forward.chance);
      expect(forward.chance).toBeGreaterThanOrEqual(0);
      expect(forward.chance).toBeLessThanOrEqual(1);
    }),
    { numRuns: 50 },
  );
});
