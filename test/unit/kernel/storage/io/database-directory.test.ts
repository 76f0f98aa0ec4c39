import { describe, expect, test } from "vitest";
import {
  usingCreatedDatabase,
  usingDatabaseIfPresent,
} from "../../../../../kernel/storage/io/database-directory.ts";
import { runRoutine } from "../../../../../kernel/storage/io/interpreter.ts";
import { removeTree } from "../../../../../kernel/storage/io/remove-tree.ts";
import { type FsCall, FsFailure } from "../../../../../kernel/storage/io/syscall-types.ts";
import { list, makeDirectory, rename, root } from "../../../../../kernel/storage/io/syscalls.ts";
import { fileName, STORAGE_WORLDS, useFreshWorld } from "../storage-fixtures.ts";

describe.each(STORAGE_WORLDS)("$world", ({ make }) => {
  const world = useFreshWorld(make);
  const top = fileName("records");
  const namesIn = (key: string) =>
    runRoutine(world.fs, usingDatabaseIfPresent(world.context.db, [top, fileName(key)], list));

  /** Creates `records/KEY/NAME`, and returns the number of syncs. */
  function create(key: string, name: string, failingSync = 0): number {
    let syncs = 0;
    function perform(call: FsCall) {
      if (call.call === "sync" && ++syncs === failingSync) throw new FsFailure("io", "sync", "EIO");
      return world.fs.perform(call);
    }
    runRoutine(
      { perform },
      usingCreatedDatabase(world.context.db, [top, fileName(key)], (dir) =>
        makeDirectory(dir, fileName(name)),
      ),
    );
    return syncs;
  }

  test.each([1, 2])("syncs the parents until that has succeeded once, when sync %i fails", (failingSync) => {
    expect(() => create("key", "a", failingSync)).toThrow(FsFailure);
    namesIn("key"); // A read proves nothing about durability.
    expect([create("key", "b"), create("key", "c")]).toEqual([2, 0]);
  });

  test.each(["moved", "deleted"])("creates a directory again after its parent was %s", (action) => {
    create("key", "a");
    const db = runRoutine(world.fs, root(world.context.db));
    runRoutine(
      world.fs,
      action === "moved" ? rename(db, top, db, fileName("moved"), "keep") : removeTree(db, top),
    );
    expect(namesIn("key")).toBeNull();
    expect(create("key", "b")).toBe(2);
    expect(namesIn("key")).toEqual(["b"]);
  });

  test("uses more directories than the port keeps open", () => {
    const keys = Array.from({ length: 20 }, (_, at) => `key${at}`);
    for (const key of keys) create(key, key);
    expect(keys.flatMap(namesIn)).toEqual(keys);
  });
});
