/** The default command: applies a mutant, finds a failing seed, shrinks its script and explains the failure. */
import { exitOf, linesIn, smallestIn } from "./code.ts";
import { command, EXIT, say } from "./command.ts";
import { findingOf, findingsOf, withWarmWorkers } from "./findings.ts";
import { type Mutant, readMutant } from "./mutant.ts";
import { JOBS } from "./options.ts";
import { tasksOf, workOf } from "./work.ts";

const MUTANT = "reported_early";
const SEEDS = { kind: "seeds", from: 1, to: 12 } as const;
const RUNS_MAX = 200;
const MESSAGE = /^ *\S+ {2}(?:! .*|\S+ sends \w+(?: response)? to .*)$/;

export const demo = command({
  summary: "Find, reduce and explain a planted bug (the default)",
  about:
    "Plants a bug, finds it, reduces the failing script and explains the failure. This is the default command.",
  options: JOBS,
  run({ jobs }) {
    const bug = readMutant(MUTANT);
    return withWarmWorkers([[bug]], () => show(bug, jobs));
  },
});

async function show({ file, before, after }: Mutant, jobs: number | null): Promise<number> {
  say(`The bug, in ${file}: a server confirms an image before it has finished committing it.\n`);
  say(`${before.replace(/^/gm, "  - ")}\n${after.replace(/^/gm, "  + ")}\n`);

  say("Running seeds until one violates an invariant ...");
  const work = await workOf(SEEDS);
  const bugged = { mutant: MUTANT, jobs };
  const findings = await findingsOf(bugged, tasksOf(work));
  const last = findings.length - 1;
  const found = findings[last];
  if (found?.trouble?.kind !== "violation") {
    say("No seed found the planted bug. This is a bug in the simulator.");
    return EXIT.violation;
  }
  const first = SEEDS.from + last;
  say(`Seed ${first} fails, with a script of ${linesIn(found.script)} lines. Reducing the script ...`);
  const small = smallestIn(
    await findingOf(bugged, { of: { script: found.script }, shrinkRunsMax: RUNS_MAX }),
  );
  const left = linesIn(small) === 1 ? "One line is" : `${linesIn(small)} lines are`;
  say(`${left} enough to reproduce the failure:\n\n${small.replace(/^(?=.)/gm, "  ")}`);

  const told = await findingOf(bugged, { of: { script: small }, story: true });
  const deeds = (told.story ?? []).filter((sentence) => !MESSAGE.test(sentence));
  say(`What happened (* marks a script line; network messages are omitted):\n\n${deeds.join("\n")}\n`);

  const real = await findingOf({}, { of: { script: small } });
  say(`Without the bug, the same script ${real.trouble === null ? "passes" : "also fails"}.\n`);
  const seed = `--seed ${first} --mutant ${MUTANT}`;
  say(`Next, search for a real bug:
  npm run sim -- hunt --minutes 5
or inspect this failure in a browser, with every message:
  npm run sim -- shrink ${seed} --html found.html
All commands: npm run sim -- --help`);
  return exitOf(real);
}
