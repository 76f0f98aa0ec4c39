/** Counts by name. */
import type { Counts } from "../run/tally.ts";

export function countOf(words: readonly string[]): Counts {
  return sumOf(words.map((word) => ({ [word]: 1 })));
}

export function sumOf(each: readonly Counts[]): Counts {
  const total: Record<string, number> = {};
  for (const counts of each)
    for (const [name, count] of Object.entries(counts)) total[name] = (total[name] ?? 0) + count;
  return total;
}
