/**
 * Decides from a survey whether some servers can be switched off permanently.
 *
 * Missing information is an obstacle: a leaving server must respond, and every running server must show all of its
 * directories. Only a minority of the remaining servers may be down.
 *
 * A majority may never have the very latest version while deployments continue. It therefore needs only the baseline: the
 * versions that the leaving servers had when the last other obstacle cleared. A later version needs one remaining copy.
 */
import type { Diagnostics, VoterDiagnostics } from "../../boundary/status/diagnostics-page.ts";
import type { PathRules } from "../../boundary/status/record-pages.ts";
import { parseRfc3339 } from "../../core/base/rfc3339.ts";
import { type Address, hostOf, keyOf, type VPath } from "../../core/model/ids.ts";
import { majorityOf } from "../../core/model/votes.ts";
import { compareVersions, type VersionRank } from "../../reconciliation/version.ts";
import { hasIdPrefix } from "../voters/server-selection.ts";
import type { SurveyedServer } from "./state.ts";

export type InspectedServer = Pick<
  SurveyedServer,
  "addresses" | "machine" | "hostname" | "answered" | "isUntried" | "features" | "holdings"
> & {
  /** The name under which the server is printed. It is unique in the cluster. */
  readonly name: string;
  /** True if the server is running, but hides some or all of its directories from this client. */
  readonly isRestricted: boolean;
  readonly diagnostics: Diagnostics | null;
  /** The lines of its `peers.txt` that do not resolve. */
  readonly unresolved: readonly string[];
  /** The removal times of the paths that earlier verdicts have listed in `lookups`. */
  readonly removals: ReadonlyMap<VPath, Pick<PathRules, "deletedAt" | "expiredAt" | "removedUntil">>;
};

/** A server as the user named it, with the addresses to which that name resolves on the client. */
export type NamedServer = {
  readonly name: string;
  readonly addresses: readonly Address[];
  /** Set once the name has selected a machine, because a name can disappear from `peers.txt` and DNS. */
  readonly machine?: string;
};

type Versions = ReadonlyMap<VPath, VersionRank>;

/** The state that is carried from one survey to the next. */
export type RemovalProgress = {
  readonly named: readonly NamedServer[];
  readonly baseline: Versions | null;
  /** The number of consecutive surveys in which a leaving server was neither listed nor responding. */
  readonly absences?: number;
};

/** After this many surveys, a server that is neither listed nor responding counts as lost. It may only be restarting before. */
const ABSENCES_MAX = 6;

/** A directory whose conditional changes will tolerate no failure, although several servers remain. */
export type VoterDependency = {
  readonly key: string;
  /** The voters, or the servers from which the only voter will be chosen. */
  readonly servers: readonly string[];
  readonly isChosen: boolean;
};

export type RemovalObstacle = { readonly servers: readonly string[] } & (
  | { readonly kind: "may_not_read" | "older_server" | "unreachable" | "none_remaining" }
  | { readonly kind: "unknown_server" | "ambiguous_server" | "listed"; readonly name: string }
  | { readonly kind: "voter"; readonly key: string; readonly mode: string }
  | { readonly kind: "no_majority" | "not_served"; readonly key: string }
  | { readonly kind: "missing_version"; readonly path: VPath }
);

export type RemovalVerdict = RemovalProgress & {
  /** Empty if the removal is safe. */
  readonly obstacles: readonly RemovalObstacle[];
  readonly dependencies: readonly VoterDependency[];
  /** True if waiting is pointless, because a leaving server is lost. */
  readonly isLost: boolean;
  /** The paths that a server may be missing only because it has removed them, which its history page would show. */
  readonly lookups: readonly { readonly server: string; readonly path: VPath }[];
};

type Servers = readonly InspectedServer[];

export function assessRemoval(servers: Servers, progress: RemovalProgress): RemovalVerdict {
  const obstacles: RemovalObstacle[] = [];
  const selected = new Set<InspectedServer>();
  const named = progress.named.map((each): NamedServer => {
    const { name } = each;
    const matches = selectNamed(servers, each);
    const [server] = matches;
    if (matches.length > 1) obstacles.push({ kind: "ambiguous_server", name, servers: namesOf(matches) });
    else if (server !== undefined) {
      selected.add(server);
      if (server.machine !== null) return { name, addresses: server.addresses, machine: server.machine };
    } else if (each.addresses.length > 0) obstacles.push({ kind: "unreachable", servers: [name] });
    else obstacles.push({ kind: "unknown_server", name, servers: [] });
    return each;
  });
  obstacles.push(...findMissingInformation(servers, selected));
  const absences = named.some((each) => isAbsent(servers, each)) ? (progress.absences ?? 0) + 1 : 0;
  const isLost = absences >= ABSENCES_MAX;
  const undecided = { named, baseline: null, absences, isLost, dependencies: [], lookups: [] };
  if (obstacles.length > 0) return { ...undecided, obstacles };

  const leaving = [...selected];
  const remaining = servers.filter((each) => each.answered && !selected.has(each));
  if (remaining.length === 0) return { ...undecided, obstacles: [{ kind: "none_remaining", servers: [] }] };
  obstacles.push(...checkPeerLists(leaving, remaining, named), ...checkVoterLists(leaving, remaining));
  const current = newestVersionsOf(leaving);
  const baseline = obstacles.length > 0 ? null : (progress.baseline ?? current);
  const data = checkVersions(current, baseline ?? current, remaining);
  return {
    ...undecided,
    baseline,
    obstacles: [...data.obstacles, ...obstacles],
    dependencies: findDependencies(leaving, remaining),
    lookups: data.lookups,
  };
}

/** Returns true if a leaving server does not respond, and the servers that do respond no longer list it. */
function isAbsent(servers: Servers, named: NamedServer): boolean {
  const matches = selectNamed(servers, named);
  const isListed = peersOf(servers).some(
    (peer) =>
      matches.some((each) => refersTo(peer, each)) || named.addresses.some((each) => each === peer.addr),
  );
  return (
    !isListed &&
    servers.some(({ diagnostics }) => diagnostics !== null) &&
    !matches.some(({ answered, isUntried }) => answered || isUntried === true)
  );
}

/** Accepts the same names as `ciruela voters remove`. */
function selectNamed(servers: Servers, { name, addresses, machine }: NamedServer): Servers {
  if (machine !== undefined) return servers.filter((each) => each.machine === machine);
  const text = name.toLowerCase();
  const listed = peersOf(servers).filter((peer) => peer.name.toLowerCase() === text);
  const matches = servers.filter(
    (server) =>
      server.hostname?.toLowerCase() === text ||
      server.addresses.some((each) => addresses.includes(each) || [each, hostOf(each)].includes(text)) ||
      listed.some((peer) => refersTo(peer, server)),
  );
  return matches.length > 0 ? matches : servers.filter((each) => hasIdPrefix(each.machine, text));
}

function findMissingInformation(
  servers: Servers,
  leaving: ReadonlySet<InspectedServer>,
): readonly RemovalObstacle[] {
  const causeOf = (server: InspectedServer) => {
    if (server.answered && !server.features.includes("membership")) return "older_server";
    if (server.isRestricted) return "may_not_read";
    if (server.answered) return server.diagnostics === null ? "unreachable" : null;
    return leaving.has(server) || server.isUntried === true ? "unreachable" : null;
  };
  return (["may_not_read", "older_server", "unreachable"] as const)
    .map((kind) => ({ kind, servers: namesOf(servers.filter((each) => causeOf(each) === kind)) }))
    .filter((obstacle) => obstacle.servers.length > 0);
}

function checkPeerLists(
  leaving: Servers,
  remaining: Servers,
  named: readonly NamedServer[],
): readonly RemovalObstacle[] {
  const obstacles = leaving.flatMap((server): readonly RemovalObstacle[] => {
    const aliases = [server.hostname, ...namesOf(named.filter(({ machine }) => machine === server.machine))];
    const listers = remaining.filter(
      (each) =>
        peersOf([each]).some((peer) => refersTo(peer, server)) ||
        each.unresolved.some((line) => aliases.includes(line)),
    );
    return listers.length === 0 ? [] : [{ kind: "listed", name: server.name, servers: namesOf(listers) }];
  });
  const running = [...leaving, ...remaining];
  const listed = new Map(peersOf(remaining).map((peer) => [peer.addr, peer]));
  const down = [...listed.values()].filter((peer) => !running.some((each) => refersTo(peer, each)));
  if (down.length < remaining.length) return obstacles;
  return [...obstacles, { kind: "unreachable", servers: down.map(({ addr }) => addr) }];
}

/** Returns each directory's newest list. A dissolved one counts only until every remaining server has learnt of its end. */
function newestListsOf(leaving: Servers, remaining: Servers): ReadonlyMap<string, VoterDiagnostics> {
  const newest = new Map<string, VoterDiagnostics>();
  const isDissolved = (key: string): boolean =>
    remaining.some(({ diagnostics }) => diagnostics?.directories[key]?.voters_dissolved === true);
  for (const server of [...remaining, ...leaving])
    for (const [key, { voters }] of Object.entries(server.diagnostics?.directories ?? {}))
      if (
        voters &&
        voters.epoch > (newest.get(key)?.epoch ?? 0) &&
        !(leaving.includes(server) && isDissolved(key))
      )
        newest.set(key, voters);
  return newest;
}

/** Finds the lists that tolerate no failure, and those that will shrink to one voter because they cannot dissolve. */
function findDependencies(leaving: Servers, remaining: Servers): readonly VoterDependency[] {
  const running = [...leaving, ...remaining];
  const listed = new Map(peersOf(remaining).map((peer) => [peer.addr, peer]));
  const down = [...listed.values()].filter((peer) => !running.some((each) => refersTo(peer, each)));
  return [...newestListsOf(leaving, remaining)].flatMap(
    ([key, { members, mode }]): readonly VoterDependency[] => {
      const directoryOf = ({ diagnostics }: InspectedServer) => diagnostics?.directories[key];
      const serving = remaining.filter((each) => directoryOf(each) !== undefined);
      const servers = namesOf([...serving, ...down]);
      if (servers.length < 2) return [];
      const holders = members.map((member) => running.find((server) => refersTo(member, server)));
      if (leaving.some((server) => holders.includes(server))) {
        const consents = (server: InspectedServer | undefined): boolean =>
          server !== undefined && directoryOf(server)?.voters?.supports_dissolution === true;
        const mayDissolve = down.length === 0 && [...holders, ...serving].every(consents);
        return mode === "automatic" && servers.length === 2 && !mayDissolve
          ? [{ key, servers, isChosen: false }]
          : [];
      }
      // A list without an active voter may still dissolve, and an automatic one grows if it can.
      const isActive = holders.some(
        (server) => server !== undefined && directoryOf(server)?.voters?.is_voting === true,
      );
      if (members.length > 2 || !isActive || (mode === "automatic" && servers.length > 2)) return [];
      return [
        { key, servers: namesOf(members.map((member, nth) => holders[nth] ?? member)), isChosen: true },
      ];
    },
  );
}

function checkVoterLists(leaving: Servers, remaining: Servers): readonly RemovalObstacle[] {
  return [...newestListsOf(leaving, remaining)].flatMap(
    ([key, { members, mode, epoch, cluster_id }]): readonly RemovalObstacle[] => {
      const seated = leaving.filter((server) => members.some((member) => refersTo(member, server)));
      if (seated.length > 0) return [{ kind: "voter", key, mode, servers: namesOf(seated) }];
      // A server that still votes in an earlier list may need the leaving servers' records to join this one.
      const voting = remaining.filter(({ diagnostics }) => {
        const own = diagnostics?.directories[key]?.voters;
        return own?.is_voting === true && own.epoch === epoch && own.cluster_id === cluster_id;
      });
      const missing = members.filter((member) => !voting.some((server) => refersTo(member, server)));
      if (members.length - missing.length >= majorityOf(members.length)) return [];
      return [{ kind: "no_majority", key, servers: namesOf(missing) }];
    },
  );
}

function checkVersions(
  current: Versions,
  baseline: Versions,
  remaining: Servers,
): Pick<RemovalVerdict, "obstacles" | "lookups"> {
  const stores = remaining.map((server) => ({
    ...server,
    versions: newestVersionsOf([withoutUnverified(server)]),
  }));
  const obstacles = new Map<string, RemovalObstacle>();
  const lookups: { server: string; path: VPath }[] = [];
  for (const [path, version] of current) {
    const key = keyOf(path);
    const serving = stores.filter(({ diagnostics }) => Object.hasOwn(diagnostics?.directories ?? {}, key));
    const holdersOf = (wanted: VersionRank) => serving.filter((each) => hasCaughtUp(each, path, wanted));
    const [holders, earlier] = [holdersOf(version), baseline.get(path)];
    const copies = new Set([...holders, ...(earlier === undefined ? serving : holdersOf(earlier))]).size;
    if (holders.length > 0 && copies >= majorityOf(serving.length)) continue;
    const behind = serving.filter((each) => !holders.includes(each));
    if (serving.length === 0) obstacles.set(key, { kind: "not_served", key, servers: [] });
    else obstacles.set(path, { kind: "missing_version", path, servers: namesOf(behind) });
    for (const { name, versions } of behind) if (!versions.has(path)) lookups.push({ server: name, path });
  }
  return { obstacles: [...obstacles.values()], lookups };
}

/** Returns true if a server has this version or a newer one, or has since removed the path on purpose. */
function hasCaughtUp(
  { versions, removals, diagnostics }: InspectedServer & { readonly versions: Versions },
  path: VPath,
  wanted: VersionRank,
): boolean {
  const lost = diagnostics?.directories[keyOf(path)]?.unavailable ?? [];
  if (lost.some((each) => `${path}/`.startsWith(`${each}/`))) return false;
  const own = versions.get(path);
  if (own !== undefined) return own.image === wanted.image || compareVersions(own, wanted) > 0;
  const { deletedAt = null, expiredAt = null, removedUntil = null } = removals.get(path) ?? {};
  return [deletedAt, expiredAt, removedUntil].some((time) => time !== null && time >= wanted.timestamp);
}

function withoutUnverified(server: InspectedServer): InspectedServer {
  return { ...server, holdings: server.holdings.filter(({ isVerifying }) => isVerifying !== true) };
}

function newestVersionsOf(servers: Servers): Versions {
  const newest = new Map<VPath, VersionRank>();
  for (const { path, image, since, state } of servers.flatMap(({ holdings }) => holdings)) {
    const version = { image, timestamp: parseRfc3339(since) ?? 0 };
    if (state === "complete" && compareVersions(version, newest.get(path) ?? version) >= 0)
      newest.set(path, version);
  }
  return newest;
}

/** Matches a peer or voter by its machine ID if it has one, because addresses are reused. */
function refersTo(
  { machine_id, addr }: { readonly machine_id: string | null; readonly addr: string | null },
  { machine, addresses }: InspectedServer,
): boolean {
  return machine_id === null ? addresses.some((each) => each === addr) : machine_id === machine;
}

function peersOf(servers: Servers): Diagnostics["peers"] {
  return servers.flatMap(({ diagnostics }) => diagnostics?.peers ?? []);
}

function namesOf(items: readonly { readonly name: string }[]): readonly string[] {
  return items.map(({ name }) => name);
}
