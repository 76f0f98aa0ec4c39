/** Tests how the uploader serves `GetBlocks`, which requests several blocks at once. */
import { expect, test } from "vitest";
import type { DiskValue } from "../../../../../../kernel/storage/disk-results.ts";
import { hashOfNumber, indexOf } from "../../../node-rig.ts";
import { UploaderTestBench, IMAGE, scanValueOf } from "../uploader-test-bench.ts";

const BLOCKS = 3;
const BLOCK_BYTES = 32_768;

function createAcceptedBench() {
  const bench = new UploaderTestBench(["a"], ["a", "seal_index"]);
  for (let held = bench.heldDiskRequests.shift(); held !== undefined; held = bench.heldDiskRequests.shift()) {
    const value: DiskValue = scanValueOf(held.request.kind) ?? {
      kind: "sealed",
      index: indexOf(IMAGE, BLOCKS),
      text: new Uint8Array(3),
    };
    bench.feed({ kind: "disk_done", op: held.op, result: { ok: true, value } });
  }
  return { bench, conn: bench.accept(0) };
}

/** Requests `blocks` from the uploader, and lets the disk return only the first `readable` of them. */
function requestBlocks(blocks: readonly number[], readable: number) {
  const { bench, conn } = createAcceptedBench();
  const path = bench.state.transfers[0]!.job.path;
  bench.deliver(conn, { kind: "request", id: 9, request: { type: "GetBlocks", image: IMAGE, path, blocks } });
  const read = bench.heldDiskRequests.shift();
  if (read !== undefined) {
    expect(read.request).toMatchObject({
      kind: "read_sources",
      offsets: blocks.map((at) => at * BLOCK_BYTES),
    });
    const value: DiskValue = { kind: "bytes", bytes: new Uint8Array(readable * BLOCK_BYTES) };
    bench.feed({ kind: "disk_done", op: read.op, result: { ok: true, value } });
  }
  return { bench, conn, reply: bench.replies.at(-1) };
}

test("returns the requested blocks in one response, up to the first unreadable block", () => {
  const { bench, reply } = requestBlocks([0, 2], 2);
  expect(reply).toMatchObject({ id: 9, response: { type: "GetBlocks", given: Uint8Array.of(0b11) } });
  expect(bench.state.transfers[0]?.servedBytes).toBe(2 * BLOCK_BYTES);
  expect(requestBlocks([0, 2], 1).reply).toMatchObject({ response: { given: Uint8Array.of(0b1) } });
});

test("the uploader responds with an error to a `GetBlocks` request that it cannot read, and reports the cause only when a single block fails", () => {
  const { bench, conn, reply } = requestBlocks([1, 2], 0);
  expect(reply).toMatchObject({ id: 9, response: { type: "Error" } });
  expect(bench.stopped).toBe(false);
  bench.deliver(conn, {
    kind: "request",
    id: 10,
    request: { type: "GetBlock", hash: hashOfNumber(1), hint: null },
  });
  const read = bench.heldDiskRequests.shift();
  const changed = { ok: false, code: "source_changed", detail: "/file" } as const;
  if (read !== undefined) bench.feed({ kind: "disk_done", op: read.op, result: changed });
  expect(bench.reports).toContainEqual(expect.objectContaining({ code: "changed_while_uploaded" }));
});

test("rejects block numbers that are outside the index", () => {
  expect(requestBlocks([0, BLOCKS], 2).reply).toMatchObject({ response: { type: "Error" } });
});

test("verifies blocks against their hashes only when a server requests them a second time", () => {
  const { bench, conn } = createAcceptedBench();
  const path = bench.state.transfers[0]!.job.path;
  const unchecked = [[0], [1, 2], [0, 1], [2]].map((blocks, id) => {
    bench.deliver(conn, { kind: "request", id, request: { type: "GetBlocks", image: IMAGE, path, blocks } });
    const request = bench.heldDiskRequests.pop()?.request;
    return request?.kind === "read_sources" ? request.unchecked : null;
  });
  expect(unchecked).toEqual([true, true, false, false]);
});
