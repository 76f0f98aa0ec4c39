/**
 * Tests the modification times that a commit assigns. Readers use them to detect new content, so they must increase at
 * each path, and a file that another image shares must never be modified.
 */
import { describe, expect, test } from "vitest";
import { type UnixMs, type VPath, nameOf } from "../../../../../kernel/core/model/ids.ts";
import type { FileStat } from "../../../../../kernel/storage/io/syscall-types.ts";
import * as calls from "../../../../../kernel/storage/io/syscalls.ts";
import {
  resultCodeOf,
  mustRun,
  fileName,
  useFreshWorld,
  type TreeSpec,
  inDirectory,
  PATH,
  locationAt,
  restartAndRecover,
  runDiskRequest,
  type SealedSource,
  sealTree,
  createSimWorld,
  runUpload,
  uploadUntilCommit,
  type StorageWorld,
  STORAGE_WORLDS,
} from "../storage-fixtures.ts";

const SIBLING_PATH = "/key/group/beside" as VPath;
const SIGNED_AT_MS = 2_000_000_000_000; // later than any real time on the test's disk
const WALL_CLOCK_MS = (SIGNED_AT_MS + 5_000) as UnixMs;
const SIGNED_AT_SECONDS = SIGNED_AT_MS / 1_000;

type VersionOptions = {
  readonly at?: number;
  readonly step?: number;
  readonly wall?: UnixMs;
  readonly path?: VPath;
  readonly from?: readonly VPath[];
};

/** Returns a fake server that tracks the image at each path and uploads new versions. */
function createFakeServer(world: StorageWorld) {
  const here = new Map<VPath, SealedSource>();
  let count = 0;
  const stage = () => `s${(count += 1)}`;
  return {
    here,
    /** Uploads a version. `at` is its signing time in milliseconds after `SIGNED_AT_MS`. */
    put: (
      treeSpec: TreeSpec,
      { at = 0, step = 1_000, wall = WALL_CLOCK_MS, path = PATH, from = [] }: VersionOptions = {},
    ): void => {
      const sealed = sealTree(world, treeSpec);
      const sources = [path, ...from].flatMap((each) => {
        const image = here.get(each)?.index.image;
        return image === undefined ? [] : [{ path: each, image }];
      });
      const mode = here.has(path) ? ("replace" as const) : ("append" as const);
      const place = locationAt(world, path);
      runUpload(world, {
        place,
        sealed,
        stage: stage(),
        mode,
        sources,
        timestamp: SIGNED_AT_MS + at,
        wall,
        mtimeStepMs: step,
      });
      here.set(path, sealed);
    },
    time: (name: string, path = PATH) => statOf(world, name, path).modified,
    timeMs: (name: string, path = PATH) => statOf(world, name, path).modifiedMs,
    inode: (name: string, path = PATH) => statOf(world, name, path).identity,
  };
}

function statOf(world: StorageWorld, name: string, path: VPath): FileStat {
  const parts = ["group", nameOf(path), ...name.split("/")].filter((part) => part !== "");
  const entryName = fileName(parts.pop() ?? "");
  return inDirectory(world, world.roots.images, parts.join("/"), (dir) => calls.statName(dir, entryName));
}

describe.each(STORAGE_WORLDS)("$world", ({ make }) => {
  const world = useFreshWorld(make);

  test("a commit sets the mtime of new files to the signing time, with millisecond precision", () => {
    const { put, timeMs } = createFakeServer(world);
    put({ file: "content", empty: "", "bin/run": { run: "" } }, { at: 1_987 });
    const signed = SIGNED_AT_MS + 1_987;
    expect(["file", "empty", "bin/run", ""].map((name) => timeMs(name))).toEqual(Array(4).fill(signed));
    put({ file: "other" }, { at: 1_999 });
    expect([timeMs("file"), timeMs("")]).toEqual([SIGNED_AT_MS + 2_000, SIGNED_AT_MS + 2_000]); // rounded up to the next second
    put({ file: "third" }, { at: 3_210 });
    expect([timeMs("file"), timeMs("")]).toEqual([SIGNED_AT_MS + 3_210, SIGNED_AT_MS + 3_210]);
  });

  test("a commit gives changed files a later mtime even when two versions are signed within one second", () => {
    const { put, time, inode } = createFakeServer(world);
    put({ file: "one", same: "same", empty: "", "in/same": "too", "in/file": "one" });
    const before = ["same", "empty", "in/same"].map((name) => inode(name));
    put({ file: "two", same: "same", empty: "", "in/same": "too", "in/file": "two" }, { at: 1 });
    expect(["file", "in/file"].map((name) => time(name))).toEqual([
      SIGNED_AT_SECONDS + 1,
      SIGNED_AT_SECONDS + 1,
    ]);
    expect(["same", "empty", "in/same"].map((name) => time(name))).toEqual([
      SIGNED_AT_SECONDS,
      SIGNED_AT_SECONDS,
      SIGNED_AT_SECONDS,
    ]);
    expect(["same", "empty", "in/same"].map((name) => inode(name))).toEqual(before);
    put({ file: "three" }, { at: 9_000 });
    expect(time("file")).toBe(SIGNED_AT_SECONDS + 9);
  });

  test("a file's mtime increases even when its new content comes from an earlier version or from another image", () => {
    const { put, time } = createFakeServer(world);
    put({ file: "a", empty: "" });
    put({ file: "a", other: "b" }, { path: SIBLING_PATH });
    put({ file: "b", empty: "no" }, { at: 1 });
    put({ file: "a", empty: "" }, { at: 2, from: [SIBLING_PATH] });
    expect([time("file"), time("empty")]).toEqual([SIGNED_AT_SECONDS + 2, SIGNED_AT_SECONDS + 2]);
    put({ other: "no file" }, { at: 3, from: [SIBLING_PATH] });
    put({ file: "b" }, { at: 4, from: [SIBLING_PATH] });
    expect(time("file")).toBe(SIGNED_AT_SECONDS + 4);
    expect([time("file", SIBLING_PATH), time("other", SIBLING_PATH)]).toEqual([
      SIGNED_AT_SECONDS,
      SIGNED_AT_SECONDS,
    ]);
  });

  test("a commit hard-links a file from another image if that file is newer than the one it replaces, or replaces nothing", () => {
    const { put, time, inode } = createFakeServer(world);
    put({ file: "a" });
    put({ file: "b" }, { path: SIBLING_PATH, at: 7_000 });
    put({ file: "b" }, { at: 8_000, from: [SIBLING_PATH] });
    expect([inode("file"), time("file")]).toEqual([inode("file", SIBLING_PATH), SIGNED_AT_SECONDS + 7]);
    const third = "/key/group/third" as VPath;
    put({ moved: "b" }, { path: third, at: 9_000, from: [PATH] });
    expect([inode("moved", third), time("moved", third)]).toEqual([inode("file"), SIGNED_AT_SECONDS + 7]);
  });

  test("a step of 1 ms dates versions within one second, and switching back moves to the next second", () => {
    const { put, timeMs } = createFakeServer(world);
    const times = [1_000, 1, 1, 1_000].map((step, nth) => {
      put({ file: `content ${nth}`, same: "same" }, { at: 7 + nth, step });
      expect([timeMs(""), timeMs("same")]).toEqual([timeMs("file"), SIGNED_AT_MS + 7]);
      return timeMs("file") - SIGNED_AT_MS;
    });
    expect(times).toEqual([7, 8, 9, 1_000]);
  });

  test("a commit creates a new inode for a file when only its executable bit changes", () => {
    const { put, time, inode } = createFakeServer(world);
    put({ file: "a" });
    put({ file: "a" }, { path: SIBLING_PATH, from: [PATH] });
    put({ file: { run: "a" } }, { at: 1 });
    expect([time("file"), time("file", SIBLING_PATH)]).toEqual([SIGNED_AT_SECONDS + 1, SIGNED_AT_SECONDS]);
    expect(inode("file")).not.toBe(inode("file", SIBLING_PATH));
  });

  test("keeps mtimes increasing when an image is removed and uploaded again", () => {
    const { put, time, here } = createFakeServer(world);
    put({ file: "a" });
    put({ file: "b" }, { at: 1 });
    const image = here.get(PATH)?.index.image;
    if (image === undefined) throw new Error("no image was committed");
    const place = locationAt(world);
    mustRun(world, "done", {
      kind: "remove",
      place,
      floor: { timestamp: SIGNED_AT_MS + 1, image },
      stage: "gone",
    });
    here.delete(PATH);
    put({ file: "c" }, { at: 2 });
    expect(time("file")).toBe(SIGNED_AT_SECONDS + 2);
  });

  test("a changed file gets a later mtime than its previous version, even if another process moved that mtime forward", () => {
    const { put, time } = createFakeServer(world);
    put({ file: "a" });
    setTime(world, "file", SIGNED_AT_SECONDS + 30);
    put({ file: "b", more: "c" }, { at: 1 });
    expect([time("file"), time("more"), time("")]).toEqual([
      SIGNED_AT_SECONDS + 31,
      SIGNED_AT_SECONDS + 1,
      SIGNED_AT_SECONDS + 31,
    ]);
    put({ more: "d" }, { at: 2 });
    expect(time("more")).toBe(SIGNED_AT_SECONDS + 32);
  });

  test("a commit sets mtimes at most one minute ahead of the server's clock when the client's clock is fast", () => {
    const { put, time } = createFakeServer(world);
    put({ file: "a" }, { at: 200_000 });
    expect(time("file")).toBe(WALL_CLOCK_MS / 1_000 + 60);
  });
});

test("a commit fails with clock_behind when the next mtime would be more than a minute ahead", () => {
  const world = createSimWorld("weak");
  const { put, time, here } = createFakeServer(world);
  put({ file: "a" }, { at: 200_000 });
  const sealed = sealTree(world, { file: "b" });
  const commit = uploadUntilCommit(world, {
    sealed,
    stage: "next",
    mode: "replace",
    timestamp: SIGNED_AT_MS + 200_001,
    wall: WALL_CLOCK_MS,
  });
  expect(resultCodeOf(runDiskRequest(world, commit))).toBe("clock_behind");
  expect(resultCodeOf(runDiskRequest(world, { ...commit, wall: (WALL_CLOCK_MS + 1_000) as UnixMs }))).toBe(
    "fine",
  );
  here.set(PATH, sealed);
  expect(time("file")).toBe(WALL_CLOCK_MS / 1_000 + 61);
});

test("a step of 1 ms does not wait for the clock when the previous version is a minute ahead", () => {
  const { put, timeMs } = createFakeServer(createSimWorld("weak"));
  put({ file: "a" }, { at: 65_500 });
  put({ file: "b" }, { at: 200_000, step: 1 });
  put({ file: "c" }, { at: 200_001, step: 1 });
  expect(timeMs("file")).toBe(SIGNED_AT_MS + 65_502);
});

test("a step of 1 ms falls back to seconds on a file system that stores only those", () => {
  const world = createSimWorld("weak");
  const fs: StorageWorld["fs"] = {
    perform: (call) =>
      world.fs.perform(call.call === "set_times" ? { ...call, ms: call.ms - (call.ms % 1_000) } : call),
  };
  const { put, timeMs } = createFakeServer({ ...world, fs });
  put({ file: "a" }, { at: 7, step: 1 });
  put({ file: "b" }, { at: 9, step: 1 });
  expect(timeMs("file")).toBe(SIGNED_AT_MS + 1_000);
});

test("mtimes keep increasing after the server's clock steps back five minutes, but follow the clock after it steps back an hour", () => {
  const { put, time } = createFakeServer(createSimWorld("weak"));
  put({ file: "a" });
  put({ file: "b" }, { at: 1, wall: (SIGNED_AT_MS - 300_000) as UnixMs });
  expect(time("file")).toBe(SIGNED_AT_SECONDS + 1);
  put({ file: "c" }, { at: 2, wall: (SIGNED_AT_MS - 3_600_000) as UnixMs });
  expect(time("file")).toBe(SIGNED_AT_SECONDS - 3_600 + 60);
});

test("a commit hard-links an unchanged file that an older Ciruela release wrote, without changing its mtime", () => {
  const world = createSimWorld("weak");
  const { put, time, inode } = createFakeServer(world);
  put({ file: "a", same: "same" });
  for (const name of ["file", "same"]) setTime(world, name, 1);
  restartAndRecover(world);
  expect(time("same")).toBe(1);
  const before = inode("same");
  put({ file: "b", same: "same" }, { at: 5_000 });
  expect([time("file"), time("same"), inode("same")]).toEqual([SIGNED_AT_SECONDS + 5, 1, before]);
});

function setTime(world: StorageWorld, name: string, seconds: number): void {
  inDirectory(world, world.roots.images, "group/app", (dir) =>
    calls.using(calls.openFile(dir, fileName(name)), (file) => calls.setTimes(file, seconds * 1_000)),
  );
}
