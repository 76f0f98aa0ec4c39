/** Formats the results of mutant searches, and the table of known 0.6.12 bugs, for the terminal. */
import type { Mutant } from "../mutant.ts";
import type { Mistake } from "./mistakes.ts";

/** The outcome of the search for one mutant. */
export type Result = {
  /** The first seed that found the mutant. */
  readonly seed: number | null;
  /** Number of seeds tried. */
  readonly tried: number;
  /** The regression script that found the mutant, if no seed did. */
  readonly kept: string | null;
  /** Code of the violated invariant, or null if the mutant was not found. */
  readonly oracle: string | null;
  /** Length of the reduced script, if it was reduced. */
  readonly lines: number | null;
};

export function formatResult({ seed, tried, kept, oracle, lines }: Result): string {
  if (seed !== null) return `seed ${seed}, ${oracle}${lines === null ? "" : `, ${lines} lines`}`;
  return `not found in ${tried} seeds${kept === null ? "" : `, but found by the script ${kept} (${oracle})`}`;
}

export function summaryOf(bugs: readonly Mutant[], results: ReadonlyMap<string, Result>): string {
  const sought = bugs.flatMap(({ name }) => results.get(name) ?? []);
  const seeds = sought.flatMap(({ seed }) => seed ?? []).toSorted((a, b) => a - b);
  const kept = sought.filter((result) => result.kept !== null).length;
  const lines = sought.flatMap((result) => result.lines ?? []);
  return [
    `Found: ${seeds.length} of ${sought.length} by seeds${kept === 0 ? "" : `, and ${kept} more by regression scripts`}.`,
    ...(seeds.length === 0 ? [] : [`Median first failing seed: ${seeds[(seeds.length - 1) >> 1]}.`]),
    ...(lines.length === 0 ? [] : [`Longest reduced script: ${Math.max(...lines)} lines.`]),
    ...(sought.length === bugs.length ? [] : [`Not searched for: ${bugs.length - sought.length}.`]),
  ].join(" ");
}

/** Formats one known bug of 0.6.12, followed by an indented line for each mutant or test that guards against it. */
export function formatMistake(mistake: Mistake, bugs: readonly Mutant[]): string {
  const planted = mistake.bugs.map((name) => {
    const test = bugs.find((bug) => bug.name === name)?.test ?? null;
    return `planted as ${name}, found by ${test === null ? "the simulator" : test.file}`;
  });
  return [
    `${mistake.id}: 0.6.12 ${mistake.description}`,
    ...mistake.accepted.map((reason) => `accepted: ${reason}`),
    ...mistake.see.map((id) => `see ${id}`),
    ...planted,
    ...new Set(mistake.tests.map(({ file }) => `tested by ${file}`)),
  ].join("\n  ");
}
