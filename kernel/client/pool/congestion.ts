/**
 * Keeps one call's transfer from delaying the other calls of a `Cluster`. On a slow link, its blocks can fill the buffers of
 * the shared connection for many seconds. Pacing them would not help, because a single frame can take that long.
 *
 * While other calls share a connection with a transfer, a `Reset` probes its round-trip time. If the response is late, those calls
 * move to another connection, and the first gets no new users. A transfer is never moved or delayed. A command is a single
 * caller, so it never sends a probe.
 */
import {
  BULK_FRAME_BYTES,
  confirm,
  dial,
  findShared,
  isMultiplexed,
  releaseIfIdle,
  sendReset,
} from "./connections.ts";
import { queuePage, takePages } from "./pages.ts";
import { type Connection, type ConnectionPool, type Lease, scheduleWake, type Stream } from "./state.ts";
import { closeStream, moveStream } from "./streams.ts";

const CHECK_INTERVAL_MS = 250;
/** Longer than the round trip of a distant link, and about the cost of a handshake on a saturated one. */
const DELAY_MS_MAX = 750;
/** A watch or an upload that has begun must start again on the new connection, so it tolerates more. */
const RESTART_DELAY_MS_MAX = 2_500;

/** Counts the bytes that a stream sends or receives. Many small frames fill the buffers as a large one does. */
export function recordTraffic(pool: ConnectionPool, stream: Stream | undefined, bytes: number): void {
  if (stream === undefined || stream.lease.awaitsPushes) return;
  stream.bytes += bytes;
  if (!isTransfer(stream)) return;
  stream.connection.bulkCaller = stream.lease.caller;
  scheduleWake(pool, pool.now + CHECK_INTERVAL_MS);
}

/** Probes a connection that has a new user. During a transfer, that user's offer waits for the response, so that it can still move. */
export function probeForNewUser(pool: ConnectionPool, connection: Connection, lease: Lease): void {
  if (!isBystander(connection, lease)) return;
  scheduleWake(pool, pool.now + CHECK_INTERVAL_MS);
  if (!hasTransfer(connection)) return;
  confirm(pool, connection);
  connection.probe ??= { waitedMs: 0, checkedAt: pool.now };
}

export function relieveCongestion(pool: ConnectionPool): void {
  for (const connection of pool.connections.values()) {
    if (!hasBystanders(connection)) continue;
    scheduleWake(pool, pool.now + CHECK_INTERVAL_MS);
    if (connection.resets === 0) sendReset(pool, connection);
    const probe = (connection.probe ??= { waitedMs: 0, checkedAt: pool.now });
    // If the check is late, this process was not running, and the response may be waiting in the socket.
    probe.waitedMs += Math.min(pool.now - probe.checkedAt, CHECK_INTERVAL_MS);
    probe.checkedAt = pool.now;
    if (probe.waitedMs >= DELAY_MS_MAX) moveBystanders(pool, connection, probe.waitedMs);
  }
}

/** Call this when no `Reset` awaits its response. The frames of an aborted transfer delay others until then. */
export function completeProbe(connection: Connection): void {
  if (connection.probe === null) return;
  connection.probe = null;
  if (!hasTransfer(connection)) [connection.bulkCaller, connection.isCongested] = [null, false];
}

function moveBystanders(pool: ConnectionPool, connection: Connection, delayMs: number): void {
  const { address, streams } = connection;
  connection.isCongested = true;
  const connect = ({ caller }: Lease): Connection => findShared(pool, address) ?? dial(pool, address, caller);
  for (const page of takePages(connection, ({ lease }) => isBystander(connection, lease)))
    queuePage(pool, connect(page.lease), { ...page, waitedMs: 0 });
  for (const stream of [...streams].filter(({ lease }) => isBystander(connection, lease))) {
    if (stream.replay !== null) moveStream(pool, stream, connect(stream.lease));
    else if (delayMs >= RESTART_DELAY_MS_MAX && (stream.requests > 0 || stream.isBehindTransfer)) {
      stream.activeAt = pool.now; // The server is not to blame for the wait.
      closeStream(pool, stream, "broken");
    }
  }
  releaseIfIdle(pool, connection);
}

function isTransfer({ bytes }: Stream): boolean {
  return bytes >= BULK_FRAME_BYTES;
}

function hasTransfer({ streams }: Connection): boolean {
  return [...streams].some(isTransfer);
}

/** Returns true if a transfer may delay this lease, and its caller has none of its own on the connection. */
function isBystander(connection: Connection, { caller }: Lease): boolean {
  const { bulkCaller, streams } = connection;
  if (bulkCaller === null || bulkCaller === caller || !isMultiplexed(connection)) return false;
  return ![...streams].some((stream) => stream.lease.caller === caller && isTransfer(stream));
}

function hasBystanders(connection: Connection): boolean {
  const { streams, queuedPages, sentPages } = connection;
  const users = [...streams, ...queuedPages.values(), ...sentPages.values()].flat();
  return users.some(({ lease }) => isBystander(connection, lease));
}
