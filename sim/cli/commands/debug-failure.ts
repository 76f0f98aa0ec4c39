/**
 * The commands that work on a single failure: `property` generates one, `replay` reproduces it, `shrink` reduces it,
 * `why` explains it, and `keep` saves it as a regression test.
 */
import { existsSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { fileURLToPath } from "node:url";
import { failureCodeOf, exitStatusOfRun, smallestScriptOf } from "../output/failure-code.ts";
import {
  defineCommand,
  EXIT,
  requiredOption,
  type OptionParser,
  printLine,
  SimUsageError,
  withDefault,
} from "../command-spec.ts";
import { runTask } from "../workers/task-runner.ts";
import { REGRESSION_SCRIPTS_DIR } from "./hunt-schedule.ts";
import {
  asSeed,
  asInteger,
  FILE_ARGUMENT,
  PROTOCOL_OPTIONS,
  MUTANT_OPTION,
  SINGLE_RUN_OPTIONS,
  rejectOption,
  SCRIPT_OPTION,
  parseRunTarget,
} from "../options.ts";
import { isRecording, saveRegressionRecording, replayRecordingFile } from "./replay-recording.ts";
import { formatFailingScript } from "../output/script-header.ts";
import { describeRunFailure, describeSimulator } from "../output/run-summary.ts";
import { HTML_OPTION, showViews } from "../output/run-views.ts";
import { createWorkload } from "../workers/workload.ts";

const REGRESSION_RECORDINGS_DIR = new URL(
  "../../../test/integration/recording/regressions/",
  import.meta.url,
);
const SHRINK_RUNS_MAX = 3_000;
const PROPERTY_RUNS_MAX = 1_000_000;

export const property = defineCommand({
  summary: "Generate and shrink scripts with fast-check",
  examples: ["--mutant reported_early"],
  about:
    "Generates scripts with fast-check until one fails, then shrinks that script and prints it to standard output.",
  options: {
    "--runs": withDefault("100", asInteger(1, PROPERTY_RUNS_MAX), "maximum number of scripts"),
    "--first": withDefault("1", asSeed, "the seed for fast-check"),
    ...PROTOCOL_OPTIONS,
  },
  async run(args) {
    const report = await runTask(args, { of: { runs: args.runs, drawnFrom: args.first }, console: "stderr" });
    const { defect } = report;
    const detail = defect?.kind === "violation" ? defect.failure.detail : "";
    if (defect === null) printLine(`// ${args.runs} scripts passed`);
    else
      process.stdout.write(
        `${detail.replace(/^/gm, "// ")}\n// found by fast-check with --first ${args.first}\n${formatFailingScript(report, args)}`,
      );
    return exitStatusOfRun(report);
  },
});

export const replay = defineCommand({
  summary: "Run a saved script, or a recording from a real server",
  examples: ["test/simulation/regressions/client-dies.sim"],
  about: `Runs a saved script on the current code, and reports whether it still fails as its \`// fails:\` line says.
FILE may also be a recording from the \`recordings\` directory of a real server's database. In that case the exit
status is 1 if the current code fails, and 2 if it behaves differently from the recorded server.`,
  words: FILE_ARGUMENT,
  options: { ...SCRIPT_OPTION, ...PROTOCOL_OPTIONS, ...HTML_OPTION },
  derive: (values) => ({ what: parseRunTarget(values) }),
  async run({ what, ...args }) {
    if (what.kind === "script" && isRecording(what.file))
      return await replayRecordingFile({ ...args, file: what.file });
    const work = await createWorkload(what);
    const [of, name] = [work.of(0), work.nameOf(0)];
    const report = await runTask(args, { of, twice: true });
    const code = failureCodeOf(report);
    printLine(describeRunFailure(name, report, { ...args, what: work.argumentsOf(0) }));
    if (code === null) for (const line of report.idle) printLine(`had no effect: ${line}`);
    const [, expected] = /^\/\/ fails: (\w+)/m.exec("script" in of ? of.script : "") ?? [];
    if (expected !== undefined) {
      const outcome =
        code === expected ? "still does" : `now ${code === null ? "passes" : `fails with ${code}`}`;
      printLine(`this script failed with ${expected} when it was saved, and ${outcome}`);
      if (code === null && args.mutant === null && args.cast === null)
        printLine("if the failure needed --mutant or --cast, repeat that option");
    }
    printLine(describeSimulator());
    printLine(`digest ${report.digest}`);
    await showViews(args, of, name);
    return exitStatusOfRun(report);
  },
});

export const shrink = defineCommand({
  summary: "Reduce a failure to a minimal script",
  examples: ["--seed 1 --mutant reported_early"],
  about: `Reduces a failing seed or script until every remaining line is needed for the same violation.
Prints the reduced script to standard output. A script whose \`expect\` line fails is printed unchanged.`,
  words: FILE_ARGUMENT,
  options: { ...SINGLE_RUN_OPTIONS, ...PROTOCOL_OPTIONS, ...HTML_OPTION },
  derive: (values) => ({ what: parseRunTarget(values) }),
  async run(args) {
    const work = await createWorkload(args.what);
    const report = await runTask(args, { of: work.of(0), shrinkRunsMax: SHRINK_RUNS_MAX, console: "stderr" });
    if (report.defect === null) printLine("the run passed, so there is nothing to shrink");
    else {
      const script = smallestScriptOf(report);
      process.stdout.write(formatFailingScript(report, args));
      await showViews(args, { script }, `${work.nameOf(0)}, shrunk`);
    }
    return exitStatusOfRun(report);
  },
});

export const why = defineCommand({
  summary: "Explain the events that led to a failure",
  examples: ["--seed 1 --mutant reported_early"],
  about: `Explains a failure by listing the events that led to it. The last event is the violated invariant, and a failure
to converge adds a row for each server. Lines with * come from the script, lines with + are changes on a disk, and lines
with ! are failed messages or disk calls, calls that a power cut discarded, or wrong blocks with their origin. Repeated
lines are folded.`,
  words: FILE_ARGUMENT,
  options: { ...SINGLE_RUN_OPTIONS, ...PROTOCOL_OPTIONS, ...HTML_OPTION },
  derive: (values) => ({ what: parseRunTarget(values) }),
  async run(args) {
    const work = await createWorkload(args.what);
    const report = await runTask(args, { of: work.of(0), story: true });
    if (report.defect === null) printLine(`${work.nameOf(0)}: passed, so there is nothing to explain`);
    else printLine([describeSimulator(), ...(report.story ?? [])].join("\n"));
    await showViews(args, work.of(0), work.nameOf(0));
    return exitStatusOfRun(report);
  },
});

const asName: OptionParser<string> = (option, text) =>
  /^[a-z0-9]+(-[a-z0-9]+)*$/.test(text) ? text : rejectOption(option, text, "not a name like late-join");

export const keep = defineCommand({
  summary: "Save a failure as a regression test",
  examples: ["found.sim --name late-join"],
  about: `Reduces a failure and saves it as test/simulation/regressions/WORDS.sim, which \`.ci/run\` then runs. If FILE is a recording
of a real server that crashed, it is saved as test/integration/recording/regressions/WORDS.recording.`,
  words: FILE_ARGUMENT,
  options: {
    ...SINGLE_RUN_OPTIONS,
    "--name": requiredOption("WORDS", asName, "the name of the test, such as late-join"),
    ...MUTANT_OPTION,
  },
  derive: (values) => ({ what: parseRunTarget(values) }),
  async run({ what, name, mutant, seed }) {
    const recording = what.kind === "script" && isRecording(what.file) ? what.file : null;
    const file = fileURLToPath(
      recording === null
        ? new URL(`${name}.sim`, REGRESSION_SCRIPTS_DIR)
        : new URL(`${name}.recording`, REGRESSION_RECORDINGS_DIR),
    );
    if (recording !== null && seed !== null)
      throw new SimUsageError(`${recording} is a recording, and has no seed`);
    if (existsSync(file)) throw new SimUsageError(`${file} already exists`);
    if (recording !== null) {
      const outcome = (await saveRegressionRecording(recording, file, mutant))
        ? "still fails"
        : "does not fail";
      printLine(`saved as ${file}, which npm test now replays; the current code ${outcome} on it`);
      return EXIT.ok;
    }
    const work = await createWorkload(what);
    const report = await runTask({ mutant }, { of: work.of(0), shrinkRunsMax: SHRINK_RUNS_MAX });
    if (report.defect?.kind !== "violation")
      throw new SimUsageError(`${work.nameOf(0)} does not fail, so there is nothing to keep`);
    const { detail } = report.defect.failure;
    const found = `${work.nameOf(0)}${mutant === null ? "" : ` with ${mutant} planted`}`;
    await writeFile(
      file,
      `// Found by ${found}: ${detail.split("\n")[0]}\n${formatFailingScript(report, {})}`,
    );
    printLine(`saved as ${file}, which .ci/run now runs`);
    return EXIT.ok;
  },
});
