/** The reader without a world: servers that lie, have nothing, or say nothing, one after the other. */
import { blake2b } from "@noble/hashes/blake2.js";
import { expect, test } from "vitest";
import type { Effect } from "../../../kernel/effect.ts";
import type { Event } from "../../../kernel/event.ts";
import type {
  Address,
  ConnId,
  Digest,
  ImageId,
  MachineId,
  MonoMs,
  UnixMs,
  VPath,
} from "../../../kernel/ids.ts";
import { addDirectory, addFile, build, createBuilder } from "../../../kernel/index/builder.ts";
import type { PackedIndex } from "../../../kernel/index/packed.ts";
import { createReader, type Reading, readingOf, step } from "../../../kernel/client/reader.ts";
import type { PublicKey } from "../../../kernel/signature/public-key.ts";
import { uploadPayload } from "../../../kernel/signature/payload.ts";
import { publicKeyOf, signWithSeed, verifySignature } from "../../../kernel/signature/verify.ts";
import type { RootName } from "../../../kernel/storage/call.ts";
import { type ByteString, toHex, utf8Encode } from "../../../kernel/text.ts";
import { decodeFrame, encodeFrame } from "../../../kernel/wire/frame.ts";
import type { Request, Response } from "../../../kernel/wire/message.ts";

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

/** What a server lists at the path: an image, with its signature. */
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

type Server = (request: Request) => Response | null;
const index: Server = ({ type }) =>
  type === "GetBaseDir"
    ? listing(INDEX.image)
    : { type: "GetIndexAt", data: new Uint8Array([1]), hosts: new Map() };
const honest: Server = (request) => {
  if (request.type !== "GetBlock") return index(request);
  const at = BLOCKS.findIndex((block) => toHex(blake2b(block, { dkLen: 32 })) === request.hash);
  return { type: "GetBlock", data: BLOCKS[at] ?? new Uint8Array() };
};
const silent: Server = () => null;
const empty: Server = () => ({ type: "GetIndexAt", data: null, hosts: new Map() });
const failing: Server = () => ({ type: "Error", text: "no" });
/** Its index takes longer than an answer may, and comes all the time. */
const slow: Server = (request) => honest(request);
const SLOW_MS = 25_000;
/** Its index takes as long, and nothing of it comes meanwhile. */
const busy: Server = (request) => honest(request);
const refusing: Server = () => null;
/** Until when servers stand still. */
const STOPPED = new Map<Server, number>();
const HANDSHAKE_MS = 3_000;
/** Its bound of bandwidth allows a block in this time. */
const bounded: Server = (request) => honest(request);
const BLOCK_MS = 8_000;
/** Servers that others name, by what their names lead to. */
const OTHERS_HOST = "10.0.1";
const nameOther = (at: number): string => `${OTHERS_HOST}.${at}`;
/** Has no such path, and names those that have. */
function naming(names: readonly string[]): Server {
  const hosts = new Map(names.map((name, at) => [String(at).padStart(32, "0") as MachineId, name]));
  return () => ({ type: "GetIndexAt", data: null, hosts });
}
/** What the disk of the client finds to be no index. */
const forged: Server = () => ({ type: "GetIndexAt", data: new Uint8Array([0]), hosts: new Map() });
const lying: Server = (request) =>
  request.type === "GetBlock" ? { type: "GetBlock", data: new Uint8Array(32_768) } : index(request);
/** Has lost its blocks, or will not give them. */
const losing: Server = (request) =>
  request.type === "GetBlock" ? { type: "Error", text: "missing" } : index(request);
/** Sends an image that none of the keys has signed. */
const usurping: Server = (request) =>
  request.type === "GetBaseDir" ? listing(INDEX.image, new Uint8Array(32).fill(8)) : honest(request);
const unlisting: Server = (request) =>
  request.type === "GetBaseDir" ? { type: "Error", text: "No such config" } : honest(request);
const OTHER = "cd".repeat(32) as ImageId;
const listsOther: Server = (request) => (request.type === "GetBaseDir" ? listing(OTHER) : honest(request));

/** What `/downloading/` says of a server; of the others nothing comes. */
const PAGES = new Map<Server, () => object>();

/** Another image is on its way to the path, and this one is there; undefined: it does not say, as 0.6.12. */
function whileArriving(committed: ImageId | null | undefined): Server {
  const server: Server = (request) => listsOther(request);
  const here = committed && {
    image: committed,
    signatures: [{ timestamp: new Date(SIGNED_AT).toISOString(), signature: signatureText(committed) }],
  };
  PAGES.set(server, () => ({ [PATH]: { image_id: OTHER, mask: 0, committed: here } }));
  return server;
}

function signatureText(image: ImageId): string {
  const bytes = signWithSeed(SEED, uploadPayload(PATH, image, SIGNED_AT));
  return `ssh-ed25519 ${Buffer.from(bytes).toString("base64")}`;
}

/** A disk that is full at the first block of a tree, and what has happened on it. */
type FullDisk = { readonly isFast: boolean; readonly done: string[] };

/** @param disk  a tree is wanted, on this disk; else one file */
function read(
  servers: readonly Server[],
  mustExist = true,
  mustBeSigned = true,
  disk: FullDisk | null = null,
  others: ReadonlyMap<string, Server> = new Map(),
  asksOthers = true,
): { reading: Reading | null; seconds: number; digested: readonly Uint8Array[] } {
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
    asksOthers,
    features: [],
  };
  const state = createReader(config, "seed", now());
  const serverOf = new Map<ConnId, Server>();
  const waiting: Event[] = [{ kind: "wake" }];
  const writes = new Set<Event>();
  const digested: Uint8Array[] = [];
  const coming: { readonly event: Extract<Event, { kind: "frame" | "conn_closed" }>; readonly at: number }[] =
    [];
  const arrive = (): void => {
    for (const each of coming.splice(0)) {
      if (mono >= each.at) waiting.push(each.event);
      else coming.push(each);
      if (mono % 1_000 === 0 && serverOf.get(each.event.conn) === slow)
        waiting.unshift({ kind: "arriving", conn: each.event.conn });
    }
  };
  const perform = (effect: Effect): void => {
    if (effect.kind === "resolve") {
      const isEntry = effect.name === "c";
      const hosts = isEntry ? servers.map((_, at) => `10.0.0.${at}`) : [effect.name];
      const port = isEntry ? 1 : effect.port; // at the usual one another cluster listens
      const addresses = hosts.map((host) => `${host}:${port ?? 24783}` as Address);
      waiting.push({ kind: "resolved", op: effect.op, addresses });
    } else if (effect.kind === "dial") {
      const [host = "", port] = effect.address.split(":");
      if (port !== "1") throw new Error("another cluster is asked");
      const server = others.get(host) ?? servers[Number(host.split(".")[3])];
      if (server !== undefined) serverOf.set(effect.conn, server);
      const closed = { kind: "conn_closed", conn: effect.conn } as const;
      if (server === refusing) waiting.push({ ...closed, why: "refused" });
      else if (server !== undefined && mono < (STOPPED.get(server) ?? 0))
        coming.push({ event: { ...closed, why: "silent" }, at: mono + HANDSHAKE_MS });
      else waiting.push({ kind: "conn_open", conn: effect.conn, address: effect.address, side: "dialled" });
    } else if (effect.kind === "http_get") {
      const server = servers[Number(effect.address.split(":")[0]?.split(".")[3])];
      const page = server === undefined ? undefined : PAGES.get(server);
      const body = page === undefined ? null : utf8Encode(JSON.stringify(page()));
      waiting.push({ kind: "http_got", op: effect.op, body });
    } else if (effect.kind === "close") {
      waiting.push({ kind: "conn_closed", conn: effect.conn, why: "asked" });
    } else if (effect.kind === "send_frame") {
      const decoded = decodeFrame(effect.bytes);
      if (!decoded.ok || decoded.message.kind !== "request") throw new Error("a reader asks");
      const server = serverOf.get(effect.conn);
      const { request } = decoded.message;
      const response = server?.(request) ?? null;
      if (response === null) return;
      const bytes = encodeFrame({ kind: "response", id: decoded.message.id, response });
      const event = { kind: "frame", conn: effect.conn, bytes } as const;
      if ((server === slow || server === busy) && request.type === "GetIndexAt")
        coming.push({ event, at: mono + SLOW_MS });
      else if (server === bounded && request.type === "GetBlock")
        coming.push({ event, at: mono + BLOCK_MS * (coming.length + 1) });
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
      const result = { ok: false, code: "no_space", detail: "no room" } as const;
      const event: Event = { kind: "disk_done", op: effect.op, result };
      writes.add(event);
      if (disk?.isFast === true) waiting.unshift(event);
      else waiting.push(event);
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
  while (readingOf(state) === null && mono < 120_000) {
    const event = waiting.shift();
    if (event === undefined) {
      mono += 250;
      arrive();
    } else if (writes.has(event)) disk?.done.push("written");
    for (const effect of step(state, event ?? { kind: "wake" }, now())) perform(effect);
  }
  return { reading: readingOf(state), seconds: mono / 1000, digested };
}

test("the file is read whole, from the one server that has it and is honest, whatever the others do", () => {
  for (const bad of [silent, empty, failing, forged, lying, losing, usurping, unlisting, listsOther]) {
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
      expect(reading.origin).toMatchObject({ timestamp: SIGNED_AT, signers: [KEY] });
    }
  }
});

test("a block that is kept does not keep the message that it came in, which may be long", () => {
  const { digested } = read([honest]);
  expect(digested.map(({ buffer }) => buffer.byteLength)).toEqual(BLOCKS.map(({ length }) => length));
});

test("an index that needs long on the line is waited for as long as it goes on coming", () => {
  expect(read([slow])).toMatchObject({ reading: { ok: true }, seconds: SLOW_MS / 1000 });
});

test("a server that has nothing there names others, and one of them has it", () => {
  const names = [nameOther(0), nameOther(1), nameOther(2)];
  const others = new Map([empty, honest, failing].map((server, at) => [nameOther(at), server]));
  const { reading, seconds } = read([naming(names)], true, true, null, others);
  expect(reading).toMatchObject({ ok: true, origin: { signers: [KEY] } });
  expect(seconds).toBe(0);
  // A client that asks what this one server has is told of no other.
  const alone = read([naming(names)], true, true, null, others, false);
  expect(alone.reading).toMatchObject({ ok: false, code: "nothing_there" });
});

test("of those that are named without end a few are asked, each once", () => {
  const names = Array.from({ length: 200 }, (_, at) => nameOther(at));
  const asked: string[] = [];
  const answer = naming(names);
  const others = new Map(
    names.map((name): [string, Server] => [
      name,
      (request) => {
        asked.push(name);
        return answer(request);
      },
    ]),
  );
  expect(read([answer, answer], true, true, null, others).reading).toMatchObject({ code: "nothing_there" });
  expect(asked.length).toBe(4);
  expect(new Set(asked).size).toBe(4);
});

test("that nothing is there stays the answer when those that are named say nothing until the end", () => {
  const names = [1, 2, 3, 4].map(nameOther);
  const others = new Map(names.map((name) => [name, silent]));
  const { reading, seconds } = read([silent, silent, silent, naming(names)], true, true, null, others);
  expect([reading, seconds]).toMatchObject([{ code: "nothing_there" }, 60]);
});

test("a server elsewhere leads no client to a port of its own machine", () => {
  const near = "127.0.0.1";
  const { reading } = read([naming([near])], true, true, null, new Map([[near, honest]]));
  expect(reading).toMatchObject({ ok: false, code: "nothing_there" });
});

test("a path that no server has ends the read soon, with the reason", () => {
  expect(read([empty, failing])).toMatchObject({ reading: { code: "nothing_there" }, seconds: 0 });
  expect(read([lying, forged])).toMatchObject({ reading: { code: "index_invalid" }, seconds: 0 });
  expect(read([])).toMatchObject({ reading: { code: "unreachable" }, seconds: 0 });
});

/** Its system takes connections, and nothing comes on them until it goes on. */
function stoppedFor(ms: number): Server {
  const server: Server = (request) => honest(request);
  STOPPED.set(server, ms);
  return server;
}

test("silent servers are waited for 30 s, and one that refuses the connection is not", () => {
  for (const servers of [
    [silent],
    [silent, silent],
    [stoppedFor(Infinity)],
    [refusing, stoppedFor(Infinity)],
  ])
    expect(read(servers)).toMatchObject({
      reading: { code: "unreachable" },
      seconds: expect.toBeOneOf([30, 31]),
    });
  expect(read([refusing, refusing])).toMatchObject({ reading: { code: "unreachable" }, seconds: 0 });
});

test("a server that stands still for a while is read when it goes on, unless another one can be read sooner", () => {
  expect(read([stoppedFor(26_000)])).toMatchObject({ reading: { ok: true }, seconds: 28 });
  expect(read([stoppedFor(26_000), stoppedFor(3_000), refusing]).seconds).toBeLessThanOrEqual(7);
});

test("the only server may take 25 s for an answer, and one that never sends a block is not asked for ever", () => {
  expect(read([busy])).toMatchObject({ reading: { ok: true }, seconds: SLOW_MS / 1000 });
  const noBlocks: Server = (request) => (request.type === "GetBlock" ? null : honest(request));
  const { reading, seconds } = read([noBlocks, noBlocks]);
  expect([reading, seconds <= 40]).toMatchObject([{ code: "unreachable" }, true]);
});

test("what no trusted key has signed is no answer; without that demand it is one, and says so", () => {
  for (const server of [usurping, unlisting]) {
    expect(read([server]).reading).toMatchObject({ ok: false, code: "not_signed" });
    const { reading } = read([server], true, false);
    expect(reading?.ok && reading.origin.signers).toEqual([]);
  }
});

test("a server that lists another image than it sends is asked again until it does not", () => {
  expect(read([listsOther])).toMatchObject({ reading: { code: "not_as_listed" }, seconds: 60 });
  let asked = 0;
  const settling: Server = (request) =>
    request.type === "GetBaseDir" && ++asked <= 3 ? listing(OTHER) : honest(request);
  const { reading, seconds } = read([settling, settling]);
  expect(reading?.ok && reading.index).toBe(INDEX);
  expect(asked).toBe(4);
  expect(seconds).toBeLessThan(3);
});

test("while a newer version arrives, the one that is there is read, with its signatures", () => {
  const { reading, seconds } = read([whileArriving(INDEX.image)]);
  expect(reading).toMatchObject({
    ok: true,
    index: INDEX,
    origin: { timestamp: SIGNED_AT, signers: [KEY], arriving: { image: OTHER, timestamp: SIGNED_AT } },
  });
  expect(seconds).toBe(0);
});

test("a server that does not name its present version meanwhile is believed where no signature is demanded", () => {
  const { reading, seconds } = read([whileArriving(undefined)], true, false);
  expect([reading, seconds]).toMatchObject([{ ok: true, origin: { timestamp: null, signers: [] } }, 0]);
  expect(read([whileArriving(undefined)]).reading).toMatchObject({ code: "not_as_listed" });
  // It says that something else is there than it sends.
  for (const other of [OTHER, null])
    expect(read([whileArriving(other)], true, false).reading).toMatchObject({ code: "not_as_listed" });
});

test("a version that goes while it is read gives way to the next one", () => {
  let refusals = 1;
  const committing: Server = (request) => {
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

test("of blocks that do not come it is said whether the image is another one meanwhile", () => {
  expect(read([losing])).toMatchObject({
    reading: { code: "incomplete", detail: "10.0.0.0:1: missing" },
    seconds: 0,
  });
  let replaced = false;
  const replacing: Server = (request) => {
    if (request.type === "GetBlock") replaced = true;
    return request.type === "GetBaseDir" && replaced ? listing(OTHER) : losing(request);
  };
  expect(read([replacing]).reading).toMatchObject({ code: "gone" });
});

test("for a place alone no block is asked for", () => {
  expect(read([lying], false).reading).toMatchObject({ ok: true, file: { executable: true } });
});

test("of a tree that cannot be written nothing is left: it is removed after the last write", () => {
  // The disk is done with a block before the next one comes, or after all have come.
  for (const isFast of [true, false]) {
    const done: string[] = [];
    const { reading } = read([honest], true, true, { isFast, done });
    expect(reading).toMatchObject({ ok: false, code: "local_disk", detail: "no room" });
    expect(done).toEqual(isFast ? ["written", "removed"] : ["written", "written", "written", "removed"]);
  }
});

test("a server that answers one after the other has time for each answer", () => {
  const { reading, seconds } = read([bounded]);
  expect(reading).toMatchObject({ ok: true });
  expect(seconds).toBeGreaterThanOrEqual((BLOCKS.length * BLOCK_MS) / 1_000 - 1);
});

test("a server that answers another question is left at once", () => {
  const confused: Server = (request) => (request.type === "GetBlock" ? index(request) : honest(request));
  const { reading, seconds } = read([confused]);
  expect(reading).toMatchObject({
    ok: false,
    code: "unreachable",
    detail: expect.stringContaining("does not match the request"),
  });
  expect(seconds).toBeLessThan(5); // virtual ones
});

test("a server that is busy is asked for the block again", () => {
  let asked = 0;
  const busy: Server = (request) => {
    if (request.type !== "GetBlock") return index(request);
    asked += 1;
    return asked > 2 ? honest(request) : { type: "Error", text: "busy" };
  };
  expect(read([busy]).reading).toMatchObject({ ok: true, file: { bytes: CONTENT } });
  expect(asked).toBe(BLOCKS.length + 2);
});
