/** Tests when a server uses and serves block deltas, and how it falls back to whole blocks. */
import { expect, test } from "vitest";
import type { Effect } from "../../../../../kernel/boundary/effect.ts";
import type { ByteString } from "../../../../../kernel/core/base/text.ts";
import type { Request, Response } from "../../../../../kernel/core/wire/messages/message-types.ts";
import type { DiskValue } from "../../../../../kernel/storage/disk-results.ts";
import {
  addressOf,
  createRig,
  foundImage,
  imageOf,
  indexOf,
  pathOf,
  sentFrames,
  stageWithMissingBlocks,
  START_WALL_MS,
  stateOf,
} from "../../node-rig.ts";
import { acceptConnection, SWARM_IMAGE } from "../../swarm-fixtures.ts";

const [CLIENT, PEER] = [2, 4];
const OLD_IMAGE = imageOf(6);
const FEATURES = "many-blocks, block-deltas";
const BASIS: DiskValue = {
  kind: "basis",
  files: ["/old" as ByteString],
  offsets: [0],
  firstSegments: [0],
  keys: Float64Array.of(2 ** 40),
  positions: Uint16Array.of(200),
  isPartial: false,
  isSparse: false,
  isSample: false,
};

function startServer(offer = FEATURES) {
  const rig = createRig({ settings: { appendOnly: false } });
  rig.start([foundImage(pathOf("old"), stateOf(OLD_IMAGE, START_WALL_MS - 1_000))]);
  acceptConnection(rig, CLIENT, "10.9.9.9:40000", offer);
  return rig;
}

/** Starts an upload of `blocks` missing blocks next to an older image. */
function startUpload(blocks: number, offer = FEATURES) {
  const rig = startServer(offer);
  rig.frame(CLIENT, { kind: "notification", notification: { type: "PublishImage", image: SWARM_IMAGE } });
  rig.upload(CLIENT, 1, "new", SWARM_IMAGE);
  rig.done("put_promise");
  rig.done("load_index", { kind: "index", index: indexOf(SWARM_IMAGE, blocks) });
  const missing = Array.from({ length: blocks }, (_, at) => at);
  return { rig, out: rig.done("prepare_stage", stageWithMissingBlocks(blocks, missing)) };
}

const requestsIn = (effects: readonly Effect[]) =>
  sentFrames(effects, CLIENT).flatMap((each) => (each.kind === "request" ? [each] : []));
const typesIn = (effects: readonly Effect[]) => [
  ...new Set(requestsIn(effects).map(({ request }) => request.type)),
];

test("requests whole blocks at once from a client without the feature, and for a single block", () => {
  expect(typesIn(startUpload(8, "many-blocks").out)).toEqual(["GetBlocks"]);
  expect(typesIn(startUpload(1).out)).toEqual(["GetBlock"]);
});

test("requests whole blocks if the old version cannot be read", () => {
  const { rig, out } = startUpload(8);
  expect(typesIn(out)).toEqual([]);
  expect(typesIn(rig.disk("build_basis", { ok: false, code: "io", detail: "" }))).toEqual(["GetBlocks"]);
});

test.each<[string, Response]>([
  ["anchors that the old version does not have", { type: "GetAnchors", data: new Uint8Array(8 * 6) }],
  ["too few anchors", { type: "GetAnchors", data: new Uint8Array(8 * 6 - 1) }],
  ["a response of another type", { type: "GetPieces", data: new Uint8Array(8 * 6) }],
  ["an error", { type: "Error", text: "CantReadBlock" }],
])("requests the whole blocks without a delay after %s", (_, response) => {
  const { rig } = startUpload(8);
  const requests = requestsIn(rig.done("build_basis", BASIS));
  expect(requests).toMatchObject([{ request: { type: "GetAnchors", ranges: { length: 8 } } }]);
  const next = requestsIn(rig.respond(CLIENT, requests[0]!.id, response));
  expect(next).toMatchObject([{ request: { type: "GetBlocks", blocks: [0, 1, 2, 3, 4, 5, 6, 7] } }]);
});

test("serves summaries to servers only, and refuses ranges beyond the image or the size limit", () => {
  const rig = startServer();
  acceptConnection(rig, PEER, `${addressOf(1).split(":")[0]}:40001`, FEATURES);
  const ask = (conn: number, first: number, count: number) => {
    const ranges = Array.from({ length: count }, (_, at) => ({ block: first + at, start: 0, end: 32_768 }));
    const request: Request = {
      type: "GetAnchors",
      image: OLD_IMAGE,
      path: pathOf("old"),
      ranges,
      size: 2_048,
    };
    return sentFrames(rig.frame(conn, { kind: "request", id: first + count, request }), conn);
  };
  expect(ask(CLIENT, 0, 1)).toMatchObject([{ response: { type: "Error", text: "not for clients" } }]);
  expect(ask(PEER, 0, 2)).toEqual([]);
  rig.done("load_index", { kind: "index", index: indexOf(OLD_IMAGE, 200) });
  const sums = new Uint8Array(2 * 16 * 6).fill(1);
  const served = sentFrames(rig.done("summarise_blocks", { kind: "sums", sums }), PEER);
  expect(served).toMatchObject([{ response: { type: "GetAnchors", data: sums } }]);
  expect(ask(PEER, 199, 2)).toMatchObject([{ response: { type: "Error" } }]);
  expect(ask(PEER, 0, 129)).toMatchObject([{ response: { type: "Error" } }]);
});

test("stores blocks that arrive after their request has timed out", () => {
  const { rig, out } = startUpload(8, "many-blocks");
  const [first] = requestsIn(out);
  rig.wait(10_500);
  const data = new Uint8Array(8 * 32_768);
  const late = rig.respond(CLIENT, first!.id, { type: "GetBlocks", given: Uint8Array.of(255), data });
  expect(late).toContainEqual(
    expect.objectContaining({ request: expect.objectContaining({ kind: "write_blocks" }) }),
  );
});

test("repeats a delta request that has timed out, instead of requesting whole blocks", () => {
  const { rig } = startUpload(8);
  rig.done("build_basis", BASIS);
  expect(typesIn([...rig.wait(10_500), ...rig.wait(1_500)])).toEqual(["GetAnchors"]);
});
