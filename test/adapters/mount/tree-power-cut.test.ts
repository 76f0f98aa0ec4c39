/**
 * Tests that synced changes of a mount survive a power cut. The test intercepts fsync, and restores each file and
 * directory to its state at its last sync.
 */
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { type Changes, type Ino, ROOT } from "../../../adapters/mount/file-system.ts";
import { createTree, type Tree } from "../../../adapters/mount/tree/tree.ts";
import type { ByteString } from "../../../kernel/text.ts";
import { dated, madeVersion } from "./made-version.ts";

const top = fs.mkdtempSync(join(tmpdir(), "ciruela-cut-"));
const { fsyncSync, fdatasyncSync } = fs;

type Saved = Buffer | ReadonlyMap<string, fs.Stats>;
/** Last synced state by inode: the content of a file, or the entries of a directory. */
const saved = new Map<number, Saved>();

function save(file: number): void {
  const { ino } = fs.fstatSync(file);
  const path = fs.readlinkSync(`/proc/self/fd/${file}`);
  if (!fs.fstatSync(file).isDirectory()) return void saved.set(ino, fs.readFileSync(path));
  saved.set(ino, new Map(fs.readdirSync(path).map((name) => [name, fs.statSync(join(path, name))])));
}

beforeAll(() => {
  fs.fsyncSync = (file) => save(file);
  fs.fdatasyncSync = (file) => save(file);
  syncBuiltinESMExports();
});
afterAll(() => {
  Object.assign(fs, { fsyncSync, fdatasyncSync });
  syncBuiltinESMExports();
  fs.rmSync(top, { recursive: true, force: true });
});

function restore(of: fs.Stats, to: string): void {
  const content = saved.get(of.ino) ?? (of.isDirectory() ? new Map<string, fs.Stats>() : Buffer.alloc(0));
  if (Buffer.isBuffer(content)) return fs.writeFileSync(to, content);
  fs.mkdirSync(to);
  for (const [name, inner] of content) restore(inner, join(to, name));
}

const START = { old: { bytes: "of the version" } };
const named = (text: string): ByteString => text as ByteString;
let folders = 0;

function begin(): { readonly tree: Tree; readonly changes: Changes; readonly openAfterPowerCut: () => Tree } {
  saved.clear(); // inode numbers of deleted files are reused
  const folder = join(top, String(folders++));
  const tree = createTree({ ...dated(madeVersion(START, 1_700_000_000_000)), changes: folder });
  if (tree.changes === null) throw new Error("the tree must be writable");
  const afterCut = (): Tree => {
    const left = join(top, String(folders++));
    restore(fs.statSync(folder), left);
    return createTree({ ...dated(madeVersion(START, 1_700_000_000_000)), changes: left });
  };
  return { tree, changes: tree.changes, openAfterPowerCut: afterCut };
}

function put(changes: Changes, name: string, text: string): Ino {
  const { ino } = changes.createFile(ROOT, named(name), 0o644);
  changes.write(ino, 0, Buffer.from(text));
  return ino;
}

async function contentOf(tree: Tree): Promise<Readonly<Record<string, string>>> {
  const all: Record<string, string> = {};
  for (const { name, attributes } of tree.list(ROOT))
    all[name] = Buffer.concat(await tree.read(attributes.ino, 0, 1_000)).toString("latin1");
  return all;
}

test("a synced file keeps its content and its name after a power cut", async () => {
  const { changes, openAfterPowerCut: afterCut } = begin();
  const ino = put(changes, "new", "first");
  changes.sync(ino);
  changes.write(ino, 5, Buffer.from(" and second"));
  expect(await contentOf(afterCut())).toEqual({ new: "first", old: "of the version" });
  changes.rename({ directory: ROOT, name: named("new") }, { directory: ROOT, name: named("old") }, "replace");
  changes.sync(null);
  expect(await contentOf(afterCut())).toEqual({ old: "first and second" });
});

test("a file replaced by a rename has either its old or its new content after a power cut", async () => {
  const { changes, openAfterPowerCut: afterCut } = begin();
  put(changes, "old.tmp", "saved without a sync");
  changes.rename(
    { directory: ROOT, name: named("old.tmp") },
    { directory: ROOT, name: named("old") },
    "replace",
  );
  expect(await contentOf(afterCut())).toEqual({ old: "of the version" });
  changes.sync(put(changes, "other", "synced"));
  expect(await contentOf(afterCut())).toEqual({ old: "saved without a sync", other: "synced" });
});

test("a synced file survives until its deletion is durable, which many later deletions eventually force", async () => {
  const { changes, openAfterPowerCut: afterCut } = begin();
  changes.sync(put(changes, "kept", "kept"));
  changes.removeFile(ROOT, named("kept"));
  expect(await contentOf(afterCut())).toMatchObject({ kept: "kept" });
  for (let round = 0; round < 1_200; round++) {
    put(changes, "temporary", "t");
    changes.removeFile(ROOT, named("temporary"));
  }
  expect(await contentOf(afterCut())).toEqual({ old: "of the version" });
});

test("a sync also covers data written by a previous process", async () => {
  const folder = join(top, "earlier");
  const version = () => dated(madeVersion(START, 1_700_000_000_000));
  const first = createTree({ ...version(), changes: folder });
  if (first.changes !== null) put(first.changes, "new", "of the first process");
  first.close();
  const second = createTree({ ...version(), changes: folder });
  second.changes?.sync(second.find(ROOT, named("new")).ino);
  restore(fs.statSync(folder), join(top, "cut"));
  const after = createTree({ ...version(), changes: join(top, "cut") });
  expect(await contentOf(after)).toEqual({ new: "of the first process", old: "of the version" });
});
