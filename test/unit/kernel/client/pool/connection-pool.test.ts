import { expect, test } from "vitest";
import {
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
