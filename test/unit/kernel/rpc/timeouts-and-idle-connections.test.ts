/** Tests the adaptive timeout of block requests, requests that outlive it, and the closing of idle connections. */
import { expect, test } from "vitest";
import { DEFAULT_LIMITS } from "../../../../kernel/boundary/config.ts";
import type { ConnId, MonoMs } from "../../../../kernel/core/model/ids.ts";
import {
  completeRpcRequest,
  connectionTo,
  createConnectionTable,
  expireRpcRequests,
  handleConnOpened,
  sendRpcRequest,
  takeIdleConnections,
} from "../../../../kernel/rpc/connections.ts";
import { blockTimeoutMsOf, hasBacklog, recordResponseTime } from "../../../../kernel/rpc/request-timeout.ts";
import { addressOf, pathOf } from "../node-rig.ts";

const at = (ms: number) => ms as MonoMs;

function connect(count: number, offer?: string) {
  const table = createConnectionTable<string>(DEFAULT_LIMITS, ["follow"]);
  const conns = Array.from({ length: count }, (_, peer) => {
    const address = addressOf(peer + 1);
    const conn = connectionTo(table, address, at(0), []) as ConnId;
    handleConnOpened(table, { kind: "conn_open", conn, address, side: "dialled", offer }, at(0), []);
    return conn;
  });
  const send = (conn: ConnId, now: number) =>
    sendRpcRequest(
      table,
      conn,
      { type: "GetBaseDir", path: pathOf("a") },
      at(now + 10_000),
      "first",
      [],
      at(now),
    );
  return { table, conns, conn: conns[0] as ConnId, send };
}

test("raises the timeout after a late response, but not after silence, and lowers it after prompt ones", () => {
  const { table, conn, send } = connect(1);
  send(conn, 0);
  expect(expireRpcRequests(table, at(10_000), () => "late")).toEqual(["first"]);
  expect(blockTimeoutMsOf(table, conn)).toBe(10_000);
  recordResponseTime(table, conn, 1, at(15_000));
  expect([completeRpcRequest(table, conn, 1), blockTimeoutMsOf(table, conn)]).toEqual(["late", 45_000]);
  for (let request = 2; request < 10; request++) {
    send(conn, 20_000);
    recordResponseTime(table, conn, request, at(20_001));
  }
  expect(blockTimeoutMsOf(table, conn)).toBe(10_000);
});

test("awaits late responses while others arrive, and reports a backlog on the connections that owe one", () => {
  const { table, conns, send } = connect(3);
  const [first, second] = conns as [ConnId, ConnId];
  const expire = (now: number) =>
    expireRpcRequests(table, at(now), (tag) => (tag === "late" ? null : "late"));
  const backlogs = (now: number) => conns.map((each) => hasBacklog(table, each, at(now)));
  for (const conn of [first, second]) send(conn, 0);
  expire(10_000);
  expect(backlogs(10_000)).toEqual([false, false, false]);

  recordResponseTime(table, first, 1, at(80_000));
  completeRpcRequest(table, first, 1);
  expect([expire(150_000), backlogs(150_000)]).toEqual([[], [false, true, false]]);

  // The request of this response is no longer known.
  recordResponseTime(table, first, 1, at(150_000));
  expect([expire(229_999), backlogs(229_999)]).toEqual([[], [false, true, false]]);
  expect([expire(230_000), backlogs(230_000)]).toEqual([["late"], [false, false, false]]);
});

test("closes idle connections beyond eight, except those with a request or a subscription", () => {
  const { table, conns, conn, send } = connect(11);
  send(conn, 0);
  const rounds = Array.from({ length: 10 }, () =>
    takeIdleConnections(
      table,
      (id) => id === conns[1],
      () => {},
    ),
  );
  expect(rounds.slice(0, 9).flat()).toEqual([]);
  expect(rounds[9]).toEqual(conns.slice(2, 5));
});

test.each([
  ["follow", [2, 6]],
  [undefined, []],
])("with the offer %s, relaxes the keep-alive of an unused connection in rounds %j", (offer, expected) => {
  const { table, conns, conn, send } = connect(2, offer);
  const relaxed = [];
  for (let round = 1; round <= 12; round++) {
    if (round === 4) send(conn, 0);
    if (round === 5) completeRpcRequest(table, conn, 1);
    const isNeeded = (id) => id === conns[1];
    expect(takeIdleConnections(table, isNeeded, () => relaxed.push(round))).toEqual([]);
  }
  expect(relaxed).toEqual(expected);
});
