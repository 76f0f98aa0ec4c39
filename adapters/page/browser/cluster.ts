/**
 * The dashboard's model of the cluster: servers, paths and changes. Each response updates it, and entries that servers
 * no longer report are dropped.
 */
import type { Contact } from "../../../kernel/contact.ts";
import { causesFirst } from "../../../kernel/echoes.ts";
import { unmetServers } from "../../../kernel/shared-name.ts";
import type { Change, Overview, ServersAnswer, Told, Version } from "./answers.ts";
import { type ClassifiedChange, classifyChanges } from "./outcome.ts";
import type { Server } from "./server.ts";
import { type Spread, spreadOf } from "./spread.ts";

/** A path's version, with the address of the server that reported it (empty for the dashboard's own server). */
type Found = Version & { readonly source: string };

export type Source = {
  /** Empty for the server that serves the dashboard. */
  readonly address: string;
  /** The base directories to take from this server, or null for all of them. */
  readonly directories: readonly string[] | null;
  readonly lastChange: number;
};

const CHANGES_MAX = 10_000;
const SOURCES_MAX = 4;
/** A server counts as running for this long after its last gossip packet. */
const HEARD_MS = 30_000;
/** Compares names in natural order, so that n2 sorts before n10. */
export const compareNames = new Intl.Collator("en", { numeric: true }).compare;

export type Cluster = {
  readonly servers: readonly Server[];
  readonly paths: ReadonlyMap<string, Found>;
  /** The change log entries, newest first. */
  readonly changes: readonly ClassifiedChange[];
  /** Incremented whenever `paths` or `changes` is modified. */
  readonly revision: number;
  readonly self: Overview | null;
  take(answer: ServersAnswer): void;
  /** Returns the servers to query for paths and changes, starting with the dashboard's own server. */
  sources(): readonly Source[];
  takePaths(source: Source, found: readonly (readonly [string, Version])[]): void;
  takeChanges(source: Source, found: readonly Change[]): void;
  forget(source: Source): void;
  spreadOf(path: string): Spread;
};

export function createCluster(): Cluster {
  const told = new Map<string, Told>();
  /** When we first saw each server as unreachable, by address. */
  const silentSince = new Map<string, number>();
  /** Cached rollout status by path, cleared on each response. */
  const spreads = new Map<string, Spread>();
  let epoch = "";
  const cluster = {
    servers: [] as readonly Server[],
    paths: new Map<string, Found>(),
    changes: [] as readonly ClassifiedChange[],
    revision: 0,
    self: null as Overview | null,
    take(answer: ServersAnswer): void {
      if (answer.epoch !== epoch) told.clear();
      epoch = answer.epoch;
      for (const each of answer.servers) {
        told.set(each.address, each);
        if (each.state !== "silent") silentSince.delete(each.address);
        else if (!silentSince.has(each.address)) silentSince.set(each.address, answer.now);
      }
      for (const [address, heard] of answer.lastSeen) {
        const known = told.get(address);
        if (known !== undefined) told.set(address, { ...known, lastSeen: heard });
      }
      cluster.self = answer.self;
      spreads.clear();
      cluster.servers = sorted(withProblems(serversOf(told, answer, silentSince)));
    },
    takePaths({ address, directories }: Source, found: readonly (readonly [string, Version])[]): void {
      for (const [path, version] of found)
        if (isOf(directories, path)) cluster.paths.set(path, { ...version, source: address });
      revised();
    },
    takeChanges({ address, directories }: Source, found: readonly Change[]): void {
      const before = cluster.changes.filter(({ source }) => source === address);
      const known = new Set(before.map(({ number }) => number));
      const fresh = found.filter(({ number, path }) => !known.has(number) && isOf(directories, path));
      if (fresh.length === 0) return;
      const newest = Math.max(0, ...known);
      for (const { number, path, what, image, signed } of fresh) {
        if (number < newest) continue; // Older entries are loaded later for searches, and must not override newer ones.
        if (what === "stored") cluster.paths.set(path, { image, signed, source: address });
        if (what === "removed") cluster.paths.delete(path);
      }
      const all = [...cluster.changes, ...fresh].sort((a, b) => b.at - a.at || b.number - a.number);
      cluster.changes = classifyChanges(all.slice(0, CHANGES_MAX));
      revised();
    },
    forget({ address }: Source): void {
      for (const [path, { source }] of cluster.paths) if (source === address) cluster.paths.delete(path);
      cluster.changes = cluster.changes.filter(({ source }) => source !== address);
      revised();
    },
    sources(): readonly Source[] {
      const own = cluster.self;
      if (own === null) return [];
      return [
        { address: "", directories: null, lastChange: own.lastChange ?? 0 },
        ...otherSources(cluster.servers, own),
      ];
    },
    spreadOf(path: string): Spread {
      const known = spreads.get(path) ?? spreadOf(cluster.servers, path, cluster.paths.get(path) ?? null);
      spreads.set(path, known);
      return known;
    },
  };
  function revised(): void {
    cluster.revision += 1;
    spreads.clear();
  }
  return cluster;
}

function isOf(directories: readonly string[] | null, path: string): boolean {
  return directories === null || directories.includes(path.split("/")[1] ?? "");
}

/** For each base directory that the dashboard's own server does not have, picks the first other server that has it. */
function otherSources(servers: readonly Server[], own: Overview): readonly Source[] {
  const directories = new Map<Server, string[]>();
  const known = new Set(own.directories);
  const answering = servers.filter(({ state, isSelf, overview }) => {
    return state === "answers" && !isSelf && overview !== null && overview.lastChange !== null;
  });
  for (const server of answering.toSorted((a, b) => compareNames(a.address, b.address))) {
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

function serversOf(
  told: ReadonlyMap<string, Told>,
  { self, now }: ServersAnswer,
  silentSince: ReadonlyMap<string, number>,
): readonly Omit<Server, "problems">[] {
  /**
   * Guesses why a server is unreachable until the real cause is known. If it still gossips, it is slow and not down.
   */
  const guess = (address: string, heard: number | null): Contact =>
    heard !== null && heard > (silentSince.get(address) ?? now) && now - heard < HEARD_MS
      ? "slow"
      : "unreachable";
  const isOwn = ({ state, address }: Told): boolean =>
    state === "self" || (state === "unasked" && self.addresses.includes(address));
  const own = [...told.values()].find(isOwn);
  const others = onceEach([...told.values()]).filter((each) => !isOwn(each));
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
    ...others.map(({ address, name, state, lastSeen: heard, overview }) => ({
      address,
      name: overview === null || overview.hostname === "" ? name : overview.hostname,
      state: state === "self" ? ("answers" as const) : state,
      isSelf: false,
      lastSeen: heard,
      overview,
      contact: self.contacts.get(address) ?? guess(address, heard),
    })),
  ];
}

/** Deduplicates servers that are listed under several addresses, preferring an address that responds. */
function onceEach(all: readonly Told[]): readonly Told[] {
  const named = all.map((told) => {
    const { address, name, overview } = told;
    return { address, name, server: overview?.run || null, told };
  });
  const unmet = unmetServers(named);
  const runs = new Map<string, Told>();
  for (const { server, told } of named)
    if (server !== null && runs.get(server)?.state !== "answers") runs.set(server, told);
  return named
    .filter((each) => (each.server === null ? unmet.has(each) : runs.get(each.server) === each.told))
    .map(({ told }) => told);
}

function withProblems(servers: readonly Omit<Server, "problems">[]): readonly Server[] {
  const isDeaf = ({ state, overview }: Omit<Server, "problems">): boolean =>
    state !== "silent" && overview?.problems.some(({ about }) => about === "network") === true;
  const explained = new Set(
    servers.filter((each) => each.state === "silent" || isDeaf(each)).map(({ address }) => `peer ${address}`),
  );
  return servers.map((server) => {
    // An unreachable server's last report is stale, so drop its problems and downloads.
    if (server.state === "silent") {
      const overview = server.overview && { ...server.overview, downloads: 0, running: [] };
      return { ...server, overview, problems: [] };
    }
    const missesAll = isDeaf(server);
    const problems = (server.overview?.problems ?? []).filter(
      ({ about }) => !explained.has(about) && !(missesAll && about.startsWith("peer ")),
    );
    return { ...server, problems: causesFirst(problems) };
  });
}

/** Sorts unreachable servers first, then servers with problems, and then by name. */
function sorted(servers: readonly Server[]): readonly Server[] {
  return [...servers].sort((a, b) => rankOf(a) - rankOf(b) || compareNames(a.name, b.name));
}

function rankOf({ state, problems }: Server): number {
  if (state === "silent") return 0;
  return problems.length > 0 ? 1 : 2;
}
