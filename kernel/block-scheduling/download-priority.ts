/**
 * Download priority: throttles large downloads while a small one is in progress.
 *
 * Responses queue on the links of this server and its sources, and later requests wait behind them. Without throttling,
 * an urgent image of a few files would wait for all of a large download's in-flight data twice: once for its index, and
 * once for its blocks.
 */
import type { MonoMs } from "../core/model/ids.ts";
import { CREDIT_UNIT_BYTES } from "../core/wire/limits.ts";
import { countSlots, UNLIMITED_IN_FLIGHT_BYTES } from "./blocks/block-states.ts";
import type { Download } from "./download-state.ts";

/** A download is throttled if its remaining bytes exceed those of the smallest active download by this factor. */
const THROTTLE_SIZE_RATIO = 8;
/**
 * Bytes in flight allowed for a throttled download. It therefore never stalls, and loses little time on a fast link.
 */
const THROTTLED_BYTES_MAX = 4 * CREDIT_UNIT_BYTES;
/** A download that has received nothing for this long no longer throttles other downloads. */
const IDLE_MS = 2_000;

/**
 * Sets each download's limit of bytes in flight, throttling downloads that are much larger than the smallest active
 * one.
 */
export function throttleLargeDownloads(downloads: readonly Download[], now: MonoMs): void {
  let smallestBytes = Infinity;
  if (downloads.length > 1)
    for (const download of downloads)
      if (isReceiving(download, now)) smallestBytes = Math.min(smallestBytes, estimateMissingBytes(download));
  for (const download of downloads) {
    const { slots } = download;
    if (slots === null) continue;
    const isLarger =
      estimateMissingBytes(download) > THROTTLE_SIZE_RATIO * Math.max(CREDIT_UNIT_BYTES, smallestBytes);
    slots.inFlightBytesMax = isLarger ? THROTTLED_BYTES_MAX : UNLIMITED_IN_FLIGHT_BYTES;
  }
}

const INACTIVE_PHASES: readonly Download["phase"]["kind"][] = [
  "waiting",
  "resting",
  "readying",
  "held",
  "committing",
];

function isReceiving({ phase, progress }: Download, now: MonoMs): boolean {
  return !INACTIVE_PHASES.includes(phase.kind) && now - progress.lastProgressAt < IDLE_MS;
}

/**
 * Estimates how many bytes a download is still missing. A download without an index counts as 0, because most images
 * are small.
 */
export function estimateMissingBytes({ slots, index }: Download): number {
  if (slots === null || index === null) return 0;
  return ((slots.count - countSlots(slots, "stored")) * index.totalBytes) / Math.max(1, index.blockCount);
}
