/**
 * Makes the tree of a stage durable, and verifies that no write was lost.
 *
 * Linux reports a write-back error to every descriptor that was open when it occurred, but to only the first caller
 * among descriptors opened later. `syncfs` can therefore succeed because another process or commit has consumed the
 * error. Each file also keeps its own error, which only its commit checks. If Linux has evicted a page together with
 * its error, reading the file fetches it from the disk again. Hence the order: sync, check each file for errors, read.
 *
 * Only a descriptor opened before the stage's first write sees every error, which lets `syncStage` skip most reads.
 *
 * Source: Linux, lib/errseq.c and Documentation/core-api/errseq.rst; syncfs(2).
 */
import { KIND_LINK, type PackedIndex } from "../../core/index/packed.ts";
import { kindOf } from "../../core/index/accessors.ts";
import {
  type FileName,
  type FsCall,
  FsFailure,
  type Handle,
  type StorageRoutine,
} from "../io/syscall-types.ts";
import {
  barrier,
  BARRIER_FILES_MAX,
  checkpoint,
  close,
  closeAll,
  openDirectory,
  openFile,
  orElse,
  syncFileSystem,
  takeWatch,
  unless,
} from "../io/syscalls.ts";
import {
  entryName,
  type IndexDirectory,
  subdirectoriesIn,
  isRecycled,
  rootDirectoryOf,
} from "../io/index-directories.ts";
import { isMounted, type MountPoints, NO_MOUNTS } from "../io/mount-points.ts";
import {
  differenceAfterSync,
  differenceSinceWrite,
  treeMatchesImage,
  metadataDifference,
} from "../recovery/verify-tree.ts";

/**
 * Up to this many files are synced individually. For more, one `syncfs` is faster (39 ms against 712 ms for 400 files).
 */
const INDIVIDUAL_SYNCS_MAX = 64;

/**
 * The parts of a tree that need syncing: the entry numbers of new files, and the number of directories. Entries
 * that an earlier commit has verified (`settled`) are neither synced nor compared.
 */
export type UnsyncedEntries = {
  readonly files: Set<number>;
  directories: number;
  readonly settled: Uint8Array | null;
  /** True if the files that pass verification are recorded in the verified-file cache. */
  readonly usesCache?: boolean;
  /** Mount points inside the tree, which are not synced. A stage never contains any. */
  readonly mounts?: MountPoints;
  /** Directories outside the tree that must also be durable before the switch, and share the tree's barrier. */
  readonly alongside?: readonly Handle[];
};

/**
 * Records which files need not be read again. For each entry whose last write was a verified block, `written` holds the
 * mtime that the commit gave it, and 0 otherwise. `bytes` is the total size of the new files.
 */
export type VerifiedWrites = {
  readonly written: Uint32Array;
  readonly bytes: number;
  /**
   * For each file shared with a retained version, its mtime; 0 for other entries. Such files have long been durable.
   */
  readonly known: Uint32Array;
};

const SYNC_CALLS: readonly FsCall["call"][] = ["sync", "sync_file_system", "check_written"];

/** Returns true if the failure came from a call that reports lost writes, such as a sync. */
export function isWriteLoss({ call }: FsFailure): boolean {
  return SYNC_CALLS.includes(call);
}

/**
 * Like `syncTree`, but faster for a large stage that has been watched since before its first write. If `syncfs` through
 * the watch descriptor succeeds, files that only we have written are known to be intact and are not read again.
 */
export function* syncStage(
  dir: Handle,
  index: PackedIndex,
  unsynced: UnsyncedEntries & VerifiedWrites,
  largeBytes: number,
): StorageRoutine<string | null> {
  const watch = isWorthWatching(index, largeBytes) ? yield* takeWatch(dir) : null;
  if (watch !== null) {
    try {
      const isWorthIt = isLarge(unsynced) || unsynced.bytes >= largeBytes;
      const { known, written } = unsynced;
      for (let at = 0; at < known.length; at++) if (known[at] !== 0) written[at] = known[at] ?? 0;
      if (isWorthIt && (yield* orElse("lost", syncFileSystem(watch))) !== "lost") {
        yield* barrier(unsynced.alongside ?? []);
        return yield* differenceSinceWrite(dir, index, written, unsynced);
      }
    } finally {
      yield* close(watch);
    }
  }
  return yield* syncTree(dir, index, unsynced, unsynced.known);
}

/** Returns false if the stage is synced file by file even if all of its files are new, and so needs no watch descriptor. */
export function isWorthWatching({ entryCount, totalBytes }: PackedIndex, largeBytes: number): boolean {
  return entryCount > INDIVIDUAL_SYNCS_MAX || totalBytes >= largeBytes;
}

function isLarge({ files, directories }: UnsyncedEntries): boolean {
  return files.size > INDIVIDUAL_SYNCS_MAX || directories > INDIVIDUAL_SYNCS_MAX;
}

/**
 * Syncs a tree and compares it with its index. Returns a description of the first mismatch, or null. Fails if any write
 * was lost.
 */
export function* syncTree(
  dir: Handle,
  index: PackedIndex,
  unsynced: UnsyncedEntries,
  known: Uint32Array | null = null,
): StorageRoutine<string | null> {
  if (!isLarge(unsynced) || (yield* unless("unsupported", syncFileSystem(dir))) === null)
    yield* syncEntries(dir, index, unsynced);
  else yield* barrier(unsynced.alongside ?? []);
  return known === null
    ? yield* differenceAfterSync(dir, index, unsynced.mounts)
    : yield* differenceSinceWrite(dir, index, known, unsynced);
}

/**
 * Like `treeMatchesImage`, but also makes the tree durable. An operator may have just copied the same image into place without
 * syncing it.
 */
export function* isDurableImage(
  dir: Handle,
  name: FileName,
  index: PackedIndex,
  alongside: readonly Handle[] = [],
): StorageRoutine<boolean> {
  try {
    return yield* treeMatchesImage(dir, name, index, syncAndCompare.bind(null, alongside));
  } catch (failure) {
    if (failure instanceof FsFailure && isWriteLoss(failure)) return false;
    throw failure;
  }
}

function* syncAndCompare(
  alongside: readonly Handle[],
  tree: Handle,
  index: PackedIndex,
  mounts = NO_MOUNTS,
): StorageRoutine<string | null> {
  const files = new Set<number>();
  for (let at = 0; at < index.entryCount; at++) if (kindOf(index, at) !== KIND_LINK) files.add(at);
  return (
    (yield* metadataDifference(tree, index, mounts)) ??
    (yield* syncTree(tree, index, { files, directories: 0, settled: null, mounts, alongside }))
  );
}

/** Flushes the new files and the directories of a tree, in any order, because nothing relies on them before the switch. */
function* syncEntries(dir: Handle, index: PackedIndex, unsynced: UnsyncedEntries): StorageRoutine<void> {
  const opened: Handle[] = [];
  try {
    yield* openEntries(dir, index, rootDirectoryOf(index), unsynced, opened);
    yield* barrier([...opened, dir, ...(unsynced.alongside ?? [])]);
  } finally {
    yield* closeAll(opened);
  }
}

/** Adds the entries below a directory to `opened`. */
function* openEntries(
  dir: Handle,
  index: PackedIndex,
  directory: IndexDirectory,
  unsynced: UnsyncedEntries,
  opened: Handle[],
): StorageRoutine<void> {
  const { files, settled, mounts = NO_MOUNTS } = unsynced;
  for (let at = directory.first; at < directory.end; at++) {
    if (mounts.length > 0 && isMounted(mounts, directory, entryName(index, at))) continue;
    if (files.has(at)) opened.push(yield* openNext(opened, () => openFile(dir, entryName(index, at))));
  }
  for (const inner of subdirectoriesIn(directory)) {
    if (isRecycled(settled, inner.first - 1) || isMounted(mounts, directory, inner.name)) continue;
    const handle = yield* openNext(opened, () => openDirectory(dir, inner.name));
    try {
      yield* openEntries(handle, index, inner, unsynced, opened);
    } finally {
      opened.push(handle);
    }
  }
  yield* checkpoint();
}

/** Opens another entry. If too many are open, it first flushes and closes them. */
function* openNext(opened: Handle[], open: () => StorageRoutine<Handle>): StorageRoutine<Handle> {
  const handle = opened.length < BARRIER_FILES_MAX ? yield* unless("too_many_open", open()) : null;
  if (handle !== null) return handle;
  yield* barrier([...opened]);
  yield* closeAll(opened);
  return yield* open();
}
