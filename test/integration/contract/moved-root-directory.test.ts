/**
 * Tests an image directory that is moved and recreated while the server runs. New requests must use the directory that
 * is at the configured path now.
 */
import { mkdirSync, mkdtempSync, readdirSync, readlinkSync, renameSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { createFileSystem, type RealFileSystem } from "../../../adapters/disk/port/file-system.ts";
import type { FileName, Handle, RootName, StorageRoutine } from "../../../kernel/storage/io/syscall-types.ts";
import { checkpoint, imagesRoot, makeDirectory, root } from "../../../kernel/storage/io/syscalls.ts";
import { flattenRoutine, resumeRoutine, runRoutine } from "../../../kernel/storage/io/interpreter.ts";
import { failureCodeOf } from "./failure-code.ts";

let directory: string;
let images: RootName;
let fs: RealFileSystem;

beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), "ciruela-moved-"));
  images = join(directory, "images") as RootName;
  mkdirSync(images);
  fs = await createFileSystem();
});
afterEach(() => rmSync(directory, { recursive: true, force: true }));

function* makeDirectories(open: StorageRoutine<Handle>, ...names: readonly string[]): StorageRoutine<void> {
  const dir = yield* open;
  for (const name of names) {
    yield* makeDirectory(dir, name as FileName);
    yield* checkpoint();
  }
}

const openImagesRoot = () => imagesRoot(images);
const moveAway = () => renameSync(images, join(directory, "moved"));
const namesIn = (name: string) => readdirSync(join(directory, name));
const handlesToMovedDirectory = () =>
  readdirSync("/proc/self/fd").filter((fd) => {
    try {
      return readlinkSync(`/proc/self/fd/${fd}`) === join(directory, "moved");
    } catch {
      return false; // the descriptor that `readdirSync` itself used
    }
  });

test("writes to the new directory at the configured path after a move", () => {
  runRoutine(fs, makeDirectories(openImagesRoot(), "before"));
  moveAway();
  mkdirSync(images);
  runRoutine(fs, makeDirectories(openImagesRoot(), "after"));
  expect([namesIn("moved"), namesIn("images")]).toEqual([["before"], ["after"]]);
});

test("a running routine finishes in the moved directory, whose handle is closed once the disk is idle", () => {
  const routine = flattenRoutine(makeDirectories(openImagesRoot(), "first", "second"));
  expect(resumeRoutine(fs, routine).kind).toBe("paused");
  moveAway();
  mkdirSync(images);
  runRoutine(fs, makeDirectories(openImagesRoot(), "other"));
  while (resumeRoutine(fs, routine).kind === "paused");
  expect([namesIn("moved"), namesIn("images")]).toEqual([["first", "second"], ["other"]]);
  expect(handlesToMovedDirectory()).toHaveLength(1);
  fs.onIdle();
  expect(handlesToMovedDirectory()).toHaveLength(0);
});

test("fails without writing when the configured path no longer exists", () => {
  runRoutine(fs, makeDirectories(openImagesRoot(), "before"));
  moveAway();
  expect(runRoutine(fs, failureCodeOf(makeDirectories(openImagesRoot(), "after")))).toBe("missing");
  expect(namesIn("moved")).toEqual(["before"]);
});

test("keeps using the original directory for a database or source root that is moved", () => {
  runRoutine(fs, makeDirectories(root(images), "before"));
  moveAway();
  mkdirSync(images);
  runRoutine(fs, makeDirectories(root(images), "after"));
  expect([namesIn("moved"), namesIn("images")]).toEqual([["after", "before"], []]);
});
