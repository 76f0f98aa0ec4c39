/**
 * Group testing: searches for many mutants in one pass over the seeds.
 *
 * All mutants are active at once. When a seed fails, we bisect the set until a single mutant makes it fail. That mutant
 * is removed, and the pass resumes at the same seed.
 */
import { type SourceChange, mutate } from "./mutant-file.ts";

/**
 * Runs seeds `from` to `to` until one fails. Returns the last seed run (`tried`) and its oracle code, which is null if
 * it passed.
 */
export type SeedSearch<Bug> = (
  bugs: readonly Bug[],
  from: number,
  to: number,
) => Promise<{ readonly tried: number; readonly oracle: string | null }>;

export type GroupSearchCallbacks<Bug> = {
  readonly found: (bug: Bug, seed: number, oracle: string) => Promise<void> | void;
  /** Called when a seed fails even with no mutant active. */
  readonly failsAnyway: (seed: number, oracle: string) => void;
};

/**
 * Runs seeds with all the mutants active at once. Returns the mutants that no seed detected, and the last seed that was
 * tried with them.
 */
export async function findByGroupTesting<Bug>(
  bugs: readonly Bug[],
  { from, to }: { readonly from: number; readonly to: number },
  search: SeedSearch<Bug>,
  { found, failsAnyway }: GroupSearchCallbacks<Bug>,
): Promise<{ readonly left: readonly Bug[]; readonly last: number }> {
  let left = bugs;
  let seed = from;
  while (left.length > 0 && seed <= to) {
    const { tried, oracle: groupOracle } = await search(left, seed, to);
    if (groupOracle === null) return { left, last: tried };
    const oracleOf = async (candidates: readonly Bug[]): Promise<string | null> =>
      (await search(candidates, tried, tried)).oracle;
    const baselineOracle = await oracleOf([]);
    if (baselineOracle !== null) failsAnyway(tried, baselineOracle);
    const culprit = baselineOracle === null ? await bisectCulprit(left, groupOracle, oracleOf) : null;
    if (culprit !== null) await found(culprit.bug, tried, culprit.oracle);
    left = left.filter((bug) => bug !== culprit?.bug);
    seed = culprit === null ? tried + 1 : tried;
  }
  return { left, last: Math.min(seed, to) };
}

/** Bisects to the one mutant that makes the seed fail. Returns null if the failure needs a combination of mutants. */
async function bisectCulprit<Bug>(
  bugs: readonly Bug[],
  oracle: string,
  oracleOf: (candidates: readonly Bug[]) => Promise<string | null>,
): Promise<{ readonly bug: Bug; readonly oracle: string } | null> {
  let candidates = bugs;
  let lastOracle: string | null = oracle;
  while (candidates.length > 1) {
    const half = candidates.slice(0, candidates.length >> 1);
    lastOracle = await oracleOf(half);
    candidates = lastOracle === null ? candidates.slice(half.length) : half;
  }
  const [bug] = candidates;
  const singleOracle = lastOracle ?? (await oracleOf(candidates));
  return bug === undefined || singleOracle === null ? null : { bug, oracle: singleOracle };
}

/**
 * Partitions mutants into compatible groups by first fit, because two that change the same lines cannot be applied
 * together.
 */
export function groupCompatibleMutants<Bug extends SourceChange>(
  bugs: readonly Bug[],
  sourceOf: (file: string) => string,
): readonly (readonly Bug[])[] {
  const groups: { readonly bugs: Bug[]; readonly texts: Map<string, string> }[] = [];
  for (const bug of bugs) {
    const textIn = (texts: ReadonlyMap<string, string>): string => texts.get(bug.file) ?? sourceOf(bug.file);
    let group = groups.find(({ texts }) => textIn(texts).split(bug.before).length === 2);
    if (group === undefined) groups.push((group = { bugs: [], texts: new Map() }));
    group.bugs.push(bug);
    group.texts.set(bug.file, mutate(textIn(group.texts), bug));
  }
  return groups.map((group) => group.bugs);
}
