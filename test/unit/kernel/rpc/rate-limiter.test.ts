/** Tests the bandwidth limiter, both in isolation and as a server's upload and download rate limits. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { DEFAULT_SETTINGS, type ServerSettings } from "../../../../kernel/boundary/config.ts";
import type { ConnId, MonoMs } from "../../../../kernel/core/model/ids.ts";
import { BLOCK_BYTES } from "../../../../kernel/core/index/packed.ts";
import { cacheIndex } from "../../../../kernel/core/index/cache.ts";
import {
  MAX_RESERVED_MS,
  reserveTransfer,
  createRateLimiter,
  finishTransfer,
  MAX_DEBT_MS,
  nextAvailableAt,
  availableBytesAt,
} from "../../../../kernel/rpc/rate-limiter.ts";
import {
  createRig,
  foundImage,
  fullBlocksResponse,
  hashOfNumber,
  imageOf,
  indexOf,
  pathOf,
  startPendingUpload,
  type Rig,
  sentFrames,
  stageWithMissingBlocks,
  stateOf,
  START_WALL_MS,
} from "../node-rig.ts";

const RATE_BYTES_PER_SECOND = 1_000_000;
/** Maximum number of bytes that may be transferred in two seconds. */
const TWO_SECOND_BYTES_MAX =
  2 * RATE_BYTES_PER_SECOND + (RATE_BYTES_PER_SECOND * MAX_RESERVED_MS) / 1_000 + BLOCK_BYTES;

function setRateLimits(rig: Rig, settings: Partial<ServerSettings>): void {
  const { directories } = rig.node.config;
  rig.feed({ kind: "config_changed", directories, settings: { ...DEFAULT_SETTINGS, ...settings } });
}

test("the rate limiter passes at most its rate plus one burst and one message per second, and delays no message longer than necessary", async () => {
  const messages = fc.array(fc.record({ bytes: fc.integer({ min: 1, max: 300_000 }), ms: fc.nat(40) }), {
    minLength: 1,
    maxLength: 60,
  });
  await fc.assert(
    fc.property(fc.integer({ min: 1_000, max: 100_000_000 }), messages, (rate, all) => {
      const limiter = createRateLimiter();
      const ends: { at: number; bytes: number }[] = [];
      const running: { until: number; bytes: number }[] = [];
      const waiting = [...all];
      let now = 0;
      for (;;) {
        for (const each of running.filter(({ until }) => until <= now)) {
          running.splice(running.indexOf(each), 1);
          finishTransfer(limiter, rate, each.bytes, each.bytes, now as MonoMs);
          ends.push({ at: now, bytes: each.bytes });
        }
        while (waiting.length > 0 && availableBytesAt(limiter, rate, now as MonoMs) > 0) {
          const { bytes, ms } = waiting.shift() ?? { bytes: 0, ms: 0 };
          reserveTransfer(limiter, bytes);
          running.push({ until: now + ms, bytes });
        }
        if (running.length + waiting.length === 0) break;
        const availableAt = waiting.length === 0 ? null : nextAvailableAt(limiter, rate);
        const next = Math.min(availableAt ?? Infinity, ...running.map(({ until }) => until));
        expect(next).toBeLessThan(Infinity);
        if (availableAt !== null) expect(availableAt).toBeGreaterThan(now);
        now = Math.max(now, next);
      }
      for (const { at } of ends) {
        const second = ends.filter((each) => each.at > at - 1_000 && each.at <= at);
        const longest = Math.max(...second.map(({ bytes }) => bytes));
        const sum = second.reduce((bytes, each) => bytes + each.bytes, 0);
        expect(sum - longest).toBeLessThanOrEqual(
          (rate * (1_000 + MAX_DEBT_MS + MAX_RESERVED_MS)) / 1_000 + 2,
        );
      }
      const total = all.reduce((bytes, each) => bytes + each.bytes, 0);
      const longest = Math.max(...all.map(({ ms }) => ms));
      // The total time includes each message's latency, because messages larger than the burst are sent one at a time.
      expect(now).toBeLessThanOrEqual((total / rate) * 1_000 + longest * (all.length + 1) + all.length);
    }),
  );
});

/** Requests `blocks` blocks, receives responses for `ms`, and returns the number of bytes received. */
function downloadFor(rig: Rig, blocks: number, ms: number): number {
  const hint = { path: pathOf("x"), file: "/file", offset: 0 };
  const from = rig.all.length;
  for (let id = 1; id <= blocks; id++) rig.request(9, id, { type: "GetBlock", hash: hashOfNumber(0), hint });
  for (let at = 0; at <= ms; at++) {
    while (rig.pending.some(({ request }) => request.kind === "read_block")) {
      rig.done("read_block", { kind: "bytes", bytes: new Uint8Array(BLOCK_BYTES) });
      rig.feed({ kind: "sent", conn: 9 as ConnId });
    }
    rig.wait(1);
  }
  return BLOCK_BYTES * sentFrames(rig.all.slice(from), 9).filter(({ kind }) => kind === "response").length;
}

test("serves blocks at the upload rate limit, and at full speed once the limit is removed", () => {
  const rig = createRig();
  rig.start([foundImage(pathOf("x"), stateOf(imageOf(1), START_WALL_MS))]);
  rig.open(9);
  cacheIndex(rig.node.serving.indexes, indexOf(imageOf(1), 1));
  setRateLimits(rig, { uploadRate: RATE_BYTES_PER_SECOND });
  const bytes = downloadFor(rig, 200, 2_000);
  expect(bytes).toBeGreaterThanOrEqual(2 * RATE_BYTES_PER_SECOND);
  expect(bytes).toBeLessThanOrEqual(TWO_SECOND_BYTES_MAX);
  const before = sentFrames(rig.all, 9).length;
  rig.request(9, 500, { type: "GetBaseDir", path: "/site" as never });
  expect(sentFrames(rig.all, 9).length).toBe(before + 1); // A small response overtakes the queued blocks.
  setRateLimits(rig, {});
  expect(downloadFor(rig, 1, 0)).toBe(200 * BLOCK_BYTES + BLOCK_BYTES - bytes);
});

test("requests blocks at the download rate limit", () => {
  const rig = startPendingUpload(imageOf(1), { limits: { followBlocksMin: 1_000 } });
  setRateLimits(rig, { downloadRate: RATE_BYTES_PER_SECOND });
  rig.done("load_index", { kind: "index", index: indexOf(imageOf(1), 200) });
  const missing = Array.from({ length: 200 }, (_, block) => block);
  rig.done("prepare_stage", stageWithMissingBlocks(200, missing));
  const responded = new Set<number>();
  let bytes = 0;
  for (let at = 0; at <= 2_000; at++) {
    for (const frame of sentFrames(rig.all, 2)) {
      if (frame.kind !== "request" || responded.has(frame.id)) continue;
      responded.add(frame.id);
      const count = frame.request.type === "GetBlocks" ? frame.request.blocks.length : 1;
      bytes += count * BLOCK_BYTES;
      const data = new Uint8Array(BLOCK_BYTES);
      rig.respond(2, frame.id, count > 1 ? fullBlocksResponse(frame.request) : { type: "GetBlock", data });
    }
    rig.wait(1);
  }
  expect(bytes).toBeGreaterThanOrEqual(2 * RATE_BYTES_PER_SECOND);
  expect(bytes).toBeLessThanOrEqual(TWO_SECOND_BYTES_MAX);
});
