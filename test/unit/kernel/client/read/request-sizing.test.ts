/**
 * Tests request sizing when a client downloads a tree. Batches grow while the server responds quickly, and the reader
 * falls back to requests by hash when the server rejects block numbers.
 */
import { expect, test } from "vitest";
import { createReader, readResultOf, step } from "../../../../../kernel/client/read/reader.ts";
import type { Event } from "../../../../../kernel/boundary/event.ts";
import { FEATURES } from "../../../../../kernel/core/features/feature.ts";
import type { Address, MonoMs, UnixMs } from "../../../../../kernel/core/model/ids.ts";
import { BLOCK_BYTES } from "../../../../../kernel/core/index/packed.ts";
import { prefixBitmap } from "../../../../../kernel/core/index/blocks/block-batch.ts";
import type { RootName } from "../../../../../kernel/storage/io/syscall-types.ts";
import { decodeFrame, encodeFrame } from "../../../../../kernel/core/wire/messages/frame-codec.ts";
import { BUSY, type Request, type Response } from "../../../../../kernel/core/wire/messages/message-types.ts";
import type { DiskValue } from "../../../../../kernel/storage/disk-results.ts";
import { fullBlocksResponse, imageOf, indexOf, pathOf } from "../../node-rig.ts";

const BLOCK_COUNT = 400;
const INDEX = indexOf(imageOf(7), BLOCK_COUNT);
const LONG_RESPONSE_FEATURES = "many-blocks, long-answers";

type GetBlocksRequest = Extract<Request, { type: "GetBlocks" }>;
type FakeServer = {
  readonly offer: string;
  /** Interval between consecutive responses. */
  readonly intervalMs?: number;
  /** Returns the server's response to the nth `GetBlocks` request. */
  readonly onGetBlocks?: (request: GetBlocksRequest, nth: number) => Response;
};

/** Downloads a whole tree and returns the number of blocks in each request. A request by hash counts as 0. */
function downloadTree({
  offer,
  intervalMs = 1,
  onGetBlocks = fullBlocksResponse,
}: FakeServer): readonly number[] {
  let mono = 0;
  const now = () => ({ mono: mono as MonoMs, wall: 1 as UnixMs });
  const wanted = { kind: "tree", root: "/r" as RootName, name: "x", stage: "0" } as const;
  const from = { entryPoints: ["c"], deadlineMs: 600_000, asksOthers: false, features: FEATURES };
  const config = { path: pathOf("a"), version: INDEX.image, wanted, keys: [], mustBeSigned: false, ...from };
  const state = createReader(config, "seed", now());
  const events: Event[] = [{ kind: "wake" }];
  const responses: Event[] = [];
  const sizes: number[] = [];
  const written: number[] = [];
  const respondTo = (request: Request): Response => {
    if (request.type === "GetIndex") return { type: "GetIndex", data: Uint8Array.of(1) };
    sizes.push(request.type === "GetBlocks" ? request.blocks.length : 0);
    return request.type === "GetBlocks"
      ? onGetBlocks(request, sizes.length)
      : { type: "GetBlock", data: new Uint8Array(BLOCK_BYTES) };
  };
  while (readResultOf(state) === null) {
    if (events.length === 0) mono += responses.length === 0 ? 250 : intervalMs;
    for (const effect of step(state, events.shift() ?? responses.shift() ?? { kind: "wake" }, now())) {
      if (effect.kind === "resolve")
        events.push({ kind: "resolved", op: effect.op, addresses: ["10.0.0.1:1" as Address] });
      if (effect.kind === "dial") events.push({ ...effect, kind: "conn_open", side: "dialled", offer });
      if (effect.kind === "disk") {
        if (effect.request.kind === "copy_block") written.push(effect.request.offset);
        let value: DiskValue = { kind: "done" };
        if (effect.request.kind === "check_index") value = { kind: "index", index: INDEX };
        if (effect.request.kind === "copy_blocks") {
          written.push(...effect.request.offsets);
          value = { kind: "found", found: prefixBitmap(effect.request.offsets.length) };
        }
        events.push({ kind: "disk_done", op: effect.op, result: { ok: true, value } });
      }
      if (effect.kind !== "send_frame") continue;
      const decoded = decodeFrame(effect.bytes);
      if (!decoded.ok || decoded.message.kind !== "request") throw new Error("a reader sends only requests");
      const { id, request } = decoded.message;
      const bytes = encodeFrame({ kind: "response", id, response: respondTo(request) });
      responses.push({ kind: "frame", conn: effect.conn, bytes });
    }
  }
  expect(readResultOf(state)).toMatchObject({ ok: true });
  expect([written.length, new Set(written).size]).toEqual([BLOCK_COUNT, BLOCK_COUNT]);
  return sizes;
}

test.each([
  ["a fast server", { offer: LONG_RESPONSE_FEATURES }, 32],
  ["a fast server without the long-answers feature", { offer: "many-blocks" }, 8],
  ["a bandwidth-limited server", { offer: LONG_RESPONSE_FEATURES, intervalMs: 300 }, 1],
  ["a 0.6.12 server", { offer: "" }, 0],
])("a client that downloads a tree adapts the number of blocks per request to %s", (_, server, blocks) => {
  expect(Math.max(...downloadTree(server))).toBe(blocks);
});

test("a client requests blocks by hash once the server rejects its requests by block number", () => {
  const onGetBlocks = (request: GetBlocksRequest, nth: number): Response =>
    nth > 40 ? { type: "Error", text: "no such block" } : fullBlocksResponse(request);
  expect(downloadTree({ offer: LONG_RESPONSE_FEATURES, onGetBlocks }).at(-1)).toBe(0);
});

test("a client keeps requesting blocks by number, not by hash, after the server responds that it is busy", () => {
  const onGetBlocks = (request: GetBlocksRequest, nth: number): Response =>
    nth === 35 ? { type: "Error", text: BUSY } : fullBlocksResponse(request);
  expect(downloadTree({ offer: LONG_RESPONSE_FEATURES, onGetBlocks })).not.toContain(0);
});

test("a client repeats its request for the blocks that the server left out of a response", () => {
  const onGetBlocks = (): Response => ({
    type: "GetBlocks",
    given: prefixBitmap(1),
    data: new Uint8Array(BLOCK_BYTES),
  });
  expect(downloadTree({ offer: LONG_RESPONSE_FEATURES, onGetBlocks })).toHaveLength(BLOCK_COUNT);
});
