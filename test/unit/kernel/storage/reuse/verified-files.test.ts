/**
 * Tests that an update reads only the files that changed, and still replaces every file that another process has
 * modified.
 */
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import type { VPath } from "../../../../../kernel/core/model/ids.ts";
import type { DiskRequest } from "../../../../../kernel/storage/disk-requests.ts";
import type { FsCall, Handle, StorageRoutine } from "../../../../../kernel/storage/io/syscall-types.ts";
import * as calls from "../../../../../kernel/storage/io/syscalls.ts";
import type { SourceImage } from "../../../../../kernel/storage/reuse/reuse-local-files.ts";
import type { VerifiedCacheMode } from "../../../../../kernel/storage/reuse/verified-files.ts";
import { createFileSystem } from "../../../../../adapters/disk/port/file-system.ts";
import {
  createSimWorld,
  entriesBelow,
  expectedEntriesOf,
  fileName,
  inDirectory,
  locationAt,
  mustRun,
  PATH,
  recoverRequest,
  runDiskRequest,
  sealTree,
  STORAGE_WORLDS,
  type StorageWorld,
  type TreeSpec,
  uploadRequestsOf,
  useFreshWorld,
  withCallObserver,
  withFailingCalls,
} from "../storage-fixtures.ts";

const UNCHANGED = { "dir/one": "first", "dir/tool": { run: "second" }, top: "third" };
const ALL_NAMES = ["one", "tool", "top"];
const OTHER_PATH = "/key/group/other" as VPath;
/** Longer than a tick of the clock from which Linux takes file times. */
const CLOCK_TICK_MS = 20;

type UploadOptions = { path?: VPath; mode?: VerifiedCacheMode; more?: TreeSpec; preparations?: number };

/** Returns a function that deploys the next version, and returns the sorted names of the unchanged files that it read. */
function createDeployer(world: StorageWorld, isFailing: (call: FsCall) => boolean = () => false) {
  const live = new Map<VPath, SourceImage>();
  let count = 0;
  return ({
    path = PATH,
    mode = "trust",
    more = {},
    preparations = 1,
  }: UploadOptions = {}): readonly string[] => {
    const treeSpec = { ...UNCHANGED, "dir/changing": `version ${++count}`, ...more };
    const sealed = sealTree(world, treeSpec);
    const place = locationAt(world, path);
    const sources = [...live.values()].toSorted((a, b) => Number(b.path === path) - Number(a.path === path));
    const upload = {
      place,
      sealed,
      stage: `s${count}`,
      mode: "replace",
      sources,
      timestamp: count * 1_000,
    } as const;
    const read: string[] = [];
    let opened = "";
    const observed = withCallObserver(withFailingCalls(world, isFailing), (call) => {
      if (call.call === "open_file") opened = call.name;
      if (call.call === "digest_blocks" && ALL_NAMES.includes(opened)) read.push(opened);
    });
    const requests = uploadRequestsOf(world, upload);
    for (let next = requests.next(); next.done !== true;) {
      let request: DiskRequest = next.value;
      if (request.kind === "prepare_stage") {
        request = { ...request, verifiedCache: mode };
        for (let nth = 1; nth < preparations; nth++) mustRun(observed, "stage", request);
      }
      if (request.kind === "commit") request = { ...request, verifiedCache: "trust" };
      const result = runDiskRequest(observed, request);
      if (!result.ok) throw new Error(`${request.kind} ${result.code}: ${result.detail}`);
      next = requests.next(result);
    }
    live.set(path, { path, image: sealed.index.image });
    expect(entriesBelow(world.tree(world.roots.images), path.slice("/key/".length))).toEqual(
      expectedEntriesOf(treeSpec),
    );
    return read.toSorted();
  };
}

describe.each(STORAGE_WORLDS.slice(0, 2))("$world", ({ world: kind, make }) => {
  const world = useFreshWorld(make);
  let deploy: ReturnType<typeof createDeployer>;
  beforeEach(() => {
    deploy = createDeployer(world);
    deploy();
  });
  afterEach(() => world.restart());

  /** Changes the live `dir/one` as another process would, and then restores its mtime. */
  async function tamper(change: (dir: Handle) => StorageRoutine<void>): Promise<void> {
    await new Promise((done) => setTimeout(done, CLOCK_TICK_MS));
    inDirectory(world, world.roots.images, "group/app/dir", function* (dir) {
      const { modifiedMs } = yield* calls.statName(dir, fileName("one"));
      yield* change(dir);
      yield* calls.using(calls.openFile(dir, fileName("one")), (file) => calls.setTimes(file, modifiedMs));
    });
  }
  const overwrite = (dir: Handle): StorageRoutine<void> =>
    calls.using(calls.openForWrite(dir, fileName("one")), (file) => calls.write(file, 0, Uint8Array.of(33)));
  const deleteReplaced = (stage: string): unknown =>
    mustRun(world, "done", { kind: "delete_old", place: locationAt(world), stage });

  async function restart(): Promise<void> {
    world.restart();
    if (kind === "real file system") Object.assign(world, { fs: await createFileSystem() });
    mustRun(world, "recovered", recoverRequest());
  }

  test("consecutive updates read no unchanged file", () => {
    expect([deploy(), deploy(), deploy()]).toEqual([[], [], []]);
    expect(world.openHandles()).toBe(0);
  });

  test("deleting a replaced tree does not invalidate the files that it shared", () => {
    deploy();
    deleteReplaced("s2");
    expect(deploy()).toEqual([]);
  });

  test("paths that share files are updated in turn without reading them", () => {
    const turns = [OTHER_PATH, PATH, OTHER_PATH, PATH].map((path) => deploy({ path }));
    expect(turns).toEqual([[], [], [], []]);
  });

  test("a stage that is prepared twice does not read its links", () => {
    expect(deploy({ preparations: 2 })).toEqual([]);
  });

  test("an update replaces a file that was edited in place and kept its size and mtime", async () => {
    await tamper(overwrite);
    expect(deploy()).not.toContain("top");
  });

  test("deleting a replaced tree does not hide an earlier edit of a shared file", async () => {
    deploy();
    await tamper(overwrite);
    deleteReplaced("s2");
    deploy();
  });

  test("an update replaces a file that was swapped for another verified file", async () => {
    deploy({ more: { "dir/twin": "fifth" } });
    await tamper((dir) => calls.rename(dir, fileName("twin"), dir, fileName("one"), "replace"));
    deploy();
  });

  test("a file that was only touched is read once, and is then trusted again", async () => {
    await tamper(() => calls.checkpoint());
    expect([deploy(), deploy()]).toEqual([["one"], []]);
  });

  test("an update that suspects damage reads each file once", () => {
    expect(deploy({ mode: "refresh" })).toEqual(ALL_NAMES);
  });

  test("the records survive a clean shutdown, and an edit during the downtime is repaired", async () => {
    mustRun(world, "done", { kind: "mark_clean" });
    await tamper(overwrite);
    await restart();
    expect(deploy().filter((name) => name !== "one")).toEqual([]);
  });

  test("after a crash, the first update reads each file once", async () => {
    await restart();
    expect([deploy(), deploy()]).toEqual([ALL_NAMES, []]);
  });
});

test("a file in which bit rot was found loses its record, so that other paths do not link it either", () => {
  const world = createSimWorld("weak");
  const deploy = createDeployer(world);
  deploy();
  deploy({ path: OTHER_PATH });
  world.disk.damage(world.roots.images, 0, () => 0, "rot", "group/app/top");
  deploy({ mode: "refresh" });
  deploy({ path: OTHER_PATH });
});

test("an update of one small file reads the indexes of only a few of many earlier versions", () => {
  const world = createSimWorld("weak");
  const longNames = Array.from({ length: 100 }, (_, at) => [`links/${at}`, { to: "x".repeat(1_000) }]);
  const more: TreeSpec = Object.fromEntries(longNames);
  const indexesRead = new Set<string>();
  const deploy = createDeployer(world, (call) => {
    if (call.call === "open_file" && call.name.endsWith(".ds1")) indexesRead.add(call.name);
    return false;
  });
  for (let version = 0; version < 7; version++) {
    indexesRead.clear();
    deploy({ path: `/key/group/v${version}` as VPath, more });
  }
  expect(indexesRead.size).toBe(4); // Its own, and three of 100 kB that exceed the budget of 256 KiB.
});

test.each(["inspect_names", "link_names", "record_verified", "set_times_names"])(
  "an update falls back to single files when %s fails",
  (failing) => {
    const world = createSimWorld("weak");
    const deploy = createDeployer(world, ({ call }) => call === failing);
    deploy();
    deploy();
    expect(world.openHandles()).toBe(0);
  },
);
