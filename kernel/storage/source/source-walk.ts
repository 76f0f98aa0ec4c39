/**
 * Reads an uploader's source directory: lists it, hashes its files in batches, and reads blocks back for sending.
 *
 * Symbolic links below the root are recorded and never followed. An unreadable entry fails the walk. Special files,
 * such as sockets and devices, are skipped and reported. An excluded directory is never opened.
 *
 * The walk records a stat fingerprint for each entry. Only a file that still has that fingerprint is hashed, and
 * `verify-source.ts` checks afterwards that nothing changed in between.
 *
 * The entries and their order must match 0.6.12, so that both compute the same image ID for a tree.
 */
import {
  type IndexBody,
  type IndexBuilder,
  addDirectory,
  addFile,
  addLink,
  build,
  createBuilder,
  ensureCapacity,
} from "../../core/index/builder.ts";
import { DEPTH_MAX, ENTRIES_MAX, PATH_BYTES_MAX } from "../../core/index/limits.ts";
import { BLOCK_BYTES, KIND_EXECUTABLE } from "../../core/index/packed.ts";
import { entryOf, baseNameOf, pathOf, sizeOf } from "../../core/index/accessors.ts";
import { type ByteString, concatChunks } from "../../core/base/text.ts";
import {
  type FileName,
  BATCH_FILES_MAX,
  FsFailure,
  type Handle,
  type BatchStat,
  FINGERPRINT_WORDS,
  type StorageRoutine,
} from "../io/syscall-types.ts";
import {
  checkpoint,
  list,
  openDirectory,
  openFile,
  read,
  readLink,
  repinRoot,
  root,
  stat,
  unless,
  using,
  usingPath,
} from "../io/syscalls.ts";
import { digestRange } from "../io/hash-blocks.ts";
import { lookUpCachedDigests, isWorthCaching } from "./digest-cache.ts";
import { createExclusions, type Exclusions, type NameFilter, type Precompose } from "./exclusions.ts";
import { enterDirectory } from "./ignore-files.ts";
import {
  addEntryFlags,
  type CacheMerge,
  flushCachedRange,
  createCacheMerge,
  compareWithCache,
  type ComparedDirectory,
  STATS_PER_CHECKPOINT,
  recordObservation,
  filterUnmatchedNames,
  namesToExamine,
  queueCachedRange,
  queueUnchangedBefore,
} from "./scan-cache.ts";
import {
  digestSmallFiles,
  tryStatNames,
  entryStatAt,
  selectSmallFiles,
  statNames,
} from "../io/batch-syscalls.ts";
import { partsOfPath } from "../io/on-disk-names.ts";
import { matchesBlockHash, usingFileAt } from "../staging/block-io.ts";
import { refuse } from "../io/storage-error.ts";
import type { DiskRequest } from "../disk-requests.ts";
import type { DiskValueFields } from "../disk-results.ts";
import { readScanCache } from "./scan-cache-file.ts";
import { isSameExceptCtime, type Observations, UNCACHEABLE } from "./stat-fingerprints.ts";
import { checkFileSize, chooseBlockSize } from "./choose-block-size.ts";

const EXECUTABLE_BIT = 0o100;
/** The setuid and setgid mode bits. */
const PRIVILEGE_BITS = 0o6000;
/** Mode bits that other users (neither owner nor group) need to read a file, and to list a directory and enter it. */
const WORLD_READABLE_FILE = 0o004;
const WORLD_READABLE_DIRECTORY = 0o005;

type DigestFilesRequest = DiskRequest<"digest_files">;
type ReadSourceRequest = DiskRequest<"read_source">;

/**
 * Lists a source directory recursively, without hashing its files.
 * @param blockBytes  the block size; by default, the smaller one with which the index fits
 * @param cacheFile  the scan cache of an earlier upload, so that only changed entries need to be listed and hashed
 * @param rules  the exclusions to apply; without them, ignore files have no effect either
 */
export function* walkSource(
  { root: rootName, blockBytes, cacheFile, rules }: Omit<DiskRequest<"walk">, "kind">,
  precompose?: Precompose,
): StorageRoutine<DiskValueFields<"tree">> {
  const top = yield* repinRoot(rootName);
  const cached = cacheFile === undefined ? null : yield* readScanCache(cacheFile);
  const { nowMs: startedAtMs } = yield* statNames(top, []);
  const entries = cached?.tree.entryCount ?? BATCH_FILES_MAX;
  const builder = createBuilder("blake2b/256", cached?.tree.blockBytes ?? BLOCK_BYTES, true, {
    entries,
    directories: 64,
    blocks: 0,
  });
  const names = { skipped: [], closed: [], privileged: [] };
  const merge = createCacheMerge(builder, cached);
  const state: WalkState = {
    ...names,
    exclusions: rules === undefined ? null : createExclusions(rules, precompose),
    excluded: [],
    builder,
    merge,
    startedAtMs,
    predatesWalk: true,
    listed: 0,
    statsSinceCheckpoint: 0,
  };
  if (((yield* stat(top)).mode & WORLD_READABLE_DIRECTORY) !== WORLD_READABLE_DIRECTORY)
    state.closed.push("/" as ByteString);
  yield* walkDirectory(top, { prefix: "/" as ByteString, depth: 0, isPrivate: false }, state);
  flushCachedRange(merge);
  // Check the limit again, because entries copied from the cache were not checked individually.
  checkEntries(builder.entryCount);
  chooseBlockSize(builder, blockBytes);
  const tree = build(builder);
  const words = tree.entryCount * FINGERPRINT_WORDS;
  const observed: Observations = {
    stamps: ensureCapacity(merge.stamps, words).subarray(0, words),
    flags: ensureCapacity(merge.flags, tree.entryCount).subarray(0, tree.entryCount),
    cached: merge.runs,
    predatesWalk: state.predatesWalk,
  };
  const { exclusions, excluded } = state;
  const applied = exclusions === null ? {} : { exclusions: { rules: exclusions.rules, excluded } };
  const walked = { tree, observed, ...names, ...applied };
  if (cacheFile === undefined || !isWorthCaching(tree)) return walked;
  const usable =
    cached?.tree.blockBytes === tree.blockBytes
      ? { cached, observed }
      : { cached: null, observed: { ...observed, cached: [] } };
  return {
    ...walked,
    known: lookUpCachedDigests(tree, { cacheFile, ...usable, listed: state.listed }),
  };
}

type WalkState = {
  readonly builder: IndexBuilder;
  readonly skipped: ByteString[];
  readonly closed: ByteString[];
  readonly privileged: ByteString[];
  readonly exclusions: Exclusions | null;
  readonly excluded: ByteString[];
  readonly merge: CacheMerge;
  /** The start time of the walk, according to the clock that local file systems use for timestamps. */
  readonly startedAtMs: number;
  /** True while every entry seen so far was last changed before the walk began. */
  predatesWalk: boolean;
  /**
   * Number of names that had to be read from disk in directories whose listing could have been cached. It helps decide
   * whether to rewrite the scan cache.
   */
  listed: number;
  /** Number of entries examined since the last checkpoint. */
  statsSinceCheckpoint: number;
};

/** A directory to walk. `isPrivate` is true if it, or an ancestor, is already reported as not world-readable. */
type DirectoryVisit = { readonly prefix: ByteString; readonly depth: number; readonly isPrivate: boolean };

/** Walks one directory in index order: files and symbolic links first, then subdirectories. */
function* walkDirectory(dir: Handle, visit: DirectoryVisit, state: WalkState): StorageRoutine<void> {
  const { prefix, depth } = visit;
  const { builder, merge } = state;
  const compared = yield* compareDirectory(dir, visit, state);
  const entry = builder.entryCount + merge.nextEnd - merge.next;
  const omittedBefore = countOmitted(state);
  let directories: readonly DirectoryVisit[];
  if (compared?.same[0] === 1) {
    // The directory's fingerprint is unchanged, so it has the same names and need not be listed.
    queueCachedRange(merge, compared.entry, compared.entry + 1);
    const filter = yield* enterDirectory(dir, prefix, null, compared, state.exclusions);
    directories = yield* addNames(dir, namesToExamine(compared), { compared, filter }, visit, state);
  } else {
    flushCachedRange(merge);
    addDirectory(builder, (depth === 0 ? prefix : prefix.slice(0, -1)) as ByteString);
    // Take the fingerprint before listing, so that any later change causes the next walk to list the directory again.
    const status = yield* withSourceEntry(prefix, statNames(dir, []));
    recordObservation(merge, entry, status, 0);
    checkPredatesWalk(state, status, 0);
    const names = yield* withSourceEntry(prefix, list(dir));
    const filter = yield* enterDirectory(dir, prefix, names, compared, state.exclusions);
    directories = yield* addNames(
      dir,
      compared === null ? names : filterUnmatchedNames(names, compared),
      { compared, filter },
      visit,
      state,
    );
    if (status.cacheable[0] === true && countOmitted(state) === omittedBefore)
      state.listed += 1 + names.length;
  }
  // Skipped and excluded entries are not recorded in the cached tree, so mark their directory as uncacheable to make
  // every walk list it again.
  if (countOmitted(state) > omittedBefore) addEntryFlags(merge, entry, UNCACHEABLE);
  if (directories.length > 0 && depth >= DEPTH_MAX) throw new FsFailure("name_too_long", "list", prefix);
  for (const inner of directories) {
    const [path, name] = [
      inner.prefix.slice(0, -1) as ByteString,
      inner.prefix.slice(prefix.length, -1) as FileName,
    ];
    if (++state.statsSinceCheckpoint >= STATS_PER_CHECKPOINT) yield* pause(state);
    yield* using(withSourceEntry(path, openDirectory(dir, name)), (handle) =>
      walkDirectory(handle, inner, state),
    );
  }
}

function countOmitted({ skipped, excluded }: WalkState): number {
  return skipped.length + excluded.length;
}

/**
 * Compares a directory with the scan cache, or returns null if it is not cached. Files that cause a warning count as
 * changed, so that the warning is repeated.
 */
function* compareDirectory(
  dir: Handle,
  { prefix, isPrivate }: DirectoryVisit,
  state: WalkState,
): StorageRoutine<ComparedDirectory | null> {
  const cached = state.merge.cached;
  const directory = state.merge.folders.get(prefix);
  if (cached === null || directory === undefined) return null;
  state.statsSinceCheckpoint += directory.end - directory.entry;
  return yield* compareWithCache(dir, cached, directory, {
    set: isPrivate ? 0 : WORLD_READABLE_FILE,
    clear: PRIVILEGE_BITS,
  });
}

/**
 * Adds the files and symbolic links among `names` to the tree, merged in order with unchanged cached entries. Returns
 * the subdirectories.
 */
function* addNames(
  dir: Handle,
  names: readonly FileName[],
  { compared, filter }: { readonly compared: ComparedDirectory | null; readonly filter: NameFilter | null },
  { prefix, depth, isPrivate }: DirectoryVisit,
  state: WalkState,
): StorageRoutine<readonly DirectoryVisit[]> {
  const { builder, merge } = state;
  const directories: DirectoryVisit[] = [];
  let batch: BatchStat | null = null;
  for (const [at, name] of names.entries()) {
    const path = (prefix + name) as ByteString;
    if (path.length > PATH_BYTES_MAX) throw new FsFailure("name_too_long", "list", path);
    checkEntries(builder.entryCount + 1);
    if (++state.statsSinceCheckpoint >= STATS_PER_CHECKPOINT) yield* pause(state);
    const nth = at % BATCH_FILES_MAX;
    if (nth === 0) batch = yield* tryStatNames(dir, names.slice(at, at + BATCH_FILES_MAX));
    const found = batch ?? (yield* withSourceEntry(path, statUnlessExcluded(dir, name, filter)));
    if (found === null) {
      state.excluded.push(path);
      continue;
    }
    const position = batch === null ? 0 : nth;
    const { kind, mode, size } = entryStatAt(found, position);
    if (filter?.(name, kind === "directory") === "excluded") {
      state.excluded.push(kind === "directory" ? (`${path}/` as ByteString) : path);
      continue;
    }
    checkPredatesWalk(state, found, position);
    const needed =
      kind === "directory" ? WORLD_READABLE_DIRECTORY : kind === "file" ? WORLD_READABLE_FILE : 0;
    const becomesPrivate = !isPrivate && (mode & needed) !== needed;
    if (becomesPrivate) state.closed.push(path);
    if (kind === "other") state.skipped.push(path);
    if (kind === "directory")
      directories.push({
        prefix: `${path}/` as ByteString,
        depth: depth + 1,
        isPrivate: isPrivate || becomesPrivate,
      });
    if (kind !== "file" && kind !== "link") continue;
    if (compared !== null) queueUnchangedBefore(merge, compared, name);
    flushCachedRange(merge);
    recordObservation(merge, builder.entryCount, found, position);
    if (kind === "link") addLink(builder, name, yield* withSourceEntry(path, readLink(dir, name)));
    else {
      checkFileSize(builder, path, size);
      const executable = (mode & EXECUTABLE_BIT) !== 0;
      if (executable && (mode & PRIVILEGE_BITS) !== 0) state.privileged.push(path);
      addFile(builder, name, executable, size);
    }
  }
  if (compared !== null) queueUnchangedBefore(merge, compared, null);
  return directories;
}

/**
 * Returns null for an excluded entry, which may vanish or be inaccessible without failing the walk. The type of a vanished
 * entry is unknown, so a pattern for either type excludes it.
 */
function* statUnlessExcluded(
  dir: Handle,
  name: FileName,
  filter: NameFilter | null,
): StorageRoutine<BatchStat | null> {
  const [asFile, asDirectory] = [false, true].map((each) => filter?.(name, each) === "excluded");
  if (asFile && asDirectory) return null;
  const status = statNames(dir, [name]);
  return yield* asFile || asDirectory ? unless("missing", status) : status;
}

function checkPredatesWalk(state: WalkState, { isLocal, settledAtMs }: BatchStat, nth: number): void {
  if (!isLocal || (settledAtMs[nth] ?? 0) > state.startedAtMs) state.predatesWalk = false;
}

function pause(state: WalkState): StorageRoutine<void> {
  state.statsSinceCheckpoint = 0;
  return checkpoint();
}

function checkEntries(count: number): void {
  if (count > ENTRIES_MAX) throw new FsFailure("unsupported", "list", "too many entries");
}

/**
 * Runs a routine on an entry that was seen earlier. If the entry is gone or has another type, it fails with
 * `source_changed`; other errors get the path added.
 */
export function* withSourceEntry<T>(path: ByteString, routine: StorageRoutine<T>): StorageRoutine<T> {
  try {
    return yield* routine;
  } catch (failure) {
    if (!(failure instanceof FsFailure)) throw failure;
    const isNoLongerLink = failure.call === "read_link" && failure.code === "unsupported";
    if (isNoLongerLink || REPLACED_ENTRY_CODES.includes(failure.code)) return refuse("source_changed", path);
    throw new FsFailure(failure.code, failure.call, `${failure.detail} at ${path}`);
  }
}

/** Hashes the files among the entries [`from`, `to`), skipping files whose hashes are already known. */
export function* digestFiles(request: DigestFilesRequest): StorageRoutine<Uint8Array> {
  const { tree, from, to, found, stamps } = request;
  const top = yield* repinRoot(request.root);
  const parts: Uint8Array[] = [];
  for (let at = from; at < to;) {
    at = found?.indexOf(0, at) ?? at;
    if (at < 0 || at >= to) break;
    const small = selectSmallFiles(tree, at, to, found);
    const batchDigests = small.length > 1 ? yield* digestSmallFiles(top, tree, small, stamps) : null;
    if (batchDigests !== null) parts.push(batchDigests);
    const end = Math.max(at, ...small) + 1;
    for (; at < end; at++)
      if (batchDigests === null && found?.[at] !== 1) parts.push(yield* digestSingleEntry(top, request, at));
    yield* checkpoint();
  }
  return concatChunks(parts);
}

/** Hashes a single entry. Returns no bytes if the entry is not a regular file. */
function* digestSingleEntry(
  top: Handle,
  { tree, stamps, part }: DigestFilesRequest,
  at: number,
): StorageRoutine<Uint8Array> {
  const { kind, path } = entryOf(tree, at);
  if (kind !== "file") return NOTHING;
  const parents = partsOfPath(path).slice(0, -1);
  return yield* withSourceEntry(
    path,
    usingPath(top, parents, (dir) => digestEntry(dir, tree, at, stamps, part)),
  );
}
const NOTHING = new Uint8Array();

/**
 * Hashes a file of the tree, given its open directory. Fails if the file's fingerprint, ignoring the ctime, has changed
 * since the walk.
 */
export function digestEntry(
  dir: Handle,
  tree: IndexBody,
  at: number,
  stamps?: Uint32Array,
  { offset, length } = { offset: 0, length: sizeOf(tree, at) },
): StorageRoutine<Uint8Array> {
  return using(openFile(dir, baseNameOf(tree, at) as FileName), function* (file) {
    yield* checkUnchanged(file, tree, at, stamps);
    try {
      return yield* digestRange(file, offset, length, tree.blockBytes, tree.hashName);
    } catch (failure) {
      // Truncating a file during the read looks like a disk error, so check whether the file has changed.
      if (failure instanceof FsFailure) yield* checkUnchanged(file, tree, at, stamps);
      throw failure;
    }
  });
}

function* checkUnchanged(
  file: Handle,
  tree: IndexBody,
  at: number,
  stamps?: Uint32Array,
): StorageRoutine<void> {
  const found = yield* statNames(file, []);
  const { kind, size, mode } = entryStatAt(found, 0);
  const isSame =
    kind === "file" &&
    size === sizeOf(tree, at) &&
    ((mode & EXECUTABLE_BIT) !== 0) === (tree.kinds[at] === KIND_EXECUTABLE) &&
    (stamps === undefined || isSameExceptCtime(stamps, at, found.stamps, 0));
  if (!isSame) refuse("source_changed", pathOf(tree, at));
}

/** Errors from an open which mean that another process has removed or replaced the file or one of its ancestors. */
const REPLACED_ENTRY_CODES: readonly string[] = [
  "missing",
  "not_a_directory",
  "is_a_link",
  "is_a_directory",
  "is_special",
];

/** Reads a source block, and fails if it no longer matches its hash, because every server would reject it. */
export function* readSource(request: ReadSourceRequest): StorageRoutine<Uint8Array> {
  const { file, hash } = request;
  const top = yield* root(request.root);
  const bytes = yield* withSourceEntry(
    file,
    usingFileAt(top, partsOfPath(file), (handle) => readFullRange(handle, request)),
  );
  return bytes !== null && (yield* matchesBlockHash(bytes, hash)) ? bytes : refuse("source_changed", file);
}

/** Reads a byte range in full. Returns null if the file is too short or is not a regular file. */
function* readFullRange(
  handle: Handle,
  { offset, length }: ReadSourceRequest,
): StorageRoutine<Uint8Array | null> {
  const { kind, size } = yield* stat(handle);
  return kind === "file" && offset + length <= size ? yield* read(handle, offset, length) : null;
}
