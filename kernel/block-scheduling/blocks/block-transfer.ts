/**
 * Block transfer: sends block requests, checks the responses against them, and writes the blocks to the stage.
 *
 * If a source supports multi-block requests, adjacent blocks are requested in one batch, so that small files cost no
 * more than their bytes. Other sources, such as 0.6.12, need one request per block.
 */
import { assert } from "../../core/base/assert.ts";
import type { DiskRequest } from "../../storage/disk-requests.ts";
import type { OpId } from "../../core/model/ids.ts";
import { type PackedIndex, BLOCK_BYTES } from "../../core/index/packed.ts";
import { hashesOfBlocks, blockLocationArrays } from "../../core/index/blocks/block-batch.ts";
import { type BlockLocation, hashOfBlock, pathOf, locateBlock } from "../../core/index/accessors.ts";
import { logLine } from "../../boundary/log-events.ts";
import { CREDIT_UNIT_BYTES } from "../../core/wire/limits.ts";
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
  markWriteFailed,
  markStored,
} from "./block-states.ts";
import { recordStepTime } from "../sources/neighbour-timeout.ts";
import { retractBlock, resetExhaustedNeighbours } from "../sources/neighbours.ts";
import {
  type DownloadSource,
  recordValidBlocks,
  recordSourceFailure,
  type RequestFailure,
  recordRequestFailure,
} from "../sources/source-selection.ts";
import { recordThroughputSample, markCompressible, shareLayoutOf } from "../sources/request-sizing.ts";
import {
  type DownloadRequestPurpose,
  type DownloadDiskPurpose,
  type Download,
  type DownloadContext,
  downloadLocationOf,
  isAnnouncing,
  slotOf,
  type FetchingDownload,
  hasSlots,
  isFetching,
  recordArrival,
} from "../download-state.ts";
import { rewindCrossZoneScan } from "../sources/zones.ts";
import { hasBit, setBit } from "../../core/base/bitmap.ts";
import { concatChunks } from "../../core/base/text.ts";
import type { DiskResult } from "../../storage/disk-results.ts";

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
 * Sends the request for the given slots and charges it to the source's window. Marking the slots as requested is up to
 * the caller.
 */
export function sendBlockRequest(
  download: FetchingDownload,
  batch: readonly number[],
  source: DownloadSource,
  view: DownloadContext,
): void {
  const { index, path } = download;
  const { holder } = source;
  const blocks = batch.map((slot) => download.blocks[slot] ?? 0);
  const hasOtherVersion = source.needsSingleRequests && source.mask === null;
  const bytes = blocks.reduce((sum, block) => sum + locateBlock(index, block).length, 0);
  // A client hashes a block that is requested by its hash, which is worth avoiding for a large one.
  const prefersNumber = source.client ? bytes > BLOCK_BYTES && !source.needsSingleRequests : !hasOtherVersion;
  const isNumbered = blocks.length > 1 || (prefersNumber && view.supports(holder, "many-blocks"));
  const creditUnits = creditUnitsOf(bytes);
  if (source.inflight === 0) source.busySince = view.now;
  occupyWindow(download, source, creditUnits);
  const purpose: BlockRequestPurpose = {
    kind: "blocks",
    holder,
    blocks,
    creditUnits,
    bytes,
    isNumbered,
    sentAt: view.now,
  };
  // A peer does not hash the blocks that it sends, so it would repeat a corrupt one until its next scrub.
  const wasCorrupt = !source.client && source.wrongBlocks > 0;
  const request: Request = isNumbered
    ? { type: "GetBlocks", image: index.image, path, blocks, ...(wasCorrupt && { wasCorrupt }) }
    : singleBlockRequest(index, path, blocks[0] ?? 0);
  view.out.push({ kind: "ask", download, purpose, request });
}

function singleBlockRequest(index: PackedIndex, path: Download["path"], block: number): Request {
  const { entry, offset } = locateBlock(index, block);
  const hint = { path, file: printHintPath(pathOf(index, entry)), offset };
  return { type: "GetBlock", hash: hashOfBlock(index, block), hint };
}

export function occupyWindow(download: Download, source: DownloadSource, creditUnits: number): void {
  source.inflight += creditUnits;
  if (!source.client) download.scheduler.peerBlocksInFlight += creditUnits;
}

/** Frees the capacity that a completed or failed request occupied in its source's request window. */
export function releaseWindow(download: Download, source: DownloadSource, creditUnits: number): void {
  const before = source.inflight;
  source.inflight = Math.max(0, before - creditUnits);
  if (!source.client) download.scheduler.peerBlocksInFlight -= before - source.inflight;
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
  response: BlockResponse,
  view: DownloadContext,
): void {
  const { presentBits, data, stream } = response;
  const { holder, blocks, creditUnits } = purpose;
  const source = download.sources.get(holder);
  if (source !== undefined) {
    releaseWindow(download, source, creditUnits);
    const ms = Math.max(RESPONSE_MS_MIN, view.now - purpose.sentAt);
    source.responseMs += (ms - source.responseMs) * RESPONSE_SAMPLE_WEIGHT;
    source.hasResponded = true;
    recordStepTime(download, ms);
    if (hasSlots(download)) recordThroughputSample(download, source, data.length, view);
  }
  if (stream !== undefined && compressesWell(stream)) markCompressible(download);
  if (!isFetching(download)) return;
  const parts: ReceivedBlock[] = [];
  const missing: number[] = [];
  let end = 0;
  for (const [at, block] of blocks.entries()) {
    if (presentBits !== null && !hasBit(presentBits, at)) {
      missing.push(block);
      continue;
    }
    const location = locateBlock(download.index, block);
    parts.push({ block, location, start: end });
    end += location.length;
  }
  // Reject a response whose length differs from the expected size of its blocks. Checking hashes is not enough: a
  // signed index can list the hash of a block of the wrong size, and the stage would then never be complete.
  if (end !== data.length) {
    if (requeueBlocks(download, purpose.blocks, holder) > 0) penaliseWrongBlock(download, holder, view);
    return;
  }
  if (missing.length > 0) {
    for (const block of missing) retractBlock(download.neighbours, holder, block);
    requeueBlocks(download, missing, holder);
    if (source?.client === true) source.needsSingleRequests = true;
    else recordRequestFailure(download.sources, holder, view, "refused");
  }
  writeReceivedBlocks(download, holder, parts, response, view);
}

/** Writes the block that came with the offer. Like any other, it is verified by the write, and requested if that fails. */
export function writePushedBlock(download: FetchingDownload, view: DownloadContext): void {
  const { pushed, index } = download;
  if (!pushed?.data || pushed.block >= index.blockCount) return;
  const { holder, block, data } = pushed;
  const location = locateBlock(index, block);
  pushed.data = null;
  if (location.length === data.length)
    writeReceivedBlocks(
      download,
      holder,
      [{ block, location, start: 0 }],
      { presentBits: null, data, stream: undefined },
      view,
    );
}

/** Handles a failed block request: requeues its blocks, and backs off its source or falls back to single requests. */
export function handleBlockFailure(
  download: Download,
  { holder, blocks, creditUnits, isNumbered }: BlockRequestPurpose,
  cause: RequestFailure,
  view: DownloadContext,
): void {
  const source = download.sources.get(holder);
  if (source !== undefined) releaseWindow(download, source, creditUnits);
  if (hasSlots(download) && requeueBlocks(download, blocks, holder) > 0 && cause !== "unsent")
    view.out.push(logLine("block_retried", { path: download.path, holder }));
  if (cause === "refused") for (const block of blocks) retractBlock(download.neighbours, holder, block);
  // A server that has a different version of the path cannot look up our blocks by number, but it may still find this
  // block by its hash.
  const hasOtherVersion = source?.mask === null && !source.needsSingleRequests && isNumbered;
  if (source !== undefined && cause === "refused" && (source.client ? isNumbered : hasOtherVersion))
    source.needsSingleRequests = true;
  else recordRequestFailure(download.sources, holder, view, cause);
}

/** Requeues blocks that a source did not deliver. Returns how many of them were still assigned to that source. */
export function requeueBlocks(
  download: FetchingDownload,
  blocks: readonly number[],
  holder: BlockSourceId,
): number {
  let count = 0;
  for (const block of blocks) {
    const slot = slotOf(download, block);
    if (slot !== null && markRequestFailed(download.slots, slot, holder)) count += 1;
    rewindScheduler(download, block);
  }
  return count;
}

/**
 * Writes received blocks to the stage, skipping blocks that a resumed stage already had or that another source
 * delivered first.
 */
function writeReceivedBlocks(
  download: FetchingDownload,
  holder: BlockSourceId,
  parts: readonly ReceivedBlock[],
  { data, stream }: BlockResponse,
  view: DownloadContext,
): void {
  const op = (download.writes + 1) as OpId;
  const ownSlots: number[] = [];
  const fresh = parts.filter(({ block }) => {
    const slot = slotOf(download, block);
    if (slot === null || !markWriting(download.slots, slot, op)) return false;
    ownSlots.push(slot);
    return true;
  });
  if (fresh.length === 0) return;
  download.writes += 1;
  const dataOf = ({ start, location }: ReceivedBlock): Uint8Array =>
    data.subarray(start, start + location.length);
  const bytes = fresh.length === parts.length ? data : concatChunks(fresh.map(dataOf));
  const isForwarded = stream !== undefined && bytes === data && download.neighbours.all.size > 0;
  const write = { kind: "write", slots: ownSlots, op, holder, bytes: bytes.length } as const;
  const purpose: DownloadDiskPurpose = isForwarded ? { ...write, stream } : write;
  const request = buildWriteRequest(download, fresh, bytes);
  if (download.early === null) view.out.push({ kind: "disk", download, purpose, request });
  else download.early.held.push({ purpose, request });
}

function buildWriteRequest(
  download: FetchingDownload,
  parts: readonly ReceivedBlock[],
  bytes: Uint8Array,
): DiskRequest {
  const { index } = download;
  const place = downloadLocationOf(download);
  const { image, stage } = download.pending;
  const [first] = parts;
  assert(first !== undefined, "a write request contains at least one block");
  // Only `write_blocks` hands its buffer to the storage thread without a copy.
  if (parts.length === 1 && bytes.length <= BLOCK_BYTES) {
    const { entry, offset } = first.location;
    const hash = hashOfBlock(index, first.block);
    return { kind: "write_block", place, image, stage, file: pathOf(index, entry), offset, hash, bytes };
  }
  const blocks = parts.map(({ block }) => block);
  const hashes = hashesOfBlocks(index, blocks);
  return { kind: "write_blocks", place, stage, hashes, bytes, ...blockLocationArrays(index, parts) };
}

/** Handles the result of a block write. Returns false if the disk failed. */
export function handleWriteResult(
  download: Download,
  { slots: ownSlots, op, holder, bytes, stream }: Extract<DownloadDiskPurpose, { kind: "write" }>,
  result: DiskResult,
  view: DownloadContext,
): boolean {
  if (!isFetching(download)) return true;
  if (!result.ok) {
    if (!requeueFailedWrite(download, ownSlots, op)) return true;
    if (result.code !== "block_hash_mismatch") return false;
    penaliseWrongBlock(download, holder, view);
    return true;
  }
  const blocks = recordStoredBlocks(download, ownSlots, op, view);
  if (blocks.length === 0) return true;
  for (const block of blocks) queueDuplicateCopies(download, block);
  if (stream !== undefined && blocks.length === ownSlots.length)
    view.out.push({ kind: "verified_stream", image: download.pending.image, blocks, stream });
  download.progress.fetchedBytes += bytes;
  recordValidBlocks(download, holder, view.limits, creditUnitsOf(bytes));
  view.out.push({ kind: "moved", amount: { fetched: { bytes, blocks: blocks.length } } });
  return true;
}

/** Makes the blocks of the failed write `op` wanted again. Returns false if other writes have taken over all of them. */
export function requeueFailedWrite(
  download: FetchingDownload,
  ownSlots: readonly number[],
  op: OpId,
): boolean {
  const requeued = ownSlots.filter((slot) => markWriteFailed(download.slots, slot, op));
  for (const slot of requeued) rewindScheduler(download, download.blocks[slot] ?? 0);
  return requeued.length > 0;
}

/**
 * Penalises a source for a block with the wrong content. 0.6.12 serves whatever is on its disk without checking it:
 * holes during a download, and the previous version before that. So a wrong block from such a peer only means "not
 * available yet", until the peer claims to have the whole image.
 */
function penaliseWrongBlock(download: Download, holder: BlockSourceId, view: DownloadContext): void {
  const source = download.sources.get(holder);
  const isLegacyPeer =
    source !== undefined && !source.client && !source.announces && !view.supports(holder, "many-blocks");
  if (isLegacyPeer && source.mask !== MASK_WHOLE)
    return recordSourceFailure(download.sources, holder, view, "not_yet");
  view.out.push(logLine("block_refused", { path: download.path, holder }));
  recordSourceFailure(download.sources, holder, view, "lie");
}

/**
 * Marks the slots written by `op` as stored and returns their block numbers. Slots that another write has taken over
 * are skipped.
 */
export function recordStoredBlocks(
  download: FetchingDownload,
  ownSlots: readonly number[],
  op: OpId,
  view: DownloadContext,
): readonly number[] {
  const { slots } = download;
  const blocks: number[] = [];
  let isSliceDone = false;
  for (const slot of ownSlots) {
    const done = markStored(slots, slot, op);
    if (done === null) continue;
    isSliceDone ||= done.sliceDone;
    const block = download.blocks[slot] ?? 0;
    blocks.push(block);
    setBit(download.stored, block);
    download.announcements.unannounced.push(block);
  }
  if (blocks.length === 0) return blocks;
  recordArrival(download, view.now);
  // Followers learn of blocks from announcements, so the next gossip round is soon enough for a slice.
  // A single block is committed at once, and the commit is announced.
  const isAboutToCommit =
    slots.count === 1 && !view.waitsForCheck(download) && !view.waitsForVoters(download);
  if (isSliceDone && !isAboutToCommit && (!isAnnouncing(download) || allStored(slots)))
    view.out.push({ kind: "progress", download });
  return blocks;
}

/** Counts blocks that were copied from the local disk in the transfer statistics. */
export function countReusedBlocks(
  { index }: FetchingDownload,
  blocks: readonly number[],
  view: DownloadContext,
): void {
  if (blocks.length === 0) return;
  const bytes = blocks.reduce((sum, block) => sum + locateBlock(index, block).length, 0);
  view.out.push({ kind: "moved", amount: { reused: { bytes, blocks: blocks.length } } });
}

/** Queues a newly fetched block to be copied to the other positions in the image that have the same content. */
export function queueDuplicateCopies({ duplicates }: Download, block: number): void {
  const { rings, due } = duplicates;
  if (rings.length > 0 && rings[block] !== block) due.push(block);
}

/** Rewinds the scheduler's search positions, so that a requeued block can be requested from any source again. */
export function rewindScheduler(download: FetchingDownload, block: number): void {
  const { index, neighbours, sources, crossZone } = download;
  resetExhaustedNeighbours(neighbours);
  rewindCrossZoneScan(crossZone, index, block);
  for (const source of sources.values())
    if (source.client && source.scanPosition > 0)
      source.scanPosition = Math.min(
        source.scanPosition,
        positionInShare(shareLayoutOf(download, source), block),
      );
}
