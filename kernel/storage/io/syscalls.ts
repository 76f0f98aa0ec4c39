/** Typed wrappers for the file-system calls, and the combinators from which all other storage routines are built. */
import { assert } from "../../core/base/assert.ts";
import type { HashName } from "../../core/index/packed.ts";
import type { ByteString } from "../../core/base/text.ts";
import {
  type FileName,
  type FileStat,
  type FsCall,
  type FsCode,
  FsFailure,
  type FsValue,
  type Handle,
  isMountPoint,
  type MountPolicy,
  type RootName,
  type StorageRoutine,
} from "./syscall-types.ts";
import { temporaryName } from "./on-disk-names.ts";

export function* perform(call: FsCall): StorageRoutine<FsValue> {
  return yield call;
}

function* handleOf(call: FsCall): StorageRoutine<Handle> {
  const value = yield call;
  assert(typeof value === "number", `${call.call} returns a handle`);
  return value;
}

function* bytesOfCall(call: FsCall): StorageRoutine<Uint8Array> {
  const value = yield call;
  assert(value instanceof Uint8Array, `${call.call} returns bytes`);
  return value;
}

function* statOf(call: FsCall): StorageRoutine<FileStat> {
  const value = yield call;
  assert(typeof value === "object" && "identity" in value, `${call.call} returns a stat result`);
  return value;
}

/**
 * Opens a database or a client's source directory. The handle is pinned, so it stays the same directory even if that is
 * renamed.
 */
export function root(name: RootName): StorageRoutine<Handle> {
  return handleOf({ call: "root", root: name, isPinned: true });
}
/**
 * Opens a root directory by its path again, in case it was replaced. Later calls to `root` return this newly opened
 * directory.
 */
export function repinRoot(name: RootName): StorageRoutine<Handle> {
  return handleOf({ call: "root", root: name, isPinned: true, repins: true });
}
/**
 * Opens a configured image directory. The path is resolved on every call, because the directory may have been moved,
 * recreated or mounted over.
 */
export function imagesRoot(name: RootName): StorageRoutine<Handle> {
  return handleOf({ call: "root", root: name, isPinned: false });
}
export function openDirectory(dir: Handle, name: FileName, mounts?: MountPolicy): StorageRoutine<Handle> {
  return handleOf(
    mounts === undefined
      ? { call: "open_directory", dir, name }
      : { call: "open_directory", dir, name, mounts },
  );
}
export function openFile(dir: Handle, name: FileName): StorageRoutine<Handle> {
  return handleOf({ call: "open_file", dir, name });
}
export function createFile(dir: Handle, name: FileName): StorageRoutine<Handle> {
  return handleOf({ call: "create_file", dir, name });
}
export function openForWrite(dir: Handle, name: FileName): StorageRoutine<Handle> {
  return handleOf({ call: "open_for_write", dir, name });
}
export function* close(handle: Handle): StorageRoutine<void> {
  yield { call: "close", handle };
}
export function stat(handle: Handle): StorageRoutine<FileStat> {
  return statOf({ call: "stat", handle });
}
export function statName(dir: Handle, name: FileName): StorageRoutine<FileStat> {
  return statOf({ call: "stat_name", dir, name });
}
/** Like `statName`, but returns null if the name is missing. */
export function* statIfPresent(dir: Handle, name: FileName): StorageRoutine<FileStat | null> {
  try {
    return ((yield { call: "stat_name", dir, name, mayBeMissing: true }) as FileStat | undefined) ?? null;
  } catch (failure) {
    if (failure instanceof FsFailure && failure.code === "missing") return null;
    throw failure;
  }
}
export function* list(dir: Handle): StorageRoutine<readonly FileName[]> {
  const value = yield { call: "list", dir };
  assert(Array.isArray(value), "list returns names");
  return value;
}
export function* listMounts(dir: Handle): StorageRoutine<readonly ByteString[]> {
  const value = yield { call: "list_mounts", dir };
  assert(Array.isArray(value), "list_mounts returns paths");
  return value;
}
export function read(handle: Handle, offset: number, length: number): StorageRoutine<Uint8Array> {
  return bytesOfCall({ call: "read", handle, offset, length });
}
/** Like `read`, without allocating a buffer. The bytes are valid until the next read, checkpoint or barrier. */
export function readTransient(handle: Handle, offset: number, length: number): StorageRoutine<Uint8Array> {
  return bytesOfCall({ call: "read", handle, offset, length, isTransient: true });
}
export function* cloneRange(
  handle: Handle,
  offset: number,
  source: Handle,
  sourceOffset: number,
  length: number,
): StorageRoutine<void> {
  yield { call: "clone_range", handle, offset, source, sourceOffset, length };
}
export function* listShared(handle: Handle, offset: number, length: number): StorageRoutine<Float64Array> {
  const value = yield { call: "list_shared", handle, offset, length };
  assert(value instanceof Float64Array, "list_shared returns disk addresses");
  return value;
}
export function* write(handle: Handle, offset: number, bytes: Uint8Array): StorageRoutine<void> {
  yield { call: "write", handle, offset, bytes };
}
export function* truncate(handle: Handle, size: number): StorageRoutine<void> {
  yield { call: "truncate", handle, size };
}
export function* setMode(handle: Handle, mode: number): StorageRoutine<void> {
  yield { call: "set_mode", handle, mode };
}
/**
 * Sets the modification and access times of an open file.
 * @param ms  milliseconds since 1970
 */
export function* setTimes(handle: Handle, ms: number): StorageRoutine<void> {
  yield { call: "set_times", handle, ms };
}
/** Closes every handle, even if closing one of them fails, and empties the list. */
export function* closeAll(handles: Handle[]): StorageRoutine<void> {
  const handle = handles.pop();
  if (handle === undefined) return;
  try {
    yield { call: "close", handle };
  } finally {
    yield* closeAll(handles);
  }
}
/** Flushes files and directories concurrently, and waits for all of them. */
export function* barrier(handles: readonly Handle[]): StorageRoutine<void> {
  if (handles.length > 0) yield { call: "barrier", handles };
}
/** Maximum number of files that a routine keeps open for one barrier. */
export const BARRIER_FILES_MAX = 32;
export function* sync(handle: Handle): StorageRoutine<void> {
  yield { call: "barrier", handles: [handle] };
}
export function* syncFileSystem(dir: Handle): StorageRoutine<void> {
  yield { call: "sync_file_system", dir };
}
export function* watch(dir: Handle): StorageRoutine<void> {
  yield { call: "watch", dir };
}
export function* takeWatch(dir: Handle): StorageRoutine<Handle | null> {
  const value = yield { call: "take_watch", dir };
  return typeof value === "number" ? value : null;
}
export function* checkWritten(handle: Handle): StorageRoutine<void> {
  yield { call: "check_written", handle };
}
export function* makeDirectory(dir: Handle, name: FileName): StorageRoutine<void> {
  yield { call: "make_directory", dir, name };
}
export function* link(handle: Handle, dir: Handle, name: FileName): StorageRoutine<void> {
  yield { call: "link", handle, dir, name };
}
export function* makeLink(
  dir: Handle,
  name: FileName,
  target: ByteString,
  isDirectory = false,
): StorageRoutine<void> {
  yield { call: "make_link", dir, name, target, ...(isDirectory ? { isDirectory } : {}) };
}
export function* readLink(dir: Handle, name: FileName): StorageRoutine<ByteString> {
  const value = yield { call: "read_link", dir, name };
  assert(typeof value === "string", "read_link returns a link target");
  return value;
}
export function* rename(
  fromDir: Handle,
  from: FileName,
  toDir: Handle,
  to: FileName,
  mode: "replace" | "keep" | "exchange",
): StorageRoutine<void> {
  yield { call: "rename", fromDir, from, toDir, to, mode };
}
export function* unlink(dir: Handle, name: FileName): StorageRoutine<void> {
  yield { call: "unlink", dir, name };
}
export function* removeDirectory(dir: Handle, name: FileName): StorageRoutine<void> {
  yield { call: "remove_directory", dir, name };
}
export function* lock(handle: Handle): StorageRoutine<void> {
  yield { call: "lock", handle };
}
export function digest(algorithm: HashName, bytes: Uint8Array): StorageRoutine<Uint8Array> {
  return bytesOfCall({ call: "digest", algorithm, bytes });
}
/** Hashes each block in a range of a file, and returns 32 bytes per block. */
export function digestBlocks(
  handle: Handle,
  offset: number,
  length: number,
  blockBytes: number,
): StorageRoutine<Uint8Array> {
  return bytesOfCall({ call: "digest_blocks", handle, offset, length, blockBytes });
}
export function sumBlocks(
  handle: Handle,
  offset: number,
  length: number,
  blockBytes: number,
): StorageRoutine<Uint8Array> {
  return bytesOfCall({ call: "sum_blocks", handle, offset, length, blockBytes });
}
export function* checkpoint(): StorageRoutine<void> {
  yield { call: "checkpoint" };
}

/**
 * Runs a routine directly in the interpreter instead of through `yield*`. This is faster when a deeply nested routine
 * makes many calls.
 */
export function* apart<T>(routine: StorageRoutine<T>): StorageRoutine<T> {
  return (yield { call: "apart", program: routine }) as T;
}

/** Returns the routine's result, or null if it fails with the given error code. Other failures propagate. */
export function* unless<T>(code: FsCode, routine: StorageRoutine<T>): StorageRoutine<T | null> {
  try {
    return yield* routine;
  } catch (failure) {
    if (failure instanceof FsFailure && failure.code === code) return null;
    throw failure;
  }
}

/** Returns the routine's result, or null if it stops at a mount point. */
export function* unlessMounted<T>(routine: StorageRoutine<T>): StorageRoutine<T | null> {
  try {
    return yield* routine;
  } catch (failure) {
    if (isMountPoint(failure)) return null;
    throw failure;
  }
}

/**
 * Opens a handle, runs `use` on it, and always closes it. If `open` returns null, `use` receives that instead.
 *
 * In hot paths, `use` should call a named generator function. An inline one is recreated on every use, which costs the
 * engine as much as ten calls.
 */
export function* using<T, Opened extends Handle | null = Handle>(
  open: StorageRoutine<Opened>,
  use: (handle: Opened) => StorageRoutine<T>,
): StorageRoutine<T> {
  const handle = yield* open;
  try {
    return yield* use(handle);
  } finally {
    if (handle !== null) yield { call: "close", handle };
  }
}

/** Runs `use` on the directory reached from `dir` through `names`, without following symbolic links. */
export function* usingPath<T>(
  dir: Handle,
  names: readonly FileName[],
  use: (dir: Handle) => StorageRoutine<T>,
  mounts?: MountPolicy,
): StorageRoutine<T> {
  const first = names[0];
  if (first === undefined) return (yield { call: "apart", program: use(dir) }) as T;
  const inner = yield* openDirectory(dir, first, mounts);
  try {
    return yield* usingPath(inner, names.slice(1), use, mounts);
  } finally {
    yield { call: "close", handle: inner };
  }
}

/** A routine on a directory. Its name is durable once all of its `parents` have been flushed. */
export type NestedDirectoryRoutine<T> = (dir: Handle, parents: readonly Handle[]) => StorageRoutine<T>;

/** Like `usingPath`, but also passes the parent directories to `use`. It can create missing ones, but flushes nothing. */
export function* usingPathAndParents<T>(
  dir: Handle,
  names: readonly FileName[],
  missing: "create" | "fail",
  use: NestedDirectoryRoutine<T>,
  mounts?: MountPolicy,
): StorageRoutine<T> {
  const opened: Handle[] = [];
  try {
    for (const name of names) {
      const parent = opened.at(-1) ?? dir;
      if (missing === "create" && (yield* statIfPresent(parent, name)) === null)
        yield* unless("exists", makeDirectory(parent, name));
      opened.push(yield* openDirectory(parent, name, mounts));
    }
    return yield* apart(use(opened.at(-1) ?? dir, [dir, ...opened].slice(0, -1)));
  } finally {
    yield* closeAll(opened);
  }
}

/**
 * Like `usingPath`, but durably creates missing directories. Each parent is flushed even if the directory already
 * existed, because the process that created it may have died before its own flush.
 */
export function usingMadePath<T>(
  dir: Handle,
  names: readonly FileName[],
  use: (dir: Handle) => StorageRoutine<T>,
  mounts?: MountPolicy,
): StorageRoutine<T> {
  const flushAndUse: NestedDirectoryRoutine<T> = (inner, parents) => afterBarrier(parents, use, inner);
  return usingPathAndParents(dir, names, "create", flushAndUse, mounts);
}

export function* afterBarrier<T>(
  handles: readonly Handle[],
  use: (dir: Handle) => StorageRoutine<T>,
  dir: Handle,
): StorageRoutine<T> {
  yield* barrier(handles);
  return yield* use(dir);
}

/**
 * Replaces a file atomically and durably: writes and syncs a temporary file, renames it over `name`, and syncs the
 * directory. A power failure leaves either the complete old contents or the complete new ones.
 */
export function* durableReplace(
  dir: Handle,
  name: FileName,
  bytes: Uint8Array,
  tag: string,
): StorageRoutine<void> {
  yield* wholeReplace(dir, name, bytes, tag);
  yield* sync(dir);
}

/** Like `durableReplace`, but leaves syncing the directory to the caller, who can combine it with other changes. */
export function wholeReplace(
  dir: Handle,
  name: FileName,
  bytes: Uint8Array,
  tag: string,
): StorageRoutine<void> {
  return replaceTogether(dir, [{ name, bytes }], tag, [], createFile);
}

export type FileContents = { readonly name: FileName; readonly bytes: Uint8Array };

/**
 * Writes temporary files, flushes them in one barrier with the handles `alongside`, and renames them over their names.
 * If `create` fails because a temporary file exists, that file is left alone.
 */
export function* replaceTogether(
  dir: Handle,
  files: readonly FileContents[],
  tag: string,
  alongside: readonly Handle[],
  create: typeof createFile,
): StorageRoutine<void> {
  const opened: Handle[] = [];
  const temporaries: FileName[] = [];
  try {
    try {
      for (const { name, bytes } of files) {
        const temporary = temporaryName(name, tag);
        const file = yield* create(dir, temporary);
        opened.push(file);
        temporaries.push(temporary);
        yield* write(file, 0, bytes);
      }
      yield* barrier([...alongside, ...opened]);
    } finally {
      yield* closeAll(opened);
    }
    for (const { name } of files) yield* rename(dir, temporaryName(name, tag), dir, name, "replace");
  } catch (failure) {
    for (const temporary of temporaries) yield* unless("missing", unlink(dir, temporary));
    throw failure;
  }
}

/** Runs a best-effort routine, and returns `otherwise` if any file-system call fails. */
export function* orElse<T, E>(otherwise: E, routine: StorageRoutine<T>): StorageRoutine<T | E> {
  try {
    return yield* routine;
  } catch (failure) {
    if (failure instanceof FsFailure) return otherwise;
    throw failure;
  }
}
