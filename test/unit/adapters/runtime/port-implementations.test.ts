/**
 * Tests the small production adapters behind the driver's ports: clock, signature verifier, digester, name resolver,
 * HTTP client and process statistics.
 *
 * @module-tag ci
 */
import { createServer, type RequestListener, type Server } from "node:http";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, afterEach, expect, test, vi } from "vitest";
import type { SignatureCheck } from "../../../../kernel/signatures/payload.ts";
import { formatAddress } from "../../../../adapters/net/address.ts";
import { BoundedMap } from "../../../../adapters/process/bounded-map.ts";
import { createClock } from "../../../../adapters/runtime/clock.ts";
import { createDigester } from "../../../../adapters/crypto/primitives/digester.ts";
import { startFakeDnsServer } from "../net/dns/fake-dns-server.ts";
import { createHostResolver } from "../../../../adapters/net/dns/host-lookup.ts";
import { createDnsClient } from "../../../../adapters/net/dns/resolver.ts";
import { BASES_PAGE_BYTES_MAX } from "../../../../kernel/boundary/status/status-page-parser.ts";
import { createPageClient } from "../../../../adapters/net/http/page-client.ts";
import { createProcessStats } from "../../../../adapters/process/process-stats.ts";
import { createVerifier } from "../../../../adapters/crypto/primitives/signature-verifier.ts";
import type { Address, MonoMs } from "../../../../kernel/core/model/ids.ts";
import { signWithSeed } from "../../../../kernel/signatures/verify.ts";
import { toHex } from "../../../../kernel/core/base/text.ts";
import * as ed25519 from "@noble/ed25519";
import { digestBytes } from "../../../support/reference-hashes.ts";

const directory = mkdtempSync(join(tmpdir(), "ciruela-ports-"));
afterAll(() => rmSync(directory, { recursive: true, force: true }));
const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  for (const cleanup of cleanups.splice(0)) await cleanup();
});

test("the clock fires only the most recently set alarm, and not before it is due", async () => {
  const clock = createClock();
  cleanups.push(() => clock.close());
  const fired: string[] = [];
  const start = clock.now().mono;
  await new Promise<void>((done) => {
    clock.setAlarm((start + 10) as MonoMs, () => fired.push("replaced"));
    clock.setAlarm((start + 10_000_000_000) as MonoMs, () => fired.push("far")); // exceeds the range of setTimeout
    clock.setAlarm((start + 30) as MonoMs, () => fired.push("same time, replaced"));
    clock.setAlarm((start + 30) as MonoMs, () => {
      fired.push("newest");
      done();
    });
  });
  expect(fired).toEqual(["newest"]);
  expect(clock.now().mono - start).toBeGreaterThanOrEqual(30);
  expect(Number.isInteger(clock.now().mono)).toBe(true);
});

test("the clock postpones an alarm whose timer fires early", async () => {
  const clock = createClock();
  cleanups.push(() => clock.close());
  const setTimer = globalThis.setTimeout;
  const spy = vi.spyOn(globalThis, "setTimeout").mockImplementationOnce((callback) => setTimer(callback, 1));
  const at = (clock.now().mono + 50) as MonoMs;
  const firedAt = new Promise<number>((done) => clock.setAlarm(at, () => done(clock.now().mono)));
  spy.mockRestore();
  expect(await firedAt).toBeGreaterThanOrEqual(at);
});

test("the clock fires an overdue alarm", async () => {
  const clock = createClock();
  cleanups.push(() => clock.close());
  const ring = vi.fn();
  clock.setAlarm(0 as MonoMs, ring);
  await new Promise((done) => setTimeout(done, 20)); // Timers fire in the order of their times.
  expect(ring).toHaveBeenCalledOnce();
});

test("the clock never fires an alarm that is set to infinity", async () => {
  const clock = createClock();
  cleanups.push(() => clock.close());
  const ring = vi.fn();
  clock.setAlarm(Number.POSITIVE_INFINITY as MonoMs, ring);
  // Node.js turns an infinite delay into 1 ms, so such a timer would fire before this one.
  await new Promise((done) => setTimeout(done, 20));
  expect(ring).not.toHaveBeenCalled();
});

test("the signature verifier rejects a wrong key, payload or signature, and returns the same results from its cache", async () => {
  const verifier = createVerifier();
  const seed = new Uint8Array(32).fill(7);
  const payload = new Uint8Array([1, 2, 3]);
  const good: SignatureCheck = {
    payload,
    signature: signWithSeed(seed, payload),
    publicKey: ed25519.getPublicKey(seed),
  };
  const checks: readonly SignatureCheck[] = [
    good,
    { ...good, payload: new Uint8Array([1, 2, 4]) },
    { ...good, signature: good.signature.map((byte, at) => (at === 40 ? byte ^ 1 : byte)) },
    { ...good, publicKey: ed25519.getPublicKey(new Uint8Array(32).fill(8)) },
    { ...good, publicKey: new Uint8Array(31) },
    { ...good, signature: new Uint8Array(63) },
    { ...good, publicKey: new Uint8Array(32).fill(0xff) }, // not a point on the curve
    good,
  ];
  const request = (list: readonly SignatureCheck[]) =>
    new Promise<readonly boolean[]>((done) => verifier.verify(list, done));
  const expected = [true, false, false, false, false, false, false, true];
  expect(await request(checks)).toEqual(expected);
  let cached: readonly boolean[] | null = null;
  verifier.verify(checks, (results) => (cached = results));
  await Promise.resolve(); // No other thread can respond within a microtask.
  expect(cached).toEqual(expected);
  expect(await request([])).toEqual([]);
});

test("BoundedMap evicts its oldest entry when it is full", () => {
  const map = new BoundedMap<number>(2);
  for (const [at, name] of ["a", "b", "c"].entries()) map.set(name, at);
  expect([map.get("a"), map.get("b"), map.get("c"), map.size]).toEqual([undefined, 1, 2, 2]);
});

test("the digester port computes the same BLAKE2b digests as the kernel's own implementation", async () => {
  const digester = await createDigester();
  for (const size of [0, 1, 127, 128, 129, 70_000]) {
    const bytes = new Uint8Array(size).fill(size);
    const actual = await new Promise((done) => digester.digest(bytes, done));
    expect(actual).toBe(toHex(digestBytes("blake2b/256", bytes)));
  }
});

test("the resolver appends the default port to IP addresses, and consults the hosts file before DNS", async () => {
  const hostsFile = join(directory, "hosts");
  writeFileSync(hostsFile, "# nothing\n10.1.2.3 n1 N1.Example.org # comment n9\nfe80::1 n1\nrubbish n2\n");
  // No DNS server listens on this port, so any name that is sent to it fails.
  const names = createHostResolver({ port: 24783, hostsFile, servers: ["127.0.0.1:1"] });
  const request = (name: string) => new Promise((done) => names.resolve(name, done));
  expect(await request("127.0.0.2")).toEqual(["127.0.0.2:24783"]);
  expect(await request("127.0.0.2:99")).toEqual(["127.0.0.2:99"]);
  expect(await request("::1")).toEqual(["[::1]:24783"]);
  expect(await request("[::1]")).toEqual(["[::1]:24783"]);
  expect(await request("[::1]:5")).toEqual(["[::1]:5"]);
  expect(await request("n1")).toEqual(["10.1.2.3:24783", "[fe80::1]:24783"]);
  expect(await request("n1.example.ORG:7")).toEqual(["10.1.2.3:7"]);
  expect(await new Promise((done) => names.resolve("n1", done, 9))).toEqual(["10.1.2.3:9", "[fe80::1]:9"]);
  expect(await new Promise((done) => names.resolve("n1:7", done, 9))).toEqual(["10.1.2.3:7", "[fe80::1]:7"]);
  expect(await request("n9.invalid")).toEqual([]);
  expect(await request("")).toEqual([]);
  expect(await request("localhost")).toContain("127.0.0.1:24783"); // falls back to the operating system's resolver
});

test("the resolver normalises all spellings of an IP address", async () => {
  const hostsFile = join(directory, "spelled");
  writeFileSync(hostsFile, "0:0::1 n1\n::1 n1\n");
  const names = createHostResolver({ port: 5, hostsFile, servers: ["127.0.0.1:1"] });
  const request = (name: string) => new Promise((done) => names.resolve(name, done));
  for (const one of ["::1", "0:0:0:0:0:0:0:1", "::0001", "::1%lo", "[0::1]:5", "n1"])
    expect(await request(one), one).toEqual(["[::1]:5"]);
  for (const one of ["::ffff:7f00:1", "::FFFF:127.0.0.1", "0:0:0:0:0:ffff:127.0.0.1"])
    expect(await request(one), one).toEqual(["127.0.0.1:5"]);
  expect(await request("0::")).toEqual(["[::]:5"]);
  expect(await request("2001:DB8:0:0:1::1")).toEqual(["[2001:db8::1:0:0:1]:5"]);
  expect(await request("FE80:0::1%lo")).toEqual(["[fe80::1%lo]:5"]);
});

test("the resolver uses the default port for an SRV record with port 0", async () => {
  const server = await startFakeDnsServer({
    "_ciruela._tcp.example.org": {
      srv: [
        ["a.example.org", 0],
        ["127.1", 5],
      ],
    },
    "a.example.org": { a: ["10.0.0.1"] },
  });
  const names = createHostResolver({ port: 24_783, servers: [server.address] });
  const found = await new Promise((done) => names.resolve("_ciruela._tcp.example.org", done));
  server.close();
  expect(found).toEqual(["10.0.0.1:24783"]);
});

test("the resolver expands SRV records, and drops loopback and unspecified addresses from DNS responses", async () => {
  const server = await startFakeDnsServer({
    "_ciruela._tcp.example.org": {
      srv: [
        ["b.example.org", 2],
        ["a.example.org", 1],
        ["none.example.org", 3],
        ["inside.example.org", 4],
      ],
    },
    "a.example.org": { a: ["10.0.0.1", "10.0.0.9"] },
    "b.example.org": { a: ["10.0.0.2"] },
    "inside.example.org": { a: ["127.0.0.1", "0.0.0.0"] },
    "both.example.org": { a: ["127.0.0.1", "10.0.0.3"] },
  });
  cleanups.push(server.close);
  const hostsFile = join(directory, "no-hosts");
  const names = createHostResolver({ port: 24783, hostsFile, servers: [server.address] });
  const request = (name: string) => new Promise((done) => names.resolve(name, done));
  expect(await request("_ciruela._tcp.example.org:24783")).toEqual([
    "10.0.0.1:1",
    "10.0.0.2:2",
    "10.0.0.9:1",
  ]);
  expect(await request("_other._tcp.example.org")).toEqual([]);
  expect(await request("inside.example.org")).toEqual([]);
  expect(await request("both.example.org")).toEqual(["10.0.0.3:24783"]);
});

test("the resolver returns no addresses for an SRV record with an empty target, without looking it up", async () => {
  const server = await startFakeDnsServer({ "_ciruela._tcp.example.org": { srv: [["", 0]] } });
  cleanups.push(server.close);
  const warnings: string[] = [];
  const onWarning = (warning: Error) => warnings.push(warning.message);
  process.on("warning", onWarning);
  const names = createHostResolver({
    port: 1,
    hostsFile: join(directory, "no-hosts"),
    servers: [server.address],
  });
  expect(await new Promise((done) => names.resolve("_ciruela._tcp.example.org", done))).toEqual([]);
  await new Promise((done) => setImmediate(done));
  process.off("warning", onWarning);
  expect(warnings).toEqual([]);
});

test("the resolver reloads its DNS servers when resolv.conf changes or a query fails", async () => {
  const [one, two] = await Promise.all(
    ["10.0.0.1", "10.0.0.2"].map((ip) => startFakeDnsServer({ "a.example.org": { a: [ip] } })),
  );
  if (one === undefined || two === undefined) throw new Error("no name servers");
  cleanups.push(one.close);
  const list = join(directory, "resolv.conf");
  writeFileSync(list, "one\n");
  const reloads: string[] = [];
  const servers = createDnsClient(() => {
    reloads.push(readFileSync(list, "utf8"));
    return [reloads.length === 1 ? one.address : two.address];
  }, list);
  const request = () => servers.query((resolver) => resolver.resolve4("a.example.org"));
  expect([await request(), await request()]).toEqual([["10.0.0.1"], ["10.0.0.1"]]);
  const before = servers.version();
  writeFileSync(list, "another\n");
  expect(servers.version()).not.toBe(before);
  expect(await request()).toEqual(["10.0.0.2"]);
  two.close();
  expect(await request()).toEqual([]);
  await request();
  expect(reloads).toEqual(["one\n", "another\n", "another\n"]); // the third follows the failed query
});

async function serve(listener: RequestListener): Promise<Address> {
  const server: Server = createServer(listener);
  await new Promise<void>((done) => server.listen(0, "127.0.0.2", done));
  cleanups.push(() => {
    server.close();
    server.closeAllConnections();
  });
  return formatAddress("127.0.0.2", (server.address() as AddressInfo).port);
}

const fetchPage = (address: Address, path = "/") =>
  new Promise<Uint8Array | null>((done) =>
    createPageClient({ localHost: "127.0.0.3" }).get(address, path, done),
  );

test("the HTTP client connects from the configured local address and returns the whole response body", async () => {
  const address = await serve((request, response) =>
    response.end(`${request.url} ${request.socket.remoteAddress}`),
  );
  expect(Buffer.from((await fetchPage(address, "/base-dirs/")) ?? []).toString()).toBe(
    "/base-dirs/ 127.0.0.3",
  );
});

test.each<[string, RequestListener]>([
  ["a 404 response", (_, response) => response.writeHead(404).end("Not found")],
  ["a body above the size limit", (_, response) => response.end(Buffer.alloc(BASES_PAGE_BYTES_MAX + 1))],
  [
    "a truncated body",
    (_, response) => response.writeHead(200, { "content-length": 9 }).end("a", () => response.destroy()),
  ],
  ["a server that never responds", () => {}],
  [
    "a body that trickles in forever",
    (_, response) => {
      const drip = setInterval(() => response.write("x"), 100);
      response.on("close", () => clearInterval(drip));
    },
  ],
])("the HTTP client returns null for %s", async (_, listener) => {
  expect(await fetchPage(await serve(listener))).toBeNull();
});

test("the HTTP client limits the total size of concurrent large pages, but still fetches small ones", async () => {
  const pages = createPageClient({ localHost: "127.0.0.3", bytesMax: 4_000_000 });
  const request = (bytes: number, onStart: () => void = () => {}) =>
    serve((_, response) => {
      response.write(Buffer.alloc(bytes - 1));
      setTimeout(() => response.end("x"), 500);
      onStart();
    }).then(
      (address) =>
        new Promise<number | null>((done) => pages.get(address, "/", (body) => done(body?.length ?? null))),
    );
  const long = request(3_000_000);
  await new Promise((done) => setTimeout(done, 200));
  expect(await Promise.all([long, request(3_000_000), request(10_000)])).toEqual([3_000_000, null, 10_000]);
  expect(await request(3_000_000)).toBe(3_000_000);
});

test("the HTTP client returns null for a path that is invalid in a request line", async () => {
  const address = await serve((_, response) => response.end("a page"));
  for (const path of ["/list-dir/a b", "/list-dir/\u00e9", "/list-dir/a\r\nHost: x", ""])
    expect(await fetchPage(address, path)).toBeNull();
});

test("the HTTP client returns null when the connection is refused", async () => {
  expect(await fetchPage("127.0.0.2:1" as Address)).toBeNull();
});

test("process statistics are finite numbers, and appear after the first two samples", async () => {
  const stats = createProcessStats(50);
  cleanups.push(() => stats.close());
  expect(stats.process()).toBeNull();
  expect(stats.threads()).toEqual({});
  while (stats.process() === null) await new Promise((done) => setTimeout(done, 5));
  const sample = stats.process() ?? {};
  expect(Object.values(sample).filter((value) => !Number.isFinite(value) || value < 0)).toEqual([]);
  expect(sample["memory_rss"]).toBeGreaterThan(10_000_000);
  expect(sample["memory_rss_peak"]).toBeGreaterThanOrEqual(sample["memory_rss"] ?? 0);
  expect(Object.keys(stats.threads())).toContain("main");
});

test("process statistics are sampled less often while they are not read, and at the normal rate after a read", async () => {
  const stats = createProcessStats(10);
  cleanups.push(() => stats.close());
  const waitSamples = (samples: number) => new Promise((done) => setTimeout(done, samples * 10));
  const duration = () => stats.process()?.["duration"] ?? 0;
  for (let longest = 0; longest < 40; longest = duration()) await waitSamples(45);
  for (let shortest = 40; shortest >= 40; shortest = duration()) await waitSamples(3);
});
