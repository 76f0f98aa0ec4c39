/** Applies a change of the cluster keys or the security mode to a running server. */
import { leaveRoom } from "../gossip/state.ts";
import type { NodeState } from "../node/state.ts";
import { problem } from "../problems/state.ts";
import { shortIds } from "./envelope.ts";
import { endRevoked } from "./revoked.ts";
import { sealBytes } from "./state.ts";

/**
 * Closes the connections that the new settings do not allow, and updates the datagram envelope.
 *
 * A peer that authenticated with a removed key stays marked as authenticated, so that its plaintext is not accepted
 * again. Open mode discards all authentication state. Closed mode closes unauthenticated connections, and clients and
 * peers reconnect over TLS.
 */
export function securityChanged(node: NodeState): void {
  const { config, gossip, connections: links, auth: trust } = node;
  if (config.security.mode === "closed")
    for (const [conn, { proof }] of links.conns) if (proof === null) node.effects.push({ kind: "close", conn });
  endRevoked(node);
  trust.accepts = shortIds(config.security.keys);
  leaveRoom(gossip, sealBytes(config.security));
  if (config.security.mode !== "open") return;
  for (const address of trust.rejected.keys()) problem(node, `key of ${address}`, null);
  for (const known of [trust.replayWindows, trust.challenges, trust.authenticated, trust.rejected]) known.clear();
}
