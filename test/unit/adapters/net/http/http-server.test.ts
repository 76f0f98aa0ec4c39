/** Tests the HTTP server on real sockets: responses, cross-site protection, connection limits and back-pressure. */
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { once } from "node:events";
import { connect } from "node:net";
import type { Duplex } from "node:stream";
import { afterEach, expect, test } from "vitest";
import type { VPath } from "../../../../../kernel/core/model/ids.ts";
import type { Health } from "../../../../../kernel/server/monitoring/status/health.ts";
import { splitAddress } from "../../../../../adapters/net/address.ts";
import { type HttpServer, openHttpServer } from "../../../../../adapters/net/http/http-server.ts";
import { TextPage } from "../../../../../adapters/net/http/page-queue.ts";

const CONNECTIONS_PER_ADDRESS = 250;
let server: HttpServer;
const failures: string[] = [];
/** Paths of the status pages that the server has rendered, in order. */
const rendered: string[] = [];
/** A page that exceeds the limit on bytes buffered for clients that do not read. */
const LARGE_PAGE = "x".repeat(17 * 1024 * 1024);
const PEER = "127.0.0.7";
afterEach(() => server.close());

const HEALTH: Readonly<Record<string, Health>> = {
  "/readyz": { ok: false, reason: "the server is stopping" },
  "/caught-up": { ok: true, reason: "ok", rejected: [{ path: "/site/a" as VPath, cause: "revoked" }] },
};

async function startServer(connectionsMax?: number): Promise<void> {
  failures.length = 0;
  rendered.length = 0;
  server = await openHttpServer({
    host: "127.0.0.1",
    port: 0,
    version: "9.8.7",
    ...(connectionsMax === undefined ? {} : { connectionsMax }),
    ownNames: () => new Set(["n1.example.org"]),
    isPeer: (address) => address === PEER,
    page(path) {
      rendered.push(path);
      if (path === "/long/") return LARGE_PAGE;
      if (path === "/broken/") throw new Error("planted");
      if (path === "/metrics") return new TextPage("text/plain; version=1", "a 1\n");
      return path === "/status/" ? { hostname: "n1", ü: 1 } : null;
    },
    health: (path) => HEALTH[path] ?? null,
    pageFailed: (path) => failures.push(path),
    document: (path, accept = "") =>
      path === "/" && accept.includes("text/html") ? Buffer.from("<p>people</p>") : null,
    upgrade: (request, socket) => {
      if (request.url === "/flood/") flood(socket);
      else socket.end("HTTP/1.1 418 Upgraded\r\n\r\n");
    },
  });
}

/** Bytes written by `flood` that the operating system has accepted. */
let bytesAccepted = 0;
function flood(socket: Duplex): void {
  bytesAccepted = 0;
  const chunk = Buffer.alloc(32 * 1024);
  for (let at = 0; at < 512; at++)
    socket.write(chunk, (error) => (bytesAccepted += error ? 0 : chunk.length));
}

/** Sends a raw request and returns the response once the server closes the socket or `stopPattern` matches. */
async function sendRaw(text: string, stopPattern: RegExp = /never/): Promise<string> {
  const { host, port } = splitAddress(server.address);
  const socket = connect(port, host);
  socket.write(text);
  let received = "";
  await new Promise<void>((done) => {
    socket.on("data", (part) => {
      received += part.toString();
      if (stopPattern.test(received)) done();
    });
    socket.on("error", () => done());
    socket.on("close", () => done());
  });
  socket.destroy();
  return received;
}

const fetchPage = (path: string, init: RequestInit = {}) => fetch(`http://${server.address}${path}`, init);

test("serves a status page as chunked JSON with the same headers as 0.6.12, except for the Server header", async () => {
  await startServer();
  const response = await fetchPage("/status/");
  expect(response.status).toBe(200);
  expect(await response.json()).toEqual({ hostname: "n1", ü: 1 });
  const { headers } = response;
  expect([headers.get("content-type"), headers.get("server"), headers.get("transfer-encoding")]).toEqual([
    "application/json",
    "ciruela/9.8.7",
    "chunked",
  ]);
  expect(headers.get("date")).not.toBeNull();
});

test("serves plain-text pages, and responds to a failing health probe with 503 and the reason", async () => {
  await startServer();
  const text = await fetchPage("/metrics");
  expect([text.headers.get("content-type"), await text.text()]).toEqual(["text/plain; version=1", "a 1\n"]);
  const probe = await fetchPage("/readyz");
  expect([probe.status, await probe.text()]).toEqual([503, "the server is stopping\n"]);
  expect(rendered).toEqual(["/metrics"]); // health probes bypass page rendering
});

test.each([
  ["n1.example.org", "ok\n/site/a: revoked\n"],
  ["www.example.com", "ok\na path: revoked\n"],
])("a health probe for the host %s names paths only if that is the server's own name", async (host, body) => {
  await startServer();
  expect(await sendRaw(`GET /caught-up HTTP/1.1\r\nHost: ${host}\r\n\r\n`, /revoked\n/)).toContain(
    `\r\n${body}`,
  );
});

test.each([
  ["/status", 302, "See /status/"],
  ["/nothing", 404, "Not found"],
  ["/status/?x", 404, "Not found"],
  ["/", 404, "Not found"],
  ["/broken/", 500, "Internal Server Error"],
])("GET %s returns %i", async (path, status, body) => {
  await startServer();
  const response = await fetchPage(path, { redirect: "manual" });
  expect([response.status, await response.text()]).toEqual([status, body]);
  expect(failures).toEqual(status === 500 ? [path] : []);
});

test("responds to HEAD without a body, and to other methods with 405 and an Allow header", async () => {
  await startServer();
  const head = await fetchPage("/status/", { method: "HEAD" });
  expect([head.status, await head.text()]).toEqual([200, ""]);
  const post = await fetchPage("/status/", { method: "POST", body: "x" });
  expect([post.status, post.headers.get("allow")]).toEqual([405, "GET, HEAD"]);
});

test.each([
  ["the Origin of another site", { origin: "http://evil.example" }],
  ["Sec-Fetch-Site: cross-site", { "sec-fetch-site": "cross-site" }],
])("returns 403 for a request with %s", async (_, headers) => {
  await startServer();
  expect((await fetchPage("/status/", { headers })).status).toBe(403);
});

test.each([
  ["a malformed request", "rubbish\r\n\r\n", /^HTTP\/1\.1 400 Bad Request\r\n[\s\S]*\r\n\r\nBad Request$/],
  ["oversized headers", `GET / HTTP/1.1\r\nHost: x\r\nA: ${"a".repeat(20_000)}\r\n\r\n`, /^HTTP\/1\.1 400 /],
  ["a request without a Host header", "GET /status/ HTTP/1.1\r\n\r\n", /^HTTP\/1\.1 400 /],
  [
    "another server's URL",
    "GET http://evil.example/status/ HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n",
    /^HTTP\/1\.1 421 /,
  ],
  [
    "an absolute URL of this server",
    "GET http://x/status/ HTTP/1.1\r\nHost: y.example\r\nConnection: close\r\n\r\n",
    /^HTTP\/1\.1 200 /,
  ],
  [
    "an upgrade",
    "GET / HTTP/1.1\r\nHost: x\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n",
    /^HTTP\/1\.1 418 /,
  ],
])("the HTTP server responds with the expected status code to %s", async (_, text, expected) => {
  await startServer();
  expect(await sendRaw(text)).toMatch(expected);
});

test("closes a connection whose headers are incomplete after five seconds", async () => {
  await startServer();
  const timeouts: number[] = [];
  const onRequest = (event) => timeouts.push(event.server.headersTimeout);
  subscribe("http.server.request.start", onRequest);
  await sendRaw("GET /status/ HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
  unsubscribe("http.server.request.start", onRequest);
  expect(timeouts).toEqual([5_000]);
  // This call returns only when the server closes the connection.
  await sendRaw("GET /status/ HTTP/1.1\r\nHost: x\r\n");
});

test("the HTTP server closes a new connection that exceeds the connection limit, and keeps serving existing ones", async () => {
  await startServer(1);
  const { host, port } = splitAddress(server.address);
  const first = connect(port, host);
  await new Promise((done) => first.once("connect", done));
  expect(await sendRaw("GET /status/ HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")).toBe("");
  const response = new Promise<string>((done) => first.once("data", (part) => done(part.toString())));
  first.write("GET /status/ HTTP/1.1\r\nHost: x\r\n\r\n");
  expect(await response).toMatch(/^HTTP\/1\.1 200 /);
  first.destroy();
});

test("the HTTP server limits the connections from one address without affecting other addresses", async () => {
  await startServer();
  const { host, port } = splitAddress(server.address);
  const connectFrom = (localAddress: string) =>
    connect({ host, port, localAddress })
      .resume()
      .on("error", () => {});
  /** Returns true if a request from `localAddress` gets a 200 response. */
  const isServed = async (localAddress: string): Promise<boolean> => {
    const socket = connectFrom(localAddress);
    let received = "";
    socket.on("data", (bytes) => (received += bytes.toString()));
    socket.write("GET /status/ HTTP/1.1\r\nHost: n\r\nConnection: close\r\n\r\n");
    await new Promise((done) => socket.once("close", done)); // also fires after a connection reset
    return received.startsWith("HTTP/1.1 200 ");
  };
  const held = Array.from({ length: CONNECTIONS_PER_ADDRESS }, () => connectFrom("127.0.0.8"));
  await Promise.all(held.map((socket) => once(socket, "connect")));
  expect(await isServed("127.0.0.8")).toBe(false);
  expect(await isServed("127.0.0.9")).toBe(true);
  held.pop()?.destroy();
  let again = false;
  while (!again) again = await isServed("127.0.0.8"); // succeeds once the server sees the close
  for (const socket of held) socket.destroy();
});

const formatRequest = (path: string): string => `GET ${path} HTTP/1.1\r\nHost: x\r\n\r\n`;

test("renders only one page for a client that pipelines a thousand requests", async () => {
  await startServer();
  await sendRaw(formatRequest("/status/").repeat(1_000));
  expect(rendered).toEqual(["/status/"]);
  expect(await sendRaw(formatRequest("/status/"), /hostname/)).toMatch(/^HTTP\/1\.1 200 /);
});

test("while a large response is unread, status requests from unlisted hosts wait and share one rendering, but peers are served at once", async () => {
  await startServer();
  const { host, port } = splitAddress(server.address);
  const connectFrom = (localAddress: string, path: string) => {
    const socket = connect({ host, port, localAddress }).on("error", () => {});
    socket.write(formatRequest(path));
    return socket;
  };
  const idle = connectFrom("127.0.0.8", "/long/");
  await once(idle, "readable");
  const unlisted = ["127.0.0.9", "127.0.0.10"].map((each) => connectFrom(each, "/status/"));
  await Promise.all(unlisted.map((each) => once(each, "connect")));
  await once(connectFrom(PEER, "/base-dirs/"), "data");
  expect(rendered).toEqual(["/long/", "/base-dirs/"]);
  idle.destroy();
  await Promise.all(unlisted.map((each) => once(each, "data")));
  expect(rendered).toEqual(["/long/", "/base-dirs/", "/status/"]);
});

test("keeps the socket send buffer under 1 MiB for a client that does not read", async () => {
  await startServer();
  const { host, port } = splitAddress(server.address);
  const idle = connect(port, host);
  idle.write("GET /flood/ HTTP/1.1\r\nHost: x\r\nConnection: upgrade\r\nUpgrade: flood\r\n\r\n");
  await once(idle, "readable");
  for (let before = -1; before !== bytesAccepted;) {
    before = bytesAccepted;
    await new Promise((done) => setTimeout(done, 200)); // wait until the send buffer is full
  }
  idle.destroy();
  expect(bytesAccepted).toBeGreaterThan(0);
  expect(bytesAccepted).toBeLessThan(1024 * 1024);
});

test("the HTTP server allows following a link to the dashboard from another site, but rejects other cross-site requests", async () => {
  await startServer();
  const visit = { accept: "text/html", "sec-fetch-site": "cross-site", "sec-fetch-mode": "navigate" };
  const formatRequest = (path: string, headers: Readonly<Record<string, string>>) =>
    sendRaw(
      `GET ${path} HTTP/1.1\r\nHost: n1\r\nConnection: close\r\n${Object.entries(headers)
        .map(([name, value]) => `${name}: ${value}\r\n`)
        .join("")}\r\n`,
    );
  const page = await formatRequest("/", { ...visit, "sec-fetch-dest": "document" });
  expect(page).toMatch(/^HTTP\/1\.1 200 [\s\S]*frame-ancestors 'none'[\s\S]*<p>people<\/p>$/);
  expect(await formatRequest("/", { ...visit, "sec-fetch-dest": "iframe" })).toMatch(/^HTTP\/1\.1 403 /);
  expect(await formatRequest("/", { ...visit, "sec-fetch-mode": "cors" })).toMatch(/^HTTP\/1\.1 403 /);
  expect(await formatRequest("/status/", { ...visit, "sec-fetch-dest": "document" })).toMatch(
    /^HTTP\/1\.1 403 /,
  );
  expect(await formatRequest("/", { accept: "*/*" })).toMatch(/^HTTP\/1\.1 404 /);
});
