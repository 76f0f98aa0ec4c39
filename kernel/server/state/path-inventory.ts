/** Enumerates and counts this server's paths for the modules that may not read the catalog. `path-state.ts` describes each path. */
import { sum } from "../../core/base/iterables.ts";
import { keyOf, type VPath } from "../../core/model/ids.ts";
import { basesOf, pathsIn } from "../../reconciliation/catalog.ts";
import type { NodeState } from "./node-state.ts";
import { pathStateAt } from "./path-state.ts";

/** Returns the base directories in which a path has an expected or a pending version, sorted. */
export function knownBases({ catalog }: NodeState): readonly VPath[] {
  return basesOf(catalog);
}

/** Returns the paths of a base directory that have an expected or a pending version, sorted by name. */
export function knownPathsIn({ catalog }: NodeState, base: VPath): readonly VPath[] {
  return pathsIn(catalog, base);
}

/** Yields the known paths of all base directories, without the cost of sorting them. */
export function* knownPaths({ catalog }: NodeState): Generator<VPath> {
  for (const [base, { entries }] of catalog.bases)
    for (const name of entries.keys()) yield `${base}/${name}` as VPath;
}

export function countPathsIn({ catalog }: NodeState, base: VPath): { known: number; pending: number } {
  const entries = catalog.bases.get(base)?.entries;
  return {
    known: entries?.size ?? 0,
    pending: sum(entries?.values() ?? [], ({ pending }) => pending !== null),
  };
}

/** Returns the number of paths that have both a tree and a state file. */
export function countStoredPaths({ catalog }: NodeState): number {
  return catalog.committed;
}

/** Returns the paths that are `unidentified` or `replaced`. */
export function unverifiedPaths(node: NodeState): readonly VPath[] {
  return [...node.catalog.unverified].filter((path) => !isMissing(node, path));
}

/** Returns the paths that are known not to have their expected version: those that are `missing` or `replaced`. */
export function lostPaths(node: NodeState): ReadonlySet<VPath> {
  const lost = new Set(unverifiedPaths(node).filter((path) => pathStateAt(node, path).kind === "replaced"));
  for (const [path, metadata] of node.catalog.sparse) if (metadata.isMissing) lost.add(path);
  return lost;
}

/** Returns the signing time (Unix time in ms) of the newest version in each configured directory, ignoring the lost paths. */
export function newestSigningTimes(node: NodeState): ReadonlyMap<string, number> {
  const times = new Map<string, number>();
  const lost = lostPaths(node);
  for (const [base, { entries }] of node.catalog.bases) {
    let newest = times.get(keyOf(base)) ?? 0;
    for (const [name, { committed }] of entries)
      if (committed !== null && committed.timestamp > newest && !lost.has(`${base}/${name}` as VPath))
        newest = committed.timestamp;
    times.set(keyOf(base), newest);
  }
  return times;
}

function isMissing(node: NodeState, path: VPath): boolean {
  return pathStateAt(node, path).kind === "missing";
}
