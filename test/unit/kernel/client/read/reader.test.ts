/**
 * Tests the reader state machine against fake servers that send bad data, do not have the image, or respond slowly or
 * never.
 *
 * @module-tag ci
 */
import { blake2b } from "@noble/hashes/blake2.js";
import { expect, test } from "vitest";
import type { Effect } from "../../../../../kernel/boundary/effect.ts";
import type { Event } from "../../../../../kernel/boundary/event.ts";
import type {
  Address,
  ConnId,
  Digest,
  ImageId,
  MachineId,
  MonoMs,
  UnixMs,
  VPath,
} from "../../../../../kernel/core/model/ids.ts";
import { addDirectory, addFile, build, createBuilder } from "../../../../../kernel/core/index/builder.ts";
import type { PackedIndex } from "../../../../../kernel/core/index/packed.ts";
import {
  createReader,
  type ReadResult,
  readResultOf,
  step,
  wakeAt,
} from "../../../../../kernel/client/read/reader.ts";
import type { PublicKey } from "../../../../../kernel/signatures/public-key.ts";
import { uploadPayload } from "../../../../../kernel/signatures/payload.ts";
import { publicKeyOf, signWithSeed, verifySignature } from "../../../../../kernel/signatures/verify.ts";
import type { RootName } from "../../../../../kernel/storage/io/syscall-types.ts";
import { type ByteString, toHex, utf8Encode } from "../../../../../kernel/core/base/text.ts";
import { decodeFrame, encodeFrame } from "../../../../../kernel/core/wire/messages/frame-codec.ts";
import type { Request, Response } from "../../../../../kernel/core/wire/messages/message-types.ts";
import type { DiskResult } from "../../../../../kernel/storage/disk-results.ts";

const CONTENT = new Uint8Array(70_000).map((_, at) => (at * at) >> 7);
const BLOCKS = [0, 32_768, 65_536].map((start) => CONTENT.subarray(start, start + 32_768));
const INDEX: PackedIndex = (() => {
  const builder = createBuilder("blake2b/256", 32_768);
  addDirectory(builder, "/" as ByteString);
  addFile(builder, "a" as ByteString, true, CONTENT.length);
  const body = build(builder);
  for (const [at, block] of BLOCKS.entries()) body.hashes.set(blake2b(block, { dkLen: 32 }), at * 32);
  return { ...body, image: "ab".repeat(32) as ImageId, textBytes: 1 };
})();

const PATH = "/k/x" as VPath;
const SEED = new Uint8Array(32).fill(7);
const KEY = publicKeyOf(SEED) as PublicKey;
const SIGNED_AT = 1_700_000_000_000;

/** Returns a listing that has `image` at the test path, signed with the key derived from `seed`. */
function listing(image: ImageId, seed = SEED): Response {
  const bytes = signWithSeed(seed, uploadPayload(PATH, image, SIGNED_AT));
  const digest = "00".repeat(32) as Digest;
  return {
    type: "GetBaseDir",
    configHash: digest,
    keepListHash: digest,
    listing: [["x", { image, signatures: [{ timestamp: SIGNED_AT, bytes }] }]],
  };
}

type FakeServer = (request: Request) => Response | null;
const indexOnlyServer: FakeServer = ({ type }) =>
  type === "GetBaseDir"
    ? listing(INDEX.image)
    : { type: "GetIndexAt", data: new Uint8Array([1]), hosts: new Map() };
const honest: FakeServer = (request) => {
  if (request.type !== "GetBlock") return indexOnlyServer(request);
  const at = BLOCKS.findIndex((block) => toHex(blake2b(block, { dkLen: 32 })) === request.hash);
  return { type: "GetBlock", data: BLOCKS[at] ?? new Uint8Array() };
};
const silent: FakeServer = () => null;
const empty: FakeServer = () => ({ type: "GetIndexAt", data: null, hosts: new Map() });
const failing: FakeServer = () => ({ type: "Error", text: "no" });
/** A server whose index takes longer than the response timeout, but whose bytes keep arriving. */
const slow: FakeServer = (request) => honest(request);
const SLOW_MS = 25_000;
/** A server whose index takes `SLOW_MS`, with no bytes arriving in the meantime. */
const busy: FakeServer = (request) => honest(request);
const refusing: FakeServer = () => null;
/** Maps each paused server to the time at which it resumes. */
const PAUSED_UNTIL = new Map<FakeServer, number>();
const HANDSHAKE_MS = 3_000;
/** A bandwidth-limited server that delivers one block every `BLOCK_MS`. */
const throttled: FakeServer = (request) => honest(request);
const BLOCK_MS = 8_000;
/** Subnet of the servers that the reader learns about through referrals. */
const REFERRAL_SUBNET = "10.0.1";
const referralHost = (at: number): string => `${REFERRAL_SUBNET}.${at}`;
/** Returns a server that does not have the path and refers the reader to the servers in `names`. */
function referringTo(names: readonly string[]): FakeServer {
  const hosts = new Map(names.map((name, at) => [String(at).padStart(32, "0") as MachineId, name]));
  return () => ({ type: "GetIndexAt", data: null, hosts });
}
/** A server that sends an index that fails the client's validation. */
const invalidIndex: FakeServer = () => ({ type: "GetIndexAt", data: new Uint8Array([0]), hosts: new Map() });
const corruptBlocks: FakeServer = (request) =>
  request.type === "GetBlock" ? { type: "GetBlock", data: new Uint8Array(32_768) } : indexOnlyServer(request);
/** A server that has the index but returns an error for every block. */
const missingBlocks: FakeServer = (request) =>
  request.type === "GetBlock" ? { type: "Error", text: "missing" } : indexOnlyServer(request);
/** A server whose image is signed by an untrusted key. */
const untrustedSigner: FakeServer = (request) =>
  request.type === "GetBaseDir" ? listing(INDEX.image, new Uint8Array(32).fill(8)) : honest(request);
const noListing: FakeServer = (request) =>
  request.type === "GetBaseDir" ? { type: "Error", text: "No such config" } : honest(request);
const OTHER = "cd".repeat(32) as ImageId;
const listsOther: FakeServer = (request) =>
  request.type === "GetBaseDir" ? listing(OTHER) : honest(request);

/** The `/downloading/` page of each server that has one. Requests to other servers fail. */
const DOWNLOAD_PAGES = new Map<FakeServer, () => object>();

/**
 * Returns a server that is downloading another image while it serves `committed`. If `committed` is undefined, the page
 * omits it, as 0.6.12 does.
 */
function downloadingServer(committed: ImageId | null | undefined): FakeServer {
  const server: FakeServer = (request) => listsOther(request);
  const here = committed && {
    image: committed,
    signatures: [{ timestamp: new Date(SIGNED_AT).toISOString(), signature: signatureText(committed) }],
  };
  DOWNLOAD_PAGES.set(server, () => ({ [PATH]: { image_id: OTHER, mask: 0, committed: here } }));
  return server;
}

function signatureText(image: ImageId): string {
  const bytes = signWithSeed(SEED, uploadPayload(PATH, image, SIGNED_AT));
  return `ssh-ed25519 ${Buffer.from(bytes).toString("base64")}`;
}

/** A disk that is already full when the first block is written. `done` records its completed operations. */
type FullDisk = { readonly names?: DiskResult; readonly isFast: boolean; readonly done: string[] };

/**
 * Runs a reader against `servers` in virtual time until it finishes.
 *
 * @param disk  if set, the reader downloads the whole tree to this disk; otherwise it reads one file
 */
function read(
  servers: readonly FakeServer[],
  mustExist = true,
  mustBeSigned = true,
  disk: FullDisk | null = null,
  others: ReadonlyMap<string, FakeServer> = new Map(),
  followsReferrals = true,
): { reading: ReadResult | null; seconds: number; digested: readonly Uint8Array[] } {
  let mono = 0;
  const now = () => ({ mono: mono as MonoMs, wall: 1 as UnixMs });
  const file = "/a" as ByteString;
  const config = {
    path: PATH,
    wanted:
      disk === null
        ? ({ kind: "file", file, mustExist } as const)
        : ({ kind: "tree", root: "/r" as RootName, name: "x", stage: "0" } as const),
    entryPoints: ["c"],
    deadlineMs: 60_000,
    keys: [KEY],
    mustBeSigned,
    asksOthers: followsReferrals,
    features: [],
  };
  const state = createReader(config, "seed", now());
  const serverOf = new Map<ConnId, FakeServer>();
  const waiting: Event[] = [{ kind: "wake" }];
  const writes = new Set<Event>();
  const digested: Uint8Array[] = [];
  const inFlight: {
    readonly event: Extract<Event, { kind: "frame" | "conn_closed" }>;
    readonly at: number;
  }[] = [];
  const arrive = (): void => {
    for (const each of inFlight.splice(0)) {
      if (mono >= each.at) waiting.push(each.event);
      else inFlight.push(each);
      if (mono % 1_000 === 0 && serverOf.get(each.event.conn) === slow)
        waiting.unshift({ kind: "arriving", conn: each.event.conn });
    }
  };
  const perform = (effect: Effect): void => {
    if (effect.kind === "resolve") {
      const isEntry = effect.name === "c";
      const hosts = isEntry ? servers.map((_, at) => `10.0.0.${at}`) : [effect.name];
      const port = isEntry ? 1 : effect.port; // In this test, the default port belongs to another cluster.
      const addresses = hosts.map((host) => `${host}:${port ?? 24783}` as Address);
      waiting.push({ kind: "resolved", op: effect.op, addresses });
    } else if (effect.kind === "dial") {
      const [host = "", port] = effect.address.split(":");
      if (port !== "1") throw new Error("the reader must not connect to another cluster");
      const server = others.get(host) ?? servers[Number(host.split(".")[3])];
      if (server !== undefined) serverOf.set(effect.conn, server);
      const closed = { kind: "conn_closed", conn: effect.conn } as const;
      if (server === refusing) waiting.push({ ...closed, why: "refused" });
      else if (server !== undefined && mono < (PAUSED_UNTIL.get(server) ?? 0))
        inFlight.push({ event: { ...closed, why: "silent" }, at: mono + HANDSHAKE_MS });
      else waiting.push({ kind: "conn_open", conn: effect.conn, address: effect.address, side: "dialled" });
    } else if (effect.kind === "http_get") {
      const server = servers[Number(effect.address.split(":")[0]?.split(".")[3])];
      const page = server === undefined ? undefined : DOWNLOAD_PAGES.get(server);
      const body = page === undefined ? null : utf8Encode(JSON.stringify(page()));
      waiting.push({ kind: "http_got", op: effect.op, body });
    } else if (effect.kind === "close") {
      waiting.push({ kind: "conn_closed", conn: effect.conn, why: "asked" });
    } else if (effect.kind === "send_frame") {
      const decoded = decodeFrame(effect.bytes);
      if (!decoded.ok || decoded.message.kind !== "request") throw new Error("a reader sends only requests");
      const server = serverOf.get(effect.conn);
      const { request } = decoded.message;
      const response = server?.(request) ?? null;
      if (response === null) return;
      const bytes = encodeFrame({ kind: "response", id: decoded.message.id, response });
      const event = { kind: "frame", conn: effect.conn, bytes } as const;
      if ((server === slow || server === busy) && request.type === "GetIndexAt")
        inFlight.push({ event, at: mono + SLOW_MS });
      else if (server === throttled && request.type === "GetBlock")
        inFlight.push({ event, at: mono + BLOCK_MS * (inFlight.length + 1) });
      else waiting.push(event);
    } else if (effect.kind === "disk" && effect.request.kind === "check_index") {
      const good = effect.request.text[0] === 1;
      waiting.push({
        kind: "disk_done",
        op: effect.op,
        result: good
          ? { ok: true, value: { kind: "index", index: INDEX } }
          : { ok: false, code: "index_invalid", detail: "" },
      });
    } else if (effect.kind === "disk" && effect.request.kind === "copy_block") {
      const result = { ok: false, code: "no_space", detail: "no space left" } as const;
      const event: Event = { kind: "disk_done", op: effect.op, result };
      writes.add(event);
      if (disk?.isFast === true) waiting.unshift(event);
      else waiting.push(event);
    } else if (effect.kind === "disk" && effect.request.kind === "check_copy") {
      const result = disk?.names ?? { ok: true, value: { kind: "done" } };
      waiting.push({ kind: "disk_done", op: effect.op, result });
    } else if (effect.kind === "disk" && effect.request.kind === "drop_copy") {
      disk?.done.push("removed");
      waiting.push({ kind: "disk_done", op: effect.op, result: { ok: true, value: { kind: "done" } } });
    } else if (effect.kind === "verify") {
      const holds = effect.checks.map(({ payload, signature }) => verifySignature(KEY, payload, signature));
      waiting.push({ kind: "verified", op: effect.op, holds });
    } else if (effect.kind === "digest") {
      digested.push(effect.bytes);
      const digest = toHex(blake2b(effect.bytes, { dkLen: 32 })) as Digest;
      waiting.push({ kind: "digested", op: effect.op, digest });
    }
  };
  while (readResultOf(state) === null && mono < 120_000) {
    const event = waiting.shift();
    if (event === undefined) {
      mono = Math.min(mono + 250 - (mono % 250), Math.max(mono + 1, wakeAt(state)));
      arrive();
    } else if (writes.has(event)) disk?.done.push("written");
    for (const effect of step(state, event ?? { kind: "wake" }, now())) perform(effect);
  }
  return { reading: readResultOf(state), seconds: mono / 1000, digested };
}

test("reads the whole file from the one honest server, however the others misbehave", () => {
  for (const bad of [
    silent,
    empty,
    failing,
    invalidIndex,
    corruptBlocks,
    missingBlocks,
    untrustedSigner,
    noListing,
    listsOther,
  ]) {
    for (const servers of [
      [bad, honest],
      [honest, bad],
      [bad, bad, honest, bad],
    ]) {
      const { reading } = read(servers);
      if (reading?.ok !== true) throw new Error(JSON.stringify(reading));
      expect(reading.index).toBe(INDEX);
      expect(Buffer.compare(reading.file?.bytes ?? new Uint8Array(), CONTENT)).toBe(0);
      expect(reading.file?.executable).toBe(true);
      expect(reading.provenance).toMatchObject({ timestamp: SIGNED_AT, signers: [KEY] });
    }
  }
});

test("the reader copies each block out of its network frame, so that the larger frame can be freed", () => {
  const { digested } = read([honest]);
  expect(digested.map(({ buffer }) => buffer.byteLength)).toEqual(BLOCKS.map(({ length }) => length));
});

test("waits for a slow index as long as bytes keep arriving", () => {
  expect(read([slow])).toMatchObject({ reading: { ok: true }, seconds: SLOW_MS / 1000 });
});

test("the reader tries the servers that a server refers it to when that server does not have the path", () => {
  const names = [referralHost(0), referralHost(1), referralHost(2)];
  const others = new Map([empty, honest, failing].map((server, at) => [referralHost(at), server]));
  const { reading, seconds } = read([referringTo(names)], true, true, null, others);
  expect(reading).toMatchObject({ ok: true, provenance: { signers: [KEY] } });
  expect(seconds).toBe(0);
  // A client that queries one specific server does not follow referrals.
  const alone = read([referringTo(names)], true, true, null, others, false);
  expect(alone.reading).toMatchObject({ ok: false, code: "nothing_there" });
});

test("the reader follows at most four referrals to other servers, and contacts each server once", () => {
  const names = Array.from({ length: 200 }, (_, at) => referralHost(at));
  const requests: string[] = [];
  const referrer = referringTo(names);
  const others = new Map(
    names.map((name): [string, FakeServer] => [
      name,
      (request) => {
        requests.push(name);
        return referrer(request);
      },
    ]),
  );
  expect(read([referrer, referrer], true, true, null, others).reading).toMatchObject({
    code: "nothing_there",
  });
  expect(requests.length).toBe(4);
  expect(new Set(requests).size).toBe(4);
});

test("a read fails with `nothing_there` when one server is missing the path and the servers that it suggests never respond", () => {
  const names = [1, 2, 3, 4].map(referralHost);
  const others = new Map(names.map((name) => [name, silent]));
  const { reading, seconds } = read([silent, silent, silent, referringTo(names)], true, true, null, others);
  expect([reading, seconds]).toMatchObject([{ code: "nothing_there" }, 60]);
});

test("ignores a remote server's referral to a loopback address", () => {
  const loopback = "127.0.0.1";
  const { reading } = read([referringTo([loopback])], true, true, null, new Map([[loopback, honest]]));
  expect(reading).toMatchObject({ ok: false, code: "nothing_there" });
});

test("fails immediately with a specific reason when no server can supply the path", () => {
  expect(read([empty, failing])).toMatchObject({ reading: { code: "nothing_there" }, seconds: 0 });
  expect(read([corruptBlocks, invalidIndex])).toMatchObject({
    reading: { code: "index_invalid" },
    seconds: 0,
  });
  expect(read([])).toMatchObject({ reading: { code: "unreachable" }, seconds: 0 });
});

/**
 * Returns a server whose process is paused for `ms`. The operating system accepts its connections, but the handshake
 * times out.
 */
function pausedFor(ms: number): FakeServer {
  const server: FakeServer = (request) => honest(request);
  PAUSED_UNTIL.set(server, ms);
  return server;
}

test("waits 30 s for silent servers, but not for servers that refuse the connection", () => {
  for (const servers of [[silent], [silent, silent], [pausedFor(Infinity)], [refusing, pausedFor(Infinity)]])
    expect(read(servers)).toMatchObject({
      reading: { code: "unreachable" },
      seconds: expect.toBeOneOf([30, 31]),
    });
  expect(read([refusing, refusing])).toMatchObject({ reading: { code: "unreachable" }, seconds: 0 });
});

test("reads from a paused server once it resumes, unless another server responds sooner", () => {
  expect(read([pausedFor(26_000)])).toMatchObject({ reading: { ok: true }, seconds: 28 });
  expect(read([pausedFor(26_000), pausedFor(3_000), refusing]).seconds).toBeLessThanOrEqual(7);
});

test("the reader waits 25 s for a busy server if it is the only one, but gives up on servers that never send a block", () => {
  expect(read([busy])).toMatchObject({ reading: { ok: true }, seconds: SLOW_MS / 1000 });
  const noBlocks: FakeServer = (request) => (request.type === "GetBlock" ? null : honest(request));
  const { reading, seconds } = read([noBlocks, noBlocks]);
  expect([reading, seconds <= 40]).toMatchObject([{ code: "unreachable" }, true]);
});

test("the reader rejects an image that has no trusted signature only when a signature is required", () => {
  for (const server of [untrustedSigner, noListing]) {
    expect(read([server]).reading).toMatchObject({ ok: false, code: "not_signed" });
    const { reading } = read([server], true, false);
    expect(reading?.ok && reading.provenance.signers).toEqual([]);
  }
});

test("retries a server whose listing and index disagree until they match", () => {
  expect(read([listsOther])).toMatchObject({ reading: { code: "not_as_listed" }, seconds: 60 });
  let requests = 0;
  const settling: FakeServer = (request) =>
    request.type === "GetBaseDir" && ++requests <= 3 ? listing(OTHER) : honest(request);
  const { reading, seconds } = read([settling, settling]);
  expect(reading?.ok && reading.index).toBe(INDEX);
  expect(requests).toBe(4);
  expect(seconds).toBeLessThan(3);
});

test.each([
  [1, 5],
  [3, 5 + 20 + 45],
  [10, 1_925],
  [12, 1_925 + 500 + 500],
])(
  "retries quickly at first, then backs off: %i version switches delay a read by %i ms",
  (switches, delayMs) => {
    let requests = 0;
    const switching: FakeServer = (request) =>
      request.type === "GetBaseDir" && ++requests <= switches ? listing(OTHER) : honest(request);
    expect(read([switching])).toMatchObject({ reading: { ok: true }, seconds: delayMs / 1000 });
  },
);

test("reads the committed version and its signatures while a newer version is downloading", () => {
  const { reading, seconds } = read([downloadingServer(INDEX.image)]);
  expect(reading).toMatchObject({
    ok: true,
    index: INDEX,
    provenance: { timestamp: SIGNED_AT, signers: [KEY], arriving: { image: OTHER, timestamp: SIGNED_AT } },
  });
  expect(seconds).toBe(0);
});

test("the reader uses a downloading server that does not report its committed version only when no signature is required", () => {
  const { reading, seconds } = read([downloadingServer(undefined)], true, false);
  expect([reading, seconds]).toMatchObject([{ ok: true, provenance: { timestamp: null, signers: [] } }, 0]);
  expect(read([downloadingServer(undefined)]).reading).toMatchObject({ code: "not_as_listed" });
  // The server reports a committed version that differs from the image it sends.
  for (const other of [OTHER, null])
    expect(read([downloadingServer(other)], true, false).reading).toMatchObject({ code: "not_as_listed" });
});

test("restarts with the new version when the version is replaced during the read", () => {
  let refusals = 1;
  const committing: FakeServer = (request) => {
    if (request.type === "GetBlock" && refusals > 0) {
      refusals -= 1;
      return { type: "Error", text: "block not found" };
    }
    return request.type === "GetBaseDir" && refusals === 0 && !listed ? other() : honest(request);
  };
  let listed = false;
  const other = (): Response => {
    listed = true;
    return listing(OTHER);
  };
  const { reading, seconds } = read([committing]);
  expect(reading).toMatchObject({ ok: true, index: INDEX });
  expect(seconds).toBeLessThan(2);
});

test("the reader reports different errors for missing blocks and for an image that was replaced during the read", () => {
  expect(read([missingBlocks])).toMatchObject({
    reading: { code: "incomplete", detail: "10.0.0.0:1: missing" },
    seconds: 0,
  });
  let replaced = false;
  const replacing: FakeServer = (request) => {
    if (request.type === "GetBlock") replaced = true;
    return request.type === "GetBaseDir" && replaced ? listing(OTHER) : missingBlocks(request);
  };
  expect(read([replacing]).reading).toMatchObject({ code: "gone" });
});

test("requests no blocks when the caller only needs to know whether the file exists", () => {
  expect(read([corruptBlocks], false).reading).toMatchObject({ ok: true, file: { executable: true } });
});

test("when the local disk is full, the reader waits for its pending writes and then removes the partly written tree", () => {
  // A fast disk finishes each write before the next block arrives; a slow disk finishes after all have arrived.
  for (const isFast of [true, false]) {
    const done: string[] = [];
    const { reading } = read([honest], true, true, { isFast, done });
    expect(reading).toMatchObject({ ok: false, code: "local_disk", detail: "no space left" });
    expect(done).toEqual(isFast ? ["written", "removed"] : ["written", "written", "written", "removed"]);
  }
});

test("the reader writes no block of a tree whose names the local file system cannot store", () => {
  const done: string[] = [];
  const names = { ok: false, code: "index_conflict", detail: "/A and /a collide" } as const;
  const { reading } = read([honest], true, true, { isFast: true, done, names });
  expect(reading).toMatchObject({ ok: false, code: "unsupported_name", detail: "/A and /a collide" });
  expect(done).not.toContain("written");
});

test("the reader does not time out when a throttled server sends its responses one after another", () => {
  const { reading, seconds } = read([throttled]);
  expect(reading).toMatchObject({ ok: true });
  expect(seconds).toBeGreaterThanOrEqual((BLOCKS.length * BLOCK_MS) / 1_000 - 1);
});

test("abandons a server immediately when its response does not match the request", () => {
  const confused: FakeServer = (request) =>
    request.type === "GetBlock" ? indexOnlyServer(request) : honest(request);
  const { reading, seconds } = read([confused]);
  expect(reading).toMatchObject({
    ok: false,
    code: "unreachable",
    detail: expect.stringContaining("does not match the request"),
  });
  expect(seconds).toBeLessThan(5); // Virtual seconds.
});

test("retries a block request after a busy response", () => {
  let requests = 0;
  const busy: FakeServer = (request) => {
    if (request.type !== "GetBlock") return indexOnlyServer(request);
    requests += 1;
    return requests > 2 ? honest(request) : { type: "Error", text: "busy" };
  };
  expect(read([busy]).reading).toMatchObject({ ok: true, file: { bytes: CONTENT } });
  expect(requests).toBe(BLOCKS.length + 2);
});

test("the reader reports an image that has left the listing as gone, not as unsigned", () => {
  const removing: FakeServer = (request) =>
    request.type === "GetBaseDir" ? ({ ...listing(INDEX.image), listing: [] } as Response) : honest(request);
  expect(read([removing]).reading).toMatchObject({ ok: false, code: "gone" });
  expect(read([removing, honest]).reading).toMatchObject({ ok: true });
  expect(read([removing], true, false).reading).toMatchObject({ ok: true });
});
