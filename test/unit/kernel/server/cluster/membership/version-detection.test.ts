/**
 * Tests peer version detection. A 0.6.12 server crashes on an image with a non-UTF-8 path, so such an image must never
 * reach one.
 */
import { expect, test } from "vitest";
import type { Effect } from "../../../../../../kernel/boundary/effect.ts";
import { FEATURES } from "../../../../../../kernel/core/features/feature.ts";
import type { ConnId } from "../../../../../../kernel/core/model/ids.ts";
import {
  allPeersSupportNonUtf8,
  probePeerVersions,
} from "../../../../../../kernel/server/cluster/membership/version-detection.ts";
import { statusPage } from "../../../../../../kernel/server/monitoring/status/status.ts";
import { utf8Encode } from "../../../../../../kernel/core/base/text.ts";
import { encodePacket } from "../../../../../../kernel/core/wire/packets/packet-codec.ts";
import { legacyStatus } from "../../../../../support/rig/legacy/status-pages.ts";
import {
  type Rig,
  addressOf,
  createRig,
  foundImage,
  imageOf,
  indexOf,
  machineOf,
  EMPTY_GOSSIP,
  pathOf,
  sentFrames,
  stageWithMissingBlocks,
  stateOf,
  START_WALL_MS,
} from "../../../node-rig.ts";

const A = imageOf(7);
const NON_UTF8_ERROR = { ok: false, code: "index_not_text", detail: "/J\\xfcrgen.txt" } as const;
const CURRENT_STATUS = JSON.stringify({ version: "1.0.0", machine_id: machineOf(9), run: "7" });
const LEGACY_STATUS = JSON.stringify(legacyStatus());

/**
 * Responds to status page requests from `pages` and returns the addresses that were queried. Other addresses do not
 * respond.
 */
function serveStatusPages(
  rig: Rig,
  effects: readonly Effect[],
  pages: Readonly<Record<string, string>>,
): string[] {
  return effects.flatMap((effect) => {
    if (effect.kind !== "http_get" || effect.path !== "/status/") return [];
    const text = pages[effect.address];
    const body = text === undefined ? null : utf8Encode(text);
    return [
      effect.address,
      ...serveStatusPages(rig, rig.feed({ kind: "http_got", op: effect.op, body }), pages),
    ];
  });
}

/**
 * Uploads an image to a server with two listed peers, and fails its first staging attempt because of a non-UTF-8 path.
 */
function uploadNonUtf8Image(pages: Readonly<Record<string, string>>) {
  const rig = createRig();
  rig.start();
  rig.open(2);
  rig.frame(2, { kind: "notification", notification: { type: "PublishImage", image: A } });
  rig.upload(2, 1, "x", A);
  rig.done("put_promise");
  rig.done("load_index", { kind: "index", index: indexOf(A, 1) });
  expect(rig.pending.at(-1)?.request).toMatchObject({ kind: "prepare_stage", textOnly: true });
  const queried = serveStatusPages(rig, rig.disk("prepare_stage", NON_UTF8_ERROR), pages);
  return { rig, asked: queried };
}

function problems({ node }: Rig): readonly { about: string; what: string }[] {
  const page = statusPage(node, "/status/") as { problems: { about: string; what: string }[] };
  return page.problems.filter(({ about }) => about.startsWith("download"));
}

test("accepts an image with a non-UTF-8 path once all listed servers are known not to run 0.6.12", () => {
  const { rig, asked: queried } = uploadNonUtf8Image({
    [addressOf(1)]: CURRENT_STATUS,
    [addressOf(2)]: CURRENT_STATUS,
  });
  expect(queried).toEqual([addressOf(1), addressOf(2)]);
  expect(problems(rig)).toEqual([]);
  rig.wait(1_000);
  rig.done("load_index", { kind: "index", index: indexOf(A, 1) });
  expect(rig.pending.at(-1)?.request).not.toHaveProperty("textOnly");
  rig.done("prepare_stage", stageWithMissingBlocks(1, []));
  expect(sentFrames(rig.done("commit"))).toMatchObject([{ notification: { type: "ReceivedImage" } }]);
});

test.each([
  ["runs 0.6.12", { [addressOf(1)]: CURRENT_STATUS, [addressOf(2)]: LEGACY_STATUS }],
  ["does not respond", { [addressOf(1)]: CURRENT_STATUS }],
])(
  "rejects an image with a non-UTF-8 path, naming the file and the server, while a listed server %s",
  (_, pages) => {
    const { rig } = uploadNonUtf8Image(pages);
    let effects: readonly Effect[] = [];
    for (let second = 0; second < 20 && rig.node.downloads.running.size > 0; second++) {
      serveStatusPages(rig, rig.wait(1_000), pages);
      if (rig.pending.some(({ request }) => request.kind === "load_index")) {
        rig.done("load_index", { kind: "index", index: indexOf(A, 1) });
        effects = rig.disk("prepare_stage", NON_UTF8_ERROR);
        serveStatusPages(rig, effects, pages);
      }
    }
    expect(sentFrames(effects)).toMatchObject([
      { notification: { type: "AbortedImage", image: A, reason: "index_not_text" } },
    ]);
    const [one] = problems(rig);
    expect(one?.about).toBe("download /site/x");
    expect(one?.what).toContain("/J\\xfcrgen.txt is not valid UTF-8");
    expect(one?.what).toContain(addressOf(2));
    expect(one?.what).not.toContain(addressOf(1));
  },
);

test.each([
  [
    "a connection to it closes",
    (rig: Rig) => rig.feed({ kind: "conn_closed", conn: 4 as ConnId, why: "closed" }),
  ],
  ["its packets stop advertising features", (rig: Rig) => rig.gossip(2, EMPTY_GOSSIP)],
])("rechecks a peer's version, in case it was downgraded to 0.6.12, when %s", (_, downgrade) => {
  const rig = createRig();
  rig.start();
  const packet = { machine: machineOf(2), yourConfig: rig.node.directories.digest, message: EMPTY_GOSSIP };
  const bytes = encodePacket({ ...packet, features: FEATURES });
  rig.feed({ kind: "datagram", from: addressOf(2), bytes });
  rig.open(4, addressOf(2).replace(/:.*/, ":50001"));
  probePeerVersions(rig.node);
  serveStatusPages(rig, rig.node.effects.splice(0), {
    [addressOf(1)]: CURRENT_STATUS,
    [addressOf(2)]: CURRENT_STATUS,
  });
  rig.wait(6_000);
  expect(allPeersSupportNonUtf8(rig.node)).toBe(true);
  downgrade(rig);
  expect(allPeersSupportNonUtf8(rig.node)).toBe(false);
});

/**
 * Requests the index of a stored image with a non-UTF-8 path on behalf of a peer, and returns the server's response.
 */
function requestIndex(rig: Rig, conn: number, id: number, pages: Readonly<Record<string, string>>) {
  rig.request(conn, id, { type: "GetIndex", image: A, hint: null });
  expect(rig.pending.at(-1)?.request).toMatchObject({ kind: "read_index", textOnly: true });
  const effects = rig.disk("read_index", NON_UTF8_ERROR);
  serveStatusPages(rig, effects, pages);
  if (rig.pending.every(({ request }) => request.kind !== "read_index")) return sentFrames(effects)[0];
  expect(rig.pending.at(-1)?.request).not.toHaveProperty("textOnly");
  return sentFrames(rig.done("read_index", { kind: "bytes", bytes: new Uint8Array(3) }))[0];
}

test("a server sends an index with a non-UTF-8 path to a peer only after checking, since it connected, that it does not run 0.6.12", () => {
  const rig = createRig();
  rig.start([foundImage(pathOf("x"), stateOf(A, START_WALL_MS))]);
  rig.wait(1_000);
  const host = addressOf(1).split(":")[0] ?? "";
  const served = { response: { type: "GetIndex" } };
  const rejected = { response: { type: "Error", text: "index not found" } };
  rig.open(2, `${host}:50001`);
  expect(requestIndex(rig, 2, 1, { [addressOf(1)]: CURRENT_STATUS })).toMatchObject(rejected); // This triggers the version check.
  expect(requestIndex(rig, 2, 2, {})).toMatchObject(served);
  rig.wait(2_000);
  rig.open(4, `${host}:50002`); // The peer may have been downgraded to 0.6.12 since.
  expect(requestIndex(rig, 4, 1, { [addressOf(1)]: LEGACY_STATUS })).toMatchObject(rejected);
  expect(requestIndex(rig, 4, 2, {})).toMatchObject(rejected);
  rig.open(6); // This host is not in the peer list.
  expect(requestIndex(rig, 6, 1, {})).toMatchObject(rejected);
});
