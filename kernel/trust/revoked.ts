/** Connections whose proof counts no more end at once. Servers and clients that still have a key open new ones, and go on. */
import type { ConnSide } from "../event.ts";
import type { Now } from "../ids.ts";
import type { NodeState } from "../node/state.ts";
import type { Proof } from "../security.ts";
import { mayOpen } from "./reading.ts";

/** Whether a connection with this proof may begin, and stay. */
export function mayStay(node: NodeState, side: ConnSide, proof: Proof | null): boolean {
  if (proof?.by === "cluster") return node.config.security.keys.includes(proof.key);
  return side === "dialled" || mayOpen(node, proof);
}

/** After a change of the cluster's keys, the keys of users, or the directories that name these. */
export function endRevoked(node: NodeState): void {
  for (const [conn, { side, proof }] of node.links.conns)
    if (proof !== null && !mayStay(node, side, proof)) node.out.push({ kind: "close", conn });
}

/** Once a round. @param before  the clock of the last round */
export function endExpired(node: NodeState, before: Now): void {
  const { wall } = node.life.clock;
  if (node.trust.keys.ending.some(({ until }) => before.wall <= until && until < wall)) endRevoked(node);
}
