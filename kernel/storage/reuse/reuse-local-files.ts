/**
 * Fills a stage with data that committed images on the same disk already have.
 *
 *   link   whole files, at the same path or under another name
 *   copy   individual blocks of changed files, including renamed files that start with the same block
 *
 * All links come first, because only then do we know how much space the copies need. A file that cannot be linked
 * (because of its mode, owner, link count or file system) is copied too. Each copied block is verified, and a block
 * that no source has intact is downloaded.
 */
import { type ImageId, type VPath, nameOf } from "../../core/model/ids.ts";
import type { PackedIndex } from "../../core/index/packed.ts";
import {
  findFile,
  firstBlockOf,
  hashesOf,
  kindOf,
  pathOf,
  locateBlock,
  sameContent,
  sizeOf,
} from "../../core/index/accessors.ts";
import { type ByteString, byteString } from "../../core/base/text.ts";
import { usingParentDirectory, writeWithSentinelTime } from "../staging/block-io.ts";
import {
  type FileName,
  FsFailure,
  type Handle,
  type RootName,
  type StorageRoutine,
} from "../io/syscall-types.ts";
import { checkpoint, close, digest, openFile, orElse, read, using } from "../io/syscalls.ts";
import { copyShiftedTail } from "../deltas/copy-shifted-tail.ts";
import { sameHash } from "../io/hash-blocks.ts";
import { loadCachedIndex } from "../database/index-file.ts";
import { linkUnchangedFiles, mayHaveUnchangedFiles } from "./link-unchanged.ts";
import { isLinkable, linkOpenFile } from "./link-file.ts";
import type { VerifiedCacheMode } from "./verified-files.ts";
import { partsOfPath } from "../io/on-disk-names.ts";
import { LINKED_NOW } from "../staging/copy-prediction.ts";
import {
  isStored,
  isFileComplete,
  type PreparedStage,
  markFileMissing,
  markFileLinked,
  setStored,
} from "../staging/block-bitmap.ts";
import { StorageRefusal } from "../io/storage-error.ts";
import { usingTreePath } from "../io/base-directory.ts";
import { type Base, liveTree, type Tree } from "../io/trees.ts";

/** Number of files, or of blocks in one file, processed between checkpoints, at which other routines may run. */
const FILES_PER_CHECKPOINT = 64;

export type SourceImage = { readonly path: VPath; readonly image: ImageId };
export type ReusedImage = { readonly tree: Tree; readonly path: VPath; readonly index: PackedIndex };
/** A file in an already committed image that may supply data for the stage. */
type SourceFile = { readonly source: ReusedImage; readonly entry: number };

/**
 * Loads the indexes of the source images. Skips any that are unreadable, or that use another block size or hash
 * algorithm.
 */
export function* loadSources(
  db: RootName,
  index: PackedIndex,
  sources: readonly SourceImage[],
): StorageRoutine<readonly ReusedImage[]> {
  const found: ReusedImage[] = [];
  for (const { path, image } of sources) {
    try {
      const sourceIndex = yield* loadCachedIndex(db, image);
      if (sourceIndex.hashName === index.hashName && sourceIndex.blockBytes === index.blockBytes) {
        found.push({ tree: liveTree(nameOf(path)), path, index: sourceIndex });
      }
    } catch (failure) {
      if (!(failure instanceof StorageRefusal) && !(failure instanceof FsFailure)) throw failure;
    }
    yield* checkpoint();
  }
  return found;
}

/** A stage that is being filled from other trees in its base directory. */
export type ReuseTarget = {
  readonly base: Base;
  readonly stage: Handle;
  /** The directory name of the tree that the stage will replace. */
  readonly current: FileName;
  readonly index: PackedIndex;
  readonly prepared: PreparedStage;
  readonly cache: VerifiedCacheMode | null;
  /** Output: marks the hard links that the commit may have to copy. See `CopyPrediction` in `staging/copy-prediction.ts`. */
  readonly copyCandidates: Uint8Array;
};

/** Hard-links the files that a source has at the same path with the same content. */
export function* linkSamePaths(
  { base, stage, current, index, prepared, cache, copyCandidates }: ReuseTarget,
  source: ReusedImage,
): StorageRoutine<void> {
  const candidates = source.tree.entry === current ? null : copyCandidates;
  const context = { index, source: source.index, prepared, cache, copyCandidates: candidates };
  if (!mayHaveUnchangedFiles(context)) return;
  const linking = usingTreePath(base, source.tree, [], (from) => linkUnchangedFiles(from, stage, context));
  yield* orElse(undefined, linking);
}

/** An incomplete file in the stage, and the local files that may contain some of its blocks, best first. */
export type BlockCopy = { readonly entry: number; readonly candidates: readonly SourceFile[] };

/**
 * Hard-links incomplete files to files with the same content at any path in the sources. Returns the block copies that
 * may fill the remaining files.
 */
export function* linkByContent(
  target: ReuseTarget,
  sources: readonly ReusedImage[],
): StorageRoutine<readonly BlockCopy[]> {
  const { index, prepared, copyCandidates } = target;
  const wanted: number[] = [];
  for (let at = 0; at < index.entryCount; at++) {
    if (sizeOf(index, at) > 0 && !isFileComplete(index, prepared.stored, at)) wanted.push(at);
  }
  const byContent = filesByContent(index, wanted, sources);
  const byFirstBlock = filesByFirstBlock(index, wanted, sources);
  const copies: BlockCopy[] = [];
  for (const [count, entry] of wanted.entries()) {
    if (count % FILES_PER_CHECKPOINT === 0) yield* checkpoint();
    const path = pathOf(index, entry);
    const samePath = sources
      .map((source) => ({ source, entry: findFile(source.index, path) }))
      .filter((each) => each.entry >= 0);
    const whole = [
      ...samePath.filter((each) => sameContent(index, entry, each.source.index, each.entry)),
      ...(byContent.get(contentKey(index, entry)) ?? []),
    ];
    // Hard links share the executable bit, so a file whose bit differs must be copied instead.
    const linkable = whole.filter((each) => kindOf(each.source.index, each.entry) === kindOf(index, entry));
    if (yield* linkFirst(target, entry, linkable)) {
      markFileLinked(index, entry, prepared);
      copyCandidates[entry] = LINKED_NOW;
      continue;
    }
    const candidates = [...samePath, ...whole, ...(byFirstBlock.get(firstHash(index, entry)) ?? [])].filter(
      (each) => sharesBlocks(index, entry, each),
    );
    if (candidates.length > 0) copies.push({ entry, candidates });
  }
  return copies;
}

/**
 * Returns true if two files may share a block. The result is exact for single-block files, which are the most common;
 * larger files are assumed to.
 */
function sharesBlocks(index: PackedIndex, entry: number, { source, entry: from }: SourceFile): boolean {
  const areSmall = Math.max(sizeOf(index, entry), sizeOf(source.index, from)) <= index.blockBytes;
  return !areSmall || sameContent(index, entry, source.index, from);
}

export function* copyFromSources(
  target: ReuseTarget,
  copies: readonly BlockCopy[],
  shiftedTails: boolean,
): StorageRoutine<void> {
  const { base, stage, index, prepared } = target;
  for (const [count, { entry, candidates }] of copies.entries()) {
    if (count % FILES_PER_CHECKPOINT === FILES_PER_CHECKPOINT - 1) yield* checkpoint();
    yield* copyBlocks(target, entry, candidates);
    const [best] = candidates;
    if (!shiftedTails || best === undefined || isFileComplete(index, prepared.stored, entry)) continue;
    const oldSize = sizeOf(best.source.index, best.entry);
    if (oldSize === sizeOf(index, entry)) continue;
    const old = yield* orElse(null, openCandidate(base, best.source, best.entry));
    if (old === null) continue;
    try {
      yield* copyShiftedTail({ stage, index, prepared }, entry, old, oldSize);
    } finally {
      yield* close(old);
    }
  }
}

/**
 * Returns a lookup key made of a file's size and first block hash. Equal files have equal keys, but the caller must
 * still compare all hashes.
 */
function contentKey(index: PackedIndex, entry: number): string {
  return `${sizeOf(index, entry)} ${firstHash(index, entry)}`;
}

function firstHash(index: PackedIndex, entry: number): ByteString {
  return byteString(hashesOf(index, entry).subarray(0, 32));
}

/**
 * Returns the first three bytes of a file's first hash as a number. This rules out almost all source files without
 * allocating a string for each.
 */
function hashPrefixOf({ hashes, firstBlocks }: PackedIndex, entry: number): number {
  const at = (firstBlocks[entry] ?? 0) * 32;
  return (hashes[at] ?? 0) | ((hashes[at + 1] ?? 0) << 8) | ((hashes[at + 2] ?? 0) << 16);
}

/**
 * For each file that the stage needs, finds the files in committed images that have the same content under any name.
 * Files from the best-matching image come first.
 */
function filesByContent(
  index: PackedIndex,
  wanted: readonly number[],
  sources: readonly ReusedImage[],
): ReadonlyMap<string, readonly SourceFile[]> {
  const entries = new Map(wanted.map((entry) => [contentKey(index, entry), entry]));
  const found = new Map<string, SourceFile[]>();
  const hashPrefixes = new Set(wanted.map((entry) => hashPrefixOf(index, entry)));
  for (const source of wanted.length === 0 ? [] : sources) {
    for (let at = 0; at < source.index.entryCount; at++) {
      if (sizeOf(source.index, at) === 0 || !hashPrefixes.has(hashPrefixOf(source.index, at))) continue;
      const key = contentKey(source.index, at);
      const entry = entries.get(key);
      if (entry === undefined || !sameContent(index, entry, source.index, at)) continue;
      const list = found.get(key);
      if (list === undefined) found.set(key, [{ source, entry: at }]);
      else if (list.length < CANDIDATES_MAX) list.push({ source, entry: at });
    }
  }
  return found;
}
/** Maximum number of local candidates to try for one file. If the first few all fail, more are unlikely to help. */
const CANDIDATES_MAX = 4;

/**
 * For each file that the stage needs, finds the multi-block files in committed images that start with the same block.
 */
function filesByFirstBlock(
  index: PackedIndex,
  wanted: readonly number[],
  sources: readonly ReusedImage[],
): ReadonlyMap<string, readonly SourceFile[]> {
  const found = new Map<string, SourceFile[]>();
  for (const entry of wanted)
    if (sizeOf(index, entry) > index.blockBytes) found.set(firstHash(index, entry), []);
  if (found.size === 0) return found;
  for (const source of sources) {
    for (let at = 0; at < source.index.entryCount; at++) {
      if (sizeOf(source.index, at) <= index.blockBytes) continue;
      const list = found.get(firstHash(source.index, at));
      if (list !== undefined && list.length < CANDIDATES_MAX) list.push({ source, entry: at });
    }
  }
  return found;
}

function* linkFirst(
  target: ReuseTarget,
  entry: number,
  candidates: readonly SourceFile[],
): StorageRoutine<boolean> {
  for (const { source, entry: from } of candidates) {
    const linking = using(openCandidate(target.base, source, from), (file) =>
      linkIfValid(file, target, entry),
    );
    if (yield* orElse(false, linking)) return true;
  }
  return false;
}

function* linkIfValid(
  file: Handle,
  { stage, index, prepared, cache }: ReuseTarget,
  entry: number,
): StorageRoutine<boolean> {
  if (!(yield* isLinkable(file, index, entry, cache))) return false;
  yield* usingStageDirectory(stage, index, entry, (dir, name) =>
    linkOpenFile(file, dir, name, () => markFileMissing(index, entry, prepared.stored)),
  );
  return true;
}

/**
 * Fills in a staged file's missing blocks by copying them from similar local files, at whatever position those files
 * have them.
 */
function* copyBlocks(
  { base, stage, index, prepared }: ReuseTarget,
  entry: number,
  candidates: readonly SourceFile[],
): StorageRoutine<void> {
  for (const { source, entry: from } of candidates) {
    if (isFileComplete(index, prepared.stored, entry)) return;
    const matches = matchingBlocks(index, entry, source.index, from, prepared.stored);
    if (matches.length === 0) continue;
    const file = yield* orElse(null, openCandidate(base, source, from));
    if (file === null) continue;
    try {
      for (const [count, [block, sourceBlock]] of matches.entries()) {
        if (count % FILES_PER_CHECKPOINT === FILES_PER_CHECKPOINT - 1) yield* checkpoint();
        const sourcePosition = locateBlock(source.index, sourceBlock);
        const { offset, length } = locateBlock(index, block);
        if (length !== sourcePosition.length) continue;
        const bytes = yield* orElse(null, read(file, sourcePosition.offset, length));
        if (bytes === null) break;
        const hash = yield* digest(index.hashName, bytes);
        if (!sameHash(hash, 0, index.hashes, block)) continue;
        // Errors in reading the existing image are ignored, but an error in writing the stage must fail the request.
        yield* usingStageDirectory(stage, index, entry, (dir, name) =>
          writeWithSentinelTime(dir, name, offset, bytes),
        );
        setStored(prepared.stored, block);
        prepared.reusedBlocks += 1;
        prepared.reusedBytes += length;
      }
    } finally {
      yield* close(file);
    }
  }
}

function matchingBlocks(
  index: PackedIndex,
  entry: number,
  source: PackedIndex,
  from: number,
  stored: Uint8Array,
): readonly (readonly [block: number, sourceBlock: number])[] {
  const byHash = new Map<ByteString, number>();
  for (let at = firstBlockOf(source, from); at < firstBlockOf(source, from + 1); at++) {
    byHash.set(byteString(source.hashes.subarray(at * 32, at * 32 + 32)), at);
  }
  const matches: (readonly [number, number])[] = [];
  for (let at = firstBlockOf(index, entry); at < firstBlockOf(index, entry + 1); at++) {
    if (isStored(stored, at)) continue;
    const sourceBlock = byHash.get(byteString(index.hashes.subarray(at * 32, at * 32 + 32)));
    if (sourceBlock !== undefined) matches.push([at, sourceBlock]);
  }
  return matches;
}

function* openCandidate(base: Base, source: ReusedImage, entry: number): StorageRoutine<Handle> {
  const parts = partsOfPath(pathOf(source.index, entry));
  const name = parts.at(-1) ?? source.tree.entry;
  return yield* usingTreePath(base, source.tree, parts.slice(0, -1), (dir) => openFile(dir, name));
}

function usingStageDirectory(
  stage: Handle,
  index: PackedIndex,
  entry: number,
  use: (dir: Handle, name: FileName) => StorageRoutine<void>,
): StorageRoutine<void> {
  return usingParentDirectory(stage, partsOfPath(pathOf(index, entry)), use);
}
