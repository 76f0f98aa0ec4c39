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

test("writes go to the new image directory after the old one is moved away and recreated", () => {
  runRoutine(fs, makeDirectories(openImagesRoot(), "before"));
  moveAway();
  mkdirSync(images);
  runRoutine(fs, makeDirectories(openImagesRoot(), "after"));
  expect([namesIn("moved"), namesIn("images")]).toEqual([["before"], ["after"]]);
});

test("a storage routine that is running when the image directory is moved finishes in the moved directory", () => {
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

test("a storage routine fails without writing when the image directory has been moved away and not recreated", () => {
  runRoutine(fs, makeDirectories(openImagesRoot(), "before"));
  moveAway();
  expect(runRoutine(fs, failureCodeOf(makeDirectories(openImagesRoot(), "after")))).toBe("missing");
  expect(namesIn("moved")).toEqual(["before"]);
});

test("writes still go to the original directory after a database or upload source directory is moved and recreated", () => {
  runRoutine(fs, makeDirectories(root(images), "before"));
  moveAway();
  mkdirSync(images);
  runRoutine(fs, makeDirectories(root(images), "after"));
  expect([namesIn("moved"), namesIn("images")]).toEqual([["after", "before"], []]);
});
