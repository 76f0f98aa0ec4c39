/**
 * Redirects the synchronous functions of `node:fs` that a mount's journal uses to a simulated disk, so that the
 * simulator's crash states apply to it. Absolute paths are relative to `SIMULATED_ROOT`.
 */
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { runRoutine } from "../../../kernel/storage/io/interpreter.ts";
import {
  type FileName,
  FsFailure,
  type Handle,
  type RootName,
  type StorageRoutine,
} from "../../../kernel/storage/io/syscall-types.ts";
import * as calls from "../../../kernel/storage/io/syscalls.ts";
import type { SimDisk } from "../../../sim/world/disk/disk.ts";

export const SIMULATED_ROOT = "/state" as RootName;

function* inParent<T>(
  path: string,
  use: (dir: Handle, name: FileName) => StorageRoutine<T>,
): StorageRoutine<T> {
  const parts = path.split("/").slice(1) as FileName[];
  const name = parts.pop() as FileName;
  return yield* calls.usingPath(yield* calls.root(SIMULATED_ROOT), parts, (dir) => use(dir, name));
}

function* open(dir: Handle, name: FileName, flags: string | number): StorageRoutine<Handle> {
  if (flags === "r") return yield* name === "" ? calls.root(SIMULATED_ROOT) : calls.openDirectory(dir, name);
  const existing = flags === "wx+" ? null : yield* calls.unless("missing", calls.openForWrite(dir, name));
  if (existing !== null && flags === "w+") yield* calls.truncate(existing, 0);
  return existing ?? (yield* calls.createFile(dir, name));
}

function* readWhole(file: Handle): StorageRoutine<Uint8Array> {
  return yield* calls.read(file, 0, (yield* calls.stat(file)).size);
}

/**
 * Runs a synchronous function with `node:fs` redirected.
 * @param realPath  a real directory, which backs every descriptor so that flock(2) accepts it
 */
export function withSimulatedFs<T>(disk: SimDisk, realPath: string, work: () => T): T {
  const real = { ...fs };
  const handles = new Map<number, Handle>();
  const handleOf = (fd: number): Handle => handles.get(fd) as Handle;

  function run<Value>(routine: StorageRoutine<Value>): Value {
    try {
      return runRoutine(disk, routine);
    } catch (error) {
      if (!(error instanceof FsFailure) || error.code !== "missing") throw error;
      throw Object.assign(new Error("ENOENT"), { code: "ENOENT", errno: -2, syscall: "open" });
    }
  }

  const sync = (fd: number): void => run(calls.sync(handleOf(fd)));
  const simulated = {
    openSync(path: string, flags: string | number): number {
      const handle = run(inParent(path, (dir, name) => open(dir, name, flags)));
      const fd = real.openSync(realPath, "r");
      handles.set(fd, handle);
      return fd;
    },
    closeSync(fd: number): void {
      if (handleOf(fd) !== run(calls.root(SIMULATED_ROOT))) run(calls.close(handleOf(fd)));
      real.closeSync(fd);
    },
    writeSync(fd: number, bytes: Uint8Array, from: number, length: number, offset: number): number {
      run(calls.write(handleOf(fd), offset, Uint8Array.from(bytes.subarray(from, from + length))));
      return length;
    },
    readSync(fd: number, into: Uint8Array, at: number, length: number, offset: number): number {
      const bytes = run(calls.read(handleOf(fd), offset, length));
      into.set(bytes, at);
      return bytes.length;
    },
    fsyncSync: sync,
    fdatasyncSync: sync,
    fstatSync: (fd: number) => run(calls.stat(handleOf(fd))),
    ftruncateSync: (fd: number, size: number) => run(calls.truncate(handleOf(fd), size)),
    readFileSync: (path: string) =>
      Buffer.from(run(inParent(path, (dir, name) => calls.using(calls.openFile(dir, name), readWhole)))),
    readdirSync: (path: string) => disk.names(SIMULATED_ROOT, path.slice(1)),
    mkdirSync: (path: string) =>
      run(inParent(path, (dir, name) => calls.unless("exists", calls.makeDirectory(dir, name)))),
    unlinkSync: (path: string) => run(inParent(path, calls.unlink)),
    renameSync: (from: string, to: string) =>
      run(
        inParent(from, (dir, name) =>
          inParent(to, (toDir, toName) => calls.rename(dir, name, toDir, toName, "replace")),
        ),
      ),
  };
  Object.assign(fs, simulated);
  syncBuiltinESMExports();
  try {
    return work();
  } finally {
    for (const name of Object.keys(simulated)) Reflect.set(fs, name, Reflect.get(real, name));
    syncBuiltinESMExports();
  }
}
