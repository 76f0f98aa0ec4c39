/**
 * Download priority: throttles large downloads while a small one is in progress.
 *
 * Responses queue on the links of this server and its sources, and later requests wait behind them. Without throttling,
 * an urgent image of a few files would wait for all of a large download's in-flight data twice: once for its index, and
 * once for its blocks.
 */
import type { MonoMs } from "../ids.ts";
import { CREDIT_UNIT_BYTES } from "../wire/limits.ts";
import { countOf, ON_WAY_BYTES_MAX } from "./slots.ts";
import type { Download } from "./state.ts";

/** Throttle a download that has this many times more bytes left than the smallest active one. */
const LARGER = 8;
/**
 * Bytes in flight allowed for a throttled download. It therefore never stalls, and loses little time on a fast link.
 */
const LITTLE_BYTES = 4 * CREDIT_UNIT_BYTES;
/** A download that has received nothing for this long no longer throttles other downloads. */
const IDLE_MS = 2_000;

/**
 * Sets each download's limit of bytes in flight, throttling downloads that are much larger than the smallest active
 * one.
 */
export function giveWay(downloads: readonly Download[], now: MonoMs): void {
  let fewest = Infinity;
  if (downloads.length > 1)
    for (const download of downloads)
      if (isArriving(download, now)) fewest = Math.min(fewest, lackingIn(download));
  for (const download of downloads) {
    const { slots } = download;
    if (slots === null) continue;
    const isLarger = lackingIn(download) > LARGER * Math.max(CREDIT_UNIT_BYTES, fewest);
    slots.inFlightBytesMax = isLarger ? LITTLE_BYTES : ON_WAY_BYTES_MAX;
  }
}

const WAITING: readonly Download["phase"]["kind"][] = [
  "waiting",
  "resting",
  "readying",
  "held",
  "committing",
];

function isArriving({ phase, lastProgressAt: lastGoodAt }: Download, now: MonoMs): boolean {
  return !WAITING.includes(phase.kind) && now - lastGoodAt < IDLE_MS;
}

/**
 * Estimates how many bytes a download is still missing. A download without an index counts as 0, because most images
 * are small.
 */
export function lackingIn({ slots, index }: Download): number {
  if (slots === null || index === null) return 0;
  return ((slots.count - countOf(slots, "stored")) * index.totalBytes) / Math.max(1, index.blockCount);
}
