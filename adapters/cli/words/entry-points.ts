/**
 * Parses host arguments (entry points) and groups them into clusters. A host is a name, an IPv4 address or `[IPv6]`,
 * with an optional port.
 */
import { isIPv4 } from "node:net";
import { isIPv6 } from "../../net/address.ts";
import { type Result, accepted, refused } from "../../../kernel/result.ts";
import type { ClusterJob } from "../../../kernel/client/uploader.ts";
import { quoted } from "../output/text.ts";

const NAME_MAX = 253; // Maximum length of a DNS name.
const NAME = /^[A-Za-z0-9]([A-Za-z0-9._-]*[A-Za-z0-9_])?\.?$/;
const WHOLE = /^(?:\[([^\]]*)\]|([^:[\]]*))(?::([0-9]*))?$/;
export const URL_SCHEME = /^[a-z]+:\/\//i;
const EXAMPLES = "expected HOST or HOST:PORT, such as web1, 10.0.0.1:24783 or [fd00::1]:24783";

/** Returns a description of the syntax error in a host argument, or null if it is valid. */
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

/** Returns a hint for an invalid host argument: the user's likely intent, or else the expected syntax. */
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
 * Groups hosts into clusters. By default each host is its own cluster. With `multiple`, all hosts up to the next `--`
 * form one cluster. Duplicate clusters are merged.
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

/** Groups hosts into clusters, and fails if no host was given. */
export function clustersOf(
  words: readonly string[],
  multiple: boolean,
): Result<readonly ClusterJob[], "host" | "see_help"> {
  const clusters = parseClusters(words, multiple);
  return clusters.ok && clusters.value.length === 0
    ? refused("see_help", "no server given: add a host at the end of the command")
    : clusters;
}

/** Parses all hosts as one cluster, ignoring any `--` between them. */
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

/** Converts clusters back into the command-line arguments that specify them. */
export function hostWords(clusters: readonly ClusterJob[]): readonly string[] {
  const single = clusters.every(({ entryPoints }) => entryPoints.length === 1);
  const words = clusters.flatMap(({ entryPoints }) => (single ? entryPoints : ["--", ...entryPoints]));
  return single ? words : ["-m", ...words];
}

/** Returns a cluster's label as 0.6.12 prints it: the host itself, or "(N hosts)". */
export function labelOf(clusterName: string): string {
  const hosts = clusterName.split(" ").length;
  return hosts === 1 ? clusterName : `(${hosts} hosts)`;
}
