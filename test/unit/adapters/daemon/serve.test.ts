/**
 * Tests `serve`, which connects a state machine to real sockets and storage threads: startup, shutdown and reloads. A
 * toy machine replaces the kernel.
 *
 * @module-tag ci
 */
import { createSocket } from "node:dgram";
import { get } from "node:http";
import { connect } from "node:net";
import { afterEach, beforeAll, expect, test } from "vitest";
import { splitAddress } from "../../../../adapters/net/address.ts";
import type { PeerEntry } from "../../../../adapters/daemon/config/peers-file.ts";
import type { LiveConfig, ConfigChanges } from "../../../../adapters/daemon/watchers/live-config.ts";
import { type ServeOptions, type RunningServer, serve } from "../../../../adapters/daemon/assemble-server.ts";
import type { Machine } from "../../../../adapters/runtime/ports.ts";
import { openChangeLog } from "../../../../adapters/daemon/dashboard/change-log-file.ts";
import { openUdp } from "../../../../adapters/net/udp/socket.ts";
import type { KeyRing } from "../../../../kernel/boundary/config.ts";
import type { Effect } from "../../../../kernel/boundary/effect.ts";
import type { Address, MonoMs, OpId } from "../../../../kernel/core/model/ids.ts";
import type { RootName } from "../../../../kernel/storage/io/syscall-types.ts";
import { build } from "../../../support/ensure-built.ts";
import { until } from "../../../support/poll-until.ts";

const HOST = "127.0.0.5";
const NO_KEYS: KeyRing = { master: [], named: new Map(), ending: [] };
beforeAll(build);

const entry = (text: string): PeerEntry => ({ text, host: text, port: null });

const createFakeConfig = (poll: () => ConfigChanges): LiveConfig => ({
  poll,
  reload: poll,
  watchedDirectories: () => [],
  roots: () => [],
  hookErrors: () => [],
  onDatabaseLocked: () => {},
});

let server: RunningServer | null = null;
afterEach(async () => {
  server?.stop();
  await server?.ended;
  server = null;
});

/** A minimal state machine that runs recovery on its first wake-up, echoes datagrams, and stops on request. */
function toyMachine(events: string[], obeysStop = true): Machine {
  let woken = false;
  return {
    wakeAt: () => Number.MAX_SAFE_INTEGER as MonoMs,
    step(event): readonly Effect[] {
      events.push(event.kind);
      switch (event.kind) {
        case "wake":
          if (woken) return [];
          woken = true;
          return [{ kind: "disk", op: 1 as OpId, request: { kind: "recover", keys: [], tag: "t" } }];
        case "disk_done":
          return event.result.ok
            ? [{ kind: "trace", mark: "recovered", fields: {} }, { kind: "ready" }]
            : [{ kind: "failed", code: event.result.code, detail: event.result.detail }];
        case "datagram":
          return [{ kind: "send_datagram", to: event.from, bytes: event.bytes }];
        case "stop":
          return obeysStop ? [{ kind: "stopped" }] : [];
        default:
          return [];
      }
    },
  };
}

async function freePort(): Promise<number> {
  const socket = await openUdp({ host: HOST, port: 0, receive: () => {} });
  const { port } = splitAddress(socket.address);
  await socket.close();
  return port;
}

type TestServer = { readonly events: string[]; readonly lines: string[]; readonly port: number };

async function start(
  changes: Partial<ServeOptions> = {},
  obeysStop = true,
  context: unknown = {},
): Promise<TestServer> {
  const events: string[] = [];
  const lines: string[] = [];
  const port = changes.port ?? (await freePort());
  server = await serve({
    host: HOST,
    wall: Date.now,
    port,
    names: () => ["Toy.example.org"],
    cantal: false,
    acceptUnlisted: false,
    connectionsMax: 10,
    watchersMax: 10,
    features: [],
    version: "1.2.3",
    machine: toyMachine(events, obeysStop),
    storage: {
      threads: 1,
      program: new URL("../disk/stub-storage-routines.mjs", import.meta.url).href,
      context,
    },
    page: (path) => (path === "/status/" ? { hostname: "toy" } : null),
    metrics: () => [],
    health: () => null,
    dashboard: { overview: () => ({}), paths: () => ({}), run: "toy", lastHeard: () => null },
    changeLog: openChangeLog("/nowhere", Date.now),
    notifyServiceManager: () => {},
    db: "/nowhere" as RootName,
    files: createFakeConfig(() => ({ events: [], peers: null })),
    log: { trace: (event, fields) => void lines.push(`${event} ${JSON.stringify(fields)}`) },
    logFields: { machine_id: "ab", hostname: "h", version: "1", directories: 0 },
    ...changes,
  });
  return { events, lines, port };
}

function canConnect(port: number): Promise<boolean> {
  return new Promise((done) => {
    const socket = connect(port, HOST);
    socket.on("connect", () => {
      socket.destroy();
      done(true);
    });
    socket.on("error", () => done(false));
  });
}

/** Requests the status page with the given Host header, and returns the HTTP status code. */
function statusForHost(port: number, name: string): Promise<number> {
  return new Promise((done, fail) => {
    get({ host: HOST, port, path: "/status/", headers: { host: name } }, (response) => {
      response.resume();
      done(response.statusCode ?? 0);
    }).on("error", fail);
  });
}

test("`serve` refuses TCP connections until crash recovery completes, and then serves status pages", async () => {
  const { lines, port } = await start();
  expect(await canConnect(port)).toBe(false);
  await until(() => lines.some((line) => line.startsWith("listening")));
  expect(lines).toEqual([
    "recovered {}",
    `listening {"address":"${HOST}:${port}","machine_id":"ab","hostname":"h","version":"1","directories":0}`,
  ]);
  const page = await (await fetch(`http://${HOST}:${port}/status/`)).json();
  expect(page).toMatchObject({ hostname: "toy", version: "1.2.3", process: null, threads: {} });
  expect(await statusForHost(port, "toy.example.org:24783")).toBe(200);
  expect(await statusForHost(port, "peer.example.org")).toBe(421);
});

test("delivers datagrams to the state machine, and sends its replies from the listening port", async () => {
  const { lines, port } = await start();
  await until(() => lines.length === 2);
  const socket = createSocket("udp4");
  const response = new Promise((done) =>
    socket.on("message", (bytes, from) => done(`${bytes.toString()} ${from.address}:${from.port}`)),
  );
  socket.send("hello", port, HOST);
  expect(await response).toBe(`hello ${HOST}:${port}`);
  socket.close();
});

test("`serve` stops promptly on request, and delivers no events to the state machine after the stop event", async () => {
  const { events, lines, port } = await start();
  await until(() => lines.length === 2);
  server?.stop();
  expect(await server?.ended).toEqual({ kind: "stopped" });
  expect(events.at(-1)).toBe("stop");
  expect(await canConnect(port)).toBe(false);
});

/** The WebSocket handshake that a 0.6.12 client sends. */
const HANDSHAKE = [
  "GET / HTTP/1.1",
  "Host: ciruela",
  "Origin: http://ciruela/",
  "Connection: Upgrade",
  "Upgrade: websocket",
  "Sec-WebSocket-Version: 13",
  "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==",
  "\r\n",
].join("\r\n");

test("never closes a 0.6.12 client's connection immediately after its handshake during shutdown", async () => {
  const { lines, port } = await start();
  await until(() => lines.length === 2);
  const [early, late] = [0, 1].map(() => {
    const socket = connect(port, HOST);
    const client = { socket, heard: "", endedAt: 0 };
    socket.on("data", (bytes) => (client.heard += bytes.toString("latin1")));
    socket.on("close", () => (client.endedAt = performance.now()));
    socket.on("error", () => {});
    return client;
  });
  if (early === undefined || late === undefined) throw new Error("there are two");
  const openAt = performance.now();
  early.socket.write(HANDSHAKE);
  late.socket.write(HANDSHAKE.slice(0, 20));
  await until(() => early.heard.startsWith("HTTP/1.1 101"));
  server?.stop();
  expect(await canConnect(port)).toBe(false);
  late.socket.write(HANDSHAKE.slice(20));
  await server?.ended;
  await until(() => early.endedAt > 0 && late.endedAt > 0);
  expect(early.endedAt - openAt).toBeGreaterThan(800);
  expect([late.heard, late.endedAt < early.endedAt]).toEqual(["", true]);
});

test("`serve` forces shutdown after four seconds if the state machine does not stop", async () => {
  const { lines } = await start({}, false);
  await until(() => lines.length === 2);
  server?.stop();
  await server?.ended;
  expect(lines.at(-1)).toBe('stop_cut {"after_ms":4000}');
});

test("`serve` never listens on its TCP port when it is stopped during crash recovery", async () => {
  const { lines, port } = await start();
  server?.stop();
  await server?.ended;
  expect(lines).toEqual(["stopping {}"]);
  expect(await canConnect(port)).toBe(false);
});

test("`serve` ends with the recovery's error code when crash recovery fails", async () => {
  await start({}, true, { locked: true });
  expect(await server?.ended).toEqual({ kind: "failed", code: "locked", detail: "another server" });
});

test("`serve` fails with EADDRINUSE before crash recovery begins when its UDP port is in use", async () => {
  const udp = await openUdp({ host: HOST, port: 0, receive: () => {} });
  await expect(start({ port: splitAddress(udp.address).port })).rejects.toThrow("EADDRINUSE");
  await udp.close();
});

test("`serve` passes peers and keys to the state machine at startup and on reload, even when a peer's name does not resolve", async () => {
  let peers: readonly PeerEntry[] | null = [entry("127.0.0.9"), entry("name.invalid"), entry("127.0.0.8")];
  let keys: KeyRing | null = NO_KEYS;
  const updates: string[] = [];
  const machine = toyMachine([]);
  const { port } = await start({
    machine: {
      wakeAt: () => machine.wakeAt(),
      step(event, now) {
        if (event.kind === "peers_resolved") updates.push(event.peers.map((peer) => peer.address).join(" "));
        if (event.kind === "keys_changed") updates.push("keys");
        return machine.step(event, now);
      },
    },
    files: createFakeConfig(() => {
      const events = keys === null ? [] : [{ kind: "keys_changed", keys } as const];
      const read = { events, peers };
      peers = null;
      keys = null;
      return read;
    }),
  });
  const at = (host: string) => `${host}:${port}` as Address;
  await until(() => updates.length === 2);
  expect(updates).toEqual(["keys", `${at("127.0.0.9")} ${at("127.0.0.8")}`]);
  peers = [entry("127.0.0.8"), entry("peer.example.org")];
  keys = NO_KEYS;
  server?.reload();
  await until(() => updates.length === 4);
  expect(await statusForHost(port, "PEER.example.org")).toBe(200);
  expect(updates.slice(2)).toEqual(["keys", at("127.0.0.8")]);
});
