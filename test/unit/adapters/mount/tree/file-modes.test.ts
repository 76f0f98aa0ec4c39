/** Tests file modes in a mount: how long a chmod lasts, and which private files an upload would expose. */
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import {
  type WriteOperations,
  type Ino,
  ROOT_INO,
} from "../../../../../adapters/mount/file-system-interface.ts";
import { readDraft } from "../../../../../adapters/mount/tree/journal/read-draft.ts";
import { createOverlayTree, type OverlayTree } from "../../../../../adapters/mount/tree/overlay-tree.ts";
import type { ByteString } from "../../../../../kernel/core/base/text.ts";
import {
  withSignatureTimes,
  type FixtureEntry,
  createInMemoryVersion,
} from "../../client/blocks/in-memory-version.ts";

const INITIAL_FILES: Readonly<Record<string, FixtureEntry>> = {
  guides: { directory: { x: { bytes: "x" } } },
  text: { bytes: "text" },
};
const version = createInMemoryVersion(INITIAL_FILES, 1_700_000_000_000);
const top = fs.mkdtempSync(join(tmpdir(), "ciruela-modes-"));
afterAll(() => fs.rmSync(top, { recursive: true, force: true }));
let directoryCount = 0;
const toName = (text: string): ByteString => text as ByteString;

function openTree(): {
  readonly tree: OverlayTree;
  readonly changes: WriteOperations;
  readonly changesDirectory: string;
} {
  const changesDirectory = join(top, String(directoryCount++));
  const tree = createOverlayTree({ ...withSignatureTimes(version), changes: changesDirectory });
  if (tree.changes === null) throw new Error("the tree must be writable");
  return { tree, changes: tree.changes, changesDirectory };
}

function createFile(changes: WriteOperations, directory: Ino, name: string, mode: number): void {
  const { ino } = changes.createFile(directory, toName(name), mode);
  changes.write(ino, 0, Buffer.from(name));
}

test("a chmod in a mount counts as a change only if it affects the executable bit, and modes are reset after an upload", () => {
  const { tree, changes } = openTree();
  changes.setMode(tree.find(ROOT_INO, toName("text")).ino, 0o600);
  expect(tree.isChanged).toBe(false);
  createFile(changes, ROOT_INO, "key", 0o400);
  expect(tree.list(ROOT_INO).map(({ attributes }) => attributes.mode)).toEqual([0o755, 0o400, 0o600]);
  const next = createInMemoryVersion({ ...INITIAL_FILES, key: { bytes: "key" } }, 1_700_000_060_000);
  tree.settle(withSignatureTimes(next), next.index);
  expect(tree.list(ROOT_INO).map(({ attributes }) => attributes.mode)).toEqual([0o755, 0o644, 0o644]);
  changes.setMode(tree.find(ROOT_INO, toName("text")).ino, 0o744);
  expect(tree.isChanged).toBe(true); // the exec bit is part of an image
  tree.close();
});

test("a mount's draft lists the new private files that its upload would make world-readable", () => {
  const { tree, changes, changesDirectory } = openTree();
  const inner = tree.find(ROOT_INO, toName("guides")).ino;
  createFile(changes, ROOT_INO, "key", 0o600);
  createFile(changes, ROOT_INO, "open", 0o604);
  const secret = changes.createDirectory(ROOT_INO, toName("secret"), 0o700).ino;
  createFile(changes, secret, "below", 0o600);
  createFile(changes, inner, "new", 0o644);
  expect([...readDraft(version.index, changesDirectory).privateModes.keys()]).toEqual(["/key", "/secret"]);
  // Content of the mounted version is already readable on the servers, whatever its local mode or name.
  changes.setMode(inner, 0o700);
  changes.setMode(tree.find(ROOT_INO, toName("text")).ino, 0o700);
  changes.rename(
    { directory: ROOT_INO, name: toName("text") },
    { directory: inner, name: toName("t") },
    "keep",
  );
  expect([...readDraft(version.index, changesDirectory).privateModes.keys()]).toEqual([
    "/guides/new",
    "/key",
    "/secret",
  ]);
  tree.close();
});
