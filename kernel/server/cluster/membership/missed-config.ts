/**
 * Detects that this server has missed a configuration which `ciruela setup` applied to its peers, such as a revocation.
 *
 *   current -> a peer gossips a later configuration -> a peer still does after the grace period -> reported
 *      ^------- our own file changes, or those peers have stopped gossiping it --------------------------'
 *
 * A server gossips only its own file, and never relays a peer's, so a claim disappears with the server that made it.
 * A claim raises a problem and nothing else: no peer can change this server's configuration.
 */
import { problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import { setNewest } from "../../../core/base/bounded-map.ts";
import type { AppliedConfig } from "../../../core/model/applied-config.ts";
import type { MachineId } from "../../../core/model/ids.ts";
import { setProblem } from "../../state/monitoring/problems.ts";
import type { NodeState } from "../../state/node-state.ts";

export const CLAIMS_MAX = 8;
/** `setup` writes the servers one after another. */
const GRACE_MS = 20_000;
const CLAIM_TTL_MS = 60_000;

export function setAppliedConfig(node: NodeState, applied: AppliedConfig | null): void {
  node.membership.applied.own = applied;
  reportMissedConfig(node);
}

export function recordPeerConfig(
  { membership, now }: NodeState,
  machine: MachineId,
  applied: AppliedConfig | undefined,
): void {
  const state = membership.applied;
  if (applied !== undefined && hasMissed(state.own, applied)) {
    if (state.claims.size === 0) state.behindSince = now.mono;
    setNewest(state.claims, machine, { ...applied, at: now.mono }, CLAIMS_MAX);
  } else state.claims.delete(machine);
}

/** Drops outdated claims, and updates the problem. Called once per gossip round. */
export function reportMissedConfig(node: NodeState): void {
  const { own, claims, behindSince } = node.membership.applied;
  let latest = 0;
  for (const [machine, claim] of claims) {
    if (node.now.mono - claim.at >= CLAIM_TTL_MS || !hasMissed(own, claim)) claims.delete(machine);
    else if (claim.at - behindSince >= GRACE_MS) latest = Math.max(latest, claim.generation);
  }
  const fields = { generation: own?.generation ?? 0, peer_generation: latest };
  setProblem(node, "applied configuration", latest === 0 ? null : problemOf("config_missed", fields));
}

/** With equal generations and different digests, each of the two servers has missed the other's configuration. */
function hasMissed(own: AppliedConfig | null, peer: AppliedConfig): boolean {
  if (own === null) return true;
  return peer.generation === own.generation ? peer.digest !== own.digest : peer.generation > own.generation;
}
