/**
 * Tests the WebSocket and UDP transports on loopback sockets: delivery, size limits, liveness and back-pressure.
 *
 * @module-tag alone
 */
import { createServer, type Server } from "node:http";
import { type AddressInfo, connect, type Socket } from "node:net";
import { afterEach, expect, onTestFinished, test, vi } from "vitest";
import { WebSocket } from "ws";
import { formatAddress, splitAddress } from "../../../../../adapters/net/address.ts";
import { openUdp, type UdpPort } from "../../../../../adapters/net/udp/socket.ts";
import {
  createWebSocketLinks,
  type WebSocketLinks,
} from "../../../../../adapters/net/websocket/transport.ts";
import type { Address, ConnId } from "../../../../../kernel/core/model/ids.ts";
import { until } from "../../../../support/poll-until.ts";

const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  for (const cleanup of cleanups.splice(0)) await cleanup();
});

/**
 * Replaces the clock of the keep-alive, and returns an `until` that advances it. The clock moves one step for each poll, so
 * the sockets, which share the event loop, never fall behind it. Call this before opening an endpoint.
 */
function useSteppedClock(): typeof until {
  vi.useFakeTimers({ toFake: ["performance", "setInterval", "clearInterval"] });
  onTestFinished(() => void vi.useRealTimers());
  return (condition) =>
    until(() => {
      vi.advanceTimersByTime(100);
      return condition();
    });
}

type Endpoint = { readonly links: WebSocketLinks; readonly events: string[]; readonly address: Address };

async function openEndpoint(
  localHost: string,
  onFrame?: (conn: ConnId, bytes: Uint8Array) => void,
  connectionsMax = 1_000,
): Promise<Endpoint> {
  const events: string[] = [];
  const links = createWebSocketLinks({
    localHost,
    features: [],
    connectionsMax,
    events: {
      open: (conn, address, side) => events.push(`open ${conn} ${side} ${splitAddress(address).host}`),
      frame: (conn, bytes) => {
        events.push(`frame ${conn} ${bytes.length}`);
        onFrame?.(conn, bytes);
      },
      arriving: (conn) => events.push(`arriving ${conn}`),
      closed: (conn, why) => events.push(`closed ${conn} ${why}`),
    },
  });
  const server: Server = createServer((_, onFrame) => onFrame.end("page"));
  server.on("upgrade", (request, socket, head) => links.upgrade(request, socket, head));
  await new Promise<void>((done) => server.listen(0, localHost, done));
  cleanups.push(
    () => links.closeAll(),
    () => new Promise((done) => server.close(done)),
  );
  return { links, events, address: formatAddress(localHost, (server.address() as AddressInfo).port) };
}

test("formats and parses addresses, with brackets for IPv6 and plain IPv4 for mapped addresses", () => {
  expect(formatAddress("::ffff:127.0.0.1", 5)).toBe("127.0.0.1:5");
  expect(splitAddress(formatAddress("::1", 24783))).toEqual({ host: "::1", port: 24783 });
});

test("a WebSocket connection uses the configured source address, delivers frames both ways, and reports its close to both sides", async () => {
  const one = await openEndpoint("127.0.0.1");
  const two = await openEndpoint("127.0.0.2");
  one.links.dial(7 as ConnId, two.address);
  await until(() => one.events.length === 1 && two.events.length === 1);
  expect(two.events).toEqual(["open 2 accepted 127.0.0.1"]);
  two.links.send(2 as ConnId, new Uint8Array(40_000));
  one.links.send(7 as ConnId, new Uint8Array(3));
  await until(() => one.events.length === 2 && two.events.length === 2);
  one.links.close(7 as ConnId);
  await until(() => one.events.length === 3 && two.events.length === 3);
  expect(one.events).toEqual(["open 7 dialled 127.0.0.2", "frame 7 40000", "closed 7 asked"]);
  expect(two.events[1]).toBe("frame 2 3");
});

test("a server at its connection limit closes a connection that its client has marked as idle, and no other", async () => {
  const [client, server] = [await openEndpoint("127.0.0.1"), await openEndpoint("127.0.0.2", undefined, 2)];
  const dial = async (conn) => {
    client.links.dial(conn, server.address);
    await until(() => client.events.some((each) => each.split(" ")[1] === String(conn)));
    return client.events.includes(`open ${conn} dialled 127.0.0.2`);
  };
  for (const conn of [1, 3]) {
    await dial(conn);
    client.links.markIdle(conn);
    client.links.send(conn, new Uint8Array(1));
  }
  client.links.markIdle(3);
  let next = 3;
  await expect.poll(() => dial((next += 2))).toBe(true);
  await until(() => server.events.some((each) => each.startsWith("closed")));
  expect(server.events.filter((each) => each.startsWith("closed"))).toEqual(["closed 4 broken"]);
});

test("received WebSocket messages are plain Uint8Arrays, not Node Buffers, so that slice() makes a copy", async () => {
  const received: Uint8Array[] = [];
  const one = await openEndpoint("127.0.0.1");
  const two = await openEndpoint("127.0.0.2", (_, bytes) => received.push(bytes));
  one.links.dial(7 as ConnId, two.address);
  await until(() => one.events.length === 1 && two.events.length === 1);
  for (const length of [3, 100_000]) one.links.send(7 as ConnId, new Uint8Array(length));
  await until(() => received.length === 2);
  const port = await openUdp({ host: "127.0.0.1", port: 0, receive: (_, bytes) => received.push(bytes) });
  cleanups.push(() => port.close());
  port.send(port.address, Uint8Array.of(1));
  await until(() => received.length === 3);
  for (const bytes of received) expect(bytes.slice().buffer).not.toBe(bytes.buffer);
});

test("reports an address that cannot be dialled as a refused connection", async () => {
  const one = await openEndpoint("127.0.0.1");
  const addresses = ["[fe80::1%eth0]:24783", "127.0.0.1:70000", "127.0.0.1:1"];
  for (const [at, address] of addresses.entries()) one.links.dial((at * 2 + 1) as ConnId, address as Address);
  await until(() => one.events.length === 3);
  expect(one.events.toSorted()).toEqual(["closed 1 refused", "closed 3 refused", "closed 5 refused"]);
});

test("a 30 MB WebSocket message is accepted by the side that dialled, but rejected by the accepting side unless it was requested", async () => {
  const [one, two] = [await openEndpoint("127.0.0.1"), await openEndpoint("127.0.0.2")];
  const long = new Uint8Array(30_000_000);
  one.links.dial(1 as ConnId, two.address);
  await until(() => two.events.length === 1);
  two.links.send(2 as ConnId, long); // the dialling side expects large responses
  await until(() => one.events.includes("frame 1 30000000"));
  one.links.send(1 as ConnId, long);
  await until(() => two.events.length > 1 && two.events.at(-1) !== "arriving 2");
  expect(two.events.at(-1)).toBe("closed 2 broken");
});

test("a requested 60 MB message is delivered, and only the connection whose incomplete message exceeds the shared memory limit is closed", async () => {
  const one = await openEndpoint("127.0.0.1");
  const two = await openEndpoint("127.0.0.2");
  one.links.dial(1 as ConnId, two.address);
  await until(() => one.events.length === 1 && two.events.length === 1);
  const requestIndex = (conn: number) => two.links.send(conn as ConnId, new Uint8Array(1), undefined, true);
  requestIndex(2);
  one.links.send(1 as ConnId, new Uint8Array(60_000_000));
  await until(() => two.events.includes("frame 2 60000000"));
  // Two connections each announce a 100 MB frame and send 90 MB of it.
  const head = Buffer.from("82ff0000000005f5e10000000000", "hex");
  const { port } = splitAddress(two.address);
  const sockets = [1, 2].map(() => {
    const socket = new WebSocket(`ws://127.0.0.2:${port}/`);
    cleanups.push(() => socket.terminate());
    return new Promise<Socket>((done) => socket.once("upgrade", (response) => done(response.socket)));
  });
  await until(() => two.events.filter((event) => event.startsWith("open")).length === 3);
  for (const conn of [4, 6]) requestIndex(conn);
  for (const socket of sockets) {
    const wire = await socket;
    wire.on("error", () => {});
    wire.write(head);
    wire.write(Buffer.alloc(90_000_000));
  }
  await until(() => two.events.some((event) => event.endsWith("broken")));
  expect(two.events.filter((event) => event.startsWith("closed"))).toHaveLength(1);
  one.links.send(1 as ConnId, new Uint8Array(40_000));
  await until(() => two.events.includes("frame 2 40000"));
});

/** Returns a WebSocket client and its underlying socket, which tests use to throttle it. */
async function connectClient(address: string) {
  const client = new WebSocket(`ws://${address}/`);
  cleanups.push(() => client.terminate());
  const wire = await new Promise<Socket>((done) =>
    client.once("upgrade", (response) => done(response.socket)),
  );
  return { client, wire };
}

test("a WebSocket connection reports progress while a large message keeps arriving, and times out when the bytes stop", async () => {
  const advanceUntil = useSteppedClock();
  const side = await openEndpoint("127.0.0.1");
  const { client, wire } = await connectClient(side.address);
  client.pause(); // a paused client does not respond to pings
  const arriving = () => side.events.filter((event) => event === "arriving 2").length;
  wire.write(Buffer.from("82ff0000000005f5e10000000000", "hex")); // header of a 100 MB frame
  wire.write(Buffer.alloc(100_000));
  const drip = setInterval(() => wire.write(Buffer.alloc(1_000)), 100);
  cleanups.push(() => clearInterval(drip));
  await advanceUntil(() => arriving() === 2);
  clearInterval(drip);
  await advanceUntil(() => side.events.includes("closed 2 silent"));
  expect(arriving()).toBeLessThanOrEqual(3);
});

test("keeps its WebSocket connections after a pause of this process that is longer than the silence timeout", async () => {
  const side = await openEndpoint("127.0.0.1");
  const { client } = await connectClient(side.address);
  let pings = 0;
  client.on("ping", () => (pings += 1));
  const now = performance.now.bind(performance);
  const clock = vi.spyOn(performance, "now").mockImplementation(() => now() + 20_000);
  cleanups.push(() => clock.mockRestore());
  await until(() => pings > 0 || side.events.length > 1);
  expect(side.events).toEqual(["open 2 accepted 127.0.0.1"]);
});

test("an idle WebSocket connection is not pinged, and times out as usual after its next message", async () => {
  const advanceUntil = useSteppedClock();
  const side = await openEndpoint("127.0.0.1");
  const [idle, other] = [await connectClient(side.address), await connectClient(side.address)];
  const pings = new Map([idle, other].map(({ client }) => [client, 0]));
  for (const client of pings.keys()) client.on("ping", () => pings.set(client, pings.get(client) + 1));
  idle.client.ping("idle");
  await advanceUntil(() => pings.get(other.client) >= 3);
  expect([pings.get(idle.client), side.events.length]).toEqual([0, 2]);
  idle.client.pause();
  side.links.send(2 as ConnId, new Uint8Array(1));
  await advanceUntil(() => side.events.includes("closed 2 silent"));
  expect(pings.get(other.client)).toBeLessThan(9);
});

test("reports a dial to a closed port as refused", async () => {
  const one = await openEndpoint("127.0.0.1");
  one.links.dial(1 as ConnId, "127.0.0.1:1" as Address);
  await until(() => one.events.length === 1);
  expect(one.events).toEqual(["closed 1 refused"]);
});

test.each([
  ["a web page's origin", "/", { origin: "https://evil.example" }, 403],
  ["an origin without the slash", "/", { origin: "http://ciruela" }, 403],
  ["an origin with a path", "/", { origin: "http://ciruela/x/" }, 403],
  ["the null origin of a local file", "/", { origin: "null" }, 403],
  ["a browser's Sec-Fetch-Site header", "/", { "sec-fetch-site": "same-origin" }, 403],
  ["a target other than /", "/?x", {}, 404],
])("rejects a WebSocket upgrade with %s", async (_, target, headers, status) => {
  const side = await openEndpoint("127.0.0.1");
  const socket = new WebSocket(`ws://${side.address}${target}`, { headers });
  const reply = await new Promise((done) => {
    socket.on("unexpected-response", (__, response) => done(response.statusCode));
    socket.on("open", () => done("open"));
    socket.on("error", () => {}); // terminating a rejected handshake emits an error
  });
  socket.terminate();
  expect(reply).toBe(status);
  expect(side.events).toEqual([]);
});

test("rejects another WebSocket protocol version, as 0.6.12 does", async () => {
  const side = await openEndpoint("127.0.0.1");
  const socket = new WebSocket(`ws://${side.address}/`, { protocolVersion: 8 });
  const reply = await new Promise((done) => {
    socket.on("unexpected-response", (_, response) => done(response.statusCode));
    socket.on("open", () => done("open"));
    socket.on("error", () => {});
  });
  socket.terminate();
  expect(reply).toBe(400);
  expect(side.events).toEqual([]);
});

test.each([
  ["sync", "ciruela", "http://ciruela/"],
  ["upload", "node1.example.org:24783", "http://node1.example.org:24783/"],
  ["upload to an IPv6 address", "[fd00::1]:24783", "http://[fd00::1]:24783/"],
])(
  "accepts the handshake of 0.6.12's %s, and negotiates no sub-protocol or extension",
  async (_, name, origin) => {
    const side = await openEndpoint("127.0.0.1");
    const { host, port } = splitAddress(side.address);
    const socket = connect(port, host);
    socket.write(
      `GET / HTTP/1.1\r\nHost: ${name}\r\nOrigin: ${origin}\r\nUser-Agent: tk-http/0.3.9\r\n` +
        "Connection: upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Key: AAECAwQFBgcICQoLDA0ODw==\r\n" +
        "Sec-WebSocket-Version: 13\r\n\r\n",
    );
    const head = await new Promise<string>((done) =>
      socket.once("data", (data) => done(data.toString("latin1"))),
    );
    expect(head).toMatch(/^HTTP\/1\.1 101 /);
    expect(head).not.toMatch(/sec-websocket-(protocol|extensions)/i);
    socket.destroy();
    await until(() => side.events.some((event) => event.startsWith("closed")));
  },
);

test("disconnects a WebSocket peer that sends nothing, even though its socket stays open", async () => {
  const advanceUntil = useSteppedClock();
  const side = await openEndpoint("127.0.0.1");
  const { host, port } = splitAddress(side.address);
  const socket = connect(port, host);
  cleanups.push(() => socket.destroy());
  socket.write(
    "GET / HTTP/1.1\r\nHost: x\r\nConnection: upgrade\r\nUpgrade: websocket\r\n" +
      "Sec-WebSocket-Key: AAECAwQFBgcICQoLDA0ODw==\r\nSec-WebSocket-Version: 13\r\n\r\n",
  );
  await advanceUntil(() => side.events.includes("closed 2 silent"));
});

test("disconnects a WebSocket peer that never reads, and discards the messages queued for it", async () => {
  const advanceUntil = useSteppedClock();
  const side = await openEndpoint("127.0.0.1");
  const { host, port } = splitAddress(side.address);
  const socket = connect(port, host).pause();
  cleanups.push(() => socket.destroy());
  socket.write(
    "GET / HTTP/1.1\r\nHost: x\r\nConnection: upgrade\r\nUpgrade: websocket\r\n" +
      "Sec-WebSocket-Key: AAECAwQFBgcICQoLDA0ODw==\r\nSec-WebSocket-Version: 13\r\n\r\n",
  );
  await until(() => side.events.length === 1);

  for (let each = 0; each < 200; each++) side.links.send(2 as ConnId, new Uint8Array(256 * 1024));
  await advanceUntil(() => side.events.includes("closed 2 silent"));
  expect(side.links.count()).toBe(0);
});

test("finishes sending a large message over a slow link even though nothing is received meanwhile", {
  tags: "full",
}, async () => {
  const side = await openEndpoint("127.0.0.1");
  const { client, wire } = await connectClient(side.address);
  const slowUntil = performance.now() + 7_500; // longer than the idle timeout
  wire.on("data", () => {
    if (performance.now() > slowUntil) return;
    wire.pause();
    setTimeout(() => wire.resume(), 20);
  });
  let length = 0;
  client.on("message", (data: Buffer) => {
    length = data.length;
  });
  await until(() => side.events.length === 1);
  side.links.send(2 as ConnId, new Uint8Array(60_000_000));
  await until(() => length > 0 || side.events.length > 1);
  expect([length, side.events.slice(1)]).toEqual([60_000_000, []]);
});

test("pings received while a large message is being sent get their pongs afterwards, and the connection stays open", async () => {
  const side = await openEndpoint("127.0.0.1");
  const { client, wire } = await connectClient(side.address);
  const incoming: string[] = [];
  client.on("message", (data: Buffer) => incoming.push(`message ${data.length}`));
  client.on("pong", (data) => incoming.push(`pong ${data.toString()}`));
  await until(() => side.events.length === 1);
  wire.pause();
  side.links.send(2 as ConnId, new Uint8Array(30_000_000));
  for (let each = 1; each <= 200; each++) client.ping(String(each));
  await new Promise((done) => setImmediate(done));
  wire.resume();
  await until(() => incoming.includes("pong 200") || side.events.length > 1);
  expect([incoming[0], side.events.slice(1)]).toEqual(["message 30000000", []]);
});

test("disconnects a client that keeps sending requests but reads no responses, even while its requests are still queued", async () => {
  const advanceUntil = useSteppedClock();
  const side = await openEndpoint("127.0.0.1", (conn) => side.links.send(conn, new Uint8Array(64 * 1024)));
  const client = new WebSocket(`ws://${side.address}/`);
  cleanups.push(() => client.terminate());
  const wire = await new Promise<Socket>((done) =>
    client.once("upgrade", (response) => done(response.socket)),
  );
  client.pause();
  wire.write(Buffer.from(Array.from({ length: 2_000 }, () => [0x82, 0x81, 0, 0, 0, 0, 1]).flat()));
  await advanceUntil(() => side.events.includes("closed 2 silent"));
});

test.each([
  [1024 * 1024, 2, 3],
  [2 * 1024 * 1024, 1, 1],
])(
  "with responses of %i bytes each, the server processes only %i to %i requests from a client that does not read them",
  async (length, least, most) => {
    let [waiting, maxWaiting] = [0, 0];
    const side = await openEndpoint("127.0.0.1", (conn) => {
      maxWaiting = Math.max(maxWaiting, ++waiting);
      side.links.send(conn, new Uint8Array(length - 100), () => (waiting -= 1));
    });
    const { client, wire } = await connectClient(side.address);
    client.pause();
    wire.write(Buffer.from(Array.from({ length: 200 }, () => [0x82, 0x81, 0, 0, 0, 0, 1]).flat()));
    await until(() => waiting >= least);
    await new Promise((done) => setTimeout(done, 50));
    expect(maxWaiting).toBeLessThanOrEqual(most);
  },
);

test("responds to a burst of 1,000 requests in order, with fewer than 100 responses queued at a time", async () => {
  const requests = Array.from({ length: 1_000 }, (_, at) => at % 251);
  let waiting = 0;
  let maxWaiting = 0;
  const side = await openEndpoint("127.0.0.1", (conn, bytes) => {
    waiting += 1;
    maxWaiting = Math.max(maxWaiting, waiting);
    side.links.send(conn, bytes, () => {
      waiting -= 1;
    });
  });
  const client = new WebSocket(`ws://${side.address}/`);
  cleanups.push(() => client.terminate());
  const responses: number[] = [];
  client.on("message", (data: Buffer) => responses.push(...data));
  const wire = await new Promise<Socket>((done) =>
    client.once("upgrade", (response) => done(response.socket)),
  );
  wire.write(Buffer.from(requests.flatMap((each) => [0x82, 0x81, 0, 0, 0, 0, each])));
  await until(() => responses.length === requests.length);
  expect(responses).toEqual(requests);
  expect(maxWaiting).toBeLessThan(100);
});

test("UDP datagrams are sent from the listening port, and oversized ones are counted as refused", async () => {
  const received: string[] = [];
  const receive = (from: Address, bytes: Uint8Array) => void received.push(`${from} ${bytes.length}`);
  const one: UdpPort = await openUdp({ host: "127.0.0.1", port: 0, receive });
  const { port } = splitAddress(one.address);
  const two: UdpPort = await openUdp({ host: "127.0.0.2", port, receive });
  cleanups.push(
    () => one.close(),
    () => two.close(),
  );
  two.send(one.address, new Uint8Array(1400));
  two.send(one.address, new Uint8Array(70_000)); // exceeds the maximum datagram size
  await until(() => received.length === 1 && two.refusedCount() === 1);
  expect(received).toEqual([`127.0.0.2:${port} 1400`]);
});

test.each([false, true])(
  "a UDP socket bound to :: also exchanges IPv4 datagrams (IPv6-only sockets: %j)",
  async (isIPv6Only) => {
    const received: string[] = [];
    const incoming: string[] = [];
    const one = await openUdp({
      host: "127.0.0.1",
      port: 0,
      receive: (_, bytes) => received.push(`${bytes.length}`),
    });
    const all = await openUdp({
      host: "::",
      port: 0,
      isIPv6Only,
      receive: (from) => incoming.push(from),
    });
    cleanups.push(
      () => one.close(),
      () => all.close(),
    );
    all.send(one.address, new Uint8Array(7));
    await until(() => received.length === 1);
    expect([received, all.refusedCount()]).toEqual([["7"], 0]);
    one.send(`127.0.0.1:${splitAddress(all.address).port}` as Address, new Uint8Array(1));
    await until(() => incoming.length === 1);
    expect(incoming).toEqual([one.address]);
  },
);

test("openUdp rejects with EADDRINUSE when the port is in use", async () => {
  const one = await openUdp({ host: "127.0.0.1", port: 0, receive: () => {} });
  cleanups.push(() => one.close());
  const { port } = splitAddress(one.address);
  await expect(openUdp({ host: "127.0.0.1", port, receive: () => {} })).rejects.toThrow("EADDRINUSE");
});
