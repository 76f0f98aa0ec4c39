/**
 * The client's connection pool, which lets a state machine use the connections that an earlier one has opened.
 *
 *   dialling -> leased -> idle -> parked -> validating -> leased
 *                  ^-------'                    '-> dialling, if the server has closed it
 *
 * A machine does not know of the pool. It dials and closes as usual, and `stepWithPool` translates its connection IDs.
 * A connection has one user at a time, and must look new to each:
 *
 * - It returns to the pool only if its machine stops with every request answered, because the next one reuses the request IDs.
 * - After an upload, the server sends receipts and requests blocks. A `Reset` request ends that. It precedes the next user's first
 *   frame, and all frames before its response are dropped.
 * - A server may have closed a parked connection without our noticing, so a round trip validates it. If a more recent one is lost
 *   before its first response, the pool repeats the requests on a new connection. It never repeats an offer, which may have been published.
 */
import { type Features, commonFeatures } from "../../core/features/feature.ts";
import { parseFeaturesHeader } from "../../core/features/handshake-header.ts";
import type { ConnId, Address, MonoMs, Now } from "../../core/model/ids.ts";
import type { Effect } from "../../boundary/effect.ts";
import type { Event } from "../../boundary/event.ts";
import { isRequest, encodeFrame, isResponse } from "../../core/wire/messages/frame-codec.ts";
import { type ServerMemory, recordResponsive, recordUnresponsive } from "./server-memory.ts";

/** A connection that has been idle for this long is parked. No server restarts or drops a silent client any sooner. */
const PARK_AFTER_MS = 1_000;
const CLOSE_AFTER_MS = 60_000;
const IDLE_MAX = 64;
const PARKED_PER_SERVER_MAX = 2;
/** A server counts as unresponsive if a connection ends after it has kept us waiting for this long. */
const UNRESPONSIVE_MS = 200;
/** Machines number their requests from 1. */
const RESET_ID = 0;

/**
 * How many machines of each kind may run at once. Each opens one WebSocket per server, and a server allows 125 per address.
 * The kinds have separate limits, because an upload can wait for a read or a survey.
 */
export const CONCURRENT_RUNS_MAX = { read: 32, upload: 64, survey: 16 } as const;

/** The connections of one machine: the pool's ID for each of the machine's own. */
export type Lease = Map<ConnId, ConnId>;

type SendEffect = Extract<Effect, { kind: "send_frame" }>;

type PooledConnection = {
  readonly conn: ConnId;
  readonly address: Address;
  /** Null while the connection is being dialled. */
  opened: Extract<Event, { kind: "conn_open" }> | null;
  canReset: boolean;
  user: { readonly lease: Lease; readonly conn: ConnId } | null;
  /** A `Reset` is due while the server holds the state of an earlier user's upload. */
  reset: "none" | "due" | "sent";
  /** True if the user has sent an offer or a notification. */
  hasUploaded: boolean;
  isParked: boolean;
  /** The frames to send on a new connection if this one turns out to be dead. Null if its user must handle that. */
  replay: { readonly offer: string | undefined; readonly frames: SendEffect[] } | null;
  requests: number;
  /** When the connection last received a frame, or when we began to wait for one. */
  activeAt: MonoMs;
};

export type ConnectionPool = {
  readonly features: Features;
  readonly connections: Map<ConnId, PooledConnection>;
  readonly memory: ServerMemory;
  nextConn: number;
};

export function createConnectionPool(features: Features, memory: ServerMemory): ConnectionPool {
  return { features, connections: new Map(), memory, nextConn: 1 };
}

/** Returns the lease whose machine must receive a connection's events, or null if they go to `handleIdleEvent`. */
export function leaseOf(pool: ConnectionPool, conn: ConnId): Lease | null {
  return pool.connections.get(conn)?.user?.lease ?? null;
}

/** Passes an event to a machine. The event and the returned effects have the pool's connection IDs. */
export function stepWithPool(
  pool: ConnectionPool,
  lease: Lease,
  step: (event: Event, now: Now) => readonly Effect[],
  event: Event,
  now: Now,
): readonly Effect[] {
  const out: Effect[] = [];
  const first = "conn" in event ? receive(pool, event, now.mono, out) : event;
  const events = first === null ? [] : [first];
  for (const next of events) {
    const effects = step(next, now);
    const isLast = effects.at(-1)?.kind === "stopped";
    for (const effect of effects) {
      if (effect.kind === "dial") events.push(...acquire(pool, lease, effect, now.mono, out));
      else if (effect.kind === "send_frame") send(leased(pool, lease, effect.conn), effect, now.mono, out);
      else if (effect.kind === "stopped") return [...out, ...endLease(pool, lease, now.mono, true), effect];
      else if (effect.kind !== "close") out.push(effect);
      else if (!isLast) {
        const connection = leased(pool, lease, effect.conn);
        if (connection === undefined) continue;
        discard(pool, connection, now.mono, out);
        events.push({ kind: "conn_closed", conn: effect.conn, why: "asked" });
      }
    }
  }
  return out;
}

export function handleIdleEvent(
  pool: ConnectionPool,
  event: Extract<Event, { conn: ConnId }>,
  now: MonoMs,
): readonly Effect[] {
  const out: Effect[] = [];
  receive(pool, event, now, out);
  return out;
}

/** Takes back a machine's connections. Those of an interrupted machine are closed, so that servers stop waiting for it. */
export function endLease(
  pool: ConnectionPool,
  lease: Lease,
  now: MonoMs,
  hasStopped: boolean,
): readonly Effect[] {
  const out: Effect[] = [];
  let idle = idleConnections(pool).length;
  for (const conn of lease.keys()) {
    const connection = leased(pool, lease, conn);
    if (connection === undefined) continue;
    const { opened, requests, hasUploaded, canReset, isParked, reset } = connection;
    const isQuiet = opened?.offer !== undefined && requests === 0 && !isParked;
    const canClear = !hasUploaded || (canReset && reset === "none");
    if (!hasStopped || !isQuiet || !canClear || ++idle > IDLE_MAX) discard(pool, connection, now, out);
    connection.user = null;
    connection.hasUploaded = false;
    if (hasUploaded) connection.reset = "due";
  }
  lease.clear();
  return out;
}

/** Parks and closes idle connections. A server at its connection limit may close the `parked` ones. */
export function sweepPool(
  pool: ConnectionPool,
  now: MonoMs,
): { effects: readonly Effect[]; parked: readonly ConnId[] } {
  const effects: Effect[] = [];
  const parked: ConnId[] = [];
  for (const connection of idleConnections(pool)) {
    if (now < dueAt(connection)) continue;
    const others = idleConnections(pool).filter(
      (each) => each.isParked && each.address === connection.address,
    );
    if (connection.isParked || !connection.canReset || others.length >= PARKED_PER_SERVER_MAX) {
      discard(pool, connection, now, effects);
      continue;
    }
    if (connection.reset === "due") sendReset(connection, now, effects);
    connection.isParked = true;
    parked.push(connection.conn);
  }
  return { effects, parked };
}

export function nextSweepAt(pool: ConnectionPool): MonoMs {
  return Math.min(...idleConnections(pool).map(dueAt)) as MonoMs;
}

export function closeIdleConnections(pool: ConnectionPool, now: MonoMs): readonly Effect[] {
  const out: Effect[] = [];
  for (const connection of idleConnections(pool)) discard(pool, connection, now, out);
  return out;
}

function dueAt({ activeAt, isParked }: PooledConnection): number {
  return activeAt + (isParked ? CLOSE_AFTER_MS : PARK_AFTER_MS);
}

function idleConnections({ connections }: ConnectionPool): PooledConnection[] {
  return [...connections.values()].filter(({ user }) => user === null);
}

function leased({ connections }: ConnectionPool, lease: Lease, conn: ConnId): PooledConnection | undefined {
  return connections.get(lease.get(conn) ?? (0 as ConnId));
}

/** Leases the most recently used connection to an address, or dials. Returns the machine's `conn_open` if it need not wait. */
function acquire(
  pool: ConnectionPool,
  lease: Lease,
  { conn, address }: Pick<PooledConnection, "conn" | "address">,
  now: MonoMs,
  out: Effect[],
): readonly Event[] {
  const isFresh = ({ activeAt }: PooledConnection): boolean => now < activeAt + PARK_AFTER_MS;
  const [idle] = idleConnections(pool)
    .filter((each) => each.address === address && (each.canReset || isFresh(each)))
    .sort((a, b) => b.activeAt - a.activeAt || a.conn - b.conn);
  const connection = idle ?? dial(pool, address, now, out);
  assign(connection, { lease, conn });
  if (connection.opened === null) return [];
  connection.isParked ||= !isFresh(connection);
  connection.replay = connection.isParked ? null : { offer: connection.opened.offer, frames: [] };
  if (!connection.isParked) return [{ ...connection.opened, conn }];
  if (connection.reset !== "sent") sendReset(connection, now, out);
  return [];
}

function assign(connection: PooledConnection, user: NonNullable<PooledConnection["user"]>): void {
  connection.user = user;
  user.lease.set(user.conn, connection.conn);
}

function dial(pool: ConnectionPool, address: Address, now: MonoMs, out: Effect[]): PooledConnection {
  const conn = pool.nextConn as ConnId;
  pool.nextConn += 2; // Outgoing connections have odd IDs.
  const flags = { canReset: false, hasUploaded: false, isParked: false, replay: null };
  const connection: PooledConnection = {
    conn,
    address,
    opened: null,
    user: null,
    reset: "none",
    requests: 0,
    activeAt: now,
    ...flags,
  };
  pool.connections.set(conn, connection);
  out.push({ kind: "dial", conn, address });
  return connection;
}

function send(
  connection: PooledConnection | undefined,
  effect: SendEffect,
  now: MonoMs,
  out: Effect[],
): void {
  if (connection === undefined) return;
  connection.replay?.frames.push(effect);
  if (connection.opened === null) return;
  if (connection.reset === "due") sendReset(connection, now, out);
  // Every offer follows a `PublishImage` notification.
  if (!isRequest(effect.bytes)) [connection.hasUploaded, connection.replay] = [true, null];
  else if (connection.requests++ === 0) connection.activeAt = now;
  out.push({ ...effect, conn: connection.conn });
}

function sendReset(connection: PooledConnection, now: MonoMs, out: Effect[]): void {
  connection.reset = "sent";
  connection.activeAt = now;
  const bytes = encodeFrame({ kind: "request", id: RESET_ID, request: { type: "Reset" } });
  out.push({ kind: "send_frame", conn: connection.conn, bytes, told: false });
}

/** Handles a connection's event, and returns the event for its user, if there is one. */
function receive(
  pool: ConnectionPool,
  event: Extract<Event, { conn: ConnId }>,
  now: MonoMs,
  out: Effect[],
): Event | null {
  const connection = pool.connections.get(event.conn);
  if (connection === undefined) return null;
  const { user, address, opened, reset, replay } = connection;
  if (event.kind === "conn_closed") {
    discard(pool, connection, now, []);
    const isStale = opened !== null && (connection.isParked || replay !== null);
    if (user !== null && isStale && event.why !== "silent") {
      assign(Object.assign(dial(pool, address, now, out), { replay }), user);
      return null;
    }
  } else if (event.kind === "conn_open") {
    connection.opened = event;
    // The user has already chosen its messages by the features of the lost connection.
    if (replay !== null && event.offer !== replay.offer) {
      discard(pool, connection, now, out);
      return user && { kind: "conn_closed", conn: user.conn, why: "broken" };
    }
    connection.canReset = commonFeatures(pool.features, parseFeaturesHeader(event.offer)).includes("reset");
    connection.activeAt = now;
    recordResponsive(pool.memory, address);
    connection.replay = null;
    for (const effect of replay?.frames ?? []) send(connection, effect, now, out);
    if (replay !== null) return null;
  } else if (event.kind === "frame" && reset === "none") {
    connection.replay = null;
    if (user !== null) connection.activeAt = now;
    if (isResponse(event.bytes)) connection.requests -= 1;
    recordResponsive(pool.memory, address);
  } else if (event.kind === "frame") {
    if (reset === "due" && isRequest(event.bytes)) sendReset(connection, now, out);
    if (reset === "due" || !isResponse(event.bytes)) return null;
    connection.reset = "none";
    if (user === null || opened === null || !connection.isParked) return null;
    connection.isParked = false;
    return { ...opened, conn: user.conn };
  }
  return user && { ...event, conn: user.conn };
}

function discard(pool: ConnectionPool, connection: PooledConnection, now: MonoMs, out: Effect[]): void {
  const { conn, address, opened, requests, reset, activeAt, user } = connection;
  const isWaiting = opened === null || requests > 0 || reset === "sent";
  if (isWaiting && now - activeAt >= UNRESPONSIVE_MS) recordUnresponsive(pool.memory, address, now);
  pool.connections.delete(conn);
  user?.lease.delete(user.conn);
  out.push({ kind: "close", conn });
}
