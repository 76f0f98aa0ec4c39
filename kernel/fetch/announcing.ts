/**
 * Block announcements: decides when a download announces newly stored blocks, and to which followers.
 *
 * A block that came from the uploader initially exists on one server only. While that server's link is saturated, it
 * announces the block to just a few followers. They pass it on to the others over links that would otherwise be idle.
 */
import type { MonoMs } from "../ids.ts";
import { togetherOf } from "./parts.ts";
import { usualMs } from "./sources.ts";
import type { Download } from "./state.ts";

/**
 * The first block after a pause is announced immediately. Later blocks are batched until `TOLD_BLOCKS` have accumulated
 * or `TOLD_MS` has passed.
 */
const TOLD_BLOCKS = 32;
const TOLD_MS = 4;
/**
 * A batch with fewer blocks than this is delayed for longer (`FEW_MS`), because each announcement costs CPU time on
 * every follower.
 */
const FEW_BLOCKS = 4;
const FEW_MS = 20;
/**
 * When neighbours respond slowly, we batch announcements for this fraction of their typical response time, up to
 * `SLOW_BLOCKS` blocks.
 */
const SLOW_SHARE = 0.8;
const SLOW_BLOCKS = 64;
/** Maximum time for which a block is announced to only some of the followers. */
const HALF_TOLD_MS = 250;

export type Announcements = {
  /** The block numbers to announce to each follower, in follower order. Empty if no announcement is due. */
  readonly byFollower: readonly (readonly number[])[];
  /** The time when the next announcement is due, or null if every follower knows about every stored block. */
  readonly nextAt: MonoMs | null;
};

/**
 * Returns the block announcements that are due now, and records them as sent.
 * @param isBusy  true if this server is already serving as many follower requests as its limit allows
 */
export function announcements(
  download: Download,
  followers: number,
  isBusy: boolean,
  now: MonoMs,
): Announcements {
  const { unannounced: untold, partlyAnnounced: halfTold, announcedAt: toldAt, neighbours } = download;
  if (untold.length + halfTold.length === 0) return { byFollower: [], nextAt: null };
  const isFew = halfTold.length === 0 && untold.length < FEW_BLOCKS;
  const slowMs = Math.floor(SLOW_SHARE * usualMs(download.sources, neighbours.all.keys()));
  const dueAt = (toldAt + Math.max(isFew ? FEW_MS : TOLD_MS, slowMs)) as MonoMs;
  const most = slowMs > FEW_MS ? SLOW_BLOCKS : TOLD_BLOCKS;
  if (untold.length < most && now < dueAt) return { byFollower: [], nextAt: dueAt };
  if (halfTold.length === 0) download.fullyAnnouncedAt = now;
  const few = fewOf(download);
  const isSpread = !isBusy || few >= followers || now - download.fullyAnnouncedAt >= HALF_TOLD_MS;
  const isRare = (block: number): boolean => !isSpread && (neighbours.copies[block] ?? 0) === 0;
  const rare = untold.filter(isRare);
  const common = [...halfTold, ...untold].filter((block) => !isRare(block));
  download.unannounced = [];
  download.partlyAnnounced = [...halfTold.filter(isRare), ...rare];
  download.announcedAt = now;
  // Blocks that will be requested in one batch are announced to the same followers.
  const together = download.index === null ? 1 : togetherOf(download.index);
  const told = Array.from({ length: followers }, (_, at) => [
    ...common,
    ...rare.filter((block) => (Math.floor(block / together) + at) % followers < few),
  ]);
  return { byFollower: told, nextAt: download.partlyAnnounced.length === 0 ? null : ((now + TOLD_MS) as MonoMs) };
}

/**
 * Returns how many followers should first be notified of a new block. A server that fetches one of N shares from the
 * uploader has time to send each of its blocks N times.
 */
function fewOf({ sources }: Download): number {
  let parts = 0;
  for (const { client, part } of sources.values()) if (client) parts = Math.max(parts, part?.parts ?? 1);
  return parts === 0 ? Infinity : parts;
}
