/** Tests that the server never follows a symlink when it reads or writes its own files in the database directory. */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { readSavedMode, writeSavedMode } from "../../../../adapters/daemon/lifecycle/security-mode-file.ts";
import { openChangeLog } from "../../../../adapters/daemon/dashboard/change-log-file.ts";
import { readDatabaseFile, replaceDatabaseFile } from "../../../../adapters/disk/database-file.ts";

let top: string;
let db: string;
let outside: string;

beforeEach(() => {
  top = mkdtempSync(join(tmpdir(), "ciruela-database-"));
  [db, outside] = [join(top, "db"), join(top, "outside")];
  mkdirSync(db);
  writeFileSync(outside, "mixed\n");
});
afterEach(() => rmSync(top, { recursive: true }));

function link(...names: readonly string[]): void {
  for (const name of names) symlinkSync(outside, join(db, name));
}

test("the server does not follow a symlink when it reads or writes its saved security mode", () => {
  link("mode", "mode.new");
  expect(readSavedMode(db)).toBe("unreadable");
  expect(writeSavedMode(db, "closed")).toBeNull();
  expect([readSavedMode(db), readFileSync(outside, "utf8")]).toEqual(["closed", "mixed\n"]);
});

test("does not append to the change log through a symlink", async () => {
  link("changes.jsonl");
  const log = openChangeLog(db, () => 1);
  log.trace("image_removed", { path: "/site/a", image: "ab" });
  await log.save();
  expect([log.last(), readFileSync(outside, "utf8")]).toEqual([1, "mixed\n"]);
});

test("replaceDatabaseFile replaces a symlink with a regular file and leaves the symlink's target untouched", async () => {
  link("file", "file.new");
  await replaceDatabaseFile(db, "file", "new");
  expect([readDatabaseFile(db, "file"), readFileSync(outside, "utf8")]).toEqual(["new", "mixed\n"]);
});
