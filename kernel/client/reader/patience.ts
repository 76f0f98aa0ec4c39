/**
 * How long a reader waits for servers that say nothing: they may be stopped, swapped out or busy. It leaves a silent server for the
 * next one, and comes back to it when no other has answered. A server that refuses the connection is not asked again.
 */
import type { Effect } from "../../effect.ts";
import type { MonoMs, Now } from "../../ids.ts";
import { ANSWER_MS, giveUp, type ReaderState, type Tag } from "./state.ts";

export function leaveSilent(state: ReaderState, out: Effect[]): void {
  const address = state.conn === null ? undefined : state.links.conns.get(state.conn)?.address;
  if (address === undefined) return;
  state.patience.silent.push(address);
  state.links.failures.delete(address); // so its rest does not grow: the silence takes time enough
  giveUp(state, "unreachable", "no response", out);
}

/** A server that is asked again has to get further than before: one that sends only its index would be asked without end. */
export function answerCame({ patience }: ReaderState, { what }: Tag, now: Now): void {
  if (typeof what === "number") patience.isAgain = false;
  if (!patience.isAgain) patience.until = (now.mono + ANSWER_MS) as MonoMs;
}

/** No server is left: whether a silent one is asked again, as soon as the last connection has ended. */
export function askSilentAgain(state: ReaderState, now: Now): boolean {
  const { patience, links, untried } = state;
  if (patience.silent.length === 0 || !isPatient(state, now)) return false;
  patience.isAgain = true;
  if (links.conns.size === 0) untried.push(...patience.silent.splice(0, 1));
  return true;
}

/** The only server keeps its connection alive: another question would only begin its work anew. */
export function awaitsOnlyServer(state: ReaderState, now: Now): boolean {
  const isOnly = state.initial.size === 1 && state.resolving === 0 && state.others.names.size === 0;
  return isOnly && isPatient(state, now);
}

/** A mount has its own ways to wait. */
function isPatient({ config, patience, failures }: ReaderState, now: Now): boolean {
  if (config.wanted.kind === "blocks" || now.mono >= patience.until) return false;
  return failures.every(({ code }) => code === "unreachable");
}
