/** Without a command: a planted bug is found, made small and explained. */
import { exitOf, linesIn, smallestIn } from "./code.ts";
import { command, EXIT, say } from "./command.ts";
import { findingOf, findingsOf, withWarmWorkers } from "./findings.ts";
import { type Mutant, readMutant } from "./mutant.ts";
import { JOBS } from "./options.ts";
import { tasksOf, workOf } from "./work.ts";

const MUTANT = "reported_early";
const SEEDS = { kind: "seeds", from: 1, to: 12 } as const;
const RUNS_MAX = 200;
const MESSAGE = /^ *\S+ {2}(?:! .*|\S+ sends \w+ to .*)$/;

export const demo = command({
  about:
    "A planted bug is found, made small and explained; then the same script without the bug. This runs without a command.",
  options: JOBS,
  run({ jobs }) {
    const bug = readMutant(MUTANT);
    return withWarmWorkers([[bug]], () => show(bug, jobs));
  },
});

async function show({ file, before, after }: Mutant, jobs: number | null): Promise<number> {
  say(`The bug, in ${file}: a server reports an image while it is still moving it into its place.\n`);
  say(`${before.replace(/^/gm, "  - ")}\n${after.replace(/^/gm, "  + ")}\n`);

  say("Running seeds until one breaks a promise ...");
  const work = await workOf(SEEDS);
  const bugged = { mutant: MUTANT, jobs };
  const findings = await findingsOf(bugged, tasksOf(work));
  const last = findings.length - 1;
  const found = findings[last];
  if (found?.trouble?.kind !== "violation") {
    say("No seed has found it, which is a bug of the simulator.");
    return EXIT.violation;
  }
  const first = SEEDS.from + last;
  say(`Seed ${first} does, with a script of ${linesIn(found.script)} lines. Leaving out lines ...`);
  const small = smallestIn(
    await findingOf(bugged, { of: { script: found.script }, shrinkRunsMax: RUNS_MAX }),
  );
  const left = linesIn(small) === 1 ? "One line is" : `${linesIn(small)} lines are`;
  say(`${left} enough to break it:\n\n${small.replace(/^(?=.)/gm, "  ")}`);

  const told = await findingOf(bugged, { of: { script: small }, story: true });
  const deeds = (told.story ?? []).filter((sentence) => !MESSAGE.test(sentence));
  say(`What happened, without the messages; * is what the script did:\n\n${deeds.join("\n")}\n`);

  const real = await findingOf({}, { of: { script: small } });
  say(
    `The same script without the bug: ${real.trouble === null ? "all promises are kept" : "fails, too"}.\n`,
  );
  const seed = `--seed ${first} --mutant ${MUTANT}`;
  say(`Next, look for a bug that is not planted:
  npm run sim -- hunt --minutes 5
or look at this one in a browser, with every message:
  npm run sim -- shrink ${seed} --html found.html
All commands: npm run sim -- --help`);
  return exitOf(real);
}
