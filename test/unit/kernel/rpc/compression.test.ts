/** Tests the decisions of the `compression` feature: which responses are decompressed, and which level is requested. */
import { describe, expect, test } from "vitest";
import { DEFAULT_LIMITS } from "../../../../kernel/boundary/config.ts";
import type { Effect } from "../../../../kernel/boundary/effect.ts";
import { FEATURES } from "../../../../kernel/core/features/feature.ts";
import type { Address, ConnId, ImageId, MonoMs, VPath } from "../../../../kernel/core/model/ids.ts";
import { decodeFrame, encodeFrame } from "../../../../kernel/core/wire/messages/frame-codec.ts";
import type { Request, ResponseMessage } from "../../../../kernel/core/wire/messages/message-types.ts";
import {
  compressionLevelFor,
  handleDecompressed,
  receiveResponse,
  recordRequestArrival,
  responseMessageOf,
  type ResponsePolicy,
  setSendLevel,
} from "../../../../kernel/rpc/compression.ts";
import {
  completeRpcRequest,
  createConnectionTable,
  handleConnClosed,
  handleConnOpened,
  sendRpcMessage,
  sendRpcRequest,
} from "../../../../kernel/rpc/connections.ts";

const CONN = 2 as ConnId;
const MIB = 1024 * 1024;
const IMAGE = "ab".repeat(32) as ImageId;
const GET_BLOCKS: Request = { type: "GetBlocks", image: IMAGE, path: "/site/a" as VPath, blocks: [0] };
const GET_INDEX: Request = { type: "GetIndex", image: IMAGE, hint: null };
const at = (ms: number): MonoMs => ms as MonoMs;

function blocks(bytes: number) {
  return { type: "GetBlocks", given: Uint8Array.of(1), data: new Uint8Array(bytes) } as const;
}

function blocksMessage(id: number, wireBytes: number, length: number | null, heldMs = 0): ResponseMessage {
  return {
    kind: "response",
    id,
    response: blocks(wireBytes),
    encoding: { heldMs, decompressedBytes: length },
  };
}

function connect(offer = "many-blocks, compression", policy: ResponsePolicy<string> = {}, host = "10.0.0.1") {
  const table = createConnectionTable<string>(DEFAULT_LIMITS, FEATURES);
  const out: Effect[] = [];
  const address = `${host}:1` as Address;
  handleConnOpened(table, { kind: "conn_open", conn: CONN, address, side: "accepted", offer }, at(0), out);
  let id = 0;
  let now = 0;
  const request = (message = GET_BLOCKS): number => {
    sendRpcRequest(table, CONN, message, at(Infinity), "tag", out, at(now));
    return ++id;
  };
  const receive = (message: ResponseMessage) => receiveResponse(table, CONN, message, policy, at(now), out);
  return {
    table,
    out,
    request,
    receive,
    /** Transfers responses of 256 KiB, one at a time, over a link of this speed. */
    transfer: (mib: number, mbitPerSecond: number, heldMs = 0): void => {
      for (let each = 0; each < 4 * mib; each++) {
        const sent = request();
        now += heldMs + MIB / 4 / (mbitPerSecond * 125);
        receive(blocksMessage(sent, MIB / 4, null, heldMs));
        completeRpcRequest(table, CONN, sent);
      }
    },
    decompressions: () => out.filter((effect) => effect.kind === "decompress"),
    /** Returns the levels that have been requested from the responder, in order. */
    levels: () =>
      out.flatMap((effect) => {
        const decoded = effect.kind === "send_frame" ? decodeFrame(effect.bytes) : null;
        const message = decoded?.ok === true ? decoded.message : null;
        return message?.kind === "notification" && message.notification.type === "Compression"
          ? [message.notification.level]
          : [];
      }),
  };
}

describe("the wire format", () => {
  test("round-trips the encoding of a response", () => {
    for (const message of [blocksMessage(1, 10, 1_000, 7), blocksMessage(1, 10, null)])
      expect(decodeFrame(encodeFrame(message))).toEqual({ ok: true, message });
  });

  test.each([
    ["exceeds the longest response", 4 * MIB + 1],
    ["does not exceed the compressed data", 10],
  ])("rejects a declared length that %s", (_, length) => {
    expect(decodeFrame(encodeFrame(blocksMessage(1, 10, length)))).toMatchObject({
      code: "bad_field",
      about: { kind: "response", id: 1 },
    });
  });
});

describe("the responder", () => {
  test("starts at the highest level, follows the requester, and never exceeds the highest level", () => {
    const { table } = connect();
    const levels = [null, 1, 0, 11].map((level) => {
      if (level !== null) setSendLevel(table, CONN, level);
      return compressionLevelFor(table, CONN, blocks(1_000));
    });
    expect(levels).toEqual([5, 1, 0, 5]);
  });

  test("compresses under a low upload-rate even if the link is fast", () => {
    const { table } = connect();
    setSendLevel(table, CONN, 0);
    expect(compressionLevelFor(table, CONN, blocks(1_000), 1_000_000)).toBe(5);
  });

  test("sends neither compressed data nor new fields to a peer without the feature", () => {
    const { table } = connect("many-blocks");
    expect(compressionLevelFor(table, CONN, blocks(1_000), 1_000_000)).toBe(0);
    expect(responseMessageOf(table, CONN, 1, blocks(1_000), null, at(5))).not.toHaveProperty("encoding");
  });

  test("reports how long it held a request, and forgets the request once it has responded", () => {
    const { table, out } = connect();
    recordRequestArrival(table, CONN, 1, at(10));
    const message = responseMessageOf(
      table,
      CONN,
      1,
      blocks(1_000),
      { bytes: new Uint8Array(30), length: 1_000 },
      at(52),
    );
    expect(message).toEqual(blocksMessage(1, 30, 1_000, 42));
    sendRpcMessage(table, CONN, message, out);
    expect(table.conns.get(CONN)?.compression.arrivals.size).toBe(0);
  });
});

describe("the requester", () => {
  test("delivers the decompressed data together with its size on the link", () => {
    const { table, out, request, receive, decompressions } = connect();
    receive(blocksMessage(request(), 30, 1_000));
    receive(blocksMessage(1, 30, 1_000)); // a duplicate
    expect(decompressions()).toMatchObject([{ length: 1_000 }]);
    const event = {
      kind: "decompressed",
      op: decompressions()[0]!.op,
      bytes: new Uint8Array(1_000),
    } as const;
    expect(handleDecompressed(table, event, out)).toMatchObject({ response: blocks(1_000), wireBytes: 30 });
  });

  test.each<[string, ReturnType<typeof connect>, Request]>([
    ["has another length than the index gives", connect(undefined, { expectedBytes: () => 999 }), GET_BLOCKS],
    ["has another type than its request", connect(), GET_INDEX],
    ["comes from a peer without the feature", connect("many-blocks"), GET_BLOCKS],
  ])("fails a response that %s, without decompressing it", (_, peer, request) => {
    expect(peer.receive(blocksMessage(peer.request(request), 30, 1_000))).toMatchObject({
      code: "bad_compression",
    });
    expect(peer.decompressions()).toEqual([]);
  });

  test("does not decompress a response that it has not requested", () => {
    const { receive, decompressions } = connect();
    expect(receive(blocksMessage(7, 30, 1_000))).toEqual({ kind: "none" });
    expect(decompressions()).toEqual([]);
  });

  test("turns compression off permanently after an invalid stream", () => {
    const { table, out, request, receive, decompressions, transfer, levels } = connect();
    receive(blocksMessage(request(), 30, 1_000));
    const event = { kind: "decompressed", op: decompressions()[0]!.op, bytes: null } as const;
    expect(handleDecompressed(table, event, out)).toMatchObject({ kind: "failed", code: "bad_compression" });
    transfer(2, 10);
    expect(levels()).toEqual([0]);
  });

  test("limits the indexes that are being decompressed, and frees their budget after the connection has closed", () => {
    const { table, out, request, receive, decompressions } = connect();
    const response = { type: "GetIndex", data: new Uint8Array(30) } as const;
    const encoding = { heldMs: 0, decompressedBytes: 100 * MIB };
    const outcomes = [1, 2].map(() =>
      receive({ kind: "response", id: request(GET_INDEX), response, encoding }),
    );
    expect(outcomes).toMatchObject([{ kind: "none" }, { code: "busy" }]);
    handleConnClosed(table, CONN, at(1));
    const event = { kind: "decompressed", op: decompressions()[0]!.op, bytes: new Uint8Array(1) } as const;
    expect(handleDecompressed(table, event, out)).toEqual({ kind: "none" });
    expect(table.decompression.bytes).toBe(0);
  });

  test.each([
    [50, []],
    [300, [2]],
    [600, [1]],
    [10_000, [0]],
  ])("requests the level for a link of %d Mbit/s, however slow the responder is", (mbit, expected) => {
    for (const heldMs of [0, 200]) {
      const { transfer, levels } = connect();
      transfer(4, mbit, heldMs);
      expect(levels()).toEqual(expected);
    }
  });

  test("raises the level when the link becomes much slower, but not when it fluctuates around a threshold", () => {
    const { transfer, levels } = connect();
    for (const mbit of [900, 600, 900, 600]) transfer(8, mbit);
    expect(levels()).toEqual([0]);
    transfer(16, 20);
    expect(levels().at(-1)).toBe(5);
  });

  test("on loopback, one fast response among delayed ones turns compression off, but a slow tunnel keeps it", () => {
    const { transfer, levels } = connect(undefined, {}, "127.0.0.1");
    transfer(2, 50);
    expect(levels()).toEqual([]);
    transfer(0.25, 1_000);
    transfer(2, 50);
    expect(levels()).toEqual([0]);
  });

  test("keeps compressing a fast link that has a speed limit", () => {
    const { transfer, levels } = connect(undefined, { speedLimit: () => 25_000 });
    transfer(4, 10_000);
    expect(levels()).toEqual([2]);
  });
});
