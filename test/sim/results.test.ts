/** Results of shards: whichever way they are put together, the same comes out. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import fc from "fast-check";
import { expect, test } from "vitest";
import { describeHunt } from "../../sim/cli/hunt-text.ts";
import { describeMap } from "../../sim/cli/hunt.ts";
import type { Result } from "../../sim/cli/result.ts";
import { mergeReach, mergeResults, readResults, writeLines } from "../../sim/cli/results.ts";
import { CELLS, FAULT_NAMES } from "../../sim/script/kinds.ts";

const count = fc.integer({ min: 1, max: 9 });
/** Equal seeds have equal results, as a run of them has. */
function resultOf(seed: number): Result {
  const [result] = fc.sample(
    fc.record<Result>({
      name: fc.constant(`seed ${seed}`),
      trouble: fc.option(fc.constantFrom("acked_lost: n1", "two runs differed"), { nil: null }),
      digest: fc.constant(`digest of ${seed}`),
      steps: count,
      time: count,
      serverTime: count,
      isValid: fc.boolean(),
      excused: fc.nat(2),
      excuses: fc.dictionary(fc.constantFrom("never_whole", "outside"), count),
      convergedAfter: fc.option(fc.nat(9), { nil: null }),
      marks: fc.dictionary(fc.constantFrom("recovered", "signing"), count),
      faults: fc.dictionary(fc.constantFrom(...FAULT_NAMES), count, { maxKeys: 3 }),
      cells: fc.dictionary(fc.constantFrom(...CELLS), count, { maxKeys: 3 }),
    }),
    { numRuns: 1, seed },
  );
  if (result === undefined) throw new Error("one is drawn");
  return result;
}

const shard = fc
  .array(fc.integer({ min: 1, max: 40 }), { maxLength: 12 })
  .map((seeds) => seeds.map(resultOf));

test("shards are merged in any order and grouping, and more than once", () => {
  fc.assert(
    fc.property(shard, shard, shard, (a, b, c) => {
      const all = mergeResults([...a, ...b, ...c]);
      expect(mergeResults([...mergeResults([...a, ...b]), ...c])).toEqual(all);
      expect(mergeResults([...a, ...mergeResults([...b, ...c])])).toEqual(all);
      expect(mergeResults([...c, ...b, ...a])).toEqual(all);
      expect(mergeResults([...all, ...all, ...b])).toEqual(all);
      // Marks, cells and failures are sums over these, so that what is said of them is the same, too.
      expect(describeHunt(mergeResults([...all, ...c]), null)).toBe(describeHunt(all, null));
      expect(describeMap(mergeResults([...b, ...all]))).toBe(describeMap(all));
    }),
    { numRuns: 60 },
  );
});

test("a function counts as entered when one campaign has entered it", async () => {
  const at = (line: number, name: string) => ({ file: "kernel/x.ts", line, name });
  const [outer, inner, other] = [at(1, "outer"), at(2, "in outer"), at(9, "other")];
  // The first campaign knows nothing of what is inside a function that it never entered.
  const first = { functions: 2, entered: [other], neverEntered: [outer], neverTaken: [] };
  const second = { functions: 3, entered: [outer], neverEntered: [inner, other], neverTaken: [] };
  const merged = { functions: 3, entered: [outer, other], neverEntered: [inner], neverTaken: [] };
  expect(mergeReach([first, second])).toEqual(merged);
  expect(mergeReach([second, merged, first])).toEqual(merged);
  const folder = mkdtempSync(join(tmpdir(), "ciruela-results-"));
  try {
    const [one, two, old] = ["one", "two", "old"].map((name) => join(folder, name)) as [
      string,
      string,
      string,
    ];
    await writeLines(one, { results: [resultOf(1)], reach: first });
    await writeLines(two, { results: [resultOf(2)], reach: second });
    await writeLines(old, { results: [resultOf(3)], reach: null });
    expect(await readResults([one, old, two])).toEqual({
      results: [1, 3, 2].map(resultOf),
      reach: merged,
    });
    expect((await readResults([old])).reach).toBeNull();
  } finally {
    rmSync(folder, { recursive: true });
  }
});

test("one seed with two digests is no result", () => {
  expect(() => mergeResults([resultOf(1), { ...resultOf(1), digest: "another" }])).toThrow(
    "seed 1 has two digests",
  );
});

test("a map names the cells that were never seen", () => {
  const result = { ...resultOf(1), cells: { "crash_weak committing": 3 } };
  const text = describeMap([result]);
  expect(text).toMatch(new RegExp(`1 seeds; 1 of ${CELLS.length} cells seen`));
  expect(text).toMatch(/never: .*crash_weak fetching/);
  expect(text).not.toMatch(/never: .*crash_weak committing/);
});
