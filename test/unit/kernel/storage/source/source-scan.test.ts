/**
 * Tests scans of a source that changes concurrently. The resulting image must always be a state that the source really
 * had, never a mixture of two states.
 */
import { linkSync, mkdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { afterEach, describe, expect, test, vi } from "vitest";
import { createUploader, step, UPLOADER_DEFAULTS } from "../../../../../kernel/client/upload/uploader.ts";
import type { Effect } from "../../../../../kernel/boundary/effect.ts";
import type { MonoMs, UnixMs, VPath } from "../../../../../kernel/core/model/ids.ts";
import type { UploaderReport } from "../../../../../kernel/boundary/upload-events.ts";
import {
  type FileSystem,
  type FsCall,
  type Handle,
  type BatchStat,
  FINGERPRINT_WORDS,
  type StorageRoutine,
} from "../../../../../kernel/storage/io/syscall-types.ts";
import * as calls from "../../../../../kernel/storage/io/syscalls.ts";
import type { ByteString } from "../../../../../kernel/core/base/text.ts";
import { withConstants } from "../../../../../sim/scenarios/script/kernel-constants.ts";
import {
  fileName,
  useFreshWorld,
  type TreeSpec,
  inDirectory,
  populateTree,
  readSourceRequest,
  createRealWorld,
  runDiskRequest,
  sealSource,
  createSimWorld,
  withCallObserver,
  type StorageWorld,
} from "../storage-fixtures.ts";

const TREE: TreeSpec = {
  "api/file": "blue",
  "api/link": { to: "blue" },
  "api/sub/inner": "api",
  "media/one": "1",
  "media/two": "2",
  "web/file": "blue",
  "web/link": { to: "blue" },
  "web/sub/inner": "web",
};
/** A tree large enough to use the digest cache, so that the scan does not verify cached entries a second time. */
const LARGE_TREE: TreeSpec = {
  ...TREE,
  ...Object.fromEntries(Array.from({ length: 260 }, (_, at) => [`media/${at}`, ""])),
};

type ScanResult = { readonly image: string | undefined; readonly reports: readonly UploaderReport[] };

/** Runs an uploader until it has built the index of its source, or has failed. */
function scan(world: StorageWorld, isCached = false, onTick: () => void = () => {}): ScanResult {
  const { source, db } = world.roots;
  const uploads = [{ source, path: "/site/x" as VPath, mode: "replace", oldImage: null } as const];
  const now = { mono: 0 as MonoMs, wall: 1_800_000_000_000 as UnixMs };
  const client = createUploader(
    { ...UPLOADER_DEFAULTS, uploads, clusters: [{ name: "c", entryPoints: ["c"] }] },
    "seed",
    now,
  );
  const cache = { directory: db, file: fileName("source.digests") };
  const reports: UploaderReport[] = [];
  while (!client.ended && client.sources.get(source)?.index === null) {
    now.mono = (now.mono + 250) as MonoMs;
    onTick();
    const effects: Effect[] = [...step(client, { kind: "wake" }, now)];
    for (const effect of effects) {
      if (effect.kind === "report") reports.push(effect.report);
      if (effect.kind !== "disk") continue;
      const { op, request } = effect;
      const result = runDiskRequest(
        world,
        request.kind === "walk" && isCached ? { ...request, cacheFile: cache } : request,
      );
      effects.push(...step(client, { kind: "disk_done", op, result }, now));
    }
  }
  expect(world.openHandles()).toBe(0);
  const image = client.sources.get(source)?.index?.image;
  return { image, reports: reports.filter(({ type }) => type === "error" || type === "rescan") };
}

type SourceChange = (dir: Handle) => StorageRoutine<void>;

const write =
  (text: string): SourceChange =>
  (dir) =>
    calls.using(calls.openForWrite(dir, fileName("file")), (file) => calls.write(file, 0, Buffer.from(text)));

const CHANGES: Readonly<Record<string, SourceChange>> = {
  "overwritten in place": write("pink"),
  truncated: (dir) =>
    calls.using(calls.openForWrite(dir, fileName("file")), (file) => calls.truncate(file, 1)),
  "made executable": (dir) =>
    calls.using(calls.openFile(dir, fileName("file")), (file) => calls.setMode(file, 0o755)),
  created: (dir) => calls.using(calls.createFile(dir, fileName("new")), (file) => calls.setMode(file, 0o644)),
  removed: (dir) => calls.unlink(dir, fileName("file")),
  renamed: (dir) => calls.rename(dir, fileName("file"), dir, fileName("moved"), "keep"),
  "exchanged with a link": (dir) => calls.rename(dir, fileName("file"), dir, fileName("link"), "exchange"),
  *"retargeted, as links"(dir) {
    yield* calls.unlink(dir, fileName("link"));
    yield* calls.makeLink(dir, fileName("link"), "pink" as ByteString);
  },
};

/** Changes the first and the last directory together, as switching Git branches would. */
function changeBoth(world: StorageWorld, change: SourceChange): void {
  for (const path of ["api", "web"]) inDirectory(world, world.roots.source, path, change);
}

/**
 * Repeats the scan once for each of its disk calls, applying the change just before that call. Checks that the image is
 * the old or the new state.
 */
function expectNoMixture(prepare: () => StorageWorld, change: SourceChange, isCached = false): void {
  const reference = prepare();
  const before = sealSource(reference).index.image;
  changeBoth(reference, change);
  const after = sealSource(reference).index.image;
  for (let nth = 1, isReached = true; isReached; nth++) {
    const world = prepare();
    let count = 0;
    const changing = withCallObserver(world, (call) => {
      if (call.call !== "close" && call.call !== "digest" && ++count === nth) changeBoth(world, change);
    });
    const { image } = scan(changing, isCached);
    isReached = count >= nth;
    expect(isReached ? [before, after] : [before], `before call ${nth}`).toContain(image);
  }
}

function createWorldWithSource(treeSpec: TreeSpec): StorageWorld {
  const world = createSimWorld("weak");
  populateTree(world, world.roots.source, treeSpec);
  return world;
}

/** Returns a view of the disk in which timestamps never advance, as within one tick of a coarse clock. */
function withinOneTick(world: StorageWorld): StorageWorld {
  const perform: FileSystem["perform"] = (call) => {
    if (call.call === "digest_names")
      return world.fs.perform({ ...call, expected: undefined } as unknown as FsCall);
    if (call.call !== "stat_names") return world.fs.perform(call);
    if (call.stamped !== undefined) return new Uint8Array(call.stamped.starts.length - 1).fill(1);
    const found = world.fs.perform(call) as BatchStat;
    const stamps = found.stamps.map((word, at) => (at % FINGERPRINT_WORDS < 5 ? word : 0));
    return { ...found, stamps, settledAtMs: found.kinds.map(() => found.nowMs + 1) };
  };
  return { ...world, fs: { perform } };
}

describe.each(Object.entries(CHANGES))("files that are %s at any moment of the scan", (_, change) => {
  test("never produce an image that mixes the old and new state", () =>
    expectNoMixture(() => createWorldWithSource(TREE), change));

  test("never produce a mixed image, even if their timestamps do not change", () =>
    expectNoMixture(() => withinOneTick(createWorldWithSource(TREE)), change));
});

test("files that are hashed in parts give the same image, and never mix two states", () => {
  const text = Array.from({ length: 16_000 }, (_, at) => at).join();
  const tree = { "api/a": "small", "api/file": text, "api/z": "small", "web/file": text.slice(-65_536) };
  const changeEnds: SourceChange = (dir) =>
    calls.using(calls.openForWrite(dir, fileName("file")), function* (file) {
      for (const offset of [0, 65_000]) yield* calls.write(file, offset, Buffer.from("pink"));
    });
  withConstants({ "source-scan.DIGEST_CHUNK_BYTES": 30_000 }, () =>
    expectNoMixture(() => createWorldWithSource(tree), changeEnds),
  );
});

test("a cached scan never produces an image that mixes old and new content when files change while it runs", () => {
  const original = createSimWorld("weak");
  populateTree(original, original.roots.source, LARGE_TREE);
  scan(original, true);
  const prepare = (): StorageWorld => {
    const world = createSimWorld("weak");
    world.disk.continue(original.disk.snapshot());
    return world;
  };
  for (const change of [write("pink"), CHANGES["created"] as SourceChange])
    expectNoMixture(prepare, change, true);
});

/** Returns a world that records which files are read, and how many stat fingerprints are compared. */
function withReadCounts(world: StorageWorld, before: (call: FsCall) => void = () => {}) {
  const counts = { read: [] as string[], compared: 0 };
  const counted = withCallObserver(world, (call) => {
    before(call);
    if (call.call === "digest_names") counts.read.push(...call.names);
    if (call.call === "open_file" && !call.name.endsWith(".digests")) counts.read.push(call.name);
    if (call.call === "stat_names" && call.stamped !== undefined)
      counts.compared += call.stamped.starts.length - 1;
  });
  return { counted, counts };
}

const isVerifying = (call: FsCall): boolean => call.call === "stat_names" && call.stamped !== undefined;

test("a cached scan after one file has changed reads only that file, and stats the others only once", () => {
  const world = createWorldWithSource(LARGE_TREE);
  scan(world, true);
  inDirectory(world, world.roots.source, "web", write("pink"));
  const { counted, counts } = withReadCounts(world);
  scan(counted, true);
  expect(counts).toEqual({ read: ["file"], compared: sealSource(world).index.entryCount + 2 });
});

test("when files change during a scan, the client reports that it is scanning again and rereads only those files", () => {
  const world = createWorldWithSource(TREE);
  let isChanged = false;
  const { counted, counts } = withReadCounts(world, (call) => {
    if (isChanged || !isVerifying(call)) return;
    isChanged = true;
    counts.read.length = 0;
    changeBoth(world, write("pink"));
  });
  expect(scan(counted)).toEqual({
    image: sealSource(world).index.image,
    reports: [{ type: "rescan", source: "/source", file: "/api/file", attempt: 2, attempts: 4 }],
  });
  expect(counts.read).toEqual(["file", "file"]);
});

test("a scan fails when the source directory changes during every attempt, even if each read finds the same content", () => {
  const world = createWorldWithSource(TREE);
  const { image, reports } = scan(withCallObserver(world, () => changeBoth(world, write("blue"))));
  expect(image).toBeUndefined();
  expect(reports).toMatchObject([
    { attempt: 2 },
    { attempt: 3 },
    { attempt: 4 },
    { code: "source_changed", detail: "/api/file" },
  ]);
});

test("a scan that has seen one change fails with `source_changed` if the source directory keeps changing between its disk requests", () => {
  const world = createWorldWithSource(TREE);
  let writes = 0;
  const append = () => changeBoth(world, write("x".repeat(10 + writes++)));
  const changing = withCallObserver(world, (call) => {
    if (writes === 1 && isVerifying(call)) append();
  });
  const { image, reports } = scan(changing, false, append);
  expect(image).toBeUndefined();
  expect(reports.at(-1)).toMatchObject({ code: "source_changed", detail: "/api/file" });
});

test("a scan finishes without an extra wait when the source directory does not change", () => {
  let ticks = 0;
  scan(createWorldWithSource(TREE), false, () => void (ticks += 1));
  expect(ticks).toBe(1);
});

test("a scan discards the file hashes that it computed while two directories were being swapped", () => {
  const world = createWorldWithSource({ "a/x": "1", "a/y": "2", "b/x": "3", "b/y": "4" });
  const exchange = () =>
    inDirectory(world, world.roots.source, "", (top) =>
      calls.rename(top, fileName("a"), top, fileName("b"), "exchange"),
    );
  let roots = 0;
  // Each request opens the root once, and the second request is the one that hashes files.
  const changing = withCallObserver(world, ({ call }) => {
    if (call === "root" && [2, 3].includes(++roots)) exchange();
  });
  expect(scan(changing).image).toBe(sealSource(world).index.image);
});

describe("on a real disk", () => {
  const world = useFreshWorld(createRealWorld);
  afterEach(() => vi.useRealTimers());
  /** Advances the clock so far that no file timestamp is recent enough to be unreliable. */
  const settle = () => vi.useFakeTimers({ toFake: ["Date"], now: Date.now() + 60_000 });
  const nextTick = () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 12);

  test("a scan accepts a file that keeps gaining hard links, after reading it twice", () => {
    populateTree(world, world.roots.source, { large: "x".repeat(2 ** 21) });
    settle();
    let links = 0;
    const { counted, counts } = withReadCounts(world, () => {
      nextTick();
      linkSync(`${world.roots.source}/large`, `${world.roots.db}/${links++}`);
    });
    expect(scan(counted)).toEqual({ image: sealSource(world).index.image, reports: [] });
    expect(counts.read).toEqual(["large", "large"]);
  });

  test("a scan is repeated when a file's content changes during it, even if the mtime is restored", () => {
    populateTree(world, world.roots.source, TREE);
    const resetMtime: SourceChange = (dir) =>
      calls.using(calls.openFile(dir, fileName("file")), (file) => calls.setTimes(file, 0));
    changeBoth(world, resetMtime);
    settle();
    let isChanged = false;
    const changing = withCallObserver(world, (call) => {
      if (isChanged || call.call !== "digest_names") return;
      isChanged = true;
      nextTick();
      for (const change of [write("pink"), resetMtime]) changeBoth(world, change);
    });
    expect(scan(changing)).toMatchObject({
      image: sealSource(world).index.image,
      reports: [{ type: "rescan" }],
    });
  });

  test("the client scans and uploads the new directory when the source directory is swapped for another during the scan", () => {
    const { source } = world.roots;
    populateTree(world, source, TREE);
    populateTree(world, world.roots.images, { new: "new" });
    let isSwapped = false;
    const changing = withCallObserver(world, ({ call }) => {
      if (isSwapped || call !== "digest_names") return;
      isSwapped = true;
      rmSync(source, { recursive: true });
      renameSync(world.roots.images, source);
    });
    const { image } = scan(changing);
    const { index } = sealSource(world);
    expect([image, index.entryCount]).toEqual([index.image, 2]);
    renameSync(source, `${source}.old`);
    mkdirSync(source);
    writeFileSync(`${source}/new`, "two");
    expect(runDiskRequest(world, readSourceRequest(world, index, 0))).toMatchObject({ ok: true });
  });
});
