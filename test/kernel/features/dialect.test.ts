/**
 * Tests peer version detection. A 0.6.12 server crashes on an image with a non-UTF-8 path, so such an image must never
 * reach one.
 */
import { expect, test } from "vitest";
import type { Effect } from "../../../kernel/effect.ts";
import { FEATURES } from "../../../kernel/features/feature.ts";
import type { ConnId } from "../../../kernel/ids.ts";
import { allTakeBytes, askDialects } from "../../../kernel/peers/dialect.ts";
import { statusPage } from "../../../kernel/status.ts";
import { utf8Encode } from "../../../kernel/text.ts";
import { encodePacket } from "../../../kernel/wire/packet.ts";
import { oldStatus } from "../../rig/old-pages.ts";
import {
  type Rig,
  addressOf,
  createRig,
  found,
  imageOf,
  indexOf,
  machineOf,
  NOTHING,
  pathOf,
  sentFrames,
  stageLacking,
  stateOf,
  WALL,
} from "../rig.ts";

const A = imageOf(7);
const NOT_TEXT = { ok: false, code: "index_not_text", detail: "/J\\xfcrgen.txt" } as const;
const OURS = JSON.stringify({ version: "1.0.0", machine_id: machineOf(9), run: "7" });
const OLD = JSON.stringify(oldStatus());

/**
 * Responds to status page requests from `pages` and returns the addresses that were queried. Other addresses do not
 * respond.
 */
function answer(rig: Rig, effects: readonly Effect[], pages: Readonly<Record<string, string>>): string[] {
  return effects.flatMap((effect) => {
    if (effect.kind !== "http_get" || effect.path !== "/status/") return [];
    const text = pages[effect.address];
    const body = text === undefined ? null : utf8Encode(text);
    return [effect.address, ...answer(rig, rig.feed({ kind: "http_got", op: effect.op, body }), pages)];
  });
}

/**
 * Uploads an image to a server with two listed peers, and fails its first staging attempt because of a non-UTF-8 path.
 */
function refusedOnce(pages: Readonly<Record<string, string>>) {
  const rig = createRig();
  rig.start();
  rig.open(2);
  rig.frame(2, { kind: "notification", notification: { type: "PublishImage", image: A } });
  rig.upload(2, 1, "x", A);
  rig.done("put_promise");
  rig.done("load_index", { kind: "index", index: indexOf(A, 1) });
  expect(rig.pending.at(-1)?.request).toMatchObject({ kind: "prepare_stage", textOnly: true });
  const asked = answer(rig, rig.disk("prepare_stage", NOT_TEXT), pages);
  return { rig, asked };
}

function problems({ node }: Rig): readonly { about: string; what: string }[] {
  const page = statusPage(node, "/status/") as { problems: { about: string; what: string }[] };
  return page.problems.filter(({ about }) => about.startsWith("download"));
}

test("accepts an image with a non-UTF-8 path once all listed servers are known not to run 0.6.12", () => {
  const { rig, asked } = refusedOnce({ [addressOf(1)]: OURS, [addressOf(2)]: OURS });
  expect(asked).toEqual([addressOf(1), addressOf(2)]);
  expect(problems(rig)).toEqual([]);
  rig.wait(1_000);
  rig.done("load_index", { kind: "index", index: indexOf(A, 1) });
  expect(rig.pending.at(-1)?.request).not.toHaveProperty("textOnly");
  rig.done("prepare_stage", stageLacking(1, []));
  expect(sentFrames(rig.done("commit"))).toMatchObject([{ notification: { type: "ReceivedImage" } }]);
});

test.each([
  ["runs 0.6.12", { [addressOf(1)]: OURS, [addressOf(2)]: OLD }],
  ["does not respond", { [addressOf(1)]: OURS }],
])(
  "rejects an image with a non-UTF-8 path, naming the file and the server, while a listed server %s",
  (_, pages) => {
    const { rig } = refusedOnce(pages);
    let effects: readonly Effect[] = [];
    for (let second = 0; second < 20 && rig.node.downloads.running.size > 0; second++) {
      answer(rig, rig.wait(1_000), pages);
      if (rig.pending.some(({ request }) => request.kind === "load_index")) {
        rig.done("load_index", { kind: "index", index: indexOf(A, 1) });
        effects = rig.disk("prepare_stage", NOT_TEXT);
        answer(rig, effects, pages);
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
  ["its packets stop advertising features", (rig: Rig) => rig.gossip(2, NOTHING)],
])("rechecks a peer's version, in case it was downgraded to 0.6.12, when %s", (_, goBack) => {
  const rig = createRig();
  rig.start();
  const packet = { machine: machineOf(2), yourConfig: rig.node.directories.digest, message: NOTHING };
  const bytes = encodePacket({ ...packet, features: FEATURES });
  rig.feed({ kind: "datagram", from: addressOf(2), bytes });
  rig.open(4, addressOf(2).replace(/:.*/, ":50001"));
  askDialects(rig.node);
  answer(rig, rig.node.effects.splice(0), { [addressOf(1)]: OURS, [addressOf(2)]: OURS });
  rig.wait(6_000);
  expect(allTakeBytes(rig.node)).toBe(true);
  goBack(rig);
  expect(allTakeBytes(rig.node)).toBe(false);
});

/**
 * Requests the index of a stored image with a non-UTF-8 path on behalf of a peer, and returns the server's response.
 */
function askIndex(rig: Rig, conn: number, id: number, pages: Readonly<Record<string, string>>) {
  rig.request(conn, id, { type: "GetIndex", image: A, hint: null });
  expect(rig.pending.at(-1)?.request).toMatchObject({ kind: "read_index", textOnly: true });
  const effects = rig.disk("read_index", NOT_TEXT);
  answer(rig, effects, pages);
  if (rig.pending.every(({ request }) => request.kind !== "read_index")) return sentFrames(effects)[0];
  expect(rig.pending.at(-1)?.request).not.toHaveProperty("textOnly");
  return sentFrames(rig.done("read_index", { kind: "bytes", bytes: new Uint8Array(3) }))[0];
}

test("serves an index with a non-UTF-8 path only to a peer whose version was checked after it connected", () => {
  const rig = createRig();
  rig.start([found(pathOf("x"), stateOf(A, WALL))]);
  rig.wait(1_000);
  const host = addressOf(1).split(":")[0] ?? "";
  const got = { response: { type: "GetIndex" } };
  const refused = { response: { type: "Error", text: "index not found" } };
  rig.open(2, `${host}:50001`);
  expect(askIndex(rig, 2, 1, { [addressOf(1)]: OURS })).toMatchObject(refused); // This triggers the version check.
  expect(askIndex(rig, 2, 2, {})).toMatchObject(got);
  rig.wait(2_000);
  rig.open(4, `${host}:50002`); // The peer may have been downgraded to 0.6.12 since.
  expect(askIndex(rig, 4, 1, { [addressOf(1)]: OLD })).toMatchObject(refused);
  expect(askIndex(rig, 4, 2, {})).toMatchObject(refused);
  rig.open(6); // This host is not in the peer list.
  expect(askIndex(rig, 6, 1, {})).toMatchObject(refused);
});
