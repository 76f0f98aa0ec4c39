/**
 * Parses host arguments (entry points) and groups them into clusters. A host is a name, an IPv4 address or `[IPv6]`,
 * with an optional port.
 */
import { isIPv4 } from "node:net";
import { isIPv6 } from "../../net/address.ts";
import { type Result, okResult, errorResult } from "../../../kernel/core/base/result.ts";
import type { ClusterJob } from "../../../kernel/client/upload/uploader.ts";
import { quoted } from "../../client/report/text-formatting.ts";

const HOST_NAME_LENGTH_MAX = 253; // Maximum length of a DNS name.
const HOST_NAME_PATTERN = /^[A-Za-z0-9]([A-Za-z0-9._-]*[A-Za-z0-9_])?\.?$/;
const HOST_PORT_PATTERN = /^(?:\[([^\]]*)\]|([^:[\]]*))(?::([0-9]*))?$/;
export const URL_SCHEME = /^[a-z]+:\/\//i;
export const HOST_EXAMPLES = "expected HOST or HOST:PORT, such as web1, 10.0.0.1:24783 or [fd00::1]:24783";

/** Returns a description of the syntax error in a host argument, or null if it is valid. */
export function validateHost(text: string): string | null {
  if (isIPv6(text) && !text.includes("%")) return null;
  const match = HOST_PORT_PATTERN.exec(text);
  if (match === null) return "not a valid host";
  const [, ipv6, name = "", port] = match;
  if (ipv6 !== undefined && (!isIPv6(ipv6) || ipv6.includes("%")))
    return "the brackets do not contain an IPv6 address";
  if (ipv6 === undefined && !isValidHostName(name)) return "not a valid host";
  if (port !== undefined && (Number(port) < 1 || Number(port) > 65_535 || port.length > 5))
    return "the port is not a number from 1 to 65535";
  return null;
}

/** Returns a hint for an invalid host argument: the user's likely intent, or else the expected syntax. */
function hintFor(text: string): string {
  if (URL_SCHEME.test(text)) return `remove the URL scheme: ${HOST_EXAMPLES}`;
  if (text.includes(":/"))
    return `to deploy a directory, use \`ciruela sync --replace SRC:DEST HOST\`; other commands take the path as -d PATH`;
  return text.startsWith("/") ? "to give a path, use -d PATH" : HOST_EXAMPLES;
}

function isValidHostName(name: string): boolean {
  if (/^[0-9.]+$/.test(name)) return isIPv4(name);
  return name.length <= HOST_NAME_LENGTH_MAX && HOST_NAME_PATTERN.test(name) && !name.includes("..");
}

/**
 * Groups hosts into clusters. By default each host is its own cluster. With `multiple`, all hosts up to the next `--`
 * form one cluster. Duplicate clusters are merged.
 */
export function parseClusters(
  args: readonly string[],
  multiple: boolean,
): Result<readonly ClusterJob[], "host"> {
  const hosts = args.filter((arg) => arg !== "--");
  for (const host of hosts) {
    const problem = validateHost(host);
    if (problem !== null) return errorResult("host", `${quoted(host)}: ${problem}; ${hintFor(host)}`);
  }
  const groups = multiple ? splitAtSeparators(args) : hosts.map((host) => [host]);
  const clusters = new Map<string, ClusterJob>();
  for (const group of groups) {
    const entryPoints = [...new Set(group)];
    const name = entryPoints.join(" ");
    clusters.set(name, { name, entryPoints });
  }
  return okResult([...clusters.values()]);
}

/** Groups hosts into clusters, and fails if no host was given. */
export function parseRequiredClusters(
  args: readonly string[],
  multiple: boolean,
): Result<readonly ClusterJob[], "host" | "see_help"> {
  const clusters = parseClusters(args, multiple);
  return clusters.ok && clusters.value.length === 0
    ? errorResult("see_help", "no server given: add a host at the end of the command")
    : clusters;
}

/** Parses all hosts as one cluster, ignoring any `--` between them. */
export function parseSingleCluster(args: readonly string[]): ReturnType<typeof parseRequiredClusters> {
  const hosts = args.filter((arg) => arg !== "--");
  return parseRequiredClusters(hosts, true);
}

export function parseEntryPoints(args: readonly string[]): Result<readonly string[], "host" | "see_help"> {
  const clusters = parseSingleCluster(args);
  return clusters.ok ? okResult(clusters.value.flatMap(({ entryPoints }) => entryPoints)) : clusters;
}

function splitAtSeparators(args: readonly string[]): readonly (readonly string[])[] {
  const groups: string[][] = [[]];
  for (const arg of args) {
    if (arg === "--") groups.push([]);
    else groups.at(-1)?.push(arg);
  }
  return groups.filter((group) => group.length > 0);
}

/** Converts clusters back into the command-line arguments that specify them. */
export function formatHostArguments(clusters: readonly ClusterJob[]): readonly string[] {
  const single = clusters.every(({ entryPoints }) => entryPoints.length === 1);
  const args = clusters.flatMap(({ entryPoints }) => (single ? entryPoints : ["--", ...entryPoints]));
  return single ? args : ["-m", ...args];
}

/**
 * Returns the label that ciruela 0.6.12 prints for a cluster: the host name if there is one host, and otherwise "(N
 * hosts)".
 */
export function clusterLabelOf(clusterName: string): string {
  const hosts = clusterName.split(" ").length;
  return hosts === 1 ? clusterName : `(${hosts} hosts)`;
}
