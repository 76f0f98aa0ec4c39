/** Tests recursive deletion in the presence of mount points and entries that cannot be removed. */
import { describe, expect, test } from "vitest";
import { FsFailure } from "../../../../../kernel/storage/io/syscall-types.ts";
import { removeTree } from "../../../../../kernel/storage/io/remove-tree.ts";
import { describeWithMounts } from "../mount-fixtures.ts";
import {
  withFailingCalls,
  fileName,
  useFreshWorld,
  inDirectory,
  isCall,
  populateTree,
  type StorageWorld,
  STORAGE_WORLDS,
} from "../storage-fixtures.ts";

const TREE = { "t/a/1": "x", "t/m/covered": "x", "t/m.conf": "x", "t/z/deep/1": "x", "t/z/2": "x" };

/** Removes the tree `t`. Returns null on success, or else the error message with paths relative to the root. */
function remove(world: StorageWorld): string | null {
  try {
    inDirectory(world, world.roots.images, "", (dir) => removeTree(dir, fileName("t")));
    return null;
  } catch (failure) {
    if (!(failure instanceof FsFailure)) throw failure;
    return `${failure.code}: ${failure.message.replaceAll(`${world.roots.images}/`, "")}`;
  } finally {
    expect(world.openHandles()).toBe(0);
  }
}

const remaining = (world: StorageWorld): readonly string[] =>
  [...world.tree(world.roots.images).keys()].toSorted();

describeWithMounts((world) => {
  test.each([
    ["a directory", "t/m", false, ["t", "t/m", "t/m/covered"]],
    ["a read-only directory", "t/m", true, ["t", "t/m", "t/m/covered"]],
    ["a file", "t/m.conf", false, ["t", "t/m.conf"]],
    ["a nested directory", "t/z/deep", false, ["t", "t/z", "t/z/deep", "t/z/deep/1"]],
  ])(
    "`removeTree` leaves a volume mounted on %s intact, and removes the rest of the tree",
    (_, path, isReadOnly, expectedRemaining) => {
      populateTree(world, world.roots.images, TREE);
      world.mount(path, isReadOnly);
      expect(remove(world)).toMatch(new RegExp(`^other_device: \\w+: mount point at ${path}$`));
      expect(world.areVolumesIntact()).toBe(true);
      world.unmountAll();
      expect(remaining(world)).toEqual(expectedRemaining);
      expect(remove(world)).toBeNull();
      expect(remaining(world)).toEqual([]);
    },
  );

  test("`removeTree` removes nothing if the top of the tree is a mount point", () => {
    populateTree(world, world.roots.images, TREE);
    world.mount("t");
    expect(remove(world)).toBe("other_device: open_directory: mount point at t");
    expect(world.areVolumesIntact()).toBe(true);
  });
});

describe.each(STORAGE_WORLDS)("$world", ({ make }) => {
  const world = useFreshWorld(make);

  test("`removeTree` continues past entries that it cannot remove, and reports one such entry per directory", () => {
    populateTree(world, world.roots.images, { ...TREE, "t/z/1": "x", "t/a/new\nline/1": "x" });
    const denied = withFailingCalls(
      world,
      (call) => isCall("unlink", "1")(call) || isCall("unlink", "2")(call),
      "not_permitted",
    );
    expect(remove(denied)).toBe(
      "not_permitted: unlink: of a test at t/z/deep/1, unlink: of a test at t/z/2, unlink: of a test at t/a/new\\x0aline/1, and 2 more",
    );
    expect(remaining(world).filter((path) => path.startsWith("t/m"))).toEqual([]);
  });

  test("`removeTree` empties a directory even if it cannot remove that directory from its parent", () => {
    populateTree(world, world.roots.images, TREE);
    const denied = withFailingCalls(
      world,
      (call) => isCall("unlink", "z")(call) || isCall("remove_directory", "z")(call),
      "not_permitted",
    );
    expect(remove(denied)).toBe("not_permitted: remove_directory: of a test at t/z");
    expect(remaining(world)).toEqual(["t", "t/z"]);
  });

  test("`removeTree` removes an empty directory that it cannot open", () => {
    populateTree(world, world.roots.images, { "t/closed": null });
    expect(remove(withFailingCalls(world, isCall("open_directory", "closed"), "not_permitted"))).toBeNull();
    expect(remaining(world)).toEqual([]);
  });
});
