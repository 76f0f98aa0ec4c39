/**
 * The `sweep` command: cuts the power at every crash point of the storage routines, and checks every disk state that
 * can result.
 */
import { execFile } from "node:child_process";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import type { CrashModel } from "../../world/disk/disk.ts";
import { findSyncMutants } from "../../experiments/crash-points/sync-mutants.ts";
import { SWEEP_SCENARIOS, type SweepScenario } from "../../experiments/crash-points/scenarios.ts";
import {
  SWEEP_LAYOUTS,
  type SweepLayout,
  type SweepResult,
  sweepScenario,
} from "../../experiments/crash-points/sweep.ts";
import { defineCommand, EXIT, flag, optional, printLine } from "../command-spec.ts";
import { asOneOf, JOBS_OPTION } from "../options.ts";
import { forEachInParallel } from "../workers/parallel.ts";
import { sumBy } from "../../runner/checking/counters.ts";

const MAIN_ENTRY = fileURLToPath(new URL("../../main.ts", import.meta.url));
const OUTPUT_BYTES_MAX = 64 * 1024 * 1024;
const CRASH_MODELS: readonly CrashModel[] = ["weak", "ordered"];

const LAYOUTS = Object.keys(SWEEP_LAYOUTS) as SweepLayout[];

export const sweep = defineCommand({
  summary: "Cut the power at every disk call",
  examples: ["--story upload"],
  about: `Cuts the power before and after every disk call of each storage scenario, under both crash models. Checks every
subset of up to 12 unsynced changes, and cuts the power again during recovery.`,
  options: {
    "--story": optional(
      "NAME",
      asOneOf(SWEEP_SCENARIOS.map(({ name }) => name)),
      "only this scenario of sim/experiments/crash-points/scenarios.ts",
    ),
    "--model": optional(CRASH_MODELS.join("|"), asOneOf(CRASH_MODELS), "only this crash model"),
    "--layout": optional(
      LAYOUTS.join("|"),
      asOneOf(LAYOUTS),
      "use a versions directory, or turn it on or off after the power cut",
    ),
    "--full": flag("include larger images"),
    "--faults": flag("instead, omit each sync and swap each pair of steps, to show that all are needed"),
    "--json": flag("print one JSON object per line"),
    ...JOBS_OPTION,
  },
  async run({ story: scenarioName, model, layout: chosen, full, faults, json, jobs }) {
    const layout = chosen ?? "default";
    const scenarios = SWEEP_SCENARIOS.filter(({ name, isLarge }) =>
      scenarioName === null ? full || !isLarge : name === scenarioName,
    );
    if (faults) return sweepMutants(scenarios, json);
    const tasks = scenarios.flatMap((story) =>
      (model === null ? CRASH_MODELS : [model]).map((how) => ({ story, how })),
    );
    const results: SweepResult[] = [];
    await forEachInParallel(tasks, jobs, async ({ story, how }) => {
      const result =
        jobs === 1 || tasks.length === 1
          ? sweepScenario(story, how, { layout })
          : await sweepInChildProcess(story, how, layout);
      results.push(result);
      printLine(json ? JSON.stringify(result) : formatResult(result));
      if (!json) process.stderr.write(`${results.length} of ${tasks.length} scenarios\n`);
    });
    if (!json) printLine(formatSummary(results));
    return results.every(hasPassed) ? EXIT.ok : EXIT.violation;
  },
});

/** Sweeps one scenario in a child process. */
async function sweepInChildProcess(
  { name }: SweepScenario,
  crashModel: CrashModel,
  layout: SweepLayout,
): Promise<SweepResult> {
  const options = ["--story", name, "--model", crashModel, "--layout", layout, "--json"];
  const args = [...process.execArgv, MAIN_ENTRY, "sweep", ...options];
  try {
    const { stdout } = await promisify(execFile)(process.execPath, args, { maxBuffer: OUTPUT_BYTES_MAX });
    return JSON.parse(stdout) as SweepResult;
  } catch (failure) {
    const { code, stdout } = failure as { readonly code?: unknown; readonly stdout?: string };
    if (code === EXIT.violation && stdout !== undefined) return JSON.parse(stdout) as SweepResult;
    throw failure;
  }
}

function hasPassed({ wrong, points, covered }: SweepResult): boolean {
  return wrong.length === 0 && points === covered;
}

function formatResult({ story, how, points, covered, subsets, states, again, wrong }: SweepResult): string {
  const first = `${story}, ${how}: ${covered} of ${points} crash points, ${subsets} subsets, ${states} distinct states`;
  const second = `during recovery: ${again.points} crash points, ${again.subsets} subsets, ${again.states} more states`;
  return [`${first}; ${second}`, ...wrong.map((each) => `  WRONG ${each}`)].join("\n");
}

function formatSummary(results: readonly SweepResult[]): string {
  const sum = (of: (each: SweepResult) => number): number => sumBy(results, of);
  const points = sum((each) => each.points + each.again.points);
  const subsets = sum((each) => each.subsets + each.again.subsets);
  const states = sum((each) => each.states + each.again.states);
  const first = sum((each) => each.points);
  const share = (100 * sum((each) => each.covered)) / Math.max(1, first);
  const wrong = sum((each) => each.wrong.length);
  return `${share.toFixed(0)} % of the crash points covered, ${points} including recovery; ${subsets} subsets, ${states} distinct states; ${wrong === 0 ? "no violations" : `${wrong} WRONG`}`;
}

function sweepMutants(scenarios: readonly SweepScenario[], json: boolean): number {
  const found = findSyncMutants(scenarios, (mutantResult) => {
    if (json) printLine(JSON.stringify(mutantResult));
    else process.stderr.write(mutantResult.found === null ? "-" : ".");
  });
  if (!json) process.stderr.write("\n");
  const missed = [...found].filter(([, by]) => by === null).length;
  if (!json) {
    for (const [bug, by] of found) printLine(`${bug}\n    ${by ?? "NOT FOUND"}`);
    printLine(`${found.size - missed} of ${found.size} found`);
  }
  return missed === 0 ? EXIT.ok : EXIT.violation;
}
