/**
 * Rolling-checksum search, as in rsync: finds blocks of a new file at other offsets in its older version, for example
 * after an insertion.
 *
 * A weak checksum only nominates a match, which is then verified against the block's hash. After a match we try the
 * following block directly, so the byte-by-byte search only covers regions that differ. After a long stretch without a
 * match we search only samples, until one of them matches, so that an entirely new file costs little.
 */
import { nameOf } from "../../core/model/ids.ts";
import { BLOCK_BYTES, type PackedIndex, WEAK_CHECKSUM_BYTES } from "../../core/index/packed.ts";
import { findFile, firstBlockOf, pathOf, locateBlock, sizeOf } from "../../core/index/accessors.ts";
import type { ByteString } from "../../core/base/text.ts";
import { CHECKSUMS_PER_RESPONSE } from "../../core/wire/limits.ts";
import { usingBase, usingTree } from "../io/base-directory.ts";
import { usingParentDirectory, openOrCreate, usingFileAt, writeVerifiedRanges } from "../staging/block-io.ts";
import { FsFailure, type Handle, type RootName, type StorageRoutine } from "../io/syscall-types.ts";
import {
  checkpoint,
  digest,
  findBlock,
  orElse,
  read,
  root,
  stat,
  sumBlocks,
  using,
  usingPath,
} from "../io/syscalls.ts";
import { sameHash } from "../io/hash-blocks.ts";
import { loadIndex } from "../database/index-file.ts";
import { partsOfPath, stageName } from "../io/on-disk-names.ts";
import { isStored, setStored } from "../staging/block-bitmap.ts";
import type { DiskRequest, OlderFile } from "../disk-requests.ts";
import type { DeltaCandidate } from "../disk-results.ts";
import { loadSources, openCandidate, type ReusedImage, type SourceImage } from "./reuse-local-files.ts";

/** Maximum number of files per image that are searched for shifted blocks. The first ones in index order are chosen. */
const FILES_MAX = 16;
/** Largest file that is searched, in blocks. That is 8 GiB, whose weak checksums take 2 MiB. */
const FILE_BLOCKS_MAX = 262_144;
/**
 * Work between checkpoints, at which other routines may run: offsets scanned in one call (a few milliseconds), and
 * blocks copied.
 */
const OFFSETS_PER_CALL = 1024 * 1024;
const BLOCKS_PER_CHECKPOINT = 64;
/**
 * Number of samples per `sampledAfterBytes` of the old file. A shifted region shorter than the gap between two samples
 * may be missed.
 */
const SAMPLES = 4;
/**
 * The gap between samples grows to the distance since the last match divided by this, so a miss adds little to the data
 * that is fetched anyway.
 */
const SAMPLE_GAP_DIVISOR = 16;
/**
 * The search gives up after this many bytes without a match, or after `FALSE_MATCHES_MAX` checksum matches whose hash was
 * wrong.
 */
const UNMATCHED_BYTES_MAX = 256 * 1024 * 1024;
const FALSE_MATCHES_MAX = 1_000;

/** Returns the large incomplete files of a stage that have an older version to search for shifted blocks. */
export function* findDeltaCandidates(
  db: RootName,
  index: PackedIndex,
  images: readonly SourceImage[],
  stored: Uint8Array,
  bytesMin: number,
): StorageRoutine<readonly DeltaCandidate[]> {
  const incomplete: number[] = [];
  for (let entry = 0; entry < index.entryCount && incomplete.length < FILES_MAX; entry++) {
    const [first, end] = [firstBlockOf(index, entry), firstBlockOf(index, entry + 1)];
    if (sizeOf(index, entry) < bytesMin || end === first || end - first > FILE_BLOCKS_MAX) continue;
    let bytes = 0;
    for (let block = first; block < end && bytes < bytesMin; block++)
      if (!isStored(stored, block)) bytes += index.blockBytes;
    if (bytes >= bytesMin) incomplete.push(entry);
  }
  if (incomplete.length === 0) return [];
  const sources = yield* loadSources(db, index, images);
  return incomplete.flatMap((entry) => {
    const older = chooseOlderFile(index, entry, sources, bytesMin);
    return older === null ? [] : [{ block: firstBlockOf(index, entry), older }];
  });
}

/**
 * Chooses the older version of a file: the file at the same path, or else a similarly named file that the newest source
 * image had in the same directory and the new image does not.
 */
function chooseOlderFile(
  index: PackedIndex,
  entry: number,
  sources: readonly ReusedImage[],
  bytesMin: number,
): OlderFile | null {
  const path = pathOf(index, entry);
  const same = sources.find((source) => findFile(source.index, path) >= 0);
  if (same !== undefined) return { path: same.path, image: same.index.image, file: path };
  const [newest] = sources;
  if (newest === undefined) return null;
  const start = path.lastIndexOf("/") + 1;
  let file: ByteString | null = null;
  let most = (path.length - start) / 2; // At least half of the name must match.
  for (let at = 0; at < newest.index.entryCount; at++) {
    if (sizeOf(newest.index, at) < bytesMin) continue;
    const other = pathOf(newest.index, at);
    if (other.lastIndexOf("/") + 1 !== start || !other.startsWith(path.slice(0, start))) continue;
    const similarity = commonAffixLength(path.slice(start), other.slice(start));
    if (similarity < most || findFile(index, other) >= 0) continue;
    file = other;
    most = similarity;
  }
  return file === null ? null : { path: newest.path, image: newest.index.image, file };
}

/** Returns the combined length of the common prefix and the common suffix of two names. */
function commonAffixLength(name: string, other: string): number {
  const most = Math.min(name.length, other.length);
  let first = 0;
  while (first < most && name[first] === other[first]) first++;
  let last = 0;
  while (last < most - first && name.at(-1 - last) === other.at(-1 - last)) last++;
  return first + last;
}

type BlockSearch = {
  readonly index: PackedIndex;
  readonly entry: number;
  readonly sums: Uint8Array;
  /** Bitmap of the file's blocks that we are still searching for. A block's bit is cleared when it is found. */
  readonly wanted: Uint8Array;
  readonly found: Uint8Array;
  readonly sampledAfterBytes: number;
};

/**
 * Searches the older file and copies the matching blocks into the stage. Returns a bitmap of them, which is empty if
 * the older file cannot be read.
 */
export function* findShiftedBlocks(
  db: RootName,
  request: DiskRequest<"find_moved">,
): StorageRoutine<Uint8Array> {
  const { place, stage, older, sums, sampledAfterBytes } = request;
  const index = yield* loadIndex(db, request.image);
  const { entry } = locateBlock(index, request.block);
  const wanted = request.wanted.slice();
  const found = new Uint8Array(wanted.length);
  const search: BlockSearch = { index, entry, sums, wanted, found, sampledAfterBytes };
  const path = pathOf(index, entry);
  const [source] = yield* loadSources(db, index, [older]);
  const from = source === undefined ? -1 : findFile(source.index, older.file);
  if (source === undefined || from < 0) return search.found;
  yield* usingBase(place, (base) =>
    using(orElse(null, openCandidate(base, source, from)), function* (old) {
      if (old === null) return;
      yield* usingPath(base, [stageName(nameOf(place.path), stage)], (dir) =>
        usingParentDirectory(dir, partsOfPath(path), (directory, name) =>
          using(openOrCreate(directory, name, false), (into) => searchFile(old, into, search)),
        ),
      );
    }),
  );
  return search.found;
}

function* searchFile(old: Handle, into: Handle, search: BlockSearch): StorageRoutine<void> {
  const { index, entry, sums, wanted, sampledAfterBytes } = search;
  const { blockBytes } = index;
  const { size } = yield* stat(old);
  const count = firstBlockOf(index, entry + 1) - firstBlockOf(index, entry);
  let first = 0;
  while (first < count && !isStored(wanted, first)) first++;
  // Start searching the older file at the offset of the first missing block, because the blocks before it have not
  // moved.
  let at = first * blockBytes;
  let foundAt = at;
  let sampledFrom = at + sampledAfterBytes;
  const strideMin = Math.max(2 * blockBytes, Math.floor(sampledAfterBytes / SAMPLES));
  let searchedTo = at;
  let falseMatches = 0;
  while (at + blockBytes <= size && at - foundAt < UNMATCHED_BYTES_MAX && falseMatches < FALSE_MATCHES_MAX) {
    yield* checkpoint();
    const isSample = at >= sampledFrom;
    // A sample only needs to try `blockBytes` consecutive offsets: if it lies within data that has moved, one of them
    // is the start of a block.
    const most = isSample ? blockBytes : Math.min(OFFSETS_PER_CALL, sampledFrom - at);
    const length = Math.min(most, size - blockBytes - at + 1);
    const call = { handle: old, offset: at, length, blockBytes, sums, wanted };
    const match = yield* orElse(undefined, findBlock(call));
    if (match === undefined) return; // The old file cannot be read.
    if (match === null) {
      searchedTo = at + length;
      const stride = Math.max(strideMin, Math.floor((at - foundAt) / SAMPLE_GAP_DIVISOR));
      // When skipping ahead, never skip the end of the file, because only a little matching data may follow a long
      // insertion or deletion.
      at = isSample ? Math.max(searchedTo, Math.min(at + stride, size - 2 * blockBytes + 1)) : searchedTo;
      continue;
    }
    if (isSample) {
      // A sample found a block, so go back and search the bytes that we skipped, because the moved data may start
      // there.
      at = Math.max(sampledFrom, searchedTo);
      sampledFrom = match.offset + 1;
      continue;
    }
    const end = yield* copyFrom(old, into, search, match.block, match.offset);
    const isFound = end > match.offset;
    at = isFound ? end : match.offset + 1;
    if (isFound) [foundAt, sampledFrom] = [end, end + sampledAfterBytes];
    else falseMatches += 1;
  }
  // The last block is usually too short for the rolling search, so compare it directly with the end of the old file.
  const { length } = locateBlock(index, firstBlockOf(index, entry) + count - 1);
  if (size >= length) yield* copyFrom(old, into, search, count - 1, size - length);
}

/**
 * Copies a run of wanted blocks that are also consecutive in the old file. Returns the old file's offset just after the
 * last block that matched.
 */
function* copyFrom(
  old: Handle,
  into: Handle,
  { index, entry, wanted, found }: BlockSearch,
  from: number,
  start: number,
): StorageRoutine<number> {
  const first = firstBlockOf(index, entry);
  const end = firstBlockOf(index, entry + 1);
  let offset = start;
  let last = start;
  for (let block = first + from; block < end; block++) {
    const { offset: to, length } = locateBlock(index, block);
    if (isStored(wanted, block - first)) {
      const bytes = yield* orElse(null, read(old, offset, length));
      if (bytes === null || bytes.length < length) break;
      if (!sameHash(yield* digest(index.hashName, bytes), 0, index.hashes, block)) break;
      yield* writeVerifiedRanges(into, [{ offset: to, bytes }]);
      setStored(found, block - first);
      clear(wanted, block - first);
      last = offset + length;
    }
    offset += length;
    if (block % BLOCKS_PER_CHECKPOINT === 0) yield* checkpoint();
  }
  return last;
}

function clear(bits: Uint8Array, at: number): void {
  bits[at >> 3] = (bits[at >> 3] ?? 0) & ~(1 << (at & 7));
}

export function* checksumCommittedFile(
  db: RootName,
  { place, image, block }: DiskRequest<"sum_blocks">,
): StorageRoutine<Uint8Array> {
  const index = yield* loadIndex(db, image);
  if (block >= index.blockCount) throw new FsFailure("io", "sum_blocks", "no such block");
  const { entry, offset } = locateBlock(index, block);
  const length = Math.min(CHECKSUMS_PER_RESPONSE * index.blockBytes, sizeOf(index, entry) - offset);
  const parts = partsOfPath(pathOf(index, entry));
  return yield* usingTree(place, null, (tree) =>
    usingFileAt(tree, parts, (file) => checksumRange(file, offset, length, index.blockBytes)),
  );
}

export function* checksumSourceFile(request: DiskRequest<"sum_source">): StorageRoutine<Uint8Array> {
  const { file, offset, length } = request;
  return yield* usingFileAt(yield* root(request.root), partsOfPath(file), (handle) =>
    checksumRange(handle, offset, length, BLOCK_BYTES),
  );
}

function* checksumRange(
  file: Handle,
  offset: number,
  length: number,
  blockBytes: number,
): StorageRoutine<Uint8Array> {
  const sums = new Uint8Array(Math.ceil(length / blockBytes) * WEAK_CHECKSUM_BYTES);
  const chunkBytes = BLOCKS_PER_CHECKPOINT * blockBytes;
  for (let at = 0; at < length; at += chunkBytes) {
    if (at > 0) yield* checkpoint();
    const piece = Math.min(chunkBytes, length - at);
    sums.set(yield* sumBlocks(file, offset + at, piece, blockBytes), (at / blockBytes) * WEAK_CHECKSUM_BYTES);
  }
  return sums;
}
