/**
 * Tests how a server polls its peers on behalf of dashboard browsers: incremental updates, failure detection and rate
 * limits.
 */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import type { HttpPort } from "../../../../../adapters/runtime/ports.ts";
import {
  createPeerPoller,
  type DashboardQuery,
  type PeerPoller,
} from "../../../../../adapters/daemon/dashboard/peer-poller.ts";
import type { Address } from "../../../../../kernel/core/model/ids.ts";
import { legacyPage } from "../../../../support/rig/legacy/status-pages.ts";

const addressOf = (number: number) =>
  `10.0.${Math.floor(number / 250)}.${(number % 250) + 1}:24783` as Address;

type PeerResponse = Readonly<Record<string, unknown>> | null;
type Row = {
  readonly address: string;
  readonly state: string;
  readonly heard: number | null;
  readonly page: PeerResponse;
};
type RecordedRequest = { readonly address: string; readonly path: string; readonly at: number };

let relay: PeerPoller;
let requests: RecordedRequest[];
/** Time of the last gossip packet from each address. */
let gossip: Map<string, number>;
/** Returns the response of a simulated server, or null if the request times out. */
let respond: (address: string, path: string) => PeerResponse;
const pages: HttpPort = {
  get(address, path, done) {
    requests.push({ address, path, at: Date.now() });
    const response = respond(address, path);
    const bytes = response === null ? null : Buffer.from(JSON.stringify(response));
    setTimeout(() => done(bytes), response === null ? 2_000 : 5);
  },
};

beforeEach(() => {
  vi.useFakeTimers();
  gossip = new Map();
  requests = [];
  respond = (address, path) =>
    path.startsWith("/overview/") ? { run: `run of ${address}`, hostname: address } : null;
  relay = createPeerPoller({
    pages,
    wall: Date.now,
    mono: Date.now,
    run: "own",
    lastHeard: (address) => gossip.get(address) ?? null,
  });
});
afterEach(() => {
  relay.close();
  vi.useRealTimers();
});

const createPeers = (count: number) =>
  Array.from({ length: count }, (_, at) => ({ address: addressOf(at), name: `n${at}` }));

function poll(overrides: Partial<DashboardQuery> = {}) {
  const query = { viewer: "v", epoch: "", after: -1, sees: [], paths: [], ...overrides };
  return relay.respond(query) as {
    epoch: string;
    number: number;
    again_ms: number;
    heard: Record<string, number | null>;
    servers: readonly Row[];
  };
}

/** Simulates a browser that polls for `ms` milliseconds, at the interval that the server requests. */
function pollFor(ms: number, overrides: Partial<DashboardQuery> = {}): void {
  for (const end = Date.now() + ms; Date.now() < end;) vi.advanceTimersByTime(poll(overrides).again_ms);
}

test("the peer poller polls only listed peers, and only while a browser has the dashboard open", () => {
  relay.replace(createPeers(3));
  vi.advanceTimersByTime(60_000);
  expect(requests).toEqual([]);
  pollFor(10_000, { sees: ["169.254.0.1:80", "example.org", addressOf(1)] });
  expect(new Set(requests.map(({ address }) => address))).toEqual(
    new Set(createPeers(3).map(({ address }) => address)),
  );
  vi.advanceTimersByTime(60_000);
  const count = requests.length;
  vi.advanceTimersByTime(60_000);
  expect(requests.length).toBe(count);
});

test("the peer poller returns only the servers that changed since the browser's last poll, or all when the peer list changes", () => {
  relay.replace(createPeers(3));
  pollFor(5_000);
  const first = poll();
  expect(first.servers.map(({ state }) => state)).toEqual(["answers", "answers", "answers"]);
  pollFor(10_000);
  const since = { epoch: first.epoch, after: first.number };
  expect(poll(since).servers).toEqual([]);
  respond = (address) => ({ run: "x", hostname: address, images: address === addressOf(1) ? 2 : 1 });
  pollFor(5_000);
  expect(poll(since).servers.length).toBe(3);
  relay.replace(createPeers(2));
  expect(poll({ ...since, after: 99 }).servers.length).toBe(2);
});

test("the peer poller marks a server as unresponsive after two failed polls, and keeps its last status until it responds again", () => {
  relay.replace(createPeers(2));
  pollFor(5_000);
  const before = respond;
  respond = (address, path) => (address === addressOf(1) ? null : before(address, path));
  pollFor(15_000);
  expect(poll().servers[1]).toMatchObject({ state: "silent", page: { hostname: addressOf(1) } });
  expect(poll().servers[0]).toMatchObject({ state: "answers" });
  respond = before;
  pollFor(10_000);
  expect(poll().servers[1]).toMatchObject({ state: "answers" });
});

test("the peer poller falls back to the legacy status page of a 0.6.12 server, and ignores its constantly changing fields", () => {
  let disk = 0;
  respond = (_, path) => legacyPage(path, { process: { disk_read: disk++ } });
  relay.replace(createPeers(1));
  pollFor(20_000);
  const { servers, number, epoch } = poll();
  expect(servers).toMatchObject([{ state: "answers", page: { version: "0.6.12" } }]);
  pollFor(10_000);
  expect(disk).toBeGreaterThan(3);
  expect(poll({ epoch, after: number }).servers).toEqual([]);
});

test("the peer poller keeps a server's last /overview/ response when a single poll fails", () => {
  respond = (_, path) =>
    path.startsWith("/overview/") ? { run: "x", paths: { "/site/a": null } } : { run: "x" };
  relay.replace(createPeers(1));
  pollFor(5_000);
  const { epoch, number } = poll();
  const before = respond;
  respond = (address, path) => (path.startsWith("/overview/") ? null : before(address, path));
  while (requests.at(-1)?.path !== "/status/") pollFor(1_000);
  respond = before;
  pollFor(5_000);
  expect(requests.at(-1)?.path).toBe("/overview/");
  expect(poll({ epoch, after: number }).servers).toEqual([]);
});

test("the peer poller stops polling an address once the response shows that it is this server's own", () => {
  respond = () => ({ run: "own" });
  relay.replace(createPeers(1));
  pollFor(20_000);
  expect(poll().servers).toMatchObject([{ state: "self" }]);
  expect(requests.length).toBe(1);
});

test("the peer poller makes one fast pass over 1,000 servers, then polls about 8 per second, favouring those on screen", () => {
  relay.replace(createPeers(1_000));
  const visible = [900, 901, 902].map(addressOf);
  pollFor(60_000, { sees: visible });
  expect(new Set(requests.map(({ address }) => address)).size).toBe(1_000);
  const first = requests.slice(0, 3);
  requests = [];
  pollFor(60_000, { sees: visible });
  const seconds = new Map<number, number>();
  for (const { at } of requests) {
    const second = Math.floor(at / 1_000);
    seconds.set(second, (seconds.get(second) ?? 0) + 1);
  }
  expect(Math.max(...seconds.values())).toBeLessThanOrEqual(9);
  expect(first.map(({ address }) => address).toSorted()).toEqual(visible.toSorted());
  expect(requests.filter(({ address }) => address === addressOf(901)).length).toBeGreaterThan(10);
});

test("with many browsers open, the peer poller tells them to poll less often and does not increase its requests to peers", () => {
  relay.replace(createPeers(10));
  pollFor(20_000);
  const alone = requests.length;
  requests = [];
  for (let at = 0; at < 1_000; at++) poll({ viewer: String(at) });
  const { again_ms: again } = poll();
  expect(again).toBeGreaterThanOrEqual(20_000);
  pollFor(20_000);
  expect(requests.length).toBeLessThanOrEqual(alone * 1.2);
});

test("the peer poller requests the virtual paths that all browsers display in one request that fits the HTTP header limit", () => {
  relay.replace(createPeers(1));
  poll({ viewer: "a", paths: ["/site/b", "/site/ü?&"] });
  pollFor(3_000, { viewer: "b", paths: ["/site/a"] });
  expect(requests.at(-1)?.path).toBe(
    "/overview/?path=%2Fsite%2Fa&path=%2Fsite%2Fb&path=%2Fsite%2F%C3%BC%3F%26",
  );
  const long = Array.from({ length: 64 }, (_, at) => `/site/${"x".repeat(900)}${at}`);
  pollFor(3_000, { viewer: "b", paths: long });
  expect(requests.at(-1)?.path.length).toBeLessThan(4_100);
});

test("uses the last gossip packet as the last-seen time of a server that died while no dashboard was open", () => {
  relay.replace(createPeers(2));
  pollFor(5_000);
  vi.advanceTimersByTime(3_600_000);
  const died = Date.now();
  gossip.set(addressOf(0), died);
  respond = () => null;
  vi.advanceTimersByTime(3_600_000);
  pollFor(15_000);
  const { servers, heard: lastSeen } = poll({ sees: [addressOf(0)] });
  expect(servers[0]).toMatchObject({ state: "silent", heard: died });
  expect(lastSeen).toEqual({ [addressOf(0)]: died });
  expect(servers[1]?.heard).toBeLessThan(died - 3_000_000); // the time of its last HTTP response
});

test("the peer poller queries ten servers within 500 ms when a browser displays a new path, but rate-limits repeated path changes", () => {
  relay.replace(createPeers(10));
  pollFor(5_000);
  requests = [];
  expect(poll({ paths: ["/site/a"] }).again_ms).toBeLessThan(500);
  vi.advanceTimersByTime(500);
  const polled = requests.filter(({ path }) => path.endsWith("%2Fa")).map(({ address }) => address);
  expect(new Set(polled).size).toBe(10);
  expect(poll({ paths: ["/site/a"] }).again_ms).toBe(1_000);
  requests = [];
  for (let at = 0; at < 6_000; at++) {
    poll({ paths: [`/site/${at}`] });
    vi.advanceTimersByTime(10);
  }
  expect(requests.length).toBeLessThanOrEqual(60 * 5 + 30);
});
