/** Tests that watching connections leave the TCP and WebSocket limiters, and that both limiters report refusals. */
import { expect, onTestFinished, test } from "vitest";
import { WebSocket } from "ws";
import { createRefusalReporter } from "../../../../../adapters/daemon/monitoring/refusal-reporter.ts";
import { openHttpServer } from "../../../../../adapters/net/http/http-server.ts";
import { createWebSocketLinks } from "../../../../../adapters/net/websocket/transport.ts";
import type { Event } from "../../../../../kernel/boundary/event.ts";
import { encodeFrame } from "../../../../../kernel/core/wire/messages/frame-codec.ts";
import { until } from "../../../../support/poll-until.ts";

const WATCH = encodeFrame({ kind: "request", id: 70_000, request: { type: "Watch", add: [], remove: [] } });
const RESET = encodeFrame({ kind: "request", id: 1, request: { type: "Reset" } });

async function openServer(limits: { readonly tcp: number; readonly websocket: number }) {
  const refusals: unknown[] = [];
  let frames = 0;
  const links = createWebSocketLinks({
    localHost: "127.0.0.1",
    features: [],
    connectionsMax: limits.websocket,
    watchersMax: 3,
    events: {
      open() {},
      frame: () => (frames += 1),
      closed() {},
      refused: (refusal) => refusals.push({ limit: "websocket", ...refusal }),
    },
  });
  const http = await openHttpServer({
    host: "127.0.0.1",
    port: 0,
    version: "1.2.3",
    connectionsMax: limits.tcp,
    ownNames: () => new Set(),
    page: () => null,
    pageFailed() {},
    upgrade: (...args) => links.upgrade(...args),
    refused: (refusal) => refusals.push({ limit: "tcp", ...refusal }),
  });
  onTestFinished(() => {
    links.closeAll();
    return http.close();
  });
  async function send(socket: WebSocket, ...messages: readonly Uint8Array[]): Promise<void> {
    const expected = frames + messages.length;
    for (const message of messages) socket.send(message);
    await until(() => frames === expected);
  }
  /** Returns null if the server refuses the connection. */
  async function connect(...messages: readonly Uint8Array[]): Promise<WebSocket | null> {
    const socket = new WebSocket(`ws://${http.address}/`);
    const isOpen = await new Promise((done) =>
      socket.on("open", () => done(true)).on("error", () => done(false)),
    );
    if (!isOpen) return null;
    await send(socket, ...messages);
    return socket;
  }
  return { links, refusals, connect, send };
}

test.each([
  ["tcp", { tcp: 1, websocket: 10 }],
  ["websocket", { tcp: 10, websocket: 1 }],
])("watchers release their %s slots until their own budget is full", async (limit, limits) => {
  const { links, refusals, connect, send } = await openServer(limits);
  const first = await connect(WATCH, WATCH);
  expect(await connect(RESET, WATCH)).not.toBeNull();
  expect(await connect(WATCH)).not.toBeNull();
  const surplus = await connect(WATCH);
  expect(refusals).toEqual([]);
  expect(await connect()).toBeNull();
  expect(refusals).toEqual([{ limit, host: "127.0.0.1", scope: "total", max: 1 }]);

  first?.terminate();
  await until(() => links.count() === 3);
  await send(surplus as WebSocket, WATCH);
  expect(await connect(RESET)).not.toBeNull();
});

test("a connection that sends other requests keeps its slot", async () => {
  const { connect } = await openServer({ tcp: 10, websocket: 1 });
  await connect(RESET, WATCH.subarray(0, 7));
  expect(await connect()).toBeNull();
});

test("reports at most one refusal a second to the kernel", () => {
  const events: Event[] = [];
  let now = 0;
  const report = createRefusalReporter(
    (event) => events.push(event),
    () => now,
  );
  for (; now <= 2_000; now += 100) report("tcp", { host: `at ${now}`, scope: "address", max: 250 });
  expect(events).toMatchObject([0, 1_000, 2_000].map((at) => ({ kind: "conn_refused", host: `at ${at}` })));
});
