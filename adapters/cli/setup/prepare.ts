/** Runs every check of `ciruela setup` that needs no change to a host, and makes the plan. */
import type { KeyId } from "../../../kernel/boundary/security-mode.ts";
import { assert } from "../../../kernel/core/base/assert.ts";
import { keyOf, type VPath } from "../../../kernel/core/model/ids.ts";
import { printable, truncatedList } from "../../client/report/text-formatting.ts";
import type { DeployKey } from "../../daemon/commands/init/inputs.ts";
import type { Plan } from "./apply.ts";
import { fetchRevokedPaths } from "./cluster-queries.ts";
import { copyConfiguration, createConfiguration, type NewConfiguration } from "./configuration.ts";
import { chooseDeployKeys, requireListedKeys } from "./deploy-keys.ts";
import { fail, forAll } from "./failure.ts";
import type { HostArgument } from "./host-argument.ts";
import {
  CONFIG_DIRECTORY,
  type Configuration,
  KEY_FILE,
  managedFilesIn,
  parseKeyLines,
} from "./host-state.ts";
import type { Machine } from "./machine.ts";
import { isMember, selectNewest } from "./membership.ts";
import { checkNetwork, chooseAddresses, type Probes, probeNames, type Server } from "./network-check.ts";
import { checkMachines, planSetup } from "./plan.ts";
import type { Program } from "./programs.ts";
import { checkRequirements } from "./server-layout.ts";
import type { Session } from "./session.ts";
import { checkVersionsDirectory, offerVersionsDirectory } from "./source-layout.ts";

/** The files that the command line names. */
export type LocalInputs = { readonly programs: readonly Program[]; readonly givenKeys: readonly DeployKey[] };

/** The outcome of the checks, which have changed nothing. */
export type Prepared = {
  readonly servers: readonly Server[];
  readonly plans: readonly Plan[];
  readonly probes: Probes;
  /** That of the newest member, or of the new cluster. */
  readonly configuration: Configuration;
  readonly fingerprint: KeyId;
  readonly storeDeployKey: () => void;
};

export const DEFAULT_PATH = "/site/current" as VPath;
const PATHS_SHOWN_MAX = 5;

export async function prepare(
  machines: readonly Machine[],
  { programs, givenKeys }: LocalInputs,
  session: Session,
): Promise<Prepared> {
  const { command, target, reporter, version } = session;
  checkMachines(machines);
  if (!machines.some(isMember) && target?.cluster != null)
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
  const members = servers.filter(isMember);
  const keys =
    members.length === 0
      ? await chooseDeployKeys(command.identity ?? target?.identity ?? null, givenKeys)
      : null;
  const path = target?.destination ?? command.path ?? DEFAULT_PATH;
  const founded = keys && createConfiguration(path, keys.lines, await offerVersionsDirectory(path, session));
  const configuration = founded?.entries ?? selectNewest(members)[0]?.state.configuration;
  const [key] = parseKeyLines(configuration?.get(KEY_FILE)?.content?.toString() ?? "");
  assert(configuration !== undefined && key !== undefined, "the configuration has a cluster key");
  checkAgainstCluster(
    command.hosts,
    servers,
    target === null ? (command.path ?? DEFAULT_PATH) : null,
    configuration,
  );
  requireListedKeys(givenKeys, configuration);
  if (founded === null && target === null)
    checkVersionsDirectory(path, managedFilesIn(configuration), session);
  const configurationOf = (address: string): NewConfiguration =>
    founded ?? copyConfiguration(members, address);
  const otherBuilds = await findOtherBuilds(servers, programs, version);
  const plans = planSetup(servers, {
    version,
    programs,
    upgrades: command.upgrades,
    otherBuilds,
    configurationOf,
  });
  await forAll(
    servers.filter((each) => !isMember(each)),
    ({ shell, address }) => {
      const { files, entries } = configurationOf(address);
      return checkRequirements(shell, new Map(), files, (path) => entries.has(path));
    },
  );
  if (
    plans.some(({ operation }) => operation === "join") &&
    members.some(({ state }) => state.pending === null)
  )
    await requireFetchablePaths(session);
  const created = keys?.created ?? null;
  for (const line of keys?.lines.slice(created === null ? 0 : 1) ?? [])
    reporter.note(printable(`Deploy key: ${line}`));
  if (created !== null)
    reporter.note(printable(`Deploy key: a new one in ${created.file}, because you have no Ed25519 key`));
  return {
    servers,
    plans,
    probes,
    configuration,
    fingerprint: key.id,
    storeDeployKey: () => created?.store(),
  };
}

async function findOtherBuilds(
  servers: readonly Server[],
  programs: readonly Program[],
  version: string,
): Promise<readonly string[]> {
  const labels: string[] = [];
  await forAll(servers, async ({ shell, label, state }) => {
    const kind = state.installation === "setup" ? "executable" : state.installation;
    const program = programs.find((each) => each.kind === kind && (each.cpu ?? state.cpu) === state.cpu);
    if (program?.build == null || state.version !== version) return;
    if (!(await shell.attempt(["installed_build", program.kind])).output.startsWith(program.build))
      labels.push(label);
  });
  return labels;
}

async function requireFetchablePaths(session: Session): Promise<void> {
  const paths = await fetchRevokedPaths(session);
  if (paths.length > 0)
    fail(
      "unhealthy_server",
      null,
      `a new server could never catch up, because a revoked key has signed ${truncatedList(paths, PATHS_SHOWN_MAX)}: deploy or delete each path with a current key, or retire that key if it was not stolen`,
    );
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
        `the cluster lists this host as ${listed}, and setup never changes an address: omit =${address}`,
      );
  }
  if (path !== null && !configuration.has(`${CONFIG_DIRECTORY}/configs/${keyOf(path)}.yaml`))
    fail(
      "usage",
      null,
      `the cluster has no base directory /${keyOf(path)}: give another path with --dir, or add configs/${keyOf(path)}.yaml to the cluster directory, as docs/cluster.md describes`,
    );
}
