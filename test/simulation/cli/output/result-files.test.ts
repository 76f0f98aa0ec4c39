/** Tests merging the results of simulation shards. The outcome must not depend on the order or grouping. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { sampleUnbiased } from "../../../../sim/scenarios/fast-check/run-arbitraries.ts";
import { describeHunt } from "../../../../sim/cli/output/hunt-summary.ts";
import { formatFaultPhaseTable } from "../../../../sim/cli/commands/hunt.ts";
import type { SeedResult } from "../../../../sim/cli/output/seed-result.ts";
import {
  mergeKernelCoverage,
  mergeResults,
  readResultFiles,
  writeResultFile,
} from "../../../../sim/cli/output/result-files.ts";
import { FAULT_PHASE_CELLS, FAULT_NAMES } from "../../../../sim/scenarios/script/fault-kinds.ts";

const count = fc.integer({ min: 1, max: 9 });
/** Generates an arbitrary result that depends only on the seed, as the result of a real run does. */
function resultOf(seed: number): SeedResult {
  const [result] = sampleUnbiased(
    fc.record<SeedResult>({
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
      cells: fc.dictionary(fc.constantFrom(...FAULT_PHASE_CELLS), count, { maxKeys: 3 }),
    }),
    seed,
    1,
  );
  if (result === undefined) throw new Error("the sample must contain one result");
  return result;
}

const shard = fc
  .array(fc.integer({ min: 1, max: 40 }), { maxLength: 12 })
  .map((seeds) => seeds.map(resultOf));

test("merging shard results is commutative, associative and idempotent", async () => {
  await fc.assert(
    fc.property(shard, shard, shard, (a, b, c) => {
      const all = mergeResults([...a, ...b, ...c]);
      expect(mergeResults([...mergeResults([...a, ...b]), ...c])).toEqual(all);
      expect(mergeResults([...a, ...mergeResults([...b, ...c])])).toEqual(all);
      expect(mergeResults([...c, ...b, ...a])).toEqual(all);
      expect(mergeResults([...all, ...all, ...b])).toEqual(all);
      // The reports are sums over the merged results, so they must be identical too.
      expect(describeHunt(mergeResults([...all, ...c]), null)).toBe(describeHunt(all, null));
      expect(formatFaultPhaseTable(mergeResults([...b, ...all]))).toBe(formatFaultPhaseTable(all));
    }),
    { numRuns: 60 },
  );
});

test("merged coverage counts a function as covered if any shard called it", async () => {
  const at = (line: number, name: string) => ({ file: "kernel/x.ts", line, name });
  const [outer, inner, other] = [at(1, "outer"), at(2, "in outer"), at(9, "other")];
  // The first shard never called `outer`, so it does not know about the function nested in it.
  const first = { functions: 2, entered: [other], neverEntered: [outer], neverTaken: [] };
  const second = { functions: 3, entered: [outer], neverEntered: [inner, other], neverTaken: [] };
  const merged = { functions: 3, entered: [outer, other], neverEntered: [inner], neverTaken: [] };
  expect(mergeKernelCoverage([first, second])).toEqual(merged);
  expect(mergeKernelCoverage([second, merged, first])).toEqual(merged);
  const directory = mkdtempSync(join(tmpdir(), "ciruela-results-"));
  try {
    const [one, two, old] = ["one", "two", "old"].map((name) => join(directory, name)) as [
      string,
      string,
      string,
    ];
    await writeResultFile(one, { results: [resultOf(1)], reach: first });
    await writeResultFile(two, { results: [resultOf(2)], reach: second });
    await writeResultFile(old, { results: [resultOf(3)], reach: null });
    expect(await readResultFiles([one, old, two])).toEqual({
      results: [1, 3, 2].map(resultOf),
      reach: merged,
    });
    expect((await readResultFiles([old])).reach).toBeNull();
  } finally {
    rmSync(directory, { recursive: true });
  }
});

test("mergeResults throws when two results for the same seed have different run digests", () => {
  expect(() => mergeResults([resultOf(1), { ...resultOf(1), digest: "another" }])).toThrow(
    "seed 1 has two digests",
  );
});

test("the coverage map lists the fault and phase combinations that never occurred", () => {
  const result = { ...resultOf(1), cells: { "crash_weak committing": 3 } };
  const text = formatFaultPhaseTable([result]);
  expect(text).toMatch(new RegExp(`1 seeds; 1 of ${FAULT_PHASE_CELLS.length} cells seen`));
  expect(text).toMatch(/never: .*crash_weak fetching/);
  expect(text).not.toMatch(/never: .*crash_weak committing/);
});
