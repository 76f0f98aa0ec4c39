/** Tests the simulated TCP connections. */
import { describe, expect, test } from "vitest";
import type { Effect } from "../../../../kernel/boundary/effect.ts";
import type { ConnId } from "../../../../kernel/core/model/ids.ts";
import { MILLISECOND, SECOND } from "../../../../sim/world/hosts/timeline.ts";
import { createWorld, type World } from "../../../../sim/world/hosts/world.ts";
import {
  addressOf,
  addToyHost,
  bytes,
  type ReceivedEvent,
  ofKind,
  createToyProcess,
  textOf,
  createToyMachine,
} from "../../support/toy-machines.ts";

/** Builds a world in which n1 connects to n2 and sends `count` frames, and n2 echoes each one. */
function createEchoPair(count: number, change: (world: World) => void = () => {}) {
  const world = createWorld({ seed: "1" });
  const dialler: ReceivedEvent[] = [];
  const acceptor: ReceivedEvent[] = [];
  const conn = 1 as ConnId;
  addToyHost(world, "n1", () =>
    createToyProcess(
      createToyMachine((event): readonly Effect[] => {
        if (event.kind === "wake") return [{ kind: "dial", conn, address: addressOf("n2") }];
        if (event.kind !== "conn_open") return [];
        return Array.from({ length: count }, (_, at) => ({
          kind: "send_frame",
          conn,
          bytes: bytes(String(at)),
          told: false,
        }));
      }, dialler),
    ),
  );
  addToyHost(world, "n2", () =>
    createToyProcess(
      createToyMachine(
        (event) =>
          event.kind === "frame"
            ? [{ kind: "send_frame", conn: event.conn, bytes: event.bytes, told: false }]
            : [],
        acceptor,
      ),
    ),
  );
  change(world);
  return { world, dialler, acceptor, conn };
}

const start = (world: World) => {
  for (const host of world.hosts().toReversed()) host.start();
};
const closeReasons = (received: readonly ReceivedEvent[]) =>
  ofKind(received, "conn_closed").map(({ event }) => event.why);
const frames = (received: readonly ReceivedEvent[]) =>
  ofKind(received, "frame").map(({ event }) => Number(textOf(event.bytes)));

describe("simulated connections", () => {
  test("delivers frames in order under loss and delay, and notifies both ends of the new connection", () => {
    const { world, dialler, acceptor } = createEchoPair(200, ({ network }) =>
      network.addRule("*", "*", { loss: { hits: 1, outOf: 3 }, delayMax: 90 * MILLISECOND }),
    );
    start(world);
    world.runUntil(30 * SECOND);
    const all = Array.from({ length: 200 }, (_, at) => at);
    expect(frames(acceptor)).toEqual(all);
    expect(frames(dialler)).toEqual(all);
    const [opened] = ofKind(acceptor, "conn_open");
    expect(opened?.event.side).toBe("accepted");
    expect(Number(opened?.event.conn) % 2).toBe(0);
    expect(ofKind(dialler, "conn_open")[0]?.event.address).toBe(addressOf("n2"));
  });

  test("takes one second to deliver 1 MB at 8 Mbit/s", () => {
    const { world, acceptor } = createEchoPair(0, (made) => {
      const host = made.host("n1");
      if (host !== undefined) host.station.up.bitsPerSecond = 8_000_000;
    });
    start(world);
    world.runUntil(SECOND);
    const n1 = world.host("n1")!;
    world.links.send(n1.station, 1 as ConnId, new Uint8Array(1_000_000));
    world.runUntil(1_990 * MILLISECOND);
    expect(ofKind(acceptor, "frame")).toHaveLength(0);
    world.runUntil(2_010 * MILLISECOND);
    expect(ofKind(acceptor, "frame")).toHaveLength(1);
  });

  test("refuses a connection at once if the server is not running, and times out after 3 s if it is unreachable", () => {
    const quick = createEchoPair(0);
    quick.world.host("n1")!.start();
    quick.world.runUntil(100 * MILLISECOND);
    expect(closeReasons(quick.dialler)).toEqual(["refused"]);
    const slow = createEchoPair(0, ({ network }) => network.cut([["n2", "n1"]]));
    start(slow.world);
    slow.world.runUntil(2_990 * MILLISECOND);
    expect(closeReasons(slow.dialler)).toEqual([]);
    slow.world.runUntil(3_010 * MILLISECOND);
    expect(closeReasons(slow.dialler)).toEqual(["silent"]);
  });

  test("reports a close as `asked` to the side that closed, and as `closed` to the other side", () => {
    const { world, dialler, acceptor, conn } = createEchoPair(1);
    start(world);
    world.runUntil(SECOND);
    world.links.close(world.host("n1")!.station, conn);
    world.runUntil(2 * SECOND);
    expect(closeReasons(dialler)).toEqual(["asked"]);
    expect(closeReasons(acceptor)).toEqual(["closed"]);
    expect(world.links.count()).toBe(0);
  });

  test("a connection times out at both ends during a 6 s partition, but only delays its frames during a shorter one", () => {
    const long = createEchoPair(1);
    start(long.world);
    long.world.runUntil(SECOND);
    long.world.network.cut([["n1", "n2"]]);
    long.world.network.cut([["n2", "n1"]]);
    long.world.runUntil(5_990 * MILLISECOND);
    expect([...closeReasons(long.dialler), ...closeReasons(long.acceptor)]).toEqual([]);
    long.world.runUntil(7 * SECOND);
    expect([closeReasons(long.dialler), closeReasons(long.acceptor)]).toEqual([["silent"], ["silent"]]);

    const short = createEchoPair(1);
    start(short.world);
    short.world.runUntil(SECOND);
    short.world.network.cut([["n1", "n2"]]);
    short.world.links.send(short.world.host("n1")!.station, short.conn, bytes("77"));
    short.world.runUntil(3 * SECOND);
    expect(frames(short.acceptor)).toEqual([0]);
    short.world.network.heal([["n1", "n2"]]);
    short.world.runUntil(5 * SECOND);
    expect(frames(short.acceptor)).toEqual([0, 77]);
    expect(closeReasons(short.acceptor)).toEqual([]);
  });

  test("killing a process closes its connections at once, but a power cut leaves them half open until a timeout or restart", () => {
    const killed = createEchoPair(1);
    start(killed.world);
    killed.world.runUntil(SECOND);
    killed.world.host("n2")!.crash("kept");
    killed.world.runUntil(SECOND + 100 * MILLISECOND);
    expect(closeReasons(killed.dialler)).toHaveLength(1);
    expect(["closed", "broken"]).toContain(closeReasons(killed.dialler)[0]);

    const silent = createEchoPair(1);
    start(silent.world);
    silent.world.runUntil(SECOND);
    silent.world.host("n2")!.crash("weak");
    silent.world.runUntil(5 * SECOND);
    expect(closeReasons(silent.dialler)).toEqual([]);
    silent.world.runUntil(8 * SECOND);
    expect(closeReasons(silent.dialler)).toEqual(["silent"]);

    const restarted = createEchoPair(1);
    start(restarted.world);
    restarted.world.runUntil(SECOND);
    restarted.world.host("n2")!.crash("weak");
    restarted.world.runUntil(2 * SECOND);
    restarted.world.host("n2")!.start();
    restarted.world.runUntil(4 * SECOND);
    expect(["closed", "broken"]).toContain(closeReasons(restarted.dialler)[0]);
  });

  test("times out a connection when the other process is paused for too long", () => {
    const { world, dialler } = createEchoPair(1);
    start(world);
    world.runUntil(SECOND);
    world.host("n2")!.pause();
    world.runUntil(8 * SECOND);
    expect(closeReasons(dialler)).toEqual(["silent"]);
  });
});
