/**
 * Tests the long-lived reader that mounts use: batched block requests, modification times, and opening a version from a
 * cached index.
 */
import { blake2b } from "@noble/hashes/blake2.js";
import { describe, expect, test } from "vitest";
import type { Effect } from "../../../../../kernel/boundary/effect.ts";
import type { Event } from "../../../../../kernel/boundary/event.ts";
import type { Features } from "../../../../../kernel/core/features/feature.ts";
import type {
  Address,
  ConnId,
  Digest,
  ImageId,
  MonoMs,
  UnixMs,
  VPath,
} from "../../../../../kernel/core/model/ids.ts";
import { addDirectory, addFile, build, createBuilder } from "../../../../../kernel/core/index/builder.ts";
import type { PackedIndex } from "../../../../../kernel/core/index/packed.ts";
import {
  createReader,
  type OpenedIndex,
  openedIndexOf,
  type ReadResult,
  readResultOf,
  step,
  wakeAt,
} from "../../../../../kernel/client/read/reader.ts";
import { bitmapOf } from "../../../../../kernel/core/index/blocks/block-batch.ts";
import { type ByteString, toHex } from "../../../../../kernel/core/base/text.ts";
import { decodeFrame, encodeFrame } from "../../../../../kernel/core/wire/messages/frame-codec.ts";
import { MTIMES_PER_RESPONSE } from "../../../../../kernel/core/wire/limits.ts";
import type { Request, Response } from "../../../../../kernel/core/wire/messages/message-types.ts";

const BLOCK_BYTES = 32_768;
const CONTENT = new Uint8Array(3 * BLOCK_BYTES).map((_, at) => (at * at) >> 7);
const blockAt = (at: number): Uint8Array => CONTENT.subarray(at * BLOCK_BYTES, (at + 1) * BLOCK_BYTES);
const IMAGE = "ab".repeat(32) as ImageId;
const INDEX_TEXT = new Uint8Array([1]);

/** Builds an index with one file of three blocks and `empty` empty files. */
function indexWith(empty: number): PackedIndex {
  const builder = createBuilder("blake2b/256", BLOCK_BYTES);
  addDirectory(builder, "/" as ByteString);
  addFile(builder, "a" as ByteString, false, CONTENT.length);
  for (let at = 0; at < empty; at++)
    addFile(builder, `b${String(at).padStart(6, "0")}` as ByteString, false, 0);
  const body = build(builder);
  for (const at of [0, 1, 2]) body.hashes.set(blake2b(blockAt(at), { dkLen: 32 }), at * 32);
  return { ...body, image: IMAGE, textBytes: 1 };
}

/** A fake server. It returns `silent` to never respond, or `gone` to close the connection. */
type FakeServer = (request: Request) => Response | "silent" | "gone";

type OpenOptions = {
  readonly index?: PackedIndex;
  readonly offer?: Features;
  readonly times?: boolean;
  /** ID of the version whose index the caller has already cached. */
  readonly cachedImage?: ImageId;
  /** Number of the first DNS lookup that succeeds. */
  readonly resolvesFrom?: number;
};

type OpenOutcome = {
  readonly blocks: ReadonlyMap<number, Uint8Array>;
  readonly missed: readonly string[];
  /** The block numbers in each `GetBlocks` request. */
  readonly requested: readonly (readonly number[])[];
  readonly opened: OpenedIndex | null;
  readonly reading: ReadResult | null;
  /** Kinds of the effects that the reader emitted before it became ready at `readyMs`. */
  readonly effectsBeforeReady: readonly Effect["kind"][];
  readonly readyMs: number;
  readonly dials: number;
};

/** Opens a version on `server`, requests all of its blocks at once and returns the outcome. */
function openVersion(
  server: FakeServer,
  {
    index = indexWith(0),
    offer = ["many-blocks", "times"],
    times = false,
    cachedImage,
    resolvesFrom = 1,
  }: OpenOptions = {},
): OpenOutcome {
  let mono = 0;
  const now = () => ({ mono: mono as MonoMs, wall: 1 as UnixMs });
  const config = {
    path: "/k/x" as VPath,
    ...(cachedImage === undefined ? {} : { version: cachedImage }),
    wanted: {
      kind: "blocks",
      blockMs: 30_000,
      times,
      ...(cachedImage === undefined ? {} : { text: INDEX_TEXT }),
    },
    entryPoints: ["c"],
    deadlineMs: 60_000,
    keys: [],
    mustBeSigned: false,
    asksOthers: false,
    features: ["many-blocks", "times"],
  } as const;
  const state = createReader(config, "seed", now());
  const blocks = new Map<number, Uint8Array>();
  const missed: string[] = [];
  const requested: number[][] = [];
  const effectsBeforeReady: Effect["kind"][] = [];
  let readyMs = -1;
  let dials = 0;
  let lookups = 0;
  const waiting: Event[] = [{ kind: "wake" }];

  function perform(effect: Effect): void {
    if (readyMs < 0 && effect.kind !== "ready") effectsBeforeReady.push(effect.kind);
    if (effect.kind === "resolve") {
      lookups += 1;
      const addresses = lookups < resolvesFrom ? [] : ["10.0.0.1:24783" as Address];
      waiting.push({ kind: "resolved", op: effect.op, addresses });
    } else if (effect.kind === "dial") {
      const { conn, address } = effect;
      dials += 1;
      waiting.push({ kind: "conn_open", conn, address, side: "dialled", offer: offer.join(", ") });
    } else if (effect.kind === "disk")
      waiting.push({
        kind: "disk_done",
        op: effect.op,
        result: { ok: true, value: { kind: "index", index } },
      });
    else if (effect.kind === "digest") {
      const digest = toHex(blake2b(effect.bytes, { dkLen: 32 })) as Digest;
      waiting.push({ kind: "digested", op: effect.op, digest });
    } else if (effect.kind === "ready") {
      readyMs = mono;
      waiting.push({ kind: "want_blocks", first: 0, count: 3, isAhead: false });
    } else if (effect.kind === "block" && effect.given.ok) blocks.set(effect.block, effect.given.value);
    else if (effect.kind === "block" && !effect.given.ok) missed.push(effect.given.code);
    else if (effect.kind === "send_frame") respond(effect.conn, effect.bytes);
  }

  function respond(conn: ConnId, bytes: Uint8Array): void {
    const decoded = decodeFrame(bytes);
    if (!decoded.ok || decoded.message.kind !== "request") return;
    const { id, request } = decoded.message;
    if (request.type === "GetBlocks") requested.push([...request.blocks]);
    const response = server(request);
    if (response === "gone") waiting.push({ kind: "conn_closed", conn, why: "closed" });
    else if (response !== "silent")
      waiting.push({ kind: "frame", conn, bytes: encodeFrame({ kind: "response", id, response }) });
  }

  for (
    let iteration = 0;
    iteration < 400 && blocks.size + missed.length < 3 && readResultOf(state) === null;
    iteration++
  ) {
    const event = waiting.shift() ?? { kind: "wake" };
    if (event.kind === "wake") mono = Math.max(mono, wakeAt(state));
    for (const effect of step(state, event, now())) perform(effect);
  }
  const [opened, reading] = [openedIndexOf(state), readResultOf(state)];
  return { blocks, missed, requested, opened, reading, effectsBeforeReady, readyMs, dials };
}

/** A well-behaved server that has the version and returns every requested block. */
const honestServer = (request: Request): Response => {
  if (request.type === "GetIndexAt") return { type: "GetIndexAt", data: INDEX_TEXT, hosts: new Map() };
  if (request.type !== "GetBlocks") return { type: "Error", text: "no" };
  const { blocks } = request;
  const data = Buffer.concat(blocks.map(blockAt));
  return { type: "GetBlocks", given: bitmapOf(blocks.map((_, at) => at)), data };
};

const hasAllBlocks = ({ blocks }: OpenOutcome): boolean =>
  [0, 1, 2].every((at) => toHex(blocks.get(at) ?? new Uint8Array()) === toHex(blockAt(at)));

test("the reader repeats its request for the blocks that did not fit in the server's response", () => {
  const outcome = openVersion((request) =>
    request.type === "GetBlocks"
      ? { type: "GetBlocks", given: bitmapOf([0]), data: blockAt(request.blocks[0] ?? 0) }
      : honestServer(request),
  );
  expect(outcome.requested).toEqual([[0, 1, 2], [1, 2], [2]]);
  expect(hasAllBlocks(outcome)).toBe(true);
});

describe("file modification times", () => {
  const timeOf = (entry: number): number => 1_700_000_000_123 + entry;

  /** Returns a server that reports the modification times of `count` entries. */
  const serverWithTimes = (count: number): FakeServer => {
    return (request) => {
      if (request.type !== "GetTimes") return honestServer(request);
      const { from } = request;
      const times = BigUint64Array.from({ length: Math.min(MTIMES_PER_RESPONSE, count - from) }, (_, at) =>
        BigInt(timeOf(from + at)),
      );
      return { type: "GetTimes", data: new Uint8Array(times.buffer) };
    };
  };

  test("are fetched from the server in consecutive batches before the reader opens the version", () => {
    const index = indexWith(2 * MTIMES_PER_RESPONSE);
    const { entryCount } = index;
    const outcome = openVersion(serverWithTimes(entryCount), { index, times: true });
    const { times } = outcome.opened ?? {};
    expect(times).toHaveLength(entryCount);
    expect([0, 1, MTIMES_PER_RESPONSE, entryCount - 1].map((at) => times?.[at])).toEqual(
      [0, 1, MTIMES_PER_RESPONSE, entryCount - 1].map(timeOf),
    );
    expect(hasAllBlocks(outcome)).toBe(true);
  });

  const serverWithTimesResponse = (answer: ReturnType<FakeServer>): FakeServer => {
    return (request) => (request.type === "GetTimes" ? answer : honestServer(request));
  };

  test.each<[string, FakeServer, OpenOptions, number]>([
    ["has other files", serverWithTimesResponse({ type: "GetTimes", data: null }), {}, 1],
    ["refuses", serverWithTimesResponse({ type: "Error", text: "no" }), {}, 1],
    ["sends too few", serverWithTimes(1), {}, 1],
    ["sends too many", serverWithTimes(3), {}, 1],
    ["sends the wrong response type", serverWithTimesResponse({ type: "GetBlock", data: INDEX_TEXT }), {}, 1],
    ["sends nothing", serverWithTimesResponse("silent"), {}, 1],
    ["closes the connection", serverWithTimesResponse("gone"), {}, 2],
    ["does not support GetTimes", serverWithTimesResponse("gone"), { offer: ["many-blocks"] }, 1],
  ])("stay unknown if the server %s, and the version still opens", (_, server, overrides, dials) => {
    const outcome = openVersion(server, { times: true, ...overrides });
    expect(outcome.opened?.times).toBeNull();
    expect(outcome.readyMs).toBeLessThanOrEqual(5_250);
    expect(hasAllBlocks(outcome)).toBe(true);
    expect(outcome.dials).toBe(dials);
  });

  test("are requested only if the caller needs them", () => {
    expect(openVersion(serverWithTimes(2)).opened?.times).toBeNull();
  });
});

describe("a reader with a cached index", () => {
  test("opens the version before any DNS lookup, and fetches blocks once a server is found", () => {
    for (const resolvesFrom of [1, 4]) {
      const outcome = openVersion(honestServer, { cachedImage: IMAGE, times: true, resolvesFrom });
      expect(outcome.effectsBeforeReady).toEqual(["disk"]);
      expect(outcome.opened).toMatchObject({ times: null, text: INDEX_TEXT, provenance: { address: null } });
      expect(hasAllBlocks(outcome)).toBe(true);
    }
  });

  test("reports a deadline error for each block that no server delivers in time", () => {
    expect(openVersion(honestServer, { cachedImage: IMAGE, resolvesFrom: Infinity }).missed).toEqual(
      Array(3).fill("deadline"),
    );
    expect(openVersion(() => "silent", { cachedImage: IMAGE }).missed).toEqual(Array(3).fill("deadline"));
  });

  test("distinguishes a server that denies read access from one that no longer has the blocks", () => {
    const missed = (text: string) =>
      openVersion(() => ({ type: "Error", text }), { cachedImage: IMAGE }).missed;
    expect(missed("may_not_read")).toEqual(Array(3).fill("may_not_read"));
    expect(missed("no")).toEqual(Array(3).fill("gone"));
  });

  test("fails to open if the cached index belongs to a different version", () => {
    const { reading, effectsBeforeReady } = openVersion(honestServer, {
      cachedImage: "cd".repeat(32) as ImageId,
    });
    expect(reading).toMatchObject({ ok: false, code: "index_invalid", text: INDEX_TEXT });
    expect(reading).toMatchObject({ detail: "the saved index belongs to a different version" });
    expect(effectsBeforeReady).not.toContain("resolve");
  });
});
