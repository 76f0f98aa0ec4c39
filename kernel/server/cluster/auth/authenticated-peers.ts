/**
 * Reports which peers have authenticated with a cluster key since this server started or was reloaded, and therefore
 * need TLS.
 */
import { peerEntryAt } from "../../../gossip/address-aliases.ts";
import type { Address } from "../../../core/model/ids.ts";
import type { NodeState } from "../../state/node-state.ts";

/** Returns true if a connection to this address must use TLS with mutual authentication. */
export function requiresTls(node: NodeState, address: Address): boolean {
  const { mode } = node.config.security;
  return mode === "closed" || (mode === "mixed" && hasAuthenticated(node, address));
}

export function hasAuthenticated({ auth, gossip: { view } }: NodeState, address: Address): boolean {
  return auth.authenticated.has(peerEntryAt(view, address)?.address ?? address);
}
