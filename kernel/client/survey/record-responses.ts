/**
 * Records the responses to a survey's requests, and verifies which machine sent them.
 *
 * An address does not identify a machine. A private address may lead to an unrelated server in the client's own
 * network, and a load balancer picks a server for each connection. Every page is therefore checked against the machine
 * ID that is expected at its address.
 */
import type { Event } from "../../boundary/event.ts";
import type { Address, MachineId, MonoMs, Now, UnixMs, VPath } from "../../core/model/ids.ts";
import {
  HISTORY_ROUTE,
  machineIdFieldOf,
  type JsonPage,
  parseJsonPage,
} from "../../boundary/status/status-page-parser.ts";
import { type PageResponse, parseRelayResponse } from "../../boundary/status/relay.ts";
import { createRoute, expectedMachine, isOptionalPage, relaysFor } from "./routing.ts";
import type { SurveyPageRequest, SurveyRoute, SurveyTarget, SurveyState } from "./state.ts";

export type HttpResponseEvent = Extract<Event, { kind: "http_got" }>;

/**
 * A status page that is verified to come from the expected machine. If the page is a listing, `base` is its base
 * directory.
 */
export type AcceptedPage = {
  readonly path: string;
  readonly base: VPath | null;
  readonly page: JsonPage;
  readonly date: UnixMs | undefined;
};

const RELAYS_MAX = 8;
const UNAUTHORISED_STATUS = 401;
const RELAY_BUSY_STATUS = 503;
const BUSY_BACKOFF_MS = 250;
const BUSY_RETRIES_MAX = 20;
/** The status pages that reveal other servers. Only these pages are fetched from an address that is a load balancer. */
const DISCOVERY_PAGES = ["/status/", "/peers/", "/cluster/configs/"];

export function receiveSurveyResponse(
  state: SurveyState,
  request: SurveyPageRequest,
  event: HttpResponseEvent,
  now: Now,
): readonly AcceptedPage[] {
  const { server, pages, relay, isRecheck } = request;
  const [path = ""] = pages;
  const response: PageResponse = { ...event, page: parseJsonPage(event.body) };
  const relayed = relay === null ? null : parseRelayResponse(response.page, pages.length);
  if (isRecheck) return receiveRecheck(server, path, relay === null ? response : relayed?.[0]);
  for (const page of pages) (relay === null ? server.direct : server.relayed).inFlight.delete(page);
  if (relay === null) return receiveDirect(state, server, path, response);
  if (relayed !== null) return receiveRelayed(state, server, relay, pages, relayed);
  if (response.status === RELAY_BUSY_STATUS && server.relayBackoff.count < BUSY_RETRIES_MAX) {
    server.relayBackoff.count += 1;
    server.relayBackoff.until = (now.mono + BUSY_BACKOFF_MS) as MonoMs;
  } else failRoute(server.relayed, "retryable", response);
  return [];
}

function receiveDirect(
  state: SurveyState,
  server: SurveyTarget,
  path: string,
  response: PageResponse,
): readonly AcceptedPage[] {
  const machine = senderOf(path, response);
  if (machine !== null && !acceptResponder(state, server, machine)) {
    server.unexpectedResponder = machine;
    server.direct.state = "failed";
    server.held.clear();
  }
  if (server.unexpectedResponder !== null) return [];
  if (response.machine !== undefined && !server.canRelay) {
    server.canRelay = true;
    if (state.relays.length < RELAYS_MAX) state.relays.push(server);
  }
  const isUnidentified = server.responder === null && server.direct.inFlight.has("/status/");
  if (response.page !== null && isUnidentified && mustVerify(state, server)) {
    server.held.set(path, response);
    return [];
  }
  const released = path === "/status/" ? [...server.held] : [];
  for (const [each] of released) server.held.delete(each);
  return [[path, response] as const, ...released].flatMap(([each, itsResponse]) =>
    recordPage(server, server.direct, each, itsResponse),
  );
}

/** Records which machine responded at a server's address. Returns false if a different machine was expected there. */
function acceptResponder(state: SurveyState, server: SurveyTarget, machine: MachineId): boolean {
  if (server.responder === machine || server.isBalancer) return true;
  const isEntryPoint = state.initial.has(server.address);
  if (server.responder !== null) {
    if (!isEntryPoint) return false;
    server.isBalancer = true;
    for (const page of server.needed.keys()) if (!DISCOVERY_PAGES.includes(page)) server.needed.delete(page);
    return true;
  }
  if (mustVerify(state, server) && machine !== expectedMachine(state, server)) return false;
  server.responder = machine;
  state.hasDirectPeer ||= !isEntryPoint;
  return true;
}

/**
 * Returns true if the responder's ID must match. Without a relay, we cannot tell a wrong machine from one that was just
 * replaced.
 */
function mustVerify(state: SurveyState, server: SurveyTarget): boolean {
  return expectedMachine(state, server) !== null && relaysFor(state, server).length > 0;
}

function receiveRelayed(
  state: SurveyState,
  server: SurveyTarget,
  relay: Address,
  paths: readonly string[],
  responses: readonly PageResponse[],
): readonly AcceptedPage[] {
  const [machine] = responses.flatMap((response, at) => senderOf(paths[at] ?? "", response) ?? []);
  if (machine !== undefined && server.responder === null && machine === server.unexpectedResponder) {
    // The relay reached the same machine as the direct connection. So the address is correct, and the machine ID that
    // we expected from gossip was outdated.
    server.responder = machine;
    server.unexpectedResponder = null;
    server.direct.state = "unused";
    Object.assign(server.relayed, createRoute());
    return [];
  }
  if (machine !== undefined && server.responder !== null && machine !== server.responder) {
    server.relayed.state = "failed";
    return [];
  }
  const accepted = responses.flatMap((response, at) => {
    const path = paths[at] ?? "";
    if (response.page === null && response.status !== undefined)
      server.relayedErrors.set(path, response.status);
    return recordPage(server, server.relayed, path, response);
  });
  if (accepted.length > 0) {
    server.relayedBy = relay;
    state.hasRelayedPeer = true;
  }
  return accepted;
}

/**
 * Handles the response to a repeated request for a status page. If `/status/` now fails, the server has stopped since
 * it first responded.
 */
function receiveRecheck(
  server: SurveyTarget,
  path: string,
  response: PageResponse | undefined,
): readonly AcceptedPage[] {
  const page = response?.page ?? null;
  if (page === null && path === "/status/" && server.phase === "done") server.phase = "silent";
  const isOtherMachine = response?.machine !== undefined && response.machine !== server.page?.machine;
  return page === null || isOtherMachine ? [] : [{ path, base: null, page, date: response?.date }];
}

/**
 * Records a status page the first time that it arrives, whether directly or through a relay, and ignores later copies.
 */
function recordPage(
  server: SurveyTarget,
  route: SurveyRoute,
  path: string,
  response: PageResponse,
): readonly AcceptedPage[] {
  const base = server.needed.get(path);
  if (base === undefined) return [];
  const { page, date, status } = response;
  server.hasRefusedKeys ||= status === UNAUTHORISED_STATUS;
  const isDefinite = status !== undefined && status < 500;
  if (page !== null) {
    server.needed.delete(path);
    return [{ path, base, page, date }];
  }
  // Older servers have no history page, but a failed request must not be mistaken for an empty history.
  if (isOptionalPage(path) || (isDefinite && path.startsWith(HISTORY_ROUTE))) server.unavailable.add(path);
  else failRoute(route, isDefinite ? "failed" : "retryable", response);
  return [];
}

function failRoute(route: SurveyRoute, state: "retryable" | "failed", { timedOut }: PageResponse): void {
  if (route.state !== "failed") route.state = state;
  route.hasTimedOut ||= timedOut === true;
}

/** Returns the machine that sent a response. Older servers report their ID only in the body of `/status/`. */
function senderOf(path: string, { machine, page }: PageResponse): MachineId | null {
  return machine ?? (path === "/status/" && page !== null ? machineIdFieldOf(page) : null);
}
