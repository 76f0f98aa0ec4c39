/**
 * Server discovery for the reader. Servers report the peers that are configured for the path, and the reader falls back
 * on a few of them after the user's entry points.
 */
import type { Effect } from "../../effect.ts";
import type { Address } from "../../ids.ts";
import { withoutNear } from "../near.ts";
import { operation } from "../../operations.ts";
import { shuffle } from "../../prng.ts";
import { resolveTold, toldBy } from "../told-name.ts";
import type { HostList } from "../../wire/message.ts";
import type { ReaderState } from "./state.ts";

/**
 * Maximum number of discovered names to resolve, and of addresses to try. A malicious server could report any number,
 * and each unreachable one costs several seconds.
 */
const OTHERS_MAX = 4;

/** Queues a random sample of the peers that a server has reported. */
export function named(state: ReaderState, teller: Address, { hosts, details }: HostList): void {
  const { config, discovered: others, prng } = state;
  if (!config.asksOthers) return;
  for (const text of shuffle(prng, [...hosts.values()])) {
    if (others.names.size >= OTHERS_MAX) return;
    const name = toldBy(teller, text, details?.port);
    if (others.names.has(name)) continue;
    others.names.add(name);
    others.unresolved.push(name);
  }
}

/** Starts resolving the entry points that the user gave. */
export function lookUpGiven(state: ReaderState, out: Effect[]): void {
  for (const name of state.config.entryPoints) {
    state.resolving += 1;
    out.push({ kind: "resolve", op: operation(state, { kind: "resolve", isDiscovered: false }), name });
  }
}

/** Starts resolving the queued peer names. Returns true if there were any. */
export function lookUp(state: ReaderState, out: Effect[]): boolean {
  const names = state.discovered.unresolved.splice(0);
  for (const name of names) {
    state.resolving += 1;
    out.push(resolveTold(operation(state, { kind: "resolve", isDiscovered: true }), name));
  }
  return names.length > 0;
}

export function lookedUp({ initial, discovered: others, untried }: ReaderState, addresses: readonly Address[]): void {
  for (const address of withoutNear(addresses, initial)) {
    if (initial.has(address) || others.addresses.has(address)) continue;
    if (others.addresses.size >= OTHERS_MAX) return;
    others.addresses.add(address);
    untried.push(address);
  }
}
