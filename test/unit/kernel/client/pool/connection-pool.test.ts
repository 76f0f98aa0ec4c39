import { describe, expect, test } from "vitest";
import { createServerMemory } from "../../../../../kernel/client/pool/server-memory.ts";
import { encodeControlFrame } from "../../../../../kernel/core/wire/messages/control-frames.ts";
import { ADDRESS, CURRENT, OTHER_ADDRESS, PoolRig, response, WITH_RESET, WITHOUT_RESET } from "./pool-rig.ts";

describe("a dial that several callers wait for", () => {
  const CALLERS = [{ name: "a" }, { name: "b" }, { name: "c" }];
  function sharedDial() {
    const rig = new PoolRig();
    const machines = CALLERS.map((caller) => rig.machine({ caller }).dial().get("/a"));
    const outcomes = () => machines.map(({ seen }) => seen.join(", "));
    return { rig, outcomes, diallers: () => rig.sockets.map(({ caller }) => caller.name) };
  }

  test("is repeated by each other caller with its own keys if the server refuses it", () => {
    const { rig, outcomes, diallers } = sharedDial();
    rig.lose(rig.sockets[0], "refused", 401);
    rig.lose(rig.sockets[1], "refused");
    rig.settle();
    expect(diallers()).toEqual(["a", "b", "c"]);
    expect(outcomes()).toEqual([
      "closed: refused, failed: 401",
      "closed: refused, failed: no status",
      "open, /a v0",
    ]);
  });

  test("fails for all of them if the server is silent", () => {
    const { rig, outcomes, diallers } = sharedDial();
    rig.advance(3_000);
    rig.lose(rig.sockets[0], "silent");
    expect([diallers(), outcomes()]).toEqual([["a"], CALLERS.map(() => "timed out, closed: silent")]);
  });

  test("is replaced by one other dial if its caller ends", () => {
    const { rig, outcomes, diallers } = sharedDial();
    rig.driver.earlyFrameOf(rig.sockets[0].conn);
    rig.driver.endCaller(CALLERS[0]);
    rig.settle();
    expect([diallers(), rig.states]).toEqual([
      ["a", "b"],
      ["closed", "open"],
    ]);
    expect(outcomes()).toEqual(["closed: asked, failed: no status", "open, /a v0", "open, /a v0"]);
  });

  test("is not affected by the end of another caller, and outlives its own once it is open", () => {
    const { rig } = sharedDial();
    rig.driver.endCaller(CALLERS[1]);
    rig.settle();
    rig.driver.endCaller(CALLERS[0]);
    expect(rig.states).toEqual(["open"]);
  });
});

describe("idle connections", () => {
  test.each([
    [CURRENT, ["open", "parked", "parked", "closed"]],
    [WITH_RESET, ["open", "parked", "parked", "closed"]],
    [WITHOUT_RESET, ["open", "closed", "closed", "closed"]],
  ])("with the features %s are %j just before and after 1 s and 60 s", (offer, states) => {
    const rig = new PoolRig(offer);
    rig.connected().end();
    const [socket] = rig.sockets;
    const stateAfter = (ms) => (
      rig.advance(ms), socket.state === "open" && socket.isParked ? "parked" : socket.state
    );
    expect([999, 1, 58_999, 1].map(stateAfter)).toEqual(states);
    expect(rig.pool.wakeAt).toBe(Infinity);
  });

  test("do not include one that has a stream", () => {
    const rig = new PoolRig();
    rig.connected();
    rig.advance(120_000);
    rig.driver.closeIdle();
    expect(rig.sockets).toMatchObject([{ state: "open", isParked: false }]);
  });

  test("are limited to 64, of which two for each older server are parked", () => {
    const rig = new PoolRig(WITH_RESET);
    const machine = rig.machine();
    for (let conn = 0; conn < 65; conn++)
      machine.dial({ conn, address: conn === 0 ? OTHER_ADDRESS : ADDRESS });
    rig.settle();
    machine.end();
    const open = () => rig.sockets.filter(({ state }) => state === "open").map(({ address }) => address);
    expect(open()).toHaveLength(64);
    rig.advance(1_000);
    expect(open()).toEqual([OTHER_ADDRESS, ADDRESS, ADDRESS]);
    rig.driver.closeIdle();
    expect(open()).toEqual([]);
  });
});

describe("the memory of servers", () => {
  test.each([
    ["nothing", 500, {}, (machine) => machine.dial(), 0],
    ["a response", 500, {}, (machine) => machine.dial().ask("a"), 1],
    ["a push", 500, { awaitsPushes: true }, (machine) => machine.dial().ask("a"), 0],
    ["a reset", 5_000, {}, (machine) => machine.dial(), 1],
    ["a handshake", 500, {}, (machine) => machine.dial({ address: OTHER_ADDRESS }), 1],
  ])(
    "counts only a wait of 200 ms against a server, when a machine waits for %s",
    (_, start, options, act, count) => {
      const countAfter = (ms) => {
        const rig = new PoolRig();
        rig.connected().end();
        rig.now = start;
        const machine = act(rig.machine(options));
        rig.now += ms;
        machine.end();
        return rig.pool.memory.unresponsiveAt.size;
      };
      expect([199, 200].map(countAfter)).toEqual([0, count]);
    },
  );

  test("forgets a server's failures when a connection opens, and at each frame", () => {
    const rig = new PoolRig();
    const { memory } = rig.pool;
    for (const act of [() => rig.connected(), () => rig.push(response("a"))]) {
      for (const failures of [memory.downAt, memory.unresponsiveAt]) failures.set(ADDRESS, 0);
      act();
      expect(memory).toEqual(createServerMemory());
    }
  });
});

describe("announced cluster keys", () => {
  function connectWith(key) {
    const rig = new PoolRig();
    const machine = rig.machine().dial();
    return { rig, machine, server: rig.accept(rig.sockets[0], { key }).server };
  }

  test("are trusted, and end the connection once its own key is missing", () => {
    const { rig, machine, server } = connectWith("old");
    server.announceKeys(["new", "old"]);
    rig.settle();
    expect([rig.trusted, rig.states]).toEqual([[["new", "old"]], ["open"]]);
    server.announceKeys(["new"]);
    rig.settle();
    expect([rig.trusted.at(-1), rig.states, machine.seen]).toEqual([
      ["new"],
      ["closed"],
      ["open", "closed: broken"],
    ]);
  });

  test("are ignored on a connection that is not authenticated", () => {
    const { rig } = connectWith(null);
    rig.push(encodeControlFrame({ kind: "Keys", fingerprints: ["new"] }));
    expect([rig.trusted, rig.states]).toEqual([[], ["open"]]);
  });
});

describe("the peers that a server names", () => {
  const THIRD_ADDRESS = "10.0.0.3:24783";
  function rigWith(...peers) {
    const rig = Object.assign(new PoolRig(), { peers });
    return { rig, dialled: () => (rig.settle(), rig.sockets.slice(1).map(({ address }) => address)) };
  }

  test.each([
    [undefined, []],
    [1, []],
    [2, [OTHER_ADDRESS, THIRD_ADDRESS]],
  ])("are dialled for a caller that wants at most %s: %j", (peersMax, expected) => {
    const { rig, dialled } = rigWith(OTHER_ADDRESS, THIRD_ADDRESS);
    rig.machine().get("/a", { peersMax });
    expect(dialled()).toEqual(expected);
  });

  test("are dialled for a later caller, unless they have a connection", () => {
    const { rig, dialled } = rigWith(OTHER_ADDRESS, THIRD_ADDRESS);
    rig.connected().dial({ conn: 9, address: THIRD_ADDRESS }).dial({ conn: 11, peersMax: 7 });
    expect(dialled()).toEqual([THIRD_ADDRESS, OTHER_ADDRESS]);
  });

  test("are not dialled if they are host names or local addresses", () => {
    const { rig, dialled } = rigWith("peer.example:1", "127.0.0.1:1", "[fe80::1]:1", OTHER_ADDRESS);
    rig.machine().dial({ peersMax: 7 });
    expect(dialled()).toEqual([OTHER_ADDRESS]);
  });

  test("are not dialled for a caller that has ended", () => {
    const { rig, dialled } = rigWith(OTHER_ADDRESS);
    rig.machine().dial({ peersMax: 7 });
    rig.accept();
    rig.driver.endCaller(rig);
    expect(dialled()).toEqual([]);
  });
});

test.each([
  [
    "a corrupted control frame",
    encodeControlFrame({ kind: "Select", stream: 1 }).map((byte, at, { length }) =>
      at === length - 1 ? 2 : byte,
    ),
  ],
  ["a request for pages", encodeControlFrame({ kind: "GetPages", first: 1, targets: [] })],
])("closes a connection on which the server sends %s", (_, bytes) => {
  const rig = new PoolRig();
  const machine = rig.connected();
  rig.push(bytes);
  expect([machine.seen, rig.states]).toEqual([["closed: broken"], ["closed"]]);
});
