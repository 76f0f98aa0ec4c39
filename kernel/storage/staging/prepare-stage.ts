/**
 * Creates or resumes a stage, and fills it with data that the local disk already has.
 *
 * The contents of a resumed stage are not trusted. Every written block is hashed again, and rewritten if a commit had
 * started to sync the stage. A new stage first takes the unchanged parts of a spare tree (`reuse/recycle-tree.ts`). Local files are then
 * linked (`reuse/reuse-local-files.ts`), or their blocks cloned or copied (`reuse/reuse-blocks.ts`).
 */
import { nameOf } from "../../core/model/ids.ts";
import { duplicateBlockRings } from "../../core/index/blocks/duplicate-blocks.ts";
import { KIND_DIRECTORY, type PackedIndex } from "../../core/index/packed.ts";
import {
  firstBlockOf,
  hashesOf,
  hashOfBlock,
  locateBlock,
  pathOf,
  sizeOf,
} from "../../core/index/accessors.ts";
import { countRemovedFiles } from "../../core/index/trees/removed-files.ts";
import { runsBetween } from "../database/parsed-index-cache.ts";
import { equalBytes } from "../../core/base/text.ts";
import { usingCreatedBase, usingTreePath } from "../io/base-directory.ts";
import type { FileName, Handle, RootName, StorageRoutine } from "../io/syscall-types.ts";
import {
  apart,
  checkpoint,
  checkWritten,
  list,
  makeDirectory,
  openDirectory,
  openFile,
  openForWrite,
  orElse,
  read,
  setMode,
  stat,
  statName,
  truncate,
  unless,
  using,
  watch,
  write,
} from "../io/syscalls.ts";
import { SYNCFS_BYTES_MIN } from "../commit/commit.ts";
import { agesAfter, type RecyclingInput, type SpareTree } from "../reuse/file-generations.ts";
import { digestFile, sameHash } from "../io/hash-blocks.ts";
import { identifyRelease, loadCachedIndex, rejectNonUtf8Paths } from "../database/index-file.ts";
import {
  entryName,
  type IndexDirectory,
  subdirectoriesIn,
  modeOf,
  rootDirectoryOf,
} from "../io/index-directories.ts";
import { probeFileNames } from "./filename-probe.ts";
import { imageName, statePathOf } from "../io/on-disk-names.ts";
import { isStored, type PreparedStage, setStored } from "./block-bitmap.ts";
import type { RestoreSource, DiskRequest, ImageLocation } from "../disk-requests.ts";
import { usingHiddenTrees } from "../reuse/restore-retained.ts";
import { openPreviousTree, readSeenTime, timeBoundsOf } from "../commit/file-times.ts";
import { readFloor } from "../database/replay-protection.ts";
import { hasCandidates, LINKED_EARLIER, predictCopies } from "./copy-prediction.ts";
import { removeTree } from "../io/remove-tree.ts";
import {
  type BlockCopy,
  linkByContent,
  linkSamePaths,
  loadSources,
  type ReusedImage,
  type ReuseTarget,
} from "../reuse/reuse-local-files.ts";
import { cloneFromSources, copyFromSources, reportDeferredRuns } from "../reuse/reuse-blocks.ts";
import { writeVerifiedBlock, writeWithSentinelTime } from "./block-io.ts";
import { unlessRefused } from "../io/storage-error.ts";
import {
  allocatedBytes,
  fitsIn,
  missingBytes,
  missingFiles,
  PAGE_BYTES,
  remainingBytes,
} from "./stage-size.ts";
import { recycleSpareTree } from "../reuse/recycle-tree.ts";
import { inspectOpenFile, recordVerdicts, type VerifiedCacheMode } from "../reuse/verified-files.ts";
import { usingDatabaseIfPresent } from "../io/database-directory.ts";
import { isWorthWatching } from "../commit/sync-tree.ts";
import { type Base, liveTree, openTree, treeOf } from "../io/trees.ts";
import { findAddedFiles } from "./added-files.ts";
import { assignRealPath, isResumable, resetStage } from "./stage-reuse.ts";
import { blockLimitOf } from "../../core/index/block-size.ts";

/**
 * The mode of a stage directory until its commit, which changes it before the first sync. Linux reports lost writes
 * only once, and the process may be killed before it deletes the stage, so the blocks of a stage with any other mode
 * must be rewritten.
 */
export const FILLING_MODE = 0o700;
/** Number of files verified between checkpoints, at which other routines may run. */
const FILES_PER_CHECKPOINT = 64;
/** Number of blocks rewritten between checkpoints. */
const BLOCKS_PER_CHECKPOINT = 64;
/** We read the indexes of other images up to this many bytes, or up to this multiple of the bytes that are missing. */
const SOURCE_INDEX_BYTES_MIN = 256 * 1024;
const SOURCE_INDEX_FACTOR = 16;

export function* prepareStage(
  db: RootName,
  request: DiskRequest<"prepare_stage">,
  largeBytes = SYNCFS_BYTES_MIN,
): StorageRoutine<PreparedStage> {
  const { place, image, textOnly, kept, hidden = [], heritage } = request;
  const index = yield* loadCachedIndex(db, image);
  if (textOnly === true) rejectNonUtf8Paths(index);
  const prepared: PreparedStage = {
    stored: new Uint8Array(Math.ceil(index.blockCount / 8)),
    rings: duplicateBlockRings(index),
    linkedBlocks: 0,
    linkedBytes: 0,
    reusedBlocks: 0,
    reusedBytes: 0,
  };
  const restore = kept === undefined ? null : { kept, hidden };
  const predecessor = heritage === undefined ? null : yield* loadPredecessor(db, place, index, heritage);
  const cache = request.verifiedCache ?? null;
  const preparation: Preparation = {
    db,
    index,
    prepared,
    restore,
    predecessor,
    cache,
    largeBytes,
    ...request,
  };
  yield* usingCreatedBase(place, (base) => prepareIn(base, preparation));
  const release = yield* identifyRelease(index);
  return release === null ? prepared : { ...prepared, release };
}

type Preparation = DiskRequest<"prepare_stage"> & {
  readonly db: RootName;
  readonly largeBytes: number;
  readonly index: PackedIndex;
  readonly prepared: PreparedStage;
  /** Set when a retained version is being restored. */
  readonly restore: RestoreSource | null;
  readonly predecessor: PredecessorInfo | null;
  readonly cache: VerifiedCacheMode | null;
};

/**
 * The version that the stage will replace, the number of versions for which each new entry has been unchanged (its
 * age), and the spare tree if there is one.
 */
type PredecessorInfo = {
  readonly present: ReusedImage;
  readonly ages: Uint8Array;
  readonly spare: SpareTree | null;
};

/**
 * Loads the replaced version's index and computes the new ages. Returns null if that index is missing or uses another
 * block format.
 */
function* loadPredecessor(
  db: RootName,
  { path }: ImageLocation,
  index: PackedIndex,
  { present: { image, ages }, spare }: RecyclingInput,
): StorageRoutine<PredecessorInfo | null> {
  const [present] = yield* loadSources(db, index, [{ path, image }]);
  return present === undefined ? null : { present, ages: agesAfter(present.index, ages, index), spare };
}

function* prepareIn(base: Base, preparation: Preparation): StorageRoutine<void> {
  const { place, stage, image, index, afresh } = preparation;
  const [tree, top] = [treeOf(nameOf(place.path), stage), rootDirectoryOf(index)];
  if (afresh) yield* resetStage(base, tree, stage);
  yield* probeFileNames(base.hidden, place, stage, top, preparation.predecessor?.ages ?? null);
  const isNew = (yield* unless("exists", makeDirectory(base.hidden, tree.entry))) !== null;
  if (!isNew && !(yield* isResumable(base, tree, image))) {
    yield* resetStage(base, tree, stage);
    yield* makeDirectory(base.hidden, tree.entry);
  }
  if (base.linkPrefix !== null) yield* assignRealPath(base, tree, image, stage, isNew);
  yield* using(openTree(base, tree), (dir) => apart(fillStage(base, dir, isNew ? null : top, preparation)));
}

/**
 * Fills an open stage from local data. `before` is the root of the index for a resumed stage, and null for a new one.
 */
function* fillStage(
  base: Base,
  dir: Handle,
  before: IndexDirectory | null,
  preparation: Preparation,
): StorageRoutine<void> {
  const { db, place, index, prepared, predecessor, cache } = preparation;
  const copyCandidates = new Uint8Array(index.entryCount);
  const resumed: Resumption = { index, prepared, cache, copyCandidates, directories: 0 };
  // Only watch a new stage for write-back errors. A resumed stage may have lost data before we could start watching it.
  if (before === null && isWorthWatching(index, preparation.largeBytes)) yield* orElse(undefined, watch(dir));
  const isSynced = (yield* stat(dir)).mode !== FILLING_MODE;
  if (before !== null) yield* resumeDirectory(dir, before, isSynced, resumed);
  if (isSynced) yield* setMode(dir, FILLING_MODE);
  if (predecessor !== null && before === null)
    prepared.inherited = yield* recycleSpareTree(db, base, predecessor.spare, {
      place,
      dir,
      index,
      ages: predecessor.ages,
      prepared,
      usesCache: cache !== null,
    });
  const directories = countUnrecycledDirectories(index, prepared) - resumed.directories;
  if (directories > 0) prepared.directoryBytes = directories * PAGE_BYTES;
  const current = imageName(nameOf(place.path));
  const target: ReuseTarget = { base, stage: dir, current, index, prepared, cache, copyCandidates };
  const absent = missingFiles(index, prepared.stored, prepared.inherited?.settled);
  const copies = yield* linkSources(target, preparation);
  const unlinked = missingFiles(index, prepared.stored, prepared.inherited?.settled);
  prepared.newLinks = absent - unlinked;
  prepared.newInodes = directories + unlinked;
  // Predict which hard links the commit will have to copy. A failure here is harmless: the commit then refuses to make
  // the copies, and the stage is prepared again.
  if (hasCandidates(copyCandidates)) yield* orElse(undefined, predict(target, preparation, before === null));
  if (copies.length > 0 || preparation.pushed !== undefined)
    yield* writeLocalBlocks(target, copies, before === null, preparation);
}

/** Clones blocks, which needs no space. Then it copies and writes the others, if the whole remainder fits. */
function* writeLocalBlocks(
  target: ReuseTarget,
  copies: readonly BlockCopy[],
  isNewStage: boolean,
  preparation: Preparation,
): StorageRoutine<void> {
  const { index, prepared, clones, shiftedTails = false } = preparation;
  const { copyBytesMax = Infinity, copyInodesMax = Infinity } = preparation;
  // A resumed stage may have just found that an earlier clone of the same blocks is damaged.
  let deferred =
    clones === undefined ? [] : yield* cloneFromSources(target, copies, isNewStage ? clones : "verify");
  const need = {
    bytes: remainingBytes(index, prepared),
    inodes: (prepared.newInodes ?? 0) + (prepared.pendingInodes ?? 0),
  };
  if (fitsIn(need, { bytes: copyBytesMax, inodes: copyInodesMax })) {
    deferred = [...deferred, ...(yield* copyFromSources(target, copies, shiftedTails))];
    yield* writePushedBlock(target.stage, preparation);
  } else if (copies.length > 0) prepared.hasDeferredCopies = true;
  reportDeferredRuns(target, deferred);
}

/** Leaves a block that does not match its hash to the download, which penalises the sender. */
function* writePushedBlock(dir: Handle, { index, prepared, pushed }: Preparation): StorageRoutine<void> {
  if (pushed === undefined || pushed.block >= index.blockCount || isStored(prepared.stored, pushed.block))
    return;
  const { block, bytes } = pushed;
  if (missingBytes(index, prepared.stored) !== allocatedBytes(bytes.length)) return;
  const { entry, offset } = locateBlock(index, block);
  const data = { file: pathOf(index, entry), offset, hash: hashOfBlock(index, block), bytes };
  if ((yield* unlessRefused(writeVerifiedBlock(dir, data, writeWithSentinelTime))) === null) return;
  setStored(prepared.stored, block);
  prepared.pushedBytes = bytes.length;
}

/** Counts the directories below the root that were not moved from a spare tree. */
function countUnrecycledDirectories(
  { kinds, entryCount }: PackedIndex,
  { inherited }: PreparedStage,
): number {
  let count = 0;
  for (let at = 1; at < entryCount; at++)
    if (kinds[at] === KIND_DIRECTORY && inherited?.settled[at] !== 1) count += 1;
  return count;
}

/**
 * Hard-links files from the retained tree first, then from other images. Returns the block copies that may fill the
 * remaining files.
 */
function* linkSources(target: ReuseTarget, preparation: Preparation): StorageRoutine<readonly BlockCopy[]> {
  const { db, place, index, sources, prepared, restore, predecessor } = preparation;
  const retained: ReusedImage[] = [];
  if (restore !== null) {
    const source = { tree: treeOf(nameOf(place.path), restore.kept), path: place.path, index };
    yield* linkSamePaths(target, source);
    const isComplete = missingBytes(index, prepared.stored) === 0;
    if (isComplete) {
      const own = sources.filter(({ path }) => path === place.path);
      yield* recordRemovedFiles(target, predecessor?.present ?? (yield* loadSources(db, index, own))[0]);
      return [];
    }
    retained.push(source);
  } else if (sources.length === 0) return [];
  const loaded = predecessor === null ? [] : [predecessor.present];
  if (predecessor !== null) yield* linkSamePaths(target, predecessor.present);
  for (const image of sources.filter(({ path }) => path !== predecessor?.present.path)) {
    if (target.cache === "trust" && !isWorthAnotherSource(target, loaded)) break;
    for (const source of yield* loadSources(db, index, [image])) {
      loaded.push(source);
      yield* linkSamePaths(target, source);
    }
  }
  const replaced = loaded.find(({ path }) => path === place.path);
  if (replaced !== undefined) prepared.replacedBytes = replaced.index.totalBytes;
  yield* recordRemovedFiles(target, replaced);
  return yield* linkByContent(target, [...retained, ...loaded]);
}

function* recordRemovedFiles(
  { base, index, prepared }: ReuseTarget,
  replaced: ReusedImage | undefined,
): StorageRoutine<void> {
  if (replaced === undefined) return;
  // A repair removes no file of the version, but the added ones also leave the path.
  const isRepair = replaced.index.image === index.image;
  const count = isRepair ? 0 : countRemovedFiles(replaced.index, index, runsBetween(replaced.index, index));
  if (count > 0) prepared.removedFiles = count;
  const search = usingTreePath(base, replaced.tree, [], (tree) =>
    findAddedFiles(tree, replaced.index, index),
  );
  const added = yield* orElse(null, search);
  if (added !== null) prepared.addedFiles = added;
}

/**
 * Returns true if the missing data justifies reading another image's index. An append-only directory offers dozens of
 * earlier versions, whose indexes would otherwise cost far more than a small change.
 */
function isWorthAnotherSource({ index, prepared }: ReuseTarget, loaded: readonly ReusedImage[]): boolean {
  const readBytes = loaded.reduce((sum, source) => sum + source.index.textBytes, 0);
  return (
    readBytes < SOURCE_INDEX_BYTES_MIN ||
    readBytes < SOURCE_INDEX_FACTOR * missingBytes(index, prepared.stored)
  );
}

function* predict(target: ReuseTarget, preparation: Preparation, isNewStage: boolean): StorageRoutine<void> {
  const { base, stage, index, prepared, copyCandidates } = target;
  const { db, place, restore, wall = Infinity, mtimeStepMs } = preparation;
  const name = nameOf(place.path);
  const floor = yield* usingDatabaseIfPresent(db, statePathOf(place.path), (dir) => readFloor(dir, name));
  yield* using(openPreviousTree(base, liveTree(name)), function* (current) {
    const seenMs = yield* readSeenTime(floor, current);
    // Skip the prediction for the first version at a path. Its commit only copies linked files whose mtime is in the
    // future, which is too rare to justify examining every link.
    if (seenMs === 0 && isNewStage) return;
    const times = timeBoundsOf(wall, seenMs, mtimeStepMs);
    yield* usingHiddenTrees(base, name, restore, (hidden) =>
      predictCopies(stage, current, { index, candidates: copyCandidates, times, hidden, prepared }),
    );
  });
}

/** A stage that is being resumed. `copyCandidates` receives its hard links, and `directories` counts its directories. */
type Resumption = Pick<ReuseTarget, "index" | "prepared" | "cache" | "copyCandidates"> & {
  directories: number;
};

function* isOwnDirectory(dir: Handle, name: FileName): StorageRoutine<boolean> {
  const { kind, own } = yield* statName(dir, name);
  return kind === "directory" && own;
}

/**
 * Resumes one directory of a stage: keeps the entries that are in the index, deletes the rest, and marks valid blocks
 * as stored.
 */
function* resumeDirectory(
  dir: Handle,
  directory: IndexDirectory,
  isSynced: boolean,
  resumed: Resumption,
): StorageRoutine<void> {
  const { index } = resumed;
  const files = new Map<FileName, number>();
  for (let at = directory.first; at < directory.end; at++) files.set(entryName(index, at), at);
  const directories = new Map(subdirectoriesIn(directory).map((each) => [each.name, each]));
  let seen = 0;
  for (const name of yield* list(dir)) {
    if (++seen % FILES_PER_CHECKPOINT === 0) yield* checkpoint();
    const inner = directories.get(name);
    if (inner !== undefined && (yield* isOwnDirectory(dir, name))) {
      yield* using(openDirectory(dir, name), (handle) => resumeDirectory(handle, inner, isSynced, resumed));
      resumed.directories += 1;
      continue;
    }
    const entry = files.get(name);
    // In a resumed stage, symbolic links and empty files count as invalid and are deleted, because the commit creates
    // them only after all blocks are written.
    const isValid =
      entry !== undefined &&
      sizeOf(index, entry) > 0 &&
      (yield* resumeFile(dir, name, entry, isSynced, resumed));
    if (!isValid) yield* removeTree(dir, name);
  }
}

function* resumeFile(
  dir: Handle,
  name: FileName,
  entry: number,
  isSynced: boolean,
  { index, prepared, cache, copyCandidates }: Resumption,
): StorageRoutine<boolean> {
  const { kind, own, links, mode, size } = yield* statName(dir, name);
  const expectedSize = sizeOf(index, entry);
  if (kind !== "file" || !own) return false;
  const shared = links > 1;
  if (shared && (size !== expectedSize || mode !== modeOf(index, entry))) return false;
  // Another process may have made the file too long.
  if (size > expectedSize) yield* using(openForWrite(dir, name), (file) => truncate(file, expectedSize));
  const whole = size >= expectedSize ? expectedSize : size - (size % index.blockBytes);
  const digests = yield* using(openFile(dir, name), (file) =>
    shared && cache !== null
      ? digestLinkedFile(file, index, entry, cache)
      : digestFile(file, whole, index.blockBytes, index.hashName),
  );
  const expected = hashesOf(index, entry);
  if (shared && !equalBytes(digests, expected)) return false;
  if (shared) copyCandidates[entry] = LINKED_EARLIER;
  for (let at = 0; at < digests.length / 32; at++) {
    if (sameHash(digests, at, expected, at)) setStored(prepared.stored, firstBlockOf(index, entry) + at);
  }
  if (isSynced && !shared)
    yield* using(openForWrite(dir, name), (file) => rewriteBlocks(file, index, entry, prepared.stored));
  return true;
}

/** Returns the block hashes of a hard-linked file, without reading it if the verified-file cache knows them. */
function* digestLinkedFile(
  file: Handle,
  index: PackedIndex,
  entry: number,
  cache: VerifiedCacheMode,
): StorageRoutine<Uint8Array> {
  const expected = hashesOf(index, entry);
  const inspected = yield* inspectOpenFile(file, index, entry);
  if (cache === "trust" && inspected?.files[0]?.isVerified === true) return expected;
  const digests = yield* digestFile(file, sizeOf(index, entry), index.blockBytes, index.hashName);
  if (inspected !== null) yield* recordVerdicts(inspected, [equalBytes(digests, expected)]);
  return digests;
}

/**
 * Rewrites the valid blocks of a file, which makes their pages dirty again and so repairs any earlier write-back error.
 */
function* rewriteBlocks(
  file: Handle,
  index: PackedIndex,
  entry: number,
  stored: Uint8Array,
): StorageRoutine<void> {
  yield* orElse(undefined, checkWritten(file));
  for (let block = firstBlockOf(index, entry); block < firstBlockOf(index, entry + 1); block++) {
    if (!isStored(stored, block)) continue;
    const { offset, length } = locateBlock(index, block);
    yield* write(file, offset, yield* read(file, offset, length));
    if (block % blockLimitOf(index, BLOCKS_PER_CHECKPOINT) === 0) yield* checkpoint();
  }
}
