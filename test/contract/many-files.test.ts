/**
 * Contract tests for the calls that handle many files of one directory at once. A batch call must return the same
 * results as the individual calls, and must fail as a whole if any file differs from what the caller expects.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import { createFileSystem } from "../../adapters/disk/file-system.ts";
import {
  type FileName,
  type FileSystem,
  type FsValue,
  type Handle,
  type ManyCall,
  type NamesFound,
  type RootName,
  STAMP_WORDS,
  type StorageProgram,
} from "../../kernel/storage/call.ts";
import * as calls from "../../kernel/storage/calls.ts";
import { runProgram } from "../../kernel/storage/run.ts";
import type { ByteString } from "../../kernel/text.ts";
import { createSimDisk } from "../../sim/disk/disk.ts";
import { digestBytes } from "../digest.ts";
import { codeOf } from "./code-of.ts";

const BLOCK_BYTES = 4;
const folder = mkdtempSync(join(tmpdir(), "ciruela-many-"));
afterAll(() => rmSync(folder, { recursive: true, force: true }));

const worlds = [
  { world: "real file system", make: () => createFileSystem() },
  {
    world: "simulated disk",
    make: async () => {
      const disk = createSimDisk("weak");
      disk.makeRoot(folder as RootName);
      return disk;
    },
  },
];

const bytes = (text: string) => Uint8Array.from(Buffer.from(text));
const names = (...all: readonly string[]) => all as readonly FileName[];
const hashes = (...blocks: readonly string[]) =>
  Uint8Array.from(blocks.flatMap((block) => [...digestBytes("blake2b/256", bytes(block))]));

function* ask(call: ManyCall): StorageProgram<FsValue> {
  return yield call;
}

describe.each(worlds)("$world: batch calls", ({ make }) => {
  let fs: FileSystem;
  let next = 0;
  beforeAll(async () => {
    fs = await make();
  });

  /** Runs a storage routine in a new directory that contains three files, a subdirectory and a symlink. */
  function inside(use: (dir: Handle) => StorageProgram<void>): void {
    next += 1;
    const own = `case-${next}` as FileName;
    runProgram(
      fs,
      (function* () {
        const top = yield* calls.root(folder as RootName);
        yield* calls.makeDirectory(top, own);
        yield* calls.using(calls.openDirectory(top, own), function* (dir) {
          for (const [name, text] of Object.entries({ "a\xff": "one", b: "two and", empty: "" }))
            yield* calls.using(calls.createFile(dir, name as FileName), (file) =>
              calls.write(file, 0, bytes(text)),
            );
          yield* calls.using(calls.openFile(dir, "b" as FileName), (file) => calls.setMode(file, 0o755));
          yield* calls.makeDirectory(dir, "d" as FileName);
          yield* calls.makeLink(dir, "link" as FileName, "b" as ByteString);
          yield* use(dir);
        });
      })(),
    );
  }

  test("stat_names returns the same results as stat_name does for each file", () => {
    inside(function* (dir) {
      const all = yield* calls.list(dir);
      const each = [];
      for (const name of all) each.push(yield* calls.statName(dir, name));
      expect(yield* ask({ call: "stat_names", dir, names: all })).toMatchObject({
        kinds: each.map(({ kind }) => kind),
        modes: each.map(({ mode }) => mode),
        sizes: each.map(({ size }) => size),
        modifiedMs: each.map(({ modifiedMs }) => modifiedMs),
      });
      expect(yield* codeOf(ask({ call: "stat_names", dir, names: names("b", "none") }))).toBe("missing");
    });
  });

  test("a file's stat fingerprint changes with every modification, and only then", () => {
    // Advance the clock so that no change is too recent to get a fingerprint.
    vi.useFakeTimers({ toFake: ["Date"], now: Date.now() + 60_000 });
    const b = "b" as FileName;
    const write = (file: Handle) => calls.write(file, 0, bytes("T"));
    inside(function* (dir) {
      const stamps = function* (): StorageProgram<readonly string[]> {
        const { stamps: words } = (yield* ask({
          call: "stat_names",
          dir,
          names: names("a\xff", "b"),
        })) as NamesFound;
        return [words.subarray(0, STAMP_WORDS), words.subarray(STAMP_WORDS)].map(String);
      };
      const seen = [yield* stamps()];
      const changes = [
        () => calls.using(calls.openForWrite(dir, b), write),
        () => calls.using(calls.openForWrite(dir, b), (file) => calls.truncate(file, 7)),
        () => calls.using(calls.openFile(dir, b), (file) => calls.setTimes(file, 5_000)),
      ];
      for (const change of changes) {
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20); // wait for the file system's clock to tick
        yield* change();
        seen.push(yield* stamps());
        expect(yield* stamps()).toEqual(seen.at(-1));
      }
      expect(new Set(seen.map(([a]) => a)).size).toBe(1);
      expect(new Set(seen.map(([, changed]) => changed)).size).toBe(4);
      expect(new Set(seen.flat())).not.toContain(String(new Uint32Array(STAMP_WORDS)));
    });
    vi.useRealTimers();
  });

  test("digest_names hashes files block by block, and fails the batch if any file is not as expected", () => {
    inside(function* (dir) {
      const asked = { call: "digest_names", dir, blockBytes: BLOCK_BYTES } as const;
      const right = {
        names: names("a\xff", "b", "empty"),
        sizes: [3, 7, 0],
        executable: [false, true, false],
      };
      expect(yield* ask({ ...asked, ...right })).toEqual(hashes("one", "two ", "and"));
      const wrong = [
        { ...right, sizes: [3, 8, 0] },
        { ...right, sizes: [3, 6, 0] },
        { ...right, sizes: [3, 7, 1] },
        { ...right, executable: [true, true, false] },
        { ...right, names: names("a\xff", "b", "none") },
        { ...right, names: names("a\xff", "link", "empty") },
        { ...right, names: names("a\xff", "b", "d") },
      ];
      for (const each of wrong) expect(yield* codeOf(ask({ ...asked, ...each }))).not.toBe("fine");
    });
  });

  test("read_names concatenates the blocks, and fails the batch if any block is wrong or missing", () => {
    inside(function* (dir) {
      const asked = { call: "read_names", dir } as const;
      const right = {
        names: names("b", "b", "a\xff"),
        offsets: [0, 4, 0],
        lengths: [4, 3, 3],
        hashes: hashes("two ", "and", "one"),
      };
      expect(yield* ask({ ...asked, ...right })).toEqual(bytes("two andone"));
      const wrong = [
        { ...right, hashes: hashes("two ", "and", "two") },
        { ...right, lengths: [4, 4, 3] },
        { ...right, names: names("b", "b", "none") },
        { ...right, names: names("b", "b", "link") },
        { ...right, names: names("b", "b", "d") },
      ];
      for (const each of wrong) expect(yield* codeOf(ask({ ...asked, ...each }))).not.toBe("fine");
    });
  });
});

test("marks the fingerprint of a just-modified file as uncacheable on a real disk", async () => {
  const fs = await createFileSystem();
  const root = folder as RootName;
  const found = runProgram(
    fs,
    (function* () {
      const dir = yield* calls.root(root);
      yield* calls.using(calls.createFile(dir, "young" as FileName), (file) =>
        calls.write(file, 0, bytes("y")),
      );
      return yield* ask({ call: "stat_names", dir, names: names("young") });
    })(),
  );
  expect(found).toMatchObject({ sizes: [1], cacheable: [false] });
});
