/** Searches for the first seed that detects a mutant. */
import { generateScript } from "../../scenarios/generators/generate-scenario.ts";
import { printScript } from "../../scenarios/script/script.ts";
import { failureCodeOf, countScriptLines, smallestScriptOf } from "../output/failure-code.ts";
import { runTask, runTasks } from "../workers/task-runner.ts";
import type { Mutant } from "./mutant-file.ts";
import type { SimTask } from "../workers/worker.ts";
import type { MutantSearchResult } from "./mutation-report.ts";

export type SearchLimits = {
  readonly first: number;
  readonly seeds: number;
  /** CPU time limit for each mutant. */
  readonly minutes: number;
  readonly jobs: number | null;
  readonly shrinks: boolean;
};

const SHRINK_RUNS_MAX = 150;
/**
 * One in this many of the early seeds runs twice, to detect mutants that cause nondeterminism. Those show up quickly.
 */
const DETERMINISM_CHECK_INTERVAL = 5;
const DETERMINISM_CHECK_SEEDS = 50;

/** @param failsAnyway called for a seed that also fails without the mutant; the search then continues */
export async function findMutantBySeeds(
  bug: Mutant,
  { first, seeds, minutes, jobs, shrinks }: SearchLimits,
  failsAnyway: (seed: number, oracle: string) => void,
): Promise<MutantSearchResult> {
  let [tried, seconds] = [0, 0];
  const taskAt = (at: number): SimTask => ({
    of: { seed: first + at },
    hashed: false,
    twice: at < DETERMINISM_CHECK_SEEDS && at % DETERMINISM_CHECK_INTERVAL === 0,
  });
  const canContinue = (): boolean => tried < seeds && seconds < minutes * 60;
  function* tasks(started: number[]): Iterable<SimTask> {
    while (canContinue()) {
      const at = tried++;
      if (bug.needs?.test(printScript(generateScript(first + at))) === false) continue;
      started.push(at);
      yield taskAt(at);
    }
  }
  const spent = (each: number): void => void (seconds += each);
  for (;;) {
    const started: number[] = [];
    const reports = await runTasks({ mutant: [bug], jobs }, tasks(started), { spent });
    const [at, code] = [started[reports.length - 1], failureCodeOf(reports.at(-1) ?? { defect: null })];
    if (at === undefined || code === null) return { seed: null, tried, oracle: null, lines: null };
    tried = at + 1;
    const baseline = failureCodeOf(await runTask({}, taskAt(at)));
    if (baseline !== null) {
      failsAnyway(first + at, baseline);
      continue;
    }
    const task = { ...taskAt(at), shrinkRunsMax: SHRINK_RUNS_MAX };
    const shrunk = shrinks ? await runTask({ mutant: [bug] }, task, { quiet: true }) : null;
    const oracle = code === "nondeterminism" ? "two_runs_differ" : code;
    return { seed: first + at, tried, oracle, lines: shrunk && countScriptLines(smallestScriptOf(shrunk)) };
  }
}
