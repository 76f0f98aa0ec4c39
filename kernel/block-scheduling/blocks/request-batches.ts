/**
 * Builds and sends one request around the block that the scheduler has chosen: a delta batch, a long piece, runs of
 * adjacent blocks, or the next blocks of a slice.
 */
import { locateBlock } from "../../core/index/accessors.ts";
import {
  BLOCKS_PER_REQUEST_MAX,
  BLOCKS_RESPONSE_BYTES_MAX,
  CREDIT_UNIT_BYTES,
  LONG_RESPONSE_BYTES_MAX,
  BLOCKS_PER_LONG_REQUEST_MAX,
} from "../../core/wire/limits.ts";
import { startDeltaBatch, type BatchCandidates } from "../deltas/delta-batch.ts";
import { isDeltaCandidate, suppliesDeltas } from "../deltas/delta-policy.ts";
import { type DownloadContext, slotOf, type FetchingDownload } from "../download-state.ts";
import { longPieceBlocksOf, longPieceUnitsOf } from "../sources/image-shares.ts";
import { requestsWholePieces, longRequestBlocksOf } from "../sources/request-sizing.ts";
import type { DownloadSource } from "../sources/source-selection.ts";
import { isWanted, markRequested, nextWanted, sliceOf, wantedAfter } from "./block-states.ts";
import { sendBlockRequest } from "./block-transfer.ts";
import { MASK_WHOLE } from "../../core/wire/packets/packet-codec.ts";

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
export function requestBatch(
  download: FetchingDownload,
  chosen: number,
  { source, batchSize, isAvailable, pieceOf, nextSlot }: BatchOptions,
  view: DownloadContext,
): void {
  const { index, blocks, slots } = download;
  const hasDeltas = suppliesDeltas(download, source.holder, view);
  if (hasDeltas && isDeltaCandidate(download, chosen)) {
    const isShared = (source.part?.parts ?? 1) > 1;
    const mayExtend = (first: number, slot: number): boolean =>
      isAvailable(blocks[slot] ?? 0) &&
      (!isShared || pieceOf?.(blocks[slot] ?? 0) === pieceOf?.(blocks[first] ?? 0));
    return startDeltaBatch(download, chosen, source, { mayExtend, nextSlot }, view);
  }
  if (!acceptsBatches(source, view)) return requestSingleBlock(download, chosen, source, view);
  const isOpen = (slot: number): boolean =>
    isWanted(slots, slot) &&
    !(hasDeltas && isDeltaCandidate(download, slot)) &&
    isAvailable(blocks[slot] ?? 0);
  if (requestsWholePieces(download) && batchSize >= longPieceUnitsOf(index)) {
    const piece = gatherLongPiece(download, chosen, { source, nextSlot }, isOpen, view);
    return sendBlockRequest(download, piece, source, view);
  }
  const lengthOf = (slot: number): number => locateBlock(index, blocks[slot] ?? 0).length;
  const isLong = batchSize * CREDIT_UNIT_BYTES > BLOCKS_RESPONSE_BYTES_MAX;
  const countMax = isLong ? longRequestCountOf(source, view) : BLOCKS_PER_REQUEST_MAX;
  // Runs start at a multiple of this, so that they leave few short gaps between them.
  const alignment = lengthOf(chosen) <= SMALL_BLOCK_BYTES ? countMax : batchSize;
  const blocksMax = isLong ? countMax : alignment;
  // A long run skips short gaps, such as duplicate files, because nearby files tend to compress well together.
  const gapMax = isLong ? RUN_GAP_SLOTS_MAX : 0;
  const batch: number[] = [];
  let bytesLeft = Math.max(BLOCKS_RESPONSE_BYTES_MAX, index.blockBytes, batchSize * CREDIT_UNIT_BYTES);
  for (let next: number | null = chosen; next !== null && bytesLeft >= lengthOf(next);) {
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
      const length = lengthOf(slot);
      if (length > bytesLeft) break;
      bytesLeft -= length;
      markRequested(slots, slot, source.holder, length);
      batch.push(slot);
      end = slot + 1;
    }
    next = batch.length > before && batch.length < blocksMax ? nextSlot() : null;
  }
  sendBlockRequest(download, batch, source, view);
}

/**
 * Marks the open blocks in the long piece of the chosen block as requested, and returns their slots. The result depends
 * on the piece and not on the chosen block, so that other servers request the same blocks.
 */
function gatherLongPiece(
  download: FetchingDownload,
  chosen: number,
  { source, nextSlot }: Pick<BatchOptions, "source" | "nextSlot">,
  isOpen: (slot: number) => boolean,
  view: DownloadContext,
): readonly number[] {
  const { index, slots } = download;
  const pieceBlocks = longPieceBlocksOf(index);
  const countMax = longRequestCountOf(source, view);
  const bytesMax = view.supports(source.holder, "long-answers")
    ? LONG_RESPONSE_BYTES_MAX
    : BLOCKS_RESPONSE_BYTES_MAX;
  const batch: number[] = [];
  let bytes = 0;
  for (let next: number | null = chosen; next !== null && isOpen(next);) {
    const first = Math.floor((download.blocks[next] ?? 0) / pieceBlocks) * pieceBlocks;
    for (let block = first; block < first + pieceBlocks; block++) {
      const slot = slotOf(download, block);
      if (slot === null || !isOpen(slot)) continue;
      const { length } = locateBlock(index, block);
      bytes += length;
      if (batch.length > 0 && (bytes > bytesMax || batch.length >= countMax)) return batch;
      markRequested(slots, slot, source.holder, length);
      batch.push(slot);
    }
    next = batch.length < pieceBlocks * PIECE_FRACTION_MIN ? nextSlot() : null;
  }
  return batch;
}

/** Requests the block in slot `first`, batched with the wanted blocks that follow it in its slice, up to `bytesMax`. */
export function requestSliceBatch(
  download: FetchingDownload,
  first: number,
  source: DownloadSource,
  bytesMax: number,
  view: DownloadContext,
): void {
  const { index, blocks, slots } = download;
  const { holder, window, inflight } = source;
  if (isDeltaCandidate(download, first) && suppliesDeltas(download, holder, view))
    return startDeltaBatch(download, first, source, deltaCandidatesOf(download, source, first), view);
  if (!acceptsBatches(source, view)) return requestSingleBlock(download, first, source, view);
  const lengthOf = (slot: number): number => locateBlock(index, blocks[slot] ?? 0).length;
  const long = longRequestBlocksOf(download, source, view);
  const usual = Math.min((window - inflight) * CREDIT_UNIT_BYTES, BLOCKS_RESPONSE_BYTES_MAX);
  // A long multi-block request may exceed the free part of the source's window. Otherwise a request could never be
  // larger than the response that freed that part.
  let bytesLeft =
    Math.min(bytesMax, Math.max(usual, Math.min(long, window) * CREDIT_UNIT_BYTES)) - lengthOf(first);
  const isLong = long * CREDIT_UNIT_BYTES > BLOCKS_RESPONSE_BYTES_MAX;
  const countMax = isLong ? longRequestCountOf(source, view) : BLOCKS_PER_REQUEST_MAX;
  const batch = [first];
  for (let next = wantedAfter(slots, first); next !== null; next = wantedAfter(slots, next)) {
    bytesLeft -= lengthOf(next);
    if (bytesLeft < 0 || batch.length >= countMax) break;
    if (isDeltaCandidate(download, next) && suppliesDeltas(download, holder, view)) break;
    batch.push(next);
  }
  if (batch.length === 1) return requestSingleBlock(download, first, source, view);
  for (const slot of batch) markRequested(slots, slot, holder, lengthOf(slot));
  sendBlockRequest(download, batch, source, view);
}

/** Lets a delta batch span all slices if its source has the whole image, because each batch costs several round trips. */
function deltaCandidatesOf(
  download: FetchingDownload,
  { mask }: DownloadSource,
  first: number,
): BatchCandidates {
  const { slots } = download;
  const isComplete = mask === MASK_WHOLE;
  const heads = (): readonly (number | null)[] =>
    (isComplete ? slots.order : [sliceOf(first)]).map((each) => nextWanted(slots, each));
  return {
    mayExtend: () => isComplete,
    nextSlot: () => heads().find((slot) => slot !== null && isDeltaCandidate(download, slot)) ?? null,
  };
}

/** Requests one block. With a request of its own, it counts as a full-size block in flight. */
export function requestSingleBlock(
  download: FetchingDownload,
  slot: number,
  source: DownloadSource,
  view: DownloadContext,
): void {
  const { length } = locateBlock(download.index, download.blocks[slot] ?? 0);
  markRequested(download.slots, slot, source.holder, Math.max(length, CREDIT_UNIT_BYTES));
  sendBlockRequest(download, [slot], source, view);
}

function acceptsBatches(source: DownloadSource, view: DownloadContext): boolean {
  return !source.needsSingleRequests && view.supports(source.holder, "many-blocks");
}

/** Returns the maximum number of blocks in a long request to the source. */
function longRequestCountOf({ holder }: DownloadSource, view: DownloadContext): number {
  return view.supports(holder, "compression") ? BLOCKS_PER_LONG_REQUEST_MAX : BLOCKS_PER_REQUEST_MAX;
}
