/**
 * Exponential backoff of a connection's timeout for block requests, like TCP's retransmission timeout.
 *
 * If a link needs longer than the timeout for a response, every response is discarded as late and every retry lengthens
 * the queue, so a fixed timeout would stall the download permanently. The timeout grows only when a response follows
 * a timeout. A source that stays silent is therefore replaced as quickly as ever.
 */
import type { ConnId, MonoMs } from "../core/model/ids.ts";
import type { RequestId } from "../core/wire/messages/message-types.ts";
import type { ConnectionTable } from "./connections.ts";

const TIMEOUT_FACTOR_MAX = 8;

export function blockTimeoutMsOf<Tag>({ conns, limits }: ConnectionTable<Tag>, id: ConnId | null): number {
  return limits.requestMs * (id === null ? 1 : (conns.get(id)?.timeoutFactor ?? 1));
}

/** Doubles the timeout if a request has timed out since the last response. Call it for late responses too. */
export function backOffTimeout<Tag>({ conns }: ConnectionTable<Tag>, id: ConnId): void {
  const conn = conns.get(id);
  if (conn?.hasTimedOut !== true) return;
  conn.hasTimedOut = false;
  conn.timeoutFactor = Math.min(TIMEOUT_FACTOR_MAX, 2 * conn.timeoutFactor);
}

/** Restores the normal timeout if the response to this request has arrived well within it. */
export function resetTimeoutIfPrompt<Tag>(
  { conns, limits }: ConnectionTable<Tag>,
  id: ConnId,
  request: RequestId,
  now: MonoMs,
): void {
  const conn = conns.get(id);
  const sentAt = conn?.calls.get(request)?.sentAt ?? -Infinity;
  if (conn !== undefined && now - sentAt < limits.requestMs / 2) conn.timeoutFactor = 1;
}
