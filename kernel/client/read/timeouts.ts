/**
 * Timeouts for unresponsive servers, which may be suspended, swapped out or overloaded.
 *
 * The reader moves on from an unresponsive server, and returns to it if no other server responds. A server that refuses
 * the connection is not retried.
 */
import type { MonoMs } from "../../core/model/ids.ts";
import {
  READ_RESPONSE_TIMEOUT_MS,
  abandonCurrentServer,
  type ReaderState,
  type ReaderRequestTag,
} from "./state.ts";

export function abandonUnresponsiveServer(state: ReaderState): void {
  const address = state.conn === null ? undefined : state.links.conns.get(state.conn)?.address;
  if (address === undefined) return;
  state.unresponsive.servers.push(address);
  state.links.failures.delete(address); // the timeout was enough of a backoff
  abandonCurrentServer(state, "unreachable", "no response");
}

/**
 * Extends the response timeout. On a retry only a block does so, or a server that sends just its index would be retried
 * forever.
 */
export function extendResponseTimeout({ unresponsive, now }: ReaderState, { what }: ReaderRequestTag): void {
  if (typeof what === "number") unresponsive.isRetrying = false;
  if (!unresponsive.isRetrying) unresponsive.until = (now.mono + READ_RESPONSE_TIMEOUT_MS) as MonoMs;
}

/**
 * Queues an unresponsive server for a retry once the last connection has closed. Returns false if there will be no
 * retry.
 */
export function retryUnresponsiveServer(state: ReaderState): boolean {
  const { unresponsive, links, untried } = state;
  if (unresponsive.servers.length === 0 || !mayKeepWaiting(state)) return false;
  unresponsive.isRetrying = true;
  if (links.conns.size === 0) untried.push(...unresponsive.servers.splice(0, 1));
  return true;
}

/**
 * Returns true if we should keep waiting for the only known server, because a new request would just restart its work.
 */
export function awaitsOnlyServer(state: ReaderState): boolean {
  const isOnly = state.initial.size === 1 && state.resolving === 0 && state.discovered.names.size === 0;
  return isOnly && mayKeepWaiting(state);
}

/**
 * Returns true if unresponsive servers are still worth waiting for. This never applies to a mount, which has its own
 * timeouts.
 */
function mayKeepWaiting({ config, unresponsive, failures, now }: ReaderState): boolean {
  if (config.wanted.kind === "blocks" || now.mono >= unresponsive.until) return false;
  return failures.every(({ code }) => code === "unreachable");
}
