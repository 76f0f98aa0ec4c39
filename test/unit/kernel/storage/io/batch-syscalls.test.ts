/** Tests the boundaries of the batches in which small files are hashed and read. */
import { expect, test } from "vitest";
import { type ByteString, byteString } from "../../../../../kernel/core/base/text.ts";
import { mergeAdjacentRanges, selectSmallFiles } from "../../../../../kernel/storage/io/batch-syscalls.ts";
import type { RootName } from "../../../../../kernel/storage/io/syscall-types.ts";
import { deployTree, failAt, LIVE, manyFiles, pathsCalled } from "../path-fixtures.ts";
import { mustRun, type StorageWorld } from "../storage-fixtures.ts";

const MIB = 1024 * 1024;

test.each([
  ["the next directory", [1, 1, 1, 1, 1], [1, 2, 3, 4, 5]],
  ["a file above 1 MiB", [MIB, MIB + 1, 1, 1, 1], [1]],
  ["4 MiB in total", [MIB, MIB, MIB, MIB, 1], [1, 2, 3, 4]],
])("a hash batch omits links and known files, and ends at %s", (_, sizes, entries) => {
  const { tree } = mustRun(deployTree({ ...manyFiles(5), link: { to: "x" }, "sub/f": "1" }).world, "tree", {
    kind: "walk",
    root: "/source" as RootName,
  });
  tree.sizes.set(sizes, 1);
  expect(selectSmallFiles(tree, 0, tree.entryCount)).toEqual(entries);
  expect(selectSmallFiles(tree, 0, 2, Uint8Array.of(0, 1))).toEqual([]);
  expect(selectSmallFiles({ ...tree, hashName: "sha512/256" }, 0, 2)).toEqual([]);
});

test.each([
  [["/a", "/b"], "12", [""]],
  [["/a", "/d/a", "/e/a", "/b"], "1342", ["", "/d", "/e", ""]],
  [["/a", "/missing", "/b", "/d/a"], "1", [""]],
  [["/d/a", "/empty", "/a"], "3", ["/d", ""]],
  [Array.from({ length: 64 }, () => "/a"), "1".repeat(64), [""]],
  [Array.from({ length: 65 }, () => "/a"), "1".repeat(65), ["", ""]],
])(
  "a read batch has up to 64 blocks of one directory, and the response ends at the first failure: case %#",
  (files, text, directories) => {
    const { world, place } = deployTree({ a: "1", b: "2", "d/a": "3", "e/a": "4", empty: "" });
    const ranges = { files: files as ByteString[], offsets: files.map(() => 0), lengths: files.map(() => 1) };
    const check = (view: StorageWorld) =>
      expect(
        byteString(mustRun(view, "bytes", { kind: "read_blocks", place, stage: null, ...ranges }).bytes),
      ).toBe(text);
    expect(pathsCalled(world, "read_names", check)).toEqual(directories.map((path) => LIVE + path));
    check(failAt(world, "read_names .*"));
  },
);

test("merges only ranges that are adjacent in one file", () => {
  const files = ["/a", "/a", "/a", "/b"] as ByteString[];
  expect(mergeAdjacentRanges({ files, offsets: [1, 3, 7, 8], lengths: [2, 3, 1, 1] })).toEqual({
    files: ["/a", "/a", "/b"],
    offsets: [1, 7, 8],
    lengths: [5, 1, 1],
  });
});
