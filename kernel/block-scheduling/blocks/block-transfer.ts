/**
 * Block transfer: builds block requests, checks the responses against them, and writes the blocks to the stage.
 *
 * If a source supports multi-block requests, adjacent blocks are requested in one batch, so that small files cost no
 * more than their bytes. Other sources, such as 0.6.12, need one request per block.
 */
import { assert } from "../../core/base/assert.ts";
import type { DiskRequest, DiskResult } from "../../storage/disk-requests.ts";
import type { OpId } from "../../core/model/ids.ts";
import type { PackedIndex } from "../../core/index/packed.ts";
import { hashesOfBlocks, blockLocationArrays } from "../../core/index/blocks/block-batch.ts";
import { type BlockLocation, hashOfBlock, pathOf, locateBlock } from "../../core/index/accessors.ts";
import { logLine } from "../../boundary/log-events.ts";
import {
  BLOCKS_RESPONSE_BYTES_MAX,
  BLOCKS_PER_REQUEST_MAX,
  CREDIT_UNIT_BYTES,
} from "../../core/wire/limits.ts";
import { type CompressedData, compressesWell } from "../../core/wire/compression.ts";
import type { Request } from "../../core/wire/messages/message-types.ts";
import { MASK_WHOLE } from "../../core/wire/packets/packet-codec.ts";
import { printHintPath } from "../../core/index/blocks/location-hint.ts";
import { positionInShare } from "../sources/image-shares.ts";
import {
  allStored,
  markWriting,
  markRequestFailed,
  type BlockSourceId,
  markRequested,
  type BlockSlots,
  wantedAfter,
  markWriteFailed,
  markStored,
} from "./block-states.ts";
import { recordStepTime } from "../sources/neighbour-timeout.ts";
import { retractBlock, resetExhaustedNeighbours } from "../sources/neighbours.ts";
import { type DownloadSource, recordValidBlocks, recordSourceFailure } from "../sources/source-selection.ts";
import {
  recordThroughputSample,
  longRequestBlocks,
  acceptsLongRequests,
  markCompressible,
  shareLayoutOf,
} from "../sources/request-sizing.ts";
import {
  type DownloadRequestPurpose,
  type DownloadDiskPurpose,
  type Download,
  type DownloadOutput,
  type DownloadContext,
  downloadLocationOf,
  isAnnouncing,
  slotOf,
} from "../download-state.ts";
import { isDeltaCandidate, suppliesDeltas } from "../deltas/delta-policy.ts";
import { rewindCrossZoneScan } from "../sources/zones.ts";

/**
 * Lower limit for a measured response time. The kernel's clock counts whole milliseconds, but a block can arrive in
 * less than one.
 */
const RESPONSE_MS_MIN = 0.2;
/** Weight of the latest sample in the moving average of a source's response time. */
const RESPONSE_SAMPLE_WEIGHT = 0.2;

type BlockRequestPurpose = Extract<DownloadRequestPurpose, { kind: "blocks" }>;
type ReceivedBlock = { readonly block: number; readonly location: BlockLocation; readonly start: number };

/**
 * Requests the block in slot `first`, batched with the wanted blocks that follow it in its slice.
 * @param bytesMax  size limit of the batch; 0 requests the first block alone
 */
export function requestBlockBatch(
  download: Download,
  slots: BlockSlots,
  first: number,
  source: DownloadSource,
  bytesMax: number,
  view: DownloadContext,
): DownloadOutput {
  const { index } = download;
  assert(index !== null, "blocks are only requested once the index is loaded");
  const blockOf = (slot: number): number => download.blocks[slot] ?? 0;
  const { window, inflight } = source;
  const long = acceptsLongRequests(download, source, view)
    ? longRequestBlocks(download, slots, view, view.compressionRatioOf(source.holder))
    : 0;
  const usual = Math.min((window - inflight) * CREDIT_UNIT_BYTES, BLOCKS_RESPONSE_BYTES_MAX);
  // A long multi-block request may exceed the free part of the source's window. Otherwise a request could never be
  // larger than the response that made room for it.
  const batchBytesMax = Math.min(bytesMax, Math.max(usual, Math.min(long, window) * CREDIT_UNIT_BYTES));
  const batch = [first];
  let bytes = locateBlock(index, blockOf(first)).length;
  let next = batchBytesMax > 0 ? wantedAfter(slots, first) : null;
  const isLong = long * CREDIT_UNIT_BYTES > BLOCKS_RESPONSE_BYTES_MAX;
  const blocksMax = isLong ? view.longRequestCountOf(source.holder) : BLOCKS_PER_REQUEST_MAX;
  while (next !== null && batch.length < blocksMax) {
    const { length } = locateBlock(index, blockOf(next));
    if (bytes + length > batchBytesMax) break;
    if (isDeltaCandidate(download, next) && suppliesDeltas(download, source.holder, view)) break;
    batch.push(next);
    bytes += length;
    next = wantedAfter(slots, next);
  }
  return requestSlots(download, slots, batch, source, view);
}

/** Marks the given wanted slots as requested, and returns a single request for them to `source`. */
export function requestSlots(
  download: Download,
  slots: BlockSlots,
  batch: readonly number[],
  source: DownloadSource,
  view: DownloadContext,
): DownloadOutput {
  const isSingle = batch.length === 1;
  for (const slot of batch) markSlotRequested(download, slots, slot, source, isSingle);
  return buildBlockRequest(download, batch, source, view);
}

/**
 * Marks a slot as requested from a source, and adds its size to the bytes in flight.
 * @param isSingle  true if the block has its own request, in which case it counts as a full-size block
 */
export function markSlotRequested(
  { index, blocks }: Download,
  slots: BlockSlots,
  slot: number,
  { holder }: DownloadSource,
  isSingle: boolean,
): void {
  assert(index !== null, "blocks are only requested once the index is loaded");
  const { length } = locateBlock(index, blocks[slot] ?? 0);
  markRequested(slots, slot, holder, isSingle ? Math.max(length, CREDIT_UNIT_BYTES) : length);
}

/**
 * Builds the request for the given slots and charges it to the source's window. Marking the slots as requested is up to
 * the caller.
 */
export function buildBlockRequest(
  download: Download,
  batch: readonly number[],
  source: DownloadSource,
  view: DownloadContext,
): DownloadOutput {
  const { index, path } = download;
  assert(index !== null, "blocks are only requested once the index is loaded");
  const { holder } = source;
  const blocks = batch.map((slot) => download.blocks[slot] ?? 0);
  const hasOtherVersion = source.needsSingleRequests && source.mask === null;
  const isNumbered =
    blocks.length > 1 || (!source.client && !hasOtherVersion && view.supportsBatches(holder));
  const bytes = blocks.reduce((sum, block) => sum + locateBlock(index, block).length, 0);
  const creditUnits = creditUnitsOf(bytes);
  if (source.inflight === 0) source.busySince = view.now;
  source.inflight += creditUnits;
  if (!source.client) download.peerBlocksInFlight += creditUnits;
  const purpose: BlockRequestPurpose = {
    kind: "blocks",
    holder,
    blocks,
    creditUnits,
    bytes,
    isNumbered,
    sentAt: view.now,
  };
  const request: Request = isNumbered
    ? { type: "GetBlocks", image: index.image, path, blocks }
    : singleBlockRequest(index, path, blocks[0] ?? 0);
  return { kind: "ask", download, purpose, request };
}

function singleBlockRequest(index: PackedIndex, path: Download["path"], block: number): Request {
  const { entry, offset } = locateBlock(index, block);
  const hint = { path, file: printHintPath(pathOf(index, entry)), offset };
  return { type: "GetBlock", hash: hashOfBlock(index, block), hint };
}

/** Frees the capacity that a completed or failed request occupied in its source's request window. */
export function releaseWindow(download: Download, source: DownloadSource, creditUnits: number): void {
  const before = source.inflight;
  source.inflight = Math.max(0, before - creditUnits);
  if (!source.client) download.peerBlocksInFlight -= before - source.inflight;
}

function creditUnitsOf(bytes: number): number {
  return Math.max(1, Math.ceil(bytes / CREDIT_UNIT_BYTES));
}

type BlockResponse = {
  /** Bitmap of the requested blocks that the response contains. Null for a response to a single-block request. */
  readonly presentBits: Uint8Array | null;
  readonly data: Uint8Array;
  /** The data as it arrived, if it was compressed. */
  readonly stream: CompressedData | undefined;
};

/** Handles a response to a block request: writes the blocks that arrived and requeues the missing ones. */
export function handleBlockResponse(
  download: Download,
  purpose: BlockRequestPurpose,
  { presentBits, data, stream }: BlockResponse,
  view: DownloadContext,
  out: DownloadOutput[],
): void {
  const { holder, blocks, creditUnits } = purpose;
  const source = download.sources.get(holder);
  if (source !== undefined) {
    releaseWindow(download, source, creditUnits);
    const ms = Math.max(RESPONSE_MS_MIN, view.now - purpose.sentAt);
    source.responseMs += (ms - source.responseMs) * RESPONSE_SAMPLE_WEIGHT;
    source.hasResponded = true;
    recordStepTime(download, ms);
    recordThroughputSample(download.speed, source, data.length, view);
  }
  if (stream !== undefined && compressesWell(stream)) markCompressible(download);
  const { index, slots, phase } = download;
  if (index === null || slots === null || phase.kind !== "blocks") return;
  const parts: ReceivedBlock[] = [];
  const missing: number[] = [];
  let end = 0;
  for (const [at, block] of blocks.entries()) {
    if (presentBits !== null && ((presentBits[at >> 3] ?? 0) & (1 << (at & 7))) === 0) {
      missing.push(block);
      continue;
    }
    const location = locateBlock(index, block);
    parts.push({ block, location, start: end });
    end += location.length;
  }
  // Reject a response whose length differs from the expected size of its blocks. Checking hashes is not enough: a
  // signed index can list the hash of a block of the wrong size, and the stage would then never be complete.
  if (end !== data.length) {
    if (requeueBlocks(download, slots, purpose.blocks, holder) > 0)
      penaliseWrongBlock(download, holder, view, out);
    return;
  }
  if (missing.length > 0) {
    for (const block of missing) retractBlock(download.neighbours, holder, block);
    requeueBlocks(download, slots, missing, holder);
    if (source?.client === true) source.needsSingleRequests = true;
    else
      recordSourceFailure(
        download.sources,
        holder,
        view,
        source?.mask === MASK_WHOLE ? "refusal" : "not_yet",
      );
  }
  writeReceivedBlocks(download, index, slots, { holder, parts, data, stream }, out);
}

/** Requeues blocks that a source did not deliver. Returns how many of them were still assigned to that source. */
export function requeueBlocks(
  download: Download,
  slots: BlockSlots,
  blocks: readonly number[],
  holder: BlockSourceId,
): number {
  let count = 0;
  for (const block of blocks) {
    const slot = slotOf(download, block);
    if (slot !== null && markRequestFailed(slots, slot, holder)) count += 1;
    rewindScheduler(download, block);
  }
  return count;
}

type ReceivedBatch = {
  readonly holder: BlockSourceId;
  readonly parts: readonly ReceivedBlock[];
  readonly data: Uint8Array;
  readonly stream: CompressedData | undefined;
};

/**
 * Writes received blocks to the stage, skipping blocks that a resumed stage already had or that another source
 * delivered first.
 */
function writeReceivedBlocks(
  download: Download,
  index: PackedIndex,
  slots: BlockSlots,
  { holder, parts, data, stream }: ReceivedBatch,
  out: DownloadOutput[],
): void {
  const op = (download.writes + 1) as OpId;
  const ownSlots: number[] = [];
  const fresh = parts.filter(({ block }) => {
    const slot = slotOf(download, block);
    if (slot === null || !markWriting(slots, slot, op)) return false;
    ownSlots.push(slot);
    return true;
  });
  if (fresh.length === 0) return;
  download.writes += 1;
  const bytes = fresh.length === parts.length ? data : concatBlocks(fresh, data);
  const isForwarded = stream !== undefined && bytes === data && download.neighbours.all.size > 0;
  const write = { kind: "write", slots: ownSlots, op, holder, bytes: bytes.length } as const;
  const purpose: DownloadDiskPurpose = isForwarded ? { ...write, stream } : write;
  const request = buildWriteRequest(download, index, fresh, bytes);
  if (download.early === null) out.push({ kind: "disk", download, purpose, request });
  else download.early.held.push({ purpose, request });
}

function concatBlocks(parts: readonly ReceivedBlock[], data: Uint8Array): Uint8Array {
  const bytes = new Uint8Array(parts.reduce((sum, { location }) => sum + location.length, 0));
  let end = 0;
  for (const { location, start } of parts) {
    bytes.set(data.subarray(start, start + location.length), end);
    end += location.length;
  }
  return bytes;
}

function buildWriteRequest(
  download: Download,
  index: PackedIndex,
  parts: readonly ReceivedBlock[],
  bytes: Uint8Array,
): DiskRequest {
  const imageLocation = downloadLocationOf(download);
  const { image, stage } = download.pending;
  const [first] = parts;
  assert(first !== undefined, "a write request contains at least one block");
  if (parts.length === 1) {
    const { entry, offset } = first.location;
    const hash = hashOfBlock(index, first.block);
    return {
      kind: "write_block",
      place: imageLocation,
      image,
      stage,
      file: pathOf(index, entry),
      offset,
      hash,
      bytes,
    };
  }
  const hashes = hashesOfBlocks(
    index,
    parts.map(({ block }) => block),
  );
  return {
    kind: "write_blocks",
    place: imageLocation,
    stage,
    hashes,
    bytes,
    ...blockLocationArrays(index, parts),
  };
}

/** Handles the result of a block write. Returns false if the disk failed. */
export function handleWriteResult(
  download: Download,
  { slots: ownSlots, op, holder, bytes, stream }: Extract<DownloadDiskPurpose, { kind: "write" }>,
  result: DiskResult,
  view: DownloadContext,
  out: DownloadOutput[],
): boolean {
  const { slots } = download;
  if (slots === null || download.phase.kind !== "blocks") return true;
  if (!result.ok) {
    const requeued = ownSlots.filter((slot) => markWriteFailed(slots, slot, op));
    if (requeued.length === 0) return true;
    for (const slot of requeued) rewindScheduler(download, download.blocks[slot] ?? 0);
    if (result.code !== "block_hash_mismatch") return false;
    penaliseWrongBlock(download, holder, view, out);
    return true;
  }
  const blocks = recordStoredBlocks(download, slots, ownSlots, op, view, out);
  if (blocks.length === 0) return true;
  for (const block of blocks) queueDuplicateCopies(download, block);
  if (stream !== undefined && blocks.length === ownSlots.length)
    out.push({ kind: "verified_stream", image: download.pending.image, blocks, stream });
  download.fetchedBytes += bytes;
  recordValidBlocks(download.sources, holder, view.limits, creditUnitsOf(bytes));
  out.push({ kind: "moved", amount: { fetched: { bytes, blocks: blocks.length } } });
  return true;
}

/**
 * Penalises a source for a block with the wrong content. 0.6.12 serves whatever is on its disk without checking it:
 * holes during a download, and the previous version before that. So a wrong block from such a peer only means "not
 * available yet", until the peer claims to have the whole image.
 */
function penaliseWrongBlock(
  download: Download,
  holder: BlockSourceId,
  view: DownloadContext,
  out: DownloadOutput[],
): void {
  const source = download.sources.get(holder);
  const isLegacyPeer =
    source !== undefined && !source.client && !source.announces && !view.supportsBatches(holder);
  if (isLegacyPeer && source.mask !== MASK_WHOLE)
    return recordSourceFailure(download.sources, holder, view, "not_yet");
  out.push(logLine("block_refused", { path: download.path, holder }));
  recordSourceFailure(download.sources, holder, view, "lie");
}

/**
 * Marks the slots written by `op` as stored and returns their block numbers. Slots that another write has taken over
 * are skipped.
 */
export function recordStoredBlocks(
  download: Download,
  slots: BlockSlots,
  ownSlots: readonly number[],
  op: OpId,
  view: DownloadContext,
  out: DownloadOutput[],
): readonly number[] {
  const blocks: number[] = [];
  let isSliceDone = false;
  for (const slot of ownSlots) {
    const done = markStored(slots, slot, op);
    if (done === null) continue;
    isSliceDone ||= done.sliceDone;
    const block = download.blocks[slot] ?? 0;
    blocks.push(block);
    download.stored[block >> 3] = (download.stored[block >> 3] ?? 0) | (1 << (block & 7));
    download.unannounced.push(block);
  }
  if (blocks.length === 0) return blocks;
  download.lastProgressAt = view.now;
  download.idleMs = 0;
  download.arrivals += 1;
  // A block arrived, so restart the timer that runs after the download loses its source. The servers may still be able
  // to complete the image among themselves.
  if (download.sourceLostSince !== null) download.sourceLostSince = view.now;
  // Followers learn of blocks from announcements, so the next gossip round is soon enough for a slice.
  if (isSliceDone && (!isAnnouncing(download) || allStored(slots))) out.push({ kind: "progress", download });
  return blocks;
}

/** Queues a newly fetched block to be copied to the other positions in the image that have the same content. */
export function queueDuplicateCopies({ duplicates }: Download, block: number): void {
  const { rings, due } = duplicates;
  if (rings.length > 0 && rings[block] !== block) due.push(block);
}

/** Rewinds the scheduler's search positions, so that a requeued block can be requested from any source again. */
export function rewindScheduler(download: Download, block: number): void {
  const { index, neighbours, sources, crossZone } = download;
  resetExhaustedNeighbours(neighbours);
  if (index === null) return;
  rewindCrossZoneScan(crossZone, index, block);
  for (const source of sources.values())
    if (source.client && source.scanPosition > 0)
      source.scanPosition = Math.min(
        source.scanPosition,
        positionInShare(shareLayoutOf(download, index, source), block),
      );
}
