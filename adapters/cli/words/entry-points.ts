/** Entry points: a name, an IPv4 address, `[IPv6]`, each with or without a port; and how they form clusters. */
import { isIPv4 } from "node:net";
import { isIPv6 } from "../../net/address.ts";
import { type Result, accepted, refused } from "../../../kernel/result.ts";
import type { ClusterJob } from "../../../kernel/client/uploader.ts";
import { quoted } from "../output/text.ts";

const NAME_MAX = 253; // of DNS
const NAME = /^[A-Za-z0-9]([A-Za-z0-9._-]*[A-Za-z0-9_])?\.?$/;
const WHOLE = /^(?:\[([^\]]*)\]|([^:[\]]*))(?::([0-9]*))?$/;
export const URL_SCHEME = /^[a-z]+:\/\//i;
const EXAMPLES = "expected HOST or HOST:PORT, such as web1, 10.0.0.1:24783 or [fd00::1]:24783";

/** Null when it can be resolved; else what is wrong with it. */
function wrongIn(text: string): string | null {
  if (isIPv6(text) && !text.includes("%")) return null;
  const match = WHOLE.exec(text);
  if (match === null) return "not a valid host";
  const [, six, name = "", port] = match;
  if (six !== undefined && (!isIPv6(six) || six.includes("%")))
    return "the brackets do not contain an IPv6 address";
  if (six === undefined && !isName(name)) return "not a valid host";
  if (port !== undefined && (Number(port) < 1 || Number(port) > 65_535 || port.length > 5))
    return "the port is not a number from 1 to 65535";
  return null;
}

/** What the user probably meant by an argument that is not a host, or the expected form. */
function adviceOn(text: string): string {
  if (URL_SCHEME.test(text)) return `remove the URL scheme: ${EXAMPLES}`;
  if (text.includes(":/"))
    return `to deploy a directory, use \`ciruela sync --replace SRC:DEST HOST\`; other commands take the path as -d PATH`;
  return text.startsWith("/") ? "to give a path, use -d PATH" : EXAMPLES;
}

function isName(name: string): boolean {
  if (/^[0-9.]+$/.test(name)) return isIPv4(name);
  return name.length <= NAME_MAX && NAME.test(name) && !name.includes("..");
}

/**
 * Each entry point a cluster, or with `multiple` all of them one, up to the next `--`. A cluster that is named twice
 * is one cluster.
 */
export function parseClusters(
  words: readonly string[],
  multiple: boolean,
): Result<readonly ClusterJob[], "host"> {
  const hosts = words.filter((word) => word !== "--");
  for (const host of hosts) {
    const wrong = wrongIn(host);
    if (wrong !== null) return refused("host", `${quoted(host)}: ${wrong}; ${adviceOn(host)}`);
  }
  const groups = multiple ? groupsOf(words) : hosts.map((host) => [host]);
  const clusters = new Map<string, ClusterJob>();
  for (const group of groups) {
    const entryPoints = [...new Set(group)];
    const name = entryPoints.join(" ");
    clusters.set(name, { name, entryPoints });
  }
  return accepted([...clusters.values()]);
}

/** The same for a command that needs a server. */
export function clustersOf(
  words: readonly string[],
  multiple: boolean,
): Result<readonly ClusterJob[], "host" | "see_help"> {
  const clusters = parseClusters(words, multiple);
  return clusters.ok && clusters.value.length === 0
    ? refused("see_help", "no server given: add a host at the end of the command")
    : clusters;
}

/** All hosts belong to one cluster, also with `--` between them. */
export function oneClusterOf(words: readonly string[]): ReturnType<typeof clustersOf> {
  const hosts = words.filter((word) => word !== "--");
  return clustersOf(hosts, true);
}

export function entryPointsOf(words: readonly string[]): Result<readonly string[], "host" | "see_help"> {
  const clusters = oneClusterOf(words);
  return clusters.ok ? accepted(clusters.value.flatMap(({ entryPoints }) => entryPoints)) : clusters;
}

function groupsOf(words: readonly string[]): readonly (readonly string[])[] {
  const groups: string[][] = [[]];
  for (const word of words) {
    if (word === "--") groups.push([]);
    else groups.at(-1)?.push(word);
  }
  return groups.filter((group) => group.length > 0);
}

/** Words of a command line that mean these clusters. */
export function hostWords(clusters: readonly ClusterJob[]): readonly string[] {
  const single = clusters.every(({ entryPoints }) => entryPoints.length === 1);
  const words = clusters.flatMap(({ entryPoints }) => (single ? entryPoints : ["--", ...entryPoints]));
  return single ? words : ["-m", ...words];
}

/** How 0.6.12 calls a cluster in its lines. */
export function labelOf(clusterName: string): string {
  const hosts = clusterName.split(" ").length;
  return hosts === 1 ? clusterName : `(${hosts} hosts)`;
}
