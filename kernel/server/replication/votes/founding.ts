/**
 * Starts the creation of a directory's first epoch while every server responds. The first conditional
 * change is often a rollback during an incident, when that is no longer so.
 *
 * A server makes one attempt while it downloads the directory's first version, whose switch waits briefly for the result.
 * Later attempts run in the background, where the servers take turns in the order of their machine IDs, so that they do
 * not compete for ballots. Gossip only chooses the moment, and `epoch-plan.ts` decides from a poll.
 */
import type { Download } from "../../../block-scheduling/download-state.ts";
import { planDownload } from "../../../block-scheduling/download.ts";
import { all } from "../../../core/base/iterables.ts";
import { supportsFeature } from "../../../core/features/feature.ts";
import { keyOf, type VPath } from "../../../core/model/ids.ts";
import { unlessDissolved, VOTERS_MAX } from "../../../core/model/votes.ts";
import { mayServePath, exceedsGossipFanout, type PeerListEntry } from "../../../gossip/peer-table.ts";
import { addressesOfServers } from "../../cluster/membership/roster.ts";
import type { NodeState } from "../../state/node-state.ts";
import {
  awaitsFirstVoters,
  type DirectoryVotes,
  isDue,
  openDirectoryVotes,
  schedulePollOfVoters,
} from "../../state/replication/votes.ts";
import { runScheduler } from "../downloads/downloads.ts";
import type { LoadedVotes } from "./persistence.ts";
import { hasMorePeersThanSeats } from "./voter-list.ts";

/** Fewer servers may be the start of a cluster that is set up one server at a time, which must end with one list. */
export const FOUNDERS_MIN = 3;
/** Added to `firstVotersMs` once every server has responded, because an election takes three flushes on each. */
const ELECTION_WAIT_MS = 3_000;
/** The first switch does not wait for a peer that has missed several gossip rounds. */
const FROZEN_MS = 5_000;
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
  const turn = hasList(node, key) ? null : turnOf(node, key);
  if (turn === null) return void votes.foundings.delete(key);
  const turnMs = turnMsOf(node);
  const founding = votes.foundings.get(key) ?? { at: now.mono + turn * turnMs, attempts: 0 };
  votes.foundings.set(key, founding);
  if (now.mono < founding.at) return;
  founding.at = now.mono + (turn + 1) * turnMs * Math.min(BACKOFF_FACTOR_MAX, 2 ** founding.attempts++);
  attemptFounding(node, key);
}

/**
 * Restarts the wait for our turn, because another server's attempt is running. An attempt in a busy cluster can outlast
 * many turns, and each rival would dial every server and interrupt the election.
 */
export function postponeFounding(node: NodeState, key: string): void {
  const founding = node.votes.foundings.get(key);
  const turn = founding !== undefined && hasMorePeersThanSeats(node) ? turnOf(node, key) : null;
  if (founding !== undefined && turn !== null)
    founding.at = Math.max(founding.at, node.now.mono + (turn + 1) * turnMsOf(node));
}

function turnMsOf({ gossip }: NodeState): number {
  return TURN_MS + TURN_MS_PER_PEER * gossip.view.peers.size;
}

function attemptFounding({ votes, now }: NodeState, key: string): DirectoryVotes {
  const directory = openDirectoryVotes(votes, key);
  directory.isFounding = true;
  schedulePollOfVoters(votes, directory, now.mono);
  return directory;
}

/** Called when a download has started. Servers that have just started may respond before gossip has shown them. */
export function foundBeforeFirstSwitch(node: NodeState, key: string): void {
  const { firstVotersMs } = node.config.limits;
  if (firstVotersMs === 0 || hasList(node, key) || awaitsFirstVoters(node.votes, key)) return;
  const mayRespond = (entry: PeerListEntry): boolean =>
    entry.currentPeer === null
      ? entry.lastMachine === null && !entry.probes?.reported
      : isReady(node, entry, FROZEN_MS);
  const others = hasMorePeersThanSeats(node) ? null : otherFoundersOf(node, key);
  if (others?.every(mayRespond) && others.length <= VOTERS_MAX && !hasCommittedVersion(node, key))
    attemptFounding(node, key).firstSwitchAt = node.now.mono + firstVotersMs;
}

/** Resumes the downloads once a poll has given the other servers the list, or the attempt has failed or timed out. */
export function releaseFirstSwitch(node: NodeState, directory: DirectoryVotes): void {
  const { key, firstSwitchAt } = directory;
  if (firstSwitchAt === null || isWorthWaiting(node, directory, firstSwitchAt)) return;
  directory.firstSwitchAt = null;
  for (const download of node.downloads.running.values())
    if (download.directory.key === key) runScheduler(node, (view) => planDownload(download, view));
}

function isWorthWaiting(node: NodeState, directory: DirectoryVotes, firstSwitchAt: number): boolean {
  const { key, stored, lastPoll, isFounding, task, diskError } = directory;
  const others = otherFoundersOf(node, key);
  if (others === null || diskError !== null || isDue(node, firstSwitchAt + ELECTION_WAIT_MS)) return false;
  if (hasList(node, key)) return lastPoll === null;
  const isElecting = Boolean(stored?.promised);
  // Our poll has dialled every server, and an election fails if one of them has gone since.
  if (!isFounding)
    return (
      (isElecting || task !== null) && others.every(({ address }) => node.connections.dialled.has(address))
    );
  const since = firstSwitchAt - node.config.limits.firstVotersMs;
  const haveAllGossiped = others.every(({ currentPeer }) => (currentPeer?.lastSeenAt ?? 0) > since);
  return isElecting || haveAllGossiped || !isDue(node, firstSwitchAt);
}

/** Returns true if our attempt is out of turn, and would interrupt the election of another server. */
export function yieldsToRival({ config }: NodeState, { firstSwitchAt, stored }: LoadedVotes): boolean {
  return firstSwitchAt !== null && stored.promised !== null && stored.promised.machine !== config.machine;
}

function hasList({ votes }: NodeState, key: string): boolean {
  return Boolean(unlessDissolved(votes.directories.get(key)?.stored?.epoch));
}

function hasCommittedVersion({ catalog }: NodeState, key: string): boolean {
  for (const [base, { entries }] of catalog.bases)
    if (keyOf(base) === key && !all(entries.values(), ({ committed }) => committed === null)) return true;
  return false;
}

/** Returns the number of servers whose turn comes before ours, or null if gossip shows that an attempt is premature. */
function turnOf(node: NodeState, key: string): number | null {
  // A connection to each of many servers would compete with the deployment. A held one transfers nothing, and may wait for ever.
  const isDeploying = ({ directory, phase, sourceLostSince }: Download): boolean =>
    directory.key === key && phase.kind !== "held" && sourceLostSince === null;
  if (hasMorePeersThanSeats(node) && [...node.downloads.running.values()].some(isDeploying)) return null;
  const others = otherFoundersOf(node, key);
  if (!others?.every((entry) => isReady(node, entry))) return null;
  return others.filter(({ currentPeer: peer }) => peer !== null && peer.machine < node.config.machine).length;
}

/** Returns the other servers that must respond, or null if this cluster creates no list without a conditional change. */
function otherFoundersOf(node: NodeState, key: string): readonly PeerListEntry[] | null {
  const { config, auth, gossip } = node;
  if (!supportsFeature(config, "votes") || !supportsFeature(config, "membership")) return null;
  if (!auth.isPeerListResolved || gossip.view.duplicateIds.size > 0) return null;
  const mayServe = mayServePath(`/${key}` as VPath);
  const others = [...addressesOfServers(node)].filter(
    ({ currentPeer }) => currentPeer === null || mayServe(currentPeer),
  );
  return others.length + 1 < FOUNDERS_MIN ? null : others;
}

function isReady(
  { config, gossip, now }: NodeState,
  { currentPeer: peer, probes }: PeerListEntry,
  silenceMs = config.limits.silenceMs,
): boolean {
  if (peer === null || !supportsFeature(peer, "votes") || !supportsFeature(peer, "membership")) return false;
  return exceedsGossipFanout(gossip.view) ? !probes?.reported : now.mono - peer.lastSeenAt < silenceMs;
}
