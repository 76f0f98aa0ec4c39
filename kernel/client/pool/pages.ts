/**
 * Fetches status pages over the multiplexed connection to their server, and over HTTP from an older one.
 *
 *   queued -> sent with the other queued pages -> response | timeout
 *
 * Callers that want the same page share a request, but only one that has not been sent yet. Nothing is cached, so a page
 * always shows a state that the server had after its caller asked.
 *
 * A page may wait behind the streams' data. Its timeout therefore counts only the time in which the server sends nothing,
 * and a connection that carries large frames is left to the transport, which detects a dead one.
 */
import type { Effect } from "../../boundary/effect.ts";
import type { Event } from "../../boundary/event.ts";
import type { ConnId, UnixMs } from "../../core/model/ids.ts";
import {
  type ControlMessage,
  encodeControlFrame,
  PAGE_TOO_LARGE,
  PAGES_IN_FLIGHT_MAX,
  TARGET_LENGTH_MAX,
} from "../../core/wire/messages/control-frames.ts";
import {
  dial,
  findShared,
  hasPages,
  isMultiplexed,
  mayMultiplex,
  releaseIfIdle,
  sendFrame,
} from "./connections.ts";
import {
  type Connection,
  type ConnectionPool,
  deliver,
  type Lease,
  type PageRequest,
  scheduleWake,
} from "./state.ts";

/** Timeouts advance in steps. A step that is late by more than `LATE_MS` shows that this process was not running. */
const TICK_MS = 250;
const LATE_MS = 100;
/** The limit for a page on a busy connection, and the time for which a large frame may delay others. */
const BUSY_TIMEOUT_MS = 20_000;
const BULK_DELAY_MS = 10_000;

/** The headers of an upgrade request may have 8 KiB, and include the proof of the user's keys. */
const EARLY_TARGETS_LENGTH_MAX = 1_000;

type PageOutcome = Omit<Extract<Event, { kind: "http_got" }>, "kind" | "op">;

/** Returns the connection that carries the request, if any. */
export function requestPage(
  pool: ConnectionPool,
  lease: Lease,
  { op, address, path: target, extendedTimeout, isOneOff }: Extract<Effect, { kind: "http_get" }>,
): Connection | null {
  const timeoutMs = extendedTimeout === true ? 2 * lease.pageMs : lease.pageMs;
  const page = { lease, op, address, target, timeoutMs, silentMs: 0, waitedMs: 0, mayRepeat: false };
  const shared = findShared(pool, address);
  const isOpen = shared !== undefined && shared.opened !== null;
  // The peers of an older server are probably older too, and a WebSocket to each would be wasted.
  const isOlder = !pool.hasMultiplexed && [...pool.olderAt.keys()].some((each) => !mayMultiplex(pool, each));
  const wantsHttp =
    isOneOff === true ? !isOpen || shared.streams.size === 0 : isOlder || !mayMultiplex(pool, address);
  if (wantsHttp || target.length > TARGET_LENGTH_MAX) {
    fetchOverHttp(pool, page);
    return null;
  }
  const connection = shared ?? dial(pool, address, lease.caller);
  queuePage(pool, connection, { ...page, mayRepeat: isOpen });
  return connection;
}

export function queuePage(pool: ConnectionPool, { queuedPages }: Connection, page: PageRequest): void {
  if (![...pool.connections.values()].some(hasPages)) pool.tickedAt = pool.now;
  const waiting = queuedPages.get(page.target);
  if (waiting === undefined) queuedPages.set(page.target, [page]);
  else waiting.push(page);
  scheduleWake(pool, pool.tickedAt + TICK_MS);
}

export function fetchOverHttp({ actions }: ConnectionPool, page: PageRequest, spentMs = 0): void {
  if (!page.lease.hasEnded) actions.push({ kind: "http_get", page, timeoutMs: page.timeoutMs - spentMs });
}

export function completePage(pool: ConnectionPool, { lease, op }: PageRequest, outcome: PageOutcome): void {
  deliver(pool, lease, { kind: "http_got", op, ...outcome });
}

export function canSendPages(connection: Connection): boolean {
  const { queuedPages, sentPages } = connection;
  return queuedPages.size > 0 && sentPages.size < PAGES_IN_FLIGHT_MAX && isMultiplexed(connection);
}

/** Requests the queued pages in one message, as far as the server's limit allows. */
export function sendQueuedPages(pool: ConnectionPool, connection: Connection): void {
  const frame = canSendPages(connection) ? takeRequestFrame(connection, Infinity) : null;
  if (frame !== null) sendFrame(pool, connection, frame);
}

/**
 * Returns the request that travels with a dial's upgrade request, which saves a round trip. An older server ignores it. A dial
 * that has to start again, for example with TLS, gets the same one.
 */
export function takeEarlyFrame({ connections, features }: ConnectionPool, conn: ConnId): Uint8Array | null {
  const connection = connections.get(conn);
  if (connection === undefined || !features.includes("multiplex")) return null;
  return (connection.earlyFrame ??= takeRequestFrame(connection, EARLY_TARGETS_LENGTH_MAX));
}

function takeRequestFrame(connection: Connection, lengthMax: number): Uint8Array | null {
  const { queuedPages, sentPages, nextPage: first } = connection;
  const targets: string[] = [];
  let length = 0;
  for (const [target, waiting] of queuedPages) {
    length += target.length;
    if (sentPages.size >= PAGES_IN_FLIGHT_MAX || length > lengthMax) break;
    queuedPages.delete(target);
    sentPages.set(connection.nextPage++, waiting);
    targets.push(target);
  }
  return targets.length === 0 ? null : encodeControlFrame({ kind: "GetPages", first, targets });
}

export function receivePage(
  pool: ConnectionPool,
  connection: Connection,
  { id, status, machine, date, body }: Extract<ControlMessage, { kind: "Page" }>,
): void {
  const waiting = connection.sentPages.get(id) ?? [];
  connection.sentPages.delete(id);
  const content =
    status === 200 ? { body, ...(date !== undefined && { date: date as UnixMs }) } : { body: null };
  for (const page of waiting)
    if (status === PAGE_TOO_LARGE) fetchOverHttp(pool, page);
    else completePage(pool, page, { status, ...(machine && { machine }), ...content });
  releaseIfIdle(pool, connection);
}

/** Removes and returns the selected pages of a connection. */
export function takePages(
  { queuedPages, sentPages }: Connection,
  isSelected: (page: PageRequest) => boolean = () => true,
): readonly PageRequest[] {
  const taken: PageRequest[] = [];
  const keep = (page: PageRequest): boolean => !(isSelected(page) && taken.push(page) > 0);
  for (const [id, waiting] of sentPages) sentPages.set(id, waiting.filter(keep));
  for (const [target, waiting] of queuedPages) {
    const kept = waiting.filter(keep);
    if (kept.length === 0) queuedPages.delete(target);
    else queuedPages.set(target, kept);
  }
  return taken;
}

export function expirePages(pool: ConnectionPool): void {
  const { now, tickedAt } = pool;
  const elapsedMs = Math.min(now - tickedAt, TICK_MS + LATE_MS);
  pool.tickedAt = now;
  for (const connection of [...pool.connections.values()].filter(hasPages)) {
    const { opened, isUpgrading, activeAt, bulkAt } = connection;
    const isSilent = opened === null || (activeAt < tickedAt && now - bulkAt >= BULK_DELAY_MS);
    const expired = takePages(connection, (page) => {
      if (opened === null && !isUpgrading) return false;
      page.waitedMs += elapsedMs;
      page.silentMs = isSilent ? page.silentMs + elapsedMs : 0;
      return page.silentMs >= page.timeoutMs || page.waitedMs >= Math.max(page.timeoutMs, BUSY_TIMEOUT_MS);
    });
    for (const page of expired) completePage(pool, page, { body: null, timedOut: true });
    // A retry gets a new connection, which a load balancer may send to another server.
    if (expired.length > 0 && opened !== null) connection.isStalled = true;
    if (hasPages(connection)) scheduleWake(pool, now + TICK_MS);
    else releaseIfIdle(pool, connection);
  }
}
