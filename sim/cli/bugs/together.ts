/**
 * Looks for many planted bugs in one pass over the seeds. All are planted at once; a seed that fails is run with half of them, and
 * so on, until one bug makes it fail alone. That bug is taken out, and the pass goes on at the same seed.
 */
import { type Change, mutate } from "../mutant.ts";

/** The first seed that fails with these bugs, from `from` to `to`; `tried` is the last one that was run, `oracle` null if it passed. */
export type Search<Bug> = (
  bugs: readonly Bug[],
  from: number,
  to: number,
) => Promise<{ readonly tried: number; readonly oracle: string | null }>;

export type Heard<Bug> = {
  readonly found: (bug: Bug, seed: number, oracle: string) => Promise<void> | void;
  /** The seed fails without any bug. */
  readonly failsAnyway: (seed: number, oracle: string) => void;
};

/** @returns the bugs that were not found, and the last seed that was tried with them */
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

/** Null when the seed fails only by two bugs together. */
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

/** Bugs that change the same lines cannot be planted together: each goes into the first group that has room for it. */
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
