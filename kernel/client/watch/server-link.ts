/**
 * Keeps the reports of one server up to date, for all paths that are watched there, over one connection.
 *
 *   idle -> dialling -> pushing: one `Watch` request is always outstanding
 *                   \-> polling: the server does not have the feature, or has refused the connection or the request
 *
 * A refused handshake has no reason, and neither has a redial that is closed before its first response. Polling then finds out whether
 * the server is down, is full or rejects the user's keys.
 */
import type { Effect } from "../../boundary/effect.ts";
import type { Event } from "../../boundary/event.ts";
import type { PageResponse } from "../../boundary/status/relay.ts";
import { parseJsonPage } from "../../boundary/status/status-page-parser.ts";
import { unreachable } from "../../core/base/assert.ts";
import { commonFeatures } from "../../core/features/feature.ts";
import { parseFeaturesHeader } from "../../core/features/handshake-header.ts";
import type { Address, ConnId, OpId } from "../../core/model/ids.ts";
import { decodeFrame, encodeFrame } from "../../core/wire/messages/frame-codec.ts";
import { WATCH_BATCH_MAX, type WatchReport } from "../../core/wire/messages/watch-types.ts";
import {
  type Feed,
  isDue,
  type RunningPoll,
  type ServerLink,
  takeId,
  type Transport,
  type WatchedPath,
  type WatcherState,
} from "./state.ts";
import { recordRemoval } from "./subscription-status.ts";
import { createPollMemory, pollDelayMs, pollServer } from "./version-poller.ts";

/** The interval between attempts to reach a server while a path has no other, and while all paths have one. */
export const RETRY_MS = { urgent: 1_000, background: 5_000 };
/** How long to poll a server that has declined to push, before offering it again. */
const RENEGOTIATION_MS = 300_000;
/** Several heartbeats. The transport detects a frozen process or a dead link sooner. */
const RESPONSE_TIMEOUT_MS = 15_000;
/** A poll of one unchanged path takes this many pages. */
const PAGES_PER_POLL = 2;

export type StepContext = { readonly state: WatcherState; readonly now: number; readonly out: Effect[] };
type Pushing = Extract<Transport, { kind: "pushing" }>;
type Polling = Extract<Transport, { kind: "polling" }>;

export function createLink(address: Address): ServerLink {
  const transport = { kind: "idle" } as const;
  return {
    address,
    feeds: new Map(),
    transport,
    isIsolated: false,
    dialledAt: -Infinity,
    failure: null,
    search: null,
  };
}

export function createFeed(watched: WatchedPath): Feed {
  return { watched, report: null, hasNewPeers: false, requested: 0, confirmed: 0 };
}

export function closeLink(link: ServerLink, out: Effect[]): void {
  if ("conn" in link.transport) out.push({ kind: "close", conn: link.transport.conn });
  link.transport = { kind: "idle" };
}

/** Applies an event if it belongs to this link. */
export function handleLinkEvent(context: StepContext, link: ServerLink, event: Event): void {
  const [{ state, now }, { transport }] = [context, link];
  if (event.kind === "http_got" && transport.kind === "polling" && transport.running?.op === event.op) {
    const { body, ...info } = event;
    return resumePoll(context, link, transport, transport.running, { ...info, page: parseJsonPage(body) });
  }
  if (!("conn" in event && "conn" in transport) || event.conn !== transport.conn) return;
  if (event.kind === "conn_open") {
    if (!commonFeatures(state.config.features, parseFeaturesHeader(event.offer)).includes("watch"))
      return startPolling(context, link, RENEGOTIATION_MS);
    const deadline = now + RESPONSE_TIMEOUT_MS;
    link.transport = { kind: "pushing", conn: event.conn, added: new Set(), requests: [], deadline };
  } else if (event.kind === "conn_closed") {
    link.transport = { kind: "idle" };
    if (transport.kind === "pushing" && link.failure === null) fail(context, link, "lost");
    else if (event.why === "silent") fail(context, link, "timeout");
    else startPolling(context, link, RETRY_MS.background);
  } else if (transport.kind === "pushing") {
    if (event.kind === "arriving") transport.deadline = now + RESPONSE_TIMEOUT_MS;
    if (event.kind === "frame") handleFrame(context, link, transport, event.bytes);
  }
}

function handleFrame(context: StepContext, link: ServerLink, transport: Pushing, bytes: Uint8Array): void {
  const decoded = decodeFrame(bytes);
  const message = decoded.ok ? decoded.message : null;
  if (message !== null && message.kind !== "response") return;
  const [request, response] = [transport.requests.shift(), message?.response];
  if (response?.type === "Error" && response.text === "too_many_watches")
    return startPolling(context, link, RENEGOTIATION_MS);
  if (
    response?.type !== "Watch" ||
    request === undefined ||
    request.id !== message?.id ||
    !request.feeds.every(({ watched }) => response.report.paths.has(watched.path))
  )
    return startPolling(context, link, RETRY_MS.background); // A report may be lost, and the server would not repeat it.
  transport.deadline = context.now + RESPONSE_TIMEOUT_MS;
  applyReport(link, request, response.report);
}

function applyReport(
  link: ServerLink,
  request: { readonly feeds: readonly Feed[]; readonly generation: number },
  { isIsolated, paths }: WatchReport,
): void {
  link.failure = null;
  link.isIsolated = isIsolated;
  for (const feed of request.feeds) feed.confirmed = request.generation;
  for (const [path, report] of paths) {
    const feed = link.feeds.get(path);
    if (feed === undefined) continue;
    recordRemoval(feed, report);
    feed.report = report;
    feed.hasNewPeers = true;
  }
}

function fail(
  { now, out }: StepContext,
  link: ServerLink,
  cause: NonNullable<ServerLink["failure"]>["cause"],
): void {
  closeLink(link, out);
  link.failure = { cause, at: now };
  for (const feed of link.feeds.values()) feed.report = null;
}

function startPolling({ now, out }: StepContext, link: ServerLink, durationMs: number): void {
  closeLink(link, out);
  const memory = createPollMemory();
  link.transport = { kind: "polling", memory, redialAt: now + durationMs, pollAt: now, running: null };
}

/** Fails a link whose server has stopped responding. */
export function expireLink(context: StepContext, link: ServerLink): void {
  if (link.transport.kind === "pushing" && isDue(context.state, link.transport.deadline, context.now))
    fail(context, link, link.failure === null ? "lost" : "timeout");
}

/** Dials, requests or polls, as the link's feeds require. */
export function advanceLink(context: StepContext, link: ServerLink): void {
  const [{ state, now }, { transport }, feeds] = [context, link, [...link.feeds.values()]];
  switch (transport.kind) {
    case "idle": {
      const isUrgent = feeds.some(({ watched }) => watched.source === null);
      if (isDue(state, link.dialledAt + RETRY_MS[isUrgent ? "urgent" : "background"], now))
        dial(context, link);
      return;
    }
    case "dialling":
      return; // The transport has a timeout, which excludes the time of a prompt.
    case "pushing":
      return sendRequest(context, link, transport, feeds);
    case "polling": {
      if (transport.running !== null || !(feeds.some(needsRequest) || isDue(state, transport.pollAt, now)))
        return;
      if (now >= transport.redialAt) return dial(context, link);
      const { generation } = state;
      for (const feed of feeds) feed.requested = generation;
      const previous = new Map(feeds.map(({ watched, report }) => [watched.path, report]));
      const routine = pollServer(transport.memory, previous, now);
      transport.running = { routine, feeds, generation, startedAt: now, pages: 0, op: null };
      return resumePoll(context, link, transport, transport.running, { page: null });
    }
    default:
      return unreachable(transport);
  }
}

/** A new subscription must start from the present version, so it cannot use a report that was requested before it. */
function needsRequest({ requested, watched }: Feed): boolean {
  return requested < watched.generation;
}

export function dial(
  { state, now, out }: StepContext,
  link: ServerLink,
  options: { readonly isFresh?: true } = {},
): void {
  const conn = takeId(state) as ConnId;
  link.transport = { kind: "dialling", conn };
  link.dialledAt = now;
  for (const feed of link.feeds.values()) feed.requested = 0;
  out.push({ kind: "dial", conn, address: link.address, ...options });
}

/** Keeps one request outstanding. A second one changes the set of paths, and makes the server respond to the first. */
function sendRequest(
  { state, out }: StepContext,
  link: ServerLink,
  transport: Pushing,
  all: readonly Feed[],
): void {
  const { conn, added, requests } = transport;
  const feeds = all.filter(needsRequest).slice(0, WATCH_BATCH_MAX);
  const remove = [...added].filter((path) => !link.feeds.has(path)).slice(0, WATCH_BATCH_MAX);
  if (requests.length >= (feeds.length + remove.length > 0 ? 2 : 1)) return;
  const [id, add] = [takeId(state), feeds.map(({ watched }) => watched.path)];
  for (const feed of feeds) feed.requested = state.generation;
  for (const path of add) added.add(path);
  for (const path of remove) added.delete(path);
  requests.push({ id, feeds, generation: state.generation });
  const bytes = encodeFrame({ kind: "request", id, request: { type: "Watch", add, remove } });
  out.push({ kind: "send_frame", conn, bytes, told: false });
}

function resumePoll(
  context: StepContext,
  link: ServerLink,
  transport: Polling,
  poll: RunningPoll,
  response: PageResponse,
): void {
  const { state, now, out } = context;
  const next = poll.routine.next(response);
  if (next.done !== true) {
    poll.op = takeId(state) as OpId;
    poll.pages += 1;
    return void out.push({
      kind: "http_get",
      op: poll.op,
      address: link.address,
      path: next.value,
      isOneOff: true,
    });
  }
  if (next.value === null) return fail(context, link, response.timedOut === true ? "timeout" : "unreachable");
  transport.running = null;
  transport.pollAt = now + pollDelayMs(Math.ceil(((now - poll.startedAt) * PAGES_PER_POLL) / poll.pages));
  applyReport(link, poll, next.value);
}
