/** Performs the checks of `ciruela setup` that precede an installation. They change nothing on a host. */
import { grantsOf, idOf } from "../../../../kernel/client/setup/files/grants.ts";
import {
  CONFIG_DIRECTORY,
  type Configuration,
  managedFilesIn,
  type Server,
} from "../../../../kernel/client/setup/hosts/host.ts";
import { isMember } from "../../../../kernel/client/setup/hosts/membership.ts";
import { createConfiguration } from "../../../../kernel/client/setup/install/configuration.ts";
import type { Plan } from "../../../../kernel/client/setup/plan/plan-setup.ts";
import { findSteps, type Step, type StepOf } from "../../../../kernel/client/setup/steps.ts";
import { assert } from "../../../../kernel/core/base/assert.ts";
import { keyOf, type VPath } from "../../../../kernel/core/model/ids.ts";
import { printable, truncatedList } from "../../../client/report/text-formatting.ts";
import { newClusterKey } from "../../../crypto/auth/cluster-key.ts";
import { formatNewConfiguration } from "../../../daemon/commands/init/default-files.ts";
import { fetchRevokedPaths, fetchSignedPaths } from "../cluster-queries.ts";
import { chooseDeployKeys, requireListedKeys } from "../deploy-keys.ts";
import { fail } from "../failure.ts";
import type { HostArgument } from "../host-argument.ts";
import { parseKeyLines } from "../host-state.ts";
import { rememberDestinations } from "../local-records.ts";
import { checkNetwork, chooseAddresses, probeNames } from "../network-check.ts";
import { confirmDefaultPath, DEFAULT_PATH, writeTarget } from "../project-target.ts";
import { checkRequirements } from "../server-layout.ts";
import { connectionOf, forEachServer, type Session } from "../session.ts";
import { checkVersionsDirectory, offerVersionsDirectory } from "../source-layout.ts";
import { confirmCopies } from "./confirm.ts";
import { newTargetOf } from "./save-target.ts";

const PATHS_SHOWN_MAX = 5;

export async function checkAddresses({ servers }: StepOf<"check_network">, session: Session): Promise<void> {
  const machines = servers.map((each) => connectionOf(each, session));
  session.probes = await probeNames(
    machines,
    machines.flatMap(({ names }) => names),
  );
  const chosen = await chooseAddresses(machines, session.probes);
  checkNetwork(
    chosen,
    session.probes,
    ({ state }) => state.isRunning && state.isPortOpen && state.pending === null,
  );
  // The planner takes the first name of a new host.
  for (const { names, address } of chosen)
    names.sort((a, b) => Number(b === address) - Number(a === address));
}

export async function generateConfiguration(_: Step, session: Session): Promise<void> {
  const { command, target, reporter } = session;
  const { lines, created } = await chooseDeployKeys(
    command.identity ?? target?.identity ?? null,
    session.givenKeys,
  );
  const path = target?.destination ?? command.path ?? DEFAULT_PATH;
  const [name = "", ...levels] = path.split("/").slice(1);
  const texts = formatNewConfiguration(
    name,
    levels.length,
    lines,
    await offerVersionsDirectory(path, session),
  );
  const [key] = parseKeyLines(newClusterKey().line);
  assert(key !== undefined, "a new key is valid");
  session.founding = {
    ...createConfiguration(new Map(Object.entries(texts)), key),
    storeDeployKey: () => created?.store(),
  };
  for (const line of lines.slice(created === null ? 0 : 1)) reporter.note(printable(`Deploy key: ${line}`));
  if (created !== null)
    reporter.note(printable(`Deploy key: a new one in ${created.file}, because you have no Ed25519 key`));
}

export async function checkProjectAndHosts(
  { servers, configuration, joins }: StepOf<"check_requirements">,
  session: Session,
  plan: Plan,
): Promise<void> {
  const { command, target } = session;
  const path = command.path ?? DEFAULT_PATH;
  const members = servers.filter(isMember).map((each) => connectionOf(each, session));
  checkAgainstCluster(command.hosts, servers, target === null ? path : null, configuration);
  requireListedKeys(session.givenKeys, configuration);
  if (members.length > 0 && target === null)
    checkVersionsDirectory(path, managedFilesIn(configuration), session);
  await forEachServer(joins, session, ({ shell }, { files, entries }) =>
    checkRequirements(shell, new Map(), files, (each) => entries.has(each)),
  );
  const isJoining = ({ state }: Server): boolean => state.pending === "join";
  if ((joins.length > 0 || members.some(isJoining)) && members.some(({ state }) => state.pending === null))
    await requireFetchablePaths(plan, session);
  writeTarget(session, newTargetOf(servers, configuration, session), true);
  await confirmDefaultPath(path, members, session);
  await confirmCopies(joins, session);
  if (!command.dryRun) rememberDestinations(servers.map(({ address, label }) => [address, label]));
}

async function requireFetchablePaths({ edit, steps }: Plan, session: Session): Promise<void> {
  // In a dry run, the revocations are still ahead.
  const kept = [...grantsOf(edit?.directory.source ?? new Map(), session.formats).keys()].map(idOf);
  const lost = findSteps(steps, "revoke")
    .flatMap(({ writes }) => writes.flatMap(({ grants }) => [...grants.keys()].map(idOf)))
    .filter((id) => !kept.includes(id));
  const signed = lost.length === 0 ? null : await fetchSignedPaths(session);
  const paths = [
    ...new Set([...(await fetchRevokedPaths(session)), ...lost.flatMap((id) => signed?.get(id) ?? [])]),
  ];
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
