/** Runs `mutate` with the real simulator and unit tests, and checks how its workers handle a mutant that does not end. */
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { readProjectSource } from "../../sim/cli/mutation/mutant-file.ts";
import { drawSample } from "../../sim/cli/mutation/sample/draw-sample.ts";
import type { MutationScore } from "../../sim/cli/mutation/sample/score-report.ts";
import { startSeedRunner } from "../../sim/cli/mutation/sample/seed-runner.ts";
import { judgeByTests } from "../../sim/cli/mutation/sample/test-trials.ts";
import { runSimulatorInProcess } from "../simulation/cli/run-simulator.ts";

const FILE = "kernel/core/base/assert.ts";

/** A sample of three mutants of `assert`: an infinite loop, one without an effect, and one that acts at load time. */
async function drawPlantedSample() {
  const planted = `function plant(a: number): number {
    if (a > 1) for (;;);
    if (a < 1) return 0;
    return a;
  }
  function load(a: number): number { return a - 1; }
  const LOADED = load(2);
  `;
  const source =
    planted + readProjectSource(FILE).replace("if (!condition)", "if (plant(LOADED) > 9 || !condition)");
  const sample = await drawSample(new Map([[FILE, source]]), 1, Infinity);
  const find = (text: string) => sample.mutants.find(({ replacement }) => replacement === text)!;
  return {
    sample,
    loop: find("a >= 1"),
    harmless: find("a <= 1"),
    atLoad: find("a + 1"),
    fatal: find("!(plant(LOADED) > 9 || !condition)"),
  };
}

test("a worker reports an infinite loop as a hang, even if a mutant at load time causes it, and is then replaced", async () => {
  const { sample, loop, harmless, atLoad } = await drawPlantedSample();
  const runner = await startSeedRunner(sample);
  onTestFinished(() => runner.end());
  const run = (active: number[], cpuSecondsMax: number, activeAtLoad: number[] = []) =>
    runner.run({ seed: 4, active, activeAtLoad, cpuSecondsMax });
  expect(await run([loop.id], 1)).toMatchObject({ failure: "hang" });
  const passed = await run([harmless.id], 300);
  expect(passed.failure).toBeNull();
  expect(passed.atLoad).toContain(atLoad.id);
  expect((await run([atLoad.id], 1, [atLoad.id])).failure).toBe("hang");
});

test("unit tests kill a mutant that breaks them, but not a harmless one", async () => {
  const { sample, harmless, fatal } = await drawPlantedSample();
  const files = ["test/unit/kernel/block-scheduling/blocks/block-states.test.ts"];
  const { verdicts, failing } = await judgeByTests(sample, [harmless, fatal], {
    filters: [],
    files,
    jobs: 1,
    memoise: (_, run) => run(),
  });
  expect(failing).toEqual([]);
  expect(verdicts.get(harmless.id)).toEqual({ reaching: 1, acting: 1, killedBy: null });
  expect(verdicts.get(fatal.id)?.killedBy).toMatch(/^crash$|block-states.test.ts > /);
});

test("mutate stops at its time limit, resumes from its journal, and prints diffs that git can apply", async () => {
  const directory = mkdtempSync(join(tmpdir(), "ciruela-score-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const args = "mutate kernel/gossip --size 4 --seeds 3..4 --no-tests --json --jobs 1 --journal".split(" ");
  const run = (...more: string[]) => runSimulatorInProcess(...args, join(directory, "journal"), ...more);
  expect(await run("--minutes", "0")).toMatchObject({ code: 75, out: "" });
  const { code, out } = await run();
  expect(code).toBe(0);
  expect(await run("--minutes", "0")).toMatchObject({ code: 0, out });
  const { modules, mutants } = JSON.parse(out) as MutationScore;
  expect(modules).toMatchObject({ gossip: { mutants: 4 } });
  for (const { diff } of mutants) execFileSync("git", ["apply", "--check"], { input: `${diff}\n` });
});
