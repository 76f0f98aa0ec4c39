/**
 * Tests that synced changes of a mount survive a power cut. The test intercepts fsync, and restores each file and
 * directory to its state at its last sync.
 */
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import {
  type WriteOperations,
  type Ino,
  ROOT_INO,
} from "../../../../../../adapters/mount/file-system-interface.ts";
import { createOverlayTree, type OverlayTree } from "../../../../../../adapters/mount/tree/overlay-tree.ts";
import type { ByteString } from "../../../../../../kernel/core/base/text.ts";
import { withSignatureTimes, createInMemoryVersion } from "../../../client/blocks/in-memory-version.ts";

const top = fs.mkdtempSync(join(tmpdir(), "ciruela-cut-"));
const { fsyncSync, fdatasyncSync } = fs;

type SyncedState = Buffer | ReadonlyMap<string, fs.Stats>;
/** Last synced state by inode: the content of a file, or the entries of a directory. */
const synced = new Map<number, SyncedState>();

function recordSync(file: number): void {
  const { ino } = fs.fstatSync(file);
  const path = fs.readlinkSync(`/proc/self/fd/${file}`);
  if (!fs.fstatSync(file).isDirectory()) return void synced.set(ino, fs.readFileSync(path));
  synced.set(ino, new Map(fs.readdirSync(path).map((name) => [name, fs.statSync(join(path, name))])));
}

beforeAll(() => {
  fs.fsyncSync = (file) => recordSync(file);
  fs.fdatasyncSync = (file) => recordSync(file);
  syncBuiltinESMExports();
});
afterAll(() => {
  Object.assign(fs, { fsyncSync, fdatasyncSync });
  syncBuiltinESMExports();
  fs.rmSync(top, { recursive: true, force: true });
});

function restore(stats: fs.Stats, to: string): void {
  const content =
    synced.get(stats.ino) ?? (stats.isDirectory() ? new Map<string, fs.Stats>() : Buffer.alloc(0));
  if (Buffer.isBuffer(content)) return fs.writeFileSync(to, content);
  fs.mkdirSync(to);
  for (const [name, inner] of content) restore(inner, join(to, name));
}

const INITIAL_FILES = { old: { bytes: "of the version" } };
const toName = (text: string): ByteString => text as ByteString;
let directoryCount = 0;

function openTree(): {
  readonly tree: OverlayTree;
  readonly changes: WriteOperations;
  readonly openAfterPowerCut: () => OverlayTree;
} {
  synced.clear(); // inode numbers of deleted files are reused
  const directory = join(top, String(directoryCount++));
  const tree = createOverlayTree({
    ...withSignatureTimes(createInMemoryVersion(INITIAL_FILES, 1_700_000_000_000)),
    changes: directory,
  });
  if (tree.changes === null) throw new Error("the tree must be writable");
  const openAfterPowerCut = (): OverlayTree => {
    const restored = join(top, String(directoryCount++));
    restore(fs.statSync(directory), restored);
    return createOverlayTree({
      ...withSignatureTimes(createInMemoryVersion(INITIAL_FILES, 1_700_000_000_000)),
      changes: restored,
    });
  };
  return { tree, changes: tree.changes, openAfterPowerCut };
}

function createFile(changes: WriteOperations, name: string, text: string): Ino {
  const { ino } = changes.createFile(ROOT_INO, toName(name), 0o644);
  changes.write(ino, 0, Buffer.from(text));
  return ino;
}

async function contentOf(tree: OverlayTree): Promise<Readonly<Record<string, string>>> {
  const all: Record<string, string> = {};
  for (const { name, attributes } of tree.list(ROOT_INO))
    all[name] = Buffer.concat(await tree.read(attributes.ino, 0, 1_000)).toString("latin1");
  return all;
}

test("a synced file keeps its content and its name after a power cut", async () => {
  const { changes, openAfterPowerCut } = openTree();
  const ino = createFile(changes, "new", "first");
  changes.sync(ino);
  changes.write(ino, 5, Buffer.from(" and second"));
  expect(await contentOf(openAfterPowerCut())).toEqual({ new: "first", old: "of the version" });
  changes.rename(
    { directory: ROOT_INO, name: toName("new") },
    { directory: ROOT_INO, name: toName("old") },
    "replace",
  );
  changes.sync(null);
  expect(await contentOf(openAfterPowerCut())).toEqual({ old: "first and second" });
});

test("a file replaced by a rename has either its old or its new content after a power cut", async () => {
  const { changes, openAfterPowerCut } = openTree();
  createFile(changes, "old.tmp", "saved without a sync");
  changes.rename(
    { directory: ROOT_INO, name: toName("old.tmp") },
    { directory: ROOT_INO, name: toName("old") },
    "replace",
  );
  expect(await contentOf(openAfterPowerCut())).toEqual({ old: "of the version" });
  changes.sync(createFile(changes, "other", "synced"));
  expect(await contentOf(openAfterPowerCut())).toEqual({ old: "saved without a sync", other: "synced" });
});

test("a synced, then deleted file reappears intact after a power cut, until many later deletions make its deletion durable", async () => {
  const { changes, openAfterPowerCut } = openTree();
  changes.sync(createFile(changes, "kept", "kept"));
  changes.removeFile(ROOT_INO, toName("kept"));
  expect(await contentOf(openAfterPowerCut())).toMatchObject({ kept: "kept" });
  for (let round = 0; round < 1_200; round++) {
    createFile(changes, "temporary", "t");
    changes.removeFile(ROOT_INO, toName("temporary"));
  }
  expect(await contentOf(openAfterPowerCut())).toEqual({ old: "of the version" });
});

test("syncing a file in a mount also makes data written by an earlier mount process durable", async () => {
  const directory = join(top, "earlier");
  const version = () => withSignatureTimes(createInMemoryVersion(INITIAL_FILES, 1_700_000_000_000));
  const first = createOverlayTree({ ...version(), changes: directory });
  if (first.changes !== null) createFile(first.changes, "new", "of the first process");
  first.close();
  const second = createOverlayTree({ ...version(), changes: directory });
  second.changes?.sync(second.find(ROOT_INO, toName("new")).ino);
  restore(fs.statSync(directory), join(top, "cut"));
  const after = createOverlayTree({ ...version(), changes: join(top, "cut") });
  expect(await contentOf(after)).toEqual({ new: "of the first process", old: "of the version" });
});
