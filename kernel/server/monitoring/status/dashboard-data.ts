/**
 * Builds the summary of a server that the dashboard displays.
 *
 * The dashboard polls every few seconds, so responses are kept small. Field names match those of `/status/` and
 * `/downloading/`.
 */
import { newerRejectedVersionAt } from "../outdated-paths.ts";
import type { ConnectivityError } from "../../../boundary/status/connectivity-errors.ts";
import { rootCausesFirst } from "../../../boundary/status/secondary-problems.ts";
import { countServers, lastSeenAtAddress } from "../../../gossip/peer-table.ts";
import { type Address, compareVPath, nameOf, parentOf, parseVPath } from "../../../core/model/ids.ts";
import type { NodeState } from "../../state/node-state.ts";
import { isOwnPeerEntry } from "../../cluster/membership/roster.ts";
import { rfc3339 } from "../../../core/base/rfc3339.ts";
import { commitDelayFieldsOf, type Json, problemRows, progressOf, type ProblemRow } from "./status.ts";
import { verifyingFieldOf } from "./history-endpoint.ts";
import type { VersionRank } from "../../../reconciliation/version.ts";
import { recordFieldOf } from "../../../boundary/status/record-pages.ts";
import { versionAnnotationsOf } from "../../records/version-records.ts";
import { compareText, utf8Length } from "../../../core/base/text.ts";
import { expectedVersionAt, pathStateAt, servedVersionAt } from "../../state/path-state.ts";
import { countStoredPaths, knownBases, knownPathsIn } from "../../state/path-inventory.ts";
import { releaseIdOf } from "../../../core/model/release.ts";
import { completedOriginOf } from "../../releases/history/kept-builds.ts";

const RUNNING_MAX = 20;
const PROBLEMS_MAX = 50;
/** A peer of any release discards an overview of more than 64 KiB, and shows this server as unreachable. */
const PROBLEM_BYTES_MAX = 32 * 1024;
const DIRECTORIES_MAX = 200;
const ADDRESSES_MAX = 8;
const FREE_BYTES_DIGITS = 3;
/** Maximum number of virtual paths in one dashboard response, which keeps the response within about two megabytes. */
export const PATHS_MAX = 10_000;

/** Returns this server's summary, including the version at each of `paths` (null unless the server is known to serve one). */
export function overviewOf(node: NodeState, paths: readonly string[]): { readonly [key: string]: Json } {
  const { config, gossip, runtime, membership } = node;
  const downloads = node.downloads.running;
  const running = [...downloads.values()].toSorted((a, b) => compareVPath(a.path, b.path));
  return {
    machine_id: config.machine,
    hostname: config.hostname,
    addresses: ownAddresses(node).slice(0, ADDRESSES_MAX),
    run: membership.incarnationId,
    state: runtime.phase,
    zone: config.settings.zone,
    mode: config.security.mode,
    images: countStoredPaths(node),
    free_bytes: leastFreeBytes(node),
    fetched_bytes: node.gc.transfer.fetched.bytes,
    served_bytes: node.gc.transfer.served.bytes,
    downloads: downloads.size,
    peers: {
      listed: gossip.view.listed.size,
      known: countServers(gossip.view),
      contacts: Object.fromEntries(connectivityErrorsOf(node).slice(0, PROBLEMS_MAX)),
    },
    directories: config.directories.slice(0, DIRECTORIES_MAX).map(({ key }) => key),
    running: running.slice(0, RUNNING_MAX).map((each) => {
      const progress = { ...progressOf(node, each), timestamp: rfc3339(each.pending.timestamp) };
      return {
        path: each.path,
        ...progress,
        has_source: each.sourceLostSince === null,
        ...commitDelayFieldsOf(node, each),
      };
    }),
    problems: leadingProblems(node),
    paths: Object.fromEntries(paths.map((path) => [path, versionAt(node, path)])),
    refused: Object.fromEntries(paths.flatMap((path) => rejectedVersionFields(node, path))),
  };
}

/** Returns the most important problems that fit into an overview, and at least one. */
function leadingProblems(node: NodeState): readonly ProblemRow[] {
  let bytes = 0;
  return rootCausesFirst(problemRows(node))
    .slice(0, PROBLEMS_MAX)
    .filter((row, at) => {
      bytes += utf8Length(JSON.stringify(row));
      return at === 0 || bytes <= PROBLEM_BYTES_MAX;
    });
}

/**
 * Free space on the fullest disk of the base directories, or null before the first measurement. It is rounded, because every change of
 * an overview is sent to the browsers again.
 */
function leastFreeBytes({ space }: NodeState): number | null {
  const disks = [...space.volumes.values()].filter(({ root, totalBytes }) => root !== null && totalBytes > 0);
  if (disks.length === 0) return null;
  return Number(Math.min(...disks.map(({ freeBytes }) => freeBytes)).toPrecision(FREE_BYTES_DIGITS));
}

/**
 * Returns when the server at a listed address last sent us a packet (Unix time in ms), or null if not since start-up.
 */
export function lastSeenWallTime(
  { gossip: { view }, runtime: { clock } }: NodeState,
  address: Address,
): number | null {
  const entry = view.listed.get(address);
  const at = entry === undefined ? null : lastSeenAtAddress(view, entry);
  return at === null ? null : Math.round(clock.wall - (clock.mono - at));
}

function rejectedVersionFields(node: NodeState, text: string): readonly (readonly [string, Json])[] {
  const path = parseVPath(text);
  const rejected = path === null ? null : newerRejectedVersionAt(node, path);
  return rejected === null ? [] : [[text, versionToJson(rejected)]];
}

/** Returns the addresses in the peer list that belong to this server itself. */
function ownAddresses(node: NodeState): readonly Address[] {
  const own = [...node.gossip.view.listed.values()].filter((entry) => isOwnPeerEntry(node, entry));
  return own.map(({ address }) => address);
}

/** Returns the reported connectivity error of each listed server that has one, sorted by address. */
function connectivityErrorsOf({
  gossip: { view },
}: NodeState): readonly (readonly [Address, ConnectivityError])[] {
  return [...view.listed.values()].flatMap(({ address, probes }) =>
    probes?.reported == null ? [] : [[address, probes.reported] as const],
  );
}

function versionAt(node: NodeState, text: string): Json {
  const path = parseVPath(text);
  const version = path && servedVersionAt(node, path);
  if (path === null || version === null) return null;
  const root = completedOriginOf(node, path, version)?.root;
  return {
    ...versionToJson(version),
    ...recordFieldOf(versionAnnotationsOf(node, path, version)),
    ...(root && root.id !== releaseIdOf(version) && { root }),
  };
}

function versionToJson({ image, timestamp }: VersionRank): { readonly [key: string]: Json } {
  return { image, timestamp: rfc3339(timestamp) };
}

/** Returns one page of the stored paths, ordered by base directory and name, starting after the path `after`. */
export function pathsAfter(node: NodeState, after: string): { readonly [path: string]: Json } {
  const page: [string, Json][] = [];
  const last = parseVPath(after);
  const lastBase = last === null ? null : parentOf(last);
  for (const base of knownBases(node)) {
    if (lastBase !== null && compareVPath(base, lastBase) < 0) continue;
    for (const path of knownPathsIn(node, base)) {
      if (last !== null && base === lastBase && compareText(nameOf(path), nameOf(last)) <= 0) continue;
      const version = expectedVersionAt(node, path);
      if (version === null || pathStateAt(node, path).kind === "missing") continue;
      page.push([path, { ...versionToJson(version), ...verifyingFieldOf(node, path) }]);
      if (page.length === PATHS_MAX) return Object.fromEntries(page);
    }
  }
  return Object.fromEntries(page);
}
