/** Tests the feature negotiation headers of the WebSocket handshake on real sockets. */
import { createServer } from "node:http";
import { type AddressInfo, connect, createServer as listenPlain } from "node:net";
import { afterEach, expect, test } from "vitest";
import { createWebSocketLinks } from "../../../../../adapters/net/websocket/transport.ts";
import { FEATURES, type Features } from "../../../../../kernel/core/features/feature.ts";
import type { Address, ConnId } from "../../../../../kernel/core/model/ids.ts";
import { until } from "../../../../support/poll-until.ts";

const HOST = "127.0.0.1";
const ALL_FEATURES = FEATURES.join(", ");
/** A server does not multiplex the connections that it dials. */
const DIALLING_FEATURES = ALL_FEATURES.replace(", multiplex", "");

const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  for (const cleanup of cleanups.splice(0)) await cleanup();
});

/** Starts a WebSocket endpoint that records each opened connection and the features that the remote side offers. */
async function openEndpoint(features: Features) {
  const events: string[] = [];
  const links = createWebSocketLinks({
    localHost: HOST,
    features,
    events: {
      open: (_conn, _address, side, offer) => events.push(`${side}: ${offer ?? "no header"}`),
      frame: () => {},
      closed: () => {},
    },
  });
  const server = createServer();
  server.on("upgrade", (request, socket, head) => links.upgrade(request, socket, head));
  await new Promise<void>((done) => server.listen(0, HOST, done));
  cleanups.push(
    () => links.closeAll(),
    () => new Promise((done) => server.close(done)),
  );
  return { links, events, port: (server.address() as AddressInfo).port };
}

const BASE_REQUEST_HEADERS = [
  "GET",
  "connection",
  "host",
  "origin",
  "sec-websocket-key",
  "sec-websocket-version",
  "upgrade",
];

/** Returns the sorted header names of an HTTP request. */
const headerNamesOf = (head: string): readonly string[] =>
  head
    .trim()
    .split("\r\n")
    .map((line) => line.split(/[: ]/, 1)[0] ?? "")
    .map((name) => (name === "GET" ? name : name.toLowerCase()))
    .toSorted();

test.each([
  ["with features", FEATURES, [...BASE_REQUEST_HEADERS, "ciruela-features"].toSorted()],
  ["without features", [], BASE_REQUEST_HEADERS],
] as const)(
  "the WebSocket handshake request of a dialler %s contains exactly the expected headers",
  async (_, features, names) => {
    let head = "";
    const server = listenPlain((socket) => {
      socket.on("data", (bytes) => (head += bytes.toString("latin1")));
      socket.on("error", () => {});
      cleanups.push(() => socket.destroy());
    });
    await new Promise<void>((done) => server.listen(0, HOST, done));
    cleanups.push(() => server.close());
    const { links } = await openEndpoint(features);
    links.dial(1 as ConnId, `${HOST}:${(server.address() as AddressInfo).port}` as Address);
    await until(() => head.endsWith("\r\n\r\n"));
    expect(headerNamesOf(head)).toEqual(names);
  },
);

test.each([
  ["sends no feature header in response to a 0.6.12 dialler", FEATURES, "", null],
  [
    "responds with its own features to a dialler that offers features",
    FEATURES,
    "ciruela-features: x\r\n",
    ALL_FEATURES,
  ],
  ["sends no feature header when it supports no features", [], "ciruela-features: x\r\n", null],
] as const)("%s", async (_, features, offer, expected) => {
  const side = await openEndpoint(features);
  const socket = connect(side.port, HOST);
  cleanups.push(() => socket.destroy());
  socket.write(
    "GET / HTTP/1.1\r\nHost: ciruela\r\nOrigin: http://ciruela/\r\nConnection: upgrade\r\nUpgrade: websocket\r\n" +
      `Sec-WebSocket-Key: AAECAwQFBgcICQoLDA0ODw==\r\nSec-WebSocket-Version: 13\r\n${offer}\r\n`,
  );
  const response = await new Promise<string>((done) =>
    socket.once("data", (data) => done(data.toString("latin1"))),
  );
  expect(response).toMatch(/^HTTP\/1\.1 101 /);
  expect(/^ciruela-features: (.*)\r$/m.exec(response)?.[1] ?? null).toBe(expected);
});

test("after the WebSocket handshake, each end of the connection reports the protocol features of the other end", async () => {
  const [one, two, plain] = [
    await openEndpoint(FEATURES),
    await openEndpoint(FEATURES),
    await openEndpoint([]),
  ];
  one.links.dial(1 as ConnId, `${HOST}:${two.port}` as Address);
  await until(() => one.events.length === 1 && two.events.length === 1);
  plain.links.dial(1 as ConnId, `${HOST}:${two.port}` as Address);
  await until(() => plain.events.length === 1 && two.events.length === 2);
  one.links.dial(3 as ConnId, `${HOST}:${plain.port}` as Address);
  await until(() => one.events.length === 2 && plain.events.length === 2);
  expect(two.events).toEqual([`accepted: ${DIALLING_FEATURES}`, "accepted: no header"]);
  expect(one.events).toEqual([`dialled: ${ALL_FEATURES}`, "dialled: no header"]);
  expect(plain.events).toEqual(["dialled: no header", `accepted: ${DIALLING_FEATURES}`]);
});
