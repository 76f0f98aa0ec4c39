/**
 * The `mutants` and `gaps` commands. A mutant whose file names a test is checked with that test; seeds search for all
 * others.
 */
import { command, EXIT, flag, optional, say, Usage } from "../command.ts";
import { allMutants, type Mutant, ORIGINS, readMutant } from "../mutant.ts";
import { asOneOf, asSeed, asText, asWhole, JOBS, WORDS_MAX } from "../options.ts";
import { type Campaign, findBySeeds } from "./by-seeds.ts";
import { inCopy, isTested, type Tested, tryMutants } from "./by-test.ts";
import { readMistakes } from "./mistakes.ts";
import { formatMistake, formatResult, type Result, summaryOf } from "./report.ts";

const SEEDS_MAX = 1e9;
const MINUTES_MAX = 100_000;

export const mutants = command({
  summary: "Measure how many seeds it takes to find planted bugs",
  examples: ["reported_early"],
  about: `Plants bugs from test/mutants/ and reports how many seeds it takes to find each one. By default, each bug of
origin "simulator" is tried alone for up to 2,000 seeds, and its failing script is reduced.`,
  words: ["[NAME...]", 0, WORDS_MAX],
  options: {
    "--others": flag(
      "plant the bugs of all other origins together for 1,000 seeds, without reducing scripts",
    ),
    "--origin": optional("NAME", asOneOf(ORIGINS), "select bugs by the `origin` line of their file"),
    "--first": optional("SEED", asSeed, "the first seed (default: 1)"),
    "--seeds": optional("N", asWhole(1, SEEDS_MAX), "maximum number of seeds to try"),
    "--minutes": optional(
      "N",
      asWhole(1, MINUTES_MAX),
      "CPU time limit for each bug, or for all bugs that are planted together",
    ),
    ...JOBS,
  },
  async run({ words: names, others, origin, first, seeds, minutes, jobs }) {
    const origins = origin === null ? (others ? ["planted", "unseen", "fix"] : ["simulator"]) : [origin];
    const bugs =
      names.length > 0
        ? [...new Set(names)].map(readMutant)
        : allMutants().filter((bug) => origins.includes(bug.origin));
    const [tested, seeded] = [bugs.filter(isTested), bugs.filter(({ test }) => test === null)];
    const asked = { first: first ?? 1, seeds, minutes: minutes ?? Infinity, jobs };
    const killed = tested.length === 0 || (await areKilled(tested, false));
    const found = seeded.length === 0 || (await areFound(seeded, asked));
    return killed && found ? EXIT.ok : EXIT.violation;
  },
});

export const gaps = command({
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
      const planted = allMutants();
      for (const mistake of readMistakes()) say(formatMistake(mistake, planted));
      return EXIT.ok;
    }
    const bugs = allMutants().filter(isTested);
    const chosen = bugs.filter(({ name }) => only === null || name.startsWith(`${only}-`));
    if (chosen.length === 0) throw new Usage(`no bug in test/mutants/ has a name that starts with ${only}-`);
    return (await areKilled(chosen, json)) ? EXIT.ok : EXIT.violation;
  },
});

type Asked = Omit<Campaign, "ended" | "failsAnyway">;

async function areFound(bugs: readonly Mutant[], asked: Asked): Promise<boolean> {
  const results = new Map<string, Result>();
  let isSound = true;
  await findBySeeds(bugs, {
    ...asked,
    ended({ name }, result) {
      results.set(name, result);
      say(`${name}: ${formatResult(result)}`);
    },
    failsAnyway(what, oracle) {
      isSound = false;
      say(`${what} fails without a planted bug: ${oracle}`);
    },
  });
  say(summaryOf(bugs, results));
  return isSound && [...results.values()].every(({ seed }) => seed !== null);
}

async function areKilled(bugs: readonly Tested[], json: boolean): Promise<boolean> {
  let killed = 0;
  await inCopy(async (folder, stopped) => {
    for await (const [{ name: mutant, test }, verdict] of tryMutants(folder, bugs, stopped)) {
      if (verdict === "killed") killed += 1;
      const [id = ""] = mutant.split("-");
      const row = json
        ? JSON.stringify({ id, mutant, file: test.file, test: test.title, verdict })
        : `${id.padEnd(4)} ${mutant.padEnd(40)} ${test.file} > ${test.title} ${verdict}`;
      say(row);
    }
  });
  if (!json) say(`${killed} of ${bugs.length} killed`);
  return killed === bugs.length;
}
