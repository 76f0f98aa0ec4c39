/**
 * Finalises a stage: applies everything that blocks do not carry (modes, times, empty files and symbolic links), and
 * then syncs and verifies the tree.
 */
import { KIND_LINK, type PackedIndex } from "../../core/index/packed.ts";
import { entryOf, kindOf, sizeOf } from "../../core/index/accessors.ts";
import { SENTINEL_MTIME_SECONDS, openOrCreateDirectory } from "../staging/block-io.ts";
import type { FileName, FileStat, Handle, StorageRoutine } from "../io/syscall-types.ts";
import {
  apart,
  checkpoint,
  close,
  createFile,
  link,
  makeLink,
  openDirectory,
  openFile,
  orElse,
  setMode,
  setTimes,
  stat,
  statName,
  unless,
  using,
} from "../io/syscalls.ts";
import { type HiddenTrees, isLinkedOnlyFromHiddenTrees } from "../reuse/restore-retained.ts";
import {
  type FileGenerations,
  computeGenerations,
  type InheritedEntries,
} from "../reuse/file-generations.ts";
import {
  replaceLinkWithCopy,
  statPreviousFile,
  type FileTimes,
  openPreviousDirectory,
  rootDirectoryTimeOf,
  assignNewFileTime,
  acceptSharedFile,
} from "./file-times.ts";
import {
  entryName,
  type IndexDirectory,
  subdirectoriesIn,
  isRecycled,
  modeOf,
  rootDirectoryOf,
} from "../io/index-directories.ts";
import type { VerifiedCacheMode } from "../reuse/verified-files.ts";
import { lookupIn, resolveLink } from "../source/link-resolution.ts";
import { refuse } from "../io/storage-error.ts";
import { allocatedBytes } from "../staging/stage-size.ts";
import { type BatchFinaliseState, finaliseInBatches } from "./finalise-batches.ts";
import { type UnsyncedEntries, syncStage } from "./sync-tree.ts";
import { trimPreallocation } from "./trim-preallocation.ts";

const FILES_PER_CHECKPOINT = 64;
const DIRECTORY_MODE = 0o755;

/** Options for finalising a server's stage: the tree that it replaces, and the file times derived from that tree. */
type FinaliseOptions = {
  readonly times: FileTimes;
  readonly before: Handle | null;
  /**
   * When restoring a retained version, the earlier trees of this path that are still on disk under temporary names.
   * Otherwise null.
   */
  readonly hidden: HiddenTrees | null;
  /**
   * The ages and recycled entries from the preparation, or null if this tree will never be recycled for a later
   * version.
   */
  readonly inherited: InheritedEntries | null;
  /** How the commit uses the verified-file cache. If it does, it also handles files in batches. */
  readonly cache: VerifiedCacheMode | null;
  /** Disk space in bytes that is reserved for replacing hard links with copies. */
  readonly copyBytesMax: number;
  /** Other directories to flush in the stage's barrier. */
  readonly alongside: readonly Handle[];
};

/**
 * Finalises, syncs and verifies the open stage `dir`. `options` is null for a client's local copy, whose file times are
 * left unchanged.
 * @param largeBytes  with this many new bytes, the stage is synced with `syncfs`, and re-read only where data may have been lost
 */
export function* finaliseStage(
  dir: Handle,
  index: PackedIndex,
  options: FinaliseOptions | null,
  largeBytes: number,
): StorageRoutine<FileGenerations | null> {
  const top = rootDirectoryOf(index);
  const hidden = options?.hidden ?? null;
  const inherited = options?.inherited ?? null;
  const settled = new Uint8Array(index.entryCount);
  settled.set(inherited?.settled ?? []);
  const state: FinaliseState = {
    settled,
    usesCache: options !== null && options.cache !== null,
    trustsCache: options?.cache === "trust",
    renewed: new Set(),
    index,
    hidden,
    known: new Uint32Array(index.entryCount),
    files: new Set(),
    directories: 0,
    alongside: options?.alongside ?? [],
    times: options?.times ?? null,
    written: new Uint32Array(index.entryCount),
    bytes: 0,
    copyBytesLeft: options?.copyBytesMax ?? Infinity,
  };
  const previous = { before: options?.before ?? null, retained: hidden?.retained ?? null };
  yield* trimPreallocation(dir, index, settled, options === null);
  yield* finaliseFiles(dir, index, top, state, previous);
  yield* createSymlinks(dir, index, top, state.settled, options === null);
  if (options !== null) yield* setTimes(dir, rootDirectoryTimeOf(options.times));
  // Record the directories' stat fingerprints before checking the names in them, so that an entry added after the check
  // is certain to change a fingerprint.
  const descent = inherited === null ? null : yield* computeGenerations(dir, index, inherited, state.renewed);
  const difference = yield* syncStage(dir, index, state, largeBytes);
  if (difference !== null) refuse("stage_incomplete", difference);
  return descent;
}

type FinaliseState = UnsyncedEntries &
  BatchFinaliseState & {
    readonly usesCache: boolean;
    readonly index: PackedIndex;
    readonly hidden: HiddenTrees | null;
    readonly times: FileTimes | null;
    readonly known: Uint32Array;
    copyBytesLeft: number;
  };

/** Handles for the corresponding directory in the tree being replaced, and in the retained tree being restored. */
type PreviousDirectories = { readonly before: Handle | null; readonly retained: Handle | null };

function* finaliseFiles(
  dir: Handle,
  index: PackedIndex,
  directory: IndexDirectory,
  state: FinaliseState,
  { before, retained }: PreviousDirectories,
): StorageRoutine<void> {
  state.directories += 1;
  if ((yield* stat(dir)).mode !== DIRECTORY_MODE) yield* setMode(dir, DIRECTORY_MODE);
  if (state.usesCache && state.times !== null)
    yield* finaliseInBatches(dir, before, directory, state.times, state);
  for (let at = directory.first; at < directory.end; at++) {
    if (state.written[at] !== 0 || isRecycled(state.settled, at) || kindOf(index, at) === KIND_LINK) continue;
    if ((at - directory.first) % FILES_PER_CHECKPOINT === FILES_PER_CHECKPOINT - 1) yield* checkpoint();
    const name = entryName(index, at);
    const old = yield* statPreviousFile(before, name);
    const staged: StagedFile = { at, name, path: `${directory.prefix}${name}`, mode: modeOf(index, at), old };
    if (sizeOf(index, at) === 0) yield* createEmptyFile(dir, staged, before);
    state.renewed.add(at);
    if (yield* finaliseFile(dir, staged, state)) state.files.add(at);
    if (retained !== null) yield* recordDurableFile(dir, staged, state, retained);
  }
  for (const inner of subdirectoriesIn(directory)) {
    const { name } = inner;
    if (isRecycled(state.settled, inner.first - 1)) continue;
    const old = yield* openPreviousDirectory(before, name);
    let retainedInner: Handle | null = null;
    try {
      retainedInner = yield* openPreviousDirectory(retained, name);
      const previous = { before: old, retained: retainedInner };
      yield* using(openOrCreateDirectory(dir, name), (handle) =>
        apart(finaliseFiles(handle, index, inner, state, previous)),
      );
    } finally {
      if (old !== null) yield* close(old);
      if (retainedInner !== null) yield* close(retainedInner);
    }
  }
}

/** Records a file that is a hard link into the retained tree as already durable, so that it need not be read again. */
function* recordDurableFile(
  dir: Handle,
  { at, name }: StagedFile,
  state: FinaliseState,
  retained: Handle,
): StorageRoutine<void> {
  const retainedFile = yield* statPreviousFile(retained, name);
  const { identity, modified } = yield* statName(dir, name);
  if (retainedFile?.identity === identity) state.known[at] = modified;
}

type StagedFile = {
  /** The file's entry number in the index. */
  readonly at: number;
  readonly name: FileName;
  readonly path: string;
  readonly mode: number;
  /** The stat result of the file that this one replaces, or null if there is none. */
  readonly old: FileStat | null;
};

/**
 * Sets a file's mode and time. Returns false if the file stays shared with another image, in which case it is verified
 * but never modified.
 */
function* finaliseFile(dir: Handle, staged: StagedFile, state: FinaliseState): StorageRoutine<boolean> {
  const { times } = state;
  if (times !== null && staged.old !== null) {
    // Most files are hard links to the previous version, and a stat call handles those without opening them.
    const found = yield* statName(dir, staged.name);
    if (found.identity === staged.old.identity) state.renewed.delete(staged.at);
    if (found.kind === "file" && found.links > 1 && acceptSharedFile(times, found, staged.old)) return false;
  }
  return yield* using(openFile(dir, staged.name), (file) => finaliseOpenFile(file, dir, staged, state));
}

function* finaliseOpenFile(
  file: Handle,
  dir: Handle,
  staged: StagedFile,
  state: FinaliseState,
): StorageRoutine<boolean> {
  const { times } = state;
  const found = yield* stat(file);
  if (found.kind !== "file") refuse("stage_incomplete", `${staged.path} is not a file`);
  const isShared = found.links > 1;
  if (isShared && (times === null || acceptSharedFile(times, found, staged.old))) return false;
  if (isShared && !(yield* isHidden(state, staged, found))) {
    state.copyBytesLeft -= allocatedBytes(found.size);
    if (state.copyBytesLeft < 0) refuse("copy_unreserved", staged.path);
    yield* replaceLinkWithCopy(file, found.size, dir, staged.name);
    return yield* finaliseFile(dir, staged, state);
  }
  if (found.mode !== staged.mode) yield* setMode(file, staged.mode);
  if (!isShared) state.bytes += found.size;
  if (times === null) {
    state.written[staged.at] = found.modified;
    return true;
  }
  const ms = assignNewFileTime(times, staged.at, staged.old);
  yield* setTimes(file, ms);
  if (found.modified === SENTINEL_MTIME_SECONDS) state.written[staged.at] = Math.floor(ms / 1_000);
  return true;
}

function* isHidden(
  { hidden, index }: FinaliseState,
  { at }: StagedFile,
  found: FileStat,
): StorageRoutine<boolean> {
  return hidden !== null && (yield* isLinkedOnlyFromHiddenTrees(hidden, index, at, found));
}

/**
 * Creates an empty file. If the previous version has the same empty file, it is hard-linked instead, so that it keeps
 * its time.
 */
function* createEmptyFile(
  dir: Handle,
  { name, mode, old }: StagedFile,
  before: Handle | null,
): StorageRoutine<void> {
  if (before !== null && old?.size === 0 && old.mode === mode && old.own) {
    const same = using(openFile(before, name), (file) => link(file, dir, name));
    // If linking fails, for example at the hard link limit, a new file is created below.
    yield* orElse(undefined, same);
  }
  const created = yield* unless("exists", createFile(dir, name));
  if (created !== null) yield* close(created);
}

/**
 * Creates the stage's symbolic links. They are created after all files, so that no write can be redirected through a
 * link.
 *
 * @param isLocalCopy true on a client, which may run on Windows and must then know which links lead to directories
 */
function* createSymlinks(
  dir: Handle,
  index: PackedIndex,
  directory: IndexDirectory,
  settled: Uint8Array | null,
  isLocalCopy: boolean,
): StorageRoutine<void> {
  for (let at = directory.first; at < directory.end; at++) {
    const entry = kindOf(index, at) === KIND_LINK && !isRecycled(settled, at) ? entryOf(index, at) : null;
    if (entry?.kind !== "link") continue;
    const isDirectory = isLocalCopy && resolveLink(entry.path, lookupIn(index)).kind === "directory";
    yield* unless("exists", makeLink(dir, entryName(index, at), entry.target, isDirectory));
  }
  for (const inner of subdirectoriesIn(directory)) {
    if (isRecycled(settled, inner.first - 1)) continue;
    yield* using(openDirectory(dir, inner.name), (handle) =>
      createSymlinks(handle, index, inner, settled, isLocalCopy),
    );
  }
}
