/**
 * Tests the long-lived reader that mounts use: batched block requests, modification times, and opening a version from a
 * cached index.
 */
import { blake2b } from "@noble/hashes/blake2.js";
import { describe, expect, test } from "vitest";
import type { Effect } from "../../../kernel/effect.ts";
import type { Event } from "../../../kernel/event.ts";
import type { Features } from "../../../kernel/features/feature.ts";
import type { Address, ConnId, Digest, ImageId, MonoMs, UnixMs, VPath } from "../../../kernel/ids.ts";
import { addDirectory, addFile, build, createBuilder } from "../../../kernel/index/builder.ts";
import type { PackedIndex } from "../../../kernel/index/packed.ts";
import {
  createReader,
  type Opened,
  openedBy,
  type Reading,
  readingOf,
  step,
  wakeAt,
} from "../../../kernel/client/reader.ts";
import { bitsOf } from "../../../kernel/index/some-blocks.ts";
import { type ByteString, toHex } from "../../../kernel/text.ts";
import { decodeFrame, encodeFrame } from "../../../kernel/wire/frame.ts";
import { TIMES_ENTRIES } from "../../../kernel/wire/limits.ts";
import type { Request, Response } from "../../../kernel/wire/message.ts";

const BLOCK = 32_768;
const CONTENT = new Uint8Array(3 * BLOCK).map((_, at) => (at * at) >> 7);
const blockAt = (at: number): Uint8Array => CONTENT.subarray(at * BLOCK, (at + 1) * BLOCK);
const IMAGE = "ab".repeat(32) as ImageId;
const TEXT = new Uint8Array([1]);

/** Builds an index with one file of three blocks and `empty` empty files. */
function indexWith(empty: number): PackedIndex {
  const builder = createBuilder("blake2b/256", BLOCK);
  addDirectory(builder, "/" as ByteString);
  addFile(builder, "a" as ByteString, false, CONTENT.length);
  for (let at = 0; at < empty; at++)
    addFile(builder, `b${String(at).padStart(6, "0")}` as ByteString, false, 0);
  const body = build(builder);
  for (const at of [0, 1, 2]) body.hashes.set(blake2b(blockAt(at), { dkLen: 32 }), at * 32);
  return { ...body, image: IMAGE, textBytes: 1 };
}

/** A fake server. It returns `silent` to never respond, or `gone` to close the connection. */
type Server = (request: Request) => Response | "silent" | "gone";

type Case = {
  readonly index?: PackedIndex;
  readonly offer?: Features;
  readonly times?: boolean;
  /** ID of the version whose index the caller has already cached. */
  readonly cachedImage?: ImageId;
  /** Number of the first DNS lookup that succeeds. */
  readonly resolvesFrom?: number;
};

type Outcome = {
  readonly blocks: ReadonlyMap<number, Uint8Array>;
  readonly missed: readonly string[];
  /** The block numbers in each `GetBlocks` request. */
  readonly requested: readonly (readonly number[])[];
  readonly opened: Opened | null;
  readonly reading: Reading | null;
  /** Kinds of the effects that the reader emitted before it became ready at `readyMs`. */
  readonly effectsBeforeReady: readonly Effect["kind"][];
  readonly readyMs: number;
  readonly dials: number;
};

/** Opens a version on `server`, requests all of its blocks at once and returns the outcome. */
function open(
  server: Server,
  { index = indexWith(0), offer = ["many-blocks", "times"], times = false, cachedImage: own, resolvesFrom = 1 }: Case = {},
): Outcome {
  let mono = 0;
  const now = () => ({ mono: mono as MonoMs, wall: 1 as UnixMs });
  const config = {
    path: "/k/x" as VPath,
    ...(own === undefined ? {} : { version: own }),
    wanted: { kind: "blocks", blockMs: 30_000, times, ...(own === undefined ? {} : { text: TEXT }) },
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
  const asked: number[][] = [];
  const before: Effect["kind"][] = [];
  let readyMs = -1;
  let dials = 0;
  let lookUps = 0;
  const waiting: Event[] = [{ kind: "wake" }];

  function perform(effect: Effect): void {
    if (readyMs < 0 && effect.kind !== "ready") before.push(effect.kind);
    if (effect.kind === "resolve") {
      lookUps += 1;
      const addresses = lookUps < resolvesFrom ? [] : ["10.0.0.1:24783" as Address];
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
    else if (effect.kind === "send_frame") answer(effect.conn, effect.bytes);
  }

  function answer(conn: ConnId, bytes: Uint8Array): void {
    const decoded = decodeFrame(bytes);
    if (!decoded.ok || decoded.message.kind !== "request") return;
    const { id, request } = decoded.message;
    if (request.type === "GetBlocks") asked.push([...request.blocks]);
    const response = server(request);
    if (response === "gone") waiting.push({ kind: "conn_closed", conn, why: "closed" });
    else if (response !== "silent")
      waiting.push({ kind: "frame", conn, bytes: encodeFrame({ kind: "response", id, response }) });
  }

  for (let turn = 0; turn < 400 && blocks.size + missed.length < 3 && readingOf(state) === null; turn++) {
    const event = waiting.shift() ?? { kind: "wake" };
    if (event.kind === "wake") mono = Math.max(mono, wakeAt(state));
    for (const effect of step(state, event, now())) perform(effect);
  }
  const [opened, reading] = [openedBy(state), readingOf(state)];
  return { blocks, missed, requested: asked, opened, reading, effectsBeforeReady: before, readyMs, dials };
}

/** A well-behaved server that has the version and returns every requested block. */
const honest = (request: Request): Response => {
  if (request.type === "GetIndexAt") return { type: "GetIndexAt", data: TEXT, hosts: new Map() };
  if (request.type !== "GetBlocks") return { type: "Error", text: "no" };
  const { blocks } = request;
  const data = Buffer.concat(blocks.map(blockAt));
  return { type: "GetBlocks", given: bitsOf(blocks.map((_, at) => at)), data };
};

const isWhole = ({ blocks }: Outcome): boolean =>
  [0, 1, 2].every((at) => toHex(blocks.get(at) ?? new Uint8Array()) === toHex(blockAt(at)));

test("requests blocks again that did not fit in a response", () => {
  const outcome = open((request) =>
    request.type === "GetBlocks"
      ? { type: "GetBlocks", given: bitsOf([0]), data: blockAt(request.blocks[0] ?? 0) }
      : honest(request),
  );
  expect(outcome.requested).toEqual([[0, 1, 2], [1, 2], [2]]);
  expect(isWhole(outcome)).toBe(true);
});

describe("file modification times", () => {
  const timeOf = (entry: number): number => 1_700_000_000_123 + entry;

  /** Returns a server that reports the modification times of `count` entries. */
  const dated = (count: number): Server => {
    return (request) => {
      if (request.type !== "GetTimes") return honest(request);
      const { from } = request;
      const times = BigUint64Array.from({ length: Math.min(TIMES_ENTRIES, count - from) }, (_, at) =>
        BigInt(timeOf(from + at)),
      );
      return { type: "GetTimes", data: new Uint8Array(times.buffer) };
    };
  };

  test("are fetched in consecutive ranges before the version opens", () => {
    const index = indexWith(2 * TIMES_ENTRIES);
    const { entryCount } = index;
    const outcome = open(dated(entryCount), { index, times: true });
    const { times } = outcome.opened ?? {};
    expect(times).toHaveLength(entryCount);
    expect([0, 1, TIMES_ENTRIES, entryCount - 1].map((at) => times?.[at])).toEqual(
      [0, 1, TIMES_ENTRIES, entryCount - 1].map(timeOf),
    );
    expect(isWhole(outcome)).toBe(true);
  });

  const instead = (answer: ReturnType<Server>): Server => {
    return (request) => (request.type === "GetTimes" ? answer : honest(request));
  };

  test.each<[string, Server, Case, number]>([
    ["has other files", instead({ type: "GetTimes", data: null }), {}, 1],
    ["refuses", instead({ type: "Error", text: "no" }), {}, 1],
    ["sends too few", dated(1), {}, 1],
    ["sends too many", dated(3), {}, 1],
    ["sends the wrong response type", instead({ type: "GetBlock", data: TEXT }), {}, 1],
    ["sends nothing", instead("silent"), {}, 1],
    ["closes the connection", instead("gone"), {}, 2],
    ["does not support GetTimes", instead("gone"), { offer: ["many-blocks"] }, 1],
  ])("stay unknown if the server %s, and the version still opens", (_, server, more, dials) => {
    const outcome = open(server, { times: true, ...more });
    expect(outcome.opened?.times).toBeNull();
    expect(outcome.readyMs).toBeLessThanOrEqual(5_250);
    expect(isWhole(outcome)).toBe(true);
    expect(outcome.dials).toBe(dials);
  });

  test("are requested only if the caller needs them", () => {
    expect(open(dated(2)).opened?.times).toBeNull();
  });
});

describe("a reader with a cached index", () => {
  test("opens the version before any DNS lookup, and fetches blocks once a server is found", () => {
    for (const resolvesFrom of [1, 4]) {
      const outcome = open(honest, { cachedImage: IMAGE, times: true, resolvesFrom });
      expect(outcome.effectsBeforeReady).toEqual(["disk"]);
      expect(outcome.opened).toMatchObject({ times: null, text: TEXT, origin: { address: null } });
      expect(isWhole(outcome)).toBe(true);
    }
  });

  test("reports a deadline error for each block that no server delivers in time", () => {
    expect(open(honest, { cachedImage: IMAGE, resolvesFrom: Infinity }).missed).toEqual(Array(3).fill("deadline"));
    expect(open(() => "silent", { cachedImage: IMAGE }).missed).toEqual(Array(3).fill("deadline"));
  });

  test("distinguishes a server that denies read access from one that no longer has the blocks", () => {
    const missed = (text: string) => open(() => ({ type: "Error", text }), { cachedImage: IMAGE }).missed;
    expect(missed("may_not_read")).toEqual(Array(3).fill("may_not_read"));
    expect(missed("no")).toEqual(Array(3).fill("gone"));
  });

  test("fails to open if the cached index belongs to a different version", () => {
    const { reading, effectsBeforeReady: before } = open(honest, { cachedImage: "cd".repeat(32) as ImageId });
    expect(reading).toMatchObject({ ok: false, code: "index_invalid", text: TEXT });
    expect(before).not.toContain("resolve");
  });
});
