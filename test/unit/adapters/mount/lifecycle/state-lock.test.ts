/** Tests the lock on a mount's state directory. */
import { existsSync, mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { openStateLock } from "../../../../../adapters/mount/lifecycle/state-lock.ts";

const root = mkdtempSync(join(tmpdir(), "ciruela-lock-"));
afterAll(() => rmSync(root, { recursive: true }));

test("the mount's state lock creates the state directory and its parents, and cannot be acquired twice", () => {
  const directory = join(root, "state", "mounts", "one");
  expect(openStateLock(directory).lock()).toBe(true);
  expect(existsSync(directory)).toBe(true);
  expect(openStateLock(directory).lock()).toBe(false);
});

test("lock() returns false instead of throwing when the previous owner removes the state directory at the same moment", () => {
  // A dangling link reproduces the race: mkdir(2) fails with EEXIST, and every later call with ENOENT.
  const directory = join(root, "removed");
  symlinkSync("nowhere", directory);
  expect(openStateLock(directory).lock()).toBe(false);
  rmSync(directory);
  expect(openStateLock(directory).lock()).toBe(true);
});
