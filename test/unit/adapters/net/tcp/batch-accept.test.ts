/**
 * Tests batch accepting: the listener drains its backlog in one event-loop iteration, so that a flood of rejected
 * connections does not delay other clients.
 */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { afterEach, expect, test } from "vitest";
import { acceptInBatches } from "../../../../../adapters/net/tcp/batch-accept.ts";
import type { ConnectionLimiter } from "../../../../../adapters/net/tcp/connection-limiter.ts";
import { until } from "../../../../support/poll-until.ts";

const cleanups: (() => unknown)[] = [];
afterEach(() => {
  for (const cleanup of cleanups.splice(0)) cleanup();
});

/** Starts an echo server that rejects connections from the address `rejectedHost` and accepts all others. */
async function startServer(host: string, rejectedHost: string) {
  const entered: string[] = [];
  const connected: Socket[] = [];
  let releasedCount = 0;
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    connected.push(socket);
    socket.on("data", (bytes) => socket.end(`heard ${bytes.toString()}`));
  });
  const admission: ConnectionLimiter = {
    acquire(address) {
      entered.push(address);
      return address === rejectedHost
        ? null
        : { markIdle() {}, markBusy() {}, release: () => void (releasedCount += 1) };
    },
  };
  const admitted: Socket[] = [];
  acceptInBatches(server, admission, (socket) => admitted.push(socket));
  server.listen({ host, port: 0, backlog: 1_000 });
  await once(server, "listening");
  cleanups.push(() => server.close());
  const { port } = server.address() as AddressInfo;
  /** Connects `count` clients. Each client sends its index at once and records the response until the socket closes. */
  function connectClients(from: string, count: number): { received: string; ended: boolean }[] {
    return Array.from({ length: count }, (_, at) => {
      const client = { received: "", ended: false };
      const socket = connect({ port, host, localAddress: from }, () => socket.write(`${at}`));
      socket.on("data", (bytes) => (client.received += bytes.toString()));
      socket.on("error", () => {});
      socket.on("close", () => (client.ended = true));
      return client;
    });
  }
  return { entered, connected, admitted, connectClients, releasedCount: () => releasedCount };
}

/** Blocks the event loop, so that new connections pile up in the listen backlog. */
function blockEventLoop(ms: number): void {
  const deadline = performance.now() + ms;
  while (performance.now() < deadline);
}

test("accepts a client queued behind 300 rejected connections in fewer than 100 event-loop iterations", async () => {
  const { entered, connected, connectClients } = await startServer("127.0.0.1", "127.0.0.66");
  const rejected = connectClients("127.0.0.66", 300);
  const [allowed] = connectClients("127.0.0.7", 1);
  blockEventLoop(100);
  let iterations = 0;
  const isAccepted = () => connected.some(({ remoteAddress }) => remoteAddress === "127.0.0.7");
  for (; !isAccepted(); iterations++) await new Promise((resolve) => setImmediate(resolve));
  expect(iterations).toBeLessThan(100);
  expect(entered.filter((each) => each === "127.0.0.66").length).toBe(300);
  await until(() => allowed?.ended === true && rejected.every(({ ended }) => ended));
  expect(allowed?.received).toBe("heard 0");
  expect(rejected.every(({ received }) => received === "")).toBe(true);
});

test.each(["127.0.0.1", "::1"])(
  "accepts, counts and serves 100 clients that connect to %s simultaneously",
  async (host) => {
    const { entered, admitted, connected, connectClients, releasedCount } = await startServer(
      host,
      "no address",
    );
    const clients = connectClients(host, 100);
    blockEventLoop(50);
    await until(() => clients.every(({ ended }) => ended) && releasedCount() === 100);
    expect(clients.map(({ received }) => received)).toEqual(clients.map((_, at) => `heard ${at}`));
    expect(entered).toEqual(clients.map(() => host));
    expect(connected).toEqual(admitted);
    expect(new Set(connected).size).toBe(100);
  },
);
