/**
 * Tests how a server polls its peers on behalf of dashboard browsers: incremental updates, failure detection and rate
 * limits.
 */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import type { Pages } from "../../adapters/port.ts";
import { createRelay, type Question, type Relay } from "../../adapters/page/relay.ts";
import type { Address } from "../../kernel/ids.ts";
import { oldPage } from "../rig/old-pages.ts";

const addressOf = (number: number) =>
  `10.0.${Math.floor(number / 250)}.${(number % 250) + 1}:24783` as Address;

type Answer = Readonly<Record<string, unknown>> | null;
type Row = {
  readonly address: string;
  readonly state: string;
  readonly heard: number | null;
  readonly page: Answer;
};
type Asked = { readonly address: string; readonly path: string; readonly at: number };

let relay: Relay;
let asked: Asked[];
/** Time of the last gossip packet from each address. */
let gossip: Map<string, number>;
/** Returns the response of a simulated server, or null if the request times out. */
let answers: (address: string, path: string) => Answer;
const pages: Pages = {
  get(address, path, done) {
    asked.push({ address, path, at: Date.now() });
    const answer = answers(address, path);
    const bytes = answer === null ? null : Buffer.from(JSON.stringify(answer));
    setTimeout(() => done(bytes), answer === null ? 2_000 : 5);
  },
};

beforeEach(() => {
  vi.useFakeTimers();
  gossip = new Map();
  asked = [];
  answers = (address, path) =>
    path.startsWith("/overview/") ? { run: `run of ${address}`, hostname: address } : null;
  relay = createRelay({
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

const list = (count: number) =>
  Array.from({ length: count }, (_, at) => ({ address: addressOf(at), name: `n${at}` }));

function look(more: Partial<Question> = {}) {
  const question = { viewer: "v", epoch: "", after: -1, sees: [], paths: [], ...more };
  return relay.respond(question) as {
    epoch: string;
    number: number;
    again_ms: number;
    heard: Record<string, number | null>;
    servers: readonly Row[];
  };
}

/** Simulates a browser that polls for `ms` milliseconds, at the interval that the server requests. */
function follow(ms: number, more: Partial<Question> = {}): void {
  for (const end = Date.now() + ms; Date.now() < end; ) vi.advanceTimersByTime(look(more).again_ms);
}

test("polls only listed peers, and only while a browser is watching", () => {
  relay.replace(list(3));
  vi.advanceTimersByTime(60_000);
  expect(asked).toEqual([]);
  follow(10_000, { sees: ["169.254.0.1:80", "example.org", addressOf(1)] });
  expect(new Set(asked.map(({ address }) => address))).toEqual(
    new Set(list(3).map(({ address }) => address)),
  );
  vi.advanceTimersByTime(60_000);
  const count = asked.length;
  vi.advanceTimersByTime(60_000);
  expect(asked.length).toBe(count);
});

test("returns only the servers that changed since the last poll, and all of them when the peer list changes", () => {
  relay.replace(list(3));
  follow(5_000);
  const first = look();
  expect(first.servers.map(({ state }) => state)).toEqual(["answers", "answers", "answers"]);
  follow(10_000);
  const since = { epoch: first.epoch, after: first.number };
  expect(look(since).servers).toEqual([]);
  answers = (address) => ({ run: "x", hostname: address, images: address === addressOf(1) ? 2 : 1 });
  follow(5_000);
  expect(look(since).servers.length).toBe(3);
  relay.replace(list(2));
  expect(look({ ...since, after: 99 }).servers.length).toBe(2);
});

test("marks a server as silent after two failed polls, keeps its last page, and recovers when it responds", () => {
  relay.replace(list(2));
  follow(5_000);
  const before = answers;
  answers = (address, path) => (address === addressOf(1) ? null : before(address, path));
  follow(15_000);
  expect(look().servers[1]).toMatchObject({ state: "silent", page: { hostname: addressOf(1) } });
  expect(look().servers[0]).toMatchObject({ state: "answers" });
  answers = before;
  follow(10_000);
  expect(look().servers[1]).toMatchObject({ state: "answers" });
});

test("falls back to the status page of a 0.6.12 server, and ignores its constantly changing fields", () => {
  let disk = 0;
  answers = (_, path) => oldPage(path, { process: { disk_read: disk++ } });
  relay.replace(list(1));
  follow(20_000);
  const { servers, number, epoch } = look();
  expect(servers).toMatchObject([{ state: "answers", page: { version: "0.6.12" } }]);
  follow(10_000);
  expect(disk).toBeGreaterThan(3);
  expect(look({ epoch, after: number }).servers).toEqual([]);
});

test("keeps a server's last overview when a single poll fails", () => {
  answers = (_, path) =>
    path.startsWith("/overview/") ? { run: "x", paths: { "/site/a": null } } : { run: "x" };
  relay.replace(list(1));
  follow(5_000);
  const { epoch, number } = look();
  const before = answers;
  answers = (address, path) => (path.startsWith("/overview/") ? null : before(address, path));
  while (asked.at(-1)?.path !== "/status/") follow(1_000);
  answers = before;
  follow(5_000);
  expect(asked.at(-1)?.path).toBe("/overview/");
  expect(look({ epoch, after: number }).servers).toEqual([]);
});

test("recognises its own address from the response, and stops polling it", () => {
  answers = () => ({ run: "own" });
  relay.replace(list(1));
  follow(20_000);
  expect(look().servers).toMatchObject([{ state: "self" }]);
  expect(asked.length).toBe(1);
});

test("polls 1,000 servers once quickly, then about 8 per second, favouring those on screen", () => {
  relay.replace(list(1_000));
  const sees = [900, 901, 902].map(addressOf);
  follow(60_000, { sees });
  expect(new Set(asked.map(({ address }) => address)).size).toBe(1_000);
  const first = asked.slice(0, 3);
  asked = [];
  follow(60_000, { sees });
  const seconds = new Map<number, number>();
  for (const { at } of asked) {
    const second = Math.floor(at / 1_000);
    seconds.set(second, (seconds.get(second) ?? 0) + 1);
  }
  expect(Math.max(...seconds.values())).toBeLessThanOrEqual(9);
  expect(first.map(({ address }) => address).toSorted()).toEqual(sees.toSorted());
  expect(asked.filter(({ address }) => address === addressOf(901)).length).toBeGreaterThan(10);
});

test("slows down polling for many browsers, and sends no more requests to peers", () => {
  relay.replace(list(10));
  follow(20_000);
  const alone = asked.length;
  asked = [];
  for (let at = 0; at < 1_000; at++) look({ viewer: String(at) });
  const { again_ms: again } = look();
  expect(again).toBeGreaterThanOrEqual(20_000);
  follow(20_000);
  expect(asked.length).toBeLessThanOrEqual(alone * 1.2);
});

test("combines the paths of all browsers into one request that fits the header size limit", () => {
  relay.replace(list(1));
  look({ viewer: "a", paths: ["/site/b", "/site/ü?&"] });
  follow(3_000, { viewer: "b", paths: ["/site/a"] });
  expect(asked.at(-1)?.path).toBe("/overview/?path=%2Fsite%2Fa&path=%2Fsite%2Fb&path=%2Fsite%2F%C3%BC%3F%26");
  const long = Array.from({ length: 64 }, (_, at) => `/site/${"x".repeat(900)}${at}`);
  follow(3_000, { viewer: "b", paths: long });
  expect(asked.at(-1)?.path.length).toBeLessThan(4_100);
});

test("uses the last gossip packet as the last-seen time of a server that died while nobody was watching", () => {
  relay.replace(list(2));
  follow(5_000);
  vi.advanceTimersByTime(3_600_000);
  const died = Date.now();
  gossip.set(addressOf(0), died);
  answers = () => null;
  vi.advanceTimersByTime(3_600_000);
  follow(15_000);
  const { servers, heard } = look({ sees: [addressOf(0)] });
  expect(servers[0]).toMatchObject({ state: "silent", heard: died });
  expect(heard).toEqual({ [addressOf(0)]: died });
  expect(servers[1]?.heard).toBeLessThan(died - 3_000_000); // the time of its last HTTP response
});

test("polls ten servers for a newly displayed path within 500 ms, but rate-limits constantly changing paths", () => {
  relay.replace(list(10));
  follow(5_000);
  asked = [];
  expect(look({ paths: ["/site/a"] }).again_ms).toBeLessThan(500);
  vi.advanceTimersByTime(500);
  const told = asked.filter(({ path }) => path.endsWith("%2Fa")).map(({ address }) => address);
  expect(new Set(told).size).toBe(10);
  expect(look({ paths: ["/site/a"] }).again_ms).toBe(1_000);
  asked = [];
  for (let at = 0; at < 6_000; at++) {
    look({ paths: [`/site/${at}`] });
    vi.advanceTimersByTime(10);
  }
  expect(asked.length).toBeLessThanOrEqual(60 * 5 + 30);
});
