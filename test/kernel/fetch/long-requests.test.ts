/**
 * Tests request sizing. A request covers a few milliseconds of link capacity, provided that the source supports long
 * responses and the memory limits allow it.
 */
import { describe, expect, test } from "vitest";
import type { Limits } from "../../../kernel/config.ts";
import { BLOCK_BYTES } from "../../../kernel/index/packed.ts";
import type { Request } from "../../../kernel/wire/message.ts";
import { IMAGE, open, startedWithPeers } from "../followed.ts";
import { fullBlocks, imageOf, type Rig, sentFrames } from "../rig.ts";

const CLIENT = 2;
const RELEASED = "many-blocks, follow";
const LONG = `${RELEASED}, long-answers`;
const GIGABIT = 125_000; // Bytes per millisecond.

type Asked = { readonly id: number; readonly request: Extract<Request, { type: "GetBlocks" }> };
type Case = { readonly offer?: string; readonly blocks?: number; readonly limits?: Partial<Limits> };

/** Starts a download of one large file from a client that responds to requests in order. */
function fetching(isSwarm: boolean, { offer = LONG, blocks = 3_000, limits = {} }: Case = {}) {
  const rig = startedWithPeers({ peers: isSwarm ? 2 : 0, limits });
  open(rig, CLIENT, "10.9.9.9:40000", offer);
  upload(rig, "a", IMAGE);
  const all = Array.from({ length: blocks }, (_, at) => at);
  rig.prepare(IMAGE, blocks, all);
  const asked: Asked[] = [];
  let [seen, answered, owedMs] = [0, 0, 0];
  /**
   * Delivers `count` responses at the given link speed, and returns the block count of each request that the server
   * sent in the meantime.
   */
  function answer(count: number, bytesPerMs: number): readonly number[] {
    const look = (): void => {
      for (const each of sentFrames(rig.all.slice(seen), CLIENT))
        if (each.kind === "request" && each.request.type === "GetBlocks")
          asked.push({ id: each.id, request: each.request });
      seen = rig.all.length;
    };
    look();
    const before = asked.length;
    for (const end = answered + count; answered < Math.min(end, asked.length); answered++) {
      const { id, request } = asked[answered]!;
      owedMs += (request.blocks.length * BLOCK_BYTES) / bytesPerMs;
      rig.wait(Math.floor(owedMs));
      owedMs %= 1;
      rig.respond(CLIENT, id, fullBlocks(request));
      rig.done(request.blocks.length === 1 ? "write_block" : "write_blocks");
      look();
    }
    return asked.slice(before).map(({ request }) => request.blocks.length);
  }
  return { rig, answer };
}

function upload(rig: Rig, name: string, image: typeof IMAGE): void {
  rig.frame(CLIENT, { kind: "notification", notification: { type: "PublishImage", image } });
  rig.upload(CLIENT, rig.all.length, name, image);
  rig.done("put_promise");
}

describe.each([
  ["on a single server", false],
  ["in a swarm", true],
])("request sizing %s", (_, isSwarm) => {
  test.each([
    { line: "1 Gbit/s", speed: GIGABIT, least: 28, most: 32 },
    { line: "500 Mbit/s", speed: GIGABIT / 2, least: 13, most: 17 },
    { line: "100 Mbit/s", speed: GIGABIT / 10, least: 2, most: 8 },
  ])("requests at most $least to $most blocks at a time on a $line link", ({ speed, least, most }) => {
    const longest = Math.max(...fetching(isSwarm).answer(25, speed));
    expect(longest).toBeGreaterThanOrEqual(least);
    expect(longest).toBeLessThanOrEqual(most);
  });

  test.each([
    ["a client without the long-answers feature", { offer: RELEASED }],
    ["an image of 200 blocks", { blocks: 200 }],
    ["a server with a low total limit on blocks in flight", { limits: { blocksOfAllMax: 80 } }],
  ])("keeps requests short for %s", (_case, given) => {
    expect(Math.max(...fetching(isSwarm, given).answer(20, GIGABIT))).toBeLessThanOrEqual(8);
  });

  test("shortens requests again when the link slows down", () => {
    const { answer } = fetching(isSwarm);
    expect(Math.max(...answer(15, GIGABIT))).toBeGreaterThan(16);
    answer(3, GIGABIT / 200);
    expect(Math.max(...answer(3, GIGABIT / 200))).toBeLessThanOrEqual(8);
  });

  test("shortens requests while a small image is downloading", () => {
    const { rig, answer } = fetching(isSwarm);
    expect(Math.max(...answer(15, GIGABIT))).toBeGreaterThan(16);
    upload(rig, "urgent", imageOf(8));
    const meanwhile = answer(8, GIGABIT);
    expect(meanwhile).not.toEqual([]);
    expect(Math.max(...meanwhile)).toBeLessThanOrEqual(8);
  });
});

test("caches blocks in memory only near the end of a download", () => {
  const { rig, answer } = fetching(true, { blocks: 400 });
  while (rig.node.gc.transfer.fetched.blocks < 130) answer(1, GIGABIT);
  expect(rig.node.downloads.recent.size).toBe(0);
  answer(20, GIGABIT);
  expect(rig.node.downloads.recent.size).toBeGreaterThan(0);
});
