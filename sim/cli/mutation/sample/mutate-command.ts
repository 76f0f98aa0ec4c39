/** The `mutate` command: measures the simulator and the unit tests with a random sample of mechanical mutants. */
import { readdirSync } from "node:fs";
import { posix } from "node:path";
import { toFastCheckSeed } from "../../../scenarios/fast-check/seed-range.ts";
import {
  defineCommand,
  EXIT,
  flag,
  optional,
  printLine,
  SimUsageError,
  withDefault,
} from "../../command-spec.ts";
import {
  asInteger,
  asMinutes,
  asSeed,
  asSeeds,
  asText,
  JOBS_OPTION,
  POSITIONALS_MAX,
  rejectOption,
} from "../../options.ts";
import { readProjectSource } from "../mutant-file.ts";
import { drawSample } from "./draw-sample.ts";
import { openJournal, OutOfTimeError } from "./journal.ts";
import { countVerdicts, formatScore, toMutantResult } from "./score-report.ts";
import { type SeedTask, startSeedRunner } from "./seed-runner.ts";
import { judgeBySeeds, runBaselines, type SeedVerdict } from "./seed-trials.ts";
import { judgeByTests } from "./test-trials.ts";

const SAMPLE_SIZE_MAX = 10_000;
const SEEDS_MAX = 100_000;
/** As in a hunt, fast-check draws some scripts. The number is coprime with the cycle of templates, so none is omitted. */
const FAST_CHECK_ONE_IN = 5;

export const mutate = defineCommand({
  summary: "Measure the share of random mutants that seeds and unit tests kill",
  examples: ["--seed 7 --journal score.journal", "kernel/gossip --size 20 --seeds 1..100 --no-tests"],
  about: `Draws a sample of small mechanical mutations from the kernel, or from the given PATHs in it. Runs each mutant with
the seeds that reach it, then each survivor with the unit tests that reach it. Prints the survivors as diffs, and the
score of each module. Exits with status 1 if a seed or a test fails without a mutant, and with 75 if time runs out.`,
  words: ["[PATH...]", 0, POSITIONALS_MAX],
  options: {
    "--seed": withDefault("1", asSeed, "the seed that draws the sample"),
    "--size": withDefault("150", asInteger(1, SAMPLE_SIZE_MAX), "number of mutants"),
    "--seeds": withDefault("1..1000", asSeeds, "the range in which to look for reaching seeds"),
    "--runs": withDefault(
      "100",
      asInteger(1, SEEDS_MAX),
      "maximum number of reaching seeds to run for each mutant",
    ),
    "--tests": withDefault("test/unit", asText, "run only the unit tests under this path"),
    "--no-tests": flag("run only seeds, and no unit tests"),
    "--journal": optional("FILE", asText, "save every result in this file, and resume from it"),
    "--minutes": optional("N", asMinutes, "start no more runs after this time; needs --journal"),
    "--json": flag("print the score and every mutant as JSON"),
    ...JOBS_OPTION,
  },
  derive({ words, seeds: { from, to }, minutes, journal, tests }) {
    if (minutes !== null && journal === null)
      throw new SimUsageError("--minutes needs --journal FILE, from which the measurement can be resumed");
    if (to - from >= SEEDS_MAX) rejectOption("--seeds", `${from}..${to}`, `more than ${SEEDS_MAX} seeds`);
    const testFiles = listUnitTests().filter((file) => isUnder(file, tests));
    if (testFiles.length === 0)
      rejectOption("--tests", tests, "not a path with unit tests, such as test/unit/kernel");
    return { paths: words.length === 0 ? ["kernel"] : words, testFiles };
  },
  async run(args) {
    const { paths, testFiles, seed, size, runs, journal, minutes, json, jobs, "no-tests": noTests } = args;
    const { from, to } = args.seeds;
    const sample = await drawSample(readKernelSources(paths), seed, size);
    if (sample.mutants.length === 0)
      throw new SimUsageError(`there is nothing to mutate in ${paths.join(", ")}`);
    const deadline = performance.now() + (minutes ?? Infinity) * 60_000;
    const memoiseFor = openJournal(journal, () => performance.now() < deadline);
    const simulated = listSources("kernel", "adapters", "sim").filter(
      (file) => !/^sim\/(cli|reports)\//.test(file),
    );
    const inputs = [...sample.mutants.map(({ diff }) => diff), ...simulated.map(readProjectSource)];
    const memoise = memoiseFor(inputs);
    const runner = await startSeedRunner(sample);
    try {
      const options = {
        seeds: Array.from({ length: to - from + 1 }, (_, at) => from + at).map((each) =>
          each % FAST_CHECK_ONE_IN === 0 ? toFastCheckSeed(each) : each,
        ),
        runsMax: runs,
        jobs,
        run: (task: SeedTask) => memoise([task.seed, task.active], () => runner.run(task)),
      };
      const baselines = await runBaselines(options);
      const bySeeds = await judgeBySeeds(sample.mutants.length, baselines, options);
      runner.end();
      const survivors = sample.mutants.filter(({ id }) => bySeeds[id]?.killedBy === null);
      const byTests =
        noTests || survivors.length === 0
          ? null
          : await judgeByTests(sample, survivors, {
              files: testFiles,
              jobs,
              memoise: memoiseFor([
                ...inputs,
                ...listSources("test/unit", "test/support").map(readProjectSource),
              ]),
            });
      const mutants = sample.mutants.map((mutant) =>
        toMutantResult(mutant, bySeeds[mutant.id] as SeedVerdict, byTests?.verdicts.get(mutant.id) ?? null),
      );
      const failing = [
        ...baselines.flatMap((run) => (run.failure === null ? [] : [`seed ${run.seed} (${run.failure})`])),
        ...(byTests?.failing ?? []),
      ];
      const score = { seed, population: sample.population, failing, ...countVerdicts(mutants), mutants };
      printLine(json ? JSON.stringify(score) : formatScore(score));
      return failing.length === 0 ? EXIT.ok : EXIT.violation;
    } catch (error) {
      if (!(error instanceof OutOfTimeError)) throw error;
      process.stderr.write(`The time is up. Run the same command again to resume from ${journal}.\n`);
      return EXIT.unfinished;
    } finally {
      runner.end();
    }
  },
});

/** Reads the kernel's source files under the given paths, which are relative to the project root. */
function readKernelSources(paths: readonly string[]): ReadonlyMap<string, string> {
  const kernel = listSources("kernel");
  const files = paths.flatMap((path) => {
    const found = kernel.filter((file) => isUnder(file, path));
    if (found.length === 0)
      throw new SimUsageError(
        `${path} is not a source file or directory of the kernel, such as kernel/gossip`,
      );
    return found;
  });
  return new Map(files.map((file) => [file, readProjectSource(file)]));
}

function isUnder(file: string, path: string): boolean {
  return `${file}/`.startsWith(posix.normalize(`${path}/`));
}

/** Omits the test files that run the compiled programs, because hits in other processes are not recorded. */
function listUnitTests(): readonly string[] {
  return listSources("test/unit").filter(
    (file) =>
      /\.(test\.ts|story)$/.test(file) && !/(ensure-built|cluster-rig)\.ts"/.test(readProjectSource(file)),
  );
}

function listSources(...directories: readonly string[]): readonly string[] {
  return directories.flatMap((directory) =>
    readdirSync(new URL(`../../../../${directory}`, import.meta.url), { recursive: true, encoding: "utf8" })
      .filter((name) => /\.(ts|story)$/.test(name))
      .map((name) => `${directory}/${name}`)
      .toSorted((a, b) => (a < b ? -1 : 1)),
  );
}
