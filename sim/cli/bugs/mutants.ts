/** `mutants` and `gaps`: planted bugs are looked for, each in the way that its file names. */
import { command, EXIT, Usage } from "../command.ts";
import { allMutants, type Mutant, ORIGINS, readMutant } from "../mutant.ts";
import { huntersOf, seedOf, wholeNumber } from "../options.ts";
import { type Campaign, findBySeeds } from "./by-seeds.ts";
import { inCopy, isTested, type Tested, tryMutants } from "./by-test.ts";
import { REPORT, type Result, summaryOf, writeReport } from "./report.ts";

const NAMES_MAX = 1_000;
const SEEDS_MAX = 1e9;
const MINUTES_MAX = 100_000;

export const mutantsCommand = command({
  usage: `mutants [NAME...] [--others] [--origin NAME] [--first SEED] [--seeds N] [--minutes N] [--jobs N]
  Plants bugs of test/mutants/, counts the seeds until each is found, and writes its row in ${REPORT}; with --seeds or
  --first, no row. Without names: those written with the simulator, each alone for 2,000 seeds, and shrunk.
    --others       instead the bugs from elsewhere: all are planted at once for 1,000 seeds, and nothing is shrunk
    --origin NAME  instead the bugs with this line \`origin\`
    --minutes N    so long each is looked for, in minutes of processor time; with --others, all together`,
  values: ["--seeds", "--jobs", "--first", "--minutes", "--origin"],
  flags: ["--others"],
  words: [0, NAMES_MAX],
  parse(given) {
    const [seeds, origin] = [given.options.get("--seeds"), given.options.get("--origin")];
    if (origin !== undefined && !ORIGINS.some((each) => each === origin))
      throw new Usage(`--origin ${origin} is none of ${ORIGINS.join(", ")}`);
    const usual = given.flags.has("--others") ? ["planted", "unseen", "fix"] : ["simulator"];
    return {
      names: given.words,
      origins: origin === undefined ? usual : [origin],
      seeds: seeds === undefined ? null : wholeNumber("--seeds", seeds, 1, SEEDS_MAX),
      first: seedOf("--first", given.options.get("--first") ?? "1"),
      minutes: wholeNumber(
        "--minutes",
        given.options.get("--minutes") ?? String(MINUTES_MAX),
        1,
        MINUTES_MAX,
      ),
      isTrial: given.options.has("--seeds") || given.options.has("--first"),
      jobs: huntersOf(given).jobs,
    };
  },
  run: mutants,
});

export const gapsCommand = command({
  usage: `gaps [--only ID] [--json] [--write]
  Also \`npm run gaps\`. Plants each known mistake of 0.6.12 in a copy of the sources, and runs the one test that it names,
  which must fail. Exit: 1 a test has passed, is not there, or did not come to its end, which shows nothing.
    --only ID  the bugs of this mistake, by the beginning of their names: B16, W2
    --json     one object a line in place of the table
    --write    writes ${REPORT} from the files of test/mutants/, and plants nothing`,
  values: ["--only"],
  flags: ["--json", "--write"],
  parse: ({ options, flags }) => ({
    only: options.get("--only") ?? null,
    json: flags.has("--json"),
    write: flags.has("--write"),
  }),
  async run({ only, json, write }) {
    if (write) {
      writeReport();
      return EXIT.ok;
    }
    const bugs = allMutants().filter(isTested);
    const chosen = bugs.filter(({ name }) => only === null || name.startsWith(`${only}-`));
    if (chosen.length === 0) throw new Usage(`no mutant of test/mutants/ begins with ${only}-`);
    return (await areKilled(chosen, json)) ? EXIT.ok : EXIT.violation;
  },
});

type Asked = Pick<Campaign, "first" | "seeds" | "minutes" | "jobs"> & {
  readonly names: readonly string[];
  readonly origins: readonly string[];
  /** The page stays as it is. */
  readonly isTrial: boolean;
};

async function mutants(asked: Asked): Promise<number> {
  const { names, origins } = asked;
  const bugs =
    names.length > 0
      ? [...new Set(names)].map(readMutant)
      : allMutants().filter(({ origin }) => origins.includes(origin));
  const [tested, seeded] = [bugs.filter(isTested), bugs.filter(({ test }) => test === null)];
  const killed = tested.length === 0 || (await areKilled(tested, false));
  const found = seeded.length === 0 || (await areFound(seeded, asked));
  return killed && found ? EXIT.ok : EXIT.violation;
}

async function areFound(bugs: readonly Mutant[], asked: Asked): Promise<boolean> {
  const results = new Map<string, Result>();
  let isSound = true;
  await findBySeeds(bugs, {
    ...asked,
    ended({ name }, result) {
      results.set(name, result);
      process.stdout.write(`${name}: ${printed(result)}\n`);
      // A search takes long: the page has all results so far when it is interrupted.
      if (!asked.isTrial) writeReport(results);
    },
    failsAnyway(what, oracle) {
      isSound = false;
      process.stdout.write(`${what} fails without a planted bug: ${oracle}\n`);
    },
  });
  process.stdout.write(`${summaryOf(bugs, results)}\n`);
  return isSound && [...results.values()].every(({ seed }) => seed !== null);
}

function printed({ seed, tried, kept, oracle, lines }: Result): string {
  if (seed !== null) return `seed ${seed}, ${oracle}${lines === null ? "" : `, ${lines} lines`}`;
  return `survives ${tried} seeds${kept === null ? "" : `, ${kept} finds it, ${oracle}`}`;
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
      process.stdout.write(`${row}\n`);
    }
  });
  if (!json) process.stdout.write(`${killed} of ${bugs.length} killed\n`);
  return killed === bugs.length;
}
