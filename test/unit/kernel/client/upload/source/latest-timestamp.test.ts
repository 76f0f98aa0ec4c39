/**
 * Tests how the uploader chooses a signing timestamp. It first looks up the newest timestamp on the servers, so that a
 * slow local clock does not get the upload rejected as outdated.
 */
import { expect, test } from "vitest";
import { rollbackTimestampOf } from "../../../../../../kernel/reconciliation/version-role.ts";
import { chooseSigningTime } from "../../../../../../kernel/client/upload/source/query-latest-signature.ts";
import type { MonoMs, UnixMs } from "../../../../../../kernel/core/model/ids.ts";
import { parsePathParameters } from "../../../../../../kernel/boundary/status/status-page-parser.ts";
import { UploaderTestBench, KEY_EXPIRES_AT_MS, EMPTY_WALK_RESULT } from "../uploader-test-bench.ts";

const WALL_CLOCK_MS = 1_700_000_000_000; // the test bench's wall clock
const LOOKUP_TIMEOUT_MS = 2_000;
const NEWEST_URL = "/newest/?path=/site/current";

/** Returns a test bench whose servers have no `/newest/` endpoint, so that the uploader falls back to listings. */
function createLegacyBench(hold: readonly string[] = [], newest: number | null = null): UploaderTestBench {
  const bench = new UploaderTestBench(["a"], hold, newest, null, LOOKUP_TIMEOUT_MS);
  failNewestRequests(bench);
  return bench;
}

function failNewestRequests(bench: UploaderTestBench): void {
  while (bench.pageRequests[0]?.path === NEWEST_URL) bench.respondWithPage(NEWEST_URL, null);
}
const BASE_DIRECTORIES = { "/site": {}, "/other": {} };
const listing = (...times: readonly (number | string)[]) => ({
  current: {
    image: "cd".repeat(32),
    signatures: times.map((time) => ({
      timestamp: typeof time === "string" ? time : new Date(time).toISOString(),
      signature: "",
    })),
  },
  another: {
    image: "ef".repeat(32),
    signatures: [{ timestamp: new Date(WALL_CLOCK_MS + 99_000).toISOString() }],
  },
});
const warnings = (bench: UploaderTestBench) => bench.reports.filter(({ type }) => type === "slow_clock");

test("signs with the current time and no warning when the listed versions are older", () => {
  const bench = createLegacyBench();
  expect(bench.signedAt).toBe(0);
  for (let remaining = 2; remaining > 0; remaining--) bench.respondWithPage("/base-dirs/", BASE_DIRECTORIES);
  for (let remaining = 2; remaining > 0; remaining--)
    bench.respondWithPage("/list-dir/site", listing(WALL_CLOCK_MS - 5));
  expect([bench.signedAt, warnings(bench)]).toEqual([WALL_CLOCK_MS, []]);
  expect(bench.uploadRequests).toHaveLength(2);
});

test("signs after the newest listed timestamp and warns when the local clock is behind", () => {
  const bench = createLegacyBench();
  for (let remaining = 2; remaining > 0; remaining--) bench.respondWithPage("/base-dirs/", BASE_DIRECTORIES);
  bench.respondWithPage("/list-dir/site", listing(WALL_CLOCK_MS + 5_000, WALL_CLOCK_MS + 4_000));
  expect(bench.signedAt).toBe(0);
  bench.respondWithPage("/list-dir/site", listing(WALL_CLOCK_MS + 6_000));
  expect([bench.signedAt, warnings(bench)]).toEqual([
    WALL_CLOCK_MS + 6_004,
    [{ type: "slow_clock", behindMs: 6_004 }],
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
const [TRUSTED, OTHER, FAR_FUTURE_MS] = [1, 2, WALL_CLOCK_MS + 400_000];

test.each([
  ["one server lists it", [signedBy(OTHER, FAR_FUTURE_MS), {}], WALL_CLOCK_MS],
  ["both servers list it", [signedBy(OTHER, FAR_FUTURE_MS), signedBy(OTHER, FAR_FUTURE_MS)], WALL_CLOCK_MS],
  ["the only responding server lists it", [signedBy(OTHER, FAR_FUTURE_MS), null], WALL_CLOCK_MS],
  ["a server lists it without a signature", [listing(FAR_FUTURE_MS), {}], WALL_CLOCK_MS],
  [
    "the other server lists a plausible one",
    [signedBy(OTHER, FAR_FUTURE_MS), listing(WALL_CLOCK_MS + 5)],
    WALL_CLOCK_MS + 10,
  ],
  [
    "the other server lists a trusted one",
    [signedBy(OTHER, FAR_FUTURE_MS + 9), signedBy(TRUSTED, FAR_FUTURE_MS)],
    FAR_FUTURE_MS + 4,
  ],
  [
    "it is later than the trusted key's expiry",
    [signedBy(TRUSTED, KEY_EXPIRES_AT_MS + 1), {}],
    WALL_CLOCK_MS,
  ],
] as const)(
  "the uploader warns about a far-future timestamp on a server and does not sign after it when %s",
  (_, pages, signedAt) => {
    const bench = createLegacyBench();
    for (let remaining = 2; remaining > 0; remaining--)
      bench.respondWithPage("/base-dirs/", BASE_DIRECTORIES);
    for (const page of pages) bench.respondWithPage("/list-dir/site", page);
    expect([bench.signedAt, warnings(bench)]).toMatchObject([signedAt, [{ isDoubted: true }]]);
  },
);

test("accepts a far-future timestamp signed by a trusted key, even if only one server lists it", () => {
  const bench = createLegacyBench();
  for (let remaining = 2; remaining > 0; remaining--) bench.respondWithPage("/base-dirs/", BASE_DIRECTORIES);
  for (const page of [{}, signedBy(TRUSTED, FAR_FUTURE_MS)]) bench.respondWithPage("/list-dir/site", page);
  expect([bench.signedAt, warnings(bench)]).toEqual([
    FAR_FUTURE_MS + 4,
    [{ type: "slow_clock", behindMs: 400_004 }],
  ]);
});

test.each([
  [TRUSTED, FAR_FUTURE_MS + 4],
  [OTHER, WALL_CLOCK_MS],
])(
  "the uploader verifies the signature of a far-future timestamp even if the command read that timestamp earlier (key %i)",
  (key, signedAt) => {
    const bench = createLegacyBench([], FAR_FUTURE_MS);
    for (let remaining = 2; remaining > 0; remaining--)
      bench.respondWithPage("/base-dirs/", BASE_DIRECTORIES);
    for (let remaining = 2; remaining > 0; remaining--)
      bench.respondWithPage("/list-dir/site", signedBy(key, FAR_FUTURE_MS));
    expect(bench.signedAt).toBe(signedAt);
  },
);

test("the uploader looks up the servers' newest timestamps after it has scanned the source directory, while it hashes the files", () => {
  const bench = createLegacyBench(["a"]);
  expect(bench.pageRequests).toEqual([]);
  bench.wait(10 * LOOKUP_TIMEOUT_MS); // a long walk must not use up the timeout
  const [walk] = bench.heldDiskRequests.splice(0);
  if (walk === undefined) throw new Error("expected a walk request");
  bench.feed({ kind: "disk_done", op: walk.op, result: { ok: true, value: EMPTY_WALK_RESULT } });
  failNewestRequests(bench);
  for (let remaining = 2; remaining > 0; remaining--) bench.respondWithPage("/base-dirs/", BASE_DIRECTORIES);
  for (let remaining = 2; remaining > 0; remaining--)
    bench.respondWithPage("/list-dir/site", listing(WALL_CLOCK_MS + 1));
  expect(bench.signedAt).toBe(0);
  bench.completeDiskRequests();
  expect(bench.signedAt).toBe(WALL_CLOCK_MS + 6);
});

test("the timestamp lookup before signing requests no listing from a server that does not have the base directory", () => {
  const bench = createLegacyBench();
  for (let remaining = 2; remaining > 0; remaining--) bench.respondWithPage("/base-dirs/", { "/other": {} });
  expect([bench.signedAt, bench.pageRequests]).toEqual([WALL_CLOCK_MS, []]);
});

test("the timestamp lookup before signing waits only 250 ms for the other servers once one has responded", () => {
  const bench = createLegacyBench();
  bench.respondWithPage("/base-dirs/", BASE_DIRECTORIES);
  const [silent] = bench.pageRequests.splice(0, 1);
  bench.respondWithPage("/list-dir/site", listing(WALL_CLOCK_MS + 1));
  bench.wait(200);
  expect(bench.signedAt).toBe(0);
  bench.wait(50);
  expect(bench.signedAt).toBe(WALL_CLOCK_MS + 6);
  if (silent === undefined) throw new Error("expected requests to two servers");
  bench.feed({
    kind: "http_got",
    op: silent.op,
    body: new Uint8Array(Buffer.from(JSON.stringify(BASE_DIRECTORIES))),
  });
  expect(bench.uploadRequests).toHaveLength(2);
});

test("the timestamp lookup before signing waits for unresponsive servers exactly until its timeout", () => {
  const bench = createLegacyBench();
  bench.wait(LOOKUP_TIMEOUT_MS - 1);
  expect(bench.signedAt).toBe(0);
  bench.wait(1);
  expect(bench.signedAt).toBe(WALL_CLOCK_MS);
});

test("the timestamp lookup before signing does not wait for servers that have no /base-dirs/ page", () => {
  const bench = createLegacyBench();
  for (let remaining = 2; remaining > 0; remaining--) bench.respondWithPage("/base-dirs/", null);
  expect(bench.signedAt).toBe(WALL_CLOCK_MS);
});

test.each([
  ["invalid timestamps", ["soon", "2023-02-31T00:00:00Z"]],
  ["the last representable timestamp", ["9999-12-31T23:59:59.999Z"]],
  ["no signatures", []],
])("the timestamp lookup before signing ignores a listing with %s", (_, times) => {
  const bench = createLegacyBench();
  for (let remaining = 2; remaining > 0; remaining--) bench.respondWithPage("/base-dirs/", BASE_DIRECTORIES);
  for (let remaining = 2; remaining > 0; remaining--)
    bench.respondWithPage("/list-dir/site", listing(...times));
  expect(bench.signedAt).toBe(WALL_CLOCK_MS);
});

test("the uploader skips the timestamp lookup when the command has already read the cluster's newest timestamp", () => {
  const bench = createLegacyBench([], WALL_CLOCK_MS + 7);
  expect([bench.pageRequests, bench.signedAt]).toEqual([[], WALL_CLOCK_MS + 12]);
});

test("the timestamp lookup before signing waits for a slow DNS response as it does for a slow server", () => {
  const slow = new UploaderTestBench(["a"], [], null, null, LOOKUP_TIMEOUT_MS, ["c"]);
  slow.wait(LOOKUP_TIMEOUT_MS - 1);
  expect(slow.signedAt).toBe(0);
  slow.resolveSlowNames();
  failNewestRequests(slow);
  for (let remaining = 2; remaining > 0; remaining--) slow.respondWithPage("/base-dirs/", { "/other": {} });
  expect(slow.signedAt).toBe(WALL_CLOCK_MS);
});

test("the timestamp lookup before signing requests no listings from a server that has the /newest/ endpoint", () => {
  const bench = new UploaderTestBench(["a"], [], null, null, LOOKUP_TIMEOUT_MS);
  for (const page of [{}, { "/site/current": listing(WALL_CLOCK_MS + 5).current }])
    bench.respondWithPage(NEWEST_URL, page);
  expect([bench.signedAt, bench.pageRequests]).toEqual([WALL_CLOCK_MS + 10, []]);
});

test("the uploader accepts a far-future timestamp from the /newest/ endpoint only if a trusted key signed it", () => {
  const bench = new UploaderTestBench(["a"], [], null, null, LOOKUP_TIMEOUT_MS);
  for (const { current } of [signedBy(OTHER, FAR_FUTURE_MS + 9), signedBy(TRUSTED, FAR_FUTURE_MS)])
    bench.respondWithPage(NEWEST_URL, { "/site/current": current });
  expect(bench.signedAt).toBe(FAR_FUTURE_MS + 4);
});

test("the timestamp lookup for many paths sends them in escaped batches, and falls back to one /base-dirs/ request per server", () => {
  const names = Array.from({ length: 50 }, (_, at) => `${"ä".repeat(40)} &=?#%41+${at}`);
  const bench = new UploaderTestBench(["a", ...names], [], null, null, LOOKUP_TIMEOUT_MS);
  const targets = bench.pageRequests.map(({ path }) => path);
  expect(targets).toHaveLength(2 * 4);
  expect(targets.join("")).toMatch(/^[!-~]+$/);
  expect(targets.slice(0, 4).flatMap(parsePathParameters)).toEqual(
    ["current", ...names].map((name) => `/site/${name}`),
  );
  for (const target of targets) bench.respondWithPage(target, null);
  expect(bench.pageRequests.map(({ path }) => path)).toEqual(["/base-dirs/", "/base-dirs/"]);
});

test("the signing timestamp of an upload never collides with the timestamp of another upload's pre-signed rollback", () => {
  const timestamps = [0, 1, 2, 3].flatMap((later) => [
    chooseSigningTime([], { mono: 0 as MonoMs, wall: (WALL_CLOCK_MS + later) as UnixMs }).timestamp,
    new UploaderTestBench(["a"], [], WALL_CLOCK_MS + later, null, 0).signedAt,
  ]);
  expect(new Set(timestamps).size).toBeGreaterThan(2);
  expect(timestamps.filter((each) => timestamps.includes(rollbackTimestampOf({ timestamp: each })))).toEqual(
    [],
  );
});
