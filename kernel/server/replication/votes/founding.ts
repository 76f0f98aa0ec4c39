/**
 * Starts the creation of a directory's first epoch in the background, while every server responds. The first conditional
 * change is often a rollback during an incident, when that is no longer so.
 *
 * Gossip only chooses the moment, and `epoch-plan.ts` decides from a poll. The servers take turns in the order of their
 * machine IDs, so that they do not compete for ballots.
 */
import type { Download } from "../../../block-scheduling/download-state.ts";
import { supportsFeature } from "../../../core/features/feature.ts";
import { keyOf, type VPath } from "../../../core/model/ids.ts";
import { unlessDissolved } from "../../../core/model/votes.ts";
import { mayServePath, exceedsGossipFanout } from "../../../gossip/peer-table.ts";
import { addressesOfServers } from "../../cluster/membership/roster.ts";
import type { NodeState } from "../../state/node-state.ts";
import { openDirectoryVotes, schedulePollOfVoters } from "../../state/replication/votes.ts";
import { hasMorePeersThanSeats } from "./voter-list.ts";

/** Fewer servers may be the start of a cluster that is set up one server at a time, which must end with one list. */
export const FOUNDERS_MIN = 3;
const TURN_MS = 2_000;
/** An attempt opens a connection to every server, so a turn is longer among many. */
const TURN_MS_PER_PEER = 50;
const BACKOFF_FACTOR_MAX = 32;
/** A longer peer list is examined only every few gossip rounds. */
const ADDRESSES_PER_ROUND = 20;

/** Examines every directory that has a version. Called once per gossip round. */
export function reviewFoundings(node: NodeState): void {
  const { view, rounds } = node.gossip;
  if (rounds.roundNumber % Math.ceil(view.listed.size / ADDRESSES_PER_ROUND) !== 0) return;
  const keys = new Set<string>();
  for (const [base, { entries }] of node.catalog.bases) if (entries.size > 0) keys.add(keyOf(base));
  for (const { key } of node.config.directories) if (keys.has(key)) foundWhenDue(node, key);
}

export function foundWhenDue(node: NodeState, key: string): void {
  const { votes, now } = node;
  const turn = unlessDissolved(votes.directories.get(key)?.stored?.epoch) ? null : turnOf(node, key);
  if (turn === null) return void votes.foundings.delete(key);
  const turnMs = TURN_MS + TURN_MS_PER_PEER * node.gossip.view.peers.size;
  const founding = votes.foundings.get(key) ?? { at: now.mono + turn * turnMs, attempts: 0 };
  votes.foundings.set(key, founding);
  if (now.mono < founding.at) return;
  founding.at = now.mono + (turn + 1) * turnMs * Math.min(BACKOFF_FACTOR_MAX, 2 ** founding.attempts++);
  const directory = openDirectoryVotes(votes, key);
  directory.isFounding = true;
  schedulePollOfVoters(votes, directory, now.mono);
}

/** Returns the number of servers whose turn comes before ours, or null if gossip shows that an attempt is premature. */
function turnOf(node: NodeState, key: string): number | null {
  const {
    config,
    gossip: { view },
    now,
  } = node;
  if (!supportsFeature(config, "votes") || !supportsFeature(config, "membership")) return null;
  if (view.peers.size + 1 < FOUNDERS_MIN || !node.auth.isPeerListResolved || view.duplicateIds.size > 0)
    return null;
  // A connection to each of many servers would compete with the deployment. A held one transfers nothing, and may wait for ever.
  const isDeploying = ({ directory, phase, sourceLostSince }: Download): boolean =>
    directory.key === key && phase.kind !== "held" && sourceLostSince === null;
  if (hasMorePeersThanSeats(node) && [...node.downloads.running.values()].some(isDeploying)) return null;
  const mayServe = mayServePath(`/${key}` as VPath);
  const others = [...addressesOfServers(node)].filter(
    ({ currentPeer }) => currentPeer === null || mayServe(currentPeer),
  );
  const ready = others.flatMap(({ currentPeer: peer, probes }) => {
    if (peer === null || !supportsFeature(peer, "votes") || !supportsFeature(peer, "membership")) return [];
    const isUp = exceedsGossipFanout(view)
      ? !probes?.reported
      : now.mono - peer.lastSeenAt < config.limits.silenceMs;
    return isUp ? [peer] : [];
  });
  if (ready.length < others.length || ready.length + 1 < FOUNDERS_MIN) return null;
  return ready.filter(({ machine }) => machine < config.machine).length;
}
