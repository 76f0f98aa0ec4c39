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
import { type ImageId, type VPath, nameOf } from "../ids.ts";
import type { PackedIndex } from "../index/packed.ts";
import {
  findFile,
  firstBlockOf,
  hashesOf,
  kindOf,
  pathOf,
  placeOfBlock,
  sameContent,
  sizeOf,
} from "../index/view.ts";
import { type ByteString, byteString } from "../text.ts";
import { inFolder, writeInto } from "./block.ts";
import { type FileName, FsFailure, type Handle, type RootName, type StorageProgram } from "./call.ts";
import { checkpoint, close, digest, openFile, orElse, read, using, usingPath } from "./calls.ts";
import { sameHash } from "./digest-range.ts";
import { knownIndex } from "./index-file.ts";
import { linkAlike } from "./link-alike.ts";
import { isLinkable, linkAt } from "./link-file.ts";
import { imageName, partsOfPath } from "./names.ts";
import { LINKED_NOW } from "./pending-copies.ts";
import { isStored, isWhole, type Prepared, setAbsent, setLinked, setStored } from "./prepared.ts";
import { StorageRefusal } from "./refusal.ts";

/** Number of files, or of blocks in one file, processed between checkpoints, at which other routines may run. */
const FILES_AT_ONCE = 64;

export type SourceImage = { readonly path: VPath; readonly image: ImageId };
export type ReusedImage = { readonly name: FileName; readonly path: VPath; readonly index: PackedIndex };
/** A file in a source image that may supply data for the stage. */
type Candidate = { readonly source: ReusedImage; readonly entry: number };

/**
 * Loads the indexes of the source images. Skips any that are unreadable, or that use another block size or hash
 * algorithm.
 */
export function* loadSources(
  db: RootName,
  index: PackedIndex,
  sources: readonly SourceImage[],
): StorageProgram<readonly ReusedImage[]> {
  const found: ReusedImage[] = [];
  for (const { path, image } of sources) {
    try {
      const own = yield* knownIndex(db, image);
      if (own.hashName === index.hashName && own.blockBytes === index.blockBytes) {
        found.push({ name: imageName(nameOf(path)), path, index: own });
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
  readonly base: Handle;
  readonly stage: Handle;
  /** The directory name of the tree that the stage will replace. */
  readonly current: FileName;
  readonly index: PackedIndex;
  readonly prepared: Prepared;
  /** Output: marks the hard links that the commit may have to copy. See `Prediction` in `pending-copies.ts`. */
  readonly copyCandidates: Uint8Array;
};

/**
 * Hard-links the files that a source has at the same path with the same content.
 * @param isTrusted  link the files without verifying their contents
 */
export function* linkSamePaths(
  { base, stage, current, index, prepared, copyCandidates }: ReuseTarget,
  source: ReusedImage,
  isTrusted = false,
): StorageProgram<void> {
  const candidates = source.name === current ? null : copyCandidates;
  const trees = { index, source: source.index, prepared, isTrusted, copyCandidates: candidates };
  const alike = usingPath(base, [source.name], (from) => linkAlike(from, stage, trees));
  yield* orElse(undefined, alike);
}

/** An incomplete file in the stage, and the local files that may contain some of its blocks, best first. */
export type BlockCopy = { readonly entry: number; readonly candidates: readonly Candidate[] };

/**
 * Hard-links incomplete files to files with the same content at any path in the sources. Returns the block copies that
 * may fill the remaining files.
 */
export function* linkByContent(
  { base, stage, index, prepared, copyCandidates }: ReuseTarget,
  sources: readonly ReusedImage[],
): StorageProgram<readonly BlockCopy[]> {
  const wanted: number[] = [];
  for (let at = 0; at < index.entryCount; at++) {
    if (sizeOf(index, at) > 0 && !isWhole(index, prepared.stored, at)) wanted.push(at);
  }
  const byContent = filesByContent(index, wanted, sources);
  const byBeginning = filesByBeginning(index, wanted, sources);
  const copies: BlockCopy[] = [];
  for (const [count, entry] of wanted.entries()) {
    if (count % FILES_AT_ONCE === 0) yield* checkpoint();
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
    if (yield* linkFirst(base, stage, index, entry, linkable, prepared.stored)) {
      setLinked(index, entry, prepared);
      copyCandidates[entry] = LINKED_NOW;
      continue;
    }
    const candidates = [...samePath, ...whole, ...(byBeginning.get(firstHash(index, entry)) ?? [])].filter(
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
function sharesBlocks(index: PackedIndex, entry: number, { source, entry: from }: Candidate): boolean {
  const areSmall = Math.max(sizeOf(index, entry), sizeOf(source.index, from)) <= index.blockBytes;
  return !areSmall || sameContent(index, entry, source.index, from);
}

export function* copyFromSources(
  { base, stage, index, prepared }: ReuseTarget,
  copies: readonly BlockCopy[],
): StorageProgram<void> {
  for (const [count, { entry, candidates }] of copies.entries()) {
    if (count % FILES_AT_ONCE === FILES_AT_ONCE - 1) yield* checkpoint();
    yield* copyBlocks(base, stage, index, entry, candidates, prepared);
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
function hashBeginning({ hashes, firstBlocks }: PackedIndex, entry: number): number {
  const at = (firstBlocks[entry] ?? 0) * 32;
  return (hashes[at] ?? 0) | ((hashes[at + 1] ?? 0) << 8) | ((hashes[at + 2] ?? 0) << 16);
}

/** Finds the source files with the same content as each wanted file, regardless of name, best source first. */
function filesByContent(
  index: PackedIndex,
  wanted: readonly number[],
  sources: readonly ReusedImage[],
): ReadonlyMap<string, readonly Candidate[]> {
  const entries = new Map(wanted.map((entry) => [contentKey(index, entry), entry]));
  const found = new Map<string, Candidate[]>();
  const beginnings = new Set(wanted.map((entry) => hashBeginning(index, entry)));
  for (const source of wanted.length === 0 ? [] : sources) {
    for (let at = 0; at < source.index.entryCount; at++) {
      if (sizeOf(source.index, at) === 0 || !beginnings.has(hashBeginning(source.index, at))) continue;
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

/** Finds the multi-block source files that start with the same block as each wanted file. */
function filesByBeginning(
  index: PackedIndex,
  wanted: readonly number[],
  sources: readonly ReusedImage[],
): ReadonlyMap<string, readonly Candidate[]> {
  const found = new Map<string, Candidate[]>();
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
  base: Handle,
  stage: Handle,
  index: PackedIndex,
  entry: number,
  candidates: readonly Candidate[],
  stored: Uint8Array,
): StorageProgram<boolean> {
  for (const candidate of candidates) {
    const linked = yield* orElse(false, linkFile(base, stage, index, entry, candidate, stored));
    if (linked) return true;
  }
  return false;
}

function* linkFile(
  base: Handle,
  stage: Handle,
  index: PackedIndex,
  entry: number,
  { source, entry: from }: Candidate,
  stored: Uint8Array,
): StorageProgram<boolean> {
  return yield* usingFile(base, source, from, (file) => linkSame(file, stage, index, entry, stored));
}

function* linkSame(
  file: Handle,
  stage: Handle,
  index: PackedIndex,
  entry: number,
  stored: Uint8Array,
): StorageProgram<boolean> {
  if (!(yield* isLinkable(file, index, entry))) return false;
  yield* usingStageFolder(stage, index, entry, (dir, name) =>
    linkAt(file, dir, name, () => setAbsent(index, entry, stored)),
  );
  return true;
}

/** Copies the missing blocks of a file from its candidates, wherever they occur in those files. */
function* copyBlocks(
  base: Handle,
  stage: Handle,
  index: PackedIndex,
  entry: number,
  candidates: readonly Candidate[],
  prepared: Prepared,
): StorageProgram<void> {
  for (const { source, entry: from } of candidates) {
    if (isWhole(index, prepared.stored, entry)) return;
    const matches = matchingBlocks(index, entry, source.index, from, prepared.stored);
    if (matches.length === 0) continue;
    const file = yield* orElse(null, openCandidate(base, source, from));
    if (file === null) continue;
    try {
      for (const [count, [block, sourceBlock]] of matches.entries()) {
        if (count % FILES_AT_ONCE === FILES_AT_ONCE - 1) yield* checkpoint();
        const place = placeOfBlock(source.index, sourceBlock);
        const { offset, length } = placeOfBlock(index, block);
        if (length !== place.length) continue;
        const bytes = yield* orElse(null, read(file, place.offset, length));
        if (bytes === null) break;
        const made = yield* digest(index.hashName, bytes);
        if (!sameHash(made, 0, index.hashes, block)) continue;
        // Errors in reading the source are ignored, but an error in writing our own stage must propagate.
        yield* usingStageFolder(stage, index, entry, (dir, name) => writeInto(dir, name, offset, bytes));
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
    const there = byHash.get(byteString(index.hashes.subarray(at * 32, at * 32 + 32)));
    if (there !== undefined) matches.push([at, there]);
  }
  return matches;
}

export function* openCandidate(base: Handle, source: ReusedImage, entry: number): StorageProgram<Handle> {
  const parts = [source.name, ...partsOfPath(pathOf(source.index, entry))];
  const own = parts.at(-1) ?? source.name;
  return yield* usingPath(base, parts.slice(0, -1), (dir) => openFile(dir, own));
}

function* usingFile<T>(
  base: Handle,
  source: ReusedImage,
  entry: number,
  use: (file: Handle) => StorageProgram<T>,
): StorageProgram<T> {
  return yield* using(openCandidate(base, source, entry), use);
}

function usingStageFolder(
  stage: Handle,
  index: PackedIndex,
  entry: number,
  use: (dir: Handle, name: FileName) => StorageProgram<void>,
): StorageProgram<void> {
  return inFolder(stage, partsOfPath(pathOf(index, entry)), use);
}
