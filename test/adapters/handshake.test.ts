/** Tests the feature negotiation headers of the WebSocket handshake on real sockets. */
import { createServer } from "node:http";
import { type AddressInfo, connect, createServer as listenPlain } from "node:net";
import { afterEach, expect, test } from "vitest";
import { createWebSocketLinks } from "../../adapters/net/websocket.ts";
import { FEATURES, type Features } from "../../kernel/features/feature.ts";
import type { Address, ConnId } from "../../kernel/ids.ts";
import { until } from "./until.ts";

const HOST = "127.0.0.1";
const ALL = FEATURES.join(", ");

const ends: (() => unknown)[] = [];
afterEach(async () => {
  for (const end of ends.splice(0)) await end();
});

/** Starts a WebSocket endpoint that records each opened connection and the features that the remote side offers. */
async function openSide(features: Features) {
  const notes: string[] = [];
  const links = createWebSocketLinks({
    localHost: HOST,
    features,
    events: {
      open: (_conn, _address, side, offer) => notes.push(`${side}: ${offer ?? "no header"}`),
      frame: () => {},
      closed: () => {},
    },
  });
  const server = createServer();
  server.on("upgrade", (request, socket, head) => links.upgrade(request, socket, head, () => {}));
  await new Promise<void>((done) => server.listen(0, HOST, done));
  ends.push(
    () => links.closeAll(),
    () => new Promise((done) => server.close(done)),
  );
  return { links, events: notes, port: (server.address() as AddressInfo).port };
}

const DIALLED = [
  "GET",
  "connection",
  "host",
  "origin",
  "sec-websocket-key",
  "sec-websocket-version",
  "upgrade",
];

/** Returns the sorted header names of an HTTP request. */
const namesOf = (head: string): readonly string[] =>
  head
    .trim()
    .split("\r\n")
    .map((line) => line.split(/[: ]/, 1)[0] ?? "")
    .map((name) => (name === "GET" ? name : name.toLowerCase()))
    .toSorted();

test.each([
  ["with features", FEATURES, [...DIALLED, "ciruela-features"].toSorted()],
  ["without features", [], DIALLED],
] as const)("a dialler %s sends exactly the expected headers", async (_, features, names) => {
  let head = "";
  const server = listenPlain((socket) => {
    socket.on("data", (bytes) => (head += bytes.toString("latin1")));
    socket.on("error", () => {});
    ends.push(() => socket.destroy());
  });
  await new Promise<void>((done) => server.listen(0, HOST, done));
  ends.push(() => server.close());
  const { links } = await openSide(features);
  links.dial(1 as ConnId, `${HOST}:${(server.address() as AddressInfo).port}` as Address);
  await until(() => head.endsWith("\r\n\r\n"));
  expect(namesOf(head)).toEqual(names);
});

test.each([
  ["sends no feature header in response to a 0.6.12 dialler", FEATURES, "", null],
  [
    "responds with its own features to a dialler that offers features",
    FEATURES,
    "ciruela-features: x\r\n",
    ALL,
  ],
  ["sends no feature header when it supports no features", [], "ciruela-features: x\r\n", null],
] as const)("%s", async (_, features, offer, expected) => {
  const side = await openSide(features);
  const socket = connect(side.port, HOST);
  ends.push(() => socket.destroy());
  socket.write(
    "GET / HTTP/1.1\r\nHost: ciruela\r\nOrigin: http://ciruela/\r\nConnection: upgrade\r\nUpgrade: websocket\r\n" +
      `Sec-WebSocket-Key: AAECAwQFBgcICQoLDA0ODw==\r\nSec-WebSocket-Version: 13\r\n${offer}\r\n`,
  );
  const answer = await new Promise<string>((done) =>
    socket.once("data", (data) => done(data.toString("latin1"))),
  );
  expect(answer).toMatch(/^HTTP\/1\.1 101 /);
  expect(/^ciruela-features: (.*)\r$/m.exec(answer)?.[1] ?? null).toBe(expected);
});

test("reports the remote side's features on both ends of a connection", async () => {
  const [one, two, plain] = [await openSide(FEATURES), await openSide(FEATURES), await openSide([])];
  one.links.dial(1 as ConnId, `${HOST}:${two.port}` as Address);
  await until(() => one.events.length === 1 && two.events.length === 1);
  plain.links.dial(1 as ConnId, `${HOST}:${two.port}` as Address);
  await until(() => plain.events.length === 1 && two.events.length === 2);
  one.links.dial(3 as ConnId, `${HOST}:${plain.port}` as Address);
  await until(() => one.events.length === 2 && plain.events.length === 2);
  expect(two.events).toEqual([`accepted: ${ALL}`, "accepted: no header"]);
  expect(one.events).toEqual([`dialled: ${ALL}`, "dialled: no header"]);
  expect(plain.events).toEqual(["dialled: no header", `accepted: ${ALL}`]);
});
