/** Tests the kernel code coverage that the simulator collects from V8. */
import { existsSync, readFileSync } from "node:fs";
import { transformSync } from "esbuild";
import { expect, test } from "vitest";
import type { WorkerCoverage } from "../../../../sim/cli/coverage/worker-protocol.ts";
import { describeHunt } from "../../../../sim/cli/output/hunt-summary.ts";
import { lineKindsOf } from "../../../../sim/cli/coverage/script-line-coverage.ts";
import { COVERAGE_EXCLUSIONS } from "../../../../sim/cli/coverage/coverage-exclusions.ts";
import { createCoverageAccumulator } from "../../../../sim/cli/coverage/kernel-coverage.ts";
import { runTasks } from "../../../../sim/cli/workers/task-runner.ts";

const SOURCE = `export function first(list: readonly number[], at: number): number {
  if (at < 0) {
    return refuse(at);
  }
  return list[at] ?? 0;
}

function refuse(at: number): number {
  return [at].map((each) => -each).length;
}

export const second = (): number => 2;
`;
const { code, map } = transformSync(SOURCE, {
  loader: "ts",
  sourcemap: "external",
  sourcefile: "kernel/x.ts",
});

/** Builds a V8 coverage range from the first occurrence of `from` to the end of the following `to`. */
function range(from: string, to: string, count: number): WorkerCoverage[number]["ranges"][number] {
  const startOffset = code.indexOf(from);
  return { startOffset, endOffset: code.indexOf(to, startOffset) + to.length, count };
}

const whole = range("function first", "?? 0;\n}", 1);
const branch = range("{\n    return refuse", "}", 0);
const fallback = range("?? 0", "?? 0", 0);
const refuse = range("function refuse", ".length;\n}", 0);
const second = range("() => 2", "() => 2", 0);
const before: WorkerCoverage = [
  { functionName: "first", ranges: [whole, branch, fallback] },
  { functionName: "refuse", ranges: [refuse] },
  { functionName: "second", ranges: [second] },
];

test("the kernel coverage report lists functions that were never called and branches that were never taken", () => {
  const reached = createCoverageAccumulator(code, map);
  reached.add(before);
  expect(reached.result()).toEqual({
    functions: 3,
    entered: [{ file: "kernel/x.ts", line: 1, name: "first" }],
    neverEntered: [
      { file: "kernel/x.ts", line: 8, name: "refuse" },
      { file: "kernel/x.ts", line: 12, name: "second" },
    ],
    neverTaken: [{ file: "kernel/x.ts", line: 2, name: "first", text: "if (at < 0) {" }],
  });
});

test("does not count the bundler's module wrapper as a kernel function", () => {
  const reached = createCoverageAccumulator(code, map);
  reached.add([{ functionName: "kernel/x.ts", ranges: [whole] }, ...before.slice(1)]);
  expect(reached.result().entered).toEqual([]);
});

test("counts a function or branch as covered if any worker reached it", () => {
  const reached = createCoverageAccumulator(code, map);
  const inner = range("(each) => -each", "-each", 0);
  reached.add(before);
  reached.add([
    { functionName: "first", ranges: [whole] },
    { functionName: "refuse", ranges: [{ ...refuse, count: 1 }] },
    { functionName: "", ranges: [inner] },
    { functionName: "second", ranges: [second] },
  ]);
  const { entered, neverEntered, neverTaken } = reached.result();
  expect(entered.map(({ name }) => name)).toEqual(["first", "refuse"]);
  expect(neverEntered.map(({ name }) => name)).toEqual(["in refuse", "second"]);
  expect(neverTaken).toEqual([]);
});

test("collects kernel coverage from a real run without changing the run's digest", async () => {
  const script = "seed 1\ncluster 1\nat 500ms upload c1 /site/current #7 files=1 to n1\n";
  const task = { of: { script } };
  const names: string[] = [];
  const never: string[] = [];
  const [counted] = await runTasks({}, [task], {
    reached({ entered, neverEntered }) {
      names.push(...entered.map(({ file, name }) => `${file} ${name}`));
      never.push(...neverEntered.map(({ file, name }) => `${file} ${name}`));
    },
  });
  const [plain] = await runTasks({}, [task]);
  expect(counted?.digest).toBe(plain?.digest);
  expect(names).toEqual(
    expect.arrayContaining(["kernel/server/dispatch/step.ts step", "kernel/client/upload/uploader.ts step"]),
  );
  expect(never).toContain("kernel/core/base/assert.ts unreachable");
});

test("every function and test file named in COVERAGE_EXCLUSIONS still exists", () => {
  expect(COVERAGE_EXCLUSIONS).not.toEqual([]);
  for (const { file, names, reason, test: path } of COVERAGE_EXCLUSIONS) {
    if (path !== null) expect(existsSync(path), `${file}: ${path}`).toBe(true);
    expect(existsSync(file), `${file}: ${reason}`).toBe(true);
    const text = readFileSync(file, "utf8");
    // Skip the synthetic names that V8 gives to class field initialisers.
    for (const name of (names ?? []).filter((each) => !each.startsWith("<")))
      expect(text, `${file} has no ${name}`).toMatch(new RegExp(`\\b${name.replace("in ", "")}\\b`));
  }
});

test("the simulator reports which kinds of script line had no effect in any run", () => {
  expect(lineKindsOf("at 1500ms when n1 cleaning nth=2 call=sync:3 +5ms fail n1 sync io count=2")).toEqual([
    "when cleaning",
    "fail sync io",
  ]);
  expect(lineKindsOf("fail n2 sync io: no such call was made")).toEqual(["fail sync io"]);
  expect(lineKindsOf("cluster 3 disk=weak")).toEqual([]);
  const result = {
    name: "seed 1",
    trouble: null,
    digest: "00",
    steps: 1,
    time: 1,
    serverTime: 1,
    excused: 0,
    excuses: {},
    convergedAfter: 1,
    isValid: true,
    marks: {},
    faults: {},
    cells: {},
    lines: {
      done: { pause: 1, "fail sync io": 2, "fail link io": 2 },
      idle: { "fail sync io": 2, "fail link io": 1 },
    },
  };
  expect(describeHunt([result], 1)).toContain("script lines that never had an effect, 1: fail sync io");
});
