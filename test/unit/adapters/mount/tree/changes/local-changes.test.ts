/**
 * Tests how a mount stores local changes on disk: space usage, the journal, recovery after a kill, and a full disk.
 *
 * @module-tag ci
 */
import { spawnSync } from "node:child_process";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { ErrnoError } from "../../../../../../adapters/process/libc.ts";
import {
  type WriteOperations,
  type Ino,
  ROOT_INO,
} from "../../../../../../adapters/mount/file-system-interface.ts";
import { readDraft } from "../../../../../../adapters/mount/tree/journal/read-draft.ts";
import { createOverlayTree, type OverlayTree } from "../../../../../../adapters/mount/tree/overlay-tree.ts";
import type { ByteString } from "../../../../../../kernel/core/base/text.ts";
import {
  withSignatureTimes,
  type FixtureEntry,
  createInMemoryVersion,
} from "../../../client/blocks/in-memory-version.ts";

const SIGNED_MS = 1_700_000_000_000;
const LARGE_FILE = Uint8Array.from({ length: 1_000_000 }, (_, inRoot) => (inRoot * 7) % 251);
const INITIAL_FILES: Readonly<Record<string, FixtureEntry>> = {
  big: { bytes: LARGE_FILE },
  guides: { directory: { x: { bytes: "x" }, inner: { directory: { y: { bytes: "y" } } } } },
  text: { bytes: "text" },
};

const top = fs.mkdtempSync(join(tmpdir(), "ciruela-changes-"));
const mounted: string[] = [];
afterAll(() => {
  for (const directory of mounted) spawnSync("umount", ["-l", directory]);
  fs.rmSync(top, { recursive: true, force: true });
});

let directoryCount = 0;
const newDirectory = (): string => join(top, String(directoryCount++));
const toName = (text: string): ByteString => text as ByteString;
const inRoot = (name: string) => ({ directory: ROOT_INO, name: toName(name) });

function openTree(
  directory: string,
  root = INITIAL_FILES,
): { readonly tree: OverlayTree; readonly changes: WriteOperations } {
  const tree = createOverlayTree({
    ...withSignatureTimes(createInMemoryVersion(root, SIGNED_MS)),
    changes: directory,
  });
  if (tree.changes === null) throw new Error("the tree must be writable");
  return { tree, changes: tree.changes };
}

/** Opens a copy of the changes directory, as a new process would find it after a kill. */
function openAfterKill(directory: string): OverlayTree {
  const copy = newDirectory();
  fs.cpSync(directory, copy, { recursive: true });
  return openTree(copy).tree;
}

async function textOf(tree: OverlayTree, ino: Ino): Promise<string> {
  return Buffer.concat(await tree.read(ino, 0, 10_000_000)).toString("latin1");
}

const find = (tree: OverlayTree, ...names: readonly string[]): Ino =>
  names.reduce((ino, name) => tree.find(ino, toName(name)).ino, ROOT_INO);
const namesOf = (tree: OverlayTree, ino = ROOT_INO): readonly string[] =>
  tree.list(ino).map(({ name }) => name);

function errnoOf(run: () => unknown): string {
  try {
    run();
    return "done";
  } catch (error) {
    if (error instanceof ErrnoError) return error.errno;
    throw error;
  }
}

/** Returns the disk space allocated to the files in a directory, in bytes. */
function allocatedBytesOf(directory: string): number {
  const files = fs.readdirSync(directory).map((name) => fs.statSync(join(directory, name)));
  return files.reduce((sum, { blocks }) => sum + blocks * 512, 0);
}

test("writes to and renames a large file without fetching any of its blocks", async () => {
  const directory = newDirectory();
  const version = createInMemoryVersion(INITIAL_FILES, SIGNED_MS);
  const tree = createOverlayTree({ ...withSignatureTimes(version), changes: directory });
  const ino = find(tree, "big");
  tree.changes?.write(ino, LARGE_FILE.length, Buffer.from("end"));
  tree.changes?.write(ino, 5, Buffer.from("five"));
  tree.changes?.rename(inRoot("big"), inRoot("renamed"), "replace");
  tree.changes?.setMode(ino, 0o755);
  expect(version.blocksRead).toEqual([]);
  expect(allocatedBytesOf(join(directory, "data"))).toBeLessThan(50_000);
  const expected = Buffer.concat([LARGE_FILE, Buffer.from("end")]);
  expected.write("five", 5);
  expect(await textOf(tree, ino)).toBe(expected.toString("latin1"));
  expect(
    readDraft(version.index, directory).entries.find((entry) => entry.path === "/renamed"),
  ).toMatchObject({
    executable: true,
    size: LARGE_FILE.length + 3,
    base: { size: LARGE_FILE.length },
    local: {
      pieces: [
        { from: 5, to: 9 },
        { from: LARGE_FILE.length, to: LARGE_FILE.length + 3 },
      ],
    },
  });
  tree.close();
});

test("a file that stays open while a mount uploads its changes remains usable on top of the new version", async () => {
  const directory = newDirectory();
  const { tree, changes } = openTree(directory);
  const log = changes.createFile(ROOT_INO, toName("log"), 0o644).ino;
  tree.recordLookup(log);
  changes.write(log, 0, Buffer.from("one "));
  const deleted = find(tree, "text");
  tree.recordLookup(deleted);
  changes.write(deleted, 0, Buffer.from("open"));
  changes.removeFile(ROOT_INO, toName("text"));
  const { text: _, ...others } = INITIAL_FILES;
  // With `--redo`, the merge may include another client's change that made the file executable.
  const next = createInMemoryVersion(
    { ...others, log: { bytes: "one ", executable: true } },
    SIGNED_MS + 60_000,
  );
  tree.settle(withSignatureTimes(next), next.index);

  expect(tree.isChanged).toBe(false);
  expect(readDraft(next.index, directory).isChanged).toBe(false);
  expect(tree.find(ROOT_INO, toName("log"))).toMatchObject({ ino: log, mode: 0o755 });
  expect(next.blocksRead).toEqual([]);
  changes.write(log, 4, Buffer.from("two"));
  expect(await textOf(tree, find(tree, "log"))).toBe("one two");
  expect(next.blocksRead).toHaveLength(1);
  // The deleted file is still open and keeps its local content.
  changes.write(deleted, 4, Buffer.from("!"));
  expect(await textOf(tree, deleted)).toBe("open!");
  expect(namesOf(tree)).toEqual(["big", "guides", "log"]);
  tree.forget(deleted, 1);
  expect(errnoOf(() => tree.attributesOf(deleted))).toBe("ENOENT");
  tree.close();
});

test("discarding a mount's local changes restores the mounted version, while open files keep their content", async () => {
  const directory = newDirectory();
  const { tree, changes } = openTree(directory);
  const [text, x] = [find(tree, "text"), find(tree, "guides", "x")];
  for (const ino of [text, x]) tree.recordLookup(ino);
  changes.write(text, 0, Buffer.from("TEXT"));
  changes.rename(inRoot("guides"), inRoot("moved"), "replace");
  expect(tree.isChanged).toBe(true);
  const outdated = tree.discard();
  expect(outdated.names).toContainEqual({ directory: ROOT_INO, name: "text" });
  expect([tree.isChanged, namesOf(tree)]).toEqual([false, ["big", "guides", "text"]]);
  expect(find(tree, "text")).not.toBe(text);
  expect(await textOf(tree, find(tree, "text"))).toBe("text");
  expect(await textOf(tree, text)).toBe("TEXT");
  expect(await textOf(tree, x)).toBe("x");
  tree.forget(text, 1);
  tree.close();
  const later = openTree(directory).tree;
  expect(fs.readdirSync(join(directory, "data"))).toEqual([]);
  later.close();
});

test("discarding local changes while switching to a new version also drops an edit that did not change the file's size", async () => {
  const { tree, changes } = openTree(newDirectory());
  const text = find(tree, "text");
  tree.recordLookup(text);
  changes.write(text, 0, Buffer.from("TEXT"));
  const before = tree.attributesOf(ROOT_INO).modifiedNs;
  tree.discard(
    withSignatureTimes(createInMemoryVersion({ ...INITIAL_FILES, more: { bytes: "more" } }, SIGNED_MS)),
  );
  expect(find(tree, "text")).not.toBe(text);
  expect(await textOf(tree, find(tree, "text"))).toBe("text");
  expect(namesOf(tree)).toEqual(["big", "guides", "more", "text"]);
  expect(tree.attributesOf(ROOT_INO).modifiedNs).not.toBe(before); // otherwise Linux would keep its cached listing
  tree.close();
});

test("a mount's saved local changes can be reopened only with the version they were made on, unless there are none", () => {
  const directory = newDirectory();
  const other = { text: { bytes: "other" } };
  const first = openTree(directory);
  first.changes.createDirectory(ROOT_INO, toName("dropped"), 0o755);
  first.tree.discard();
  first.tree.close();
  const second = openTree(directory, other);
  expect(namesOf(second.tree)).toEqual(["text"]);
  second.changes.createDirectory(ROOT_INO, toName("kept"), 0o755);
  second.tree.close();
  expect(() => openTree(directory)).toThrow(
    "a journal is replayed only on the version that it was written for",
  );
});

test("a mount reports no local changes after every change has been undone", () => {
  const { tree, changes } = openTree(newDirectory());
  changes.createFile(ROOT_INO, toName("lock"), 0o644);
  changes.removeFile(ROOT_INO, toName("lock"));
  changes.rename(inRoot("text"), inRoot("other"), "replace");
  expect(tree.isChanged).toBe(true);
  changes.rename(inRoot("other"), inRoot("text"), "keep");
  changes.setModified(find(tree, "text"), 5_000n);
  expect(tree.isChanged).toBe(false);
  tree.close();
});

test("compacts the journal after many writes without losing any", async () => {
  const directory = newDirectory();
  const { tree, changes } = openTree(directory);
  const { ino } = changes.createFile(ROOT_INO, toName("database"), 0o644);
  changes.rename(inRoot("guides"), inRoot("moved"), "replace");
  const byte = Buffer.from("b");
  for (let round = 0; round < 70_000; round++) changes.write(ino, (round * 7_919) % 10_000, byte);
  const { size } = fs.statSync(join(directory, "journal"));
  expect(size).toBeLessThan(2_000_000); // 4.7 MB were appended in total
  const after = openAfterKill(directory);
  expect(await textOf(after, find(after, "database"))).toBe("b".repeat(10_000));
  expect(namesOf(after, find(after, "moved"))).toEqual(["inner", "x"]);
  after.close();
  tree.close();
});

test("merges sequential writes into one journal line", () => {
  const directory = newDirectory();
  const { tree, changes } = openTree(directory);
  const { ino } = changes.createFile(ROOT_INO, toName("log"), 0o644);
  for (let round = 0; round < 1_000; round++) changes.write(ino, round * 10, Buffer.from("ten bytes\n"));
  const lines = fs.readFileSync(join(directory, "journal"), "latin1").split("\n").length - 1;
  expect(lines).toBe(3); // header, file creation and one write
  tree.close();
});

test.each(["torn", "damaged"])(
  "a mount ignores the last line of its journal when that line is %s, and overwrites it with the next change",
  async (damage) => {
    const directory = newDirectory();
    const { tree, changes } = openTree(directory);
    changes.createDirectory(ROOT_INO, toName("first"), 0o755);
    changes.createDirectory(ROOT_INO, toName("last"), 0o755);
    tree.close();
    const journal = join(directory, "journal");
    const text = fs.readFileSync(journal, "latin1").replace(/\0+$/, "");
    fs.writeFileSync(journal, damage === "torn" ? text.slice(0, -9) : text.replace("last", "lost"), "latin1");
    const again = openTree(directory);
    expect(namesOf(again.tree)).toEqual(["big", "first", "guides", "text"]);
    again.changes.createDirectory(ROOT_INO, toName("next"), 0o755);
    again.tree.close();
    const third = openTree(directory).tree;
    expect(namesOf(third)).toEqual(["big", "first", "guides", "next", "text"]);
    third.close();
  },
);

test("a mount rejects names, symlink targets, paths and directory depths that exceed the limits of an index", () => {
  const { tree, changes } = openTree(newDirectory());
  const long = toName("n".repeat(255));
  const expectTooLong = (run: () => unknown): void => expect(errnoOf(run)).toBe("ENAMETOOLONG");
  expectTooLong(() => changes.createFile(ROOT_INO, toName("n".repeat(256)), 0o644));
  expectTooLong(() => changes.createLink(ROOT_INO, toName("link"), toName("t".repeat(4_096))));
  let directory: Ino = ROOT_INO;
  for (let depth = 0; depth < 11; depth++) directory = changes.createDirectory(directory, long, 0o755).ino;
  const destination = { directory, name: toName("n".repeat(250)) };
  expectTooLong(() => changes.rename(inRoot("guides"), destination, "replace")); // the path of a descendant would be too long
  changes.rename(inRoot("text"), destination, "replace");
  expectTooLong(() => changes.rename(inRoot("guides"), destination, "exchange"));
  expect(namesOf(tree)).toEqual(["big", "guides", long]);

  let deep: Ino = ROOT_INO;
  for (let depth = 0; depth < 255; depth++) deep = changes.createDirectory(deep, toName("d"), 0o755).ino;
  expectTooLong(() => changes.rename(inRoot("guides"), { directory: deep, name: toName("d") }, "replace"));
  deep = changes.createDirectory(deep, toName("d"), 0o755).ino;
  expectTooLong(() => changes.createDirectory(deep, toName("d"), 0o755));
  changes.createFile(deep, toName("file"), 0o644);
  tree.close();
});

test("a second overlay tree cannot open a directory of local changes that is already in use", () => {
  const directory = newDirectory();
  const { tree } = openTree(directory);
  expect(errnoOf(() => openTree(directory))).toMatch(/^(EAGAIN|EWOULDBLOCK)$/);
  tree.close();
  openTree(directory).tree.close();
});

const smallDisk = newDirectory();
fs.mkdirSync(smallDisk);
/** Mounting a tmpfs requires root, and some containers forbid it. */
const hasSmallDisk =
  spawnSync("mount", ["-t", "tmpfs", "-o", "size=1m", "ciruela-full", smallDisk]).status === 0;
if (hasSmallDisk) mounted.push(smallDisk);

test.runIf(hasSmallDisk)(
  "a write to a mount fails without changing any file when the disk is full, and deleting files frees space",
  async () => {
    const { tree, changes } = openTree(smallDisk);
    const bytes = Buffer.alloc(100_000, "b");
    const { ino } = changes.createFile(ROOT_INO, toName("full"), 0o644);
    tree.recordLookup(ino);
    let size = 0;
    while (errnoOf(() => changes.write(ino, size, bytes)) === "done") size += bytes.length;
    expect(size).toBeGreaterThan(300_000);
    expect(tree.attributesOf(ino).size).toBe(size);
    changes.resize(ino, size + 10);
    expect((await textOf(tree, ino)).slice(-10)).toBe("\0".repeat(10)); // no residue of the failed write
    changes.write(ino, size + 20, Buffer.from("!"));
    expect((await textOf(tree, ino)).slice(size)).toBe(`${"\0".repeat(20)}!`);

    const directory = find(tree, "guides");
    let created = 0;
    while (errnoOf(() => changes.createDirectory(directory, toName(`d${created}`), 0o755)) === "done")
      created += 1;
    expect(tree.list(directory)).toHaveLength(created + 2);
    expect(created).toBeGreaterThan(500);
    for (const name of ["big", "text"]) changes.removeFile(ROOT_INO, toName(name));
    changes.removeFile(ROOT_INO, toName("full"));
    tree.forget(ino, 1);
    const next = changes.createFile(ROOT_INO, toName("next"), 0o644);
    changes.write(next.ino, 0, bytes);
    changes.write(next.ino, bytes.length, bytes);
    const after = openAfterKill(smallDisk);
    expect(namesOf(after)).toEqual(["guides", "next"]);
    expect(await textOf(after, find(after, "next"))).toBe("b".repeat(200_000));
    after.close();
    tree.close();
  },
);
