/**
 * Searches for mutants by running seeds. Mutants that share a pass and survive it are then tried against the regression
 * scripts.
 */
import { basename } from "node:path";
import { generateScript } from "../../scenarios/generators/generate-scenario.ts";
import { printScript } from "../../scenarios/script/script.ts";
import { failureCodeOf, countScriptLines, smallestScriptOf } from "../output/failure-code.ts";
import { runTask, runTasks, withWarmWorkers } from "../workers/task-runner.ts";
import { regressionScriptTexts } from "../commands/hunt-schedule.ts";
import { type Mutant, readProjectSource } from "./mutant-file.ts";
import { startProgress } from "../output/progress.ts";
import { forEachInParallel } from "../workers/parallel.ts";
import type { SimTask } from "../workers/worker.ts";
import type { MutantSearchResult } from "./mutation-report.ts";
import { findByGroupTesting, groupCompatibleMutants, type SeedSearch } from "./group-testing.ts";

export type MutantSearchOptions = {
  readonly first: number;
  /**
   * Maximum number of seeds to try. Null selects the default: 2,000 when searching for one mutant, and 1,000 for
   * several at once.
   */
  readonly seeds: number | null;
  /** CPU time limit for each pass over the seeds. */
  readonly minutes: number;
  readonly jobs: number | null;
  /** Called once for each mutant with the result of its search. */
  readonly ended: (bug: Mutant, result: MutantSearchResult) => void;
  /** Called when a seed or a regression script fails even with no mutant active. */
  readonly failsAnyway: (what: string, oracle: string) => void;
};

const SINGLE_MUTANT_SEEDS = 2_000;
const MUTANT_GROUP_SEEDS = 1_000;
const SHRINK_RUNS_MAX = 150;
/**
 * One in this many of the early seeds runs twice, to detect mutants that cause nondeterminism. Those show up quickly.
 */
const DETERMINISM_CHECK_INTERVAL = 5;
const DETERMINISM_CHECK_SEEDS = 50;

/**
 * Searches for each mutant of origin "simulator" separately, since most fail within a few seeds. The others are tested
 * in groups.
 */
export async function findMutantsBySeeds(
  bugs: readonly Mutant[],
  options: MutantSearchOptions,
): Promise<void> {
  const simulatorMutants = bugs.filter(({ origin }) => origin === "simulator");
  const groups = groupCompatibleMutants(
    bugs.filter((bug) => !simulatorMutants.includes(bug)),
    readProjectSource,
  );
  await withWarmWorkers([...simulatorMutants.map((bug) => [bug]), ...groups], async () => {
    const jobs = simulatorMutants.length === 1 ? options.jobs : 1;
    await forEachInParallel(simulatorMutants, options.jobs, (bug) => searchFor([bug], { ...options, jobs }));
    for (const group of groups) await searchFor(group, options);
  });
}

/**
 * Searches for the mutants in one pass over the seeds, and reduces the script of a single "simulator" mutant. The
 * survivors of other origins then run with the regression scripts, which catch mutants that reintroduce a fixed bug.
 */
async function searchFor(bugs: readonly Mutant[], options: MutantSearchOptions): Promise<void> {
  const { first } = options;
  const isSingle = bugs[0]?.origin === "simulator";
  const seeds = options.seeds ?? (isSingle ? SINGLE_MUTANT_SEEDS : MUTANT_GROUP_SEEDS);
  const progress = isSingle ? null : startProgress(seeds, process.stderr);
  const bySeeds = createSearch(options, (seed, active) => {
    const at = seed - first;
    progress?.count(at);
    const twice = at < DETERMINISM_CHECK_SEEDS && at % DETERMINISM_CHECK_INTERVAL === 0;
    return canReach(seed, active) ? { of: { seed }, twice } : null;
  });
  const { left, last } = await findByGroupTesting(bugs, { from: first, to: first + seeds - 1 }, bySeeds, {
    async found(bug, seed, oracle) {
      const task = { of: { seed }, shrinkRunsMax: SHRINK_RUNS_MAX };
      const shrunk = isSingle ? await runTask({ mutant: [bug] }, task, { quiet: true }) : null;
      const lines = shrunk && countScriptLines(smallestScriptOf(shrunk));
      options.ended(bug, { seed, tried: seed - first + 1, kept: null, oracle, lines });
    },
    failsAnyway: (seed, oracle) => options.failsAnyway(`seed ${seed}`, oracle),
  }).finally(() => progress?.end());

  const scripts = isSingle || left.length === 0 ? [] : await regressionScriptTexts();
  if (scripts.length > 0)
    process.stderr.write(`${left.length} bugs not found by seeds; trying the regression scripts\n`);
  const nameOf = (at: number): string => basename(scripts[at]?.[0] ?? "", ".sim");
  const byScripts = createSearch(options, (at) => ({ of: { script: scripts[at]?.[1] ?? "" } }));
  const notFound = { seed: null, tried: last - first + 1, kept: null, oracle: null, lines: null };
  const survivors = await findByGroupTesting(left, { from: 0, to: scripts.length - 1 }, byScripts, {
    found: (bug, at, oracle) => options.ended(bug, { ...notFound, kept: nameOf(at), oracle }),
    failsAnyway: (at, oracle) => options.failsAnyway(nameOf(at), oracle),
  });
  for (const bug of survivors.left) options.ended(bug, notFound);
}

function canReach(seed: number, bugs: readonly Mutant[]): boolean {
  if (bugs.length === 0 || bugs.some(({ needs }) => needs === null)) return true;
  const script = printScript(generateScript(seed));
  return bugs.some(({ needs }) => needs?.test(script));
}

/**
 * `taskAt` returns the simulation task for a seed or script index, or null to count that run as passed without running
 * it.
 */
function createSearch(
  { minutes, jobs }: MutantSearchOptions,
  taskAt: (at: number, bugs: readonly Mutant[]) => SimTask | null,
): SeedSearch<Mutant> {
  let seconds = 0;
  return async (bugs, from, to) => {
    const indices: number[] = [];
    let tried = from - 1;
    const hasTime = (): boolean => from === to || seconds < minutes * 60;
    function* tasks(): Iterable<SimTask> {
      while (tried < to && hasTime()) {
        const task = taskAt((tried += 1), bugs);
        if (task === null) continue;
        indices.push(tried);
        // A run that skips hashing its trace must be repeated with hashing if it fails. A range of just one run is
        // likely to fail, so hash it the first time.
        yield { ...task, hashed: from === to };
      }
    }
    const reports = await runTasks({ mutant: bugs, jobs }, tasks(), {
      spent: (each) => (seconds += each),
    });
    const failure = reports.at(-1)?.defect ?? null;
    if (failure === null) return { tried, oracle: null };
    const oracle = failure.kind === "nondeterminism" ? "two_runs_differ" : failureCodeOf({ defect: failure });
    return { tried: indices[reports.length - 1] ?? tried, oracle };
  };
}
