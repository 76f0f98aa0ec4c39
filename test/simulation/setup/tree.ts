/**
 * The files of a project, in a commit or a working tree, and Git's three-way merge of them.
 *
 * `lines`, `deletions` and most of `applied` are the model's own annotations. The planner never sees them.
 */
import { isDeepStrictEqual } from "node:util";
import { parseMergedBaseline } from "../../../adapters/cli/setup/directory/cluster-directory.ts";
import type { Baseline } from "../../../kernel/client/setup/files/applied-state.ts";
import type { Files } from "../../../kernel/client/setup/files/managed-files.ts";
import { grantsIn, isSameFiles, type Item, KEY_FILES, linesOf, textOf } from "./files.ts";

/** A time for each item. The model's clock counts commands. */
export type Times = ReadonlyMap<Item, number>;

/** `applied.json`, with the time at which setup wrote it and the lines that it had then applied. */
export type Applied = {
  readonly baseline: Baseline;
  readonly at: number;
  readonly lines: Times;
  /** When setup last found each listed server in the cluster. */
  readonly adoptions: Times;
};

export type Tree = {
  readonly source: Files;
  readonly servers: readonly string[];
  /** Those of `cluster.yaml`. The target in `ciruela.yaml` has the same. */
  readonly fingerprints: readonly string[];
  readonly applied: Applied;
  /** When each line was added, which distinguishes it from an earlier line for the same item. */
  readonly lines: Times;
  /** When a line for each item was last deleted. */
  readonly deletions: Times;
};

/** How the user leaves a conflict in `applied.json`. */
export type Resolution = "ours" | "theirs" | "markers";

export function hasSameContent(a: Tree, b: Tree): boolean {
  return isSameFiles(a.source, b.source) && a.servers.toSorted().join() === b.servers.toSorted().join();
}

export function isSameTree(a: Tree, b: Tree): boolean {
  return (
    hasSameContent(a, b) &&
    a.fingerprints.join() === b.fingerprints.join() &&
    isDeepStrictEqual(a.applied.baseline, b.applied.baseline)
  );
}

/** @param addedAt returns the time of a line that `tree` does not have */
export function editTree(
  tree: Tree,
  edit: Partial<Tree>,
  now: number,
  addedAt: (item: Item) => number = () => now,
): Tree {
  const next = { ...tree, ...edit };
  const items = [...grantsIn(next.source), ...next.servers];
  const deleted = [...tree.lines.keys()].filter((item) => !items.includes(item));
  return {
    ...next,
    lines: new Map(items.map((item) => [item, tree.lines.get(item) ?? addedAt(item)])),
    deletions: new Map([...tree.deletions, ...deleted.map((item) => [item, now] as const)]),
  };
}

const pick = <Value>(base: Value, ours: Value, theirs: Value): Value =>
  isDeepStrictEqual(base, theirs) ? ours : theirs;

function mergeLines(
  base: readonly string[],
  ours: readonly string[],
  theirs: readonly string[],
): readonly string[] {
  if (base.join() === ours.join()) return theirs;
  return [...new Set([...ours, ...theirs])].filter(
    (line) => !base.includes(line) || (ours.includes(line) && theirs.includes(line)),
  );
}

function mergeSources(base: Files, ours: Files, theirs: Files): Files {
  const merged = new Map<string, string>();
  for (const name of new Set([...ours.keys(), ...theirs.keys()])) {
    const [old, own, other] = [base.get(name), ours.get(name), theirs.get(name)];
    const text =
      KEY_FILES.includes(name) && own !== old && other !== old
        ? textOf(mergeLines(linesOf(old), linesOf(own), linesOf(other)))
        : pick(old, own, other);
    if (text !== undefined) merged.set(name, text);
  }
  return merged;
}

/** Git merges the fields that only one side has changed. */
function mergeApplied(base: Applied, ours: Applied, theirs: Applied, resolution: Resolution): Applied {
  if (isDeepStrictEqual(base.baseline, theirs.baseline)) return ours;
  if (isDeepStrictEqual(base.baseline, ours.baseline)) return theirs;
  if (resolution !== "markers") return resolution === "ours" ? ours : theirs;
  const sideOf = (own: Applied, other: Applied): string =>
    JSON.stringify(own.baseline, (key, value) =>
      key in base.baseline ? pick(base.baseline[key], other.baseline[key], value) : value,
    );
  const text = `<<<<<<<\n${sideOf(ours, theirs)}\n=======\n${sideOf(theirs, ours)}\n>>>>>>>\n`;
  return {
    baseline: parseMergedBaseline(text)!,
    at: Math.max(ours.at, theirs.at),
    adoptions: new Map([...ours.adoptions, ...theirs.adoptions].toSorted(([, a], [, b]) => a - b)),
    lines: new Map([...ours.lines].filter(([item, at]) => theirs.lines.get(item) === at)),
  };
}

export function mergeTrees(base: Tree, ours: Tree, theirs: Tree, resolution: Resolution): Tree {
  const source = mergeSources(base.source, ours.source, theirs.source);
  const servers = mergeLines(base.servers, ours.servers, theirs.servers);
  const latest = (items: Iterable<Item>, field: "lines" | "deletions"): Times =>
    new Map(
      Array.from(items, (item) => [item, Math.max(ours[field].get(item) ?? 0, theirs[field].get(item) ?? 0)]),
    );
  return {
    source,
    servers,
    fingerprints: pick(base.fingerprints, ours.fingerprints, theirs.fingerprints),
    applied: mergeApplied(base.applied, ours.applied, theirs.applied, resolution),
    lines: latest([...grantsIn(source), ...servers], "lines"),
    deletions: latest([...ours.deletions.keys(), ...theirs.deletions.keys()], "deletions"),
  };
}
