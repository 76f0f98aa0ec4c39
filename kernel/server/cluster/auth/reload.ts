/** Applies a change of the cluster keys or the security mode to a running server. */
import type { Security } from "../../../boundary/security-mode.ts";
import { connSupports, proofOf } from "../../../rpc/connections.ts";
import { setSealOverhead } from "../../../gossip/state.ts";
import type { NodeState } from "../../state/node-state.ts";
import { setProblem } from "../../state/monitoring/problems.ts";
import { shortKeyIds } from "../../state/cluster/auth-envelope.ts";
import { closeRevokedConnections, isConnectionAuthorised } from "./revocation.ts";
import { sealOverheadBytes } from "../../state/cluster/auth.ts";

/**
 * Closes the connections that the new settings do not allow, and updates the datagram envelope.
 *
 * A peer that authenticated with a removed key stays marked as authenticated, so that its plaintext is not accepted
 * again. Open mode discards all authentication state. Closed mode closes unauthenticated connections, and clients and
 * peers reconnect over TLS.
 */
export function applySecurityChange(node: NodeState, security: Security): void {
  const before = node.config.security.keys;
  node.config = { ...node.config, security };
  const { config, gossip, connections, auth } = node;
  if (config.security.mode === "closed")
    for (const [conn, { proof }] of connections.conns)
      if (proof === null) node.effects.push({ kind: "close", conn });
  closeRevokedConnections(node);
  const isSameSet =
    before.length === security.keys.length && before.every((key) => security.keys.includes(key));
  if (!isSameSet) closeOlderWatchers(node);
  auth.accepts = shortKeyIds(config.security.keys);
  setSealOverhead(gossip, sealOverheadBytes(config.security));
  if (config.security.mode !== "open") return;
  for (const address of auth.rejected.keys()) setProblem(node, `key of ${address}`, null);
  for (const table of [auth.replayWindows, auth.challenges, auth.authenticated, auth.rejected]) table.clear();
}

/**
 * A client without `multiplex` learns the cluster keys only from a handshake, and its watch would never make another. It would then
 * reject every server after a rotation, so make it reconnect at each step.
 */
function closeOlderWatchers(node: NodeState): void {
  const { connections, watchers, effects } = node;
  for (const conn of watchers.sessions.keys()) {
    const proof = proofOf(connections, conn);
    if (proof?.by !== "user" || connSupports(connections, conn, "multiplex")) continue;
    // A revoked connection is already being closed.
    if (isConnectionAuthorised(node, "accepted", proof)) effects.push({ kind: "close", conn });
  }
}
