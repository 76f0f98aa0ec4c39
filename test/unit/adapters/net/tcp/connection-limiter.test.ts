/**
 * Tests the limits on inbound connections (per address, in total, eviction of idle ones) and the deadline of an
 * outbound handshake.
 *
 * @module-tag alone
 */
import { createServer } from "node:net";
import { afterEach, expect, test, vi } from "vitest";
import { networkOf } from "../../../../../adapters/net/address.ts";
import { createConnectionLimiter } from "../../../../../adapters/net/tcp/connection-limiter.ts";
import { createWebSocketLinks } from "../../../../../adapters/net/websocket/transport.ts";
import type { Address, ConnId } from "../../../../../kernel/core/model/ids.ts";
import { until } from "../../../../support/poll-until.ts";

const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  vi.useRealTimers();
  for (const cleanup of cleanups.splice(0)) await cleanup();
});

test("the connection limiter caps connections from unlisted hosts per address and in total, and still accepts peers", () => {
  const admission = createConnectionLimiter({
    connectionsMax: 40,
    perAddressMax: 10,
    isPeer: (host) => host.startsWith("10.0.0."),
  });
  const enter = (host: string, count: number) =>
    Array.from({ length: count }, () => admission.acquire(host)).filter((slot) => slot !== null);
  expect(enter("192.0.2.1", 20).length).toBe(10);
  expect([2, 3, 4].map((at) => enter(`192.0.2.${at}`, 10).length)).toEqual([10, 10, 10]);
  expect(enter("192.0.2.5", 1)).toEqual([]);
  expect(enter("10.0.0.1", 20).length).toBe(8);
  expect(enter("10.0.0.2", 1).length).toBe(1);
});

test("the connection limiter stops counting a closed connection even if the peer list has changed since it opened", () => {
  const peers = new Set(["10.0.0.1"]);
  const admission = createConnectionLimiter({
    connectionsMax: 8,
    perAddressMax: 8,
    isPeer: (host) => peers.has(host),
  });
  const slots = Array.from({ length: 16 }, () => admission.acquire("10.0.0.1"));
  expect(slots.includes(null)).toBe(false);
  peers.clear();
  expect(admission.acquire("192.0.2.1")).toBe(null); // the 16 open connections now count as unlisted
  for (const slot of slots) slot?.release();
  expect(admission.acquire("192.0.2.1")).not.toBe(null);
});

const EVICTABLE_AFTER_MS = 600;

test("at a limit, the connection limiter evicts the oldest idle connection of the same address, or else of the address with the most idle ones", () => {
  vi.useFakeTimers({ toFake: ["performance"] });
  const admission = createConnectionLimiter({ connectionsMax: 9, perAddressMax: 5, isPeer: undefined });
  const evicted: string[] = [];
  function enter(host: string, name: string, isBusy = false): boolean {
    const slot = admission.acquire(host);
    slot?.markIdle(() => evicted.push(name));
    if (isBusy) slot?.markBusy();
    return slot !== null;
  }
  enter("192.0.2.1", "busy", true);
  for (const at of [1, 2, 3, 4]) enter("192.0.2.1", `idle ${at}`);
  expect(enter("192.0.2.1", "too soon")).toBe(false);
  vi.advanceTimersByTime(EVICTABLE_AFTER_MS);
  expect(enter("192.0.2.1", "newcomer")).toBe(true);
  expect(evicted).toEqual(["idle 1"]);
  for (const at of [1, 2, 3, 4]) enter("192.0.2.2", `other ${at}`, at < 4);
  expect(enter("192.0.2.3", "third")).toBe(true);
  expect(evicted).toEqual(["idle 1", "idle 2"]);
});

test("rejects every connection when the limit is zero", () => {
  const admission = createConnectionLimiter({ connectionsMax: 0, perAddressMax: 1, isPeer: undefined });
  expect(admission.acquire("192.0.2.1")).toBe(null);
});

test("the connection limiter releases a closed or evicted connection only once, and ignores later calls for it", () => {
  vi.useFakeTimers({ toFake: ["performance"] });
  const admission = createConnectionLimiter({ connectionsMax: 2, perAddressMax: 2, isPeer: undefined });
  const first = admission.acquire("192.0.2.1");
  first?.markIdle(() => first.release());
  admission.acquire("192.0.2.1")?.markBusy();
  vi.advanceTimersByTime(EVICTABLE_AFTER_MS);
  expect(admission.acquire("192.0.2.1")).not.toBe(null);
  first?.release();
  first?.markIdle(() => {
    throw new Error("it is not here");
  });
  vi.advanceTimersByTime(EVICTABLE_AFTER_MS);
  expect(admission.acquire("192.0.2.1")).toBe(null);
});

test.each([
  ["192.0.2.1", "192.0.2.1"],
  ["2001:db8:1:2:3:4:5:6", "2001:db8:1:2::/64"],
  ["2001:db8::6", "2001:db8:0:0::/64"],
  ["::1", "0:0:0:0::/64"],
  ["fe80::1%eth0", "fe80:0:0:0::/64"],
])("networkOf counts connections from the address %s under the network %s", (host, network) => {
  expect(networkOf(host)).toBe(network);
});

test("an outbound WebSocket handshake times out even when the response keeps trickling in byte by byte", async () => {
  const slow = createServer((socket) => {
    const timer = setInterval(() => socket.write("H"), 200);
    socket.on("error", () => {});
    socket.on("close", () => clearInterval(timer));
    socket.write("HTTP/1.1 101 Switching Protocols\r\nX: ");
  });
  await new Promise<void>((done) => slow.listen(0, "127.0.0.7", done));
  cleanups.push(() => slow.close());
  const events: string[] = [];
  const links = createWebSocketLinks({
    localHost: "127.0.0.8",
    features: [],
    events: { open: () => events.push("open"), frame: () => {}, closed: (_, why) => events.push(why) },
  });
  cleanups.push(() => links.closeAll());
  const address = slow.address();
  const port = typeof address === "object" && address !== null ? address.port : 0;
  links.dial(1 as ConnId, `127.0.0.7:${port}` as Address);
  await until(() => events.length === 1);
  expect(events).toEqual(["silent"]);
});
