/**
 * Contract tests for the file-system calls. Each test runs against the native adapter, the portable one and the
 * simulated disk, which must behave identically.
 *
 * @module-tag client
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import {
  type FileName,
  type FileSystem,
  parseFileName,
  type RootName,
  type StorageRoutine,
} from "../../../kernel/storage/io/syscall-types.ts";
import * as calls from "../../../kernel/storage/io/syscalls.ts";
import { removeTree } from "../../../kernel/storage/io/remove-tree.ts";
import { runRoutine } from "../../../kernel/storage/io/interpreter.ts";
import { type ByteString, byteStringOfText, toHex } from "../../../kernel/core/base/text.ts";
import { createSimDisk } from "../../../sim/world/disk/disk.ts";
import { digestBytes } from "../../support/reference-hashes.ts";
import { failureCodeOf } from "./failure-code.ts";
import { readWhole } from "../../../sim/world/disk/calls/whole-file.ts";
import { REAL_WORLDS, type World } from "./adapters.ts";

const name = (text: string): FileName => {
  const parsed = parseFileName(text as ByteString);
  if (parsed === null) throw new Error(text);
  return parsed;
};
const bytes = (text: string) => Uint8Array.from(Buffer.from(text));
const text = (value: Uint8Array) => Buffer.from(value).toString();

const directory = mkdtempSync(join(tmpdir(), "ciruela-contract-"));
afterAll(() => rmSync(directory, { recursive: true, force: true }));

function* createFileWith(
  dir: Parameters<typeof calls.list>[0],
  entryName: string,
  content: string,
): StorageRoutine<void> {
  yield* calls.using(calls.createFile(dir, name(entryName)), (handle) =>
    calls.write(handle, 0, bytes(content)),
  );
}

const worlds: readonly World[] = [
  ...REAL_WORLDS,
  {
    world: "simulated disk",
    lacks: [],
    make: async () => {
      const disk = createSimDisk("weak");
      disk.makeRoot(directory as RootName);
      return disk;
    },
  },
];

let next = 0;

describe.each(worlds)("$world", ({ make, lacks }) => {
  const testWithLinks = test.skipIf(lacks.includes("symlinks"));
  let fs: FileSystem;
  beforeAll(async () => {
    fs = await make();
  });

  /** Runs a storage routine in a new, empty directory. */
  function inNewDirectory<T>(use: (dir: Parameters<typeof calls.list>[0]) => StorageRoutine<T>): T {
    next += 1;
    const entryName = name(`case-${next}`);
    return runRoutine(
      fs,
      (function* () {
        const top = yield* calls.root(directory as RootName);
        yield* calls.makeDirectory(top, entryName);
        return yield* calls.using(calls.openDirectory(top, entryName), use);
      })(),
    );
  }

  test("reads back data written at offsets, fills holes with zeros, and stops at the end of the file", () => {
    inNewDirectory(function* (dir) {
      yield* calls.using(calls.createFile(dir, name("f")), function* (handle) {
        yield* calls.write(handle, 4, bytes("efgh"));
        yield* calls.write(handle, 0, bytes("ab"));
        expect(text(yield* calls.read(handle, 0, 100))).toBe("ab\0\0efgh");
        expect(text(yield* calls.read(handle, 6, 1))).toBe("g");
        expect(yield* calls.read(handle, 8, 4)).toHaveLength(0);
        yield* calls.truncate(handle, 3);
        expect(text(yield* calls.read(handle, 0, 9))).toBe("ab\0");
        yield* calls.setMode(handle, 0o755);
        yield* calls.setTimes(handle, 1_000);
        expect(yield* calls.stat(handle)).toMatchObject({
          kind: "file",
          size: 3,
          mode: 0o755,
          links: 1,
          own: true,
        });
      });
    });
  });

  test("list returns names with arbitrary bytes in byte order, without . and ..", () => {
    const linuxNames = lacks.includes("linux") ? [] : ["\n", "\\", "\xff\xfe"];
    // The order of the last two names differs between UTF-8 and UTF-16.
    const unicodeNames = ["ä", "\u{1f600}", "\uff21"].map(byteStringOfText);
    const names = ["b", "a", "C", "a b", ...linuxNames, ...unicodeNames, "a".repeat(255), ".hidden"];
    inNewDirectory(function* (dir) {
      for (const each of names) yield* createFileWith(dir, each, each);
      expect(yield* calls.list(dir)).toEqual(names.toSorted((a, b) => (a < b ? -1 : 1)));
      for (const each of names)
        expect(yield* readWhole(dir, name(each), 300)).toHaveLength(Buffer.from(each).length);
    });
  });

  testWithLinks("each invalid file-system call fails with the expected error code", () => {
    inNewDirectory(function* (dir) {
      yield* createFileWith(dir, "f", "x");
      yield* calls.makeDirectory(dir, name("d"));
      yield* calls.makeLink(dir, name("l"), "d" as ByteString);
      yield* calls.makeLink(dir, name("lf"), "f" as ByteString);
      yield* calls.using(calls.openDirectory(dir, name("d")), (inner) => createFileWith(inner, "inner", "y"));
      const f = yield* calls.openFile(dir, name("f"));
      const expected: readonly (readonly [string, StorageRoutine<unknown>])[] = [
        ["missing", calls.openFile(dir, name("none"))],
        ["missing", calls.openDirectory(dir, name("none"))],
        ["missing", calls.openForWrite(dir, name("none"))],
        ["missing", calls.statName(dir, name("none"))],
        ["missing", calls.unlink(dir, name("none"))],
        ["missing", calls.removeDirectory(dir, name("none"))],
        ["missing", calls.rename(dir, name("none"), dir, name("x"), "replace")],
        ["missing", calls.rename(dir, name("f"), dir, name("none"), "exchange")],
        ["exists", calls.createFile(dir, name("f"))],
        ["exists", calls.createFile(dir, name("l"))],
        ["exists", calls.makeDirectory(dir, name("f"))],
        ["exists", calls.makeLink(dir, name("f"), "x" as ByteString)],
        ["exists", calls.link(f, dir, name("l"))],
        ["exists", calls.rename(dir, name("f"), dir, name("l"), "keep")],
        ["exists", calls.removeDirectory(dir, name("d"))],
        ["not_a_directory", calls.openDirectory(dir, name("f"))],
        ["not_a_directory", calls.openDirectory(dir, name("l"))],
        ["not_a_directory", calls.removeDirectory(dir, name("f"))],
        ["is_a_link", calls.openFile(dir, name("lf"))],
        ["is_a_link", calls.openForWrite(dir, name("lf"))],
        ["is_a_directory", calls.openForWrite(dir, name("d"))],
        ["is_a_directory", calls.unlink(dir, name("d"))],
        ["is_a_directory", calls.rename(dir, name("f"), dir, name("d"), "replace")],
        ["not_a_directory", calls.rename(dir, name("d"), dir, name("f"), "replace")],
        ["unsupported", calls.readLink(dir, name("f"))],
      ];
      for (const [at, [code, routine]] of expected.entries()) {
        expect(`${at} ${yield* failureCodeOf(routine)}`).toBe(`${at} ${code}`);
      }
      yield* calls.close(f);
      expect(yield* calls.list(dir)).toEqual(["d", "f", "l", "lf"]);
    });
  });

  test("rename overwrites, keeps or swaps an existing target according to its mode", () => {
    inNewDirectory(function* (dir) {
      yield* createFileWith(dir, "a", "A");
      yield* createFileWith(dir, "b", "B");
      yield* calls.makeDirectory(dir, name("d"));
      const swapping = calls.rename(dir, name("a"), dir, name("d"), "exchange");
      if (!lacks.includes("exchange")) yield* swapping;
      else {
        expect(yield* failureCodeOf(swapping)).toBe("unsupported");
        for (const [from, to] of [
          ["a", "t"],
          ["d", "a"],
          ["t", "d"],
        ] as const)
          yield* calls.rename(dir, name(from), dir, name(to), "keep");
      }
      expect(text(yield* readWhole(dir, name("d"), 9))).toBe("A");
      expect((yield* calls.statName(dir, name("a"))).kind).toBe("directory");
      yield* calls.rename(dir, name("d"), dir, name("b"), "replace");
      expect(text(yield* readWhole(dir, name("b"), 9))).toBe("A");
      yield* calls.rename(dir, name("b"), dir, name("c"), "keep");
      yield* calls.using(calls.openDirectory(dir, name("a")), (inner) =>
        calls.rename(dir, name("c"), inner, name("moved"), "keep"),
      );
      expect(yield* calls.list(dir)).toEqual(["a"]);
    });
  });

  test("creates a hard link from an open handle, with the same inode", () => {
    inNewDirectory(function* (dir) {
      yield* createFileWith(dir, "a", "A");
      yield* calls.using(calls.openFile(dir, name("a")), (handle) => calls.link(handle, dir, name("b")));
      const [a, b] = [yield* calls.statName(dir, name("a")), yield* calls.statName(dir, name("b"))];
      expect(a.identity).toBe(b.identity);
      expect([a.links, b.links]).toEqual([2, 2]);
      yield* calls.unlink(dir, name("a"));
      expect((yield* calls.statName(dir, name("b"))).links).toBe(1);
    });
  });

  testWithLinks("stores symlink targets as bytes, and does not follow a symlink in stat", () => {
    inNewDirectory(function* (dir) {
      const target = byteStringOfText(lacks.includes("linux") ? "../ä/ x" : "../ä/\\ x");
      yield* calls.makeLink(dir, name("l"), target);
      expect(yield* calls.readLink(dir, name("l"))).toBe(target);
      expect((yield* calls.statName(dir, name("l"))).kind).toBe("link");
    });
  });

  testWithLinks(
    "an open directory handle still refers to the same directory after that is moved and replaced by a symlink",
    () => {
      inNewDirectory(function* (dir) {
        yield* calls.makeDirectory(dir, name("d"));
        yield* calls.makeDirectory(dir, name("elsewhere"));
        yield* calls.using(calls.openDirectory(dir, name("d")), function* (openDirectory) {
          yield* calls.rename(dir, name("d"), dir, name("moved"), "keep");
          yield* calls.makeLink(dir, name("d"), "elsewhere" as ByteString);
          yield* createFileWith(openDirectory, "f", "x");
        });
        yield* calls.using(calls.openDirectory(dir, name("moved")), function* (moved) {
          expect(yield* calls.list(moved)).toEqual(["f"]);
        });
        yield* calls.using(calls.openDirectory(dir, name("elsewhere")), function* (other) {
          expect(yield* calls.list(other)).toEqual([]);
        });
      });
    },
  );

  test.skipIf(lacks.includes("watch"))(
    "takeWatch returns the handle of a watched directory exactly once, even after the directory is renamed",
    () => {
      inNewDirectory(function* (dir) {
        yield* calls.makeDirectory(dir, name("one"));
        yield* calls.makeDirectory(dir, name("two"));
        yield* calls.using(calls.openDirectory(dir, name("one")), calls.watch);
        yield* calls.rename(dir, name("one"), dir, name("two"), "exchange");
        expect(yield* calls.using(calls.openDirectory(dir, name("one")), calls.takeWatch)).toBeNull();
        yield* calls.using(calls.openDirectory(dir, name("two")), function* (two) {
          const watch = yield* calls.takeWatch(two);
          if (watch === null) throw new Error("no watch");
          expect((yield* calls.stat(watch)).identity).toBe((yield* calls.stat(two)).identity);
          yield* calls.syncFileSystem(watch);
          yield* calls.close(watch);
          expect(yield* calls.takeWatch(two)).toBeNull();
        });
      });
    },
  );

  test("keeps an unlinked file readable while it is open", () => {
    inNewDirectory(function* (dir) {
      yield* createFileWith(dir, "f", "still here");
      yield* calls.using(calls.openFile(dir, name("f")), function* (handle) {
        yield* calls.unlink(dir, name("f"));
        expect(text(yield* calls.read(handle, 0, 100))).toBe("still here");
      });
    });
  });

  test.skipIf(lacks.includes("lock"))("refuses a second lock on a locked file", () => {
    inNewDirectory(function* (dir) {
      yield* createFileWith(dir, "lock", "");
      const [one, two] = [
        yield* calls.openForWrite(dir, name("lock")),
        yield* calls.openForWrite(dir, name("lock")),
      ];
      yield* calls.lock(one);
      expect(yield* failureCodeOf(calls.lock(two))).toBe("busy");
      yield* calls.close(one);
      yield* calls.close(two);
    });
  });

  test("the block hashes of a file on disk match those of an independent implementation", () => {
    const content = Uint8Array.from({ length: 100_000 }, (_, at) => (at * 31) & 255);
    inNewDirectory(function* (dir) {
      yield* calls.using(calls.createFile(dir, name("f")), function* (handle) {
        yield* calls.write(handle, 0, content);
        const expectedDigests = [0, 1, 2, 3].map((at) =>
          digestBytes("blake2b/256", content.slice(at * 32_768, (at + 1) * 32_768)),
        );
        expect(toHex(yield* calls.digestBlocks(handle, 0, content.length, 32_768))).toBe(
          expectedDigests.map(toHex).join(""),
        );
        const last = yield* calls.digestBlocks(handle, 98_304, 1_696, 32_768);
        expect(toHex(last)).toBe(toHex(expectedDigests[3] ?? new Uint8Array()));
        expect(yield* failureCodeOf(calls.digestBlocks(handle, 0, content.length + 1, 32_768))).toBe("io");
        expect(yield* calls.digestBlocks(handle, 0, 0, 32_768)).toHaveLength(0);
      });
      for (const algorithm of ["blake2b/256", "sha512/256"] as const) {
        expect(toHex(yield* calls.digest(algorithm, content))).toBe(toHex(digestBytes(algorithm, content)));
      }
    });
  });

  testWithLinks("removes a tree without following symlinks, and succeeds if it is already gone", () => {
    inNewDirectory(function* (dir) {
      yield* calls.makeDirectory(dir, name("outside"));
      yield* calls.using(calls.openDirectory(dir, name("outside")), (outside) =>
        createFileWith(outside, "precious", "x"),
      );
      yield* calls.makeDirectory(dir, name("t"));
      yield* calls.using(calls.openDirectory(dir, name("t")), function* (tree) {
        yield* calls.makeLink(tree, name("link"), "../outside" as ByteString);
        yield* calls.usingMadePath(tree, ["a", "b", "c"].map(name), (deep) => createFileWith(deep, "f", "y"));
        yield* calls.usingMadePath(tree, ["a", "z"].map(name), (deep) => createFileWith(deep, "g", "y"));
      });
      yield* removeTree(dir, name("t"));
      yield* removeTree(dir, name("t"));
      expect(yield* calls.list(dir)).toEqual(["outside"]);
      yield* calls.using(calls.openDirectory(dir, name("outside")), function* (outside) {
        expect(yield* calls.list(outside)).toEqual(["precious"]);
      });
    });
  });

  test("durableReplace overwrites a file and leaves no temporary file", () => {
    inNewDirectory(function* (dir) {
      yield* calls.durableReplace(dir, name("s"), bytes("one"), "t1");
      yield* calls.durableReplace(dir, name("s"), bytes("two"), "t2");
      expect(yield* calls.list(dir)).toEqual(["s"]);
      expect(text(yield* readWhole(dir, name("s"), 9))).toBe("two");
      expect(yield* failureCodeOf(readWhole(dir, name("s"), 2))).toBe("io");
    });
  });
});
