/** Tests the client's scan cache: where it is stored, and when it is invalidated. */
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { scanCacheFileOf } from "../../../../../adapters/client/local/scan-cache.ts";
import { createSourceStorage } from "../../../../../adapters/client/local/source-storage.ts";
import type { BlockHash } from "../../../../../kernel/core/model/ids.ts";
import type { RootName } from "../../../../../kernel/storage/io/syscall-types.ts";
import type { DiskRequest } from "../../../../../kernel/storage/disk-requests.ts";
import type { ByteString } from "../../../../../kernel/core/base/text.ts";
import type { DiskResult } from "../../../../../kernel/storage/disk-results.ts";

let directory: string;
let source: RootName;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "ciruela-scan-cache-"));
  source = join(directory, "source") as RootName;
  mkdirSync(source);
  for (let at = 0; at < 300; at++) writeFileSync(join(source, `${at}`), `${at}`);
  vi.stubEnv("XDG_CACHE_HOME", join(directory, "caches"));
  vi.useFakeTimers({ toFake: ["Date"], now: Date.now() + 60_000 });
});
afterEach(() => {
  vi.useRealTimers();
  vi.unstubAllEnvs();
  rmSync(directory, { recursive: true });
});

/** Scans the source directory, saves the scan cache, then runs the requests in `requests` and returns their results. */
async function scan(useCache: boolean, ...requests: readonly DiskRequest[]): Promise<readonly DiskResult[]> {
  const storage = await createSourceStorage(1, useCache);
  const execute = (request: DiskRequest) => new Promise<DiskResult>((done) => storage.run(request, done));
  const walked = await execute({ kind: "walk", root: source });
  if (!walked.ok || walked.value.kind !== "tree") throw new Error("no tree");
  const { known, tree } = walked.value;
  if (known !== undefined) await execute({ kind: "keep_digests", known, tree, text: new Uint8Array() });
  const results = [];
  for (const request of requests) results.push(await execute(request));
  return results;
}

const cacheFiles = () =>
  existsSync(join(directory, "caches")) ? readdirSync(join(directory, "caches/ciruela")) : [];

test("stores the scan cache with owner-only permissions, and not at all when caching is off", async () => {
  await scan(false);
  expect(cacheFiles()).toEqual([]);
  await scan(true);
  const [file = ""] = cacheFiles();
  expect(cacheFiles()).toEqual([scanCacheFileOf(source)?.file]);
  expect(statSync(join(directory, "caches/ciruela", file)).mode & 0o777).toBe(0o600);
  expect(statSync(join(directory, "caches/ciruela")).mode & 0o777).toBe(0o700);
});

test("deletes the scan cache of a source when a block does not match its cached hash", async () => {
  const hash = "0".repeat(64) as BlockHash;
  const read = {
    kind: "read_source",
    root: source,
    file: "/7" as ByteString,
    offset: 0,
    length: 1,
    hash,
  } as const;
  expect(await scan(true, read)).toMatchObject([{ ok: false, code: "source_changed" }]);
  expect(cacheFiles()).toEqual([]);
});

test("the scan cache ignores a relative XDG_CACHE_HOME, and a scan succeeds when the cache directory cannot be created", async () => {
  vi.stubEnv("XDG_CACHE_HOME", "caches");
  vi.stubEnv("HOME", "/proc/none");
  expect(scanCacheFileOf(source)?.directory).toBe("/proc/none/.cache/ciruela");
  await scan(true);
  vi.stubEnv("HOME", "");
  await scan(true);
  expect(cacheFiles()).toEqual([]);
});
