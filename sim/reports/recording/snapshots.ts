/** Reconstructs a host's state or disk contents at any entry of a recording, and compares two such snapshots. */
import type { SnapshotChange } from "./run-recording.ts";

export type HostSnapshot = ReadonlyMap<string, string>;
export type SnapshotDifference = {
  readonly key: string;
  readonly before: string | null;
  readonly after: string | null;
};

/** Returns the snapshot that results from applying all changes up to and including `entry`. */
export function snapshotAt(changes: readonly SnapshotChange[], entry: number): HostSnapshot {
  const snapshot = new Map<string, string>();
  for (const [at, key, value] of changes) {
    if (at > entry) break;
    if (value === null) snapshot.delete(key);
    else snapshot.set(key, value);
  }
  return snapshot;
}

/** Returns the keys whose values differ between two snapshots, in sorted order. */
export function diffSnapshots(before: HostSnapshot, after: HostSnapshot): readonly SnapshotDifference[] {
  const out: SnapshotDifference[] = [];
  for (const key of new Set([...before.keys(), ...after.keys()])) {
    const [old, current] = [before.get(key) ?? null, after.get(key) ?? null];
    if (old !== current) out.push({ key, before: old, after: current });
  }
  return out.toSorted(compareByKey);
}

export function compareByKey(a: { readonly key: string }, b: { readonly key: string }): number {
  return a.key < b.key ? -1 : a.key > b.key ? 1 : 0;
}
