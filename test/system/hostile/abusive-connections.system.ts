/**
 * Checks that real servers survive unauthenticated clients that send invalid or oversized messages, hold connections
 * open or never read their responses.
 */
import { randomBytes } from "node:crypto";
import type { Socket } from "node:net";
import { afterAll, beforeAll, expect, test } from "vitest";
import { pause, until } from "../../support/rig/child-processes.ts";
import { startDatagramFlood } from "./flood.ts";
import { UNLISTED_HOST, TargetServers } from "./target-servers.ts";
import { asHex, bytesOf, type OutgoingFields } from "../../support/rig/raw-protocol/cbor.ts";
import { baseDirs, packetOf } from "../../support/rig/raw-protocol/gossip-socket.ts";
import {
  dialRawSocket,
  RawConnection,
  notificationOf,
  requestOf,
  type SignedUpload,
  uploadOf,
} from "../../support/rig/raw-protocol/connection.ts";

const SLOW_SOCKETS = 5_000;
const DATAGRAMS_PER_SECOND = 50_000; // per second
const CONNECT_TIMEOUT_MS = 40_000;
const UPLOADER_ADDRESS = "127.0.0.1"; // The source address of a client on this machine.
const TIMED_UPLOADS = 3;
const UPLOADS = 200;
const VERIFICATION_TIMEOUT_MS = 40_000; // Time allowed to verify all the uploads on a busy machine.
const UPLOADS_PER_CONNECTION = 500;
const NOTIFICATIONS = 100_000;
const UNREAD_REQUESTS = 5_000;
const CONNECTIONS_PER_ADDRESS = 120; // Slightly below the server's connection limit for one address.
const SOURCE_ADDRESSES = 8;
const BLOCK_REQUESTS = 250;
const LONG_PATHS_PER_CONNECTION = 256;
const EXPENSIVE_REQUESTS = 20;
const UNKNOWN_BLOCK_REQUESTS = 10_000;
const UNREAD_MS = 30_000;
const STATUS_REQUESTS = 1_700; // Number of pipelined requests sent in a single write.
const PARTIAL_MESSAGE_BYTES = 650_000;
const PARTIAL_MESSAGE_WAIT_MS = 5_000;

let targets: TargetServers;
let host: string;
let port: number;
beforeAll(async () => {
  targets = await TargetServers.create("127.0.46", "connections");
  host = targets.rig.addressOf(1);
  ({ port } = targets.rig);
});
afterAll(() => targets.close());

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
const upload: SignedUpload = { path, image, timestamp: Date.now(), signatures: [new Uint8Array(64)] };
const append = (more: Partial<SignedUpload>): OutgoingFields => uploadOf("AppendDir", { ...upload, ...more });
const invalidSignatures = () => Array.from({ length: 16 }, () => randomBytes(64));
const nested = (byte: number): Uint8Array => new Uint8Array(100_000).fill(byte);

test("closes the connection when a frame or HTTP header exceeds the size limit", async () => {
  const socket = await dialRawSocket(host, port, UPGRADE);
  await pause(300);
  socket.write(Buffer.from([0x82, 0xff, 0, 0, 1, 0, 0, 0, 0, 0, 1, 2, 3, 4]));
  await until("the server closes the connection", () => socket.closed);
  const header = await dialRawSocket(host, port, `GET / HTTP/1.1\r\nX: ${"x".repeat(100_000)}\r\n\r\n`);
  await until("the server closes the connection", () => header.closed);
  await targets.expectUnharmed(
    "an announced frame of 2^40 bytes, and a header of 100 kB",
    "both connections closed",
  );
});

/** Messages that crashed ciruela 0.6.12, or that could crash a decoder. */
const MALFORMED_FRAMES: readonly (readonly [string, Uint8Array])[] = [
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
  const outcomes = { answered: 0, ended: 0 };
  for (const [what, bytes] of MALFORMED_FRAMES) {
    const link = await RawConnection.to(host, port);
    link.socket.send(bytes);
    const outcome = await link.barrier();
    if (outcome === null) throw new Error(`the server has not received ${what}`);
    outcomes[outcome] += 1;
    link.close();
  }
  const validLink = await RawConnection.to(host, port);
  expect((await validLink.request("GetBaseDir", { path: "/site" }))?.kind).toBe("response");
  validLink.close();
  for (const server of [1, 2]) {
    const lines = targets.rig.logOf(server).split("\n").filter(Boolean);
    for (const line of lines) expect(JSON.parse(line)).toHaveProperty("level");
    expect(lines.filter((line) => line.includes("\u001b"))).toEqual([]);
  }
  await targets.expectUnharmed(
    MALFORMED_FRAMES.map(([what]) => what).join(", "),
    `${outcomes.ended} connections closed, ${outcomes.answered} stayed open; no forged line in the log`,
  );
});

/**
 * Opening bytes of the two kinds of slow client: one trickles a header byte by byte, the other upgrades and goes
 * silent.
 */
const SLOW_CLIENT_PREFIXES = ["GET / HTTP/1.1\r\nX: ", UPGRADE] as const;

/** Keeps many slow connections open, and reconnects whenever the server closes one. */
class SlowClientPool {
  readonly #open = new Set<Socket>();
  readonly #from: string;
  #over = false;
  dials = 0;

  constructor(sockets: number, from: string) {
    this.#from = from;
    for (let at = 0; at < sockets; at++) void this.#come(SLOW_CLIENT_PREFIXES[at % 2] ?? UPGRADE);
  }

  end(): void {
    this.#over = true;
    for (const socket of this.#open) socket.destroy();
  }

  async #come(first: string): Promise<void> {
    while (!this.#over) {
      const socket = await dialRawSocket(host, port, first, this.#from);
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
async function medianUploadMs(name: string): Promise<number> {
  const durations: number[] = [];
  for (let at = 0; at < TIMED_UPLOADS; at++)
    durations.push(await targets.upload(`${name}-${at}`, { file: `${name} ${at} `.repeat(20_000) }));
  return durations.sort((one, other) => one - other)[Math.floor(TIMED_UPLOADS / 2)] ?? 0;
}

test("accepts uploads while another address holds slow connections and floods the server with datagrams", {
  timeout: 120_000,
}, async () => {
  const unloaded = await medianUploadMs("unloaded");
  const before = await targets.refused();
  const from = targets.rig.addressOf(UNLISTED_HOST);
  const assault = new SlowClientPool(SLOW_SOCKETS, from);
  const { perSecond, loaded } = await timeUploadsDuringFlood(from, () => assault.dials).finally(() =>
    assault.end(),
  );
  const unlisted = (await targets.refused()).unlisted - before.unlisted;
  expect(unlisted).toBeGreaterThan(0);
  await targets.expectUnharmed(
    `${SLOW_SOCKETS} sockets that reconnect when they are closed, half sending a header at one byte per second, half upgraded and silent, and ${DATAGRAMS_PER_SECOND} datagrams per second, a third of them noise`,
    `${assault.dials} connections and ${Math.round(perSecond)} datagrams a second arrived; uploads meanwhile took ${(loaded / unloaded).toFixed(1)} times as long`,
  );
});

test("accepts uploads when the slow connections and the flood come from the uploader's own address", {
  timeout: 120_000,
}, async () => {
  const unloaded = await medianUploadMs("apart");
  const sockets = await Promise.all(
    Array.from({ length: SLOW_SOCKETS }, (_, at) =>
      dialRawSocket(host, port, SLOW_CLIENT_PREFIXES[at % 2] ?? UPGRADE, UPLOADER_ADDRESS),
    ),
  );
  const slow = setInterval(() => {
    for (const [at, socket] of sockets.entries()) if (at % 2 === 0 && !socket.destroyed) socket.write("x");
  }, 1_000);
  const { loaded } = await timeUploadsDuringFlood(UPLOADER_ADDRESS, () => Infinity).finally(() =>
    clearInterval(slow),
  );
  for (const socket of sockets) socket.destroy();
  await targets.expectUnharmed(
    `${SLOW_SOCKETS} such sockets and ${DATAGRAMS_PER_SECOND} datagrams a second from the uploader's own address`,
    `uploads meanwhile took ${(loaded / unloaded).toFixed(1)} times as long`,
  );
});

/** Waits until the slow connections have been opened, then times uploads during a datagram flood. */
async function timeUploadsDuringFlood(from: string, dials: () => number) {
  await until("many of the connections have arrived", () => dials() > SLOW_SOCKETS, CONNECT_TIMEOUT_MS);
  const datagrams = startDatagramFlood({
    from,
    to: host,
    port,
    perSecond: DATAGRAMS_PER_SECOND,
    datagrams: garbage(),
  });
  try {
    const loaded = await medianUploadMs(`loaded-${from}`);
    return { loaded, ...(await datagrams.end()) };
  } catch (error) {
    await datagrams.end();
    throw error;
  }
}

test("rejects a WebSocket upgrade from a foreign origin", async () => {
  for (const origin of ["http://evil.example", "https://evil.example:24783", "null"]) {
    await expect(RawConnection.to(host, port, () => null, { Origin: origin })).rejects.toThrow(/403|400/);
  }
  await targets.expectUnharmed("an upgrade with a foreign `Origin`", "refused");
});

test("rejects uploads with invalid signatures and keeps serving other clients", {
  timeout: 60_000,
}, async () => {
  const link = await RawConnection.to(host, port);
  const offer = (at: number) =>
    link.offer(
      "ReplaceDir",
      { ...upload, path: `/site/flood-${at}`, signatures: invalidSignatures() },
      VERIFICATION_TIMEOUT_MS,
    );
  const responses = await Promise.all(Array.from({ length: UPLOADS }, (_, at) => offer(at)));
  link.close();
  expect(responses).not.toContain("accepted");
  expect(responses).not.toContain(null);
  const counts = new Map<string, number>();
  for (const response of responses) {
    const what = response === "error" ? "answered with an error" : `refused as \`${response}\``;
    counts.set(what, (counts.get(what) ?? 0) + 1);
  }
  await targets.expectUnharmed(
    `${UPLOADS} concurrent uploads with 16 invalid signatures each`,
    [...counts].map(([what, count]) => `${count} ${what}`).join(", "),
  );
});

test("stays within its memory limit under a flood of unsolicited notifications", {
  timeout: 300_000,
}, async () => {
  const receipt = { path, machine_id: bytesOf("3".repeat(32)), hostname: "n3", forwarded: false };
  const kinds = { PublishImage: {}, ReceivedImage: receipt, AbortedImage: { ...receipt, reason: "no" } };
  let ended = 0;
  for (const [type, fields] of Object.entries(kinds)) {
    const link = await RawConnection.to(host, port);
    for (let at = 0; at < NOTIFICATIONS && !link.closed; at++) {
      link.socket.send(notificationOf(type, { id: bytesOf(at.toString(16).padStart(64, "0")), ...fields }));
      if (at % 1_000 === 0) await pause(0);
    }
    const outcome = await link.barrier();
    if (outcome === null) throw new Error(`the server has not received ${type}`);
    if (outcome === "ended") ended += 1;
    link.close();
  }
  await targets.expectUnharmed(
    `${NOTIFICATIONS} notifications of each kind: announcements, receipts, aborts`,
    `${ended} of ${Object.keys(kinds).length} connections closed; the others stayed open`,
  );
});

test("does not buffer responses without limit for a client that stops reading", {
  timeout: 120_000,
}, async () => {
  const link = await RawConnection.to(host, port);
  link.socket.pause();
  const listing = requestOf("GetBaseDir", { path: "/site" });
  for (let at = 0; at < UNREAD_REQUESTS; at++) link.socket.send(listing);
  await pause(3_000);
  link.socket.resume();
  const outcome = await link.barrier();
  expect(outcome).not.toBe(null);
  link.close();
  await targets.expectUnharmed(
    `${UNREAD_REQUESTS} requests from a client that reads no responses`,
    outcome === "ended" ? "the connection closed" : "the server resumes once the responses are read",
  );
});

/** Returns a request for the first block of `in/large`, built from the index that any client can download. */
async function validBlockRequest(): Promise<OutgoingFields> {
  const link = await RawConnection.to(host, port);
  const response = await link.request("GetIndexAt", { path });
  link.close();
  const index = bytesOf(asHex(response?.kind === "response" && response.fields.get("data"))).toString();
  const found = /\n {2}large f \d+ ([0-9a-f]{64})/.exec(index)?.[1];
  if (found === undefined) throw new Error(`no block in ${index}`);
  return { hash: bytesOf(found), hint: [path, "/in/large", 0] };
}

/** Encodes `count` requests as WebSocket frames with an all-zero masking key. */
function frames(count: number, type: string, fields: OutgoingFields): Buffer {
  return Buffer.concat(
    Array.from({ length: count }, (_, at) => maskedFrame(requestOf(type, fields, at + 1))),
  );
}

function maskedFrame(bytes: Uint8Array): Buffer {
  const head = bytes.length < 126 ? [bytes.length | 0x80] : [0xfe, bytes.length >> 8, bytes.length & 0xff];
  return Buffer.concat([Buffer.from([0x82, ...head, 0, 0, 0, 0]), bytes]);
}

let longPathCount = 0;
/** Encodes an unsigned upload of a new image to a new path whose name is 1,000 characters long. */
function longPathUpload(): Buffer {
  longPathCount += 1;
  const [name, id] = [`${longPathCount}`.padStart(1_000, "x"), `${longPathCount}`.padStart(64, "0")];
  const fields = append({ path: `/site/${name}`, image: id, timestamp: 1, signatures: [] });
  const both = [
    notificationOf("PublishImage", { id: bytesOf(id) }),
    requestOf("AppendDir", fields, longPathCount),
  ];
  return Buffer.concat(both.map(maskedFrame));
}

/** Encodes a request whose unknown field is a map with as many four-byte keys as fit in a 64 kB frame. */
function requestWithManyKeys(): Uint8Array {
  const keys = Array.from(
    { length: 10_800 },
    (_, at) => [Uint8Array.of(1, 2, at >> 8, at & 0xff), null] as const,
  );
  return requestOf("GetBaseDir", { path: "/site", x: new Map(keys) });
}

const TOTAL_CONNECTIONS = SOURCE_ADDRESSES * CONNECTIONS_PER_ADDRESS;
test.each([
  [
    `${TOTAL_CONNECTIONS} connections that request ${BLOCK_REQUESTS} blocks each, and read none`,
    UPGRADE,
    async () => frames(BLOCK_REQUESTS, "GetBlock", await validBlockRequest()),
    UNREAD_MS,
  ],
  [
    `${TOTAL_CONNECTIONS} connections that request an unknown block ${UNKNOWN_BLOCK_REQUESTS} times, and read no response`,
    UPGRADE,
    async () => frames(UNKNOWN_BLOCK_REQUESTS, "GetBlock", { hash, hint: null }),
    UNREAD_MS,
  ],
  [
    `${TOTAL_CONNECTIONS} connections that send ${UPLOADS_PER_CONNECTION} uploads each, with 16 invalid signatures`,
    UPGRADE,
    async () => frames(UPLOADS_PER_CONNECTION, "AppendDir", append({ signatures: invalidSignatures() })),
    UNREAD_MS,
  ],
  [
    `${TOTAL_CONNECTIONS} connections that name ${LONG_PATHS_PER_CONNECTION} paths of a thousand characters and as many images each`,
    UPGRADE,
    async () => longPathUpload,
    PARTIAL_MESSAGE_WAIT_MS,
  ],
  [
    `${TOTAL_CONNECTIONS} connections that send ${EXPENSIVE_REQUESTS} requests with 10,800 unknown fields each`,
    UPGRADE,
    async () =>
      Buffer.concat(Array.from({ length: EXPENSIVE_REQUESTS }, () => maskedFrame(requestWithManyKeys()))),
    UNREAD_MS,
  ],
  [
    `${TOTAL_CONNECTIONS} connections that request ${STATUS_REQUESTS} status pages each in one write, and read none`,
    "GET /status/ HTTP/1.1\r\nHost:\r\n\r\n".repeat(STATUS_REQUESTS),
    async () => Buffer.alloc(0),
    PARTIAL_MESSAGE_WAIT_MS,
  ],
  [
    `${TOTAL_CONNECTIONS} connections that announce a message of 100 MB each, and send ${PARTIAL_MESSAGE_BYTES} bytes of it`,
    UPGRADE,
    async () =>
      Buffer.concat([
        Buffer.from("82ff0000000005f5e10000000000", "hex"),
        Buffer.alloc(PARTIAL_MESSAGE_BYTES),
      ]),
    PARTIAL_MESSAGE_WAIT_MS,
  ],
])("survives %s", { timeout: 120_000 }, async (attack, first, makePayload, unreadMs) => {
  const more = await makePayload();
  const sockets: Socket[] = [];
  for (let at = 0; at < TOTAL_CONNECTIONS; at++) {
    const socket = await dialRawSocket(host, port, first, `127.0.47.${(at % SOURCE_ADDRESSES) + 1}`);
    socket.pause();
    sockets.push(socket);
  }
  await pause(1_000);
  for (const socket of sockets) {
    if (socket.destroyed) continue;
    socket.write(
      typeof more === "function"
        ? Buffer.concat(Array.from({ length: LONG_PATHS_PER_CONNECTION }, () => more()))
        : more,
    );
  }
  await pause(unreadMs);
  for (const socket of sockets) socket.destroy();
  await targets.expectUnharmed(attack, "responses wait, or the connection closes; an upload still succeeds");
});
