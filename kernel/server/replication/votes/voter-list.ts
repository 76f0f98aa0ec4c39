/**
 * Computes the voter list that this server's configuration calls for: pinned in `server.yaml`, or else derived from
 * `peers.txt`.
 *
 * Servers are compared by machine ID, so that different spellings and several addresses of one server do not matter. An
 * entry that has never responded keeps a seat, because otherwise a server that starts in a partition would take its own
 * side for the whole cluster.
 */
import { settingsOf } from "../../../boundary/config.ts";
import { keyedPrng, nextUint32 } from "../../../core/base/prng.ts";
import { compareText } from "../../../core/base/text.ts";
import { type Address, hostOf, type MachineId, parseMachineId, type VPath } from "../../../core/model/ids.ts";
import { DERIVED_VOTERS_MAX, type Member, type VoterList, VOTERS_MAX } from "../../../core/model/votes.ts";
import { LISTED_ADDRESSES_MAX } from "../../../core/wire/messages/vote-types.ts";
import type { PeerListEntry } from "../../../gossip/peer-table.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { DirectoryVotes, VoteTarget, WantedVoter, WantedVoters } from "../../state/replication/votes.ts";

/** Returns the wanted list, or null while a name in `peers.txt` is being resolved for the first time. */
export function wantedVotersOf(node: NodeState, directory: DirectoryVotes): WantedVoters | null {
  const { unresolved } = node.votes;
  if (unresolved === null) return null;
  const entries = listedEntriesOf(node);
  const { voters: pinned } = settingsOf(node.config.settings, directory.key);
  if (pinned !== undefined) {
    const voters = mergeByMachine(pinned.flatMap((name) => pinnedVotersOf(node, directory, entries, name)));
    return { isPinned: true, voters: voters.slice(0, VOTERS_MAX) };
  }
  const serving = entries.filter((entry) => mayServe(node, directory, entry));
  const voters = mergeByMachine([
    ...groupByName(serving).flatMap((group) => votersAt(node, directory, group)),
    ...unresolved.map((name) => ({ machine: null, name, addresses: [] })),
    ownSeat(node),
  ]);
  return {
    isPinned: false,
    voters: voters.length > DERIVED_VOTERS_MAX ? selectByHash(node, directory, voters) : voters,
  };
}

/** Returns the entries of `peers.txt` in an order that does not depend on the file's. */
function listedEntriesOf({ gossip }: NodeState): readonly PeerListEntry[] {
  return [...gossip.view.listed.values()].toSorted((a, b) => compareText(a.address, b.address));
}

function ownSeat({ config }: NodeState): WantedVoter {
  return { machine: config.machine, name: config.hostname, addresses: [] };
}

function pinnedVotersOf(
  node: NodeState,
  directory: DirectoryVotes,
  entries: readonly PeerListEntry[],
  name: string,
): readonly WantedVoter[] {
  const wanted = name.toLowerCase();
  const machine = parseMachineId(wanted);
  const matches = (entry: PeerListEntry): boolean =>
    machine === null
      ? [
          entry.name,
          entry.name.replace(/:\d+$/, ""),
          entry.address,
          hostOf(entry.address).replaceAll(/[[\]]/g, ""),
        ].some((spelling) => spelling.toLowerCase() === wanted)
      : machineAt(node, directory, entry) === machine;
  const found = votersAt(node, directory, entries.filter(matches));
  if (found.length > 0) return found;
  return [wanted === node.config.hostname.toLowerCase() ? ownSeat(node) : { machine, name, addresses: [] }];
}

/** Returns false if the server at this address is known not to serve the directory. */
function mayServe(
  node: NodeState,
  { key, identities }: DirectoryVotes,
  { address, currentPeer, lastMachine }: PeerListEntry,
): boolean {
  const peer = currentPeer ?? (lastMachine === null ? undefined : node.gossip.view.peers.get(lastMachine));
  if (peer === undefined || peer.configDigest === null) return identities.get(address) !== null;
  const serves = peer.configs.has(`/${key}` as VPath);
  if (!serves) identities.set(address, null);
  else if (identities.get(address) === null) identities.delete(address);
  return serves;
}

function machineAt(
  { config, gossip: { view } }: NodeState,
  { identities }: DirectoryVotes,
  entry: PeerListEntry,
): MachineId | null {
  const known = entry.currentPeer?.machine ?? identities.get(entry.address) ?? entry.lastMachine;
  if (known !== null) return known;
  // Debian resolves a host's own name to a loopback address, on which the server may not listen.
  const isOwnName = entry.name === config.hostname && entry.address.endsWith(`:${config.port}`);
  return isOwnName || view.loggedOwnAddresses.has(entry.address) ? config.machine : null;
}

export function listedAddressesOf(
  node: NodeState,
  directory: DirectoryVotes,
  machine: MachineId,
): readonly Address[] {
  const entries = listedEntriesOf(node).filter((entry) => machineAt(node, directory, entry) === machine);
  return entries.slice(0, LISTED_ADDRESSES_MAX).map(({ address }) => address);
}

function groupByName(entries: readonly PeerListEntry[]): readonly (readonly PeerListEntry[])[] {
  const groups = new Map<string, PeerListEntry[]>();
  for (const entry of entries) {
    const group = groups.get(entry.name);
    if (group === undefined) groups.set(entry.name, [entry]);
    else group.push(entry);
  }
  return [...groups.values()];
}

/** Returns the seats for the addresses of one name, which may stand for several servers with IPv4 and IPv6 addresses. */
function votersAt(
  node: NodeState,
  directory: DirectoryVotes,
  entries: readonly PeerListEntry[],
): readonly WantedVoter[] {
  const seats = entries
    .map((entry) => ({ entry, machine: machineAt(node, directory, entry) }))
    .filter(({ entry, machine }) => machine !== null || !entry.isDelisted)
    .map(({ entry: { name, address }, machine }) => ({ machine, name, addresses: [address] }));
  const known = mergeByMachine(seats.filter(({ machine }) => machine !== null));
  const [ipv4 = [], ipv6 = []] = [false, true].map((isIpv6) =>
    seats.filter(({ addresses }) => addresses[0]?.startsWith("[") === isIpv6),
  );
  const [larger, smaller] = ipv6.length > ipv4.length ? [ipv6, ipv4] : [ipv4, ipv6];
  const spare = smaller.filter(({ machine }) => machine === null);
  const unknown = larger
    .filter(({ machine }) => machine === null)
    .slice(0, Math.max(0, larger.length - known.length))
    .map((seat, at) => ({ ...seat, addresses: [...seat.addresses, ...(spare[at]?.addresses ?? [])] }));
  return [...known, ...unknown];
}

function mergeByMachine(seats: readonly WantedVoter[]): readonly WantedVoter[] {
  const merged = new Map<string, WantedVoter>();
  for (const seat of seats) {
    const identity = seat.machine ?? seat.addresses[0] ?? seat.name;
    const first = merged.get(identity);
    merged.set(
      identity,
      first === undefined ? seat : { ...first, addresses: [...first.addresses, ...seat.addresses] },
    );
  }
  return [...merged.values()];
}

/** Selects voters by rendezvous hashing, so that adding or removing a server changes at most one seat. */
function selectByHash(
  { config }: NodeState,
  { key, listedAs }: DirectoryVotes,
  voters: readonly WantedVoter[],
): readonly WantedVoter[] {
  const hash = (text: string): number => nextUint32(keyedPrng("voter", key, text));
  const rankOf = ({ machine, name, addresses }: WantedVoter): number => {
    if (addresses.length > 0) return Math.min(...addresses.map(hash));
    // A server that does not list itself learns its addresses from its first poll. Until then, it comes last.
    return machine === config.machine ? Math.min(2 ** 32, ...listedAs.map(hash)) : hash(name);
  };
  return voters
    .map((voter) => ({ voter, rank: rankOf(voter) }))
    .toSorted((a, b) => a.rank - b.rank)
    .slice(0, DERIVED_VOTERS_MAX)
    .map(({ voter }) => voter);
}

export function voterListOf(seats: readonly Pick<Member, "machine">[]): VoterList {
  return {
    machines: seats.flatMap(({ machine }) => machine ?? []).toSorted(compareText),
    size: seats.length,
  };
}

/** Returns true if the lists can be the same servers, given that neither may have identified all of its entries. */
export function areListsCompatible(a: VoterList, b: VoterList): boolean {
  return a.size === b.size && new Set([...a.machines, ...b.machines]).size <= a.size;
}

/** Returns where to send a request for a member of an epoch, or undefined if we know no address for it. */
export function targetOf(
  node: NodeState,
  { identities }: DirectoryVotes,
  { machine, address }: Member,
): VoteTarget | undefined {
  if (machine === node.config.machine) return null;
  const { peers, listed } = node.gossip.view;
  const peer = machine === null ? undefined : peers.get(machine);
  if (peer !== undefined) return peer.address;
  if (machine !== null)
    for (const [at, each] of identities) if (each === machine && listed.has(at)) return at;
  return address ?? undefined;
}

export function targetsOf(
  node: NodeState,
  directory: DirectoryVotes,
  members: readonly Member[],
): readonly VoteTarget[] {
  return members.map((member) => targetOf(node, directory, member)).filter((target) => target !== undefined);
}

/** Returns the addresses to poll for the wanted voters, including our own: a clone with our machine ID may be there. */
export function addressesOf({ voters }: WantedVoters): readonly Address[] {
  return voters.flatMap(({ addresses }) => addresses);
}
