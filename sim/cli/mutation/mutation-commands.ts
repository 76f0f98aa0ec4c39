/** The `mutants` and `gaps` commands, which check that planted bugs are detected. */
import { defineCommand, EXIT, flag, optional, printLine, SimUsageError } from "../command-spec.ts";
import { allMutants, type Mutant, MUTANT_ORIGINS, readMutant, requireApplicable } from "./mutant-file.ts";
import { asOneOf, asSeed, asText, asInteger, JOBS_OPTION, POSITIONALS_MAX } from "../options.ts";
import { forEachInParallel } from "../workers/parallel.ts";
import { withWarmWorkers } from "../workers/task-runner.ts";
import { detectByScript, hasScript, type MutantWithScript } from "./script-detection.ts";
import { findMutantBySeeds, type SearchLimits } from "./seed-search.ts";
import { testMutantsWithSwitches } from "./switched-tests.ts";
import { withSourceCopy, hasNamedTest, type MutantWithTest } from "./test-runner.ts";
import { readLegacyBugs } from "./legacy-bugs.ts";
import {
  formatLegacyBug,
  formatMutantResult,
  type MutantSearchResult,
  summariseMutantSearch,
} from "./mutation-report.ts";

const SEEDS_MAX = 1e9;
const MINUTES_MAX = 100_000;
const DEFAULT_SEEDS = 2_000;

export const mutants = defineCommand({
  summary: "Check that planted bugs are detected, or search for them with seeds",
  examples: ["reported_early", "reported_early --seeds 100"],
  about: `Plants each bug from test/simulation/mutants/, and runs the script or the test that its file records.
With --first, --seeds or --minutes, seeds take the place of the scripts, and the first one that finds each bug is reported.
Seeds also search for a bug that has no recorded detection yet.`,
  words: ["[NAME...]", 0, POSITIONALS_MAX],
  options: {
    "--others": flag("select the origins planted, unseen and fix, and do not reduce the scripts of seeds"),
    "--origin": optional("NAME", asOneOf(MUTANT_ORIGINS), "select bugs by the `origin` line of their file"),
    "--first": optional("SEED", asSeed, "the first seed (default: 1)"),
    "--seeds": optional("N", asInteger(1, SEEDS_MAX), `maximum number of seeds (default: ${DEFAULT_SEEDS})`),
    "--minutes": optional("N", asInteger(1, MINUTES_MAX), "CPU time limit of the search for each bug"),
    ...JOBS_OPTION,
  },
  async run({ words: names, others, origin, first, seeds, minutes, jobs }) {
    const origins: readonly string[] =
      origin === null ? (others ? ["planted", "unseen", "fix"] : MUTANT_ORIGINS) : [origin];
    const bugs =
      names.length > 0
        ? [...new Set(names)].map(readMutant)
        : allMutants()
            .filter((bug) => origins.includes(bug.origin))
            .map(requireApplicable);
    const isSearch = (first ?? seeds ?? minutes) !== null;
    const scripted = isSearch ? [] : bugs.filter(hasScript);
    const seeded = bugs.filter(({ script, test }) => test === null && (isSearch || script === null));
    const tested = bugs.filter(hasNamedTest);
    const limits = {
      first: first ?? 1,
      seeds: seeds ?? DEFAULT_SEEDS,
      minutes: minutes ?? Infinity,
      jobs,
      shrinks: !others,
    };
    const results = await withWarmWorkers([...scripted, ...seeded], async () => [
      scripted.length === 0 || (await areDetectedByScripts(scripted, jobs)),
      seeded.length === 0 || (await areFoundBySeeds(seeded, limits)),
    ]);
    results.push(tested.length === 0 || (await areKilledByTests(tested, false)));
    const hasPassed = results.every(Boolean);
    if (tested.length > 0 && tested.length < bugs.length)
      printLine(
        hasPassed ? `All ${bugs.length} planted bugs were detected.` : "Some checks failed; see above.",
      );
    return hasPassed ? EXIT.ok : EXIT.violation;
  },
});

export const gaps = defineCommand({
  summary: "Check that tests catch the known bugs of 0.6.12",
  examples: ["--only B16"],
  about: `Also available as \`npm run gaps\`. Plants each known bug of 0.6.12 in a copy of the sources and runs the test that
should catch it. Exits with status 1 if such a test passes, is missing or times out.`,
  options: {
    "--only": optional("ID", asText, "only the planted bugs with this ID, such as B16 or W2"),
    "--json": flag("print one JSON object per line"),
    "--write": flag("only write the list of known bugs and their tests to standard output"),
  },
  async run({ only, json, write }) {
    if (write) {
      const allBugs = allMutants();
      for (const legacyBug of readLegacyBugs()) printLine(formatLegacyBug(legacyBug, allBugs));
      return EXIT.ok;
    }
    const bugs = allMutants().filter(hasNamedTest);
    const chosen = bugs.filter(({ name, origin }) =>
      only === null ? origin === "0.6.12" : name.startsWith(`${only}-`),
    );
    if (chosen.length === 0)
      throw new SimUsageError(`no bug in test/simulation/mutants/ has a name that starts with ${only}-`);
    return (await areKilledByTests(chosen, json)) ? EXIT.ok : EXIT.violation;
  },
});

async function areDetectedByScripts(
  bugs: readonly MutantWithScript[],
  jobs: number | null,
): Promise<boolean> {
  let detected = 0;
  await forEachInParallel(bugs, jobs, async (bug) => {
    const { isDetected, description } = await detectByScript(bug);
    if (isDetected) detected += 1;
    printLine(`${bug.name}: ${description}`);
  });
  printLine(`${detected} of ${bugs.length} detected by their scripts`);
  return detected === bugs.length;
}

async function areFoundBySeeds(bugs: readonly Mutant[], limits: SearchLimits): Promise<boolean> {
  const results: MutantSearchResult[] = [];
  let baselinePasses = true;
  const jobs = bugs.length === 1 ? limits.jobs : 1;
  await forEachInParallel(bugs, limits.jobs, async (bug) => {
    const result = await findMutantBySeeds(bug, { ...limits, jobs }, (seed, oracle) => {
      baselinePasses = false;
      printLine(`seed ${seed} fails without a planted bug: ${oracle}`);
    });
    results.push(result);
    printLine(`${bug.name}: ${formatMutantResult(result)}`);
  });
  printLine(summariseMutantSearch(results));
  return baselinePasses && results.every(({ seed }) => seed !== null);
}

async function areKilledByTests(bugs: readonly MutantWithTest[], json: boolean): Promise<boolean> {
  let killed = 0;
  await withSourceCopy(async (directory, abortSignal) => {
    for await (const [{ name: mutant, test }, verdict] of testMutantsWithSwitches(
      directory,
      bugs,
      abortSignal,
    )) {
      if (verdict === "killed") killed += 1;
      const [id = ""] = mutant.split("-");
      const row = json
        ? JSON.stringify({ id, mutant, file: test.file, test: test.title, verdict })
        : `${(id === mutant ? "" : id).padEnd(4)} ${mutant.padEnd(40)} ${test.file} > ${test.title} ${verdict}`;
      printLine(row);
    }
  });
  if (!json) printLine(`${killed} of ${bugs.length} killed`);
  return killed === bugs.length;
}
