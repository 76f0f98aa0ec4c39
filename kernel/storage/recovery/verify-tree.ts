/**
 * Compares a directory tree with an index, byte for byte. The comparison does not modify the tree, and skips the mount
 * points that it is given.
 */
import { KIND_LINK, type PackedIndex } from "../../core/index/packed.ts";
import { entryOf, hashesOf, kindOf, sizeOf } from "../../core/index/accessors.ts";
import { equalBytes } from "../../core/base/text.ts";
import {
  type FileName,
  type FileStat,
  FsFailure,
  type Handle,
  type StorageRoutine,
} from "../io/syscall-types.ts";
import {
  checkWritten,
  checkpoint,
  list,
  openDirectory,
  openFile,
  readLink,
  stat,
  statName,
  using,
  usingPath,
} from "../io/syscalls.ts";
import { digestFile } from "../io/hash-blocks.ts";
import {
  entryName,
  entryNames,
  type IndexDirectory,
  subdirectoriesIn,
  isRecycled,
  modeOf,
  rootDirectoryOf,
} from "../io/index-directories.ts";
import {
  isMounted,
  leadsToMount,
  type MountPoints,
  NO_MOUNTS,
  compareOutsideMounts,
} from "../io/mount-points.ts";
import { inspectEntries, recordVerdicts, unsettledBatchesOf } from "../reuse/verified-files.ts";

const FILES_PER_CHECKPOINT = 64;

/**
 * Returns true if the name is a directory that contains exactly the image, apart from mounted volumes. Fails if the
 * name itself is a mount point, because the tree underneath cannot be examined.
 */
export function* treeMatchesImage(
  dir: Handle,
  name: FileName,
  index: PackedIndex,
  compare = firstDifference,
): StorageRoutine<boolean> {
  try {
    return (
      (yield* using(openDirectory(dir, name), (tree) =>
        compareOutsideMounts(tree, (mounts) => compare(tree, index, mounts)),
      )) === null
    );
  } catch (failure) {
    const codes = ["missing", "not_a_directory", "is_a_link", "is_a_directory", "is_special"];
    if (failure instanceof FsFailure && codes.includes(failure.code)) return false;
    throw failure;
  }
}

/** Returns a description of the first mismatch between a tree and its index, or null if they match. */
export function firstDifference(
  tree: Handle,
  index: PackedIndex,
  mounts = NO_MOUNTS,
): StorageRoutine<string | null> {
  return differenceIn(tree, index, rootDirectoryOf(index), entryDiffersFromIndex, mounts);
}

/**
 * Like `firstDifference`, for a tree that has just been synced. Also fails, in the call `check_written`, if a write to
 * any file was lost.
 */
export function differenceAfterSync(
  tree: Handle,
  index: PackedIndex,
  mounts = NO_MOUNTS,
): StorageRoutine<string | null> {
  return differenceIn(tree, index, rootDirectoryOf(index), differsOnDisk, mounts);
}

/**
 * Like `differenceAfterSync`, after a sync that proved that no write was lost. A file is not read if it still has the
 * mtime that it was given after its last write.
 * @param written  that mtime for each entry, or 0 if the file must be read
 * @param settled  entries that are already verified, and are only checked for existence
 */
export function differenceSinceWrite(
  tree: Handle,
  index: PackedIndex,
  written: Uint32Array,
  { settled, usesCache }: { readonly settled: Uint8Array | null; readonly usesCache?: boolean },
): StorageRoutine<string | null> {
  const entryDiffers: EntryComparison = (dir, name, _index, at) =>
    differsSince(dir, name, index, at, written[at] ?? 0);
  const settle: DirectoryCheck | null =
    usesCache === true && settled !== null
      ? (dir, directory) => verifyAndRecord(dir, directory, written, settled)
      : null;
  return differenceIn(tree, index, rootDirectoryOf(index), entryDiffers, NO_MOUNTS, settled, settle);
}

/**
 * Verifies the files of one directory in batches, like `differsSince`. Each intact file is set in `settled` and recorded
 * in the verified-file cache. The others are left to the comparison of single files, which reports them.
 */
function* verifyAndRecord(
  dir: Handle,
  directory: IndexDirectory,
  written: Uint32Array,
  settled: Uint8Array,
): StorageRoutine<void> {
  const { index } = directory;
  for (const batch of unsettledBatchesOf(directory, settled)) {
    const inspected = yield* inspectEntries(dir, index, batch);
    if (inspected === null) continue;
    const verdicts: boolean[] = [];
    for (let nth = 0; nth < batch.entries.length; nth++) {
      const at = batch.entries[nth] as number;
      const file = inspected.files[nth] ?? null;
      const isIntact =
        file !== null &&
        (isAsWritten(file, index, at, written[at] ?? 0) ||
          !(yield* differsOnDisk(dir, batch.names[nth] as FileName, index, at)));
      verdicts.push(isIntact);
      if (isIntact) settled[at] = 1;
    }
    yield* recordVerdicts(inspected, verdicts);
    yield* checkpoint();
  }
}

/**
 * Like `firstDifference`, but compares only names, types, sizes, modes and symbolic links, without reading any file.
 */
export function metadataDifference(
  tree: Handle,
  index: PackedIndex,
  mounts = NO_MOUNTS,
): StorageRoutine<string | null> {
  return differenceIn(tree, index, rootDirectoryOf(index), metadataDiffers, mounts);
}

type EntryComparison = (
  dir: Handle,
  name: FileName,
  index: PackedIndex,
  at: number,
) => StorageRoutine<boolean>;

/** Runs before the entries of a directory are compared one by one, and may settle some of them. */
type DirectoryCheck = (dir: Handle, directory: IndexDirectory) => StorageRoutine<void>;

function* differenceIn(
  dir: Handle,
  index: PackedIndex,
  directory: IndexDirectory,
  entryDiffers: EntryComparison,
  mounts: MountPoints,
  settled: Uint8Array | null = null,
  settle: DirectoryCheck | null = null,
): StorageRoutine<string | null> {
  const directories = subdirectoriesIn(directory);
  const names = new Set(entryNames(directory));
  for (const { name } of directories) names.add(name);
  const listed = yield* list(dir);
  const present =
    mounts.length === 0
      ? listed
      : listed.filter((name) => names.has(name) || !leadsToMount(mounts, directory, name));
  const extra = present.find((name) => !names.has(name));
  if (extra !== undefined) return `${directory.prefix}${extra} is not in the index`;
  if (present.length !== names.size) {
    for (const name of present) names.delete(name);
    return `${directory.prefix} is missing an entry: ${[...names][0]}`;
  }
  if (settle !== null) yield* settle(dir, directory);
  for (let at = directory.first; at < directory.end; at++) {
    if (isRecycled(settled, at) || (mounts.length > 0 && isMounted(mounts, directory, entryName(index, at))))
      continue;
    if ((at - directory.first) % FILES_PER_CHECKPOINT === FILES_PER_CHECKPOINT - 1) yield* checkpoint();
    const different = yield* entryDiffers(dir, entryName(index, at), index, at);
    if (different) return `${directory.prefix}${entryName(index, at)} differs`;
  }
  for (const inner of directories) {
    if (isRecycled(settled, inner.first - 1) || isMounted(mounts, directory, inner.name)) continue;
    const found = yield* usingPath(dir, [inner.name], (handle) =>
      differenceIn(handle, index, inner, entryDiffers, mounts, settled, settle),
    );
    if (found !== null) return found;
  }
  yield* checkpoint();
  return null;
}

function* metadataDiffers(
  dir: Handle,
  name: FileName,
  index: PackedIndex,
  at: number,
): StorageRoutine<boolean> {
  if (kindOf(index, at) === KIND_LINK) return yield* symlinkDiffers(dir, name, index, at);
  const { kind, size, mode } = yield* statName(dir, name);
  return kind !== "file" || size !== sizeOf(index, at) || mode !== modeOf(index, at);
}

function* symlinkDiffers(
  dir: Handle,
  name: FileName,
  index: PackedIndex,
  at: number,
): StorageRoutine<boolean> {
  const entry = entryOf(index, at);
  if ((yield* statName(dir, name)).kind !== "link" || entry.kind !== "link") return true;
  return (yield* readLink(dir, name)) !== entry.target;
}

export function* entryDiffersFromIndex(
  dir: Handle,
  name: FileName,
  index: PackedIndex,
  at: number,
  compare = fileDiffers,
): StorageRoutine<boolean> {
  if (kindOf(index, at) === KIND_LINK) return yield* symlinkDiffers(dir, name, index, at);
  return yield* using(openFile(dir, name), (file) => compare(file, index, at));
}

function differsOnDisk(dir: Handle, name: FileName, index: PackedIndex, at: number): StorageRoutine<boolean> {
  return entryDiffersFromIndex(dir, name, index, at, syncedFileDiffers);
}

function* differsSince(
  dir: Handle,
  name: FileName,
  index: PackedIndex,
  at: number,
  written: number,
): StorageRoutine<boolean> {
  if (written !== 0) {
    const file = yield* statName(dir, name);
    if (file.kind === "file" && isAsWritten(file, index, at, written)) return false;
  }
  return yield* differsOnDisk(dir, name, index, at);
}

/** Returns true if a file is complete, and still has the mtime `written` that followed its last verified block. */
function isAsWritten(
  { size, mode, modified, hasHoles }: Pick<FileStat, "size" | "mode" | "modified" | "hasHoles">,
  index: PackedIndex,
  at: number,
  written: number,
): boolean {
  const isSame = size === sizeOf(index, at) && mode === modeOf(index, at);
  return written !== 0 && isSame && modified === written && !hasHoles;
}

/**
 * Checks for a write-back error before reading the file. An open file keeps its error, and if the error was evicted
 * with the data, the read detects the loss.
 */
function* syncedFileDiffers(file: Handle, index: PackedIndex, at: number): StorageRoutine<boolean> {
  yield* checkWritten(file);
  return yield* fileDiffers(file, index, at);
}

function* fileDiffers(file: Handle, index: PackedIndex, at: number): StorageRoutine<boolean> {
  const { kind, size, mode } = yield* stat(file);
  if (kind !== "file" || size !== sizeOf(index, at) || mode !== modeOf(index, at)) return true;
  const digests = yield* digestFile(file, size, index.blockBytes, index.hashName);
  return !equalBytes(digests, hashesOf(index, at));
}
