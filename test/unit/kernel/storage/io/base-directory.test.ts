/** Tests that a request never uses the directory underneath an unmounted volume. */
import { expect, test } from "vitest";
import type { ImageLocation } from "../../../../../kernel/storage/disk-requests.ts";
import {
  usingBase,
  usingBaseIfPresent,
  usingCreatedBase,
} from "../../../../../kernel/storage/io/base-directory.ts";
import { runRoutine } from "../../../../../kernel/storage/io/interpreter.ts";
import { type FsCode, FsFailure } from "../../../../../kernel/storage/io/syscall-types.ts";
import { list } from "../../../../../kernel/storage/io/syscalls.ts";
import { deployTree, interceptCalls, withStatus } from "../path-fixtures.ts";

/** The identity is that of inode 2^32 + 7 on device 8:257. */
const SAME = { identity: "1050625:4294967303", outer: "/mnt/volume", inner: null };
const OTHER = { ...SAME, identity: "1:1" };

// The third column is the result of opening `outer` without crossing a mount point.
test.each<[string, unknown, FsCode | null, boolean]>([
  ["was never measured", undefined, null, true],
  ["is known to be unmounted", "gone", "other_device", false],
  ["is unchanged", SAME, null, true],
  ["is unchanged on stacked mounts", { ...SAME, isStacked: true }, null, true],
  ["has its inner mount", { ...SAME, inner: "/group" }, null, true],
  ["has lost its inner mount", { ...SAME, inner: "/lost" }, null, false],
  ["was replaced on a mounted volume", OTHER, "other_device", true],
  ["was replaced on the root file system", { ...OTHER, outer: "/" }, null, true],
  ["was replaced below an unreadable mount point", OTHER, "not_permitted", true],
  ["was replaced on stacked mounts", { ...OTHER, isStacked: true }, "other_device", false],
  ["was uncovered by an unmount", OTHER, null, false],
  ["has lost its mount point", OTHER, "missing", false],
])("checks the volume of a directory that %s", (_, volume, code, isUsable) => {
  const { world, place } = deployTree();
  const { fs } = interceptCalls(withStatus(world, "/images", { identity: "8:257:7:1" }), (label, perform) => {
    if (label === "list_mounts /images") return ["/group"] as never;
    if (label === "open_directory //mnt/volume" && code !== null)
      throw new FsFailure(code, "open_directory", "");
    if (label.startsWith("open_directory //")) return 1_000 + label.length;
    if (label.startsWith("close //")) return undefined;
    if (label === "root /" || label.startsWith("stat //"))
      return label === "root /"
        ? 1_000
        : world.fs.perform({ call: "stat", handle: world.fs.perform({ call: "root", root: place.root }) });
    return perform();
  });
  for (const using of [usingBase, usingBaseIfPresent, usingCreatedBase]) {
    const run = () =>
      runRoutine(
        fs,
        using({ ...place, volume } as ImageLocation, ({ live }) => list(live)),
      );
    if (isUsable) expect(run()).toEqual(["app"]);
    else expect(run).toThrow("the volume of /images was unmounted");
  }
});
