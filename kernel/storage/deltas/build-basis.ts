/**
 * Builds the basis for block deltas: selects the data of the old version that the new version no longer contains, and
 * computes its anchors.
 *
 * Only changed, removed and outgoing files are candidates, and only those of their blocks that the stage has not reused. The
 * basis is limited to `bytesMax`, so its cost does not depend on the size of the image. The table takes 1 % of that.
 *
 * If there is more data, long extents are thinned out to evenly spaced windows. A block that is found in a window locates
 * the blocks around it. A sample is thinned out in the same way.
 */
import type { ByteString } from "../../core/base/text.ts";
import {
  anchorKeyOf,
  FINGERPRINTED_BYTES,
  fingerprintAt,
  SEGMENT_BYTES,
  selectAnchor,
} from "../../core/delta/anchors.ts";
import type { Basis } from "../../core/delta/basis.ts";
import { RANGE_UNIT_BYTES, SUMMARISED_BYTES_MAX } from "../../core/delta/ranges.ts";
import { findFile, firstBlockOf, pathOf, sizeOf } from "../../core/index/accessors.ts";
import { buildBlockTable, findEqualBlock } from "../../core/index/blocks/block-table.ts";
import { type PackedIndex, BLOCK_BYTES } from "../../core/index/packed.ts";
import { readManifest } from "../../core/index/retain-manifest.ts";
import { findCommonRanges, type IndexRange } from "../../core/index/trees/common-ranges.ts";
import { loadCachedIndex } from "../database/index-file.ts";
import type { DiskRequest } from "../disk-requests.ts";
import { usingBase } from "../io/base-directory.ts";
import type { RootName, StorageRoutine } from "../io/syscall-types.ts";
import { checkpoint } from "../io/syscalls.ts";
import { loadSources } from "../reuse/reuse-local-files.ts";
import { isStored } from "../staging/block-bitmap.ts";
import { type OldTree, readOld, usingOldTree } from "./old-tree.ts";

/** Maximum number of extents from changed files, and again from removed files. Each extent holds a path in memory. */
const EXTENTS_MAX = 16_384;
/** Size of one read, which is a multiple of `SEGMENT_BYTES`. */
const READ_BYTES = 256 * 1024;
/** Work between checkpoints, in segments. Each read counts as `SEGMENTS_PER_READ` more. */
const SEGMENTS_PER_CHECKPOINT = 2_048;
const SEGMENTS_PER_READ = 16;
/** A window always contains one whole block of the new version, whatever its alignment. */
const WINDOW_BYTES = 2 * BLOCK_BYTES;
/** A sample keeps one in this many windows. It is used only if it shrinks the basis by `SAMPLE_GAIN_MIN`. */
const SAMPLE_STRIDE = 16;
const SAMPLE_GAIN_MIN = 4;
/** With more space between the windows, a batch of blocks could miss them all. */
const STRIDE_MAX = SUMMARISED_BYTES_MAX / WINDOW_BYTES;

type Extent = { readonly file: ByteString; readonly offset: number; length: number };

export function* buildBasis(db: RootName, request: DiskRequest<"build_basis">): StorageRoutine<Basis> {
  const index = yield* loadCachedIndex(db, request.image);
  const [older] = yield* loadSources(db, index, [request.older]);
  const { changed, removed } =
    older?.index.blockBytes !== BLOCK_BYTES
      ? { changed: [], removed: [] }
      : findUnusedExtents(older.index, index, request.stored);
  // Removed files get at least half of the limit. Without anchors, a changed file can still be searched by its path.
  const { bytesMax } = request;
  const all = [...changed, ...removed];
  const isSample =
    request.maySample === true &&
    bytesOf(thinOut(all, SAMPLE_STRIDE)) * SAMPLE_GAIN_MIN <= Math.min(bytesMax, bytesOf(all));
  const stride = isSample ? SAMPLE_STRIDE : 1;
  const fromRemoved = fit(removed, Math.max(bytesMax / 2, bytesMax - bytesOf(changed)), stride);
  const fromChanged = fit(changed, bytesMax - bytesOf(fromRemoved.extents), stride);
  const extents = [...fromChanged.extents, ...fromRemoved.extents];
  const anchors = yield* usingBase(request.place, (base) =>
    usingOldTree(base, request.older.path, (tree) => computeAnchors(tree, extents)),
  );
  return {
    files: extents.map(({ file }) => file),
    offsets: extents.map(({ offset }) => offset),
    ...anchors,
    isPartial: changed.length >= EXTENTS_MAX || fromChanged.isTruncated,
    isSparse: bytesOf(extents) < bytesOf(all),
    isSample,
  };
}

/** Returns the runs of old blocks that the stage does not have, in files that still exist and in files that do not. */
function findUnusedExtents(
  old: PackedIndex,
  index: PackedIndex,
  stored: Uint8Array,
): { readonly changed: readonly Extent[]; readonly removed: readonly Extent[] } {
  const oldEntries: IndexRange[] = [];
  const newBlocks: IndexRange[] = [];
  let [oldEnd, newEnd] = [0, 0];
  const last = { before: old.entryCount, after: index.entryCount, count: 0 };
  for (const { before, after, count } of [...findCommonRanges(old, index), last]) {
    oldEntries.push({ first: oldEnd, end: before });
    newBlocks.push({ first: firstBlockOf(index, newEnd), end: firstBlockOf(index, after) });
    [oldEnd, newEnd] = [before + count, after + count];
  }
  const table = buildBlockTable(index, newBlocks);
  const isReused = (block: number): boolean => {
    const equal = findEqualBlock(table, index, old, block);
    return equal >= 0 && isStored(stored, equal);
  };
  const changed: Extent[] = [];
  const removed: Extent[] = [];
  for (const { first, end } of oldEntries)
    for (let entry = first; entry < end; entry++) {
      if (sizeOf(old, entry) < RANGE_UNIT_BYTES) continue;
      const file = pathOf(old, entry);
      appendExtents(findFile(index, file) >= 0 ? changed : removed, old, entry, file, isReused);
    }
  // An interim image still has the files that its new assets replace.
  for (const file of readManifest(index)?.outgoing ?? []) {
    const entry = findFile(old, file);
    if (entry >= 0 && sizeOf(old, entry) >= RANGE_UNIT_BYTES)
      appendExtents(removed, old, entry, file, isReused);
  }
  return { changed, removed };
}

function appendExtents(
  extents: Extent[],
  old: PackedIndex,
  entry: number,
  file: ByteString,
  isReused: (block: number) => boolean,
): void {
  const size = sizeOf(old, entry);
  let open: Extent | null = null;
  for (let block = firstBlockOf(old, entry), offset = 0; offset < size; block++, offset += old.blockBytes) {
    const length = Math.min(old.blockBytes, size - offset);
    if (isReused(block)) open = null;
    else if (open !== null) open.length += length;
    else if (extents.length < EXTENTS_MAX) extents.push((open = { file, offset, length }));
    else return;
  }
}

function bytesOf(extents: readonly Extent[]): number {
  return extents.reduce((sum, { length }) => sum + length, 0);
}

/** Reduces the extents to `bytesMax` by thinning them out with at least this stride, and truncates them if that fails. */
function fit(
  all: readonly Extent[],
  bytesMax: number,
  stride: number,
): { readonly extents: readonly Extent[]; readonly isTruncated: boolean } {
  const extents = thinOut(all, stride);
  const isTruncated = bytesOf(extents) > bytesMax;
  if (isTruncated && stride < STRIDE_MAX) return fit(all, bytesMax, 2 * stride);
  return { extents: truncate(extents, bytesMax), isTruncated };
}

/** Keeps the first of every `stride` windows in each extent. */
function thinOut(extents: readonly Extent[], stride: number): readonly Extent[] {
  if (stride === 1) return extents;
  const windows: Extent[] = [];
  for (const { file, offset, length } of extents)
    for (let at = 0; at < length; at += stride * WINDOW_BYTES)
      windows.push({ file, offset: offset + at, length: Math.min(WINDOW_BYTES, length - at) });
  return windows;
}

/** Returns the first `bytesMax` bytes of the extents. */
function truncate(extents: readonly Extent[], bytesMax: number): readonly Extent[] {
  const kept: Extent[] = [];
  let left = Math.floor(bytesMax);
  for (const extent of extents) {
    if (left <= 0) break;
    kept.push({ ...extent, length: Math.min(extent.length, left) });
    left -= extent.length;
  }
  return kept;
}

function* computeAnchors(
  tree: OldTree,
  extents: readonly Extent[],
): StorageRoutine<Pick<Basis, "firstSegments" | "keys" | "positions">> {
  const count = extents.reduce((sum, { length }) => sum + Math.ceil(length / SEGMENT_BYTES), 0);
  const keys = new Float64Array(count);
  const positions = new Uint16Array(count);
  const firstSegments: number[] = [];
  let [segment, keyCount, work] = [0, 0, 0];
  for (const { file, offset, length } of extents) {
    firstSegments.push(segment);
    for (let at = 0; at < length; at += READ_BYTES) {
      const piece = Math.min(READ_BYTES, length - at);
      // The fingerprints of the first segment reach back into the preceding bytes.
      const lead = Math.min(offset + at, FINGERPRINTED_BYTES);
      const bytes = yield* readOld(tree, file, offset + at - lead, lead + piece);
      for (let start = lead; start < lead + piece; start += SEGMENT_BYTES, segment++, work++) {
        const first = Math.max(start + 1, FINGERPRINTED_BYTES);
        const last = Math.min(start + SEGMENT_BYTES, bytes.length);
        if (last < first) continue;
        const position = selectAnchor(bytes, first, last);
        positions[segment] = position - start;
        keys[keyCount++] = anchorKeyOf(fingerprintAt(bytes, position), segment);
      }
      work += SEGMENTS_PER_READ;
      if (work < SEGMENTS_PER_CHECKPOINT) continue;
      work = 0;
      yield* checkpoint();
    }
  }
  return { firstSegments, keys: keys.slice(0, keyCount).sort((a, b) => a - b), positions };
}
