/**
 * Tests an image directory that is moved and recreated while the server runs. New requests must use the directory that
 * is at the configured path now.
 */
import { mkdirSync, mkdtempSync, readdirSync, readlinkSync, renameSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { createFileSystem, type RealFileSystem } from "../../adapters/disk/file-system.ts";
import type { FileName, Handle, RootName, StorageProgram } from "../../kernel/storage/call.ts";
import { checkpoint, imagesRoot, makeDirectory, root } from "../../kernel/storage/calls.ts";
import { driven, resume, runProgram } from "../../kernel/storage/run.ts";
import { codeOf } from "./code-of.ts";

let folder: string;
let images: RootName;
let fs: RealFileSystem;

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), "ciruela-moved-"));
  images = join(folder, "images") as RootName;
  mkdirSync(images);
  fs = await createFileSystem();
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

function* make(open: StorageProgram<Handle>, ...names: readonly string[]): StorageProgram<void> {
  const dir = yield* open;
  for (const name of names) {
    yield* makeDirectory(dir, name as FileName);
    yield* checkpoint();
  }
}

const place = () => imagesRoot(images);
const moveAway = () => renameSync(images, join(folder, "moved"));
const at = (name: string) => readdirSync(join(folder, name));
const held = () =>
  readdirSync("/proc/self/fd").filter((fd) => {
    try {
      return readlinkSync(`/proc/self/fd/${fd}`) === join(folder, "moved");
    } catch {
      return false; // the descriptor that `readdirSync` itself used
    }
  });

test("writes to the new directory at the configured path after a move", () => {
  runProgram(fs, make(place(), "before"));
  moveAway();
  mkdirSync(images);
  runProgram(fs, make(place(), "after"));
  expect([at("moved"), at("images")]).toEqual([["before"], ["after"]]);
});

test("a running routine finishes in the moved directory, whose handle is closed once the disk is idle", () => {
  const program = driven(make(place(), "first", "second"));
  expect(resume(fs, program).kind).toBe("paused");
  moveAway();
  mkdirSync(images);
  runProgram(fs, make(place(), "other"));
  while (resume(fs, program).kind === "paused");
  expect([at("moved"), at("images")]).toEqual([["first", "second"], ["other"]]);
  expect(held()).toHaveLength(1);
  fs.onIdle();
  expect(held()).toHaveLength(0);
});

test("fails without writing when the configured path no longer exists", () => {
  runProgram(fs, make(place(), "before"));
  moveAway();
  expect(runProgram(fs, codeOf(make(place(), "after")))).toBe("missing");
  expect(at("moved")).toEqual(["before"]);
});

test("keeps using the original directory for a database or source root that is moved", () => {
  runProgram(fs, make(root(images), "before"));
  moveAway();
  mkdirSync(images);
  runProgram(fs, make(root(images), "after"));
  expect([at("moved"), at("images")]).toEqual([["after", "before"], []]);
});
