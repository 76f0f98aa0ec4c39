/**
 * Splits an image into shares, so that each server fetches a different share from the uploader, and sizes multi-block
 * requests.
 *
 * The image is divided into pieces of a few blocks, which are assigned to the uploader's servers round-robin. Pieces
 * are visited with a golden-ratio stride instead of sequentially. The blocks that have arrived are therefore always
 * spread evenly over the image, and random sampling finds each of them about equally often.
 *
 * A compressible image has long pieces, and a request covers one of them. Their size must depend only on the index:
 * all servers then send the same requests, and can forward each response as it arrived (`rpc/compressed-cache.ts`).
 */
import type { PackedIndex } from "../../core/index/packed.ts";
import {
  BLOCKS_PER_LONG_REQUEST_MAX,
  BLOCKS_PER_REQUEST_MAX,
  CREDIT_UNIT_BYTES,
} from "../../core/wire/limits.ts";
import type { UploadShare } from "../../core/wire/messages/message-types.ts";

/**
 * Minimum number of requests for a large image. Each request costs a server as much CPU time as several blocks, but
 * longer requests delay the last server.
 */
const REQUESTS_MIN = 1_500;
/** Minimum and maximum number of full-size blocks in one request. */
const BATCH_BLOCKS_MIN = 2;
const BATCH_BLOCKS_MAX = 8;
/**
 * Minimum number of pieces (runs of consecutive blocks) in each server's share. A small image is cut into smaller
 * pieces, so that every server gets some.
 */
const PIECES_MIN = 16;
/** Mean size of a long piece, in full-size blocks. File sizes vary, so this leaves a quarter of a response to spare. */
const LONG_PIECE_UNITS = 24;
const GOLDEN_RATIO_FRACTION = 0.618_034;
const WHOLE_IMAGE: UploadShare = { part: 0, parts: 1 };

/** Returns the number of full-size blocks to batch in one request for this image. */
export function batchSizeOf({ totalBytes }: PackedIndex): number {
  const limit = Math.round(totalBytes / CREDIT_UNIT_BYTES / REQUESTS_MIN);
  return Math.min(BATCH_BLOCKS_MAX, Math.max(BATCH_BLOCKS_MIN, limit));
}

/** Request size grows with the source's response time: one full-size block is allowed per this many milliseconds. */
const RESPONSE_MS_PER_BLOCK = 16;

/**
 * Returns the batch size for a source with the given response time. If slow links or busy CPUs already make responses
 * slow, larger requests add little delay and save most of the CPU time.
 */
export function batchSizeForLatency(index: PackedIndex, responseMs: number): number {
  return Math.min(
    BATCH_BLOCKS_MAX,
    Math.max(batchSizeOf(index), Math.floor(responseMs / RESPONSE_MS_PER_BLOCK)),
  );
}

export type PieceLayout = {
  readonly count: number;
  /** Number of consecutive blocks in each piece of the image. The last piece may be shorter. */
  readonly blocks: number;
  /** Pieces are visited in steps of `stride`, modulo `count`. `inverseStride` is the modular inverse of `stride`. */
  readonly stride: number;
  readonly inverseStride: number;
  readonly part: UploadShare;
};

function blocksPerCreditUnitOf({ blockCount, totalBytes }: PackedIndex): number {
  return (blockCount * CREDIT_UNIT_BYTES) / Math.max(1, totalBytes);
}

/** Returns the number of blocks in a long piece. */
export function longPieceBlocksOf(index: PackedIndex): number {
  const limit = Math.min(BLOCKS_PER_LONG_REQUEST_MAX, LONG_PIECE_UNITS * blocksPerCreditUnitOf(index));
  return Math.max(1, Math.floor(Math.min(limit, index.blockCount / PIECES_MIN)));
}

/** Returns the mean size of a long piece, in full-size blocks. */
export function longPieceUnitsOf(index: PackedIndex): number {
  return Math.ceil(longPieceBlocksOf(index) / Math.max(1, blocksPerCreditUnitOf(index)));
}

export function pieceLayoutOf(index: PackedIndex, part: UploadShare | null, isLong = false): PieceLayout {
  const { blockCount } = index;
  const { parts } = part ?? WHOLE_IMAGE;
  const limit = Math.min(
    BLOCKS_PER_REQUEST_MAX,
    Math.round(batchSizeOf(index) * blocksPerCreditUnitOf(index)),
  );
  const blocks = isLong
    ? longPieceBlocksOf(index)
    : Math.max(1, Math.min(limit, Math.floor(blockCount / (PIECES_MIN * parts))));
  const count = Math.ceil(blockCount / blocks);
  for (let stride = Math.max(1, Math.round(count * GOLDEN_RATIO_FRACTION)); ; stride++) {
    const inverseStride = modularInverse(stride, count);
    if (inverseStride !== null) return { count, blocks, stride, inverseStride, part: part ?? WHOLE_IMAGE };
  }
}

/** Returns the multiplicative inverse of `number` modulo `count`, or null if none exists. */
function modularInverse(number: number, count: number): number | null {
  let [large, small, before, factor] = [count, number % count, 0, 1];
  while (small > 0) {
    const times = Math.floor(large / small);
    [large, small] = [small, large - times * small];
    [before, factor] = [factor, before - times * factor];
  }
  return large === 1 ? (before + count) % count : null;
}

/** Returns the first block of the piece at position `at` in this server's share, or null past the end of the share. */
export function pieceAt(
  { count, blocks, stride, part: { part, parts } }: PieceLayout,
  at: number,
): number | null {
  const visitOrder = at * parts + part;
  return visitOrder < count ? ((visitOrder * stride) % count) * blocks : null;
}

/**
 * Returns the position of a block's piece within its share. For a block in another server's share, this is the nearest
 * equivalent position in ours.
 */
export function positionInShare({ count, blocks, inverseStride, part }: PieceLayout, block: number): number {
  const visitOrder = (Math.floor(block / blocks) * inverseStride) % count;
  return Math.floor(visitOrder / part.parts);
}
