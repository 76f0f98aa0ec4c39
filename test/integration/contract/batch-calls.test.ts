/**
 * Contract tests for the calls that handle many files of one directory at once. A batch call must return the same
 * results as the individual calls, and must fail as a whole if any file differs from what the caller expects.
 *
 * @module-tag client
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import {
  type FileName,
  type FileSystem,
  type FsValue,
  type Handle,
  type BatchCall,
  type BatchStat,
  type RootName,
  FINGERPRINT_WORDS,
  type StorageRoutine,
} from "../../../kernel/storage/io/syscall-types.ts";
import * as calls from "../../../kernel/storage/io/syscalls.ts";
import { runRoutine } from "../../../kernel/storage/io/interpreter.ts";
import type { ByteString } from "../../../kernel/core/base/text.ts";
import { createSimDisk } from "../../../sim/world/disk/disk.ts";
import { digestBytes } from "../../support/reference-hashes.ts";
import { failureCodeOf } from "./failure-code.ts";
import { REAL_WORLDS, type World } from "./adapters.ts";
import { IS_LINUX } from "../../../adapters/process/platform.ts";

const BLOCK_BYTES = 4;
/** A name that is not ASCII. Only Linux accepts one that is not UTF-8 either. */
const A = IS_LINUX ? "a\xff" : "a\xc3\xa4";
const directory = mkdtempSync(join(tmpdir(), "ciruela-many-"));
afterAll(() => rmSync(directory, { recursive: true, force: true }));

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

const bytes = (text: string) => Uint8Array.from(Buffer.from(text));
const names = (...all: readonly string[]) => all as readonly FileName[];
const hashes = (...blocks: readonly string[]) =>
  Uint8Array.from(blocks.flatMap((block) => [...digestBytes("blake2b/256", bytes(block))]));

function* perform(call: BatchCall): StorageRoutine<FsValue> {
  return yield call;
}

let next = 0;

describe.each(worlds)("$world: batch calls", ({ make, lacks }) => {
  let fs: FileSystem;
  beforeAll(async () => {
    fs = await make();
  });

  /** Runs a storage routine in a new directory that contains three files, a subdirectory and a symlink. */
  function inPopulatedDirectory(use: (dir: Handle) => StorageRoutine<void>): void {
    next += 1;
    const caseName = `case-${next}` as FileName;
    runRoutine(
      fs,
      (function* () {
        const top = yield* calls.root(directory as RootName);
        yield* calls.makeDirectory(top, caseName);
        yield* calls.using(calls.openDirectory(top, caseName), function* (dir) {
          for (const [name, text] of Object.entries({ [A]: "one", b: "two and", empty: "" }))
            yield* calls.using(calls.createFile(dir, name as FileName), (file) =>
              calls.write(file, 0, bytes(text)),
            );
          yield* calls.using(calls.openFile(dir, "b" as FileName), (file) => calls.setMode(file, 0o755));
          yield* calls.makeDirectory(dir, "d" as FileName);
          if (!lacks.includes("symlinks")) yield* calls.makeLink(dir, "link" as FileName, "b" as ByteString);
          yield* use(dir);
        });
      })(),
    );
  }

  test("stat_names returns the same results as stat_name does for each file", () => {
    inPopulatedDirectory(function* (dir) {
      const all = yield* calls.list(dir);
      const each = [];
      for (const name of all) each.push(yield* calls.statName(dir, name));
      expect(yield* perform({ call: "stat_names", dir, names: all })).toMatchObject({
        kinds: each.map(({ kind }) => kind),
        modes: each.map(({ mode }) => mode),
        sizes: each.map(({ size }) => size),
        modifiedMs: each.map(({ modifiedMs }) => modifiedMs),
      });
      expect(yield* failureCodeOf(perform({ call: "stat_names", dir, names: names("b", "none") }))).toBe(
        "missing",
      );
    });
  });

  test("a file's stat fingerprint changes after every modification and stays the same otherwise", () => {
    // Advance the clock so that no change is too recent to get a fingerprint.
    vi.useFakeTimers({ toFake: ["Date"], now: Date.now() + 60_000 });
    const b = "b" as FileName;
    const write = (file: Handle) => calls.write(file, 0, bytes("T"));
    inPopulatedDirectory(function* (dir) {
      const fingerprints = function* (): StorageRoutine<readonly string[]> {
        const { stamps: words } = (yield* perform({
          call: "stat_names",
          dir,
          names: names(A, "b"),
        })) as BatchStat;
        return [words.subarray(0, FINGERPRINT_WORDS), words.subarray(FINGERPRINT_WORDS)].map(String);
      };
      const history = [yield* fingerprints()];
      const changes = [
        () => calls.using(calls.openForWrite(dir, b), write),
        // Only Linux is known to update the times when the size stays the same.
        () => calls.using(calls.openForWrite(dir, b), (file) => calls.truncate(file, IS_LINUX ? 7 : 6)),
        () => calls.using(calls.openFile(dir, b), (file) => calls.setTimes(file, 5_000)),
      ];
      for (const change of changes) {
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20); // wait for the file system's clock to tick
        yield* change();
        history.push(yield* fingerprints());
        expect(yield* fingerprints()).toEqual(history.at(-1));
      }
      expect(new Set(history.map(([a]) => a)).size).toBe(1);
      expect(new Set(history.map(([, changed]) => changed)).size).toBe(4);
      expect(new Set(history.flat())).not.toContain(String(new Uint32Array(FINGERPRINT_WORDS)));
    });
    vi.useRealTimers();
  });

  test("digest_names hashes files block by block, and fails the batch if any file is not as expected", () => {
    inPopulatedDirectory(function* (dir) {
      const baseCall = { call: "digest_names", dir, blockBytes: BLOCK_BYTES } as const;
      const valid = {
        names: names(A, "b", "empty"),
        sizes: [3, 7, 0],
        executable: [false, true, false],
      };
      expect(yield* perform({ ...baseCall, ...valid })).toEqual(hashes("one", "two ", "and"));
      const invalid = [
        { ...valid, sizes: [3, 8, 0] },
        { ...valid, sizes: [3, 6, 0] },
        { ...valid, sizes: [3, 7, 1] },
        { ...valid, executable: [true, true, false] },
        { ...valid, names: names(A, "b", "none") },
        { ...valid, names: names(A, "link", "empty") },
        { ...valid, names: names(A, "b", "d") },
      ];
      for (const each of invalid)
        expect(yield* failureCodeOf(perform({ ...baseCall, ...each }))).not.toBe("fine");
    });
  });

  test("read_names concatenates blocks from several files, and fails as a whole if any block is corrupted or missing", () => {
    inPopulatedDirectory(function* (dir) {
      const baseCall = { call: "read_names", dir } as const;
      const valid = {
        names: names("b", "b", A),
        offsets: [0, 4, 0],
        lengths: [4, 3, 3],
        hashes: hashes("two ", "and", "one"),
      };
      expect(yield* perform({ ...baseCall, ...valid })).toEqual(bytes("two andone"));
      const invalid = [
        { ...valid, hashes: hashes("two ", "and", "two") },
        { ...valid, lengths: [4, 4, 3] },
        { ...valid, names: names("b", "b", "none") },
        { ...valid, names: names("b", "b", "link") },
        { ...valid, names: names("b", "b", "d") },
      ];
      for (const each of invalid)
        expect(yield* failureCodeOf(perform({ ...baseCall, ...each }))).not.toBe("fine");
    });
  });
});

test.each(REAL_WORLDS)(
  "$world: marks the fingerprint of a just-modified file as uncacheable on a real disk",
  async ({ make }) => {
    const fs = await make();
    const root = mkdtempSync(join(directory, "young-")) as RootName;
    const found = runRoutine(
      fs,
      (function* () {
        const dir = yield* calls.root(root);
        yield* calls.using(calls.createFile(dir, "young" as FileName), (file) =>
          calls.write(file, 0, bytes("y")),
        );
        return yield* perform({ call: "stat_names", dir, names: names("young") });
      })(),
    );
    expect(found).toMatchObject({ sizes: [1], cacheable: [false] });
  },
);
