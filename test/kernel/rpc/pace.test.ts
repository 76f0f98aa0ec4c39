/** Tests the bandwidth limiter, both in isolation and as a server's upload and download rate limits. */
import fc from "fast-check";
import { expect, test } from "vitest";
import { DEFAULT_SETTINGS, type ServerSettings } from "../../../kernel/config.ts";
import type { ConnId, MonoMs } from "../../../kernel/ids.ts";
import { BLOCK_BYTES } from "../../../kernel/index/packed.ts";
import { cacheIndex } from "../../../kernel/index/cache.ts";
import {
  AHEAD_MS,
  beginBytes,
  createPace,
  endBytes,
  LEAD_MS,
  roomAt,
  roomIn,
} from "../../../kernel/rpc/pace.ts";
import {
  createRig,
  found,
  fullBlocks,
  hashOfNumber,
  imageOf,
  indexOf,
  pathOf,
  promised,
  type Rig,
  sentFrames,
  stageLacking,
  stateOf,
  WALL,
} from "../rig.ts";

const RATE = 1_000_000;
/** Maximum number of bytes that may be transferred in two seconds. */
const MOST = 2 * RATE + (RATE * AHEAD_MS) / 1_000 + BLOCK_BYTES;

function bound(rig: Rig, settings: Partial<ServerSettings>): void {
  const { directories } = rig.node.config;
  rig.feed({ kind: "config_changed", directories, settings: { ...DEFAULT_SETTINGS, ...settings } });
}

test("never exceeds the rate plus a burst and one message in any second, and wastes no time", () => {
  const things = fc.array(fc.record({ bytes: fc.integer({ min: 1, max: 300_000 }), ms: fc.nat(40) }), {
    minLength: 1,
    maxLength: 60,
  });
  fc.assert(
    fc.property(fc.integer({ min: 1_000, max: 100_000_000 }), things, (rate, all) => {
      const pace = createPace();
      const ends: { at: number; bytes: number }[] = [];
      const running: { until: number; bytes: number }[] = [];
      const waiting = [...all];
      let now = 0;
      for (;;) {
        for (const each of running.filter(({ until }) => until <= now)) {
          running.splice(running.indexOf(each), 1);
          endBytes(pace, rate, each.bytes, each.bytes, now as MonoMs);
          ends.push({ at: now, bytes: each.bytes });
        }
        while (waiting.length > 0 && roomIn(pace, rate, now as MonoMs) > 0) {
          const { bytes, ms } = waiting.shift() ?? { bytes: 0, ms: 0 };
          beginBytes(pace, bytes);
          running.push({ until: now + ms, bytes });
        }
        if (running.length + waiting.length === 0) break;
        const room = waiting.length === 0 ? null : roomAt(pace, rate);
        const next = Math.min(room ?? Infinity, ...running.map(({ until }) => until));
        expect(next).toBeLessThan(Infinity);
        if (room !== null) expect(room).toBeGreaterThan(now);
        now = Math.max(now, next);
      }
      for (const { at } of ends) {
        const second = ends.filter((each) => each.at > at - 1_000 && each.at <= at);
        const longest = Math.max(...second.map(({ bytes }) => bytes));
        const sum = second.reduce((bytes, each) => bytes + each.bytes, 0);
        expect(sum - longest).toBeLessThanOrEqual((rate * (1_000 + LEAD_MS + AHEAD_MS)) / 1_000 + 2);
      }
      const total = all.reduce((bytes, each) => bytes + each.bytes, 0);
      const longest = Math.max(...all.map(({ ms }) => ms));
      // The total time includes each message's latency, because messages larger than the burst are sent one at a time.
      expect(now).toBeLessThanOrEqual((total / rate) * 1_000 + longest * (all.length + 1) + all.length);
    }),
  );
});

/** Requests `blocks` blocks, receives responses for `ms`, and returns the number of bytes received. */
function read(rig: Rig, blocks: number, ms: number): number {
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
  rig.start([found(pathOf("x"), stateOf(imageOf(1), WALL))]);
  rig.open(9);
  cacheIndex(rig.node.serving.indexes, indexOf(imageOf(1), 1));
  bound(rig, { uploadRate: RATE });
  const bytes = read(rig, 200, 2_000);
  expect(bytes).toBeGreaterThanOrEqual(2 * RATE);
  expect(bytes).toBeLessThanOrEqual(MOST);
  const before = sentFrames(rig.all, 9).length;
  rig.request(9, 500, { type: "GetBaseDir", path: "/site" as never });
  expect(sentFrames(rig.all, 9).length).toBe(before + 1); // A small response overtakes the queued blocks.
  bound(rig, {});
  expect(read(rig, 1, 0)).toBe(200 * BLOCK_BYTES + BLOCK_BYTES - bytes);
});

test("requests blocks at the download rate limit", () => {
  const rig = promised(imageOf(1), { limits: { followBlocksMin: 1_000 } });
  bound(rig, { downloadRate: RATE });
  rig.done("load_index", { kind: "index", index: indexOf(imageOf(1), 200) });
  const missing = Array.from({ length: 200 }, (_, block) => block);
  rig.done("prepare_stage", stageLacking(200, missing));
  const answered = new Set<number>();
  let bytes = 0;
  for (let at = 0; at <= 2_000; at++) {
    for (const frame of sentFrames(rig.all, 2)) {
      if (frame.kind !== "request" || answered.has(frame.id)) continue;
      answered.add(frame.id);
      const count = frame.request.type === "GetBlocks" ? frame.request.blocks.length : 1;
      bytes += count * BLOCK_BYTES;
      const data = new Uint8Array(BLOCK_BYTES);
      rig.respond(2, frame.id, count > 1 ? fullBlocks(frame.request) : { type: "GetBlock", data });
    }
    rig.wait(1);
  }
  expect(bytes).toBeGreaterThanOrEqual(2 * RATE);
  expect(bytes).toBeLessThanOrEqual(MOST);
});
