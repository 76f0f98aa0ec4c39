/**
 * Request sizing: estimates the link's throughput, so that fast links get long requests.
 *
 * Each message costs both sides as much CPU time as several blocks, so a request covers the data that the link carries
 * in `longRequestMs`. A small image then waits behind a few such responses, which takes about the same time on any
 * link.
 *
 * There are two throughput samples: the total of all responses in an interval, and one response divided by the time
 * that its source spent on it. Busy sources and CPUs make both underestimate the link, so requests grow quickly and
 * shrink slowly. A response only appears faster than the link if this server paused for as long as the response took,
 * and then a shorter response would not have helped a small image. With the `compression` feature there is a third
 * sample, the link speed of `rpc/link-speed.ts`, which excludes the time that a busy source needs for a response.
 *
 * Data that compresses well gets long requests on any link, because a longer brotli stream has a better ratio.
 */
import type { MonoMs } from "../../core/model/ids.ts";
import { COMPRESSIBLE_RATIO_MIN } from "../../core/wire/compression.ts";
import {
  BLOCKS_RESPONSE_BYTES_MAX,
  CREDIT_UNIT_BYTES,
  LONG_RESPONSE_BYTES_MAX,
} from "../../core/wire/limits.ts";
import { hasOneSearcher } from "../deltas/delta-policy.ts";
import { longPieceUnitsOf, type PieceLayout, pieceLayoutOf } from "./image-shares.ts";
import { type DownloadSource, restartShare } from "./source-selection.ts";
import type { Download, DownloadContext, ThroughputEstimate, FetchingDownload } from "../download-state.ts";
import { inSmallBlocks, uploadScaleOf } from "../../core/index/block-size.ts";

/** The longest request, except to the uploader of an image with large blocks. */
const BLOCKS_MAX = LONG_RESPONSE_BYTES_MAX / CREDIT_UNIT_BYTES;
/** Maximum factor by which one response can increase the request size. */
const GROWTH_FACTOR_MAX = 2;
/**
 * Time constant with which the size of block requests decays. The size shrinks by 5 % per second unless fast responses
 * keep it up.
 */
const DECAY_MS = 20_000;
/** Interval over which the responses of all sources are summed for one throughput sample. */
const SAMPLE_INTERVAL_MS = 32;
/**
 * Number of long requests that a download keeps in flight. With fewer, our link is idle while the sources serve other
 * servers.
 */
const IN_FLIGHT_REQUESTS = 10;
/** The same number for requests of several large blocks, which would otherwise take too much memory. */
const IN_FLIGHT_LARGE_REQUESTS = 4;
/**
 * Upper limit for the number of servers in the forwarding delay estimate. In a larger swarm, a block reaches the
 * additional servers in parallel.
 */
const SERVERS_COUNTED_MAX = 8;
/**
 * A source whose response time exceeds this is assumed to have a slow link, and is not sent long multi-block requests.
 */
const SLOW_SOURCE_MS = 500;
/**
 * The same limit if the data compresses or the link is known to be fast. A busy CPU is then the likely cause, and
 * shorter requests would only cost it more time.
 */
const BUSY_SOURCE_MS = 2_000;
/** A link of at least this many bytes per millisecond (100 Mbit/s) carries a long response in under 100 ms. */
const FAST_LINK_SPEED = 12_500;
/** A compressed download without neighbours is split into at least this many requests. */
const COMPRESSED_REQUESTS_MIN = 2;

/** Switches a download to long pieces, which changes the shares of its uploaders. */
export function markCompressible(download: Download): void {
  if (download.isCompressible) return;
  download.isCompressible = true;
  download.sources.forEach(restartShare);
}

/** Returns true if the uploader's shares consist of long pieces. Call `restartShare` whenever the result may change. */
export function hasLongPieces({ isCompressible, deltas }: Download): boolean {
  return isCompressible || deltas.kind === "active";
}

/** Returns the pieces that this server requests from an uploader. The only searcher of a delta requests all of them. */
export function shareLayoutOf(download: FetchingDownload, { part }: DownloadSource): PieceLayout {
  return pieceLayoutOf(download.index, hasOneSearcher(download) ? null : part, hasLongPieces(download));
}

/** Returns true if the download's requests cover whole long pieces, so that neighbours can forward the responses. */
export function requestsWholePieces({ isCompressible, neighbours }: Download): boolean {
  return isCompressible && neighbours.all.size > 0;
}

export function createThroughputEstimate(now: MonoMs): ThroughputEstimate {
  return { blocks: 1, ratio: 1, bytes: 0, since: now };
}

/** Updates the throughput estimate with a response of `bytes` bytes that has just arrived. */
export function recordThroughputSample(
  { speed, index }: FetchingDownload,
  source: DownloadSource,
  bytes: number,
  view: DownloadContext,
): void {
  const { now, limits } = view;
  // Add 1 ms, because the clock rounds down to whole milliseconds.
  let bytesPerMs = bytes / (now - source.busySince + 1);
  source.busySince = now;
  speed.bytes += bytes;
  const ms = now - speed.since;
  if (ms >= SAMPLE_INTERVAL_MS) {
    bytesPerMs = Math.max(bytesPerMs, speed.bytes / ms);
    speed.blocks = Math.max(1, speed.blocks * (1 - ms / DECAY_MS));
    speed.ratio = Math.max(1, speed.ratio * (1 - ms / DECAY_MS));
    speed.bytes = 0;
    speed.since = now;
  }
  speed.ratio = Math.max(speed.ratio, view.compressionRatioOf(source.holder));
  bytesPerMs = Math.max(bytesPerMs, view.linkSpeedOf(source.holder) ?? 0);
  const scale = uploadScaleOf(index);
  const sampledBlocks = (scale * bytesPerMs * limits.longRequestMs) / CREDIT_UNIT_BYTES;
  if (sampledBlocks > speed.blocks)
    speed.blocks = Math.min(scale * BLOCKS_MAX, speed.blocks * GROWTH_FACTOR_MAX, sampledBlocks);
}

/**
 * Returns the number of full-size blocks in a long request, or 0 if the limits do not allow one.
 *
 * A server forwards only complete responses, so each server in the swarm delays the last one by a few requests, and
 * that delay is never recovered. A download is therefore split into at least `longRequestsMin` requests per server.
 *
 * @param ratio  the compression ratio of the source. The default yields the longest request to any source.
 */
export function longRequestBlocks(
  download: FetchingDownload,
  { limits }: DownloadContext,
  ratio = download.speed.ratio,
): number {
  const { index, slots, speed, scheduler, neighbours } = download;
  const scale = scheduler.clients.length > 0 ? uploadScaleOf(index) : 1;
  const capacity = Math.min(limits.longInflightMax, slots.inFlightBytesMax / CREDIT_UNIT_BYTES);
  const requests = scale > 1 ? IN_FLIGHT_LARGE_REQUESTS : IN_FLIGHT_REQUESTS;
  const capacityPerRequest =
    Math.min(scale * BLOCKS_MAX, capacity / requests) / Math.max(1, scheduler.clients.length);
  const servers = Math.min(SERVERS_COUNTED_MAX, neighbours.all.size + 1);
  const blocks = inSmallBlocks(index, slots.count);
  const forSpeed = Math.min(Math.round(speed.blocks), blocks / (limits.longRequestsMin * servers));
  // Compressed, such a response is no larger than an ordinary one.
  const forRatio = Math.min(
    BLOCKS_MAX,
    ratio < COMPRESSIBLE_RATIO_MIN || servers > 1
      ? 0
      : (ratio * BLOCKS_RESPONSE_BYTES_MAX) / CREDIT_UNIT_BYTES,
    blocks / COMPRESSED_REQUESTS_MIN,
  );
  const forPieces = requestsWholePieces(download) ? longPieceUnitsOf(index) : 0;
  return Math.floor(Math.min(Math.max(forSpeed, forRatio, forPieces), capacityPerRequest));
}

/** Returns the number of full-size blocks in a long request to the source, or 0 if it gets no long requests. */
export function longRequestBlocksOf(
  download: FetchingDownload,
  source: DownloadSource,
  view: DownloadContext,
): number {
  if (!acceptsLongRequests(download, source, view)) return 0;
  const blocks = longRequestBlocks(download, view, view.compressionRatioOf(source.holder));
  return source.client ? blocks : Math.min(blocks, BLOCKS_MAX);
}

/** Returns true if the source is fast enough for long multi-block requests and supports them. */
function acceptsLongRequests(
  download: Download,
  { holder, responseMs, failures }: DownloadSource,
  view: DownloadContext,
): boolean {
  if (!view.supports(holder, "long-answers")) return false;
  // A shorter request would make a busy source read and compress blocks that it could have forwarded.
  if (requestsWholePieces(download)) return failures === 0 && responseMs < view.limits.requestMs;
  const isCpuBound =
    view.compressionRatioOf(holder) >= COMPRESSIBLE_RATIO_MIN ||
    (view.linkSpeedOf(holder) ?? 0) >= FAST_LINK_SPEED;
  return responseMs < (isCpuBound ? BUSY_SOURCE_MS : SLOW_SOURCE_MS);
}

/** Returns the maximum number of bytes that a download may have requested but not yet written. */
export function inFlightLimitOf(download: FetchingDownload, view: DownloadContext): number {
  const blocks = Math.max(
    view.limits.blocksInflightMax,
    Math.min(view.limits.longInflightMax, IN_FLIGHT_REQUESTS * longRequestBlocks(download, view)),
  );
  return Math.min(download.slots.inFlightBytesMax, blocks * CREDIT_UNIT_BYTES);
}
