/**
 * Tests building a new version from a spare tree: which entries are moved, which are recreated, and which fall back to
 * linking or downloading.
 */
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import type { FsCall, Handle, StorageProgram } from "../../kernel/storage/call.ts";
import * as calls from "../../kernel/storage/calls.ts";
import { type Descent, NOTHING_INHERITED, type Spare } from "../../kernel/storage/descent.ts";
import type { DiskRequest } from "../../kernel/storage/request.ts";
import {
  adoptRequest,
  below,
  done,
  failing,
  fileName,
  freshWorld,
  type Garden,
  grown,
  inFolder,
  PATH,
  placeAt,
  recoverRequest,
  requestsOf,
  run,
  type Sealed,
  sealedOf,
  upload,
  watched,
  worlds,
} from "./world.ts";

const BASE: Garden = {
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
const withOne = (text: string): Garden => ({ ...BASE, "one/changed": text });
const without = (garden: Garden, name: string): Garden =>
  Object.fromEntries(Object.entries(garden).filter(([each]) => each !== name));

describe.each(worlds.slice(0, 2))("$world", ({ make }) => {
  const world = freshWorld(make);
  let versions: { readonly sealed: Sealed; readonly descent: Descent }[];
  /** File-system calls of the last upload. `isFailing` selects calls that fail. */
  let seen: FsCall[];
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
  function spareOf(version: number): Spare {
    const stamps = versions[version]?.descent.stamps ?? new Float64Array(0);
    return { stage: `s${version + 1}`, behind: versions.length - 1 - version, stamps };
  }

  function trimmed(version: number): Spare {
    const spare = spareOf(version);
    const request = { kind: "trim_spare", place: placeAt(world), spare, present: present() } as DiskRequest;
    return { ...spare, stamps: done(world, "trimmed", request).stamps };
  }

  function put(garden: Garden, spare: Spare | null = null): void {
    const sealed = sealedOf(world, garden);
    const before = present();
    const sources = before === null ? [] : [{ path: PATH, image: before.image }];
    const nth = versions.length;
    const asked = { place: placeAt(world), sealed, stage: `s${nth}`, mode: "replace", sources } as const;
    const requests = requestsOf(world, { ...asked, timestamp: 8 + nth });
    seen = [];
    const busy = watched(failing(world, isFailing, "busy"), (call) => void seen.push(call));
    let inherited = NOTHING_INHERITED;
    for (let next = requests.next(); next.done !== true; ) {
      let request = next.value;
      if (request.kind === "prepare_stage" && before !== null)
        request = { ...request, heritage: { present: before, spare } };
      if (request.kind === "commit") request = { ...request, inherited };
      const result = run(request.kind === "read_source" ? world : busy, request);
      if (!result.ok) throw new Error(`${request.kind} ${result.code}: ${result.detail}`);
      if (result.value.kind === "stage") inherited = result.value.inherited ?? inherited;
      if (result.value.kind === "committed") versions.push({ sealed, descent: result.value.descent });
      next = requests.next(result);
    }
    expect(tree("app")).toEqual(grown(garden));
  }

  const at = <T>(path: string, use: (dir: Handle) => StorageProgram<T>): T =>
    inFolder(world, world.roots.images, `group/${path}`, use);
  const tree = (name: string) => below(world.tree(world.roots.images), `group/${name}`);
  const look = (folder: string, name: string) => at(folder, (dir) => calls.statName(dir, fileName(name)));
  const inodeOf = (folder: string): string => at(folder, calls.stat).identity;
  const named = (kind: FsCall["call"]): readonly string[] =>
    seen.flatMap((call) =>
      call.call !== kind ? [] : "name" in call ? call.name : "from" in call ? call.from : [],
    );
  const write = (open: typeof calls.createFile, folder: string, name: string): void =>
    at(folder, (dir) =>
      calls.using(open(dir, fileName(name)), (file) => calls.write(file, 0, Uint8Array.of(33))),
    );

  test("moves an unchanged directory whole, recreates a changed one, and opens no unchanged file", () => {
    put(withOne("A"));
    const first = ["app", "app/one", "app/one/inner", "app/two"].map(inodeOf);
    put(withOne("B"));
    put(withOne("C"), trimmed(0));
    const isSame = ["app", "app/one", "app/one/inner", "app/two"].map(
      (each, nth) => inodeOf(each) === first[nth],
    );
    expect(isSame).toEqual([false, false, true, true]);
    expect(named("rename").slice(2, 8)).toEqual(["top", "empty", "link", "same", "inner", "two"]);
    expect(named("open_file").filter((name) => ["top", "same", "empty"].includes(name))).toEqual([]);
    expect([...tree(".tmp.app.s1").keys()]).toEqual(["one"]);
    expect(tree(".tmp.app.s2")).toEqual(grown(withOne("B")));
  });

  test("reuses the same unchanged directory across several versions", () => {
    put(withOne("A"));
    const two = inodeOf("app/two");
    put(withOne("B"));
    for (const [nth, text] of ["C", "D", "E"].entries()) put(withOne(text), trimmed(nth));
    expect(inodeOf("app/two")).toBe(two);
  });

  test("trimming leaves only the files that the current version also has", () => {
    put({ ...BASE, "gone/secret": "secret", "two/secret": "secret", either: "file", "other/file": "file" });
    put({ ...withOne("B"), "either/file": "file", other: "file" });
    trimmed(0);
    expect(tree(".tmp.app.s1")).toEqual(grown(without(BASE, "one/changed")));
  });

  test.each([
    ["a removed file", without(BASE, "two/same")],
    ["a removed directory", without(BASE, "two/nothing")],
    ["a renamed file", { ...without(BASE, "two/same"), "two/other": "same in two" }],
    ["a file with a new mode", { ...BASE, "two/deep/same": { run: "same in deep" } }],
    ["a file in place of a directory", { ...BASE, "two/nothing": "" }],
  ])(
    "recreates the directories affected by %s, whether in the new or an intermediate version",
    (_, garden) => {
      put(BASE);
      put(withOne("B"));
      const inodes = [inodeOf(".tmp.app.s1/two"), inodeOf("app/two")];
      put(garden, spareOf(0));
      expect(inodes).not.toContain(inodeOf("app/two"));
      put({ ...garden, top: "other" }, trimmed(1));
      expect(inodes).not.toContain(inodeOf("app/two"));
    },
  );

  test("a file that changes from A to B and back gets a later mtime each time, even with an older spare tree", () => {
    const times = [withOne("A"), withOne("B"), withOne("A")].map((garden) => {
      put(garden);
      return look("app/one", "changed").modified;
    });
    put({ ...withOne("A"), top: "other" }, spareOf(0));
    expect(times).toEqual([...new Set(times)].toSorted((a, b) => a - b));
    expect(look("app/one", "changed").modified).toBe(times[2]);
  });

  test("does not bring back a corrupted file that a later version downloaded again", () => {
    put(withOne("A"));
    write(calls.openForWrite, "app/two/deep", "same");
    put(withOne("B"));
    put(withOne("C"), spareOf(0));
  });

  test.each(["two", "two/deep", "one"])(
    "does not carry over an entry that another process added to %s in the spare tree",
    (folder) => {
      put(withOne("A"));
      put(withOne("B"));
      const spare = trimmed(0);
      // Linux timestamps advance only every few milliseconds, so write until the directory's mtime changes.
      const before = at(`.tmp.app.s1/${folder}`, calls.stat).modifiedMs;
      for (let nth = 0; at(`.tmp.app.s1/${folder}`, calls.stat).modifiedMs === before; nth++)
        write(calls.createFile, `.tmp.app.s1/${folder}`, `cache${nth}`);
      put(withOne("C"), spare);
    },
  );

  test("does not move a file that another process replaced in the spare tree", () => {
    put(withOne("A"));
    put(withOne("B"));
    at(".tmp.app.s1/one", (dir) => calls.unlink(dir, fileName("same")));
    write(calls.createFile, ".tmp.app.s1/one", "same");
    put(withOne("C"), trimmed(0));
  });

  test("falls back to hard links when an entry cannot be moved or the spare tree is gone", () => {
    put(withOne("A"));
    put(withOne("B"));
    isFailing = (call) => call.call === "rename" && ["two", "same"].includes(call.from);
    put(withOne("C"), trimmed(0));
    expect(named("link").filter((name) => name === "same")).toHaveLength(2);
    done(world, "done", { kind: "delete_old", place: placeAt(world), stage: "s2" });
    put(withOne("D"), spareOf(1));
  });

  test("probes names that may collide only in directories that have changed", () => {
    const alike = { "two/Name": "1", "two/name": "2" };
    put({ ...withOne("A"), ...alike });
    put({ ...withOne("B"), ...alike });
    expect(named("create_file")).not.toContain("Name");
    put({ ...withOne("B"), ...alike, "two/NAME": "3" }, trimmed(0));
    expect(named("create_file")).toContain("Name");
  });
});

describe.each(worlds.slice(0, 2))("startup on $world", ({ make }) => {
  const world = freshWorld(make);

  test("defers the deletion of a large replaced tree, and deletes a small one immediately", () => {
    const place = placeAt(world);
    for (const [nth, garden] of [BASE, { small: "small" }, BASE].entries())
      upload(world, {
        place,
        sealed: sealedOf(world, garden),
        stage: `s${nth}`,
        mode: "replace",
        timestamp: 8 + nth,
      });
    world.restart();
    done(world, "recovered", recoverRequest());
    const leftOver = (leftEntriesMin: number) =>
      done(world, "adopted", { ...adoptRequest(world), leftEntriesMin } as DiskRequest).left;
    expect(leftOver(10)).toEqual([{ path: PATH, stage: "s1" }]);
    expect(leftOver(1)).toEqual([{ path: PATH, stage: "s1" }]);
    done(world, "done", { kind: "delete_old", place, stage: "s1" });
    expect(leftOver(1)).toBeUndefined();
  });
});
