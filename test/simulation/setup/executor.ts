/** Runs the real planner against the model's hosts, as `adapters/cli/setup/` does against real ones. It checks nothing. */
import { createFormats } from "../../../adapters/cli/setup/formats.ts";
import { importSource } from "../../../kernel/client/setup/edit/import.ts";
import { findServersToVisit } from "../../../kernel/client/setup/edit/server-list.ts";
import type { Fault } from "../../../kernel/client/setup/fault.ts";
import {
  type ClusterDirectory,
  EMPTY_BASELINE,
  formatEntry,
  sourceOf,
} from "../../../kernel/client/setup/files/applied-state.ts";
import type { Formats } from "../../../kernel/client/setup/files/formats.ts";
import { grantsOf } from "../../../kernel/client/setup/files/grants.ts";
import type { Host, HostState, Server } from "../../../kernel/client/setup/hosts/host.ts";
import { selectOurs } from "../../../kernel/client/setup/hosts/membership.ts";
import type { Discovery } from "../../../kernel/client/setup/hosts/roster.ts";
import { createConfiguration } from "../../../kernel/client/setup/install/configuration.ts";
import type { SetupState } from "../../../kernel/client/setup/plan/draft.ts";
import { findUnknownServers, withServers } from "../../../kernel/client/setup/plan/plan-removal.ts";
import { planSetup, surveyCluster } from "../../../kernel/client/setup/plan/plan-setup.ts";
import { CHECK_KINDS, type Step, type StepOf } from "../../../kernel/client/setup/steps.ts";
import { clusterKeyLineOf, FIRST_FILES } from "./files.ts";
import { keysIn, nameOf, statesDuring } from "./hosts.ts";
import { entryOf } from "./repository.ts";

export type Hosts = ReadonlyMap<string, HostState>;

export type Invocation = {
  /** The options and hosts of the command line. */
  readonly args: readonly string[];
  readonly version: string;
  /** The user's response to a prompt. Null without a terminal. */
  readonly response: boolean | null;
  /**
   * Kills the client during the step with this index, of those that change something. The digit of each host in `progress`
   * says how many of its states it has reached.
   */
  readonly kill: { readonly step: number; readonly progress: string } | null;
};

export type Environment = Pick<SetupState, "directory" | "history"> & {
  readonly hosts: Hosts;
  readonly down: readonly string[];
  readonly keySerial: number;
};

export type Change = {
  readonly step: Step;
  readonly name: string;
  readonly before: HostState;
  readonly after: HostState;
};

export type Run = {
  outcome: "success" | "failure" | "killed";
  faults: readonly Fault[];
  directory: ClusterDirectory | null;
  isConfirmed: boolean;
  readonly hosts: Map<string, HostState>;
  /** The hosts that discovery has logged in to. */
  readonly reached: string[];
  readonly steps: Step[];
  readonly changes: Change[];
};

const STEPS_MAX = 200;
const parsers = createFormats();
const problemsByDirectory = new Map<string, ReturnType<Formats["findProblems"]>>();
/** Validating the same few directories would take a third of the time. */
const formats: Formats = {
  ...parsers,
  findProblems(directory) {
    const key = [...directory.source.values()].join("\0");
    const problems = problemsByDirectory.get(key) ?? parsers.findProblems(directory);
    problemsByDirectory.set(key, problems);
    return problems;
  },
};

function discover(
  { directory, history, down }: Environment,
  named: readonly string[],
  run: Run,
): () => Discovery {
  const machineOf = (name: string): Host => ({
    label: `root@${name}`,
    machineId: name.slice(-1).repeat(32),
    isNamed: named.includes(name),
    names: [name],
    isLocked: true,
    build: null,
    state: run.hosts.get(name)!,
  });
  const names = new Set([...named, ...(directory?.servers.map(({ address }) => address) ?? [])]);
  for (let count = -1; count < names.size;) {
    count = names.size;
    const machines = [...names].filter((name) => !down.includes(name)).map(machineOf);
    const ours = selectOurs(machines, directory?.fingerprints ?? []);
    for (const name of ours.flatMap(({ state }) => state.peers)) names.add(name);
    for (const { address } of directory === null ? [] : findServersToVisit(directory, history, ours))
      names.add(address);
  }
  run.reached.push(...[...names].filter((name) => !down.includes(name)));
  const unreachable = down
    .filter((name) => names.has(name))
    .map((name) => ({
      names: [name],
      isNamed: named.includes(name),
      faults: [{ reason: "ssh_failed", host: `root@${name}`, message: "cannot log in" } as const],
    }));
  return () => ({ machines: run.reached.map(machineOf), unreachable });
}

function withMembers(
  directory: ClusterDirectory,
  step: Pick<StepOf<"save_servers">, "addresses" | "before" | "servers">,
): ClusterDirectory {
  return withServers(
    directory,
    step,
    findUnknownServers(directory, step).map(({ address }) => entryOf(address)),
  );
}

function createDirectory(servers: readonly Server[]): ClusterDirectory {
  const { record, fingerprints } = servers[0]!.state;
  const [source, entries] = [sourceOf(record), servers.map(({ address }) => entryOf(address))];
  const { history, content, hashes } = record;
  const grants = [...grantsOf(source, formats).keys()].toSorted();
  const baseline = { ...EMPTY_BASELINE, history, content, hashes, grants, servers: entries.map(formatEntry) };
  return { path: "production", fingerprints, servers: entries, source, baseline };
}

function directoryAfter(step: Step, directory: ClusterDirectory | null): ClusterDirectory | null {
  if (directory === null) return step.kind === "save_target" ? createDirectory(step.servers) : null;
  if (step.kind === "pin_keys") return { ...directory, fingerprints: step.keys.map(({ id }) => id) };
  if (step.kind === "save_revision") return { ...directory, baseline: step.baseline };
  return step.kind === "save_servers" ? withMembers(directory, step) : directory;
}

function importCluster(discovery: Discovery, { directory, history }: Environment, run: Run): Run {
  const { checkout, roster } = surveyCluster({ directory, history, target: null, discovery, formats }, false);
  const { members, absent, listed, conflicts, dead } = roster;
  const unusable = absent.filter(
    ({ address, faults }) => !listed.includes(address) || faults[0]?.reason !== "ssh_failed",
  );
  if (members.length === 0 || unusable.length + conflicts.length > 0) return { ...run, outcome: "failure" };
  const imported = importSource(members, checkout!, formats);
  if ("reason" in imported) return { ...run, outcome: "failure", faults: [imported] };
  const { source, baseline } = imported;
  const before = { servers: baseline.servers, removals: baseline.removals };
  const addresses = [...listed, ...dead.map(({ address }) => address)];
  return {
    ...run,
    directory: withMembers({ ...directory!, source, baseline }, { addresses, servers: members, before }),
  };
}

export function runSetup(environment: Environment, { args, version, response, kill }: Invocation): Run {
  const { directory, history, keySerial } = environment;
  const hosts = new Map(environment.hosts);
  const run: Run = {
    outcome: "success",
    faults: [],
    directory,
    isConfirmed: false,
    hosts,
    reached: [],
    steps: [],
    changes: [],
  };
  const destinations = args.filter((each) => each.startsWith("root@"));
  const inspect = discover(
    environment,
    destinations.map((label) => nameOf({ label })),
    run,
  );
  if (args.includes("--import")) return importCluster(inspect(), environment, run);
  const request = {
    version,
    programs: [
      { kind: "executable", name: "ciruela", release: version, build: null, cpu: "x86_64", bytes: 1 },
    ],
    upgrades: !args.includes("--no-upgrade"),
    destinations,
    yes: args.includes("--yes"),
    overwrites: args.includes("--overwrite"),
    isDryRun: args.includes("--dry-run"),
    keyChange: args.includes("--rotate-key") ? "rotate" : args.includes("--drop-old-key") ? "drop" : null,
    freshKey: keysIn(clusterKeyLineOf(keySerial))[0]!,
    tokenSource: null,
    origin: "",
  } as const;
  let founding: SetupState["founding"] = null;
  for (let count = 0; run.steps.length < STEPS_MAX;) {
    const target = run.directory && {
      name: "production",
      file: "ciruela.yaml",
      fingerprints: run.directory.fingerprints,
    };
    const plan = planSetup({
      request,
      formats,
      directory: run.directory,
      history,
      target,
      discovery: inspect(),
      done: run.steps,
      rejections: [],
      founding,
    });
    const step = plan.steps.find(({ kind }) => !request.isDryRun || CHECK_KINDS.includes(kind));
    if (step === undefined)
      return plan.faults.length === 0 ? run : { ...run, outcome: "failure", faults: plan.faults };
    if (step.kind === "confirm" && step.asks && !(run.isConfirmed = response === true))
      return { ...run, outcome: "failure" };
    if (step.kind === "create_configuration") founding = createConfiguration(FIRST_FILES, request.freshKey);
    const isKilled = !CHECK_KINDS.includes(step.kind) && count++ === kill?.step;
    for (const name of step.servers.map(nameOf)) {
      const states = statesDuring(step, name, hosts.get(name)!);
      const reached = isKilled ? Number(kill.progress[Number(name.slice(-1)) - 1]) : states.length;
      for (const after of states.slice(0, reached)) {
        run.changes.push({ step, name, before: hosts.get(name)!, after });
        hosts.set(name, after);
      }
    }
    run.directory = directoryAfter(step, run.directory);
    run.steps.push(step);
    if (isKilled) return { ...run, outcome: "killed" };
  }
  throw new Error(
    `the run does not end: ${run.steps
      .slice(-5)
      .map(({ kind }) => kind)
      .join(", ")}`,
  );
}
