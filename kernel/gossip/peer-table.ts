/**
 * The peer table: which server is at each listed address, and the state that each peer has gossiped.
 *
 * The operator lists addresses, and we learn the server at each one from the packets that it sends. Any host can put
 * any machine ID into a packet, so a peer is identified by its source address, and never learnt from the contents of
 * another server's packet.
 *
 * A peer's gossiped state expires after it has been silent for `recordExpiryMs`.
 *
 * No loop over peers can depend on the order in which they were listed or first seen, so callers need not sort. Each
 * collection of peers or listed addresses is either kept sorted, or has a type that offers no iteration.
 */
import type { Limits } from "../boundary/config.ts";
import type { ConnectivityError } from "../boundary/status/connectivity-errors.ts";
import type { ListedPeer } from "../boundary/event.ts";
import type { Features } from "../core/features/feature.ts";
import {
  type Address,
  type Digest,
  type ImageId,
  type MachineId,
  type MonoMs,
  type VPath,
  hostOf,
  keyOf,
} from "../core/model/ids.ts";
import { partitionPoint } from "../core/base/binary-search.ts";
import { type LookupMap, type LookupSet, setSorted } from "../core/base/key-order.ts";
import { compareText } from "../core/base/text.ts";
import type { GossipedProgress } from "../core/wire/packets/packet-codec.ts";

export type Peer = {
  readonly machine: MachineId;
  address: Address;
  /** This peer's entry in `peers.txt`, as the operator wrote it. */
  name: string;
  lastSeenAt: MonoMs;
  /**
   * Digest of the config list that the peer sent, or null before the first one. We echo it in every packet to the peer.
   */
  configDigest: Digest | null;
  /** The directories that the peer serves, as virtual paths of the form `/key`. */
  configs: ReadonlySet<VPath>;
  /** The features advertised in the peer's last `BaseDirs` message, or null before the first one. */
  features: Features | null;
  /** The operator's name for the peer's location, or null if none is set. */
  zone: string | null;
  /**
   * The peer's gossiped state. Only modify it in this file, because idle peers share the collections of `EMPTY_PEER_STATE`.
   */
  inProgress: Map<VPath, GossipedProgress>;
  watching: Set<VPath>;
  complete: Map<VPath, ImageId>;
  deleted: readonly (readonly [VPath, ImageId])[];
};

/** An address in the peer list, with all its per-address state, so that each packet needs only one lookup. */
export type PeerListEntry = {
  readonly address: Address;
  /** The entry in `peers.txt` that resolved to this address. */
  name: string;
  /** True during the grace period after the address was removed from the peer list. */
  isDelisted: boolean;
  /** The peer that is currently at this address, or null if none has responded. */
  currentPeer: Peer | null;
  /**
   * The machine last seen at this address, by gossip or on its status page. It may have moved to another address since.
   */
  lastMachine: MachineId | null;
  /** When we last received a packet from this address. */
  lastSeenAt: MonoMs | null;
  /** When the server at this address last announced its shutdown. */
  stoppedAt: MonoMs | null;
  /**
   * The nonce that we sent to this address and expect it to echo, or null if there is none. `nonceSentAt` is when it
   * was sent.
   */
  nonce: string | null;
  nonceSentAt: MonoMs | null;
  /** The nonce that `nonce` replaced. Its echo may have crossed our latest challenge on the network. */
  previousNonce: string | null;
  /** State of the TCP probes that diagnose why this address is not responding. Null while it is healthy. */
  probes: ProbeState | null;
  /**
   * True if we sent our config list (the directories that we serve) before any server had responded at this address, so
   * that it may not have arrived.
   */
  greeted: boolean;
  /**
   * True if we sent this peer the hash of our config list with a nonce, and it has not yet acknowledged it by echoing
   * the nonce.
   */
  awaitsNonceEcho: boolean;
  /**
   * When we last sent our config list (the directories that we serve) to this address because its packet carried an
   * outdated hash of that list.
   */
  configSentAt: MonoMs | null;
  /** When we last requested this address's identity because a packet from it carried an unexpected machine ID. */
  identityRequestedAt: MonoMs | null;
};

/** State of the TCP probes that diagnose why an address is silent. */
export type ProbeState = {
  /**
   * The protocol that is failing: `udp` if no gossip packets arrive from this address, or `tcp` if gossip arrives but a
   * TCP request failed.
   */
  readonly of: "udp" | "tcp";
  /** When probing began. An address that has never sent a packet counts as silent since this time. */
  readonly since: MonoMs;
  /** The number of consecutive failed probes. `successes` counts the successful ones. */
  failures: number;
  successes: number;
  isInFlight: boolean;
  nextProbeAt: MonoMs;
  /** When the most recent probe failed. */
  failedAt: MonoMs;
  /**
   * The connectivity error that the probes have diagnosed, or null. `reported` is the last one that was reported to the
   * operator.
   */
  diagnosis: ConnectivityError | null;
  reported: ConnectivityError | null;
};

export type PeerTable = {
  readonly self: MachineId;
  readonly limits: Limits;
  /** Encryption overhead per packet, in bytes. */
  sealBytes: number;
  /** The peer list, sorted by address. */
  listed: ReadonlyMap<Address, PeerListEntry>;
  /** Verified address aliases of listed servers (see `address-aliases.ts`), oldest first for eviction. */
  readonly aliases: Map<Address, PeerListEntry>;
  /**
   * Nonces received from unlisted addresses, each with its arrival time. `unlistedSenders` records the addresses in the
   * same way.
   */
  readonly unlistedNonces: Map<string, MonoMs>;
  readonly unlistedSenders: Map<Address, MonoMs>;
  /** How many more datagrams from unlisted hosts we may decode, or nonces we may echo, in this gossip round. */
  unlistedBudget: number;
  /** The IP addresses of all peers without ports, for recognising their incoming connections. Computed lazily. */
  hosts: LookupSet<string> | null;
  /**
   * Listed addresses that turned out to be this server, sorted, and when. Entries expire, because any sender can claim
   * our ID.
   */
  readonly selfAt: Map<Address, MonoMs>;
  /**
   * Entries of the peer list that turned out to be this server itself and have been logged, so that periodic rechecks
   * do not log them again.
   */
  readonly loggedOwnAddresses: LookupSet<Address>;
  /**
   * Listed addresses of servers that have a duplicate machine ID, sorted, each mapped to a string that identifies its
   * server uniquely. `membership/duplicate-ids.ts` detects them.
   */
  readonly duplicateIds: Map<Address, string>;
  /** All known peers by machine ID. Only this module may change this map. Iterate with `peersOf`. */
  readonly peers: LookupMap<MachineId, Peer>;
  /** The peers sorted by machine ID. New peers wait in `arrived` until `peersOf` merges them into this list. */
  sorted: readonly Peer[];
  arrived: Peer[];
  /** Cached list of the listed addresses that have not responded yet, sorted. Null if it must be recomputed. */
  unidentified: readonly PeerListEntry[] | null;
  /** Number of requests in flight that query which machine is at an address. */
  identityRequests: number;
  /**
   * The peers whose gossiped downloads, watches, completions or deletions may not have expired yet, sorted by machine
   * ID. Iterating over this list skips the idle peers of a large cluster.
   */
  activePeers: readonly Peer[];
  lastPacketAt: MonoMs | null;
  /**
   * The number of datagrams dropped because they came from unlisted addresses. `undecodable` counts those dropped
   * because they failed to decode.
   */
  unlisted: number;
  undecodable: number;
};

/** Empty collections shared by all idle peers, to save memory in a large cluster. */
export const EMPTY_PEER_STATE = {
  inProgress: new Map<VPath, GossipedProgress>(),
  watching: new Set<VPath>(),
  complete: new Map<VPath, ImageId>(),
  deleted: [] as Peer["deleted"],
};

const NO_CONFIGS: ReadonlySet<VPath> = new Set();

/** Maximum number of datagrams from unlisted hosts that we decode, plus nonces that we echo, in one gossip round. */
export const UNLISTED_BUDGET_PER_ROUND = 64;

export function createPeerTable(self: MachineId, limits: Limits): PeerTable {
  return {
    self,
    limits,
    sealBytes: 0,
    listed: new Map(),
    aliases: new Map(),
    unlistedNonces: new Map(),
    unlistedSenders: new Map(),
    unlistedBudget: UNLISTED_BUDGET_PER_ROUND,
    hosts: null,
    selfAt: new Map(),
    loggedOwnAddresses: new Set(),
    duplicateIds: new Map(),
    peers: new Map(),
    sorted: [],
    arrived: [],
    unidentified: null,
    identityRequests: 0,
    activePeers: [],
    lastPacketAt: null,
    unlisted: 0,
    undecodable: 0,
  };
}

/** Replaces the peer list and forgets peers that are no longer on it. */
export function setPeerList(view: PeerTable, listed: readonly ListedPeer[]): void {
  const entriesByAddress = new Map<Address, PeerListEntry>();
  const sorted = listed.toSorted((a, b) => compareText(a.address, b.address));
  for (const { address, name, left: isDelisted = false } of sorted.slice(0, view.limits.peersMax)) {
    const entry = view.listed.get(address) ?? newPeerListEntry(address, name);
    entry.name = name;
    if (entry.isDelisted !== isDelisted) entry.probes = null;
    entry.isDelisted = isDelisted;
    if (entry.currentPeer !== null) entry.currentPeer.name = name;
    entriesByAddress.set(address, entry);
  }
  for (const address of view.listed.keys())
    if (!entriesByAddress.has(address))
      for (const each of [view.selfAt, view.loggedOwnAddresses, view.duplicateIds]) each.delete(address);
  view.listed = entriesByAddress;
  view.hosts = null;
  view.unidentified = null;
  for (const peer of peersOf(view)) if (!entriesByAddress.has(peer.address)) forgetPeer(view, peer);
  for (const [address, entry] of view.aliases)
    if (entriesByAddress.get(entry.address) !== entry || entriesByAddress.has(address))
      view.aliases.delete(address);
}

/** Returns the maximum packet size that still fits into one network frame after encryption. */
export function maxPacketBytes({ limits, sealBytes }: PeerTable): number {
  return limits.packetBytesMax - sealBytes;
}

function newPeerListEntry(address: Address, name: string): PeerListEntry {
  return {
    address,
    name,
    isDelisted: false,
    currentPeer: null,
    lastMachine: null,
    lastSeenAt: null,
    stoppedAt: null,
    nonce: null,
    nonceSentAt: null,
    previousNonce: null,
    probes: null,
    greeted: false,
    awaitsNonceEcho: false,
    configSentAt: null,
    identityRequestedAt: null,
  };
}

/** Returns the peer that is currently at a listed address, or null. */
export function peerAt({ listed }: PeerTable, address: Address): Peer | null {
  return listed.get(address)?.currentPeer ?? null;
}

/** Returns a server's address for a message, preceded by its entry in the peer list if that is a name. */
export function describeAddress({ listed }: PeerTable, address: Address): string {
  const name = listed.get(address)?.name ?? address;
  return address.startsWith(name) ? address : `${name} (${address})`;
}

/** Returns true if `address` has the IP address of a listed peer, ignoring the port. */
export function isPeerHost(view: PeerTable, address: Address): boolean {
  view.hosts ??= new Set([...view.listed.keys(), ...view.aliases.keys()].map(hostOf));
  return view.hosts.has(hostOf(address));
}

/**
 * Handles a packet with our own machine ID: either we sent it, or the ID is duplicated. Returns true the first time.
 */
export function recordOwnPacket(view: PeerTable, from: Address, now: MonoMs): boolean {
  if (!view.listed.has(from) || view.selfAt.has(from)) return false;
  setSorted(view.selfAt, from, now);
  view.unidentified = null;
  if (view.loggedOwnAddresses.has(from)) return false;
  view.loggedOwnAddresses.add(from);
  return true;
}

/**
 * Returns true if the rate limit allows sending our config list (the directories that we serve) to this address now,
 * and records the send.
 */
export function tryReserveConfigSync({ limits }: PeerTable, entry: PeerListEntry, now: MonoMs): boolean {
  const sentAt = entry.configSentAt;
  if (sentAt !== null && now - sentAt < limits.configSyncIntervalMs) return false;
  entry.configSentAt = now;
  return true;
}

/**
 * Returns true if the address belongs to a different machine. One packet cannot reassign it, because it may be spoofed.
 */
export function belongsToOtherMachine({ currentPeer }: PeerListEntry, machine: MachineId): boolean {
  return currentPeer !== null && currentPeer.machine !== machine;
}

/**
 * Returns true if the rate limit allows a request for the identity of the server at this address. The caller must then
 * send it, and later call `handleIdentityResponse`.
 */
export function tryReserveIdentityRequest(view: PeerTable, entry: PeerListEntry, now: MonoMs): boolean {
  const { identityAskMs, identityAsksMax } = view.limits;
  const requestedAt = entry.identityRequestedAt;
  if (view.identityRequests >= identityAsksMax || (requestedAt !== null && now - requestedAt < identityAskMs))
    return false;
  entry.identityRequestedAt = now;
  view.identityRequests += 1;
  return true;
}

/**
 * Handles the result of an identity request; `machine` is null if it failed. If a different machine is now at the
 * address, forgets the previous peer so that the new one's packets are accepted, and returns the previous ID. Otherwise
 * returns null.
 */
export function handleIdentityResponse(
  view: PeerTable,
  at: Address,
  machine: MachineId | null,
): MachineId | null {
  view.identityRequests -= 1;
  // A packet with our own ID was reflected, and must not hide the server that is really at this address.
  if (machine !== null && machine !== view.self) view.loggedOwnAddresses.delete(at);
  const entry = view.listed.get(at);
  const peer = entry?.currentPeer ?? null;
  if (entry === undefined || peer === null) return null;
  if (machine === null || machine === view.self || machine === peer.machine) return null;
  forgetPeer(view, peer);
  entry.identityRequestedAt = null;
  return peer.machine;
}

/**
 * Records that a packet arrived from a machine, and returns that peer, adding it or updating its address if necessary.
 * The caller must check `belongsToOtherMachine` first.
 */
export function recordPeerSeen(view: PeerTable, machine: MachineId, entry: PeerListEntry, now: MonoMs): Peer {
  const peer = entry.currentPeer ?? attachPeer(view, machine, entry, now);
  if (view.loggedOwnAddresses.size > 0) view.loggedOwnAddresses.delete(entry.address);
  view.lastPacketAt = now;
  peer.lastSeenAt = now;
  entry.lastSeenAt = now;
  return peer;
}

function attachPeer(view: PeerTable, machine: MachineId, entry: PeerListEntry, now: MonoMs): Peer {
  const { address, name } = entry;
  entry.lastMachine = machine;
  const known = view.peers.get(machine);
  if (known !== undefined) {
    detachPeer(view, known);
    known.address = address;
    known.name = name;
    entry.currentPeer = known;
    return known;
  }
  const peer: Peer = {
    machine,
    address,
    name,
    lastSeenAt: now,
    configDigest: null,
    configs: NO_CONFIGS,
    features: null,
    zone: null,
    inProgress: EMPTY_PEER_STATE.inProgress,
    watching: EMPTY_PEER_STATE.watching,
    complete: EMPTY_PEER_STATE.complete,
    deleted: EMPTY_PEER_STATE.deleted,
  };
  entry.currentPeer = peer;
  view.peers.set(machine, peer);
  view.arrived.push(peer);
  return peer;
}

/** Detaches a peer from its current address. */
function detachPeer(view: PeerTable, peer: Peer): void {
  view.unidentified = null;
  const entry = view.listed.get(peer.address);
  if (entry?.currentPeer === peer) entry.currentPeer = null;
}

export function forgetPeer(view: PeerTable, peer: Peer): void {
  detachPeer(view, peer);
  view.peers.delete(peer.machine);
  setPeerActive(view, peer, false);
  view.sorted = peersOf(view).filter((each) => each !== peer);
}

/** Adds the peer to `activePeers` or removes it. The list is replaced, so a loop over it may call this function. */
export function setPeerActive(view: PeerTable, peer: Peer, isActive: boolean): void {
  const active = view.activePeers;
  const at = partitionPoint(0, active.length, (each) => byMachine(active[each] as Peer, peer) < 0);
  if ((active[at] === peer) === isActive) return;
  view.activePeers = isActive ? active.toSpliced(at, 0, peer) : active.toSpliced(at, 1);
}

/** Returns all known peers, sorted by machine ID. */
export function peersOf(view: PeerTable): readonly Peer[] {
  if (view.arrived.length > 0) {
    const arrived = view.arrived.toSorted(byMachine);
    view.arrived = [];
    view.sorted = view.sorted.length === 0 ? arrived : mergeSorted(view.sorted, arrived);
  }
  return view.sorted;
}

function byMachine(a: Peer, b: Peer): number {
  return compareText(a.machine, b.machine);
}

/** Merges two lists of peers that are sorted by machine ID. */
function mergeSorted(some: readonly Peer[], others: readonly Peer[]): readonly Peer[] {
  const all: Peer[] = [];
  let at = 0;
  for (const each of some) {
    for (let other = others[at]; other !== undefined && byMachine(other, each) < 0; other = others[at]) {
      all.push(other);
      at += 1;
    }
    all.push(each);
  }
  return all.concat(others.slice(at));
}

/**
 * Returns true if there are more peers than one gossip round reaches. In a small cluster, servers send each other every
 * update, as ciruela 0.6.12 does. In a large one, that would dominate the traffic.
 */
export function exceedsGossipFanout({ peers, limits }: PeerTable): boolean {
  return peers.size > limits.gossipFanout;
}

/** Returns the peers that are known to serve the directory of `path`. Clients wait for receipts from these peers. */
export function peersServing(view: PeerTable, path: VPath): readonly Peer[] {
  return peersOf(view).filter(servesPath(path));
}

/** Returns a predicate that is true for peers that are known to serve the directory of `path`. */
export function servesPath(path: VPath): (peer: Peer) => boolean {
  const key = `/${keyOf(path)}` as VPath;
  return ({ configs }) => configs.has(key);
}

/**
 * Returns a predicate that is true for peers that may serve the directory of `path`. This includes peers with an
 * unknown config list: a peer that does not receive our datagrams never sends its list, but still responds over TCP.
 */
export function mayServePath(path: VPath): (peer: Peer) => boolean {
  const isConfigured = servesPath(path);
  return (peer) => peer.configDigest === null || isConfigured(peer);
}

/**
 * After our own configuration changes, requests again the peers' lists of served directories that we stored only in
 * part, because the part that we kept depended on our configuration.
 */
export function invalidateTruncatedConfigs(view: PeerTable): void {
  for (const peer of peersOf(view))
    if (peer.configs.size >= view.limits.configListMax) peer.configDigest = null;
}

/** Returns the listed addresses from which no server has responded yet, sorted. */
export function unresponsiveAddressesOf(view: PeerTable): readonly PeerListEntry[] {
  const isUnresponsive = ({ address, currentPeer }: PeerListEntry): boolean =>
    currentPeer === null && !(view.selfAt.size > 0 && view.selfAt.has(address));
  if (view.unidentified === null) view.unidentified = [...view.listed.values()].filter(isUnresponsive);
  else if (!view.unidentified.every(isUnresponsive))
    view.unidentified = view.unidentified.filter(isUnresponsive);
  return view.unidentified;
}

/**
 * Returns the next server after this one in machine ID order, wrapping around, among those that serve the directory of
 * `path`.
 */
export function successorOf(view: PeerTable, path: VPath): Peer | null {
  const peers = peersOf(view);
  const fits = servesPath(path);
  const from = partitionPoint(
    0,
    peers.length,
    (at) => compareText((peers[at] as Peer).machine, view.self) < 0,
  );
  for (let step = 0; step < peers.length; step++) {
    const peer = peers[(from + step) % peers.length] as Peer;
    if (fits(peer)) return peer;
  }
  return null;
}

/**
 * Records that the server at a listed address has a duplicate machine ID, or clears that record if `server` is null.
 */
export function setDuplicateId(view: PeerTable, { address }: PeerListEntry, server: string | null): void {
  if (server === null) view.duplicateIds.delete(address);
  else setSorted(view.duplicateIds, address, server);
}

/** Returns the number of other servers that we have seen, counting servers with a duplicate machine ID separately. */
export function countServers({ peers, duplicateIds, listed }: PeerTable): number {
  const shared = new Set([...duplicateIds.keys()].map((address) => listed.get(address)?.lastMachine ?? null));
  const countedTwice = [...shared].filter((machine) => machine !== null && peers.has(machine));
  return peers.size + new Set(duplicateIds.values()).size - countedTwice.length;
}

/** Returns when the server at this address was last seen at any of its addresses, or null if it never was. */
export function lastSeenAtAddress(
  view: PeerTable,
  { address, currentPeer, lastMachine }: PeerListEntry,
): MonoMs | null {
  const duplicateServer = view.duplicateIds.get(address);
  if (duplicateServer !== undefined) {
    const seenTimes = [...view.duplicateIds].flatMap(([at, each]) =>
      each === duplicateServer ? (view.listed.get(at)?.lastSeenAt ?? []) : [],
    );
    return seenTimes.length === 0 ? null : (Math.max(...seenTimes) as MonoMs);
  }
  const peer = currentPeer ?? (lastMachine === null ? undefined : view.peers.get(lastMachine));
  return peer?.lastSeenAt ?? null;
}

export function countUndecodable(view: PeerTable): void {
  view.undecodable += 1;
}
