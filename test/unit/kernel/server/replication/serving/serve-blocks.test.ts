/** Tests which tree supplies a block, and how responses are counted, cached and throttled. */
import { expect, test } from "vitest";
import { BLOCK_BYTES } from "../../../../../../kernel/core/index/packed.ts";
import { BLOCK_NOT_FOUND, NO_SUCH_BLOCK } from "../../../../../../kernel/core/wire/messages/message-types.ts";
import { wakeAt } from "../../../../../../kernel/server/dispatch/timers.ts";
import { isReadFromImage } from "../../../../../../kernel/server/replication/serving/serve-blocks.ts";
import { hashOfNumber, sentFrames } from "../../../node-rig.ts";
import { A, B, CLIENT, PATH, failureOf, serverAfter } from "../replication-rig.ts";

const LIVE =
  "start keepVersions=1; upload a A@0; done put_promise load_index blocks=20; done prepare_stage commit";
const LOADED = "upload a B@2; done put_promise load_index blocks=2";
const STAGED = `${LOADED}; done prepare_stage missing=[1]`;
const COMMITTING = `${LOADED}; done prepare_stage`;
const many = (image, ...blocks) => ({ type: "GetBlocks", path: PATH, image, blocks });
const one = (block) => ({
  type: "GetBlock",
  hash: hashOfNumber(block),
  hint: { path: PATH, file: "/file", offset: block * BLOCK_BYTES },
});
const pieces = (image, block) => ({
  type: "GetPieces",
  path: PATH,
  image,
  ranges: [{ block, start: 0, end: BLOCK_BYTES }],
});
const bytesOf = (blocks) => ({
  ok: true,
  value: { kind: "bytes", bytes: new Uint8Array(blocks * BLOCK_BYTES) },
});

/** Describes the responses, with their bitmap of blocks, and the reads, with their number of blocks. */
const summarise = (effects) =>
  [
    ...sentFrames(effects, 2 * CLIENT).map(
      ({ response }) => response.text ?? `${response.type} ${response.given?.[0] ?? ""}`.trim(),
    ),
    ...effects.flatMap(({ request }) => {
      if (!request?.kind.startsWith("read_block")) return request?.kind === "load_index" ? "load" : [];
      return `${request.stage === null ? "live" : "stage"} ${request.offsets?.length ?? 1}`;
    }),
  ].join();

function serving(commands = "", options = 'from=n1 offer="many-blocks, block-deltas"') {
  const server = serverAfter(LIVE, commands, `connect c2 ${options}`);
  let id = 0;
  return { ...server, send: (request) => summarise(server.rig.request(2 * CLIENT, ++id, request)) };
}

test.each([
  ["", many(A, 19, 20), "live 1"],
  ["", many(A, 0, 1, 2, 3, 4, 5, 6, 7, 8), "live 8"],
  ["", many(A, 20), NO_SUCH_BLOCK],
  ["", many(B, 0), NO_SUCH_BLOCK],
  ["", pieces(A, 20), NO_SUCH_BLOCK],
  ["", { ...many(A, 0), path: "/site" }, BLOCK_NOT_FOUND],
  ["", { ...one(0), hint: null }, "Hint is required for fetching blocks from server"],
  [LOADED, many(B, 0), BLOCK_NOT_FOUND],
  [STAGED, many(B, 0, 1), "stage 1"],
  [STAGED, pieces(B, 0), "stage 1"],
  [STAGED, pieces(B, 1), BLOCK_NOT_FOUND],
  [STAGED, one(0), "stage 1"],
  [STAGED, one(1), "live 1"],
  [COMMITTING, many(B, 0), "live 1"],
  [`${COMMITTING}; fail commit`, many(B, 0), BLOCK_NOT_FOUND],
  ["put a B@2", many(A, 5), "load"],
  ["put a B@2", one(5), NO_SUCH_BLOCK],
])("reads the tree of the image, and refuses definitively only if idle (%#)", (commands, request, result) => {
  expect(serving(commands).send(request)).toBe(result);
});

test("loads an index once for concurrent requests, and refuses all of them if that fails", () => {
  const { send, rig } = serving("put a B@2");
  expect([many(A, 0), many(A, 1)].map(send)).toEqual(["load", ""]);
  expect(summarise(rig.disk("load_index", failureOf("io")))).toBe(`${NO_SUCH_BLOCK},${NO_SUCH_BLOCK}`);
  expect(send(many(A, 0))).toBe("load");
});

test.each([
  [bytesOf(2), "GetBlocks 3", 2],
  [bytesOf(1), "GetBlocks 1", 1],
  [bytesOf(0), BLOCK_NOT_FOUND, 0],
  [failureOf("io"), "io", 0],
])("sends and counts only the blocks that it could read (%#)", (result, expected, blocks) => {
  const { send, rig, node } = serving();
  send(many(A, 0, 1));
  expect(summarise(rig.disk("read_blocks", result))).toBe(expected);
  expect(node.gc.transfer.served).toEqual({ blocks, bytes: blocks * BLOCK_BYTES });
});

test.each([
  ["", [true, false, true, false]],
  ["fail commit", [false, false, true, false]],
  ["done commit", [false, true, true, false]],
])("trusts a read only while its tree is known: %s", (commands, expected) => {
  const { node, download, run } = serving(COMMITTING);
  run(commands);
  const reads = [{ image: A }, { image: B }, { stage: download.pending.stage }, { stage: "other" }];
  expect(reads.map((each) => isReadFromImage(node, { path: PATH, stage: null, ...each }))).toEqual(expected);
});

test.each([
  ["from=n1", Uint8Array.of(1), "GetBlocks 1", 2],
  ["from=n1", null, "live 1", 1],
  ["", Uint8Array.of(1), "live 1", 1],
])("reuses a compressed response only if a peer requested it (%#)", (from, bytes, expected, served) => {
  const { send, rig, node } = serving("", `${from} offer=all`);
  rig.frame(2 * CLIENT, { kind: "notification", notification: { type: "Compression", level: 1 } });
  send(many(A, 0));
  const [{ op }] = rig.disk("read_blocks", bytesOf(1));
  expect(summarise(rig.feed({ kind: "compressed", op, bytes }))).toBe("GetBlocks 1");
  expect([many(A, 0), one(0)].map(send)).toEqual([expected, "live 1"]);
  expect(node.gc.transfer.served.blocks).toBe(served);
});

test.each([
  ["follow", many(A, 1), 5_000, "live 1"],
  ["follow", many(A, 1), 5_001, "busy"],
  ["follow", one(1), 5_001, "busy"],
  ["follow, block-deltas", pieces(A, 1), 5_001, "live 1"],
  ["hooks", many(A, 1), 5_001, "live 1"],
])("`upload-rate` delays blocks, and sheds a follower's old requests (%#)", (offer, request, ms, result) => {
  const { send, rig, node } = serving("wait 5s", `from=n1 offer="many-blocks, ${offer}"`);
  node.config = { ...node.config, settings: { ...node.config.settings, uploadRate: 4 * BLOCK_BYTES } };
  const listing = { type: "GetBaseDir", path: "/site" };
  expect([one(0), listing, request].map(send)).toEqual(["live 1", "GetBaseDir", ""]);
  expect([summarise(rig.disk("read_block", bytesOf(1))), wakeAt(node)]).toEqual(["GetBlock", 5_101]);
  expect(summarise(rig.wait(ms))).toBe(result);
});
