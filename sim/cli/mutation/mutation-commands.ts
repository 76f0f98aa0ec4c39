/**
 * The `mutants` and `gaps` commands. A mutant whose file names a test is checked with that test; seeds search for all
 * others.
 */
import { defineCommand, EXIT, flag, optional, printLine, SimUsageError } from "../command-spec.ts";
import { allMutants, type Mutant, MUTANT_ORIGINS, readMutant } from "./mutant-file.ts";
import { asOneOf, asSeed, asText, asInteger, JOBS_OPTION, POSITIONALS_MAX } from "../options.ts";
import { type MutantSearchOptions, findMutantsBySeeds } from "./seed-search.ts";
import { withSourceCopy, hasNamedTest, type MutantWithTest, testMutants } from "./test-runner.ts";
import { readLegacyBugs } from "./legacy-bugs.ts";
import {
  formatLegacyBug,
  formatMutantResult,
  type MutantSearchResult,
  summariseMutantSearch,
} from "./mutation-report.ts";

const SEEDS_MAX = 1e9;
const MINUTES_MAX = 100_000;

export const mutants = defineCommand({
  summary: "Measure how many seeds it takes to find planted bugs",
  examples: ["reported_early"],
  about: `Plants bugs from test/simulation/mutants/ and reports how many seeds it takes to find each one. By default, each bug of
origin "simulator" is tried alone for up to 2,000 seeds, and its failing script is reduced.`,
  words: ["[NAME...]", 0, POSITIONALS_MAX],
  options: {
    "--others": flag(
      "plant the bugs of all other origins together for 1,000 seeds, without reducing scripts",
    ),
    "--origin": optional("NAME", asOneOf(MUTANT_ORIGINS), "select bugs by the `origin` line of their file"),
    "--first": optional("SEED", asSeed, "the first seed (default: 1)"),
    "--seeds": optional("N", asInteger(1, SEEDS_MAX), "maximum number of seeds to try"),
    "--minutes": optional(
      "N",
      asInteger(1, MINUTES_MAX),
      "CPU time limit for each bug, or for all bugs that are planted together",
    ),
    ...JOBS_OPTION,
  },
  async run({ words: names, others, origin, first, seeds, minutes, jobs }) {
    const origins = origin === null ? (others ? ["planted", "unseen", "fix"] : ["simulator"]) : [origin];
    const bugs =
      names.length > 0
        ? [...new Set(names)].map(readMutant)
        : allMutants().filter((bug) => origins.includes(bug.origin));
    const [tested, seeded] = [bugs.filter(hasNamedTest), bugs.filter(({ test }) => test === null)];
    const limits = { first: first ?? 1, seeds, minutes: minutes ?? Infinity, jobs };
    const killed = tested.length === 0 || (await areKilledByTests(tested, false));
    const found = seeded.length === 0 || (await areFoundBySeeds(seeded, limits));
    return killed && found ? EXIT.ok : EXIT.violation;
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
    const chosen = bugs.filter(({ name }) => only === null || name.startsWith(`${only}-`));
    if (chosen.length === 0)
      throw new SimUsageError(`no bug in test/simulation/mutants/ has a name that starts with ${only}-`);
    return (await areKilledByTests(chosen, json)) ? EXIT.ok : EXIT.violation;
  },
});

type SearchLimits = Omit<MutantSearchOptions, "ended" | "failsAnyway">;

async function areFoundBySeeds(bugs: readonly Mutant[], limits: SearchLimits): Promise<boolean> {
  const results = new Map<string, MutantSearchResult>();
  let baselinePasses = true;
  await findMutantsBySeeds(bugs, {
    ...limits,
    ended({ name }, result) {
      results.set(name, result);
      printLine(`${name}: ${formatMutantResult(result)}`);
    },
    failsAnyway(runName, oracle) {
      baselinePasses = false;
      printLine(`${runName} fails without a planted bug: ${oracle}`);
    },
  });
  printLine(summariseMutantSearch(bugs, results));
  return baselinePasses && [...results.values()].every(({ seed }) => seed !== null);
}

async function areKilledByTests(bugs: readonly MutantWithTest[], json: boolean): Promise<boolean> {
  let killed = 0;
  await withSourceCopy(async (directory, abortSignal) => {
    for await (const [{ name: mutant, test }, verdict] of testMutants(directory, bugs, abortSignal)) {
      if (verdict === "killed") killed += 1;
      const [id = ""] = mutant.split("-");
      const row = json
        ? JSON.stringify({ id, mutant, file: test.file, test: test.title, verdict })
        : `${id.padEnd(4)} ${mutant.padEnd(40)} ${test.file} > ${test.title} ${verdict}`;
      printLine(row);
    }
  });
  if (!json) printLine(`${killed} of ${bugs.length} killed`);
  return killed === bugs.length;
}
