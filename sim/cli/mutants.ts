/** `mutants`: how soon each planted bug is found, by which oracle, and how small its script becomes. */
import { availableParallelism } from "node:os";
import { planScript } from "../plan/plan.ts";
import { printScript } from "../script/script.ts";
import { command, EXIT, type Given, Usage } from "./command.ts";
import { mutantNames, mutantText } from "./mutant.ts";
import { type Row, summaryOf, writeSeeds } from "./mutants-page.ts";
import { type Hunters, huntersOf, seedOf, wholeNumber } from "./options.ts";
import { findOthers } from "./other-bugs.ts";
import { findingsOf, workOf } from "./work.ts";

const RUNS_MAX = 150;

const NAMES_MAX = 1_000;
const SEEDS_MAX = 1e9;
const MINUTES_MAX = 100_000;

export const mutantsCommand = command({
  usage: `mutants [NAME...] [--others] [--first SEED] [--seeds N] [--minutes N] [--jobs N]
  Plants each bug of test/mutants/, counts the seeds until it is found, shrinks it, and writes its row in
  docs/dev/reports/mutants.md. With names, only their rows are written anew; with --seeds or
  --first, none.
    --others      instead the bugs of test/mutants/others/, which were not written for the simulator, and the table of
                  docs/dev/reports/other-bugs.md: all are planted at once for 1,000 seeds, and nothing is shrunk
    --minutes N   so long each is looked for, in minutes of processor time; with --others, all together`,
  values: ["--seeds", "--jobs", "--first", "--minutes"],
  flags: ["--others"],
  words: [0, NAMES_MAX],
  parse: (given) => ({
    names: given.words,
    seeds: wholeNumber("--seeds", given.options.get("--seeds") ?? seedsOf(given), 1, SEEDS_MAX),
    first: seedOf("--first", given.options.get("--first") ?? "1"),
    minutes: wholeNumber("--minutes", given.options.get("--minutes") ?? String(MINUTES_MAX), 1, MINUTES_MAX),
    isOthers: given.flags.has("--others"),
    isTrial: given.options.has("--seeds") || given.options.has("--first"),
    jobs: huntersOf(given).jobs,
  }),
  run: mutants,
});

function seedsOf({ flags }: Given): string {
  return flags.has("--others") ? "1000" : "2000";
}

type Search = {
  readonly seeds: number;
  readonly first: number;
  readonly minutes: number;
};
type Mutants = Pick<Hunters, "jobs"> &
  Search & { readonly names: readonly string[]; readonly isOthers: boolean; readonly isTrial: boolean };

async function mutants({ names: asked, jobs, isOthers, isTrial, ...search }: Mutants): Promise<number> {
  const known = await mutantNames(isOthers ? "others" : "own");
  const strange = asked.find((name) => !known.includes(name));
  if (strange !== undefined) throw new Usage(`${strange} is none of the mutants ${known.join(", ")}`);
  const names = asked.length === 0 ? known : asked;
  if (isOthers) return await findOthers(names, { ...search, jobs, isTrial });
  const rows: Row[] = [];
  const write = async (): Promise<void> => {
    if (!isTrial) await writeSeeds(rows, known);
  };
  let written = Promise.resolve();
  let next = 0;
  // One mutant a process: a seed that fails early must not wait for those beside it.
  const work = async (): Promise<void> => {
    for (let name = names[next++]; name !== undefined; name = names[next++]) {
      const row = await rowOf(name, search);
      rows.push(row);
      process.stdout.write(`${printed(row)}\n`);
      // This takes long: what is known by now is on the page when it is ended.
      written = written.then(write);
      await written;
    }
  };
  await Promise.all(Array.from({ length: jobs ?? availableParallelism() }, work));
  rows.sort((a, b) => (a.name < b.name ? -1 : 1));
  process.stdout.write(`${summaryOf(rows)}\n`);
  return rows.every(({ seeds }) => seeds !== null) ? EXIT.ok : EXIT.violation;
}

/** Seeds, counted from the first one, that can come to the changed line by what their scripts have: the others are passed over. */
function placesOf(first: number, seeds: number, mutant: string): readonly number[] {
  const [needs] = /^needs (.+)$/m.exec(mutant)?.slice(1) ?? [];
  const all = Array.from({ length: seeds }, (_, at) => at);
  if (needs === undefined) return all;
  const needed = new RegExp(needs);
  return all.filter((at) => needed.test(printScript(planScript(first + at))));
}

async function rowOf(name: string, { seeds, first, minutes }: Search): Promise<Row> {
  const work = await workOf({ kind: "seeds", from: first, to: first + seeds - 1 });
  const places = placesOf(first, seeds, await mutantText(name));
  let seconds = 0;
  const findings = await findingsOf(
    { mutant: name, jobs: 1 },
    {
      count: places.length,
      task: (at) => ({
        of: work.of(places[at] ?? at),
        twice: false,
        hashed: false,
        shrinkRunsMax: RUNS_MAX,
      }),
      more: () => seconds < minutes * 60,
      spent: (each) => (seconds += each),
      quiet: true,
    },
  );
  const trouble = findings.at(-1)?.trouble ?? null;
  const last = findings.length - 1;
  const isThrough = trouble === null && findings.length === places.length;
  const tried = isThrough ? seeds : (places[last] ?? last) + 1;
  const row = { name, first, tried, seconds };
  if (trouble === null) return { ...row, seeds: null, oracle: "survives", lines: 0 };
  if (trouble.kind === "nondeterminism") return { ...row, seeds: tried, oracle: "two_runs_differ", lines: 0 };
  const script = trouble.shrunk ?? findings.at(-1)?.script ?? "";
  // Its seed and its cluster are no lines that could go.
  const lines = script.trimEnd().split("\n").length - 2;
  return { ...row, seeds: tried, oracle: trouble.failure.code, lines };
}

function printed({ name, seeds, oracle, lines, seconds, tried }: Row): string {
  const found = seeds === null ? `survives ${tried} seeds` : `seed ${seeds}, ${oracle}, ${lines} lines`;
  return `${name}: ${found}, ${seconds.toFixed(0)} s`;
}
