/**
 * Tests the simulator's performance measurements: link bandwidth, the theoretical minimum distribution time, and the
 * fast swarm model.
 */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { createHistogram } from "../../../sim/experiments/performance/histogram.ts";
import {
  createBandwidthQueue,
  type BandwidthQueue,
  queueReceive,
  queueTransmit,
} from "../../../sim/world/network/bandwidth-queue.ts";
import { minReplicationSeconds } from "../../../sim/experiments/performance/lower-bound.ts";
import { kernelCast } from "../../../sim/runner/protocols/kernel-protocol.ts";
import { createFastCrypto } from "../../../sim/cli/workers/fast-crypto.ts";
import { createCrypto } from "../../../sim/world/determinism/cached-crypto.ts";
import { measurePropagation } from "../../../sim/experiments/performance/gossip-propagation.ts";
import { runSwarmModel } from "../../../sim/experiments/swarm-model/run-model.ts";
import type { SwarmStartup } from "../../../sim/experiments/swarm-model/initial-conditions.ts";
import { measureSwarmStartup } from "../../../sim/experiments/swarm-model/calibration.ts";
import { extrapolateStartup } from "../../../sim/experiments/swarm-model/extrapolation.ts";
import {
  minSwarmSeconds,
  linkRateAt,
  runSwarm,
} from "../../../sim/experiments/performance/replication-time.ts";

/** Creates one direction of a network link. At the default of 1 Mbit/s, a byte takes 8 microseconds. */
const lane = (megabits = 1): BandwidthQueue => ({ ...createBandwidthQueue(), bitsPerSecond: megabits * 1e6 });
const DELAY = 1_000;

describe("bandwidth of a host's network link", () => {
  test("two connections share the sender's uplink equally", () => {
    const up = lane();
    const [one, two] = [lane(), lane()];
    const ends = [1, 2, 3, 4].map((nth) => {
      const left = queueTransmit(up, 0, 100);
      return queueReceive(nth % 2 === 1 ? one : two, up, left + DELAY, 100);
    });
    // With the uplink to itself, a connection would finish at 1600.
    expect(ends).toEqual([800, 1_600, 2_400, 3_200].map((time) => time + DELAY));
    expect([up.bytes, one.bytes, two.bytes]).toEqual([400, 200, 200]);
  });

  test("two senders share the receiver's downlink, so the second one waits", () => {
    const down = lane();
    const ends = [lane(), lane()].map((up) => queueReceive(down, up, queueTransmit(up, 0, 100) + DELAY, 100));
    expect(ends).toEqual([800 + DELAY, 1_600 + DELAY]);
  });

  test("the slower of the uplink and the downlink determines the transfer time", () => {
    const [fast, slow] = [lane(10), lane(1)];
    expect(queueReceive(slow, fast, queueTransmit(fast, 0, 100) + DELAY, 100)).toBe(800 + DELAY);
    const [up, down] = [lane(1), lane(10)];
    expect(queueReceive(down, up, queueTransmit(up, 0, 100) + DELAY, 100)).toBe(800 + DELAY);
  });

  test("data never arrives before it was sent, or faster than the link's bandwidth allows", async () => {
    const sends = fc.array(fc.record({ gap: fc.nat(2_000), bytes: fc.integer({ min: 1, max: 999 }) }));
    await fc.assert(
      fc.property(sends, fc.integer({ min: 1, max: 20 }), fc.integer({ min: 1, max: 20 }), (all, a, b) => {
        const [up, down] = [lane(a), lane(b)];
        let [now, last, total] = [0, 0, 0];
        for (const { gap, bytes } of all) {
          now += gap;
          total += bytes;
          const left = queueTransmit(up, now, bytes);
          const arrival = queueReceive(down, up, left, bytes);
          expect(arrival).toBeGreaterThanOrEqual(left);
          expect(arrival).toBeGreaterThanOrEqual(last);
          last = arrival;
        }
        expect(last).toBeGreaterThanOrEqual(Math.floor((total * 8) / Math.min(a, b)));
      }),
    );
  });
});

describe("lower bound on the distribution time", () => {
  const equal = (servers: number, blocks: number, client: number) =>
    minReplicationSeconds({
      blocks,
      client,
      servers: Array.from({ length: servers }, () => ({ up: 100, down: 100 })),
    });

  test("with equal links, the minimum distribution time is one image transfer plus one block transfer per doubling of the server count", () => {
    for (const [servers, blocks] of [
      [1, 50],
      [2, 50],
      [8, 306],
      [150, 3052],
      [1000, 3052],
    ] as const) {
      expect(equal(servers, blocks, 100)).toBeCloseTo((blocks + Math.floor(Math.log2(servers))) / 100, 1);
      expect(equal(servers, blocks, 100)).toBeGreaterThanOrEqual(blocks / 100);
    }
  });

  test("the minimum distribution time is set by the bottleneck: the client, the slowest receiver or the total upload bandwidth", () => {
    expect(equal(8, 100, 10)).toBeCloseTo(10.03, 5);
    const uneven = [
      { up: 100, down: 20 },
      { up: 100, down: 100 },
    ];
    expect(minReplicationSeconds({ blocks: 100, client: 100, servers: uneven })).toBeCloseTo(5.01, 5);
    const servers = Array.from({ length: 10 }, () => ({ up: 0, down: 1_000 }));
    // The servers cannot upload, so the client sends every copy.
    expect(minReplicationSeconds({ blocks: 100, client: 100, servers })).toBeCloseTo(10, 5);
    const free = [{ up: Infinity, down: Infinity }];
    expect(minReplicationSeconds({ blocks: 5, client: Infinity, servers: free })).toBe(0);
  });

  test("the computed minimum distribution time never exceeds the time to upload to each server in turn", async () => {
    const up = fc.integer({ min: 1, max: 50 });
    const servers = fc.array(fc.record({ up, down: up }), { minLength: 1, maxLength: 20 });
    await fc.assert(
      fc.property(fc.integer({ min: 1, max: 100 }), up, servers, (blocks, client, some) => {
        const lowerBound = minReplicationSeconds({ blocks, client, servers: some });
        const sequential = some.reduce((sum, { down }) => sum + blocks / Math.min(client, down), 0);
        expect(lowerBound).toBeLessThanOrEqual(sequential + some.length / client + 1e-9);
        expect(lowerBound).toBeGreaterThanOrEqual(blocks / client);
      }),
    );
  });
});

test("histogram quantiles are actual samples, and the buckets count every sample once", () => {
  const ten = createHistogram([10, 1, 9, 2, 8, 3, 7, 4, 6, 5]);
  expect([0, 0.5, 0.9, 0.99, 1].map((share) => ten.quantile(share))).toEqual([1, 5, 9, 10, 10]);
  expect(ten.max).toBe(10);
  expect(ten.between([1, 4.5, 9])).toEqual([1, 3, 5, 1]);
  expect(createHistogram([]).quantile(0.5)).toBeNull();
  expect(createHistogram([]).between([1])).toEqual([0, 0]);
});

test("the simplified swarm model predicts about the same distribution time and traffic as a simulation of the full kernel", async () => {
  const crypto = createCrypto(await createFastCrypto());
  const options = { seed: 1, servers: 4, bytes: 8_000_000, bitsPerSecond: 1e8 };
  const [whole, model] = [runSwarm(options, kernelCast, crypto), runSwarmModel(options, kernelCast, crypto)];
  expect(model.done).toBe(4);
  expect(model.blocks).toBe(whole.blocks);
  const ratio = (model.seconds ?? 0) / (whole.seconds ?? Infinity);
  expect(Math.abs(ratio - 1)).toBeLessThan(0.12);
  expect(Math.abs(model.traffic.total / whole.traffic.total - 1)).toBeLessThan(0.02);
  expect(Math.abs(model.traffic.clients / whole.traffic.clients - 1)).toBeLessThan(0.1);
});

test("in a swarm with mixed link speeds, the slowest server sets the minimum distribution time and faster servers finish earlier", async () => {
  const crypto = createCrypto(await createFastCrypto());
  const options = { seed: 1, servers: 6, bytes: 4_000_000, bitsPerSecond: 1e8, slowPercent: 20 };
  expect([0, 1, 2, 3, 4, 5].map((at) => linkRateAt(options, at))).toEqual([1e7, 1e8, 1e8, 1e8, 1e8, 1e7]);
  expect(minSwarmSeconds(options)).toBeCloseTo(10 * minSwarmSeconds({ ...options, slowPercent: 0 }), 0);
  for (const run of [runSwarm, runSwarmModel]) {
    const { seconds, leastSeconds, fast } = run(options, kernelCast, crypto);
    expect(leastSeconds / (seconds ?? Infinity)).toBeGreaterThan(0.6);
    expect(leastSeconds / (seconds ?? Infinity)).toBeLessThan(1);
    expect(fast?.seconds).toBeLessThan(seconds ?? 0);
    expect(fast?.seconds).toBeGreaterThan(fast?.leastSeconds ?? Infinity);
  }
});

test("a client sends a large image directly to more servers than a small one", async () => {
  const crypto = createCrypto(await createFastCrypto());
  const partsOf = (bytes: number): ReadonlySet<number> => {
    const options = { seed: 1, servers: 8, bytes, bitsPerSecond: 1e9 };
    const { parts } = measureSwarmStartup(options, kernelCast, crypto);
    return new Set(
      parts.filter(({ part }) => part.parts === parts.at(-1)?.part.parts).map(({ part }) => part.part),
    );
  };
  expect(partsOf(1_000_000).size).toBe(3);
  expect(partsOf(4_000_000).size).toBe(8);
});

test("download start times extrapolated from 12 to 30 servers match a full simulation", async () => {
  const crypto = createCrypto(await createFastCrypto());
  const options = { seed: 1, servers: 30, bytes: 3_000_000, bitsPerSecond: 1e9 };
  const whole = measureSwarmStartup(options, kernelCast, crypto);
  const extrapolated = extrapolateStartup(
    measureSwarmStartup({ ...options, servers: 12 }, kernelCast, crypto),
    options,
  );
  const lastOf = ({ starts }: SwarmStartup): number => Math.max(...starts.map(({ at }) => at));
  const addressesOf = ({ starts }: SwarmStartup): ReadonlySet<string> =>
    new Set(starts.map(({ address }) => address));
  expect(addressesOf(extrapolated)).toEqual(addressesOf(whole));
  expect(Math.abs(lastOf(extrapolated) / lastOf(whole) - 1)).toBeLessThan(0.5);
});

test("each block is transferred into a zone about once", async () => {
  const crypto = createCrypto(await createFastCrypto());
  const options = { seed: 1, servers: 8, bytes: 6_000_000, bitsPerSecond: 1e9, zones: 2 };
  const { done, crossings } = runSwarmModel(options, kernelCast, crypto);
  expect(done).toBe(8);
  expect(crossings).toBeGreaterThan(0.9);
  expect(crossings).toBeLessThan(1.3);
});

test("the simulated distribution time, traffic and gossip delay of a three-server cluster stay within their theoretical bounds", () => {
  const crypto = createCrypto();
  const swarm = runSwarm({ seed: 1, servers: 3, bytes: 300_000, bitsPerSecond: 1e8 }, kernelCast, crypto);
  expect(swarm.blocks).toBe(10);
  expect(swarm.seconds).toBeGreaterThan(swarm.leastSeconds);
  expect(swarm.traffic.total).toBeGreaterThan(3 * 300_000);
  expect(swarm.traffic.clients).toBeGreaterThan(300_000);
  const spread = measurePropagation({ seed: 1, servers: 3, lossPercent: 5, images: 2 }, kernelCast, crypto);
  expect(spread.missing).toBe(0);
  expect([spread.knows.length, spread.has.length, spread.allHave.length]).toEqual([6, 6, 2]);
  expect(Math.min(...spread.knows)).toBe(0);
  expect(Math.max(...spread.has)).toBe(Math.max(...spread.allHave));
});
