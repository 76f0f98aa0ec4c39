/**
 * Block announcements: decides when a download announces newly stored blocks, and to which followers.
 *
 * A block that came from the uploader initially exists on one server only. While that server's link is saturated, it
 * announces the block to just a few followers. They pass it on to the others over links that would otherwise be idle.
 */
import type { MonoMs } from "../../core/model/ids.ts";
import { batchSizeOf, longPieceBlocksOf } from "./image-shares.ts";
import { typicalResponseMs } from "./source-selection.ts";
import type { Download } from "../download-state.ts";

/**
 * The first block after a pause is announced immediately. Later blocks are batched until `BATCH_BLOCKS` have accumulated
 * or `BATCH_MS` has passed.
 */
const BATCH_BLOCKS = 32;
const BATCH_MS = 4;
/**
 * A batch with fewer blocks than this is delayed for longer (`SMALL_BATCH_MS`), because each announcement costs CPU time on
 * every follower.
 */
const SMALL_BATCH_BLOCKS = 4;
const SMALL_BATCH_MS = 20;
/**
 * When neighbours respond slowly, we batch announcements for this fraction of their typical response time, up to
 * `SLOW_BATCH_BLOCKS` blocks.
 */
const SLOW_RESPONSE_FRACTION = 0.8;
const SLOW_BATCH_BLOCKS = 64;
/** Maximum time for which a block is announced to only some of the followers. */
const PARTIAL_ANNOUNCEMENT_MS_MAX = 250;

export type BlockAnnouncements = {
  /** The block numbers to announce to each follower, in follower order. Empty if no announcement is due. */
  readonly byFollower: readonly (readonly number[])[];
  /** The time when the next announcement is due, or null if every follower knows about every stored block. */
  readonly nextAt: MonoMs | null;
};

/**
 * Returns the block announcements that are due now, and records them as sent.
 * @param isBusy  true if this server is already serving as many follower requests as its limit allows
 */
export function takeDueAnnouncements(
  download: Download,
  followers: number,
  isBusy: boolean,
  now: MonoMs,
): BlockAnnouncements {
  const { announcements, neighbours } = download;
  const { unannounced, partlyAnnounced, announcedAt } = announcements;
  if (unannounced.length + partlyAnnounced.length === 0) return { byFollower: [], nextAt: null };
  const isSmallBatch = partlyAnnounced.length === 0 && unannounced.length < SMALL_BATCH_BLOCKS;
  const slowMs = Math.floor(
    SLOW_RESPONSE_FRACTION * typicalResponseMs(download.sources, neighbours.all.keys()),
  );
  const dueAt = (announcedAt + Math.max(isSmallBatch ? SMALL_BATCH_MS : BATCH_MS, slowMs)) as MonoMs;
  const batchLimit = slowMs > SMALL_BATCH_MS ? SLOW_BATCH_BLOCKS : BATCH_BLOCKS;
  if (unannounced.length < batchLimit && now < dueAt) return { byFollower: [], nextAt: dueAt };
  if (partlyAnnounced.length === 0) announcements.fullyAnnouncedAt = now;
  const fanout = initialFanoutOf(download);
  const announcesToAll =
    !isBusy || fanout >= followers || now - announcements.fullyAnnouncedAt >= PARTIAL_ANNOUNCEMENT_MS_MAX;
  const isRare = (block: number): boolean => !announcesToAll && (neighbours.copies[block] ?? 0) === 0;
  const rare = unannounced.filter(isRare);
  const common = [...partlyAnnounced, ...unannounced].filter((block) => !isRare(block));
  announcements.unannounced = [];
  announcements.partlyAnnounced = [...partlyAnnounced.filter(isRare), ...rare];
  announcements.announcedAt = now;
  // Blocks that will be requested in one batch are announced to the same followers.
  const sizeOf = download.isCompressible ? longPieceBlocksOf : batchSizeOf;
  const batchSize = download.index === null ? 1 : sizeOf(download.index);
  const byFollower = Array.from({ length: followers }, (_, at) => [
    ...common,
    ...rare.filter((block) => (Math.floor(block / batchSize) + at) % followers < fanout),
  ]);
  return {
    byFollower,
    nextAt: announcements.partlyAnnounced.length === 0 ? null : ((now + BATCH_MS) as MonoMs),
  };
}

/**
 * Returns how many followers should first be notified of a new block. A server that fetches one of N shares from the
 * uploader has time to send each of its blocks N times.
 */
function initialFanoutOf({ sources }: Download): number {
  let parts = 0;
  for (const { client, part } of sources.values()) if (client) parts = Math.max(parts, part?.parts ?? 1);
  return parts === 0 ? Infinity : parts;
}
