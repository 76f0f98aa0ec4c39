/**
 * Tests batch accepting: the listener drains its backlog in one event-loop iteration, so that a flood of rejected
 * connections does not delay other clients.
 */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { afterEach, expect, test } from "vitest";
import { admitAll } from "../../adapters/net/accept.ts";
import type { Admission } from "../../adapters/net/admission.ts";
import { until } from "./until.ts";

const ends: (() => unknown)[] = [];
afterEach(() => {
  for (const end of ends.splice(0)) end();
});

/** Starts an echo server that rejects connections from the address `strangers` and accepts all others. */
async function open(host: string, strangers: string) {
  const entered: string[] = [];
  const greeted: Socket[] = [];
  let left = 0;
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    greeted.push(socket);
    socket.on("data", (bytes) => socket.end(`heard ${bytes.toString()}`));
  });
  const admission: Admission = {
    acquire(address) {
      entered.push(address);
      return address === strangers ? null : { markIdle() {}, markBusy() {}, release: () => void (left += 1) };
    },
  };
  const welcomed: Socket[] = [];
  admitAll(server, admission, (socket) => welcomed.push(socket));
  server.listen({ host, port: 0, backlog: 1_000 });
  await once(server, "listening");
  ends.push(() => server.close());
  const { port } = server.address() as AddressInfo;
  /** Connects `count` clients. Each client sends its index at once and records the response until the socket closes. */
  function come(from: string, count: number): { received: string; ended: boolean }[] {
    return Array.from({ length: count }, (_, at) => {
      const own = { received: "", ended: false };
      const socket = connect({ port, host, localAddress: from }, () => socket.write(`${at}`));
      socket.on("data", (bytes) => (own.received += bytes.toString()));
      socket.on("error", () => {});
      socket.on("close", () => (own.ended = true));
      return own;
    });
  }
  return { entered, connected: greeted, admitted: welcomed, connectClients: come, releasedCount: () => left };
}

/** Blocks the event loop, so that new connections pile up in the listen backlog. */
function work(ms: number): void {
  const end = performance.now() + ms;
  while (performance.now() < end);
}

test("accepts a client queued behind 300 rejected connections in fewer than 100 event-loop iterations", async () => {
  const { entered, connected: greeted, connectClients: come } = await open("127.0.0.1", "127.0.0.66");
  const strangers = come("127.0.0.66", 300);
  const [honest] = come("127.0.0.7", 1);
  work(100);
  let turns = 0;
  const isIn = () => greeted.some(({ remoteAddress }) => remoteAddress === "127.0.0.7");
  for (; !isIn(); turns++) await new Promise((turn) => setImmediate(turn));
  expect(turns).toBeLessThan(100);
  expect(entered.filter((each) => each === "127.0.0.66").length).toBe(300);
  await until(() => honest?.ended === true && strangers.every(({ ended }) => ended));
  expect(honest?.received).toBe("heard 0");
  expect(strangers.every(({ received: heard }) => heard === "")).toBe(true);
});

test.each(["127.0.0.1", "::1"])(
  "accepts, counts and serves 100 clients that connect to %s simultaneously",
  async (host) => {
    const { entered, admitted: welcomed, connected: greeted, connectClients: come, releasedCount: left } = await open(host, "no address");
    const guests = come(host, 100);
    work(50);
    await until(() => guests.every(({ ended }) => ended) && left() === 100);
    expect(guests.map(({ received: heard }) => heard)).toEqual(guests.map((_, at) => `heard ${at}`));
    expect(entered).toEqual(guests.map(() => host));
    expect(greeted).toEqual(welcomed);
    expect(new Set(greeted).size).toBe(100);
  },
);
