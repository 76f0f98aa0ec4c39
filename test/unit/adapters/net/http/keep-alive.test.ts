/** Tests HTTP keep-alive over TLS: neither side may lose a request that closely follows the previous one. */
import { once } from "node:events";
import { createServer, type ServerResponse } from "node:http";
import { type AddressInfo, connect, type Socket } from "node:net";
import type { TLSSocket } from "node:tls";
import { Worker } from "node:worker_threads";
import { expect, onTestFinished, test } from "vitest";
import { splitAddress } from "../../../../../adapters/net/address.ts";
import { openHttpServer } from "../../../../../adapters/net/http/http-server.ts";
import { createPageClient } from "../../../../../adapters/net/http/page-client.ts";
import type { Dialler } from "../../../../../adapters/net/tls/dialler.ts";
import { createKeyring } from "../../../../../adapters/crypto/auth/keyring.ts";
import { createVerifier } from "../../../../../adapters/crypto/primitives/signature-verifier.ts";
import type { Address } from "../../../../../kernel/core/model/ids.ts";
import { CLUSTER_KEY_ONE } from "../tls/test-server.ts";

const PAGE_COUNT = 5;
/**
 * Worker script that sends each request as soon as the previous response ends, and reports the number of responses. It
 * keeps running while the server's thread is blocked.
 */
const READER_SCRIPT = `
const { parentPort, workerData } = require("node:worker_threads");
const socket = require("node:tls").connect({ ...workerData, rejectUnauthorized: false });
const ask = () => socket.write("GET /status/ HTTP/1.1\\r\\nHost: x\\r\\n\\r\\n");
let pages = 0;
socket.on("secureConnect", ask).on("error", () => {}).on("close", () => parentPort.postMessage(pages));
socket.on("data", (part) => {
  if (!part.toString().endsWith("0\\r\\n\\r\\n")) return;
  if (++pages < ${PAGE_COUNT}) ask();
  else socket.destroy();
});`;

const blockThread = (ms: number): void =>
  void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);

test("a busy server responds to a keep-alive request that arrives before it has finished processing the previous response", async () => {
  const keyring = createKeyring({ mode: "mixed", keys: [CLUSTER_KEY_ONE], certificate: null });
  const http = await openHttpServer({
    host: "127.0.0.1",
    port: 0,
    version: "1.2.3",
    ownNames: () => new Set(),
    page() {
      blockThread(30); // forces the next page to be queued and sent from a timer
      process.nextTick(blockThread, 30); // lets the reader thread run first
      return {};
    },
    pageFailed: () => {},
    upgrade: () => {},
    access: { keyring, verifier: createVerifier() },
  });
  onTestFinished(() => http.close());
  const reader = new Worker(READER_SCRIPT, { eval: true, workerData: splitAddress(http.address) });
  expect(await once(reader, "message")).toEqual([PAGE_COUNT]);
});

test("the HTTP client retries a request queued on a keep-alive connection when the server closes that connection", async () => {
  const served = new Set<Socket>();
  const held: ServerResponse[] = [];
  const server = createServer(({ socket }, response) => {
    if (served.has(socket)) socket.destroy();
    else if (served.add(socket).size > 2) response.end("{}");
    else held.push(response);
  });
  onTestFinished(() => server.close().closeAllConnections());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = server.address() as AddressInfo;
  const dialler: Dialler = {
    wantsTls: () => true,
    plainRefused: () => false,
    open: () =>
      Promise.resolve({ socket: connect(port, "127.0.0.1") as TLSSocket, proved: null, proof: null }),
  };
  const pages = createPageClient({ localHost: "127.0.0.1", dialler });
  const get = () =>
    new Promise((done) => pages.get(`127.0.0.1:${port}` as Address, "/", (body) => done(body?.length)));
  const first = [get(), get()];
  while (held.length < 2) await once(server, "request");
  const waiting = get(); // queued, because the session limit is reached
  for (const response of held) response.end("{}");
  expect(await Promise.all([...first, waiting])).toEqual([2, 2, 2]);
});
