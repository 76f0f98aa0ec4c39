/**
 * Adapts a connection's timeout for block requests to its measured response times, like TCP's retransmission timeout.
 *
 * With a fixed timeout, a slow link or a busy source would have every request repeated, and every retry would lengthen
 * the queue. Only responses raise the timeout, including late ones. A source that stays silent is therefore replaced as
 * quickly as ever.
 *
 * The timeout has a maximum, and a request cannot be cancelled. While late responses are arriving, a connection that still owes
 * some therefore gets no new block requests. Otherwise the queue would grow until every response came too late to be used.
 * A late response on any connection counts, because the slow link may be our own.
 */
import type { ConnId, MonoMs } from "../core/model/ids.ts";
import type { RequestId } from "../core/wire/messages/message-types.ts";
import { type ConnectionTable, LATE_RESPONSE_MS } from "./connections.ts";

/** The timeout is this multiple of the slowest recent response, between 1 and `TIMEOUT_FACTOR_MAX` times `requestMs`. */
const RESPONSE_TIME_FACTOR = 3;
const TIMEOUT_FACTOR_MAX = 8;
/** Each faster response lowers the estimate by this factor, so that one small response does not reset it. */
const DECAY = 0.75;

export function blockTimeoutMsOf<Tag>({ conns, limits }: ConnectionTable<Tag>, id: ConnId | null): number {
  const measuredMs = RESPONSE_TIME_FACTOR * (id === null ? 0 : (conns.get(id)?.slowestResponseMs ?? 0));
  return Math.min(TIMEOUT_FACTOR_MAX * limits.requestMs, Math.max(limits.requestMs, measuredMs));
}

/** Returns true if late responses are arriving, and this connection still owes one. */
export function hasBacklog<Tag>(table: ConnectionTable<Tag>, id: ConnId, now: MonoMs): boolean {
  if (now >= table.backlogUntil) return false;
  return [...(table.conns.get(id)?.calls.values() ?? [])].some(({ isLate }) => isLate);
}

/** Records the response time of a request whose response has just arrived. A request that is no longer known is late too. */
export function recordResponseTime<Tag>(
  table: ConnectionTable<Tag>,
  id: ConnId,
  request: RequestId,
  now: MonoMs,
): void {
  const conn = table.conns.get(id);
  const { sentAt, isLate } = conn?.calls.get(request) ?? { sentAt: null, isLate: true };
  if (isLate) table.backlogUntil = (now + LATE_RESPONSE_MS) as MonoMs;
  if (conn === undefined || sentAt === null) return;
  conn.slowestResponseMs = Math.max(now - sentAt, Math.floor(DECAY * conn.slowestResponseMs));
}
