/**
 * Requests for several blocks, and the part of an image that each server requests from a client.
 *
 * The image consists of pieces of a few blocks, which the servers of a client take in turn. They do not go through the image from its
 * beginning, but jump: so at any time the blocks that have arrived are spread evenly, and a random search finds each of them about as often.
 */
import type { PackedIndex } from "../index/packed.ts";
import { BLOCKS_ASKED_MAX, CREDIT_UNIT_BYTES } from "../wire/limits.ts";
import type { Part } from "../wire/message.ts";

/**
 * Each request costs a server as much processor time as some blocks, but the longer the requests, the later is the last server. So there
 * are at least this many for a large image.
 */
const REQUESTS_MIN = 1_500;
/** Large blocks of one request. */
const TOGETHER_MIN = 2;
const TOGETHER_MAX = 8;
/** A small image has smaller pieces, so that each server gets some. */
const PIECES_MIN = 16;
const GOLDEN = 0.618_034;
const ALL: Part = { part: 0, parts: 1 };

/** Large blocks that one request asks for. */
export function togetherOf({ totalBytes }: PackedIndex): number {
  const most = Math.round(totalBytes / CREDIT_UNIT_BYTES / REQUESTS_MIN);
  return Math.min(TOGETHER_MAX, Math.max(TOGETHER_MIN, most));
}

/** Milliseconds of an answer for each large block of the next request. */
const SLOW_MS = 16;

/**
 * The same for a server or client with this answer time. Where answers take long, by slow lines or busy processors, larger requests delay
 * the last server little and save most of the processor time.
 */
export function togetherFor(index: PackedIndex, answerMs: number): number {
  return Math.min(TOGETHER_MAX, Math.max(togetherOf(index), Math.floor(answerMs / SLOW_MS)));
}

export type Pieces = {
  readonly count: number;
  /** Of each piece but the last. */
  readonly blocks: number;
  /** From one piece to the next in turn, modulo `count`; and back. */
  readonly step: number;
  readonly back: number;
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
    if (back !== null) return { count, blocks, step, back, part: part ?? ALL };
  }
}

/** The number that gives 1 with this one, modulo `count`; null without one. */
function inverseOf(number: number, count: number): number | null {
  let [large, small, before, factor] = [count, number % count, 0, 1];
  while (small > 0) {
    const times = Math.floor(large / small);
    [large, small] = [small, large - times * small];
    [before, factor] = [factor, before - times * factor];
  }
  return large === 1 ? (before + count) % count : null;
}

/** The first block of the piece that has this place in the part; null after the last one. */
export function pieceAt({ count, blocks, step, part: { part, parts } }: Pieces, at: number): number | null {
  const turn = at * parts + part;
  return turn < count ? ((turn * step) % count) * blocks : null;
}

/** The place of a block in the part. Of another part's block it is near the place where the others have it. */
export function placeInPart({ count, blocks, back, part }: Pieces, block: number): number {
  const turn = (Math.floor(block / blocks) * back) % count;
  return Math.floor(turn / part.parts);
}
