/**
 * Tests that `patch` detects local files that change after they are listed and before they have been copied.
 *
 * @module-tag ci
 */
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import {
  awaitRescan,
  findChangedEntry,
  hasLocalEntryChanged,
  observeLocalEntry,
} from "../../../../../adapters/cli/workflows/patch/local-snapshot.ts";
import { expandPatch, stagePatchFiles } from "../../../../../adapters/cli/workflows/patch/patch-staging.ts";
import { createTreeFilters } from "../../../../../adapters/cli/workflows/patch/tree-filter.ts";
import { applyEdits } from "../../../../../kernel/core/index/trees/edit.ts";
import { SCANS_MAX, SETTLE_MS } from "../../../../../kernel/storage/source/source-scan.ts";
import { byteStringOfText } from "../../../../../kernel/core/base/text.ts";
import { stubReporter } from "../../../adapters/cli/output/report-fixtures.ts";
import { EMPTY_INDEX_BODY } from "../../../kernel/client/upload/uploader-test-bench.ts";

let directory: string;
const at = (path: string): string => join(directory, path);
beforeEach(() => {
  directory = fs.mkdtempSync(join(tmpdir(), "ciruela-snapshot-"));
  fs.mkdirSync(at("tree/sub"), { recursive: true });
  fs.writeFileSync(at("tree/sub/file"), "blue");
  fs.symlinkSync("file", at("tree/sub/link"));
  for (const path of ["tree", "tree/sub", "tree/sub/file"]) fs.utimesSync(at(path), 1, 1);
});
afterEach(() => fs.rmSync(directory, { recursive: true }));

test.each<[string, () => void, string | null]>([
  ["nothing", () => {}, null],
  ["a hard link elsewhere", () => fs.linkSync(at("tree/sub/file"), at("elsewhere")), null],
  ["a write of the same size", () => fs.writeFileSync(at("tree/sub/file"), "pink"), "tree/sub/file"],
  ["a new exec bit", () => fs.chmodSync(at("tree/sub/file"), 0o755), "tree/sub/file"],
  ["a new name", () => fs.writeFileSync(at("tree/new"), ""), "tree"],
  ["a removal", () => fs.rmSync(at("tree/sub/file")), "tree/sub"],
  ["a renamed root", () => fs.renameSync(at("tree"), at("old")), "tree"],
])(
  "`patch` reports which local entry changed, if any, when this happens between listing and copying: %s",
  async (_, change, changed) => {
    const expanded = await expandPatch([
      { kind: "put", local: byteStringOfText(at("tree")), path: byteStringOfText("/to") },
    ]);
    const edited = expanded.ok ? applyEdits(EMPTY_INDEX_BODY, expanded.value.edits) : null;
    if (!expanded.ok || edited?.ok !== true) throw new Error("the tree is readable");
    change();
    expect(await stagePatchFiles(edited.value, expanded.value, at("staged"))).toEqual({
      ok: true,
      value: changed === null ? null : { file: Buffer.from(at(changed)) },
    });
  },
);

async function expandWithoutJournals() {
  const expanded = await expandPatch(
    [{ kind: "put", local: byteStringOfText(at("tree")), path: byteStringOfText("/to") }],
    undefined,
    createTreeFilters({ exclude: ["*-journal", "cache/"] }, stubReporter()),
  );
  if (!expanded.ok) throw new Error(expanded.detail);
  return expanded.value;
}

function create(...paths: string[]): void {
  for (const path of paths) fs.writeFileSync(at(path), "");
}

test.each<[string, () => void, string | null]>([
  ["an excluded file appears", () => create("tree/new-journal"), null],
  ["an excluded file vanishes", () => fs.rmSync(at("tree/old-journal")), null],
  ["an excluded directory appears", () => fs.mkdirSync(at("tree/cache")), null],
  ["excluded files appear in two directories", () => create("tree/a-journal", "tree/sub/b-journal"), null],
  ["a file appears whose name is excluded only for directories", () => create("tree/cache"), "tree"],
  ["an included file appears as well", () => create("tree/new-journal", "tree/sub/new"), "tree/sub"],
  [
    "an included file is rewritten as well",
    () => create("tree/new-journal", "tree/sub/file"),
    "tree/sub/file",
  ],
])("`patch` ignores only the excluded entries when %s", async (_, change, changed) => {
  create("tree/old-journal");
  fs.utimesSync(at("tree"), 1, 1);
  const expanded = await expandWithoutJournals();
  const edited = applyEdits(EMPTY_INDEX_BODY, expanded.edits);
  if (!edited.ok) throw new Error("the edits apply to an empty tree");
  change();
  expect(await stagePatchFiles(edited.value, expanded, at("staged"))).toEqual({
    ok: true,
    value: changed === null ? null : { file: Buffer.from(at(changed)) },
  });
});

/** Walks the tree. The returned function checks it, and calls `interfere` after each listing of a directory. */
async function checkWhile(interfere: (listed: string) => void) {
  const { entries } = await expandWithoutJournals();
  return async () =>
    findChangedEntry(
      [...entries.values()].map((entry) => ({
        entry: {
          ...entry,
          isExcluded(name) {
            if (["sub", "file"].includes(name.toString())) interfere(entry.file.toString());
            return entry.isExcluded?.(name) === true;
          },
        },
      })),
    );
}

test("`patch` accepts a directory that excluded files change during every check", async () => {
  let count = 0;
  const check = await checkWhile(() => create(`tree/sub/${count++}-journal`));
  create("tree/sub/first-journal");
  expect(await check()).toBeNull();
  expect(count).toBeGreaterThan(1);
});

test("`patch` detects a file that always leaves a directory before it is listed", async () => {
  const [top, sub] = [at("tree/token"), at("tree/sub/token")];
  const check = await checkWhile((listed) => {
    const [from, to] = listed === at("tree") ? [sub, top] : [top, sub];
    fs.renameSync(from, to);
  });
  create("tree/sub/token");
  fs.utimesSync(at("tree"), 2, 2);
  expect((await check())?.unsettled?.map(String)).toEqual([at("tree"), at("tree/sub")]);
});

test("the error of `patch` names all directories that never paused, and blames excluded files only then", async () => {
  const [file, other] = [Buffer.from("app/a"), Buffer.from("app/b")];
  expect(await awaitRescan({ file, unsettled: [file, other] }, SCANS_MAX, stubReporter())).toContain(
    'excluded or short-lived files keep changing "app/a", "app/b"',
  );
  expect(await awaitRescan({ file }, SCANS_MAX, stubReporter())).toMatch(/\(source_changed: app\/a\)$/);
});

test("`patch` detects a write to a local file that happens just after it copied the file", async () => {
  const file = at("tree/sub/file");
  const expanded = await expandPatch([
    { kind: "put", local: byteStringOfText(file), path: byteStringOfText("/to") },
  ]);
  const edited = expanded.ok ? applyEdits(EMPTY_INDEX_BODY, expanded.value.edits) : null;
  if (!expanded.ok || edited?.ok !== true) throw new Error("the file is readable");
  const writer = setTimeout(() => fs.appendFileSync(file, "more"), SETTLE_MS / 2);
  const staged = await stagePatchFiles(edited.value, expanded.value, at("staged"), 2);
  clearTimeout(writer);
  expect(staged).toEqual({ ok: true, value: { file: Buffer.from(file) } });
});

test("hasLocalEntryChanged compares a file's content with its copy when the file changed too recently for timestamps to be trusted", () => {
  const entry = observeLocalEntry(Buffer.from(at("tree/sub/file")), true);
  const changedWith = (copy: string, isRacy: boolean): boolean => {
    fs.writeFileSync(at("copy"), copy);
    return hasLocalEntryChanged({ ...entry, isRacy }, at("copy"));
  };
  expect([changedWith("blue", true), changedWith("pink", true), changedWith("pink", false)]).toEqual([
    false,
    true,
    false,
  ]);
});

test("hasLocalEntryChanged treats a /proc file as unchanged even though its content differs at each read", () => {
  const entry = observeLocalEntry(Buffer.from("/proc/sys/kernel/random/uuid"), true);
  fs.writeFileSync(at("copy"), fs.readFileSync(entry.file));
  expect(hasLocalEntryChanged({ ...entry, isRacy: true }, at("copy"))).toBe(false);
});
