/**
 * The dashboard's model of the cluster: servers, paths and changes. Each response updates it, and entries that servers
 * no longer report are dropped.
 */
import type { ConnectivityError } from "../../../../../kernel/boundary/status/connectivity-errors.ts";
import { rootCausesFirst } from "../../../../../kernel/boundary/status/secondary-problems.ts";
import { unseenServers } from "../../../../../kernel/core/model/multi-address-hosts.ts";
import type {
  ChangeEntry,
  ServerOverview,
  ServersResponse,
  PeerReport,
  VersionInfo,
} from "./response-parser.ts";
import { type ClassifiedChange, classifyChanges } from "./change-outcome.ts";
import type { ServerInfo } from "./server-info.ts";
import { type RolloutStatus, rolloutStatusOf } from "./rollout-status.ts";

/** A path's version, with the address of the server that reported it (empty for the dashboard's own server). */
type SourcedVersion = VersionInfo & { readonly source: string };

export type DataSource = {
  /** Address of the server to query, or an empty string for the server that serves the dashboard. */
  readonly address: string;
  /** The base directories whose paths and changes we read from this server, or null for all of them. */
  readonly directories: readonly string[] | null;
  readonly lastChange: number;
};

const CHANGES_MAX = 10_000;
const SOURCES_MAX = 4;
/** A server counts as running for this long after its last gossip packet. */
const RECENTLY_SEEN_MS = 30_000;
/** Compares names in natural order, so that n2 sorts before n10. */
export const compareNames = new Intl.Collator("en", { numeric: true }).compare;

export type ClusterState = {
  readonly servers: readonly ServerInfo[];
  readonly paths: ReadonlyMap<string, SourcedVersion>;
  /** The change log entries, newest first. */
  readonly changes: readonly ClassifiedChange[];
  /** Incremented whenever `paths` or `changes` is modified. */
  readonly revision: number;
  readonly self: ServerOverview | null;
  take(response: ServersResponse): void;
  /** Returns the servers to query for paths and changes, starting with the dashboard's own server. */
  sources(): readonly DataSource[];
  takePaths(source: DataSource, found: readonly (readonly [string, VersionInfo])[]): void;
  takeChanges(source: DataSource, found: readonly ChangeEntry[]): void;
  forget(source: DataSource): void;
  spreadOf(path: string): RolloutStatus;
};

export function createClusterState(): ClusterState {
  const reports = new Map<string, PeerReport>();
  /** When we first saw each server as unreachable, by address. */
  const silentSince = new Map<string, number>();
  /** Cached rollout status by path, cleared on each response. */
  const rollouts = new Map<string, RolloutStatus>();
  let epoch = "";
  const cluster = {
    servers: [] as readonly ServerInfo[],
    paths: new Map<string, SourcedVersion>(),
    changes: [] as readonly ClassifiedChange[],
    revision: 0,
    self: null as ServerOverview | null,
    take(response: ServersResponse): void {
      if (response.epoch !== epoch) reports.clear();
      epoch = response.epoch;
      for (const each of response.servers) {
        reports.set(each.address, each);
        if (each.state !== "silent") silentSince.delete(each.address);
        else if (!silentSince.has(each.address)) silentSince.set(each.address, response.now);
      }
      for (const [address, lastSeen] of response.lastSeen) {
        const known = reports.get(address);
        if (known !== undefined) reports.set(address, { ...known, lastSeen });
      }
      cluster.self = response.self;
      rollouts.clear();
      cluster.servers = sortServers(withProblems(buildServerList(reports, response, silentSince)));
    },
    takePaths(
      { address, directories }: DataSource,
      found: readonly (readonly [string, VersionInfo])[],
    ): void {
      for (const [path, version] of found)
        if (isInDirectories(directories, path)) cluster.paths.set(path, { ...version, source: address });
      bumpRevision();
    },
    takeChanges({ address, directories }: DataSource, found: readonly ChangeEntry[]): void {
      const before = cluster.changes.filter(({ source }) => source === address);
      const known = new Set(before.map(({ number }) => number));
      const fresh = found.filter(
        ({ number, path }) => !known.has(number) && isInDirectories(directories, path),
      );
      if (fresh.length === 0) return;
      const newest = Math.max(0, ...known);
      for (const { number, path, what, image, signed } of fresh) {
        if (number < newest) continue; // Older entries are loaded later for searches, and must not override newer ones.
        if (what === "stored") cluster.paths.set(path, { image, signed, source: address });
        if (what === "removed") cluster.paths.delete(path);
      }
      const all = [...cluster.changes, ...fresh].sort((a, b) => b.at - a.at || b.number - a.number);
      cluster.changes = classifyChanges(all.slice(0, CHANGES_MAX));
      bumpRevision();
    },
    forget({ address }: DataSource): void {
      for (const [path, { source }] of cluster.paths) if (source === address) cluster.paths.delete(path);
      cluster.changes = cluster.changes.filter(({ source }) => source !== address);
      bumpRevision();
    },
    sources(): readonly DataSource[] {
      const own = cluster.self;
      if (own === null) return [];
      return [
        { address: "", directories: null, lastChange: own.lastChange ?? 0 },
        ...otherSources(cluster.servers, own),
      ];
    },
    spreadOf(path: string): RolloutStatus {
      const known =
        rollouts.get(path) ?? rolloutStatusOf(cluster.servers, path, cluster.paths.get(path) ?? null);
      rollouts.set(path, known);
      return known;
    },
  };
  function bumpRevision(): void {
    cluster.revision += 1;
    rollouts.clear();
  }
  return cluster;
}

function isInDirectories(directories: readonly string[] | null, path: string): boolean {
  return directories === null || directories.includes(path.split("/")[1] ?? "");
}

/** For each base directory that the dashboard's own server does not have, picks the first other server that has it. */
function otherSources(servers: readonly ServerInfo[], own: ServerOverview): readonly DataSource[] {
  const directories = new Map<ServerInfo, string[]>();
  const known = new Set(own.directories);
  const responding = servers.filter(({ state, isSelf, overview }) => {
    return state === "answers" && !isSelf && overview !== null && overview.lastChange !== null;
  });
  for (const server of responding.toSorted((a, b) => compareNames(a.address, b.address))) {
    for (const directory of server.overview?.directories ?? []) {
      if (known.has(directory)) continue;
      known.add(directory);
      directories.set(server, [...(directories.get(server) ?? []), directory]);
    }
  }
  return Array.from(directories, ([{ address, overview }, list]) => {
    return { address, directories: list, lastChange: overview?.lastChange ?? 0 };
  }).slice(0, SOURCES_MAX);
}

function buildServerList(
  reports: ReadonlyMap<string, PeerReport>,
  { self, now }: ServersResponse,
  silentSince: ReadonlyMap<string, number>,
): readonly Omit<ServerInfo, "problems">[] {
  /**
   * Guesses why a server is unreachable until the real cause is known. If it still gossips, it is slow and not down.
   */
  const guess = (address: string, lastSeen: number | null): ConnectivityError =>
    lastSeen !== null && lastSeen > (silentSince.get(address) ?? now) && now - lastSeen < RECENTLY_SEEN_MS
      ? "slow"
      : "unreachable";
  const isOwn = ({ state, address }: PeerReport): boolean =>
    state === "self" || (state === "unasked" && self.addresses.includes(address));
  const own = [...reports.values()].find(isOwn);
  const others = deduplicateServers([...reports.values()]).filter((each) => !isOwn(each));
  return [
    {
      address: own?.address ?? "",
      name: self.hostname,
      state: "answers",
      isSelf: true,
      lastSeen: now,
      overview: self,
      contact: "unreachable",
    },
    ...others.map(({ address, name, state, lastSeen, overview }) => ({
      address,
      name: overview === null || overview.hostname === "" ? name : overview.hostname,
      state: state === "self" ? ("answers" as const) : state,
      isSelf: false,
      lastSeen,
      overview,
      contact: self.contacts.get(address) ?? guess(address, lastSeen),
    })),
  ];
}

/** Deduplicates servers that are listed under several addresses, preferring an address that responds. */
function deduplicateServers(all: readonly PeerReport[]): readonly PeerReport[] {
  const named = all.map((report) => {
    const { address, name, overview } = report;
    return { address, name, server: overview?.run || null, told: report };
  });
  const unmet = unseenServers(named);
  const runs = new Map<string, PeerReport>();
  for (const { server, told: report } of named)
    if (server !== null && runs.get(server)?.state !== "answers") runs.set(server, report);
  return named
    .filter((each) => (each.server === null ? unmet.has(each) : runs.get(each.server) === each.told))
    .map(({ told: report }) => report);
}

function withProblems(servers: readonly Omit<ServerInfo, "problems">[]): readonly ServerInfo[] {
  const isCutOff = ({ state, overview }: Omit<ServerInfo, "problems">): boolean =>
    state !== "silent" && overview?.problems.some(({ about }) => about === "network") === true;
  const explained = new Set(
    servers
      .filter((each) => each.state === "silent" || isCutOff(each))
      .map(({ address }) => `peer ${address}`),
  );
  return servers.map((server) => {
    // An unreachable server's last report is stale, so drop its problems and downloads.
    if (server.state === "silent") {
      const overview = server.overview && { ...server.overview, downloads: 0, running: [] };
      return { ...server, overview, problems: [] };
    }
    const cutOff = isCutOff(server);
    const problems = (server.overview?.problems ?? []).filter(
      ({ about }) => !explained.has(about) && !(cutOff && about.startsWith("peer ")),
    );
    return { ...server, problems: rootCausesFirst(problems) };
  });
}

/** Sorts unreachable servers first, then servers with problems, and then by name. */
function sortServers(servers: readonly ServerInfo[]): readonly ServerInfo[] {
  return [...servers].sort((a, b) => rankOf(a) - rankOf(b) || compareNames(a.name, b.name));
}

function rankOf({ state, problems }: ServerInfo): number {
  if (state === "silent") return 0;
  return problems.length > 0 ? 1 : 2;
}
