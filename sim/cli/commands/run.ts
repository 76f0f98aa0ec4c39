/** The `run` command: runs seeds or a script, and prints the result and the digest. */
import { createHash } from "node:crypto";
import type { RunReport } from "../../runner/checking/check-script.ts";
import { exitStatusOfRun } from "../output/failure-code.ts";
import { defineCommand, EXIT, flag, optional, printLine, SimUsageError } from "../command-spec.ts";
import { runSearch, runTask } from "../workers/task-runner.ts";
import {
  asOneOf,
  asSeeds,
  MULTI_SEED_OPTIONS,
  FILE_ARGUMENT,
  SINGLE_RUN_OPTIONS,
  parseRunTarget,
} from "../options.ts";
import { toSeedResult } from "../output/seed-result.ts";
import { writeResultFile } from "../output/result-files.ts";
import {
  describePassedRuns,
  describeIneffectiveLines,
  describeInterruption,
  describeRunFailure,
  describeSimulator,
} from "../output/run-summary.ts";
import { HTML_OPTION, showViews } from "../output/run-views.ts";
import { generateTasks, createWorkload } from "../workers/workload.ts";

const DETERMINISM_CHECK_INTERVAL = 10; // One in this many seeds runs a second time to check determinism.
const SHRINK_RUNS_MAX = 150;

export const run = defineCommand({
  summary: "Run seeds or a script and check the invariants",
  examples: ["--seed 1", "--seeds 1..300", "found.sim --diagram"],
  about: `Runs seeds or a script and checks every invariant. Use - to read the script from standard input. One seed in ten
runs twice to check determinism, except with --invariant. You can omit the word \`run\` before an option.`,
  words: FILE_ARGUMENT,
  options: {
    ...SINGLE_RUN_OPTIONS,
    "--seeds": optional("A..B", asSeeds, "a range of seeds, such as 1..300"),
    "--check": flag("run every seed twice, and report the first event and field that differ"),
    "--trace": optional(
      "ndjson",
      asOneOf(["ndjson"]),
      "print every event of a single run as a JSON line (fields: sim/reports/trace/ndjson.ts)",
    ),
    "--diagram": flag("print a single run as a text sequence diagram; for a failure, only its causes"),
    ...HTML_OPTION,
    "--no-shrink": flag("do not reduce a failing script"),
    ...MULTI_SEED_OPTIONS,
  },
  derive(values) {
    const { seeds, trace, diagram, html } = values;
    const view = diagram ? "--diagram" : html === null ? null : "--html";
    const singleRunOption = trace === null ? view : "--trace";
    if (singleRunOption !== null && seeds !== null && seeds.from !== seeds.to)
      throw new SimUsageError(`${singleRunOption} needs a single run`);
    if (trace !== null && view !== null)
      throw new SimUsageError("--trace cannot be combined with --diagram or --html");
    return { what: parseRunTarget(values), shrink: !values["no-shrink"] };
  },
  async run(args) {
    const { what, check, shrink, out } = args;
    const work = await createWorkload(what, args.shard);
    if (args.trace !== null)
      return exitStatusOfRun(await runTask(args, { of: work.of(0), trace: true, console: "stderr" }));
    if (args.diagram) {
      const report = await showViews(args, work.of(0), work.nameOf(0));
      printLine(`digest ${report?.digest}`);
      return exitStatusOfRun(report);
    }
    const startedAt = performance.now();
    const tasks = generateTasks(work, (at) => ({
      twice: check || at % DETERMINISM_CHECK_INTERVAL === 0,
      shrinkRunsMax: shrink ? SHRINK_RUNS_MAX : 0,
    }));
    const search = await runSearch(args, tasks, { count: work.count });
    const reports = search.runs.map(({ report }) => report);
    const failure = search.runs.find(({ report }) => report.defect !== null);
    const name = search.interruption === null ? work.name : `${reports.length} runs of ${work.name}`;
    if (failure !== undefined)
      printLine(
        describeRunFailure(work.nameOf(failure.at), failure.report, {
          ...args,
          what: work.argumentsOf(failure.at),
        }),
      );
    else if (search.interruption === null || reports.length > 0) {
      const seconds = (performance.now() - startedAt) / 1000;
      printLine(describePassedRuns(name, reports, seconds, args.verbose || work.count === 1));
      if (what.kind === "script") for (const line of describeIneffectiveLines(reports)) printLine(line);
    }
    printLine(describeSimulator());
    const results = search.runs.map(({ at, report }) => toSeedResult(work.nameOf(at), report));
    if (out !== null) await writeResultFile(out, { results, reach: null });
    if (search.interruption !== null) {
      printLine(describeInterruption(search, work, work.count));
      return EXIT.interrupted;
    }
    printLine(`digest ${combinedDigest(reports)}`);
    await showViews(args, work.of(0), work.nameOf(0));
    return exitStatusOfRun(failure?.report);
  },
});

/**
 * Returns the hash that identifies a run's events (its `digest`). For several runs, returns a hash of their digests in
 * order.
 */
function combinedDigest(reports: readonly RunReport[]): string {
  const [first, ...more] = reports.map(({ digest }) => digest);
  if (first !== undefined && more.length === 0) return first;
  return createHash("sha256")
    .update([first, ...more].join("\n"))
    .digest("hex")
    .slice(0, 32);
}
