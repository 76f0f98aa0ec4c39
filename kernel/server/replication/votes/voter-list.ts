/**
 * Reads this server's configuration for the voting protocol: which servers it names, and where the voters are.
 *
 * Servers are compared by machine ID, so that different spellings and several addresses of one server do not matter. An
 * entry that has never responded counts as a server, because otherwise a server that starts in a partition would take its
 * own side for the whole cluster.
 */
import { settingsOf } from "../../../boundary/config.ts";
import { compareText } from "../../../core/base/text.ts";
import { type Address, hostOf, type MachineId, parseMachineId, type VPath } from "../../../core/model/ids.ts";
import {
  AUTOMATIC_VOTERS_MAX,
  type Epoch,
  type Member,
  unlessDissolved,
  type VoterList,
  type VoterListMode,
  VOTERS_MAX,
} from "../../../core/model/votes.ts";
import type { PeerListEntry } from "../../../gossip/peer-table.ts";
import {
  listedEntriesOf,
  isWithdrawn,
  isPeerListComplete,
  isSelfListed,
} from "../../cluster/membership/roster.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { DirectoryVotes, VoteTarget } from "../../state/replication/votes.ts";
import { holdsSeat } from "./epoch-order.ts";

export type NamedServer = Pick<Member, "machine" | "name" | "address">;

export function voterListModeOf(node: NodeState, directory: DirectoryVotes): VoterListMode {
  if (settingsOf(node.config.settings, directory.key).voters !== undefined) return "pinned";
  return voterCountOf(node, directory) === 0 ? "manual" : "automatic";
}

/** Returns the size up to which this server supports automatic changes, or 0 if it supports none. */
export function voterCountOf({ config }: NodeState, { key, stored }: DirectoryVotes): number {
  const { voters, voterCount } = settingsOf(config.settings, key);
  if (voters !== undefined) return 0;
  return voterCount ?? (stored?.epoch?.isManual === true ? 0 : AUTOMATIC_VOTERS_MAX);
}

/** Returns true for a list of two that an older release derived from `peers.txt`, and did not use for changes. */
export function isUnusedPair(epoch: Epoch | null, mode: VoterListMode): boolean {
  return epoch?.cluster === null && epoch.members.length === 2 && mode !== "pinned";
}

/** Returns the servers of `voters` in `server.yaml`, or else this server and those in `peers.txt`. */
export function configuredServersOf(node: NodeState, directory: DirectoryVotes): readonly NamedServer[] {
  const { voters } = settingsOf(node.config.settings, directory.key);
  if (voters !== undefined)
    return distinct(voters.flatMap((name) => pinnedServersOf(node, directory, name))).slice(0, VOTERS_MAX);
  const groups = new Map<string, PeerListEntry[]>();
  for (const entry of servingEntriesOf(node, directory))
    if (groups.get(entry.name)?.push(entry) === undefined) groups.set(entry.name, [entry]);
  return distinct([
    ...[...groups.values()].flatMap((group) => serversAt(node, directory, group)),
    ...node.auth.unresolvedPeerNames.map((name) => ({ machine: null, name, address: null })),
    { machine: node.config.machine, name: node.config.hostname, address: null },
  ]);
}

/** Returns the entries of `peers.txt`, except servers that gossip shows not to serve the directory. */
export function servingEntriesOf(node: NodeState, { key }: DirectoryVotes): readonly PeerListEntry[] {
  const { view } = node.gossip;
  return listedEntriesOf(node).filter(({ lastMachine }) => {
    const peer = lastMachine === null ? undefined : view.peers.get(lastMachine);
    return peer === undefined || peer.configDigest === null || peer.configs.has(`/${key}` as VPath);
  });
}

function pinnedServersOf(node: NodeState, directory: DirectoryVotes, name: string): readonly NamedServer[] {
  const { config } = node;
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
  const found = serversAt(node, directory, listedEntriesOf(node).filter(matches));
  if (found.length > 0) return found;
  return [
    { machine: wanted === config.hostname.toLowerCase() ? config.machine : machine, name, address: null },
  ];
}

export function machineAt(
  { config, gossip: { view }, membership }: NodeState,
  { machines, stored }: DirectoryVotes,
  { currentPeer, lastMachine, address, name }: PeerListEntry,
): MachineId | null {
  const members = stored?.epoch?.members ?? [];
  const voter = members.find((member) => member.address === address)?.machine ?? null;
  // Debian resolves a host's own name to a loopback address, on which the server may not listen.
  const isOwnName = name === config.hostname && address.endsWith(`:${config.port}`);
  const known = currentPeer?.machine ?? machines.get(address) ?? lastMachine;
  if (known === null && (isOwnName || membership.ownAddresses.has(address))) return config.machine;
  const seen = known ?? (view.loggedOwnAddresses.has(address) ? config.machine : null);
  // Anyone can replay one voter's datagram from the address of another, so only TCP may show that the other is gone.
  const mayBeReplay = seen !== machines.get(address) && members.some(({ machine }) => machine === seen);
  return (mayBeReplay ? voter : null) ?? seen ?? voter;
}

/** Returns the servers behind one name, each of which may have an IPv4 and an IPv6 address. */
function serversAt(
  node: NodeState,
  directory: DirectoryVotes,
  entries: readonly PeerListEntry[],
): readonly NamedServer[] {
  // If a name has just lost most of its addresses, DNS may be showing only our side of a partition.
  const current = entries.filter(({ isDelisted }) => !isDelisted);
  const servers = (2 * current.length >= entries.length ? current : entries).map((entry) => ({
    machine: machineAt(node, directory, entry),
    name: entry.name,
    address: entry.address,
  }));
  const known = distinct(servers.filter(({ machine }) => machine !== null));
  const [ipv4 = [], ipv6 = []] = [false, true].map((isIpv6) =>
    servers.filter(({ address }) => address.startsWith("[") === isIpv6),
  );
  const larger = ipv6.length > ipv4.length ? ipv6 : ipv4;
  const unknown = larger.filter(({ machine }) => machine === null);
  return [...known, ...unknown.slice(0, Math.max(0, larger.length - known.length))];
}

export function distinct<Server extends NamedServer>(servers: readonly Server[]): readonly Server[] {
  const seen = new Set<string>();
  return servers.filter(
    ({ machine, address, name }) => seen.size < seen.add(machine ?? address ?? name).size,
  );
}

export function voterListOf(seats: readonly Pick<Member, "machine">[]): VoterList {
  return {
    machines: seats.flatMap(({ machine }) => machine ?? []).toSorted(compareText),
    size: seats.length,
  };
}

export function isSameList(a: VoterList, b: VoterList | null): boolean {
  return a.size === b?.size && a.machines.join() === b.machines.join();
}

/**
 * Returns the list that this server supports. An older release proposes a list only if every voter supports it, so it can
 * create a first epoch with us, but cannot move the voters.
 */
export function wantedListOf(node: NodeState, directory: DirectoryVotes): VoterList {
  const isPinned = voterListModeOf(node, directory) === "pinned";
  const members = unlessDissolved(directory.stored?.epoch)?.members;
  if (!isPinned && members !== undefined) return voterListOf(members);
  const list = voterListOf(configuredServersOf(node, directory));
  return isPinned || list.size <= AUTOMATIC_VOTERS_MAX ? list : { machines: [], size: AUTOMATIC_VOTERS_MAX };
}

/** Returns the machines that `peers.txt` currently lists. Our own is among them unless it was removed. */
export function listedMachinesOf(node: NodeState, directory: DirectoryVotes): ReadonlySet<MachineId | null> {
  const entries = servingEntriesOf(node, directory).filter((entry) => !isWithdrawn(node, entry));
  const isRemoved =
    directory.stored?.wasSelfListed === true && isPeerListComplete(node) && !isSelfListed(node);
  const own = isRemoved ? [] : [node.config.machine];
  return new Set([...own, ...entries.map((entry) => machineAt(node, directory, entry))]);
}

/** Returns where to send a request for a member of an epoch, or undefined if we may use no address for it. */
export function targetOf(
  node: NodeState,
  directory: DirectoryVotes,
  member: NamedServer,
): VoteTarget | undefined {
  const { machine, address } = member;
  const { peers, listed, duplicateIds } = node.gossip.view;
  if (machine === node.config.machine) return null;
  if (address !== null && duplicateIds.has(address)) return address;
  const peer = machine === null ? undefined : peers.get(machine);
  if (peer !== undefined) return peer.address;
  for (const [at, each] of directory.machines) if (each === machine && listed.has(at)) return at;
  const last = lastAddressOf(directory, member);
  return last !== null && (listed.has(last) || mayContactUnlisted(node, directory)) ? last : undefined;
}

/** A voter may have moved since its seat was recorded. */
function lastAddressOf(
  { voterAddresses }: DirectoryVotes,
  { machine, address }: NamedServer,
): Address | null {
  return voterAddresses.get(machine) ?? address;
}

/** Returns true if this server is known to be in the epoch's cluster, rather than a copy of one of its databases. */
function mayContactUnlisted(node: NodeState, directory: DirectoryVotes): boolean {
  return directory.isAttached || (!node.auth.isPeerListResolved && isSeated(node, directory));
}

/** Returns the address if a client may be sent there. An unlisted one may belong to another cluster. */
export function listedAddress({ gossip }: NodeState, address: Address | null | undefined): Address | null {
  return address !== null && address !== undefined && gossip.view.listed.has(address) ? address : null;
}

function isSeated({ config }: NodeState, { stored }: DirectoryVotes): boolean {
  return holdsSeat(stored?.epoch?.members ?? [], { machine: config.machine, token: stored?.token ?? null });
}

export function targetsOf(
  node: NodeState,
  directory: DirectoryVotes,
  members: readonly NamedServer[],
): readonly VoteTarget[] {
  return members.map((member) => targetOf(node, directory, member)).filter((target) => target !== undefined);
}

/**
 * Like `targetsOf`, but for polls and elections. They also reach voters that we have delisted, without which those could
 * not hand over their seats. A copy of a database holds no seat, and no voter polls it.
 */
export function handoverTargetsOf(
  node: NodeState,
  directory: DirectoryVotes,
  members: readonly NamedServer[],
): readonly VoteTarget[] {
  const mayContactAll =
    voterCountOf(node, directory) > 0 && (directory.isInvited || isSeated(node, directory));
  return members.flatMap((member) => {
    const target = targetOf(node, directory, member);
    if (target !== undefined) return [target];
    const address = lastAddressOf(directory, member);
    return mayContactAll && address !== null ? [address] : [];
  });
}

/** Returns the voters that must not follow a reset because of our poll, since we reach them only at a recorded address. */
export function unlistedVotersOf(node: NodeState, directory: DirectoryVotes): readonly MachineId[] {
  const epoch = directory.stored?.epoch ?? null;
  if (epoch === null || epoch.replaces.length === 0 || !node.auth.isPeerListResolved) return [];
  return [...epoch.members, ...(epoch.previous?.members ?? [])].flatMap((member) => {
    const target = targetOf(node, directory, member);
    return target === null || listedAddress(node, target) !== null ? [] : (member.machine ?? []);
  });
}

/** Returns true if the cluster is so large that most servers never vote, and two voters rarely gossip with each other. */
export function hasMorePeersThanSeats({ gossip }: NodeState): boolean {
  return gossip.view.peers.size > VOTERS_MAX;
}
