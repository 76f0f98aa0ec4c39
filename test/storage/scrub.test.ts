/**
 * Tests the disk requests that scrub an image: a check of its metadata against the index, and a check of its block
 * hashes.
 */
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import type { ImageId } from "../../kernel/ids.ts";
import type { PackedIndex } from "../../kernel/index/packed.ts";
import { piecesOf } from "../../kernel/index/pieces.ts";
import * as calls from "../../kernel/storage/calls.ts";
import {
  done,
  failing,
  fileName,
  freshWorld,
  type Garden,
  inFolder,
  PATH,
  placeAt,
  plant,
  run,
  seal,
  type Sealed,
  sealedOf,
  upload,
  worlds,
} from "./world.ts";

const BLOCK = 32_768;
const LARGE = ["1", "2", "3"].map((each) => each.repeat(BLOCK)).join("");
const GARDEN: Garden = {
  large: LARGE,
  "sub/small": "small",
  empty: "",
  run: { run: "#!/bin/sh\n" },
  link: { to: "large" },
};

describe.each(worlds)("$world", ({ make }) => {
  const world = freshWorld(make);
  let sealed: Sealed;
  let index: PackedIndex;
  let image: ImageId;
  beforeEach(() => {
    sealed = sealedOf(world, GARDEN);
    ({ index } = sealed);
    ({ image } = index);
    upload(world, { sealed });
  });
  afterEach(() => expect(world.openHandles()).toBe(0));

  const shape = () => done(world, "shape", { kind: "scrub_shape", place: placeAt(world), image });
  const blocks = (from: number, end: number) =>
    done(world, "scrubbed", { kind: "scrub_blocks", place: placeAt(world), ...piecesOf(index, from, end) })
      .wrong;
  /** Checks the metadata and then all blocks. Returns the first difference, or null. */
  const scrub = (): string | null => shape().wrong ?? blocks(0, index.blockCount);
  const becomes = (garden: Garden): void => plant(world, world.roots.images, garden, ["group", "app"]);

  test("finds no damage in an intact image, whether checked at once or block by block", () => {
    const before = JSON.stringify([...world.tree(world.roots.images)]);
    expect(scrub()).toBe(null);
    expect(shape().index).toEqual(index);
    expect(Array.from({ length: 5 }, (_, at) => blocks(at, at + 1))).toEqual([null, null, null, null, null]);
    expect(index.blockCount).toBe(5);
    expect(JSON.stringify([...world.tree(world.roots.images)])).toBe(before);
  });

  test("splits a block range into per-file ranges that are aligned to blocks", () => {
    const printed = (from: number, end: number) =>
      piecesOf(index, from, end).pieces.map(({ file, offset, length }) => `${file} ${offset}+${length}`);
    expect(printed(0, 5)).toEqual([`/large 0+${3 * BLOCK}`, "/run 0+10", "/sub/small 0+5"]);
    expect(printed(1, 2)).toEqual([`/large ${BLOCK}+${BLOCK}`]);
    expect(printed(2, 4)).toEqual([`/large ${2 * BLOCK}+${BLOCK}`, "/run 0+10"]);
    expect(printed(3, 3)).toEqual([]);
    plant(world, world.roots.source, { long: `${LARGE}end` });
    const { pieces } = piecesOf(seal(world).index, 2, 4);
    expect(pieces).toEqual([{ file: "/long", offset: 2 * BLOCK, length: BLOCK + 3 }]);
  });

  test("accepts an identical tree that another process has created", () => {
    becomes(GARDEN);
    expect(scrub()).toBe(null);
  });

  const { link: _, ...unlinked } = GARDEN;
  test.each<readonly [what: string, garden: Garden, says: string]>([
    ["a changed byte", { ...GARDEN, "sub/small": "smalL" }, "/sub/small has different content"],
    [
      "a changed byte in the last block",
      { ...GARDEN, large: `${LARGE.slice(0, -1)}x` },
      "/large has different content",
    ],
    ["a shorter file", { ...GARDEN, large: LARGE.slice(0, -1) }, "large differs"],
    ["content in a file that should be empty", { ...GARDEN, empty: "x" }, "empty differs"],
    ["a changed mode", { ...GARDEN, run: "#!/bin/sh\n" }, "run differs"],
    ["a changed symlink target", { ...GARDEN, link: { to: "run" } }, "link differs"],
    ["a file replaced by a symlink to itself", { ...GARDEN, run: { to: "run" } }, "run differs"],
    ["a missing entry", unlinked, "is missing an entry"],
    ["an extra entry", { ...GARDEN, "sub/more": "" }, "more is not in the index"],
  ])("detects %s", (_what, garden, says) => {
    becomes(garden);
    expect(scrub()).toContain(says);
  });

  test("reports a changed byte only for the block range that contains it", () => {
    becomes({ ...GARDEN, large: LARGE.replace("2", "x") });
    expect(Array.from({ length: 5 }, (_, at) => blocks(at, at + 1))).toEqual([
      null,
      "/large has different content",
      null,
      null,
      null,
    ]);
    expect(blocks(2, 5)).toBe(null);
    expect(blocks(0, 2)).toBe("/large has different content");
  });

  test("detects a file that is deleted or replaced by a symlink during the block check", () => {
    const { run: _run, ...without } = GARDEN;
    becomes(without);
    expect(blocks(3, 4)).toContain("open_file");
    becomes({ ...GARDEN, run: { to: "large" } });
    expect(blocks(3, 4)).toContain("open_file");
  });

  test.each(["io", "not_permitted"] as const)(
    "treats only I/O errors as damage when a read fails with %s",
    (code) => {
      const unread = failing(world, ({ call }) => call === "digest_blocks", code);
      const request = { kind: "scrub_blocks", place: placeAt(world), ...piecesOf(index, 0, 5) } as const;
      const lost = { ok: true, value: { kind: "scrubbed", wrong: "digest_blocks: of a test" } };
      // An I/O error means that the data is lost. A permission error does not show whether it is intact.
      expect(run(unread, request)).toMatchObject(code === "io" ? lost : { ok: false, code });
    },
  );

  test("reports a missing image as damage, but a missing base directory as an error", () => {
    plant(world, world.roots.images, {}, ["group"]);
    expect(scrub()).toContain("open_directory");
    plant(world, world.roots.images, {});
    const request = { kind: "scrub_shape", place: placeAt(world), image } as const;
    expect(run(world, request)).toMatchObject({ ok: false, code: "missing" });
  });

  test("fails with index_missing instead of reporting damage when the index is absent", () => {
    done(world, "done", { kind: "drop_index", image });
    const result = run(world, { kind: "scrub_shape", place: placeAt(world), image });
    expect(result).toMatchObject({ ok: false, code: "index_missing" });
  });

  test("backs up a corrupted index file once, and accepts a replacement", () => {
    const [folder, name] = [["indexes", image.slice(0, 2)], `${image}.ds1`] as const;
    const rotten = Buffer.from(sealed.text).toString("latin1").replace("large ", "lerge ");
    plant(world, world.roots.db, { [name]: rotten }, folder);
    const request = { kind: "scrub_shape", place: placeAt(world), image } as const;
    expect(run(world, request)).toMatchObject({
      code: "index_missing",
      detail: expect.stringContaining("renamed to ."),
    });
    expect(run(world, request)).toMatchObject({ code: "index_missing", detail: image });
    const names = [...world.tree(world.roots.db).keys()].filter((each) => each.includes(image));
    expect(names).toEqual([`indexes/${image.slice(0, 2)}/.${name}.backup.index`]);
    done(world, "index", { kind: "store_index", image, text: sealed.text });
    expect(scrub()).toBe(null);
  });

  test("repairing either of two images does not relink the corrupted file that they share", () => {
    const other = { path: `${PATH}2` as typeof PATH, root: world.roots.images };
    upload(world, { place: other, sealed, stage: "s2", sources: [{ path: PATH, image }] });
    const shared = () => {
      const seen = world.identities(world.roots.images);
      return ["large", "run"].map((name) => seen.get(`group/app/${name}`) === seen.get(`group/app2/${name}`));
    };
    expect(shared()).toEqual([true, true]);
    // Change one byte in place, as bit rot or another process would. This affects every hard link to the file.
    inFolder(world, world.roots.images, "group/app", (dir) =>
      calls.using(calls.openForWrite(dir, fileName("large")), (file) =>
        calls.write(file, BLOCK, Uint8Array.of(0x78)),
      ),
    );
    const both = () => [PATH, other.path].map((path) => scrubAt(path));
    const scrubAt = (path: typeof PATH) =>
      done(world, "scrubbed", {
        kind: "scrub_blocks",
        place: placeAt(world, path),
        ...piecesOf(index, 0, index.blockCount),
      }).wrong;
    expect(both()).toEqual(["/large has different content", "/large has different content"]);
    const sources = [PATH, other.path].map((path) => ({ path, image }));
    upload(world, { sealed, stage: "s3", mode: "replace", sources });
    expect(both()).toEqual([null, "/large has different content"]);
    expect(shared()).toEqual([false, true]);
    upload(world, { place: other, sealed, stage: "s4", mode: "replace", sources });
    expect(both()).toEqual([null, null]);
    expect(shared()).toEqual([true, true]);
  });
});
