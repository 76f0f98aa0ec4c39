/**
 * Tests building a new version from a spare tree: which entries are moved, which are recreated, and which fall back to
 * linking or downloading.
 */
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import type { FsCall, Handle, StorageRoutine } from "../../../../../kernel/storage/io/syscall-types.ts";
import * as calls from "../../../../../kernel/storage/io/syscalls.ts";
import {
  type FileGenerations,
  NOTHING_INHERITED,
  type SpareTree,
} from "../../../../../kernel/storage/reuse/file-generations.ts";
import type { DiskRequest } from "../../../../../kernel/storage/disk-requests.ts";
import {
  adoptRequest,
  entriesBelow,
  mustRun,
  withFailingCalls,
  fileName,
  useFreshWorld,
  type TreeSpec,
  expectedEntriesOf,
  inDirectory,
  PATH,
  locationAt,
  recoverRequest,
  uploadRequestsOf,
  runDiskRequest,
  type SealedSource,
  sealTree,
  signedStateOf,
  runUpload,
  withCallObserver,
  STORAGE_WORLDS,
} from "../storage-fixtures.ts";

const BASE: TreeSpec = {
  top: "top",
  "one/changed": "A",
  "one/same": "same in one",
  "one/empty": "",
  "one/link": { to: "same" },
  "one/inner/same": "same in inner",
  "two/same": "same in two",
  "two/deep/same": "same in deep",
  "two/nothing": null,
};
const withChangedFile = (text: string): TreeSpec => ({ ...BASE, "one/changed": text });
const without = (treeSpec: TreeSpec, name: string): TreeSpec =>
  Object.fromEntries(Object.entries(treeSpec).filter(([each]) => each !== name));

describe.each(STORAGE_WORLDS.slice(0, 2))("$world", ({ make }) => {
  const world = useFreshWorld(make);
  let versions: { readonly sealed: SealedSource; readonly descent: FileGenerations }[];
  /** File-system calls of the last upload. `isFailing` selects calls that fail. */
  let recordedCalls: FsCall[];
  let isFailing: (call: FsCall) => boolean;
  beforeEach(() => {
    versions = [];
    isFailing = () => false;
  });
  afterEach(() => expect(world.openHandles()).toBe(0));

  function present() {
    const last = versions.at(-1);
    return last === undefined ? null : { image: last.sealed.index.image, ages: last.descent.ages };
  }

  /**
   * Returns the spare tree of a version, counted from 0. A replaced tree is named after the stage of the next version.
   */
  function spareOf(version: number): SpareTree {
    const stamps = versions[version]?.descent.stamps ?? new Float64Array(0);
    return { stage: `s${version + 1}`, behind: versions.length - 1 - version, stamps };
  }

  function retainFirstVersion(): void {
    const state = signedStateOf(versions[0]!.sealed.index.image, 8);
    mustRun(world, "done", {
      kind: "keep_version",
      place: locationAt(world),
      stage: "s1",
      state,
      isTakenBack: false,
    });
  }

  function trimSpare(version: number): SpareTree {
    const spare = spareOf(version);
    const request = {
      kind: "trim_spare",
      place: locationAt(world),
      spare,
      present: present(),
    } as DiskRequest;
    return { ...spare, stamps: mustRun(world, "trimmed", request).stamps };
  }

  function uploadVersion(treeSpec: TreeSpec, spare: SpareTree | null = null, usesCache = false): void {
    const sealed = sealTree(world, treeSpec);
    const before = present();
    const sources = before === null ? [] : [{ path: PATH, image: before.image }];
    const nth = versions.length;
    const uploadSpec = {
      place: locationAt(world),
      sealed,
      stage: `s${nth}`,
      mode: "replace",
      sources,
    } as const;
    const requests = uploadRequestsOf(world, { ...uploadSpec, timestamp: 8 + nth });
    recordedCalls = [];
    const busy = withCallObserver(
      withFailingCalls(world, isFailing, "busy"),
      (call) => void recordedCalls.push(call),
    );
    let inherited = NOTHING_INHERITED;
    for (let next = requests.next(); next.done !== true;) {
      let request = next.value;
      if (request.kind === "prepare_stage" && before !== null)
        request = { ...request, heritage: { present: before, spare } };
      if (request.kind === "commit") request = { ...request, inherited };
      if (usesCache && (request.kind === "prepare_stage" || request.kind === "commit"))
        request = { ...request, verifiedCache: "trust" };
      const result = runDiskRequest(request.kind === "read_source" ? world : busy, request);
      if (!result.ok) throw new Error(`${request.kind} ${result.code}: ${result.detail}`);
      if (result.value.kind === "stage") inherited = result.value.inherited ?? inherited;
      if (result.value.kind === "committed") versions.push({ sealed, descent: result.value.descent });
      next = requests.next(result);
    }
    expect(tree("app")).toEqual(expectedEntriesOf(treeSpec));
  }

  const at = <T>(path: string, use: (dir: Handle) => StorageRoutine<T>): T =>
    inDirectory(world, world.roots.images, `group/${path}`, use);
  const tree = (name: string) => entriesBelow(world.tree(world.roots.images), `group/${name}`);
  const statEntry = (directory: string, name: string) =>
    at(directory, (dir) => calls.statName(dir, fileName(name)));
  const inodeOf = (directory: string): string => at(directory, calls.stat).identity;
  const namesPassedTo = (kind: FsCall["call"]): readonly string[] =>
    recordedCalls.flatMap((call) =>
      call.call !== kind ? [] : "name" in call ? call.name : "from" in call ? call.from : [],
    );
  const write = (open: typeof calls.createFile, directory: string, name: string): void =>
    at(directory, (dir) =>
      calls.using(open(dir, fileName(name)), (file) => calls.write(file, 0, Uint8Array.of(33))),
    );

  test("recycling a spare tree moves each unchanged directory into the stage whole, without opening its files", () => {
    uploadVersion(withChangedFile("A"));
    const first = ["app", "app/one", "app/one/inner", "app/two"].map(inodeOf);
    uploadVersion(withChangedFile("B"));
    uploadVersion(withChangedFile("C"), trimSpare(0));
    const isSame = ["app", "app/one", "app/one/inner", "app/two"].map(
      (each, nth) => inodeOf(each) === first[nth],
    );
    expect(isSame).toEqual([false, false, true, true]);
    expect(namesPassedTo("rename").slice(2, 8)).toEqual(["top", "empty", "link", "same", "inner", "two"]);
    expect(namesPassedTo("open_file").filter((name) => ["top", "same", "empty"].includes(name))).toEqual([]);
    expect([...tree(".tmp.app.s1").keys()]).toEqual(["one"]);
    expect(tree(".tmp.app.s2")).toEqual(expectedEntriesOf(withChangedFile("B")));
  });

  test("recycling spare trees keeps the inode of an unchanged directory across several versions", () => {
    uploadVersion(withChangedFile("A"));
    const two = inodeOf("app/two");
    uploadVersion(withChangedFile("B"));
    for (const [nth, text] of ["C", "D", "E"].entries()) uploadVersion(withChangedFile(text), trimSpare(nth));
    expect(inodeOf("app/two")).toBe(two);
  });

  test("trimming a replaced tree into a spare tree leaves only the files that the current version also has", () => {
    uploadVersion({
      ...BASE,
      "gone/secret": "secret",
      "two/secret": "secret",
      either: "file",
      "other/file": "file",
    });
    uploadVersion({ ...withChangedFile("B"), "either/file": "file", other: "file" });
    trimSpare(0);
    expect(tree(".tmp.app.s1")).toEqual(expectedEntriesOf(without(BASE, "one/changed")));
  });

  test.each([
    ["a removed file", without(BASE, "two/same")],
    ["a removed directory", without(BASE, "two/nothing")],
    ["a renamed file", { ...without(BASE, "two/same"), "two/other": "same in two" }],
    ["a file with a new mode", { ...BASE, "two/deep/same": { run: "same in deep" } }],
    ["a file in place of a directory", { ...BASE, "two/nothing": "" }],
  ])(
    "recycling a spare tree recreates the directories affected by %s in any version since that tree",
    (_, treeSpec) => {
      uploadVersion(BASE);
      uploadVersion(withChangedFile("B"));
      const inodes = [inodeOf(".tmp.app.s1/two"), inodeOf("app/two")];
      uploadVersion(treeSpec, spareOf(0));
      expect(inodes).not.toContain(inodeOf("app/two"));
      uploadVersion({ ...treeSpec, top: "other" }, trimSpare(1));
      expect(inodes).not.toContain(inodeOf("app/two"));
    },
  );

  test("a file that changes from A to B and back gets a later mtime each time, even with an older spare tree", () => {
    const times = [withChangedFile("A"), withChangedFile("B"), withChangedFile("A")].map((treeSpec) => {
      uploadVersion(treeSpec);
      return statEntry("app/one", "changed").modified;
    });
    uploadVersion({ ...withChangedFile("A"), top: "other" }, spareOf(0));
    expect(times).toEqual([...new Set(times)].toSorted((a, b) => a - b));
    expect(statEntry("app/one", "changed").modified).toBe(times[2]);
  });

  test("with the verified-file cache, recycling keeps the records of the files that it moves", () => {
    uploadVersion(withChangedFile("A"), null, true);
    const first = inodeOf("app/two");
    uploadVersion(withChangedFile("B"), null, true);
    uploadVersion(withChangedFile("C"), trimSpare(0), true);
    expect(inodeOf("app/two")).toBe(first);
    uploadVersion(withChangedFile("D"), null, true);
    expect(namesPassedTo("open_file").filter((name) => ["top", "same"].includes(name))).toEqual([]);
  });

  test.each(["two/deep/same", "one/same", "one/empty", "top"])(
    "with the verified-file cache, recycling leaves behind the edited file %s",
    (path) => {
      uploadVersion(withChangedFile("A"), null, true);
      const first = inodeOf("app/one/inner");
      uploadVersion(withChangedFile("B"), null, true);
      const spare = trimSpare(0);
      const parts = `app/${path}`.split("/");
      write(calls.openForWrite, parts.slice(0, -1).join("/"), parts.at(-1) ?? "");
      uploadVersion(withChangedFile("C"), spare, true);
      expect(inodeOf("app/one/inner")).toBe(first);
    },
  );

  test("recycling a spare tree does not bring back a corrupted file that a later version downloaded again", () => {
    uploadVersion(withChangedFile("A"));
    write(calls.openForWrite, "app/two/deep", "same");
    uploadVersion(withChangedFile("B"));
    uploadVersion(withChangedFile("C"), spareOf(0));
  });

  test.each(["two", "two/deep", "one"])(
    "recycling a spare tree does not carry over an entry that another process added to its directory %s",
    (directory) => {
      uploadVersion(withChangedFile("A"));
      uploadVersion(withChangedFile("B"));
      const spare = trimSpare(0);
      // Linux timestamps advance only every few milliseconds, so write until the directory's mtime changes.
      const before = at(`.tmp.app.s1/${directory}`, calls.stat).modifiedMs;
      for (let nth = 0; at(`.tmp.app.s1/${directory}`, calls.stat).modifiedMs === before; nth++)
        write(calls.createFile, `.tmp.app.s1/${directory}`, `cache${nth}`);
      uploadVersion(withChangedFile("C"), spare);
    },
  );

  test("recycling a spare tree does not reuse a file that another process has replaced in it", () => {
    uploadVersion(withChangedFile("A"));
    uploadVersion(withChangedFile("B"));
    at(".tmp.app.s1/one", (dir) => calls.unlink(dir, fileName("same")));
    write(calls.createFile, ".tmp.app.s1/one", "same");
    uploadVersion(withChangedFile("C"), trimSpare(0));
  });

  test("a stage falls back to hard links when an entry cannot be moved out of the spare tree, or that tree is gone", () => {
    uploadVersion(withChangedFile("A"));
    uploadVersion(withChangedFile("B"));
    isFailing = (call) => call.call === "rename" && ["two", "same"].includes(call.from);
    uploadVersion(withChangedFile("C"), trimSpare(0));
    expect(namesPassedTo("link").filter((name) => name === "same")).toHaveLength(2);
    mustRun(world, "done", { kind: "delete_old", place: locationAt(world), stage: "s2" });
    uploadVersion(withChangedFile("D"), spareOf(1));
  });

  test.each([
    ["its record cannot be deleted", "unlink"],
    ["its mount points are unknown", "list_mounts"],
  ])("takes nothing from a retained tree if %s", (_, failing) => {
    uploadVersion(withChangedFile("A"));
    uploadVersion(withChangedFile("B"));
    retainFirstVersion();
    let hasFailed = false;
    isFailing = (call) =>
      !hasFailed && (hasFailed = call.call === failing && (!("name" in call) || call.name.includes("s1")));
    uploadVersion(withChangedFile("C"), spareOf(0));
    expect(tree(".tmp.app.s1")).toEqual(expectedEntriesOf(BASE));
  });

  test("trimming deletes the record first, and opens only the directories that have changed", () => {
    uploadVersion(withChangedFile("A"));
    uploadVersion(withChangedFile("B"));
    retainFirstVersion();
    recordedCalls = [];
    const request = { kind: "trim_spare", place: locationAt(world), spare: spareOf(0), present: present() };
    mustRun(
      withCallObserver(world, (call) => void recordedCalls.push(call)),
      "trimmed",
      request as DiskRequest,
    );
    expect(namesPassedTo("unlink")).toEqual([expect.stringContaining("s1"), "changed"]);
    expect(namesPassedTo("open_directory").filter((name) => /^(one|two|inner)$/.test(name))).toEqual(["one"]);
  });

  test("recycles the directories that follow a new one", () => {
    uploadVersion(withChangedFile("A"));
    const two = inodeOf("app/two");
    uploadVersion({ ...BASE, "new/file": "B" });
    uploadVersion({ ...BASE, "new/file": "C" }, trimSpare(0));
    expect(inodeOf("app/two")).toBe(two);
  });

  test("a stage built from a spare tree tests for file name collisions only in directories that have changed", () => {
    const colliding = { "two/Name": "1", "two/name": "2" };
    uploadVersion({ ...withChangedFile("A"), ...colliding });
    uploadVersion({ ...withChangedFile("B"), ...colliding });
    expect(namesPassedTo("create_file")).not.toContain("Name");
    uploadVersion({ ...withChangedFile("B"), ...colliding, "two/NAME": "3" }, trimSpare(0));
    expect(namesPassedTo("create_file")).toContain("Name");
  });
});

describe.each(STORAGE_WORLDS.slice(0, 2))("startup on $world", ({ make }) => {
  const world = useFreshWorld(make);

  test("defers the deletion of a large replaced tree, and deletes a small one immediately", () => {
    const place = locationAt(world);
    for (const [nth, treeSpec] of [BASE, { small: "small" }, BASE].entries())
      runUpload(world, {
        place,
        sealed: sealTree(world, treeSpec),
        stage: `s${nth}`,
        mode: "replace",
        timestamp: 8 + nth,
      });
    world.restart();
    mustRun(world, "recovered", recoverRequest());
    const leftOver = (leftEntriesMin: number) =>
      mustRun(world, "adopted", { ...adoptRequest(world), leftEntriesMin } as DiskRequest).left;
    expect(leftOver(10)).toEqual([{ path: PATH, stage: "s1" }]);
    expect(leftOver(1)).toEqual([{ path: PATH, stage: "s1" }]);
    mustRun(world, "done", { kind: "delete_old", place, stage: "s1" });
    expect(leftOver(1)).toBeUndefined();
  });
});
