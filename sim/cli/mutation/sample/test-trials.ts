/**
 * Runs unit tests against the sampled mutants that seeds did not kill, in an instrumented copy of the sources.
 *
 * One pass without mutants records the hits of each test file. A mutant then runs only the files that passed and in
 * which it acts, starting with those that mirror its source file, and stops at the first failure.
 */
import { appendFile, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { startProgress } from "../../output/progress.ts";
import { forEachInParallel } from "../../workers/parallel.ts";
import { runVitest, withSourceCopy } from "../test-runner.ts";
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

/** The script that Vitest runs before every test file. */
const SETUP_FILE = "test/support/typescript.setup.ts";
const RECORD_HITS = '(await import("./mutant-hits.setup.ts")).recordMutantHits();';

/** Returns a verdict for each of the survivors, and the test files that are unusable because they fail without mutants. */
export function judgeByTests(
  { instrumented }: Sample,
  survivors: readonly SampledMutant[],
  {
    files,
    jobs,
    memoise,
  }: { readonly files: readonly string[]; readonly jobs: number | null; readonly memoise: Memoise },
): Promise<{ readonly verdicts: ReadonlyMap<number, TestVerdict>; readonly failing: readonly string[] }> {
  return withSourceCopy(async (directory, abortSignal) => {
    for (const [file, text] of instrumented) await writeFile(join(directory, file), text);
    await appendFile(join(directory, SETUP_FILE), RECORD_HITS);

    async function measure(batch: readonly string[]): Promise<readonly FileBaseline[]> {
      const run = await runVitest(directory, batch, BASELINE_TIMEOUT_MS, abortSignal);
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

    async function findFailure(id: number, batch: readonly FileBaseline[]): Promise<string | null> {
      const timeoutMs = batch.reduce((sum, { ms }) => sum + HANG_FACTOR * ms, HANG_ALLOWANCE_MS);
      const args = [...batch.map(({ file }) => file), "--bail=1"];
      const run = await runVitest(directory, args, timeoutMs, abortSignal, { [ACTIVE_VARIABLE]: `[${id}]` });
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

    const verdicts = new Map<number, TestVerdict>();
    const judging = startProgress(survivors.length, process.stderr, "survivors tried with unit tests");
    await forEachInParallel(survivors, jobs, async ({ id, file }) => {
      const closeness = (test: FileBaseline): number => commonPrefixLength(test.file, `test/unit/${file}`);
      const acting = baselines
        .filter(({ hits }) => (hits[id] ?? 0) > 0)
        .toSorted((a, b) => closeness(b) - closeness(a) || a.ms - b.ms || (a.file < b.file ? -1 : 1));
      let killedBy: string | null = null;
      for (const batch of [
        acting.slice(0, FIRST_BATCH_FILES),
        ...batchesOf(acting.slice(FIRST_BATCH_FILES)),
      ]) {
        if (killedBy !== null || batch.length === 0) break;
        killedBy = await memoise([id, ...batch.map((test) => test.file)], () => findFailure(id, batch));
      }
      const reaching = baselines.filter(({ hits }) => id in hits).length;
      judging.count(verdicts.set(id, { reaching, acting: acting.length, killedBy }).size);
    }).finally(() => judging.end());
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
