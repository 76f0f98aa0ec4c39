/** Reconstructs a host's state or disk contents at any entry of a recording, and compares two such snapshots. */
import type { Change } from "./recording.ts";

export type Table = ReadonlyMap<string, string>;
export type Difference = {
  readonly key: string;
  readonly before: string | null;
  readonly after: string | null;
};

/** Returns the snapshot that results from applying all changes up to and including `entry`. */
export function tableAt(changes: readonly Change[], entry: number): Table {
  const table = new Map<string, string>();
  for (const [at, key, value] of changes) {
    if (at > entry) break;
    if (value === null) table.delete(key);
    else table.set(key, value);
  }
  return table;
}

/** Returns the keys whose values differ between two snapshots, in sorted order. */
export function differenceOf(before: Table, after: Table): readonly Difference[] {
  const out: Difference[] = [];
  for (const key of new Set([...before.keys(), ...after.keys()])) {
    const [old, young] = [before.get(key) ?? null, after.get(key) ?? null];
    if (old !== young) out.push({ key, before: old, after: young });
  }
  return out.toSorted(byKey);
}

export function byKey(a: { readonly key: string }, b: { readonly key: string }): number {
  return a.key < b.key ? -1 : a.key > b.key ? 1 : 0;
}
