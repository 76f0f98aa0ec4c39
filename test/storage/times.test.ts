/**
 * Tests the modification times that a commit assigns. Readers use them to detect new content, so they must increase at
 * each path, and a file that another image shares must never be modified.
 */
import { describe, expect, test } from "vitest";
import { type UnixMs, type VPath, nameOf } from "../../kernel/ids.ts";
import type { FileStat } from "../../kernel/storage/call.ts";
import * as calls from "../../kernel/storage/calls.ts";
import {
  codeOf,
  done,
  fileName,
  freshWorld,
  type Garden,
  inFolder,
  PATH,
  placeAt,
  restarted,
  run,
  type Sealed,
  sealedOf,
  simWorld,
  upload,
  upToCommit,
  type World,
  worlds,
} from "./world.ts";

const BESIDE = "/key/group/beside" as VPath;
const SIGNED = 2_000_000_000_000; // later than any real time on the test's disk
const WALL = (SIGNED + 5_000) as UnixMs;
const T = SIGNED / 1_000;

type Version = {
  readonly at?: number;
  readonly wall?: UnixMs;
  readonly path?: VPath;
  readonly from?: readonly VPath[];
};

/** Returns a fake server that tracks the image at each path and uploads new versions. */
function server(world: World) {
  const here = new Map<VPath, Sealed>();
  let count = 0;
  const stage = () => `s${(count += 1)}`;
  return {
    here,
    /** Uploads a version. `at` is its signing time in milliseconds after `SIGNED`. */
    put: (garden: Garden, { at = 0, wall = WALL, path = PATH, from = [] }: Version = {}): void => {
      const sealed = sealedOf(world, garden);
      const sources = [path, ...from].flatMap((each) => {
        const image = here.get(each)?.index.image;
        return image === undefined ? [] : [{ path: each, image }];
      });
      const mode = here.has(path) ? ("replace" as const) : ("append" as const);
      const place = placeAt(world, path);
      upload(world, { place, sealed, stage: stage(), mode, sources, timestamp: SIGNED + at, wall });
      here.set(path, sealed);
    },
    time: (name: string, path = PATH) => statOf(world, name, path).modified,
    timeMs: (name: string, path = PATH) => statOf(world, name, path).modifiedMs,
    inode: (name: string, path = PATH) => statOf(world, name, path).identity,
  };
}

function statOf(world: World, name: string, path: VPath): FileStat {
  const parts = ["group", nameOf(path), ...name.split("/")].filter((part) => part !== "");
  const own = fileName(parts.pop() ?? "");
  return inFolder(world, world.roots.images, parts.join("/"), (dir) => calls.statName(dir, own));
}

describe.each(worlds)("$world", ({ make }) => {
  const world = freshWorld(make);

  test("gives new files the signing time, with millisecond precision", () => {
    const { put, timeMs } = server(world);
    put({ file: "content", empty: "", "bin/run": { run: "" } }, { at: 1_987 });
    const signed = SIGNED + 1_987;
    expect(["file", "empty", "bin/run", ""].map((name) => timeMs(name))).toEqual(Array(4).fill(signed));
    put({ file: "other" }, { at: 1_999 });
    expect([timeMs("file"), timeMs("")]).toEqual([SIGNED + 2_000, SIGNED + 2_000]); // rounded up to the next second
    put({ file: "third" }, { at: 3_210 });
    expect([timeMs("file"), timeMs("")]).toEqual([SIGNED + 3_210, SIGNED + 3_210]);
  });

  test("gives changed files a later mtime even within one second, and keeps the inodes of unchanged files", () => {
    const { put, time, inode } = server(world);
    put({ file: "one", same: "same", empty: "", "in/same": "too", "in/file": "one" });
    const before = ["same", "empty", "in/same"].map((name) => inode(name));
    put({ file: "two", same: "same", empty: "", "in/same": "too", "in/file": "two" }, { at: 1 });
    expect(["file", "in/file"].map((name) => time(name))).toEqual([T + 1, T + 1]);
    expect(["same", "empty", "in/same"].map((name) => time(name))).toEqual([T, T, T]);
    expect(["same", "empty", "in/same"].map((name) => inode(name))).toEqual(before);
    put({ file: "three" }, { at: 9_000 });
    expect(time("file")).toBe(T + 9);
  });

  test("never moves the mtime backwards when earlier content returns or comes from another image", () => {
    const { put, time } = server(world);
    put({ file: "a", empty: "" });
    put({ file: "a", other: "b" }, { path: BESIDE });
    put({ file: "b", empty: "no" }, { at: 1 });
    put({ file: "a", empty: "" }, { at: 2, from: [BESIDE] });
    expect([time("file"), time("empty")]).toEqual([T + 2, T + 2]);
    put({ other: "no file" }, { at: 3, from: [BESIDE] });
    put({ file: "b" }, { at: 4, from: [BESIDE] });
    expect(time("file")).toBe(T + 4);
    expect([time("file", BESIDE), time("other", BESIDE)]).toEqual([T, T]);
  });

  test("links a file from another image if its mtime is later or the path is new", () => {
    const { put, time, inode } = server(world);
    put({ file: "a" });
    put({ file: "b" }, { path: BESIDE, at: 7_000 });
    put({ file: "b" }, { at: 8_000, from: [BESIDE] });
    expect([inode("file"), time("file")]).toEqual([inode("file", BESIDE), T + 7]);
    const third = "/key/group/third" as VPath;
    put({ moved: "b" }, { path: third, at: 9_000, from: [PATH] });
    expect([inode("moved", third), time("moved", third)]).toEqual([inode("file"), T + 7]);
  });

  test("creates a new inode when only the mode changes", () => {
    const { put, time, inode } = server(world);
    put({ file: "a" });
    put({ file: "a" }, { path: BESIDE, from: [PATH] });
    put({ file: { run: "a" } }, { at: 1 });
    expect([time("file"), time("file", BESIDE)]).toEqual([T + 1, T]);
    expect(inode("file")).not.toBe(inode("file", BESIDE));
  });

  test("keeps mtimes increasing when an image is removed and uploaded again", () => {
    const { put, time, here } = server(world);
    put({ file: "a" });
    put({ file: "b" }, { at: 1 });
    const image = here.get(PATH)?.index.image;
    if (image === undefined) throw new Error("no image was committed");
    const place = placeAt(world);
    done(world, "done", { kind: "remove", place, floor: { timestamp: SIGNED + 1, image }, stage: "gone" });
    here.delete(PATH);
    put({ file: "c" }, { at: 2 });
    expect(time("file")).toBe(T + 2);
  });

  test("uses a later mtime than one that another process set on the previous file", () => {
    const { put, time } = server(world);
    put({ file: "a" });
    setTime(world, "file", T + 30);
    put({ file: "b", more: "c" }, { at: 1 });
    expect([time("file"), time("more"), time("")]).toEqual([T + 31, T + 1, T + 31]);
    put({ more: "d" }, { at: 2 });
    expect(time("more")).toBe(T + 32);
  });

  test("caps the mtime at one minute ahead when the client's clock is fast", () => {
    const { put, time } = server(world);
    put({ file: "a" }, { at: 200_000 });
    expect(time("file")).toBe(WALL / 1_000 + 60);
  });
});

test("a commit fails with clock_behind when the next mtime would be more than a minute ahead", () => {
  const world = simWorld("weak");
  const { put, time, here } = server(world);
  put({ file: "a" }, { at: 200_000 });
  const sealed = sealedOf(world, { file: "b" });
  const commit = upToCommit(world, {
    sealed,
    stage: "next",
    mode: "replace",
    timestamp: SIGNED + 200_001,
    wall: WALL,
  });
  expect(codeOf(run(world, commit))).toBe("clock_behind");
  expect(codeOf(run(world, { ...commit, again: true, wall: (WALL + 1_000) as UnixMs }))).toBe("fine");
  here.set(PATH, sealed);
  expect(time("file")).toBe(WALL / 1_000 + 61);
});

test("keeps mtimes increasing after a small backward clock step, but not after a large one", () => {
  const { put, time } = server(simWorld("weak"));
  put({ file: "a" });
  put({ file: "b" }, { at: 1, wall: (SIGNED - 300_000) as UnixMs });
  expect(time("file")).toBe(T + 1);
  put({ file: "c" }, { at: 2, wall: (SIGNED - 3_600_000) as UnixMs });
  expect(time("file")).toBe(T - 3_600 + 60);
});

test("links an unchanged file from an older release without changing its mtime", () => {
  const world = simWorld("weak");
  const { put, time, inode } = server(world);
  put({ file: "a", same: "same" });
  for (const name of ["file", "same"]) setTime(world, name, 1);
  restarted(world);
  expect(time("same")).toBe(1);
  const before = inode("same");
  put({ file: "b", same: "same" }, { at: 5_000 });
  expect([time("file"), time("same"), inode("same")]).toEqual([T + 5, 1, before]);
});

function setTime(world: World, name: string, seconds: number): void {
  inFolder(world, world.roots.images, "group/app", (dir) =>
    calls.using(calls.openFile(dir, fileName(name)), (file) => calls.setTimes(file, seconds * 1_000)),
  );
}
