/**
 * Closes connections as soon as their credentials are revoked or expire. Servers and clients that still have a valid
 * key reconnect and continue.
 */
import type { ConnSide } from "../../../boundary/event.ts";
import type { Now } from "../../../core/model/ids.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { AuthProof } from "../../../boundary/security-mode.ts";
import { mayConnect } from "./read-authorisation.ts";

/** Returns true if a connection with these credentials may be opened or stay open. */
export function isConnectionAuthorised(node: NodeState, side: ConnSide, proof: AuthProof | null): boolean {
  if (proof?.by === "cluster") return node.config.security.keys.includes(proof.key);
  return side === "dialled" || mayConnect(node, proof);
}

/**
 * Closes connections with revoked credentials, after a change to the cluster keys, user keys or directory
 * configuration.
 */
export function closeRevokedConnections(node: NodeState): void {
  for (const [conn, { side, proof }] of node.connections.conns)
    if (proof !== null && !isConnectionAuthorised(node, side, proof))
      node.effects.push({ kind: "close", conn });
}

/**
 * Closes the connections whose keys have expired since the previous gossip round.
 *
 * @param before the time of the previous round
 */
export function closeExpiredConnections(node: NodeState, before: Now): void {
  const { wall } = node.runtime.clock;
  if (node.auth.keys.ending.some(({ until }) => before.wall <= until && until < wall))
    closeRevokedConnections(node);
}
