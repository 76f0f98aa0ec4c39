/**
 * The model's own record of what users have asked for. It derives from their edits and from the changes to the hosts,
 * never from the planner's records.
 *
 * A client can know of an earlier run only from its checkout or from a server. Each fact therefore has *witnesses*: the
 * hosts that have been changed with knowledge of it. It binds only a run that reaches one of them.
 */
import type { Change, Run } from "./executor.ts";
import { grantsIn, isGrant, type Item, keyOf } from "./files.ts";
import { hasKey } from "./hosts.ts";
import type { Checkout, Commit } from "./repository.ts";
import { hasSameContent, isSameTree, type Times, type Tree } from "./tree.ts";

export type Removal = {
  readonly at: number;
  /** The time of the line that had put the item on the servers. */
  readonly line: number | undefined;
  readonly witnesses: readonly string[];
  /** The commits that the run had, or that the servers had applied. */
  readonly commits: readonly Commit[];
  readonly head: Commit;
  /** False for a key that has only moved to another file. */
  readonly isFinal: boolean;
};

export type Intent = {
  /** The servers that have joined, and whose removal has not begun. */
  readonly members: Set<string>;
  readonly joinedAt: Map<string, number>;
  /** The time of the line with which each server has last joined. Another branch may have added a later line for it. */
  readonly joinLines: Map<string, number>;
  /** The commit that each server has last joined from, unless a pending edit or the command line has added it. */
  readonly joinCommits: Map<string, Commit | null>;
  /** The time of the line that has put each item on the servers. */
  readonly lines: Map<Item, number>;
  /** The items that a run has removed, and that no user has asked for since. */
  readonly removals: Map<Item, Removal>;
  /** The lines of servers that a run has applied, and whose deletion another one has applied before they had joined. */
  readonly cancellations: Map<string, number>;
  /** The grants that a run has begun to apply, without changing a server. No later run can rule out that one has them. */
  readonly attempts: Set<Item>;
  /** The lines of revoked keys that a user has asked to restore. */
  readonly restorations: Map<Item, number>;
  /** The checkouts that have configured each host since the last `--overwrite`. */
  readonly commits: Map<string, readonly Checkout[]>;
  /** The trees that runs have applied, wholly or partly, since the last complete run. */
  applied: readonly Tree[];
};

/** A run, with what preceded it. */
export type Trial = {
  readonly args: readonly string[];
  readonly checkout: Checkout;
  readonly hasGit: boolean;
  readonly run: Run;
};

export const copyIntent = (intent: Intent): Intent =>
  Object.fromEntries(
    Object.entries(intent).map(([key, value]) => [
      key,
      value instanceof Map ? new Map(value) : value instanceof Set ? new Set(value) : value,
    ]),
  ) as Intent;

/** Returns the removals that a reachable host has witnessed. */
export function knownRemovals({ removals }: Intent, { reached }: Run): readonly (readonly [Item, Removal])[] {
  return [...removals].filter(([, { witnesses }]) => witnesses.some((name) => reached.includes(name)));
}

/** Returns the items whose current line the checkout once had, in a commit or when it last applied, and has deleted. */
export function deletedItems(
  { lines, commits: applied }: Intent,
  { checkout: { head, tree, isShallow }, hasGit }: Trial,
): readonly Item[] {
  const commits = hasGit ? head.log.slice(0, isShallow ? 1 : undefined) : [];
  const earlier: readonly Times[] = [tree.applied.lines, ...commits.map((each) => each.tree.lines)];
  // A later commit, such as that of an import, has brought the line back before anybody applied its deletion.
  const later = [...applied.values()]
    .flat()
    .filter((each) => each.head !== head && each.head.log.includes(head));
  const isRestored = (item: Item): boolean =>
    hasGit && hasSameContent(tree, head.tree) && later.some((each) => each.head.tree.lines.has(item));
  return [...lines].flatMap(([item, at]) =>
    !tree.lines.has(item) && !isRestored(item) && earlier.some((each) => each.get(item) === at) ? item : [],
  );
}

/** A user asks with `--overwrite`, or by adding the line to a checkout whose `applied.json` knows of the revocation. */
export function asksToRestore(
  intent: Intent,
  grant: Item,
  { args, checkout: { head, tree }, hasGit }: Trial,
): boolean {
  const addedAt = tree.lines.get(grant);
  if (addedAt === undefined) return false;
  const isUncommitted = !hasGit || !head.tree.lines.has(grant);
  const isCurrent = [...intent.removals].every(
    ([item, { at }]) => keyOf(item) !== keyOf(grant) || at <= tree.applied.at,
  );
  return (
    args.includes("--overwrite") || (isUncommitted && isCurrent) || intent.restorations.get(grant) === addedAt
  );
}

/**
 * Returns true if a commit that a server's removal could not know adds its line. That commit may only bring an older line from another
 * branch, but it is the very one that a user makes to add the server, unless it is the first to record the join in `applied.json`.
 */
export function isAddedByCommit({ removals }: Intent, name: string, { head }: Checkout): boolean {
  const lists = ({ tree }: Commit): boolean => tree.servers.includes(name);
  const records = ({ tree }: Commit): boolean =>
    tree.applied.baseline.servers.some((each) => each.startsWith(`${name} `));
  const removal = removals.get(name);
  // The servers know only the IDs of their commits, so a checkout that is missing one cannot see that it restores the line.
  const isUnknown = (commit: Commit): boolean =>
    commit.log.slice(1).some(lists)
      ? removal?.head.log.includes(commit) === false
      : removal?.commits.includes(commit) === false && !records(commit);
  return head.log.some((commit) => lists(commit) && !commit.parents.some(lists) && isUnknown(commit));
}

/** Returns true if a merge has united the removed line of a server with one that a branch has added without knowing of it. */
export function isAddedTwice({ removals }: Intent, name: string, { head, tree }: Checkout): boolean {
  const hasRemoved = (commit: Commit): boolean =>
    commit.tree.lines.get(name) === (removals.get(name)?.line ?? -1);
  return head.log.some(
    ({ parents }) =>
      parents.some(hasRemoved) &&
      parents.some(
        (each) => each.tree.lines.get(name) === tree.lines.get(name) && !each.log.some(hasRemoved),
      ),
  );
}

export function hasJoinedSinceDeletion(
  { joinedAt }: Intent,
  name: string,
  { lines, deletions }: Tree,
): boolean {
  return !lines.has(name) && (deletions.get(name) ?? Infinity) < (joinedAt.get(name) ?? 0);
}

/** Returns true if the run records in `applied.json` that the checkout's lines stand for the present members. */
export function adoptsServers(intent: Intent, { args, checkout: { head, tree }, run }: Trial): boolean {
  const isOld =
    !args.some((each) => each.startsWith("root@")) &&
    hasSameContent(tree, head.tree) &&
    isSuperseded(intent, head, run);
  return args.includes("--import") || (!isOld && run.steps.some(({ kind }) => kind === "save_servers"));
}

/** Besides deleting a line, a user asks by merging its deletion into a checkout that has adopted the server since it joined. */
export function asksToRemove(intent: Intent, name: string, trial: Trial): boolean {
  const { lines, deletions, applied } = trial.checkout.tree;
  const askedAt = Math.max(deletions.get(name) ?? -1, applied.adoptions.get(name) ?? -1);
  const isDeleted = !lines.has(name) && askedAt >= (intent.joinedAt.get(name) ?? 0);
  // A run may apply a commit after a later one has already deleted its line.
  const isUndone =
    !lines.has(name) && trial.checkout.head.log.some((each) => each === intent.joinCommits.get(name));
  return isDeleted || isUndone || intent.removals.has(name) || deletedItems(intent, trial).includes(name);
}

/** Returns true if a full clone has applied a descendant of the commit that has changed the directory. */
export function isSuperseded({ commits }: Intent, commit: Commit, { reached }: Run): boolean {
  return reached
    .flatMap((name) => commits.get(name) ?? [])
    .flatMap(({ head, isShallow }) => (isShallow ? [] : head.log))
    .some(({ log, tree }) => log.includes(commit) && !isSameTree(tree, commit.tree));
}

/** Returns the items that a change takes from a host. */
export function lostItems({ name, before, after, step }: Change): readonly Item[] {
  if (step.kind === "uninstall") return [name];
  const kept = [...grantsIn(after.files), ...after.peers];
  return hasKey(before)
    ? [...grantsIn(before.files), ...before.peers].filter((each) => !kept.includes(each))
    : [];
}

export function forgetHost({ removals, commits }: Intent, name: string): void {
  commits.delete(name);
  for (const [item, removal] of removals)
    removals.set(item, { ...removal, witnesses: removal.witnesses.filter((each) => each !== name) });
}

/** Returns true if the run has applied the checkout, at least in part. */
export const hasApplied = ({ steps }: Run): boolean => steps.some(({ kind }) => kind === "save_revision");

/** Records a run, and returns the lines that it has given a new meaning, because they bring back a removed item. */
export function recordRun(intent: Intent, trial: Trial, now: number): readonly Item[] {
  const { members, joinedAt, lines, removals, restorations, commits } = intent;
  const { run, checkout, args } = trial;
  const { tree } = checkout;
  const remember = (name: string): unknown => commits.set(name, [...(commits.get(name) ?? []), checkout]);
  const grants = grantsIn(tree.source);
  const known = knownRemovals(intent, run).map(([item]) => item);
  const asked = hasApplied(run) ? grants.filter((each) => asksToRestore(intent, each, trial)) : [];
  const seen = [...new Set([checkout, ...[...commits.values()].flat()].flatMap(({ head }) => head.log))];
  const renewed = new Set<Item>();
  const bringBack = (item: Item): void => {
    if ((tree.lines.get(item) ?? -1) <= (removals.get(item)?.line ?? -Infinity)) renewed.add(item);
    removals.delete(item);
    lines.set(item, renewed.has(item) ? now : (tree.lines.get(item) ?? now));
  };
  for (const grant of asked) restorations.set(grant, tree.lines.get(grant)!);
  // Without a new revision, nothing outranks the commits of a host that the run has missed.
  for (const { name, step, before, after } of args.includes("--overwrite") ? run.changes : [])
    if (step.kind === "configure" && before.record.history.join() !== after.record.history.join())
      commits.clear();
    else if (step.kind === "configure") commits.delete(name);
  for (const change of run.changes) {
    const { name, step, before, after } = change;
    for (const item of lostItems(change)) {
      const isFinal =
        !isGrant(item) || ![...grants, ...grantsIn(after.files)].some((each) => keyOf(each) === keyOf(item));
      // A colleague may have added a server's line again after the deletion that this run applies. That line still stands.
      const isAddedSince = !isGrant(item) && (lines.get(item) ?? 0) > (tree.deletions.get(item) ?? Infinity);
      const line = isAddedSince ? undefined : lines.get(item);
      const removal = removals.get(item) ?? {
        at: now,
        line,
        witnesses: [],
        commits: seen,
        head: checkout.head,
        isFinal,
      };
      // A removed server is no longer consulted.
      removals.set(item, {
        ...removal,
        witnesses: members.has(name) && item !== name ? [...removal.witnesses, name] : removal.witnesses,
      });
      for (const each of [members, lines, restorations]) each.delete(item);
      if (!isGrant(item)) forgetHost(intent, item);
    }
    if (step.kind === "configure") {
      remember(name);
      for (const each of tree.servers)
        if (lines.has(each)) lines.set(each, Math.max(lines.get(each)!, tree.lines.get(each)!));
      for (const grant of grants.filter(
        (each) => asked.includes(each) || (removals.get(each)?.witnesses.length ?? 0) === 0,
      ))
        bringBack(grant);
      for (const [item, removal] of removals)
        if (grants.some((each) => keyOf(each) === keyOf(item)))
          removals.set(item, { ...removal, isFinal: false });
    }
    if (step.kind === "configure" || (step.kind === "initialise" && hasKey(after)))
      for (const [item, removal] of removals)
        if (known.includes(item) && item !== name)
          removals.set(item, { ...removal, witnesses: [...removal.witnesses, name] });
    const joined =
      step.kind === "add_peers"
        ? after.peers.filter((each) => !before.peers.includes(each))
        : step.kind === "initialise" && hasKey(after)
          ? [name]
          : [];
    for (const each of joined) {
      if (step.kind === "add_peers" || step.isFounding) members.add(each);
      const isJoin = step.kind === "initialise" || removals.has(each);
      bringBack(each);
      if (!isJoin) continue;
      joinedAt.set(each, now);
      intent.joinLines.set(each, lines.get(each)!);
      const isCommitted = checkout.head.tree.lines.get(each) === (tree.lines.get(each) ?? -1);
      intent.joinCommits.set(each, isCommitted && !args.includes(`root@${each}`) ? checkout.head : null);
    }
  }
  for (const grant of hasApplied(run) ? grants : [])
    if (lines.has(grant)) intent.attempts.delete(grant);
    else intent.attempts.add(grant);
  for (const each of hasApplied(run) ? intent.applied : [])
    for (const name of each.servers)
      if (!members.has(name) && !tree.lines.has(name) && tree.deletions.has(name))
        intent.cancellations.set(name, each.lines.get(name)!);
  if (run.outcome === "success" && hasApplied(run)) {
    for (const name of members) remember(name);
    intent.applied = [{ ...tree, servers: [...members] }];
  } else if (
    run.changes.length > 0 &&
    (hasApplied(run) || run.changes.some(({ step }) => step.kind === "revoke"))
  )
    intent.applied = [...intent.applied, tree];
  return [...renewed];
}
