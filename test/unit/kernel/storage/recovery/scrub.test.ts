/**
 * Tests the disk requests that scrub an image: a check of its metadata against the index, and a check of its block
 * hashes.
 */
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import type { ImageId } from "../../../../../kernel/core/model/ids.ts";
import type { PackedIndex } from "../../../../../kernel/core/index/packed.ts";
import { fileRangesOf } from "../../../../../kernel/core/index/blocks/file-ranges.ts";
import * as calls from "../../../../../kernel/storage/io/syscalls.ts";
import {
  mustRun,
  withFailingCalls,
  fileName,
  useFreshWorld,
  type TreeSpec,
  inDirectory,
  PATH,
  locationAt,
  populateTree,
  runDiskRequest,
  sealSource,
  type SealedSource,
  sealTree,
  runUpload,
  STORAGE_WORLDS,
} from "../storage-fixtures.ts";

const BLOCK_BYTES = 32_768;
const LARGE = ["1", "2", "3"].map((each) => each.repeat(BLOCK_BYTES)).join("");
const TREE_SPEC: TreeSpec = {
  large: LARGE,
  "sub/small": "small",
  empty: "",
  run: { run: "#!/bin/sh\n" },
  link: { to: "large" },
};

describe.each(STORAGE_WORLDS)("$world", ({ make }) => {
  const world = useFreshWorld(make);
  let sealed: SealedSource;
  let index: PackedIndex;
  let image: ImageId;
  beforeEach(() => {
    sealed = sealTree(world, TREE_SPEC);
    ({ index } = sealed);
    ({ image } = index);
    runUpload(world, { sealed });
  });
  afterEach(() => expect(world.openHandles()).toBe(0));

  const scrubMetadata = () =>
    mustRun(world, "shape", { kind: "scrub_shape", place: locationAt(world), image });
  const scrubBlocks = (from: number, end: number) =>
    mustRun(world, "scrubbed", {
      kind: "scrub_blocks",
      place: locationAt(world),
      ...fileRangesOf(index, from, end),
    }).wrong;
  /** Checks the metadata and then all blocks. Returns the first difference, or null. */
  const scrub = (): string | null => scrubMetadata().wrong ?? scrubBlocks(0, index.blockCount);
  const replaceTreeWith = (treeSpec: TreeSpec): void =>
    populateTree(world, world.roots.images, treeSpec, ["group", "app"]);

  test("a scrub finds no damage in an intact image, whether it checks all blocks at once or one at a time", () => {
    const before = JSON.stringify([...world.tree(world.roots.images)]);
    expect(scrub()).toBe(null);
    expect(scrubMetadata().index).toEqual(index);
    expect(Array.from({ length: 5 }, (_, at) => scrubBlocks(at, at + 1))).toEqual([
      null,
      null,
      null,
      null,
      null,
    ]);
    expect(index.blockCount).toBe(5);
    expect(JSON.stringify([...world.tree(world.roots.images)])).toBe(before);
  });

  test("`fileRangesOf` converts a range of an image's blocks into a block-aligned byte range for each file", () => {
    const printed = (from: number, end: number) =>
      fileRangesOf(index, from, end).pieces.map(({ file, offset, length }) => `${file} ${offset}+${length}`);
    expect(printed(0, 5)).toEqual([`/large 0+${3 * BLOCK_BYTES}`, "/run 0+10", "/sub/small 0+5"]);
    expect(printed(1, 2)).toEqual([`/large ${BLOCK_BYTES}+${BLOCK_BYTES}`]);
    expect(printed(2, 4)).toEqual([`/large ${2 * BLOCK_BYTES}+${BLOCK_BYTES}`, "/run 0+10"]);
    expect(printed(3, 3)).toEqual([]);
    populateTree(world, world.roots.source, { long: `${LARGE}end` });
    const { pieces } = fileRangesOf(sealSource(world).index, 2, 4);
    expect(pieces).toEqual([{ file: "/long", offset: 2 * BLOCK_BYTES, length: BLOCK_BYTES + 3 }]);
  });

  test("a scrub finds no damage when another process has replaced the image with an identical tree", () => {
    replaceTreeWith(TREE_SPEC);
    expect(scrub()).toBe(null);
  });

  test("a scrub that finds a difference reports whether the tree's directory is another one", () => {
    const other = mustRun(world, "scrubbed", {
      kind: "scrub_blocks",
      place: locationAt(world),
      ...fileRangesOf(index, 0, 1),
      hashes: new Uint8Array(32),
    });
    expect(other).toEqual({ kind: "scrubbed", wrong: "/large has different content" });
    replaceTreeWith({ ...TREE_SPEC, empty: "x" });
    expect(scrubMetadata().otherRoot).toEqual({ modifiedMs: expect.any(Number) });
  });

  const { link: _, ...unlinked } = TREE_SPEC;
  test.each<readonly [what: string, garden: TreeSpec, says: string]>([
    ["a changed byte", { ...TREE_SPEC, "sub/small": "smalL" }, "/sub/small has different content"],
    [
      "a changed byte in the last block",
      { ...TREE_SPEC, large: `${LARGE.slice(0, -1)}x` },
      "/large has different content",
    ],
    ["a shorter file", { ...TREE_SPEC, large: LARGE.slice(0, -1) }, "large differs"],
    ["content in a file that should be empty", { ...TREE_SPEC, empty: "x" }, "empty differs"],
    ["a changed mode", { ...TREE_SPEC, run: "#!/bin/sh\n" }, "run differs"],
    ["a changed symlink target", { ...TREE_SPEC, link: { to: "run" } }, "link differs"],
    ["a file replaced by a symlink to itself", { ...TREE_SPEC, run: { to: "run" } }, "run differs"],
    ["a missing entry", unlinked, "is missing an entry"],
    ["an extra entry", { ...TREE_SPEC, "sub/more": "" }, "more is not in the index"],
  ])("a scrub detects %s", (_what, treeSpec, expectedMessage) => {
    replaceTreeWith(treeSpec);
    expect(scrub()).toContain(expectedMessage);
  });

  test("a scrub reports a changed byte only when it checks the block that contains it", () => {
    replaceTreeWith({ ...TREE_SPEC, large: LARGE.replace("2", "x") });
    expect(Array.from({ length: 5 }, (_, at) => scrubBlocks(at, at + 1))).toEqual([
      null,
      "/large has different content",
      null,
      null,
      null,
    ]);
    expect(scrubBlocks(2, 5)).toBe(null);
    expect(scrubBlocks(0, 2)).toBe("/large has different content");
  });

  test("a scrub detects a file that is deleted or replaced by a symlink while its blocks are being checked", () => {
    const { run: _run, ...without } = TREE_SPEC;
    replaceTreeWith(without);
    expect(scrubBlocks(3, 4)).toContain("open_file");
    replaceTreeWith({ ...TREE_SPEC, run: { to: "large" } });
    expect(scrubBlocks(3, 4)).toContain("open_file");
  });

  test("a scrub reports a file that is truncated after its size was compared", () => {
    replaceTreeWith({ ...TREE_SPEC, large: "1" });
    expect(scrubBlocks(0, 3)).toBe("/large is truncated");
  });

  test.each(["io", "not_permitted"] as const)(
    "a scrub whose read fails with %s reports damage only if that is an I/O error",
    (code) => {
      const unreadable = withFailingCalls(world, ({ call }) => call === "digest_blocks", code);
      const request = {
        kind: "scrub_blocks",
        place: locationAt(world),
        ...fileRangesOf(index, 0, 5),
      } as const;
      const lost = { ok: true, value: { kind: "scrubbed", wrong: "digest_blocks: of a test" } };
      // An I/O error means that the data is lost. A permission error does not show whether it is intact.
      expect(runDiskRequest(unreadable, request)).toMatchObject(code === "io" ? lost : { ok: false, code });
    },
  );

  test("a scrub reports a missing image as damage, but a missing base directory as an error", () => {
    populateTree(world, world.roots.images, {}, ["group"]);
    expect(scrub()).toContain("open_directory");
    populateTree(world, world.roots.images, {});
    const request = { kind: "scrub_shape", place: locationAt(world), image } as const;
    expect(runDiskRequest(world, request)).toMatchObject({ ok: false, code: "missing" });
  });

  test("a scrub fails with `index_missing` instead of reporting damage when the image's index is absent", () => {
    mustRun(world, "done", { kind: "drop_index", image });
    const result = runDiskRequest(world, { kind: "scrub_shape", place: locationAt(world), image });
    expect(result).toMatchObject({ ok: false, code: "index_missing" });
  });

  test("a scrub moves a corrupted index file to a backup once, after which the index can be stored again", () => {
    const [directory, name] = [["indexes", image.slice(0, 2)], `${image}.ds1`] as const;
    const corrupted = Buffer.from(sealed.text).toString("latin1").replace("large ", "lerge ");
    populateTree(world, world.roots.db, { [name]: corrupted }, directory);
    const request = { kind: "scrub_shape", place: locationAt(world), image } as const;
    expect(runDiskRequest(world, request)).toMatchObject({
      code: "index_missing",
      detail: expect.stringContaining("renamed to ."),
    });
    expect(runDiskRequest(world, request)).toMatchObject({ code: "index_missing", detail: image });
    const names = [...world.tree(world.roots.db).keys()].filter((each) => each.includes(image));
    expect(names).toEqual([`indexes/${image.slice(0, 2)}/.${name}.backup.index`]);
    mustRun(world, "index", { kind: "store_index", image, text: sealed.text });
    expect(scrub()).toBe(null);
  });

  test("repairing one of two images that share a corrupted file does not hard-link that file from the other image", () => {
    const other = { path: `${PATH}2` as typeof PATH, root: world.roots.images };
    runUpload(world, { place: other, sealed, stage: "s2", sources: [{ path: PATH, image }] });
    const shared = () => {
      const identities = world.identities(world.roots.images);
      return ["large", "run"].map(
        (name) => identities.get(`group/app/${name}`) === identities.get(`group/app2/${name}`),
      );
    };
    expect(shared()).toEqual([true, true]);
    // Change one byte in place, as bit rot or another process would. This affects every hard link to the file.
    inDirectory(world, world.roots.images, "group/app", (dir) =>
      calls.using(calls.openForWrite(dir, fileName("large")), (file) =>
        calls.write(file, BLOCK_BYTES, Uint8Array.of(0x78)),
      ),
    );
    const both = () => [PATH, other.path].map((path) => scrubAt(path));
    const scrubAt = (path: typeof PATH) =>
      mustRun(world, "scrubbed", {
        kind: "scrub_blocks",
        place: locationAt(world, path),
        ...fileRangesOf(index, 0, index.blockCount),
      }).wrong;
    expect(both()).toEqual(["/large has different content", "/large has different content"]);
    const sources = [PATH, other.path].map((path) => ({ path, image }));
    runUpload(world, { sealed, stage: "s3", mode: "replace", sources });
    expect(both()).toEqual([null, "/large has different content"]);
    expect(shared()).toEqual([false, true]);
    runUpload(world, { place: other, sealed, stage: "s4", mode: "replace", sources });
    expect(both()).toEqual([null, null]);
    expect(shared()).toEqual([true, true]);
  });
});
