/** Tests the `GetSums` request, which only servers of earlier releases send. */
import { expect, test } from "vitest";
import { WEAK_CHECKSUM_BYTES } from "../../../../../../kernel/core/index/packed.ts";
import { decodeFrame, encodeFrame } from "../../../../../../kernel/core/wire/messages/frame-codec.ts";
import { CHECKSUMS_PER_RESPONSE } from "../../../../../../kernel/core/wire/limits.ts";
import type { Response } from "../../../../../../kernel/core/wire/messages/message-types.ts";
import { SWARM_IMAGE, acceptConnection } from "../../../swarm-fixtures.ts";
import {
  addressOf,
  createRig,
  foundImage,
  imageOf,
  pathOf,
  sentFrames,
  START_WALL_MS,
  stateOf,
} from "../../../node-rig.ts";

const [CLIENT, PEER] = [2, 4];
const REQUEST = { type: "GetSums", image: SWARM_IMAGE, path: pathOf("a"), block: 0 } as const;
const checksums = new Uint8Array(20 * WEAK_CHECKSUM_BYTES).fill(7);

function startServer() {
  const rig = createRig();
  rig.start([foundImage(pathOf("a"), stateOf(SWARM_IMAGE, START_WALL_MS - 1_000))]);
  acceptConnection(rig, CLIENT, "10.9.9.9:40000", "moved-blocks");
  acceptConnection(rig, PEER, `${addressOf(1).split(":")[0]}:40001`, "moved-blocks");
  return rig;
}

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

test("reads a committed file once for concurrent requests", () => {
  const rig = startServer();
  for (const id of [1, 2]) expect(sentFrames(rig.request(PEER, id, REQUEST), PEER)).toEqual([]);
  const response = checksumResponse(checksums);
  expect(sentFrames(rig.done("sum_blocks", { kind: "sums", sums: checksums }), PEER)).toMatchObject([
    { response },
    { response },
  ]);
  expect(rig.pending.some((each) => each.request.kind === "sum_blocks")).toBe(false);
});

test("refuses a client, and an image that is not committed", () => {
  const rig = startServer();
  const refusal = [{ response: { type: "Error" } }];
  expect(sentFrames(rig.request(CLIENT, 1, REQUEST), CLIENT)).toMatchObject(refusal);
  expect(sentFrames(rig.request(PEER, 1, { ...REQUEST, image: imageOf(99) }), PEER)).toMatchObject(refusal);
});
