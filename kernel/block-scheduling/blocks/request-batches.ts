/**
 * Builds one request around the block that the scheduler has chosen: a delta batch, a long piece, or runs of adjacent
 * blocks.
 */
import { assert } from "../../core/base/assert.ts";
import { locateBlock } from "../../core/index/accessors.ts";
import type { PackedIndex } from "../../core/index/packed.ts";
import {
  BLOCKS_PER_REQUEST_MAX,
  BLOCKS_RESPONSE_BYTES_MAX,
  CREDIT_UNIT_BYTES,
  LONG_RESPONSE_BYTES_MAX,
} from "../../core/wire/limits.ts";
import { startDeltaBatch } from "../deltas/delta-batch.ts";
import { isDeltaCandidate, suppliesDeltas } from "../deltas/delta-policy.ts";
import { type Download, type DownloadContext, type DownloadOutput, slotOf } from "../download-state.ts";
import { longPieceBlocksOf, longPieceUnitsOf } from "../sources/image-shares.ts";
import { requestsWholePieces } from "../sources/request-sizing.ts";
import type { DownloadSource } from "../sources/source-selection.ts";
import { type BlockSlots, isWanted } from "./block-states.ts";
import { buildBlockRequest, markSlotRequested, requestSlots } from "./block-transfer.ts";

/** Blocks up to this size count as small, and one request may carry more of them than of full-size blocks. */
const SMALL_BLOCK_BYTES = CREDIT_UNIT_BYTES / 2;
/** Maximum number of consecutive unavailable blocks that a run in a long request may skip. */
const RUN_GAP_SLOTS_MAX = 32;
/** A request for less than this fraction of a long piece takes further pieces, because a message has a fixed cost. */
const PIECE_FRACTION_MIN = 1 / 8;

type BatchOptions = {
  readonly source: DownloadSource;
  /** Number of full-size blocks that the request may contain. */
  readonly batchSize: number;
  readonly isAvailable: (block: number) => boolean;
  /**
   * Returns the piece that a block belongs to. A run of adjacent blocks never crosses a piece boundary. Absent if
   * pieces do not apply.
   */
  readonly pieceOf?: (block: number) => number;
  /** Returns the slot of another block to add to the same request, or null if there is none. */
  readonly nextSlot: () => number | null;
};

/**
 * Requests the chosen block together with its adjacent blocks, and adds further runs of blocks until the batch is full.
 */
export function buildBatch(
  download: Download,
  slots: BlockSlots,
  chosen: number,
  { source, batchSize, isAvailable, pieceOf, nextSlot }: BatchOptions,
  view: DownloadContext,
): readonly DownloadOutput[] {
  const { index, blocks } = download;
  assert(index !== null, "blocks are only requested once the index is loaded");
  const hasDeltas = suppliesDeltas(download, source.holder, view);
  if (hasDeltas && isDeltaCandidate(download, chosen)) {
    const isShared = (source.part?.parts ?? 1) > 1;
    const mayExtend = (first: number, slot: number): boolean =>
      isAvailable(blocks[slot] ?? 0) &&
      (!isShared || pieceOf?.(blocks[slot] ?? 0) === pieceOf?.(blocks[first] ?? 0));
    return startDeltaBatch(download, chosen, source, { mayExtend, nextSlot }, view);
  }
  if (source.needsSingleRequests || !view.supportsBatches(source.holder))
    return [requestSlots(download, slots, [chosen], source, view)];
  const isOpen = (slot: number): boolean =>
    isWanted(slots, slot) &&
    !(hasDeltas && isDeltaCandidate(download, slot)) &&
    isAvailable(blocks[slot] ?? 0);
  if (requestsWholePieces(download) && batchSize >= longPieceUnitsOf(index)) {
    const piece = gatherLongPiece(download, index, slots, chosen, { source, nextSlot, isOpen }, view);
    return [buildBlockRequest(download, piece, source, view)];
  }
  const lengthOf = (slot: number): number => locateBlock(index, blocks[slot] ?? 0).length;
  const isLong = batchSize * CREDIT_UNIT_BYTES > BLOCKS_RESPONSE_BYTES_MAX;
  const countMax = isLong ? view.longRequestCountOf(source.holder) : BLOCKS_PER_REQUEST_MAX;
  // Runs start at a multiple of this, so that they leave few short gaps between them.
  const alignment = lengthOf(chosen) <= SMALL_BLOCK_BYTES ? countMax : batchSize;
  const blocksMax = isLong ? countMax : alignment;
  // A long run skips short gaps, such as duplicate files, because nearby files tend to compress well together.
  const gapMax = isLong ? RUN_GAP_SLOTS_MAX : 0;
  const batch: number[] = [];
  let bytesLeft = Math.max(BLOCKS_RESPONSE_BYTES_MAX, batchSize * CREDIT_UNIT_BYTES);
  for (let next: number | null = chosen; next !== null && bytesLeft >= lengthOf(next); ) {
    const piece = pieceOf?.(blocks[next] ?? 0);
    const isInRun = (slot: number): boolean => isOpen(slot) && pieceOf?.(blocks[slot] ?? 0) === piece;
    const before = batch.length;
    let first = next;
    const boundary = next - (next % alignment);
    for (let slot = next - 1; slot >= boundary && first - slot <= gapMax + 1; slot--)
      if (isInRun(slot)) first = slot;
    for (
      let slot = first, end = first;
      batch.length < blocksMax && slot < slots.count && slot - end <= gapMax;
      slot++
    ) {
      if (!isInRun(slot)) continue;
      if (lengthOf(slot) > bytesLeft) break;
      bytesLeft -= lengthOf(slot);
      markSlotRequested(download, slots, slot, source, false);
      batch.push(slot);
      end = slot + 1;
    }
    next = batch.length > before && batch.length < blocksMax ? nextSlot() : null;
  }
  return [buildBlockRequest(download, batch, source, view)];
}

/**
 * Marks the open blocks in the long piece of the chosen block as requested, and returns their slots. The result depends
 * on the piece and not on the chosen block, so that other servers request the same blocks.
 */
function gatherLongPiece(
  download: Download,
  index: PackedIndex,
  slots: BlockSlots,
  chosen: number,
  {
    source,
    nextSlot,
    isOpen,
  }: Pick<BatchOptions, "source" | "nextSlot"> & { readonly isOpen: (slot: number) => boolean },
  view: DownloadContext,
): readonly number[] {
  const pieceBlocks = longPieceBlocksOf(index);
  const countMax = view.longRequestCountOf(source.holder);
  const bytesMax = view.supportsLongResponses(source.holder)
    ? LONG_RESPONSE_BYTES_MAX
    : BLOCKS_RESPONSE_BYTES_MAX;
  const batch: number[] = [];
  let bytes = 0;
  for (let next: number | null = chosen; next !== null && isOpen(next); ) {
    const first = Math.floor((download.blocks[next] ?? 0) / pieceBlocks) * pieceBlocks;
    for (let block = first; block < first + pieceBlocks; block++) {
      const slot = slotOf(download, block);
      if (slot === null || !isOpen(slot)) continue;
      bytes += locateBlock(index, block).length;
      if (batch.length > 0 && (bytes > bytesMax || batch.length >= countMax)) return batch;
      markSlotRequested(download, slots, slot, source, false);
      batch.push(slot);
    }
    next = batch.length < pieceBlocks * PIECE_FRACTION_MIN ? nextSlot() : null;
  }
  return batch;
}
