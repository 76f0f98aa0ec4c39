/** Implements `ciruela setup --import`, which writes only local files. */
import { join } from "node:path";
import { importSource } from "../../../kernel/client/setup/edit/import.ts";
import { faultOf, formatFault } from "../../../kernel/client/setup/fault.ts";
import {
  type ClusterDirectory,
  EMPTY_BASELINE,
  formatEntry,
} from "../../../kernel/client/setup/files/applied-state.ts";
import { changedNames, isIgnoredName } from "../../../kernel/client/setup/files/managed-files.ts";
import type { ServerEntry } from "../../../kernel/client/setup/git-history.ts";
import { currentKeysOf } from "../../../kernel/client/setup/hosts/cluster-keys.ts";
import {
  CONFIG_DIRECTORY,
  KEY_FILE,
  keyHistoryOf,
  PEERS_FILE,
  type Server,
} from "../../../kernel/client/setup/hosts/host.ts";
import type { Roster } from "../../../kernel/client/setup/hosts/roster.ts";
import { surveyCluster } from "../../../kernel/client/setup/plan/plan-setup.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { printable, truncatedList } from "../../client/report/text-formatting.ts";
import { chooseRoute } from "./client-route.ts";
import { findClusterDirectory, unusedPathOf, writeIgnoreRules } from "./directory/cluster-directory.ts";
import { fail, failIfAny, SetupFailure } from "./failure.ts";
import { warn } from "./progress.ts";
import { recordServers, writeMonitoringFiles } from "./project-files.ts";
import { confirmDefaultPath, DEFAULT_PATH, writeTarget } from "./project-target.ts";
import { baseDirectoriesOf } from "./server-layout.ts";
import { connectionOf, observationsOf, saveDirectory, type Session } from "./session.ts";

const FILES_SHOWN_MAX = 10;

export async function importCluster(session: Session): Promise<void> {
  const { command, reporter, name } = session;
  const { checkout, roster } = surveyCluster(observationsOf(session), false);
  const { members, absent, listed } = roster;
  const [first] = members;
  // A dead server must not prevent the import, which is the way to remove it.
  const isMerelyDown = ({ address, faults }: Roster["absent"][number]): boolean =>
    listed.includes(address) && faults[0]?.reason === "ssh_failed";
  failIfAny([
    ...absent.filter((each) => !isMerelyDown(each)).flatMap(({ faults }) => faults),
    ...roster.conflicts,
  ]);
  if (first === undefined)
    fail(
      "unsuitable_host",
      null,
      "no host has a cluster key, so there is nothing to import: name a server of a closed cluster",
    );
  const keys = currentKeysOf(roster) ?? first.state.keys;
  const fingerprints = keys.map(({ id }) => id);
  const project = session.target?.directory ?? ".";
  session.directory ??= findClusterDirectory(
    { directory: project, name },
    members.flatMap(({ state }) => keyHistoryOf(state)),
  );
  const isNew = session.directory === null;
  const route = isNew || session.target === null ? await chooseRoute(members) : { servers: [], proxy: null };
  const user = /^.*@/.exec(first.label)?.[0] ?? "";
  const servers = listed.map(
    (address): ServerEntry =>
      route.servers.find((each) => each.address === address) ?? {
        address,
        ssh: user + address,
        client: address,
      },
  );
  const local: ClusterDirectory = checkout ??
    session.directory ?? {
      path: unusedPathOf(project, name),
      fingerprints,
      servers,
      source: new Map(),
      baseline: { ...EMPTY_BASELINE, servers: servers.map(formatEntry) },
    };
  failIfAny(
    session.formats.findProblems(local).map(({ message }) => faultOf("invalid_configuration", null, message)),
  );
  const imported = importSource(members, local, session.formats);
  if ("reason" in imported) throw new SetupFailure([imported]);
  const { source, baseline, warnings } = imported;
  const target = { ...route, cluster: fingerprints.join(" "), path: command.path ?? defaultPathOn(first) };
  await confirmDefaultPath(
    target.path,
    members.map((each) => connectionOf(each, session)),
    session,
  );
  writeTarget(session, target, command.dryRun);
  if (!command.dryRun) {
    saveDirectory(session, { ...local, source, baseline });
    writeIgnoreRules(local.path);
    if (isNew) await writeMonitoringFiles(local, keys);
    await recordServers(
      {
        addresses: [...listed, ...roster.dead.map(({ address }) => address)],
        servers: members,
        before: { servers: baseline.servers, removals: baseline.removals },
      },
      session,
    );
  }
  for (const file of changedNames(local.source, source))
    reporter.note(
      printable(
        `${command.dryRun ? "Would copy" : "Copied"} ${source.has(file) ? "" : "the deletion of "}${file}.`,
      ),
    );
  const skipped = findUnmanagedFiles(members);
  if (skipped.length > 0)
    reporter.note(
      printable(`These files stay only on the servers: ${truncatedList(skipped, FILES_SHOWN_MAX)}.`),
    );
  for (const message of [
    ...warnings,
    ...absent.flatMap(({ faults }) =>
      faults.map(
        (each) =>
          `the import has missed a server, and any key that was revoked only there: ${formatFault(each)}`,
      ),
    ),
    ...(isNew && members.some(({ state }) => state.record.history.length > 0)
      ? [
          "this cluster already has a directory elsewhere: keep only one, because applying either makes the other stale",
        ]
      : []),
    `hook arguments and hook scripts can hold secrets: review ${join(local.path, "server.yaml")} and any hooks before you commit them`,
  ])
    warn(reporter, "import_review", message);
  reporter.note(
    printable(
      command.dryRun
        ? "Nothing was changed."
        : `No server was changed. Review ${local.path}, run \`ciruela setup\`, and commit it.`,
    ),
  );
}

function defaultPathOn({ state }: Server): VPath {
  const paths = baseDirectoriesOf(state.files).map(
    ({ name, levels }) => `/${name}${"/current".repeat(levels)}` as VPath,
  );
  return paths.includes(DEFAULT_PATH) ? DEFAULT_PATH : (paths[0] ?? DEFAULT_PATH);
}

function findUnmanagedFiles(members: readonly Server[]): readonly string[] {
  const paths = members.flatMap(({ state: { configuration, files } }) =>
    [...configuration]
      .filter(
        ([path, { text }]) =>
          text !== null &&
          path.startsWith(CONFIG_DIRECTORY) &&
          !files.has(path.slice(CONFIG_DIRECTORY.length + 1)),
      )
      .map(([path]) => path),
  );
  return [...new Set(paths)].filter((path) => ![KEY_FILE, PEERS_FILE].includes(path) && !isIgnoredName(path));
}
