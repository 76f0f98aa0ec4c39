/**
 * Implements the file-system port with real file descriptors, on Linux with glibc.
 *
 * Every call takes an open directory and a single path component, and none interprets file content. The calls are
 * synchronous because they run on storage threads.
 */
import * as fs from "node:fs";
import {
  type FileName,
  type FileSystem,
  type FsCall,
  FsFailure,
  type FsValue,
  type Handle,
  type RootName,
} from "../../../kernel/storage/io/syscall-types.ts";
import { type ByteString, byteString } from "../../../kernel/core/base/text.ts";
import { createBlake2b } from "../../crypto/primitives/blake2b.ts";
import { closeQuietly, osErrorName } from "../../process/io/os-error.ts";
import { codeOfErrno } from "../linux/errno.ts";
import * as libc from "../../process/libc.ts";
import { createBatchCallHandler } from "./batch-calls.ts";
import { digestRanges, setTimesOfNames, writeNames } from "./batch-writes.ts";
import * as verifiedCalls from "./verified-file-calls.ts";
import {
  exportRecords,
  importRecords,
  VERIFIED_TABLE_BYTES,
} from "../../../kernel/storage/io/verified-file-table.ts";
import { createContentCallHandler, READ_BUFFER_BYTES, writeFully } from "./content-calls.ts";
import { type TimestampTrust, timestampTrustOf } from "../linux/file-system-types.ts";
import { cloneRange, listSharedExtents } from "../linux/extents.ts";
import { createMountGuard, type MountGuard } from "../linux/mount-guard.ts";
import { mountPointsBelow } from "../linux/mount-table.ts";
import { createOpenFiles } from "./open-files.ts";
import { lastStat, statAt, statOpen } from "../linux/stat.ts";
import { checkWriteBack, syncFileSystem } from "../linux/sync-file-system.ts";
import { createSyncWatches } from "./sync-watches.ts";
import { SYNC_WATCH_TABLE_BYTES } from "./sync-watch-table.ts";
import { createDirectoryCache } from "./directory-cache.ts";

const { O_CLOEXEC, O_NOFOLLOW, O_DIRECTORY, O_NONBLOCK, O_RDONLY, O_RDWR, O_CREAT, O_EXCL } = {
  ...fs.constants,
  O_CLOEXEC: 0o2000000, // Node's `fs.constants` does not include this flag.
};
const FILE_MODE = 0o644;
const DIRECTORY_MODE = 0o755;
/** A write of this size goes to the disk at once, so that the flush of a large file overlaps its download. */
const EARLY_WRITE_BACK_BYTES_MIN = 256 * 1024;
/** Scratch space within one call, which all instances of a thread share. */
const buffer = Buffer.alloc(READ_BUFFER_BYTES);

export type RealFileSystem = FileSystem & {
  /** Performs `sync` on libuv's thread pool. The portable file system does not offer this. */
  readonly flush?: (handle: Handle, done: (failure: FsFailure | null) => void) => void;
  /**
   * Call when no storage routine is running. Closes the handles of replaced root directories, so that their file
   * systems can be unmounted.
   */
  onIdle(): void;
  /** Call when no storage routine is running. Closes every handle. A later routine opens its root directory again. */
  closeRoots(): void;
};

type OpenRoot = { readonly handle: Handle; readonly path: Buffer; readonly identity: string };

/**
 * @param watchMemory  `SYNC_WATCH_TABLE_BYTES` of zeroed memory, shared by all threads of one storage pool
 * @param onRead   called with the buffer that each `read` allocates
 * @param verifiedMemory  the verified-file table, shared like `watchMemory`
 */
export async function createFileSystem(
  watchMemory: ArrayBuffer | SharedArrayBuffer = new ArrayBuffer(SYNC_WATCH_TABLE_BYTES),
  onRead: (buffer: ArrayBuffer) => void = () => {},
  guard: MountGuard = createMountGuard(),
  verifiedMemory: ArrayBuffer | SharedArrayBuffer = new ArrayBuffer(VERIFIED_TABLE_BYTES),
): Promise<RealFileSystem> {
  const blake2b = await createBlake2b();
  const pinnedRoots = new Map<RootName, Handle>();
  const unpinnedRoots = new Map<RootName, OpenRoot>();
  const staleHandles: Handle[] = [];
  const directories = createDirectoryCache((handle) => void staleHandles.push(handle));
  const syncWatches = createSyncWatches(watchMemory);
  const performContentCall = createContentCallHandler(blake2b, buffer, onRead);
  const manyFiles = createBatchCallHandler(blake2b, buffer, {
    lastStat,
    loadStatAt: libc.loadStatAt,
    loadStatByFd: libc.loadStatByFd,
    open: (dir, name) => libc.openat(dir, name, O_RDONLY | O_NONBLOCK | O_NOFOLLOW | O_CLOEXEC, 0),
    hasCrossedMount: (dir, name, fd) => guard.hasCrossed(dir, name, fd, false),
    timestampTrust,
  });
  const files = createOpenFiles(guard);
  const verified = new Uint32Array(verifiedMemory);

  function root(name: RootName): Handle {
    const cached = pinnedRoots.get(name);
    if (cached !== undefined) return cached;
    const handle = openRoot(name);
    pinnedRoots.set(name, handle);
    files.addRoot(handle, name, false);
    return handle;
  }

  function unpinIfReplaced(name: RootName): void {
    const handle = pinnedRoots.get(name);
    if (handle === undefined) return;
    const [pinned, current] = [fs.fstatSync(handle, { bigint: true }), fs.statSync(name, { bigint: true })];
    if (pinned.dev === current.dev && pinned.ino === current.ino) return;
    staleHandles.push(handle); // Running storage routines may still use the old handle.
    pinnedRoots.delete(name);
  }

  /**
   * Returns a handle for the directory that is at `name` now. Comparing inode numbers is safe, because our open handle
   * prevents their reuse.
   */
  function currentRoot(name: RootName): Handle {
    const previous = unpinnedRoots.get(name);
    if (previous !== undefined) {
      libc.loadStatFollowingLinks(previous.path);
      if (lastStat.identity() === previous.identity) return previous.handle;
    }
    const opened = openRootWithIdentity(name);
    if (previous !== undefined) {
      staleHandles.push(previous.handle); // Routines that started in the old directory also finish in it.
      syncWatches.closeAll();
    }
    unpinnedRoots.set(name, opened);
    files.addRoot(opened.handle, name, true);
    return opened.handle;
  }

  function closeStaleHandles(): void {
    for (const handle of staleHandles.splice(0)) {
      files.forget(handle);
      closeQuietly(handle);
    }
  }

  function perform(call: FsCall): FsValue {
    const { call: kind } = call; // Calls have dozens of shapes, which makes every read of a field slow.
    // Opening a file already runs `stat` to detect mount points. If this call is a `stat` of the file just opened, as
    // it usually is, reuse that result.
    if (kind !== "check_written" && files.takeFreshStatus(kind === "stat" ? call.handle : null))
      return lastStat.status();
    switch (kind) {
      case "root":
        if (call.repins === true) unpinIfReplaced(call.root);
        return call.isPinned ? root(call.root) : currentRoot(call.root);
      case "find_directory":
        return directories.find(root(call.root), call.path.join("/"));
      case "cache_directory": {
        const path = call.path.join("/");
        const handle = directories.add(root(call.root), path, call.dir);
        return handle === null ? undefined : files.add(handle, root(call.root), path as FileName);
      }
      case "open_directory":
        return files.open(call, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC) as Handle;
      case "open_file":
        return files.open(call, O_RDONLY | O_NONBLOCK | O_NOFOLLOW | O_CLOEXEC) as Handle;
      case "create_file": {
        const handle = createAt(call.dir, call.name);
        files.add(handle, call.dir, call.name);
        return handle;
      }
      case "open_for_write":
        return files.open(call, O_RDWR | O_NONBLOCK | O_NOFOLLOW | O_CLOEXEC) as Handle;
      case "close":
        files.forget(call.handle);
        return fs.closeSync(call.handle);
      case "stat":
        return statOpen(call.handle);
      case "stat_name":
        if (call.mayBeMissing !== true) return statAt(call.dir, call.name);
        return libc.loadStatIfPresent(call.dir, call.name) ? lastStat.status() : undefined;
      case "list":
        return listDirectory(call.dir);
      case "list_mounts":
        return mountPointsBelow(call.dir) as readonly ByteString[];
      case "set_mode":
        return fs.fchmodSync(call.handle, call.mode);
      case "set_times":
        return libc.setTimes(call.handle, call.ms);
      case "write":
        writeFully(call.handle, call.bytes, call.offset);
        if (call.bytes.length >= EARLY_WRITE_BACK_BYTES_MIN)
          libc.startWriteBack(call.handle, call.offset, call.bytes.length);
        return undefined;
      case "sync":
        return fs.fsyncSync(call.handle);
      case "sync_file_system":
        return syncFileSystem(call.dir);
      case "watch":
        return syncWatches.add(call.dir);
      case "take_watch":
        return syncWatches.take(call.dir);
      case "check_written":
        return checkWriteBack(call.handle);
      case "make_directory":
        return makeDirectoryAt(call.dir, call.name);
      case "link":
        if (files.isConfined(call.dir)) return verifiedCalls.linkKeepingRecord(verified, call);
        return libc.linkDescriptor(call.handle, call.dir, call.name);
      case "make_link":
        return libc.symlinkat(call.target, call.dir, call.name);
      case "read_link":
        return byteString(libc.readlinkat(call.dir, call.name));
      case "rename": {
        const flags = { replace: 0, keep: libc.RENAME_NOREPLACE, exchange: libc.RENAME_EXCHANGE }[call.mode];
        if (call.keepsRecord === true) return verifiedCalls.renameKeepingRecord(verified, call, flags);
        return libc.renameat2(call.fromDir, call.from, call.toDir, call.to, flags);
      }
      case "unlink":
        if (files.isConfined(call.dir)) return verifiedCalls.unlinkKeepingRecord(verified, call);
        return libc.unlinkat(call.dir, call.name);
      case "remove_directory":
        return libc.rmdirat(call.dir, call.name);
      case "lock":
        return libc.flockExclusive(call.handle);
      case "stat_names":
      case "digest_names":
      case "read_names":
        return manyFiles(call, files.isConfined(call.dir));
      case "digest_ranges":
        return digestRanges(blake2b, call);
      case "write_names":
        return writeNames(call);
      case "set_times_names":
        return setTimesOfNames(call);
      case "inspect_names":
        return verifiedCalls.inspectNames(verified, call, timestampTrust);
      case "find_modified":
        return verifiedCalls.findModified(verified, call, timestampTrust);
      case "link_names":
        return verifiedCalls.linkNames(verified, call);
      case "record_verified":
        return verifiedCalls.recordVerified(verified, call);
      case "export_verified":
        return exportRecords(verified);
      case "import_verified":
        return importRecords(verified, call.bytes);
      case "clone_range":
        return cloneRange(call);
      case "list_shared":
        return listSharedExtents(call);
      case "checkpoint":
        return undefined;
      default:
        return performContentCall(call);
    }
  }

  /** Converts an operating-system error to a failure. Rethrows anything else. */
  function failureOf(error: unknown, call: FsCall): FsFailure {
    const errno = error instanceof FsFailure ? null : osErrorName(error);
    if (errno === null) throw error;
    return new FsFailure(codeOfErrno(errno), call.call, errno, files.locationOf(call));
  }

  return {
    perform(call) {
      try {
        return perform(call);
      } catch (error) {
        throw failureOf(error, call);
      }
    },
    flush: (handle, done) =>
      fs.fsync(handle, (error) => done(error === null ? null : failureOf(error, { call: "sync", handle }))),
    onIdle() {
      directories.onIdle();
      closeStaleHandles();
    },
    closeRoots() {
      directories.clear();
      staleHandles.push(
        ...pinnedRoots.values(),
        ...Array.from(unpinnedRoots.values(), ({ handle }) => handle),
      );
      pinnedRoots.clear();
      unpinnedRoots.clear();
      syncWatches.closeAll();
      closeStaleHandles();
    },
  };
}

const trustByDevice = new Map<number, TimestampTrust>();

function timestampTrust(dir: number, device: number): TimestampTrust {
  const trust = trustByDevice.get(device) ?? timestampTrustOf(fs.statfsSync(`/proc/self/fd/${dir}`).type);
  trustByDevice.set(device, trust);
  return trust;
}

function openRoot(name: RootName): Handle {
  return fs.openSync(name, O_RDONLY | O_DIRECTORY | O_CLOEXEC) as Handle;
}

function openRootWithIdentity(name: RootName): OpenRoot {
  const handle = openRoot(name);
  try {
    return { handle, path: Buffer.from(`${name}\0`), identity: statOpen(handle).identity };
  } catch (error) {
    closeQuietly(handle);
    throw error;
  }
}

/** Creates a file, and sets its mode in a separate call because the umask would clear some bits. */
function createAt(dir: number, name: FileName): Handle {
  const fd = libc.openat(dir, name, O_RDWR | O_CREAT | O_EXCL | O_NOFOLLOW | O_CLOEXEC, FILE_MODE);
  try {
    fs.fchmodSync(fd, FILE_MODE);
  } catch (error) {
    closeQuietly(fd);
    throw error;
  }
  return fd as Handle;
}

/** Creates a directory, and sets its mode in a separate call because the umask would clear some bits. */
function makeDirectoryAt(dir: number, name: FileName): void {
  libc.mkdirat(dir, name, DIRECTORY_MODE);
  libc.loadStatAt(dir, name);
  if (lastStat.mode() === DIRECTORY_MODE) return;
  const fd = libc.openat(dir, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC, 0);
  try {
    fs.fchmodSync(fd, DIRECTORY_MODE);
  } finally {
    closeQuietly(fd);
  }
}

function listDirectory(dir: number): readonly FileName[] {
  // Latin-1 maps each byte to one character.
  const names = fs.readdirSync(`/proc/self/fd/${dir}`, { encoding: "latin1" });
  return (names as FileName[]).toSorted((a, b) => (a < b ? -1 : 1));
}
