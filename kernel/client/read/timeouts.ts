/**
 * Timeouts for unresponsive servers, which may be suspended, swapped out or overloaded.
 *
 * The reader moves on from an unresponsive server, and returns to it if no other server responds. A server that refuses
 * the connection is not retried.
 */
import type { Effect } from "../../boundary/effect.ts";
import type { MonoMs, Now } from "../../core/model/ids.ts";
import {
  READ_RESPONSE_TIMEOUT_MS,
  abandonCurrentServer,
  type ReaderState,
  type ReaderRequestTag,
} from "./state.ts";

export function abandonUnresponsiveServer(state: ReaderState, out: Effect[]): void {
  const address = state.conn === null ? undefined : state.links.conns.get(state.conn)?.address;
  if (address === undefined) return;
  state.unresponsive.servers.push(address);
  state.links.failures.delete(address); // the timeout was enough of a backoff
  abandonCurrentServer(state, "unreachable", "no response", out);
}

/**
 * Extends the response timeout. On a retry only a block does so, or a server that sends just its index would be retried
 * forever.
 */
export function extendResponseTimeout(
  { unresponsive }: ReaderState,
  { what }: ReaderRequestTag,
  now: Now,
): void {
  if (typeof what === "number") unresponsive.isRetrying = false;
  if (!unresponsive.isRetrying) unresponsive.until = (now.mono + READ_RESPONSE_TIMEOUT_MS) as MonoMs;
}

/**
 * Queues an unresponsive server for a retry once the last connection has closed. Returns false if there will be no
 * retry.
 */
export function retryUnresponsiveServer(state: ReaderState, now: Now): boolean {
  const { unresponsive, links, untried } = state;
  if (unresponsive.servers.length === 0 || !mayKeepWaiting(state, now)) return false;
  unresponsive.isRetrying = true;
  if (links.conns.size === 0) untried.push(...unresponsive.servers.splice(0, 1));
  return true;
}

/**
 * Returns true if we should keep waiting for the only known server, because a new request would just restart its work.
 */
export function awaitsOnlyServer(state: ReaderState, now: Now): boolean {
  const isOnly = state.initial.size === 1 && state.resolving === 0 && state.discovered.names.size === 0;
  return isOnly && mayKeepWaiting(state, now);
}

/**
 * Returns true if unresponsive servers are still worth waiting for. This never applies to a mount, which has its own
 * timeouts.
 */
function mayKeepWaiting({ config, unresponsive, failures }: ReaderState, now: Now): boolean {
  if (config.wanted.kind === "blocks" || now.mono >= unresponsive.until) return false;
  return failures.every(({ code }) => code === "unreachable");
}
