/** Applies a change of the cluster keys or the security mode to a running server. */
import { setSealOverhead } from "../../../gossip/state.ts";
import type { NodeState } from "../../state/node-state.ts";
import { setProblem } from "../../state/monitoring/problems.ts";
import { shortKeyIds } from "../../state/cluster/auth-envelope.ts";
import { closeRevokedConnections } from "./revocation.ts";
import { sealOverheadBytes } from "../../state/cluster/auth.ts";

/**
 * Closes the connections that the new settings do not allow, and updates the datagram envelope.
 *
 * A peer that authenticated with a removed key stays marked as authenticated, so that its plaintext is not accepted
 * again. Open mode discards all authentication state. Closed mode closes unauthenticated connections, and clients and
 * peers reconnect over TLS.
 */
export function applySecurityChange(node: NodeState): void {
  const { config, gossip, connections, auth } = node;
  if (config.security.mode === "closed")
    for (const [conn, { proof }] of connections.conns)
      if (proof === null) node.effects.push({ kind: "close", conn });
  closeRevokedConnections(node);
  auth.accepts = shortKeyIds(config.security.keys);
  setSealOverhead(gossip, sealOverheadBytes(config.security));
  if (config.security.mode !== "open") return;
  for (const address of auth.rejected.keys()) setProblem(node, `key of ${address}`, null);
  for (const table of [auth.replayWindows, auth.challenges, auth.authenticated, auth.rejected]) table.clear();
}
