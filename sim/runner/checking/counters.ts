/** Helpers for named counters: tallying, summing and formatting. */
import type { CoverageCounts } from "../faults/fault-coverage.ts";

export function countOccurrences(words: readonly string[]): CoverageCounts {
  return sumCounts(words.map((word) => ({ [word]: 1 })));
}

export function sumCounts(counters: readonly CoverageCounts[]): CoverageCounts {
  const total: Record<string, number> = {};
  for (const counts of counters)
    for (const [name, count] of Object.entries(counts)) total[name] = (total[name] ?? 0) + count;
  return total;
}

/** Formats counters as `a 2, b 1`, sorted by name. Returns an empty string if there are none. */
export function formatCounts(counts: CoverageCounts): string {
  const sorted = Object.entries(counts).toSorted(([a], [b]) => (a < b ? -1 : 1));
  return sorted.map(([name, count]) => `${name} ${count}`).join(", ");
}

export function sumBy<Item>(items: readonly Item[], valueOf: (item: Item) => number): number {
  return items.reduce((total, item) => total + valueOf(item), 0);
}
