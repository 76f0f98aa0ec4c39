import { expect, test } from "vitest";
import {
  closeIdleConnections,
  createConnectionPool,
  endLease,
  handleIdleEvent,
  nextSweepAt,
  stepWithPool,
  sweepPool,
} from "../../../../../kernel/client/pool/connection-pool.ts";
import { createServerMemory } from "../../../../../kernel/client/pool/server-memory.ts";
import { decodeFrame, encodeFrame } from "../../../../../kernel/core/wire/messages/frame-codec.ts";

const address = "10.0.0.1:24783";
const REQUEST = encodeFrame({ kind: "request", id: 1, request: { type: "GetIndexAt", path: "/a/b" } });
const RESPONSE = encodeFrame({ kind: "response", id: 1, response: { type: "Error", text: "" } });
const RESET_RESPONSE = encodeFrame({ kind: "response", id: 0, response: { type: "Reset" } });
const NOTIFICATION = encodeFrame({
  kind: "notification",
  notification: { type: "PublishImage", image: "0".repeat(64) },
});
const DIAL = { kind: "dial", conn: 7, address };
const STOP = [{ kind: "close", conn: 7 }, { kind: "stopped" }];
const send = (bytes) => ({ kind: "send_frame", conn: 7, bytes, told: false });
const frame = (bytes) => ({ kind: "frame", conn: 1, bytes });
const names = (effects) =>
  effects.map(({ kind, bytes }) => (bytes && decodeFrame(bytes).message.request?.type) ?? kind);

/** A machine that emits what the test tells it to, and records its events. */
function machineOn(pool, mono = 0) {
  const [lease, seen] = [new Map(), []];
  const feed = (event, effects = []) => {
    const step = ({ kind }) => (kind === "wake" ? effects : (seen.push(kind), []));
    return names(stepWithPool(pool, lease, step, event, { mono, wall: 0 }));
  };
  return { lease, seen, feed, emit: (...effects) => feed({ kind: "wake" }, effects) };
}

function openPool(offer = "reset") {
  const pool = createConnectionPool(["reset"], createServerMemory());
  const first = machineOn(pool);
  first.emit(DIAL);
  first.feed({ kind: "conn_open", conn: 1, address, side: "dialled", offer });
  return { pool, first };
}

test("hides the receipts and requests of an earlier upload from the next machine", () => {
  const { pool, first } = openPool();
  first.emit(send(NOTIFICATION), ...STOP);
  const second = machineOn(pool);
  expect(second.emit(DIAL)).toEqual([]);
  second.feed(frame(NOTIFICATION));
  expect(second.emit(send(REQUEST))).toEqual(["Reset", "GetIndexAt"]);
  for (const bytes of [NOTIFICATION, REQUEST, RESET_RESPONSE]) second.feed(frame(bytes));
  expect(second.seen).toEqual(["conn_open"]);
  second.feed(frame(RESPONSE));
  expect(second.seen).toEqual(["conn_open", "frame"]);
});

test("resets an idle connection on which a server still requests blocks", () => {
  const { pool, first } = openPool();
  first.emit(send(NOTIFICATION), ...STOP);
  expect(names(handleIdleEvent(pool, frame(REQUEST), 5))).toEqual(["Reset"]);
});

test.each([
  ["a request is unanswered", "reset", REQUEST],
  ["an older server holds the state of an upload", "votes", NOTIFICATION],
])("closes a connection if %s", (_, offer, bytes) => {
  const { pool, first } = openPool(offer);
  expect(first.emit(send(bytes), ...STOP)).toContain("close");
  expect(machineOn(pool).emit(DIAL)).toEqual(["dial"]);
});

test("replaces a connection that the server closed while the process was blocked, without telling the machine", () => {
  const { pool, first } = openPool();
  first.emit(...STOP);
  const second = machineOn(pool, 10_000);
  expect(second.emit(DIAL)).toEqual(["Reset"]);
  expect(second.feed({ kind: "conn_closed", conn: 1, why: "closed" })).toEqual(["dial"]);
  expect(second.seen).toEqual([]);
  second.feed({ kind: "conn_closed", conn: 3, why: "refused" });
  expect(second.seen).toEqual(["conn_closed"]);
});

test("repeats a read, but not an offer, when a recently used connection is reset", () => {
  const loseAfter = (...frames) => {
    const { pool, first } = openPool();
    first.emit(...STOP);
    const second = machineOn(pool);
    second.emit(DIAL, ...frames.map(send));
    const redial = second.feed({ kind: "conn_closed", conn: 1, why: "broken" });
    return [
      ...redial,
      ...second.feed({ kind: "conn_open", conn: 3, address, side: "dialled", offer: "reset" }),
      ...second.seen,
    ];
  };
  expect(loseAfter(REQUEST)).toEqual(["dial", "GetIndexAt", "conn_open"]);
  expect(loseAfter(NOTIFICATION, REQUEST)).toEqual(["conn_open", "conn_closed"]);
});

test("parks an idle connection, and later closes it", () => {
  const { pool, first } = openPool();
  first.emit(...STOP);
  expect(sweepPool(pool, nextSweepAt(pool))).toEqual({ effects: [], parked: [1] });
  expect(names(sweepPool(pool, nextSweepAt(pool)).effects)).toEqual(["close"]);
  expect(nextSweepAt(pool)).toBe(Infinity);
});

test("remembers a server that kept an interrupted machine waiting", () => {
  const { pool, first } = openPool();
  first.emit(send(REQUEST));
  expect(names(endLease(pool, first.lease, 500, false))).toEqual(["close"]);
  expect([...pool.memory.unresponsiveAt.keys()]).toEqual([address]);
});

test.each([
  ["reset", 999, [], ["conn_open"]],
  ["reset", 1_000, ["Reset"], []],
  ["votes", 999, [], ["conn_open"]],
  ["votes", 1_000, ["dial"], []],
])("reuses a connection with the feature %s after %i ms by means of %j", (offer, mono, effects, seen) => {
  const { pool, first } = openPool(offer);
  first.emit(...STOP);
  expect(machineOn(pool).emit({ ...DIAL, address: "10.0.0.2:1" })).toEqual(["dial"]);
  const second = machineOn(pool, mono);
  expect([second.emit(DIAL), second.seen]).toEqual([effects, seen]);
});

test.each([
  [[], ["close", "stopped"]],
  [[RESET_RESPONSE], ["stopped"]],
])("resets a parked connection once, and keeps it only after the response (%#)", (frames, end) => {
  const { pool, first } = openPool();
  first.emit(send(NOTIFICATION), ...STOP);
  expect(handleIdleEvent(pool, frame(NOTIFICATION), 0)).toEqual([]);
  expect([999, 1_000].map((mono) => names(sweepPool(pool, mono).effects))).toEqual([[], ["Reset"]]);
  expect(nextSweepAt(pool)).toBe(61_000);
  const second = machineOn(pool, 1_000);
  expect(second.emit(DIAL)).toEqual([]);
  for (const bytes of frames) second.feed(frame(bytes));
  expect([second.seen, second.emit(...STOP)]).toEqual([frames.map(() => "conn_open"), end]);
});

test("keeps 64 idle connections, and parks two for each server that can reset them", () => {
  const pool = createConnectionPool(["reset"], createServerMemory());
  const machine = machineOn(pool, 50);
  for (let conn = 1; conn < 130; conn += 2) {
    machine.emit({ ...DIAL, conn, address: conn === 99 ? "10.0.0.2:1" : address });
    machine.feed({ kind: "conn_open", conn, offer: conn === 1 ? "votes" : "reset" });
  }
  expect(machine.emit(...STOP)).toEqual(["close", "stopped"]);
  expect(sweepPool(pool, 1_050).parked).toEqual([3, 5, 99]);
  expect(closeIdleConnections(pool, 1_050).map(({ conn }) => conn)).toEqual([3, 5, 99]);
});

test("closes a connection that a running machine closes, and ignores its later use", () => {
  const { first } = openPool();
  expect([first.emit(STOP[0], STOP[0], send(REQUEST)), first.feed(frame(RESPONSE))]).toEqual([["close"], []]);
  expect(first.seen).toEqual(["conn_open", "conn_closed"]);
});

test("closes the connection of an interrupted machine, and of an upload whose reset is unanswered", () => {
  const interrupted = openPool();
  expect(names(endLease(interrupted.pool, interrupted.first.lease, 0, false))).toEqual(["close"]);
  const { pool, first } = openPool();
  first.emit(send(NOTIFICATION), ...STOP);
  expect(machineOn(pool).emit(DIAL, send(NOTIFICATION), ...STOP)).toEqual([
    "Reset",
    "send_frame",
    "close",
    "stopped",
  ]);
});

const lost = (conn, why = "broken") => ({ kind: "conn_closed", conn, why });
test.each([
  ["after a timeout", [lost(1, "silent")], []],
  ["after a response", [frame(RESPONSE), lost(1)], []],
  [
    "at a server whose features have changed",
    [lost(1), { kind: "conn_open", conn: 3, offer: "votes" }],
    ["dial", "close"],
  ],
  ["after a failed redial", [lost(1), lost(3)], ["dial"]],
  ["twice", [lost(1), { kind: "conn_open", conn: 3, offer: "reset" }, lost(3)], ["dial", "GetIndexAt"]],
])("does not repeat a request %s", (_, events, effects) => {
  const { pool, first } = openPool();
  first.emit(...STOP);
  const second = machineOn(pool);
  second.emit(DIAL, send(REQUEST));
  expect([events.flatMap((event) => second.feed(event)), second.seen.at(-1)]).toEqual([
    effects,
    "conn_closed",
  ]);
});

test.each([
  ["nothing", 500, [DIAL], 0],
  ["a response", 500, [DIAL, send(REQUEST)], 1],
  ["a reset", 5_000, [DIAL], 1],
  ["a handshake", 500, [{ ...DIAL, address: "10.0.0.2:1" }], 1],
])("counts only a wait of 200 ms against a server, when it waits for %s", (_, mono, effects, count) => {
  const countAfter = (ms) => {
    const { pool, first } = openPool();
    first.emit(...STOP);
    const second = machineOn(pool, mono);
    second.emit(...effects);
    endLease(pool, second.lease, mono + ms, false);
    return pool.memory.unresponsiveAt.size;
  };
  expect([199, 200].map(countAfter)).toEqual([0, count]);
});

test.each([frame(RESPONSE), { kind: "conn_open", conn: 1, offer: "reset" }])(
  "forgets a server's failures at a $kind event",
  (event) => {
    const { pool, first } = openPool();
    for (const failures of [pool.memory.downAt, pool.memory.unresponsiveAt]) failures.set(address, 0);
    first.feed(event);
    expect(pool.memory).toEqual(createServerMemory());
  },
);
