/** Tests the checks that precede the handling of a request or packet, and the order of a shutdown. */
import { expect, test } from "vitest";
import type { Effect } from "../../../../../kernel/boundary/effect.ts";
import { registerOperation } from "../../../../../kernel/boundary/pending-operations.ts";
import type { AuthProof } from "../../../../../kernel/boundary/security-mode.ts";
import { FEATURES, type Features } from "../../../../../kernel/core/features/feature.ts";
import { formatFeaturesHeader } from "../../../../../kernel/core/features/handshake-header.ts";
import type { ConnId } from "../../../../../kernel/core/model/ids.ts";
import type { Request } from "../../../../../kernel/core/wire/messages/message-types.ts";
import { encodePacket } from "../../../../../kernel/core/wire/packets/packet-codec.ts";
import { listedEntriesOf, serverAt } from "../../../../../kernel/server/cluster/membership/roster.ts";
import { setUserKeys } from "../../../../../kernel/server/state/cluster/auth.ts";
import type { PendingOperation } from "../../../../../kernel/server/state/node-state.ts";
import type { PublicKey } from "../../../../../kernel/signatures/public-key.ts";
import { createStory } from "../../../../support/story/interpreter.ts";
import {
  EMPTY_GOSSIP,
  type Rig,
  START_WALL_MS,
  addressOf,
  createRig,
  directoryOf,
  foundImage,
  hashOfNumber,
  imageOf,
  machineOf,
  pathOf,
  sentFrames,
  sentPackets,
  stateOf,
} from "../../node-rig.ts";
import { K1, createFakePeer, securityOf } from "../cluster/auth/fake-peer.ts";
import { numbersTo } from "../cluster/module-rig.ts";

const [CONN, PATH, IMAGE] = [2 as ConnId, pathOf("a"), imageOf(1)];
const TARGET = { path: PATH, image: IMAGE };
const PIECES: Request = { type: "GetPieces", ...TARGET, ranges: [{ block: 0, start: 0, end: 32_768 }] };
const RECIPES: Request = { type: "GetRecipes", ...TARGET, base: imageOf(2), blocks: [0] };
const RECORDS: Request = { type: "PutRecords", path: PATH, records: [] };
const [READER, OTHER] = ["22".repeat(32) as PublicKey, "33".repeat(32) as PublicKey];
const responsesIn = (effects: readonly Effect[]): unknown[] =>
  sentFrames(effects).flatMap((each) => (each.kind === "response" ? [each.response] : []));

/** Connects to a closed server on which `READER` may use `site`, and `OTHER` only another directory. */
function connect(
  proof: AuthProof = { by: "cluster", key: K1 },
  host = 9,
  features: Features = FEATURES,
): Rig {
  const rig = createRig({ security: securityOf("closed"), background: [] });
  const directories = ["other", "site"].map((key) => directoryOf(key, { uploadKeys: [key] }));
  rig.start([foundImage(PATH, stateOf(IMAGE, START_WALL_MS))]);
  rig.node.config = { ...rig.node.config, directories };
  setUserKeys(rig.node.auth, {
    master: [],
    named: new Map([
      ["site", [READER]],
      ["other", [OTHER]],
    ]),
    ending: [],
  });
  rig.feed({
    kind: "conn_open",
    conn: CONN,
    address: addressOf(host),
    side: "accepted",
    proof,
    offer: formatFeaturesHeader(features),
  });
  return rig;
}

test.each<[Request, boolean]>([
  [{ type: "GetIndex", image: IMAGE, hint: PATH }, true],
  [{ type: "GetTimes", ...TARGET, from: 0 }, true],
  [{ type: "GetBlock", hash: hashOfNumber(0), hint: { path: PATH, file: "/file", offset: 0 } }, true],
  [{ type: "GetIndex", image: imageOf(2), hint: PATH }, false],
  [{ type: "GetIndex", image: IMAGE, hint: null }, false],
  [{ type: "GetSums", ...TARGET, block: 0 }, false],
  [{ type: "GetRecords" }, false],
  [PIECES, false],
  [RECIPES, false],
])("allows a read to servers, and at most to the directory's own users (%#)", (request, isForUsers) => {
  const rigs = [connect(), connect({ by: "user", keys: [READER] }), connect({ by: "user", keys: [OTHER] })];
  const isAllowed = (rig: Rig): boolean =>
    !JSON.stringify(responsesIn(rig.request(CONN, 1, request))).includes("may_not_read");
  expect(rigs.map(isAllowed)).toEqual([true, isForUsers, false]);
});

test("rejects records and uploads from a user of another directory, and logs the upload", () => {
  const rig = connect({ by: "user", keys: [OTHER] });
  const reason = "signature_mismatch";
  expect(responsesIn(rig.request(CONN, 1, RECORDS))).toEqual([{ type: "PutRecords", reason }]);
  const effects = rig.request(CONN, 2, { type: "AppendDir", ...TARGET, timestamp: 1, signatures: [] });
  expect(responsesIn(effects)).toEqual([{ type: "AppendDir", accepted: false, reason, hosts: new Map() }]);
  expect(effects[0]).toMatchObject({
    mark: "upload_refused",
    fields: { ...TARGET, reason, client: addressOf(9) },
  });
});

test.each([
  [9, null, "not for clients", PIECES],
  [1, "block-deltas", "not for clients", PIECES],
  [1, "delta-recipes", "not for clients", RECIPES],
  [1, "records", "unknown_message", RECORDS],
])("responds to host %i, whose missing feature is %s, with: %s", (host, missing, text, request) => {
  const rig = connect(
    undefined,
    host,
    FEATURES.filter((each) => each !== missing),
  );
  expect(responsesIn(rig.request(CONN, 1, request))).toEqual([{ type: "Error", text }]);
});

test("logs every malformed frame, and closes the connection at the eighth", () => {
  const rig = connect();
  const send = (): readonly Effect[] => rig.feed({ kind: "frame", conn: CONN, bytes: Uint8Array.of(0xff) });
  for (let count = 1; count < 8; count++) expect(send()).toMatchObject([{ mark: "frame_refused" }]);
  expect(send()).toMatchObject([{ mark: "frame_refused" }, { kind: "close", conn: CONN }]);
});

test.each(["save", "save_log", "keep_version", "scrub"])(
  "a stopping server ignores requests, and waits only for writes: %s",
  (kind) => {
    const rig = connect();
    for (const { request } of rig.pending.filter((each) => each.request.kind.startsWith("save")))
      rig.done(request.kind);
    rig.pending.length = 0;
    registerOperation(rig.node.runtime.operations, { kind } as PendingOperation);
    expect(rig.feed({ kind: "stop" })).toContainEqual({ kind: "close", conn: CONN });
    expect([rig.request(CONN, 1, RECORDS), createFakePeer(rig, 1).send(), rig.wait(5_000)].flat()).toEqual(
      [],
    );
    expect([...rig.pending].flatMap(({ request }) => rig.done(request.kind))).toEqual(
      kind === "scrub" ? [{ kind: "stopped" }] : [],
    );
  },
);

test("saves nothing when it stops before recovery has finished", () => {
  const rig = createRig();
  rig.begin();
  expect(rig.feed({ kind: "stop" })).toEqual([{ kind: "stopped" }]);
});

test("identifies a peer that sends no gossip by its status page", () => {
  const { node } = createStory("start peers=1; pages n1; wait 6s").scene.rig;
  expect(listedEntriesOf(node).map((entry) => serverAt(node, entry))).toEqual([machineOf(1)]);
});

test("shares a budget of 64 per round between unlisted packets and nonce echoes", () => {
  const rig = createRig();
  rig.start();
  const bytes = encodePacket({
    machine: machineOf(1),
    yourConfig: rig.node.directories.digest,
    message: EMPTY_GOSSIP,
    ask: "11".repeat(8),
  });
  const send = (host: number, count: number, data: Uint8Array = bytes): number =>
    sentPackets(
      numbersTo(count).flatMap(() => rig.feed({ kind: "datagram", from: addressOf(host), bytes: data })),
    ).length;
  for (const size of [1_400, 1_401]) send(9, 30, new Uint8Array(size));
  expect([send(1, 40), send(9, 1)]).toEqual([34, 0]);
  rig.wait(1_000);
  expect(send(1, 70)).toBe(64);
});

test("in bulk mode, a gossip round publishes the digest of a new version", () => {
  const { scene, run } = createStory("start peers=1 longListingEntries=0; gossip n1; always dial: done dial");
  run("lists n1 a=A@0; done verify put_promise load_index prepare_stage commit");
  const messages = sentPackets(scene.rig.wait(1_000)).map(({ packet }) => packet.message);
  expect(messages.flatMap((each) => (each.type === "BaseDirs" ? [...each.baseDirs.keys()] : []))).toEqual([
    "/site",
  ]);
});
