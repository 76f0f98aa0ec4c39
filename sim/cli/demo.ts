/** Without a command: a planted bug is found, made small and explained. */
import { command, EXIT } from "./command.ts";
import { readMutant } from "./mutant.ts";
import { type Hunters, huntersOf } from "./options.ts";
import { findingOf, findingsOf, workOf } from "./work.ts";

const MUTANT = "reported_early";
const SEEDS = { kind: "seeds", from: 1, to: 12 } as const;
const RUNS_MAX = 200;
const MESSAGE = /^ *\S+ {2}(?:! .*|\S+ sends \w+ to .*)$/;

export const demoCommand = command({
  usage: `demo [--jobs N]
  A planted bug is found, made small and explained; then the same script without the bug. This runs without a command.`,
  values: ["--jobs"],
  parse: (given) => ({ jobs: huntersOf(given).jobs }),
  run: demo,
});

async function demo({ jobs }: Pick<Hunters, "jobs">): Promise<number> {
  const say = (text: string): void => void process.stdout.write(`${text}\n`);
  const { file, before, after } = readMutant(MUTANT);
  say(`The bug, in ${file}: a server reports an image while it is still moving it into its place.\n`);
  say(`${before.replace(/^/gm, "  - ")}\n${after.replace(/^/gm, "  + ")}\n`);

  say("Running seeds until one breaks a promise ...");
  const work = await workOf(SEEDS);
  const bugged = { mutant: MUTANT, jobs };
  const findings = await findingsOf(bugged, {
    count: work.count,
    task: (at) => ({ of: work.of(at), twice: false, shrinkRunsMax: 0 }),
    quiet: true,
  });
  const last = findings.length - 1;
  const found = findings[last];
  if (found?.trouble?.kind !== "violation") {
    say("No seed has found it, which is a bug of the simulator.");
    return EXIT.violation;
  }
  say(
    `${capital(work.nameOf(last))} does, with a script of ${linesIn(found.script)} lines. Leaving out lines ...`,
  );
  const { trouble } = await findingOf(bugged, {
    of: { script: found.script },
    twice: false,
    shrinkRunsMax: RUNS_MAX,
  });
  const small = (trouble?.kind === "violation" ? trouble.shrunk : null) ?? found.script;
  const left = linesIn(small) === 1 ? "One line is" : `${linesIn(small)} lines are`;
  say(`${left} enough to break it:\n\n${small.replace(/^(?=.)/gm, "  ")}`);

  const told = await findingOf(bugged, {
    of: { script: small },
    twice: false,
    shrinkRunsMax: 0,
    story: true,
  });
  const deeds = (told.story ?? []).filter((sentence) => !MESSAGE.test(sentence));
  say(`What happened, without the messages; * is what the script did:\n\n${deeds.join("\n")}\n`);

  const real = await findingOf(
    { mutant: null, jobs },
    { of: { script: small }, twice: false, shrinkRunsMax: 0 },
  );
  say(
    `The same script without the bug: ${real.trouble === null ? "all promises are kept" : "fails, too"}.\n`,
  );
  const seed = `--seed ${SEEDS.from + last} --mutant ${MUTANT}`;
  say(`Next, look for a bug that is not planted:
  npm run sim -- hunt --minutes 5
or look at this one in a browser, with every message:
  npm run sim -- shrink ${seed} --html found.html
All commands: npm run sim -- --help`);
  return real.trouble === null ? EXIT.ok : EXIT[real.trouble.kind];
}

/** Of a script, without its seed and its cluster. */
function linesIn(script: string): number {
  return script.trimEnd().split("\n").length - 2;
}

function capital(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}
