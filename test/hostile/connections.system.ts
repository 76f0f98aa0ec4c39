/**
 * Checks that real servers survive unauthenticated clients that send invalid or oversized messages, hold connections
 * open or never read their responses.
 */
import { randomBytes } from "node:crypto";
import type { Socket } from "node:net";
import { afterAll, beforeAll, expect, test } from "vitest";
import { pause, until } from "../rig/process.ts";
import { flood } from "./flood.ts";
import { STRANGER, Victims } from "./victims.ts";
import { asHex, bytesOf, type Members } from "../rig/speaker/cbor.ts";
import { baseDirs, packetOf } from "../rig/speaker/datagrams.ts";
import { dial, Link, notificationOf, requestOf, type Signed, uploadOf } from "../rig/speaker/link.ts";

const SLOW_SOCKETS = 5_000;
const DATAGRAMS = 50_000; // per second
const SLOW_MS_MAX = 40_000;
const UPLOADER = "127.0.0.1"; // The source address of a client on this machine.
const TIMED = 3;
const UPLOADS = 200;
const VERIFIED_MS = 40_000; // Time allowed to verify all the uploads on a busy machine.
const UPLOADS_OF_EACH = 500;
const NOTIFICATIONS = 100_000;
const UNREAD = 5_000;
const GREEDY_OF_EACH = 120; // Slightly below the server's connection limit for one address.
const GREEDY_ADDRESSES = 8;
const BLOCKS_ASKED = 250;
const NAMED = 256;
const COSTLY = 20;
const REFUSED_ASKED = 10_000;
const UNREAD_MS = 30_000;
const PAGES_ASKED = 1_700; // Number of pipelined requests sent in a single write.
const UNENDED_BYTES = 650_000;
const UNENDED_MS = 5_000;

let victims: Victims;
let host: string;
let port: number;
beforeAll(async () => {
  victims = await Victims.create("127.0.46", "connections");
  host = victims.rig.addressOf(1);
  ({ port } = victims.rig);
});
afterAll(() => victims.close());

const UPGRADE = [
  "GET / HTTP/1.1",
  "Host: ciruela",
  "Connection: upgrade",
  "Upgrade: websocket",
  `Sec-WebSocket-Key: ${randomBytes(16).toString("base64")}`,
  "Sec-WebSocket-Version: 13",
  "",
  "",
].join("\r\n");

const path = "/site/current";
const image = "ab".repeat(32);
const hash = Buffer.alloc(32, 0xcd);
const upload: Signed = { path, image, timestamp: Date.now(), signatures: [new Uint8Array(64)] };
const append = (more: Partial<Signed>): Members => uploadOf("AppendDir", { ...upload, ...more });
const falseSignatures = () => Array.from({ length: 16 }, () => randomBytes(64));
const nested = (byte: number): Uint8Array => new Uint8Array(100_000).fill(byte);

test("closes the connection when a frame or HTTP header exceeds the size limit", async () => {
  const socket = await dial(host, port, UPGRADE);
  await pause(300);
  socket.write(Buffer.from([0x82, 0xff, 0, 0, 1, 0, 0, 0, 0, 0, 1, 2, 3, 4]));
  await until("the server ends it", () => socket.closed);
  const header = await dial(host, port, `GET / HTTP/1.1\r\nX: ${"x".repeat(100_000)}\r\n\r\n`);
  await until("the server ends it", () => header.closed);
  await victims.expectUnharmed("an announced frame of 2^40 bytes, and a header of 100 kB", "both connections ended");
});

/** Messages that crashed ciruela 0.6.12, or that could crash a decoder. */
const FRAMES: readonly (readonly [string, Uint8Array])[] = [
  ["100,000 nested arrays", nested(0x81)],
  ["100,000 nested tags", nested(0xc1)],
  ["100,000 indefinite maps", nested(0xbf)],
  ["an upload to a path without a parent", requestOf("AppendDir", append({ path: "/x" }))],
  [
    "a replace of a path without a parent",
    requestOf("ReplaceDir", uploadOf("ReplaceDir", { ...upload, path: "/x" })),
  ],
  ["an index at such a path", requestOf("GetIndexAt", { path: "/x" })],
  ["an index without an id", requestOf("GetIndex", { id: Buffer.alloc(0), hint: null })],
  ["a block at such a path", requestOf("GetBlock", { hash, hint: ["/x", "/f", 0] })],
  ["a listing of `/site/..`", requestOf("GetBaseDir", { path: "/site/.." })],
  ["an offset of 2^53 - 1", requestOf("GetBlock", { hash, hint: [path, "/data.json", 2n ** 53n - 1n] })],
  ["a year of 285,000", requestOf("AppendDir", append({ timestamp: Number.MAX_SAFE_INTEGER }))],
  ["a control character in a path", requestOf("GetIndexAt", { path: '/site/a\n{"msg":"forged"}\u001b[31m' })],
  ["random bytes", randomBytes(100_000)],
];

test("malformed messages neither crash a server nor inject lines into its log", async () => {
  const ends = { answered: 0, ended: 0 };
  for (const [what, bytes] of FRAMES) {
    const link = await Link.to(host, port);
    link.socket.send(bytes);
    const heard = await link.barrier();
    if (heard === null) throw new Error(`the server has not heard of ${what}`);
    ends[heard] += 1;
    link.close();
  }
  const sound = await Link.to(host, port);
  expect((await sound.request("GetBaseDir", { path: "/site" }))?.kind).toBe("response");
  sound.close();
  for (const server of [1, 2]) {
    const lines = victims.rig.logOf(server).split("\n").filter(Boolean);
    for (const line of lines) expect(JSON.parse(line)).toHaveProperty("level");
    expect(lines.filter((line) => line.includes("\u001b"))).toEqual([]);
  }
  await victims.expectUnharmed(
    FRAMES.map(([what]) => what).join(", "),
    `${ends.ended} connections ended, ${ends.answered} went on; no forged line in the log`,
  );
});

/**
 * Opening bytes of the two kinds of slow client: one trickles a header byte by byte, the other upgrades and goes
 * silent.
 */
const SLOW = ["GET / HTTP/1.1\r\nX: ", UPGRADE] as const;

/** Keeps many slow connections open, and reconnects whenever the server closes one. */
class Assault {
  readonly #open = new Set<Socket>();
  readonly #from: string;
  #over = false;
  dials = 0;

  constructor(sockets: number, from: string) {
    this.#from = from;
    for (let at = 0; at < sockets; at++) void this.#come(SLOW[at % 2] ?? UPGRADE);
  }

  end(): void {
    this.#over = true;
    for (const socket of this.#open) socket.destroy();
  }

  async #come(first: string): Promise<void> {
    while (!this.#over) {
      const socket = await dial(host, port, first, this.#from);
      this.dials += 1;
      if (!socket.destroyed) this.#open.add(socket);
      for (; !socket.destroyed && !this.#over; await pause(1_000)) if (first !== UPGRADE) socket.write("x");
      this.#open.delete(socket);
      await pause(100);
    }
  }
}

/** Returns datagrams for a flood: one third are random bytes, and the rest are gossip from unknown machine IDs. */
function garbage(): readonly Uint8Array[] {
  return Array.from({ length: 999 }, (_, at) => {
    if (at % 3 === 0) return randomBytes(1 + (at % 1_400));
    return packetOf(randomBytes(16).toString("hex"), baseDirs());
  });
}

/** Runs several uploads and returns the median duration in milliseconds. */
async function uploads(name: string): Promise<number> {
  const took: number[] = [];
  for (let at = 0; at < TIMED; at++)
    took.push(await victims.upload(`${name}-${at}`, { file: `${name} ${at} `.repeat(20_000) }));
  return took.sort((one, other) => one - other)[Math.floor(TIMED / 2)] ?? 0;
}

test("accepts uploads while another address holds slow connections and floods the server with datagrams", {
  timeout: 120_000,
}, async () => {
  const unloaded = await uploads("unloaded");
  const before = await victims.refused();
  const from = victims.rig.addressOf(STRANGER);
  const assault = new Assault(SLOW_SOCKETS, from);
  const { perSecond, loaded } = await under(from, () => assault.dials).finally(() => assault.end());
  const unlisted = (await victims.refused()).unlisted - before.unlisted;
  expect(unlisted).toBeGreaterThan(0);
  await victims.expectUnharmed(
    `${SLOW_SOCKETS} sockets that reconnect when they are closed, half of them with a header of a byte a second, half upgraded and silent, and ${DATAGRAMS} datagrams a second, a third of them noise`,
    `${assault.dials} connections and ${Math.round(perSecond)} datagrams a second arrived; uploads meanwhile took ${(loaded / unloaded).toFixed(1)} times as long`,
  );
});

test("accepts uploads when the slow connections and the flood come from the uploader's own address", {
  timeout: 120_000,
}, async () => {
  const unloaded = await uploads("apart");
  const sockets = await Promise.all(
    Array.from({ length: SLOW_SOCKETS }, (_, at) => dial(host, port, SLOW[at % 2] ?? UPGRADE, UPLOADER)),
  );
  const slow = setInterval(() => {
    for (const [at, socket] of sockets.entries()) if (at % 2 === 0 && !socket.destroyed) socket.write("x");
  }, 1_000);
  const { loaded } = await under(UPLOADER, () => Infinity).finally(() => clearInterval(slow));
  for (const socket of sockets) socket.destroy();
  await victims.expectUnharmed(
    `${SLOW_SOCKETS} such sockets and ${DATAGRAMS} datagrams a second from the uploader's own address`,
    `uploads meanwhile took ${(loaded / unloaded).toFixed(1)} times as long`,
  );
});

/** Waits until the slow connections have been opened, then times uploads during a datagram flood. */
async function under(from: string, dials: () => number) {
  await until("many of them have come", () => dials() > SLOW_SOCKETS, SLOW_MS_MAX);
  const datagrams = flood({ from, to: host, port, perSecond: DATAGRAMS, datagrams: garbage() });
  try {
    const loaded = await uploads(`loaded-${from}`);
    return { loaded, ...(await datagrams.end()) };
  } catch (error) {
    await datagrams.end();
    throw error;
  }
}

test("rejects a WebSocket upgrade from a foreign origin", async () => {
  for (const origin of ["http://evil.example", "https://evil.example:24783", "null"]) {
    await expect(Link.to(host, port, () => null, { Origin: origin })).rejects.toThrow(/403|400/);
  }
  await victims.expectUnharmed("an upgrade with a foreign `Origin`", "refused");
});

test("rejects uploads with invalid signatures and keeps serving other clients", {
  timeout: 60_000,
}, async () => {
  const link = await Link.to(host, port);
  const offer = (at: number) =>
    link.offer(
      "ReplaceDir",
      { ...upload, path: `/site/flood-${at}`, signatures: falseSignatures() },
      VERIFIED_MS,
    );
  const answers = await Promise.all(Array.from({ length: UPLOADS }, (_, at) => offer(at)));
  link.close();
  expect(answers).not.toContain("accepted");
  expect(answers).not.toContain(null);
  const counts = new Map<string, number>();
  for (const answer of answers) {
    const what = answer === "error" ? "answered with an error" : `refused as \`${answer}\``;
    counts.set(what, (counts.get(what) ?? 0) + 1);
  }
  await victims.expectUnharmed(
    `${UPLOADS} uploads at once with 16 false signatures each`,
    [...counts].map(([what, count]) => `${count} ${what}`).join(", "),
  );
});

test("stays within its memory limit under a flood of unsolicited notifications", {
  timeout: 300_000,
}, async () => {
  const receipt = { path, machine_id: bytesOf("3".repeat(32)), hostname: "n3", forwarded: false };
  const kinds = { PublishImage: {}, ReceivedImage: receipt, AbortedImage: { ...receipt, reason: "no" } };
  let ended = 0;
  for (const [type, members] of Object.entries(kinds)) {
    const link = await Link.to(host, port);
    for (let at = 0; at < NOTIFICATIONS && !link.closed; at++) {
      link.socket.send(notificationOf(type, { id: bytesOf(at.toString(16).padStart(64, "0")), ...members }));
      if (at % 1_000 === 0) await pause(0);
    }
    const heard = await link.barrier();
    if (heard === null) throw new Error(`the server has not heard of ${type}`);
    if (heard === "ended") ended += 1;
    link.close();
  }
  await victims.expectUnharmed(
    `${NOTIFICATIONS} notifications of each kind: announcements, receipts, ends`,
    `${ended} of ${Object.keys(kinds).length} connections ended; the others went on`,
  );
});

test("does not buffer responses without limit for a client that stops reading", {
  timeout: 120_000,
}, async () => {
  const link = await Link.to(host, port);
  link.socket.pause();
  const listing = requestOf("GetBaseDir", { path: "/site" });
  for (let at = 0; at < UNREAD; at++) link.socket.send(listing);
  await pause(3_000);
  link.socket.resume();
  const heard = await link.barrier();
  expect(heard).not.toBe(null);
  link.close();
  await victims.expectUnharmed(
    `${UNREAD} requests of a client that reads no answer`,
    heard === "ended" ? "the connection ended" : "the server goes on once the answers are read",
  );
});

/** Returns a request for the first block of `in/large`, built from the index that any client can download. */
async function aBlock(): Promise<Members> {
  const link = await Link.to(host, port);
  const answer = await link.request("GetIndexAt", { path });
  link.close();
  const index = bytesOf(asHex(answer?.kind === "response" && answer.fields.get("data"))).toString();
  const found = /\n {2}large f \d+ ([0-9a-f]{64})/.exec(index)?.[1];
  if (found === undefined) throw new Error(`no block in ${index}`);
  return { hash: bytesOf(found), hint: [path, "/in/large", 0] };
}

/** Encodes `count` requests as WebSocket frames with an all-zero masking key. */
function frames(count: number, type: string, members: Members): Buffer {
  return Buffer.concat(Array.from({ length: count }, (_, at) => masked(requestOf(type, members, at + 1))));
}

function masked(bytes: Uint8Array): Buffer {
  const head = bytes.length < 126 ? [bytes.length | 0x80] : [0xfe, bytes.length >> 8, bytes.length & 0xff];
  return Buffer.concat([Buffer.from([0x82, ...head, 0, 0, 0, 0]), bytes]);
}

let named = 0;
/** Encodes an unsigned upload of a new image to a new path whose name is 1,000 characters long. */
function longName(): Buffer {
  named += 1;
  const [name, id] = [`${named}`.padStart(1_000, "x"), `${named}`.padStart(64, "0")];
  const members = append({ path: `/site/${name}`, image: id, timestamp: 1, signatures: [] });
  const both = [notificationOf("PublishImage", { id: bytesOf(id) }), requestOf("AppendDir", members, named)];
  return Buffer.concat(both.map(masked));
}

/** Encodes a request whose unknown field is a map with as many four-byte keys as fit in a 64 kB frame. */
function manyKeys(): Uint8Array {
  const keys = Array.from(
    { length: 10_800 },
    (_, at) => [Uint8Array.of(1, 2, at >> 8, at & 0xff), null] as const,
  );
  return requestOf("GetBaseDir", { path: "/site", x: new Map(keys) });
}

const GREEDY = GREEDY_ADDRESSES * GREEDY_OF_EACH;
test.each([
  [
    `${GREEDY} connections that request ${BLOCKS_ASKED} blocks each, and read none`,
    UPGRADE,
    async () => frames(BLOCKS_ASKED, "GetBlock", await aBlock()),
    UNREAD_MS,
  ],
  [
    `${GREEDY} connections that request an unknown block ${REFUSED_ASKED} times, and read no response`,
    UPGRADE,
    async () => frames(REFUSED_ASKED, "GetBlock", { hash, hint: null }),
    UNREAD_MS,
  ],
  [
    `${GREEDY} connections that send ${UPLOADS_OF_EACH} uploads each, with 16 invalid signatures`,
    UPGRADE,
    async () => frames(UPLOADS_OF_EACH, "AppendDir", append({ signatures: falseSignatures() })),
    UNREAD_MS,
  ],
  [
    `${GREEDY} connections that name ${NAMED} paths of a thousand characters and as many images each`,
    UPGRADE,
    async () => longName,
    UNENDED_MS,
  ],
  [
    `${GREEDY} connections that send ${COSTLY} requests with 10,800 unknown fields each`,
    UPGRADE,
    async () => Buffer.concat(Array.from({ length: COSTLY }, () => masked(manyKeys()))),
    UNREAD_MS,
  ],
  [
    `${GREEDY} connections that request ${PAGES_ASKED} status pages each in one write, and read none`,
    "GET /status/ HTTP/1.1\r\nHost:\r\n\r\n".repeat(PAGES_ASKED),
    async () => Buffer.alloc(0),
    UNENDED_MS,
  ],
  [
    `${GREEDY} connections that announce a message of 100 MB each, and send ${UNENDED_BYTES} bytes of it`,
    UPGRADE,
    async () =>
      Buffer.concat([Buffer.from("82ff0000000005f5e10000000000", "hex"), Buffer.alloc(UNENDED_BYTES)]),
    UNENDED_MS,
  ],
])("survives %s", { timeout: 120_000 }, async (attack, first, then, unreadMs) => {
  const more = await then();
  const sockets: Socket[] = [];
  for (let at = 0; at < GREEDY; at++) {
    const socket = await dial(host, port, first, `127.0.47.${(at % GREEDY_ADDRESSES) + 1}`);
    socket.pause();
    sockets.push(socket);
  }
  await pause(1_000);
  for (const socket of sockets) {
    if (socket.destroyed) continue;
    socket.write(
      typeof more === "function" ? Buffer.concat(Array.from({ length: NAMED }, () => more())) : more,
    );
  }
  await pause(unreadMs);
  for (const socket of sockets) socket.destroy();
  await victims.expectUnharmed(attack, "answers wait, or the connection ends; an upload goes on");
});
