/**
 * Timeouts for unresponsive servers, which may be suspended, swapped out or overloaded.
 *
 * The reader moves on from an unresponsive server, and returns to it if no other server responds. A server that refuses
 * the connection is not retried.
 */
import type { Effect } from "../../effect.ts";
import type { MonoMs, Now } from "../../ids.ts";
import { ANSWER_MS, giveUp, type ReaderState, type Tag } from "./state.ts";

export function leaveSilent(state: ReaderState, out: Effect[]): void {
  const address = state.conn === null ? undefined : state.links.conns.get(state.conn)?.address;
  if (address === undefined) return;
  state.unresponsive.servers.push(address);
  state.links.failures.delete(address); // the timeout was enough of a backoff
  giveUp(state, "unreachable", "no response", out);
}

/**
 * Extends the response timeout. On a retry only a block does so, or a server that sends just its index would be retried
 * forever.
 */
export function answerCame({ unresponsive: patience }: ReaderState, { what }: Tag, now: Now): void {
  if (typeof what === "number") patience.isRetrying = false;
  if (!patience.isRetrying) patience.until = (now.mono + ANSWER_MS) as MonoMs;
}

/**
 * Queues an unresponsive server for a retry once the last connection has closed. Returns false if there will be no
 * retry.
 */
export function askSilentAgain(state: ReaderState, now: Now): boolean {
  const { unresponsive: patience, links, untried } = state;
  if (patience.servers.length === 0 || !isPatient(state, now)) return false;
  patience.isRetrying = true;
  if (links.conns.size === 0) untried.push(...patience.servers.splice(0, 1));
  return true;
}

/**
 * Returns true if we should keep waiting for the only known server, because a new request would just restart its work.
 */
export function awaitsOnlyServer(state: ReaderState, now: Now): boolean {
  const isOnly = state.initial.size === 1 && state.resolving === 0 && state.discovered.names.size === 0;
  return isOnly && isPatient(state, now);
}

/**
 * Returns true if unresponsive servers are still worth waiting for. This never applies to a mount, which has its own
 * timeouts.
 */
function isPatient({ config, unresponsive: patience, failures }: ReaderState, now: Now): boolean {
  if (config.wanted.kind === "blocks" || now.mono >= patience.until) return false;
  return failures.every(({ code }) => code === "unreachable");
}
