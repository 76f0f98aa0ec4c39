/**
 * Decides which seeds to run with which sampled mutants.
 *
 *   run every seed without mutants -> try each mutant alone on its best seeds -> try the survivors together
 *
 * Most mutants die in their first runs. The others rarely fail a run, so they share runs, and a failure is bisected.
 * Sharing cannot raise the score, because only a run with one active mutant kills it. It can lower the score if one
 * mutant hides another, so a shared run counts only for the mutants that acted in it and only if it reaches most code.
 *
 * The plan depends only on the outcomes of earlier rounds, never on timing or on the number of workers. The journal
 * relies on this to resume a measurement.
 */
import { startProgress } from "../../output/progress.ts";
import { forEachInParallel } from "../../workers/parallel.ts";
import type { SeedOutcome, SeedTask } from "./seed-runner.ts";

export type SeedVerdict = {
  /** Number of passing seeds that execute the mutated code. In `acting` of them, the mutant changes something. */
  readonly reaching: number;
  readonly acting: number;
  /** The seeds that ran with the mutant. */
  readonly tried: Set<number>;
  killedBy: { readonly seed: number; readonly oracle: string } | null;
};

export type SeedTrialOptions = {
  readonly seeds: readonly number[];
  /** Maximum number of seeds to try for each mutant. */
  readonly runsMax: number;
  readonly jobs: number | null;
  readonly run: (task: SeedTask) => Promise<SeedOutcome>;
};

/** The outcome of a seed without mutants. */
export type Baseline = SeedOutcome & { readonly seed: number };
type Trial = { readonly baseline: Baseline; readonly ids: readonly number[] };

const SOLO_RUNS = 2;
const TRIALS_PER_ROUND = 8;
const REACHED_SHARE_MIN = 0.7; // A run must reach this share of the sampled code that its baseline reaches.
const NOVELTY_MIN = 0.01; // A seed without new features is still worth a run.
const BASELINE_CPU_SECONDS_MAX = 300;
/** A run hangs if it takes this many times as long as its baseline, plus an allowance for a cold worker. */
const HANG_FACTOR = 10;
const HANG_ALLOWANCE_SECONDS = 15;

export async function runBaselines({ seeds, jobs, run }: SeedTrialOptions): Promise<readonly Baseline[]> {
  const baselines: Baseline[] = [];
  const progress = startProgress(seeds.length, process.stderr, "simulations run without mutants");
  await forEachInParallel(seeds, jobs, async (seed) => {
    const outcome = await run({
      seed,
      active: [],
      activeAtLoad: [],
      cpuSecondsMax: BASELINE_CPU_SECONDS_MAX,
    });
    progress.count(baselines.push({ ...outcome, seed }));
  }).finally(() => progress.end());
  return baselines.toSorted((a, b) => a.seed - b.seed);
}

/** Returns a verdict for each of the mutants 0 to `size - 1`. Seeds that fail without mutants are not used. */
export async function judgeBySeeds(
  size: number,
  baselines: readonly Baseline[],
  { runsMax, jobs, run }: SeedTrialOptions,
): Promise<readonly SeedVerdict[]> {
  const passing = baselines.filter(({ failure }) => failure === null);
  const verdicts = Array.from(
    { length: size },
    (_, id): SeedVerdict => ({
      reaching: passing.filter(({ hits }) => id in hits).length,
      acting: passing.filter((baseline) => actsIn(baseline, id)).length,
      tried: new Set(),
      killedBy: null,
    }),
  );

  /** The mutants that keep a passing run from reaching much of the code. They no longer share runs. */
  const hiding = new Set<number>();

  /** Runs a trial, bisects a failure, and records the results. Returns true if it found a mutant that fails alone. */
  async function runTrial({ baseline, ids }: Trial): Promise<boolean> {
    const { seed, seconds, atLoad } = baseline;
    const activeAtLoad = ids.filter((id) => atLoad.includes(id));
    const cpuSecondsMax = HANG_ALLOWANCE_SECONDS + HANG_FACTOR * seconds;
    const outcome = await run({ seed, active: ids, activeAtLoad, cpuSecondsMax });
    const acted = ids.filter((id) => actsIn(outcome, id));
    const involved = acted.length > 0 ? acted : ids;
    const hidesCode =
      Object.keys(outcome.hits).length < REACHED_SHARE_MIN * Object.keys(baseline.hits).length;
    if (hidesCode && ids.length === 1 && outcome.failure === null) for (const id of ids) hiding.add(id);
    if ((outcome.failure !== null || hidesCode) && ids.length > 1) {
      const half = Math.ceil(involved.length / 2);
      for (const part of [involved.slice(0, half), involved.slice(half)])
        if (part.length > 0 && (await runTrial({ baseline, ids: part }))) return true;
      return false;
    }
    for (const verdict of involved.flatMap((id) => verdicts[id] ?? [])) {
      verdict.tried.add(seed);
      // Two trials of one round may kill the same mutant. The lower seed wins, whichever ends first.
      if (outcome.failure !== null && seed < (verdict.killedBy?.seed ?? Infinity))
        verdict.killedBy = { seed, oracle: outcome.failure };
    }
    return outcome.failure !== null;
  }

  const ids = [...verdicts.keys()];
  const plan = (candidates: readonly number[], count: number): readonly Trial[] =>
    planTrials(passing, new Map(candidates.map((id) => [id, verdicts[id] as SeedVerdict])), runsMax, count);
  const progress = startProgress(size * runsMax, process.stderr, "mutant runs done or saved");
  const runRound = (trials: readonly Trial[]): Promise<void> =>
    forEachInParallel(trials, jobs, async (trial) => {
      await runTrial(trial);
      progress.count(verdicts.reduce((left, verdict) => left - runsLeft(verdict, runsMax), size * runsMax));
    });
  try {
    for (let round = 0; round < SOLO_RUNS; round++) await runRound(ids.flatMap((id) => plan([id], 1)));
    const groups = (): number[][] => [ids.filter((id) => !hiding.has(id)), ...[...hiding].map((id) => [id])];
    for (let trials; (trials = groups().flatMap((each) => plan(each, TRIALS_PER_ROUND))).length > 0;)
      await runRound(trials);
  } finally {
    progress.end();
  }
  return verdicts;
}

/**
 * Greedily picks the seeds with the most features that the undecided mutants have not been tried with, relative to the
 * length of the run. A mutant often acts in every seed, but does harm only in a rare situation.
 */
function planTrials(
  baselines: readonly Baseline[],
  verdicts: ReadonlyMap<number, SeedVerdict>,
  runsMax: number,
  count: number,
): readonly Trial[] {
  const undecided = [...verdicts].flatMap(([id, verdict]) => {
    const left = runsLeft(verdict, runsMax);
    const tried = left === 0 ? [] : baselines.filter(({ seed }) => verdict.tried.has(seed));
    return left === 0 ? [] : [{ id, left, verdict, seen: tried.reduce(countFeatures, new Map()) }];
  });
  const trials: Trial[] = [];
  while (trials.length < count) {
    let [best, bestMutants, bestValue] = [null as Baseline | null, undecided, 0];
    for (const baseline of baselines) {
      if (trials.some((trial) => trial.baseline === baseline)) continue;
      const mutants = undecided.filter(
        ({ id, left, verdict }) => left > 0 && actsIn(baseline, id) && !verdict.tried.has(baseline.seed),
      );
      let novelty = mutants.length * NOVELTY_MIN;
      for (const { seen } of mutants)
        for (const feature of baseline.features) novelty += 1 / (1 + (seen.get(feature) ?? 0)) ** 2;
      const value = novelty / Math.sqrt(1_000 + baseline.steps);
      if (value > bestValue) [best, bestMutants, bestValue] = [baseline, mutants, value];
    }
    if (best === null) break;
    trials.push({ baseline: best, ids: bestMutants.map(({ id }) => id) });
    for (const mutant of bestMutants) {
      mutant.left -= 1;
      countFeatures(mutant.seen, best);
    }
  }
  return trials;
}

function countFeatures(counts: Map<string, number>, { features }: Baseline): Map<string, number> {
  for (const feature of features) counts.set(feature, (counts.get(feature) ?? 0) + 1);
  return counts;
}

function runsLeft({ killedBy, acting, tried }: SeedVerdict, runsMax: number): number {
  return killedBy === null ? Math.min(acting, runsMax) - tried.size : 0;
}

function actsIn({ hits }: SeedOutcome, id: number): boolean {
  return (hits[id] ?? 0) > 0;
}
