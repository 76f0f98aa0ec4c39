/** Summarises the changes in a time period: one line per path, with its latest change. */
import type { ClassifiedChange, ChangeOutcome } from "./change-outcome.ts";
import { pluralise } from "../components/format.ts";

export type RecentSummary = {
  readonly words: string;
  /** One entry per path, most recently changed first. */
  readonly paths: readonly { readonly last: ClassifiedChange; readonly words: string }[];
};

/** Summarises the changes since the time `from`. `changes` must be sorted newest first. */
export function summariseRecent(changes: readonly ClassifiedChange[], from: number): RecentSummary {
  const all = changes.filter(({ at }) => at >= from);
  const byPath = new Map<string, { readonly last: ClassifiedChange; readonly changes: ClassifiedChange[] }>();
  for (const change of all) {
    const known = byPath.get(change.path) ?? { last: change, changes: [] };
    known.changes.push(change);
    byPath.set(change.path, known);
  }
  return {
    words: all.length === 0 ? "no changes" : `${pluralise(byPath.size, "path")}: ${formatCounts(all)}`,
    paths: Array.from(byPath.values(), (each) => ({ last: each.last, words: formatCounts(each.changes) })),
  };
}

function formatCounts(changes: readonly ClassifiedChange[]): string {
  const count = (kind: ChangeOutcome): number => changes.filter(({ outcome }) => outcome === kind).length;
  const counts = [
    [count("deployed"), "new version"],
    [count("rolled back to"), "rollback"],
    [count("removed"), "removal"],
    [count("rejected"), "rejected version"],
    [count("aborted"), "aborted download"],
  ] as const;
  return counts.flatMap(([number, noun]) => (number === 0 ? [] : [pluralise(number, noun)])).join(", ");
}
