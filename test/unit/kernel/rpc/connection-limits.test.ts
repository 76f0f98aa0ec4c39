/** Tests the backoff and the limits of the connection table, and the estimate of a link's speed. */
import { expect, test } from "vitest";
import { DEFAULT_LIMITS, type Limits } from "../../../../kernel/boundary/config.ts";
import type { ConnId, MonoMs } from "../../../../kernel/core/model/ids.ts";
import {
  connectionTo,
  createConnectionTable,
  expireRpcRequests,
  extendRequestDeadlines,
  handleConnClosed,
  handleConnOpened,
  hasOutstandingRequests,
  mayDial,
  resetConn,
  sendRpcRequest,
  shortenBackoff,
} from "../../../../kernel/rpc/connections.ts";
import {
  compressionRatioOf,
  createLinkEstimate,
  recordResponse,
  speedOf,
} from "../../../../kernel/rpc/link-speed.ts";
import { addressOf } from "../node-rig.ts";

const PEER = addressOf(1);
const at = (ms: number): MonoMs => ms as MonoMs;

function start(limits: Partial<Limits>) {
  const table = createConnectionTable<string>({ ...DEFAULT_LIMITS, ...limits }, []);
  return {
    table,
    dial: (ms: number, address = PEER): ConnId => connectionTo(table, address, at(ms), [])!,
    send: (conn: ConnId): boolean => sendRpcRequest(table, conn, { type: "Reset" }, at(100), "tag", []),
  };
}

test("lengthens the backoff with each failure up to its limit, and resets it when a connection opens", () => {
  const { table, dial, send } = start({ retryMs: 2, retryMsMax: 5 });
  const backoffs = ["refused", "refused", "refused", "shortened", "busy", "idle"].map((state, nth) => {
    const [now, conn] = [at(10 * nth), dial(10 * nth)];
    if (state === "busy" || state === "idle")
      handleConnOpened(table, { kind: "conn_open", conn, address: PEER, side: "dialled" }, now, []);
    if (state === "busy") send(conn);
    handleConnClosed(table, conn, now);
    shortenBackoff(table, PEER, state === "shortened" ? 1 : 9);
    return [0, 1, 2, 3, 4, 5].find((ms) => mayDial(table, PEER, at(now + ms)));
  });
  expect(backoffs).toEqual([2, 4, 5, 1, 2, 0]);
});

test("limits the dials in each second", () => {
  const { dial } = start({ dialsPerSecond: 2 });
  expect([0, 0, 999, 1_000, 1_000, 1_999].map((ms, nth) => dial(ms, addressOf(nth)))).toEqual([
    1,
    3,
    null,
    5,
    7,
    null,
  ]);
});

test("limits outstanding requests, and fails them exactly once on a reset", () => {
  const { table, dial, send } = start({ requestsPerConnMax: 2 });
  const conn = dial(0);
  expect([conn, conn, conn, 9 as ConnId].map(send)).toEqual([true, true, false, false]);
  expect([resetConn(table, conn), resetConn(table, conn), hasOutstandingRequests(table)]).toEqual([
    ["tag", "tag"],
    [],
    false,
  ]);
});

test("awaits a late response for 80 seconds after the extended deadline", () => {
  const { table, dial, send } = start({});
  send(dial(0));
  extendRequestDeadlines(table, dial(0), at(200));
  const expire = (ms: number) => expireRpcRequests(table, at(ms), (tag) => (tag === "tag" ? "late" : null));
  expect([199, 200, 80_199, 80_200].map(expire)).toEqual([[], ["tag"], [], ["late"]]);
});

test("measures a queued response from the arrival of the previous one", () => {
  const link = createLinkEstimate(at(0));
  expect([speedOf(link), compressionRatioOf(link)]).toEqual([null, 1]);
  for (const ms of [108, 116, 124]) {
    recordResponse(link, { wireBytes: 2 ** 19, dataBytes: 2 ** 20, readyAt: 100 }, at(ms));
    expect([speedOf(link), compressionRatioOf(link)]).toEqual([2 ** 16, 2]);
  }
});
