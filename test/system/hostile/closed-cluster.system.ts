/**
 * Checks that a host without the cluster key learns nothing from two closed servers, and cannot block uploads with
 * datagrams or connections. The host uses an unlisted address, and the address of a listed server that is not running.
 * Requires the Debian package tcpdump.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { connect as connectTls, type TLSSocket } from "node:tls";
import { afterAll, beforeAll, expect, test } from "vitest";
import { clusterKeyOf } from "../../../adapters/crypto/auth/cluster-key.ts";
import { derivePageToken } from "../../../adapters/crypto/auth/page-token.ts";
import { clusterProof, keyingMaterialOf } from "../../../adapters/crypto/auth/proof-header.ts";
import { createSealer } from "../../../adapters/crypto/auth/datagram-encryption.ts";
import { configureClosedMode } from "../../support/rig/closed-mode.ts";
import { LISTED_HOST, UNLISTED_HOST, TargetServers } from "./target-servers.ts";
import { map } from "../../support/rig/raw-protocol/cbor.ts";
import { baseDirs, RawGossipSocket, packetOf } from "../../support/rig/raw-protocol/gossip-socket.ts";
import { pause } from "../../support/rig/child-processes.ts";

const NET = "127.0.183";
const RESPONSE_TIMEOUT_MS = 2_000;
const DATAGRAMS_PER_SECOND = 1_000; // per second
const CONNECTIONS_PER_SECOND = 50; // per second
const TIMED_UPLOADS = 10;
const GOSSIP_WAIT_MS = 5_000;
/** Matches server names, paths, content and protocol details, none of which may leak to an outsider. */
const SECRETS =
  /ciruela\/|1\.0\.0|machine_id|"n[12]"|\bn[12]\b|current|data\.json|large large|\/site|directories|features/i;

let targets: TargetServers;
let attackers: readonly RawGossipSocket[];
beforeAll(async () => {
  targets = await TargetServers.create(NET, "closed", (config) => configureClosedMode(config));
  const { rig } = targets;
  attackers = await Promise.all(
    [UNLISTED_HOST, LISTED_HOST].map((each) => RawGossipSocket.from(rig.addressOf(each), rig.port)),
  );
});
afterAll(async () => {
  for (const each of attackers) each.close();
  await targets.close();
});

const WRONG_KEY = clusterKeyOf(randomBytes(32));
const ENDPOINTS = [
  "/",
  "/status/",
  "/overview/",
  "/servers/",
  "/paths/?after=",
  "/changes/?after=0",
  "/metrics",
  "/configs/",
  "/base-dirs/",
  "/peers/",
  "/downloading/",
  "/deleted/",
  "/watching/",
  "/nothing",
  "http://n1/status/",
];
const UPGRADE = {
  connection: "upgrade",
  upgrade: "websocket",
  "sec-websocket-key": randomBytes(16).toString("base64"),
  "sec-websocket-version": "13",
  "ciruela-features": "many-blocks, follow",
};

/** Sends one HTTP request and returns everything that the server sends back. */
async function sendRawRequest(
  socket: Socket,
  path: string,
  headers: Readonly<Record<string, string>>,
): Promise<string> {
  let response = "";
  socket.on("data", (bytes: Buffer) => (response += bytes.toString("latin1")));
  socket.on("error", () => undefined);
  const lines = Object.entries({ host: "n1", ...headers }).map(([name, value]) => `${name}: ${value}\r\n`);
  socket.write(`GET ${path} HTTP/1.1\r\n${lines.join("")}\r\n`);
  await Promise.race([once(socket, "close"), pause(RESPONSE_TIMEOUT_MS)]);
  socket.destroy();
  return response;
}

async function connectTlsFrom(from: number): Promise<TLSSocket> {
  const { rig } = targets;
  const raw = connect({ host: rig.addressOf(1), port: rig.port, localAddress: rig.addressOf(from) });
  const socket = connectTls({ socket: raw, rejectUnauthorized: false });
  await once(socket, "secureConnect");
  return socket;
}

test("rejects every unauthenticated request without revealing anything about the cluster", async () => {
  const { rig } = targets;
  const close = { connection: "close" };
  let count = 0;
  for (const from of [UNLISTED_HOST, LISTED_HOST]) {
    const requests: (readonly [string, Readonly<Record<string, string>>])[] = [
      ...ENDPOINTS.map((path) => [path, close] as const),
      ["/", UPGRADE],
    ];
    const all = requests.flatMap(([path, headers]) => {
      const options = { host: rig.addressOf(1), port: rig.port, localAddress: rig.addressOf(from) };
      const token = { ...headers, authorization: `Bearer ${derivePageToken(WRONG_KEY)}` };
      const requestWithWrongProof = async (): Promise<string> => {
        const socket = await connectTlsFrom(from);
        return sendRawRequest(socket, path, {
          ...headers,
          "ciruela-proof": clusterProof(WRONG_KEY, keyingMaterialOf(socket)),
        });
      };
      return [
        sendRawRequest(connect(options), path, headers),
        connectTlsFrom(from).then((socket) => sendRawRequest(socket, path, headers)),
        connectTlsFrom(from).then((socket) => sendRawRequest(socket, path, token)),
        requestWithWrongProof(),
      ];
    });
    const responses = await Promise.all(all);
    for (const each of responses) {
      expect(each).toMatch(/^HTTP\/1\.1 4\d\d /);
      expect(each).not.toMatch(SECRETS);
    }
    count += responses.length;
  }
  await targets.expectUnharmed(
    "requests for every page and connections, in plaintext and over TLS, without a proof or with a proof from another key, from both addresses",
    `${count} refused, without a name, a path or a version`,
  );
});

test("does not trust datagrams that are unencrypted, encrypted with another key or replayed", async () => {
  const { rig } = targets;
  const sealer = createSealer(() => [WRONG_KEY]);
  const [unlisted, listed] = attackers as [RawGossipSocket, RawGossipSocket];
  // Wait for the servers to gossip to the listed address, so that there are datagrams to replay.
  await pause(GOSSIP_WAIT_MS);
  const recorded = listed.packets.map(({ bytes }) => bytes);
  expect(recorded.length).toBeGreaterThan(0);
  expect(recorded.filter((bytes) => SECRETS.test(bytes.toString("latin1")))).toEqual([]);
  const packet = packetOf(
    "3".repeat(32),
    baseDirs({ complete: map({ "/site/current": Buffer.alloc(32, 0xab) }) }),
  );
  const before = unlisted.received;
  for (const each of [unlisted, listed])
    for (let round = 0; round < 20; round++)
      for (const bytes of [packet, sealer.seal(packet), ...recorded.slice(0, 10), randomBytes(200)])
        for (const server of [1, 2]) await each.send(rig.addressOf(server), bytes);
  await pause(GOSSIP_WAIT_MS);
  const page = (await rig.page(1)) as {
    security: {
      servers: readonly { addr: string; proved: boolean }[];
      datagrams_refused: Record<string, number>;
    };
  };
  expect(
    page.security.servers
      .filter(({ proved: requestWithWrongProof }) => requestWithWrongProof)
      .map(({ addr }) => addr),
  ).toEqual([`${rig.addressOf(2)}:${rig.port}`]);
  expect(Object.keys((await rig.page(1, "/peers/")) as object)).toHaveLength(1);
  // A replay that the server cannot detect might be a peer at a new address, so the server replies with an encrypted
  // challenge.
  const received = unlisted.received - before;
  expect(received).toBeLessThan(unlisted.sent / 10);
  await targets.expectUnharmed(
    "plaintext datagrams, datagrams sealed with another key, replayed datagrams and random ones, from both addresses",
    `no server is believed to be there, and the unlisted address gets ${received} sealed bytes for ${unlisted.sent}; refused: ${JSON.stringify(page.security.datagrams_refused)}`,
  );
});

/** Starts tcpdump to capture all packets of the test servers. The caller must stop it. */
async function startCapture(file: string): Promise<ChildProcess> {
  const words = ["-i", "lo", "-U", "-s", "0", "-w", file, "net", `${NET}.0/24`];
  const tcpdump = spawn("tcpdump", words, { stdio: ["ignore", "ignore", "pipe"] });
  let stderr = "";
  tcpdump.stderr.on("data", (bytes: Buffer) => (stderr += bytes.toString()));
  while (!stderr.includes("listening on")) {
    if (tcpdump.exitCode !== null) throw new Error(`tcpdump ended: ${stderr}`);
    await pause(20);
  }
  return tcpdump;
}

test("a packet capture of an upload contains no paths or file content", async () => {
  const file = targets.rig.path("recorded.pcap");
  const tcpdump = await startCapture(file);
  const words = "words-that-only-this-file-has ";
  // Compression would also hide the words, so they are embedded in random bytes.
  const content = Buffer.concat([randomBytes(75_000), Buffer.from(words), randomBytes(75_000)]);
  const source = targets.tree("marked-path", { "marked-name": "" });
  writeFileSync(`${source}/marked-name`, content);
  const upload = await targets.rig.sync("--replace", `${source}:/site/marked-path`, targets.rig.addressOf(1));
  expect(upload.status, upload.stderr).toBe(0);
  await targets.expectUploaded("marked-path");
  await pause(GOSSIP_WAIT_MS);
  tcpdump.kill("SIGINT");
  await once(tcpdump, "close");
  const bytes = readFileSync(file);
  // The content travels twice: from the client to one server, and from there to the other.
  expect(bytes.length).toBeGreaterThan(2 * content.length);
  for (const each of ["marked-path", "marked-name", words.trim(), "/site", "ssh-ed25519"])
    expect(bytes.includes(each), each).toBe(false);
  await targets.expectUnharmed(
    "everything on the network is recorded during an upload",
    `${Math.round(bytes.length / 1_000)} kB without a path, a name or content`,
  );
});

const wrongKeySealer = createSealer(() => [WRONG_KEY]);
const invalidDatagrams = Array.from({ length: DATAGRAMS_PER_SECOND / CONNECTIONS_PER_SECOND }, () =>
  wrongKeySealer.seal(randomBytes(200)),
);

/**
 * Sends invalid datagrams and a garbage TLS handshake to one server every 20 ms. Returns a function that stops the
 * flood.
 */
function startFlood(): () => void {
  const { rig } = targets;
  const each = 1_000 / CONNECTIONS_PER_SECOND;
  const timer = setInterval(() => {
    for (let at = 0; at < DATAGRAMS_PER_SECOND / CONNECTIONS_PER_SECOND; at++) {
      const from = attackers[at % 2];
      void from?.send(rig.addressOf(1), invalidDatagrams[at] ?? Buffer.alloc(0));
    }
    const socket = connect({
      host: rig.addressOf(1),
      port: rig.port,
      localAddress: rig.addressOf(UNLISTED_HOST),
    });
    socket.on("error", () => undefined);
    socket.write(Buffer.concat([Buffer.from([0x16, 3, 1, 0, 200]), randomBytes(200)]));
    setTimeout(() => socket.destroy(), 500);
  }, each);
  return () => clearInterval(timer);
}

test("completes uploads during a flood of invalid datagrams and connections", {
  timeout: 180_000,
}, async () => {
  const durations = { quiet: [] as number[], besieged: [] as number[] };
  const content = { file: "some content of an upload ".repeat(100_000) };
  for (let at = 0; at < TIMED_UPLOADS; at++) {
    durations.quiet.push(await targets.upload(`quiet-${at}`, { ...content, at: `${at}` }));
    const end = startFlood();
    await pause(200);
    durations.besieged.push(await targets.upload(`besieged-${at}`, { ...content, at: `${at}` }));
    end();
  }
  const [quiet, flooded] = [durations.quiet, durations.besieged].map(
    (all) => all.toSorted((a, b) => a - b)[TIMED_UPLOADS / 2] ?? 0,
  ) as [number, number];
  await targets.expectUnharmed(
    `${DATAGRAMS_PER_SECOND} forged datagrams and ${CONNECTIONS_PER_SECOND} connections per second`,
    `an upload takes ${Math.round(flooded)} ms instead of ${Math.round(quiet)} ms (${(flooded / quiet).toFixed(2)} times; medians of ${TIMED_UPLOADS})`,
  );
});
