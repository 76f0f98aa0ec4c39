/**
 * The randomised deployment test. Each round edits a tree, deploys it under one of `SCENARIOS`, and compares every running
 * server with the source. Between rounds, an operator works on other paths of the same servers.
 *
 * The seed determines the trees and the scenarios, but not the timing of real processes.
 */
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { keyedPrng, type Prng, randomBelow, sample } from "../../../kernel/core/base/prng.ts";
import { pause, type RunningProcess } from "../../support/rig/child-processes.ts";
import { createLoopbackNetwork } from "../../support/rig/test-network.ts";
import { DeploymentCluster, type Version, VERSION_FILE } from "./cluster.ts";
import { createTreeEditor, type TreeEditor } from "./edits.ts";
import { HOOKED_BASES } from "./operator/hooks.ts";
import { Operator, type OperationName } from "./operator/operator.ts";
import { createDeck, namesOf, pick } from "./random.ts";
import { type Tree, writeTree } from "./tree.ts";

export type DeploymentOptions = {
  readonly seed: number;
  readonly servers: number;
  readonly rounds: number;
  /** The operations, which are spread evenly over the rounds. */
  readonly operations: readonly OperationName[];
  /** Whether the servers take turns at the start of a plain upload that changes every file. */
  readonly turns: boolean;
  /** A built checkout, whose programs are tested. */
  readonly checkout: string;
  /** A directory of real files, from which the trees take their content. */
  readonly corpus: string;
  /** A directory that receives the servers' logs and the operator's commands. */
  readonly logs: string | null;
};

/** How often each edit, scenario and operation ran. */
export type DeploymentTally = Record<string, number>;

type Run = {
  readonly prng: Prng;
  readonly cluster: DeploymentCluster;
  readonly editor: TreeEditor;
  /** The tree in each source directory. */
  readonly sources: Map<string, Tree>;
  /** The latest versions of the site, newest last. */
  readonly versions: Version[];
  readonly tally: DeploymentTally;
  created: number;
};

const SITE = "/site/current";
const PREVIEW = "/site/preview";
const VERSIONS_KEPT = 5;
const VERSIONS_BEHIND = 3;
/** Faults are injected up to this long after the first server accepts an upload. */
const FAULT_DELAY_MS_MAX = 400;

const EDITS = {
  "edit some files": (run, { tree }) => newVersion(run, run.editor.editSome(tree)),
  "edit every file": (run, { tree }) => newVersion(run, run.editor.editAll(tree)),
  "rename every file": (run, { tree }) => newVersion(run, run.editor.renameAll(tree)),
  "return to an earlier version": (run) => pick(run, run.versions),
} satisfies Record<string, (run: Run, live: Version) => Version>;

/** Each scenario returns the version that is live afterwards. */
const SCENARIOS = {
  async "one upload"(run, version) {
    return finish(run, SITE, version, deploy(run, "build", SITE, version));
  },
  async "a new build directory"(run, version) {
    for (const name of ["build", "home"]) rmSync(run.cluster.path(name), { recursive: true, force: true });
    run.sources.delete("build");
    return finish(run, SITE, version, deploy(run, "build", SITE, version));
  },
  async "overlapping uploads to two paths"(run, version) {
    const other = newVersion(run, run.editor.editSome(version.tree));
    writeSource(run, "build", version);
    const clients = [deploy(run, "other", PREVIEW, other), deploy(run, "build", SITE, version)] as const;
    await finish(run, PREVIEW, other, clients[0]);
    return finish(run, SITE, version, clients[1]);
  },
  async "overlapping uploads to one path"(run, version) {
    const other = newVersion(run, run.editor.editSome(version.tree));
    writeSource(run, "other", other);
    const first = deploy(run, "build", SITE, version);
    await waitUntilAccepted(run, first);
    // This upload is signed after the first was accepted, so it must win.
    const second = deploy(run, "other", SITE, other);
    const { result } = await run.cluster.outcomeOf(first);
    if (result.status !== 0 && !(result.status === 3 && result.stdout.includes("superseded")))
      throw new Error(`the earlier sync exited with status ${result.status}:\n${first.log().slice(-2_000)}`);
    return finish(run, SITE, other, second);
  },
  async "a restart during the upload"(run, version) {
    const [server, signal] = [pick(run, run.cluster.servers), pick(run, ["SIGKILL", "SIGTERM"] as const)];
    const client = deploy(run, "build", SITE, version);
    await waitUntilAccepted(run, client);
    await run.cluster.shutDown(server, signal);
    await run.cluster.start(server);
    return finish(run, SITE, version, client);
  },
  async "a killed client"(run, version) {
    const client = deploy(run, "build", SITE, version);
    await waitUntilAccepted(run, client);
    await client.stop("SIGKILL");
    return finish(run, SITE, version, deploy(run, "build", SITE, version));
  },
  async "servers that fall behind"(run, version) {
    const { cluster, prng } = run;
    const stopped = sample(prng, cluster.servers, 1 + randomBelow(prng, (cluster.servers.length - 1) >> 1));
    await Promise.all(stopped.map((server) => cluster.shutDown(server, "SIGTERM")));
    let live = version;
    for (let missed = 0; missed < VERSIONS_BEHIND; missed++) {
      if (missed > 0) live = newVersion(run, run.editor.editSome(live.tree));
      await finish(run, SITE, live, deploy(run, "build", SITE, live, ["--confirm", "majority"]));
    }
    await Promise.all(stopped.map((server) => cluster.start(server)));
    await cluster.expectConvergence(SITE, live);
    return live;
  },
} satisfies Record<string, (run: Run, version: Version) => Promise<Version>>;

/** Every `DECK_ROUNDS` rounds include each edit and each scenario. The remaining rounds get the filler. */
export const DECK_ROUNDS = 12;
const EDIT_FILLER = [
  "edit every file",
  "rename every file",
  ...Array<"edit some files">(6).fill("edit some files"),
] as const;
const SCENARIO_FILLER = Array<"one upload">(5).fill("one upload");

/** Runs the test, and throws at the first failure. */
export async function runDeployments(
  options: DeploymentOptions,
  log: (line: string) => void,
): Promise<DeploymentTally> {
  const prng = keyedPrng(options.seed, "deployments");
  const editor = createTreeEditor(keyedPrng(options.seed, "edits"), options.corpus);
  const cluster = new DeploymentCluster(
    await createLoopbackNetwork("127.0.75"),
    options.servers,
    options.checkout,
    ["site", ...HOOKED_BASES],
  );
  const operator = new Operator(cluster, options.seed);
  const run: Run = { prng, cluster, editor, sources: new Map(), versions: [], tally: {}, created: 0 };
  const nextEdit = createDeck(prng, [...namesOf(EDITS), ...EDIT_FILLER]);
  const nextScenario = createDeck(prng, [...namesOf(SCENARIOS), ...SCENARIO_FILLER]);
  let step = "the first deployment";
  try {
    await Promise.all(cluster.servers.map((server) => cluster.start(server)));
    let live = await SCENARIOS["one upload"](run, newVersion(run, editor.create()));
    for (let round = 1; round <= options.rounds; round++) {
      const [edit, scenario, startedAt] = [nextEdit(), nextScenario(), performance.now()];
      step = `round ${round} (${edit}; ${scenario})`;
      if (run.versions.push(live) > VERSIONS_KEPT) run.versions.shift();
      const hasTurns = options.turns && scenario === "one upload" && edit.endsWith("every file");
      live = await (hasTurns ? uploadInTurns : SCENARIOS[scenario])(run, EDITS[edit](run, live));
      count(run, edit, scenario);
      log(`${step}: ${live.tree.size} entries, ${formatTimeSince(startedAt)}`);
      for (const operation of operationsAfter(round, options)) {
        const operationStartedAt = performance.now();
        step = `round ${round} (${operation})`;
        const path = await operator.perform(operation);
        count(run, operation);
        log(`${step}: ${path}, ${formatTimeSince(operationStartedAt)}`);
      }
    }
    step = "the remaining repairs";
    await operator.finish();
    step = "the final shutdown";
    await Promise.all(cluster.servers.map((server) => cluster.shutDown(server, "SIGTERM")));
    cluster.expectHealthy();
    return run.tally;
  } catch (cause) {
    throw new Error(`seed ${options.seed}, ${step}: ${(cause as Error).message.trimEnd()}`, { cause });
  } finally {
    try {
      if (options.logs !== null) saveLogs(cluster, operator, options.logs);
    } finally {
      await cluster.close();
    }
  }
}

function operationsAfter(round: number, { operations, rounds }: DeploymentOptions): readonly OperationName[] {
  const countAfter = (finished: number): number => Math.ceil((finished * operations.length) / rounds);
  return operations.slice(countAfter(round - 1), countAfter(round));
}

function formatTimeSince(startedAt: number): string {
  return `${((performance.now() - startedAt) / 1_000).toFixed(1)} s`;
}

async function uploadInTurns(run: Run, version: Version): Promise<Version> {
  const client = deploy(run, "build", SITE, version);
  await run.cluster.takeTurns(client);
  return finish(run, SITE, version, client);
}

function newVersion(run: Run, tree: Tree): Version {
  const id = String(++run.created);
  // An edit may have renamed the previous marker, or turned it into a directory.
  const entries = [...tree].filter(([path]) => !path.startsWith(`${VERSION_FILE}/`));
  return {
    id,
    tree: new Map(entries).set(VERSION_FILE, { kind: "file", bytes: Buffer.from(id), isExecutable: false }),
  };
}

function writeSource({ cluster, sources }: Run, source: string, { tree }: Version): void {
  writeTree(cluster.path(source), sources.get(source) ?? new Map(), tree);
  sources.set(source, tree);
}

function deploy(
  run: Run,
  source: string,
  path: string,
  version: Version,
  options: string[] = [],
): RunningProcess {
  const { cluster } = run;
  writeSource(run, source, version);
  const args = ["sync", "--json", ...options, "--replace", `${cluster.path(source)}:${path}`];
  return cluster.startClient(args, pick(run, cluster.running));
}

/** Checks that a client succeeds, that the servers it names already have the version, and that the others follow. */
async function finish(run: Run, path: string, version: Version, client: RunningProcess): Promise<Version> {
  const { cluster } = run;
  const { result, holders } = await cluster.outcomeOf(client);
  if (holders === null || holders.length === 0)
    throw new Error(`sync exited with status ${result.status}:\n${client.log().slice(-2_000)}`);
  if (cluster.started.some((server) => cluster.versionAt(server, path) !== version.id))
    count(run, "sync returned before every running server had the version");
  for (const server of holders) cluster.expectVersion(server, path, version);
  await cluster.expectConvergence(path, version, holders);
  return version;
}

async function waitUntilAccepted({ prng }: Run, client: RunningProcess): Promise<void> {
  const delayMs = randomBelow(prng, FAULT_DELAY_MS_MAX);
  while (client.end() === null && !client.log().includes('"type":"accepted"')) await pause(5);
  await pause(delayMs);
}

function saveLogs(cluster: DeploymentCluster, operator: Operator, directory: string): void {
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(directory, "operator.log"), operator.transcript());
  for (const server of cluster.servers)
    writeFileSync(join(directory, `server-${server}.log`), cluster.logOf(server));
}

function count({ tally }: Run, ...names: readonly string[]): void {
  for (const name of names) tally[name] = (tally[name] ?? 0) + 1;
}
