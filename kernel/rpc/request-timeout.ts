/**
 * Adapts a connection's timeout for block requests to its measured response times, like TCP's retransmission timeout.
 *
 * With a fixed timeout, a slow link or a busy source would have every request repeated, and every retry would lengthen
 * the queue. Only responses raise the timeout, including late ones. A source that stays silent is therefore replaced as
 * quickly as ever.
 */
import type { ConnId, MonoMs } from "../core/model/ids.ts";
import type { RequestId } from "../core/wire/messages/message-types.ts";
import type { ConnectionTable } from "./connections.ts";

/** The timeout is this multiple of the slowest recent response, between 1 and `TIMEOUT_FACTOR_MAX` times `requestMs`. */
const RESPONSE_TIME_FACTOR = 3;
const TIMEOUT_FACTOR_MAX = 8;
/** Each faster response lowers the estimate by this factor, so that one small response does not reset it. */
const DECAY = 0.75;

export function blockTimeoutMsOf<Tag>({ conns, limits }: ConnectionTable<Tag>, id: ConnId | null): number {
  const measuredMs = RESPONSE_TIME_FACTOR * (id === null ? 0 : (conns.get(id)?.slowestResponseMs ?? 0));
  return Math.min(TIMEOUT_FACTOR_MAX * limits.requestMs, Math.max(limits.requestMs, measuredMs));
}

/** Records the response time of a request whose response has just arrived. */
export function recordResponseTime<Tag>(
  { conns }: ConnectionTable<Tag>,
  id: ConnId,
  request: RequestId,
  now: MonoMs,
): void {
  const conn = conns.get(id);
  const sentAt = conn?.calls.get(request)?.sentAt ?? null;
  if (conn === undefined || sentAt === null) return;
  conn.slowestResponseMs = Math.max(now - sentAt, Math.floor(DECAY * conn.slowestResponseMs));
}
