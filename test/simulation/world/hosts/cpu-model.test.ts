/** Tests the simulated CPU cost of handling messages. */
import { expect, test } from "vitest";
import { parseArguments } from "../../../../sim/cli/dispatch.ts";
import { createFastCrypto } from "../../../../sim/cli/workers/fast-crypto.ts";
import { createCrypto } from "../../../../sim/world/determinism/cached-crypto.ts";
import { runSwarm } from "../../../../sim/experiments/performance/replication-time.ts";
import { runSwarmModel } from "../../../../sim/experiments/swarm-model/run-model.ts";
import { kernelCast } from "../../../../sim/runner/protocols/kernel-protocol.ts";
import { createCpuModel, MEGABYTE_MICROS } from "../../../../sim/world/hosts/cpu-model.ts";
import { createTimeline, SECOND } from "../../../../sim/world/hosts/timeline.ts";

test("the simulated CPU handles messages one at a time, charging a cost per message and per byte", () => {
  const timeline = createTimeline();
  const processor = createCpuModel(timeline, { message: 100, megabyte: 2_000 });
  const done: string[] = [];
  const note = (name: string) => (): void => void done.push(`${name} ${timeline.now()}`);
  processor.take(500_000, note("large"));
  processor.follow(note("free"));
  processor.take(0, note("small"));
  timeline.at(5_000, () => processor.take(0, note("later")));
  timeline.runUntil(SECOND);
  expect(done).toEqual(["large 1100", "free 1100", "small 1200", "later 5100"]);
  expect(processor.spent()).toBe(1_300);
});

test("a factor slows new work, which never overtakes the backlog unless that is cleared", () => {
  const timeline = createTimeline();
  const processor = createCpuModel(timeline, { message: 100, megabyte: 0 });
  const done: string[] = [];
  const note = (name: string) => (): void => void done.push(`${name} ${timeline.now()}`);
  processor.setFactor(10);
  processor.work(30, note("job"));
  processor.take(0, note("starved"));
  processor.setFactor(0);
  processor.take(0, note("healed"));
  processor.clear();
  processor.take(0, note("restarted"));
  timeline.runUntil(SECOND);
  expect(done).toEqual(["restarted 0", "job 300", "starved 1300", "healed 1300"]);
});

test.each([runSwarm, runSwarmModel])(
  "the servers' CPU cost limits how fast an image spreads: %#",
  async (run) => {
    const prices = { message: 100, megabyte: 500_000 };
    const options = { seed: 1, servers: 3, bytes: 1e6, bitsPerSecond: 1e9, prices };
    const { seconds, work } = run(options, kernelCast, createCrypto(await createFastCrypto()));
    expect(work).toBeGreaterThan(3 * 500_000);
    expect(seconds).toBeGreaterThan(0.5);
    expect(seconds).toBeLessThan(1.5);
  },
);

test("the swarm command parses its CPU cost options", () => {
  const prices = { message: 0, megabyte: MEGABYTE_MICROS };
  expect(parseArguments(["swarm", "--message", "0us"])).toMatchObject({ asked: { prices } });
  const what = "--megabyte 3 is not a time from 0us to 100ms";
  expect(parseArguments(["swarm", "--megabyte", "3"])).toMatchObject({ kind: "wrong", what });
});
