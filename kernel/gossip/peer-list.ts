/**
 * Resolves the names in the operator's peer list to addresses, and keeps them up to date.
 *
 * Each name is resolved separately: every minute, more often if it stands for a fleet, and every few seconds while it
 * fails. An address stays valid until its name resolves without it, and for ten more minutes. A DNS outage therefore
 * removes no peer, and neither does a DNS server that returns a different subset of addresses each time.
 */
import { type Problem, problemOf } from "../boundary/status/problem-codes/catalog.ts";
import type { ListedPeer, NameResolutionError } from "../boundary/event.ts";
import type { Address, MonoMs } from "../core/model/ids.ts";
import { compareText } from "../core/base/text.ts";

export type PeerName = {
  /** The entry as the operator wrote it, which is also the name that we report to clients. */
  readonly text: string;
  /** The entry as `HOST:PORT`, for passing to the resolver. */
  readonly name: string;
};

type NameResolution = {
  readonly name: string;
  readonly addresses: AddressExpiryMap;
  dueAt: MonoMs;
  isResolving: boolean;
  /** When the current series of unsuccessful lookups began, or null if the last lookup succeeded. */
  failingSince: MonoMs | null;
  /** Number of addresses that were dropped because the name resolved to too many. */
  droppedCount: number;
};

/** Maps each address to the time when it disappeared from DNS responses, or to null if it is still present. */
export type AddressExpiryMap = Map<Address, MonoMs | null>;

export type PeerList = {
  /** The resolution state of each entry, keyed by its text and in file order. */
  resolutions: ReadonlyMap<string, NameResolution>;
  /**
   * The time when the peer list file became empty. Its previous entries stay in use for a grace period. Null if no such
   * period is running.
   */
  emptyAt: MonoMs | null;
  /** The result of the last `takePeerListUpdate` as JSON, used to detect whether the peer list has changed. */
  lastReported: string | null;
};

export type PeerListUpdate = {
  readonly peers: readonly ListedPeer[];
  readonly troubles: readonly NameResolutionError[];
  /** Set if at least one name has not been resolved yet. */
  readonly isPartial?: true;
  /** The entries that have not been resolved yet. Absent if there are none. */
  readonly unresolved?: readonly string[];
};

const REFRESH_INTERVAL_MS = 60_000;
/** A restarted container is cut off until its peers have resolved its new address. */
const FLEET_REFRESH_INTERVAL_MS = 10_000;
const ADDRESSES_PER_HOST_MAX = 2; // IPv4 and IPv6
const RETRY_INTERVAL_MS = 2_000; // retry quickly, because the DNS server may still be starting
const REPORT_FAILURE_AFTER_MS = 10_000; // a name that fails for this long is reported to the operator
const ADDRESS_GRACE_MS = 600_000; // grace period for a vanished address: its server may be restarting
const EMPTY_FILE_GRACE_MS = 60_000; // grace period for an empty file: a script may be rewriting it
/**
 * Maximum addresses per name. A DNS response holds at most about 4,000, so larger clusters use several names anyway.
 */
export const ADDRESSES_PER_NAME_MAX = 1_000;

export function createPeerList(): PeerList {
  return { resolutions: new Map(), emptyAt: null, lastReported: null };
}

/** Replaces the list of names after the file was read, keeping the resolved addresses of names that remain. */
export function setPeerNames(list: PeerList, names: readonly PeerName[], now: MonoMs): void {
  const before = list.resolutions;
  list.emptyAt = names.length === 0 && before.size > 0 ? now : null;
  if (list.emptyAt !== null) return;
  list.resolutions = new Map(names.map(({ text, name }) => [text, before.get(text) ?? newResolution(name)]));
}

function newResolution(name: string): NameResolution {
  return {
    name,
    addresses: new Map(),
    dueAt: 0 as MonoMs,
    isResolving: false,
    failingSince: null,
    droppedCount: 0,
  };
}

/** Returns the names that are due for a lookup. A name is not returned again until `recordResolution` records its result. */
export function dueNames(list: PeerList, now: MonoMs): readonly PeerName[] {
  const due: PeerName[] = [];
  for (const [text, resolution] of list.resolutions) {
    if (resolution.isResolving || now < resolution.dueAt) continue;
    resolution.isResolving = true;
    resolution.failingSince ??= now;
    due.push({ text, name: resolution.name });
  }
  return due;
}

/**
 * Makes all names due immediately. Used when the DNS configuration has changed, since new servers may give new results.
 */
export function forceResolveAll(list: PeerList): void {
  for (const resolution of list.resolutions.values()) resolution.dueAt = 0 as MonoMs;
}

export function recordResolution(
  list: PeerList,
  text: string,
  addresses: readonly Address[],
  now: MonoMs,
): void {
  const resolution = list.resolutions.get(text);
  if (resolution === undefined) return;
  resolution.isResolving = false;
  const isFleet = Math.max(addresses.length, resolution.addresses.size) > ADDRESSES_PER_HOST_MAX;
  const refreshMs = isFleet ? FLEET_REFRESH_INTERVAL_MS : REFRESH_INTERVAL_MS;
  resolution.dueAt = (now + (addresses.length > 0 ? refreshMs : RETRY_INTERVAL_MS)) as MonoMs;
  if (addresses.length === 0) return;
  resolution.failingSince = null;
  resolution.droppedCount = mergeResolvedAddresses(
    resolution.addresses,
    addresses,
    now,
    ADDRESSES_PER_NAME_MAX,
  );
}

/**
 * Merges the distinct addresses of a DNS response into `known`, which holds at most `max`. Returns the number of
 * addresses that did not fit.
 */
export function mergeResolvedAddresses(
  known: AddressExpiryMap,
  addresses: readonly Address[],
  now: MonoMs,
  max: number,
): number {
  const sorted = addresses.toSorted(compareText);
  const current = new Set(sorted.slice(0, max));
  for (const [address, leftAt] of known)
    if (!current.has(address) && leftAt === null) known.set(address, now);
  for (const address of current) known.set(address, null);
  for (const [address, leftAt] of known) {
    if (known.size <= max) break;
    if (leftAt !== null) known.delete(address);
  }
  return sorted.length - current.size;
}

/**
 * Returns the addresses that a name resolves to, plus those that disappeared from DNS only recently, sorted. Deletes
 * the expired ones from `known`.
 */
export function unexpiredAddresses(
  known: AddressExpiryMap,
  now: MonoMs,
): readonly (readonly [Address, isLeft: boolean])[] {
  for (const [address, leftAt] of known)
    if (leftAt !== null && now - leftAt >= ADDRESS_GRACE_MS) known.delete(address);
  return [...known]
    .map(([address, leftAt]) => [address, leftAt !== null] as const)
    .toSorted(([a], [b]) => compareText(a, b));
}

/**
 * Returns the host name to report to clients. An SRV service name is not connectable, so we report the IP address
 * instead.
 */
function nameFor(text: string, address: Address): string {
  return text.startsWith("_") ? address.replace(/:\d+$/, "").replace(/^\[(.*)\]$/, "$1") : text;
}

/** Returns the resolved peers and any resolution errors, or null if nothing has changed since the last call. */
export function takePeerListUpdate(list: PeerList, now: MonoMs): PeerListUpdate | null {
  if (list.emptyAt !== null && now - list.emptyAt >= EMPTY_FILE_GRACE_MS) {
    list.resolutions = new Map();
    list.emptyAt = null;
  }
  const peers = new Map<Address, ListedPeer>();
  const troubles: NameResolutionError[] = [];
  if (list.emptyAt !== null) troubles.push({ name: "peers.txt", ...problemOf("peer_list_emptied", {}) });
  for (const [text, resolution] of list.resolutions) {
    for (const [address, isLeft] of unexpiredAddresses(resolution.addresses, now)) {
      const known = peers.get(address);
      if (known !== undefined && (isLeft || known.left === undefined)) continue;
      const name = nameFor(text, address);
      peers.set(address, isLeft ? { address, name, left: true } : { address, name });
    }
    const problem = resolutionErrorOf(text, resolution, now);
    if (problem !== null) troubles.push({ name: text, ...problem });
  }
  const unresolved = [...list.resolutions].flatMap(([text, { addresses }]) =>
    addresses.size === 0 ? [text] : [],
  );
  const isPartial = unresolved.length > 0;
  const update = { peers: [...peers.values()], troubles, ...(isPartial ? { isPartial, unresolved } : {}) };
  const serialised = JSON.stringify(update);
  if (serialised === list.lastReported) return null;
  list.lastReported = serialised;
  return update;
}

function resolutionErrorOf(
  server: string,
  { addresses, failingSince, droppedCount }: NameResolution,
  now: MonoMs,
): Problem | null {
  if (droppedCount > 0)
    return problemOf("too_many_addresses", {
      server,
      total: droppedCount + ADDRESSES_PER_NAME_MAX,
      limit: ADDRESSES_PER_NAME_MAX,
    });
  if (failingSince === null || now - failingSince < REPORT_FAILURE_AFTER_MS) return null;
  return problemOf("name_unresolved", { server, count: addresses.size });
}
