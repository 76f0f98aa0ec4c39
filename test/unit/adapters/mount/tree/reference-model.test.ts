/**
 * Model-based test: applies the same random operations to a mount's tree and to a real directory. After each operation,
 * both must return the same result and hold the same names, contents and modes. The same must hold for the tree that a
 * new process recovers after a kill.
 *
 * @module-tag full
 */
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as fc from "fast-check";
import { afterAll, expect, test } from "vitest";
import {
  ErrnoError,
  RENAME_EXCHANGE,
  RENAME_NOREPLACE,
  renameat2,
} from "../../../../../adapters/process/libc.ts";
import type { Draft, DraftEntry } from "../../../../../adapters/mount/commit/draft.ts";
import {
  type InodeAttributes,
  type WriteOperations,
  type Ino,
  ROOT_INO,
} from "../../../../../adapters/mount/file-system-interface.ts";
import {
  journalChangesFor,
  openJournal,
  readJournal,
} from "../../../../../adapters/mount/tree/journal/journal.ts";
import { compactedRecordsOf, replayJournal } from "../../../../../adapters/mount/tree/journal/replay.ts";
import { createNodeTable, createMountedVersion } from "../../../../../adapters/mount/tree/nodes.ts";
import { readDraft } from "../../../../../adapters/mount/tree/journal/read-draft.ts";
import { createOverlayTree, type OverlayTree } from "../../../../../adapters/mount/tree/overlay-tree.ts";
import { entryOf, firstBlockOf } from "../../../../../kernel/core/index/accessors.ts";
import type { ByteString } from "../../../../../kernel/core/base/text.ts";
import {
  withSignatureTimes,
  type FixtureEntry,
  createInMemoryVersion,
  type InMemoryVersion,
} from "../../client/blocks/in-memory-version.ts";
import {
  bytesOfPath,
  type FixtureDirectory,
  readRealMetadata,
  listRealPaths,
  readRealDirectory,
  settleRealDirectory,
  writeRealDirectory,
} from "./reference-directory.ts";
import {
  expectEqual,
  readTreeMetadata,
  pathOfInode,
  readTree,
  readTreeFile,
  readTreeTimes,
} from "./tree-snapshot.ts";

const BLOCK_BYTES = 16;
const SIGNED_MS = 1_700_000_000_000;
const TMPFS_DIRECTORY = "/dev/shm"; // tmpfs, so that fsync is instant
const top = fs.mkdtempSync(
  join(fs.existsSync(TMPFS_DIRECTORY) ? TMPFS_DIRECTORY : tmpdir(), "ciruela-tree-"),
);
afterAll(() => fs.rmSync(top, { recursive: true, force: true }));

const INITIAL_FILES: FixtureDirectory = {
  a: {
    directory: {
      a: { bytes: "0123456789abcdef0123456789ABCDEFxyz" },
      b: { directory: { c: { bytes: "c" } } },
    },
  },
  b: { bytes: "first block 16 b|second block 16b|end", executable: true },
  c: { target: "nowhere" },
  "\xff": { directory: {} },
};

const path = fc
  .array(fc.constantFrom("a", "b", "c", "\xff"), { minLength: 1, maxLength: 3 })
  .map((names) => names.join("/"));
const handle = fc.nat({ max: 2 });
const size = fc.nat({ max: 70 });
const mode = fc.constantFrom(0o644, 0o755, 0o600, 0o500, 0o1711);
const action = fc.oneof(
  { weight: 3, arbitrary: fc.record({ do: fc.constant("create" as const), path, mode }) },
  { weight: 2, arbitrary: fc.record({ do: fc.constant("make_directory" as const), path, mode }) },
  fc.record({ do: fc.constant("link" as const), path, target: fc.constantFrom("nowhere", "\xfe") }),
  { weight: 4, arbitrary: fc.record({ do: fc.constant("name" as const), path, to: path }) },
  { weight: 2, arbitrary: fc.record({ do: fc.constant("remove" as const), path }) },
  { weight: 2, arbitrary: fc.record({ do: fc.constant("remove_directory" as const), path }) },
  {
    weight: 6,
    arbitrary: fc.record({
      do: fc.constant("rename" as const),
      path,
      to: path,
      mode: fc.constantFrom("replace" as const, "replace" as const, "keep" as const, "exchange" as const),
    }),
  },
  { weight: 8, arbitrary: fc.record({ do: fc.constant("open" as const), path, handle }) },
  {
    weight: 8,
    arbitrary: fc.record({ do: fc.constant("write" as const), handle, offset: size, length: size }),
  },
  { weight: 4, arbitrary: fc.record({ do: fc.constant("resize" as const), handle, size }) },
  { weight: 2, arbitrary: fc.record({ do: fc.constant("mode" as const), handle, bits: mode }) },
  fc.record({ do: fc.constant("mode_at" as const), path, bits: mode }),
  fc.record({
    do: fc.constant("time" as const),
    path,
    modifiedNs: fc.constantFrom(1_000n, 2_500_000_001n, -1n),
  }),
  fc.record({ do: fc.constantFrom("kill" as const, "shorten" as const, "discard" as const) }),
  { weight: 2, arbitrary: fc.record({ do: fc.constant("settle" as const), others: fc.boolean() }) },
);
type Action = typeof action extends fc.Arbitrary<infer T> ? T : never;

/** A file that is open in both the tree (`ino`) and the real directory (`file`). */
type OpenFile = { readonly ino: Ino; readonly file: number; isReplaced: boolean };
type ModelPair = {
  tree: OverlayTree;
  version: InMemoryVersion;
  changesDirectory: string;
  readonly real: string;
  readonly open: Map<number, OpenFile>;
};

let directoryCount = 0;
/** Number of times that each kind of action has run. */
const actionCounts = new Map<string, number>();
const newDirectory = (): string => join(top, String(directoryCount++));
const roots = new WeakMap<InMemoryVersion, FixtureDirectory>();
const directoryOf = (version: InMemoryVersion): FixtureDirectory => roots.get(version) ?? INITIAL_FILES;

function createVersion(root: FixtureDirectory): InMemoryVersion {
  const version = createInMemoryVersion(root, SIGNED_MS, false, BLOCK_BYTES);
  roots.set(version, root);
  return version;
}
function errnoOf(run: () => void): string {
  try {
    run();
    return "done";
  } catch (error) {
    if (error instanceof ErrnoError) return error.errno;
    const { code } = error as NodeJS.ErrnoException;
    if (code === undefined) throw error;
    return code;
  }
}

/** Resolves a path one component at a time, as Linux does. */
function directoryAt(tree: OverlayTree, names: readonly string[]): Ino {
  let at: Ino = ROOT_INO;
  for (const name of names) {
    const found = tree.find(at, name as ByteString);
    if (found.kind === "link") throw new ErrnoError("ENOENT"); // all symlinks in this test dangle
    if (found.kind !== "directory") throw new ErrnoError("ENOTDIR");
    at = found.ino;
  }
  return at;
}

function resolveParent(tree: OverlayTree, where: string): { directory: Ino; name: ByteString } {
  const names = where.split("/");
  return { directory: directoryAt(tree, names.slice(0, -1)), name: (names.at(-1) ?? "") as ByteString };
}

function attributesAt(tree: OverlayTree, where: string): InodeAttributes {
  const { directory, name } = resolveParent(tree, where);
  return tree.find(directory, name);
}

function changesIn(tree: OverlayTree): WriteOperations {
  if (tree.changes === null) throw new Error("the tree must be writable");
  return tree.changes;
}

function closeAll(pair: ModelPair): void {
  for (const { ino, file } of pair.open.values()) {
    pair.tree.forget(ino, 1);
    fs.closeSync(file);
  }
  pair.open.clear();
}

/** Simulates SIGKILL and a restart by reopening a copy of the changes directory. */
function killAndRestart(pair: ModelPair, compactsJournal: boolean): void {
  const [timesBefore, times] = [readTreeTimes(pair.tree), pair.tree.times.slice()];
  const copy = newDirectory();
  fs.cpSync(pair.changesDirectory, copy, { recursive: true });
  closeAll(pair);
  pair.tree.close();
  pair.changesDirectory = copy;
  pair.version = createVersion(directoryOf(pair.version)); // closing the tree also closed its version
  const { index } = pair.version;
  if (compactsJournal) {
    const nodes = createNodeTable(createMountedVersion(index, null, 2, times));
    const before = readJournal(copy);
    replayJournal(nodes, journalChangesFor(index.image, before));
    const journal = openJournal(copy, before?.bytes ?? 0);
    journal.rewrite(index.image, compactedRecordsOf(nodes));
    journal.close();
  }
  pair.tree = createOverlayTree({ version: pair.version, times, changes: copy });
  expect(readTreeTimes(pair.tree)).toEqual(timesBefore);
}

function discardChanges(pair: ModelPair): void {
  closeAll(pair);
  pair.tree.discard();
  expect(pair.tree.isChanged).toBe(false);
  fs.rmSync(pair.real, { recursive: true });
  writeRealDirectory(pair.real, directoryOf(pair.version));
}

/**
 * Simulates an upload, after which the tree switches to the new version.
 *
 * @param withConcurrentEdits If true, other clients have also replaced the content of every open file with `text`.
 */
function settle(pair: ModelPair, withConcurrentEdits: boolean, text: string): void {
  const own = createVersion(readRealDirectory(pair.real));
  if (withConcurrentEdits) for (const each of pair.open.values()) replaceReal(pair, each, text);
  const next = createVersion(readRealDirectory(pair.real));
  pair.tree.settle(withSignatureTimes(next), own.index);
  // An open file with several hard links stays attached to only one of its paths.
  const openPaths = new Map(
    [...pair.open.values()].map(({ ino, file }) => [fs.fstatSync(file).ino, pathOfInode(pair.tree, ino)]),
  );
  settleRealDirectory(pair.real, (path, ino) => openPaths.get(ino) === path);
  pair.version = next;
  expect(pair.tree.isChanged).toBe(false);
}

/** Replaces a file in the real directory. Open handles keep the old content. */
function replaceReal({ real, open }: ModelPair, { file }: OpenFile, text: string): void {
  const { ino } = fs.fstatSync(file);
  const path = listRealPaths(real).find((each) => fs.lstatSync(each).ino === ino);
  if (path === undefined) return; // the file has been deleted
  const isLast = fs.lstatSync(path).nlink === 1;
  for (const each of open.values()) each.isReplaced ||= isLast && fs.fstatSync(each.file).ino === ino;
  fs.unlinkSync(path);
  fs.writeFileSync(path, text);
  actionCounts.set("replaced", (actionCounts.get("replaced") ?? 0) + 1);
}

function expectSameErrno(inTree: () => void, inReal: () => void): void {
  expect(errnoOf(inTree)).toBe(errnoOf(inReal));
}

function run(pair: ModelPair, each: Action, fillCharacter: string): void {
  const { tree, real, open } = pair;
  const changes = changesIn(tree);
  const own = "path" in each ? bytesOfPath(real, each.path) : Buffer.alloc(0);
  switch (each.do) {
    case "create":
      return expectSameErrno(
        () => {
          const { directory, name } = resolveParent(tree, each.path);
          changes.createFile(directory, name, each.mode);
        },
        () => fs.closeSync(fs.openSync(own, "wx", each.mode)),
      );
    case "make_directory":
      return expectSameErrno(
        () => {
          const { directory, name } = resolveParent(tree, each.path);
          changes.createDirectory(directory, name, each.mode);
        },
        () => fs.mkdirSync(own, each.mode),
      );
    case "link":
      return expectSameErrno(
        () => {
          const { directory, name } = resolveParent(tree, each.path);
          changes.createLink(directory, name, each.target as ByteString);
        },
        () => fs.symlinkSync(Buffer.from(each.target, "latin1"), own),
      );
    case "name":
      return expectSameErrno(
        () => {
          const { ino } = attributesAt(tree, each.path);
          const { directory, name } = resolveParent(tree, each.to);
          changes.addName(ino, directory, name);
        },
        () => fs.linkSync(own, bytesOfPath(real, each.to)),
      );
    case "remove":
      return expectSameErrno(
        () => {
          const { directory, name } = resolveParent(tree, each.path);
          changes.removeFile(directory, name);
        },
        () => fs.unlinkSync(own),
      );
    case "remove_directory":
      return expectSameErrno(
        () => {
          const { directory, name } = resolveParent(tree, each.path);
          changes.removeDirectory(directory, name);
        },
        () => fs.rmdirSync(own),
      );
    case "rename": {
      const flags = { replace: 0, keep: RENAME_NOREPLACE, exchange: RENAME_EXCHANGE }[each.mode];
      const directory = fs.openSync(real, "r");
      expectSameErrno(
        () => changes.rename(resolveParent(tree, each.path), resolveParent(tree, each.to), each.mode),
        () => renameat2(directory, each.path, directory, each.to, flags),
      );
      return fs.closeSync(directory);
    }
    case "open": {
      const before = open.get(each.handle);
      if (before !== undefined) {
        tree.forget(before.ino, 1);
        fs.closeSync(before.file);
        open.delete(each.handle);
      }
      let [ino, file] = [0, 0];
      expectSameErrno(
        () => {
          const found = attributesAt(tree, each.path);
          if (found.kind === "link") throw new ErrnoError("ELOOP");
          if (found.kind === "directory") throw new ErrnoError("EISDIR");
          tree.recordLookup(found.ino);
          ({ ino } = found);
        },
        () => {
          file = fs.openSync(own, fs.constants.O_RDWR | fs.constants.O_NOFOLLOW);
        },
      );
      if (ino !== 0) open.set(each.handle, { ino, file, isReplaced: false });
      return;
    }
    case "write":
    case "resize":
    case "mode": {
      const opened = open.get(each.handle);
      if (opened === undefined) return;
      const { ino, file, isReplaced } = opened;
      const expectSameOrStale = (inTree: () => void, inReal: () => void): void => {
        expect(errnoOf(inTree)).toBe(isReplaced ? "ESTALE" : errnoOf(inReal));
      };
      if (each.do === "write") {
        const bytes = Buffer.alloc(each.length, fillCharacter);
        return expectSameOrStale(
          () => changes.write(ino, each.offset, bytes),
          () => fs.writeSync(file, bytes, 0, bytes.length, each.offset),
        );
      }
      if (each.do === "resize")
        return expectSameOrStale(
          () => changes.resize(ino, each.size),
          () => fs.ftruncateSync(file, each.size),
        );
      return expectSameOrStale(
        () => changes.setMode(ino, each.bits),
        () => fs.fchmodSync(file, each.bits),
      );
    }
    case "mode_at":
      return expectSameErrno(
        () => {
          const found = attributesAt(tree, each.path);
          if (found.kind === "link") throw new ErrnoError("ENOENT"); // all symlinks in this test dangle
          changes.setMode(found.ino, each.bits);
        },
        () => fs.chmodSync(own, each.bits),
      );
    case "time": {
      if (errnoOf(() => attributesAt(tree, each.path)) !== "done") return;
      const { ino } = attributesAt(tree, each.path);
      changes.setModified(ino, each.modifiedNs);
      expect(tree.attributesOf(ino).modifiedNs).toBe(each.modifiedNs);
      return;
    }
    case "kill":
      return killAndRestart(pair, false);
    case "shorten":
      return killAndRestart(pair, true);
    case "settle":
      return settle(pair, each.others, `of others ${fillCharacter}`);
    case "discard":
      return discardChanges(pair);
  }
}

/** Assembles a draft file's content from its base file and its local ranges. */
function bytesOfDraft(version: InMemoryVersion, entry: Extract<DraftEntry, { kind: "file" }>): string {
  const bytes = Buffer.alloc(entry.size);
  const { index } = version;
  if (entry.base !== null) {
    const [first, end] = [firstBlockOf(index, entry.base.entry), firstBlockOf(index, entry.base.entry + 1)];
    const pieces = version.read(first, end - first, end) as readonly Uint8Array[];
    Buffer.concat(pieces).copy(bytes, 0, 0, entry.base.size);
  }
  for (const { from, to } of entry.local?.pieces ?? [])
    fs.readFileSync(entry.local?.file ?? "").copy(bytes, from, from, to);
  return bytes.toString("latin1");
}

function checkDraft(draft: Draft, version: InMemoryVersion, real: FixtureDirectory): void {
  const { index } = createVersion(real);
  const expected = Array.from({ length: index.entryCount }, (_, entry) => entryOf(index, entry));
  const found = draft.entries.map((entry) => {
    if (entry.kind !== "file") return entry;
    const { kind, path: own, executable, size: bytes } = entry;
    return { kind, path: own, executable, size: bytes };
  });
  expect(found).toEqual(expected);
  for (const entry of draft.entries) {
    if (entry.kind !== "file") continue;
    let at: FixtureEntry = { directory: real };
    for (const name of entry.path.split("/").slice(1))
      at = (at as { directory: FixtureDirectory }).directory[name] as FixtureEntry;
    expect(bytesOfDraft(version, entry)).toBe((at as { bytes: string }).bytes);
  }
}

/** Set TREE_RUNS=20000 to run that many unseeded sequences instead of the fixed set. */
const EXTRA_RUNS = process.env["TREE_RUNS"];
const TEST_TIMEOUT_MS = EXTRA_RUNS === undefined ? 60_000 : 0;

test("a mount's tree returns the same results as a real directory under random operations, process kills and uploads", {
  timeout: TEST_TIMEOUT_MS,
}, async () => {
  const property = fc.property(fc.array(action, { minLength: 5, maxLength: 40, size: "max" }), (actions) => {
    const [changesDirectory, real] = [newDirectory(), newDirectory()];
    const version = createVersion(INITIAL_FILES);
    const pair: ModelPair = {
      tree: createOverlayTree({ ...withSignatureTimes(version), changes: changesDirectory }),
      version,
      changesDirectory,
      real,
      open: new Map(),
    };
    writeRealDirectory(real, INITIAL_FILES);
    for (const [number, each] of actions.entries()) {
      run(pair, each, String.fromCharCode(65 + (number % 26)));
      actionCounts.set(each.do, (actionCounts.get(each.do) ?? 0) + 1);
      expectEqual(readTree(pair.tree, ROOT_INO), readRealDirectory(real));
      expectEqual(readTreeMetadata(pair.tree), readRealMetadata(real));
      for (const { ino, file } of pair.open.values()) {
        const bytes = Buffer.alloc(1_000);
        const length = fs.readSync(file, bytes, 0, bytes.length, 0);
        expectEqual(readTreeFile(pair.tree, ino), bytes.toString("latin1", 0, length));
        const { mode: bits, names } = pair.tree.attributesOf(ino);
        const { mode: expected, nlink } = fs.fstatSync(file);
        expectEqual([bits, names], [expected & 0o7777, nlink]);
      }
    }
    checkDraft(readDraft(pair.version.index, pair.changesDirectory), pair.version, readRealDirectory(real));
    killAndRestart(pair, false);
    expect(readTree(pair.tree, ROOT_INO)).toEqual(readRealDirectory(real));
    pair.tree.close();
  });
  await fc.assert(
    property,
    EXTRA_RUNS === undefined ? { seed: 1, numRuns: 100 } : { numRuns: Number(EXTRA_RUNS) },
  );
  expect(actionCounts.size).toBe(18);
});
