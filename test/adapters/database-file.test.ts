import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { readMode, writeMode } from "../../adapters/daemon/mode-file.ts";
import { openChangeLog } from "../../adapters/page/change-log-file.ts";
import { readOwn, replaceOwn } from "../../adapters/disk/database-file.ts";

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

test("a mode is neither read nor written through a link", () => {
  link("mode", "mode.new");
  expect(readMode(db)).toBe("unreadable");
  expect(writeMode(db, "closed")).toBeNull();
  expect([readMode(db), readFileSync(outside, "utf8")]).toEqual(["closed", "mixed\n"]);
});

test("changes are not appended through a link", async () => {
  link("changes.jsonl");
  const log = openChangeLog(db, () => 1);
  log.trace("image_removed", { path: "/site/a", image: "ab" });
  await log.save();
  expect([log.last(), readFileSync(outside, "utf8")]).toEqual([1, "mixed\n"]);
});

test("a file takes the place of a link, and leaves its target as it is", async () => {
  link("file", "file.new");
  await replaceOwn(db, "file", "new");
  expect([readOwn(db, "file"), readFileSync(outside, "utf8")]).toEqual(["new", "mixed\n"]);
});
