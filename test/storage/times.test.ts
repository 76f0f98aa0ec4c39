/** Modification times, by which readers notice new content: later at its path, and never those of a file that others have. */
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
const SIGNED = 2_000_000_000_000; // later than all that these tests put on a disk
const WALL = (SIGNED + 5_000) as UnixMs;
const T = SIGNED / 1_000;

type Version = {
  readonly at?: number;
  readonly wall?: UnixMs;
  readonly path?: VPath;
  readonly from?: readonly VPath[];
};

/** One server: what is at its paths, and the next version of it. */
function server(world: World) {
  const here = new Map<VPath, Sealed>();
  let count = 0;
  const stage = () => `s${(count += 1)}`;
  return {
    here,
    /** `at`: milliseconds after `SIGNED`. */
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

  test("new files have the time of the signature, to the millisecond", () => {
    const { put, timeMs } = server(world);
    put({ file: "content", empty: "", "bin/run": { run: "" } }, { at: 1_987 });
    const signed = SIGNED + 1_987;
    expect(["file", "empty", "bin/run", ""].map((name) => timeMs(name))).toEqual(Array(4).fill(signed));
    put({ file: "other" }, { at: 1_999 });
    expect([timeMs("file"), timeMs("")]).toEqual([SIGNED + 2_000, SIGNED + 2_000]); // a later second
    put({ file: "third" }, { at: 3_210 });
    expect([timeMs("file"), timeMs("")]).toEqual([SIGNED + 3_210, SIGNED + 3_210]);
  });

  test("content that changes gets a later time, also within one second; what stays is the same file", () => {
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

  test("content that comes back, by itself or from another image, brings no older time", () => {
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

  test("a file of another image is linked where its time is later, and where nothing was before", () => {
    const { put, time, inode } = server(world);
    put({ file: "a" });
    put({ file: "b" }, { path: BESIDE, at: 7_000 });
    put({ file: "b" }, { at: 8_000, from: [BESIDE] });
    expect([inode("file"), time("file")]).toEqual([inode("file", BESIDE), T + 7]);
    const third = "/key/group/third" as VPath;
    put({ moved: "b" }, { path: third, at: 9_000, from: [PATH] });
    expect([inode("moved", third), time("moved", third)]).toEqual([inode("file"), T + 7]);
  });

  test("a mode that changes alone makes a file of its own", () => {
    const { put, time, inode } = server(world);
    put({ file: "a" });
    put({ file: "a" }, { path: BESIDE, from: [PATH] });
    put({ file: { run: "a" } }, { at: 1 });
    expect([time("file"), time("file", BESIDE)]).toEqual([T + 1, T]);
    expect(inode("file")).not.toBe(inode("file", BESIDE));
  });

  test("a removed image that comes back is later than it was", () => {
    const { put, time, here } = server(world);
    put({ file: "a" });
    put({ file: "b" }, { at: 1 });
    const image = here.get(PATH)?.index.image;
    if (image === undefined) throw new Error("nothing there");
    const place = placeAt(world);
    done(world, "done", { kind: "remove", place, floor: { timestamp: SIGNED + 1, image }, stage: "gone" });
    here.delete(PATH);
    put({ file: "c" }, { at: 2 });
    expect(time("file")).toBe(T + 2);
  });

  test("a file that another program has changed is replaced by a later one", () => {
    const { put, time } = server(world);
    put({ file: "a" });
    setTime(world, "file", T + 30);
    put({ file: "b", more: "c" }, { at: 1 });
    expect([time("file"), time("more"), time("")]).toEqual([T + 31, T + 1, T + 31]);
    put({ more: "d" }, { at: 2 });
    expect(time("more")).toBe(T + 32);
  });

  test("a clock of a client that is ahead counts for a minute at most", () => {
    const { put, time } = server(world);
    put({ file: "a" }, { at: 200_000 });
    expect(time("file")).toBe(WALL / 1_000 + 60);
  });
});

test("a commit waits for the clock when versions come faster than its seconds", () => {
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

test("after a clock was set back new content is later all the same, unless that was far", () => {
  const { put, time } = server(simWorld("weak"));
  put({ file: "a" });
  put({ file: "b" }, { at: 1, wall: (SIGNED - 300_000) as UnixMs });
  expect(time("file")).toBe(T + 1);
  put({ file: "c" }, { at: 2, wall: (SIGNED - 3_600_000) as UnixMs });
  expect(time("file")).toBe(T - 3_600 + 60);
});

test("data from before files had times stays as it is, and is linked", () => {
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
