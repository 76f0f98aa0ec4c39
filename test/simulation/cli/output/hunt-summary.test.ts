/** Tests the summary that the `hunt` command prints. A cell is a combination of a fault and a server phase. */
import { expect, test } from "vitest";
import { describeFailureGroups, groupFailures } from "../../../../sim/cli/output/failure-groups.ts";
import { describeHunt, describeHuntBriefly } from "../../../../sim/cli/output/hunt-summary.ts";
import type { SeedResult } from "../../../../sim/cli/output/seed-result.ts";
import { FAULT_PHASE_CELLS, FAULT_NAMES } from "../../../../sim/scenarios/script/fault-kinds.ts";

const PASSING_RESULT: SeedResult = {
  name: "seed 1",
  trouble: null,
  digest: "00",
  steps: 100,
  time: 60_000_000,
  serverTime: 180_000_000,
  excused: 0,
  excuses: {},
  convergedAfter: 1_000_000,
  isValid: true,
  marks: {},
  faults: {},
  cells: {},
};
const countOnce = (names: readonly string[]): Record<string, number> =>
  Object.fromEntries(names.map((each) => [each, 1]));

test("the `hunt` summary lists the combinations of fault and server phase that no run covered", () => {
  const seen = {
    ...PASSING_RESULT,
    cells: countOnce(FAULT_PHASE_CELLS.slice(1)),
    faults: countOnce(FAULT_NAMES),
  };
  const text = describeHunt([seen], 10);
  expect(FAULT_PHASE_CELLS.length).toBeGreaterThanOrEqual(150);
  expect(text).toContain(`${FAULT_PHASE_CELLS.length - 1} of ${FAULT_PHASE_CELLS.length} cells seen`);
  expect(text).toContain("COVERAGE IS INCOMPLETE");
  expect(text).toContain(
    `cells never seen, 1 of ${FAULT_PHASE_CELLS.length}: ${FAULT_PHASE_CELLS[0]}\n`.trimEnd(),
  );
  expect(text).toContain("marks never seen");
  expect(text).not.toContain("faults never seen");
});

test("the brief summary has the verdict, the exempt runs and the number of gaps, and no lists", () => {
  const results = Array.from({ length: 30 }, (_, at) => ({ ...PASSING_RESULT, excused: at < 2 ? 3 : 0 }));
  expect(describeHuntBriefly(results, 10, null).split("\n")).toEqual([
    "30 seeds in 10 s, 0 failed, 300 events and 180 simulated seconds per second",
    "failure rate: below 1 in 10 seeds, with 95 % confidence",
    "runs with paths exempt from the convergence check: 2",
    expect.stringMatching(/^COVERAGE IS INCOMPLETE: \d+ items never occurred \(--verbose has the details\)$/),
  ]);
  expect(describeHuntBriefly(results, 10, null, true)).not.toContain("COVERAGE");
  const failed = describeHuntBriefly([...results, { ...PASSING_RESULT, trouble: "acked_lost" }], 10, null);
  expect(failed).toContain("1 failed");
  expect(failed).not.toContain("failure rate");
});

test("the `hunt` summary only counts a long list of gaps, and `merge` prints it", () => {
  const title = `cells never seen, ${FAULT_PHASE_CELLS.length} of ${FAULT_PHASE_CELLS.length}`;
  expect(describeHunt([PASSING_RESULT], 10)).toContain(`${title}\n  for the full lists, use --json`);
  expect(describeHunt([PASSING_RESULT], null)).toContain(`${title}: ${FAULT_PHASE_CELLS.join(", ")}`);
});

test("the `hunt` summary reports a combination of fault and server phase that occurred although it is listed as impossible", () => {
  const text = describeHunt([{ ...PASSING_RESULT, cells: { "pause down": 2 } }], 10);
  expect(text).toContain("lists them as impossible: pause down");
});

test("the `hunt` summary names a run that had no traffic before its first fault, and excludes it from the estimated failure rate", () => {
  const results = Array.from({ length: 30 }, (_, at) => ({
    ...PASSING_RESULT,
    name: `seed ${at}`,
    isValid: at !== 7,
  }));
  const text = describeHunt(results, 10);
  expect(text).toContain("before the first fault): 1: seed 7");
  expect(text).toContain("below 1 in 9 seeds,"); // Estimated from the 29 valid runs.
});

test("the `hunt` summary reports the percentage of runs in which some path was exempt from the convergence check", () => {
  const text = describeHunt([PASSING_RESULT, { ...PASSING_RESULT, name: "seed 2", excused: 2 }], null);
  expect(text).toContain("paths exempt from the convergence check: 2, in 50.0 % of the runs: seed 2");
});

test("reports how CPU time was split between new seeds, regression scripts and fast-check", () => {
  expect(
    describeHunt([PASSING_RESULT], 10, null, { seeds: 6, kept: 3, fastCheck: 1, variations: 0 }),
  ).toContain(
    "CPU time: 6.0 s (60 %) for new seeds, 3.0 s (30 %) for regression scripts, 1.0 s (10 %) for fast-check",
  );
});

test("the `hunt` summary groups failures by invariant, largest group first, and lists the shortest run first in each group", () => {
  const failure = (name: string, code: string, steps: number): SeedResult => ({
    ...PASSING_RESULT,
    name,
    code,
    steps,
    trouble: `${code}: cause\nmore`,
  });
  const groups = groupFailures([
    failure("seed 1", "acked_lost", 10),
    failure("seed 2", "not_converged", 900),
    { ...PASSING_RESULT, name: "seed 3" },
    failure("seed 4", "not_converged", 50),
  ]);
  expect(describeFailureGroups(groups, ({ name }) => `shrink ${name}`).split("\n")).toEqual([
    "failures by invariant:",
    "not_converged: 2 runs",
    "  seed 4: cause",
    "  seed 2: cause",
    "  to reduce the shortest run: shrink seed 4",
    "acked_lost: 1 run",
    "  seed 1: cause",
    "  to reduce the shortest run: shrink seed 1",
  ]);
});
