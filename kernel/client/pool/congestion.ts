/**
 * Keeps one call's transfer from delaying the other calls of a `Cluster`. On a slow link, its blocks can fill the buffers of
 * the shared connection for many seconds. The calls that wait behind them then move to a second connection, and the first is
 * closed once the transfer has ended. A command is a single caller, so it never needs that.
 */
import { dial, findShared } from "./connections.ts";
import { BULK_DELAY_MS, queuePage, takePages } from "./pages.ts";
import { type Connection, type ConnectionPool, type Lease, scheduleWake } from "./state.ts";
import { closeStream, moveStream } from "./streams.ts";

const CHECK_INTERVAL_MS = 500;
const WAIT_MS_MAX = 1_500;
/** A watch normally waits up to two seconds for a heartbeat. */
const PUSH_WAIT_MS_MAX = 4_000;

/** Records that a large frame of this lease is being sent or received. */
export function recordTransfer(pool: ConnectionPool, connection: Connection, lease: Lease | undefined): void {
  connection.bulkCaller = lease?.caller ?? connection.bulkCaller;
  scheduleWake(pool, pool.now + CHECK_INTERVAL_MS);
}

export function relieveCongestion(pool: ConnectionPool): void {
  for (const connection of pool.connections.values()) {
    const { address, bulkCaller, streams } = connection;
    const isTransferring = [...streams].some(({ lease }) => lease.caller === bulkCaller);
    if (!isTransferring) connection.isCongested = false;
    if (!isTransferring || pool.now - connection.bulkAt >= BULK_DELAY_MS) continue;
    scheduleWake(pool, pool.now + CHECK_INTERVAL_MS);
    const pages = takePages(
      connection,
      ({ lease, waitedMs }) => lease.caller !== bulkCaller && waitedMs >= WAIT_MS_MAX,
    );
    const delayed = [...streams].filter(({ lease, requests, replay, activeAt }) => {
      if (lease.caller === bulkCaller || requests === 0) return false;
      if (lease.awaitsPushes) return pool.now - activeAt >= PUSH_WAIT_MS_MAX;
      return replay !== null && pool.now - activeAt >= WAIT_MS_MAX;
    });
    connection.isCongested ||= pages.length + delayed.length > 0;
    const connect = ({ caller }: Lease): Connection =>
      findShared(pool, address) ?? dial(pool, address, caller);
    for (const page of pages) queuePage(pool, connect(page.lease), { ...page, waitedMs: 0 });
    for (const stream of delayed)
      if (stream.replay === null) closeStream(pool, stream, "broken");
      else moveStream(pool, stream, connect(stream.lease));
  }
}
