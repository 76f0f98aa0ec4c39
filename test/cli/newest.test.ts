/** What is looked at before an upload is signed, so that a clock that is behind is no reason to be refused. */
import { expect, test } from "vitest";
import { WAY_BACK_MS } from "../../kernel/catalog/version.ts";
import { momentOf } from "../../kernel/client/uploader/newest.ts";
import type { MonoMs, UnixMs } from "../../kernel/ids.ts";
import { pathsAsked } from "../../kernel/page.ts";
import { Bench, KEY_ENDS, WALKED } from "./bench.ts";

const WALL = 1_700_000_000_000; // of the bench
const LOOK_MS = 2_000;
const NEWEST = "/newest/?path=/site/current";

/** With servers that have only listings. */
function looking(hold: readonly string[] = [], newest: number | null = null): Bench {
  const bench = new Bench(["a"], hold, newest, null, LOOK_MS);
  lackPage(bench);
  return bench;
}

function lackPage(bench: Bench): void {
  while (bench.pages[0]?.path === NEWEST) bench.page(NEWEST, null);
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

test("what is listed is older than the clock: it is signed now, and nothing is said", () => {
  const bench = looking();
  expect(bench.signedAt).toBe(0);
  for (let both = 2; both > 0; both--) bench.page("/base-dirs/", BASES);
  for (let both = 2; both > 0; both--) bench.page("/list-dir/site", listing(WALL - 5));
  expect([bench.signedAt, warnings(bench)]).toEqual([WALL, []]);
  expect(bench.asked).toHaveLength(2);
});

test("what is listed is newer: it is signed later than the newest of all, and that is said", () => {
  const bench = looking();
  for (let both = 2; both > 0; both--) bench.page("/base-dirs/", BASES);
  bench.page("/list-dir/site", listing(WALL + 5_000, WALL + 4_000));
  expect(bench.signedAt).toBe(0);
  bench.page("/list-dir/site", listing(WALL + 6_000));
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
  ["one server lists", [signedBy(OTHER, FAR), {}], WALL],
  ["both servers list", [signedBy(OTHER, FAR), signedBy(OTHER, FAR)], WALL],
  ["the only server that answers lists", [signedBy(OTHER, FAR), null], WALL],
  ["a server lists without a signature", [listing(FAR), {}], WALL],
  ["one server lists beside a near one of the other", [signedBy(OTHER, FAR), listing(WALL + 5)], WALL + 8],
  ["a server lists beside a trusted one", [signedBy(OTHER, FAR + 9), signedBy(TRUSTED, FAR)], FAR + 2],
  ["a trusted key has signed after its date", [signedBy(TRUSTED, KEY_ENDS + 1), {}], WALL],
] as const)("a time far ahead of the clock does not count, and is told, that %s", (_, pages, signedAt) => {
  const bench = looking();
  for (let both = 2; both > 0; both--) bench.page("/base-dirs/", BASES);
  for (const page of pages) bench.page("/list-dir/site", page);
  expect([bench.signedAt, warnings(bench)]).toMatchObject([signedAt, [{ isDoubted: true }]]);
});

test("a time far ahead of the clock counts in the signature of a trusted key, also at one server", () => {
  const bench = looking();
  for (let both = 2; both > 0; both--) bench.page("/base-dirs/", BASES);
  for (const page of [{}, signedBy(TRUSTED, FAR)]) bench.page("/list-dir/site", page);
  expect([bench.signedAt, warnings(bench)]).toEqual([FAR + 2, [{ type: "slow_clock", behindMs: 400_002 }]]);
});

test.each([
  [TRUSTED, FAR + 2],
  [OTHER, WALL],
])("a far time that a command has read is looked up with its signature, of key %i", (key, signedAt) => {
  const bench = looking([], FAR);
  for (let both = 2; both > 0; both--) bench.page("/base-dirs/", BASES);
  for (let both = 2; both > 0; both--) bench.page("/list-dir/site", signedBy(key, FAR));
  expect(bench.signedAt).toBe(signedAt);
});

test("while the sources are digested it is looked at already, and takes no time of its own; not before they are there", () => {
  const bench = looking(["a"]);
  expect(bench.pages).toEqual([]);
  bench.wait(10 * LOOK_MS); // a walk may be long
  const [walk] = bench.held.splice(0);
  if (walk === undefined) throw new Error("it was to be walked");
  bench.feed({ kind: "disk_done", op: walk.op, result: { ok: true, value: WALKED } });
  lackPage(bench);
  for (let both = 2; both > 0; both--) bench.page("/base-dirs/", BASES);
  for (let both = 2; both > 0; both--) bench.page("/list-dir/site", listing(WALL + 1));
  expect(bench.signedAt).toBe(0);
  bench.walked();
  expect(bench.signedAt).toBe(WALL + 4);
});

test("nothing is listed of a path that is new, and no server is asked for a listing that there is not", () => {
  const bench = looking();
  for (let both = 2; both > 0; both--) bench.page("/base-dirs/", { "/other": {} });
  expect([bench.signedAt, bench.pages]).toEqual([WALL, []]);
});

test("one that has answered is enough when the others do not answer soon", () => {
  const bench = looking();
  bench.page("/base-dirs/", BASES);
  const [silent] = bench.pages.splice(0, 1);
  bench.page("/list-dir/site", listing(WALL + 1));
  bench.wait(200);
  expect(bench.signedAt).toBe(0);
  bench.wait(50);
  expect(bench.signedAt).toBe(WALL + 4);
  if (silent === undefined) throw new Error("two were to be asked");
  bench.feed({ kind: "http_got", op: silent.op, body: new Uint8Array(Buffer.from(JSON.stringify(BASES))) });
  expect(bench.asked).toHaveLength(2);
});

test("servers that do not answer are waited for as long as is said, and no longer", () => {
  const bench = looking();
  bench.wait(LOOK_MS - 1);
  expect(bench.signedAt).toBe(0);
  bench.wait(1);
  expect(bench.signedAt).toBe(WALL);
});

test("servers that have no such page are not waited for", () => {
  const bench = looking();
  for (let both = 2; both > 0; both--) bench.page("/base-dirs/", null);
  expect(bench.signedAt).toBe(WALL);
});

test.each([
  ["a time that is none", ["soon", "2023-02-31T00:00:00Z"]],
  ["the end of the year 9999, after which there are no dates", ["9999-12-31T23:59:59.999Z"]],
  ["no list of signatures", []],
])("of %s nothing is believed", (_, times) => {
  const bench = looking();
  for (let both = 2; both > 0; both--) bench.page("/base-dirs/", BASES);
  for (let both = 2; both > 0; both--) bench.page("/list-dir/site", listing(...times));
  expect(bench.signedAt).toBe(WALL);
});

test("a client that has read it already looks at the other clusters alone", () => {
  const bench = looking([], WALL + 7);
  expect([bench.pages, bench.signedAt]).toEqual([[], WALL + 10]);
});

test("a name that leads nowhere yet is waited for like a server", () => {
  const slow = new Bench(["a"], [], null, null, LOOK_MS, ["c"]);
  slow.wait(LOOK_MS - 1);
  expect(slow.signedAt).toBe(0);
  slow.lookedUp();
  lackPage(slow);
  for (let both = 2; both > 0; both--) slow.page("/base-dirs/", { "/other": {} });
  expect(slow.signedAt).toBe(WALL);
});

test("a server with the page of single paths is asked for nothing else", () => {
  const bench = new Bench(["a"], [], null, null, LOOK_MS);
  for (const page of [{}, { "/site/current": listing(WALL + 5).current }]) bench.page(NEWEST, page);
  expect([bench.signedAt, bench.pages]).toEqual([WALL + 8, []]);
});

test("a far time on that page needs a trusted signature as well", () => {
  const bench = new Bench(["a"], [], null, null, LOOK_MS);
  for (const { current } of [signedBy(OTHER, FAR + 9), signedBy(TRUSTED, FAR)])
    bench.page(NEWEST, { "/site/current": current });
  expect(bench.signedAt).toBe(FAR + 2);
});

test("many paths of any letters take few requests, and a server without the page is asked once for its directories", () => {
  const names = Array.from({ length: 50 }, (_, at) => `${"ä".repeat(40)} &=?#%41+${at}`);
  const bench = new Bench(["a", ...names], [], null, null, LOOK_MS);
  const targets = bench.pages.map(({ path }) => path);
  expect(targets).toHaveLength(2 * 4);
  expect(targets.join("")).toMatch(/^[!-~]+$/);
  expect(targets.slice(0, 4).flatMap(pathsAsked)).toEqual(
    ["current", ...names].map((name) => `/site/${name}`),
  );
  for (const target of targets) bench.page(target, null);
  expect(bench.pages.map(({ path }) => path)).toEqual(["/base-dirs/", "/base-dirs/"]);
});

test("of uploads that do not know of each other, none is signed for the moment that takes another one back", () => {
  const moments = [0, 1, 2, 3].flatMap((later) => [
    momentOf([], { mono: 0 as MonoMs, wall: (WALL + later) as UnixMs }).timestamp,
    new Bench(["a"], [], WALL + later, null, 0).signedAt,
  ]);
  expect(new Set(moments).size).toBeGreaterThan(2);
  expect(moments.filter((each) => moments.includes(each + WAY_BACK_MS))).toEqual([]);
});
