/** Many blocks in one question: only of holders that offer it, bounded, and right also where a part is missing. */
import { expect, test } from "vitest";
import type { Effect } from "../../../kernel/effect.ts";
import type { Event } from "../../../kernel/event.ts";
import type { Address, ConnId } from "../../../kernel/ids.ts";
import { BLOCK_BYTES } from "../../../kernel/index/packed.ts";
import { BLOCKS_ANSWER_BYTES_MAX } from "../../../kernel/wire/limits.ts";
import type { Request } from "../../../kernel/wire/message.ts";
import {
  createRig,
  found,
  hashOfNumber,
  imageOf,
  pathOf,
  promised,
  type Rig,
  sentFrames,
  stateOf,
  WALL,
} from "../rig.ts";

const TOGETHER = BLOCKS_ANSWER_BYTES_MAX / BLOCK_BYTES;
const IMAGE = imageOf(7);
const all = (count: number) => Array.from({ length: count }, (_, at) => at);

function asked(effects: readonly Effect[]): readonly { readonly id: number; readonly request: Request }[] {
  return sentFrames(effects, 2).flatMap((each) =>
    each.kind === "request" ? [{ id: each.id, request: each.request }] : [],
  );
}

/** A client that speaks it has uploaded an image of large blocks; what its first questions were. */
function fetching(count: number) {
  const rig = createRig();
  rig.start();
  open(rig, 2);
  rig.frame(2, { kind: "notification", notification: { type: "PublishImage", image: IMAGE } });
  rig.upload(2, 1, "a", IMAGE);
  rig.done("put_promise");
  return { rig, questions: asked(rig.prepare(IMAGE, count, all(count))) };
}

function open(rig: Rig, conn: number, offer = "many-blocks"): void {
  const event: Event = {
    kind: "conn_open",
    conn: conn as ConnId,
    address: "10.9.9.9:40000" as Address,
    side: "accepted",
    offer,
  };
  rig.feed(event);
}

const data = (count: number) => new Uint8Array(count * BLOCK_BYTES);

test("a client that offers it is asked for neighbours together, as many as an answer may have", () => {
  const { questions } = fetching(20);
  expect(questions.map(({ request }) => request)).toEqual([
    { type: "GetBlocks", image: IMAGE, path: pathOf("a"), blocks: all(TOGETHER) },
    { type: "GetBlocks", image: IMAGE, path: pathOf("a"), blocks: all(16).slice(TOGETHER) },
  ]);
});

test("a client that offers nothing is asked for one after the other", () => {
  const rig = promised(IMAGE);
  const questions = asked(rig.prepare(IMAGE, 20, all(20)));
  expect(new Set(questions.map(({ request }) => request.type))).toEqual(new Set(["GetBlock"]));
});

test("what came is written by one request, and the image is committed", () => {
  const { rig, questions } = fetching(TOGETHER);
  rig.respond(2, questions[0]!.id, { type: "GetBlocks", given: Uint8Array.of(0xff), data: data(TOGETHER) });
  const written = rig.pending.find(({ request }) => request.kind === "write_blocks")?.request;
  expect(written).toMatchObject({ offsets: all(TOGETHER).map((at) => at * BLOCK_BYTES) });
  rig.done("write_blocks");
  expect(rig.pending.map(({ request }) => request.kind)).toContain("commit");
  expect(rig.node.chores.transfer.fetched).toEqual({ bytes: BLOCKS_ANSWER_BYTES_MAX, blocks: TOGETHER });
});

test("what a client left out is asked for one by one", () => {
  const { rig, questions } = fetching(TOGETHER);
  const answer = { type: "GetBlocks", given: Uint8Array.of(0b0011_1111), data: data(6) } as const;
  const next = asked(rig.respond(2, questions[0]!.id, answer));
  const hashes = next.map(({ request }) => (request.type === "GetBlock" ? request.hash : request.type));
  expect(hashes).toEqual([hashOfNumber(6), hashOfNumber(7)]);
});

test("a client that refuses them together is asked at once for one by one", () => {
  const { rig, questions } = fetching(TOGETHER);
  const next = asked(rig.respond(2, questions[0]!.id, { type: "Error", text: "CantReadBlock" }));
  expect(next).toHaveLength(TOGETHER);
  expect(new Set(next.map(({ request }) => request.type))).toEqual(new Set(["GetBlock"]));
});

test("an answer of another length than its blocks is refused whole", () => {
  const { rig, questions } = fetching(TOGETHER);
  rig.respond(2, questions[0]!.id, { type: "GetBlocks", given: Uint8Array.of(0xff), data: data(7) });
  expect(rig.pending.some(({ request }) => request.kind === "write_blocks")).toBe(false);
  expect(rig.all).toContainEqual(expect.objectContaining({ kind: "trace", mark: "block_refused" }));
});

test("of bytes with one wrong block all are wanted again, and the client is left alone for a while", () => {
  const { rig, questions } = fetching(TOGETHER);
  rig.respond(2, questions[0]!.id, { type: "GetBlocks", given: Uint8Array.of(0xff), data: data(TOGETHER) });
  rig.disk("write_blocks", { ok: false, code: "block_hash_mismatch", detail: "/file" });
  expect(asked(rig.wait(500))).toEqual([]);
  const [next] = asked(rig.wait(600)); // two of them are meanwhile asked of servers that may have them
  expect(next?.request).toMatchObject({ type: "GetBlocks", blocks: all(TOGETHER).slice(2) });
});

test("a server gives those that it has, up to the first that its disk cannot read", () => {
  const rig = createRig();
  rig.start();
  open(rig, 2);
  rig.upload(2, 1, "a", IMAGE);
  rig.done("put_promise");
  rig.prepare(IMAGE, 5, [1]);
  const ask = { type: "GetBlocks", image: IMAGE, path: pathOf("a"), blocks: [0, 1, 2, 9, 4] } as const;
  rig.request(2, 9, ask);
  const read = rig.pending.find(({ request }) => request.kind === "read_blocks")?.request;
  expect(read).toMatchObject({ offsets: [0, 2, 4].map((at) => at * BLOCK_BYTES) });
  const [answer] = sentFrames(rig.done("read_blocks", { kind: "bytes", bytes: data(2) }), 2);
  const given = Uint8Array.of(0b101);
  expect(answer).toMatchObject({ id: 9, response: { type: "GetBlocks", given } });
  expect(answer).toHaveProperty("response.data.length", 2 * BLOCK_BYTES);
  const [refusal] = sentFrames(rig.request(2, 10, { ...ask, blocks: [1] }), 2);
  expect(refusal).toMatchObject({ id: 10, response: { type: "Error", text: "block not found" } });
  const [other] = sentFrames(rig.request(2, 11, { ...ask, image: imageOf(8) }), 2);
  expect(other).toMatchObject({ id: 11, response: { type: "Error", text: "block not found" } });
});

test.each([
  ["many-blocks", 8],
  ["many-blocks, long-answers", 32],
])("a server answers a side that offers %s with at most %i large blocks", (offer, count) => {
  const rig = createRig();
  rig.start();
  open(rig, 2, offer);
  rig.upload(2, 1, "a", IMAGE);
  rig.done("put_promise");
  rig.prepare(IMAGE, 41, [40]);
  rig.request(2, 9, { type: "GetBlocks", image: IMAGE, path: pathOf("a"), blocks: all(40) });
  const read = rig.pending.find(({ request }) => request.kind === "read_blocks")?.request;
  expect(read).toMatchObject({ offsets: all(count).map((at) => at * BLOCK_BYTES) });
  expect(rig.node.serving.credit.strangers).toBe(count * BLOCK_BYTES);
});

test("a server that has another version of the path is asked again, for the block of that hash", () => {
  const rig = createRig({ peers: 1 });
  const promise = { state: stateOf(IMAGE, WALL), stage: "s1", mode: "replace" } as const;
  rig.start([found(pathOf("a"), null, { promised: promise })]);
  rig.prepare(IMAGE, 1, [0]);
  for (let round = 0; !rig.all.some(({ kind }) => kind === "dial") && round < 10; round++) rig.wait(300);
  const dialled = rig.all.find((each) => each.kind === "dial");
  if (dialled?.kind !== "dial") throw new Error("no server is asked");
  const { conn, address } = dialled;
  let effects = rig.feed({ kind: "conn_open", conn, address, side: "dialled", offer: "many-blocks" });
  const types: string[] = [];
  for (let round = 0; round < 20; round++) {
    effects = [...effects, ...rig.wait(300)];
    for (let turn = 0; turn < 3; turn++) {
      const next = sentFrames(effects, conn).find(
        (each) => each.kind === "request" && each.request.type.startsWith("GetBlock"),
      );
      if (next?.kind !== "request") break;
      types.push(next.request.type);
      effects = rig.respond(conn, next.id, { type: "Error", text: "block not found" });
    }
  }
  expect(types.slice(0, 5)).toEqual(["GetBlock", "GetBlocks", "GetBlock", "GetBlock", "GetBlock"]);
});
