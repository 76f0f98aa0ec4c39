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
import { assert } from "../../kernel/assert.ts";
import { networkOf } from "./address.ts";

export type Admission = {
  /** Reserves a slot for a new connection from `host`. Returns null if the connection must be refused. */
  acquire(host: string): Guest | null;
};

export type Guest = {
  /** Marks the connection as idle. If its slot is needed, `evict` is called and must close the connection. */
  markIdle(giveWay: () => void): void;
  markBusy(): void;
  /** Releases the slot when the connection has closed. Safe to call more than once. */
  release(): void;
};

/** Reserved per peer, which dials one connection, and another while the old one is silent. */
const PEER_CONNECTIONS_MAX = 8;
/** Gives a new client time to send its request, and slows down clients that reconnect in a loop. */
const IDLE_MS_MIN = 500;

export type AdmissionOptions = {
  readonly connectionsMax: number;
  readonly perAddressMax: number;
  /** Returns true if an IP address is in the current peer list. */
  readonly isPeer: ((host: string) => boolean) | undefined;
};

type Party = {
  count: number;
  /** The idle connections from this address, longest idle first. */
  readonly idle: Map<Guest, { readonly since: number; readonly evict: () => void }>;
};

export function createAdmission(options: AdmissionOptions): Admission {
  const { connectionsMax, perAddressMax, isPeer = () => false } = options;
  const parties = new Map<string, Party>();
  let all = 0;

  /** Returns how many of an address's connections count towards the shared limit. */
  const strange = (address: string, count: number): number =>
    isPeer(address) ? Math.max(0, count - PEER_CONNECTIONS_MAX) : count;

  function isFull(): boolean {
    if (all < connectionsMax) return false; // Fast path: even the total is below the limit.
    let strangers = 0;
    for (const [address, { count }] of parties) strangers += strange(address, count);
    return strangers >= connectionsMax;
  }

  /** Evicts the longest-idle connection of an address. Returns false if none has been idle long enough. */
  function displace(party: Party): boolean {
    const [oldest] = party.idle;
    if (oldest === undefined) return false;
    const [guest, { since, evict: giveWay }] = oldest;
    if (performance.now() - since < IDLE_MS_MIN) return false;
    guest.release();
    giveWay();
    return true;
  }

  function mostIdle(own: Party): Party {
    return [...parties.values()].reduce((most, each) => (each.idle.size > most.idle.size ? each : most), own);
  }

  function admit(address: string, party: Party): Guest {
    parties.set(address, party);
    party.count += 1;
    all += 1;
    let isHere = true;
    const guest: Guest = {
      markIdle(giveWay) {
        party.idle.delete(guest);
        if (isHere) party.idle.set(guest, { since: performance.now(), evict: giveWay });
      },
      markBusy: () => void party.idle.delete(guest),
      release() {
        if (!isHere) return;
        isHere = false;
        party.idle.delete(guest);
        party.count -= 1;
        all -= 1;
        assert(party.count >= 0, "each connection slot is released at most once");
        if (party.count === 0 && parties.get(address) === party) parties.delete(address);
      },
    };
    return guest;
  }

  return {
    acquire(host) {
      const address = isPeer(host) ? host : networkOf(host);
      const party = parties.get(address) ?? { count: 0, idle: new Map() };
      const asStranger = strange(address, party.count + 1);
      if (asStranger > perAddressMax && !displace(party)) return null;
      if (asStranger > 0 && isFull() && !displace(mostIdle(party))) return null;
      return admit(address, party);
    },
  };
}
