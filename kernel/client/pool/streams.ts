/**
 * Gives a state machine streams in place of connections. A stream must look like a new connection:
 *
 * - On a multiplexed connection, the server treats it as one.
 * - A connection to an older server has one stream at a time. It is reused only if every request has had its response,
 *   because the next machine reuses the request IDs. After an upload, that server sends receipts and requests blocks. A `Reset`
 *   ends that, and all frames before its response are dropped.
 * - If a connection that was already open is lost before the stream's first frame arrives, the requests are repeated on a new
 *   one. An offer is never repeated, because it may have been published.
 */
import type { CloseReason } from "../../boundary/event.ts";
import type { Address, ConnId, MonoMs } from "../../core/model/ids.ts";
import { encodeControlFrame } from "../../core/wire/messages/control-frames.ts";
import { isRequest, isResponse, peekRequestId } from "../../core/wire/messages/frame-codec.ts";
import {
  canReset,
  confirmIfQuiet,
  dial,
  discard,
  findIdle,
  findShared,
  hasUsers,
  isMultiplexed,
  mayMultiplex,
  releaseIfIdle,
  sendFrame,
  sendOnStream,
  sendReset,
} from "./connections.ts";
import { recordUnresponsive } from "./server-memory.ts";
import {
  type Connection,
  type ConnectionPool,
  deliver,
  type Lease,
  scheduleWake,
  type Stream,
} from "./state.ts";

/** A server counts as unresponsive if a stream ends after it has kept us waiting for this long. */
const UNRESPONSIVE_MS = 200;
const REFUSAL_BACKOFF_MS = 250;

export function openStream(
  pool: ConnectionPool,
  lease: Lease,
  conn: ConnId,
  address: Address,
  isFresh: boolean,
): Connection {
  const mayReuse = !lease.abandoned.delete(address) && !isFresh;
  const existing = mayReuse ? (findShared(pool, address) ?? findIdle(pool, address)) : undefined;
  const connection = existing ?? dial(pool, address, lease.caller);
  const stream: Stream = {
    lease,
    conn,
    address,
    connection,
    number: 0,
    announced: null,
    unsent: [],
    replay: [],
    mayRepeat: connection.opened !== null,
    hasUploaded: false,
    retryAt: 0,
    requests: 0,
    bytes: 0,
    isBehindTransfer: false,
    activeAt: pool.now,
  };
  lease.streams.set(conn, stream);
  confirmIfQuiet(pool, connection);
  attachStream(pool, stream, connection);
  return connection;
}

export function attachStream(pool: ConnectionPool, stream: Stream, connection: Connection): void {
  stream.connection.streams.delete(stream);
  stream.connection = connection;
  stream.number = 0;
  connection.streams.add(stream);
  advanceStream(pool, stream);
}

/** Tells the machine of an open connection, and sends the frames that need not wait any longer. */
export function advanceStream(pool: ConnectionPool, stream: Stream): void {
  const { connection, lease, conn, unsent } = stream;
  const { opened } = connection;
  if (opened === null) return;
  if (stream.announced === null) deliver(pool, lease, { ...opened, conn });
  stream.announced ??= { offer: opened.offer };
  // The machine has already chosen its messages by the features of a lost connection.
  if (stream.announced.offer !== opened.offer) return closeStream(pool, stream, "broken");
  if (pool.now < stream.retryAt) return scheduleWake(pool, stream.retryAt);
  for (let [frame] = unsent; frame !== undefined; [frame] = unsent) {
    // Every offer follows a `PublishImage` notification.
    if (!isRequest(frame) && !stream.hasUploaded) {
      if (connection.isUnconfirmed) return;
      [stream.hasUploaded, stream.replay] = [true, null];
    }
    stream.replay?.push(frame);
    stream.isBehindTransfer = connection.bulkCaller !== null;
    unsent.shift();
    if (isMultiplexed(connection) && stream.number === 0) stream.number = ++connection.lastStream;
    sendOnStream(pool, connection, stream.number, frame);
  }
}

export function sendStreamFrame(pool: ConnectionPool, stream: Stream, frame: Uint8Array): void {
  if (isRequest(frame) && stream.requests++ === 0) stream.activeAt = pool.now;
  stream.unsent.push(frame);
  advanceStream(pool, stream);
}

/** Returns the stream to which the connection's incoming frames belong, unless it has been closed. */
export function receivingStream(connection: Connection): Stream | undefined {
  const { streams, receiving, resets } = connection;
  if (isMultiplexed(connection) ? receiving === 0 : resets > 0) return undefined;
  for (const stream of streams) if (stream.number === receiving) return stream;
  return undefined;
}

export function receiveStreamFrame(pool: ConnectionPool, connection: Connection, bytes: Uint8Array): void {
  const stream = receivingStream(connection);
  if (stream === undefined) {
    if (connection.receiving === 0 && connection.resets > 0 && isResponse(bytes)) connection.resets -= 1;
    return;
  }
  stream.mayRepeat = false;
  stream.activeAt = pool.now;
  if (stream.lease.awaitsPushes) stream.replay = null;
  if (isResponse(bytes)) {
    stream.requests -= 1;
    const id = peekRequestId(bytes);
    const at = stream.replay?.findIndex((request) => peekRequestId(request) === id) ?? -1;
    if (at >= 0) stream.replay?.splice(at, 1);
    else stream.replay = null;
  }
  deliver(pool, stream.lease, { kind: "frame", conn: stream.conn, bytes });
}

/** Ends a stream, and keeps its connection if that can serve another. */
export function closeStream(pool: ConnectionPool, stream: Stream, why: CloseReason): void {
  const { connection, number, requests, hasUploaded } = stream;
  failStream(pool, stream, why);
  if (connection.opened === null) {
    if (!hasUsers(connection) && !mayMultiplex(pool, stream.address)) discard(pool, connection);
    return;
  }
  if (number > 0) sendFrame(pool, connection, encodeControlFrame({ kind: "Close", stream: number }));
  if (!isMultiplexed(connection)) {
    const isClean = requests === 0 && connection.opened.offer !== undefined;
    if (!isClean || (hasUploaded && !canReset(connection))) return discard(pool, connection);
    if (hasUploaded) sendReset(pool, connection);
  }
  releaseIfIdle(pool, connection);
}

/**
 * Handles a stream for which the server has no slot, as when all watchers at one address read a new version at once. The
 * server has dropped its frames, so requests are repeated until the machine's own timeout.
 */
export function retryRefusedStream(pool: ConnectionPool, stream: Stream): void {
  if (stream.replay === null || !stream.mayRepeat) return closeStream(pool, stream, "closed");
  stream.unsent.unshift(...stream.replay.splice(0));
  stream.retryAt = pool.now + REFUSAL_BACKOFF_MS;
  attachStream(pool, stream, stream.connection);
}

/** Moves a stream to another connection, and repeats the requests that await their response. */
export function moveStream(pool: ConnectionPool, stream: Stream, to: Connection): void {
  const { connection, number, replay } = stream;
  if (number > 0) sendFrame(pool, connection, encodeControlFrame({ kind: "Close", stream: number }));
  stream.unsent.unshift(...(replay?.splice(0) ?? []));
  stream.activeAt = pool.now;
  confirmIfQuiet(pool, to);
  attachStream(pool, stream, to);
}

/** Moves the stream of a lost connection to a new one if the machine need not notice, and otherwise ends it. */
export function recoverStream(pool: ConnectionPool, stream: Stream, why: CloseReason): void {
  const { replay, address, lease } = stream;
  if (replay === null || !stream.mayRepeat || why === "silent") return failStream(pool, stream, why);
  stream.unsent.unshift(...replay.splice(0));
  stream.mayRepeat = false;
  attachStream(pool, stream, findShared(pool, address) ?? dial(pool, address, lease.caller));
}

export function failStream(pool: ConnectionPool, stream: Stream, why: CloseReason): void {
  const { lease, conn, address, connection, requests, activeAt } = stream;
  const isWaiting = connection.opened === null || connection.isUnconfirmed || requests > 0;
  if (isWaiting && !lease.awaitsPushes && pool.now - activeAt >= UNRESPONSIVE_MS)
    recordUnresponsive(pool.memory, address, pool.now as MonoMs);
  connection.streams.delete(stream);
  lease.streams.delete(conn);
  deliver(pool, lease, { kind: "conn_closed", conn, why });
}
