/** Runs whole uploads through the storage routines, from the scan of the source to the commit. */
import { afterEach, describe, expect, test } from "vitest";
import { digestBytes } from "../../../support/reference-hashes.ts";
import { parseIndex } from "../../../../kernel/core/index/format/parse.ts";
import { pathOf } from "../../../../kernel/core/index/accessors.ts";
import {
  entriesBelow,
  mustRun,
  useFreshWorld,
  type TreeSpec,
  expectedEntriesOf,
  PATH,
  locationAt,
  populateTree,
  uploadTree,
  readSourceRequest,
  runDiskRequest,
  sealSource,
  sealTree,
  runUpload,
  STORAGE_WORLDS,
} from "./storage-fixtures.ts";

const BLOCK_BYTES = 32_768;
const UTF8 = Buffer.from("größe/ключ.txt").toString("latin1");

/** Names and contents that are known to cause bugs. */
export const UNUSUAL_ENTRIES: TreeSpec = {
  "plain.txt": "hello",
  "with space": "s",
  "new\nline": "n",
  "back\\slash": "b",
  "\xff\xfe": "not UTF-8",
  [UTF8]: "utf-8",
  ["n".repeat(200)]: "long name",
  empty: "",
  "bin/run": { run: "#!/bin/sh\n" },
  "bin/empty-run": { run: "" },
  "bin/deep/er/file": "d",
  exact: "e".repeat(BLOCK_BYTES),
  twice: "t".repeat(2 * BLOCK_BYTES),
  over: "o".repeat(BLOCK_BYTES + 1),
  "dir/empty": null,
  "links/up": { to: "../plain.txt" },
  "links/away": { to: "/etc/passwd" },
  "links/odd": { to: "\xff\n\\" },
  // Files sort before directories in an index, whereas plain byte order puts `a.b` between `a` and `a/c`.
  "a/c": "1",
  "a.b": "2",
  "a-b/c": "3",
};

const inode = (map: Map<string, string>, path: string) => map.get(path)?.split(" ")[0];

describe.each(STORAGE_WORLDS)("$world", ({ make }) => {
  const world = useFreshWorld(make);
  afterEach(() => expect(world.openHandles()).toBe(0));

  test("an upload reproduces unusual names, modes, symlinks and sizes exactly, and leaves no temporary files", () => {
    const sealed = uploadTree(world, UNUSUAL_ENTRIES);
    const tree = world.tree(world.roots.images);
    expect(entriesBelow(tree, "group/app")).toEqual(expectedEntriesOf(UNUSUAL_ENTRIES));
    expect([...tree.keys()].filter((path) => path.includes(".tmp."))).toEqual([]);
    const files = [...world.tree(world.roots.db).keys()].filter((path) => !path.includes(".ds1"));
    expect(files).toEqual([
      "indexes",
      `indexes/${sealed.index.image.slice(0, 2)}`,
      "signatures",
      "signatures/key",
      "signatures/key/group",
      "signatures/key/group/app.floor",
      "signatures/key/group/app.state",
    ]);
  });

  test("the index of a scanned tree passes the strict parser, and is stored and loaded unchanged", () => {
    const { index, text } = sealTree(world, UNUSUAL_ENTRIES);
    const parsed = parseIndex(text, { image: index.image }, digestBytes);
    expect(parsed).toEqual({ ok: true, value: index });
    const paths = Array.from({ length: index.entryCount }, (_, at) => pathOf(index, at));
    expect(paths).toContain("/links/away");
    expect(mustRun(world, "index", { kind: "store_index", image: index.image, text }).index).toEqual(index);
    expect(mustRun(world, "index", { kind: "load_index", image: index.image }).index).toEqual(index);
    const read = mustRun(world, "bytes", { kind: "read_index", image: index.image });
    expect(Buffer.from(read.bytes).equals(text)).toBe(true);
  });

  test("a second image hard-links unchanged files and reuses the unchanged blocks of changed files", () => {
    const many = Object.fromEntries(
      Array.from({ length: 100 }, (_, at) => [`d${at % 7}/f${at}`, `content ${at}`.repeat(50)]),
    );
    const big = Array.from({ length: 10 }, (_, at) => String(at).repeat(BLOCK_BYTES));
    const first: TreeSpec = { ...many, big: big.join(""), run: { run: "run" } };
    const before = uploadTree(world, first);
    const linked = world.identities(world.roots.images);
    big[3] = "x".repeat(BLOCK_BYTES);
    const { "d0/f7": renamed, ...rest } = many;
    const second: TreeSpec = {
      ...rest,
      "d5/renamed": renamed ?? "",
      "d1/f1": "changed",
      // Prepend one block, which shifts all the others.
      big: `${"y".repeat(BLOCK_BYTES)}${big.join("")}`,
      run: { run: "run" },
    };
    const after = sealTree(world, second);
    const sources = [{ path: PATH, image: before.index.image }];
    const counts = runUpload(world, {
      place: locationAt(world),
      sealed: after,
      stage: "s2",
      mode: "replace",
      sources,
    });
    expect(entriesBelow(world.tree(world.roots.images), "group/app")).toEqual(expectedEntriesOf(second));
    expect(counts.blocks).toBe(3); // one of d1/f1 and two of big
    expect(counts.stage).toMatchObject({
      linkedBlocks: 99,
      pendingCopies: { blocks: 1 },
      reusedBlocks: 9,
      reusedBytes: 9 * BLOCK_BYTES,
    });
    const now = world.identities(world.roots.images);
    expect(inode(now, "group/app/d1/f8")).toBe(inode(linked, "group/app/d1/f8"));
    // The renamed file is copied, because a hard link would keep the old mtime.
    expect(inode(now, "group/app/d5/renamed")).not.toBe(inode(linked, "group/app/d0/f7"));
    expect(now.get("group/app/d1/f8")?.split(" ")[1]).toBe("2");
    // The replaced tree stays unchanged until its deletion is requested.
    expect(entriesBelow(world.tree(world.roots.images), "group/.tmp.app.s2")).toEqual(
      expectedEntriesOf(first),
    );
    mustRun(world, "done", { kind: "delete_old", place: locationAt(world), stage: "s2" });
    expect([...world.tree(world.roots.images).keys()].filter((path) => path.includes(".tmp."))).toEqual([]);
    expect(entriesBelow(world.tree(world.roots.images), "group/app")).toEqual(expectedEntriesOf(second));
  });

  test("copies blocks from the old file when it was renamed and then extended or made executable", () => {
    const blocks = Array.from({ length: 10 }, (_, at) => String(at).repeat(BLOCK_BYTES));
    const before = uploadTree(world, { log: blocks.join(""), tool: "tool" });
    const second: TreeSpec = { "old/log": `${blocks.join("")}more`, program: { run: "tool" } };
    populateTree(world, world.roots.source, second);
    const counts = runUpload(world, {
      place: locationAt(world),
      sealed: sealSource(world),
      stage: "s2",
      mode: "replace",
      sources: [{ path: PATH, image: before.index.image }],
    });
    expect(counts).toMatchObject({ blocks: 1, stage: { linkedBlocks: 0, reusedBlocks: 11 } });
    expect(entriesBelow(world.tree(world.roots.images), "group/app")).toEqual(expectedEntriesOf(second));
  });

  test("reading a block from the source directory fails with `source_changed` once the block no longer matches its hash", () => {
    const file = `${"a".repeat(BLOCK_BYTES)}${"b".repeat(10)}`;
    const { index } = sealTree(world, { "sub/file": file });
    const { bytes } = mustRun(world, "bytes", readSourceRequest(world, index, 1));
    expect(Buffer.from(bytes).toString()).toBe("b".repeat(10));
    const changed = { ok: false, code: "source_changed", detail: "/sub/file" };
    for (const treeSpec of [
      { "sub/file": `${"a".repeat(BLOCK_BYTES)}${"c".repeat(10)}` },
      { "sub/file": `${"a".repeat(BLOCK_BYTES)}b` },
      { "sub/file": { to: "elsewhere" } },
      { "sub/file/inner": file },
      { sub: file },
      {},
    ] satisfies TreeSpec[]) {
      populateTree(world, world.roots.source, treeSpec);
      expect(
        runDiskRequest(world, readSourceRequest(world, index, 1)),
        JSON.stringify(Object.keys(treeSpec)),
      ).toEqual(changed);
    }
  });
});
