/**
 * Block scheduler: decides which block to request next, and from which source, when neighbours announce their blocks.
 *
 * The uploader assigns each server a share of the image, so that it sends each block about once. `scheduleRequests` fills the
 * request window in three steps:
 *
 * 1. From the uploader: blocks in this server's share that no neighbour has.
 * 2. From neighbours: the rarest block first, as in BitTorrent, preferring the shortest expected wait.
 * 3. From the uploader again: any missing block, if the window is still not full after a short delay.
 *
 * Step 3 keeps the download moving when the server responsible for another share is slow or down.
 *
 * Neighbours and blocks are chosen from small random samples, which is nearly as good as a full search and costs the
 * same for any image size. All randomness must come from `view.prng`, or simulations will not be reproducible.
 */
import type { PackedIndex } from "../core/index/packed.ts";
import type { MonoMs } from "../core/model/ids.ts";
import { type Prng, randomBelow } from "../core/base/prng.ts";
import { buildBatch } from "./blocks/request-batches.ts";
import { hasOneSearcher, isDeltaCandidate } from "./deltas/delta-policy.ts";
import { neighbourTimeoutMsOf, otherSharesDelayMsOf } from "./sources/neighbour-timeout.ts";
import { type Neighbour, hasBlock } from "./sources/neighbours.ts";
import { type PieceLayout, pieceAt, batchSizeForLatency, batchSizeOf } from "./sources/image-shares.ts";
import { type BlockSlots, countSlots, isWanted, wantedSlots } from "./blocks/block-states.ts";
import { type DownloadSource, typicalResponseMs } from "./sources/source-selection.ts";
import {
  shareLayoutOf,
  longRequestBlocks,
  inFlightLimitOf,
  acceptsLongRequests,
} from "./sources/request-sizing.ts";
import {
  type BlockSchedulerState,
  type Download,
  type DownloadOutput,
  type DownloadContext,
  slotOf,
} from "./download-state.ts";
import { isCrossZoneUnrestricted, crossZonePiecesOf } from "./sources/zones.ts";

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

type FollowedSource = BlockSchedulerState["followed"][number];

/** Issues as many block requests as the limits currently allow. */
export function scheduleRequests(
  download: Download,
  slots: BlockSlots,
  view: DownloadContext,
  out: DownloadOutput[],
): void {
  const { index, scheduler } = download;
  if (index === null) return;
  const clients = scheduler.clients.filter(({ mask, notBefore }) => mask !== null && view.now >= notBefore);
  for (const source of clients) requestOwnShare(download, index, slots, source, view, out);
  if (requestFromNeighbours(download, index, slots, view, out) === "enough") return;
  for (const source of clients) requestOtherShares(download, index, slots, source, view, out);
}

function requestOwnShare(
  download: Download,
  index: PackedIndex,
  slots: BlockSlots,
  source: DownloadSource,
  view: DownloadContext,
  out: DownloadOutput[],
): void {
  if (hasOneSearcher(download) && (source.part?.part ?? 0) > 0) return;
  const batchSize = batchSizeForSource(
    download,
    slots,
    source,
    batchSizeForLatency(index, source.responseMs),
    view,
  );
  // The first response decides between short and long pieces. More requests before it would fragment the long ones.
  const isProbing =
    !source.hasResponded && !download.isCompressible && view.supportsCompression(source.holder);
  while (hasClientCapacity(source, batchSize) && !isFull(download, slots, view)) {
    const pieces = (source.pieces ??= shareLayoutOf(download, index, source));
    const nextSlot = (): number | null => nextInOwnShare(download, slots, source, pieces);
    const slot = nextSlot();
    if (slot === null || (isProbing && source.inflight > 0 && !isDeltaCandidate(download, slot))) return;
    // If the whole image is our share, runs may cross pieces. Adjacent blocks compress better and need fewer writes.
    const isRare = (block: number): boolean => download.neighbours.copies[block] === 0;
    const pieceOf = (block: number): number => Math.floor(block / pieces.blocks);
    const runs =
      pieces.part.parts === 1 && batchSize > batchSizeOf(index)
        ? { isAvailable: isRare }
        : { isAvailable: download.isCompressible ? isRare : () => true, pieceOf };
    out.push(...buildBatch(download, slots, slot, { source, batchSize, nextSlot, ...runs }, view));
  }
}

/**
 * Returns the size of the next request to this source, in full-size blocks. The result is at least the default size
 * `usual`.
 */
function batchSizeForSource(
  download: Download,
  slots: BlockSlots,
  source: DownloadSource,
  usual: number,
  view: DownloadContext,
): number {
  const long = longRequestBlocks(download, slots, view, view.compressionRatioOf(source.holder));
  return long > usual && acceptsLongRequests(download, source, view) ? long : usual;
}

function hasClientCapacity({ inflight }: DownloadSource, batchSize: number): boolean {
  return inflight < Math.max(CLIENT_WINDOW_BLOCKS, 2 * batchSize);
}

function isFull(download: Download, slots: BlockSlots, view: DownloadContext): boolean {
  return slots.inFlightBytes >= inFlightLimitOf(download, slots, view);
}

/**
 * Returns the slot of the next block to request from the uploader: a wanted block in this server's share that no
 * neighbour has. Returns null if none is left.
 */
function nextInOwnShare(
  download: Download,
  slots: BlockSlots,
  source: DownloadSource,
  pieces: PieceLayout,
): number | null {
  const { copies } = download.neighbours;
  for (;;) {
    const first = pieceAt(pieces, source.scanPosition);
    if (first === null) return null;
    for (let block = first; block < Math.min(copies.length, first + pieces.blocks); block++) {
      const slot = copies[block] === 0 ? slotOf(download, block) : null;
      if (slot === null || !isWanted(slots, slot)) continue;
      source.shareDoneAt = null;
      return slot;
    }
    source.scanPosition += 1;
  }
}

/**
 * Requests blocks in other servers' shares from the uploader, after a delay, in case those servers are slow or down.
 */
function requestOtherShares(
  download: Download,
  index: PackedIndex,
  slots: BlockSlots,
  source: DownloadSource,
  view: DownloadContext,
  out: DownloadOutput[],
): void {
  if (source.inflight > 0 || isFull(download, slots, view)) return;
  source.shareDoneAt ??= view.now;
  const delayMs = otherSharesDelayMsOf(download, source.responseMs);
  if (view.now - source.shareDoneAt < delayMs) return;
  const slot = pickRarestBlock(download, slots, null, view.prng);
  if (slot === null) return;
  const copiesOf = (block: number): number => download.neighbours.copies[block] ?? 0;
  const fewest = copiesOf(download.blocks[slot] ?? 0);
  // A neighbour forwards a long piece for less than it costs the uploader to send it again.
  if (fewest > 0 && download.isCompressible) return;
  const isAvailable = (block: number): boolean => copiesOf(block) <= fewest;
  const nextSlot = (): number | null => {
    const next = pickRarestBlock(download, slots, null, view.prng);
    return next !== null && copiesOf(download.blocks[next] ?? 0) === 0 ? next : null;
  };
  const pieces = (source.pieces ??= shareLayoutOf(download, index, source));
  const pieceOf = (block: number): number => Math.floor(block / pieces.blocks);
  const batchSize = batchSizeForSource(
    download,
    slots,
    source,
    batchSizeForLatency(index, source.responseMs),
    view,
  );
  out.push(...buildBatch(download, slots, slot, { source, batchSize, isAvailable, pieceOf, nextSlot }, view));
}

/** Requests blocks from neighbours. Returns "enough" if that filled the request window. */
function requestFromNeighbours(
  download: Download,
  index: PackedIndex,
  slots: BlockSlots,
  view: DownloadContext,
  out: DownloadOutput[],
): "enough" | "little" {
  const { scheduler, crossZone, neighbours } = download;
  if (view.now >= scheduler.batchSizeValidUntil) {
    scheduler.batchSize = batchSizeForLatency(
      index,
      typicalResponseMs(download.sources, neighbours.all.keys()),
    );
    scheduler.batchSizeValidUntil = (view.now + BATCH_SIZE_CACHE_MS) as MonoMs;
  }
  const largestBatch = Math.max(scheduler.batchSize, longRequestBlocks(download, slots, view));
  const windowBlocks = BASE_WINDOW_BLOCKS + WINDOW_BLOCKS_PER_BATCH_BLOCK * largestBatch;
  scheduler.windowBlocks = crossZone.part === null ? windowBlocks : Infinity;
  if (download.peerBlocksInFlight >= scheduler.windowBlocks) return "enough";
  const perNeighbourMax = Math.max(largestBatch, Math.ceil(windowBlocks / Math.max(1, neighbours.all.size)));
  const free: FollowedSource[] = [];
  const fallbackAfterMs = neighbourTimeoutMsOf(download);
  const isStuck = slots.inFlightBytes === 0 && view.now - download.lastProgressAt >= fallbackAfterMs;
  const isOpen = isCrossZoneUnrestricted(crossZone, isStuck, view.now);
  for (const pair of scheduler.followed) {
    const { source, neighbour } = pair;
    if (neighbour.isExhausted || view.now < source.notBefore) continue;
    if (neighbour.isInOtherZone && !isOpen) requestFromOtherZone(download, slots, pair, view, out);
    else if (source.inflight < perNeighbourMax) free.push(pair);
  }
  while (download.peerBlocksInFlight < windowBlocks && free.length > 0 && !isFull(download, slots, view)) {
    const at = pickFastestNeighbour(free, view.prng);
    const { source, neighbour } = free[at] as FollowedSource;
    const slot = pickRarestBlock(download, slots, neighbour, view.prng);
    if (slot === null) neighbour.isExhausted = true;
    else {
      const isAvailable = (block: number): boolean => hasBlock(neighbour, block);
      const nextSlot = (): number | null => pickRarestBlock(download, slots, neighbour, view.prng);
      const batchSize = batchSizeForSource(download, slots, source, scheduler.batchSize, view);
      out.push(...buildBatch(download, slots, slot, { source, batchSize, isAvailable, nextSlot }, view));
      if (source.inflight < perNeighbourMax) continue;
    }
    free[at] = free.at(-1) as FollowedSource;
    free.pop();
  }
  return download.peerBlocksInFlight >= windowBlocks ? "enough" : "little";
}

/**
 * Requests blocks from a neighbour in another zone, limited to the share that this server fetches on behalf of its own
 * zone.
 */
function requestFromOtherZone(
  download: Download,
  slots: BlockSlots,
  { source, neighbour }: FollowedSource,
  view: DownloadContext,
  out: DownloadOutput[],
): void {
  const { crossZone, index, neighbours } = download;
  const pieces = index === null ? null : crossZonePiecesOf(crossZone, index);
  if (pieces === null) return;
  let isHead = true;
  for (let at = crossZone.scanPosition; at < crossZone.scanPosition + SCAN_STEPS_MAX; at++) {
    const first = pieceAt(pieces, at);
    if (first === null) break;
    let hasWanted = false;
    for (let block = first; block < Math.min(neighbours.copies.length, first + pieces.blocks); block++) {
      const slot = neighbours.copies[block] === 0 ? slotOf(download, block) : null;
      if (slot === null || !isWanted(slots, slot)) continue;
      hasWanted = true;
      if (!hasBlock(neighbour, block)) continue;
      if (source.inflight >= CLIENT_WINDOW_BLOCKS || isFull(download, slots, view)) return;
      const isAvailable = (other: number): boolean =>
        hasBlock(neighbour, other) && Math.floor(other / pieces.blocks) === first / pieces.blocks;
      const batchSize = index === null ? 1 : batchSizeForLatency(index, source.responseMs);
      out.push(
        ...buildBatch(download, slots, slot, { source, batchSize, isAvailable, nextSlot: () => null }, view),
      );
    }
    if (isHead && !hasWanted) crossZone.scanPosition = at + 1;
    else isHead = false;
  }
  neighbour.isExhausted = true;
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
function pickRarestBlock(
  download: Download,
  slots: BlockSlots,
  neighbour: Neighbour | null,
  prng: Prng,
): number | null {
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
      const slot = sampleWantedBlock(download, slots, neighbour, prng);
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
  download: Download,
  slots: BlockSlots,
  neighbour: Neighbour | null,
  prng: Prng,
): number | null {
  const { stored, neighbours } = download;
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
