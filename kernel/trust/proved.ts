/**
 * Reports which peers have authenticated with a cluster key since this server started or was reloaded, and therefore
 * need TLS.
 */
import { placeAt } from "../gossip/second-address.ts";
import type { Address } from "../ids.ts";
import type { NodeState } from "../node/state.ts";

/** Returns true if a connection to this address must use TLS with mutual authentication. */
export function speaksTls(node: NodeState, address: Address): boolean {
  const { mode } = node.config.security;
  return mode === "closed" || (mode === "mixed" && hasProved(node, address));
}

export function hasProved({ auth: trust, gossip: { view } }: NodeState, address: Address): boolean {
  return trust.authenticated.has(placeAt(view, address)?.address ?? address);
}
