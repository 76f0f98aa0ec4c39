/**
 * Tests request sizing when a client downloads a tree. Batches grow while the server responds quickly, and the reader
 * falls back to requests by hash when the server rejects block numbers.
 */
import { expect, test } from "vitest";
import { createReader, readingOf, step } from "../../../kernel/client/reader.ts";
import type { Event } from "../../../kernel/event.ts";
import { FEATURES } from "../../../kernel/features/feature.ts";
import type { Address, MonoMs, UnixMs } from "../../../kernel/ids.ts";
import { BLOCK_BYTES } from "../../../kernel/index/packed.ts";
import { firstBits } from "../../../kernel/index/some-blocks.ts";
import type { RootName } from "../../../kernel/storage/call.ts";
import type { DiskValue } from "../../../kernel/storage/request.ts";
import { decodeFrame, encodeFrame } from "../../../kernel/wire/frame.ts";
import { BUSY, type Request, type Response } from "../../../kernel/wire/message.ts";
import { fullBlocks, imageOf, indexOf, pathOf } from "../rig.ts";

const BLOCKS = 400;
const INDEX = indexOf(imageOf(7), BLOCKS);
const LONG = "many-blocks, long-answers";

type Many = Extract<Request, { type: "GetBlocks" }>;
type Server = {
  readonly offer: string;
  /** Interval between consecutive responses. */
  readonly intervalMs?: number;
  /** Returns the server's response to the nth `GetBlocks` request. */
  readonly onGetBlocks?: (request: Many, nth: number) => Response;
};

/** Downloads a whole tree and returns the number of blocks in each request. A request by hash counts as 0. */
function get({ offer, intervalMs: ms = 1, onGetBlocks: many = fullBlocks }: Server): readonly number[] {
  let mono = 0;
  const now = () => ({ mono: mono as MonoMs, wall: 1 as UnixMs });
  const wanted = { kind: "tree", root: "/r" as RootName, name: "x", stage: "0" } as const;
  const from = { entryPoints: ["c"], deadlineMs: 600_000, asksOthers: false, features: FEATURES };
  const config = { path: pathOf("a"), version: INDEX.image, wanted, keys: [], mustBeSigned: false, ...from };
  const state = createReader(config, "seed", now());
  const events: Event[] = [{ kind: "wake" }];
  const answers: Event[] = [];
  const sizes: number[] = [];
  const written: number[] = [];
  const answerTo = (request: Request): Response => {
    if (request.type === "GetIndex") return { type: "GetIndex", data: Uint8Array.of(1) };
    sizes.push(request.type === "GetBlocks" ? request.blocks.length : 0);
    return request.type === "GetBlocks"
      ? many(request, sizes.length)
      : { type: "GetBlock", data: new Uint8Array(BLOCK_BYTES) };
  };
  while (readingOf(state) === null) {
    if (events.length === 0) mono += answers.length === 0 ? 250 : ms;
    for (const effect of step(state, events.shift() ?? answers.shift() ?? { kind: "wake" }, now())) {
      if (effect.kind === "resolve")
        events.push({ kind: "resolved", op: effect.op, addresses: ["10.0.0.1:1" as Address] });
      if (effect.kind === "dial") events.push({ ...effect, kind: "conn_open", side: "dialled", offer });
      if (effect.kind === "disk") {
        if (effect.request.kind === "copy_block") written.push(effect.request.offset);
        const value: DiskValue =
          effect.request.kind === "check_index" ? { kind: "index", index: INDEX } : { kind: "done" };
        events.push({ kind: "disk_done", op: effect.op, result: { ok: true, value } });
      }
      if (effect.kind !== "send_frame") continue;
      const decoded = decodeFrame(effect.bytes);
      if (!decoded.ok || decoded.message.kind !== "request") throw new Error("a reader sends only requests");
      const { id, request } = decoded.message;
      const bytes = encodeFrame({ kind: "response", id, response: answerTo(request) });
      answers.push({ kind: "frame", conn: effect.conn, bytes });
    }
  }
  expect(readingOf(state)).toMatchObject({ ok: true });
  expect([written.length, new Set(written).size]).toEqual([BLOCKS, BLOCKS]);
  return sizes;
}

test.each([
  ["a fast server", { offer: LONG }, 32],
  ["a fast server without the long-answers feature", { offer: "many-blocks" }, 8],
  ["a bandwidth-limited server", { offer: LONG, intervalMs: 300 }, 1],
  ["a 0.6.12 server", { offer: "" }, 0],
])("adapts the largest request size to %s", (_, server, blocks) => {
  expect(Math.max(...get(server))).toBe(blocks);
});

test("falls back to hashes when a server rejects block numbers, since a newer version may have the same files", () => {
  const many = (request: Many, nth: number): Response =>
    nth > 40 ? { type: "Error", text: "no such block" } : fullBlocks(request);
  expect(get({ offer: LONG, onGetBlocks: many }).at(-1)).toBe(0);
});

test("keeps requesting blocks by number after a busy response", () => {
  const many = (request: Many, nth: number): Response =>
    nth === 35 ? { type: "Error", text: BUSY } : fullBlocks(request);
  expect(get({ offer: LONG, onGetBlocks: many })).not.toContain(0);
});

test("requests blocks again that a response omits", () => {
  const many = (): Response => ({
    type: "GetBlocks",
    given: firstBits(1),
    data: new Uint8Array(BLOCK_BYTES),
  });
  expect(get({ offer: LONG, onGetBlocks: many })).toHaveLength(BLOCKS);
});
