import { once } from "node:events";
import { connect } from "node:net";
import type { Duplex } from "node:stream";
import { afterEach, expect, test } from "vitest";
import { splitAddress } from "../../adapters/net/address.ts";
import { type HttpServer, openHttpServer } from "../../adapters/net/http-server.ts";
import { TextPage } from "../../adapters/net/page-desk.ts";

const SHARE = 250;
let server: HttpServer;
const failures: string[] = [];
/** Pages that were made, in this order. */
const made: string[] = [];
/** More than may be on its way to those who do not read. */
const LONG = "x".repeat(17 * 1024 * 1024);
const PEER = "127.0.0.7";
afterEach(() => server.close());

async function open(connectionsMax?: number): Promise<void> {
  failures.length = 0;
  made.length = 0;
  server = await openHttpServer({
    host: "127.0.0.1",
    port: 0,
    version: "9.8.7",
    ...(connectionsMax === undefined ? {} : { connectionsMax }),
    ownNames: () => new Set(["n1.example.org"]),
    isPeer: (address) => address === PEER,
    page(path) {
      made.push(path);
      if (path === "/long/") return LONG;
      if (path === "/broken/") throw new Error("planted");
      if (path === "/metrics") return new TextPage("text/plain; version=1", "a 1\n");
      return path === "/status/" ? { hostname: "n1", ü: 1 } : null;
    },
    health: (path) => (path === "/readyz" ? { ok: false, reason: "the server is stopping" } : null),
    pageFailed: (path) => failures.push(path),
    document: (path, accept = "") =>
      path === "/" && accept.includes("text/html") ? Buffer.from("<p>people</p>") : null,
    upgrade: (request, socket) => {
      if (request.url === "/flood/") flood(socket);
      else socket.end("HTTP/1.1 418 Upgraded\r\n\r\n");
    },
  });
}

/** Bytes of a flood that the system has taken. */
let taken = 0;
function flood(socket: Duplex): void {
  taken = 0;
  const piece = Buffer.alloc(32 * 1024);
  for (let at = 0; at < 512; at++) socket.write(piece, (error) => (taken += error ? 0 : piece.length));
}

/** What a raw request is answered with, until the server ends or `enough` is there. */
async function say(text: string, enough: RegExp = /never/): Promise<string> {
  const { host, port } = splitAddress(server.address);
  const socket = connect(port, host);
  socket.write(text);
  let got = "";
  await new Promise<void>((done) => {
    socket.on("data", (part) => {
      got += part.toString();
      if (enough.test(got)) done();
    });
    socket.on("error", () => done());
    socket.on("close", () => done());
  });
  socket.destroy();
  return got;
}

const fetchPage = (path: string, init: RequestInit = {}) => fetch(`http://${server.address}${path}`, init);

test("a page is chunked JSON with the original's headers, and ours in its place", async () => {
  await open();
  const answer = await fetchPage("/status/");
  expect(answer.status).toBe(200);
  expect(await answer.json()).toEqual({ hostname: "n1", ü: 1 });
  const { headers } = answer;
  expect([headers.get("content-type"), headers.get("server"), headers.get("transfer-encoding")]).toEqual([
    "application/json",
    "ciruela/9.8.7",
    "chunked",
  ]);
  expect(headers.get("date")).not.toBeNull();
});

test("a page may be plain text, and a probe gets 503 with the reason", async () => {
  await open();
  const text = await fetchPage("/metrics");
  expect([text.headers.get("content-type"), await text.text()]).toEqual(["text/plain; version=1", "a 1\n"]);
  const probe = await fetchPage("/readyz");
  expect([probe.status, await probe.text()]).toEqual([503, "the server is stopping\n"]);
  expect(made).toEqual(["/metrics"]); // a probe waits for no page
});

test.each([
  ["/status", 302, "See /status/"],
  ["/nothing", 404, "Not found"],
  ["/status/?x", 404, "Not found"],
  ["/", 404, "Not found"],
  ["/broken/", 500, "Internal Server Error"],
])("GET %s is %i", async (path, status, body) => {
  await open();
  const answer = await fetchPage(path, { redirect: "manual" });
  expect([answer.status, await answer.text()]).toEqual([status, body]);
  expect(failures).toEqual(status === 500 ? [path] : []);
});

test("HEAD has no body, and other methods are refused by name", async () => {
  await open();
  const head = await fetchPage("/status/", { method: "HEAD" });
  expect([head.status, await head.text()]).toEqual([200, ""]);
  const post = await fetchPage("/status/", { method: "POST", body: "x" });
  expect([post.status, post.headers.get("allow")]).toEqual([405, "GET, HEAD"]);
});

test.each([
  ["another site's script", { origin: "http://evil.example" }],
  ["a browser that says so", { "sec-fetch-site": "cross-site" }],
])("%s is refused", async (_, headers) => {
  await open();
  expect((await fetchPage("/status/", { headers })).status).toBe(403);
});

test.each([
  ["rubbish", "rubbish\r\n\r\n", /^HTTP\/1\.1 400 Bad Request\r\n[\s\S]*\r\n\r\nBad Request$/],
  ["headers too long", `GET / HTTP/1.1\r\nHost: x\r\nA: ${"a".repeat(20_000)}\r\n\r\n`, /^HTTP\/1\.1 400 /],
  ["no host", "GET /status/ HTTP/1.1\r\n\r\n", /^HTTP\/1\.1 400 /],
  [
    "another server's URL",
    "GET http://evil.example/status/ HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n",
    /^HTTP\/1\.1 421 /,
  ],
  [
    "a whole URL of this server",
    "GET http://x/status/ HTTP/1.1\r\nHost: y.example\r\nConnection: close\r\n\r\n",
    /^HTTP\/1\.1 200 /,
  ],
  [
    "an upgrade",
    "GET / HTTP/1.1\r\nHost: x\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n",
    /^HTTP\/1\.1 418 /,
  ],
])("%s", async (_, text, wanted) => {
  await open();
  expect(await say(text)).toMatch(wanted);
});

test("headers that do not end within five seconds end the connection", async () => {
  await open();
  const start = performance.now();
  await say("GET /status/ HTTP/1.1\r\nHost: x\r\n");
  expect(performance.now() - start).toBeGreaterThan(4_000);
  expect(performance.now() - start).toBeLessThan(8_000);
});

test("above the bound a connection is ended, and those before it are served", async () => {
  await open(1);
  const { host, port } = splitAddress(server.address);
  const first = connect(port, host);
  await new Promise((done) => first.once("connect", done));
  expect(await say("GET /status/ HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")).toBe("");
  const answer = new Promise<string>((done) => first.once("data", (part) => done(part.toString())));
  first.write("GET /status/ HTTP/1.1\r\nHost: x\r\n\r\n");
  expect(await answer).toMatch(/^HTTP\/1\.1 200 /);
  first.destroy();
});

test("an address has its share of connections, and leaves the rest to others", async () => {
  await open();
  const { host, port } = splitAddress(server.address);
  const from = (localAddress: string) =>
    connect({ host, port, localAddress })
      .resume()
      .on("error", () => {});
  /** Whether a page is served. */
  const served = async (localAddress: string): Promise<boolean> => {
    const socket = from(localAddress);
    let got = "";
    socket.on("data", (bytes) => (got += bytes.toString()));
    socket.write("GET /status/ HTTP/1.1\r\nHost: n\r\nConnection: close\r\n\r\n");
    await new Promise((done) => socket.once("close", done)); // after a reset too
    return got.startsWith("HTTP/1.1 200 ");
  };
  const held = Array.from({ length: SHARE }, () => from("127.0.0.8"));
  await Promise.all(held.map((socket) => once(socket, "connect")));
  expect(await served("127.0.0.8")).toBe(false);
  expect(await served("127.0.0.9")).toBe(true);
  held.pop()?.destroy();
  let again = false;
  while (!again) again = await served("127.0.0.8"); // as soon as the server has seen the end
  for (const socket of held) socket.destroy();
});

const ask = (path: string): string => `GET ${path} HTTP/1.1\r\nHost: x\r\n\r\n`;

test("a client that asks for the next pages before the first has gone is not answered a thousand times", async () => {
  await open();
  await say(ask("/status/").repeat(1_000));
  expect(made).toEqual(["/status/"]);
  expect(await say(ask("/status/"), /hostname/)).toMatch(/^HTTP\/1\.1 200 /);
});

test("while a client does not read a long page, strangers wait for one page made for all, and peers do not", async () => {
  await open();
  const { host, port } = splitAddress(server.address);
  const from = (localAddress: string, path: string) => {
    const socket = connect({ host, port, localAddress }).on("error", () => {});
    socket.write(ask(path));
    return socket;
  };
  const idle = from("127.0.0.8", "/long/");
  await once(idle, "readable");
  const strangers = ["127.0.0.9", "127.0.0.10"].map((each) => from(each, "/status/"));
  await Promise.all(strangers.map((each) => once(each, "connect")));
  await once(from(PEER, "/base-dirs/"), "data");
  expect(made).toEqual(["/long/", "/base-dirs/"]);
  idle.destroy();
  await Promise.all(strangers.map((each) => once(each, "data")));
  expect(made).toEqual(["/long/", "/base-dirs/", "/status/"]);
});

test("the system takes little for a client that does not read", async () => {
  await open();
  const { host, port } = splitAddress(server.address);
  const idle = connect(port, host);
  idle.write("GET /flood/ HTTP/1.1\r\nHost: x\r\nConnection: upgrade\r\nUpgrade: flood\r\n\r\n");
  await once(idle, "readable");
  for (let before = -1; before !== taken; ) {
    before = taken;
    await new Promise((done) => setTimeout(done, 200)); // until it takes no more
  }
  idle.destroy();
  expect(taken).toBeGreaterThan(0);
  expect(taken).toBeLessThan(1024 * 1024);
});

test("a browser that follows a link of another site gets the page at /, and no script of that site gets anything", async () => {
  await open();
  const visit = { accept: "text/html", "sec-fetch-site": "cross-site", "sec-fetch-mode": "navigate" };
  const ask = (path: string, headers: Readonly<Record<string, string>>) =>
    say(
      `GET ${path} HTTP/1.1\r\nHost: n1\r\nConnection: close\r\n${Object.entries(headers)
        .map(([name, value]) => `${name}: ${value}\r\n`)
        .join("")}\r\n`,
    );
  const page = await ask("/", { ...visit, "sec-fetch-dest": "document" });
  expect(page).toMatch(/^HTTP\/1\.1 200 [\s\S]*frame-ancestors 'none'[\s\S]*<p>people<\/p>$/);
  expect(await ask("/", { ...visit, "sec-fetch-dest": "iframe" })).toMatch(/^HTTP\/1\.1 403 /);
  expect(await ask("/", { ...visit, "sec-fetch-mode": "cors" })).toMatch(/^HTTP\/1\.1 403 /);
  expect(await ask("/status/", { ...visit, "sec-fetch-dest": "document" })).toMatch(/^HTTP\/1\.1 403 /);
  expect(await ask("/", { accept: "*/*" })).toMatch(/^HTTP\/1\.1 404 /);
});
