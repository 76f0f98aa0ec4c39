/** Tests the simulated world (event queue, datagrams, disks and clocks) with toy state machines. */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import type { Effect } from "../../../../kernel/boundary/effect.ts";
import type { MonoMs } from "../../../../kernel/core/model/ids.ts";
import { randomBelow, keyedPrng } from "../../../../kernel/core/base/prng.ts";
import { createEventHeap } from "../../../../sim/world/hosts/event-heap.ts";
import { MachineFailure } from "../../../../sim/world/hosts/machine-failure.ts";
import { MILLISECOND, SECOND } from "../../../../sim/world/hosts/timeline.ts";
import { createWorld, type World } from "../../../../sim/world/hosts/world.ts";
import {
  addressOf,
  addToyHost,
  bytes,
  INCREMENT_REQUEST,
  incrementRequestAt,
  type ReceivedEvent,
  NEVER,
  ofKind,
  op,
  createToyProcess,
  textOf,
  createToyMachine,
} from "../../support/toy-machines.ts";

test("the event heap pops in time order, and in insertion order for equal times", async () => {
  await fc.assert(
    fc.property(fc.array(fc.nat(9)), (times) => {
      const heap = createEventHeap();
      const out: [number, number][] = [];
      for (const [at, time] of times.entries()) heap.push(time, () => out.push([time, at]));
      while (heap.pop()) heap.run();
      expect(out).toEqual(
        times.map((time, at) => [time, at]).toSorted((a, b) => a[0]! - b[0]! || a[1]! - b[1]!),
      );
    }),
  );
});

/** Builds a world in which n1 sends a numbered datagram every 10 ms, and n2 records what it receives. */
function createPingWorld(
  seed: string,
  change: (world: World) => void = () => {},
  counted = false,
): { world: World; received: ReceivedEvent[] } {
  const world = createWorld({ seed, counted });
  const received: ReceivedEvent[] = [];
  addToyHost(world, "n1", () => {
    let sent = 0;
    let due = 10;
    return createToyProcess(
      createToyMachine(
        (event, now) => {
          if (event.kind !== "wake" || now.mono < due) return [];
          due += 10;
          sent += 1;
          return [{ kind: "send_datagram", to: addressOf("n2"), bytes: bytes(String(sent)) }];
        },
        [],
        () => due as MonoMs,
      ),
    );
  });
  addToyHost(world, "n2", () => createToyProcess(createToyMachine(() => [], received)));
  change(world);
  for (const host of world.hosts()) host.start();
  return { world, received };
}

const numbers = (received: readonly ReceivedEvent[]) =>
  ofKind(received, "datagram").map(({ event }) => Number(textOf(event.bytes)));

const lossy = (world: World) =>
  world.network.addRule("*", "*", {
    loss: { hits: 1, outOf: 5 },
    dup: { hits: 1, outOf: 5 },
    delayMax: 50_000,
  });

const run = (seed: string) => {
  const { world, received } = createPingWorld(seed, lossy);
  world.runUntil(5 * SECOND);
  return { digest: world.digest(), heard: numbers(received) };
};

describe("determinism", () => {
  test("the same seed gives the same digest, and a different seed gives a different one", () => {
    expect(run("7")).toEqual(run("7"));
    expect(run("7").digest).not.toBe(run("8").digest);
  });

  test("a simulated run with trace hashing disabled produces the same events, but has no run digest", () => {
    const [hashed, counted] = [createPingWorld("7", lossy), createPingWorld("7", lossy, true)];
    for (const { world } of [hashed, counted]) world.runUntil(5 * SECOND);
    expect(counted.received).toEqual(hashed.received);
    expect(counted.world.trace.steps()).toBe(hashed.world.trace.steps());
    expect(() => counted.world.digest()).toThrow("a counting trace has no digest");
  });

  test("running the simulation in many small steps gives the same digest as a single step", () => {
    const { world } = createPingWorld("7", lossy);
    for (let time = 0; time <= 5 * SECOND; time += 37_003) world.runUntil(time);
    world.runUntil(5 * SECOND);
    expect(world.digest()).toBe(run("7").digest);
  });

  test("a state machine fails if it reads the real clock or calls Math.random", () => {
    for (const forbiddenCall of [() => Date.now(), () => Math.random(), () => performance.now()]) {
      const world = createWorld({ seed: "1" });
      const host = addToyHost(world, "n1", () =>
        createToyProcess(
          createToyMachine((event) => {
            if (event.kind === "stop") forbiddenCall();
            return [];
          }),
        ),
      );
      host.start();
      world.timeline.after(1, () => host.feed({ kind: "stop" }));
      expect(() => world.runUntil(1)).toThrow(MachineFailure);
      expect(Date.now()).toBeGreaterThan(0);
    }
  });
});

const withNoise = (faulty: boolean) => {
  const { world, received } = createPingWorld("3", (made) => {
    made.network.addRule("n1", "n2", { loss: { hits: 1, outOf: 4 } });
    const noise: ReceivedEvent[] = [];
    addToyHost(made, "n3", () =>
      createToyProcess(
        createToyMachine(
          (event) =>
            event.kind === "wake"
              ? Array.from(
                  { length: 50 },
                  () => ({ kind: "send_datagram", to: addressOf("n2"), bytes: bytes("0") }) as const,
                )
              : [],
          noise,
        ),
      ),
    );
    if (faulty) made.network.addRule("n3", "n2", { loss: { hits: 1, outOf: 2 }, dup: { hits: 1, outOf: 2 } });
  });
  world.runUntil(3 * SECOND);
  return ofKind(received, "datagram").filter(({ event }) => event.from === addressOf("n1"));
};

describe("datagrams", () => {
  test("without loss, every datagram arrives, although delayed and out of order", () => {
    const { world, received } = createPingWorld("1", ({ network }) =>
      network.addRule("*", "*", { delayMax: 45 * MILLISECOND }),
    );
    world.runUntil(2 * SECOND);
    const arrived = numbers(received);
    expect(arrived.length).toBeGreaterThan(190);
    expect(arrived.toSorted((a, b) => a - b)).toEqual(arrived.map((_, at) => at + 1));
    expect(arrived).not.toEqual(arrived.toSorted((a, b) => a - b));
  });

  test("a loss rate of 1 in 10 drops about 10 % of datagrams", () => {
    const { world, received } = createPingWorld("1", ({ network }) =>
      network.addRule("n1", "*", { loss: { hits: 1, outOf: 10 } }),
    );
    world.runUntil(20 * SECOND);
    expect(numbers(received).length).toBeGreaterThan(1_700);
    expect(numbers(received).length).toBeLessThan(1_900);
  });

  test("a duplicated datagram can arrive seconds after the original", () => {
    const { world, received } = createPingWorld("1", ({ network }) =>
      network.addRule("*", "*", { dup: { hits: 1, outOf: 50 }, late: 60 * SECOND }),
    );
    world.runUntil(70 * SECOND);
    const times = new Map<number, number[]>();
    for (const { at, event } of ofKind(received, "datagram")) {
      const name = Number(textOf(event.bytes));
      times.set(name, [...(times.get(name) ?? []), at.mono]);
    }
    expect(world.network.counts.doubled).toBeGreaterThan(5);
    expect([...times.values()].some(([first = 0, second = 0]) => second > first + 2_000)).toBe(true);
  });

  test("removing a fault between two hosts does not change the random outcomes for other hosts", () => {
    expect(withNoise(true)).toEqual(withNoise(false));
  });

  test("drops a datagram that exceeds the maximum UDP size", () => {
    const world = createWorld({ seed: "1" });
    const received: ReceivedEvent[] = [];
    addToyHost(world, "n1", () =>
      createToyProcess(
        createToyMachine((event) =>
          event.kind === "wake"
            ? [65_507, 65_508].map((size) => ({
                kind: "send_datagram",
                to: addressOf("n2"),
                bytes: new Uint8Array(size),
              }))
            : [],
        ),
      ),
    );
    addToyHost(world, "n2", () => createToyProcess(createToyMachine(() => [], received)));
    for (const host of world.hosts().toReversed()) host.start();
    world.runUntil(SECOND);
    expect(ofKind(received, "datagram").map(({ event }) => event.bytes.length)).toEqual([65_507]);
    expect(world.network.counts.tooLong).toBe(1);
  });

  test("a slow link queues datagrams, and drops those that would wait too long", () => {
    const sizes = Array.from({ length: 100 }, () => 1_000);
    const world = createWorld({ seed: "1" });
    const received: ReceivedEvent[] = [];
    const sender = addToyHost(world, "n1", () =>
      createToyProcess(
        createToyMachine((event) =>
          event.kind === "wake"
            ? sizes.map((size) => ({
                kind: "send_datagram",
                to: addressOf("n2"),
                bytes: new Uint8Array(size),
              }))
            : [],
        ),
      ),
    );
    sender.station.up.bitsPerSecond = 1_000_000; // Each datagram takes about 8 ms.
    addToyHost(world, "n2", () => createToyProcess(createToyMachine(() => [], received)));
    for (const host of world.hosts().toReversed()) host.start();
    world.runUntil(SECOND);
    const arrived = ofKind(received, "datagram");
    expect(arrived.length).toBeGreaterThan(20);
    expect(arrived.length).toBeLessThan(30);
    expect(arrived.at(-1)!.at.mono).toBeGreaterThan(190);
  });
});

describe("network partitions", () => {
  test("a one-way partition drops datagrams in that direction only, until it is healed", () => {
    const { world, received } = createPingWorld("1", ({ network }) => network.cut([["n2", "n1"]]));
    world.runUntil(SECOND);
    expect(numbers(received).length).toBeGreaterThan(90);
    world.network.cut([["n1", "n2"]]);
    world.runUntil(2 * SECOND);
    const before = numbers(received).length;
    world.network.heal([["*", "*"]]);
    world.runUntil(3 * SECOND);
    expect(before).toBeLessThanOrEqual(101);
    expect(numbers(received).length).toBeGreaterThan(before + 90);
  });

  test("datagrams sent while a host is down are lost, even after it restarts", () => {
    const { world, received } = createPingWorld("1");
    world.timeline.at(SECOND, () => world.host("n2")?.crash("weak"));
    world.timeline.at(2 * SECOND, () => world.host("n2")?.start());
    world.runUntil(3 * SECOND);
    const arrived = numbers(received);
    expect(arrived.length).toBeGreaterThan(190);
    expect(arrived.filter((each) => each > 102 && each < 198)).toEqual([]);
  });

  test("a paused host receives all queued datagrams when it resumes", () => {
    const { world, received } = createPingWorld("1");
    world.timeline.at(SECOND, () => world.host("n2")?.pause());
    world.timeline.at(2 * SECOND, () => world.host("n2")?.resume());
    world.runUntil(1_900 * MILLISECOND);
    expect(numbers(received).length).toBeLessThan(101);
    world.runUntil(3 * SECOND);
    expect(numbers(received).length).toBeGreaterThan(290);
  });
});

/** A state machine that increments the on-disk counter in an endless loop, and records each acknowledged value. */
const counter = (responses: string[]) => () =>
  createToyProcess(
    createToyMachine((event) => {
      if (event.kind === "disk_done" && event.result.ok && event.result.value.kind === "bytes") {
        responses.push(textOf(event.result.value.bytes));
      }
      return event.kind === "wake" || event.kind === "disk_done"
        ? [{ kind: "disk", op: op(1), request: INCREMENT_REQUEST }]
        : [];
    }),
  );

describe("disks and clocks", () => {
  test("every acknowledged write survives a crash, along with at most one unacknowledged write", async () => {
    await fc.assert(
      fc.property(
        fc.nat(),
        fc.integer({ min: 1_000, max: 400_000 }),
        fc.constantFrom("weak" as const, "ordered" as const, "kept" as const),
        (seed, at, crashModel) => {
          const world = createWorld({ seed: String(seed) });
          const responses: string[] = [];
          const host = addToyHost(world, "n1", counter(responses));
          host.start();
          world.runUntil(at);
          host.crash(crashModel);
          world.runUntil(at + SECOND);
          const acknowledged = Number(responses.at(-1) ?? 0);
          const entry = host.disk.tree("/db" as never).get("count");
          const found = entry?.kind === "file" ? Number(textOf(entry.bytes)) : 0;
          expect(found).toBeGreaterThanOrEqual(acknowledged);
          expect(found).toBeLessThanOrEqual(acknowledged + 1);
        },
      ),
      { numRuns: 200 },
    );
  });

  test("a crash can occur between any two file-system calls", () => {
    const calls = new Set<number>();
    for (let seed = 0; seed < 300; seed++) {
      const world = createWorld({ seed: String(seed) });
      const host = addToyHost(world, "n1", counter([]));
      host.start();
      world.runUntil(randomBelow(keyedPrng(seed), seed % 2 === 0 ? 120 : 30_000));
      host.crash("weak");
      calls.add(host.disk.callCount());
      const before = host.disk.callCount();
      world.runUntil(SECOND);
      expect(host.disk.callCount()).toBe(before);
    }
    // The gap after a flush lasts only microseconds, so a random time rarely falls into it.
    for (let count = 1; count <= 8; count++) {
      const world = createWorld({ seed: "1" });
      const host = addToyHost(world, "n1", counter([]));
      host.start();
      for (let micros = 0; host.disk.callCount() < count; micros++) world.runUntil(micros);
      host.crash("weak");
      world.runUntil(SECOND);
      expect(host.disk.callCount()).toBe(count);
    }
    expect(calls.size).toBeGreaterThan(20);
  });

  test("disk requests for different paths are interleaved", () => {
    const order: string[] = [];
    const world = createWorld({
      seed: "1",
      observer: {
        performed: (_host, call) => order.push(`${call.call}${"handle" in call ? call.handle : ""}`),
      },
    });
    const host = addToyHost(world, "n1", () =>
      createToyProcess(
        createToyMachine((event) =>
          event.kind === "wake"
            ? [1, 2, 3].map((at) => ({ kind: "disk", op: op(at), request: incrementRequestAt(at) }))
            : [],
        ),
      ),
    );
    host.start();
    world.runUntil(SECOND);
    expect(order.filter((each) => each === "root")).toHaveLength(3);
    expect(order.lastIndexOf("root")).toBeLessThan(order.indexOf("rename"));
  });

  test("a paused host makes no file-system calls", () => {
    const world = createWorld({ seed: "1" });
    const responses: string[] = [];
    const host = addToyHost(world, "n1", counter(responses));
    host.start();
    world.runUntil(100 * MILLISECOND);
    host.pause();
    world.runUntil(200 * MILLISECOND);
    const count = host.disk.callCount();
    world.runUntil(5 * SECOND);
    expect(host.disk.callCount()).toBe(count);
    host.resume();
    world.runUntil(6 * SECOND);
    expect(host.disk.callCount()).toBeGreaterThan(count + 50);
  });

  test("a simulated host's monotonic clock drifts, ignores jumps of the wall clock, and resets on restart", () => {
    const world = createWorld({ seed: "1" });
    const received: ReceivedEvent[] = [];
    let due = 100;
    const host = addToyHost(world, "n1", () => {
      due = 100;
      return createToyProcess(
        createToyMachine(
          (_event, now) => {
            if (now.mono >= due) due = now.mono + 100;
            return [];
          },
          received,
          () => due as MonoMs,
        ),
      );
    });
    host.start();
    world.timeline.at(2 * SECOND, () => host.clock.stepWall(-3_600_000));
    world.timeline.at(3_050 * MILLISECOND, () => host.clock.setDrift(100_000));
    world.runUntil(5_050 * MILLISECOND);
    const wakes = received.slice(1);
    expect(wakes.every(({ at }, index) => index === 0 || at.mono > wakes[index - 1]!.at.mono)).toBe(true);
    expect(wakes.map(({ at }) => at.mono)).toEqual(wakes.map((_, index) => (index + 1) * 100));
    expect(wakes.at(-1)!.at.mono).toBe(5_200); // The last 2 s ran 10 % fast.
    expect(wakes.at(-1)!.at.wall).toBe(1_700_000_000_000 - 3_600_000 + 5_200);
    host.crash("kept");
    host.start();
    expect(received.at(-1)!.at.mono).toBe(0);
  });

  test("simulated time still advances when a state machine keeps asking to be woken in the past", () => {
    const world = createWorld({ seed: "1" });
    const received: ReceivedEvent[] = [];
    addToyHost(world, "n1", () =>
      createToyProcess(
        createToyMachine(
          () => [],
          received,
          () => 0 as MonoMs,
        ),
      ),
    ).start();
    addToyHost(world, "n2", () =>
      createToyProcess(
        createToyMachine(
          () => [],
          [],
          () => NEVER,
        ),
      ),
    ).start();
    world.runUntil(SECOND);
    expect(received.length).toBeLessThan(1_100);
  });

  test("simulated hash, signature, DNS and HTTP results arrive asynchronously, and are dropped if the requesting process has restarted", () => {
    const world = createWorld({ seed: "1" });
    const received: ReceivedEvent[] = [];
    const host = addToyHost(world, "n1", () =>
      createToyProcess(
        createToyMachine((event): readonly Effect[] => {
          if (event.kind !== "wake") return [];
          return [
            { kind: "digest", op: op(1), bytes: bytes("") },
            {
              kind: "verify",
              op: op(2),
              checks: [
                { payload: bytes("x"), signature: new Uint8Array(64), publicKey: new Uint8Array(32).fill(1) },
              ],
            },
            { kind: "resolve", op: op(3), name: "n2" },
            { kind: "http_get", op: op(4), address: addressOf("n2"), path: "/base-dirs/" },
          ];
        }, received),
      ),
    );
    addToyHost(world, "n2", () =>
      createToyProcess(
        createToyMachine(() => []),
        { page: (path) => bytes(`page ${path}`) },
      ),
    ).start();
    host.start();
    host.crash("kept");
    host.start();
    world.runUntil(SECOND);
    const responses = received.filter(({ event }) => event.kind !== "wake");
    expect(responses.map(({ event }) => event.kind).toSorted((a, b) => (a < b ? -1 : 1))).toEqual([
      "digested",
      "http_got",
      "resolved",
      "verified",
    ]);
    const digested = ofKind(received, "digested")[0];
    expect(digested?.event.digest).toBe("0e5751c026e543b2e8ab2eb06099daa1d1e5df47778f7787faab45cdf12fe3a8");
    expect(ofKind(received, "verified")[0]?.event.holds).toEqual([false]);
    expect(ofKind(received, "resolved")[0]?.event.addresses).toEqual([addressOf("n2")]);
    expect(textOf(ofKind(received, "http_got")[0]?.event.body ?? bytes(""))).toBe("page /base-dirs/");
  });
});
