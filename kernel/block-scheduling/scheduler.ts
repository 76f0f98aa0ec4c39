/**
 * Block scheduler: decides which block to request next, and from which source.
 *
 * The uploader assigns each server a share of the image, so that it sends each block about once. `scheduleRequests`
 * fills the request window in four steps:
 *
 * 1. From the uploader: blocks in this server's share that no neighbour has.
 * 2. From neighbours: the rarest block first, as in BitTorrent, preferring the shortest expected wait.
 * 3. From the uploader again: any missing block, if the window is still not full after a short delay.
 * 4. From any source, slice by slice, guided only by the progress masks in gossip.
 *
 * Step 3 keeps the download moving when the server responsible for another share is slow or down. Step 4 is the only
 * step of a download without neighbours. Otherwise it covers the sources that announce no blocks, such as 0.6.12, and
 * the rest once the neighbours have timed out.
 *
 * Neighbours and blocks are chosen from small random samples, which is nearly as good as a full search and costs the
 * same for any image size. All randomness must come from `view.prng`, or simulations will not be reproducible.
 */
import type { MonoMs } from "../core/model/ids.ts";
import { type Prng, randomBelow } from "../core/base/prng.ts";
import { hasOneSearcher, isDeltaCandidate, hasDeltaSupplier, suppliesDeltas } from "./deltas/delta-policy.ts";
import { otherSharesDelayMsOf, haveNeighboursTimedOut } from "./sources/neighbour-timeout.ts";
import { type Neighbour, hasBlock } from "./sources/neighbours.ts";
import { type PieceLayout, pieceAt, batchSizeForLatency, batchSizeOf } from "./sources/image-shares.ts";
import { countSlots, isWanted, wantedSlots, nextWanted, sliceMaskOf } from "./blocks/block-states.ts";
import {
  type DownloadSource,
  typicalResponseMs,
  bestSource,
  hasViableSource,
  mayHaveSlice,
} from "./sources/source-selection.ts";
import {
  shareLayoutOf,
  longRequestBlocks,
  inFlightLimitOf,
  longRequestBlocksOf,
} from "./sources/request-sizing.ts";
import {
  type Download,
  type DownloadContext,
  slotOf,
  type FetchingDownload,
  type FollowedSource,
  MASK_SLICES,
  hasSlots,
  isAnnouncing,
  SMALL_DOWNLOAD_BLOCKS,
} from "./download-state.ts";
import { isCrossZoneUnrestricted, crossZonePiecesOf } from "./sources/zones.ts";
import { sendBlockRequest } from "./blocks/block-transfer.ts";
import { requestBatch, requestSingleBlock, requestSliceBatch } from "./blocks/request-batches.ts";
import { advanceDeltaBatches } from "./deltas/delta-batch.ts";
import { decideOnDeltas } from "./deltas/prepare-basis.ts";
import { isAboutToAbandon, scheduleProbe } from "./sources/source-discovery.ts";
import { CREDIT_UNIT_BYTES } from "../core/wire/limits.ts";
import { MASK_WHOLE } from "../core/wire/packets/packet-codec.ts";
import { inSmallBlocks, uploadScaleOf } from "../core/index/block-size.ts";

/**
 * Base request window across all neighbours, in full-size blocks: enough for 1 Gbit/s at 1 ms latency. It grows by
 * `WINDOW_BLOCKS_PER_BATCH_BLOCK` for each block in a batch.
 */
const BASE_WINDOW_BLOCKS = 16;
const WINDOW_BLOCKS_PER_BATCH_BLOCK = 4;
/**
 * Maximum number of full-size blocks in flight from one client. The limit is raised if two requests would not fit in
 * it.
 */
const CLIENT_WINDOW_BLOCKS = 16;
/**
 * To choose a request, the scheduler picks the fastest of `NEIGHBOUR_SAMPLES` random neighbours, and the rarest of
 * `BLOCK_SAMPLES` random blocks.
 */
const NEIGHBOUR_SAMPLES = 4;
const BLOCK_SAMPLES = 10;
/**
 * Maximum number of bytes of a block bitmap that one search for a wanted block scans. Each byte covers eight blocks.
 */
const SCAN_STEPS_MAX = 64;
/** Maximum number of wanted blocks that the scheduler examines in order: if there are no more, or sampling finds none. */
const EXHAUSTIVE_SEARCH_BLOCKS_MAX = 128;
/**
 * How long the number of blocks per request to a neighbour is cached. Recomputing it on every event would scan all
 * neighbours.
 */
const BATCH_SIZE_CACHE_MS = 10;

/** Issues as many block requests as the limits currently allow, or aborts a download that has no source left. */
export function scheduleRequests(download: FetchingDownload, view: DownloadContext): void {
  if (view.limits.blocksInflightMax === 0) return; // The bandwidth limit is reached.
  decideOnDeltas(download, view);
  advanceDeltaBatches(download, view);
  const { scheduler, neighbours } = download;
  if (neighbours.all.size > 0) {
    const clients = scheduler.clients.filter(({ mask, notBefore }) => mask !== null && view.now >= notBefore);
    for (const source of clients) requestOwnShare(download, source, view);
    const isWindowFull = requestFromNeighbours(download, view);
    if (!isWindowFull) for (const source of clients) requestOtherShares(download, source, view);
  }
  const isFallback = neighbours.all.size === 0 || haveNeighboursTimedOut(download, view.now);
  if (isFallback || !scheduler.coversAllSources) requestBySlice(download, isFallback, view);
}

function requestOwnShare(download: FetchingDownload, source: DownloadSource, view: DownloadContext): void {
  if (hasOneSearcher(download) && (source.part?.part ?? 0) > 0) return;
  const batchSize = batchSizeForSource(download, source, view);
  // The first response decides between short and long pieces. More requests before it would fragment the long ones.
  const isProbing =
    !source.hasResponded && !download.isCompressible && view.supports(source.holder, "compression");
  while (hasClientCapacity(source, batchSize) && !isFull(download, view)) {
    const pieces = (source.pieces ??= shareLayoutOf(download, source));
    const nextSlot = (): number | null => nextInOwnShare(download, source, pieces);
    const slot = nextSlot();
    if (slot === null || (isProbing && source.inflight > 0 && !isDeltaCandidate(download, slot))) return;
    // If the whole image is our share, runs may cross pieces. Adjacent blocks compress better and need fewer writes.
    const isRare = (block: number): boolean => download.neighbours.copies[block] === 0;
    const pieceOf = (block: number): number => Math.floor(block / pieces.blocks);
    const runs =
      pieces.part.parts === 1 && batchSize > batchSizeOf(download.index)
        ? { isAvailable: isRare }
        : { isAvailable: download.isCompressible ? isRare : () => true, pieceOf };
    requestBatch(download, slot, { source, batchSize, nextSlot, ...runs }, view);
  }
}

/** Returns the size of the next request to this source, in full-size blocks. It is at least the default size `usual`. */
function batchSizeForSource(
  download: FetchingDownload,
  source: DownloadSource,
  view: DownloadContext,
  usual = batchSizeForLatency(download.index, source.responseMs),
): number {
  return Math.max(usual, longRequestBlocksOf(download, source, view));
}

function hasClientCapacity({ inflight }: DownloadSource, batchSize: number): boolean {
  return inflight < Math.max(CLIENT_WINDOW_BLOCKS, 2 * batchSize);
}

function isFull(download: FetchingDownload, view: DownloadContext): boolean {
  return download.slots.inFlightBytes >= inFlightLimitOf(download, view);
}

/**
 * Returns the slot of the next block to request from the uploader: a wanted block in this server's share that no
 * neighbour has. Returns null if none is left.
 */
function nextInOwnShare(
  download: FetchingDownload,
  source: DownloadSource,
  pieces: PieceLayout,
): number | null {
  const { copies } = download.neighbours;
  for (;;) {
    const first = pieceAt(pieces, source.scanPosition);
    if (first === null) return null;
    for (let block = first; block < Math.min(copies.length, first + pieces.blocks); block++) {
      const slot = rareWantedSlotOf(download, block);
      if (slot === null) continue;
      source.shareDoneAt = null;
      return slot;
    }
    source.scanPosition += 1;
  }
}

/** Returns the slot of a block if it is wanted and no neighbour in this zone has it, and otherwise null. */
function rareWantedSlotOf(download: FetchingDownload, block: number): number | null {
  const slot = download.neighbours.copies[block] === 0 ? slotOf(download, block) : null;
  return slot !== null && isWanted(download.slots, slot) ? slot : null;
}

/**
 * Requests blocks in other servers' shares from the uploader, after a delay, in case those servers are slow or down.
 */
function requestOtherShares(download: FetchingDownload, source: DownloadSource, view: DownloadContext): void {
  if (source.inflight > 0 || isFull(download, view)) return;
  source.shareDoneAt ??= view.now;
  const delayMs = otherSharesDelayMsOf(download, source.responseMs);
  if (view.now - source.shareDoneAt < delayMs) return;
  const slot = pickRarestBlock(download, null, view.prng);
  if (slot === null) return;
  const copiesOf = (block: number): number => download.neighbours.copies[block] ?? 0;
  const fewest = copiesOf(download.blocks[slot] ?? 0);
  // A neighbour forwards a long piece for less than it costs the uploader to send it again.
  if (fewest > 0 && download.isCompressible) return;
  const isAvailable = (block: number): boolean => copiesOf(block) <= fewest;
  const nextSlot = (): number | null => {
    const next = pickRarestBlock(download, null, view.prng);
    return next !== null && copiesOf(download.blocks[next] ?? 0) === 0 ? next : null;
  };
  const pieces = (source.pieces ??= shareLayoutOf(download, source));
  const pieceOf = (block: number): number => Math.floor(block / pieces.blocks);
  const batchSize = batchSizeForSource(download, source, view);
  requestBatch(download, slot, { source, batchSize, isAvailable, pieceOf, nextSlot }, view);
}

/** Requests blocks from neighbours. Returns true if that filled the request window. */
function requestFromNeighbours(download: FetchingDownload, view: DownloadContext): boolean {
  const { index, scheduler, crossZone, neighbours } = download;
  if (view.now >= scheduler.batchSizeValidUntil) {
    const responseMs = typicalResponseMs(download.sources, neighbours.all.keys());
    scheduler.batchSize = batchSizeForLatency(index, responseMs);
    scheduler.batchSizeValidUntil = (view.now + BATCH_SIZE_CACHE_MS) as MonoMs;
  }
  const largestBatch = Math.max(scheduler.batchSize, longRequestBlocks(download, view));
  const windowBlocks = BASE_WINDOW_BLOCKS + WINDOW_BLOCKS_PER_BATCH_BLOCK * largestBatch;
  scheduler.windowBlocks = crossZone.part === null ? windowBlocks : Infinity;
  if (scheduler.peerBlocksInFlight >= scheduler.windowBlocks) return true;
  const perNeighbourMax = Math.max(largestBatch, Math.ceil(windowBlocks / Math.max(1, neighbours.all.size)));
  const free: FollowedSource[] = [];
  const isOpen = isCrossZoneUnrestricted(crossZone, haveNeighboursTimedOut(download, view.now), view.now);
  for (const pair of scheduler.followed) {
    const { source, neighbour } = pair;
    if (neighbour.isExhausted || view.now < source.notBefore) continue;
    if (neighbour.isInOtherZone && !isOpen) requestFromOtherZone(download, pair, view);
    else if (source.inflight < perNeighbourMax) free.push(pair);
  }
  while (scheduler.peerBlocksInFlight < windowBlocks && free.length > 0 && !isFull(download, view)) {
    const at = pickFastestNeighbour(free, view.prng);
    const { source, neighbour } = free[at] as FollowedSource;
    const slot = pickRarestBlock(download, neighbour, view.prng);
    if (slot === null) neighbour.isExhausted = true;
    else {
      const isAvailable = (block: number): boolean => hasBlock(neighbour, block);
      const nextSlot = (): number | null => pickRarestBlock(download, neighbour, view.prng);
      const batchSize = batchSizeForSource(download, source, view, scheduler.batchSize);
      requestBatch(download, slot, { source, batchSize, isAvailable, nextSlot }, view);
      if (source.inflight < perNeighbourMax) continue;
    }
    free[at] = free.at(-1) as FollowedSource;
    free.pop();
  }
  return scheduler.peerBlocksInFlight >= windowBlocks;
}

/**
 * Requests blocks from a neighbour in another zone, limited to the share that this server fetches on behalf of its own
 * zone.
 */
function requestFromOtherZone(
  download: FetchingDownload,
  { source, neighbour }: FollowedSource,
  view: DownloadContext,
): void {
  const { crossZone, index, neighbours } = download;
  const pieces = crossZonePiecesOf(crossZone, index);
  if (pieces === null) return;
  let isHead = true;
  for (let at = crossZone.scanPosition; at < crossZone.scanPosition + SCAN_STEPS_MAX; at++) {
    const first = pieceAt(pieces, at);
    if (first === null) break;
    let hasWanted = false;
    for (let block = first; block < Math.min(neighbours.copies.length, first + pieces.blocks); block++) {
      const slot = rareWantedSlotOf(download, block);
      if (slot === null) continue;
      hasWanted = true;
      if (!hasBlock(neighbour, block)) continue;
      if (source.inflight >= CLIENT_WINDOW_BLOCKS || isFull(download, view)) return;
      const isAvailable = (other: number): boolean =>
        hasBlock(neighbour, other) && Math.floor(other / pieces.blocks) === first / pieces.blocks;
      const batchSize = batchSizeForLatency(index, source.responseMs);
      requestBatch(download, slot, { source, batchSize, isAvailable, nextSlot: () => null }, view);
    }
    if (isHead && !hasWanted) crossZone.scanPosition = at + 1;
    else isHead = false;
  }
  neighbour.isExhausted = true;
}

/**
 * Requests the first wanted blocks of each slice from the least busy source that may have them.
 * @param isFallback  true if clients and sources that announce their blocks are used too, and other servers are probed
 */
function requestBySlice(download: FetchingDownload, isFallback: boolean, view: DownloadContext): void {
  // Probes of several unreachable servers overlap, so the download would otherwise never be without a request in flight.
  if (view.now - download.progress.lastProgressAt >= 2 * view.limits.abandonMs && isSourceless(download))
    return abortIfSourceless(download, view);
  const { slots, sources, neighbours, isFromScratch: aligned } = download;
  const inFlightLimit = inFlightLimitOf(download, view);
  // Each large block that is written frees enough space for a request, so requests would never grow beyond one block.
  const largeRequestBlocks = uploadScaleOf(download.index) > 1 ? longRequestBlocks(download, view) : 0;
  const freeBytesMin = Math.max(view.limits.blocksTogether, largeRequestBlocks) * CREDIT_UNIT_BYTES;
  if (slots.inFlightBytes > 0 && inFlightLimit - slots.inFlightBytes < freeBytesMin) return;
  const isSmall = inSmallBlocks(download.index, slots.count) <= SMALL_DOWNLOAD_BLOCKS;
  const isProbingPaced = isSmall || (isAnnouncing(download) && !isAboutToAbandon(download, view));
  for (const slice of slots.order) {
    for (;;) {
      if (slots.inFlightBytes >= inFlightLimit) return;
      const slot = nextWanted(slots, slice);
      if (slot === null) break;
      const mayProbe = isFallback && (!isProbingPaced || view.now >= download.scheduler.probeAt);
      // A delta is worth waiting for, so other sources are not used while a complete source supplies deltas.
      const wantsDelta = isDeltaCandidate(download, slot);
      const isDeltaOnly = wantsDelta && hasDeltaSupplier(download, view);
      // A neighbour would refuse a delta that it has not announced, and all its blocks would then be fetched whole.
      const isUnannounced = ({ holder, mask }: DownloadSource): boolean =>
        wantsDelta && neighbours.all.has(holder) && mask !== MASK_WHOLE;
      const isExcluded = (source: DownloadSource): boolean =>
        (!isFallback && (source.client || source.announces)) ||
        (isDeltaOnly && !suppliesDeltas(download, source.holder, view)) ||
        (!mayProbe && isUnannounced(source));
      const probing = mayProbe && !isDeltaOnly;
      const source = bestSource(sources, slice, { aligned, isSmall, probing, isExcluded }, view);
      if (source === null) break;
      if (mayHaveSlice(source, slice, aligned) && !isUnannounced(source))
        requestSliceBatch(download, slot, source, inFlightLimit - slots.inFlightBytes, view);
      else {
        scheduleProbe(download, view);
        requestSingleBlock(download, slot, source, view);
      }
    }
  }
  abortIfSourceless(download, view);
}

/** Aborts a download that has been idle for `abandonMs`, unless a source may still have its missing blocks. */
function abortIfSourceless(download: FetchingDownload, view: DownloadContext): void {
  const { slots, progress } = download;
  if (slots.inFlightBytes > 0 || countSlots(slots, "writing") > 0) return;
  if (progress.idleMs + view.now - progress.lastProgressAt < view.limits.abandonMs) return;
  if (isSourceless(download))
    view.out.push({ kind: "aborted", download, reason: "cluster_abort_no_file_source" });
}

function isSourceless({ slots, sources, isFromScratch }: FetchingDownload): boolean {
  // Peers that have only the same slices do not count as sources. If we reused local files, our slices differ from those
  // of peers, so any slice may be useful.
  const missingSlices = isFromScratch ? MASK_SLICES & ~sliceMaskOf(slots) : MASK_SLICES;
  return !hasViableSource(sources, missingSlices);
}

/** Requests a missing block from a source, regardless of its backoff and of other requests for that block. */
export function probeSource(
  download: Download,
  source: DownloadSource,
  block: number,
  view: DownloadContext,
): void {
  const slot = slotOf(download, block);
  if (slot === null || !hasSlots(download)) return;
  // Back the source off for 1 ms. This probe does not mark the slot as requested, so the scheduler could otherwise send
  // the same request again in this step.
  source.notBefore = Math.max(source.notBefore, view.now + 1) as MonoMs;
  sendBlockRequest(download, [slot], source, view);
}

/** Samples a few neighbours, and returns the index in `free` of the one that is expected to respond soonest. */
function pickFastestNeighbour(free: readonly FollowedSource[], prng: Prng): number {
  let best = 0;
  let bestMs = Infinity;
  for (let draw = 0; draw < NEIGHBOUR_SAMPLES; draw++) {
    const at = randomBelow(prng, free.length);
    const { source } = free[at] as FollowedSource;
    const ms = (source.inflight + 1) * source.responseMs;
    if (ms < bestMs) [best, bestMs] = [at, ms];
  }
  return best;
}

/**
 * Samples the wanted blocks of a neighbour, or all wanted blocks if `neighbour` is null, and returns the slot of the
 * rarest. Ties are broken at random, so that servers fetch different blocks and can exchange them.
 */
function pickRarestBlock(download: FetchingDownload, neighbour: Neighbour | null, prng: Prng): number | null {
  const { slots } = download;
  const { copies } = download.neighbours;
  let best: number | null = null;
  let fewest = Infinity;
  let ties = 0;
  const consider = (slot: number, block: number): void => {
    const count = copies[block] ?? 0;
    if (count > fewest) return;
    ties = count < fewest ? 1 : ties + 1;
    fewest = count;
    if (ties === 1 || randomBelow(prng, ties) === 0) best = slot;
  };
  if (countSlots(slots, "wanted") > EXHAUSTIVE_SEARCH_BLOCKS_MAX)
    for (let draw = 0; draw < BLOCK_SAMPLES; draw++) {
      const slot = sampleWantedBlock(download, neighbour, prng);
      // Stop if the search found nothing and the image is so small that it covered every block.
      if (slot === null && copies.length <= SCAN_STEPS_MAX * 8) return best;
      if (slot !== null) consider(slot, download.blocks[slot] ?? 0);
    }
  if (best !== null) return best;
  // Sampling can miss a short run of wanted blocks in a large image, which would leave a complete neighbour unused.
  let examined = 0;
  for (const slot of wantedSlots(slots)) {
    if (++examined > EXHAUSTIVE_SEARCH_BLOCKS_MAX) break;
    const block = download.blocks[slot] ?? 0;
    if (neighbour === null || hasBlock(neighbour, block)) consider(slot, block);
  }
  return best;
}

/** Returns the slot of a wanted block near a random position in the image, or null if the scan finds none. */
function sampleWantedBlock(
  download: FetchingDownload,
  neighbour: Neighbour | null,
  prng: Prng,
): number | null {
  const { stored, slots, neighbours } = download;
  const bytes = Math.ceil(neighbours.copies.length / 8);
  let at = randomBelow(prng, bytes);
  for (let step = 0; step < SCAN_STEPS_MAX; step++) {
    const open = (neighbour === null ? 0xff : (neighbour.have[at] ?? 0)) & ~(stored[at] ?? 0);
    const byteIndex = at;
    at = at + 1 === bytes ? 0 : at + 1;
    if (open === 0) continue;
    const firstBit = randomBelow(prng, 8);
    for (let each = 0; each < 8; each++) {
      const bit = (firstBit + each) & 7;
      if ((open & (1 << bit)) === 0) continue;
      const slot = slotOf(download, byteIndex * 8 + bit);
      if (slot !== null && isWanted(slots, slot)) return slot;
    }
  }
  return null;
}
