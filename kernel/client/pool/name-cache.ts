/**
 * Keeps the last good addresses of each host name, so that a client survives an outage of DNS.
 *
 * A name that leads to an open connection is looked up at most every few seconds, and a caller waits only briefly for that.
 * Any other name is looked up each time. Concurrent callers share a lookup, and a failed one changes nothing.
 */
import type { Effect } from "../../boundary/effect.ts";
import { setNewest } from "../../core/base/bounded-map.ts";
import type { Address } from "../../core/model/ids.ts";
import {
  type CachedName,
  type ConnectionPool,
  deliver,
  type Lease,
  type NameQuery,
  scheduleWake,
} from "./state.ts";

const FRESH_MS = 5_000;
/** How long a caller waits for a lookup before it uses the last good addresses, with and without a connection to one. */
const CONNECTED_WAIT_MS = 250;
const UNCONNECTED_WAIT_MS = 1_000;
/** Exceeds the number of servers that a survey contacts, so that no running lookup is evicted. */
const NAMES_MAX = 16_384;

export function resolveName(
  pool: ConnectionPool,
  lease: Lease,
  { op, name, port }: Extract<Effect, { kind: "resolve" }>,
): void {
  const { names, connections, now } = pool;
  const query = { name, port };
  const unknown = { addresses: [], resolvedAt: -Infinity, isResolving: false, isFailing: false, waiting: [] };
  const cached: CachedName = names.get(keyOf(query)) ?? unknown;
  const { addresses } = cached;
  setNewest(names, keyOf(query), cached, NAMES_MAX);
  const isConnected =
    addresses.length > 0 &&
    [...connections.values()].some(({ address, opened }) => opened !== null && addresses.includes(address));
  const isFresh = isConnected && now < cached.resolvedAt + FRESH_MS;
  if (!isFresh && !cached.isResolving) {
    cached.isResolving = true;
    pool.actions.push({ kind: "look_up", query, caller: lease.caller });
  }
  if (isFresh || (isConnected && cached.isFailing))
    return deliver(pool, lease, { kind: "resolved", op, addresses });
  const waitMs = isConnected ? CONNECTED_WAIT_MS : UNCONNECTED_WAIT_MS;
  const until = addresses.length === 0 ? Infinity : now + waitMs;
  cached.waiting.push({ lease, op, until });
  scheduleWake(pool, until);
}

export function recordLookup(pool: ConnectionPool, query: NameQuery, found: readonly Address[]): void {
  const cached = pool.names.get(keyOf(query));
  if (cached === undefined) return;
  if (found.length > 0) cached.addresses = found;
  cached.isFailing = found.length === 0;
  cached.resolvedAt = pool.now;
  cached.isResolving = false;
  for (const { lease, op } of cached.waiting.splice(0))
    deliver(pool, lease, { kind: "resolved", op, addresses: cached.addresses });
}

export function expireLookups(pool: ConnectionPool): void {
  for (const cached of pool.names.values()) {
    if (cached.waiting.length === 0) continue;
    for (const { lease, op, until } of cached.waiting) {
      if (pool.now < until) scheduleWake(pool, until);
      else deliver(pool, lease, { kind: "resolved", op, addresses: cached.addresses });
      cached.isFailing ||= pool.now >= until;
    }
    cached.waiting = cached.waiting.filter(({ until }) => pool.now < until);
  }
}

function keyOf({ name, port }: NameQuery): string {
  return `${name} ${port ?? ""}`;
}
