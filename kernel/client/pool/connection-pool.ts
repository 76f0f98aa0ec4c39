/**
 * The client's connection pool: all state machines of a command or a `Cluster` share one connection to each server.
 *
 *   machine --dial, send_frame, close--> streams.ts ----+
 *           --http_get-----------------> pages.ts ------+--> connections.ts --> sockets
 *           --resolve------------------> name-cache.ts
 *
 * A machine does not know of the pool. `submit` takes the effects above out of its output, and the pool delivers the events
 * that complete them. After each input, the adapter performs `actions` and sets a timer for `wakeAt`. It calls `flush` once the
 * machines that are ready have run, so that their pages share a message.
 *
 * A dial uses the keys of one caller, and only that caller learns why it failed. If a server refuses it, the other callers that
 * were waiting for it therefore dial for themselves.
 */
import type { Effect } from "../../boundary/effect.ts";
import type { Event } from "../../boundary/event.ts";
import type { KeyId } from "../../boundary/security-mode.ts";
import { PAGE_TIMEOUT_MS } from "../../boundary/status/status-page-parser.ts";
import { unreachable } from "../../core/base/assert.ts";
import { commonFeatures, type Features } from "../../core/features/feature.ts";
import { parseFeaturesHeader } from "../../core/features/handshake-header.ts";
import type { Address, ConnId } from "../../core/model/ids.ts";
import { decodeControlFrame, isControlFrame } from "../../core/wire/messages/control-frames.ts";
import { isIpAndPort, withoutLocalAddresses } from "../local-addresses.ts";
import {
  BULK_FRAME_BYTES,
  connectionsTo,
  dial,
  dialPeers,
  discard,
  findShared,
  idleConnections,
  isMultiplexed,
  parkIdleConnections,
  recordOlderServer,
  releaseIfIdle,
} from "./connections.ts";
import { completeProbe, probeForNewUser, recordTraffic, relieveCongestion } from "./congestion.ts";
import { expireLookups, resolveName } from "./name-cache.ts";
import {
  canSendPages,
  completePage,
  expirePages,
  fetchOverHttp,
  queuePage,
  receivePage,
  requestPage,
  sendQueuedPages,
  takePages,
} from "./pages.ts";
import { recordResponsive, type ServerMemory } from "./server-memory.ts";
import { type Caller, type Connection, type ConnectionPool, deliver, type Lease } from "./state.ts";
import {
  advanceStream,
  attachStream,
  closeStream,
  failStream,
  openStream,
  receiveStreamFrame,
  receivingStream,
  recoverStream,
  retryRefusedStream,
  sendStreamFrame,
} from "./streams.ts";

export { recordLookup } from "./name-cache.ts";
export { takeEarlyFrame } from "./pages.ts";

/**
 * How many machines of each kind may run at once. Each opens one stream per server, and a server allows 125 per address.
 * The kinds have separate limits, because an upload can wait for a read or a survey.
 */
export const CONCURRENT_RUNS_MAX = { read: 32, upload: 64, survey: 16 } as const;

const UNAUTHORISED = 401;

export type SocketEvent =
  | Extract<Event, { kind: "conn_open" | "frame" | "arriving" }>
  /** `declinedWith` is set if a dial reached a server that did not upgrade: its HTTP status, or 0 if it sent none. */
  | (Extract<Event, { kind: "conn_closed" }> & { readonly declinedWith?: number | undefined })
  /** See `Connection.isUpgrading`. */
  | { readonly kind: "upgrading"; readonly conn: ConnId; readonly isUpgrading: boolean };

export type LeaseOptions = Partial<Pick<Lease, "pageMs" | "awaitsPushes">>;

export function createConnectionPool(features: Features, memory: ServerMemory): ConnectionPool {
  const tables = { connections: new Map(), olderAt: new Map(), names: new Map(), actions: [] };
  return {
    features,
    memory,
    ...tables,
    hasMultiplexed: false,
    nextConn: 1,
    now: 0,
    tickedAt: 0,
    wakeAt: Infinity,
  };
}

export function createLease(caller: Caller, options: LeaseOptions = {}): Lease {
  const { pageMs = PAGE_TIMEOUT_MS, awaitsPushes = false } = options;
  return { caller, pageMs, awaitsPushes, streams: new Map(), abandoned: new Set(), hasEnded: false };
}

/** Takes over one of a machine's effects. Returns false if it does not concern the pool. */
export function submit(pool: ConnectionPool, lease: Lease, effect: Effect): boolean {
  if (effect.kind === "resolve") resolveName(pool, lease, effect);
  else if (effect.kind === "dial" || effect.kind === "http_get") {
    const connection =
      effect.kind === "dial"
        ? openStream(pool, lease, effect.conn, effect.address, effect.isFresh === true)
        : requestPage(pool, lease, effect);
    if (connection !== null) probeForNewUser(pool, connection, lease);
    if (connection === null || effect.peersMax === undefined) return true;
    connection.peersWanted = { caller: lease.caller, max: effect.peersMax };
    dialPeers(pool, connection);
  } else if (effect.kind === "send_frame" || effect.kind === "close") {
    const stream = lease.streams.get(effect.conn);
    if (stream === undefined) return true;
    if (effect.kind === "send_frame") {
      recordTraffic(pool, stream, effect.bytes.length);
      sendStreamFrame(pool, stream, effect.bytes);
    } else {
      // An uploader also closes a stream between batches, and a watcher one that it no longer needs.
      if (!lease.awaitsPushes && (stream.requests > 0 || !stream.hasUploaded))
        lease.abandoned.add(stream.address);
      closeStream(pool, stream, "asked");
    }
  } else return false;
  return true;
}

export function needsFlush({ connections }: ConnectionPool): boolean {
  for (const connection of connections.values()) if (canSendPages(connection)) return true;
  return false;
}

export function flush(pool: ConnectionPool): void {
  for (const connection of pool.connections.values()) sendQueuedPages(pool, connection);
}

/** Closes the streams of a machine that has stopped or was interrupted, so that servers stop waiting for it. */
export function endLease(pool: ConnectionPool, lease: Lease): void {
  lease.hasEnded = true;
  for (const stream of lease.streams.values()) closeStream(pool, stream, "asked");
  for (const connection of pool.connections.values())
    if (takePages(connection, (page) => page.lease === lease).length > 0) releaseIfIdle(pool, connection);
}

/** Cancels the dials of a caller that has ended. Other callers that were waiting for them dial again. */
export function endCaller(pool: ConnectionPool, caller: Caller): void {
  for (const connection of pool.connections.values()) {
    if (connection.peersWanted?.caller === caller) connection.peersWanted = null;
    if (connection.caller !== caller || connection.opened !== null) continue;
    discard(pool, connection);
    const { address } = connection;
    moveOtherCallers(pool, connection, (other) => findShared(pool, address) ?? dial(pool, address, other));
    for (const stream of connection.streams) failStream(pool, stream, "asked");
    for (const page of takePages(connection)) completePage(pool, page, { body: null });
  }
}

export function closeIdleConnections(pool: ConnectionPool): void {
  for (const connection of idleConnections(pool)) discard(pool, connection);
}

export function handleWake(pool: ConnectionPool): void {
  pool.wakeAt = Infinity;
  expirePages(pool);
  relieveCongestion(pool);
  expireLookups(pool);
  for (const { streams } of pool.connections.values())
    for (const stream of streams) advanceStream(pool, stream);
  parkIdleConnections(pool);
}

export function handleSocketEvent(pool: ConnectionPool, event: SocketEvent): void {
  const connection = pool.connections.get(event.conn);
  if (connection === undefined) return;
  switch (event.kind) {
    case "upgrading":
      connection.isUpgrading = event.isUpgrading;
      return;
    case "conn_open":
      return handleOpened(pool, connection, event);
    case "conn_closed":
      pool.connections.delete(connection.conn);
      return connection.opened === null
        ? handleFailedDial(pool, connection, event)
        : handleLoss(pool, connection, event.why);
    case "arriving":
      connection.activeAt = pool.now;
      connection.bulkAt = pool.now;
      recordTraffic(pool, receivingStream(connection), BULK_FRAME_BYTES);
      // The responses of all streams are queued behind the large frame.
      for (const { lease, conn } of connection.streams) deliver(pool, lease, { kind: "arriving", conn });
      return;
    case "frame":
      return handleFrame(pool, connection, event.bytes);
    default:
      return unreachable(event);
  }
}

function handleOpened(pool: ConnectionPool, connection: Connection, opened: Connection["opened"] & {}): void {
  const { address, streams } = connection;
  connection.opened = opened;
  connection.features = commonFeatures(pool.features, parseFeaturesHeader(opened.offer));
  connection.activeAt = pool.now;
  recordResponsive(pool.memory, address);
  if (isMultiplexed(connection)) {
    pool.olderAt.delete(address);
    pool.hasMultiplexed = true;
    for (const other of connectionsTo(pool, address)) if (other !== connection) releaseIfIdle(pool, other);
  } else {
    recordOlderServer(pool, address);
    for (const page of takePages(connection)) fetchOverHttp(pool, page);
    for (const stream of [...streams].slice(1))
      attachStream(pool, stream, dial(pool, address, stream.lease.caller));
  }
  for (const stream of streams) {
    stream.activeAt = pool.now;
    advanceStream(pool, stream);
  }
  releaseIfIdle(pool, connection);
}

function handleFailedDial(
  pool: ConnectionPool,
  connection: Connection,
  { why, declinedWith }: Extract<SocketEvent, { kind: "conn_closed" }>,
): void {
  const redials = new Map<Caller, Connection>();
  if (why !== "silent")
    moveOtherCallers(pool, connection, (caller) => {
      const own = redials.get(caller) ?? dial(pool, connection.address, caller);
      redials.set(caller, own);
      return own;
    });
  for (const stream of connection.streams) failStream(pool, stream, why);
  for (const page of takePages(connection)) {
    const hasTimeLeft = connection.isUpgrading && page.waitedMs < page.timeoutMs;
    // HTTP would have the user sign again, with the same result.
    if (declinedWith === UNAUTHORISED) completePage(pool, page, { body: null, status: declinedWith });
    else if (why === "silent" ? hasTimeLeft : declinedWith !== undefined)
      fetchOverHttp(pool, page, page.waitedMs);
    else completePage(pool, page, { body: null, ...(why === "silent" && { timedOut: true }) });
  }
}

function moveOtherCallers(
  pool: ConnectionPool,
  connection: Connection,
  connect: (caller: Caller) => Connection,
): void {
  const isOther = ({ lease }: { readonly lease: Lease }): boolean => lease.caller !== connection.caller;
  for (const stream of [...connection.streams].filter(isOther))
    attachStream(pool, stream, connect(stream.lease.caller));
  for (const page of takePages(connection, isOther)) queuePage(pool, connect(page.lease.caller), page);
}

function handleLoss(
  pool: ConnectionPool,
  connection: Connection,
  why: Parameters<typeof failStream>[2],
): void {
  const { address } = connection;
  for (const stream of connection.streams) recoverStream(pool, stream, why);
  for (const page of takePages(connection)) {
    if (why === "silent") completePage(pool, page, { body: null, timedOut: true });
    else if (!page.mayRepeat) completePage(pool, page, { body: null });
    else {
      const next = findShared(pool, address) ?? dial(pool, address, page.lease.caller);
      queuePage(pool, next, { ...page, mayRepeat: false });
    }
  }
}

function handleFrame(pool: ConnectionPool, connection: Connection, bytes: Uint8Array): void {
  connection.activeAt = pool.now;
  connection.isStalled = false;
  if (bytes.length >= BULK_FRAME_BYTES) connection.bulkAt = pool.now;
  recordResponsive(pool.memory, connection.address);
  if (isMultiplexed(connection) && isControlFrame(bytes)) handleControlFrame(pool, connection, bytes);
  else {
    recordTraffic(pool, receivingStream(connection), bytes.length);
    receiveStreamFrame(pool, connection, bytes);
  }
  if (connection.resets === 0) completeProbe(connection);
  // A frame that was sent before the request may have waited in the socket while this process was not running.
  if (!connection.isUnconfirmed || connection.resets > 0) return;
  connection.isUnconfirmed = false;
  for (const stream of connection.streams) advanceStream(pool, stream);
}

function handleControlFrame(pool: ConnectionPool, connection: Connection, bytes: Uint8Array): void {
  const { conn, address, opened, streams } = connection;
  const message = decodeControlFrame(bytes);
  switch (message?.kind) {
    case "Select":
      connection.receiving = message.stream;
      return;
    case "Close":
      for (const stream of [...streams].filter(({ number }) => number === message.stream))
        retryRefusedStream(pool, stream);
      return;
    case "Page":
      return receivePage(pool, connection, message);
    case "Peers":
      connection.peers = withoutLocalAddresses(message.addresses.filter(isIpAndPort) as Address[], [address]);
      return dialPeers(pool, connection);
    case "Keys": {
      // An attacker could add a key to a plaintext connection.
      if (opened?.proof?.by !== "cluster") return;
      const keys = message.fingerprints as readonly KeyId[];
      pool.actions.push({ kind: "trust_keys", conn, keys });
      // A session must not outlive the key that has authenticated it.
      if (keys.includes(opened.proof.key)) return;
      break;
    }
    default:
  }
  discard(pool, connection);
  handleLoss(pool, connection, "broken");
}
