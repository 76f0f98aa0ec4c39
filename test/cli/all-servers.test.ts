/**
 * Tests that `--confirm all` also waits for servers that peers list but have never seen, and that the uploader reports
 * why a server does not have the image.
 */
import { expect, test } from "vitest";
import type { Address, ConnId, MachineId } from "../../kernel/ids.ts";
import type { Report } from "../../kernel/report.ts";
import { succeeded } from "../../kernel/client/uploader.ts";
import { ADDRESSES, Bench } from "./bench.ts";

const INDEX = new Uint8Array(3); // the index text that the test bench produces
const THIRD = "10.0.0.3:1" as Address;
const [FIRST, SECOND] = ADDRESSES as [Address, Address];
const idOf = (number: number): string => String(number).padStart(32, "0");

type Page = object | null;
type Around = (address: Address, path: string) => Page | undefined;

/** Returns a test bench in which both entry points have confirmed the image. `surveyPage` overrides their status pages. */
function confirmed(around: Around): Bench {
  const bench = new Bench(["a"], [], 0, "all");
  const usual = bench.surveyPage;
  bench.surveyPage = (address, path) => {
    const page = around(address, path);
    return page === undefined ? usual(address, path) : page;
  };
  for (const [at, conn] of [bench.accept(0), bench.accept(1)].entries()) bench.sendReceipt(conn, at + 1, null);
  for (let both = 2; both > 0; both--) bench.respondWithIndex(INDEX);
  return bench;
}

const listing = (silent: readonly object[]) => ({ peers: { silent } });
const NEVER_HEARD = { addr: THIRD, name: "node3", since: null };
const finished = ({ reports }: Bench) =>
  reports.find((each): each is Extract<Report, { type: "finished" }> => each.type === "finished");

test("waits until the deadline for a listed server that was never seen, and reports it as missing", () => {
  const bench = confirmed((address, path) =>
    address === THIRD ? null : path === "/status/" ? listing([NEVER_HEARD]) : undefined,
  );
  for (let minute = 0; minute < 29; minute++) bench.wait(60_000);
  expect(bench.stopped).toBe(false);
  bench.wait(60_000);
  expect([bench.stopped, succeeded(bench.state)]).toEqual([true, false]);
  expect(finished(bench)).toMatchObject({
    why: "deadline",
    holders: [{ hostname: "n1" }, { hostname: "n2" }],
    missing: [{ address: THIRD, silence: { name: "node3", since: null } }],
  });
});

test("succeeds once the silent server is removed from the peer lists", () => {
  let listed = true;
  const bench = confirmed((address, path) =>
    address === THIRD ? null : path === "/status/" ? listing(listed ? [NEVER_HEARD] : []) : undefined,
  );
  bench.wait(5_000);
  expect(bench.stopped).toBe(false);
  listed = false;
  bench.wait(30_000);
  expect([bench.stopped, succeeded(bench.state)]).toEqual([true, true]);
});

test("requests a confirmation directly from a silent server that comes online", () => {
  let isUp = false;
  const bench = confirmed((address, path) => {
    if (path !== "/status/") return address === THIRD && !isUp ? null : undefined;
    if (address !== THIRD) return listing(isUp ? [] : [NEVER_HEARD]);
    return isUp ? { machine_id: idOf(3), hostname: "n3", ...listing([]) } : null;
  });
  isUp = true;
  // In the next survey, the other servers still report the third one as silent.
  const before = bench.surveyPage;
  bench.surveyPage = (address, path) =>
    address !== THIRD && path === "/status/" ? listing([NEVER_HEARD]) : before(address, path);
  bench.wait(30_000);
  for (let second = 0; second < 10; second++) bench.wait(1_000);
  expect([bench.stopped, bench.confirmRequests.length]).toEqual([false, 1]);
  bench.respondWithIndex(INDEX);
  expect([bench.stopped, succeeded(bench.state)]).toEqual([true, true]);
});

test.each([
  ["a second address of a server that has confirmed", { machine_id: idOf(1) }, { site: {} }],
  ["a server that does not have the base directory", { machine_id: idOf(3) }, { other: {} }],
])("does not wait for %s", (_, status, configs) => {
  const bench = confirmed((address, path) => {
    if (path === "/status/" && address === FIRST) return { machine_id: idOf(1), ...listing([NEVER_HEARD]) };
    if (address !== THIRD) return undefined;
    return path === "/status/" ? { ...status, ...listing([]) } : path === "/configs/" ? configs : undefined;
  });
  expect([bench.stopped, succeeded(bench.state)]).toEqual([true, true]);
});

test("requires a separate confirmation from each of two servers that share a machine ID", () => {
  const runAt = (address: Address) => ({ machine_id: idOf(2), run: address, ...listing([]) });
  const others = { [idOf(2)]: { addr: SECOND }, [idOf(3)]: { addr: THIRD } };
  const bench = confirmed((address, path) => {
    if (address === FIRST) return path === "/peers/" ? others : undefined;
    return path === "/status/" ? runAt(address) : undefined;
  });
  for (let second = 0; second < 10; second++) bench.wait(1_000);
  expect([bench.stopped, bench.confirmRequests.length]).toEqual([false, 1]);
  bench.respondWithIndex(INDEX);
  expect([bench.stopped, succeeded(bench.state)]).toEqual([true, true]);
});

test("reports the silent peers of the only accepting server, even if the upload finishes immediately", () => {
  const bench = new Bench(["a"]);
  const [first, second] = bench.uploadRequests.map(({ conn }) => conn) as [ConnId, ConnId];
  bench.surveyPage = (address, path) =>
    address === THIRD ? null : path === "/status/" ? listing([NEVER_HEARD]) : {};
  bench.refusesConnections = true;
  bench.feed({ kind: "conn_closed", conn: second, why: "refused" });
  bench.accept(0);
  bench.sendReceipt(first, 1, null);
  bench.wait(1_000);
  expect([bench.stopped, succeeded(bench.state)]).toEqual([true, true]);
  expect(finished(bench)).toMatchObject({
    why: "received",
    missing: expect.arrayContaining([expect.objectContaining({ address: THIRD })]),
  });
});

test("succeeds when the servers are too old to report silent peers", () => {
  const bench = confirmed((_, path) =>
    path === "/status/" ? { peers: { listed: 3, known: 1 } } : undefined,
  );
  expect([bench.stopped, succeeded(bench.state)]).toEqual([true, true]);
});

/**
 * Returns a test bench in which the first server accepts the upload and the second rejects it with
 * `timestamp_in_future`.
 */
function refusedAsFuture(aheadOf: (address: Address) => number): Bench {
  const bench = new Bench(["a"]);
  const of = (at: number) => bench.state.links.conns.get(bench.uploadRequests[at]?.conn ?? (0 as never))?.address;
  const at = of(0) === SECOND ? 0 : 1;
  const asked = bench.uploadRequests[at];
  if (asked === undefined) throw new Error("expected upload requests to two servers");
  bench.clockOffsetOf = aheadOf;
  const future = { accepted: false, reason: "timestamp_in_future", hosts: new Map() } as const;
  bench.deliver(asked.conn, { kind: "response", id: asked.id, response: { type: "ReplaceDir", ...future } });
  bench.sendReceipt(bench.accept(1 - at), 1, null);
  return bench;
}

test.each([
  [
    "the server when another server agrees with the client",
    (each: Address) => (each === SECOND ? -600_000 : 0),
    "server",
  ],
  ["the client when both servers agree", () => -600_000, "client"],
  [
    "neither side when all three clocks differ",
    (each: Address) => (each === SECOND ? -600_000 : 900_000),
    null,
  ],
] as const)("attributes clock skew to %s", (_, aheadOf, wrong) => {
  const bench = refusedAsFuture(aheadOf);
  expect(bench.reports.filter(({ type }) => type === "clocks")).toMatchObject([
    { host: SECOND, aheadMs: -600_000, wrong },
  ]);
  expect(bench.reports.at(-1)).toMatchObject({ type: "finished", ok: false });
});

test.each([
  ["refuses connections", 0],
  ["drops connection attempts", 2_000],
])("reports when a dead server that %s was last seen, even if the upload fails immediately", (_, ms) => {
  const bench = new Bench(["a"]);
  const since = "2023-11-14T22:10:00.000Z";
  const usual = bench.surveyPage;
  bench.surveyPage = (address, path) =>
    address === THIRD
      ? null
      : path === "/status/"
        ? listing([{ ...NEVER_HEARD, since }])
        : usual(address, path);
  if (ms > 0) bench.blackholed.add(THIRD);
  const hosts = new Map([[idOf(3) as MachineId, THIRD]]);
  const asked = bench.uploadRequests.slice(0, 2);
  for (const { conn, id } of asked) {
    const response = { type: "ReplaceDir", accepted: true, reason: null, hosts } as const;
    bench.deliver(conn, { kind: "response", id, response });
  }
  bench.refusesConnections = true;
  for (const conn of bench.dialled.slice(2)) bench.feed({ kind: "conn_closed", conn, why: "refused" });
  for (const [at, { conn }] of asked.entries()) bench.sendReceipt(conn, at + 1, "check_refused");
  for (const { conn } of asked) bench.feed({ kind: "conn_closed", conn, why: "refused" });
  expect(bench.stopped).toBe(ms === 0);
  bench.wait(ms);
  expect(finished(bench)).toMatchObject({ ok: false, why: "rejected", elapsedMs: 0 });
  expect(finished(bench)?.missing).toContainEqual(
    expect.objectContaining({ address: THIRD, silence: expect.objectContaining({ since }) }),
  );
});
