/**
 * Builds the result of a survey, with one row per machine, from all servers' reports. A machine may be known at several
 * addresses, and one that is down is known only from the peer lists of the others.
 */
import { arrivingIn } from "../arriving.ts";
import { wordsOfDeaf } from "../../contact.ts";
import { type Address, joinVPath, keyOf, parseImageId, type VPath } from "../../ids.ts";
import { isPage, type Page, textIn } from "../../page.ts";
import { parseRfc3339, rfc3339 } from "../../rfc3339.ts";
import { unmetServers } from "../../shared-name.ts";
import { hindrances, isCutOff, type RelayObstacle, type Silence } from "../server-page.ts";
import { versionOf } from "../../catalog/version.ts";
import { heardOf, relaysFor, relayTargetOf } from "./routing.ts";
import type { Heard, Holding, Server, Surveyed, SurveyState } from "./state.ts";

const DAY_MS = 86_400_000;

/**
 * Returns the machines in discovery order, with those that responded first. Omits load balancers, and servers that are
 * down and known not to be configured for the path.
 */
export function machinesOf(state: SurveyState, path: VPath | null): readonly Surveyed[] {
  const servers = [...state.servers.values()].filter(
    (server) =>
      !server.isBalancer && (server.phase === "done" || isConfigured(state, server, path) !== false),
  );
  const machines = new Map<string, Server[]>();
  const rows = new Map<Server, Omit<Surveyed, "isCopy"> & { readonly addresses: Address[] }>();
  for (const server of servers.toSorted((a, b) => weightOf(state, b) - weightOf(state, a))) {
    const machine = machineOf(state, server);
    const sharing = machines.get(machine ?? "") ?? [];
    const known = sharing.find((other) => areOne(state, other, server));
    if (known !== undefined) {
      rows.get(known)?.addresses.push(server.address);
      continue;
    }
    if (machine !== null) machines.set(machine, [...sharing, server]);
    rows.set(server, { ...rowOf(state, server, machine, path), addresses: [server.address] });
  }
  const counted = countNames(state, rows);
  const found = servers.flatMap((server) => {
    const row = rows.get(server);
    if (row === undefined || !counted.has(server)) return [];
    const isCopy = (machines.get(row.machine ?? "")?.length ?? 0) > 1;
    if (!isCopy || row.relayRoute === undefined) return [{ ...row, isCopy }];
    // A relay falls back on the machine ID if it does not list the address, and could then reach the other server with
    // that ID.
    const { relay, target } = row.relayRoute;
    return [{ ...row, isCopy, relayRoute: { relay, target: { ...target, machine: null } } }];
  });
  return found.toSorted((a, b) => Number(b.answered) - Number(a.answered));
}

/**
 * Returns true if two addresses with the same machine ID belong to one server: both report the same process, or the
 * second does not respond. An unresponsive address is assumed to be a former one, unless a peer has seen both in use at
 * once.
 */
function areOne({ duplicateIdAddresses: copies }: SurveyState, first: Server, second: Server): boolean {
  if (second.phase === "done") return (first.page?.run ?? null) === (second.page?.run ?? null);
  return ![...second.names].some((name) => copies.has(name));
}

/**
 * Ranks the addresses of a machine: direct responses first, then relayed ones, then entry points, then gossiped
 * addresses.
 */
function weightOf(state: SurveyState, server: Server): number {
  const known = state.initial.has(server.address) ? 2 : heardOf(state, server) === undefined ? 0 : 1;
  return known + (server.phase !== "done" ? 0 : server.relayedBy === null ? 6 : 3);
}

/**
 * Returns the distinct servers. Drops unresponsive addresses that may be a second address of a known server with the
 * same name.
 */
function countNames(
  state: SurveyState,
  rows: ReadonlyMap<Server, Pick<Surveyed, "answered" | "machine" | "addresses">>,
): ReadonlySet<Server> {
  const named = [...rows].flatMap(([server, { answered, machine, addresses }]) =>
    addresses.flatMap((address) =>
      namesOf(state, state.servers.get(address) ?? server).map((name) => {
        return { address, name, server: answered || machine !== null ? server.address : null, row: server };
      }),
    ),
  );
  const unmet = unmetServers(named);
  const second = new Set(
    named.flatMap((each) => (each.server === null && !unmet.has(each) ? [each.row] : [])),
  );
  return new Set([...rows.keys()].filter((server) => !second.has(server)));
}

/** Returns all names of a server, as they appear in the user's arguments and in peer lists. */
function namesOf({ silent, sightings: heard }: SurveyState, { names }: Server): readonly string[] {
  const told = [...names].flatMap((name) =>
    [silent.get(name)?.name ?? [], heard.get(name)?.name ?? []].flat(),
  );
  return [...new Set([...names, ...told])];
}

function machineOf(state: SurveyState, server: Server): string | null {
  return server.page?.machine ?? heardOf(state, server)?.machine ?? null;
}

/** Returns whether the server is configured for the path, or null if no server has reported that. */
function isConfigured(state: SurveyState, server: Server, path: VPath | null): boolean | null {
  if (path === null) return null;
  const said = server.phase === "done" ? server.keys : state.configured.get(machineOf(state, server) ?? "");
  return said?.has(`/${keyOf(path)}`) ?? null;
}

function rowOf(
  state: SurveyState,
  server: Server,
  machine: string | null,
  path: VPath | null,
): Omit<Surveyed, "addresses" | "isCopy"> {
  const { address, page, phase } = server;
  const answered = phase === "done";
  return {
    address,
    machine,
    hostname: page?.hostname ?? heardOf(state, server)?.hostname ?? null,
    answered,
    isConfigured: isConfigured(state, server, path),
    holdings: answered ? holdingsOf(state, server) : [],
    versions: answered ? server.versions : null,
    refused: answered ? server.refused : null,
    problems: answered ? hindrances(page?.problems ?? [], path) : [],
    aheadMs: answered ? server.aheadMs : null,
    reportsSilentPeers: answered && (page?.silent ?? null) !== null,
    features: answered ? (page?.features ?? []) : [],
    silence: silenceOf(state, server),
    isHeard: isMostlyHeard(state, server),
    ...(answered && page !== null && page.afterPending.length > 0 ? { afterPending: page.afterPending } : {}),
    ...routeOf(state, server),
  };
}

function routeOf(
  state: SurveyState,
  server: Server,
): Pick<Surveyed, "relayedBy" | "relayedErrors" | "relayRoute" | "isMisrouted"> {
  const { relayedBy, relayedErrors } = server;
  // An entry point can serve as its own relay: if it is a load balancer, the next connection may reach another server.
  const itself = server.canRelay && state.initial.has(server.address) ? server.address : undefined;
  const relay = relayedBy ?? relaysFor(state, server)[0]?.address ?? itself;
  return {
    ...(relayedBy === null || server.phase !== "done" ? {} : { relayedBy }),
    ...(relayedErrors.size === 0 ? {} : { relayedErrors }),
    ...(relay === undefined ? {} : { relayRoute: { relay, target: relayTargetOf(state, server) } }),
    ...(server.unexpectedResponder === null ? {} : { isMisrouted: true }),
  };
}

function relayObstacleOf(state: SurveyState, server: Server): RelayObstacle | null {
  if (server.hasResponded) return null;
  const status = server.relayedErrors.get("/status/");
  if (status === 404) return "target_too_old";
  if (status === 426) return "target_closed";
  const isRunning = (heardOf(state, server)?.witnessCount ?? 0) > 0 && isMostlyHeard(state, server);
  return isRunning && state.relays.length === 0 && !state.hasDirectPeer ? "relay_too_old" : null;
}

/**
 * Summarises the peers' reports that a server is silent, using the most recent sighting. Returns null if there are
 * none.
 */
function silenceOf(state: SurveyState, server: Server): Silence | null {
  const [unheard] = [...server.names].flatMap((name) => state.silent.get(name) ?? []);
  const before = heardOf(state, server);
  const answered = server.phase === "done";
  const missers = unheard?.by ?? [];
  // Prefer a report about a cluster key, which rules out a firewall. Next, prefer a peer that is not isolated itself.
  const ofKey = missers.find((each) => keyWords(each, server) !== null);
  const by = ofKey ?? missers.find((each) => !isDeaf(each, server, before)) ?? missers[0] ?? null;
  const ofDeaf = answered && by !== null && isDeaf(by, server, before);
  const cause =
    ofKey !== undefined ? keyWords(ofKey, server) : ofDeaf ? wordsOfDeaf(nameOf(by), by.address) : null;
  if (answered ? by === null : unheard === undefined && before === undefined) return null;
  const times = [unheard?.since ?? "", before?.lastHeard ?? ""];
  const since = times.reduce((a, b) => (a > b ? a : b));
  const dayAgo = state.wall - DAY_MS;
  const relayObstacle = relayObstacleOf(state, server);
  return {
    name: unheard?.name ?? before?.name ?? server.address,
    since: since === "" ? null : since,
    contact: answered
      ? "tcp_only"
      : server.hasResponded
        ? "slow"
        : before?.isSpeaking === true
          ? "udp_only"
          : "unreachable",
    by: answered && by !== null ? nameOf(by) : null,
    ...(cause === null ? {} : { cause }),
    ...(relayObstacle === null ? {} : { relayObstacle }),
    isGone:
      since < rfc3339(dayAgo) &&
      Math.min(unheard?.from ?? state.wall, parseRfc3339(since) ?? state.wall) < dayAgo,
  };
}

/** Returns the problem that either server reports with the other's cluster key, or null if there is none. */
function keyWords(one: Server, other: Server): string | null {
  return saidOfKey(one, other) ?? saidOfKey(other, one);
}

function saidOfKey(by: Server, { names }: Server): string | null {
  const found = by.page?.problems.find(
    ({ about }) => about.startsWith(KEY_OF) && names.has(about.slice(KEY_OF.length)),
  );
  return found === undefined ? null : `${nameOf(by)} reports: ${found.what}`;
}
const KEY_OF = "key of ";

/**
 * Returns true if the fault lies with `by`: it is isolated, and either others see the server or `by` alone misses
 * several peers.
 */
function isDeaf(by: Server, server: Server, heard: Heard | undefined): boolean {
  if (!hearsNone(by)) return false;
  const missesSeveral = by.page?.problems.some(isCutOff) === true && (by.page.silent?.length ?? 0) > 1;
  return (heard?.witnessCount ?? 0) > 0 || (missesSeveral && !hearsNone(server));
}

function hearsNone({ page }: Server): boolean {
  return page !== null && (page.hasSeenNoPeers || page.problems.some(isCutOff));
}

function nameOf({ page, address }: Server): string {
  return page?.hostname ?? address;
}

function isMostlyHeard(state: SurveyState, server: Server): boolean {
  const [unheard] = [...server.names].flatMap((name) => state.silent.get(name) ?? []);
  const heard = heardOf(state, server);
  // Ignore reports from an isolated server, whose own row already shows the `network` problem.
  const isExcused = (by: Server): boolean =>
    by.page?.problems.some(isCutOff) === true && isDeaf(by, server, heard);
  return (heard?.witnessCount ?? 0) >= (unheard?.by ?? []).filter((by) => !isExcused(by)).length;
}

function holdingsOf({ config }: SurveyState, { listings, downloading }: Server): readonly Holding[] {
  const out: Holding[] = [];
  for (const [base, page] of listings) {
    for (const [name, entry] of Object.entries(page)) {
      const path = joinVPath(base, name);
      if (path === null || !isPage(entry)) continue;
      if (config.path !== null && path !== config.path && base !== config.path) continue;
      const image = parseImageId(textIn(entry, "image") ?? "");
      if (image === null) continue;
      const download = arrivingIn(downloading, path);
      // The listing is fetched after the downloads. If it names the committed image again, the download was aborted in
      // between.
      const isAborted = download?.committed?.image === image && download.image !== image;
      const arriving = isAborted ? null : download;
      const there = arriving?.committed ? versionOf(arriving.committed) : null;
      // Also list the committed image, unless the download is a repair of that same image, which is then incomplete.
      if (there !== null && there.image !== image)
        out.push({ path, image: there.image, since: rfc3339(there.timestamp), state: "complete" });
      out.push({
        path,
        image,
        since: newestIn(entry),
        state: arriving === null ? "complete" : "downloading",
        ...(arriving?.hold ? { hold: arriving.hold } : {}),
      });
    }
  }
  return out;
}

/** Returns the newest signature time of an entry. RFC 3339 times in UTC can be compared as strings. */
function newestIn(entry: Page): string {
  const { signatures } = entry;
  const times = (Array.isArray(signatures) ? signatures : []).map((each: unknown) =>
    isPage(each) ? (textIn(each, "timestamp") ?? "") : "",
  );
  return times.reduce((newest, each) => (each > newest ? each : newest), "");
}
