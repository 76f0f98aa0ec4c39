/**
 * Server discovery for the reader. Servers report the peers that are configured for the path, and the reader falls back
 * on a few of them after the user's entry points.
 */
import type { Address } from "../../core/model/ids.ts";
import { withoutLocalAddresses } from "../local-addresses.ts";
import { registerOperation } from "../../boundary/pending-operations.ts";
import { shuffle } from "../../core/base/prng.ts";
import { resolvePeerName, qualifyPeerName } from "../peer-names.ts";
import type { HostList } from "../../core/wire/messages/message-types.ts";
import type { ReaderState } from "./state.ts";

/**
 * Maximum number of discovered names to resolve, and of addresses to try. A malicious server could report any number,
 * and each unreachable one costs several seconds.
 */
const DISCOVERED_MAX = 4;

/**
 * Queues a random sample of the peer names that a server has reported, so that they can be resolved and used as
 * fallbacks.
 */
export function queueReportedPeers(state: ReaderState, sender: Address, { hosts, details }: HostList): void {
  const { config, discovered, prng } = state;
  if (!config.asksOthers) return;
  for (const text of shuffle(prng, [...hosts.values()])) {
    if (discovered.names.size >= DISCOVERED_MAX) return;
    const name = qualifyPeerName(sender, text, details?.port);
    if (discovered.names.has(name)) continue;
    discovered.names.add(name);
    discovered.unresolved.push(name);
  }
}

/** Starts resolving the entry points that the user gave. */
export function resolveEntryPoints(state: ReaderState): void {
  for (const name of state.config.entryPoints) {
    state.resolving += 1;
    const op = registerOperation(state, { kind: "resolve", isDiscovered: false });
    state.effects.push({ kind: "resolve", op, name });
  }
}

/** Starts resolving the queued peer names. Returns true if there were any. */
export function resolveDiscoveredNames(state: ReaderState): boolean {
  const names = state.discovered.unresolved.splice(0);
  for (const name of names) {
    state.resolving += 1;
    const op = registerOperation(state, { kind: "resolve", isDiscovered: true });
    state.effects.push(resolvePeerName(op, name));
  }
  return names.length > 0;
}

export function addDiscoveredAddresses(
  { initial, discovered, untried }: ReaderState,
  addresses: readonly Address[],
): void {
  for (const address of withoutLocalAddresses(addresses, initial)) {
    if (initial.has(address) || discovered.addresses.has(address)) continue;
    if (discovered.addresses.size >= DISCOVERED_MAX) return;
    discovered.addresses.add(address);
    untried.push(address);
  }
}
