/**
 * Limits incoming connections, in total and per address.
 *
 * - Unlisted hosts share one limit, and each address gets only part of it, so that one machine cannot lock out the
 *   others.
 * - At the limit, a new connection evicts an idle one. Thousands of idle sockets therefore block no client, even at the
 *   same address.
 * - Each listed peer has a few reserved connections on top of the limit, so that unlisted hosts cannot partition the
 *   cluster.
 */
import type { ConnectionRefusal } from "../../../kernel/boundary/event.ts";
import { assert } from "../../../kernel/core/base/assert.ts";
import { networkOf } from "../address.ts";

export type ConnectionLimiter = {
  /** Reserves a slot for a new connection from `host`. Returns null if the connection must be refused. */
  acquire(host: string): ConnectionSlot | null;
};

export type ConnectionSlot = {
  /** Marks the connection as idle. If its slot is needed, `evict` is called and must close the connection. */
  markIdle(evict: () => void): void;
  markBusy(): void;
  /** Releases the slot when the connection has closed, or has moved to another budget. Safe to call more than once. */
  release(): void;
};

/**
 * Number of connections reserved for each peer. A peer normally opens one, and opens another if the first stops
 * responding.
 */
const RESERVED_PEER_CONNECTIONS = 8;
/**
 * A connection must be idle for this long before it can be evicted. This gives a new client time to send its request,
 * and slows down clients that reconnect in a loop.
 */
const IDLE_MS_MIN = 500;

export type ConnectionLimiterOptions = {
  readonly connectionsMax: number;
  readonly perAddressMax: number;
  /** Returns true if an IP address is in the current peer list. */
  readonly isPeer: ((host: string) => boolean) | undefined;
  readonly onRefused?: ((refusal: ConnectionRefusal) => void) | undefined;
};

type AddressConnections = {
  count: number;
  /** The idle connections from this address, longest idle first. */
  readonly idle: Map<ConnectionSlot, { readonly since: number; readonly evict: () => void }>;
};

export function createConnectionLimiter(options: ConnectionLimiterOptions): ConnectionLimiter {
  const { connectionsMax, perAddressMax, isPeer = () => false } = options;
  const groups = new Map<string, AddressConnections>();
  let total = 0;

  /** Returns how many of an address's connections count towards the shared limit. */
  const unreservedCount = (address: string, count: number): number =>
    isPeer(address) ? Math.max(0, count - RESERVED_PEER_CONNECTIONS) : count;

  function isFull(): boolean {
    if (total < connectionsMax) return false; // Fast path: even the total is below the limit.
    let unreserved = 0;
    for (const [address, { count }] of groups) unreserved += unreservedCount(address, count);
    return unreserved >= connectionsMax;
  }

  /** Evicts the longest-idle connection of an address. Returns false if none has been idle long enough. */
  function evictOldestIdle(group: AddressConnections): boolean {
    const [oldest] = group.idle;
    if (oldest === undefined) return false;
    const [slot, { since, evict }] = oldest;
    if (performance.now() - since < IDLE_MS_MIN) return false;
    slot.release();
    evict();
    return true;
  }

  function groupWithMostIdle(own: AddressConnections): AddressConnections {
    return [...groups.values()].reduce((most, each) => (each.idle.size > most.idle.size ? each : most), own);
  }

  function admit(address: string, group: AddressConnections): ConnectionSlot {
    groups.set(address, group);
    group.count += 1;
    total += 1;
    let isOpen = true;
    const slot: ConnectionSlot = {
      markIdle(evict) {
        group.idle.delete(slot);
        if (isOpen) group.idle.set(slot, { since: performance.now(), evict });
      },
      markBusy: () => void group.idle.delete(slot),
      release() {
        if (!isOpen) return;
        isOpen = false;
        group.idle.delete(slot);
        group.count -= 1;
        total -= 1;
        assert(group.count >= 0, "each connection slot is released at most once");
        if (group.count === 0 && groups.get(address) === group) groups.delete(address);
      },
    };
    return slot;
  }

  function refuse(refusal: ConnectionRefusal): null {
    options.onRefused?.(refusal);
    return null;
  }

  return {
    acquire(host) {
      const address = isPeer(host) ? host : networkOf(host);
      const group = groups.get(address) ?? { count: 0, idle: new Map() };
      const unreservedAfter = unreservedCount(address, group.count + 1);
      if (unreservedAfter > perAddressMax && !evictOldestIdle(group))
        return refuse({ host, scope: "address", max: perAddressMax });
      if (unreservedAfter > 0 && isFull() && !evictOldestIdle(groupWithMostIdle(group)))
        return refuse({ host, scope: "total", max: connectionsMax });
      return admit(address, group);
    },
  };
}
