/** The guarantees of `ciruela setup`, checked for one run. Each returns the ways in which the run violates it. */
import type { HostState } from "../../../kernel/client/setup/hosts/host.ts";
import type { Hosts } from "./executor.ts";
import { grantsIn, isGrant, isSameFiles, type Item, keyOf } from "./files.ts";
import { hasKey, nameOf } from "./hosts.ts";
import {
  asksToRemove,
  asksToRestore,
  deletedItems,
  hasJoinedSinceDeletion,
  type Intent,
  isAddedByCommit,
  isAddedTwice,
  isSuperseded,
  knownRemovals,
  lostItems,
  type Trial,
} from "./intent.ts";
import type { Checkout, Commit } from "./repository.ts";
import { hasSameContent, isSameTree } from "./tree.ts";

export type Observation = Trial & {
  readonly isJob: boolean;
  /** The hosts and the intent before the run. */
  readonly hosts: Hosts;
  readonly intent: Intent;
  readonly intentAfter: Intent;
  readonly areAllUp: boolean;
  /** Counts a situation in which an invariant applies. */
  readonly count: (situation: string) => void;
};

type Invariant = (observation: Observation) => readonly string[];

const itemsOn = ({ files, peers }: HostState): readonly Item[] => [...grantsIn(files), ...peers];

/** Returns `HOST has ITEM` for each of the items that a member has. */
function findHolders(items: readonly Item[], hosts: Hosts, { members }: Intent): readonly string[] {
  return [...members]
    .filter((name) => !items.includes(name))
    .flatMap((name) =>
      itemsOn(hosts.get(name)!)
        .filter((each) => items.includes(each))
        .map((each) => `${name} has ${each}`),
    );
}

/** Returns the items that the checkout has deleted, or that an earlier run has removed, unless this run asks for them. */
function removedItems(observation: Observation): readonly Item[] {
  const { intent, intentAfter, run, args, checkout } = observation;
  const { head, tree } = checkout;
  const isAddedAgain = (name: string): boolean =>
    args.includes("--overwrite") ||
    tree.lines.get(name) !== intent.removals.get(name)?.line ||
    isAddedByCommit(intent, name, checkout) ||
    (!head.tree.lines.has(name) && head.log.some((each) => each.tree.lines.has(name))) ||
    // As for a key, an uncommitted line beside an applied.json that knows of the removal is the very edit that adds it again.
    (!head.tree.lines.has(name) && tree.applied.at >= (intent.removals.get(name)?.at ?? Infinity));
  const isRequested = (item: Item): boolean =>
    isGrant(item)
      ? asksToRestore(intent, item, observation)
      : args.includes(`root@${item}`) ||
        (tree.lines.has(item) && isAddedAgain(item) && intentAfter.members.has(item));
  return [
    ...deletedItems(intent, observation).filter((item) => !hasJoinedSinceDeletion(intent, item, tree)),
    ...knownRemovals(intent, run).map(([item]) => item),
  ].filter((item) => !isRequested(item));
}

/** A checkout that lists no server, and never had a line for a present one, cannot tell a cluster that has moved from one that has ended. */
function knowsMember({ checkout: { head, tree }, hosts, intent, run }: Observation): boolean {
  const lines = [tree.applied.lines, ...head.log.map((each) => each.tree.lines)];
  return (
    tree.servers.length > 0 ||
    [...intent.members]
      .filter((name) => hasKey(hosts.get(name)!))
      .some((name) => run.reached.includes(name) || lines.some((each) => each.has(name)))
  );
}

const successRemoves: Invariant = (observation) => {
  const { run, args, hosts, intent, intentAfter, count } = observation;
  if (run.outcome !== "success" || args.includes("--dry-run") || args.includes("--import")) return [];
  if (!knowsMember(observation)) return [];
  const removed = removedItems(observation);
  for (const each of removed)
    if (findHolders([each], hosts, intent).length > 0)
      count(`a run removes a ${isGrant(each) ? "key" : "server"}`);
  return findHolders(removed, run.hosts, intentAfter);
};

const revocationNeedsConsent: Invariant = (observation) => {
  const { run, args, hosts, intent, count, checkout } = observation;
  if (args.includes("--yes") || run.isConfirmed) return [];
  const reachable = { ...intent, members: new Set(run.reached.filter((name) => intent.members.has(name))) };
  const kept = grantsIn(checkout.tree.source).map(keyOf);
  const revoked = deletedItems(intent, observation).filter(
    (each) => isGrant(each) && !kept.includes(keyOf(each)),
  );
  if (findHolders(revoked, hosts, reachable).length === 0) return [];
  count("a revocation is pending without consent");
  return run.changes.map(({ name, step }) => `${step.kind} changes ${name}`);
};

const revokedKeysStayOut: Invariant = (observation) => {
  const { run, intent, count, checkout } = observation;
  const revoked = knownRemovals(intent, run).flatMap(([item, { isFinal }]) =>
    isGrant(item) && isFinal ? keyOf(item) : [],
  );
  // Once a user has restored a key, another file may name it too, so one run may do both.
  const restored = grantsIn(checkout.tree.source).filter((each) => asksToRestore(intent, each, observation));
  const isUnasked = (grant: Item): boolean =>
    revoked.includes(keyOf(grant)) &&
    !asksToRestore(intent, grant, observation) &&
    !restored.map(keyOf).includes(keyOf(grant));
  if (grantsIn(checkout.tree.source).some(isUnasked)) count("a checkout has a revoked key");
  return run.changes.flatMap(({ name, before, after, step }) => {
    const added = grantsIn(after.files).filter((each) => !grantsIn(before.files).includes(each));
    if (added.some((each) => revoked.includes(keyOf(each)) && !isUnasked(each)))
      count("a user restores a revoked key");
    return added.filter(isUnasked).map((each) => `${step.kind} gives ${name} ${each}`);
  });
};

const serversStay: Invariant = (observation) => {
  const { run, intent, checkout, count } = observation;
  const isUnasked = (name: string): boolean =>
    intent.members.has(name) && !asksToRemove(intent, name, observation);
  if ([...checkout.tree.deletions.keys()].some((each) => !checkout.tree.lines.has(each) && isUnasked(each)))
    count("a server has joined again since its line was deleted");
  return run.changes.flatMap((change) =>
    lostItems(change)
      .filter(isUnasked)
      .map((each) => `${change.step.kind} removes ${each} from ${change.name}`),
  );
};

const oldJobsFail: Invariant = (observation) => {
  const { isJob, checkout, intent, run, count } = observation;
  const { head, isShallow } = checkout;
  // A shallow clone knows no ancestors, and the servers know only the commits that have changed the directory.
  const isRecognisable = !isShallow || head.parents.every(({ tree }) => !isSameTree(tree, head.tree));
  if (!isJob || !isRecognisable || !isSuperseded(intent, head, run)) return [];
  count("an old job runs");
  return [
    ...run.changes.map(({ name, step }) => `${step.kind} changes ${name}`),
    ...(run.outcome === "success" ? ["it succeeds"] : []),
  ];
};

/** The job must have everything that has been applied in its history, however the commits were rewritten. */
const newestJobApplies: Invariant = (observation) => {
  const { isJob, areAllUp, run, intent, intentAfter, checkout, count } = observation;
  const { head, tree, isShallow } = checkout;
  if (!isJob || !areAllUp || isShallow || run.outcome === "killed" || tree.servers.length === 0) return [];
  const lastChange = head.log.findLast((one) =>
    head.log.every((each) => !each.log.includes(one) || isSameTree(each.tree, tree)),
  )!;
  const isNews = (commit: Commit): boolean =>
    !head.log.includes(commit) && commit.parents.some((each) => !isSameTree(each.tree, commit.tree));
  const logs = [...intent.commits.values()].flat().flatMap((each) => each.head.log);
  // A branch that was applied after this commit supersedes it.
  if (logs.includes(lastChange) && logs.some(isNews)) return [];
  // So does an old job that was applied after it, because its shallow clone of a merge could not show its age.
  const hasLastChange = (each: Checkout): boolean => each.head.log.includes(lastChange);
  const isLate = (each: Checkout, at: number, all: readonly Checkout[]): boolean =>
    each.isShallow && !hasLastChange(each) && all.slice(0, at).some(hasLastChange);
  if ([...intent.commits.values()].some((applied) => applied.some(isLate))) return [];
  const isCommitted = (name: string): boolean =>
    head.log.some((each) => each.tree.lines.get(name) === intent.lines.get(name)) &&
    !hasJoinedSinceDeletion(intent, name, tree);
  // Setup trusts a new cluster key only if a majority has it, which an outage during a rotation and a wiped host can prevent.
  const held = [...intent.members].map((name) => observation.hosts.get(name)!);
  const newest = held
    .flatMap(({ keys }) => keys.slice(0, 1))
    .toSorted((a, b) => b.replaces.length - a.replaces.length)[0]!;
  const holders = held.filter(({ fingerprints }) => fingerprints.includes(newest.id));
  if (holders.length < held.filter(hasKey).length && 2 * holders.length <= held.length) return [];
  if (![...intent.members].every(isCommitted)) return [];
  if (!intent.applied.every((each) => head.log.some((commit) => hasSameContent(commit.tree, each))))
    return [];
  if (
    grantsIn(tree.source).some((grant) =>
      [...intent.removals].some(
        ([item, { isFinal }]) => item === grant || (isFinal && keyOf(item) === keyOf(grant)),
      ),
    )
  )
    return [];
  const withdrawn = [...intent.attempts].filter((each) => tree.deletions.has(each)).map(keyOf);
  if (grantsIn(tree.source).some((grant) => withdrawn.includes(keyOf(grant)))) return [];
  if (run.changes.length > 0) count("a job applies the newest commit");
  if (run.outcome === "failure") return ["it fails"];
  const names = [...intentAfter.members].toSorted();
  const isRemovedLine = (name: string): boolean =>
    intent.removals.get(name)?.line !== undefined &&
    [intent.removals.get(name)?.line, intent.joinLines.get(name)].includes(tree.lines.get(name));
  const wanted = tree.servers.filter((name) =>
    isRemovedLine(name)
      ? names.includes(name) && isAddedByCommit(intent, name, checkout)
      : names.includes(name) ||
        (tree.lines.get(name) !== intent.cancellations.get(name) && !isAddedTwice(intent, name, checkout)),
  );
  // A killed run may have started a host together with one of the commit. That one lists it, so the job finishes both joins.
  const companions = names.filter(
    (name) =>
      !tree.servers.includes(name) &&
      observation.hosts.get(name)!.pending === "join" &&
      wanted.some((each) => observation.hosts.get(each)!.peers.includes(name)),
  );
  if (names.join() !== [...wanted, ...companions].toSorted().join())
    return [`the servers are ${names.join(", ")}`];
  return names.flatMap((name) => {
    const { files, peers, isRunning } = run.hosts.get(name)!;
    return isRunning && isSameFiles(files, tree.source) && peers.toSorted().join() === names.join()
      ? []
      : `${name} differs: it lists ${peers.join(", ")}${isRunning ? "" : ", and is stopped"}`;
  });
};

/** A server may use any of the key files that it has had since the run last waited for it. */
const majoritySharesKey: Invariant = ({ run, hosts, intent, intentAfter }) => {
  if (!run.changes.some(({ before, after, step }) => before.keys !== after.keys || step.kind === "add_peers"))
    return [];
  // A server that leaves after the keys have changed still belongs to the majority meanwhile.
  const lastWrite = run.changes.findLastIndex(({ step }) => step.kind === "write_keys");
  const departed = run.changes.slice(0, Math.max(0, lastWrite)).flatMap(lostItems);
  const names = [...intent.members].filter((name) => !departed.includes(name) && hasKey(hosts.get(name)!));
  const possible = new Map(names.map((name) => [name, [hosts.get(name)!.fingerprints]]));
  const accepts = (a: string, b: string): boolean =>
    a === b || possible.get(a)!.every((own) => possible.get(b)!.every(([active]) => own.includes(active!)));
  const hasMajority = (group: readonly string[], rest: readonly string[]): boolean =>
    2 * group.length > names.length ||
    rest.some(
      (one, at) =>
        group.every((each) => accepts(one, each) && accepts(each, one)) &&
        hasMajority([...group, one], rest.slice(at + 1)),
    );
  let had = hasMajority([], names);
  for (const step of run.steps) {
    for (const name of step.kind === "await_keys" ? step.servers.map(nameOf) : [])
      possible.get(name)?.splice(1);
    for (const { name, before, after } of run.changes.filter(
      (each) => each.step === step && step.kind !== "uninstall" && each.before.keys !== each.after.keys,
    )) {
      possible.get(name)?.splice(0, before.isRunning ? 0 : Infinity, after.fingerprints);
      if (had && !hasMajority([], names)) return [`${step.kind} on ${name} splits the cluster`];
    }
    had = hasMajority([], names);
  }
  const held = [...intentAfter.members]
    .map((name) => run.hosts.get(name)!.fingerprints)
    .filter(({ length }) => length > 0);
  const isShared = (id: string): boolean => 2 * held.filter((each) => each.includes(id)).length > held.length;
  return held.length === 0 || held.flat().some(isShared) ? [] : ["no majority has one key"];
};

const dryRunsChangeNothing: Invariant = ({ args, run, checkout: { tree } }) =>
  args.includes("--dry-run") && (run.changes.length > 0 || run.directory?.baseline !== tree.applied.baseline)
    ? ["it changes something"]
    : [];

const INVARIANTS: Readonly<Record<string, Invariant>> = {
  "status 0 means that no server has a removed key or peer": successRemoves,
  "a pending revocation without consent changes no server": revocationNeedsConsent,
  "no revoked key returns unasked": revokedKeysStayOut,
  "no server leaves unasked": serversStay,
  "an old job changes nothing, and fails": oldJobsFail,
  "a job applies the newest commit": newestJobApplies,
  "a majority shares a cluster key": majoritySharesKey,
  "a dry run changes nothing": dryRunsChangeNothing,
};

export function findViolations(observation: Observation): readonly string[] {
  return Object.entries(INVARIANTS).flatMap(([title, check]) =>
    check(observation)
      .slice(0, 1)
      .map((detail) => `${title}: ${detail}`),
  );
}
