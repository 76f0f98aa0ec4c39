/** The changes of some hours in a few lines: one for each path, with its last change. */
import type { Change } from "./answers.ts";
import { counted } from "./words.ts";

export type Recent = {
  readonly words: string;
  /** The path that was changed last comes first. */
  readonly paths: readonly { readonly last: Change; readonly words: string }[];
};

/** @param changes  newest first */
export function recentOf(changes: readonly Change[], from: number): Recent {
  const all = changes.filter(({ at }) => at >= from);
  const byPath = new Map<string, { readonly last: Change; readonly changes: Change[] }>();
  for (const change of all) {
    const known = byPath.get(change.path) ?? { last: change, changes: [] };
    known.changes.push(change);
    byPath.set(change.path, known);
  }
  return {
    words: all.length === 0 ? "no changes" : `${counted(byPath.size, "path")}: ${countsOf(all)}`,
    paths: Array.from(byPath.values(), (each) => ({ last: each.last, words: countsOf(each.changes) })),
  };
}

function countsOf(changes: readonly Change[]): string {
  const count = (kind: string): number => changes.filter(({ what }) => what === kind).length;
  const counts = [
    [count("stored"), "new version"],
    [count("removed"), "removal"],
    [count("given_up"), "download given up", "downloads given up"],
  ] as const;
  return counts
    .flatMap(([number, one, many]) => (number === 0 ? [] : [counted(number, one, many)]))
    .join(", ");
}
