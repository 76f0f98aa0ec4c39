/**
 * Tests the limits on inbound connections (per address, in total, eviction of idle ones) and the deadline of an
 * outbound handshake.
 */
import { createServer } from "node:net";
import { afterEach, expect, test } from "vitest";
import { networkOf } from "../../adapters/net/address.ts";
import { createAdmission } from "../../adapters/net/admission.ts";
import { createWebSocketLinks } from "../../adapters/net/websocket.ts";
import type { Address, ConnId } from "../../kernel/ids.ts";
import { until } from "./until.ts";

const ends: (() => unknown)[] = [];
afterEach(async () => {
  for (const end of ends.splice(0)) await end();
});

test("limits unlisted hosts per address and in total, and still accepts peers", () => {
  const admission = createAdmission({
    connectionsMax: 40,
    perAddressMax: 10,
    isPeer: (host) => host.startsWith("10.0.0."),
  });
  const enter = (host: string, count: number) =>
    Array.from({ length: count }, () => admission.acquire(host)).filter((guest) => guest !== null);
  expect(enter("192.0.2.1", 20).length).toBe(10);
  expect([2, 3, 4].map((at) => enter(`192.0.2.${at}`, 10).length)).toEqual([10, 10, 10]);
  expect(enter("192.0.2.5", 1)).toEqual([]);
  expect(enter("10.0.0.1", 20).length).toBe(8);
  expect(enter("10.0.0.2", 1).length).toBe(1);
});

test("frees the slot of a closed connection even if the peer list has changed since it opened", () => {
  const peers = new Set(["10.0.0.1"]);
  const admission = createAdmission({
    connectionsMax: 8,
    perAddressMax: 8,
    isPeer: (host) => peers.has(host),
  });
  const guests = Array.from({ length: 16 }, () => admission.acquire("10.0.0.1"));
  expect(guests.includes(null)).toBe(false);
  peers.clear();
  expect(admission.acquire("192.0.2.1")).toBe(null); // the 16 open connections now count as unlisted
  for (const guest of guests) guest?.release();
  expect(admission.acquire("192.0.2.1")).not.toBe(null);
});

const DISPLACEABLE_MS = 600;
const later = () => new Promise((done) => setTimeout(done, DISPLACEABLE_MS));

test("evicts the oldest idle connection of the same address, or else of the address with the most idle connections", async () => {
  const admission = createAdmission({ connectionsMax: 9, perAddressMax: 5, isPeer: undefined });
  const gone: string[] = [];
  function enter(host: string, name: string, isBusy = false): boolean {
    const guest = admission.acquire(host);
    guest?.markIdle(() => gone.push(name));
    if (isBusy) guest?.markBusy();
    return guest !== null;
  }
  enter("192.0.2.1", "busy", true);
  for (const at of [1, 2, 3, 4]) enter("192.0.2.1", `idle ${at}`);
  expect(enter("192.0.2.1", "too soon")).toBe(false);
  await later();
  expect(enter("192.0.2.1", "newcomer")).toBe(true);
  expect(gone).toEqual(["idle 1"]);
  for (const at of [1, 2, 3, 4]) enter("192.0.2.2", `other ${at}`, at < 4);
  expect(enter("192.0.2.3", "third")).toBe(true);
  expect(gone).toEqual(["idle 1", "idle 2"]);
});

test("rejects every connection when the limit is zero", () => {
  const admission = createAdmission({ connectionsMax: 0, perAddressMax: 1, isPeer: undefined });
  expect(admission.acquire("192.0.2.1")).toBe(null);
});

test("releases a closed or evicted connection only once, and ignores later calls on it", async () => {
  const admission = createAdmission({ connectionsMax: 2, perAddressMax: 2, isPeer: undefined });
  const first = admission.acquire("192.0.2.1");
  first?.markIdle(() => first.release());
  admission.acquire("192.0.2.1")?.markBusy();
  await later();
  expect(admission.acquire("192.0.2.1")).not.toBe(null);
  first?.release();
  first?.markIdle(() => {
    throw new Error("it is not here");
  });
  await later();
  expect(admission.acquire("192.0.2.1")).toBe(null);
});

test.each([
  ["192.0.2.1", "192.0.2.1"],
  ["2001:db8:1:2:3:4:5:6", "2001:db8:1:2::/64"],
  ["2001:db8::6", "2001:db8:0:0::/64"],
  ["::1", "0:0:0:0::/64"],
  ["fe80::1%eth0", "fe80:0:0:0::/64"],
])("groups the address %s under the network %s", (host, network) => {
  expect(networkOf(host)).toBe(network);
});

test("times out a handshake whose response trickles in byte by byte", async () => {
  const slow = createServer((socket) => {
    const timer = setInterval(() => socket.write("H"), 200);
    socket.on("error", () => {});
    socket.on("close", () => clearInterval(timer));
    socket.write("HTTP/1.1 101 Switching Protocols\r\nX: ");
  });
  await new Promise<void>((done) => slow.listen(0, "127.0.0.7", done));
  ends.push(() => slow.close());
  const notes: string[] = [];
  const links = createWebSocketLinks({
    localHost: "127.0.0.8",
    features: [],
    events: { open: () => notes.push("open"), frame: () => {}, closed: (_, why) => notes.push(why) },
  });
  ends.push(() => links.closeAll());
  const address = slow.address();
  const port = typeof address === "object" && address !== null ? address.port : 0;
  const start = performance.now();
  links.dial(1 as ConnId, `127.0.0.7:${port}` as Address);
  await until(() => notes.length === 1);
  expect(notes).toEqual(["silent"]);
  expect(performance.now() - start).toBeLessThan(4_500);
}, 20_000);
