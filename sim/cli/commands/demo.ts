/** The default command: applies a mutant, finds a failing seed, shrinks its script and explains the failure. */
import { exitStatusOfRun, countScriptLines, smallestScriptOf } from "../output/failure-code.ts";
import { defineCommand, EXIT, printLine } from "../command-spec.ts";
import { runTask, runTasks, withWarmWorkers } from "../workers/task-runner.ts";
import { type Mutant, readMutant } from "../mutation/mutant-file.ts";
import { JOBS_OPTION } from "../options.ts";
import { generateTasks, createWorkload } from "../workers/workload.ts";

const DEMO_MUTANT = "reported_early";
const SEEDS = { kind: "seeds", from: 1, to: 12 } as const;
const SHRINK_RUNS_MAX = 200;
const MESSAGE_LINE_PATTERN =
  /^ *\S+ {2}(?:! .*|\+ \S+ (?:database|hidden).*|\S+ sends \w+(?: response)? to .*)$/;

export const demo = defineCommand({
  summary: "Find, reduce and explain a planted bug (the default)",
  about:
    "Plants a bug, finds it, reduces the failing script and explains the failure. This is the default command.",
  options: JOBS_OPTION,
  run({ jobs }) {
    const bug = readMutant(DEMO_MUTANT);
    return withWarmWorkers([bug], () => runDemo(bug, jobs));
  },
});

async function runDemo({ file, before, after }: Mutant, jobs: number | null): Promise<number> {
  printLine(`The bug, in ${file}: a server confirms an image before it has finished committing it.\n`);
  printLine(`${before.replace(/^/gm, "  - ")}\n${after.replace(/^/gm, "  + ")}\n`);

  printLine("Running seeds until one violates an invariant ...");
  const work = await createWorkload(SEEDS);
  const workerOptions = { mutant: DEMO_MUTANT, jobs };
  const reports = await runTasks(workerOptions, generateTasks(work));
  const last = reports.length - 1;
  const found = reports[last];
  if (found?.defect?.kind !== "violation") {
    printLine("No seed found the planted bug. This is a bug in the simulator.");
    return EXIT.violation;
  }
  const first = SEEDS.from + last;
  printLine(
    `Seed ${first} fails, with a script of ${countScriptLines(found.script)} lines. Reducing the script ...`,
  );
  const shrunkScript = smallestScriptOf(
    await runTask(
      workerOptions,
      { of: { script: found.script }, shrinkRunsMax: SHRINK_RUNS_MAX },
      { quiet: true },
    ),
  );
  const lineCountText =
    countScriptLines(shrunkScript) === 1 ? "One line is" : `${countScriptLines(shrunkScript)} lines are`;
  printLine(`${lineCountText} enough to reproduce the failure:\n\n${shrunkScript.replace(/^(?=.)/gm, "  ")}`);

  const explained = await runTask(workerOptions, { of: { script: shrunkScript }, story: true });
  const traceLines = (explained.story ?? []).filter((sentence) => !MESSAGE_LINE_PATTERN.test(sentence));
  printLine(
    `What happened (* marks a script line, and + a change on disk; messages and database files are omitted):\n\n${traceLines.join("\n")}\n`,
  );

  const unmutated = await runTask({}, { of: { script: shrunkScript } });
  printLine(`Without the bug, the same script ${unmutated.defect === null ? "passes" : "also fails"}.\n`);
  const seed = `--seed ${first} --mutant ${DEMO_MUTANT}`;
  printLine(`Next, search for a real bug:
  npm run sim -- hunt --minutes 5
or inspect this failure in a browser, with every message:
  npm run sim -- shrink ${seed} --html found.html
All commands: npm run sim -- --help`);
  return exitStatusOfRun(unmutated);
}
