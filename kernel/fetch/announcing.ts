/**
 * When a download announces new blocks, and to which followers.
 *
 * A block that came from the client is at first at one server alone. While the line of that server is busy, it announces the block to a
 * few followers only: they give it to the others, whose lines would be idle otherwise.
 */
import type { MonoMs } from "../ids.ts";
import { togetherOf } from "./parts.ts";
import { usualMs } from "./sources.ts";
import type { Download } from "./state.ts";

/** The first block after a pause is announced at once. Further ones are collected up to this number, or for this time. */
const TOLD_BLOCKS = 32;
const TOLD_MS = 4;
/** Fewer blocks wait longer: each announcement costs processor time at every follower. */
const FEW_BLOCKS = 4;
const FEW_MS = 20;
/** Where answers take long, more blocks wait, for this share of the time that an answer takes. */
const SLOW_SHARE = 0.8;
const SLOW_BLOCKS = 64;
/** Blocks are announced to a few followers alone for at most this long. */
const HALF_TOLD_MS = 250;

export type Announcements = {
  /** Blocks for each follower, in the order of followers; empty while none are due. */
  readonly told: readonly (readonly number[])[];
  /** When more are due; null if all followers know all blocks. */
  readonly nextAt: MonoMs | null;
};

/** @param isBusy  the server answers as many requests of followers as it may */
export function announcements(
  download: Download,
  followers: number,
  isBusy: boolean,
  now: MonoMs,
): Announcements {
  const { untold, halfTold, toldAt, neighbours } = download;
  if (untold.length + halfTold.length === 0) return { told: [], nextAt: null };
  const isFew = halfTold.length === 0 && untold.length < FEW_BLOCKS;
  const slowMs = Math.floor(SLOW_SHARE * usualMs(download.sources, neighbours.all.keys()));
  const dueAt = (toldAt + Math.max(isFew ? FEW_MS : TOLD_MS, slowMs)) as MonoMs;
  const most = slowMs > FEW_MS ? SLOW_BLOCKS : TOLD_BLOCKS;
  if (untold.length < most && now < dueAt) return { told: [], nextAt: dueAt };
  if (halfTold.length === 0) download.allToldAt = now;
  const few = fewOf(download);
  const isSpread = !isBusy || few >= followers || now - download.allToldAt >= HALF_TOLD_MS;
  const isRare = (block: number): boolean => !isSpread && (neighbours.copies[block] ?? 0) === 0;
  const rare = untold.filter(isRare);
  const common = [...halfTold, ...untold].filter((block) => !isRare(block));
  download.untold = [];
  download.halfTold = [...halfTold.filter(isRare), ...rare];
  download.toldAt = now;
  // Blocks that are requested together go to the same followers.
  const together = download.index === null ? 1 : togetherOf(download.index);
  const told = Array.from({ length: followers }, (_, at) => [
    ...common,
    ...rare.filter((block) => (Math.floor(block / together) + at) % followers < few),
  ]);
  return { told, nextAt: download.halfTold.length === 0 ? null : ((now + TOLD_MS) as MonoMs) };
}

/** A server that brings one of several parts of the image has time to send each of its blocks as often as there are parts. */
function fewOf({ sources }: Download): number {
  let parts = 0;
  for (const { client, part } of sources.values()) if (client) parts = Math.max(parts, part?.parts ?? 1);
  return parts === 0 ? Infinity : parts;
}
