/** Parses and updates `cluster.yaml`, which names a cluster and its servers. */
import { isDeepStrictEqual } from "node:util";
import { type Document, isMap, parseDocument } from "yaml";
import { CLUSTER_FILE } from "../../../../kernel/client/setup/files/applied-state.ts";
import type { ServerEntry } from "../../../../kernel/client/setup/git-history.ts";
import { validateHost } from "../../../client/input/hosts.ts";
import { quoted } from "../../../client/report/text-formatting.ts";
import { optionReaders, optionSpellings, readOptions } from "../../../config/yaml-options.ts";
import { parseFingerprints } from "../../../net/tls/known-clusters.ts";
import { failIfAny, faultsOfProblems } from "../failure.ts";
import { isPlainAddress, parseHostArgument } from "../host-argument.ts";

export type ClusterFile = {
  readonly fingerprints: readonly string[];
  readonly servers: readonly ServerEntry[];
  /** The group that may read each private base directory. */
  readonly privateGroups: ReadonlyMap<string, string>;
};

const OPTIONS = optionSpellings(["fingerprint", "servers", "private"]);
const SERVER_OPTIONS = optionSpellings(["ssh", "client"]);
const GROUP_NAME = /^\w[\w.-]*$/;
const TEMPLATE = `# This directory configures a Ciruela cluster. Edit its files, run \`ciruela setup\`, and commit the result.
fingerprint: none
# Each key is the address at which the other servers connect. Remove an entry to remove its server.
servers: {}
`;

export function parseClusterFile(file: string, text: string): ClusterFile {
  const { values, problems, report } = readOptions(file, Buffer.from(text), OPTIONS, "servers: {}");
  failIfAny(faultsOfProblems(problems));
  const pinned = values?.get("fingerprint");
  const words = [pinned?.expand()].flat();
  const fingerprints =
    (words.every((each) => typeof each === "string") && parseFingerprints(words.join(" "))) || [];
  if (fingerprints.length === 0)
    report(
      pinned?.offset ?? 0,
      "fingerprint is missing or invalid",
      "copy it from `cluster` in ciruela.yaml",
    );
  const listed = values?.get("servers");
  // An empty value must not read as the removal of every server.
  if (!isMap(listed?.node))
    report(
      listed?.offset ?? 0,
      "servers is not a mapping",
      'write lines such as "web1: {ssh: admin@web1}" below it',
    );
  const servers: ServerEntry[] = [];
  for (const group of listed?.groupsOf() ?? []) {
    const own = group.isEmpty ? null : group.values(SERVER_OPTIONS);
    const address = group.name.toLowerCase();
    const read = (option: "ssh" | "client"): string =>
      (own && optionReaders(own, report).textAt(option)?.text) ?? address;
    const entry = { address, ssh: read("ssh"), client: read("client") };
    const fault = servers.some((each) => each.address === address)
      ? `${address} is listed twice`
      : findInvalidHost(entry);
    if (fault !== null)
      report(group.offset, fault, "write each server once, as ADDRESS: {ssh: [USER@]NAME, client: HOST}");
    servers.push(entry);
  }
  const privateGroups = new Map<string, string>();
  // This reports a repeated name. Its result is not used, because it omits base directories whose names start with `_`.
  values?.get("private")?.groupsOf();
  const restricted = values?.get("private")?.expand() || {};
  for (const [name, group] of Object.entries(restricted))
    if (restricted.constructor === Object && typeof group === "string" && GROUP_NAME.test(group))
      privateGroups.set(name, group);
    else {
      report(
        values?.get("private")?.offset ?? 0,
        "private does not map base directories to groups",
        "write private: {NAME: GROUP}",
      );
      break;
    }
  failIfAny(faultsOfProblems(problems));
  return { fingerprints, servers, privateGroups };
}

/** Applies the rules of the command line, because these hosts become arguments of `ssh`. */
export function findInvalidHost({ address, ssh, client }: ServerEntry): string | null {
  if (!isPlainAddress(address)) return `${quoted(address)} is not a host name or an IPv4 address`;
  if (ssh.includes("=") || !parseHostArgument(ssh).ok)
    return `${quoted(ssh)} is not an SSH destination${/:\d+$/.test(ssh) ? " (set its port in ~/.ssh/config)" : ""}`;
  return validateHost(client) === null ? null : `${quoted(client)} is not a valid host`;
}

/** Returns the text with these values. It preserves the comments and the unchanged entries of `text`. */
export function formatClusterFile(wanted: ClusterFile, text: string | null): string {
  const before = text === null ? null : parseClusterFile(CLUSTER_FILE, text);
  if (text !== null && isDeepStrictEqual(before, wanted)) return text;
  const document: Document = parseDocument(text ?? TEMPLATE, { schema: "failsafe", uniqueKeys: false });
  if (!isDeepStrictEqual(before?.fingerprints, wanted.fingerprints))
    document.set("fingerprint", wanted.fingerprints.join(" "));
  const servers = document.get("servers");
  if (isMap(servers)) {
    const kept = wanted.servers.filter((entry) =>
      before?.servers.some((each) => isDeepStrictEqual(each, entry)),
    );
    servers.items = servers.items.filter(({ key }) =>
      kept.some(({ address }) => address === String(key).toLowerCase()),
    );
    for (const { address, ...rest } of wanted.servers.filter((each) => !kept.includes(each)))
      servers.set(address, document.createNode(rest, { flow: true }));
    servers.flow = wanted.servers.length === 0;
  }
  if (wanted.privateGroups.size === 0) document.delete("private");
  else if (!isDeepStrictEqual(before?.privateGroups, wanted.privateGroups))
    document.set("private", document.createNode(wanted.privateGroups));
  return document.toString({ lineWidth: 0, flowCollectionPadding: false });
}
