/** The operator has changed the keys of the cluster or the mode. */
import { leaveRoom } from "../gossip/state.ts";
import type { NodeState } from "../node/state.ts";
import { problem } from "../problems/state.ts";
import { shortIds } from "./envelope.ts";
import { endRevoked } from "./revoked.ts";
import { sealBytes } from "./state.ts";

/**
 * Proofs by a key that was removed stay, so that its server is not believed in plain again. In mode `open` nothing is proved. A
 * closed server ends connections without a proof: clients and peers open new ones, with TLS, and go on.
 */
export function securityChanged(node: NodeState): void {
  const { config, gossip, links, trust } = node;
  if (config.security.mode === "closed")
    for (const [conn, { proof }] of links.conns) if (proof === null) node.out.push({ kind: "close", conn });
  endRevoked(node);
  trust.accepts = shortIds(config.security.keys);
  leaveRoom(gossip, sealBytes(config.security));
  if (config.security.mode !== "open") return;
  for (const address of trust.doubted.keys()) problem(node, `key of ${address}`, null);
  for (const known of [trust.runs, trust.challenges, trust.proved, trust.doubted]) known.clear();
}
