/** @module-tag quick */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { chooseCheapestCover } from "../../../../sim/cli/coverage/cheapest-cover.ts";

test("prefers two cheap runs to an expensive one, which it takes only for the last probe", () => {
  const expensive = { seconds: 10, probes: [1, 2, 3, 4, 5] };
  const cheap = [
    { seconds: 1, probes: [1, 2] },
    { seconds: 1, probes: [3, 4] },
  ];
  const redundant = { seconds: 1, probes: [1] };
  const runs = [expensive, redundant, ...cheap];
  expect([...chooseCheapestCover(runs, 0.75)]).toEqual(cheap);
  expect([...chooseCheapestCover(runs, 1)]).toEqual([...cheap, expensive]);
});

test("the chosen runs reach the requested share of the probes", async () => {
  const run = fc.record({ seconds: fc.integer({ min: 1, max: 9 }), probes: fc.uniqueArray(fc.nat(20)) });
  const countProbes = (runs) => new Set([...runs].flatMap(({ probes }) => probes)).size;
  const property = fc.property(fc.array(run), fc.constantFrom(0.25, 0.75, 1), (runs, share) => {
    expect(countProbes(chooseCheapestCover(runs, share))).toBeGreaterThanOrEqual(share * countProbes(runs));
  });
  await fc.assert(property, { seed: 1 });
});
