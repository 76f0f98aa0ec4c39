/**
 * The file-system calls that a storage routine can make.
 *
 * A storage routine is a synchronous generator. It yields a call and is resumed with the result, or with a thrown
 * `FsFailure`, so that `finally` blocks close whatever it opened. The same routine runs against real file descriptors
 * and against the simulator's disk.
 *
 * No call opens a path. Every name is a single component (no `/` or NUL, and not `.` or `..`), is resolved relative to
 * an open directory, and never follows a symbolic link. `MountPolicy` determines which calls cross mount points.
 */
import type { Brand } from "../../core/base/brand.ts";
import { escapeBytes } from "../../core/index/format/escape.ts";
import type { PackedIndex } from "../../core/index/packed.ts";
import { type ByteString, textOfByteString } from "../../core/base/text.ts";

/** An open file or directory. In production, this is a file descriptor. */
export type Handle = Brand<number, "Handle">;
/** A single path component of 1 to 255 bytes. */
export type FileName = Brand<ByteString, "FileName">;
/** The path of a directory that the operator gave to the server or client. Only the file-system adapter resolves it. */
export type RootName = Brand<string, "RootName">;

export type FileKind = "file" | "directory" | "link" | "other";

export type FileStat = {
  readonly kind: FileKind;
  readonly size: number;
  /** Permission bits, mode & 0o7777. */
  readonly mode: number;
  /** True on Windows, where access control lists protect a file and `mode` is not stored. */
  readonly isModeEmulated?: boolean;
  readonly links: number;
  /** True if the file is owned by the user of this process. */
  readonly own: boolean;
  /** Device and inode numbers, used to test whether two names refer to the same file. */
  readonly identity: string;
  /** Modification time in whole seconds since 1970, which is the precision that every copy and backup preserves. */
  readonly modified: number;
  /** Modification time and change time (ctime) in milliseconds, with whatever fraction the file system stores. */
  readonly modifiedMs: number;
  readonly changedMs: number;
  /** Modification and change times in nanoseconds, as a string that is only compared for equality. */
  readonly changed: string;
  /** True if the file uses less disk space than its size, because it is sparse or compressed. */
  readonly hasHoles: boolean;
  /** The file system's block size (`st_blksize`), to which a clone must be aligned. Absent where nothing is cloned. */
  readonly alignment?: number;
};

/**
 * How an open treats a mount point: `cross` opens the mounted file system, and `stop` throws `mountPointFailure`. The
 * default is `stop` below an image directory (an unpinned root), and `cross` below other roots.
 */
export type MountPolicy = "cross" | "stop";

export type FsCall =
  /**
   * Opens a root directory, following symbolic links in its path. The adapter owns the returned Handle and keeps it
   * open at least until the routine ends, so do not close it.
   *
   * If `isPinned` is true, the call returns the directory that was first opened under this path, even if it has moved.
   * Otherwise it resolves the path again. With `repins`, the directory that is now at the path becomes the pinned one.
   */
  | { readonly call: "root"; readonly root: RootName; readonly isPinned: boolean; readonly repins?: true }
  /**
   * Lets the port keep its own descriptor of `dir`, the directory at `path` below a pinned root, until the process exits.
   * The port may drop it whenever no routine is running.
   */
  | {
      readonly call: "cache_directory";
      readonly root: RootName;
      readonly path: readonly FileName[];
      readonly dir: Handle;
    }
  /** Returns the Handle of a cached directory if that is still at its path, or nothing. Do not close it. */
  | { readonly call: "find_directory"; readonly root: RootName; readonly path: readonly FileName[] }
  /** Opens a directory with O_DIRECTORY | O_NOFOLLOW. Returns a Handle. */
  | {
      readonly call: "open_directory";
      readonly dir: Handle;
      readonly name: FileName;
      readonly mounts?: MountPolicy;
    }
  /** Opens a file with O_RDONLY | O_NOFOLLOW | O_NONBLOCK. Returns a Handle. */
  | { readonly call: "open_file"; readonly dir: Handle; readonly name: FileName }
  /** Creates a file with O_CREAT | O_EXCL | O_RDWR | O_NOFOLLOW and mode 0644. Returns a Handle. */
  | { readonly call: "create_file"; readonly dir: Handle; readonly name: FileName }
  /** Opens an existing file with O_RDWR | O_NOFOLLOW. Returns a Handle. */
  | { readonly call: "open_for_write"; readonly dir: Handle; readonly name: FileName }
  | { readonly call: "close"; readonly handle: Handle }
  /** Returns the FileStat of an open file or directory, like fstat(2). */
  | { readonly call: "stat"; readonly handle: Handle }
  /**
   * Returns the FileStat of a name without following a symbolic link, like lstat(2). With `mayBeMissing`, the port may
   * return nothing instead of failing with `missing`, because the exception costs several times as much as the call.
   */
  | {
      readonly call: "stat_name";
      readonly dir: Handle;
      readonly name: FileName;
      readonly mayBeMissing?: true;
    }
  /** Lists a directory. Returns FileName[] in byte order, without `.` and `..`. */
  | { readonly call: "list"; readonly dir: Handle }
  /** Returns ByteString[]: the outermost mount points at any depth below the directory, as sorted paths like `/a/b`. */
  | { readonly call: "list_mounts"; readonly dir: Handle }
  /**
   * Reads a byte range. The returned Uint8Array is shorter than `length` only at the end of the file. With `isTransient`, the
   * port may overwrite it at the routine's next checkpoint or barrier, or in the next call that reads a file.
   */
  | {
      readonly call: "read";
      readonly handle: Handle;
      readonly offset: number;
      readonly length: number;
      readonly isTransient?: true;
    }
  /** Writes all of the bytes or fails. There are no short writes. */
  | { readonly call: "write"; readonly handle: Handle; readonly offset: number; readonly bytes: Uint8Array }
  | { readonly call: "truncate"; readonly handle: Handle; readonly size: number }
  | { readonly call: "set_mode"; readonly handle: Handle; readonly mode: number }
  /** Sets the modification and access times, in whole milliseconds since 1970. */
  | { readonly call: "set_times"; readonly handle: Handle; readonly ms: number }
  /** Calls fsync(2) on a file or directory. Routines request it through a `Barrier`. */
  | { readonly call: "sync"; readonly handle: Handle }
  /**
   * Calls syncfs(2). Fails with `unsupported` if that would be weaker than syncing every file. A write-back error may
   * be reported to another caller instead.
   */
  | { readonly call: "sync_file_system"; readonly dir: Handle }
  /**
   * Opens a second descriptor for the directory, which a later routine on any thread can claim with `take_watch`. A
   * syncfs(2) through that descriptor reports every write-back error since now, even one that was already reported to
   * another caller. Watching a directory again keeps the original descriptor. The adapter may drop a watch at any time.
   */
  | { readonly call: "watch"; readonly dir: Handle }
  /**
   * Returns the Handle that `watch` opened for this directory, which the caller must now close, or nothing if the watch
   * was dropped.
   */
  | { readonly call: "take_watch"; readonly dir: Handle }
  /**
   * Checks a file for write-back errors after its file system was synced. Fails if any data did not reach the disk.
   * Performs no writes.
   */
  | { readonly call: "check_written"; readonly handle: Handle }
  /** Creates a directory with mode 0755. */
  | { readonly call: "make_directory"; readonly dir: Handle; readonly name: FileName }
  /** Creates a hard link to an open file. */
  | { readonly call: "link"; readonly handle: Handle; readonly dir: Handle; readonly name: FileName }
  /** Only Windows uses `isDirectory`, because it has separate links for directories. */
  | {
      readonly call: "make_link";
      readonly dir: Handle;
      readonly name: FileName;
      readonly target: ByteString;
      readonly isDirectory?: true;
    }
  /** Returns the target of a symbolic link as a ByteString. */
  | { readonly call: "read_link"; readonly dir: Handle; readonly name: FileName }
  | {
      readonly call: "rename";
      readonly fromDir: Handle;
      readonly from: FileName;
      readonly toDir: Handle;
      readonly to: FileName;
      /**
       * `replace` behaves like rename(2), `keep` fails with `exists` if the target exists, and `exchange` atomically
       * swaps two existing names.
       */
      readonly mode: "replace" | "keep" | "exchange";
      /** If true, the file keeps its record in the verified-file cache, at the cost of two stat calls. */
      readonly keepsRecord?: boolean;
    }
  | { readonly call: "unlink"; readonly dir: Handle; readonly name: FileName }
  | { readonly call: "remove_directory"; readonly dir: Handle; readonly name: FileName }
  /** Takes an exclusive advisory lock on an open file without blocking. The lock is held until the process exits. */
  | { readonly call: "lock"; readonly handle: Handle }
  /** Hashes each block in a range of an open file with BLAKE2b-256 (or SHA-512/256). Returns 32 bytes per block. */
  | {
      readonly call: "digest_blocks";
      readonly handle: Handle;
      readonly offset: number;
      readonly length: number;
      readonly blockBytes: number;
    }
  /**
   * Returns the rolling weak checksum of each block in a range, as two little-endian 32-bit numbers. For a block `x` of
   * `n` bytes, they are the sum of `x[i]` and the sum of `(n - i) * x[i]`, modulo 2^32. Both can be updated
   * incrementally when the window moves by one byte.
   */
  | {
      readonly call: "sum_blocks";
      readonly handle: Handle;
      readonly offset: number;
      readonly length: number;
      readonly blockBytes: number;
    }
  /** Hashes a buffer, and returns the 32-byte digest. */
  | { readonly call: "digest"; readonly algorithm: "blake2b/256" | "sha512/256"; readonly bytes: Uint8Array }
  | BatchCall
  | ServerCall
  /** A yield point at which a long routine lets other routines run. */
  | { readonly call: "checkpoint" };

/**
 * Batched calls on many small files of one directory. They exist because stepping a routine costs more than the system
 * calls for a small file.
 *
 * A batch fails as a whole if any file is missing or not as expected. The routine then retries each file individually
 * to get a specific error. A batch has at most `BATCH_FILES_MAX` names, and files of at most `SMALL_FILE_BYTES_MAX` bytes.
 */
export type BatchCall =
  /**
   * Stats each name without following symbolic links, and returns a `BatchStat`. With no names, it describes the
   * handle itself, which may be a file. With `stamped`, it ignores `names` and returns one comparison byte per name in
   * `stamped`.
   */
  | {
      readonly call: "stat_names";
      readonly dir: Handle;
      readonly names: readonly FileName[];
      readonly stamped?: FingerprintQuery;
    }
  /**
   * Hashes whole files with BLAKE2b-256, returning 32 bytes per block. Each file must have the given size and
   * executable bit when it is opened.
   */
  | {
      readonly call: "digest_names";
      readonly dir: Handle;
      readonly names: readonly FileName[];
      readonly sizes: readonly number[];
      readonly executable: readonly boolean[];
      /**
       * If present, each file must also match the stat fingerprint in `stamps` for its entry number in `entries`. The
       * ctime is not compared.
       */
      readonly expected?: { readonly stamps: Uint32Array; readonly entries: readonly number[] };
      readonly blockBytes: number;
    }
  /**
   * Reads and concatenates ranges of several files. Each range must match its 32-byte BLAKE2b-256 digest in `hashes`,
   * unless `hashes` is empty.
   */
  | {
      readonly call: "read_names";
      readonly dir: Handle;
      readonly names: readonly FileName[];
      readonly offsets: readonly number[];
      readonly lengths: readonly number[];
      readonly hashes: Uint8Array;
      /** A buffer of the total length, which the port may fill and return instead of allocating one. */
      readonly into?: Uint8Array | undefined;
    };

/** Calls that only a server's routines make. Each is an optimisation, for whose failure the routine has a fallback. */
export type ServerCall = BatchWriteCall | VerifiedCacheCall | ExtentCall;

/** Calls for file systems whose files can share extents, such as XFS and Btrfs. They fail on any other. */
export type ExtentCall =
  /**
   * Makes a range of `handle` share the disk space of a range of `source` (FICLONERANGE). Both must be aligned to pages,
   * unless they end with their files. It is durable after a sync, like a write. After a failure, the range is undefined.
   */
  | {
      readonly call: "clone_range";
      readonly handle: Handle;
      readonly offset: number;
      readonly source: Handle;
      readonly sourceOffset: number;
      readonly length: number;
    }
  /** Returns a Float64Array with the start and end on the disk of each part of a range that other files share (FIEMAP). */
  | {
      readonly call: "list_shared";
      readonly handle: Handle;
      readonly offset: number;
      readonly length: number;
    };

/** Batched calls for receiving and committing many small files. */
export type BatchWriteCall =
  /** Hashes consecutive ranges of a buffer with BLAKE2b-256. Returns 32 bytes per range. */
  | { readonly call: "digest_ranges"; readonly bytes: Uint8Array; readonly lengths: readonly number[] }
  /**
   * For each part at offset 0, creates a file as `create_file` does, writes the part and sets the times to `ms`. Returns
   * 1 for each part for which all of that succeeded, and 0 for any other.
   */
  | {
      readonly call: "write_names";
      readonly dir: Handle;
      readonly parts: readonly FilePart[];
      readonly ms: number;
    }
  /** Like `set_times` for each name, without following a symbolic link. Stops at the first error. */
  | {
      readonly call: "set_times_names";
      readonly dir: Handle;
      readonly names: readonly FileName[];
      readonly ms: readonly number[];
    };

export type FilePart = { readonly name: FileName; readonly offset: number; readonly bytes: Uint8Array };

/**
 * Calls of the verified-file cache (`reuse/verified-files.ts`), which the port keeps in memory for all threads, and from
 * which it may drop any record. Below an image directory, `link` and `unlink` preserve a file's record although they
 * change its ctime. `stamps` has `FINGERPRINT_WORDS` words per file, and `keys` has `CONTENT_KEY_WORDS`.
 */
export type VerifiedCacheCall =
  /**
   * Stats each name, or the handle itself if there are no names, and returns a `FileInspection`. A missing name is not
   * an error. If `keys` is empty, the cache is not consulted.
   */
  | {
      readonly call: "inspect_names";
      readonly dir: Handle;
      readonly names: readonly FileName[];
      readonly keys: Uint32Array;
    }
  /**
   * Hard-links the wanted names into `toDir`. Returns 1 for each new link to a file that matches its fingerprint apart
   * from the ctime, and 0 for any other name, for which no link is left.
   */
  | {
      readonly call: "link_names";
      readonly dir: Handle;
      readonly toDir: Handle;
      readonly names: readonly FileName[];
      readonly stamps: Uint32Array;
      readonly isWanted: readonly boolean[];
    }
  /**
   * Stats the files of the given index entries in `dir`, or in its `subdirectory`. Returns a Uint32Array of the entries
   * whose file is missing, has another size, mode or owner, or has no matching record although it is cacheable and not
   * empty. It allocates nothing per file, because it runs on every file of a large image.
   */
  | {
      readonly call: "find_modified";
      readonly dir: Handle;
      readonly subdirectory: FileName | null;
      readonly index: Pick<PackedIndex, "names" | "nameStarts" | "sizes">;
      readonly entries: readonly number[];
      readonly modes: readonly number[];
      readonly keys: Uint32Array;
    }
  /** Records each verified file's fingerprint with its content key, and removes the records of the other files. */
  | {
      readonly call: "record_verified";
      readonly stamps: Uint32Array;
      readonly keys: Uint32Array;
      readonly isVerified: readonly boolean[];
    }
  /** Returns all records as bytes for `import_verified`, or no bytes if there are none. */
  | { readonly call: "export_verified" }
  | { readonly call: "import_verified"; readonly bytes: Uint8Array };

export const CONTENT_KEY_WORDS = 2;

/** The result of `inspect_names`. An item of `files` is null if the name is missing or is not a regular file. */
export type FileInspection = {
  readonly files: readonly (InspectedFile | null)[];
  readonly stamps: Uint32Array;
};

/** `identity` is comparable only with that of another inspected file. */
export type InspectedFile = Omit<FileStat, "kind" | "changed" | "changedMs"> & {
  /** True if the file system is local and has sub-second timestamps, so that any change alters the fingerprint. */
  readonly isCacheable: boolean;
  /** True if the cache has a record of this fingerprint with the given content key. */
  readonly isVerified: boolean;
};

/**
 * Any number of names in the packed format of an index, with their expected stat fingerprints. Returning a full result
 * per name would cost more than the stat itself. The call therefore returns 1 for each name whose fingerprint and mode
 * match, and 0 for any other name, including a missing one.
 */
export type FingerprintQuery = {
  /**
   * The offset of each name in `bytes`, plus a final end offset. An empty name means the directory itself, whose mode
   * is not checked.
   */
  readonly starts: Uint32Array;
  readonly bytes: Uint8Array;
  /** The expected stat fingerprints, in the layout of `BatchStat`. An all-zero fingerprint matches no file. */
  readonly stamps: Uint32Array;
  /** The expected permissions: a file matches if it has all the mode bits in `set` and none of those in `clear`. */
  readonly plain: { readonly set: number; readonly clear: number };
};

export const BATCH_FILES_MAX = 64;
/** Largest file that is handled in a batch. For a larger file, the overhead of a separate call is negligible. */
export const SMALL_FILE_BYTES_MAX = 1024 * 1024;

export type BatchStat = {
  readonly kinds: readonly FileKind[];
  /** The permission bits of each entry. */
  readonly modes: readonly number[];
  readonly sizes: readonly number[];
  /** The modification time of each entry in milliseconds, as in `FileStat`. */
  readonly modifiedMs: readonly number[];
  /** The stat fingerprint ("stamp") of each entry, as `FINGERPRINT_WORDS` words. */
  readonly stamps: Uint32Array;
  /** For each entry, the time after which any modification is certain to change its fingerprint (see `source/stat-fingerprints.ts`). */
  readonly settledAtMs: readonly number[];
  /**
   * For each entry, true if its hashes may be cached between runs, because even a later process can rely on an
   * unchanged stat fingerprint to mean unchanged contents.
   */
  readonly cacheable: readonly boolean[];
  /** The current time, read before the first stat call. */
  readonly nowMs: number;
  /** True if the file system is local, so that its timestamps come from the same clock as `nowMs`. */
  readonly isLocal: boolean;
};

/**
 * Number of 32-bit words in a stat fingerprint: device, inode (2), size (2), seconds and nanoseconds of mtime and
 * ctime, and the high bits of both seconds.
 */
export const FINGERPRINT_WORDS = 10;

/** Stable codes for operating system errors. Any error not listed here maps to `io`. */
export type FsCode =
  | "missing" // ENOENT
  | "exists" // EEXIST, ENOTEMPTY
  | "not_a_directory" // ENOTDIR
  | "is_a_directory" // EISDIR
  | "is_a_link" // ELOOP
  | "is_special" // ENXIO: a socket, or a device that does not exist
  | "no_space" // ENOSPC, EDQUOT
  | "read_only" // EROFS
  | "not_permitted" // EACCES, EPERM
  | "too_many_open" // EMFILE, ENFILE
  | "too_many_links" // EMLINK
  | "other_device" // EXDEV, or an open that stopped at a mount point
  | "unsupported" // EINVAL, ENOTSUP, ENOSYS: the file system does not support the operation
  | "name_too_long" // ENAMETOOLONG
  | "busy" // EBUSY, or EWOULDBLOCK from a lock
  | "io"; // EIO and all other errors

/**
 * A failed file-system call, thrown into the routine that made it. It does not extend `Error`, because many failures,
 * such as a missing name, are expected, and capturing a stack trace costs more than the call.
 */
export class FsFailure {
  readonly code: FsCode;
  readonly call: FsCall["call"];
  readonly detail: string;
  readonly location: PathNode | null;

  constructor(code: FsCode, call: FsCall["call"], detail: string, location: PathNode | null = null) {
    this.location = location;
    this.detail = detail;
    this.code = code;
    this.call = call;
  }

  get message(): string {
    const where = this.location === null ? "" : ` at ${describeLocation(this.location)}`;
    return `${this.call}: ${this.detail}${where}`;
  }
}

/**
 * A file path for error messages, as a linked list of components. Most failures are expected and never printed, so the
 * path's text is only built on demand.
 */
export type PathNode = { readonly parent: PathNode | null; readonly name: ByteString };

export function describeLocation(location: PathNode): string {
  const names: string[] = [];
  for (let at: PathNode | null = location; at !== null; at = at.parent) names.unshift(describePath(at.name));
  return names.join("/");
}

/** Formats a name or path for a message: as text if it is UTF-8 without control characters, and escaped otherwise. */
export function describePath(path: ByteString): string {
  const text = textOfByteString(path);
  return text === null || /\p{Cc}/u.test(text) ? escapeBytes(path) : text;
}

const MOUNT_POINT = "mount point";

export function mountPointFailure(call: FsCall["call"], location: PathNode | null): FsFailure {
  return new FsFailure("other_device", call, MOUNT_POINT, location);
}

export function isMountPoint(failure: unknown): boolean {
  return failure instanceof FsFailure && failure.detail === MOUNT_POINT;
}

/** The result of any file-system call. Routines use the typed wrappers in `syscalls.ts` and never see this union. */
export type FsValue =
  | void
  | Handle
  | FileStat
  | BatchStat
  | FileInspection
  | Uint8Array
  | Uint32Array
  | Float64Array
  | ByteString
  | readonly ByteString[];
/** A storage routine: a generator that yields file-system calls and returns a `T`. */
export type StorageRoutine<T> = Generator<FsCall | Barrier | SubroutineCall, T, FsValue>;
/**
 * Asks the interpreter to flush one or more files and directories, concurrently and in any order. The routine resumes
 * when every flush has ended, with the failure of one of them if any failed. Other routines may run in the meantime.
 */
export type Barrier = { readonly call: "barrier"; readonly handles: readonly Handle[] };
/**
 * Asks the interpreter to run a subroutine directly, and to return its result. This avoids the cost of passing each of
 * its calls through every enclosing `yield*`.
 */
export type SubroutineCall = { readonly call: "apart"; readonly program: StorageRoutine<unknown> };
/**
 * A storage routine that yields only file-system calls and barriers, because the interpreter (`interpreter.ts`) already runs its
 * nested routines.
 */
export type FlattenedRoutine<T> = Generator<FsCall | Barrier, T, FsValue>;

/** Performs one call, or throws FsFailure. Implemented by the real file system and by the simulator's disk. */
export type FileSystem = { perform(call: FsCall): FsValue };

export function parseFileName(bytes: ByteString): FileName | null {
  if (bytes.length < 1 || bytes.length > FILE_NAME_BYTES_MAX) return null;
  if (bytes === "." || bytes === ".." || bytes.includes("/") || bytes.includes("\0")) return null;
  return bytes as FileName;
}

export const FILE_NAME_BYTES_MAX = 255; // NAME_MAX on Linux file systems
