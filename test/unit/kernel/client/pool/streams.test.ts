import { describe, expect, test } from "vitest";
import { STREAMS_MAX } from "../../../../../kernel/core/wire/messages/control-frames.ts";
import { CURRENT, OFFER, PoolRig, request, response, WITH_RESET, WITHOUT_RESET } from "./pool-rig.ts";

/** Returns a rig with one idle connection. */
function idleRig(offer = CURRENT) {
  const rig = new PoolRig(offer);
  rig.connected().end();
  return rig;
}

describe("on a multiplexed connection", () => {
  test("keeps machines apart that use the same connection and request IDs", () => {
    const rig = new PoolRig();
    const [a, b] = [rig.machine().dial().ask("a1"), rig.machine().dial().ask("b1")];
    rig.isResponding = false;
    rig.settle();
    a.ask("a2");
    rig.settle();
    rig.held.reverse();
    rig.release();
    expect([a.seen, b.seen]).toEqual([
      ["open", "a2", "a1"],
      ["open", "b1"],
    ]);
    expect([...rig.accepted]).toEqual([[], ["a1", "a2"], ["b1"]]);
    expect(rig.states).toEqual(["open"]);
  });

  test("selects a stream only when it changes, and opens none for a machine that sends nothing", () => {
    const rig = new PoolRig();
    rig.connected().end();
    rig.connected().ask("a1").ask("a2").close();
    expect(rig.sockets[0].sent).toEqual(["Select 1", "a1", "a2", "Close 1"]);
  });

  test.each(["close", "end"])(
    "drops a late response after a machine's %s, and keeps the connection",
    (how) => {
      const rig = new PoolRig();
      const first = rig.connected().ask("a");
      for (const _ of ["Select", "a"]) rig.deliver(rig.sockets[0], "toServer");
      first[how]();
      const second = rig.machine().dial().ask("b");
      rig.settle();
      expect([first.seen, second.seen]).toEqual([how === "close" ? ["closed: asked"] : [], ["open", "b"]]);
      expect([[...rig.accepted], rig.states]).toEqual([[[], ["b"]], ["open"]]);
    },
  );

  test("ignores the use of a closed stream or an ended lease", () => {
    const rig = new PoolRig();
    const machine = rig.connected().close().close().ask("a").end().dial().get("/a");
    rig.settle();
    expect([machine.seen, rig.sockets.map(({ sent }) => sent)]).toEqual([["closed: asked"], [[]]]);
  });

  test("returns the effects that do not concern the pool", () => {
    const effects = [{ kind: "close", conn: 7 }, { kind: "stopped" }];
    expect(new PoolRig().machine().lease.submit(effects)).toEqual([{ kind: "stopped" }]);
  });

  test("repeats the requests of a stream until the server has capacity for it", () => {
    const rig = new PoolRig();
    const first = rig.connected().ask("a1");
    rig.settle();
    rig.hasCapacity = false;
    const second = rig.connected().ask("b");
    first.ask("a2");
    rig.settle();
    expect([first.seen, second.seen]).toEqual([["a1", "a2"], []]);
    rig.hasCapacity = true;
    rig.advance(250);
    rig.settle();
    expect(second.seen).toEqual(["b"]);
  });

  test("opens a second connection for the stream that exceeds the limit", () => {
    const rig = new PoolRig();
    const machines = Array.from({ length: STREAMS_MAX + 1 }, () => rig.machine().dial().ask("a"));
    rig.settle();
    expect(machines.map(({ seen }) => seen)).toEqual(machines.map(() => ["open", "a"]));
    expect(rig.states).toEqual(["open", "open"]);
  });

  test("tells every stream that a large frame is arriving", () => {
    const rig = new PoolRig();
    const machines = [rig.connected(), rig.connected()];
    rig.driver.receive({ kind: "arriving", conn: rig.sockets[0].conn });
    expect(machines.map(({ seen }) => seen)).toEqual([["arriving"], ["arriving"]]);
  });

  test.each([
    ["has given up a request", {}, (machine) => machine.ask("a").close().dial(), 2],
    ["asks for a fresh connection", {}, (machine) => machine.dial({ conn: 9, isFresh: true }), 2],
    ["is between two uploads", {}, (machine) => machine.send(OFFER).close().dial(), 1],
    ["is a watcher", { awaitsPushes: true }, (machine) => machine.ask("a").close().dial(), 1],
  ])("decides whether to redial for a machine that %s", (_, options, act, sockets) => {
    const rig = new PoolRig();
    act(rig.connected(options));
    expect(rig.sockets).toHaveLength(sockets);
  });

  test("gives new users the newer connection, and closes the older one after its last stream", () => {
    const rig = new PoolRig();
    const first = rig.connected();
    rig.machine().dial({ isFresh: true });
    rig.settle();
    rig.connected().ask("c");
    expect([rig.states, rig.sockets[1].sent]).toEqual([
      ["open", "open"],
      ["Select 1", "c"],
    ]);
    first.end();
    expect(rig.states).toEqual(["closed", "open"]);
  });

  test("gives new users the connection of a watcher rather than a newer one", () => {
    const rig = new PoolRig();
    rig.connected({ awaitsPushes: true });
    const probe = rig.machine().dial({ isFresh: true });
    rig.settle();
    rig.connected().ask("c");
    probe.end();
    expect([rig.states, rig.sockets[0].sent]).toEqual([
      ["open", "closed"],
      ["Select 1", "c"],
    ]);
  });

  test("sends a read at once on a quiet connection, but an offer only after a round trip", () => {
    const rig = idleRig();
    rig.now += 1_000;
    rig.machine().dial().ask("a").send(OFFER).ask("b");
    const [socket] = rig.sockets;
    rig.push(OFFER); // A frame that has waited in the socket proves nothing.
    expect(socket.sent).toEqual(["Reset", "Select 1", "a"]);
    rig.settle();
    expect(socket.sent.slice(3)).toEqual(["PublishImage", "b"]);
  });
});

describe.each([CURRENT, WITH_RESET])(
  "after the loss of a reused connection with the features %s",
  (offer) => {
    test("repeats a read on a new connection, without telling the machine", () => {
      const rig = idleRig(offer);
      const machine = rig.machine().dial().ask("a").ask("b");
      rig.lose();
      rig.settle();
      expect([machine.seen, rig.states]).toEqual([
        ["open", "a", "b"],
        ["closed", "open"],
      ]);
    });

    test("sends an offer once if the server had closed the connection while the process was blocked", () => {
      const rig = idleRig(offer);
      rig.now += 10_000;
      const machine = rig.machine().dial().send(OFFER).ask("a");
      rig.lose(rig.sockets[0], "closed");
      rig.settle();
      expect(machine.seen).toEqual(["open", "a"]);
      expect(rig.sockets.map(({ sent }) => sent.includes("PublishImage"))).toEqual([false, true]);
    });

    test.each([
      ["that follows an offer", 1, (rig, machine) => (machine.send(OFFER).ask("b"), rig.lose())],
      ["after a timeout", 1, (rig) => rig.lose(rig.sockets[0], "silent")],
      ["after a response", 1, (rig, machine) => (rig.settle(), machine.ask("b"), rig.lose())],
      ["after a failed redial", 2, (rig) => (rig.lose(), rig.lose())],
      ["twice", 2, (rig) => (rig.lose(), rig.accept(), rig.lose())],
    ])("does not repeat a request %s", (_, sockets, act) => {
      const rig = idleRig(offer);
      const machine = rig.machine().dial().ask("a");
      act(rig, machine);
      expect(machine.events.at(-1).kind).toBe("conn_closed");
      expect(rig.sockets).toHaveLength(sockets);
    });

    test("does not repeat a request at a server whose features have changed", () => {
      const rig = idleRig(offer);
      const machine = rig.machine().dial().ask("a");
      rig.lose();
      const { sent } = rig.accept(rig.sockets[1], { offer: WITHOUT_RESET });
      expect([machine.seen, sent]).toEqual([["open", "closed: broken"], []]);
    });

    test("does not repeat a request if the connection was dialled for it", () => {
      const rig = new PoolRig(offer);
      const machine = rig.connected().ask("a");
      rig.lose();
      expect([machine.seen, rig.states]).toEqual([["closed: broken"], ["closed"]]);
    });
  },
);

describe("at an older server", () => {
  test("gives each machine that waited for the first dial a connection of its own", () => {
    const rig = new PoolRig(WITH_RESET);
    const machines = ["a", "b", "c"].map((label) => rig.machine().dial().ask(label));
    expect(rig.sockets).toHaveLength(1);
    rig.settle();
    expect(rig.sockets.map(({ sent }) => sent)).toEqual([["a"], ["b"], ["c"]]);
    expect(machines.map(({ seen }) => seen.join())).toEqual(["open,a", "open,b", "open,c"]);
  });

  test("dials in parallel once the server is known, and cancels an unused dial", () => {
    const rig = new PoolRig(WITH_RESET);
    rig.connected();
    rig.machine().dial();
    rig.machine().dial().end();
    expect(rig.states).toEqual(["open", "dialling", "closed"]);
  });

  test("hides the receipts and requests of an earlier upload from the next machine", () => {
    const rig = new PoolRig(WITH_RESET);
    rig.connected().send(OFFER).end();
    const second = rig.machine().dial().ask("b");
    for (const bytes of [OFFER, request("block")]) rig.push(bytes);
    rig.settle();
    expect([second.seen, rig.sockets[0].sent]).toEqual([
      ["open", "b"],
      ["PublishImage", "Reset", "b"],
    ]);
  });

  test("waits for the response to each of two resets", () => {
    const rig = new PoolRig(WITH_RESET);
    rig.connected().send(OFFER).end();
    rig.machine().dial().send(OFFER).end();
    const third = rig.machine().dial().ask("c");
    for (const bytes of [response("Reset", 0), OFFER, response("Reset", 0), response("c")]) rig.push(bytes);
    expect(third.seen).toEqual(["open", "c"]);
  });

  test.each([
    ["a request is unanswered", WITH_RESET, request("a")],
    ["the server holds the state of an upload and has no reset", WITHOUT_RESET, OFFER],
    ["the server has sent no feature header", null, null],
  ])("closes a connection if %s", (_, offer, bytes) => {
    const rig = new PoolRig(offer);
    const first = rig.connected();
    if (bytes !== null) first.send(bytes);
    first.end();
    rig.machine().dial();
    expect(rig.states).toEqual(["closed", "dialling"]);
  });

  test.each([
    [WITH_RESET, 999, [[]]],
    [WITH_RESET, 1_000, [["Reset"]]],
    [WITHOUT_RESET, 999, [[]]],
    [WITHOUT_RESET, 1_000, [[], []]],
  ])("with the feature %s, reuses a connection after %i ms by sending %j", (offer, ms, sent) => {
    const rig = idleRig(offer);
    rig.now += ms;
    rig.machine().dial();
    expect(rig.sockets.map((each) => each.sent)).toEqual(sent);
  });
});
