/**
 * Hard-links the files of a stage that committed images on the same disk already have, at the same path or under another
 * name. For each other file, it lists the local files that may have some of its blocks (`reuse-blocks.ts`).
 *
 * All links come first, because only then do we know how much space the copies need. A file that cannot be linked
 * (because of its mode, owner, link count or file system) is copied too.
 */
import { type ImageId, type VPath, nameOf } from "../../core/model/ids.ts";
import type { PackedIndex } from "../../core/index/packed.ts";
import { findFile, hashesOf, kindOf, pathOf, sameContent, sizeOf } from "../../core/index/accessors.ts";
import { type ByteString, byteString } from "../../core/base/text.ts";
import { usingParentDirectory } from "../staging/block-io.ts";
import {
  type FileName,
  FsFailure,
  type Handle,
  type RootName,
  type StorageRoutine,
} from "../io/syscall-types.ts";
import { checkpoint, orElse, using } from "../io/syscalls.ts";
import { openLocalFile } from "./copy-runs.ts";
import { loadCachedIndex } from "../database/index-file.ts";
import { linkUnchangedFiles, mayHaveUnchangedFiles } from "./link-unchanged.ts";
import { isLinkable, linkOpenFile } from "./link-file.ts";
import type { VerifiedCacheMode } from "./verified-files.ts";
import { partsOfPath } from "../io/on-disk-names.ts";
import { LINKED_NOW } from "../staging/copy-prediction.ts";
import {
  isFileComplete,
  type PreparedStage,
  markFileMissing,
  markFileLinked,
} from "../staging/block-bitmap.ts";
import { StorageRefusal } from "../io/storage-error.ts";
import { usingTreePath } from "../io/base-directory.ts";
import { type Base, liveTree, type Tree } from "../io/trees.ts";
import { isLargeFile } from "../../core/index/blocks/block-runs.ts";

/** Number of files processed between checkpoints, at which other routines may run. */
const FILES_PER_CHECKPOINT = 64;

export type SourceImage = { readonly path: VPath; readonly image: ImageId };
export type ReusedImage = { readonly tree: Tree; readonly path: VPath; readonly index: PackedIndex };
/** A file in an already committed image that may supply data for the stage. */
export type SourceFile = { readonly source: ReusedImage; readonly entry: number };

/** Loads the indexes of the source images. Skips any that are unreadable, or that use another hash algorithm. */
export function* loadSources(
  db: RootName,
  index: PackedIndex,
  sources: readonly SourceImage[],
): StorageRoutine<readonly ReusedImage[]> {
  const found: ReusedImage[] = [];
  for (const { path, image } of sources) {
    try {
      const sourceIndex = yield* loadCachedIndex(db, image);
      if (sourceIndex.hashName === index.hashName)
        found.push({ tree: liveTree(nameOf(path)), path, index: sourceIndex });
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
    const linkable = whole.filter(
      (each) =>
        kindOf(each.source.index, each.entry) === kindOf(index, entry) && !isLargeRename(target, path, each),
    );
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
 * A renamed file needs a later modification time, so the commit would replace its link with a copy, on one thread. A large one is
 * instead cloned, or copied on several threads.
 */
function isLargeRename({ current }: ReuseTarget, path: ByteString, { source, entry }: SourceFile): boolean {
  return (
    source.tree.entry === current &&
    isLargeFile(sizeOf(source.index, entry)) &&
    pathOf(source.index, entry) !== path
  );
}

/**
 * Returns true if two files may share a block. The result is exact for single-block files, which are the most common;
 * larger files are assumed to, if they have the same block size.
 */
function sharesBlocks(index: PackedIndex, entry: number, { source, entry: from }: SourceFile): boolean {
  const areSmall = Math.max(sizeOf(index, entry), sizeOf(source.index, from)) <= index.blockBytes;
  return (
    (!areSmall && source.index.blockBytes === index.blockBytes) ||
    sameContent(index, entry, source.index, from)
  );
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
    const opening = openLocalFile(target.base, { tree: source.tree, file: pathOf(source.index, from) });
    const linking = using(opening, (file) => linkIfValid(file, target, entry));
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
  yield* usingParentDirectory(stage, partsOfPath(pathOf(index, entry)), (dir, name) =>
    linkOpenFile(file, dir, name, () => markFileMissing(index, entry, prepared.stored)),
  );
  return true;
}
