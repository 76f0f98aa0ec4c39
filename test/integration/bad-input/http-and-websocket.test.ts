/**
 * Bad HTTP requests, WebSocket upgrades and WebSocket frames, sent over raw sockets to one real server. After each test
 * the server must still respond, and its disk must be unchanged. Titles start with a case ID from `case-catalog.ts`.
 */
import { spawn } from "node:child_process";
import { mkdirSync } from "node:fs";
import { get as getPage } from "node:http";
import { type Socket, connect } from "node:net";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { digestTree } from "../../../adapters/demo/tree-digest.ts";
import { decodeFrame, encodeFrame } from "../../../kernel/core/wire/messages/frame-codec.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { build } from "../../support/ensure-built.ts";
import { collectOutput, until } from "../../support/rig/child-processes.ts";
import { ClusterRig } from "../../support/rig/cluster-rig.ts";
import { CLIENT_PROGRAM } from "../../support/rig/server-config.ts";
import { WAIT_TIMEOUT_MS } from "../../support/time-limits.ts";

let rig: ClusterRig;
let before = "";
const diskDigest = () => digestTree(rig.path("server-1")).digest;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.68");
  await rig.startAll(1);
  await until("the server has stopped writing", async () => {
    before = diskDigest();
    await new Promise((done) => setTimeout(done, 500));
    return before === diskDigest();
  });
});
afterAll(() => rig.close());

/**
 * Sends `bytes` and collects the response until the server closes the connection, the text matches `stopPattern`, or the
 * timeout expires. A `heartbeat` is sent repeatedly, so that the server cannot close the connection for being idle.
 */
async function sendRaw(
  bytes: string | Uint8Array,
  stopPattern: RegExp = /never/,
  heartbeat?: Uint8Array,
): Promise<{ text: string; ended: boolean }> {
  const socket = connect(rig.port, rig.addressOf(1));
  socket.write(typeof bytes === "string" ? Buffer.from(bytes, "latin1") : bytes);
  let text = "";
  const ended = await new Promise<boolean>((done) => {
    const timer = setTimeout(() => done(false), WAIT_TIMEOUT_MS);
    const repeater = heartbeat && setInterval(() => socket.write(heartbeat), 200);
    const finish = (closed: boolean) => {
      clearTimeout(timer);
      clearInterval(repeater);
      done(closed);
    };
    socket.on("data", (part) => {
      text += part.toString("latin1");
      if (stopPattern.test(text)) finish(false);
    });
    socket.on("error", () => {});
    socket.on("close", () => finish(true));
  });
  socket.destroy();
  return { text, ended };
}

async function expectServerUnaffected(): Promise<void> {
  expect(await rig.page(1)).toMatchObject({ state: "running" });
  expect(diskDigest()).toBe(before);
}

const HOST = "Host: x\r\nConnection: close\r\n";
const get = (path: string, headers = "") => `GET ${path} HTTP/1.1\r\n${HOST}${headers}\r\n`;
const manyHeaders = Array.from({ length: 2_001 }, (_, at) => `a${at}: b\r\n`).join("");

test.each<readonly [id: string, what: string, request: string, status: number]>([
  ["BH2", "17 KiB of headers", get("/status/", `a: ${"b".repeat(17 * 1024)}\r\n`), 400],
  ["BH2", "2,001 headers", get("/status/", manyHeaders), 400],
  ["BH2", "a header without a colon", get("/status/", "nothing\r\n"), 400],
  ["BH2", "a folded header", get("/status/", "a: b\r\n c\r\n"), 400],
  ["BH2", "a zero byte in a header", get("/status/", "a: b\0\r\n"), 400],
  ["BH2", "bare LF line endings", "GET /status/ HTTP/1.1\nHost: x\n\n", 400],
  [
    "BH3",
    "both a length and chunked encoding",
    get("/status/", "Content-Length: 1\r\nTransfer-Encoding: chunked\r\n"),
    400,
  ],
  ["BH3", "two lengths", get("/status/", "Content-Length: 1\r\nContent-Length: 2\r\n"), 400],
  ["BH3", "an invalid length", get("/status/", "Content-Length: +1\r\n"), 400],
  ["BH7", "dot segments", get("/list-dir/../../etc/passwd"), 404],
  ["BH7", "escaped dot segments", get("/list-dir/%2e%2e/%2e%2e/etc/passwd"), 404],
  ["BH7", "no path", get("/list-dir//"), 404],
  ["BH7", "7,000 bytes of path", get(`/list-dir/${"a".repeat(7_000)}`), 404],
  ["BH7", "9,000 bytes of path", get(`/list-dir/${"a".repeat(9_000)}`), 400],
  ["BH7", "an invalid percent escape", get("/list-dir/%zz"), 404],
  ["BH8", "method POST", `POST /status/ HTTP/1.1\r\n${HOST}Content-Length: 0\r\n\r\n`, 405],
  ["BH8", "method PUT", `PUT /status/ HTTP/1.1\r\n${HOST}Content-Length: 0\r\n\r\n`, 405],
  ["BH8", "method DELETE", `DELETE /status/ HTTP/1.1\r\n${HOST}\r\n`, 405],
  ["BH8", "method TRACE", `TRACE /status/ HTTP/1.1\r\n${HOST}\r\n`, 405],
  ["BH8", "another server's URL", get("http://evil.example/status/"), 421],
  ["BH8", "a target of *", `OPTIONS * HTTP/1.1\r\n${HOST}\r\n`, 400],
])("%s rejects an HTTP request with %s and closes the connection", async (_, __, request, status) => {
  const { text, ended } = await sendRaw(request);
  expect([text.slice(0, 12), ended]).toEqual([`HTTP/1.1 ${status}`, true]);
  await expectServerUnaffected();
});

test.each<readonly [host: string, status: number]>([
  ["evil.example", 421],
  ["evil.example:24783", 421],
  ["127.0.0.1.evil.example", 421],
  ["127.1", 421],
  ["[::1].evil.example", 421],
  ["127.0.0.1:24783", 200],
  ["[::1]:24783", 200],
  ["localhost", 200],
  ["N1:24783", 200],
])("BH6 a status request with the Host header %s gets HTTP status %i", async (host, status) => {
  const { text } = await sendRaw(`GET /status/ HTTP/1.1\r\nHost: ${host}\r\nConnection: close\r\n\r\n`);
  expect(text.slice(0, 12)).toBe(`HTTP/1.1 ${status}`);
  if (status === 421) expect(text).not.toContain("machine_id");
});

test("BH8 closes the connection on a CONNECT request", async () => {
  expect((await sendRaw(`CONNECT evil.example:443 HTTP/1.1\r\n${HOST}\r\n`)).ended).toBe(true);
  await expectServerUnaffected();
});

const KEY = "Sec-WebSocket-Key: AAECAwQFBgcICQoLDA0ODw==\r\n";
const upgrade = (headers: string, host = "Host: ciruela\r\n") =>
  `GET / HTTP/1.1\r\n${host}Connection: Upgrade\r\n${headers}\r\n`;
const VALID_UPGRADE = upgrade(`Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\n${KEY}`);

test.each<readonly [id: string, what: string, request: string, status: number]>([
  ["BH4", "version 7", upgrade(`Upgrade: websocket\r\nSec-WebSocket-Version: 7\r\n${KEY}`), 400],
  ["BH4", "no key", upgrade("Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"), 400],
  [
    "BH4",
    "a short key",
    upgrade("Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAA\r\n"),
    400,
  ],
  ["BH4", "two keys", upgrade(`Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\n${KEY}${KEY}`), 400],
  ["BH4", "another protocol", upgrade(`Upgrade: h2c\r\nSec-WebSocket-Version: 13\r\n${KEY}`), 400],
  [
    "BH4",
    "10 kB of extensions",
    upgrade(
      `Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\n${KEY}Sec-WebSocket-Extensions: ${"a;".repeat(5_000)}\r\n`,
    ),
    400,
  ],
  [
    "BH4",
    "1 MB of sub-protocols",
    upgrade(
      `Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\n${KEY}Sec-WebSocket-Protocol: ${"a ,".repeat(350_000)}\r\n`,
    ),
    400,
  ],
  [
    "BH5",
    "a foreign origin",
    upgrade(`Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\n${KEY}Origin: https://evil\r\n`),
    403,
  ],
  [
    "BH5",
    "a null origin",
    upgrade(`Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\n${KEY}Origin: null\r\n`),
    403,
  ],
  [
    "BH5",
    "an origin without the trailing slash",
    upgrade(`Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\n${KEY}Origin: http://ciruela\r\n`),
    403,
  ],
])("%s rejects a WebSocket upgrade with %s", async (_, __, request, status) => {
  const { text, ended } = await sendRaw(request);
  expect([text.slice(0, 12), ended]).toEqual([`HTTP/1.1 ${status}`, true]);
  await expectServerUnaffected();
});

/** Builds a client-to-server WebSocket frame with an all-zero masking key. */
function frameOf(
  opcode: number,
  payload: Uint8Array,
  changes: { fin?: boolean; rsv?: number; masked?: boolean } = {},
) {
  const { fin = true, rsv = 0, masked = true } = changes;
  const head = [(fin ? 0x80 : 0) | rsv | opcode];
  const mask = masked ? 0x80 : 0;
  if (payload.length < 126) head.push(mask | payload.length);
  else head.push(mask | 126, payload.length >> 8, payload.length & 255);
  return Buffer.concat([Buffer.from(head), masked ? Buffer.alloc(4) : Buffer.alloc(0), payload]);
}

const CONTINUATION = 0;
const TEXT = 1;
const BINARY = 2;
const PING = 9;
const none = Buffer.alloc(0);
const indexRequest = encodeFrame({
  kind: "request",
  id: 5,
  request: { type: "GetIndexAt", path: "/site/none" as VPath },
});

test("BH12 responds to a frame that arrives together with the WebSocket upgrade request", async () => {
  const { text } = await sendRaw(
    Buffer.concat([Buffer.from(VALID_UPGRADE), frameOf(BINARY, indexRequest)]),
    /GetIndexAt/,
  );
  expect(text).toMatch(/^HTTP\/1\.1 101 /);
  const frame = Buffer.from(text.slice(text.indexOf("\r\n\r\n") + 6), "latin1");
  expect(decodeFrame(frame)).toMatchObject({ ok: true, message: { kind: "response", id: 5 } });
  await expectServerUnaffected();
});

describe("BC27 WebSocket frames that violate RFC 6455", () => {
  test.each<readonly [what: string, frames: readonly Buffer[], code: number]>([
    ["a ping of 126 bytes", [frameOf(PING, Buffer.alloc(126))], 1002],
    ["a reserved bit", [frameOf(BINARY, indexRequest, { rsv: 0x40 })], 1002],
    ["an unmasked frame", [frameOf(BINARY, indexRequest, { masked: false })], 1002],
    ["an unexpected continuation frame", [frameOf(CONTINUATION, none)], 1002],
    ["an unknown opcode", [frameOf(3, none)], 1002],
    ["text that is not UTF-8", [frameOf(TEXT, Buffer.from([0xff]))], 1007],
    [
      "a hundred thousand empty fragments",
      [
        frameOf(BINARY, none, { fin: false }),
        ...Array.from({ length: 100_000 }, () => frameOf(CONTINUATION, none, { fin: false })),
      ],
      1008,
    ],
  ])("closes the connection with the expected close code after %s", async (_, frames, code) => {
    const { text, ended } = await sendRaw(Buffer.concat([Buffer.from(VALID_UPGRADE), ...frames]));
    const sent = Buffer.from(text.slice(text.indexOf("\r\n\r\n") + 4), "latin1");
    const close = sent.lastIndexOf(Buffer.from([0x88, 0x02]));
    expect([close < 0 ? null : sent.readUInt16BE(close + 2), ended]).toEqual([code, true]);
    await expectServerUnaffected();
  });

  test("BC26 closes the connection on an oversized frame header, before any payload arrives", async () => {
    const head = Buffer.from("82ff000000000fffffff00000000", "hex");
    const { text, ended } = await sendRaw(Buffer.concat([Buffer.from(VALID_UPGRADE), head]));
    // Close code 1009: message too big.
    expect([text.includes("\u0088\u0002\u0003\u00f1"), ended]).toEqual([true, true]);
    await expectServerUnaffected();
  });

  test("ignores a text frame and responds to the next binary frame", async () => {
    const frames = [frameOf(TEXT, Buffer.from("hello")), frameOf(BINARY, indexRequest)];
    expect(
      (await sendRaw(Buffer.concat([Buffer.from(VALID_UPGRADE), ...frames]), /GetIndexAt/)).text,
    ).toContain("GetIndexAt");
    await expectServerUnaffected();
  });
});

test("BK10 the client warns when it has no private key, and the server rejects the upload, as in 0.6.12", async () => {
  mkdirSync(rig.path("tree"));
  const args = [
    "--port",
    String(rig.port),
    "sync",
    "--append",
    `${rig.path("tree")}:/site/x`,
    rig.addressOf(1),
  ];
  const env = { ...process.env, HOME: rig.path("no-home"), CIRUELA_KEY: undefined };
  const client = spawn(process.execPath, [CLIENT_PROGRAM, ...args], {
    env,
    stdio: ["ignore", "pipe", "pipe"],
  });
  const { status, stderr } = await collectOutput(client);
  expect([status, stderr.split("\n")[0]]).toEqual([
    3,
    "warning: no private key was found, so servers will reject the upload: create one with `ssh-keygen -t ed25519`, or specify one with -i",
  ]);
  expect(stderr).toContain("signature_mismatch");
  await expectServerUnaffected();
});

/** Returns true if a request from `localAddress` gets the status page. */
function isServed(localAddress: string): Promise<boolean> {
  return new Promise((done) => {
    const options = { host: rig.addressOf(1), port: rig.port, path: "/status/", localAddress, agent: false };
    const request = getPage(options, (response) => {
      response.resume();
      done(response.statusCode === 200);
    });
    request.on("error", () => done(false));
  });
}

test("BH9 still serves new clients while 2,000 connections are idle, even from the same addresses", async () => {
  const idle: Socket[] = [];
  // Connect from one address at a time. If the listen backlog overflows, Linux delays each connection by seconds.
  for (const at of [81, 82, 83, 84, 85, 86, 87, 88]) {
    const batch = Array.from({ length: 250 }, () => {
      const socket = connect({ host: rig.addressOf(1), port: rig.port, localAddress: rig.addressOf(at) });
      socket.on("error", () => {});
      return socket;
    });
    await until("all sockets from the address are connected", () => batch.every(({ pending }) => !pending));
    idle.push(...batch);
  }
  for (const at of [1, 81, 95]) await until("a new client is served", () => isServed(rig.addressOf(at)));
  expect(idle.filter(({ destroyed }) => !destroyed).length).toBeGreaterThan(1_900);
  for (const socket of idle) socket.destroy();
  await expectServerUnaffected();
});

test("BC1 closes a WebSocket connection that sends only malformed frames", async () => {
  const malformedFrames = Array.from({ length: 20 }, () => frameOf(BINARY, Buffer.from([0xff])));
  const bytes = Buffer.concat([Buffer.from(VALID_UPGRADE), ...malformedFrames]);
  expect((await sendRaw(bytes, undefined, frameOf(PING, none))).ended).toBe(true);
  await expectServerUnaffected();
});
