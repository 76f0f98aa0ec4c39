/**
 * Checks that real servers withstand forged and malformed datagrams from a host without a key. The host uses an
 * unlisted address, and the address of a listed server that is not running.
 */
import { randomBytes } from "node:crypto";
import { createServer } from "node:net";
import { afterAll, beforeAll, expect, test } from "vitest";
import { endOf, pause } from "../rig/process.ts";
import { LISTED, STRANGER, Victims } from "./victims.ts";
import { asHex, map } from "../rig/speaker/cbor.ts";
import { baseDirs, Datagrams, forgeries, type Gossip, packetOf } from "../rig/speaker/datagrams.ts";

const PACKET_BYTES_MAX = 1_400;
const LISTED_FACTOR_MAX = 3;
const FLOOD = 50_000;
const PAUSE_MS = 3_000; // three gossip rounds

let victims: Victims;
let stranger: Datagrams;
let listed: Datagrams;
let target: string;
beforeAll(async () => {
  victims = await Victims.create("127.0.45", "datagrams");
  const { rig } = victims;
  stranger = await Datagrams.from(rig.addressOf(STRANGER), rig.port);
  listed = await Datagrams.from(rig.addressOf(LISTED), rig.port);
  target = rig.addressOf(1);
});
afterAll(async () => {
  stranger.close();
  listed.close();
  await victims.close();
});

/**
 * After a flood, the server's socket filter drops datagrams from unlisted hosts for up to a second, so the next test
 * must wait.
 */
const DROPPED_MS = 1_500;
const someone = () => randomBytes(16).toString("hex");
/** The machine ID that the servers associate with the listed address. They ignore other IDs from that address. */
const BELIEVED = "3".repeat(32);
const image = Buffer.alloc(32, 0xab);
const digest = Buffer.alloc(32, 0xcd);
const path = "/site/current";

/** Returns how many datagrams the server has rejected since `before`, which proves that they arrived. */
async function refusedSince(before: Awaited<ReturnType<Victims["refused"]>>): Promise<typeof before> {
  const now = await victims.refused();
  return {
    unlisted: now.unlisted - before.unlisted,
    undecodable: now.undecodable - before.undecodable,
  };
}

/** One gossip message of each kind. Each made ciruela 0.6.12 respond to the sender, connect to it or trust it. */
const EVERY: readonly Gossip[] = [
  baseDirs(),
  baseDirs({ base_dirs: map({ "/site": digest }), watching: [path] }),
  baseDirs({ complete: map({ [path]: image }), deleted: [[path, image]] }),
  baseDirs({ in_progress: map({ [path]: [image, 0xffff, true, true] }) }),
  ["Downloading", { path, image, mask: 0xffff, source: true }],
  ["Reconcile", { path: "/site", hash: digest }],
  ["Complete", { path, image }],
  ["CompleteAck", { path }],
  ["ConfigSync", { paths: ["/other", "/site"] }],
];

test("neither responds nor connects to an unlisted address that sends gossip", async () => {
  const { rig } = victims;
  let calls = 0;
  const server = createServer((socket) => {
    calls += 1;
    socket.destroy();
  });
  await new Promise<void>((done) => server.listen(rig.port, rig.addressOf(STRANGER), done));
  const before = await victims.refused();
  for (let round = 0; round < 20; round++) {
    for (const message of EVERY) await stranger.sendGossip(target, someone(), message);
  }
  await pause(PAUSE_MS);
  server.close();
  const { unlisted } = await refusedSince(before);
  expect(unlisted).toBe(20 * EVERY.length);
  expect(stranger.received).toBe(0);
  expect(calls).toBe(0);
  await victims.expectUnharmed(
    `${stranger.sent} bytes of valid gossip of every kind from an unlisted address`,
    `all ${unlisted} datagrams dropped; no answer and no connection`,
  );
});

test("limits the amplification and the size of its responses to a listed address", async () => {
  const [sent, received] = [listed.sent, listed.received];
  for (let round = 0; round < 50; round++) {
    for (const message of EVERY) await listed.sendGossip(target, BELIEVED, message);
  }
  await pause(PAUSE_MS);
  const factor = (listed.received - received) / (listed.sent - sent);
  expect(listed.received).toBeGreaterThan(received); // The server responds, so it treats the sender as a peer.
  expect(factor).toBeLessThanOrEqual(LISTED_FACTOR_MAX);
  const watching = Array.from({ length: 3_000 }, (_, at) => `/site/watched-${at}`).toSorted();
  for (let round = 0; round < 3; round++) await listed.sendGossip(target, BELIEVED, baseDirs({ watching }));
  await pause(PAUSE_MS);
  expect(listed.longest).toBeLessThanOrEqual(PACKET_BYTES_MAX);
  // Withdraw the fake peer's claim to serve `/site`. Otherwise clients would wait for it as if it were a server that is
  // down.
  for (let round = 0; round < 3; round++) await listed.sendGossip(target, BELIEVED, ["ConfigSync", { paths: [] }]);
  await victims.expectUnharmed(
    "the same from the address of a listed server, and 3,000 watched paths",
    `${factor.toFixed(2)} bytes sent for each byte received; the longest datagram has ${listed.longest} bytes`,
  );
});

test("forged gossip neither aborts an upload nor produces a false receipt", async () => {
  const { rig } = victims;
  const name = "/site/forged";
  const source = victims.tree("forged", { large: "large and forged ".repeat(500_000) });
  const child = rig.spawnClient(
    rig.signed("sync", "--json", "--replace", `${source}:${name}`, rig.addressOf(1)),
  );
  const ended = endOf(child);
  let count = 0;
  const before = await victims.refused();
  const forged = forgeries(name, asHex(image));
  for (; child.exitCode === null; count++) {
    for (const message of forged) {
      await listed.sendGossip(target, BELIEVED, message);
      await stranger.sendGossip(target, someone(), message);
    }
    await pause(5);
  }
  const { status, stdout } = await ended;
  expect(status).toBe(0);
  expect(count).toBeGreaterThan(10);
  const { unlisted } = await refusedSince(before);
  expect(unlisted).toBeGreaterThan(0);
  const hosts = [...stdout.matchAll(/"type":"received","host":"(\w+)"/g)].map(([, host]) => host);
  expect(hosts.filter((host) => host !== "n1" && host !== "n2")).toEqual([]);
  await victims.expectUploaded("forged");
  await victims.expectUnharmed(
    "forged `Complete`, `CompleteAck`, `stalled` and `deleted` during an upload",
    `the upload succeeds after ${count * forged.length * 2} of them, ${unlisted} dropped as unlisted; only servers that have the image are counted`,
  );
});

test("drops a datagram flood and still completes an upload", { timeout: 60_000 }, async () => {
  const garbage = randomBytes(600);
  const refused = await victims.refused();
  const before = performance.now();
  const flood = (async () => {
    for (let at = 0; at < FLOOD; at++) {
      const from = at % 2 === 0 ? stranger : listed;
      const message = EVERY[at % EVERY.length] as Gossip;
      const isBelieved = from === listed && message[0] !== "ConfigSync" && at % 4 === 1;
      if (at % 3 === 0) await from.send(target, garbage);
      else await from.sendGossip(target, isBelieved ? BELIEVED : someone(), message);
    }
    return FLOOD / ((performance.now() - before) / 1_000);
  })();
  const took = await victims.upload("flooded", { file: "flooded ".repeat(20_000) });
  const rate = await flood;
  const { unlisted, undecodable } = await refusedSince(refused);
  expect(unlisted).toBeGreaterThan(0);
  expect(undecodable).toBeGreaterThan(0);
  await victims.expectUnharmed(
    `${FLOOD} datagrams, a third of them garbage, most with a new machine id each, half of them from a listed address`,
    `at ${Math.round(rate)} a second, ${unlisted} dropped as unlisted and ${undecodable} as garbage; an upload meanwhile took ${Math.round(took)} ms`,
  );
  await pause(DROPPED_MS);
});

const head = (kind: number, count: number): Uint8Array => {
  const bytes = new Uint8Array(9);
  bytes[0] = (kind << 5) | 27;
  new DataView(bytes.buffer).setBigUint64(1, BigInt(count));
  return bytes;
};
const bare = (gossip: Gossip): Uint8Array => packetOf(someone(), gossip);

/** Datagrams that crashed ciruela 0.6.12, or that could crash a decoder. */
const BOMBS: readonly (readonly [string, Uint8Array])[] = [
  ["60,000 nested arrays", new Uint8Array(60_000).fill(0x81)],
  ["60,000 nested tags", new Uint8Array(60_000).fill(0xc1)],
  ["60,000 indefinite maps", new Uint8Array(60_000).fill(0xbf)],
  ["an array of 2^52 entries", head(4, 2 ** 52)],
  ["a map of 2^32 entries", head(5, 2 ** 32)],
  ["a text of 2^40 bytes", head(3, 2 ** 40)],
  ["an empty datagram", new Uint8Array(0)],
  ["a path without a parent", bare(baseDirs({ watching: ["/x"] }))],
  ["paths with `..`", bare(baseDirs({ watching: ["/../..", "/site/..", "//", ""] }))],
  ["an empty image id", bare(["Complete", { path: "/site/a", image: Buffer.alloc(0) }])],
  ["a mask of 2^52", bare(["Downloading", { path: "/site/a", image, mask: 2n ** 52n, source: true }])],
  ["an unknown message", bare(["Format", {}])],
  ["65,507 random bytes", randomBytes(65_507)],
];

test("malformed datagrams do not crash a server", async () => {
  const before = await victims.refused();
  for (const [, bytes] of BOMBS) {
    await stranger.send(target, bytes);
    await listed.send(target, bytes);
  }
  await pause(500);
  const { unlisted, undecodable } = await refusedSince(before);
  expect(unlisted).toBe(BOMBS.length);
  expect(undecodable).toBeGreaterThan(0);
  await victims.expectUnharmed(
    BOMBS.map(([what]) => what).join(", "),
    `from an unlisted address all ${unlisted} dropped; from a listed one ${undecodable} refused, and invalid values in the others ignored`,
  );
});
