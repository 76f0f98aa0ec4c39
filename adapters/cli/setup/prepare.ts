/** Runs every check of `ciruela setup` that needs no change to a host, and makes the plan. */
import type { KeyId } from "../../../kernel/boundary/security-mode.ts";
import { assert } from "../../../kernel/core/base/assert.ts";
import { keyOf, type VPath } from "../../../kernel/core/model/ids.ts";
import { parseClusterKeys } from "../../crypto/auth/cluster-key.ts";
import type { SelectedTarget } from "../../client/project/target.ts";
import { printable } from "../../client/report/text-formatting.ts";
import type { GlobalOptions } from "../args/options.ts";
import type { CommandContext } from "../command.ts";
import type { Plan } from "./apply.ts";
import { createConfiguration, hookProgramsOf, rootsOf } from "./configuration.ts";
import { chooseDeployKeys, readGivenKeys, requireListedKeys } from "./deploy-keys.ts";
import { discoverMachines } from "./discovery.ts";
import { type Fault, fail, failIfAny, forAll } from "./failure.ts";
import type { HostArgument } from "./host-argument.ts";
import { CONFIG_DIRECTORY, type Configuration, KEY_FILE } from "./host-state.ts";
import type { Machine } from "./machine.ts";
import { isMember } from "./membership.ts";
import { checkNetwork, chooseAddresses, type Probes, probeNames, type Server } from "./network-check.ts";
import { checkMachines, planSetup } from "./plan.ts";
import { findPrograms } from "./programs.ts";
import { describeMachine, reportStep } from "./progress.ts";
import type { RemoteShell, Step } from "./remote-shell.ts";

export type SetupCommand = GlobalOptions & {
  readonly hosts: readonly HostArgument[];
  readonly name: string | null;
  readonly source: string | null;
  readonly path: VPath | null;
  readonly identity: string | null;
  readonly deployKeyFiles: readonly string[];
  readonly programFiles: readonly string[];
  readonly upgrades: boolean;
  readonly waitMs: number;
  readonly dryRun: boolean;
  readonly json: boolean;
};

/** The outcome of the checks, which have changed nothing. */
export type Prepared = {
  readonly plans: readonly Plan[];
  readonly probes: Probes;
  readonly fingerprint: KeyId;
  readonly storeDeployKey: () => void;
};

export const DEFAULT_PATH = "/site/current" as VPath;

export async function prepare(
  command: SetupCommand,
  target: SelectedTarget | null,
  { reporter, version }: CommandContext,
  shells: RemoteShell[],
): Promise<Prepared> {
  const programs = findPrograms(command.programFiles, version);
  const givenKeys = await readGivenKeys(command.deployKeyFiles);
  const fingerprints = target?.cluster?.split(" ") ?? [];
  const onInspected = (machine: Machine): void =>
    reportStep(reporter, machine.label, "inspect", describeMachine(machine));
  const machines = await discoverMachines(
    {
      hosts: command.hosts,
      entryPoints: target?.hosts ?? [],
      fingerprints,
      locks: !command.dryRun,
      onInspected,
    },
    shells,
  );
  checkMachines(machines);
  const members = machines.filter(isMember);
  const donor = members.find(({ state }) => state.pending === null) ?? members[0];
  if (donor === undefined && target !== null && fingerprints.length > 0)
    fail(
      "two_clusters",
      null,
      `no host has the cluster key of the target ${target.name}: to found a new cluster, remove the target from ${target.file}, or choose a new name with --target`,
    );
  const probes = await probeNames(
    machines,
    machines.flatMap(({ names }) => names),
  );
  const servers = await chooseAddresses(machines, probes);
  checkNetwork(servers, probes, ({ state }) => state.isRunning && state.isPortOpen && state.pending === null);
  const keys =
    donor === undefined
      ? await chooseDeployKeys(command.identity ?? target?.identity ?? null, givenKeys)
      : null;
  const configuration =
    donor?.state.configuration ??
    createConfiguration(target?.destination ?? command.path ?? DEFAULT_PATH, keys?.lines ?? []);
  checkAgainstCluster(
    command.hosts,
    servers,
    target === null ? (command.path ?? DEFAULT_PATH) : null,
    configuration,
  );
  requireListedKeys(givenKeys, configuration);
  const plans = planSetup(servers, { version, programs, upgrades: command.upgrades, configuration });
  await checkPaths(plans, configuration);
  const created = keys?.created ?? null;
  for (const line of keys?.lines.slice(created === null ? 0 : 1) ?? [])
    reporter.note(printable(`Deploy key: ${line}`));
  if (created !== null)
    reporter.note(printable(`Deploy key: a new one in ${created.file}, because you have no Ed25519 key`));
  const [key] = parseClusterKeys(KEY_FILE, configuration.get(KEY_FILE)?.content ?? Buffer.alloc(0)).keys;
  assert(key !== undefined, "the configuration has a cluster key");
  return { plans, probes, fingerprint: key.id, storeDeployKey: () => created?.store() };
}

/** Checks the paths that the configuration names, on the hosts that will receive it. */
function checkPaths(plans: readonly Plan[], configuration: Configuration): Promise<void> {
  const checks: readonly (readonly [Step, string])[] = [
    [
      ["find_foreign", "/var/lib/ciruela", ...rootsOf(configuration)],
      "is not empty, and belongs to another user than ciruela: move its content away",
    ],
    [
      ["find_missing", ...hookProgramsOf(configuration)],
      "is a hook of the cluster, but is missing or not executable here: install it first",
    ],
  ];
  return forAll(plans, async ({ server: { shell, label: host }, configure }) => {
    const faults: Fault[] = [];
    for (const [step, fault] of configure.length === 0 ? [] : checks)
      for (const path of (await shell.run("inspect the host", step)).split("\n"))
        if (path !== "") faults.push({ reason: "unsuitable_host", host, message: `${path} ${fault}` });
    failIfAny(faults);
  });
}

/** Refuses the arguments that an existing cluster would otherwise ignore. */
function checkAgainstCluster(
  hosts: readonly HostArgument[],
  servers: readonly Server[],
  path: VPath | null,
  configuration: Configuration,
): void {
  for (const { destination, address } of hosts) {
    const listed = servers.find(({ label }) => label === destination)?.address;
    if (address !== null && listed !== undefined && listed !== address.toLowerCase())
      fail(
        "usage",
        destination,
        `the cluster lists this host as ${listed}, and setup never rewrites peers.txt: omit =${address}`,
      );
  }
  if (path !== null && !configuration.has(`${CONFIG_DIRECTORY}/configs/${keyOf(path)}.yaml`))
    fail(
      "usage",
      null,
      `the cluster has no base directory /${keyOf(path)}: give another path with --dir, or add it as docs/cluster.md describes`,
    );
}
