/** Creates a cluster, or joins and upgrades servers, and writes the project's files for a new target. */
import { printable } from "../../client/report/text-formatting.ts";
import { applyPlans } from "./apply.ts";
import { chooseRoute, entryFor } from "./client-route.ts";
import { EMPTY_BASELINE, parseServerRecord, sourceOf } from "./directory/applied-state.ts";
import { type ClusterDirectory, findClusterDirectory, unusedPathOf } from "./directory/cluster-directory.ts";
import { formatEntry, type ServerEntry } from "./directory/cluster-file.ts";
import { grantsOf } from "./directory/grants.ts";
import { forAll } from "./failure.ts";
import { KEY_FILE, parseKeyLines, RECORD_FILE } from "./host-state.ts";
import { rememberDestinations } from "./local-records.ts";
import type { Machine } from "./machine.ts";
import { isMember } from "./membership.ts";
import { DEFAULT_PATH, type Prepared } from "./prepare.ts";
import { updateTargets, writeMonitoringFiles } from "./project-files.ts";
import { confirmDefaultPath, writeTarget } from "./project-target.ts";
import { inspectHost } from "./server-files.ts";
import { saveDirectory, type Session } from "./session.ts";

/** A dry run makes only the checks. Afterwards, `machines` and `prepared.servers` have their new state. */
export async function installServers(
  prepared: Prepared,
  machines: readonly Machine[],
  session: Session,
): Promise<void> {
  const { servers, plans, fingerprint, configuration } = prepared;
  const { command } = session;
  const target = {
    servers: servers.map(entryFor),
    proxy: null,
    cluster: fingerprint,
    path: command.path ?? DEFAULT_PATH,
  };
  const isFounding = plans.every(({ operation }) => operation === "join");
  // An interrupted setup may have written the target before it could try the routes.
  const hasPeerAddresses =
    session.target?.proxy === null &&
    session.target.hosts.join() === servers.map(({ address }) => address).join();
  const needsRoute = session.target === null || (isFounding && hasPeerAddresses);
  writeTarget(session, target, true);
  await confirmDefaultPath(target.path, servers.filter(isMember), session);
  if (command.dryRun) return;
  prepared.storeDeployKey();
  rememberDestinations(servers.map(({ address, label }) => [address, label]));
  await applyPlans(plans, session, {
    onKeyStored() {
      if (isFounding) writeTarget(session, target);
    },
    async onStarted() {
      const route = needsRoute ? await chooseRoute(servers) : target;
      writeTarget(session, { ...target, ...route });
      if (needsRoute) {
        updateTargets(session, ({ name }) =>
          name === session.name
            ? { hosts: route.servers.map(({ client }) => client), proxy: route.proxy }
            : {},
        );
        rememberDestinations(route.servers.map(({ client, ssh }) => [client, ssh]));
      }
      const directory = isFounding ? createDirectory(prepared, route.servers, session) : null;
      if (directory !== null)
        await writeMonitoringFiles(
          directory,
          parseKeyLines(configuration.get(KEY_FILE)?.content?.toString() ?? ""),
        );
    },
  });
  await forAll(plans, async ({ server, operation, newPeers }) => {
    if (operation === null && newPeers.length === 0) return;
    server.state = await inspectHost(server.shell);
    for (const each of machines) if (each.shell === server.shell) each.state = server.state;
  });
}

/** Returns null if an older client began the cluster, which then needs an import. */
function createDirectory(
  { configuration, fingerprint }: Prepared,
  servers: readonly ServerEntry[],
  session: Session,
): ClusterDirectory | null {
  const record = parseServerRecord(configuration.get(RECORD_FILE)?.content?.toString() ?? "");
  if (session.target === null || record.history.length === 0) return null;
  session.directory = findClusterDirectory(session.target, [fingerprint]);
  if (session.directory !== null) return session.directory;
  const { history, content, hashes } = record;
  const [path, source] = [unusedPathOf(session.target.directory, session.name), sourceOf(record)];
  const baseline = {
    ...EMPTY_BASELINE,
    history,
    content,
    hashes,
    grants: [...grantsOf(source).keys()].toSorted(),
    servers: servers.map(formatEntry).toSorted(),
  };
  saveDirectory(session, {
    path,
    fingerprints: [fingerprint],
    servers,
    source,
    baseline,
    baselineProblem: null,
    problems: [],
  });
  session.reporter.note(printable(`Wrote the cluster's configuration to ${path}.`));
  return session.directory;
}
