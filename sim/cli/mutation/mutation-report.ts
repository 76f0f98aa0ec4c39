/** Formats the results of mutant searches, and the table of known 0.6.12 bugs, for the terminal. */
import type { Mutant } from "./mutant-file.ts";
import type { LegacyBug } from "./legacy-bugs.ts";

/** The outcome of the search for one mutant. */
export type MutantSearchResult = {
  /** The first seed whose run detected the mutant, or null if no seed did. */
  readonly seed: number | null;
  /** Number of seeds tried. */
  readonly tried: number;
  /** Code of the violated invariant, or null if the mutant was not found. */
  readonly oracle: string | null;
  /** Number of lines in the failing script after shrinking, or null if it was not shrunk. */
  readonly lines: number | null;
};

export function formatMutantResult({ seed, tried, oracle, lines }: MutantSearchResult): string {
  if (seed !== null) return `seed ${seed}, ${oracle}${lines === null ? "" : `, ${lines} lines`}`;
  return `not found in ${tried} seeds`;
}

export function summariseMutantSearch(searched: readonly MutantSearchResult[]): string {
  const seeds = searched.flatMap(({ seed }) => seed ?? []).toSorted((a, b) => a - b);
  const lines = searched.flatMap((result) => result.lines ?? []);
  return [
    `Found: ${seeds.length} of ${searched.length} by seeds.`,
    ...(seeds.length === 0 ? [] : [`Median first failing seed: ${seeds[(seeds.length - 1) >> 1]}.`]),
    ...(lines.length === 0 ? [] : [`Longest reduced script: ${Math.max(...lines)} lines.`]),
  ].join(" ");
}

/** Formats one known bug of 0.6.12, followed by an indented line for each mutant or test that guards against it. */
export function formatLegacyBug(legacyBug: LegacyBug, bugs: readonly Mutant[]): string {
  const mutantLines = legacyBug.bugs.map((name) => {
    const test = bugs.find((bug) => bug.name === name)?.test ?? null;
    return `planted as ${name}, found by ${test === null ? "the simulator" : test.file}`;
  });
  return [
    `${legacyBug.id}: 0.6.12 ${legacyBug.description}`,
    ...legacyBug.accepted.map((reason) => `accepted: ${reason}`),
    ...legacyBug.see.map((id) => `see ${id}`),
    ...mutantLines,
    ...new Set(legacyBug.tests.map(({ file }) => `tested by ${file}`)),
  ].join("\n  ");
}
