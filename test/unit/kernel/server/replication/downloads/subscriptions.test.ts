/**
 * Tests how servers that download the same image exchange block availability: which neighbours each server subscribes
 * to with `FollowSubscription`, which blocks it requests, and which it announces with `BlockAvailability`.
 */
import { describe, expect, test } from "vitest";
import type { Effect } from "../../../../../../kernel/boundary/effect.ts";
import {
  NEIGHBOURS_MAX,
  selectNeighbours,
} from "../../../../../../kernel/block-scheduling/sources/neighbours.ts";
import type { Address, ConnId, MachineId, VPath } from "../../../../../../kernel/core/model/ids.ts";
import { BLOCK_BYTES } from "../../../../../../kernel/core/index/packed.ts";
import { keyedPrng, nextUint32 } from "../../../../../../kernel/core/base/prng.ts";
import { decodeFrame, encodeFrame } from "../../../../../../kernel/core/wire/messages/frame-codec.ts";
import type {
  BlockAvailability,
  Notification,
} from "../../../../../../kernel/core/wire/messages/message-types.ts";
import { SWARM_IMAGE, acceptConnection, startRigWithPeers, SWARM_VERSION } from "../../../swarm-fixtures.ts";
import { fullBlocksResponse, pathOf, type Rig, sentFrames } from "../../../node-rig.ts";

const CLIENT = 2;
const OFFER = "many-blocks, follow";
const BLOCK_COUNT = 104;
const range = (count: number) => Array.from({ length: count }, (_, at) => at);

describe("neighbour selection", () => {
  const stream = keyedPrng("machines");
  const servers = Array.from({ length: 200 }, () => ({
    machine: Array.from({ length: 4 }, () => nextUint32(stream).toString(16).padStart(8, "0")).join(
      "",
    ) as MachineId,
  }));
  const byMachine = new Map(
    servers.map(({ machine }) => {
      const others = servers.filter((each) => each.machine !== machine);
      return [
        machine,
        new Set(selectNeighbours(machine, others, 2 ** 30).map((each) => each.machine)),
      ] as const;
    }),
  );

  test("gives each server a few neighbours, and the relation is symmetric", () => {
    for (const [machine, chosen] of byMachine) {
      expect(chosen.size).toBeLessThanOrEqual(NEIGHBOURS_MAX);
      expect(chosen.size).toBeGreaterThanOrEqual(NEIGHBOURS_MAX / 2);
      for (const other of chosen) expect(byMachine.get(other)?.has(machine)).toBe(true);
    }
  });

  test("connects all 200 servers within three hops", () => {
    const [first = ""] = byMachine.keys();
    let reached = new Set<string>([first]);
    for (let step = 0; step < 3; step++)
      reached = new Set([
        ...reached,
        ...[...reached].flatMap((each) => [...(byMachine.get(each as MachineId) ?? [])]),
      ]);
    expect(reached.size).toBe(servers.length);
  });

  test("spreads followers evenly if the machine IDs differ only in their last digits", () => {
    const numbered = range(100).map((at) => ({
      machine: (0xabc0 + at).toString(16).padStart(32, "0") as MachineId,
    }));
    const followed = numbered.flatMap((self) =>
      selectNeighbours(
        self.machine,
        numbered.filter((each) => each !== self),
        0,
      ),
    );
    for (const server of numbered) {
      const followers = followed.filter((each) => each === server).length;
      expect(followers).toBeGreaterThanOrEqual(2);
      expect(followers).toBeLessThanOrEqual(6);
    }
  });
});

test.each([
  { type: "PublishImage", image: SWARM_IMAGE },
  { type: "PublishImage", image: SWARM_IMAGE, part: { part: 1, parts: 3 } },
  { type: "Follow", number: 5, ...SWARM_VERSION },
  { type: "Unfollow", number: 5 },
  { type: "Have", number: 5, have: { kind: "whole" } },
  { type: "Have", number: 5, have: { kind: "whole" }, isCompressible: true },
  { type: "Have", number: 5, have: { kind: "blocks", blocks: [0, 70_000, 3] } },
  { type: "Have", number: 5, have: { kind: "bits", from: 16, bits: Uint8Array.of(1, 0, 128) } },
] satisfies readonly Notification[])("round-trips a $type notification", (notification) => {
  expect(decodeFrame(encodeFrame({ kind: "notification", notification }))).toEqual({
    ok: true,
    message: { kind: "notification", notification },
  });
});

test.each([
  { type: "PublishImage", image: SWARM_IMAGE, part: { part: 3, parts: 3 } },
  { type: "PublishImage", image: SWARM_IMAGE, part: { part: 0, parts: 1_000 } },
  { type: "Have", number: 5, have: { kind: "blocks", blocks: [] } },
  { type: "Have", number: 5, have: { kind: "bits", from: 3, bits: Uint8Array.of(1) } },
  { type: "Have", number: 5, have: { kind: "bits", from: 8 * 2 ** 40, bits: Uint8Array.of(1) } },
] satisfies readonly Notification[])(
  "rejects a $type notification with out-of-range numbers",
  (notification) => {
    const decoded = decodeFrame(encodeFrame({ kind: "notification", notification }));
    expect(decoded).toMatchObject({ ok: false, code: "bad_field" });
  },
);

/**
 * Starts a download on a server that has no blocks yet. The client assigns it `part` of the image, and both peers
 * support `follow`.
 */
function startDownload(part = { part: 1, parts: 3 }, blockCount = BLOCK_COUNT, missing = range(blockCount)) {
  const rig = startRigWithPeers();
  acceptConnection(rig, CLIENT, "10.9.9.9:40000", OFFER);
  rig.frame(CLIENT, {
    kind: "notification",
    notification: { type: "PublishImage", image: SWARM_IMAGE, part },
  });
  rig.upload(CLIENT, 1, "a", SWARM_IMAGE);
  rig.done("put_promise");
  const effects = rig.prepare(SWARM_IMAGE, blockCount, missing);
  return { rig, effects, dialled: effects.flatMap((each) => (each.kind === "dial" ? [each] : [])) };
}

function openDialled(rig: Rig, effects: readonly Effect[], at: number) {
  const dial = effects.filter((each) => each.kind === "dial")[at];
  if (dial?.kind !== "dial") throw new Error("the server must dial a peer");
  const opened = rig.feed({
    kind: "conn_open",
    conn: dial.conn,
    address: dial.address,
    side: "dialled",
    offer: OFFER,
  });
  const follow = notificationsOf(opened, dial.conn).find(({ type }) => type === "Follow");
  if (follow?.type !== "Follow") throw new Error("the server must send Follow to the peer");
  return { conn: dial.conn, number: follow.number, follow };
}

function notificationsOf(effects: readonly Effect[], conn: number): readonly Notification[] {
  return sentFrames(effects, conn).flatMap((each) =>
    each.kind === "notification" ? [each.notification] : [],
  );
}

function requestedBlocks(effects: readonly Effect[], conn: number): readonly number[] {
  return sentFrames(effects, conn).flatMap((each) =>
    each.kind === "request" && each.request.type === "GetBlocks" ? each.request.blocks : [],
  );
}

const sendHave = (rig: Rig, conn: number, number: number, have: BlockAvailability) =>
  rig.frame(conn, { kind: "notification", notification: { type: "Have", number, have } });

test("a downloading server requests its own share of blocks from the client, and other blocks from the neighbours that announce them", () => {
  const { rig, effects } = startDownload();
  expect(requestedBlocks(effects, CLIENT)).toHaveLength(16); // These come from its third of the image.
  const { conn, number, follow } = openDialled(rig, effects, 0);
  expect(follow).toEqual({ type: "Follow", number, ...SWARM_VERSION });
  expect(requestedBlocks(rig.wait(20), conn)).toEqual([]); // The neighbour has announced nothing yet.
  const requested = requestedBlocks(sendHave(rig, conn, number, { kind: "blocks", blocks: [90, 91] }), conn);
  expect(requested.toSorted((a, b) => a - b)).toEqual([90, 91]);
});

test("requests a short run of missing blocks in a large image from a neighbour as soon as it is complete", () => {
  const missing = range(300).map((at) => 100_000 + at);
  const { rig, effects } = startDownload(undefined, 200_000, missing);
  const { conn, number } = openDialled(rig, effects, 0);
  expect(requestedBlocks(sendHave(rig, conn, number, { kind: "whole" }), conn)).not.toEqual([]);
});

test("requests a block from another neighbour when the first one returns an error", () => {
  const { rig, effects } = startDownload();
  const first = openDialled(rig, effects, 0);
  const second = openDialled(rig, effects, 1);
  sendHave(rig, first.conn, first.number, { kind: "blocks", blocks: [90] });
  sendHave(rig, second.conn, second.number, { kind: "blocks", blocks: [90] });
  const next = rig.respond(first.conn, 1, { type: "Error", text: "block not found" });
  expect(requestedBlocks(next, second.conn)).toEqual([90]);
});

test("sends a new follower a bitmap of its stored blocks, then announces each new block", () => {
  const { rig, effects } = startDownload();
  const [blockRequest] = sentFrames(effects, CLIENT).filter(({ kind }) => kind === "request");
  if (blockRequest?.kind !== "request") throw new Error("the server must request blocks from the client");
  const follower = 4;
  rig.feed({
    kind: "conn_open",
    conn: follower as ConnId,
    address: "10.0.0.1:50000" as Address,
    side: "accepted",
    offer: OFFER,
  });
  const follow: Notification = { type: "Follow", number: 9, ...SWARM_VERSION };
  const first = notificationsOf(
    rig.frame(follower, { kind: "notification", notification: follow }),
    follower,
  );
  expect(first).toEqual([
    { type: "Have", number: 9, have: { kind: "bits", from: 0, bits: new Uint8Array(0) } },
  ]);
  rig.respond(CLIENT, blockRequest.id, fullBlocksResponse(blockRequest.request));
  const [announced] = notificationsOf(rig.done("write_blocks"), follower);
  expect(announced).toMatchObject({ type: "Have", number: 9, have: { kind: "blocks" } });
  const blocks = announced?.type === "Have" && announced.have.kind === "blocks" ? announced.have.blocks : [];
  const again = notificationsOf(
    rig.frame(follower, { kind: "notification", notification: follow }),
    follower,
  );
  const bits = new Uint8Array(Math.ceil(BLOCK_COUNT / 8));
  for (const block of blocks) bits[block >> 3] = (bits[block >> 3] ?? 0) | (1 << (block & 7));
  expect(again).toEqual([{ type: "Have", number: 9, have: { kind: "bits", from: 0, bits } }]);
});

test("ignores a Follow from an unlisted host, whichever features it offers", () => {
  const { rig } = startDownload();
  rig.feed({
    kind: "conn_open",
    conn: 6 as ConnId,
    address: "10.9.9.9:50000" as Address,
    side: "accepted",
    offer: OFFER,
  });
  const follow: Notification = { type: "Follow", number: 1, ...SWARM_VERSION };
  rig.frame(6, { kind: "notification", notification: follow });
  expect(rig.node.downloads.subscriptions.incoming.size).toBe(0);
});

test("a downloading server requests blocks outside its own share from the client when no peer has them", () => {
  const { rig, effects } = startDownload({ part: 0, parts: 2 });
  const requested = new Set<number>();
  const respondToAll = (from: readonly Effect[]): void => {
    for (const each of sentFrames(from, CLIENT)) {
      if (each.kind !== "request" || each.request.type !== "GetBlocks") continue;
      for (const block of each.request.blocks) requested.add(block);
      const emitted = rig.respond(CLIENT, each.id, fullBlocksResponse(each.request));
      respondToAll([...emitted, ...rig.done("write_blocks")]);
    }
  };
  respondToAll(effects);
  expect(requested.size).toBeLessThan(BLOCK_COUNT);
  for (let round = 0; round < 40; round++) respondToAll(rig.wait(250));
  expect(requested.size).toBe(BLOCK_COUNT);
});

test("requests more blocks at a time when latency is high", () => {
  const lengthsWith = (latencyMs: number): readonly number[] => {
    const { rig, effects } = startDownload({ part: 0, parts: 1 });
    const requested: number[] = [];
    const lengths: number[] = [];
    let waiting = sentFrames(effects, CLIENT);
    while (waiting.length > 0) {
      const emitted = [...rig.wait(latencyMs)];
      for (const each of waiting) {
        if (each.kind !== "request" || each.request.type !== "GetBlocks") continue;
        requested.push(...each.request.blocks);
        lengths.push(each.request.blocks.length);
        emitted.push(
          ...rig.respond(CLIENT, each.id, fullBlocksResponse(each.request)),
          ...rig.done("write_blocks"),
        );
      }
      waiting = sentFrames(emitted, CLIENT);
    }
    expect(requested.toSorted((a, b) => a - b)).toEqual(range(BLOCK_COUNT));
    return lengths;
  };
  expect(Math.max(...lengthsWith(1))).toBe(2);
  const slow = lengthsWith(150);
  expect(slow[0]).toBe(2);
  expect(Math.max(...slow)).toBe(8);
});

test("a busy server announces a block that few peers have to only some followers, and to the rest once it is idle", () => {
  const { rig, effects } = startDownload({ part: 0, parts: 1 });
  const blockRequests = sentFrames(effects, CLIENT).flatMap((each) =>
    each.kind === "request" ? [each] : [],
  );
  const followers = [4, 6];
  for (const conn of followers) {
    const address = `10.0.0.1:${50_000 + conn}` as Address;
    rig.feed({ kind: "conn_open", conn: conn as ConnId, address, side: "accepted", offer: OFFER });
    rig.frame(conn, {
      kind: "notification",
      notification: { type: "Follow", number: conn, ...SWARM_VERSION },
    });
  }
  const announcedBlocks = (from: readonly Effect[]): readonly (readonly number[])[] =>
    followers.map((conn) =>
      notificationsOf(from, conn).flatMap((each) =>
        each.type === "Have" && each.have.kind === "blocks" ? each.have.blocks : [],
      ),
    );
  const deliverNextBlocks = (): readonly (readonly number[])[] => {
    const blockRequest = blockRequests.shift();
    if (blockRequest !== undefined)
      rig.respond(CLIENT, blockRequest.id, fullBlocksResponse(blockRequest.request));
    return announcedBlocks([...rig.done("write_blocks"), ...rig.wait(20)]);
  };
  const [first = [], same] = deliverNextBlocks();
  expect([first.length, same]).toEqual([2, first]);
  for (const id of [1, 2, 3])
    rig.request(4, id, { type: "GetBlocks", image: SWARM_IMAGE, path: pathOf("a"), blocks: first });
  const [some = [], others = []] = deliverNextBlocks();
  expect(some.length + others.length).toBe(2);
  rig.feed({ kind: "sent", conn: 4 as ConnId });
  const both = [...some, ...others].toSorted((a, b) => a - b);
  expect(announcedBlocks(rig.wait(5)).map((announced) => announced.toSorted((a, b) => a - b))).toEqual([
    both,
    both,
  ]);
});

test("serves blocks from memory after the write buffer has been transferred to the disk thread", () => {
  const { rig, effects } = startDownload();
  const blockRequest = sentFrames(effects, CLIENT).find((each) => each.kind === "request");
  if (blockRequest?.kind !== "request" || blockRequest.request.type !== "GetBlocks")
    throw new Error("the server must request blocks");
  const response = fullBlocksResponse(blockRequest.request);
  if (response.type === "GetBlocks") response.data.fill(7);
  rig.respond(CLIENT, blockRequest.id, response);
  const written = rig.pending.find(({ request }) => request.kind === "write_blocks")?.request;
  if (written?.kind !== "write_blocks") throw new Error("the server must write the blocks");
  structuredClone(written.bytes, { transfer: [written.bytes.buffer as ArrayBuffer] });
  rig.done("write_blocks");
  const [follower, { blocks }] = [4, blockRequest.request];
  const address = "10.0.0.1:50000" as Address;
  rig.feed({ kind: "conn_open", conn: follower as ConnId, address, side: "accepted", offer: OFFER });
  const served = sentFrames(
    rig.request(follower, 1, { type: "GetBlocks", image: SWARM_IMAGE, path: pathOf("a"), blocks }),
    follower,
  );
  expect(served).toHaveLength(1);
  expect(served[0]).toMatchObject({ kind: "response", response: { type: "GetBlocks" } });
  const [first] = served;
  const data = first?.kind === "response" && first.response.type === "GetBlocks" ? first.response.data : null;
  expect(data?.length).toBe(blocks.length * BLOCK_BYTES);
  expect(data?.every((byte) => byte === 7)).toBe(true);
});

test("announces a large set of blocks as bitmaps of at most 524,288 blocks each", () => {
  const { rig } = startDownload();
  const follower = 4;
  const address = "10.0.0.1:50000" as Address;
  rig.feed({ kind: "conn_open", conn: follower as ConnId, address, side: "accepted", offer: OFFER });
  const follow: Notification = { type: "Follow", number: 9, ...SWARM_VERSION };
  const [download] = rig.node.downloads.running.values();
  if (download === undefined) throw new Error("the download must be running");
  download.stored = new Uint8Array(100_000).fill(0xff);
  const effects = rig.frame(follower, { kind: "notification", notification: follow });
  const announced = notificationsOf(effects, follower).flatMap((each) =>
    each.type === "Have" && each.have.kind === "bits" ? [[each.have.from, each.have.bits.length]] : [],
  );
  expect(announced).toEqual([
    [0, 65_536],
    [524_288, 34_464],
  ]);
});

test("a server ignores a `Follow` notification for a path that cannot hold an image, and does not crash", () => {
  const { rig } = startDownload();
  const conn = 8 as ConnId;
  rig.feed({ kind: "conn_open", conn, address: "10.0.0.1:50000" as Address, side: "accepted", offer: OFFER });
  const follow: Notification = { type: "Follow", number: 1, ...SWARM_VERSION, path: "/site" as VPath };
  expect(sentFrames(rig.frame(8, { kind: "notification", notification: follow }), 8)).toEqual([]);
});

test("probes silent neighbours less often the longer it waits for them", () => {
  const { rig, effects } = startDownload();
  const conns = [0, 1].map((at) => openDialled(rig, effects, at).conn);
  rig.feed({ kind: "conn_closed", conn: CLIENT as ConnId, why: "closed" });
  let probes = 0;
  for (let tick = 0; tick < 120; tick++) {
    const out = rig.wait(250);
    for (const conn of conns)
      for (const frame of sentFrames(out, conn)) {
        if (frame.kind !== "request" || !frame.request.type.startsWith("GetBlock")) continue;
        probes += 1;
        rig.respond(conn, frame.id, { type: "Error", text: "block not found" });
      }
  }
  expect(probes).toBeGreaterThan(5);
  expect(probes).toBeLessThan(25);
});
