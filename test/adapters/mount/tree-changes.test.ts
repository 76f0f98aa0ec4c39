/** Tests how a mount stores local changes on disk: space usage, the journal, recovery after a kill, and a full disk. */
import { spawnSync } from "node:child_process";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { ErrnoError } from "../../../adapters/disk/libc.ts";
import { type Changes, type Ino, ROOT } from "../../../adapters/mount/file-system.ts";
import { readDraft } from "../../../adapters/mount/tree/read-draft.ts";
import { createTree, type Tree } from "../../../adapters/mount/tree/tree.ts";
import type { ByteString } from "../../../kernel/text.ts";
import { dated, type Made, madeVersion } from "./made-version.ts";

const SIGNED_MS = 1_700_000_000_000;
const BIG = Uint8Array.from({ length: 1_000_000 }, (_, at) => (at * 7) % 251);
const START: Readonly<Record<string, Made>> = {
  big: { bytes: BIG },
  folder: { directory: { x: { bytes: "x" }, inner: { directory: { y: { bytes: "y" } } } } },
  text: { bytes: "text" },
};

const top = fs.mkdtempSync(join(tmpdir(), "ciruela-changes-"));
const mounted: string[] = [];
afterAll(() => {
  for (const folder of mounted) spawnSync("umount", ["-l", folder]);
  fs.rmSync(top, { recursive: true, force: true });
});

let folders = 0;
const newFolder = (): string => join(top, String(folders++));
const named = (text: string): ByteString => text as ByteString;
const at = (name: string) => ({ directory: ROOT, name: named(name) });

function opened(folder: string, root = START): { readonly tree: Tree; readonly changes: Changes } {
  const tree = createTree({ ...dated(madeVersion(root, SIGNED_MS)), changes: folder });
  if (tree.changes === null) throw new Error("the tree must be writable");
  return { tree, changes: tree.changes };
}

/** Opens a copy of the changes directory, as a new process would find it after a kill. */
function openedAfterKill(folder: string): Tree {
  const left = newFolder();
  fs.cpSync(folder, left, { recursive: true });
  return opened(left).tree;
}

async function textOf(tree: Tree, ino: Ino): Promise<string> {
  return Buffer.concat(await tree.read(ino, 0, 10_000_000)).toString("latin1");
}

const find = (tree: Tree, ...names: readonly string[]): Ino =>
  names.reduce((ino, name) => tree.find(ino, named(name)).ino, ROOT);
const namesOf = (tree: Tree, ino = ROOT): readonly string[] => tree.list(ino).map(({ name }) => name);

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
function roomOf(folder: string): number {
  const files = fs.readdirSync(folder).map((name) => fs.statSync(join(folder, name)));
  return files.reduce((sum, { blocks }) => sum + blocks * 512, 0);
}

test("writes to and renames a large file without fetching any of its blocks", async () => {
  const folder = newFolder();
  const version = madeVersion(START, SIGNED_MS);
  const tree = createTree({ ...dated(version), changes: folder });
  const ino = find(tree, "big");
  tree.changes?.write(ino, BIG.length, Buffer.from("end"));
  tree.changes?.write(ino, 5, Buffer.from("five"));
  tree.changes?.rename(at("big"), at("renamed"), "replace");
  tree.changes?.setMode(ino, 0o755);
  expect(version.blocksRead).toEqual([]);
  expect(roomOf(join(folder, "data"))).toBeLessThan(50_000);
  const wanted = Buffer.concat([BIG, Buffer.from("end")]);
  wanted.write("five", 5);
  expect(await textOf(tree, ino)).toBe(wanted.toString("latin1"));
  expect(readDraft(version.index, folder).entries.find((entry) => entry.path === "/renamed")).toMatchObject({
    executable: true,
    size: BIG.length + 3,
    base: { size: BIG.length },
    local: {
      pieces: [
        { from: 5, to: 9 },
        { from: BIG.length, to: BIG.length + 3 },
      ],
    },
  });
  tree.close();
});

test("a file that stays open across an upload continues on top of the new version", async () => {
  const folder = newFolder();
  const { tree, changes } = opened(folder);
  const log = changes.createFile(ROOT, named("log"), 0o644).ino;
  tree.recordLookup(log);
  changes.write(log, 0, Buffer.from("one "));
  const gone = find(tree, "text");
  tree.recordLookup(gone);
  changes.write(gone, 0, Buffer.from("open"));
  changes.removeFile(ROOT, named("text"));
  const { text: _, ...others } = START;
  // With `--redo`, the merge may include another client's change that made the file executable.
  const next = madeVersion({ ...others, log: { bytes: "one ", executable: true } }, SIGNED_MS + 60_000);
  tree.settle(dated(next), next.index);

  expect(tree.isChanged).toBe(false);
  expect(readDraft(next.index, folder).isChanged).toBe(false);
  expect(tree.find(ROOT, named("log"))).toMatchObject({ ino: log, mode: 0o755 });
  expect(next.blocksRead).toEqual([]);
  changes.write(log, 4, Buffer.from("two"));
  expect(await textOf(tree, find(tree, "log"))).toBe("one two");
  expect(next.blocksRead).toHaveLength(1);
  // The deleted file is still open and keeps its local content.
  changes.write(gone, 4, Buffer.from("!"));
  expect(await textOf(tree, gone)).toBe("open!");
  expect(namesOf(tree)).toEqual(["big", "folder", "log"]);
  tree.forget(gone, 1);
  expect(errnoOf(() => tree.attributesOf(gone))).toBe("ENOENT");
  tree.close();
});

test("discarding changes restores the version, while open files keep their content", async () => {
  const folder = newFolder();
  const { tree, changes } = opened(folder);
  const [text, x] = [find(tree, "text"), find(tree, "folder", "x")];
  for (const ino of [text, x]) tree.recordLookup(ino);
  changes.write(text, 0, Buffer.from("TEXT"));
  changes.rename(at("folder"), at("moved"), "replace");
  expect(tree.isChanged).toBe(true);
  const outdated = tree.discard();
  expect(outdated.names).toContainEqual({ directory: ROOT, name: "text" });
  expect([tree.isChanged, namesOf(tree)]).toEqual([false, ["big", "folder", "text"]]);
  expect(find(tree, "text")).not.toBe(text);
  expect(await textOf(tree, find(tree, "text"))).toBe("text");
  expect(await textOf(tree, text)).toBe("TEXT");
  expect(await textOf(tree, x)).toBe("x");
  tree.forget(text, 1);
  tree.close();
  const later = opened(folder).tree;
  expect(fs.readdirSync(join(folder, "data"))).toEqual([]);
  later.close();
});

test("discarding changes for a new version drops them, even from a file of the same size", async () => {
  const { tree, changes } = opened(newFolder());
  const text = find(tree, "text");
  tree.recordLookup(text);
  changes.write(text, 0, Buffer.from("TEXT"));
  const before = tree.attributesOf(ROOT).modifiedNs;
  tree.discard(dated(madeVersion({ ...START, more: { bytes: "more" } }, SIGNED_MS)));
  expect(find(tree, "text")).not.toBe(text);
  expect(await textOf(tree, find(tree, "text"))).toBe("text");
  expect(namesOf(tree)).toEqual(["big", "folder", "more", "text"]);
  expect(tree.attributesOf(ROOT).modifiedNs).not.toBe(before); // otherwise Linux would keep its cached listing
  tree.close();
});

test("opens an empty changes directory with any version, but pending changes only with their own", () => {
  const folder = newFolder();
  const other = { text: { bytes: "other" } };
  const first = opened(folder);
  first.changes.createDirectory(ROOT, named("dropped"), 0o755);
  first.tree.discard();
  first.tree.close();
  const second = opened(folder, other);
  expect(namesOf(second.tree)).toEqual(["text"]);
  second.changes.createDirectory(ROOT, named("kept"), 0o755);
  second.tree.close();
  expect(() => opened(folder)).toThrow("changes are shown over their own version");
});

test("reports no changes after every change has been undone", () => {
  const { tree, changes } = opened(newFolder());
  changes.createFile(ROOT, named("lock"), 0o644);
  changes.removeFile(ROOT, named("lock"));
  changes.rename(at("text"), at("other"), "replace");
  expect(tree.isChanged).toBe(true);
  changes.rename(at("other"), at("text"), "keep");
  changes.setModified(find(tree, "text"), 5_000n);
  expect(tree.isChanged).toBe(false);
  tree.close();
});

test("compacts the journal after many writes without losing any", async () => {
  const folder = newFolder();
  const { tree, changes } = opened(folder);
  const { ino } = changes.createFile(ROOT, named("database"), 0o644);
  changes.rename(at("folder"), at("moved"), "replace");
  const byte = Buffer.from("b");
  for (let round = 0; round < 70_000; round++) changes.write(ino, (round * 7_919) % 10_000, byte);
  const { size } = fs.statSync(join(folder, "journal"));
  expect(size).toBeLessThan(2_000_000); // 4.7 MB were appended in total
  const after = openedAfterKill(folder);
  expect(await textOf(after, find(after, "database"))).toBe("b".repeat(10_000));
  expect(namesOf(after, find(after, "moved"))).toEqual(["inner", "x"]);
  after.close();
  tree.close();
});

test("merges sequential writes into one journal line", () => {
  const folder = newFolder();
  const { tree, changes } = opened(folder);
  const { ino } = changes.createFile(ROOT, named("log"), 0o644);
  for (let round = 0; round < 1_000; round++) changes.write(ino, round * 10, Buffer.from("ten bytes\n"));
  const lines = fs.readFileSync(join(folder, "journal"), "latin1").split("\n").length - 1;
  expect(lines).toBe(3); // header, file creation and one write
  tree.close();
});

test.each(["torn", "damaged"])(
  "ignores a %s last journal line, and overwrites it with the next change",
  async (how) => {
    const folder = newFolder();
    const { tree, changes } = opened(folder);
    changes.createDirectory(ROOT, named("first"), 0o755);
    changes.createDirectory(ROOT, named("last"), 0o755);
    tree.close();
    const journal = join(folder, "journal");
    const text = fs.readFileSync(journal, "latin1").replace(/\0+$/, "");
    fs.writeFileSync(journal, how === "torn" ? text.slice(0, -9) : text.replace("last", "lost"), "latin1");
    const again = opened(folder);
    expect(namesOf(again.tree)).toEqual(["big", "first", "folder", "text"]);
    again.changes.createDirectory(ROOT, named("next"), 0o755);
    again.tree.close();
    const third = opened(folder).tree;
    expect(namesOf(third)).toEqual(["big", "first", "folder", "next", "text"]);
    third.close();
  },
);

test("rejects names, link targets, paths and depths that exceed the limits of an index", () => {
  const { tree, changes } = opened(newFolder());
  const long = named("n".repeat(255));
  const refused = (run: () => unknown): void => expect(errnoOf(run)).toBe("ENAMETOOLONG");
  refused(() => changes.createFile(ROOT, named("n".repeat(256)), 0o644));
  refused(() => changes.createLink(ROOT, named("link"), named("t".repeat(4_096))));
  let directory: Ino = ROOT;
  for (let depth = 0; depth < 11; depth++) directory = changes.createDirectory(directory, long, 0o755).ino;
  const place = { directory, name: named("n".repeat(250)) };
  refused(() => changes.rename(at("folder"), place, "replace")); // the path of a descendant would be too long
  changes.rename(at("text"), place, "replace");
  refused(() => changes.rename(at("folder"), place, "exchange"));
  expect(namesOf(tree)).toEqual(["big", "folder", long]);

  let deep: Ino = ROOT;
  for (let depth = 0; depth < 255; depth++) deep = changes.createDirectory(deep, named("d"), 0o755).ino;
  refused(() => changes.rename(at("folder"), { directory: deep, name: named("d") }, "replace"));
  deep = changes.createDirectory(deep, named("d"), 0o755).ino;
  refused(() => changes.createDirectory(deep, named("d"), 0o755));
  changes.createFile(deep, named("file"), 0o644);
  tree.close();
});

test("locks the changes directory against a second tree", () => {
  const folder = newFolder();
  const { tree } = opened(folder);
  expect(errnoOf(() => opened(folder))).toMatch(/^(EAGAIN|EWOULDBLOCK)$/);
  tree.close();
  opened(folder).tree.close();
});

const small = newFolder();
fs.mkdirSync(small);
/** Mounting a tmpfs requires root, and some containers forbid it. */
const isSmall = spawnSync("mount", ["-t", "tmpfs", "-o", "size=1m", "ciruela-full", small]).status === 0;
if (isSmall) mounted.push(small);

test.runIf(isSmall)(
  "a full disk fails a write without changing the tree, and deleting files frees space",
  async () => {
    const { tree, changes } = opened(small);
    const bytes = Buffer.alloc(100_000, "b");
    const { ino } = changes.createFile(ROOT, named("full"), 0o644);
    tree.recordLookup(ino);
    let size = 0;
    while (errnoOf(() => changes.write(ino, size, bytes)) === "done") size += bytes.length;
    expect(size).toBeGreaterThan(300_000);
    expect(tree.attributesOf(ino).size).toBe(size);
    changes.resize(ino, size + 10);
    expect((await textOf(tree, ino)).slice(-10)).toBe("\0".repeat(10)); // no residue of the failed write
    changes.write(ino, size + 20, Buffer.from("!"));
    expect((await textOf(tree, ino)).slice(size)).toBe(`${"\0".repeat(20)}!`);

    const folder = find(tree, "folder");
    let made = 0;
    while (errnoOf(() => changes.createDirectory(folder, named(`d${made}`), 0o755)) === "done") made += 1;
    expect(tree.list(folder)).toHaveLength(made + 2);
    expect(made).toBeGreaterThan(500);
    for (const name of ["big", "text"]) changes.removeFile(ROOT, named(name));
    changes.removeFile(ROOT, named("full"));
    tree.forget(ino, 1);
    const next = changes.createFile(ROOT, named("next"), 0o644);
    changes.write(next.ino, 0, bytes);
    changes.write(next.ino, bytes.length, bytes);
    const after = openedAfterKill(small);
    expect(namesOf(after)).toEqual(["folder", "next"]);
    expect(await textOf(after, find(after, "next"))).toBe("b".repeat(200_000));
    after.close();
    tree.close();
  },
);
