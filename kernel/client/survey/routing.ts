/**
 * Decides how a survey fetches the pages that it still needs from a server.
 *
 *   direct --fails--> direct again, unless the server has refused the request --+--> done, once every page has arrived
 *                `----> through a relay, up to twice ---------------------------+--> silent, once both routes have failed
 *
 * The retry and the relayed request run in parallel, so that a firewall that drops packets costs one timeout in total,
 * not one per page or attempt. `record-responses.ts` records the results.
 */
import type { Effect } from "../../boundary/effect.ts";
import { type Address, keyOf, type MachineId, type Now } from "../../core/model/ids.ts";
import { registerOperation } from "../../boundary/pending-operations.ts";
import { firstBatch, printRelayRequest, type RelayTarget } from "../../boundary/status/relay.ts";
import { NAMED_PEERS_MAX } from "../../core/wire/messages/control-frames.ts";
import type { PeerSighting, SurveyRoute, SurveyTarget, SurveyState } from "./state.ts";

const ATTEMPTS_MAX = 2;
/**
 * Attempt limit behind a load balancer, which may pick a backend that is down or too old. Such failures are fast and
 * cheap.
 */
const BALANCED_ATTEMPTS_MAX = 5;
/**
 * If peers have been reachable only through relays so far, a direct request gets this long before we also try a relay.
 */
const HEAD_START_MS = 250;
const DOWN_SERVER_TIMEOUT_MS = 500;

export function createRoute(): SurveyRoute {
  return { inFlight: new Set(), attempts: 0, state: "unused", hasTimedOut: false };
}

/** Returns true for pages that a server may fail to provide and still count as responsive. */
export function isOptionalPage(page: string): boolean {
  return page === "/configs/" || page === "/cluster/configs/";
}

/**
 * Sends the status page requests that are due for one server. If none remain, marks the server as `done`, or as
 * `silent` if it did not respond.
 */
export function advanceSurveyRequests(
  state: SurveyState,
  server: SurveyTarget,
  now: Now,
  out: Effect[],
): void {
  if (server.holdingsSource === "history" && missingPages(server).length === 0)
    fallBackToListings(state, server);
  // Compare the set sizes before calling `missingPages`, which is slow: this runs on every event, and a server may have
  // thousands of listings.
  if (server.needed.size <= server.unavailable.size && missingPages(server).length === 0) {
    if (server.peerList.kind === "deferred") return;
    const outdated = server.isBalancer || server.hasRepeatedPages ? [] : findOutdatedPages(server);
    if (outdated.length === 0) return finishServer(state, server, "done");
    server.hasRepeatedPages = true;
    for (const page of outdated) server.needed.set(page, null);
  }
  if (hasUsedHeadStart(state, server, now) && isAlias(state, server))
    return finishServer(state, server, "silent");
  const isStillDown = !server.hasResponded && state.config.down?.includes(server.address) === true;
  if (isStillDown && now.mono - server.firstRequestAt >= DOWN_SERVER_TIMEOUT_MS)
    return finishServer(state, server, "silent");
  advanceDirect(state, server, out);
  const isRelaying = advanceRelayed(state, server, now, out);
  if (isRelaying || !hasFailed(server.direct)) return;
  const isComplete = server.holdingsSource !== "history" && missingPages(server).every(isOptionalPage);
  if (isComplete && server.peerList.kind === "deferred") return;
  finishServer(state, server, isComplete ? "done" : "silent");
}

/** Returns the pages that must be fetched once more, because the server may have changed before it served the others. */
function findOutdatedPages({ holdingsSource, listings, versions, page }: SurveyTarget): readonly string[] {
  // A listing also names images that are still downloading, so one that `/downloading/` has missed would look complete.
  const hasListings = holdingsSource === "listings" && listings.size > 0;
  // Only the status page says how a hook has failed.
  const hasUnexplainedFailure = versions?.some(
    ({ isPresent, afterFailed, image }) =>
      isPresent &&
      afterFailed &&
      page?.problems.some(({ code, fields }) => code === "after_failed" && fields.image === image) === false,
  );
  return [...(hasListings ? ["/downloading/"] : []), ...(hasUnexplainedFailure === true ? ["/status/"] : [])];
}

/** The history page has no holdings if the server is older, or the path is a base directory or is not configured. */
function fallBackToListings({ config: { path } }: SurveyState, server: SurveyTarget): void {
  const isIrrelevant = server.isBalancer || (path !== null && server.keys?.has(`/${keyOf(path)}`) === false);
  server.holdingsSource = isIrrelevant ? "none" : "listings";
  if (!isIrrelevant) server.needed.set("/downloading/", null).set("/base-dirs/", null);
}

/** Fetches a status page from a server again, the same way as before: directly or through the same relay. */
export function refetchPage(state: SurveyState, server: SurveyTarget, page: string, out: Effect[]): void {
  if (!server.isBalancer) sendPageRequest(state, server, [page], server.relayedBy, true, out);
}

/**
 * Returns true once each route has been tried. We do not wait for a relay to a server that its peers report as silent.
 */
export function isPastFirstAttempts(state: SurveyState, server: SurveyTarget): boolean {
  const { phase, direct, relayed } = server;
  if (phase !== "asked") return phase !== "waiting";
  const awaitsRelay = relayed.state === "working" && (relayed.attempts === 1 || server.relayedBy !== null);
  return (
    (direct.attempts > 1 || direct.state === "failed") && (!awaitsRelay || isReportedSilent(state, server))
  );
}

function advanceDirect(state: SurveyState, server: SurveyTarget, out: Effect[]): void {
  const { direct } = server;
  if (direct.state === "retryable" && direct.inFlight.size === 0) {
    const attemptsMax = server.hasResponded && !direct.hasTimedOut ? BALANCED_ATTEMPTS_MAX : ATTEMPTS_MAX;
    if (direct.attempts < attemptsMax && !isAlias(state, server)) beginAttempt(server, direct);
    else direct.state = "failed";
  }
  if (direct.state === "unused") beginAttempt(server, direct);
  const isAllInFlight = direct.inFlight.size >= Math.max(1, server.needed.size - server.unavailable.size);
  if (direct.state !== "working" || isAllInFlight) return;
  for (const page of missingPages(server))
    if (!direct.inFlight.has(page) && !server.held.has(page))
      sendPageRequest(state, server, [page], null, false, out);
}

/** Sends the next request to a server through a relay, if one is due. Returns true if relaying may still succeed. */
function advanceRelayed(state: SurveyState, server: SurveyTarget, now: Now, out: Effect[]): boolean {
  const { relayed } = server;
  if (relayed.inFlight.size > 0) return true;
  if (relayed.state === "failed" || (relayed.state === "unused" && !needsRelay(state, server, now)))
    return false;
  const relays = relaysFor(state, server);
  if (relayed.state === "retryable") {
    const isBalanced = !relayed.hasTimedOut && relays.some(({ isBalancer }) => isBalancer);
    const isDown = relayed.hasTimedOut && isReportedSilent(state, server);
    if (isDown || relayed.attempts >= (isBalanced ? BALANCED_ATTEMPTS_MAX : ATTEMPTS_MAX)) {
      relayed.state = "failed";
      return false;
    }
  }
  if (relays.length === 0) return false;
  if (now.mono < server.relayBackoff.until) return true;
  if (relayed.state !== "working") beginAttempt(server, relayed);
  const relay = relays[(relayed.attempts - 1) % relays.length];
  if (relay !== undefined)
    sendPageRequest(state, server, firstBatch(missingPages(server)), relay.address, false, out);
  return true;
}

function needsRelay(state: SurveyState, server: SurveyTarget, now: Now): boolean {
  const { direct } = server;
  if (server.isBalancer || isAlias(state, server)) return false;
  if (hasUsedHeadStart(state, server, now) || state.unheardWait?.isRelaying === true) return true;
  if (state.config.prefersDirect === true) return direct.state === "failed";
  // A server that has sent some pages directly is reachable, so exhaust the direct retries before using a relay.
  if (server.responder !== null) return direct.state === "failed";
  return direct.state !== "working" || direct.attempts > 1;
}

function hasUsedHeadStart(state: SurveyState, server: SurveyTarget, now: Now): boolean {
  if (!state.hasRelayedPeer || state.hasDirectPeer) return false;
  return (
    !server.hasResponded &&
    !state.initial.has(server.address) &&
    now.mono - server.firstRequestAt >= HEAD_START_MS
  );
}

function beginAttempt(server: SurveyTarget, route: SurveyRoute): void {
  route.attempts += 1;
  route.state = "working";
  route.hasTimedOut = false;
  server.unavailable.clear();
  // Fetch `/downloading/` again. A listing also names images that are still downloading, so an outdated list of
  // downloads could make them look complete.
  if (server.holdingsSource === "listings" && !server.isBalancer) server.needed.set("/downloading/", null);
}

function sendPageRequest(
  state: SurveyState,
  server: SurveyTarget,
  pages: readonly string[],
  relay: Address | null,
  isRecheck: boolean,
  out: Effect[],
): void {
  const route = relay === null ? server.direct : server.relayed;
  if (!isRecheck) for (const page of pages) route.inFlight.add(page);
  const op = registerOperation(state, { kind: "pages", server, pages, relay, isRecheck });
  const isRetry = route.attempts > 1;
  if (relay !== null) {
    const path = printRelayRequest({ ...relayTargetOf(state, server), pages, isRetry });
    out.push({ kind: "http_get", op, address: relay, path, extendedTimeout: true });
    return;
  }
  const timeout = isRetry && !isReportedSilent(state, server) ? ({ extendedTimeout: true } as const) : {};
  const { address } = server;
  const peers = state.initial.has(address) ? { peersMax: NAMED_PEERS_MAX } : {};
  out.push({ kind: "http_get", op, address, path: pages[0] ?? "/", ...timeout, ...peers });
}

/** Ends the survey of one server as `done` or `silent` (unresponsive), and cancels its remaining requests. */
export function finishServer(state: SurveyState, server: SurveyTarget, phase: "done" | "silent"): void {
  server.phase = phase;
  if (server.direct.inFlight.size + server.relayed.inFlight.size === 0) return;
  for (const [op, request] of state.waiting)
    if (request.kind === "pages" && request.server === server && !request.isRecheck) state.waiting.delete(op);
}

function missingPages({ needed, unavailable }: SurveyTarget): readonly string[] {
  return [...needed.keys()].filter((page) => !unavailable.has(page));
}

function hasFailed({ state, inFlight }: SurveyRoute): boolean {
  return state === "failed" && inFlight.size === 0;
}

/**
 * Returns the servers that can relay to this one. The peer that saw it last comes first, because it can probably reach
 * it.
 */
export function relaysFor(state: SurveyState, server: SurveyTarget): readonly SurveyTarget[] {
  const witness = sightingOf(state, server)?.by;
  // If the relay responds at several addresses, prefer the first, which is the one that the user gave.
  const first =
    state.relays.find(({ responder, isBalancer }) => !isBalancer && responder === witness?.responder) ??
    witness;
  const all = new Set([...(first?.canRelay === true ? [first] : []), ...state.relays]);
  all.delete(server);
  return [...all];
}

export function relayTargetOf(state: SurveyState, server: SurveyTarget): RelayTarget {
  const listed = [...server.names].find((name) => state.reportedAddresses.has(name)) as Address | undefined;
  return { address: listed ?? server.address, machine: server.responder ?? expectedMachine(state, server) };
}

/**
 * Returns the machine ID that peers report at this address. Returns null for an entry point, which is trusted as given.
 */
export function expectedMachine(state: SurveyState, server: SurveyTarget): MachineId | null {
  return state.initial.has(server.address) ? null : (sightingOf(state, server)?.machine ?? null);
}

export function sightingOf({ sightings }: SurveyState, { names }: SurveyTarget): PeerSighting | undefined {
  return [...names].flatMap((name) => sightings.get(name) ?? [])[0];
}

function isReportedSilent({ silent }: SurveyState, { names }: SurveyTarget): boolean {
  return [...names].some((name) => silent.has(name));
}

/**
 * Returns true if the expected machine has already responded at another address, for example through a port forward.
 */
function isAlias(state: SurveyState, server: SurveyTarget): boolean {
  const machine = expectedMachine(state, server);
  const known = machine === null ? undefined : state.byMachine.get(machine);
  if (known === undefined || known === server || known.phase !== "done" || known.isBalancer) return false;
  return server.responder === null && ![...server.names].some((name) => state.duplicateIdAddresses.has(name));
}
