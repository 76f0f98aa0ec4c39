/**
 * The roster: the servers that this cluster has, counted by machine and not by address.
 *
 * Confirmations, surveys, `status`, `doctor`, `audit` and the voters all derive their counts from it. A server is on the
 * roster while one of its addresses is listed, even if it has never responded. An address that DNS no longer returns
 * counts until its grace period ends, or until `departures.ts` has ruled out a partition.
 */
import { compareText } from "../../../core/base/text.ts";
import { unseenServers } from "../../../core/model/multi-address-hosts.ts";
import { type PeerListEntry, lastSeenAtAddress } from "../../../gossip/peer-table.ts";
import type { NodeState } from "../../state/node-state.ts";

/** Returns the entries of the peer list that count, sorted by address. */
export function listedEntriesOf({ gossip, membership }: NodeState): readonly PeerListEntry[] {
  return [...gossip.view.listed.values()].filter(
    ({ address }) => membership.delistings.get(address)?.hasLeft !== true,
  );
}

/** Returns true if the operator has removed the address. A name that returns changing subsets does not show that. */
export function isWithdrawn({ membership, now }: NodeState, { isDelisted }: PeerListEntry): boolean {
  return isDelisted && now.mono >= membership.unsteadyUntil;
}

/** Returns true if the peer list names this server. A list may also name only the others. */
export function isSelfListed(node: NodeState): boolean {
  return [...node.gossip.view.listed.values()].some(
    (entry) => !isWithdrawn(node, entry) && isOwnPeerEntry(node, entry),
  );
}

/** Returns false if a failed lookup or a restart of Cantal may be the reason why a server is not listed. */
export function isPeerListComplete({ auth, gossip }: NodeState): boolean {
  const entries = [...gossip.view.listed.values()];
  return auth.isPeerListResolved && (entries.length === 0 || entries.some(({ isDelisted }) => !isDelisted));
}

/** Returns the identity of the server at an address, or null if none has ever been seen there. */
export function serverAt(node: NodeState, entry: PeerListEntry): string | null {
  if (isOwnPeerEntry(node, entry)) return node.config.machine;
  return node.gossip.view.duplicateIds.get(entry.address) ?? entry.currentPeer?.machine ?? entry.lastMachine;
}

/**
 * Returns one address for each other server: the address where it was last seen, or a candidate address if it was never
 * seen.
 */
export function addressesOfServers(node: NodeState): ReadonlySet<PeerListEntry> {
  const identified = new Map<string, PeerListEntry>();
  const named = listedEntriesOf(node).map((entry) => {
    const server = serverAt(node, entry);
    if (server !== null && (entry.currentPeer !== null || !identified.has(server)))
      identified.set(server, entry);
    return { address: entry.address, name: entry.name, server, place: entry };
  });
  const unidentified = Array.from(unseenServers(named), ({ place: entry }) => entry);
  return new Set([...identified.values(), ...unidentified].filter((entry) => !isOwnPeerEntry(node, entry)));
}

export function isOwnPeerEntry({ gossip, membership, config }: NodeState, entry: PeerListEntry): boolean {
  const { address, lastMachine, name } = entry;
  if (gossip.view.duplicateIds.has(address)) return false;
  if (
    gossip.view.loggedOwnAddresses.has(address) ||
    membership.ownAddresses.has(address) ||
    lastMachine === config.machine
  )
    return true;
  // Finally, treat an entry with our own host name as this server, because behind NAT we may be unable to reach our own
  // address.
  return lastMachine === null && name === config.hostname;
}

/**
 * Returns the sorted peers that were never seen, or that have been reported as a problem because their gossip stopped.
 * Clients wait for these, so the servers of other clusters are omitted.
 */
export function silentPeerEntries(node: NodeState): readonly PeerListEntry[] {
  const directories = [...node.votes.directories.values()].filter(({ hasDurableEpoch }) => hasDurableEpoch);
  return [...addressesOfServers(node)]
    .filter(({ address }) => !directories.some(({ foreign }) => foreign.has(address)))
    .filter(
      (entry) =>
        lastSeenAtAddress(node.gossip.view, entry) === null ||
        (entry.probes?.of === "udp" && entry.probes.reported !== null),
    )
    .toSorted((a, b) => compareText(a.address, b.address));
}

/** Returns the listed servers that have yet to report their directories, and so appear in no host list. */
export function unseenPeerEntries(node: NodeState): readonly PeerListEntry[] {
  const isUnseen = (entry: PeerListEntry): boolean =>
    (entry.currentPeer?.configDigest ?? null) === null &&
    !isWithdrawn(node, entry) &&
    !isOwnPeerEntry(node, entry);
  return [...node.gossip.view.listed.values()].some(isUnseen)
    ? [...addressesOfServers(node)].filter(isUnseen)
    : [];
}
