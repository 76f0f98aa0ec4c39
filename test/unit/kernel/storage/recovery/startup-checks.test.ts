/**
 * Tests that each startup problem comes with a check that fails while the cause persists and succeeds once it is gone.
 */
import { describe, expect, test } from "vitest";
import type { VPath } from "../../../../../kernel/core/model/ids.ts";
import type { FsCall } from "../../../../../kernel/storage/io/syscall-types.ts";
import * as calls from "../../../../../kernel/storage/io/syscalls.ts";
import { removeTree } from "../../../../../kernel/storage/io/remove-tree.ts";
import type { DiskRequest } from "../../../../../kernel/storage/disk-requests.ts";
import type { CheckedProblem } from "../../../../../kernel/storage/recovery/startup-checks.ts";
import {
  adoptRequest,
  mustRun,
  withFailingCalls,
  fileName,
  useFreshWorld,
  inDirectory,
  isCall,
  locationAt,
  populateTree,
  uploadTree,
  recoverRequest,
  runDiskRequest,
  type StorageWorld,
  STORAGE_WORLDS,
} from "../storage-fixtures.ts";

/** Restarts the server, and returns the startup problems with their checks. */
function restart(world: StorageWorld, numLevels = 2): readonly CheckedProblem[] {
  world.restart();
  const database = mustRun(world, "recovered", recoverRequest());
  const directory = mustRun(world, "adopted", adoptRequest(world, "r1", numLevels));
  const checks = [...(database.checks ?? []), ...(directory.checks ?? [])];
  const reported = [...database.problems, ...directory.problems, ...directory.unread.map(({ what }) => what)];
  expect(checks.map(({ what }) => what).toSorted()).toEqual(reported.toSorted());
  return checks;
}

const passes = (world: StorageWorld, { check }: CheckedProblem): boolean =>
  runDiskRequest(world, { kind: "check_start", check, tag: "c1" }).ok;

describe.each(STORAGE_WORLDS.slice(0, 2))("$world", ({ make }) => {
  const world = useFreshWorld(make);
  const leftovers = (): readonly string[] =>
    [world.roots.db, world.roots.images].flatMap((root) =>
      [...world.tree(root).keys()].filter((path) => /(^|\/)\.tmp\.[^/]*$/.test(path)),
    );

  test.each([
    ["images", "group"],
    ["db", ""],
    ["db", "signatures/key/group"],
    ["db", "indexes/ab"],
  ] as const)(
    "startup cleanup of %s/%s continues past a leftover that it cannot delete, and a later recheck deletes it",
    (root, directory) => {
      uploadTree(world, { file: "1" });
      const names = directory.split("/").filter((name) => name !== "");
      for (const tree of [".tmp.a.1", ".tmp.b.1", ".tmp.c.1"])
        populateTree(world, world.roots[root], { [tree === ".tmp.b.1" ? "stuck" : "file"]: "x" }, [
          ...names,
          tree,
        ]);
      const denied = withFailingCalls(world, isCall("unlink", "stuck"), "not_permitted");
      const [problem, ...others] = restart(denied);
      expect([problem?.what, others]).toEqual([expect.stringContaining(".tmp.b.1/stuck"), []]);
      expect(leftovers()).toEqual([[...names, ".tmp.b.1"].join("/")]);
      expect([denied, world].map((each) => passes(each, problem!))).toEqual([false, true]);
      expect(leftovers()).toEqual([]);
    },
  );

  test.each<[string, (call: FsCall) => boolean]>([
    ["the directory of images is not writable", (call) => call.call === "make_directory"],
    ["a state file is unreadable", isCall("open_file", "app.state")],
    ["a base directory is unreadable", isCall("open_directory", "group")],
    ["the records of retained versions are unreadable", isCall("open_directory", "history")],
    ["the time of the last run is unreadable", isCall("open_file", "time")],
    ["the indexes are unreadable", isCall("open_directory", "indexes")],
    ["the clean-shutdown marker cannot be removed", isCall("unlink", "clean")],
  ])("rechecking a startup problem fails only while %s", (_, fails) => {
    uploadTree(world, { file: "1" });
    const denied = withFailingCalls(world, fails, "not_permitted");
    const problems = restart(denied);
    expect(problems).not.toEqual([]);
    for (const problem of problems)
      expect([denied, world].map((each) => passes(each, problem))).toEqual([false, true]);
  });

  test.each([
    ["signatures/key/group", "other.state"],
    ["", "time"],
    ["", "transfer"],
    ["", "protected"],
  ])(
    "the startup problem for a corrupted %s/%s persists until the backup of that file is deleted",
    (directory, file) => {
      uploadTree(world, { file: "1" });
      inDirectory(world, world.roots.db, directory, (dir) =>
        calls.using(calls.createFile(dir, fileName(file)), (handle) =>
          calls.write(handle, 0, Uint8Array.of(1)),
        ),
      );
      const [problem] = restart(world);
      expect(passes(world, problem!)).toBe(false);
      inDirectory(world, world.roots.db, directory, (dir) =>
        calls.unlink(dir, fileName(`.${file}.backup.r1`)),
      );
      expect(passes(world, problem!)).toBe(true);
    },
  );

  test.each([1, 3])(
    "with `num-levels` %i, the problem about images at another depth persists until all of their state files are gone",
    (numLevels) => {
      for (const group of ["one", "two"])
        uploadTree(world, { file: "1" }, { place: locationAt(world, `/key/${group}/app` as VPath) });
      const [problem] = restart(world, numLevels);
      for (const group of ["one", "two"]) {
        expect(passes(world, problem!)).toBe(false);
        inDirectory(world, world.roots.db, "signatures/key", (dir) => removeTree(dir, fileName(group)));
      }
      expect(passes(world, problem!)).toBe(true);
    },
  );

  test("startup leaves a large, partly deleted tree for garbage collection to finish later", () => {
    uploadTree(world, { file: "1" });
    populateTree(world, world.roots.images, { a: "x", b: "x" }, ["group", ".tmp.old.app.s9"]);
    const { left } = mustRun(world, "adopted", { ...adoptRequest(world), leftEntriesMin: 2 } as DiskRequest);
    expect(left).toEqual([{ path: "/key/group/app", stage: "s9" }]);
  });
});
