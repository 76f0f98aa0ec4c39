/** Writes the target of `ciruela.yaml`, and the cluster directory of a new cluster. */
import {
  type ClusterDirectory,
  EMPTY_BASELINE,
  formatEntry,
  type ServerRecord,
  sourceOf,
} from "../../../../kernel/client/setup/files/applied-state.ts";
import { grantsOf } from "../../../../kernel/client/setup/files/grants.ts";
import type { ServerEntry } from "../../../../kernel/client/setup/git-history.ts";
import { type Configuration, KEY_FILE, type Server } from "../../../../kernel/client/setup/hosts/host.ts";
import { selectNewest } from "../../../../kernel/client/setup/hosts/membership.ts";
import type { StepOf } from "../../../../kernel/client/setup/steps.ts";
import { assert } from "../../../../kernel/core/base/assert.ts";
import { printable } from "../../../client/report/text-formatting.ts";
import { chooseRoute, entryFor } from "../client-route.ts";
import { findClusterDirectory, unusedPathOf } from "../directory/cluster-directory.ts";
import { parseKeyLines } from "../host-state.ts";
import { rememberDestinations } from "../local-records.ts";
import { updateTargets, writeMonitoringFiles } from "../project-files.ts";
import { DEFAULT_PATH, type NewTarget, writeTarget } from "../project-target.ts";
import { saveDirectory, type Session } from "../session.ts";

export function newTargetOf(
  servers: readonly Server[],
  configuration: Configuration,
  { command }: Session,
): NewTarget {
  const [key] = parseKeyLines(configuration.get(KEY_FILE)?.text ?? "");
  assert(key !== undefined, "the configuration has a cluster key");
  return { servers: servers.map(entryFor), proxy: null, cluster: key.id, path: command.path ?? DEFAULT_PATH };
}

export async function saveTarget(
  { servers, isFounding }: StepOf<"save_target">,
  session: Session,
): Promise<void> {
  const [newest] = selectNewest(servers);
  assert(newest !== undefined, "a cluster has a member");
  const target = newTargetOf(servers, newest.state.configuration, session);
  // The target of a new cluster is written before the routes can be tried.
  const hasPeerAddresses =
    session.target?.proxy === null &&
    session.target.hosts.join() === servers.map(({ address }) => address).join();
  const needsRoute = session.target === null || (isFounding && hasPeerAddresses);
  const route = needsRoute ? await chooseRoute(servers) : target;
  writeTarget(session, { ...target, ...route });
  if (needsRoute) {
    updateTargets(session, ({ name }) =>
      name === session.name ? { hosts: route.servers.map(({ client }) => client), proxy: route.proxy } : {},
    );
    rememberDestinations(route.servers.map(({ client, ssh }) => [client, ssh]));
  }
  const directory = isFounding
    ? createDirectory(newest.state.record, target.cluster, route.servers, session)
    : null;
  if (directory !== null) await writeMonitoringFiles(directory, newest.state.keys);
}

/** Returns null if an older client began the cluster, which then needs an import. */
function createDirectory(
  record: ServerRecord,
  fingerprint: string,
  servers: readonly ServerEntry[],
  session: Session,
): ClusterDirectory | null {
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
    grants: [...grantsOf(source, session.formats).keys()].toSorted(),
    servers: servers.map(formatEntry).toSorted(),
  };
  saveDirectory(session, {
    path,
    fingerprints: [fingerprint],
    servers,
    source,
    baseline,
  });
  session.reporter.note(printable(`Wrote the cluster's configuration to ${path}.`));
  return session.directory;
}
