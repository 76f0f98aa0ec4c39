/**
 * The life cycle of the pool's connections.
 *
 *   dialling -> in use <-> idle -> parked -> closed
 *
 * A server at its connection limit may close a parked connection, and any server may restart while this process is not
 * running. A connection that has been quiet is therefore confirmed by a round trip, beside its next user's requests.
 */
import { setNewest } from "../../core/base/bounded-map.ts";
import type { Address, ConnId } from "../../core/model/ids.ts";
import { selectStream, STREAMS_MAX } from "../../core/wire/messages/control-frames.ts";
import { encodeFrame } from "../../core/wire/messages/frame-codec.ts";
import { type Caller, type Connection, type ConnectionPool, scheduleWake } from "./state.ts";

/** A connection that has been idle for this long is parked. No server restarts or drops a silent client any sooner. */
const PARK_AFTER_MS = 1_000;
const CLOSE_AFTER_MS = 60_000;
const IDLE_MAX = 64;
/** Applies to older servers, to which each machine has a connection of its own. */
const PARKED_PER_SERVER_MAX = 2;
/** After this time, a server that could not multiplex is offered the feature again. */
const OLDER_SERVER_MS = 60_000;
const OLDER_SERVERS_MAX = 10_000;
/** On the slowest supported link, a frame of this size delays the next one by half a second. */
export const BULK_FRAME_BYTES = 16 * 1024;
/** Machines number their requests from 1. */
const RESET_ID = 0;

export function dial(pool: ConnectionPool, address: Address, caller: Caller): Connection {
  const conn = pool.nextConn as ConnId;
  pool.nextConn += 2; // Outgoing connections have odd IDs.
  const connection: Connection = {
    conn,
    address,
    caller,
    opened: null,
    isUpgrading: false,
    features: [],
    sending: 0,
    receiving: 0,
    streams: new Set(),
    lastStream: 0,
    queuedPages: new Map(),
    sentPages: new Map(),
    nextPage: 1,
    earlyFrame: null,
    resets: 0,
    isUnconfirmed: false,
    isStalled: false,
    isParked: false,
    peers: [],
    peersWanted: null,
    activeAt: pool.now,
    bulkAt: -Infinity,
    bulkCaller: null,
    isCongested: false,
    probe: null,
  };
  pool.connections.set(conn, connection);
  pool.actions.push({ kind: "dial", conn, address, caller });
  return connection;
}

export function discard(pool: ConnectionPool, { conn }: Connection): void {
  if (pool.connections.delete(conn)) pool.actions.push({ kind: "close", conn });
}

export function isMultiplexed({ features }: Connection): boolean {
  return features.includes("multiplex");
}

/** Returns false if the server is known to need a connection for each machine, and HTTP for its pages. */
export function mayMultiplex({ features, olderAt, now }: ConnectionPool, address: Address): boolean {
  return features.includes("multiplex") && now >= (olderAt.get(address) ?? -Infinity) + OLDER_SERVER_MS;
}

export function recordOlderServer({ olderAt, now }: ConnectionPool, address: Address): void {
  setNewest(olderAt, address, now, OLDER_SERVERS_MAX);
}

export function connectionsTo({ connections }: ConnectionPool, address: Address): Connection[] {
  return [...connections.values()].filter((each) => each.address === address);
}

/**
 * Returns the connection that a new user of an address shares: an open one, or else one that may turn out to multiplex. Behind
 * a load balancer, there may briefly be several. Reads then follow the watcher, which has chosen a server that is up to date.
 */
export function findShared(pool: ConnectionPool, address: Address): Connection | undefined {
  const usable = connectionsTo(pool, address).filter(
    ({ isStalled, isCongested, streams }) => !isStalled && !isCongested && streams.size < STREAMS_MAX,
  );
  const open = usable.filter(isMultiplexed);
  if (open.length > 1) return open.find(isWatched) ?? open.at(-1);
  return open[0] ?? (mayMultiplex(pool, address) ? usable.find(({ opened }) => opened === null) : undefined);
}

function isWatched({ streams }: Connection): boolean {
  return [...streams].some(({ lease }) => lease.awaitsPushes);
}

/** Returns the most recently used idle connection to an older server. */
export function findIdle(pool: ConnectionPool, address: Address): Connection | undefined {
  return connectionsTo(pool, address)
    .filter((each) => !isMultiplexed(each) && isIdle(each) && (canReset(each) || !isQuiet(pool, each)))
    .sort((a, b) => b.activeAt - a.activeAt)[0];
}

export function canReset(connection: Connection): boolean {
  return connection.features.includes("reset") || isMultiplexed(connection);
}

function isQuiet({ now }: ConnectionPool, { activeAt }: Connection): boolean {
  return now >= activeAt + PARK_AFTER_MS;
}

function isIdle(connection: Connection): boolean {
  return connection.opened !== null && !hasUsers(connection);
}

export function hasUsers(connection: Connection): boolean {
  return connection.streams.size > 0 || hasPages(connection);
}

export function hasPages({ queuedPages, sentPages }: Connection): boolean {
  for (const waiting of sentPages.values()) if (waiting.length > 0) return true;
  return queuedPages.size > 0;
}

export function confirmIfQuiet(pool: ConnectionPool, connection: Connection): void {
  if (connection.opened !== null && isQuiet(pool, connection)) confirm(pool, connection);
}

/** Starts the round trip that confirms a connection. Until it ends, no stream sends its first offer. */
export function confirm(pool: ConnectionPool, connection: Connection): void {
  if (connection.isUnconfirmed) return;
  connection.isUnconfirmed = true;
  sendReset(pool, connection);
}

/** An older server then forgets the uploads on the connection. With streams, the request is only a round trip. */
export function sendReset(pool: ConnectionPool, connection: Connection): void {
  connection.resets += 1;
  sendOnStream(
    pool,
    connection,
    0,
    encodeFrame({ kind: "request", id: RESET_ID, request: { type: "Reset" } }),
  );
}

export function sendOnStream(
  pool: ConnectionPool,
  connection: Connection,
  stream: number,
  frame: Uint8Array,
): void {
  for (const bytes of [...selectStream(connection, stream), frame]) sendFrame(pool, connection, bytes);
}

export function sendFrame({ actions, now }: ConnectionPool, connection: Connection, bytes: Uint8Array): void {
  if (bytes.length >= BULK_FRAME_BYTES) connection.bulkAt = now;
  connection.isParked = false;
  actions.push({ kind: "send", conn: connection.conn, bytes });
}

/** Keeps or closes a connection that may have lost its last user. */
export function releaseIfIdle(pool: ConnectionPool, connection: Connection): void {
  if (!isIdle(connection)) return;
  const isSurplus = pool.connections.size > IDLE_MAX && idleConnections(pool).length > IDLE_MAX;
  const isReplaced = isMultiplexed(connection) && findShared(pool, connection.address) !== connection;
  if (isSurplus || isReplaced) return discard(pool, connection);
  scheduleWake(pool, dueAt(connection));
}

export function idleConnections({ connections }: ConnectionPool): Connection[] {
  return [...connections.values()].filter(isIdle);
}

function dueAt({ activeAt, isParked }: Connection): number {
  return activeAt + (isParked ? CLOSE_AFTER_MS : PARK_AFTER_MS);
}

export function parkIdleConnections(pool: ConnectionPool): void {
  for (const connection of idleConnections(pool)) {
    if (pool.now >= dueAt(connection)) {
      const parked = connectionsTo(pool, connection.address).filter(({ isParked }) => isParked);
      if (connection.isParked || !canReset(connection) || parked.length >= PARKED_PER_SERVER_MAX) {
        discard(pool, connection);
        continue;
      }
      connection.isParked = true;
      pool.actions.push({ kind: "mark_idle", conn: connection.conn });
    }
    scheduleWake(pool, dueAt(connection));
  }
}

/** Dials the peers that a server has named, a round trip before a page or a response would name them. */
export function dialPeers(pool: ConnectionPool, connection: Connection): void {
  const { peers, peersWanted } = connection;
  if (peersWanted === null || peers.length === 0 || peers.length > peersWanted.max) return;
  connection.peers = [];
  for (const address of peers)
    if (connectionsTo(pool, address).length === 0 && mayMultiplex(pool, address))
      dial(pool, address, peersWanted.caller);
}
