/** Tests how the uploader serves, forwards or refuses each request for the data of its source. */
import { expect, test } from "vitest";
import { locateInSource } from "../../../../../../kernel/client/upload/source/block-lookup.ts";
import { handleChecksumsRead } from "../../../../../../kernel/client/upload/source/checksums.ts";
import { failForwardedRequests } from "../../../../../../kernel/client/upload/source/forward-requests.ts";
import { handleDeltaRead } from "../../../../../../kernel/client/upload/source/serve-deltas.ts";
import {
  handleBlockRead,
  handleBlocksRead,
  handleIndexDelta,
  serveUploaderRequest,
} from "../../../../../../kernel/client/upload/source/serve-requests.ts";
import {
  INDEX_NOT_FOUND,
  INDEX_OVER_LIMIT,
  NO_SUCH_BLOCK,
} from "../../../../../../kernel/core/wire/messages/message-types.ts";
import { hashOfNumber, indexOf } from "../../../node-rig.ts";
import { IMAGE, PATH, RIVAL, uploadTo } from "../transfer-fixture.ts";

const BLOCK_BYTES = 32_768;
const HANDLERS = {
  sums: handleChecksumsRead,
  delta: handleDeltaRead,
  block: handleBlockRead,
  blocks: handleBlocksRead,
  index: handleIndexDelta,
};
const INDEX = indexOf(IMAGE, 4);
const PARTIAL = { prepared: { runs: [{ block: 1, count: 2, file: "/part", offset: 100 }] } };
const errorOf = (text) => ({ type: "Error", text, to: 1 });
const diskOf = (request) => ({ type: "disk", request });
const bytesOf = (length) => new Uint8Array(length);
const resultOf = (kind, length) => ({
  ok: true,
  value: { kind, [kind === "sums" ? kind : "bytes"]: bytesOf(length) },
});
const FAILED = { ok: false, code: "io", detail: "/file" };
const [UNREADABLE, NO_SUMS] = [errorOf("CantReadBlock"), { type: "GetSums", data: null }];

const GET_INDEX = { type: "GetIndex", image: IMAGE, hint: null };
const GET_INDEX_DELTA = { ...GET_INDEX, sums: bytesOf(8) };
const GET_SUMS = { type: "GetSums", image: IMAGE, block: 0 };
const getBlock = (block, path = PATH) => ({
  type: "GetBlock",
  hash: hashOfNumber(block),
  hint: { path, file: "/file", offset: 0 },
});
const getBlocks = (...blocks) => ({ type: "GetBlocks", image: IMAGE, blocks });
const getPieces = (...blocks) => ({
  type: "GetPieces",
  image: IMAGE,
  ranges: blocks.map((block) => ({ block, start: 5, end: 8 })),
});

/** Server 1 sends the requests. `request` and `complete` return the resulting effects. */
function serve({ servers = ["accepted"], transfer: facts, ...source } = {}) {
  const { state, transfer, take } = uploadTo(servers, { transfer: facts });
  Object.assign(transfer.source, { index: INDEX, text: bytesOf(3) }, source);
  const request = (message) => {
    serveUploaderRequest(state, { conn: 1, id: 9 }, message);
    return take();
  };
  const complete = (result) => {
    const [[op, pending]] = state.waiting;
    state.waiting.delete(op);
    HANDLERS[pending.kind](state, pending, result);
    return take();
  };
  return { state, transfer, take, request, complete };
}

test.each([
  [{ type: "GetIndexAt" }, {}, errorOf("not a server")],
  [GET_INDEX, {}, { data: { length: 3 } }],
  [GET_INDEX, { text: null }, errorOf(INDEX_NOT_FOUND)],
  [{ ...GET_INDEX, image: RIVAL }, {}, errorOf(INDEX_NOT_FOUND)],
  [GET_INDEX_DELTA, {}, diskOf({ kind: "cut_index" })],
  [GET_INDEX_DELTA, { servers: ["accepted older"] }, { type: "GetIndex" }],
  [getBlock(2), {}, diskOf({ kind: "read_source", offset: 2 * BLOCK_BYTES, length: BLOCK_BYTES })],
  [getBlock(0), { content: { bytes: bytesOf(2) } }, { type: "GetBlock", data: { length: 2 } }],
  [getBlock(0), { index: null }, errorOf(NO_SUCH_BLOCK)],
  [getBlocks(1, 2), PARTIAL, diskOf({ files: ["/part", "/part"], offsets: [100, 100 + BLOCK_BYTES] })],
  [getBlocks(2, 3), PARTIAL, UNREADABLE],
  [getBlocks(0), { base: INDEX }, UNREADABLE],
  [{ ...getBlocks(0), image: RIVAL }, {}, UNREADABLE],
  [getPieces(1), PARTIAL, diskOf({ kind: "read_sources", unchecked: true, offsets: [105], lengths: [3] })],
  [getPieces(0, 1), PARTIAL, UNREADABLE],
  [getPieces(4), {}, UNREADABLE],
  [getPieces(0), { content: { bytes: bytesOf(9) } }, UNREADABLE],
  [{ ...getPieces(0), image: RIVAL }, {}, UNREADABLE],
  [
    { ...getPieces(0), type: "GetAnchors", size: 512 },
    {},
    diskOf({ kind: "summarise_sources", format: { kind: "anchors", size: 512 } }),
  ],
  [GET_SUMS, {}, diskOf({ kind: "sum_source", offset: 0, length: 4 * BLOCK_BYTES })],
  [GET_SUMS, PARTIAL, NO_SUMS],
  [{ ...GET_SUMS, image: RIVAL }, {}, NO_SUMS],
  [{ ...GET_SUMS, block: 4 }, {}, NO_SUMS],
  [{ ...GET_SUMS, block: 3 }, {}, errorOf("no range begins there")],
])("serves a request only from a source that has all of its data (%#)", (message, source, effect) => {
  expect(serve(source).request(message)).toMatchObject([effect]);
});

test.each([
  [{ ...GET_INDEX_DELTA, limit: 2 }, resultOf("difference", 2), { isDifference: true }, 0, 2],
  [{ ...GET_INDEX_DELTA, limit: 2 }, FAILED, errorOf(INDEX_OVER_LIMIT), 0, 0],
  [GET_INDEX_DELTA, FAILED, { type: "GetIndex" }, 0, 3],
  [getPieces(0, 1), resultOf("bytes", 6), { type: "GetPieces" }, 6, 6],
  [getPieces(0, 1), resultOf("bytes", 5), UNREADABLE, 0, 0],
  [getPieces(0), FAILED, UNREADABLE, 0, 0],
  [getBlocks(0), FAILED, UNREADABLE, 0, 0],
])(
  "sends and counts the result of a read only if its size fits the request (%#)",
  (message, result, response, served, sent) => {
    const { request, complete, transfer } = serve();
    request(message);
    expect([complete(result), transfer.servedBytes, transfer.sentBytes]).toMatchObject([
      [response],
      served,
      sent,
    ]);
  },
);

test.each([
  ["offered", 3],
  ["open disconnected", 3],
  ["open", 0],
])("counts the bytes sent to a server only if it has been offered the upload: %s", (server, bytes) => {
  const { request, transfer } = serve({ servers: [server] });
  request(GET_INDEX);
  expect(transfer.sentBytes).toBe(bytes);
});

test.each([
  ["io", {}, "io"],
  ["source_changed", {}, "changed_while_uploaded"],
  ["too_many_open", {}, null],
  ["queue_full", {}, null],
  ["io", { servers: ["open"] }, null],
  ["io", { servers: ["accepted", "done"] }, null],
  ["io", { transfer: { finished: {} } }, null],
])("the read error %s with %j fails the upload with %s", (code, options, reported) => {
  const { request, complete, transfer } = serve(options);
  request(getBlock(0));
  expect(complete({ ...FAILED, code })).toEqual([
    UNREADABLE,
    ...(reported ? [{ type: "error", code: reported, detail: "/file", source: "a" }] : []),
  ]);
  expect(transfer.hasLostBlock).toBe(reported !== null);
});

test.each([
  ["io", diskOf({ root: "b" })],
  ["queue_full", UNREADABLE],
])("tries another source only after a permanent error: %s", (code, effect) => {
  const { state, request, complete, transfer } = serve();
  state.sources.set("b", { ...transfer.source, root: "b" });
  request(getBlock(0));
  expect(complete({ ...FAILED, code })).toMatchObject([effect]);
});

test("computes the checksums of each range once for all requesters, and again after a failure", () => {
  const { request, complete } = serve({ index: indexOf(IMAGE, 8_193) });
  const [last, sums] = [{ ...GET_SUMS, block: 8_192 }, { data: { length: 8 } }];
  expect([GET_SUMS, GET_SUMS, last].flatMap(request)).toMatchObject([
    diskOf({ length: 8_192 * BLOCK_BYTES }),
    diskOf({ length: BLOCK_BYTES }),
  ]);
  expect([resultOf("sums", 8), FAILED].flatMap(complete)).toMatchObject([sums, sums, NO_SUMS]);
  expect([GET_SUMS, last].flatMap(request)).toMatchObject([sums, { type: "disk" }]);
});

test.each([
  [255, "GetSums"],
  [256, "disk"],
])("caches at most 256 checksum responses: %i cached", (length, type) => {
  const { request, complete } = serve({
    sums: new Map(Array.from({ length }, (_, at) => [at + 1, bytesOf(8)])),
  });
  request(GET_SUMS);
  complete(resultOf("sums", 8));
  expect(request(GET_SUMS)).toMatchObject([{ type }]);
});

test("locates consecutive blocks only within one stored range", () => {
  expect([2, 3].map((count) => locateInSource({ ...PARTIAL, content: null }, INDEX, 1, count))).toEqual([
    { file: "/part", offset: 100, length: 2 * BLOCK_BYTES },
    null,
  ]);
});

const STRANDED = ["accepted stranded", "open", "dialling done", "open done", "open done"];
test.each([
  [getBlock(9), STRANDED, { type: "GetBlock", to: 4 }],
  [GET_INDEX, STRANDED, { type: "GetIndex", to: 4 }],
  [getBlock(9, "/other/a"), STRANDED, errorOf(NO_SUCH_BLOCK)],
  [{ ...getBlock(9), hint: null }, STRANDED, errorOf(NO_SUCH_BLOCK)],
  [{ ...GET_INDEX, image: RIVAL }, STRANDED, errorOf(INDEX_NOT_FOUND)],
  [GET_INDEX, STRANDED.with(0, "accepted"), errorOf(INDEX_NOT_FOUND)],
  [GET_INDEX, STRANDED.with(0, "open stranded"), errorOf(INDEX_NOT_FOUND)],
  [GET_INDEX, ["accepted stranded done"], errorOf(INDEX_NOT_FOUND)],
])(
  "forwards only a stranded server's request for its own upload, to one server that has the version (%#)",
  (message, servers, effect) => {
    expect(serve({ servers, text: null }).request(message)).toMatchObject([effect]);
  },
);

test("responds with an error when a forwarded request is lost", () => {
  const { state, take } = serve();
  failForwardedRequests(state, [{}, { requester: { conn: 1, id: 9 } }]);
  expect(take()).toEqual([UNREADABLE]);
});
