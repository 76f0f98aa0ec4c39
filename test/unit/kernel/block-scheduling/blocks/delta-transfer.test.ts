/**
 * Tests delta transfer, which uses weak checksums to find blocks that have moved within a file. Covers requesting the
 * checksums, falling back without them, and serving them to peers.
 */
import { describe, expect, test } from "vitest";
import type { Effect } from "../../../../../kernel/boundary/effect.ts";
import { WEAK_CHECKSUM_BYTES } from "../../../../../kernel/core/index/packed.ts";
import type { ByteString } from "../../../../../kernel/core/base/text.ts";
import { decodeFrame, encodeFrame } from "../../../../../kernel/core/wire/messages/frame-codec.ts";
import { CHECKSUMS_PER_RESPONSE } from "../../../../../kernel/core/wire/limits.ts";
import type { Request, Response } from "../../../../../kernel/core/wire/messages/message-types.ts";
import type { DiskValue } from "../../../../../kernel/storage/disk-results.ts";
import { SWARM_IMAGE, acceptConnection } from "../../swarm-fixtures.ts";
import {
  addressOf,
  createRig,
  imageOf,
  indexOf,
  pathOf,
  type Rig,
  sentFrames,
  stageWithMissingBlocks,
  START_WALL_MS,
} from "../../node-rig.ts";

const CLIENT = 2;
const PEER = 4;
const BLOCK_COUNT = 20;
const OLDER_FILE = { path: pathOf("a"), image: imageOf(6), file: "/file" as ByteString };
const range = (count: number) => Array.from({ length: count }, (_, at) => at);
const checksums = new Uint8Array(BLOCK_COUNT * WEAK_CHECKSUM_BYTES).fill(7);

/**
 * Starts a download in which the first ten blocks of a file are already staged and an older version of the file is
 * available.
 */
function startDownload(offer = "many-blocks, moved-blocks", blocks = BLOCK_COUNT) {
  const rig = createRig();
  rig.start();
  acceptConnection(rig, CLIENT, "10.9.9.9:40000", offer);
  acceptConnection(rig, PEER, `${addressOf(1).split(":")[0]}:40001`, "moved-blocks");
  rig.frame(CLIENT, { kind: "notification", notification: { type: "PublishImage", image: SWARM_IMAGE } });
  rig.upload(CLIENT, 1, "a", SWARM_IMAGE);
  rig.done("put_promise");
  rig.done("load_index", { kind: "index", index: indexOf(SWARM_IMAGE, blocks) });
  const stage = stageWithMissingBlocks(blocks, range(blocks).slice(10)) as Extract<
    DiskValue,
    { kind: "stage" }
  >;
  const out = rig.done("prepare_stage", { ...stage, movable: [{ block: 0, older: OLDER_FILE }] });
  return { rig, out };
}

function clientRequests(
  effects: readonly Effect[],
): readonly { readonly id: number; readonly request: Request }[] {
  return sentFrames(effects, CLIENT).flatMap((each) =>
    each.kind === "request" ? [{ id: each.id, request: each.request }] : [],
  );
}

const requestedBlocks = (effects: readonly Effect[]) =>
  clientRequests(effects).flatMap(({ request }) =>
    request.type === "GetBlocks"
      ? request.blocks
      : request.type === "GetBlock"
        ? [request.hint?.offset ?? 0]
        : [],
  );

const checksumResponse = (data: Uint8Array | null, isComing = false): Response => ({
  type: "GetSums",
  data,
  isComing,
});

test.each([
  {
    kind: "request",
    id: 3,
    request: { type: "GetSums", image: SWARM_IMAGE, path: pathOf("a"), block: 70_000 },
  },
  { kind: "response", id: 3, response: checksumResponse(checksums) },
  { kind: "response", id: 3, response: checksumResponse(null, true) },
] as const)("round-trips a GetSums $kind", (message) => {
  expect(decodeFrame(encodeFrame(message))).toEqual({ ok: true, message });
});

test("rejects a response with more checksums than a range has blocks", () => {
  const response = checksumResponse(new Uint8Array(CHECKSUMS_PER_RESPONSE * WEAK_CHECKSUM_BYTES + 1));
  expect(decodeFrame(encodeFrame({ kind: "response", id: 3, response }))).toMatchObject({
    code: "bad_field",
  });
});

test("a server uses the client's weak checksums to find moved blocks in the older version before it requests any block", () => {
  const { rig, out } = startDownload();
  const request = { type: "GetSums", image: SWARM_IMAGE, path: pathOf("a"), block: 0 };
  expect(clientRequests(out).map((each) => each.request)).toEqual([request]);
  const next = rig.respond(CLIENT, clientRequests(out)[0]!.id, checksumResponse(checksums));
  expect(clientRequests(next)).toEqual([]);
  const search = rig.pending.find((each) => each.request.kind === "find_moved")?.request;
  expect(search).toMatchObject({
    block: 0,
    older: OLDER_FILE,
    sums: checksums,
    wanted: Uint8Array.of(0, 0b1111_1100, 0b1111),
  });
  const effectsAfterSearch = rig.done("find_moved", {
    kind: "found",
    found: Uint8Array.of(0, 0b1111_0000, 0b111),
  });
  expect(requestedBlocks(effectsAfterSearch)).toEqual([10, 11, 19]);
  expect(rig.node.gc.transfer.reused.blocks).toBe(10 + 7);
});

test("a server that finds many moved blocks in the older version announces them to its followers in a single message", () => {
  const blocks = 2_000;
  const { rig, out } = startDownload("many-blocks, moved-blocks", blocks);
  acceptConnection(rig, 6, `${addressOf(2).split(":")[0]}:40002`, "follow");
  const signed = { timestamp: START_WALL_MS, signatures: [new Uint8Array(64).fill(1)] };
  const follow = { type: "Follow", number: 5, path: pathOf("a"), image: SWARM_IMAGE, ...signed } as const;
  rig.frame(6, { kind: "notification", notification: follow });
  rig.respond(
    CLIENT,
    clientRequests(out)[0]!.id,
    checksumResponse(new Uint8Array(blocks * WEAK_CHECKSUM_BYTES)),
  );
  const found = new Uint8Array(blocks / 8).fill(0xff);
  const announcements = sentFrames(rig.done("find_moved", { kind: "found", found }), 6);
  const have = { kind: "bits", from: 0, bits: found };
  expect(announcements[0]).toEqual({ kind: "notification", notification: { type: "Have", number: 5, have } });
  expect(announcements).toHaveLength(1);
});

test.each([
  ["the client has no checksums", checksumResponse(null)],
  ["the number of checksums is wrong", checksumResponse(checksums.subarray(8))],
  ["the client returns an error", { type: "Error", text: "CantReadBlock" } as const],
])("eventually requests all missing blocks when %s", (_, response) => {
  const { rig, out } = startDownload();
  const effects = [...rig.respond(CLIENT, clientRequests(out)[0]!.id, response)];
  for (let round = 0; round < 50; round++) {
    const later = rig.wait(250);
    effects.push(...later);
    for (const { id, request } of clientRequests(later))
      if (request.type === "GetSums") effects.push(...rig.respond(CLIENT, id, response));
  }
  expect([...new Set(requestedBlocks(effects))]).toEqual(range(BLOCK_COUNT).slice(10));
});

test("does not retry a source that refuses checksums, and requests its blocks promptly", () => {
  const { rig, out } = startDownload();
  const effects = [
    ...rig.respond(CLIENT, clientRequests(out)[0]!.id, { type: "Error", text: "not for clients" }),
  ];
  for (let round = 0; round < 8; round++) effects.push(...rig.wait(250));
  expect(clientRequests(effects).filter(({ request }) => request.type === "GetSums")).toEqual([]);
  expect([...new Set(requestedBlocks(effects))]).toEqual(range(BLOCK_COUNT).slice(10));
});

test("requests all missing blocks immediately from a client without the moved-blocks feature", () => {
  expect(requestedBlocks(startDownload("many-blocks").out)).toEqual(range(BLOCK_COUNT).slice(10));
});

describe("a peer that requests checksums", () => {
  const requestChecksums = (rig: Rig, id: number, block = 0) =>
    sentFrames(
      rig.request(PEER, id, { type: "GetSums", image: SWARM_IMAGE, path: pathOf("a"), block }),
      PEER,
    ).flatMap((each) => (each.kind === "response" ? [each.response] : []));

  test("is told to wait while the server is still fetching the checksums, and later receives them from memory", () => {
    const { rig, out } = startDownload();
    expect(requestChecksums(rig, 1)).toEqual([checksumResponse(null, true)]);
    rig.respond(CLIENT, clientRequests(out)[0]!.id, checksumResponse(checksums));
    expect(requestChecksums(rig, 2)).toEqual([checksumResponse(checksums)]);
  });

  test.each([1, BLOCK_COUNT, 2 ** 20])(
    "receives no checksums when it requests them from block %i, which is not the start of a checksum range",
    (block) => {
      const { rig } = startDownload();
      expect(requestChecksums(rig, 1, block)).toEqual([checksumResponse(null)]);
      expect(rig.node.downloads.running.get(pathOf("a"))?.deltaTransfer.peerRanges).toEqual([]);
    },
  );

  test("receives no checksums when the uploading client cannot compute them", () => {
    expect(requestChecksums(startDownload("many-blocks").rig, 1)).toEqual([checksumResponse(null)]);
  });

  test("receives checksums computed from the committed file, which the server reads once for concurrent requests", () => {
    const { rig, out } = startDownload();
    rig.respond(CLIENT, clientRequests(out)[0]!.id, checksumResponse(checksums));
    rig.done("find_moved", { kind: "found", found: Uint8Array.of(0xff, 0xff, 0xff) });
    rig.done("commit");
    expect([requestChecksums(rig, 1), requestChecksums(rig, 2)]).toEqual([[], []]);
    const out2 = rig.done("sum_blocks", { kind: "sums", sums: checksums });
    expect(sentFrames(out2, PEER)).toHaveLength(2);
    expect(rig.pending.some((each) => each.request.kind === "sum_blocks")).toBe(false);
  });

  test("receives an error if it is not in the peer list", () => {
    const { rig } = startDownload();
    const request = { type: "GetSums", image: SWARM_IMAGE, path: pathOf("a"), block: 0 } as const;
    const [frame] = sentFrames(rig.request(CLIENT, 9, request), CLIENT);
    expect(frame).toMatchObject({ response: { type: "Error" } });
  });
});
