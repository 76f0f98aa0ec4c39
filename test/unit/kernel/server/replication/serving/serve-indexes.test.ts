/** Tests the responses that carry an index, a delta or a confirmation. */
import { expect, test } from "vitest";
import { BLOCKS_PER_REQUEST_MAX } from "../../../../../../kernel/core/wire/limits.ts";
import { RESPONSES_PER_CONN_MAX } from "../../../../../../kernel/rpc/flow-control.ts";
import { confirmationPage } from "../../../../../../kernel/server/replication/serving/confirmation.ts";
import { handleDeltaRead } from "../../../../../../kernel/server/replication/serving/serve-deltas.ts";
import {
  handleIndexRead,
  trimQueuedRequest,
} from "../../../../../../kernel/server/replication/serving/serve-indexes.ts";
import { A, B, CLIENT, failureOf, PATH, serverAfter } from "../replication-rig.ts";

const requester = { conn: CLIENT, request: 1, credit: 0 };
const bytesOf = (length, kind = "bytes") => ({ ok: true, value: { kind, bytes: new Uint8Array(length) } });
function serving(offer = "index-differences", outstanding = 1) {
  const server = serverAfter(`has a A@0; start; connect c1 offer=${offer}`);
  server.node.connections.conns.get(CLIENT).incomingRequests = outstanding;
  return server;
}

test.each([
  ["index-differences", "unlisted", 1, "sums idOnly", 1],
  ["index-differences", "unlisted", RESPONSES_PER_CONN_MAX, "idOnly", 1],
  ["index-differences", "unlisted", RESPONSES_PER_CONN_MAX + 1, "idOnly", 0],
  ["index-differences", "peer", RESPONSES_PER_CONN_MAX + 1, "sums idOnly", 1],
  ["hooks", "peer", 1, "", 1],
])(
  "limits the memory of an unlisted host's queued requests (%#)",
  (offer, kind, outstanding, fields, extraBlocks) => {
    const { node } = serving(offer, outstanding);
    const trim = (request) => trimQueuedRequest(node, CLIENT, kind, request);
    const [sums, byId] = [Uint8Array.of(1), { type: "GetIndex", image: A, hint: PATH }];
    expect(
      Object.keys(trim({ type: "GetIndexAt", path: PATH, sums, idOnly: true }))
        .slice(2)
        .join(" "),
    ).toBe(fields);
    expect(trim({ ...byId, sums })).toEqual(fields.includes("sums") ? { ...byId, sums } : byId);
    expect(
      trim({ type: "GetBlocks", blocks: Array(BLOCKS_PER_REQUEST_MAX + 1).fill(0) }).blocks,
    ).toHaveLength(BLOCKS_PER_REQUEST_MAX + extraBlocks);
  },
);

test.each([
  [A, false, bytesOf(100), { length: 100 }],
  [B, false, bytesOf(100), { length: 100, isOwing: true }],
  [A, false, bytesOf(100, "difference"), { length: 100, isDifference: true }],
  [A, true, bytesOf(100, "difference"), { length: 65 }],
  [A, true, failureOf("io"), {}],
])(
  "sends the requested form of an index, and confirms only the live image (%#)",
  (image, idOnly, result, expected) => {
    const { node, takeMessages } = serving();
    handleIndexRead(node, { requester, image, query: { type: "GetIndexAt", path: PATH, idOnly } }, result);
    const [{ data, isOwing, isDifference }] = takeMessages();
    expect({ length: data?.length, isOwing, isDifference }).toEqual(expected);
  },
);

test.each([
  [bytesOf(8), true, "GetPieces"],
  [bytesOf(7), true, "Error"],
  [bytesOf(8), false, "Error"],
  [failureOf("io"), true, "Error"],
])("serves a delta only if all of it was read from the requested image (%#)", (result, isFromImage, type) => {
  const { node, takeMessages } = serving();
  handleDeltaRead(node, { requester, type: "GetPieces", bytes: 8 }, result, isFromImage);
  expect(takeMessages()).toMatchObject([{ type }]);
});

test("the confirmation page has a peer digest only when all peers are identified", () => {
  const { node, run } = serving();
  const page = () => confirmationPage(node, "/site/%61/");
  expect(["/site/", "site"].map((path) => confirmationPage(node, path))).toEqual([null, null]);
  expect(page()).toEqual({ path: PATH, image: A, hostname: "n0", peers_digest: null });
  run("gossip n1 n2");
  expect(page().peers_digest).not.toBeNull();
  node.auth.isPeerListResolved = false;
  expect(page().peers_digest).toBeNull();
});
