/**
 * Runs test files against the sampled mutants that seeds or scripts did not kill, in an instrumented copy of the sources.
 *
 * One pass without mutants records the hits of each test file. A mutant then runs only the files that passed and in
 * which it acts: first alone, with the files that mirror its source file, and then together with the other survivors.
 * A shared failure is bisected, and only a run with one active mutant kills it.
 */
import { appendFile, readFile, writeFile } from "node:fs/promises";
import { availableParallelism } from "node:os";
import { join } from "node:path";
import { startProgress } from "../../output/progress.ts";
import { forEachInParallel } from "../../workers/parallel.ts";
import { runVitest, SETUP_FILE, withSourceCopy } from "../test-runner.ts";
import type { Sample, SampledMutant } from "./draw-sample.ts";
import type { Memoise } from "./journal.ts";
import { ACTIVE_VARIABLE, type Hits } from "./switches.ts";

export type TestVerdict = {
  /** Number of passing test files that execute the mutated code. In `acting` of them, the mutant changes something. */
  readonly reaching: number;
  readonly acting: number;
  /** The first test that failed as `FILE > title`, or `hang` or `crash`. Null if all passed. */
  readonly killedBy: string | null;
};

type FileBaseline = { readonly file: string; readonly hits: Hits; readonly ms: number };

/** Starting Vitest takes seconds, so each start runs a batch of files. A batch is also the unit of the journal. */
const BATCH_FILES = 40;
const FIRST_BATCH_FILES = 4;
const BASELINE_TIMEOUT_MS = 1_800_000;
/** A batch hangs if it takes this many times as long as without the mutant, plus an allowance for a loaded machine. */
const HANG_FACTOR = 10;
const HANG_ALLOWANCE_MS = 90_000;

const RECORD_HITS = '(await import("./mutant-hits.setup.ts")).recordMutantHits();';

/** Returns a verdict for each of the survivors, and the test files that are unusable because they fail without mutants. */
export function judgeByTests(
  { instrumented }: Sample,
  survivors: readonly SampledMutant[],
  {
    files,
    filters,
    jobs,
    memoise,
  }: {
    readonly files: readonly string[];
    /** Options of Vitest that select tests within the files. */
    readonly filters: readonly string[];
    readonly jobs: number | null;
    readonly memoise: Memoise;
  },
): Promise<{ readonly verdicts: ReadonlyMap<number, TestVerdict>; readonly failing: readonly string[] }> {
  return withSourceCopy(async (directory, abortSignal) => {
    for (const [file, text] of instrumented) await writeFile(join(directory, file), text);
    await appendFile(join(directory, SETUP_FILE), RECORD_HITS);

    async function measure(batch: readonly string[]): Promise<readonly FileBaseline[]> {
      const run = await runVitest(directory, [...batch, ...filters], BASELINE_TIMEOUT_MS, abortSignal);
      if (typeof run === "string") throw new Error(`the unit tests did not finish without mutants: ${run}`);
      const passed = run.passedFiles
        .filter((file) => batch.includes(file))
        .map(async (file) => {
          const recorded = await readFile(join(directory, `${file}.hits`), "utf8").catch(
            () => '{"hits":{},"ms":0}',
          );
          return { ...(JSON.parse(recorded) as FileBaseline), file };
        });
      return await Promise.all(passed);
    }

    async function findFailure(
      ids: readonly number[],
      batch: readonly FileBaseline[],
    ): Promise<string | null> {
      const timeoutMs = batch.reduce((sum, { ms }) => sum + HANG_FACTOR * ms, HANG_ALLOWANCE_MS);
      const args = [...batch.map(({ file }) => file), ...filters, "--bail=1"];
      const run = await runVitest(directory, args, timeoutMs, abortSignal, {
        env: { [ACTIVE_VARIABLE]: JSON.stringify(ids) },
        // Large batches run one after another, so each may use all CPUs.
        workers: batch.length > FIRST_BATCH_FILES ? (jobs ?? availableParallelism()) : 1,
      });
      if (run === "DIED") throw new Error("another process killed the unit tests");
      if (run === "TIMED OUT") return "hang";
      const failed = run.tests.find(({ status }) => status === "failed");
      if (failed !== undefined) return `${failed.file} > ${failed.fullName}`;
      return batch.every(({ file }) => run.passedFiles.includes(file)) ? null : "crash";
    }

    const baselines: FileBaseline[] = [];
    const measuring = startProgress(files.length, process.stderr, "test files run without mutants");
    await forEachInParallel(batchesOf(files), jobs, async (batch) => {
      measuring.count(baselines.push(...(await memoise(batch, () => measure(batch)))));
    }).finally(() => measuring.end());

    const killers = new Map<number, string>();
    const actsIn = (id: number, { hits }: FileBaseline): boolean => (hits[id] ?? 0) > 0;
    async function runTrial(candidates: readonly number[], tests: readonly FileBaseline[]): Promise<void> {
      const ids = candidates.filter((id) => !killers.has(id) && tests.some((test) => actsIn(id, test)));
      const batch = tests.filter((test) => ids.some((id) => actsIn(id, test)));
      const [first] = ids;
      if (first === undefined) return;
      const failure = await memoise([ids, batch.map(({ file }) => file)], () => findFailure(ids, batch));
      if (failure === null) return;
      if (ids.length === 1) return void killers.set(first, failure);
      const failed = batch.filter(({ file }) => !failure.includes(" > ") || failure.startsWith(`${file} > `));
      const half = Math.ceil(ids.length / 2);
      for (const part of [ids.slice(0, half), ids.slice(half)]) await runTrial(part, failed);
      await runTrial(
        ids,
        batch.filter((test) => !failed.includes(test)),
      );
    }

    // Quick files come first, so that fewer failures have to be bisected with slow ones.
    const batches = batchesOf(baselines.toSorted((a, b) => a.ms - b.ms || (a.file < b.file ? -1 : 1)));
    const judging = startProgress(
      survivors.length + batches.length,
      process.stderr,
      "test batches run with mutants",
    );
    let done = 0;
    try {
      await forEachInParallel(survivors, jobs, async ({ id, file }) => {
        const closeness = (test: FileBaseline): number => commonPrefixLength(test.file, `test/unit/${file}`);
        const acting = batches.flat().filter((test) => actsIn(id, test));
        await runTrial(
          [id],
          acting.toSorted((a, b) => closeness(b) - closeness(a) || a.ms - b.ms).slice(0, FIRST_BATCH_FILES),
        );
        judging.count((done += 1));
      });
      for (const batch of batches) {
        await runTrial(
          survivors.map(({ id }) => id),
          batch,
        );
        judging.count((done += 1));
      }
    } finally {
      judging.end();
    }
    const verdictOf = (id: number): TestVerdict => ({
      reaching: baselines.filter(({ hits }) => id in hits).length,
      acting: baselines.filter((test) => actsIn(id, test)).length,
      killedBy: killers.get(id) ?? null,
    });
    const verdicts = new Map(survivors.map(({ id }) => [id, verdictOf(id)]));
    return { verdicts, failing: files.filter((file) => !baselines.some((test) => test.file === file)) };
  });
}

function batchesOf<Item>(items: readonly Item[]): readonly (readonly Item[])[] {
  return Array.from({ length: Math.ceil(items.length / BATCH_FILES) }, (_, at) =>
    items.slice(at * BATCH_FILES, (at + 1) * BATCH_FILES),
  );
}

function commonPrefixLength(a: string, b: string): number {
  let length = 0;
  while (length < a.length && a[length] === b[length]) length += 1;
  return length;
}
