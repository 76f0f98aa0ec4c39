/**
 * Tests how the uploader chooses a signing timestamp. It first looks up the newest timestamp on the servers, so that a
 * slow local clock does not get the upload rejected as outdated.
 */
import { expect, test } from "vitest";
import { WAY_BACK_MS } from "../../kernel/catalog/version.ts";
import { momentOf } from "../../kernel/client/uploader/newest.ts";
import type { MonoMs, UnixMs } from "../../kernel/ids.ts";
import { pathsAsked } from "../../kernel/page.ts";
import { Bench, KEY_ENDS, WALKED } from "./bench.ts";

const WALL = 1_700_000_000_000; // the test bench's wall clock
const LOOK_MS = 2_000;
const NEWEST = "/newest/?path=/site/current";

/** Returns a test bench whose servers have no `/newest/` endpoint, so that the uploader falls back to listings. */
function looking(hold: readonly string[] = [], newest: number | null = null): Bench {
  const bench = new Bench(["a"], hold, newest, null, LOOK_MS);
  lackPage(bench);
  return bench;
}

function lackPage(bench: Bench): void {
  while (bench.pageRequests[0]?.path === NEWEST) bench.respondWithPage(NEWEST, null);
}
const BASES = { "/site": {}, "/other": {} };
const listing = (...times: readonly (number | string)[]) => ({
  current: {
    image: "cd".repeat(32),
    signatures: times.map((time) => ({
      timestamp: typeof time === "string" ? time : new Date(time).toISOString(),
      signature: "",
    })),
  },
  another: { image: "ef".repeat(32), signatures: [{ timestamp: new Date(WALL + 99_000).toISOString() }] },
});
const warnings = (bench: Bench) => bench.reports.filter(({ type }) => type === "slow_clock");

test("signs with the current time and no warning when the listed versions are older", () => {
  const bench = looking();
  expect(bench.signedAt).toBe(0);
  for (let both = 2; both > 0; both--) bench.respondWithPage("/base-dirs/", BASES);
  for (let both = 2; both > 0; both--) bench.respondWithPage("/list-dir/site", listing(WALL - 5));
  expect([bench.signedAt, warnings(bench)]).toEqual([WALL, []]);
  expect(bench.uploadRequests).toHaveLength(2);
});

test("signs after the newest listed timestamp and warns when the local clock is behind", () => {
  const bench = looking();
  for (let both = 2; both > 0; both--) bench.respondWithPage("/base-dirs/", BASES);
  bench.respondWithPage("/list-dir/site", listing(WALL + 5_000, WALL + 4_000));
  expect(bench.signedAt).toBe(0);
  bench.respondWithPage("/list-dir/site", listing(WALL + 6_000));
  expect([bench.signedAt, warnings(bench)]).toEqual([
    WALL + 6_002,
    [{ type: "slow_clock", behindMs: 6_002 }],
  ]);
});

const signedBy = (byte: number, time: number) => ({
  current: {
    image: "cd".repeat(32),
    signatures: [
      {
        timestamp: new Date(time).toISOString(),
        signature: `ssh-ed25519 ${Buffer.alloc(64, byte).toString("base64")}`,
      },
    ],
  },
});
const [TRUSTED, OTHER, FAR] = [1, 2, WALL + 400_000];

test.each([
  ["one server lists it", [signedBy(OTHER, FAR), {}], WALL],
  ["both servers list it", [signedBy(OTHER, FAR), signedBy(OTHER, FAR)], WALL],
  ["the only responding server lists it", [signedBy(OTHER, FAR), null], WALL],
  ["a server lists it without a signature", [listing(FAR), {}], WALL],
  ["the other server lists a plausible one", [signedBy(OTHER, FAR), listing(WALL + 5)], WALL + 8],
  ["the other server lists a trusted one", [signedBy(OTHER, FAR + 9), signedBy(TRUSTED, FAR)], FAR + 2],
  ["it is later than the trusted key's expiry", [signedBy(TRUSTED, KEY_ENDS + 1), {}], WALL],
] as const)("warns about a far-future timestamp and ignores it when %s", (_, pages, signedAt) => {
  const bench = looking();
  for (let both = 2; both > 0; both--) bench.respondWithPage("/base-dirs/", BASES);
  for (const page of pages) bench.respondWithPage("/list-dir/site", page);
  expect([bench.signedAt, warnings(bench)]).toMatchObject([signedAt, [{ isDoubted: true }]]);
});

test("accepts a far-future timestamp signed by a trusted key, even if only one server lists it", () => {
  const bench = looking();
  for (let both = 2; both > 0; both--) bench.respondWithPage("/base-dirs/", BASES);
  for (const page of [{}, signedBy(TRUSTED, FAR)]) bench.respondWithPage("/list-dir/site", page);
  expect([bench.signedAt, warnings(bench)]).toEqual([FAR + 2, [{ type: "slow_clock", behindMs: 400_002 }]]);
});

test.each([
  [TRUSTED, FAR + 2],
  [OTHER, WALL],
])(
  "checks the signature of a far-future timestamp that the command has already read (key %i)",
  (key, signedAt) => {
    const bench = looking([], FAR);
    for (let both = 2; both > 0; both--) bench.respondWithPage("/base-dirs/", BASES);
    for (let both = 2; both > 0; both--) bench.respondWithPage("/list-dir/site", signedBy(key, FAR));
    expect(bench.signedAt).toBe(signedAt);
  },
);

test("looks up timestamps while the source is being hashed, but not before the directory walk has finished", () => {
  const bench = looking(["a"]);
  expect(bench.pageRequests).toEqual([]);
  bench.wait(10 * LOOK_MS); // a long walk must not use up the timeout
  const [walk] = bench.heldDiskRequests.splice(0);
  if (walk === undefined) throw new Error("expected a walk request");
  bench.feed({ kind: "disk_done", op: walk.op, result: { ok: true, value: WALKED } });
  lackPage(bench);
  for (let both = 2; both > 0; both--) bench.respondWithPage("/base-dirs/", BASES);
  for (let both = 2; both > 0; both--) bench.respondWithPage("/list-dir/site", listing(WALL + 1));
  expect(bench.signedAt).toBe(0);
  bench.completeDiskRequests();
  expect(bench.signedAt).toBe(WALL + 4);
});

test("does not request a listing from a server that does not have the base directory", () => {
  const bench = looking();
  for (let both = 2; both > 0; both--) bench.respondWithPage("/base-dirs/", { "/other": {} });
  expect([bench.signedAt, bench.pageRequests]).toEqual([WALL, []]);
});

test("waits only 250 ms for the other servers once one has responded", () => {
  const bench = looking();
  bench.respondWithPage("/base-dirs/", BASES);
  const [silent] = bench.pageRequests.splice(0, 1);
  bench.respondWithPage("/list-dir/site", listing(WALL + 1));
  bench.wait(200);
  expect(bench.signedAt).toBe(0);
  bench.wait(50);
  expect(bench.signedAt).toBe(WALL + 4);
  if (silent === undefined) throw new Error("expected requests to two servers");
  bench.feed({ kind: "http_got", op: silent.op, body: new Uint8Array(Buffer.from(JSON.stringify(BASES))) });
  expect(bench.uploadRequests).toHaveLength(2);
});

test("waits for unresponsive servers exactly until the lookup timeout", () => {
  const bench = looking();
  bench.wait(LOOK_MS - 1);
  expect(bench.signedAt).toBe(0);
  bench.wait(1);
  expect(bench.signedAt).toBe(WALL);
});

test("does not wait for servers that have no /base-dirs/ page", () => {
  const bench = looking();
  for (let both = 2; both > 0; both--) bench.respondWithPage("/base-dirs/", null);
  expect(bench.signedAt).toBe(WALL);
});

test.each([
  ["invalid timestamps", ["soon", "2023-02-31T00:00:00Z"]],
  ["the last representable timestamp", ["9999-12-31T23:59:59.999Z"]],
  ["no signatures", []],
])("ignores a listing with %s", (_, times) => {
  const bench = looking();
  for (let both = 2; both > 0; both--) bench.respondWithPage("/base-dirs/", BASES);
  for (let both = 2; both > 0; both--) bench.respondWithPage("/list-dir/site", listing(...times));
  expect(bench.signedAt).toBe(WALL);
});

test("skips the lookup in a cluster whose newest timestamp the command has already read", () => {
  const bench = looking([], WALL + 7);
  expect([bench.pageRequests, bench.signedAt]).toEqual([[], WALL + 10]);
});

test("waits for a slow DNS lookup as it does for a slow server", () => {
  const slow = new Bench(["a"], [], null, null, LOOK_MS, ["c"]);
  slow.wait(LOOK_MS - 1);
  expect(slow.signedAt).toBe(0);
  slow.resolveSlowNames();
  lackPage(slow);
  for (let both = 2; both > 0; both--) slow.respondWithPage("/base-dirs/", { "/other": {} });
  expect(slow.signedAt).toBe(WALL);
});

test("requests no listings from a server that has the /newest/ endpoint", () => {
  const bench = new Bench(["a"], [], null, null, LOOK_MS);
  for (const page of [{}, { "/site/current": listing(WALL + 5).current }]) bench.respondWithPage(NEWEST, page);
  expect([bench.signedAt, bench.pageRequests]).toEqual([WALL + 8, []]);
});

test("requires a trusted signature for a far-future timestamp from /newest/ too", () => {
  const bench = new Bench(["a"], [], null, null, LOOK_MS);
  for (const { current } of [signedBy(OTHER, FAR + 9), signedBy(TRUSTED, FAR)])
    bench.respondWithPage(NEWEST, { "/site/current": current });
  expect(bench.signedAt).toBe(FAR + 2);
});

test("batches and escapes many paths, and falls back to one /base-dirs/ request per server", () => {
  const names = Array.from({ length: 50 }, (_, at) => `${"ä".repeat(40)} &=?#%41+${at}`);
  const bench = new Bench(["a", ...names], [], null, null, LOOK_MS);
  const targets = bench.pageRequests.map(({ path }) => path);
  expect(targets).toHaveLength(2 * 4);
  expect(targets.join("")).toMatch(/^[!-~]+$/);
  expect(targets.slice(0, 4).flatMap(pathsAsked)).toEqual(
    ["current", ...names].map((name) => `/site/${name}`),
  );
  for (const target of targets) bench.respondWithPage(target, null);
  expect(bench.pageRequests.map(({ path }) => path)).toEqual(["/base-dirs/", "/base-dirs/"]);
});

test("never chooses a timestamp that equals the pre-signed rollback time of an independent upload", () => {
  const moments = [0, 1, 2, 3].flatMap((later) => [
    momentOf([], { mono: 0 as MonoMs, wall: (WALL + later) as UnixMs }).timestamp,
    new Bench(["a"], [], WALL + later, null, 0).signedAt,
  ]);
  expect(new Set(moments).size).toBeGreaterThan(2);
  expect(moments.filter((each) => moments.includes(each + WAY_BACK_MS))).toEqual([]);
});
