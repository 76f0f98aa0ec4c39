/** Runs the source scan on scripted disk results, and tests the thresholds of the digest cache. */
import { expect, test } from "vitest";
import type { ByteString } from "../../../../../kernel/core/base/text.ts";
import { addDirectory, addFile, build, createBuilder } from "../../../../../kernel/core/index/builder.ts";
import type { MonoMs } from "../../../../../kernel/core/model/ids.ts";
import type { DiskResult } from "../../../../../kernel/storage/disk-results.ts";
import { FINGERPRINT_WORDS, type RootName } from "../../../../../kernel/storage/io/syscall-types.ts";
import {
  type CacheLookupInput,
  isWorthCaching,
  lookUpCachedDigests,
  reuseDigests,
} from "../../../../../kernel/storage/source/digest-cache.ts";
import {
  createScan,
  finishScanStep,
  planScan,
  type ScannedTree,
  scanProgress,
  scanResumesAt,
  type ScanRequest,
} from "../../../../../kernel/storage/source/source-scan.ts";
import { RACY, UNCACHEABLE } from "../../../../../kernel/storage/source/stat-fingerprints.ts";

const MIB = 2 ** 20;
const CHUNK = 8 * MIB;
const repeat = (count: number, value: number): number[] => Array<number>(count).fill(value);
const success = (value: object = { kind: "done" }) => ({ ok: true, value }) as DiskResult;
const failure = (code: string, detail = "/f") => ({ ok: false, code, detail }) as DiskResult;
const hashesOf = (...marks: number[]) => Uint8Array.from(marks.flatMap((mark) => repeat(32, mark)));

/** Returns the walk of a directory (entry 0) with files of these sizes. `unknown` lists the entries that are not cached. */
function walkOf(sizes: readonly number[], unknown?: readonly number[], predatesWalk = true): ScannedTree {
  const builder = createBuilder("blake2b/256", MIB);
  addDirectory(builder, "/" as ByteString);
  for (const [at, size] of sizes.entries()) addFile(builder, `f${10_000 + at}` as ByteString, false, size);
  const flags = new Uint8Array(sizes.length + 1);
  const stamps = new Uint32Array(flags.length * FINGERPRINT_WORDS).map((_, at) => at + 1);
  const known = unknown && { found: flags.map((_, at) => Number(!unknown.includes(at))) };
  const observed = { stamps, flags, cached: [], predatesWalk };
  return { kind: "tree", tree: build(builder), observed, known } as unknown as ScannedTree;
}

function startScan() {
  const scan = createScan("/source" as RootName);
  let now = 0 as MonoMs;
  const plan = (at: number = now) => planScan(scan, (now = at as MonoMs));
  const finish = (request: ScanRequest | undefined, result = success()) =>
    finishScanStep(scan, request!.step, result, now);
  const resume = () => plan(scanResumesAt(scan))[0];
  function walk(walked: ScannedTree): readonly ScanRequest[] {
    expect(finish(resume(), success(walked))).toEqual({ kind: "continues" });
    return plan();
  }
  return { scan, plan, finish, resume, walk };
}

const rangesOf = (requests: readonly ScanRequest[]): string =>
  requests
    .map(({ step }) => {
      if (step.kind !== "digest") return step.kind;
      return step.part
        ? `${step.from}@${step.part.offset / MIB}+${step.part.length}`
        : `${step.from}-${step.to}`;
    })
    .join(" ");

test.each<[number[], number[] | undefined, string]>([
  [[1, 1], undefined, "0-3"],
  [[CHUNK], [1], "1-2"],
  [[CHUNK - 1024, 1], [1, 2], "1-3"],
  [[CHUNK - 1023, 1], [1, 2], "1-2 2-3"],
  [[1, CHUNK + 1, 1], undefined, `0-2 2@0+${CHUNK} 2@8+1 3-4`],
  [[2 * CHUNK, CHUNK + 1], [1, 2], `1@0+${CHUNK} 1@8+${CHUNK} 2@0+${CHUNK} 2@8+1`],
  [[1, 1, 2 * CHUNK, 1, 1], [2, 4], "2-5"],
  [[1], [], "verify"],
])("hashes files of %j bytes, of which %j are not cached, in chunks of 8 MiB", (sizes, unknown, ranges) => {
  expect(rangesOf(startScan().walk(walkOf(sizes, unknown)))).toBe(ranges);
});

test("runs eight hash requests at a time, and rescans for the first changed file after the last of them", () => {
  const { walk, plan, finish } = startScan();
  const requests = walk(walkOf(repeat(9, CHUNK)));
  expect([requests.length, plan()]).toEqual([8, []]);
  for (const [at, each] of requests.entries())
    expect(finish(each, at === 1 ? failure("source_changed") : success())).toEqual({ kind: "continues" });
  expect(finish(plan()[0], failure("source_changed", "/last"))).toEqual({
    kind: "rescan",
    rescan: { file: "/f", attempt: 2, attempts: 4 },
  });
  expect(rangesOf(walk(walkOf(repeat(9, CHUNK))))).toBe("2-3 9-10");
});

test("counts cached and hashed bytes as progress, and stores hashes that arrive in any order", () => {
  const { scan, walk, plan, finish } = startScan();
  const scanned = walkOf([1, 20, 300, CHUNK + 4_000], [1, 3, 4]);
  expect(scanProgress(scan)).toBeNull();
  const [small, head, tail] = walk(scanned);
  expect(small?.request).toMatchObject({
    from: 0,
    to: 3,
    backlogBytes: CHUNK + 4_301,
    found: Uint8Array.of(0, 1, 0),
  });
  for (const [request, hashes, bytes] of [
    [tail, hashesOf(5), 4_020],
    [small, hashesOf(1, 3), 4_321],
    [head, hashesOf(...repeat(8, 4)), CHUNK + 4_321],
  ] as const) {
    expect(plan()).toEqual([]);
    finish(request, success({ kind: "digests", hashes }));
    expect(scanProgress(scan)?.bytes).toBe(bytes);
  }
  const [verify] = plan();
  expect([plan(), finish(verify), scanProgress(scan)]).toEqual([[], { kind: "complete", scanned }, null]);
  expect(scanned.tree.hashes).toEqual(hashesOf(1, 0, 3, ...repeat(8, 4), 5));
});

test.each([
  [256, true, true],
  [257, true, false],
  [256, false, false],
  [CHUNK + 1, true, false],
])(
  "skips the verification of cached entries only after a brief pass (%i bytes) over older files (%s)",
  (size, predatesWalk, skipsCached) => {
    const { walk, plan, finish } = startScan();
    for (const each of walk(walkOf(repeat(64, size), [1], predatesWalk))) finish(each);
    expect(plan()).toMatchObject([{ request: { kind: "verify_source", skipsCached } }]);
  },
);

test("a rescan rereads racy files, and verifies every entry 500 ms after its walk", () => {
  const { scan, walk, plan, finish } = startScan();
  const first = walkOf(repeat(200, 1));
  first.observed.flags[2] = RACY;
  finish(walk(first)[0]);
  finish(plan()[0], failure("source_changed"));
  const requests = walk(walkOf(repeat(200, 1)));
  finish(requests[0]);
  expect([rangesOf(requests), scanResumesAt(scan), plan(749)]).toEqual(["2-3", 750, []]);
  expect(plan(750)).toMatchObject([{ request: { skipsCached: false } }]);
});

test.each([
  ["source_changed", "/\xc3\xa9", "/é", "/é"],
  ["source_changed", "/\xff", "/\xff", "/\xff"],
  ["missing", "ENOENT", "/", "ENOENT"],
])("doubles the delay after %s (%s), and fails at the fourth attempt", (code, given, file, detail) => {
  const { walk, plan, finish } = startScan();
  let [request] = walk(walkOf([1]));
  for (const [nth, at] of [250, 750, 1_750].entries()) {
    expect(finish(request, failure(code, given))).toEqual({
      kind: "rescan",
      rescan: { file, attempt: nth + 2, attempts: 4 },
    });
    expect(plan(at - 1)).toEqual([]);
    [request] = plan(at);
    expect(plan()).toEqual([]);
  }
  expect(finish(request, failure(code, given))).toEqual({ kind: "failed", code, detail });
});

test("fails at once if the source has never existed", () => {
  const { resume, finish } = startScan();
  expect(finish(resume(), failure("missing"))).toEqual({ kind: "failed", code: "missing", detail: "/f" });
});

test("reports only the first read error, and requests nothing after it", () => {
  const { walk, plan, finish } = startScan();
  const outcomes = walk(walkOf([CHUNK, CHUNK])).map((each) => finish(each, failure("io")).kind);
  expect([outcomes, plan()]).toEqual([["failed", "continues"], []]);
});

test.each([
  [254, 1, false],
  [255, 1, true],
  [1, CHUNK - 1, false],
  [1, CHUNK, true],
])("caches a source from 256 entries or 8 MiB (%i files of %i bytes)", (count, size, expected) => {
  expect(isWorthCaching(walkOf(repeat(count, size)).tree)).toBe(expected);
});

// The tree has 2,048 entries and blocks, so rewriting its cache costs as much as hashing two empty files.
test.each([
  [16_384, 0, 0, false],
  [16_385, 0, 0, true],
  [16_384, 1, 0, true],
  [MIB, 32, UNCACHEABLE, false],
  [MIB, 33, UNCACHEABLE, true],
])(
  "rewrites the cache only if that saves time (%i new bytes, %i listed names, flags %i)",
  (size, listed, flag, isStale) => {
    const { tree, observed } = walkOf([size, 0, ...repeat(1_022, 1)]);
    observed.flags[1] = flag;
    const input = {
      cached: null,
      listed,
      observed: { ...observed, cached: [{ before: 2, after: 2, count: 1_023 }] },
    };
    expect(lookUpCachedDigests(tree, input as unknown as CacheLookupInput).isStale).toBe(isStale);
  },
);

test.each([0, 1])(
  "finds moved files unless they are uncacheable, and offers a cached index text of %i bytes unless it is empty",
  (length) => {
    const [old, { tree, observed }] = [walkOf([1, 1]), walkOf([1, 1])];
    old.tree.hashes.set(hashesOf(1, 2));
    observed.flags[2] = UNCACHEABLE;
    const cached = { tree: old.tree, stamps: old.observed.stamps, text: new Uint8Array(length) };
    const { found, older } = lookUpCachedDigests(tree, { cached, observed, listed: 0 } as CacheLookupInput);
    expect([[...found], tree.hashes, older !== undefined]).toEqual([[1, 1, 0], hashesOf(1, 0), length > 0]);
  },
);

test("reuses a hash only for a file with the same complete fingerprint and block count", () => {
  const sizes = repeat(FINGERPRINT_WORDS + 2, 1);
  const [old, next] = [1, MIB + 1].map((last) => {
    const {
      tree,
      observed: { stamps },
    } = walkOf([...sizes, last]);
    return { tree, stamps: stamps.fill(0, FINGERPRINT_WORDS, 2 * FINGERPRINT_WORDS) };
  });
  for (let word = 0; word < FINGERPRINT_WORDS; word++)
    next!.stamps[(word + 2) * FINGERPRINT_WORDS + word] = 9_999;
  expect([...reuseDigests(old!, next!, null)]).toEqual([1, 0, ...repeat(FINGERPRINT_WORDS, 0), 1, 0]);
});
