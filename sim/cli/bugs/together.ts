/**
 * Group testing: searches for many mutants in one pass over the seeds.
 *
 * All mutants are active at once. When a seed fails, we bisect the set until a single mutant makes it fail. That mutant
 * is removed, and the pass resumes at the same seed.
 */
import { type Change, mutate } from "../mutant.ts";

/**
 * Runs seeds `from` to `to` until one fails. Returns the last seed run (`tried`) and its oracle code, which is null if
 * it passed.
 */
export type Search<Bug> = (
  bugs: readonly Bug[],
  from: number,
  to: number,
) => Promise<{ readonly tried: number; readonly oracle: string | null }>;

export type Heard<Bug> = {
  readonly found: (bug: Bug, seed: number, oracle: string) => Promise<void> | void;
  /** Called when a seed fails even with no mutant active. */
  readonly failsAnyway: (seed: number, oracle: string) => void;
};

/** Runs the group search. Returns the surviving mutants and the last seed that was tried with them. */
export async function findTogether<Bug>(
  bugs: readonly Bug[],
  { from, to }: { readonly from: number; readonly to: number },
  search: Search<Bug>,
  { found, failsAnyway }: Heard<Bug>,
): Promise<{ readonly left: readonly Bug[]; readonly last: number }> {
  let left = bugs;
  let seed = from;
  while (left.length > 0 && seed <= to) {
    const { tried, oracle: together } = await search(left, seed, to);
    if (together === null) return { left, last: tried };
    const oracleOf = async (some: readonly Bug[]): Promise<string | null> =>
      (await search(some, tried, tried)).oracle;
    const anyway = await oracleOf([]);
    if (anyway !== null) failsAnyway(tried, anyway);
    const culprit = anyway === null ? await culpritOf(left, together, oracleOf) : null;
    if (culprit !== null) await found(culprit.bug, tried, culprit.oracle);
    left = left.filter((bug) => bug !== culprit?.bug);
    seed = culprit === null ? tried + 1 : tried;
  }
  return { left, last: Math.min(seed, to) };
}

/** Bisects to the one mutant that makes the seed fail. Returns null if the failure needs a combination of mutants. */
async function culpritOf<Bug>(
  bugs: readonly Bug[],
  oracle: string,
  oracleOf: (some: readonly Bug[]) => Promise<string | null>,
): Promise<{ readonly bug: Bug; readonly oracle: string } | null> {
  let some = bugs;
  let known: string | null = oracle;
  while (some.length > 1) {
    const half = some.slice(0, some.length >> 1);
    known = await oracleOf(half);
    some = known === null ? some.slice(half.length) : half;
  }
  const [bug] = some;
  const alone = known ?? (await oracleOf(some));
  return bug === undefined || alone === null ? null : { bug, oracle: alone };
}

/**
 * Partitions mutants into compatible groups by first fit, because two that change the same lines cannot be applied
 * together.
 */
export function groupsOf<Bug extends Change>(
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
