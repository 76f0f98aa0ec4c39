/** Tests a read-only mount: names, inode numbers, content, and switching to another version. */
import { expect, test } from "vitest";
import { ErrnoError } from "../../../../../../adapters/process/libc.ts";
import { type Ino, ROOT_INO } from "../../../../../../adapters/mount/file-system-interface.ts";
import { msToNanoseconds } from "../../../../../../adapters/mount/timestamps.ts";
import { createOverlayTree, type OverlayTree } from "../../../../../../adapters/mount/tree/overlay-tree.ts";
import type { ByteString } from "../../../../../../kernel/core/base/text.ts";
import {
  withSignatureTimes,
  type FixtureEntry,
  createInMemoryVersion,
} from "../../../client/blocks/in-memory-version.ts";

const SIGNED_MS = 1_700_000_000_123;
const LARGE_FILE = Uint8Array.from({ length: 100_000 }, (_, at) => (at * 7) % 251);

const FIRST_FILES: Readonly<Record<string, FixtureEntry>> = {
  "a-b": { bytes: "dash" },
  a: { directory: { x: { bytes: "deep" }, inner: { directory: { "\xff": { bytes: "byte" } } } } },
  "a.txt": { bytes: "text", executable: true },
  a0: { directory: {} },
  big: { bytes: LARGE_FILE },
  link: { target: "a/x" },
  empty: { bytes: "" },
};

const name = (text: string): ByteString => text as ByteString;

function find(tree: OverlayTree, path: string): Ino {
  let at: Ino = ROOT_INO;
  for (const part of path.split("/")) at = tree.find(at, name(part)).ino;
  return at;
}

async function textOf(tree: OverlayTree, ino: Ino, offset = 0, length = 1_000_000): Promise<string> {
  return Buffer.concat(await tree.read(ino, offset, length)).toString("latin1");
}

function errnoOf(run: () => unknown): string {
  try {
    run();
  } catch (error) {
    if (error instanceof ErrnoError) return error.errno;
    throw error;
  }
  return "none";
}

test("lists a directory in bytewise name order, with attributes", () => {
  const tree = createOverlayTree({
    ...withSignatureTimes(createInMemoryVersion(FIRST_FILES, SIGNED_MS)),
    changes: null,
  });
  const listed = tree.list(ROOT_INO);
  expect(listed.map((each) => `${each.name} ${each.attributes.kind} ${each.attributes.size}`)).toEqual([
    "a directory 0",
    "a-b file 4",
    "a.txt file 4",
    "a0 directory 0",
    "big file 100000",
    "empty file 0",
    "link link 3",
  ]);
  for (const each of listed) expect(tree.find(ROOT_INO, each.name)).toEqual(each.attributes);
  expect(new Set(listed.map((each) => each.attributes.ino)).size).toBe(listed.length);
  expect(
    listed
      .filter((each) => each.attributes.mode === 0o755 && each.attributes.kind === "file")
      .map((each) => each.name),
  ).toEqual(["a.txt"]);
  expect(listed.every((each) => each.attributes.modifiedNs === msToNanoseconds(1_700_000_000_123))).toBe(
    true,
  );
  expect(tree.list(find(tree, "a/inner")).map((each) => each.name)).toEqual(["\xff"]);
  expect(tree.list(find(tree, "a0"))).toEqual([]);
});

test.each([false, true])("reads any byte range of a file (asynchronous blocks: %s)", async (isAsync) => {
  const version = createInMemoryVersion(FIRST_FILES, SIGNED_MS, isAsync);
  const tree = createOverlayTree({ ...withSignatureTimes(version), changes: null });
  const big = find(tree, "big");
  for (const [offset, length] of [
    [0, 100_000],
    [0, 1],
    [32_767, 2],
    [32_768, 32_768],
    [65_000, 90_000],
    [99_999, 5],
  ] as const) {
    const bytes = Buffer.concat(await tree.read(big, offset, length));
    expect(bytes.equals(LARGE_FILE.subarray(offset, offset + length))).toBe(true);
  }
  expect(await textOf(tree, big, 100_000)).toBe("");
  expect(await textOf(tree, big, 200_000)).toBe("");
  expect(await textOf(tree, find(tree, "empty"))).toBe("");
  version.blocksRead.length = 0;
  await tree.read(big, 40_000, 10);
  expect(version.blocksRead).toHaveLength(1);
  expect(await textOf(tree, find(tree, "a/inner/\xff"))).toBe("byte");
});

test("a read-only mount rejects invalid file operations with the same errno as Linux", () => {
  const tree = createOverlayTree({
    ...withSignatureTimes(createInMemoryVersion(FIRST_FILES, SIGNED_MS)),
    changes: null,
  });
  const [file, directory, link] = [find(tree, "big"), find(tree, "a"), find(tree, "link")];
  expect(tree.targetOf(link)).toBe("a/x");
  expect(errnoOf(() => tree.find(ROOT_INO, name("nothing")))).toBe("ENOENT");
  expect(errnoOf(() => tree.find(directory, name("inne")))).toBe("ENOENT");
  expect(errnoOf(() => tree.find(directory, name("inner-")))).toBe("ENOENT");
  expect(errnoOf(() => tree.find(file, name("x")))).toBe("ENOTDIR");
  expect(errnoOf(() => tree.list(link))).toBe("ENOTDIR");
  expect(errnoOf(() => tree.targetOf(file))).toBe("EINVAL");
  expect(errnoOf(() => tree.read(directory, 0, 1))).toBe("EISDIR");
  expect(errnoOf(() => tree.attributesOf(1_000))).toBe("ENOENT");
});

const SECOND_FILES: Readonly<Record<string, FixtureEntry>> = {
  "a-b": { bytes: "changed" },
  a: { directory: { x: { bytes: "deep" }, more: { bytes: "new" } } },
  big: { bytes: LARGE_FILE },
  link: { target: "elsewhere" },
};

test("unchanged files keep their inode number and mtime across a version switch, and changed files get new ones", async () => {
  const [first, second] = [
    createInMemoryVersion(FIRST_FILES, SIGNED_MS),
    createInMemoryVersion(SECOND_FILES, SIGNED_MS + 60_000),
  ];
  const tree = createOverlayTree({ ...withSignatureTimes(first), changes: null });
  const paths = ["a", "a-b", "a/x", "a/inner", "a/inner/\xff", "big", "link", "a0"];
  const before = new Map(paths.map((path) => [path, find(tree, path)]));
  for (const ino of before.values()) tree.recordLookup(ino);
  const outdated = tree.switchTo(withSignatureTimes(second));
  const oldInodeOf = (path: string): Ino => before.get(path) ?? 0;

  for (const path of ["a", "a/x", "big"]) expect(find(tree, path)).toBe(oldInodeOf(path));
  for (const path of ["a-b", "link"]) expect([...before.values()]).not.toContain(find(tree, path));
  expect(tree.attributesOf(oldInodeOf("big")).modifiedNs).toBe(msToNanoseconds(1_700_000_000_123));
  expect(tree.find(ROOT_INO, name("a-b")).modifiedNs).toBe(msToNanoseconds(1_700_000_060_123));
  expect(tree.list(oldInodeOf("a")).map((each) => each.name)).toEqual(["more", "x"]);
  expect(outdated.names.map((each) => each.name).toSorted()).toEqual(["a-b", "a0", "inner", "link", "\xff"]);
  expect(outdated.directories).toContain(oldInodeOf("a"));

  // Inodes of the old version stay readable until Linux forgets them.
  expect(await textOf(tree, oldInodeOf("a-b"))).toBe("dash");
  expect(await textOf(tree, oldInodeOf("a/inner/\xff"))).toBe("byte");
  expect(tree.targetOf(oldInodeOf("link"))).toBe("a/x");
  expect(errnoOf(() => tree.find(oldInodeOf("a/inner"), name("\xff")))).toBe("ENOENT");
  tree.forget(oldInodeOf("a-b"), 1);
  expect(first.isClosed).toBe(false);
  tree.forget(oldInodeOf("a/inner/\xff"), 1);
  expect(first.isClosed).toBe(true);
  expect(await textOf(tree, oldInodeOf("big"))).toBe(Buffer.from(LARGE_FILE).toString("latin1"));
  tree.close();
  expect(second.isClosed).toBe(true);
});

test("gives a directory a different mtime in each version, so that Linux lists it again", () => {
  const tree = createOverlayTree({
    ...withSignatureTimes(createInMemoryVersion(FIRST_FILES, SIGNED_MS)),
    changes: null,
  });
  const times = [SECOND_FILES, FIRST_FILES, SECOND_FILES].map((root) => {
    tree.switchTo(withSignatureTimes(createInMemoryVersion(root, SIGNED_MS)));
    return tree.attributesOf(ROOT_INO).modifiedNs;
  });
  expect(new Set(times).size).toBe(3);
});

test("a mount closes the old version immediately after a switch when Linux references none of its inodes", () => {
  const first = createInMemoryVersion(FIRST_FILES, SIGNED_MS);
  const tree = createOverlayTree({ ...withSignatureTimes(first), changes: null });
  const ino = find(tree, "a-b");
  tree.recordLookup(ino);
  tree.recordLookup(ino);
  tree.forget(ino, 2);
  tree.switchTo(withSignatureTimes(createInMemoryVersion(SECOND_FILES, SIGNED_MS)));
  expect(first.isClosed).toBe(true);
});

test("an unchanged file keeps its inode number across many versions while Linux references it", () => {
  const tree = createOverlayTree({
    ...withSignatureTimes(createInMemoryVersion(FIRST_FILES, SIGNED_MS)),
    changes: null,
  });
  const [directory, file] = [find(tree, "a"), find(tree, "a/x")];
  tree.recordLookup(file);
  for (let round = 1; round < 5; round++) {
    tree.switchTo(
      withSignatureTimes(
        createInMemoryVersion(
          { ...SECOND_FILES, "a-b": { bytes: `round ${round}` } },
          SIGNED_MS + round * 1_000,
        ),
      ),
    );
    expect(find(tree, "a/x")).toBe(file);
  }
  tree.recordLookup(find(tree, "a"));
  tree.forget(file, 1);
  expect(find(tree, "a/x")).not.toBe(file);
  expect(directory).toBeGreaterThan(ROOT_INO);
});
