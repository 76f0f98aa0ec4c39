/** Greedy weighted set cover: chooses cheap runs that together reach most of what all runs reach. */

export type MeasuredRun = {
  readonly seconds: number;
  /** The numbers of the probes that the run has reached. */
  readonly probes: readonly number[];
};

/** Returns runs that reach at least `share` of the probes that any run reaches. */
export function chooseCheapestCover<Run extends MeasuredRun>(
  runs: readonly Run[],
  share: number,
): ReadonlySet<Run> {
  const unreached = new Set<number>();
  for (const { probes } of runs) for (const probe of probes) unreached.add(probe);
  const unreachedMax = unreached.size * (1 - share);
  const candidates = runs.map((run) => ({ run, gain: run.probes }));
  const chosen = new Set<Run>();
  while (unreached.size > unreachedMax) {
    const best = candidates.reduce((a, b) =>
      b.gain.length * a.run.seconds > a.gain.length * b.run.seconds ? b : a,
    );
    chosen.add(best.run);
    for (const probe of best.gain) unreached.delete(probe);
    for (const candidate of candidates)
      candidate.gain = candidate.gain.filter((probe) => unreached.has(probe));
  }
  return chosen;
}
