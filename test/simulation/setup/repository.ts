/** An in-memory Git: a graph of immutable commits, the operations on it, and the history that the adapter would read. */
import { createHash } from "node:crypto";
import { parseEntry } from "../../../kernel/client/setup/files/applied-state.ts";
import type { GitHistory, ServerEntry } from "../../../kernel/client/setup/git-history.ts";
import { editTree, isSameTree, mergeTrees, type Resolution, type Tree } from "./tree.ts";

export type Commit = {
  readonly id: string;
  readonly parents: readonly Commit[];
  readonly tree: Tree;
  /** This commit and its ancestors, each before its own ancestors. */
  readonly log: readonly Commit[];
};

export type Checkout = { readonly head: Commit; readonly tree: Tree; readonly isShallow: boolean };

export const entryOf = (name: string): ServerEntry => parseEntry(`${name} root@${name} ${name}`);
export const checkOut = (head: Commit, isShallow = false): Checkout => ({ head, tree: head.tree, isShallow });

export function createCommit(parents: readonly Commit[], tree: Tree, now: number): Commit {
  const id = createHash("sha1")
    .update(`${now} ${parents.map((each) => each.id).join()}`)
    .digest("hex");
  const ancestors = [...new Set(parents.flatMap(({ log }) => log))];
  const commit = { id, parents, tree, log: ancestors.toSorted((a, b) => b.log.length - a.log.length) };
  commit.log.unshift(commit);
  return commit;
}

const mergeBaseOf = (a: Commit, b: Commit): Commit => a.log.find((each) => b.log.includes(each))!;

export function merge(ours: Commit, theirs: Commit, resolution: Resolution, now: number): Commit {
  if (ours.log.includes(theirs)) return ours;
  const tree = mergeTrees(mergeBaseOf(ours, theirs).tree, ours.tree, theirs.tree, resolution);
  return createCommit([ours, theirs], tree, now);
}

export function squash(onto: Commit, branch: Commit, resolution: Resolution, now: number): Commit {
  const { tree } = merge(onto, branch, resolution, now);
  return isSameTree(tree, onto.tree) ? onto : createCommit([onto], tree, now);
}

export function rebase(branch: Commit, onto: Commit, resolution: Resolution, now: number): Commit {
  if (branch.log.includes(onto)) return branch;
  return branch.log
    .filter((each) => !onto.log.includes(each) && each.parents.length === 1)
    .reduceRight((head, { parents: [parent], tree }) => {
      const picked = mergeTrees(parent!.tree, head.tree, tree, resolution);
      return isSameTree(picked, head.tree) ? head : createCommit([head], picked, now);
    }, onto);
}

export function revert(
  head: Commit,
  { parents: [parent], tree }: Commit,
  resolution: Resolution,
  now: number,
): Commit {
  if (parent === undefined) return head;
  const { source, servers, fingerprints, applied } = mergeTrees(tree, head.tree, parent.tree, resolution);
  const reverted = editTree(head.tree, { source, servers, fingerprints, applied }, now);
  return isSameTree(reverted, head.tree) ? head : createCommit([head], reverted, now);
}

/** Moves to another commit with the uncommitted changes, as `--autostash` does. */
export function moveTo({ head, tree, isShallow }: Checkout, next: Commit, resolution: Resolution): Checkout {
  return { head: next, tree: mergeTrees(head.tree, tree, next.tree, resolution), isShallow };
}

/** Returns the commits that `git rev-list --full-history --simplify-merges --parents` lists, with their rewritten parents. */
function simplify(head: Commit): ReadonlyMap<Commit, readonly Commit[]> {
  const kept = new Map<Commit, readonly Commit[]>();
  const replacements = new Map<Commit, Commit>();
  for (const commit of head.log.toReversed()) {
    const all = [...new Set(commit.parents.map((each) => replacements.get(each)!))];
    const same = all.filter(({ tree }) => isSameTree(tree, commit.tree));
    const independent = all.filter((one) => !all.some((other) => other !== one && other.log.includes(one)));
    // Git never drops the only parent that has the same files.
    const parents = same.length > 0 && !same.some((each) => independent.includes(each)) ? all : independent;
    const isRedundant = parents.length === 1 && same.includes(parents[0]!);
    replacements.set(commit, isRedundant ? parents[0]! : commit);
    if (!isRedundant) kept.set(commit, parents);
  }
  return kept;
}

export function historyOf({ head, isShallow }: Checkout): GitHistory {
  const graph = isShallow ? [[head, []] as const] : [...simplify(head)].toReversed();
  const commits = graph.map(([{ id, tree }, parents]) => {
    const { history, grants, servers, removals } = tree.applied.baseline;
    return {
      id,
      parents: parents.map((each) => each.id),
      source: tree.source,
      fingerprints: tree.fingerprints,
      servers: tree.servers.map(entryOf),
      revision: history.at(-1) ?? "",
      applied: [...grants, ...servers, ...removals],
    };
  });
  return {
    head: head.id,
    commits: [commits[0]!, ...commits.slice(1)],
    isShallow,
    otherAncestors: [],
    ignored: [],
  };
}
