/** Tests file modes in a mount: how long a chmod lasts, and which private files an upload would expose. */
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { type Changes, type Ino, ROOT } from "../../../adapters/mount/file-system.ts";
import { readDraft } from "../../../adapters/mount/tree/read-draft.ts";
import { createTree, type Tree } from "../../../adapters/mount/tree/tree.ts";
import type { ByteString } from "../../../kernel/text.ts";
import { dated, type Made, madeVersion } from "./made-version.ts";

const START: Readonly<Record<string, Made>> = {
  folder: { directory: { x: { bytes: "x" } } },
  text: { bytes: "text" },
};
const version = madeVersion(START, 1_700_000_000_000);
const top = fs.mkdtempSync(join(tmpdir(), "ciruela-modes-"));
afterAll(() => fs.rmSync(top, { recursive: true, force: true }));
let folders = 0;
const named = (text: string): ByteString => text as ByteString;

function opened(): { readonly tree: Tree; readonly changes: Changes; readonly folder: string } {
  const folder = join(top, String(folders++));
  const tree = createTree({ ...dated(version), changes: folder });
  if (tree.changes === null) throw new Error("the tree must be writable");
  return { tree, changes: tree.changes, folder };
}

function put(changes: Changes, directory: Ino, name: string, mode: number): void {
  const { ino } = changes.createFile(directory, named(name), mode);
  changes.write(ino, 0, Buffer.from(name));
}

test("does not count a chmod as a change unless it affects the exec bit, and resets modes after an upload", () => {
  const { tree, changes } = opened();
  changes.setMode(tree.find(ROOT, named("text")).ino, 0o600);
  expect(tree.isChanged).toBe(false);
  put(changes, ROOT, "key", 0o400);
  expect(tree.list(ROOT).map(({ attributes }) => attributes.mode)).toEqual([0o755, 0o400, 0o600]);
  const next = madeVersion({ ...START, key: { bytes: "key" } }, 1_700_000_060_000);
  tree.settle(dated(next), next.index);
  expect(tree.list(ROOT).map(({ attributes }) => attributes.mode)).toEqual([0o755, 0o644, 0o644]);
  changes.setMode(tree.find(ROOT, named("text")).ino, 0o744);
  expect(tree.isChanged).toBe(true); // the exec bit is part of an image
  tree.close();
});

test("a draft lists the new private files that an upload would make world-readable", () => {
  const { tree, changes, folder } = opened();
  const inner = tree.find(ROOT, named("folder")).ino;
  put(changes, ROOT, "key", 0o600);
  put(changes, ROOT, "open", 0o604);
  const secret = changes.createDirectory(ROOT, named("secret"), 0o700).ino;
  put(changes, secret, "below", 0o600);
  put(changes, inner, "new", 0o644);
  expect(readDraft(version.index, folder).privatePaths).toEqual(["/key", "/secret"]);
  // Content of the mounted version is already readable on the servers, whatever its local mode or name.
  changes.setMode(inner, 0o700);
  changes.setMode(tree.find(ROOT, named("text")).ino, 0o700);
  changes.rename({ directory: ROOT, name: named("text") }, { directory: inner, name: named("t") }, "keep");
  expect(readDraft(version.index, folder).privatePaths).toEqual(["/folder/new", "/key", "/secret"]);
  tree.close();
});
