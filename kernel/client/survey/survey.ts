/**
 * Survey: the client state machine that finds all servers of a cluster, and reports which images each one has and when
 * they were signed.
 *
 * It reads only HTTP status pages, and needs only those of 0.6.12. It follows peer lists to discover servers, including
 * listed servers that no peer has ever seen.
 *
 *   per server:  status, configuration, base directories, downloads, peers -> listings -> done | silent
 *
 * For one path, its history page replaces the base directories, downloads and listings, which grow with the number of paths.
 * `routing.ts` decides whether each page is fetched directly, retried or relayed, and `peer-lists.ts` which peer lists
 * are fetched at all. `docs/reference/endpoints.md` documents the pages.
 */
import { parsePathRules } from "../../boundary/status/record-pages.ts";
import type { Effect } from "../../boundary/effect.ts";
import type { Event } from "../../boundary/event.ts";
import {
  type Address,
  type MonoMs,
  nameOf,
  type Now,
  parentOf,
  parseMachineId,
  parseVPath,
  type VPath,
} from "../../core/model/ids.ts";
import { isIpAndPort, withoutLocalAddresses } from "../local-addresses.ts";
import { registerOperation, takeOperation } from "../../boundary/pending-operations.ts";
import {
  HISTORY_ROUTE,
  historyPagePath,
  listPagePath,
  type JsonPage,
  parseClusterConfigsPage,
  parsePeersPage,
} from "../../boundary/status/status-page-parser.ts";
import { parseRfc3339, rfc3339 } from "../../core/base/rfc3339.ts";
import {
  asHostname,
  hasJustStarted,
  type ServerStatus,
  parseServerStatus,
  type SilentPeer,
} from "../../boundary/status/server-status.ts";
import { advanceSurveyRequests, createRoute, isPastFirstAttempts, refetchPage } from "./routing.ts";
import { type HttpResponseEvent, receiveSurveyResponse } from "./record-responses.ts";
import { isSmallCluster, PEERS_PAGE, planPeerLists, recordPeerList } from "./peer-lists.ts";
import { planUnheardServers, recordGossipContact } from "./unheard-servers.ts";
import type { DigestedPeer } from "../../boundary/status/peer-digest.ts";
import {
  parseRefusedVersion,
  parseLastAccepted,
  parseListedVersions,
  parseMissingVersion,
  parseUnchangedSince,
} from "./history-page.ts";
import type {
  SurveyOperation,
  PeerSighting,
  SurveyPageRequest,
  SurveyTarget,
  SurveyedServer,
  SurveyConfig,
  SurveyState,
} from "./state.ts";

export type { CommitHold } from "./download-status.ts";
export {
  isAuthorUnknown,
  type ListedSigning,
  type ListedVersion,
  parseListedVersions,
} from "./history-page.ts";
export {
  asHostname,
  type ReportedProblem,
  type RelayObstacle,
  type SilenceReport,
} from "../../boundary/status/server-status.ts";
export { unlistedEntryPointsOf } from "./unlisted-entry-points.ts";
export { type PageRoute, pageRouteOf } from "./page-route.ts";
export { foldReleases } from "./fold-releases.ts";
export { surveyResults } from "./merge-results.ts";
export type { ServerHolding, SurveyedServer, SurveyConfig, SurveyState } from "./state.ts";

/** Maximum number of servers to query. A cluster has at most a few thousand. */
const SERVERS_MAX = 10_000;
const CONCURRENT_SERVERS_MAX = 32;
/** Number of servers from which we fetch `/cluster/configs/` and, in any case, `/peers/`. Both have an entry per server. */
const CONFIG_REQUESTS_MAX = 3;
const TICK_MS = 250;
/**
 * If a timer tick is this late, we assume that the client process was suspended, and extend the survey's deadline by
 * the length of the delay.
 */
const PAUSE_MS = 1_000;
/**
 * A peer counts as recently seen within this time. Even in a large cluster, a live server reaches every peer that
 * often.
 */
const RECENTLY_SEEN_MS = 90_000;
/** Maximum number of servers whose peer lists are fetched again at the end of the survey. */
const PEER_RECHECKS_MAX = 3;
/**
 * Tolerance when comparing `last_heard` times. A server computes them from two clocks, so the time that it reports for
 * the same packet varies slightly between requests.
 */
const LAST_SEEN_JITTER_MS = 5;

export function createSurvey(config: SurveyConfig, now: Now): SurveyState {
  return {
    config,
    servers: new Map(),
    initial: new Set(),
    reportedAddresses: new Set(),
    sightings: new Map(),
    silent: new Map(),
    shortestSilenceMs: new Map(),
    priorContact: new Map(),
    unheardWait: null,
    duplicateIdAddresses: new Set(),
    byMachine: new Map(),
    hasRecheckedPeers: false,
    configured: new Map(),
    configRequests: 0,
    waiting: new Map(),
    relays: [],
    hasDirectPeer: false,
    hasRelayedPeer: false,
    deadline: (now.mono + config.deadlineMs) as MonoMs,
    wasPaused: false,
    wall: now.wall,
    tickAt: now.mono,
    nextOp: 1,
    started: false,
    ended: false,
  };
}

export function wakeAt(state: SurveyState): MonoMs {
  return state.tickAt;
}

/**
 * Returns the addresses from which to read the images of these servers. Only status pages can be relayed, so if no
 * server is directly reachable we return their relays, which may have the same data or be load balancers in front of
 * them.
 */
export function readableAddressesOf(servers: readonly SurveyedServer[]): readonly Address[] {
  const direct = servers.filter(({ relayedBy }) => relayedBy === undefined);
  if (direct.length > 0) return direct.map(({ address }) => address);
  return [...new Set(servers.flatMap(({ relayedBy }) => relayedBy ?? []))];
}

export function step(state: SurveyState, event: Event, now: Now): readonly Effect[] {
  const out: Effect[] = [];
  if (state.ended) return out;
  state.wall = now.wall;
  if (now.mono >= state.deadline && now.mono - state.tickAt >= PAUSE_MS && !state.wasPaused) {
    state.wasPaused = true;
    state.deadline = (now.mono + PAUSE_MS) as MonoMs;
  }
  if (event.kind === "wake") {
    state.tickAt = (now.mono + TICK_MS) as MonoMs;
    if (!state.started) {
      state.started = true;
      for (const name of state.config.entryPoints) resolveName(state, name, false, out);
    }
  } else if (event.kind === "resolved" || event.kind === "http_got") {
    const pending = takeOperation(state, event.op);
    if (event.kind === "http_got" && pending?.kind === "pages")
      handlePageResponse(state, pending, event, now, out);
    if (event.kind === "resolved" && pending?.kind === "resolve")
      handleResolved(state, event.addresses, pending);
  }
  plan(state, now, out);
  planUnheardServers(state, now, out);
  if (isIdle(state) && !state.hasRecheckedPeers) recheckPeerLists(state, out);
  if (event.kind === "stop" || now.mono >= state.deadline || isIdle(state)) {
    state.ended = true;
    out.push({ kind: "stopped" });
  }
  return out;
}

/**
 * Returns true if no work remains. A server that waits for a busy relay has no request in flight, but is not finished.
 */
function isIdle({ waiting, servers }: SurveyState): boolean {
  return waiting.size === 0 && ![...servers.values()].some(({ phase }) => phase === "asked");
}

/**
 * Returns true if the survey's only remaining work is retrying failed requests, so that its results so far can be shown
 * as preliminary.
 */
export function isRetrying(state: SurveyState): boolean {
  const isResolving = [...state.waiting.values()].some(({ kind }) => kind === "resolve");
  return !isResolving && [...state.servers.values()].every((server) => isPastFirstAttempts(state, server));
}

function resolveName(state: SurveyState, name: string, isDiscovered: boolean, out: Effect[]): void {
  out.push({ kind: "resolve", op: registerOperation(state, { kind: "resolve", name, isDiscovered }), name });
}

function handleResolved(
  state: SurveyState,
  addresses: readonly Address[],
  { name, isDiscovered }: Extract<SurveyOperation, { kind: "resolve" }>,
): void {
  const { initial } = state;
  if (!isDiscovered) for (const address of addresses) initial.add(address);
  for (const address of isDiscovered ? withoutLocalAddresses(addresses, initial) : addresses)
    addServer(state, address, name);
}

function plan(state: SurveyState, now: Now, out: Effect[]): void {
  const servers = [...state.servers.values()];
  let active = 0;
  planPeerLists(state);
  for (const server of servers) {
    if (server.phase === "asked") advanceSurveyRequests(state, server, now, out);
    if (server.phase === "asked") active += 1;
  }
  for (const server of servers) {
    if (active >= CONCURRENT_SERVERS_MAX) return;
    if (server.phase !== "waiting") continue;
    active += 1;
    server.phase = "asked";
    server.firstRequestAt = now.mono;
    const isListWanted = state.configRequests < CONFIG_REQUESTS_MAX || isSmallCluster(state);
    if (isListWanted) server.peerList = { kind: "requested" };
    const pages = ["/status/", ...(isListWanted ? [PEERS_PAGE] : []), "/configs/"];
    const path = state.config.history === true ? state.config.path : null;
    if (state.config.holdings !== false) server.holdingsSource = path === null ? "listings" : "history";
    if (server.holdingsSource === "listings") pages.push("/downloading/", "/base-dirs/");
    if (path !== null) pages.push(historyPagePath(path));
    if (state.configRequests < CONFIG_REQUESTS_MAX) {
      state.configRequests += 1;
      pages.push("/cluster/configs/");
    }
    for (const page of pages) server.needed.set(page, null);
    advanceSurveyRequests(state, server, now, out);
  }
}

function handlePageResponse(
  state: SurveyState,
  request: SurveyPageRequest,
  event: HttpResponseEvent,
  now: Now,
  out: Effect[],
): void {
  const { server } = request;
  for (const { path, base, page, date } of receiveSurveyResponse(state, request, event, now)) {
    if (date !== undefined) server.aheadMs = date - now.wall;
    if (path.startsWith(HISTORY_ROUTE)) server.unchangedSince = parseUnchangedSince(page, now.mono);
    server.hasResponded = true;
    if (base !== null) server.listings.set(base, page);
    else applyPage(state, server, path, page, out);
  }
}

function applyPage(
  state: SurveyState,
  server: SurveyTarget,
  page: string,
  body: JsonPage,
  out: Effect[],
): void {
  switch (page) {
    case "/status/":
      server.page = parseServerStatus(body);
      if (server.recheck === "unanswered") server.recheck = "answered";
      for (const peer of server.page.silent ?? [])
        if (discoverAddress(state, peer.addr, out)) recordSilentPeer(state, server, server.page, peer);
      for (const { addr, name, machine, lastHeard: lastSeen } of server.page.copies) {
        if (!discoverAddress(state, addr, out)) continue;
        state.duplicateIdAddresses.add(addr);
        recordSighting(state, server, addr, { machine, hostname: null, name, lastHeard: lastSeen });
      }
      recheckDuplicateId(state, server, server.page, out);
      return;
    case "/downloading/":
      // A download that ended after the listing was served may have been aborted, so it still counts as running.
      server.downloading = server.hasRepeatedPages ? { ...server.downloading, ...body } : body;
      return;
    case PEERS_PAGE: {
      const peers: DigestedPeer[] = [];
      for (const [id, { addr, name, hostname, lastHeard }] of parsePeersPage(body)) {
        if (!discoverAddress(state, addr, out)) continue;
        const machine = parseMachineId(id.toLowerCase());
        if (machine !== null) {
          server.peers.add(machine);
          peers.push({ machine, address: addr });
        }
        recordSighting(state, server, addr, { machine, hostname: asHostname(hostname), name, lastHeard });
      }
      recordPeerList(server, peers);
      return;
    }
    case "/configs/":
      server.keys = new Set(Object.keys(body).map((key) => `/${key}`));
      return;
    case "/cluster/configs/":
      for (const [machine, configs] of parseClusterConfigsPage(body, SERVERS_MAX)) {
        // Merge this list of configured directories with those from other servers, because a server in closed mode
        // omits the directories that this user may not read.
        state.configured.set(machine, new Set([...(state.configured.get(machine) ?? []), ...configs]));
      }
      return;
    default:
      if (page.startsWith(HISTORY_ROUTE) && state.config.path !== null) {
        const { path } = state.config;
        server.versions = parseListedVersions(body, path);
        server.missing = parseMissingVersion(body, path);
        server.refused = parseRefusedVersion(body);
        server.lastAccepted = parseLastAccepted(body);
        server.rules = parsePathRules(body);
        // A name that contains `%` can share its URL with another path.
        if (server.holdingsSource !== "history" || body["head"] === undefined || body["path"] !== path)
          return;
        server.holdingsSource = "none";
        server.listings.set(parentOf(path) ?? path, { [nameOf(path)]: body["head"] });
        server.downloading = { [path]: body["download"] };
        return;
      }
      for (const name of Object.keys(body)) {
        const base = parseVPath(name);
        if (base !== null && needsListing(state, base)) server.needed.set(listPagePath(base), base);
      }
  }
}

/**
 * Fetches `/peers/` again from servers that have seen an unresponsive server. If they have received gossip from it in
 * the meantime, that server is running and only its TCP port is unreachable.
 */
function recheckPeerLists(state: SurveyState, out: Effect[]): void {
  state.hasRecheckedPeers = true;
  const silent = [...state.servers.values()].filter(({ phase }) => phase === "silent");
  const sightings = silent
    .flatMap(({ names }) => [...names].flatMap((name) => state.sightings.get(name) ?? []))
    .filter(({ witnessCount: count, by: reporter }) => count > 0 && reporter.phase === "done");
  const reporters = [...new Set(sightings.map(({ by: reporter }) => reporter))];
  for (const server of reporters.slice(0, PEER_RECHECKS_MAX)) refetchPage(state, server, PEERS_PAGE, out);
}

type SightingDetails = Omit<PeerSighting, "witnessCount" | "by" | "isSpeaking">;

function recordSighting(
  state: SurveyState,
  reporter: SurveyTarget,
  addr: string,
  details: SightingDetails,
): void {
  recordGossipContact(state, reporter, addr, details.lastHeard);
  const before = state.sightings.get(addr);
  const recentCutoff = rfc3339(state.wall + (reporter.aheadMs ?? 0) - RECENTLY_SEEN_MS);
  const witnessCount = (before?.witnessCount ?? 0) + Number((details.lastHeard ?? "") > recentCutoff);
  const isNewer = before === undefined || (details.lastHeard ?? "") > (before.lastHeard ?? "");
  const laterByMs =
    (parseRfc3339(details.lastHeard ?? "") ?? 0) - (parseRfc3339(before?.lastHeard ?? "") ?? 0);
  const isSeenAgain = laterByMs > LAST_SEEN_JITTER_MS && state.hasRecheckedPeers && before?.by === reporter;
  const isGossiping = before?.isSpeaking === true || isSeenAgain;
  const latest = isNewer ? { ...details, by: reporter } : before;
  state.sightings.set(addr, { ...latest, witnessCount, isSpeaking: isGossiping });
}

function recordSilentPeer(
  state: SurveyState,
  reporter: SurveyTarget,
  page: ServerStatus,
  peer: SilentPeer,
): void {
  const { name, since } = peer;
  const before = state.silent.get(peer.addr);
  const from = parseRfc3339(since ?? "") ?? page.startedAt ?? state.wall;
  const newest = before !== undefined && (before.since ?? "") >= (since ?? "") ? before : { name, since };
  state.silent.set(peer.addr, {
    name: newest.name,
    since: newest.since,
    from: Math.min(from, before?.from ?? from),
    by: [...(before?.by ?? []), ...(hasJustStarted(page) ? [] : [reporter])],
  });
}

/**
 * Detects duplicate machine IDs. If the same ID responds at another address with a different process ID, there are
 * either two servers or one that has just restarted. Fetching the older status page again distinguishes the two cases.
 */
function recheckDuplicateId(
  state: SurveyState,
  server: SurveyTarget,
  { machine, run }: ServerStatus,
  out: Effect[],
): void {
  if (machine === null || server.isBalancer) return;
  const other = state.byMachine.get(machine);
  state.byMachine.set(machine, server);
  if (other === undefined || other === server || other.page?.run === run || other.recheck !== "none") return;
  other.recheck = "unanswered";
  refetchPage(state, other, "/status/", out);
}

/**
 * Adds a peer address that a server has reported to the survey. Returns false if it is invalid or there are too many.
 */
function discoverAddress(state: SurveyState, address: string, out: Effect[]): boolean {
  if (state.reportedAddresses.has(address)) return true;
  if (!isIpAndPort(address) || state.reportedAddresses.size >= SERVERS_MAX) return false;
  state.reportedAddresses.add(address);
  resolveName(state, address, true, out);
  return true;
}

/** Returns true if the survey needs the listing of this base directory. */
function needsListing({ config: { path } }: SurveyState, base: VPath): boolean {
  return path === null || base === path || base === parentOf(path);
}

/**
 * Adds a server to the survey.
 *
 * @param name the name or address before resolution, by which other servers refer to it
 */
function addServer(state: SurveyState, address: Address, name: string): void {
  const known = state.servers.get(address);
  if (known !== undefined) {
    known.names.add(name);
    return;
  }
  if (state.servers.size >= SERVERS_MAX) return;
  state.servers.set(address, {
    address,
    names: new Set([address, name]),
    phase: "waiting",
    firstRequestAt: 0 as MonoMs,
    needed: new Map(),
    unavailable: new Set(),
    direct: createRoute(),
    relayed: createRoute(),
    responder: null,
    unexpectedResponder: null,
    held: new Map(),
    isBalancer: false,
    canRelay: false,
    relayedBy: null,
    relayedErrors: new Map(),
    relayBackoff: { until: 0 as MonoMs, count: 0 },
    hasResponded: false,
    hasRefusedKeys: false,
    recheck: "none",
    page: null,
    aheadMs: null,
    keys: null,
    peers: new Set(),
    peerList: { kind: "deferred" },
    downloading: {},
    holdingsSource: "none",
    hasRepeatedPages: false,
    versions: null,
    refused: null,
    lastAccepted: null,
    rules: null,
    missing: null,
    unchangedSince: null,
    listings: new Map(),
  });
}

/** Returns true if a silent server is not slow, has not refused our keys, and is not seen by its peers. */
export function isDown({ isUntried, silence, refusesKeys }: SurveyedServer): boolean {
  return !isUntried && !refusesKeys && (silence?.contact ?? "unreachable") === "unreachable";
}
