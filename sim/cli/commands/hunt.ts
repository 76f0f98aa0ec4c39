/**
 * The commands for large searches: `hunt` runs many seeds, `merge` combines the results of shards, and `map` shows
 * which faults hit which server phases.
 */
import { sumCounts } from "../../runner/checking/counters.ts";
import { FAULT_PHASE_CELLS, canOccurInPhase, FAULT_NAMES } from "../../scenarios/script/fault-kinds.ts";
import { PHASES } from "../../scenarios/script/server-phases.ts";
import { exitStatusOfRun } from "../output/failure-code.ts";
import { defineCommand, EXIT, flag, optional, printLine, SimUsageError } from "../command-spec.ts";
import { describeFailureGroups, groupFailures, summarizeFailure } from "../output/failure-groups.ts";
import { runSearch, runTasks, selectedMutants, type WorkerOptions } from "../workers/task-runner.ts";
import { describeHunt, describeHuntBriefly, huntSummaryJson } from "../output/hunt-summary.ts";
import { scheduleSeedsAndScripts, scheduleSeeds } from "./hunt-schedule.ts";
import {
  asMinutes,
  asFirstSeed,
  asSeeds,
  asText,
  MULTI_SEED_OPTIONS,
  JOBS_OPTION,
  PROTOCOL_OPTIONS,
  type SeedRange,
  type Shard,
  SINGLE_SHARD,
  POSITIONALS_MAX,
} from "../options.ts";
import type { AimedSearch } from "./aimed-search.ts";
import { describeChangeCoverage } from "../coverage/change-coverage.ts";
import { readChangedLines } from "../coverage/changed-lines.ts";
import type { KernelCoverage } from "../coverage/kernel-coverage.ts";
import { type SeedResult, toSeedResult } from "../output/seed-result.ts";
import { mergeResults, readResultFiles, writeResultFile } from "../output/result-files.ts";
import { createFailureSaver } from "../output/save-failures.ts";
import { formatAlignedTable } from "../output/table.ts";
import {
  describeInterruption,
  describeRunFailure,
  describeSimulator,
  type ReproductionArgs,
  shrinkCommand,
} from "../output/run-summary.ts";
import { currentBuild } from "../current-build.ts";
import { generateTasks, createWorkload } from "../workers/workload.ts";
import type { SimTask } from "../workers/worker.ts";

const DETERMINISM_CHECK_INTERVAL = 50;
const SEEDS_MAX = 1_000_000;
const SHRINK_RUNS_MAX = 150;

export const hunt = defineCommand({
  summary: "Search for failures for a given time, and report coverage",
  examples: [
    "--minutes 5 --first fresh",
    "--since main --minutes 5 --first fresh",
    "--seeds 1000..1999 --keep-going",
  ],
  about: `Searches for failures: alternates new seeds, scripts that fast-check draws and the regression scripts in
test/simulation/regressions/ until the time is up or a run fails. New seeds get at least half of the CPU time, and the
others a quarter each. The seeds of fast-check start at 67000000000. The summary gives an upper bound on the failure
rate. With --verbose, it lists the marks, faults, phases and kernel functions that the search did not cover. An
interrupted search prints the summary of its finished runs.

With --since, the search also runs the scripts in test/simulation/behaviour/. It keeps every script that reaches a changed
line of the kernel, gives most of its time to variations of them, and lists the changed lines that never ran.
Uncommitted changes and the lines of --mutant count as changed.`,
  options: {
    "--minutes": optional("N", asMinutes, "how long to search (default: 1)"),
    "--first": optional(
      "SEED",
      asFirstSeed,
      "the first seed, or `fresh` for one that no earlier hunt has run (default: 1)",
    ),
    "--seeds": optional(
      "A..B",
      asSeeds,
      "run these seeds, and a script of fast-check for every tenth, with no time limit",
    ),
    "--since": optional("COMMIT", asText, "aim at the kernel lines that have changed since this commit"),
    "--keep-going": flag(
      "continue after a failure, and group the failures by invariant; only --save reduces scripts",
    ),
    "--save": optional(
      "DIR",
      asText,
      "write the script of each failure to this directory, and reduce up to three per invariant",
    ),
    "--fast": flag("only check the invariants: no kernel coverage, digests, determinism checks or reduction"),
    "--json": flag("print the summary as JSON, including kernel branch coverage (slower)"),
    ...MULTI_SEED_OPTIONS,
  },
  derive({ minutes, first, seeds, since, cast, "keep-going": keepGoing }) {
    if (since !== null && (seeds !== null || cast !== null))
      throw new SimUsageError("--since cannot be combined with --seeds or --cast");
    if (seeds !== null && (minutes !== null || first !== null))
      throw new SimUsageError("--seeds cannot be combined with --minutes or --first");
    const from = first ?? 1;
    const range: SeedRange = seeds ?? { kind: "seeds", from, to: from + SEEDS_MAX - 1 };
    return { range, lengthMs: seeds === null ? (minutes ?? 1) * 60_000 : Infinity, keepGoing };
  },
  async run(args) {
    const { json, out, keepGoing, fast } = args;
    const saver = args.save === null ? null : createFailureSaver(args.save, args);
    const aim = await aimAtChange(args);
    // Regression scripts are written for Ciruela's kernel, so a hunt on a custom protocol (`--cast`) runs only seeds.
    const work = await (args.seeds !== null || args.cast !== null
      ? scheduleSeeds(args.range, args.shard, args.cast === null)
      : scheduleSeedsAndScripts(args.range, args.shard, aim?.variations));
    const startedAt = performance.now();
    // Continue past the deadline until new seeds have had as much CPU time as regression scripts, unless those come first.
    const shouldContinue = (): boolean =>
      performance.now() - startedAt < args.lengthMs ||
      (aim === null && work.shares().seeds < work.shares().kept);
    function* tasks(): Iterable<SimTask> {
      const hashed = !fast && (json || out !== null);
      const shrinkRunsMax = keepGoing || fast ? 0 : SHRINK_RUNS_MAX;
      for (let at = 0; at < work.count && shouldContinue(); at++)
        yield {
          of: work.of(at),
          twice: !fast && at % DETERMINISM_CHECK_INTERVAL === 0,
          hashed,
          shrinkRunsMax,
        };
    }
    let reach: KernelCoverage | null = null;
    const total = args.seeds === null ? Infinity : work.count;
    const search = await runSearch(args, tasks(), {
      all: keepGoing,
      // Report each failure at once, so that an interrupted hunt does not lose it.
      failed(runReport, at) {
        if (keepGoing)
          process.stderr.write(`${summarizeFailure(toSeedResult(work.nameOf(at), runReport))}\n`);
        saver?.save(work.nameOf(at), runReport);
      },
      count: total,
      unit: "runs",
      spent: work.spent,
      ...(fast ? {} : { reached: (of: KernelCoverage) => (reach = of) }),
      branches: json,
      ...(aim && { probes: aim.listenTo(work) }),
    });
    const seconds = (performance.now() - startedAt) / 1000;
    const isInterrupted = search.interruption !== null;
    const results = search.runs.map(({ at, report }): SeedResult => {
      const extra = work.extraKindOf(at);
      return {
        ...toSeedResult(work.nameOf(at), report),
        ...(work.isKept(at) && { isKept: true }),
        ...(extra && { extra }),
      };
    });
    const change = args.since === null ? null : { since: args.since, files: aim?.coverage() ?? [] };
    const summary = [results, seconds, reach, work.shares()] as const;
    const origin = { simulator: currentBuild(), firstSeed: args.range.from, interrupted: isInterrupted };
    printLine(
      json
        ? JSON.stringify({ ...huntSummaryJson(...summary), ...origin, change })
        : [
            args.verbose
              ? describeHunt(...summary)
              : describeHuntBriefly(results, seconds, reach, aim !== null),
            ...(change === null ? [] : [describeChangeCoverage(change.since, change.files)]),
            `${describeSimulator()}, from seed ${args.range.from}`,
          ].join("\n"),
    );
    if (out !== null) await writeResultFile(out, { results, reach });
    if (!fast && !isInterrupted) await saver?.reduce();
    const failure = search.runs.find(({ report }) => report.defect !== null);
    const reproductionOf = (at = 0): ReproductionArgs => ({ ...args, what: work.argumentsOf(at) });
    if (failure !== undefined && !json) {
      const failureText = keepGoing
        ? describeFailureGroups(groupFailures(results), (run) =>
            shrinkCommand(reproductionOf(search.runs[results.indexOf(run)]?.at)),
          )
        : describeRunFailure(work.nameOf(failure.at), failure.report, reproductionOf(failure.at));
      printLine(`\n${failureText}`);
    }
    if (isInterrupted && !json) printLine(describeInterruption(search, work, total));
    return isInterrupted ? EXIT.interrupted : exitStatusOfRun(failure?.report);
  },
});

/** Returns null if there is no change to aim at. It imports the search lazily, because that loads fast-check. */
async function aimAtChange(args: {
  readonly since: string | null;
  readonly mutant: string | null;
  readonly range: SeedRange;
  readonly shard: Shard | null;
}): Promise<AimedSearch | null> {
  if (args.since === null) return null;
  const changed = readChangedLines(args.since, selectedMutants(args.mutant));
  if (changed.size > 0)
    return (await import("./aimed-search.ts")).createAimedSearch(
      changed,
      args.range.from,
      args.shard ?? SINGLE_SHARD,
      (await import("../coverage/related-scripts.ts")).findRelatedScripts([...changed.keys()]),
    );
  process.stderr.write(
    `warning: the kernel has not changed since ${args.since}, so this hunt is not aimed\n`,
  );
  return null;
}

export const merge = defineCommand({
  summary: "Combine the results of several shards",
  examples: ["part-1 part-2 --out all"],
  about: `Combines the result files of several shards. Order and duplicates do not matter. Files from \`hunt\` also carry
kernel coverage: a function is covered if any shard entered it.`,
  words: ["FILE...", 1, POSITIONALS_MAX],
  options: { "--out": optional("FILE", asText, "write the combined results to this file") },
  async run({ words: files, out }) {
    const { results, reach } = await readResultFiles(files);
    const merged = mergeResults(results);
    if (out !== null) await writeResultFile(out, { results: merged, reach });
    printLine(describeHunt(merged, null, reach));
    return merged.some(({ trouble }) => trouble !== null) ? EXIT.violation : EXIT.ok;
  },
});

export const map = defineCommand({
  summary: "Show which faults hit which server phases",
  examples: ["--seeds 1..100"],
  about: `Prints how often each kind of fault hit each server phase, and lists the combinations that never occurred.
Reads --out files of \`run\` and \`hunt\`, or runs the given seeds. A dot marks an impossible combination.`,
  words: ["[FILE...]", 0, POSITIONALS_MAX],
  options: {
    "--seeds": optional("A..B", asSeeds, "run these seeds instead of reading files"),
    ...PROTOCOL_OPTIONS,
    ...JOBS_OPTION,
  },
  derive({ seeds, words: files }) {
    if ((seeds === null) === (files.length === 0))
      throw new SimUsageError("give either --seeds or result files");
    return { files };
  },
  async run({ seeds, files, ...workerOptions }) {
    printLine(
      formatFaultPhaseTable(
        seeds === null
          ? mergeResults((await readResultFiles(files)).results)
          : await runSeeds(seeds, workerOptions),
      ),
    );
    return EXIT.ok;
  },
});

async function runSeeds(seeds: SeedRange, workerOptions: WorkerOptions): Promise<readonly SeedResult[]> {
  const work = await createWorkload(seeds);
  const reports = await runTasks(workerOptions, generateTasks(work), { count: work.count, all: true });
  return reports.map((runReport, at) => toSeedResult(work.nameOf(at), runReport));
}

export function formatFaultPhaseTable(results: readonly SeedResult[]): string {
  const counts = sumCounts(results.map(({ cells }) => cells));
  const rows = FAULT_NAMES.map((kind) => [
    kind,
    ...PHASES.map((phase) => {
      const count = counts[`${kind} ${phase}`];
      return canOccurInPhase(kind, phase) ? String(count ?? 0) : count === undefined ? "." : `${count}!`;
    }),
  ]);
  const never = FAULT_PHASE_CELLS.filter((cell) => counts[cell] === undefined);
  return [
    formatAlignedTable(["", ...PHASES], rows),
    `${results.length} seeds; ${FAULT_PHASE_CELLS.length - never.length} of ${FAULT_PHASE_CELLS.length} cells seen`,
    `never: ${never.length === 0 ? "none" : never.join(", ")}`,
  ].join("\n");
}
