/** The `mutate` command: measures the simulator and the tests with a random sample of mechanical mutants. */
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
import { isUnder, listCiScripts, listCiTests, listSources, listUnitTests } from "./check-lists.ts";
import { drawSample } from "./draw-sample.ts";
import { openJournal, OutOfTimeError } from "./journal.ts";
import { countVerdicts, formatScore, toMutantResult } from "./score-report.ts";
import { type SeedTask, startSeedRunner } from "./seed-runner.ts";
import { judgeBySeeds, runBaselines, type SeedVerdict } from "./seed-trials.ts";
import { judgeByTests } from "./test-trials.ts";

const SAMPLE_SIZE_MAX = 10_000;
const SEEDS_MAX = 100_000;
const DEFAULT_SEEDS = { from: 1, to: 1_000 };
const DEFAULT_RUNS = 100;
/** As in a hunt, fast-check draws some scripts. The number is coprime with the cycle of templates, so none is omitted. */
const FAST_CHECK_ONE_IN = 5;

export const mutate = defineCommand({
  summary: "Measure the share of random mutants that the simulator and the tests kill",
  examples: [
    "--seed 7 --journal score.journal",
    "--ci --journal ci.journal",
    "kernel/gossip --size 20 --seeds 1..100 --no-tests",
  ],
  about: `Draws a sample of small mechanical mutations from the kernel, or from the given PATHs in it. Runs each mutant with
the seeds that reach it, then each survivor with the unit tests that reach it. Prints the survivors as diffs, and the
score of each module. Exits with status 1 if a seed or a test fails without a mutant, and with 75 if time runs out.
With --ci, the scripts that CI runs replace the seeds, and all its in-process tests replace the unit tests.`,
  words: ["[PATH...]", 0, POSITIONALS_MAX],
  options: {
    "--seed": withDefault("1", asSeed, "the seed that draws the sample"),
    "--size": withDefault("150", asInteger(1, SAMPLE_SIZE_MAX), "number of mutants"),
    "--ci": flag("measure the scripts and tests of CI, and run no other seeds"),
    "--seeds": optional(
      "FROM..TO",
      asSeeds,
      `the range in which to look for reaching seeds (default: ${DEFAULT_SEEDS.from}..${DEFAULT_SEEDS.to})`,
    ),
    "--runs": optional(
      "N",
      asInteger(1, SEEDS_MAX),
      `maximum number of seeds or scripts for each mutant (default: ${DEFAULT_RUNS}, or all with --ci)`,
    ),
    "--tests": optional("PATH", asText, "run only the tests and scripts under this path"),
    "--no-tests": flag("run only seeds or scripts, and no test files"),
    "--journal": optional("FILE", asText, "save every result in this file, and resume from it"),
    "--minutes": optional("N", asMinutes, "start no more runs after this time; needs --journal"),
    "--json": flag("print the score and every mutant as JSON"),
    ...JOBS_OPTION,
  },
  derive({ words, ci, seeds, minutes, journal, tests }) {
    if (minutes !== null && journal === null)
      throw new SimUsageError("--minutes needs --journal FILE, from which the measurement can be resumed");
    if (ci && seeds !== null) throw new SimUsageError("give either --ci or --seeds");
    const { from, to } = seeds ?? DEFAULT_SEEDS;
    if (to - from >= SEEDS_MAX) rejectOption("--seeds", `${from}..${to}`, `more than ${SEEDS_MAX} seeds`);
    const isSelected = (file: string): boolean => tests === null || isUnder(file, tests);
    const testFiles = (ci ? listCiTests() : listUnitTests()).filter(isSelected);
    const scripts = ci ? listCiScripts().filter(({ file }) => isSelected(file)) : null;
    if (tests !== null && testFiles.length + (scripts?.length ?? 0) === 0)
      rejectOption(
        "--tests",
        tests,
        `not a path with ${ci ? "scripts or in-process" : "unit"} tests, such as test/unit/kernel`,
      );
    return { paths: words.length === 0 ? ["kernel"] : words, testFiles, scripts, from, to };
  },
  async run(args) {
    const { paths, testFiles, seed, size, runs, journal, minutes, json, jobs, "no-tests": noTests } = args;
    const { ci, scripts, from, to } = args;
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
        // A script is planned like a seed, under its position in the list.
        seeds: scripts === null ? seedsBetween(from, to) : [...scripts.keys()],
        runsMax: runs ?? scripts?.length ?? DEFAULT_RUNS,
        jobs,
        run(task: SeedTask) {
          const script = scripts?.[task.seed];
          return memoise([script ?? task.seed, task.active], () => runner.run({ ...task, script }));
        },
      };
      const baselines = await runBaselines(options);
      const bySeeds = await judgeBySeeds(sample.mutants.length, baselines, options);
      runner.end();
      const survivors = sample.mutants.filter(({ id }) => bySeeds[id]?.killedBy === null);
      const byTests =
        noTests || testFiles.length === 0 || survivors.length === 0
          ? null
          : await judgeByTests(sample, survivors, {
              files: testFiles,
              filters: ci ? ["--tags-filter=!full"] : [],
              jobs,
              memoise: memoiseFor([
                ...inputs,
                ...(ci ? listSources("test") : listSources("test/unit", "test/support")).map(
                  readProjectSource,
                ),
              ]),
            });
      const mutants = sample.mutants.map((mutant) =>
        toMutantResult(
          mutant,
          bySeeds[mutant.id] as SeedVerdict,
          byTests?.verdicts.get(mutant.id) ?? null,
          scripts,
        ),
      );
      const nameOf = (each: number): string => scripts?.[each]?.file ?? `seed ${each}`;
      const failing = [
        ...baselines.flatMap((run) => (run.failure === null ? [] : [`${nameOf(run.seed)} (${run.failure})`])),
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
  // A server never runs its self-checks, so a mutation there is no bug of the product.
  const kernel = listSources("kernel").filter((file) => !file.endsWith("invariants.ts"));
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

function seedsBetween(from: number, to: number): readonly number[] {
  return Array.from({ length: to - from + 1 }, (_, at) => from + at).map((each) =>
    each % FAST_CHECK_ONE_IN === 0 ? toFastCheckSeed(each) : each,
  );
}
