/**
 * Tests uploads whose index is prepared in advance. The client has only some of the blocks, in local files whose names
 * differ from those in the image.
 */
import { expect, test } from "vitest";
import type { Request } from "../../../../../../kernel/core/wire/messages/message-types.ts";
import { hashOfNumber, indexOf } from "../../../node-rig.ts";
import type { ByteString } from "../../../../../../kernel/core/base/text.ts";
import { UploaderTestBench, IMAGE, PATH } from "../uploader-test-bench.ts";

const BLOCK_BYTES = 32_768;
const BLOCKS = 9;
const [first, second] = ["/data/1", "/data/2"] as ByteString[] as [ByteString, ByteString];
/** Locations of the blocks that the client has. Blocks 0, 3, 4 and 8 are missing. */
const LOCAL_RANGES = [
  { block: 1, count: 2, file: second, offset: 5 * BLOCK_BYTES },
  { block: 5, count: 3, file: first, offset: 0 },
];

function createAcceptedBench() {
  const index = indexOf(IMAGE, BLOCKS);
  const bench = new UploaderTestBench(["a"], ["a", "seal_index"], 0, null, 0, [], "replace", {
    tree: index,
    runs: LOCAL_RANGES,
  });
  const requests = bench.heldDiskRequests.map(({ request }) => request.kind);
  const [seal] = bench.heldDiskRequests.splice(0);
  if (seal === undefined) throw new Error("the tree was not sealed");
  const value = { kind: "sealed", index, text: new Uint8Array(3) } as const;
  bench.feed({ kind: "disk_done", op: seal.op, result: { ok: true, value } });
  return { bench, conn: bench.accept(0), requests };
}

/** Sends a request to the uploader. Returns the resulting disk request, or the response if the disk was not needed. */
function outcomeOf(request: Request): unknown {
  const { bench, conn } = createAcceptedBench();
  bench.deliver(conn, { kind: "request", id: 9, request });
  return bench.heldDiskRequests.shift()?.request ?? bench.replies.at(-1);
}

test("an upload with a prepared index does not scan or hash the source directory", () => {
  expect(createAcceptedBench().requests).toEqual(["seal_index"]);
});

test("an upload with a prepared index serves a block from its local file, and immediately rejects a request for a block that it does not have", () => {
  const read = (block: number) => outcomeOf({ type: "GetBlock", hash: hashOfNumber(block), hint: null });
  expect(read(2)).toMatchObject({
    kind: "read_source",
    file: second,
    offset: 6 * BLOCK_BYTES,
    length: BLOCK_BYTES,
  });
  expect(read(5)).toMatchObject({ kind: "read_source", file: first, offset: 0, hash: hashOfNumber(5) });
  for (const missing of [0, 3, 4, 8])
    expect(read(missing)).toMatchObject({
      response: { type: "Error", text: "block not found in any version" },
    });
});

test("an upload with a prepared index serves a `GetBlocks` request only if the client has all of the requested blocks", () => {
  const read = (blocks: readonly number[]) =>
    outcomeOf({ type: "GetBlocks", image: IMAGE, path: PATH, blocks });
  expect(read([1, 7])).toMatchObject({
    kind: "read_sources",
    files: [second, first],
    offsets: [5 * BLOCK_BYTES, 2 * BLOCK_BYTES],
    lengths: [BLOCK_BYTES, BLOCK_BYTES],
  });
  expect(read([1, 3])).toMatchObject({ response: { type: "Error", text: "CantReadBlock" } });
});

test("an upload with a prepared index returns no weak checksums for a range of blocks that the client has only in part", () => {
  const reply = outcomeOf({ type: "GetSums", image: IMAGE, path: PATH, block: 0 });
  expect(reply).toMatchObject({ response: { type: "GetSums", data: null, isComing: false } });
});
