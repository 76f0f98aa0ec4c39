/** Parses host arguments (entry points) and groups them into clusters. */
import { type Result, okResult, errorResult } from "../../../kernel/core/base/result.ts";
import type { ClusterJob } from "../../../kernel/client/upload/uploader.ts";
import { quoted } from "../../client/report/text-formatting.ts";
import { HOST_EXAMPLES, validateHost } from "../../client/input/hosts.ts";

export const URL_SCHEME = /^[a-z]+:\/\//i;

/** Returns a hint for an invalid host argument: the user's likely intent, or else the expected syntax. */
function hintFor(text: string): string {
  if (URL_SCHEME.test(text)) return `remove the URL scheme: ${HOST_EXAMPLES}`;
  if (text.includes(":/"))
    return `to deploy a directory, use \`ciruela sync --replace SRC:DEST HOST\`; other commands take the path as -d PATH`;
  return text.startsWith("/") ? "to give a path, use -d PATH" : HOST_EXAMPLES;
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
