/**
 * Tests request sizing. A request covers a few milliseconds of link capacity, provided that the source supports long
 * responses and the memory limits allow it.
 */
import { describe, expect, test } from "vitest";
import type { Limits } from "../../../../../kernel/boundary/config.ts";
import { BLOCK_BYTES } from "../../../../../kernel/core/index/packed.ts";
import type { Request } from "../../../../../kernel/core/wire/messages/message-types.ts";
import { SWARM_IMAGE, acceptConnection, startRigWithPeers } from "../../swarm-fixtures.ts";
import { fullBlocksResponse, imageOf, type Rig, sentFrames } from "../../node-rig.ts";

const CLIENT = 2;
const BASIC_FEATURES = "many-blocks, follow";
const LONG_RESPONSE_FEATURES = `${BASIC_FEATURES}, long-answers`;
const GIGABIT_BYTES_PER_MS = 125_000; // Bytes per millisecond.

type SentRequest = { readonly id: number; readonly request: Extract<Request, { type: "GetBlocks" }> };
type DownloadOptions = {
  readonly offer?: string;
  readonly blocks?: number;
  readonly limits?: Partial<Limits>;
};

/** Starts a download of one large file from a client that responds to requests in order. */
function startDownload(
  isSwarm: boolean,
  { offer = LONG_RESPONSE_FEATURES, blocks = 3_000, limits = {} }: DownloadOptions = {},
) {
  const rig = startRigWithPeers({ peers: isSwarm ? 2 : 0, limits });
  acceptConnection(rig, CLIENT, "10.9.9.9:40000", offer);
  upload(rig, "a", SWARM_IMAGE);
  const all = Array.from({ length: blocks }, (_, at) => at);
  rig.prepare(SWARM_IMAGE, blocks, all);
  const requests: SentRequest[] = [];
  let [seen, responded, carryMs] = [0, 0, 0];
  /**
   * Delivers `count` responses at the given link speed, and returns the block count of each request that the server
   * sent in the meantime.
   */
  function respond(count: number, bytesPerMs: number): readonly number[] {
    const collectRequests = (): void => {
      for (const each of sentFrames(rig.all.slice(seen), CLIENT))
        if (each.kind === "request" && each.request.type === "GetBlocks")
          requests.push({ id: each.id, request: each.request });
      seen = rig.all.length;
    };
    collectRequests();
    const before = requests.length;
    for (const end = responded + count; responded < Math.min(end, requests.length); responded++) {
      const { id, request } = requests[responded]!;
      carryMs += (request.blocks.length * BLOCK_BYTES) / bytesPerMs;
      rig.wait(Math.floor(carryMs));
      carryMs %= 1;
      rig.respond(CLIENT, id, fullBlocksResponse(request));
      rig.done(request.blocks.length === 1 ? "write_block" : "write_blocks");
      collectRequests();
    }
    return requests.slice(before).map(({ request }) => request.blocks.length);
  }
  return { rig, answer: respond };
}

function upload(rig: Rig, name: string, image: typeof SWARM_IMAGE): void {
  rig.frame(CLIENT, { kind: "notification", notification: { type: "PublishImage", image } });
  rig.upload(CLIENT, rig.all.length, name, image);
  rig.done("put_promise");
}

describe.each([
  ["on a single server", false],
  ["in a swarm", true],
])("request sizing %s", (_, isSwarm) => {
  test.each([
    { line: "1 Gbit/s", speed: GIGABIT_BYTES_PER_MS, least: 28, most: 32 },
    { line: "500 Mbit/s", speed: GIGABIT_BYTES_PER_MS / 2, least: 13, most: 17 },
    { line: "100 Mbit/s", speed: GIGABIT_BYTES_PER_MS / 10, least: 2, most: 8 },
  ])(
    "the largest block request on a $line link has between $least and $most blocks",
    ({ speed, least, most }) => {
      const longest = Math.max(...startDownload(isSwarm).answer(25, speed));
      expect(longest).toBeGreaterThanOrEqual(least);
      expect(longest).toBeLessThanOrEqual(most);
    },
  );

  test.each([
    ["a client without the long-answers feature", { offer: BASIC_FEATURES }],
    ["an image of 200 blocks", { blocks: 200 }],
    ["a server with a low total limit on blocks in flight", { limits: { blocksOfAllMax: 80 } }],
  ])("a server requests at most 8 blocks at a time for %s", (_case, options) => {
    expect(Math.max(...startDownload(isSwarm, options).answer(20, GIGABIT_BYTES_PER_MS))).toBeLessThanOrEqual(
      8,
    );
  });

  test("a server goes back to requesting few blocks at a time when the link slows down", () => {
    const { answer: respond } = startDownload(isSwarm);
    expect(Math.max(...respond(15, GIGABIT_BYTES_PER_MS))).toBeGreaterThan(16);
    respond(3, GIGABIT_BYTES_PER_MS / 200);
    expect(Math.max(...respond(3, GIGABIT_BYTES_PER_MS / 200))).toBeLessThanOrEqual(8);
  });

  test("a large download requests fewer blocks at a time while a small image is also downloading", () => {
    const { rig, answer: respond } = startDownload(isSwarm);
    expect(Math.max(...respond(15, GIGABIT_BYTES_PER_MS))).toBeGreaterThan(16);
    upload(rig, "urgent", imageOf(8));
    const meanwhile = respond(8, GIGABIT_BYTES_PER_MS);
    expect(meanwhile).not.toEqual([]);
    expect(Math.max(...meanwhile)).toBeLessThanOrEqual(8);
  });
});

test("caches blocks in memory only near the end of a download", () => {
  const { rig, answer: respond } = startDownload(true, { blocks: 400 });
  while (rig.node.gc.transfer.fetched.blocks < 130) respond(1, GIGABIT_BYTES_PER_MS);
  expect(rig.node.downloads.recent.size).toBe(0);
  respond(20, GIGABIT_BYTES_PER_MS);
  expect(rig.node.downloads.recent.size).toBeGreaterThan(0);
});
