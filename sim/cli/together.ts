/**
 * Looks for many planted bugs in one pass over the seeds. All are planted at once; a seed that fails is run with half of them, and
 * so on, until one bug makes it fail alone. That bug is taken out, and the pass goes on at the same seed.
 */
import { type Mutant, mutate } from "./mutant.ts";

/** The first seed that fails with these bugs, from `from` to `to`; `tried` is the last one that was run, `oracle` null if it passed. */
export type Search = (
  names: readonly string[],
  from: number,
  to: number,
) => Promise<{ readonly tried: number; readonly oracle: string | null }>;

export type Heard = {
  readonly found: (name: string, seed: number, oracle: string) => Promise<void>;
  /** The seed fails without any bug. */
  readonly failsAnyway: (seed: number, oracle: string) => void;
};

/** @returns the last seed that was tried with the bugs that are left */
export async function findTogether(
  names: readonly string[],
  { from, to }: { readonly from: number; readonly to: number },
  search: Search,
  { found, failsAnyway }: Heard,
): Promise<number> {
  let left = names;
  let seed = from;
  while (left.length > 0 && seed <= to) {
    const { tried, oracle: together } = await search(left, seed, to);
    if (together === null) return tried;
    const oracleOf = async (some: readonly string[]): Promise<string | null> =>
      (await search(some, tried, tried)).oracle;
    const anyway = await oracleOf([]);
    if (anyway !== null) failsAnyway(tried, anyway);
    const culprit = anyway === null ? await culpritOf(left, together, oracleOf) : null;
    if (culprit !== null) await found(culprit.name, tried, culprit.oracle);
    left = left.filter((name) => name !== culprit?.name);
    seed = culprit === null ? tried + 1 : tried;
  }
  return Math.min(seed, to);
}

/** Null when the seed fails only by two bugs together. */
async function culpritOf(
  names: readonly string[],
  oracle: string,
  oracleOf: (some: readonly string[]) => Promise<string | null>,
): Promise<{ readonly name: string; readonly oracle: string } | null> {
  let some = names;
  let known: string | null = oracle;
  while (some.length > 1) {
    const half = some.slice(0, some.length >> 1);
    known = await oracleOf(half);
    some = known === null ? some.slice(half.length) : half;
  }
  const [name] = some;
  const alone = known ?? (await oracleOf(some));
  return name === undefined || alone === null ? null : { name, oracle: alone };
}

/** Bugs that change the same lines cannot be planted together: each goes into the first group that has room for it. */
export function groupsOf(
  bugs: ReadonlyMap<string, Mutant>,
  sourceOf: (file: string) => string,
): readonly (readonly string[])[] {
  const groups: { readonly names: string[]; readonly texts: Map<string, string> }[] = [];
  for (const [name, bug] of bugs) {
    const textIn = (texts: ReadonlyMap<string, string>): string => texts.get(bug.file) ?? sourceOf(bug.file);
    let group = groups.find(({ texts }) => textIn(texts).split(bug.before).length === 2);
    if (group === undefined) groups.push((group = { names: [], texts: new Map() }));
    group.names.push(name);
    group.texts.set(bug.file, mutate(textIn(group.texts), bug));
  }
  return groups.map(({ names }) => names);
}
