/**
 * Splits an image into shares, so that each server fetches a different share from the uploader, and sizes multi-block
 * requests.
 *
 * The image is divided into pieces of a few blocks, which are assigned to the uploader's servers round-robin. Pieces
 * are visited with a golden-ratio stride instead of sequentially. The blocks that have arrived are therefore always
 * spread evenly over the image, and random sampling finds each of them about equally often.
 */
import type { PackedIndex } from "../index/packed.ts";
import { BLOCKS_ASKED_MAX, CREDIT_UNIT_BYTES } from "../wire/limits.ts";
import type { Part } from "../wire/message.ts";

/**
 * Minimum number of requests for a large image. Each request costs a server as much CPU time as several blocks, but
 * longer requests delay the last server.
 */
const REQUESTS_MIN = 1_500;
/** Minimum and maximum number of full-size blocks in one request. */
const TOGETHER_MIN = 2;
const TOGETHER_MAX = 8;
/** Minimum number of pieces per server. A small image is cut into smaller pieces, so that every server gets some. */
const PIECES_MIN = 16;
const GOLDEN = 0.618_034;
const ALL: Part = { part: 0, parts: 1 };

/** Returns the number of full-size blocks to batch in one request for this image. */
export function togetherOf({ totalBytes }: PackedIndex): number {
  const most = Math.round(totalBytes / CREDIT_UNIT_BYTES / REQUESTS_MIN);
  return Math.min(TOGETHER_MAX, Math.max(TOGETHER_MIN, most));
}

/** A request may contain one full-size block for every this many milliseconds of the source's response time. */
const SLOW_MS = 16;

/**
 * Returns the batch size for a source with the given response time. If slow links or busy CPUs already make responses
 * slow, larger requests add little delay and save most of the CPU time.
 */
export function togetherFor(index: PackedIndex, answerMs: number): number {
  return Math.min(TOGETHER_MAX, Math.max(togetherOf(index), Math.floor(answerMs / SLOW_MS)));
}

export type Pieces = {
  readonly count: number;
  /** Number of blocks in each piece. The last piece may be shorter. */
  readonly blocks: number;
  /** The stride between consecutively visited pieces, modulo `count`. `inverseStride` is its modular inverse. */
  readonly stride: number;
  readonly inverseStride: number;
  readonly part: Part;
};

export function piecesOf(index: PackedIndex, part: Part | null): Pieces {
  const { blockCount, totalBytes } = index;
  const { parts } = part ?? ALL;
  const perLarge = (blockCount * CREDIT_UNIT_BYTES) / Math.max(1, totalBytes);
  const most = Math.min(BLOCKS_ASKED_MAX, Math.round(togetherOf(index) * perLarge));
  const blocks = Math.max(1, Math.min(most, Math.floor(blockCount / (PIECES_MIN * parts))));
  const count = Math.ceil(blockCount / blocks);
  for (let step = Math.max(1, Math.round(count * GOLDEN)); ; step++) {
    const back = inverseOf(step, count);
    if (back !== null) return { count, blocks, stride: step, inverseStride: back, part: part ?? ALL };
  }
}

/** Returns the multiplicative inverse of `number` modulo `count`, or null if none exists. */
function inverseOf(number: number, count: number): number | null {
  let [large, small, before, factor] = [count, number % count, 0, 1];
  while (small > 0) {
    const times = Math.floor(large / small);
    [large, small] = [small, large - times * small];
    [before, factor] = [factor, before - times * factor];
  }
  return large === 1 ? (before + count) % count : null;
}

/** Returns the first block of the piece at position `at` in this server's share, or null past the end of the share. */
export function pieceAt({ count, blocks, stride: step, part: { part, parts } }: Pieces, at: number): number | null {
  const turn = at * parts + part;
  return turn < count ? ((turn * step) % count) * blocks : null;
}

/**
 * Returns the position of a block's piece within its share. For a block in another server's share, this is the nearest
 * equivalent position in ours.
 */
export function placeInPart({ count, blocks, inverseStride: back, part }: Pieces, block: number): number {
  const turn = (Math.floor(block / blocks) * back) % count;
  return Math.floor(turn / part.parts);
}
