/** Keeps the cluster directory and the targets of `ciruela.yaml` in step with the cluster's servers and keys. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import {
  CLUSTER_FILE,
  type ClusterDirectory,
  parseEntry,
} from "../../../kernel/client/setup/files/applied-state.ts";
import type { ServerEntry } from "../../../kernel/client/setup/git-history.ts";
import type { KeyLine } from "../../../kernel/client/setup/hosts/host.ts";
import { findUnknownServers, withServers } from "../../../kernel/client/setup/plan/plan-removal.ts";
import type { StepOf } from "../../../kernel/client/setup/steps.ts";
import { parseProjectFile } from "../../client/project/project-file.ts";
import type { Target } from "../../client/project/target.ts";
import { printable } from "../../client/report/text-formatting.ts";
import { authorityPemOf } from "../../net/tls/cluster-authority.ts";
import { readUtf8 } from "../../process/io/utf8-file.ts";
import { isCiJob } from "../../process/platform.ts";
import { writeAtomically } from "../project/init-project.ts";
import { changeTargets, type TargetChange } from "../project/write-project-file.ts";
import { entryFor, findClientHost, proxyThrough } from "./client-route.ts";
import { ALERTS_FILE, AUTHORITY_FILE, writeDirectoryFile } from "./directory/cluster-directory.ts";
import { fail } from "./failure.ts";
import { parseKeyLines, withoutDefaultPort } from "./host-state.ts";
import { replaceKnownKeys } from "./local-records.ts";
import { warn } from "./progress.ts";
import { loadTarget } from "./project-target.ts";
import { saveDirectory, type Session } from "./session.ts";

const HOSTS_MAX = 3;

/** Changes every target of the project that belongs to the session's cluster. */
export function updateTargets(session: Session, changeOf: (target: Target) => TargetChange): void {
  if (session.target === null) return;
  const { file, name, cluster } = session.target;
  const text = readUtf8(file);
  const changes = new Map<string, TargetChange>();
  for (const target of parseProjectFile(file, Buffer.from(text)).project?.targets ?? []) {
    if (target.name !== name && target.cluster?.split(" ").some((each) => cluster?.includes(each)) !== true)
      continue;
    const changed = Object.entries(changeOf(target)).filter(
      ([key, value]) => !isDeepStrictEqual(target[key as keyof TargetChange], value),
    );
    if (changed.length > 0) changes.set(target.name, Object.fromEntries(changed));
  }
  if (changes.size === 0) return;
  const failure = writeAtomically(file, changeTargets(text, changes));
  if (failure !== null)
    fail("local_disk", null, `${file} cannot be written (${failure}): check the permissions and free space`);
  const keys = new Set([...changes.values()].flatMap((each) => Object.keys(each)));
  const names = Array.from(keys, (key) => `\`${key}\``).join(" and ");
  if (isCiJob(process.env)) {
    const edits = Array.from(changes, ([target, change]) => `${target}: ${JSON.stringify(change)}`).join(
      ", ",
    );
    const message = `the committed ${file} has outdated ${names}, so later jobs may reach no server: commit these settings (${edits})`;
    warn(session.reporter, "server_list_updated", message);
  } else session.reporter.note(printable(`Updated ${names} in ${file}.`));
  session.hasChangedProject = true;
  session.target = loadTarget(name);
}

/** Writes the files that Prometheus needs. The user may have adapted the alerts. */
export async function writeMonitoringFiles(
  { path }: ClusterDirectory,
  keys: readonly KeyLine[],
): Promise<void> {
  writeDirectoryFile(
    path,
    AUTHORITY_FILE,
    (await Promise.all(parseKeyLines(keys.map(({ line }) => line).join("\n")).map(authorityPemOf))).join(""),
  );
  if (!existsSync(join(path, ALERTS_FILE)))
    writeDirectoryFile(
      path,
      ALERTS_FILE,
      readUtf8(new URL("../../../packaging/prometheus/alerts.yml", import.meta.url)),
    );
}

export async function pinClusterKeys({ servers, keys }: StepOf<"pin_keys">, session: Session): Promise<void> {
  const fingerprints = keys.map(({ id }) => id);
  const { directory, command } = session;
  if (directory !== null && !isDeepStrictEqual(directory.fingerprints, fingerprints)) {
    await writeMonitoringFiles(directory, keys);
    saveDirectory(session, { ...directory, fingerprints });
  }
  // An operator who rotates by hand also pins by hand.
  if (!command.dropsOldKey && keys.every(({ replaces }) => replaces.length === 0)) return;
  updateTargets(session, ({ cluster }) => (cluster === null ? {} : { cluster: fingerprints.join(" ") }));
  replaceKnownKeys(
    [...servers.flatMap(({ names }) => names), ...(session.target?.hosts ?? [])],
    fingerprints,
  );
}

export async function recordServers(
  step: Omit<StepOf<"save_servers">, "kind" | "unreached">,
  session: Session,
): Promise<void> {
  const { addresses, before } = step;
  const { directory, history, target, reporter } = session;
  if (directory === null) return;
  const unknown = findUnknownServers(directory, step);
  const joined = await Promise.all(
    unknown.map(async (each) => ({
      ...entryFor(each),
      client: (target?.proxy == null ? await findClientHost(each) : null) ?? each.address,
    })),
  );
  const updated = withServers(directory, step, joined);
  const warnAboutUpdate = (message: string): void =>
    warn(reporter, "server_list_updated", `${join(directory.path, CLUSTER_FILE)} ${message}`);
  for (const { address, ssh } of directory.servers.filter((each) => !updated.servers.includes(each)))
    warnAboutUpdate(
      `no longer lists ${address}, which has left the cluster: to add it again, run \`ciruela setup ${ssh}\``,
    );
  for (const { address } of unknown.filter(({ isNamed }) => !isNamed))
    warnAboutUpdate(
      `now lists ${address}, which is a member and stays: commit that line; to remove the server, delete the line afterwards`,
    );
  const present = addresses.flatMap((address) =>
    updated.baseline.servers.map(parseEntry).filter((each) => each.address === address),
  );
  // A CI job that removes a server commits no change to the targets.
  const departed = (history?.commits ?? [])
    .flatMap(({ servers }) => servers ?? [])
    .filter(
      ({ address }) =>
        !addresses.includes(address) && before.removals.some((each) => each.startsWith(`${address} `)),
    );
  const earlier = [...[...directory.baseline.servers, ...before.servers].map(parseEntry), ...departed];
  if (present.length > 0) updateTargets(session, (each) => followServers(each, earlier, present));
  saveDirectory(session, updated);
}

/** Replaces the hosts and proxies of a target that belong to removed or renamed servers. */
export function followServers(
  { hosts, proxy }: Pick<Target, "hosts" | "proxy">,
  before: readonly ServerEntry[],
  now: readonly ServerEntry[],
): TargetChange {
  const kept = hosts.flatMap((host) => {
    const old = before.find(({ client, address }) => client === host || address === withoutDefaultPort(host));
    if (old === undefined) return host;
    return now
      .filter(({ address }) => address === old.address)
      .map(({ client }) => (old.client === host ? client : host));
  });
  const urlsOf = (entries: readonly ServerEntry[]): readonly string[] =>
    entries.map((each) => proxyThrough([each]));
  const isStale = proxy?.split(" ").some((url) => urlsOf(before).includes(url) && !urlsOf(now).includes(url));
  // A cluster that has shrunk to one server, and grows again, must not depend on that one.
  const isOutgrown =
    new Set(before.map(({ address }) => address)).size === 1 && hosts.join() === before[0]?.client;
  return {
    hosts: [...new Set([...kept, ...now.map(({ client }) => client)])].slice(
      0,
      isOutgrown ? HOSTS_MAX : hosts.length,
    ),
    proxy: isStale === true ? proxyThrough(now) : proxy,
  };
}
