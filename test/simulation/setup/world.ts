/** The state of a scenario, and the runs of `ciruela setup` that change it. Every run is checked. */
import type { ClusterDirectory } from "../../../kernel/client/setup/files/applied-state.ts";
import { findSteps } from "../../../kernel/client/setup/steps.ts";
import { type Hosts, type Invocation, type Run, runSetup } from "./executor.ts";
import { HOSTS, isGrant, isSameFiles } from "./files.ts";
import { BLANK_HOST, hasKey, withService } from "./hosts.ts";
import { adoptsServers, copyIntent, hasApplied, type Intent, recordRun, type Trial } from "./intent.ts";
import { findViolations } from "./invariants.ts";
import { type Checkout, checkOut, type Commit, createCommit, entryOf, historyOf } from "./repository.ts";
import { editTree, type Tree } from "./tree.ts";

export type World = {
  readonly hasGit: boolean;
  now: number;
  hosts: Hosts;
  down: readonly string[];
  main: Commit;
  /** The commits that have been pushed, each of which has a job. */
  jobs: readonly Commit[];
  /** By user, and by `USER/other` for the branch that is not checked out. */
  checkouts: Readonly<Record<string, Checkout>>;
  /** The major version of the newest client. */
  release: number;
  keySerial: number;
  intent: Intent;
  readonly counts: Map<string, number>;
  /** Receives a description of each run. */
  readonly log: ((line: string) => void) | null;
};

export const JOB = "ci";

export function count({ counts }: Pick<World, "counts">, situation: string): void {
  counts.set(situation, (counts.get(situation) ?? 0) + 1);
}

function directoryOf({ source, servers, fingerprints, applied: { baseline } }: Tree): ClusterDirectory {
  return { path: "production", source, fingerprints, servers: servers.map(entryOf), baseline };
}

function filesOf({
  source,
  servers,
  fingerprints,
}: ClusterDirectory): Pick<Tree, "source" | "servers" | "fingerprints"> {
  return { source, fingerprints, servers: servers.map(({ address }) => address) };
}

/** Founds a cluster with the real planner. */
function found(names: readonly string[]): Run {
  const hosts = new Map(HOSTS.map((name) => [name, BLANK_HOST]));
  return runSetup(
    { hosts, down: [], directory: null, history: null, keySerial: 0 },
    { args: names.map((name) => `root@${name}`), version: "1.0.0", response: null, kill: null },
  );
}

const FOUNDINGS = HOSTS.map((_, at) => found(HOSTS.slice(0, at + 1)));

/** Returns a new cluster whose directory has been committed. */
export function createWorld(size: number, options: Pick<World, "hasGit" | "counts" | "log">): World {
  const names = HOSTS.slice(0, size);
  const { hosts, directory, steps } = FOUNDINGS[size - 1]!;
  for (const { kind } of steps) count(options, `step ${kind}`);
  const lines = new Map(["master.key k1", ...names].map((item) => [item, 0]));
  const tree = {
    ...filesOf(directory!),
    applied: { baseline: directory!.baseline, at: 0, lines, adoptions: new Map() },
    lines,
    deletions: new Map(),
  };
  const main = createCommit([], tree, 0);
  const intent = {
    members: new Set(names),
    joinedAt: new Map(),
    joinLines: new Map(),
    joinCommits: new Map(),
    lines: new Map(lines),
    removals: new Map(),
    cancellations: new Map(),
    attempts: new Set<string>(),
    restorations: new Map(),
    commits: new Map(),
    applied: [tree],
  };
  const checkouts = { alice: checkOut(main), bob: checkOut(main) };
  return {
    ...options,
    now: 0,
    hosts,
    down: [],
    main,
    jobs: [main],
    checkouts,
    release: 1,
    keySerial: 1,
    intent,
  };
}

export function startAllHosts(world: World): void {
  world.down = [];
  world.hosts = new Map(
    Array.from(world.hosts, ([name, host]) => [
      name,
      hasKey(host) && host.pending === null ? withService(host, true) : host,
    ]),
  );
}

/** Returns the working tree with the files that a run has written. */
function treeAfter(trial: Trial, renewed: readonly string[], { now, intent }: World): Tree {
  const {
    args,
    checkout: { tree },
    run,
  } = trial;
  const isImport = args.includes("--import");
  const edited = editTree(tree, filesOf(run.directory!), now, (item) => intent.lines.get(item) ?? now);
  const lines = new Map(Array.from(edited.lines, ([item, at]) => [item, renewed.includes(item) ? now : at]));
  const hasSavedGrants = hasApplied(run) || (isImport && run.outcome === "success");
  const hasSavedServers = run.steps.some(({ kind }) => kind === "save_servers");
  const isSaved = (item: string): boolean => (isGrant(item) ? hasSavedGrants : hasSavedServers);
  const adopted = adoptsServers(intent, trial) ? edited.servers : [];
  const applied = {
    baseline: run.directory!.baseline,
    at: hasSavedGrants ? now : tree.applied.at,
    adoptions: new Map([...tree.applied.adoptions, ...adopted.map((name) => [name, now] as const)]),
    lines: new Map([
      ...[...tree.applied.lines].filter(([item, at]) => intent.lines.get(item) === at || !isSaved(item)),
      ...[...lines].filter(([item, at]) => isSaved(item) && intent.lines.get(item) === at),
    ]),
  };
  return { ...edited, lines, applied };
}

function describeRun({ outcome, faults, changes }: Run): string {
  const steps = new Set(changes.map(({ step, name }) => `${step.kind} ${name}`));
  return [
    `${outcome}: ${[...steps].join(", ")}`,
    ...faults.map(({ host, message }) => `${host ?? "error"}: ${message}`),
  ].join("\n    ");
}

/** Runs setup once, and throws if it violates an invariant. A job keeps nothing of its checkout. */
export function performRun(world: World, user: string, invocation: Invocation): Run {
  const { hosts, down, hasGit, intent, keySerial } = world;
  const { args } = invocation;
  const checkout = world.checkouts[user]!;
  const history = hasGit ? historyOf(checkout) : null;
  const run = runSetup(
    { hosts, down, directory: directoryOf(checkout.tree), history, keySerial },
    invocation,
  );
  world.log?.(`  ${describeRun(run)}`);
  const trial = { args, checkout, hasGit, run };
  world.now++;
  world.hosts = run.hosts;
  world.intent = copyIntent(intent);
  if (run.steps.some(({ kind }) => kind === "write_keys")) world.keySerial++;
  const renewed = recordRun(world.intent, trial, world.now);
  const tree = treeAfter(trial, renewed, world);
  if (user !== JOB) world.checkouts = { ...world.checkouts, [user]: { ...checkout, tree } };
  // A server that joins from the command line is an uncommitted edit.

  for (const each of [
    ...run.steps.map(({ kind }) => `step ${kind}`),
    ...run.faults.map(({ reason }) => `fault ${reason}`),
    `outcome ${run.outcome}`,
  ])
    count(world, each);
  const violations = findViolations({
    ...trial,
    isJob: user === JOB,
    hosts,
    intent,
    intentAfter: world.intent,
    areAllUp:
      down.length === 0 &&
      [...hosts.values()].every((each) => !hasKey(each) || each.isRunning || each.pending !== null),
    count: (situation) => count(world, situation),
  });
  if (violations.length > 0) throw new Error(violations.join("\n"));
  return run;
}

/** Without `--yes`, a run that joins, upgrades or rotates leaves an edit that removes no access to the next run, and says so. */
const skipsEdit = ({ steps }: Run): boolean =>
  findSteps(steps, "confirm").some(({ warnings }) =>
    warnings.some(({ reason }) => reason === "edit_not_applied"),
  );

/** Runs setup, starts all hosts, and repeats it. That must end as one undisturbed run would have. */
export function performRunTwice(world: World, user: string, invocation: Invocation): void {
  const undisturbed = { ...invocation, kill: null };
  const reference = { ...world, counts: new Map(), log: null };
  startAllHosts(reference);
  const expected = performRun(reference, user, undisturbed);
  const first = performRun(world, user, invocation);
  startAllHosts(world);
  const second = performRun(world, user, undisturbed);

  // A command that names a server whose line it deletes removes that server first, and adds it next time.
  const isContradictory = expected.changes.some(
    ({ step, name }) => step.kind === "uninstall" && invocation.args.includes(`root@${name}`),
  );
  if (expected.outcome !== "success" || isContradictory || [expected, second].some(skipsEdit)) return;
  // A restoration that has not reached a server cannot tell the killed revocation that it undoes from a newer one.
  const undoesUnfinishedRevocation = expected.changes.some(({ before, after }) =>
    before.record.revokedSince.some(
      (grant) => !after.record.revoked.includes(grant) && !after.record.revokedSince.includes(grant),
    ),
  );
  if (
    undoesUnfinishedRevocation &&
    first.outcome !== "success" &&
    second.changes.length === 0 &&
    second.faults[0]?.reason === "stale_checkout"
  )
    return;
  count(world, `a run is repeated after its outcome ${first.outcome}`);
  if (second.outcome !== "success") throw new Error("repeating a run converges: it fails");
  const different = [...reference.intent.members, ...world.intent.members].find((name) => {
    const [a, b] = [reference.hosts.get(name)!, world.hosts.get(name)!];
    const [one, other] = [a, b].map(({ peers, version, pending, isRunning, keys }) =>
      [peers.toSorted(), version, pending, isRunning, keys.length].join(),
    );
    return one !== other || !isSameFiles(a.files, b.files);
  });
  if (different !== undefined) throw new Error(`repeating a run converges: ${different} differs`);
  const [change] = performRun(world, user, undisturbed).changes;
  if (change !== undefined)
    throw new Error(`repeating a successful run changes nothing: ${change.step.kind} changes ${change.name}`);
}
