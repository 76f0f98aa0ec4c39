/**
 * Tests the digest cache that the client keeps between uploads of a directory. It must save reads without ever changing
 * the resulting image.
 *
 * @module-tag full
 */
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test, vi } from "vitest";
import type { Effect } from "../../../../../kernel/boundary/effect.ts";
import type { ImageId, MonoMs, UnixMs, VPath } from "../../../../../kernel/core/model/ids.ts";
import type { FileName, Handle, StorageRoutine } from "../../../../../kernel/storage/io/syscall-types.ts";
import * as calls from "../../../../../kernel/storage/io/syscalls.ts";
import type { ScanCacheLocation } from "../../../../../kernel/storage/source/digest-cache.ts";
import type { DiskRequest } from "../../../../../kernel/storage/disk-requests.ts";
import type { ByteString } from "../../../../../kernel/core/base/text.ts";
import { createUploader, step, UPLOADER_DEFAULTS } from "../../../../../kernel/client/upload/uploader.ts";
import {
  mustRun,
  useFreshWorld,
  type TreeSpec,
  inDirectory,
  populateTree,
  runDiskRequest,
  withCallObserver,
  STORAGE_WORLDS,
} from "../storage-fixtures.ts";

const FILES = 300;
const TREE_SPEC: TreeSpec = Object.fromEntries(
  Array.from({ length: FILES }, (_, at) => [`${at % 3}/${at}`, at === 7 ? "" : `file ${at}`]),
);
const NOW = { mono: 0 as MonoMs, wall: 1_800_000_000_000 as UnixMs };

/**
 * Advances this process's clock past the disk's, because a file is only cached once its last change is two seconds old.
 */
beforeAll(() => vi.useFakeTimers({ toFake: ["Date"], now: Date.now() + 60_000 }));
afterAll(() => vi.useRealTimers());

describe.each(STORAGE_WORLDS)("$world: digest cache", ({ make }) => {
  const world = useFreshWorld(make);
  let cache: ScanCacheLocation;
  /** Number of directories that the last scan listed, including the cache directory. */
  let listed = 0;
  beforeEach(() => {
    populateTree(world, world.roots.source, TREE_SPEC);
    cache = { directory: world.roots.db, file: "one.digests" as FileName };
  });
  afterEach(() => expect(world.openHandles()).toBe(0));

  /** Scans the source as a client does. Returns the image ID and the number of files that were hashed. */
  function scan(scanCache: ScanCacheLocation | null = cache): {
    readonly image: ImageId;
    readonly digested: number;
  } {
    let digested = 0;
    listed = 0;
    const counted = withCallObserver(world, (call) => {
      if (call.call === "digest_names") digested += call.names.length;
      if (call.call === "list") listed += 1;
      if (call.call === "digest_blocks") digested += 1;
    });
    const job = {
      source: world.roots.source,
      path: "/site/x" as VPath,
      mode: "replace",
      oldImage: null,
    } as const;
    const clusters = [{ name: "c", entryPoints: ["nowhere"] }];
    const client = createUploader({ ...UPLOADER_DEFAULTS, features: [], uploads: [job], clusters }, "s", NOW);
    const effects: Effect[] = [...step(client, { kind: "wake" }, NOW)];
    for (let effect = effects.shift(); effect !== undefined; effect = effects.shift()) {
      if (effect.kind !== "disk") continue;
      const { op, request } = effect;
      const cachedRequest: DiskRequest =
        request.kind === "walk" && scanCache !== null ? { ...request, cacheFile: scanCache } : request;
      const result = runDiskRequest(counted, cachedRequest);
      if (!result.ok) throw new Error(`${request.kind} ${result.code}: ${result.detail}`);
      effects.push(...step(client, { kind: "disk_done", op, result }, NOW));
    }
    const index = client.sources.get(world.roots.source)?.index;
    if (index == null) throw new Error("expected a sealed index");
    return { image: index.image, digested };
  }

  const inCacheDirectory = (use: (dir: Handle) => StorageRoutine<void>) =>
    inDirectory(world, cache.directory, "", use);
  const inSource = (path: string, use: (dir: Handle) => StorageRoutine<void>) =>
    inDirectory(world, world.roots.source, path, use);
  const names = () => [...world.tree(cache.directory).keys()];

  test("rehashes only changed files, and produces the same image as an uncached scan", () => {
    expect(scan().digested).toBe(FILES);
    expect(scan().digested).toBe(0);
    for (const [directory, name, text] of [
      ["1", "100", "other"],
      ["1", "new", "new"],
      ["", "large", "l".repeat(2 ** 21)],
    ] as const)
      inSource(directory, function* (dir) {
        yield* calls.unless("missing", calls.unlink(dir, name as FileName));
        yield* calls.using(calls.createFile(dir, name as FileName), (file) =>
          calls.write(file, 0, Buffer.from(text)),
        );
      });
    const rescan = scan();
    expect(rescan.digested).toBe(3);
    expect(scan(null)).toEqual({ image: rescan.image, digested: FILES + 2 });
    expect(scan()).toEqual({ image: rescan.image, digested: 0 });
  });

  /** Returns the result of a directory walk, without the digests. */
  function walkResult(scanCache: ScanCacheLocation | null): unknown {
    const root = world.roots.source;
    const {
      tree,
      known: _,
      observed: _observed,
      ...names
    } = mustRun(world, "tree", {
      kind: "walk",
      root,
      ...(scanCache === null ? {} : { cacheFile: scanCache }),
    });
    return { ...names, tree: { ...tree, hashes: null } };
  }
  const name = (text: string) => text as FileName;

  test("a cached scan lists a directory only if its entries changed, and does not rehash the files of a renamed directory", () => {
    scan();
    expect([scan().digested, listed]).toEqual([0, 0]);
    inSource("1", (dir) => calls.unlink(dir, name("100")));
    expect([scan().digested, listed]).toEqual([0, 2]);
    expect([scan().digested, listed]).toEqual([0, 0]);
    inSource("", (top) => calls.rename(top, name("2"), top, name("0.moved"), "keep"));
    const { image, digested } = scan();
    expect([digested, listed]).toEqual([0, 3]);
    expect(scan(null).image).toBe(image);
  });

  test("produces the same tree and warnings as an uncached walk after each kind of change", () => {
    const chmod = (file: string, mode: number) => (dir: Handle) =>
      calls.using(calls.openFile(dir, name(file)), (handle) => calls.setMode(handle, mode));
    const changes: readonly ((dir: Handle) => StorageRoutine<void>)[] = [
      chmod("1", 0o600),
      chmod("4", 0o4755),
      (dir) => calls.makeLink(dir, name("link"), "one" as ByteString),
      (dir) => calls.rename(dir, name("link"), dir, name("10"), "exchange"),
      (dir) => calls.makeDirectory(dir, name("11")),
      (dir) => calls.rename(dir, name("11"), dir, name("13"), "exchange"),
      (dir) => calls.using(calls.openDirectory(dir, name("13")), (inner) => calls.setMode(inner, 0o700)),
      (dir) =>
        calls.using(calls.openForWrite(dir, name("16")), (file) =>
          calls.write(file, 0, Buffer.from("longer than before")),
        ),
      (dir) => calls.removeDirectory(dir, name("13")),
    ];
    scan();
    for (const change of changes) {
      inSource("1", change);
      const fresh = walkResult(null);
      expect(walkResult(cache)).toEqual(fresh);
      expect(scan().image).toBe(scan(null).image);
      expect(walkResult(cache)).toEqual(fresh);
    }
    expect(walkResult(cache)).toMatchObject({ closed: ["/1/1"], privileged: ["/1/4"] });
  });

  test("ignores the digest cache when it is corrupted or truncated", () => {
    const { image } = scan();
    const length = (world.tree(cache.directory).get(cache.file) ?? "").length - "600 ".length;
    for (const at of [0, 4, 17, 21, 30, 200, length - 1]) {
      inCacheDirectory(function* (dir) {
        const file = yield* calls.openForWrite(dir, cache.file);
        const [byte = 0] = yield* calls.read(file, at, 1);
        yield* calls.write(file, at, Uint8Array.of(byte ^ 1));
        yield* calls.close(file);
      });
      expect(scan()).toEqual({ image, digested: FILES });
      expect(scan().digested).toBe(0);
    }
    inCacheDirectory((dir) =>
      calls.using(calls.openForWrite(dir, cache.file), (file) => calls.truncate(file, 100)),
    );
    expect(scan()).toEqual({ image, digested: FILES });
  });

  test("ignores a cache file that other users can write, and tolerates a missing cache directory", () => {
    const { image } = scan();
    inCacheDirectory((dir) =>
      calls.using(calls.openFile(dir, cache.file), (file) => calls.setMode(file, 0o622)),
    );
    expect(scan()).toEqual({ image, digested: FILES });
    expect(world.tree(cache.directory).get(cache.file)?.slice(0, 4)).toBe("600 ");
    const nowhere = { ...cache, directory: `${cache.directory}/none` as ScanCacheLocation["directory"] };
    expect(scan(nowhere)).toEqual({ image, digested: FILES });
    expect(scan(nowhere)).toEqual({ image, digested: FILES });
  });

  test("evicts the oldest cache files beyond 32, and leaves other entries alone", () => {
    inCacheDirectory((dir) => calls.makeDirectory(dir, "other" as FileName));
    for (let at = 0; at < 40; at++) scan({ ...cache, file: `${at}.digests` as FileName });
    expect(names().filter((name) => name.endsWith(".digests"))).toHaveLength(32);
    expect(names()).toContain("39.digests");
    expect(names()).toContain("other");
  });

  test("writes no cache file for a source with few files", () => {
    populateTree(world, world.roots.source, { one: "1", two: "2" });
    expect(scan().digested).toBe(2);
    expect(scan().digested).toBe(2);
    expect(names()).toEqual([]);
  });
});
