/** Tests how blocks are batched into requests, and how each response affects its source. */
import { expect, test } from "vitest";
import {
  cacheWrittenBlocks,
  readCachedBlocks,
} from "../../../../../kernel/block-scheduling/blocks/block-cache.ts";
import { deferSlot, wantedSlots } from "../../../../../kernel/block-scheduling/blocks/block-states.ts";
import {
  handleBlockFailure,
  handleBlockResponse,
  handleWriteResult,
  writePushedBlock,
} from "../../../../../kernel/block-scheduling/blocks/block-transfer.ts";
import {
  requestBatch,
  requestSliceBatch,
} from "../../../../../kernel/block-scheduling/blocks/request-batches.ts";
import { newNeighbour } from "../../../../../kernel/block-scheduling/sources/neighbours.ts";
import { BLOCK_BYTES } from "../../../../../kernel/core/index/packed.ts";
import { candidate, range, startFetching } from "../download-rig.ts";

const MANY = ["many-blocks"];
const LONG = [...MANY, "long-answers"];
const PARTIAL = { mask: 0x8001 };
const OK = { ok: true };

/** Starts a download whose scheduler requests nothing, so that a test can send the requests. */
function idle({ holder = "p1", fields = {}, features = MANY, blocks = 90, taken = [] } = {}) {
  const limits = { blocksInflightMax: 0, longInflightMax: 0 };
  const rig = startFetching({ blocks, features, limits, sources: [candidate(holder)] });
  const { download, view } = rig;
  const source = Object.assign(download.sources.get(holder), { window: 64 }, fields);
  for (const slot of taken) deferSlot(download.slots, slot);
  const request = (count) => requestSliceBatch(download, 0, source, count * BLOCK_BYTES, view);
  const receive = (count, more = {}) =>
    rig.complete("GetBlock", (purpose) => {
      const data = new Uint8Array(count * BLOCK_BYTES).fill(1, BLOCK_BYTES);
      handleBlockResponse(download, purpose, { presentBits: null, data, ...more }, view);
    });
  const write = (result) =>
    rig.complete("write_block", (purpose) => handleWriteResult(download, purpose, result, view));
  const addNeighbour = () => download.neighbours.all.set("p2", newNeighbour(false));
  return { ...rig, source, request, receive, write, addNeighbour };
}

function batchAround({ download, source, view, requested }, chosen, { next = [], ...options }) {
  const queue = [...next];
  const defaults = { source, batchSize: 4, isAvailable: () => true, nextSlot: () => queue.shift() ?? null };
  requestBatch(download, chosen, { ...defaults, ...options }, view);
  return requested("p1");
}

test.each([
  ["is aligned", 6, {}, { next: [20] }, [4, 5, 6, 7]],
  ["ends with the image", 89, {}, {}, [88, 89]],
  ["does not cross a gap", 6, { taken: [5, 8] }, {}, [6, 7]],
  ["is filled with further runs", 6, { taken: [5, 8] }, { next: [20] }, [6, 7, 20, 21]],
  ["ends at an empty run", 6, { taken: [5, 8] }, { next: [8, 20] }, [6, 7]],
  ["has only available blocks", 4, {}, { isAvailable: (block) => block < 6 }, [4, 5]],
  ["stays within a piece", 6, {}, { pieceOf: (block) => block >> 1 }, [6, 7]],
  ["needs the feature", 6, { features: [] }, {}, [6]],
  ["needs a source that accepts it", 6, { fields: { needsSingleRequests: true } }, {}, [6]],
  ["of eight is not long", 0, { taken: [1] }, { batchSize: 8 }, [0]],
  ["of nine skips 32 blocks", 0, { taken: range(32, 1) }, { batchSize: 9 }, [0, ...range(8, 33)]],
  ["of nine does not skip 33", 0, { taken: range(33, 1) }, { batchSize: 9 }, [0]],
  ["of nine is filled exactly", 82, { taken: [81] }, { batchSize: 9, next: [0] }, [0, ...range(8, 82)]],
  ["of nine skips backwards", 3, { taken: [1, 2] }, { batchSize: 9 }, [0, ...range(8, 3)]],
])("a batch %s", (_, chosen, setup, options, expected) => {
  expect(batchAround(idle(setup), chosen, options)).toEqual(expected);
});

test.each([
  [LONG, [], 24, range(24, 48)],
  [LONG, [], 4, range(4, 68)],
  [MANY, [], 24, range(8, 48)],
  [LONG, range(21, 48), 24, [69, 70, 71]],
  [LONG, range(22, 48), 24, [...range(24), 70, 71]],
])("requests compressible data in whole pieces (%#)", (features, taken, batchSize, all) => {
  const rig = idle({ blocks: 400, features, taken });
  rig.addNeighbour();
  rig.download.isCompressible = true;
  expect(batchAround(rig, 70, { batchSize, next: [5] })).toEqual(all);
});

test.each([
  [{}, 20, "GetBlocks", 8],
  [{}, 3, "GetBlocks", 3],
  [{ fields: { window: 5, inflight: 3 } }, 20, "GetBlocks", 2],
  [{ holder: "c1" }, 1, "GetBlock", 1],
  [{ features: [] }, 20, "GetBlock", 1],
  [{ fields: { mask: null } }, 1, "GetBlocks", 1],
  [{ fields: { needsSingleRequests: true } }, 20, "GetBlocks", 1],
  [{ fields: { needsSingleRequests: true, mask: null } }, 20, "GetBlock", 1],
])("fits the size and type of a request to its source: %j, limit %i", (setup, limit, type, count) => {
  const { request, open } = idle(setup);
  request(limit);
  expect(open("Get")).toMatchObject([
    { request: { type }, purpose: { blocks: range(count), creditUnits: count } },
  ]);
});

test.each([
  [{ holder: "c1" }, 2, "refused", true, 0],
  [{ holder: "c1" }, 1, "refused", false, 1],
  [{ holder: "c1" }, 2, "lost", false, 1],
  [{}, 2, "unsent", false, 0],
  [{}, 2, "refused", false, 1],
  [{ fields: { mask: null } }, 1, "refused", true, 0],
  [{ fields: { mask: null }, features: [] }, 1, "refused", false, 1],
])("falls back to single requests or backs off: %j, %i %s", (setup, count, cause, isSingle, backoffs) => {
  const { download, view, source, request, complete } = idle(setup);
  request(count);
  expect(download.scheduler.peerBlocksInFlight).toBe(source.client ? 0 : count);
  const logged = complete("Get", (purpose) => handleBlockFailure(download, purpose, cause, view));
  expect(logged).toEqual(cause === "unsent" ? [] : ["block_retried"]);
  expect(source).toMatchObject({ needsSingleRequests: isSingle, backoffs, inflight: 0 });
  expect([download.scheduler.peerBlocksInFlight, download.slots.inFlightBytes]).toEqual([0, 0]);
});

test.each(["c1", "p1"])("writes a partial response of %s, and requeues the rest", (holder) => {
  const { download, view, source, request, receive } = idle({ holder, blocks: 2 });
  request(2);
  source.responseMs = 10;
  view.now += 60;
  expect(receive(1, { presentBits: Uint8Array.of(2) })).toEqual(["write_block"]);
  expect([...wantedSlots(download.slots)]).toEqual([0]);
  expect(source).toMatchObject({ needsSingleRequests: source.client, hasRefused: !source.client });
  expect(source).toMatchObject({ responseMs: 20, hasResponded: true });
});

test.each([
  [{}, 0],
  [{ fields: {} }, 1],
  [{ holder: "c1" }, 1],
  [{ features: MANY }, 1],
  [{ fields: { ...PARTIAL, announces: true } }, 1],
])("excuses a wrong block only from a 0.6.12 peer that is downloading: %j", (setup, wrongBlocks) => {
  const { source, request, receive } = idle({ features: [], fields: PARTIAL, ...setup });
  request(1);
  expect(receive(2)).toEqual(wrongBlocks === 0 ? [] : ["block_refused"]);
  expect(source).toMatchObject({ wrongBlocks, backoffs: 1 });
});

test.each([
  [2, true, OK, ["progress", "verified_stream", "moved"]],
  [2, false, OK, ["progress", "moved"]],
  [1, false, OK, ["moved"]],
  [2, true, { ok: false, code: "block_hash_mismatch" }, ["block_refused"]],
  [2, true, { ok: false, code: "io" }, []],
])("counts and forwards only a verified write (%#)", (blocks, hasNeighbour, result, outputs) => {
  const { download, view, request, receive, write, addNeighbour } = idle({ blocks });
  if (hasNeighbour) addNeighbour();
  request(blocks);
  receive(blocks, { stream: { bytes: Uint8Array.of(0), length: BLOCK_BYTES } });
  [view.now, download.sourceLostSince, download.progress.idleMs] = [2_000, 1_000, 5];
  expect(write(result)).toEqual(outputs);
  const [at, idleMs, fetchedBytes] = result.ok ? [2_000, 0, blocks * BLOCK_BYTES] : [1_000, 5, 0];
  expect(download.progress).toMatchObject({ lastProgressAt: at, idleMs, fetchedBytes });
  expect([download.sourceLostSince, download.isCompressible]).toEqual([at, true]);
});

test.each([
  [0, BLOCK_BYTES, [[0], [1]]],
  [0, 1, [[0, 1]]],
  [2, BLOCK_BYTES, [[0, 1]]],
])("writes a pushed block only if it fits the index, and no block twice (%#)", (block, length, writes) => {
  const { download, view, request, receive, open } = idle({ blocks: 2 });
  request(2);
  download.pushed = { holder: "c1", block, data: new Uint8Array(length) };
  writePushedBlock(download, view);
  receive(2);
  expect(open("write").map((each) => [...new Set(each.request.bytes)])).toEqual(writes);
});

test.each([
  [256, true, 2, [0, 1, 0]],
  [256, true, 1, [0, null, null]],
  [257, true, 2, [null, null, null]],
  [256, false, 2, [null, null, null]],
])("caches the last 8 MiB of a download for neighbours (%#)", (blocks, hasNeighbour, count, lastBytes) => {
  const { download, index, request, receive, open, addNeighbour } = idle({ blocks });
  if (hasNeighbour) addNeighbour();
  request(count);
  receive(count);
  const cache = new Map();
  cacheWrittenBlocks(cache, download, open("write")[0].request);
  expect([[0], [1], [1, 0]].map((each) => readCachedBlocks(cache, index, each)?.at(-1) ?? null)).toEqual(
    lastBytes,
  );
});
