/**
 * Implements the file-system port with real file descriptors.
 *
 * Every call takes an open directory and a single path component, and none interprets file content. The calls are
 * synchronous because they run on storage threads.
 */
import { createHash } from "node:crypto";
import * as fs from "node:fs";
import { unreachable } from "../../../kernel/core/base/assert.ts";
import { type HashName, WEAK_CHECKSUM_BYTES } from "../../../kernel/core/index/packed.ts";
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
import * as libc from "../linux/libc.ts";
import { createBatchCallHandler } from "./batch-calls.ts";
import { createMountGuard, type MountGuard } from "../linux/mount-guard.ts";
import { mountPointsBelow } from "../linux/mount-table.ts";
import { createOpenFiles } from "./open-files.ts";
import { lastStat, statAt, statOpen } from "../linux/stat.ts";
import { checkWriteBack, syncFileSystem } from "../linux/sync-file-system.ts";
import { createSyncWatches, SYNC_WATCH_TABLE_BYTES } from "./sync-watches.ts";
import { createBlockFinder, computeWeakChecksums } from "./weak-checksums.ts";

const { O_CLOEXEC, O_NOFOLLOW, O_DIRECTORY, O_NONBLOCK, O_RDONLY, O_RDWR, O_CREAT, O_EXCL } = {
  ...fs.constants,
  O_CLOEXEC: 0o2000000, // Node's `fs.constants` does not include this flag.
};
const FILE_MODE = 0o644;
const DIRECTORY_MODE = 0o755;
const DIGEST_BYTES = 32;
const DIGEST_BUFFER_BYTES = 1024 * 1024;

export type RealFileSystem = FileSystem & {
  /**
   * Call when no storage routine is running. Closes the handles of replaced root directories, so that their file
   * systems can be unmounted.
   */
  onIdle(): void;
};

type OpenRoot = { readonly handle: Handle; readonly dev: bigint; readonly ino: bigint };

/**
 * @param watchMemory  `SYNC_WATCH_TABLE_BYTES` of zeroed memory, shared by all threads of one storage pool
 * @param onRead   called with the buffer that each `read` allocates
 */
export async function createFileSystem(
  watchMemory: ArrayBuffer | SharedArrayBuffer = new ArrayBuffer(SYNC_WATCH_TABLE_BYTES),
  onRead: (buffer: ArrayBuffer) => void = () => {},
  guard: MountGuard = createMountGuard(),
): Promise<RealFileSystem> {
  const blake2b = await createBlake2b();
  const pinnedRoots = new Map<RootName, Handle>();
  const unpinnedRoots = new Map<RootName, OpenRoot>();
  const staleHandles: Handle[] = [];
  const syncWatches = createSyncWatches(watchMemory);
  const buffer = Buffer.alloc(DIGEST_BUFFER_BYTES);
  const find = createBlockFinder();
  let searchBuffer = Buffer.alloc(0);
  const manyFiles = createBatchCallHandler(blake2b, buffer, guard);
  const files = createOpenFiles(guard);

  function digest(algorithm: HashName, bytes: Uint8Array): Uint8Array {
    if (algorithm === "sha512/256") return createHash("sha512-256").update(bytes).digest();
    const hash = new Uint8Array(DIGEST_BYTES);
    blake2b(bytes, hash, 0);
    return hash;
  }

  function digestBlocks(handle: number, offset: number, length: number, blockBytes: number): Uint8Array {
    const hashes = new Uint8Array(Math.ceil(length / blockBytes) * DIGEST_BYTES);
    // Read a whole number of blocks at a time: as many as fit in the buffer.
    const chunkBytes = Math.max(1, Math.floor(buffer.length / blockBytes)) * blockBytes;
    const into = chunkBytes <= buffer.length ? buffer : Buffer.alloc(chunkBytes);
    for (let at = 0, block = 0; at < length; at += chunkBytes) {
      const wanted = Math.min(chunkBytes, length - at);
      const bytesRead = readFully(handle, into, wanted, offset + at);
      if (bytesRead < wanted) throw new libc.ErrnoError("EIO"); // The file was truncated while we were reading it.
      for (let start = 0; start < wanted; start += blockBytes, block++) {
        const bytes = into.subarray(start, Math.min(start + blockBytes, wanted));
        blake2b(bytes, hashes, block * DIGEST_BYTES);
      }
    }
    return hashes;
  }

  function checksumBlocks(handle: number, offset: number, length: number, blockBytes: number): Uint8Array {
    const sums = new Uint8Array(Math.ceil(length / blockBytes) * WEAK_CHECKSUM_BYTES);
    const chunkBytes = Math.floor(buffer.length / blockBytes) * blockBytes;
    for (let at = 0; at < length; at += chunkBytes) {
      const wanted = Math.min(chunkBytes, length - at);
      if (readFully(handle, buffer, wanted, offset + at) < wanted) throw new libc.ErrnoError("EIO");
      computeWeakChecksums(
        buffer.subarray(0, wanted),
        blockBytes,
        sums,
        (at / blockBytes) * WEAK_CHECKSUM_BYTES,
      );
    }
    return sums;
  }

  function findBlock(call: Extract<FsCall, { call: "find_block" }>): FsValue {
    const { handle, offset, length, blockBytes, sums, wanted } = call;
    const bytes = length + blockBytes - 1;
    if (searchBuffer.length < bytes) searchBuffer = Buffer.alloc(bytes);
    const bytesRead = readFully(handle, searchBuffer, bytes, offset);
    const found = find(searchBuffer.subarray(0, bytesRead), blockBytes, sums, wanted);
    return found === null ? undefined : { offset: offset + found.offset, block: found.block };
  }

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
      const { dev, ino } = fs.statSync(name, { bigint: true });
      if (dev === previous.dev && ino === previous.ino) return previous.handle;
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

  function perform(call: FsCall): FsValue {
    // Opening a file already runs `stat` to detect mount points. If this call is a `stat` of the file just opened, as
    // it usually is, reuse that result.
    if (call.call !== "check_written" && files.takeFreshStatus(call.call === "stat" ? call.handle : null))
      return lastStat.status();
    switch (call.call) {
      case "root":
        if (call.repins === true) unpinIfReplaced(call.root);
        return call.isPinned ? root(call.root) : currentRoot(call.root);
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
        return statAt(call.dir, call.name);
      case "list":
        return listDirectory(call.dir);
      case "list_mounts":
        return mountPointsBelow(call.dir) as readonly ByteString[];
      case "read": {
        const bytes = Buffer.alloc(call.length);
        onRead(bytes.buffer);
        return bytes.subarray(0, readFully(call.handle, bytes, call.length, call.offset));
      }
      case "write":
        return writeFully(call.handle, call.bytes, call.offset);
      case "truncate":
        return fs.ftruncateSync(call.handle, call.size);
      case "set_mode":
        return fs.fchmodSync(call.handle, call.mode);
      case "set_times":
        return libc.setTimes(call.handle, call.ms);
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
        return libc.linkDescriptor(call.handle, call.dir, call.name);
      case "make_link":
        return libc.symlinkat(call.target, call.dir, call.name);
      case "read_link":
        return byteString(libc.readlinkat(call.dir, call.name));
      case "rename": {
        const flags = { replace: 0, keep: libc.RENAME_NOREPLACE, exchange: libc.RENAME_EXCHANGE }[call.mode];
        return libc.renameat2(call.fromDir, call.from, call.toDir, call.to, flags);
      }
      case "unlink":
        return libc.unlinkat(call.dir, call.name);
      case "remove_directory":
        return libc.rmdirat(call.dir, call.name);
      case "lock":
        return libc.flockExclusive(call.handle);
      case "digest_blocks":
        return digestBlocks(call.handle, call.offset, call.length, call.blockBytes);
      case "sum_blocks":
        return checksumBlocks(call.handle, call.offset, call.length, call.blockBytes);
      case "find_block":
        return findBlock(call);
      case "digest":
        return digest(call.algorithm, call.bytes);
      case "stat_names":
      case "digest_names":
      case "read_names":
        return manyFiles(call, files.isConfined(call.dir));
      case "checkpoint":
        return undefined;
      default:
        return unreachable(call);
    }
  }

  return {
    perform(call) {
      try {
        return perform(call);
      } catch (error) {
        const errno = error instanceof FsFailure ? null : osErrorName(error);
        if (errno === null) throw error;
        throw new FsFailure(codeOfErrno(errno), call.call, errno, files.locationOf(call));
      }
    },
    onIdle() {
      for (const handle of staleHandles.splice(0)) {
        files.forget(handle);
        closeQuietly(handle);
      }
    },
  };
}

function openRoot(name: RootName): Handle {
  return fs.openSync(name, O_RDONLY | O_DIRECTORY | O_CLOEXEC) as Handle;
}

function openRootWithIdentity(name: RootName): OpenRoot {
  const handle = openRoot(name);
  try {
    const { dev, ino } = fs.fstatSync(handle, { bigint: true });
    return { handle, dev, ino };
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

function readFully(fd: number, into: Buffer, length: number, offset: number): number {
  let bytesRead = 0;
  while (bytesRead < length) {
    const count = fs.readSync(fd, into, bytesRead, length - bytesRead, offset + bytesRead);
    if (count === 0) break;
    bytesRead += count;
  }
  return bytesRead;
}

function writeFully(fd: number, bytes: Uint8Array, offset: number): void {
  for (let done = 0; done < bytes.length; ) {
    done += fs.writeSync(fd, bytes, done, bytes.length - done, offset + done);
  }
}
