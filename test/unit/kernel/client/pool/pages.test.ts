import { describe, expect, test } from "vitest";
import { BULK_FRAME_BYTES } from "../../../../../kernel/client/pool/connections.ts";
import {
  MULTIPLEXED_PAGE_BYTES_MAX,
  PAGES_IN_FLIGHT_MAX,
  TARGET_LENGTH_MAX,
} from "../../../../../kernel/core/wire/messages/control-frames.ts";
import { PoolRig, response, WITH_RESET } from "./pool-rig.ts";

/** Returns a rig with one connection, which a stream keeps open. */
function connectedRig() {
  const rig = new PoolRig();
  return { rig, user: rig.connected(), socket: rig.sockets[0] };
}
const overHttp = (rig) => rig.httpRequests.map(({ target }) => target);

describe("sharing", () => {
  test("requests the pages of one turn in one message, and each target once", () => {
    const { rig, socket } = connectedRig();
    const machines = [rig.machine().get("/a").get("/b"), rig.machine().get("/a")];
    rig.settle();
    expect(socket.sent).toEqual(["GetPages /a /b"]);
    expect(machines.map(({ seen }) => seen)).toEqual([["/a v0", "/b v0"], ["/a v0"]]);
  });

  test("never gives a caller a page that was requested before it asked", () => {
    const { rig } = connectedRig();
    rig.isResponding = false;
    const first = rig.machine().get("/a");
    rig.settle();
    rig.version = 1;
    const second = rig.machine().get("/a");
    rig.release();
    rig.version = 2;
    second.get("/a");
    rig.settle();
    expect([first.seen, second.seen]).toEqual([["/a v0"], ["/a v1", "/a v2"]]);
  });

  test("serves the other caller of a shared page when one has ended", () => {
    const { rig } = connectedRig();
    const [first, second] = [rig.machine().get("/a"), rig.machine().get("/a")];
    rig.flush();
    first.end();
    rig.settle();
    expect([first.seen, second.seen]).toEqual([[], ["/a v0"]]);
  });

  test("passes on the fields of the response, in any order", () => {
    const { rig } = connectedRig();
    const head = { machine: "ab".repeat(16), date: 5_000 };
    rig.pages
      .set("/a", { status: 200, body: Uint8Array.of(65), ...head })
      .set("/b", { status: 403, body: null });
    rig.isResponding = false;
    const { events } = rig.machine().get("/a").get("/b");
    rig.settle();
    rig.held.reverse();
    rig.release();
    expect(events).toEqual([
      { kind: "http_got", op: 2, status: 403, body: null },
      { kind: "http_got", op: 1, status: 200, body: Uint8Array.of(65), ...head },
    ]);
  });

  test("holds back the pages that exceed the server's limit", () => {
    const { rig } = connectedRig();
    const machine = rig.machine();
    rig.isResponding = false;
    for (let page = 0; page < PAGES_IN_FLIGHT_MAX + 5; page++) machine.get(`/${page}`);
    rig.settle();
    expect(rig.held).toHaveLength(PAGES_IN_FLIGHT_MAX);
    rig.release();
    expect([new Set(machine.seen).size, rig.states]).toEqual([PAGES_IN_FLIGHT_MAX + 5, ["open"]]);
  });
});

describe("the early frame", () => {
  test("carries the waiting pages that fit into a header, and the rest follow", () => {
    const rig = new PoolRig();
    const long = `/${"x".repeat(1_000)}`;
    const machine = rig.machine().get("/a").get("/b").get(long);
    rig.settle();
    expect(rig.sockets[0].sent).toEqual(["early GetPages /a /b", `GetPages ${long}`]);
    expect(machine.seen).toEqual(["/a v0", "/b v0", `${long} v0`]);
  });

  test("stays the same when a dial starts again, and is not shared with a later caller", () => {
    const rig = new PoolRig();
    rig.machine().get("/a");
    rig.driver.earlyFrameOf(rig.sockets[0].conn);
    rig.machine().get("/a");
    rig.settle();
    expect(rig.sockets[0].sent).toEqual(["early GetPages /a", "GetPages /a"]);
  });
});

describe("HTTP", () => {
  test("fetches the pages of an older server, which is offered the feature again after a minute", () => {
    const rig = new PoolRig(WITH_RESET);
    const machine = rig.machine().get("/early");
    rig.settle();
    rig.advance(59_999);
    machine.get("/known");
    rig.advance(1);
    machine.get("/later");
    rig.httpRequests[0].done(Uint8Array.of(65), 5_000, { status: 200 });
    expect([overHttp(rig), rig.states]).toEqual([
      ["/early", "/known"],
      ["closed", "dialling"],
    ]);
    expect(machine.events).toEqual([
      { kind: "http_got", op: 1, status: 200, body: Uint8Array.of(65), date: 5_000 },
    ]);
  });

  test("fetches a page or target that is too large for the connection", () => {
    const { rig, user } = connectedRig();
    const target = "/".repeat(TARGET_LENGTH_MAX);
    for (const extra of [0, 1]) {
      rig.pages.set(`/${extra}`, { status: 200, body: new Uint8Array(MULTIPLEXED_PAGE_BYTES_MAX + extra) });
      user.get(`/${extra}`).get(target + "x".repeat(extra));
    }
    rig.settle();
    expect([overHttp(rig), user.events.flatMap(({ op }) => op ?? [])]).toEqual([
      [`${target}x`, "/1"],
      [1, 2],
    ]);
  });

  test("fetches a one-off page unless a stream has a connection open", () => {
    const rig = new PoolRig();
    const machine = rig.machine().get("/a", { isOneOff: true });
    expect(rig.sockets).toEqual([]);
    rig.connected();
    machine.get("/b", { isOneOff: true });
    rig.settle();
    expect([overHttp(rig), machine.seen]).toEqual([["/a"], ["/b v0"]]);
  });

  test.each([
    ["is refused", "refused", undefined, [], ["failed: no status"]],
    ["is declined", "refused", 503, [1_500], []],
    ["is declined without a status", "broken", 0, [1_500], []],
    ["is not authorised", "refused", 401, [], ["failed: 401"]],
    ["times out before the page does", "silent", undefined, [1_500], []],
  ])("decides whether to fall back when the dial %s", (_, why, declinedWith, timeouts, seen) => {
    const rig = new PoolRig();
    const machine = rig.machine().get("/a");
    rig.advance(500);
    rig.lose(rig.sockets[0], why, declinedWith);
    expect([rig.httpRequests.map(({ timeoutMs }) => timeoutMs), machine.seen]).toEqual([timeouts, seen]);
  });
});

describe("timeouts", () => {
  /** Returns the time after which a page fails, to the next 250 ms. `meanwhile` runs at that interval. */
  function timeToFailure(rig, machine, meanwhile = () => {}) {
    const start = rig.now;
    while (machine.seen.length === 0 && rig.now < start + 30_000) {
      meanwhile();
      rig.advance(250);
    }
    expect(machine.seen).toEqual(["timed out"]);
    return rig.now - start;
  }

  test.each([
    [{}, {}, 2_000],
    [{}, { extendedTimeout: true }, 4_000],
    [{ pageMs: 500 }, {}, 500],
  ])("with %j and %j, gives a silent server %i ms", (options, effect, ms) => {
    for (const rig of [new PoolRig(), connectedRig().rig]) {
      rig.advance(1);
      expect(timeToFailure(rig, rig.machine(options).get("/a", effect))).toBe(ms);
    }
  });

  test("does not count a pause of this process", () => {
    const { rig } = connectedRig();
    const machine = rig.machine().get("/a");
    rig.advance(500);
    rig.now += 60_000;
    expect(timeToFailure(rig, machine)).toBeGreaterThan(1_000);
  });

  test("does not count the time for which a dial waits for a proxy or the user", () => {
    const rig = new PoolRig();
    const machine = rig.machine().get("/a");
    rig.driver.receive({ kind: "upgrading", conn: rig.sockets[0].conn, isUpgrading: false });
    rig.advance(30_000);
    expect(machine.seen).toEqual([]);
    rig.lose(rig.sockets[0], "silent");
    expect([machine.seen, overHttp(rig)]).toEqual([["timed out"], []]);
  });

  test("waits 20 s for a page while the server sends other frames", () => {
    const { rig } = connectedRig();
    expect(timeToFailure(rig, rig.machine().get("/a"), () => rig.push(response("other")))).toBe(20_000);
  });

  test.each([
    ["been sent", (_, user) => user.send(response("x".repeat(BULK_FRAME_BYTES)))],
    ["been received", (rig) => rig.push(response("x".repeat(BULK_FRAME_BYTES)))],
    ["begun to arrive", (rig) => rig.driver.receive({ kind: "arriving", conn: rig.sockets[0].conn })],
  ])("waits 10 s longer after a large frame has %s", (_, act) => {
    const { rig, user } = connectedRig();
    act(rig, user);
    expect(timeToFailure(rig, rig.machine().get("/a"))).toBe(11_750);
  });

  test("retries on a new connection, and leaves the stalled one to its streams", () => {
    const { rig, user } = connectedRig();
    const machine = rig.machine().get("/a");
    timeToFailure(rig, machine);
    machine.get("/b");
    rig.settle();
    expect([machine.seen, rig.states]).toEqual([
      ["timed out", "/b v0"],
      ["open", "open"],
    ]);
    user.end();
    expect(rig.states).toEqual(["closed", "open"]);
  });

  test("uses a stalled connection again once the server responds", () => {
    const { rig } = connectedRig();
    const machine = rig.machine().get("/a");
    timeToFailure(rig, machine);
    rig.settle();
    machine.get("/b");
    expect(rig.states).toEqual(["open"]);
  });
});

test.each([
  ["once", (rig) => rig.lose(), "/a v0"],
  ["but not twice", (rig) => (rig.lose(), rig.accept(), rig.lose()), "failed: no status"],
  ["but not after a timeout", (rig) => rig.lose(rig.sockets[0], "silent"), "timed out"],
])("repeats a page whose connection was open before and is lost, %s", (_, act, outcome) => {
  const { rig } = connectedRig();
  const machine = rig.machine().get("/a");
  rig.flush();
  act(rig);
  rig.settle();
  expect(machine.seen).toEqual([outcome]);
});
