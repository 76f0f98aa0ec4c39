/** Tests which changes to a live tree count as its deletion. */
import { describe, expect, test } from "vitest";
import { removeTree } from "../../../../../kernel/storage/io/remove-tree.ts";
import type { Handle, StorageRoutine } from "../../../../../kernel/storage/io/syscall-types.ts";
import * as calls from "../../../../../kernel/storage/io/syscalls.ts";
import {
  fileName,
  inDirectory,
  mustRun,
  PATH,
  STORAGE_WORLDS,
  uploadTree,
  useFreshWorld,
  withCallObserver,
} from "../storage-fixtures.ts";

type Change = (dir: Handle) => StorageRoutine<unknown>;

describe.each(STORAGE_WORLDS)("$world", ({ make, world: name }) => {
  const world = useFreshWorld(make);

  function findAfter(
    directory: string,
    change: Change,
    changedSince: number | null = null,
    observed = world,
  ): boolean {
    const { image } = uploadTree(world, { ".hidden": "1", "sub/page": "2" }).index;
    inDirectory(world, world.roots.images, directory, change);
    const trees = [{ path: PATH, image }];
    const { paths } = mustRun(observed, "deleted", {
      kind: "find_deleted",
      root: world.roots.images,
      trees,
      changedSince,
    });
    expect(world.openHandles()).toBe(0);
    return paths.includes(PATH);
  }

  test.each<readonly [string, string, Change]>([
    ["is deleted", "group", (dir) => removeTree(dir, fileName("app"))],
    ["is renamed", "group", (dir) => calls.rename(dir, fileName("app"), dir, fileName("old"), "keep")],
    ["is emptied, except for a dotfile", "group/app", (dir) => removeTree(dir, fileName("sub"))],
    ["loses its base directory", "", (dir) => removeTree(dir, fileName("group"))],
  ])("finds a tree that %s", (_, directory, change) => {
    expect(findAfter(directory, change)).toBe(true);
  });

  // The simulated disk counts mtime and ctime in different units.
  test.skipIf(name.startsWith("simulated"))("recognises an emptied tree by its timestamps", () => {
    expect(findAfter("group/app", (dir) => removeTree(dir, fileName("sub")), 0)).toBe(true);
  });

  test("finds an emptied tree whose modification time was set, as by rsync", () => {
    const empty: Change = function* (dir) {
      yield* removeTree(dir, fileName("sub"));
      yield* calls.setTimes(dir, 1_000_000);
    };
    expect(findAfter("group/app", empty, 0)).toBe(true);
  });

  test("ignores a tree to which a program has added a directory", () => {
    expect(findAfter("group/app", (dir) => calls.makeDirectory(dir, fileName("cache")))).toBe(false);
  });

  test("does not open an untouched tree", () => {
    const seen: string[] = [];
    const observed = withCallObserver(world, ({ call }) => void seen.push(call));
    expect(findAfter("", () => calls.checkpoint(), Infinity, observed)).toBe(false);
    expect(seen).toEqual(["root", "open_directory", "stat_name", "close"]);
  });
});
