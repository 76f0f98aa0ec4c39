/** Tests the parts of `mutate` without running the simulator. `test/system/mutation-score.system.ts` runs the whole command. */
import { appendFileSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { runInNewContext } from "node:vm";
import { expect, onTestFinished, test } from "vitest";
import { drawSample } from "../../../sim/cli/mutation/sample/draw-sample.ts";
import { openJournal, OutOfTimeError } from "../../../sim/cli/mutation/sample/journal.ts";
import type { SeedOutcome, SeedTask } from "../../../sim/cli/mutation/sample/seed-runner.ts";
import { judgeBySeeds, runBaselines } from "../../../sim/cli/mutation/sample/seed-trials.ts";
import * as $sample from "../../../sim/cli/mutation/sample/switches.ts";

const SOURCE = `const LIMIT = 1 + 1; // «non-ASCII» text shifts byte offsets
function record(log, a, b) {
  if (a < b && (log.push("clause") > LIMIT || b - a === 1)) log.push(a + b >= LIMIT ? "x" : "y");
  else if (a !== b) log.push("other" + a);
  assert(log.length < 9);
  log.push(a - (b - 1) - 1);
}
`;
const draw = (seed: number, size: number, source = SOURCE) =>
  drawSample(new Map([["a.ts", source]]), seed, size);

test("each switch behaves like its mutant's text, and reports no hit only if the mutant changes nothing", async () => {
  const { mutants, instrumented } = await draw(1, Infinity);
  const compile = (text: string): ((a: number, b: number) => string) =>
    runInNewContext(`${text}; (a, b) => { const log = []; record(log, a, b); return log.join(); }`, {
      $sample,
      assert: () => {},
    });
  const [original, switched] = [
    compile(SOURCE),
    compile(instrumented.get("a.ts")!.replace(/^import .*?;/, "")),
  ];
  expect(new Set(mutants.map(({ operator }) => operator)).size).toBe(6);
  expect(mutants.filter(({ diff }) => /^\+.*(LIMIT = |length <=|"other" -)/m.test(diff))).toEqual([]);
  for (const { id, start, end, replacement, diff } of mutants) {
    const mutated = compile(SOURCE.slice(0, start) + replacement + SOURCE.slice(end));
    for (let input = 0; input < 16; input++) {
      const [a, b] = [input >> 2, input & 3];
      $sample.activate([id]);
      expect(switched(a, b), diff).toBe(mutated(a, b));
      $sample.activate([]);
      $sample.takeHits();
      expect(switched(a, b)).toBe(original(a, b));
      if (($sample.takeHits()[id] ?? 0) === 0) expect(mutated(a, b), diff).toBe(original(a, b));
    }
  }
});

test("a sample depends on its seed, is a prefix of a larger one, and survives an unrelated edit", async () => {
  const changesOf = async (...args: Parameters<typeof draw>) =>
    (await draw(...args)).mutants.map(({ replacement }) => replacement);
  expect((await changesOf(1, 9, `// a new line\n${SOURCE}`)).slice(0, 5)).toEqual(await changesOf(1, 5));
  expect(await changesOf(2, 5)).not.toEqual(await changesOf(1, 5));
});

test("only a run with one active mutant kills it, and a shared run does not count for a mutant that another one hides", async () => {
  // Mutant 0 fails seed 9 unless mutant 1 hides it. Mutants 2 and 3 fail only together. Mutant 4 never acts, mutant 5 is
  // never reached, and mutant 6 acts only in seed 10, which fails anyway.
  const tasks: SeedTask[] = [];
  const run = async (task: SeedTask): Promise<SeedOutcome> => {
    const { seed } = tasks[tasks.push(task) - 1]!;
    const has = (id: number): boolean => task.active.includes(id);
    const fails = seed === 10 || (seed === 9 && has(0) && !has(1)) || (has(2) && has(3));
    const hits = { 0: has(1) ? 0 : 1, 1: 1, 2: 1, 3: 1, 4: 0, ...(seed === 10 ? { 6: 1 } : {}) };
    const features = seed === 8 ? ["common", "rare"] : ["common"];
    return { failure: fails ? "went_back" : null, steps: seed, seconds: 0, hits, features, atLoad: [] };
  };
  const options = { seeds: [1, 2, 3, 4, 5, 6, 7, 8, 9, 10], runsMax: 9, jobs: 3, run };
  const baselines = await runBaselines(options);
  const verdicts = await judgeBySeeds(7, baselines, options);
  expect(verdicts.map(({ killedBy }) => killedBy?.seed)).toEqual([9, ...Array(6).fill(undefined)]);
  expect(verdicts.map(({ tried }) => tried.size)).toEqual([9, 9, 9, 9, 0, 0, 0]);
  expect(verdicts.map(({ reaching }) => reaching)).toEqual([9, 9, 9, 9, 9, 0, 0]);
  expect(tasks.some(({ active }) => active.length === 4)).toBe(true);
  const limited = await judgeBySeeds(7, baselines, { ...options, runsMax: 4 });
  expect([...limited[1]!.tried]).toEqual([8, 1, 2, 3]); // the most features, then the shortest runs
});

test("a journal returns saved results after an interrupted write, but not after its inputs have changed", async () => {
  const directory = mkdtempSync(join(tmpdir(), "ciruela-journal-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const file = join(directory, "journal");
  const open = (source: string, hasTime: boolean) => openJournal(file, () => hasTime)([source]);
  await open("old", true)("a", async () => 1);
  appendFileSync(file, '\n["torn');
  await open("old", true)("b", async () => 2);
  expect(await Promise.all(["a", "b"].map((key) => open("old", false)(key, async () => 0)))).toEqual([1, 2]);
  await expect(open("new", false)("a", async () => 0)).rejects.toThrow(OutOfTimeError);
  writeFileSync(file, "another file\n");
  expect(() => open("old", true)).toThrow("cannot be used as a journal");
});

test("a mutant that keeps runs from reaching most code does not use up the runs of the others", async () => {
  // Mutant 1 acts at start-up, but fails seed 4 only if mutant 0 lets the run continue.
  const run = async ({ seed, active }: SeedTask): Promise<SeedOutcome> => {
    const continues = !active.includes(0);
    const failure = continues && seed === 4 && active.includes(1) ? "went_back" : null;
    const hits = { 0: 1, 1: 1, ...(continues ? { 2: 0, 3: 0 } : {}) };
    return { failure, steps: seed, seconds: 0, hits, features: [], atLoad: [] };
  };
  const options = { seeds: [1, 2, 3, 4], runsMax: 4, jobs: 1, run };
  const verdicts = await judgeBySeeds(2, await runBaselines(options), options);
  expect(verdicts.map(({ killedBy, tried }) => [killedBy?.seed, tried.size])).toEqual([
    [undefined, 4],
    [4, 4],
  ]);
});
