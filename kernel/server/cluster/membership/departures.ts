/**
 * Decides when an address that DNS no longer returns stops counting as a server, ahead of the end of its grace period.
 *
 *   delisted -> pinged while it is silent -> no response, and a partition is ruled out -> left
 *       ^------------------------------ on any packet ---------------------------------'
 *
 * DNS with health checks shows each side of a partition only its own servers. Silence and delisting together therefore
 * prove nothing: if they sufficed, the minority would take itself for the whole cluster.
 */
import type { ListedPeer } from "../../../boundary/event.ts";
import { compareText } from "../../../core/base/text.ts";
import { sendPing } from "../../../gossip/address-aliases.ts";
import { setPeerList, type PeerListEntry, forgetPeer } from "../../../gossip/peer-table.ts";
import type { Delisting } from "../../state/cluster/membership.ts";
import { type NodeState, logEvent } from "../../state/node-state.ts";
import { addressesOfServers, isOwnPeerEntry, isSelfListed } from "./roster.ts";

const PINGS_REQUIRED = 4;
const PINGS_PER_ROUND_MAX = 32;
const PING_AFTER_MS = 2_000;
/** A packet that arrives this long after an event is taken to have been sent after it. */
const IN_FLIGHT_MS = 1_000;
/** A name counts as returning changing subsets for this long after it has returned a running server again. */
const ROTATION_MS = 180_000;
/** DNS with health checks may take this long to return a server again after it has recovered. */
const RELISTING_MS = 60_000;

/** Replaces the peer list, and starts to track the addresses that it has lost. */
export function replacePeerList(node: NodeState, peers: readonly ListedPeer[]): void {
  const { membership, gossip, now } = node;
  const { delistings } = membership;
  const formerSize =
    Number(isSelfListed(node)) + [...addressesOfServers(node)].filter((each) => !each.isDelisted).length;
  setPeerList(gossip.view, peers);
  for (const [address, delisting] of delistings) {
    const entry = gossip.view.listed.get(address);
    if (entry?.isDelisted === true) continue;
    delistings.delete(address);
    if (
      entry !== undefined &&
      delisting.pings < PINGS_REQUIRED &&
      isSeenAfter(entry, delisting.since) &&
      !hasStopped(entry)
    )
      membership.unsteadyUntil = now.mono + ROTATION_MS;
  }
  for (const { address, isDelisted } of gossip.view.listed.values())
    if (isDelisted && !delistings.has(address))
      delistings.set(address, {
        since: now.mono,
        formerSize,
        pings: 0,
        firstPingAt: now.mono,
        hasLeft: false,
      });
}

/** Puts a server back on the roster, because a packet has arrived from it. */
export function recordPresence(
  { membership, now }: NodeState,
  entry: PeerListEntry,
  isStopping: boolean,
): void {
  if (isStopping) entry.stoppedAt = now.mono;
  const delisting = membership.delistings.get(entry.address);
  if (delisting === undefined) return;
  // The name probably dropped this server because it was unreachable, and not because an operator withdrew it.
  if (delisting.pings >= PINGS_REQUIRED)
    membership.unsteadyUntil = Math.max(membership.unsteadyUntil, now.mono + RELISTING_MS);
  Object.assign(delisting, { pings: 0, hasLeft: false });
}

/** Pings the delisted servers that are silent, and removes those that have left. Called once per gossip round. */
export function detectDepartures(node: NodeState): void {
  const {
    membership,
    gossip: { view },
    now,
  } = node;
  let pingsLeft = PINGS_PER_ROUND_MAX;
  let servers: readonly PeerListEntry[] | undefined;
  for (const [address, delisting] of [...membership.delistings].toSorted(([a], [b]) => compareText(a, b))) {
    const entry = view.listed.get(address);
    if (entry === undefined || delisting.hasLeft || isOwnPeerEntry(node, entry)) continue;
    if (delisting.pings === 0) delisting.firstPingAt = now.mono;
    if (now.mono - (entry.lastSeenAt ?? -Infinity) < PING_AFTER_MS) continue;
    if (delisting.pings < PINGS_REQUIRED) {
      // Rounds are more frequent during a deployment.
      const dueAt = delisting.firstPingAt + delisting.pings * node.config.limits.gossipIntervalMs;
      if (pingsLeft > 0 && now.mono >= dueAt) {
        pingsLeft -= 1;
        delisting.pings += 1;
        sendPing(view, entry, now.mono, node.runtime.prng, node.effects);
      }
      if (!hasStopped(entry)) continue;
    }
    servers ??= [...addressesOfServers(node)];
    if (!isPartitionRuledOut(node, entry, delisting, servers)) continue;
    delisting.hasLeft = true;
    logEvent(node, "peer_left", { address });
    if (entry.currentPeer !== null) forgetPeer(view, entry.currentPeer);
  }
}

function isPartitionRuledOut(
  node: NodeState,
  entry: PeerListEntry,
  { since, formerSize, firstPingAt }: Delisting,
  others: readonly PeerListEntry[],
): boolean {
  // The machine counts at another address.
  if (entry.lastMachine !== null && !others.includes(entry)) return true;
  // An operator has declared that the silent servers are lost.
  if (node.votes.resetAt > (entry.lastSeenAt ?? -Infinity)) return true;
  // A server that we have seen since this one fell silent is on our side.
  const present = others.filter((each) => isSeenAfter(each, firstPingAt)).length;
  const surplus = 2 * (present + 1) - (others.length + 1);
  if (surplus > 0) return true;
  // We started with an outdated response, and as many servers as it named have responded at other addresses.
  if (entry.lastSeenAt === null) return formerSize > 0 && present + Number(isSelfListed(node)) >= formerSize;
  // A partition neither stops a server cleanly nor lets it outlive its delisting. If most voters do that without handing
  // over their seats, the cluster has an outage.
  const isDeliberate =
    hasStopped(entry) || isSeenAfter(entry, Math.max(since, node.membership.unsteadyUntil));
  return isDeliberate && (surplus === 0 || !isVoter(node, entry));
}

function isSeenAfter({ lastSeenAt }: PeerListEntry, at: number): boolean {
  return lastSeenAt !== null && lastSeenAt > at + IN_FLIGHT_MS;
}

function hasStopped(entry: PeerListEntry): boolean {
  return entry.stoppedAt !== null && !isSeenAfter(entry, entry.stoppedAt);
}

function isVoter({ votes }: NodeState, { lastMachine }: PeerListEntry): boolean {
  return [...votes.directories.values()].some(({ stored }) =>
    stored?.epoch?.members.some(({ machine }) => machine === lastMachine),
  );
}
