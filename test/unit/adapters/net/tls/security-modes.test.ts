/**
 * Tests how a server's port responds to plaintext and TLS clients in the mixed and closed security modes, with real
 * sockets.
 */
import { generateKeyPairSync, sign, X509Certificate } from "node:crypto";
import { once } from "node:events";
import { request as askSecurely } from "node:https";
import { connect } from "node:net";
import { connect as secure, type TLSSocket } from "node:tls";
import { afterEach, expect, test } from "vitest";
import { splitAddress } from "../../../../../adapters/net/address.ts";
import { generateCertificate } from "../../../../../adapters/crypto/auth/self-signed-certificate.ts";
import { type ClusterKey, clusterFingerprintOf } from "../../../../../adapters/crypto/auth/cluster-key.ts";
import { connectTls } from "../../../../../adapters/net/tls/connect.ts";
import { derivePageToken } from "../../../../../adapters/crypto/auth/page-token.ts";
import {
  clusterProof,
  keyingMaterialOf,
  PROOF_HEADER,
  proofPayload,
  userProof,
} from "../../../../../adapters/crypto/auth/proof-header.ts";
import { serverNameOf } from "../../../../../adapters/net/tls/sni-name.ts";
import type { ConnId } from "../../../../../kernel/core/model/ids.ts";
import type { SecurityMode } from "../../../../../kernel/boundary/security-mode.ts";
import type { PublicKey } from "../../../../../kernel/signatures/public-key.ts";
import { until } from "../../../../support/poll-until.ts";
import {
  CLUSTER_KEY_ONE,
  openSecureTestServer,
  type SecureTestServer,
  CLUSTER_KEY_TWO,
} from "./test-server.ts";

const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  for (const cleanup of cleanups.splice(0)) await cleanup();
});

async function startPort(
  mode: SecurityMode,
  keys: readonly ClusterKey[] = [CLUSTER_KEY_ONE],
  echoes = false,
): Promise<SecureTestServer> {
  const port = await openSecureTestServer(mode, keys, null, echoes);
  cleanups.push(() => port.close());
  return port;
}

/** Sends the bytes in plaintext, and returns everything received until the server closes the connection. */
async function sendPlaintext({ http }: SecureTestServer, bytes: string | Uint8Array): Promise<string> {
  const socket = connect(splitAddress(http.address));
  let received = "";
  socket.on("data", (part) => (received += part.toString("latin1")));
  socket.on("error", () => {});
  socket.write(bytes);
  await once(socket, "close");
  return received;
}

const formatGet = (path: string, extraHeaders = ""): string =>
  `GET ${path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n${extraHeaders}\r\n`;
const UPGRADE =
  "GET / HTTP/1.1\r\nHost: ciruela_internal\r\nOrigin: http://ciruela_internal/\r\nConnection: Upgrade\r\n" +
  "Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n";

/** Like `sendPlaintext`, but over TLS. `text` builds the request, and can derive a proof from the session. */
async function sendOverTls(
  { http }: SecureTestServer,
  text: (session: TLSSocket) => string,
): Promise<string> {
  const { socket } = await connectTls({ address: http.address, localAddress: undefined });
  let received = "";
  socket.on("data", (part) => (received += part.toString("latin1")));
  socket.write(text(socket));
  await once(socket, "close");
  return received;
}

/** Checks that a response reveals no product name, version, host name or date. */
function expectNoDisclosure(response: string): void {
  expect(response).not.toMatch(/ciruela|server:|1\.2\.3|secret-name|date:/i);
}

test("a server in closed mode responds to plaintext requests with HTTP 426 and reveals nothing else", async () => {
  const port = await startPort("closed");
  for (const text of [
    formatGet("/status/"),
    formatGet("/"),
    formatGet("/nothing"),
    formatGet("/metrics"),
    `${UPGRADE}\r\n`,
  ]) {
    const response = await sendPlaintext(port, text);
    expect(response).toMatch(/^HTTP\/1\.1 426 Upgrade Required\r\n/);
    expectNoDisclosure(response);
  }
  const wrong = await sendPlaintext(port, "what is this\r\n\r\n");
  expect(wrong).toMatch(/^HTTP\/1\.1 400 /);
  expectNoDisclosure(wrong);
  expect(port.events).toEqual([]);
});

test("a server in closed mode responds to plaintext health probes that come from its own machine", async () => {
  const port = await startPort("closed");
  const response = await sendPlaintext(port, formatGet("/livez"));
  expect(response).toMatch(/^HTTP\/1\.1 200 OK\r\n[^]*\r\n\r\nok\n$/);
  expect(response).not.toMatch(/server:/i);
});

test("a server in closed mode serves status pages only to requests with an access token or a proof of the cluster key", async () => {
  const port = await startPort("closed", [CLUSTER_KEY_ONE, CLUSTER_KEY_TWO]);
  const basic = (password: string) =>
    `Authorization: Basic ${Buffer.from(`any:${password}`).toString("base64")}\r\n`;
  const proofOf = (key: ClusterKey, session: TLSSocket) =>
    `${PROOF_HEADER}: ${clusterProof(key, keyingMaterialOf(session))}\r\n`;
  const other = await connectTls({ address: port.http.address, localAddress: undefined });
  cleanups.push(() => other.socket.destroy());
  const foreign = { ...CLUSTER_KEY_TWO, secret: Buffer.alloc(32, 3) };
  for (const [headers, status] of [
    [() => basic(derivePageToken(CLUSTER_KEY_ONE)), 200],
    [() => basic(derivePageToken(CLUSTER_KEY_TWO)), 200],
    [() => `Authorization: Bearer ${derivePageToken(CLUSTER_KEY_ONE)}\r\n`, 200],
    [(session: TLSSocket) => proofOf(CLUSTER_KEY_TWO, session), 200],
    [() => "", 401],
    [() => basic(""), 401],
    [() => basic(`${derivePageToken(CLUSTER_KEY_ONE)}x`), 401],
    [() => `Authorization: Digest ${derivePageToken(CLUSTER_KEY_ONE)}\r\n`, 401],
    [() => `Authorization: Bearer ${derivePageToken(foreign)}\r\n`, 401],
    [(session: TLSSocket) => proofOf(foreign, session), 401],
    [() => proofOf(CLUSTER_KEY_ONE, other.socket), 401],
    [() => `${PROOF_HEADER}: cluster\r\n`, 401],
  ] as const) {
    const response = await sendOverTls(port, (session) => formatGet("/status/", headers(session)));
    expect([response.slice(0, 12), response.includes("secret-name")]).toEqual([
      `HTTP/1.1 ${status}`,
      status === 200,
    ]);
    if (status === 200) continue;
    expect(response).toMatch(/^www-authenticate: basic /im);
    expectNoDisclosure(response);
  }
});

test("a server in closed mode accepts WebSocket connections only from peers that have its cluster key", async () => {
  const [port, peer, outsider] = [
    await startPort("closed"),
    await startPort("closed"),
    await startPort("closed", [CLUSTER_KEY_TWO]),
  ];
  peer.links.dial(7 as ConnId, port.http.address);
  outsider.links.dial(8 as ConnId, port.http.address);
  await until(() => peer.events.length === 1 && outsider.events.length === 1 && port.events.length === 1);
  expect(peer.events).toEqual(["open 7 dialled cluster"]);
  expect(port.events).toEqual(["open 2 accepted cluster"]);
  expect(port.proofs).toEqual([{ by: "cluster", key: CLUSTER_KEY_ONE.id }]);
  expect(outsider.events).toEqual(["closed 8 refused"]);
  const refused = await sendOverTls(port, () => `${UPGRADE}\r\n`);
  expect(refused).toMatch(/^HTTP\/1\.1 401 /);
  expectNoDisclosure(refused);
  expect(port.events.length).toBe(1);
});

test("a WebSocket connection over TLS delivers large and small frames in both directions, and reports when it closes", async () => {
  const [port, peer] = [await startPort("closed", [CLUSTER_KEY_ONE], true), await startPort("closed")];
  peer.links.dial(7 as ConnId, port.http.address);
  await until(() => peer.events.length === 1);
  const sizes = [3, 40_000, 1, 5_000_000, 200];
  for (const size of sizes) peer.links.send(7 as ConnId, new Uint8Array(size));
  await until(() => peer.events.length === 1 + sizes.length);
  expect(peer.events.slice(1)).toEqual(sizes.map((size) => `frame 7 ${size}`));
  port.links.send(2 as ConnId, new Uint8Array(50_000_000)); // still unsent when the connection closes
  port.links.close(2 as ConnId);
  await until(() => peer.events.length === 2 + sizes.length);
  expect(port.events.at(-1)).toBe("closed 2 asked");
});

test("a server in mixed mode supports plaintext and TLS, and retries with TLS when a peer refuses plaintext", async () => {
  const [closed, mixed] = [await startPort("closed"), await startPort("mixed")];
  mixed.links.dial(7 as ConnId, closed.http.address);
  await until(() => mixed.events.length === 1 && closed.events.length === 1);
  expect([mixed.events, closed.events]).toEqual([["open 7 dialled cluster"], ["open 2 accepted cluster"]]);
  mixed.links.dial(9 as ConnId, mixed.http.address, true);
  mixed.links.dial(11 as ConnId, mixed.http.address, false);
  await until(() => mixed.events.length === 5);
  expect(mixed.events.slice(1).sort()).toEqual([
    "open 11 dialled in plaintext",
    "open 2 accepted in plaintext",
    "open 4 accepted cluster",
    "open 9 dialled cluster",
  ]);
  const plain = await sendPlaintext(mixed, formatGet("/status/"));
  expect(plain).toMatch(/^HTTP\/1\.1 200 OK\r\nServer: ciruela\/1\.2\.3\r\n[^]*secret-name/);
  expect(await sendOverTls(mixed, () => formatGet("/status/"))).toContain("secret-name");
});

test("a peer fetches status pages from a server in closed mode over TLS, and reuses the TLS session", async () => {
  const [closed, mixed, outsider] = [
    await startPort("closed"),
    await startPort("mixed"),
    await startPort("mixed", [CLUSTER_KEY_TWO]),
  ];
  const page = (from: SecureTestServer, tls: boolean) =>
    new Promise<string | null>((done) => {
      const text = (body: Uint8Array | null) => done(body === null ? null : Buffer.from(body).toString());
      from.pages.get(closed.http.address, "/status/", text, tls);
    });
  for (const tls of [true, true, false]) expect(await page(mixed, tls)).toContain("secret-name");
  expect(mixed.sessions()).toBe(1);
  expect([await page(outsider, true), await page(outsider, false)]).toEqual([null, null]);
});

test("closes keep-alive connections when either side removes the key that authenticated them", async () => {
  const [server, requester] = [
    await startPort("closed", [CLUSTER_KEY_ONE, CLUSTER_KEY_TWO]),
    await startPort("closed", [CLUSTER_KEY_ONE, CLUSTER_KEY_TWO]),
  ];
  const change = (port: SecureTestServer, ...keys: readonly ClusterKey[]) =>
    port.keyring.replace({ ...port.keyring.now(), keys });
  const canFetchStatus = () =>
    new Promise((done) =>
      requester.pages.get(server.http.address, "/status/", (body) => done(body !== null), true),
    );
  const openKeepAlive = async (header: (session: TLSSocket) => string): Promise<TLSSocket> => {
    const { socket } = await connectTls({ address: server.http.address, localAddress: undefined });
    cleanups.push(() => socket.destroy());
    socket.write(`GET /status/ HTTP/1.1\r\nHost: x\r\n${header(socket)}\r\n\r\n`);
    await once(socket, "data");
    return socket.resume();
  };
  const sockets = await Promise.all([
    openKeepAlive(
      (session) => `${PROOF_HEADER}: ${clusterProof(CLUSTER_KEY_ONE, keyingMaterialOf(session))}`,
    ),
    openKeepAlive(() => `Authorization: Bearer ${derivePageToken(CLUSTER_KEY_ONE)}`),
    openKeepAlive(
      (session) => `${PROOF_HEADER}: ${clusterProof(CLUSTER_KEY_TWO, keyingMaterialOf(session))}`,
    ),
  ]);
  expect(await canFetchStatus()).toBe(true);
  change(requester, CLUSTER_KEY_TWO, CLUSTER_KEY_ONE);
  change(server, CLUSTER_KEY_TWO);
  expect(await canFetchStatus()).toBe(true); // uses a new session with the new key
  await until(() => sockets[0].closed && sockets[1].closed);
  expect(sockets[2].closed).toBe(false);
  change(requester, CLUSTER_KEY_ONE);
  expect(await canFetchStatus()).toBe(false); // the requester has removed the server's only key
});

test("a server verifies a user's SSH key proof, and in closed mode rejects a user who has no read access", async () => {
  const [closed, mixed] = [await startPort("closed"), await startPort("mixed")];
  const { publicKey, privateKey } = generateKeyPairSync("ed25519");
  const key = Buffer.from(publicKey.export({ format: "jwk" }).x ?? "", "base64url").toString(
    "hex",
  ) as PublicKey;
  const proof = (session: TLSSocket): string => {
    const signature = sign(null, proofPayload(keyingMaterialOf(session)), privateKey);
    const wrong = { publicKey: "07".repeat(32) as PublicKey, signature };
    return `${UPGRADE}${PROOF_HEADER}: ${userProof([wrong, { publicKey: key, signature }])}\r\n\r\n`;
  };
  expect(await sendOverTls(closed, proof)).toMatch(/^HTTP\/1\.1 401 /);
  const { socket } = await connectTls({ address: mixed.http.address, localAddress: undefined });
  cleanups.push(() => socket.destroy());
  socket.write(proof(socket));
  await until(() => mixed.proofs.length === 1);
  expect(mixed.proofs).toEqual([{ by: "user", keys: [key] }]);
});

test("presents the cluster certificate that SNI selects, and the operator's certificate to browsers", async () => {
  const own = await generateCertificate(CLUSTER_KEY_TWO);
  const port = await openSecureTestServer("mixed", [CLUSTER_KEY_ONE], own);
  cleanups.push(() => port.close());
  const presentedFingerprint = async (servername: string | undefined): Promise<string> => {
    const { host, port: number } = splitAddress(port.http.address);
    const socket = secure({
      host,
      port: number,
      rejectUnauthorized: false,
      ...(servername === undefined ? {} : { servername }),
    });
    await once(socket, "secureConnect");
    const { raw } = socket.getPeerCertificate();
    socket.destroy();
    return clusterFingerprintOf(new X509Certificate(raw).publicKey.export({ type: "spki", format: "der" }));
  };
  const names = [
    undefined,
    "host.example.org",
    serverNameOf(CLUSTER_KEY_ONE.id),
    `${"0".repeat(32)}.ciruela`,
  ];
  expect(await Promise.all(names.map(presentedFingerprint))).toEqual([
    CLUSTER_KEY_TWO.id,
    CLUSTER_KEY_TWO.id,
    CLUSTER_KEY_ONE.id,
    CLUSTER_KEY_ONE.id,
  ]);
  port.keyring.replace({ mode: "mixed", keys: [CLUSTER_KEY_TWO, CLUSTER_KEY_ONE], certificate: null });
  expect(await Promise.all([...names, serverNameOf(CLUSTER_KEY_TWO.id)].map(presentedFingerprint))).toEqual([
    CLUSTER_KEY_TWO.id,
    CLUSTER_KEY_TWO.id,
    CLUSTER_KEY_ONE.id,
    CLUSTER_KEY_TWO.id,
    CLUSTER_KEY_TWO.id,
  ]);
});

test("accepts same-origin requests over TLS, and rejects other origins", async () => {
  const port = await startPort("mixed");
  const status = (origin: string) =>
    new Promise<number | undefined>((done, failed) => {
      const { host, port: number } = splitAddress(port.http.address);
      const headers = { origin };
      const options = {
        host,
        port: number,
        path: "/status/",
        rejectUnauthorized: false,
        headers,
        agent: false,
      };
      askSecurely(options, (response) => done(response.resume().statusCode))
        .on("error", failed)
        .end();
    });
  const { address } = port.http;
  expect([
    await status(`https://${address}`),
    await status(`http://${address}`),
    await status("https://x.org"),
  ]).toEqual([200, 403, 403]);
});

test("reveals nothing to malformed or incomplete TLS handshakes, and keeps serving peers", {
  tags: "full",
}, async () => {
  const port = await startPort("closed");
  const hello = await captureClientHello();
  const incomplete = Array.from({ length: 100 }, () => {
    const socket = connect(splitAddress(port.http.address));
    socket.on("error", () => {});
    socket.write(hello.subarray(0, 50));
    cleanups.push(() => socket.destroy());
    return socket;
  });
  await Promise.all(incomplete.map((socket) => once(socket, "connect")));
  for (const bytes of [
    Buffer.concat([hello.subarray(0, 60), Buffer.alloc(600, 7)]),
    Buffer.from([22, 0, 0, 0, 0, 0, 0]),
  ]) {
    const response = await sendPlaintext(port, bytes);
    expect(response.length).toBeLessThan(10); // only a TLS alert
    expectNoDisclosure(response);
  }
  const peer = await startPort("closed");
  peer.links.dial(7 as ConnId, port.http.address);
  await until(() => peer.events.length === 1);
  expect(peer.events).toEqual(["open 7 dialled cluster"]);
  await until(() => incomplete.every(({ closed }) => closed)); // incomplete handshakes time out
});

/** Captures the ClientHello of a real TLS client. */
async function captureClientHello(): Promise<Buffer> {
  const { createServer } = await import("node:net");
  const server = createServer();
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const address = server.address();
  if (address === null || typeof address === "string") throw new Error("no port");
  const client = secure({ host: "127.0.0.1", port: address.port });
  client.on("error", () => {});
  const [socket] = await once(server, "connection");
  const [bytes] = await once(socket, "data");
  client.destroy();
  server.close();
  return bytes as Buffer;
}
