/**
 * Builds the result of a survey, with one row per machine, from all servers' reports. A machine may be known at several
 * addresses, and one that is down is known only from the peer lists of the others.
 */
import { parseReportedDownload } from "./download-status.ts";
import { formatNoInboundUdp } from "../../boundary/status/connectivity-errors.ts";
import {
  type Address,
  type ImageId,
  joinVPath,
  keyOf,
  parseImageId,
  type VPath,
} from "../../core/model/ids.ts";
import {
  isJsonObject,
  type JsonPage,
  signatureTimesOf,
  stringFieldOf,
} from "../../boundary/status/status-page-parser.ts";
import { parseRfc3339, rfc3339 } from "../../core/base/rfc3339.ts";
import { unseenServers } from "../../core/model/multi-address-hosts.ts";
import {
  hasJustStarted,
  type RelayObstacle,
  type SilenceReport,
} from "../../boundary/status/server-status.ts";
import { problemsRelevantTo, isIsolationProblem } from "../../boundary/status/problem-symptoms.ts";
import { versionOf } from "../../reconciliation/version.ts";
import { isIpAndPort } from "../local-addresses.ts";
import { sightingOf, relaysFor, relayTargetOf } from "./routing.ts";
import type { PeerSighting, ServerHolding, SurveyTarget, SurveyedServer, SurveyState } from "./state.ts";

const DAY_MS = 86_400_000;

/**
 * Returns one result per machine, even if it has several addresses, in discovery order with those that responded first.
 * Omits load balancers, and servers that are down and known not to be configured for the path.
 *
 * @param path the path to report on, if it differs from the path of the survey
 */
export function surveyResults(state: SurveyState, path = state.config.path): readonly SurveyedServer[] {
  const all = [...state.servers.values()];
  // Behind a proxy, an entry point stays `NAME:PORT`. If it is down, it cannot be matched with the address under which its
  // peers report it, and would count twice.
  const arePeersReported = all.some(({ phase, page }) => phase === "done" && (page?.silent ?? null) !== null);
  const isCounted = (server: SurveyTarget): boolean =>
    server.phase === "done" ||
    (isConfigured(state, server, path) !== false && !(arePeersReported && isHostName(server.address)));
  const servers = all.filter((server) => !server.isBalancer && isCounted(server));
  const machines = new Map<string, SurveyTarget[]>();
  const rows = new Map<SurveyTarget, Omit<SurveyedServer, "isCopy"> & { readonly addresses: Address[] }>();
  for (const server of servers.toSorted((a, b) => rankAddress(state, b) - rankAddress(state, a))) {
    const machine = machineOf(state, server);
    const sharing = machines.get(machine ?? "") ?? [];
    const known = sharing.find((other) => isSameServer(state, other, server));
    if (known !== undefined) {
      rows.get(known)?.addresses.push(server.address);
      continue;
    }
    if (machine !== null) machines.set(machine, [...sharing, server]);
    rows.set(server, { ...buildRow(state, server, machine, path), addresses: [server.address] });
  }
  const counted = distinctServers(state, rows);
  const found = servers.flatMap((server) => {
    const row = rows.get(server);
    if (row === undefined || !counted.has(server)) return [];
    const hasDuplicateId = (machines.get(row.machine ?? "")?.length ?? 0) > 1;
    if (!hasDuplicateId || row.relayRoute === undefined) return [{ ...row, isCopy: hasDuplicateId }];
    // A relay that does not have the target's address in its peer list looks the target up by machine ID, and could
    // then reach a different server that has the same ID.
    const { relay, target } = row.relayRoute;
    return [{ ...row, isCopy: hasDuplicateId, relayRoute: { relay, target: { ...target, machine: null } } }];
  });
  return found.toSorted((a, b) => Number(b.answered) - Number(a.answered));
}

function isHostName(address: Address): boolean {
  return !address.startsWith("[") && !isIpAndPort(address);
}

/**
 * Returns true if two addresses with the same machine ID belong to one server: both report the same process, or the
 * second does not respond. An unresponsive address is assumed to be a former one, unless a peer has seen both in use at
 * once.
 */
function isSameServer(
  { duplicateIdAddresses }: SurveyState,
  first: SurveyTarget,
  secondary: SurveyTarget,
): boolean {
  if (isResponding(secondary)) return (first.page?.run ?? null) === (secondary.page?.run ?? null);
  return ![...secondary.names].some((name) => duplicateIdAddresses.has(name));
}

/** A server that has moved during the survey has responded at its former address, but does not do so again. */
function isResponding({ phase, recheck }: SurveyTarget): boolean {
  return phase === "done" && recheck !== "unanswered";
}

/**
 * Ranks the addresses of a machine: direct responses first, then relayed ones, then entry points, then gossiped
 * addresses.
 */
function rankAddress(state: SurveyState, server: SurveyTarget): number {
  const known = state.initial.has(server.address) ? 2 : sightingOf(state, server) === undefined ? 0 : 1;
  return known + (!isResponding(server) ? 0 : server.relayedBy === null ? 6 : 3);
}

/**
 * Returns the distinct servers. Drops unresponsive addresses that may be a second address of a known server with the
 * same name.
 */
function distinctServers(
  state: SurveyState,
  rows: ReadonlyMap<SurveyTarget, Pick<SurveyedServer, "answered" | "machine" | "addresses">>,
): ReadonlySet<SurveyTarget> {
  const named = [...rows].flatMap(([server, { answered, machine, addresses }]) =>
    addresses.flatMap((address) =>
      namesOf(state, state.servers.get(address) ?? server).map((name) => {
        return { address, name, server: answered || machine !== null ? server.address : null, row: server };
      }),
    ),
  );
  const unidentified = unseenServers(named);
  const secondary = new Set(
    named.flatMap((each) => (each.server === null && !unidentified.has(each) ? [each.row] : [])),
  );
  return new Set([...rows.keys()].filter((server) => !secondary.has(server)));
}

/** Returns all names of a server, as they appear in the user's arguments and in peer lists. */
function namesOf({ silent, sightings }: SurveyState, { names }: SurveyTarget): readonly string[] {
  const listedNames = [...names].flatMap((name) =>
    [silent.get(name)?.name ?? [], sightings.get(name)?.name ?? []].flat(),
  );
  return [...new Set([...names, ...listedNames])];
}

function machineOf(state: SurveyState, server: SurveyTarget): string | null {
  return server.page?.machine ?? sightingOf(state, server)?.machine ?? null;
}

/** Returns whether the server is configured for the path, or null if no server has reported that. */
function isConfigured(state: SurveyState, server: SurveyTarget, path: VPath | null): boolean | null {
  if (path === null) return null;
  const configured =
    server.phase === "done" ? server.keys : state.configured.get(machineOf(state, server) ?? "");
  return configured?.has(`/${keyOf(path)}`) ?? null;
}

function buildRow(
  state: SurveyState,
  server: SurveyTarget,
  machine: string | null,
  path: VPath | null,
): Omit<SurveyedServer, "addresses" | "isCopy"> {
  const { address, page, phase } = server;
  const answered = phase === "done";
  return {
    address,
    machine,
    hostname: page?.hostname ?? sightingOf(state, server)?.hostname ?? null,
    answered,
    isConfigured: isConfigured(state, server, path),
    holdings: answered ? holdingsOf(state, server) : [],
    versions: answered ? server.versions : null,
    refused: answered ? server.refused : null,
    ...(answered && server.rules !== null && { rules: server.rules }),
    ...(answered && server.lastAccepted && { lastAccepted: server.lastAccepted }),
    ...(answered && server.missing && { missing: server.missing }),
    ...(answered && server.unchangedSince !== null && { unchangedSince: server.unchangedSince }),
    problems: answered ? problemsRelevantTo(page?.problems ?? [], path) : [],
    aheadMs: answered ? server.aheadMs : null,
    reportsSilentPeers: answered && (page?.silent ?? null) !== null,
    features: answered ? (page?.features ?? []) : [],
    silence: silenceOf(state, server),
    isHeard: isSeenByMostPeers(state, server),
    ...(answered && page !== null && page.afterPending.length > 0 ? { afterPending: page.afterPending } : {}),
    ...(answered &&
      page !== null &&
      page.unlistedSenders.length > 0 && { unlistedSenders: page.unlistedSenders }),
    ...routeOf(state, server),
    ...(!answered && server.hasRefusedKeys && { refusesKeys: true }),
    ...(isUntried(server) ? { isUntried: true } : {}),
  };
}

function isUntried({ phase, direct }: SurveyTarget): boolean {
  return phase === "waiting" || (phase === "asked" && direct.attempts === 1 && direct.state === "working");
}

function routeOf(
  state: SurveyState,
  server: SurveyTarget,
): Pick<SurveyedServer, "relayedBy" | "relayedErrors" | "relayRoute" | "isMisrouted"> {
  const { relayedBy, relayedErrors } = server;
  // An entry point can be used as the relay to itself, because behind a load balancer the next connection may reach a
  // different server.
  const itself = server.canRelay && state.initial.has(server.address) ? server.address : undefined;
  const relay = relayedBy ?? relaysFor(state, server)[0]?.address ?? itself;
  return {
    ...(relayedBy === null || server.phase !== "done" ? {} : { relayedBy }),
    ...(relayedErrors.size === 0 ? {} : { relayedErrors }),
    ...(relay === undefined ? {} : { relayRoute: { relay, target: relayTargetOf(state, server) } }),
    ...(server.unexpectedResponder === null ? {} : { isMisrouted: true }),
  };
}

function relayObstacleOf(state: SurveyState, server: SurveyTarget): RelayObstacle | null {
  if (server.hasResponded) return null;
  const status = server.relayedErrors.get("/status/");
  if (status === 404) return "target_too_old";
  if (status === 426) return "target_closed";
  const isRunning = (sightingOf(state, server)?.witnessCount ?? 0) > 0 && isSeenByMostPeers(state, server);
  return isRunning && state.relays.length === 0 && !state.hasDirectPeer ? "relay_too_old" : null;
}

/**
 * Summarises the peers' reports that a server is silent, using the most recent sighting. Returns null if there are
 * none.
 */
function silenceOf(state: SurveyState, server: SurveyTarget): SilenceReport | null {
  const [silentPeer] = [...server.names].flatMap((name) => state.silent.get(name) ?? []);
  const sighting = sightingOf(state, server);
  const answered = server.phase === "done";
  const reporters = silentPeer?.by ?? [];
  // Choose which peer's report explains why the server is unreachable. Prefer one about a cluster key problem, which
  // rules out a firewall, and then one from a peer that is not isolated itself.
  const keyReporter = reporters.find((each) => keyProblemBetween(each, server) !== null);
  const reporter =
    keyReporter ??
    reporters.find((each) => !isReporterIsolated(each, server, sighting)) ??
    reporters[0] ??
    null;
  const isReporterAtFault = answered && reporter !== null && isReporterIsolated(reporter, server, sighting);
  const cause =
    keyReporter !== undefined
      ? keyProblemBetween(keyReporter, server)
      : isReporterAtFault
        ? formatNoInboundUdp(nameOf(reporter), reporter.address)
        : null;
  if (answered ? reporter === null : silentPeer === undefined && sighting === undefined) return null;
  if (answered && cause === null && server.page !== null && hasJustStarted(server.page)) return null;
  const times = [silentPeer?.since ?? "", sighting?.lastHeard ?? ""];
  const since = times.reduce((a, b) => (a > b ? a : b));
  const dayAgo = state.wall - DAY_MS;
  const relayObstacle = relayObstacleOf(state, server);
  return {
    name: silentPeer?.name ?? sighting?.name ?? server.address,
    since: since === "" ? null : since,
    contact: answered
      ? "tcp_only"
      : server.hasResponded
        ? "slow"
        : sighting?.isSpeaking === true
          ? "udp_only"
          : "unreachable",
    by: answered && reporter !== null ? nameOf(reporter) : null,
    ...(cause === null ? {} : { cause }),
    ...(relayObstacle === null ? {} : { relayObstacle }),
    isGone:
      since < rfc3339(dayAgo) &&
      Math.min(silentPeer?.from ?? state.wall, parseRfc3339(since) ?? state.wall) < dayAgo,
  };
}

/**
 * Returns the problem that one of the two servers reports about the other's cluster key, or null if neither reports
 * one.
 */
function keyProblemBetween(one: SurveyTarget, other: SurveyTarget): string | null {
  return keyProblemReportedBy(one, other) ?? keyProblemReportedBy(other, one);
}

function keyProblemReportedBy(reporter: SurveyTarget, { names }: SurveyTarget): string | null {
  const found = reporter.page?.problems.find(
    ({ about }) => about.startsWith(KEY_PROBLEM_PREFIX) && names.has(about.slice(KEY_PROBLEM_PREFIX.length)),
  );
  return found === undefined ? null : `${nameOf(reporter)} reports: ${found.what}`;
}
const KEY_PROBLEM_PREFIX = "key of ";

/**
 * Returns true if the fault lies with `reporter`: it is isolated, and either others see the server or `reporter` alone misses
 * several peers.
 */
function isReporterIsolated(
  reporter: SurveyTarget,
  server: SurveyTarget,
  sighting: PeerSighting | undefined,
): boolean {
  if (!seesNoPeers(reporter)) return false;
  const missesSeveral =
    reporter.page?.problems.some(isIsolationProblem) === true && (reporter.page.silent?.length ?? 0) > 1;
  return (sighting?.witnessCount ?? 0) > 0 || (missesSeveral && !seesNoPeers(server));
}

function seesNoPeers({ page }: SurveyTarget): boolean {
  return page !== null && (page.hasSeenNoPeers || page.problems.some(isIsolationProblem));
}

function nameOf({ page, address }: SurveyTarget): string {
  return page?.hostname ?? address;
}

function isSeenByMostPeers(state: SurveyState, server: SurveyTarget): boolean {
  const [silentPeer] = [...server.names].flatMap((name) => state.silent.get(name) ?? []);
  const sighting = sightingOf(state, server);
  // Ignore reports of unreachable peers from a server that is itself cut off from the network. Its own result already
  // shows the `network` problem.
  const isIgnored = (reporter: SurveyTarget): boolean =>
    reporter.page?.problems.some(isIsolationProblem) === true &&
    isReporterIsolated(reporter, server, sighting);
  return (
    (sighting?.witnessCount ?? 0) >= (silentPeer?.by ?? []).filter((reporter) => !isIgnored(reporter)).length
  );
}

function holdingsOf(
  { config }: SurveyState,
  { listings, downloading }: SurveyTarget,
): readonly ServerHolding[] {
  const out: ServerHolding[] = [];
  for (const [base, page] of listings) {
    for (const [name, entry] of Object.entries(page)) {
      const path = joinVPath(base, name);
      if (path === null || !isJsonObject(entry)) continue;
      if (config.path !== null && path !== config.path && base !== config.path) continue;
      const image = parseImageId(stringFieldOf(entry, "image") ?? "");
      if (image === null) continue;
      const download = parseReportedDownload(downloading, path);
      // `/downloading/` is fetched before and after the listing. If the listing names the committed image instead of the
      // one being downloaded, the download was not running when the listing was served.
      const isAborted = download?.committed?.image === image && download.image !== image;
      const activeDownload = isAborted ? null : download;
      const committed = activeDownload?.committed ? versionOf(activeDownload.committed) : null;
      const served = isJsonObject(entry["committed"]) ? entry["committed"] : entry;
      const verifyingFieldOf = (id: ImageId): Pick<ServerHolding, "isVerifying"> =>
        served["verifying"] === true && served["image"] === id ? { isVerifying: true } : {};
      // Also report the committed image as complete, unless the download is repairing that same image.
      if (committed !== null && committed.image !== image)
        out.push({
          path,
          image: committed.image,
          since: rfc3339(committed.timestamp),
          state: "complete",
          ...verifyingFieldOf(committed.image),
        });
      out.push({
        path,
        image,
        since: newestSignatureTime(entry),
        state: activeDownload === null ? "complete" : "downloading",
        ...verifyingFieldOf(image),
        ...(activeDownload?.image === image &&
          activeDownload.release && { release: { id: activeDownload.release } }),
        ...(activeDownload?.hold ? { hold: activeDownload.hold } : {}),
        ...(activeDownload?.hasSource === false && activeDownload.hold === null ? { hasSource: false } : {}),
      });
    }
  }
  return out;
}

/** Returns the newest signature time of an entry. RFC 3339 times in UTC can be compared as strings. */
function newestSignatureTime(entry: JsonPage): string {
  return signatureTimesOf(entry["signatures"]).reduce((newest, each) => (each > newest ? each : newest), "");
}
