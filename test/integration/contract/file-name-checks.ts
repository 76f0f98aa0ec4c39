/**
 * Shared checks for file systems that fold case or limit the length of names. They run against both real mounts and the
 * simulated disk.
 */
import { expect } from "vitest";
import {
  type FileName,
  type FileSystem,
  type Handle,
  type RootName,
  type StorageRoutine,
} from "../../../kernel/storage/io/syscall-types.ts";
import * as c from "../../../kernel/storage/io/syscalls.ts";
import { removeTree } from "../../../kernel/storage/io/remove-tree.ts";
import { runRoutine } from "../../../kernel/storage/io/interpreter.ts";
import { failureCodeOf } from "./failure-code.ts";

const toFileName = (text: string) => text as FileName;

/** Runs a storage routine in a new directory below the root, and removes that directory afterwards. */
function inTemporaryDirectory<T>(fs: FileSystem, root: RootName, use: (dir: Handle) => StorageRoutine<T>): T {
  return runRoutine(
    fs,
    (function* () {
      const top = yield* c.root(root);
      yield* c.makeDirectory(top, toFileName("contract"));
      try {
        return yield* c.using(c.openDirectory(top, toFileName("contract")), use);
      } finally {
        yield* removeTree(top, toFileName("contract"));
      }
    })(),
  );
}

/** Checks that the file system treats names that differ only in case as the same name. */
export function expectCaseFolding(fs: FileSystem, root: RootName): void {
  const actual = inTemporaryDirectory(fs, root, function* (dir) {
    yield* c.using(c.createFile(dir, toFileName("README")), (file) => c.write(file, 0, Uint8Array.of(7)));
    yield* c.makeDirectory(dir, toFileName("Other"));
    const again = [
      yield* failureCodeOf(c.createFile(dir, toFileName("readme"))),
      yield* failureCodeOf(c.makeDirectory(dir, toFileName("ReadMe"))),
      yield* failureCodeOf(c.rename(dir, toFileName("other"), dir, toFileName("readme"), "keep")),
    ];
    const size = (yield* c.statName(dir, toFileName("readme"))).size;
    const read = yield* c.using(c.openFile(dir, toFileName("rEADME")), (file) => c.read(file, 0, 9));
    const listed = yield* c.list(dir);
    yield* c.unlink(dir, toFileName("readme"));
    const gone = yield* failureCodeOf(c.statName(dir, toFileName("README")));
    return { again, size, read: [...read], listed, gone };
  });
  expect(actual).toEqual({
    again: ["exists", "exists", "exists"],
    size: 1,
    read: [7],
    listed: ["Other", "README"],
    gone: "missing",
  });
}

/** Checks that the file system accepts a name of `bytesMax` bytes and rejects a longer one. */
export function expectNameLengthLimit(fs: FileSystem, root: RootName, bytesMax: number): void {
  const [fits, long] = [toFileName("n".repeat(bytesMax)), toFileName("n".repeat(bytesMax + 1))];
  const actual = inTemporaryDirectory(fs, root, function* (dir) {
    yield* c.close(yield* c.createFile(dir, fits));
    return [
      yield* failureCodeOf(c.createFile(dir, long)),
      yield* failureCodeOf(c.makeDirectory(dir, long)),
      yield* failureCodeOf(c.rename(dir, fits, dir, long, "keep")),
      yield* c.list(dir),
    ];
  });
  expect(actual).toEqual(["name_too_long", "name_too_long", "name_too_long", [fits]]);
}
