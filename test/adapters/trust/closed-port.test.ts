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
import { splitAddress } from "../../../adapters/net/address.ts";
import { certificateOf } from "../../../adapters/trust/certificate.ts";
import { type ClusterKey, fingerprintOf } from "../../../adapters/trust/cluster-key.ts";
import { connectTls } from "../../../adapters/trust/connect-tls.ts";
import { pageToken } from "../../../adapters/trust/page-token.ts";
import {
  clusterProof,
  materialOf,
  PROOF_HEADER,
  proofPayload,
  userProof,
} from "../../../adapters/trust/proof.ts";
import { serverNameOf } from "../../../adapters/trust/server-name.ts";
import type { ConnId } from "../../../kernel/ids.ts";
import type { SecurityMode } from "../../../kernel/security.ts";
import type { PublicKey } from "../../../kernel/signature/public-key.ts";
import { until } from "../until.ts";
import { one, openPort, type Port, two } from "./port.ts";

const ends: (() => unknown)[] = [];
afterEach(async () => {
  for (const end of ends.splice(0)) await end();
});

async function open(mode: SecurityMode, keys: readonly ClusterKey[] = [one], echoes = false): Promise<Port> {
  const port = await openPort(mode, keys, null, echoes);
  ends.push(() => port.close());
  return port;
}

/** Sends the bytes in plaintext, and returns everything received until the server closes the connection. */
async function sayPlain({ http }: Port, bytes: string | Uint8Array): Promise<string> {
  const socket = connect(splitAddress(http.address));
  let heard = "";
  socket.on("data", (part) => (heard += part.toString("latin1")));
  socket.on("error", () => {});
  socket.write(bytes);
  await once(socket, "close");
  return heard;
}

const get = (path: string, more = ""): string =>
  `GET ${path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n${more}\r\n`;
const UPGRADE =
  "GET / HTTP/1.1\r\nHost: ciruela_internal\r\nOrigin: http://ciruela_internal/\r\nConnection: Upgrade\r\n" +
  "Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n";

/** Like `sayPlain`, but over TLS. `text` builds the request, and can derive a proof from the session. */
async function sayTls({ http }: Port, text: (session: TLSSocket) => string): Promise<string> {
  const { socket } = await connectTls({ address: http.address, localAddress: undefined });
  let heard = "";
  socket.on("data", (part) => (heard += part.toString("latin1")));
  socket.write(text(socket));
  await once(socket, "close");
  return heard;
}

/** Checks that a response reveals no product name, version, host name or date. */
function expectNothingIn(answer: string): void {
  expect(answer).not.toMatch(/ciruela|server:|1\.2\.3|secret-name|date:/i);
}

test("a closed server responds to plaintext requests with 426 and reveals nothing else", async () => {
  const port = await open("closed");
  for (const text of [get("/status/"), get("/"), get("/nothing"), get("/metrics"), `${UPGRADE}\r\n`]) {
    const answer = await sayPlain(port, text);
    expect(answer).toMatch(/^HTTP\/1\.1 426 Upgrade Required\r\n/);
    expectNothingIn(answer);
  }
  const wrong = await sayPlain(port, "what is this\r\n\r\n");
  expect(wrong).toMatch(/^HTTP\/1\.1 400 /);
  expectNothingIn(wrong);
  expect(port.events).toEqual([]);
});

test("a closed server serves plaintext health probes from its own machine", async () => {
  const port = await open("closed");
  const answer = await sayPlain(port, get("/livez"));
  expect(answer).toMatch(/^HTTP\/1\.1 200 OK\r\n[^]*\r\n\r\nok\n$/);
  expect(answer).not.toMatch(/server:/i);
});

test("a closed server serves status pages only with a page token or a proof of the cluster key", async () => {
  const port = await open("closed", [one, two]);
  const basic = (password: string) =>
    `Authorization: Basic ${Buffer.from(`any:${password}`).toString("base64")}\r\n`;
  const proofOf = (key: ClusterKey, session: TLSSocket) =>
    `${PROOF_HEADER}: ${clusterProof(key, materialOf(session))}\r\n`;
  const other = await connectTls({ address: port.http.address, localAddress: undefined });
  ends.push(() => other.socket.destroy());
  const foreign = { ...two, secret: Buffer.alloc(32, 3) };
  for (const [headers, status] of [
    [() => basic(pageToken(one)), 200],
    [() => basic(pageToken(two)), 200],
    [() => `Authorization: Bearer ${pageToken(one)}\r\n`, 200],
    [(session: TLSSocket) => proofOf(two, session), 200],
    [() => "", 401],
    [() => basic(""), 401],
    [() => basic(`${pageToken(one)}x`), 401],
    [() => `Authorization: Digest ${pageToken(one)}\r\n`, 401],
    [() => `Authorization: Bearer ${pageToken(foreign)}\r\n`, 401],
    [(session: TLSSocket) => proofOf(foreign, session), 401],
    [() => proofOf(one, other.socket), 401],
    [() => `${PROOF_HEADER}: cluster\r\n`, 401],
  ] as const) {
    const answer = await sayTls(port, (session) => get("/status/", headers(session)));
    expect([answer.slice(0, 12), answer.includes("secret-name")]).toEqual([
      `HTTP/1.1 ${status}`,
      status === 200,
    ]);
    if (status === 200) continue;
    expect(answer).toMatch(/^www-authenticate: basic /im);
    expectNothingIn(answer);
  }
});

test("a closed server accepts WebSocket connections from peers with its key, and rejects others", async () => {
  const [port, peer, stranger] = [await open("closed"), await open("closed"), await open("closed", [two])];
  peer.links.dial(7 as ConnId, port.http.address);
  stranger.links.dial(8 as ConnId, port.http.address);
  await until(() => peer.events.length === 1 && stranger.events.length === 1 && port.events.length === 1);
  expect(peer.events).toEqual(["open 7 dialled cluster"]);
  expect(port.events).toEqual(["open 2 accepted cluster"]);
  expect(port.proofs).toEqual([{ by: "cluster", key: one.id }]);
  expect(stranger.events).toEqual(["closed 8 refused"]);
  const refused = await sayTls(port, () => `${UPGRADE}\r\n`);
  expect(refused).toMatch(/^HTTP\/1\.1 401 /);
  expectNothingIn(refused);
  expect(port.events.length).toBe(1);
});

test("delivers large and small frames both ways over TLS, and reports the close", async () => {
  const [port, peer] = [await open("closed", [one], true), await open("closed")];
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

test("a mixed server supports plaintext and TLS, and retries with TLS when a peer refuses plaintext", async () => {
  const [closed, mixed] = [await open("closed"), await open("mixed")];
  mixed.links.dial(7 as ConnId, closed.http.address);
  await until(() => mixed.events.length === 1 && closed.events.length === 1);
  expect([mixed.events, closed.events]).toEqual([["open 7 dialled cluster"], ["open 2 accepted cluster"]]);
  mixed.links.dial(9 as ConnId, mixed.http.address, true);
  mixed.links.dial(11 as ConnId, mixed.http.address, false);
  await until(() => mixed.events.length === 5);
  expect(mixed.events.slice(1).sort()).toEqual([
    "open 11 dialled in plain",
    "open 2 accepted in plain",
    "open 4 accepted cluster",
    "open 9 dialled cluster",
  ]);
  const plain = await sayPlain(mixed, get("/status/"));
  expect(plain).toMatch(/^HTTP\/1\.1 200 OK\r\nServer: ciruela\/1\.2\.3\r\n[^]*secret-name/);
  expect(await sayTls(mixed, () => get("/status/"))).toContain("secret-name");
});

test("fetches status pages of a closed server over TLS, and reuses the session", async () => {
  const [closed, mixed, stranger] = [await open("closed"), await open("mixed"), await open("mixed", [two])];
  const page = (from: Port, tls: boolean) =>
    new Promise<string | null>((done) => {
      const text = (body: Uint8Array | null) => done(body === null ? null : Buffer.from(body).toString());
      from.pages.get(closed.http.address, "/status/", text, tls);
    });
  for (const tls of [true, true, false]) expect(await page(mixed, tls)).toContain("secret-name");
  expect(mixed.sessions()).toBe(1);
  expect([await page(stranger, true), await page(stranger, false)]).toEqual([null, null]);
});

test("closes keep-alive connections when either side removes the key that authenticated them", async () => {
  const [server, asker] = [await open("closed", [one, two]), await open("closed", [one, two])];
  const change = (port: Port, ...keys: readonly ClusterKey[]) =>
    port.keyring.replace({ ...port.keyring.now(), keys });
  const isAnswered = () =>
    new Promise((done) =>
      asker.pages.get(server.http.address, "/status/", (body) => done(body !== null), true),
    );
  const kept = async (header: (session: TLSSocket) => string): Promise<TLSSocket> => {
    const { socket } = await connectTls({ address: server.http.address, localAddress: undefined });
    ends.push(() => socket.destroy());
    socket.write(`GET /status/ HTTP/1.1\r\nHost: x\r\n${header(socket)}\r\n\r\n`);
    await once(socket, "data");
    return socket.resume();
  };
  const sockets = await Promise.all([
    kept((session) => `${PROOF_HEADER}: ${clusterProof(one, materialOf(session))}`),
    kept(() => `Authorization: Bearer ${pageToken(one)}`),
    kept((session) => `${PROOF_HEADER}: ${clusterProof(two, materialOf(session))}`),
  ]);
  expect(await isAnswered()).toBe(true);
  change(asker, two, one);
  change(server, two);
  expect(await isAnswered()).toBe(true); // uses a new session with the new key
  await until(() => sockets[0].closed && sockets[1].closed);
  expect(sockets[2].closed).toBe(false);
  change(asker, one);
  expect(await isAnswered()).toBe(false); // the requester has removed the server's only key
});

test("verifies a user's SSH key proof, but a closed server rejects a user without read access", async () => {
  const [closed, mixed] = [await open("closed"), await open("mixed")];
  const { publicKey, privateKey } = generateKeyPairSync("ed25519");
  const key = Buffer.from(publicKey.export({ format: "jwk" }).x ?? "", "base64url").toString(
    "hex",
  ) as PublicKey;
  const proof = (session: TLSSocket): string => {
    const signature = sign(null, proofPayload(materialOf(session)), privateKey);
    const wrong = { publicKey: "07".repeat(32) as PublicKey, signature };
    return `${UPGRADE}${PROOF_HEADER}: ${userProof([wrong, { publicKey: key, signature }])}\r\n\r\n`;
  };
  expect(await sayTls(closed, proof)).toMatch(/^HTTP\/1\.1 401 /);
  const { socket } = await connectTls({ address: mixed.http.address, localAddress: undefined });
  ends.push(() => socket.destroy());
  socket.write(proof(socket));
  await until(() => mixed.proofs.length === 1);
  expect(mixed.proofs).toEqual([{ by: "user", keys: [key] }]);
});

test("presents the cluster certificate that SNI selects, and the operator's certificate to browsers", async () => {
  const own = await certificateOf(two);
  const port = await openPort("mixed", [one], own);
  ends.push(() => port.close());
  const shown = async (servername: string | undefined): Promise<string> => {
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
    return fingerprintOf(new X509Certificate(raw).publicKey.export({ type: "spki", format: "der" }));
  };
  const names = [undefined, "host.example.org", serverNameOf(one.id), `${"0".repeat(32)}.ciruela`];
  expect(await Promise.all(names.map(shown))).toEqual([two.id, two.id, one.id, one.id]);
  port.keyring.replace({ mode: "mixed", keys: [two, one], certificate: null });
  expect(await Promise.all([...names, serverNameOf(two.id)].map(shown))).toEqual([
    two.id,
    two.id,
    one.id,
    two.id,
    two.id,
  ]);
});

test("accepts same-origin requests over TLS, and rejects other origins", async () => {
  const port = await open("mixed");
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

test("reveals nothing to malformed or incomplete TLS handshakes, and keeps serving peers", async () => {
  const port = await open("closed");
  const hello = await helloOf();
  const half = Array.from({ length: 100 }, () => {
    const socket = connect(splitAddress(port.http.address));
    socket.on("error", () => {});
    socket.write(hello.subarray(0, 50));
    ends.push(() => socket.destroy());
    return socket;
  });
  await Promise.all(half.map((socket) => once(socket, "connect")));
  for (const bytes of [
    Buffer.concat([hello.subarray(0, 60), Buffer.alloc(600, 7)]),
    Buffer.from([22, 0, 0, 0, 0, 0, 0]),
  ]) {
    const answer = await sayPlain(port, bytes);
    expect(answer.length).toBeLessThan(10); // only a TLS alert
    expectNothingIn(answer);
  }
  const peer = await open("closed");
  peer.links.dial(7 as ConnId, port.http.address);
  await until(() => peer.events.length === 1);
  expect(peer.events).toEqual(["open 7 dialled cluster"]);
  await until(() => half.every(({ closed }) => closed)); // incomplete handshakes time out
}, 20_000);

/** Captures the ClientHello of a real TLS client. */
async function helloOf(): Promise<Buffer> {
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
