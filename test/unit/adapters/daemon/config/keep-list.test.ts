/** Tests reading keep list files, and the errors that the configuration check reports for them. */
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import {
  keepListProblems,
  keepListContext,
  readKeepList,
} from "../../../../../adapters/daemon/config/keep-list.ts";
import { formatConfigProblem } from "../../../../../adapters/config/config-problem.ts";
import type { RootName } from "../../../../../kernel/storage/io/syscall-types.ts";
import { directoryOf } from "../../../kernel/node-rig.ts";

const base = mkdtempSync(join(tmpdir(), "ciruela-keep-"));
afterAll(() => rmSync(base, { recursive: true, force: true }));
const file = join(base, "keep.txt");
const root = join(base, "images") as RootName;
mkdirSync(join(root, "v1 old"), { recursive: true });

test("readKeepList returns the text of the file without its byte order mark", () => {
  writeFileSync(file, "\ufeffv1\r\n");
  expect(readKeepList(file)).toEqual({ kind: "text", text: "v1\r\n" });
});

test.each([
  ["UTF-16", Buffer.from("\ufeffv1\n", "utf16le"), /^encoded as UTF-16/],
  ["UTF-16 without a BOM", Buffer.from("v1\n", "utf16le"), /^encoded as UTF-16/],
  ["Latin-1", Buffer.from("v1\n\u00e9t\u00e9\n", "latin1"), /^the line is not valid UTF-8/],
])("readKeepList treats a file encoded in %s as unreadable", (_, bytes, reason) => {
  writeFileSync(file, bytes);
  expect(readKeepList(file)).toEqual({ kind: "unread", why: expect.stringMatching(reason) });
});

test("when a configured directory is a symlink, keep list entries may start with either the symlink or its target", () => {
  const link = join(base, "link") as RootName;
  symlinkSync("images", link);
  expect(keepListContext({ key: "site", numLevels: 1, root: link }).roots).toEqual([link, root]);
});

test("the configuration check reports keep list lines that would block auto-clean, and accepts names of existing images", () => {
  const directory = directoryOf("site", { root, autoClean: true, keepListFile: file });
  const check = () =>
    keepListProblems([directory]).map((each) => formatConfigProblem(each).replace(file, "keep.txt"));
  writeFileSync(file, `v1 old\nv2   # in use\n/site/v3\n${root}/v4\nv5 v6\n`);
  const consequence = "nothing is removed from site until you fix this";
  expect(check()).toEqual([
    `keep.txt:5:1: not a valid path under site: "v5 v6": write one name, or comment out the line with #; ${consequence}`,
  ]);
  rmSync(file);
  expect(check()).toEqual([
    `keep.txt:1:1: no such file: create it; to keep nothing, leave it empty; ${consequence}`,
  ]);
  expect(keepListProblems([{ ...directory, autoClean: false }])).toEqual([]);
});
