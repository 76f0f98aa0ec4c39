/** Helpers for named counters: tallying, summing and formatting. */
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

/** Formats counters as `a 2, b 1`, sorted by name. Returns an empty string if there are none. */
export function printCounts(counts: Counts): string {
  const sorted = Object.entries(counts).toSorted(([a], [b]) => (a < b ? -1 : 1));
  return sorted.map(([name, count]) => `${name} ${count}`).join(", ");
}

export function totalOf<Item>(items: readonly Item[], of: (item: Item) => number): number {
  return items.reduce((total, item) => total + of(item), 0);
}
