/**
 * Tests status page routing, RFC 3339 timestamps, and the parser for another server's `/base-dirs/` page.
 *
 * @module-tag ci
 */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { BASES_MAX } from "../../../../../../kernel/reconciliation/catalog.ts";
import { BASES_PAGE_BYTES_MAX } from "../../../../../../kernel/boundary/status/status-page-parser.ts";
import { DEFAULT_LIMITS, DEFAULT_SETTINGS } from "../../../../../../kernel/boundary/config.ts";
import { FEATURES } from "../../../../../../kernel/core/features/feature.ts";
import { createNode } from "../../../../../../kernel/server/dispatch/step.ts";
import type { MachineId, MonoMs, UnixMs } from "../../../../../../kernel/core/model/ids.ts";
import { parseBaseDirsPage } from "../../../../../../kernel/server/replication/anti-entropy/anti-entropy.ts";
import { parseRfc3339, rfc3339 } from "../../../../../../kernel/core/base/rfc3339.ts";
import { statusPage } from "../../../../../../kernel/server/monitoring/status/status.ts";
import { createRig, imageOf, indexOf, stageWithMissingBlocks } from "../../../node-rig.ts";
import { OPEN_SECURITY } from "../../../../../../kernel/boundary/security-mode.ts";

const now = { mono: 0 as MonoMs, wall: 0 as UnixMs };
const config = {
  machine: "01".repeat(16) as MachineId,
  hostname: "n1",
  port: 24783,
  directories: [],
  acceptUnlisted: false,
  features: FEATURES,
  settings: DEFAULT_SETTINGS,
  security: OPEN_SECURITY,
  limits: DEFAULT_LIMITS,
};

test("formats timestamps as Date.toISOString does, and tolerates years beyond 9999", async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 0, max: 253_402_300_799_999 }), (ms) => {
      expect(rfc3339(ms)).toBe(new Date(ms).toISOString());
      expect(parseRfc3339(rfc3339(ms))).toBe(ms);
    }),
  );
  expect(rfc3339(Number.MAX_SAFE_INTEGER)).toMatch(/^287396-/);
});

test.each([
  ["2018-10-01T12:34:56Z", 1_538_397_296_000],
  ["2018-10-01T12:34:56.7+00:00", 1_538_397_296_700],
  ["2018-10-01T12:34:56.789123456Z", 1_538_397_296_789],
  ["2018-10-01T12:34:56+02:00", null],
  ["2018-13-01T12:34:56Z", null],
  ["2018-10-01T24:34:56Z", null],
  ["1969-12-31T23:59:59Z", null],
  ["2018-10-01 12:34:56Z", null],
  ["12018-10-01T12:34:56Z", null],
  ["", null],
])("parses the timestamp %j as %j", (text, ms) => {
  expect(parseRfc3339(text)).toBe(ms);
});

test("serves a status page only at its exact path", () => {
  const node = createNode(config, "seed", now);
  for (const path of [
    "/status/",
    "/downloading/",
    "/base-dirs/",
    "/configs/",
    "/deleted/",
    "/watching/",
    "/watched/",
    "/peers/",
  ]) {
    expect(statusPage(node, path)).not.toBeNull();
    expect(statusPage(node, path.slice(0, -1))).toBeNull();
  }
  for (const path of ["", "/status/?x", "/list-dir/", "/list-dir/../x", "/list-dir//", "/__proto__/"]) {
    expect(statusPage(node, path)).toBeNull();
  }
});

test("`/status/` counts an uploaded image only once it is committed", () => {
  const rig = createRig();
  rig.start();
  rig.open(2);
  rig.upload(2, 1, "x", imageOf(1));
  rig.done("put_promise");
  expect(statusPage(rig.node, "/status/")).toMatchObject({ images: 0, downloads: 1 });
  rig.done("load_index", { kind: "index", index: indexOf(imageOf(1), 1) });
  rig.done("prepare_stage", stageWithMissingBlocks(1, []));
  rig.done("commit");
  expect(statusPage(rig.node, "/status/")).toMatchObject({ images: 1, downloads: 0 });
});

test("parses a base directory page with the maximum number of entries", () => {
  const hash = "ab".repeat(32);
  const entries = Array.from({ length: BASES_MAX }, (_, at) => [
    `/deep/${at % 5 === 0 ? '{"}\\u00e9\\' : "customer"} ${"n".repeat(190)}${at}`,
    { hash, num_subdirs: 1, num_downloading: 0, last_scan: 1_700_000_000_000 },
  ]);
  const page = Buffer.from(JSON.stringify(Object.fromEntries(entries)));
  expect(page.length).toBeLessThan(BASES_PAGE_BYTES_MAX);
  expect(parseBaseDirsPage(page)).toEqual(entries.map(([path]) => [path, hash]));
});

test.each(["[{},", '{"', '{"\\"', "{ ", '{"a":{"hash":"', '{"/a":{},'])(
  "the `/base-dirs/` parser quickly rejects a 40 MB page that consists of repeated %s",
  (text) => {
    const start = process.cpuUsage();
    expect(parseBaseDirsPage(Buffer.alloc(BASES_PAGE_BYTES_MAX, text))).toEqual([]);
    expect(process.cpuUsage(start).user / 1_000).toBeLessThan(5_000);
  },
);

test("keeps the valid entries of an untrusted base directory page and ignores the rest", () => {
  const page = (value: unknown) => parseBaseDirsPage(Buffer.from(JSON.stringify(value)));
  const hash = "ab".repeat(32);
  expect(
    page({ "/a": { hash, num_subdirs: 1 }, "/b/../c": { hash }, "/d": { hash: "x" }, "/e": null }),
  ).toEqual([["/a", hash]]);
  for (const wrong of [[], null, 1, "x", { "/a": 1 }]) expect(page(wrong)).toEqual([]);
  expect(parseBaseDirsPage(Buffer.from("{"))).toEqual([]);
  expect(parseBaseDirsPage(Buffer.from([0xff]))).toEqual([]);
});
