/**
 * Checks that real servers withstand forged and malformed datagrams from a host without a key. The host uses an
 * unlisted address, and the address of a listed server that is not running.
 */
import { randomBytes } from "node:crypto";
import { createServer } from "node:net";
import { afterAll, beforeAll, expect, test } from "vitest";
import { collectOutput, pause } from "../../support/rig/child-processes.ts";
import { LISTED_HOST, UNLISTED_HOST, TargetServers } from "./target-servers.ts";
import { asHex, map } from "../../support/rig/raw-protocol/cbor.ts";
import {
  baseDirs,
  RawGossipSocket,
  forgedMessages,
  type RawGossipMessage,
  packetOf,
} from "../../support/rig/raw-protocol/gossip-socket.ts";

const PACKET_BYTES_MAX = 1_400;
const MAX_AMPLIFICATION = 3;
const FLOOD_DATAGRAMS = 50_000;
const GOSSIP_WAIT_MS = 3_000; // three gossip rounds

let targets: TargetServers;
let unlistedHost: RawGossipSocket;
let listedHost: RawGossipSocket;
let target: string;
beforeAll(async () => {
  targets = await TargetServers.create("127.0.45", "datagrams");
  const { rig } = targets;
  unlistedHost = await RawGossipSocket.from(rig.addressOf(UNLISTED_HOST), rig.port);
  listedHost = await RawGossipSocket.from(rig.addressOf(LISTED_HOST), rig.port);
  target = rig.addressOf(1);
});
afterAll(async () => {
  unlistedHost.close();
  listedHost.close();
  await targets.close();
});

/**
 * After a flood, the server's socket filter drops datagrams from unlisted hosts for up to a second, so the next test
 * must wait.
 */
const FLOOD_COOLDOWN_MS = 1_500;
const randomMachineId = () => randomBytes(16).toString("hex");
/** The machine ID that the servers associate with the listed address. They ignore other IDs from that address. */
const KNOWN_MACHINE_ID = "3".repeat(32);
const image = Buffer.alloc(32, 0xab);
const digest = Buffer.alloc(32, 0xcd);
const path = "/site/current";

/** Returns how many datagrams the server has rejected since `before`, which proves that they arrived. */
async function refusedSince(before: Awaited<ReturnType<TargetServers["refused"]>>): Promise<typeof before> {
  const now = await targets.refused();
  return {
    unlisted: now.unlisted - before.unlisted,
    undecodable: now.undecodable - before.undecodable,
  };
}

/** One gossip message of each kind. Each made ciruela 0.6.12 respond to the sender, connect to it or trust it. */
const GOSSIP_SAMPLES: readonly RawGossipMessage[] = [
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
  const { rig } = targets;
  let connections = 0;
  const server = createServer((socket) => {
    connections += 1;
    socket.destroy();
  });
  await new Promise<void>((done) => server.listen(rig.port, rig.addressOf(UNLISTED_HOST), done));
  const before = await targets.refused();
  for (let round = 0; round < 20; round++) {
    for (const message of GOSSIP_SAMPLES) await unlistedHost.sendGossip(target, randomMachineId(), message);
  }
  await pause(GOSSIP_WAIT_MS);
  server.close();
  const { unlisted } = await refusedSince(before);
  expect(unlisted).toBe(20 * GOSSIP_SAMPLES.length);
  expect(unlistedHost.received).toBe(0);
  expect(connections).toBe(0);
  await targets.expectUnharmed(
    `${unlistedHost.sent} bytes of valid gossip of every kind from an unlisted address`,
    `all ${unlisted} datagrams dropped; no response and no connection`,
  );
});

test("limits the amplification and the size of its responses to a listed address", async () => {
  const [sent, received] = [listedHost.sent, listedHost.received];
  for (let round = 0; round < 50; round++) {
    for (const message of GOSSIP_SAMPLES) await listedHost.sendGossip(target, KNOWN_MACHINE_ID, message);
  }
  await pause(GOSSIP_WAIT_MS);
  const factor = (listedHost.received - received) / (listedHost.sent - sent);
  expect(listedHost.received).toBeGreaterThan(received); // The server responds, so it treats the sender as a peer.
  expect(factor).toBeLessThanOrEqual(MAX_AMPLIFICATION);
  const watching = Array.from({ length: 3_000 }, (_, at) => `/site/watched-${at}`).toSorted();
  for (let round = 0; round < 3; round++)
    await listedHost.sendGossip(target, KNOWN_MACHINE_ID, baseDirs({ watching }));
  await pause(GOSSIP_WAIT_MS);
  expect(listedHost.longest).toBeLessThanOrEqual(PACKET_BYTES_MAX);
  // Withdraw the fake peer's claim to serve `/site`. Otherwise clients would wait for it as if it were a server that is
  // down.
  for (let round = 0; round < 3; round++)
    await listedHost.sendGossip(target, KNOWN_MACHINE_ID, ["ConfigSync", { paths: [] }]);
  await targets.expectUnharmed(
    "the same from the address of a listed server, and 3,000 watched paths",
    `${factor.toFixed(2)} bytes sent for each byte received; the longest datagram has ${listedHost.longest} bytes`,
  );
});

test("forged gossip neither aborts an upload nor produces a false receipt", async () => {
  const { rig } = targets;
  const name = "/site/forged";
  const source = targets.tree("forged", { large: "large and forged ".repeat(500_000) });
  const child = rig.spawnClient(
    rig.signed("sync", "--json", "--replace", `${source}:${name}`, rig.addressOf(1)),
  );
  const ended = collectOutput(child);
  let count = 0;
  const before = await targets.refused();
  const forged = forgedMessages(name, asHex(image));
  for (; child.exitCode === null; count++) {
    for (const message of forged) {
      await listedHost.sendGossip(target, KNOWN_MACHINE_ID, message);
      await unlistedHost.sendGossip(target, randomMachineId(), message);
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
  await targets.expectUploaded("forged");
  await targets.expectUnharmed(
    "forged `Complete`, `CompleteAck`, `stalled` and `deleted` during an upload",
    `the upload succeeds after ${count * forged.length * 2} of them, ${unlisted} dropped as unlisted; only servers that have the image are counted`,
  );
});

test("drops a datagram flood and still completes an upload", { timeout: 60_000 }, async () => {
  const garbage = randomBytes(600);
  const refused = await targets.refused();
  const before = performance.now();
  const flood = (async () => {
    for (let at = 0; at < FLOOD_DATAGRAMS; at++) {
      const from = at % 2 === 0 ? unlistedHost : listedHost;
      const message = GOSSIP_SAMPLES[at % GOSSIP_SAMPLES.length] as RawGossipMessage;
      const usesKnownId = from === listedHost && message[0] !== "ConfigSync" && at % 4 === 1;
      if (at % 3 === 0) await from.send(target, garbage);
      else await from.sendGossip(target, usesKnownId ? KNOWN_MACHINE_ID : randomMachineId(), message);
    }
    return FLOOD_DATAGRAMS / ((performance.now() - before) / 1_000);
  })();
  const durationMs = await targets.upload("flooded", { file: "flooded ".repeat(20_000) });
  const rate = await flood;
  const { unlisted, undecodable } = await refusedSince(refused);
  expect(unlisted).toBeGreaterThan(0);
  expect(undecodable).toBeGreaterThan(0);
  await targets.expectUnharmed(
    `${FLOOD_DATAGRAMS} datagrams, a third of them garbage, most with a new machine id each, half of them from a listed address`,
    `at ${Math.round(rate)} a second, ${unlisted} dropped as unlisted and ${undecodable} as garbage; an upload meanwhile took ${Math.round(durationMs)} ms`,
  );
  await pause(FLOOD_COOLDOWN_MS);
});

const cborHeader = (kind: number, count: number): Uint8Array => {
  const bytes = new Uint8Array(9);
  bytes[0] = (kind << 5) | 27;
  new DataView(bytes.buffer).setBigUint64(1, BigInt(count));
  return bytes;
};
const packetFromRandomId = (gossip: RawGossipMessage): Uint8Array => packetOf(randomMachineId(), gossip);

/** Datagrams that crashed ciruela 0.6.12, or that could crash a decoder. */
const MALFORMED_DATAGRAMS: readonly (readonly [string, Uint8Array])[] = [
  ["60,000 nested arrays", new Uint8Array(60_000).fill(0x81)],
  ["60,000 nested tags", new Uint8Array(60_000).fill(0xc1)],
  ["60,000 indefinite maps", new Uint8Array(60_000).fill(0xbf)],
  ["an array of 2^52 entries", cborHeader(4, 2 ** 52)],
  ["a map of 2^32 entries", cborHeader(5, 2 ** 32)],
  ["a text of 2^40 bytes", cborHeader(3, 2 ** 40)],
  ["an empty datagram", new Uint8Array(0)],
  ["a path without a parent", packetFromRandomId(baseDirs({ watching: ["/x"] }))],
  ["paths with `..`", packetFromRandomId(baseDirs({ watching: ["/../..", "/site/..", "//", ""] }))],
  ["an empty image id", packetFromRandomId(["Complete", { path: "/site/a", image: Buffer.alloc(0) }])],
  [
    "a mask of 2^52",
    packetFromRandomId(["Downloading", { path: "/site/a", image, mask: 2n ** 52n, source: true }]),
  ],
  ["an unknown message", packetFromRandomId(["Format", {}])],
  ["65,507 random bytes", randomBytes(65_507)],
];

test("malformed datagrams do not crash a server", async () => {
  const before = await targets.refused();
  for (const [, bytes] of MALFORMED_DATAGRAMS) {
    await unlistedHost.send(target, bytes);
    await listedHost.send(target, bytes);
  }
  await pause(500);
  const { unlisted, undecodable } = await refusedSince(before);
  expect(unlisted).toBe(MALFORMED_DATAGRAMS.length);
  expect(undecodable).toBeGreaterThan(0);
  await targets.expectUnharmed(
    MALFORMED_DATAGRAMS.map(([what]) => what).join(", "),
    `from an unlisted address all ${unlisted} dropped; from a listed one ${undecodable} refused, and invalid values in the others ignored`,
  );
});
