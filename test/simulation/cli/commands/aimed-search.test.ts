/** Runs the search of `hunt --since` with real workers, and compares its coverage with what the scripts must reach. */
import { readFileSync, rmSync } from "node:fs";
import { dirname } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { createAimedSearch } from "../../../../sim/cli/commands/aimed-search.ts";
import { describeChangeCoverage } from "../../../../sim/cli/coverage/change-coverage.ts";
import { runTasks } from "../../../../sim/cli/workers/task-runner.ts";

const FILE = "kernel/block-scheduling/stage-lifecycle.ts";
const COMMIT = `  view.out.push({ kind: "disk", download, purpose: { kind: "commit" }, request });`;
const EDIT = [
  "  // A comment has no code.",
  "  const isOdd = view.out.length < 0;",
  "  if (isOdd) {",
  "    view.out.pop();",
  "  }",
  "  if (isOdd) view.out.pop();",
];

test("lists the changed lines that never ran, and varies only the script that reached the others", async () => {
  const first = readFileSync(FILE, "utf8").split("\n").indexOf(COMMIT) + 1;
  const mutant = [{ file: FILE, before: COMMIT, after: [...EDIT, COMMIT].join("\n") }];
  const search = createAimedSearch(new Map([[FILE, new Set(EDIT.map((_, at) => first + at))]]), 1, {
    at: 0,
    of: 1,
  });
  const upload = "cluster 1\nat 2s upload c1 /site/reached #1 files=1 to n1";
  const tasks = ["cluster 2", upload, "cluster 2"].map((script) => ({ of: { script } }));
  const probes = search.listenTo({ of: (at) => tasks[at].of, extraKindOf: () => null });
  await runTasks({ mutant, jobs: 1 }, tasks, { probes });

  expect(describeChangeCoverage("main", search.coverage()).split("\n")).toEqual([
    "changed lines that never ran, or ran only in part:",
    `  ${FILE}  3 of 4; never: ${first + 3}; in part: ${first + 5}`,
    "3 of the 4 lines that changed since main have run (75.0 %), 1 of them only in part",
  ]);
  const variations = Array.from({ length: 20 }, (_, at) => search.variations.of(at).script);
  expect(new Set(variations).size).toBe(20);
  for (const script of variations) expect(script).toContain("\ncluster 1 ");
  const file = search.variations.argumentsOf(3).replace("--script ", "");
  onTestFinished(() => rmSync(dirname(file), { recursive: true }));
  expect(readFileSync(file, "utf8")).toContain(variations[3]);
});
