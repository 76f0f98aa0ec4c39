/**
 * Tests the content of a mount after an upload has merged its changes with those of other clients, and the effect on
 * open files.
 */
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { ErrnoError } from "../../../../../../adapters/process/libc.ts";
import {
  type WriteOperations,
  type Ino,
  ROOT_INO,
} from "../../../../../../adapters/mount/file-system-interface.ts";
import { msToNanoseconds } from "../../../../../../adapters/mount/timestamps.ts";
import { createOverlayTree, type OverlayTree } from "../../../../../../adapters/mount/tree/overlay-tree.ts";
import type { ByteString } from "../../../../../../kernel/core/base/text.ts";
import {
  withSignatureTimes,
  type FixtureEntry,
  createInMemoryVersion,
} from "../../../client/blocks/in-memory-version.ts";

const SIGNED_MS = 1_700_000_000_000;
const LATER_MS = SIGNED_MS + 60_000;
const INITIAL_FILES: Readonly<Record<string, FixtureEntry>> = {
  guides: { directory: { x: { bytes: "x" } } },
  log: { bytes: "log\n" },
  rates: { bytes: "1.08" },
};

const top = fs.mkdtempSync(join(tmpdir(), "ciruela-settle-"));
afterAll(() => fs.rmSync(top, { recursive: true, force: true }));
let directoryCount = 0;
const toName = (text: string): ByteString => text as ByteString;

function openTree(): { readonly tree: OverlayTree; readonly changes: WriteOperations } {
  const tree = createOverlayTree({
    ...withSignatureTimes(createInMemoryVersion(INITIAL_FILES, SIGNED_MS)),
    changes: join(top, String(directoryCount++)),
  });
  if (tree.changes === null) throw new Error("the tree must be writable");
  return { tree, changes: tree.changes };
}

function lookUp(tree: OverlayTree, name: string): Ino {
  const { ino } = tree.find(ROOT_INO, toName(name));
  tree.recordLookup(ino);
  return ino;
}

async function textOf(tree: OverlayTree, ino: Ino): Promise<string> {
  return Buffer.concat(await tree.read(ino, 0, 1_000)).toString("latin1");
}

function errnoOf(run: () => unknown): string {
  try {
    run();
    return "done";
  } catch (error) {
    if (error instanceof ErrnoError) return error.errno;
    throw error;
  }
}

test("a file that was locally rewritten with identical content shows another client's change after the upload merges it", async () => {
  const { tree, changes } = openTree();
  const [rates, log] = [lookUp(tree, "rates"), lookUp(tree, "log")];
  changes.write(rates, 0, Buffer.from("1.08"));
  changes.write(log, 4, Buffer.from("mine\n"));
  const own = createInMemoryVersion({ ...INITIAL_FILES, log: { bytes: "log\nmine\n" } }, LATER_MS);
  const merged = {
    ...INITIAL_FILES,
    log: { bytes: "log\nmine\n", executable: true },
    rates: { bytes: "1.09" },
  };
  const outdated = tree.settle(withSignatureTimes(createInMemoryVersion(merged, LATER_MS)), own.index);
  expect(tree.find(ROOT_INO, toName("rates")).ino).not.toBe(rates);
  expect(await textOf(tree, tree.find(ROOT_INO, toName("rates")).ino)).toBe("1.09");
  expect(outdated.names).toEqual([{ directory: ROOT_INO, name: "rates" }]);
  expect(tree.find(ROOT_INO, toName("log"))).toMatchObject({ ino: log, mode: 0o755 });
  tree.close();
});

test("after an upload merges other clients' changes, files that the merge altered get the new version's mtime and others keep theirs", () => {
  const { tree, changes } = openTree();
  for (const name of ["log", "rates", "guides"]) lookUp(tree, name);
  changes.write(tree.find(ROOT_INO, toName("log")).ino, 0, Buffer.from("LOG"));
  changes.setModified(tree.find(ROOT_INO, toName("log")).ino, 5_000n);
  const own = { ...INITIAL_FILES, log: { bytes: "LOG\n" } };
  const merged = {
    ...own,
    rates: { bytes: "1.09" },
    guides: { directory: { x: { bytes: "x" }, y: { bytes: "y" } } },
  };
  tree.settle(
    withSignatureTimes(createInMemoryVersion(merged, LATER_MS)),
    createInMemoryVersion(own, LATER_MS).index,
  );
  const times = tree.list(ROOT_INO).map(({ attributes }) => attributes.modifiedNs);
  expect(times).toEqual([msToNanoseconds(LATER_MS), 5_000n, msToNanoseconds(LATER_MS)]);
  tree.close();
});

test.each(["settle", "discard"] as const)(
  "writes to an open file fail with ESTALE, but reads succeed, after the tree operation %s replaces that file",
  async (operation) => {
    const { tree, changes } = openTree();
    const log = lookUp(tree, "log");
    changes.write(log, 4, Buffer.from("mine\n"));
    const next = createInMemoryVersion({ ...INITIAL_FILES, log: { bytes: "log\nmine\nother\n" } }, LATER_MS);
    const own = createInMemoryVersion({ ...INITIAL_FILES, log: { bytes: "log\nmine\n" } }, LATER_MS);
    if (operation === "settle") tree.settle(withSignatureTimes(next), own.index);
    else tree.discard(withSignatureTimes(next));
    for (const run of [
      () => changes.write(log, 9, Buffer.from("lost\n")),
      () => changes.resize(log, 0),
      () => changes.setMode(log, 0o755),
      () => changes.setModified(log, 5_000n),
      () => changes.sync(log),
    ])
      expect(errnoOf(run)).toBe("ESTALE");
    expect(await textOf(tree, log)).toBe("log\nmine\n");
    changes.sync(null);
    tree.close();
  },
);

test("an open file that was deleted stays readable and writable after an upload", async () => {
  const { tree, changes } = openTree();
  const log = lookUp(tree, "log");
  changes.removeFile(ROOT_INO, toName("log"));
  const { log: _, ...others } = INITIAL_FILES;
  const next = createInMemoryVersion(others, LATER_MS);
  tree.settle(withSignatureTimes(next), next.index);
  changes.write(log, 4, Buffer.from("more"));
  changes.sync(log);
  expect(await textOf(tree, log)).toBe("log\nmore");
  tree.close();
});

test("hard links in a mount become separate files after an upload, and Linux's cached entry for the split name is invalidated", async () => {
  const { tree, changes } = openTree();
  const log = lookUp(tree, "log");
  expect(changes.addName(log, ROOT_INO, toName("copy"))).toMatchObject({ ino: log, names: 2 });
  changes.write(log, 0, Buffer.from("LOG"));
  changes.setModified(log, 5_000n);
  const next = createInMemoryVersion(
    { ...INITIAL_FILES, copy: { bytes: "LOG\n" }, log: { bytes: "LOG\n" } },
    LATER_MS,
  );
  const outdated = tree.settle(withSignatureTimes(next), next.index);
  const [copy, , own] = tree.list(ROOT_INO).map(({ attributes }) => attributes);
  expect([copy?.ino, own?.ino]).toContain(log);
  expect(copy?.ino).not.toBe(own?.ino);
  expect([copy, own]).toMatchObject([
    { names: 1, modifiedNs: 5_000n },
    { names: 1, modifiedNs: 5_000n },
  ]);
  expect(outdated.names).toEqual([{ directory: ROOT_INO, name: copy?.ino === log ? "log" : "copy" }]);
  changes.write(log, 0, Buffer.from("one"));
  expect(new Set([await textOf(tree, copy?.ino ?? 0), await textOf(tree, own?.ino ?? 0)]).size).toBe(2);
  tree.close();
});
