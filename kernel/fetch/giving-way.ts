/**
 * Several images at once: while a small one arrives, larger ones request little.
 *
 * What a download has requested waits in the lines of this server and of others, and all that is requested later comes behind it. So
 * an urgent image of a few files would take as long as what is on its way for a large one, once for its index and once for its files.
 */
import type { MonoMs } from "../ids.ts";
import { CREDIT_UNIT_BYTES } from "../wire/limits.ts";
import { countOf, ON_WAY_BYTES_MAX } from "./slots.ts";
import type { Download } from "./state.ts";

/** Larger by this factor, in bytes that lack. */
const LARGER = 8;
/** What a larger one may request meanwhile: so it never stands still, and on a quick line hardly loses time. */
const LITTLE_BYTES = 4 * CREDIT_UNIT_BYTES;
/** A download that has got nothing for this time holds up no other. */
const IDLE_MS = 2_000;

export function giveWay(downloads: readonly Download[], now: MonoMs): void {
  let fewest = Infinity;
  if (downloads.length > 1)
    for (const download of downloads)
      if (isArriving(download, now)) fewest = Math.min(fewest, lackingIn(download));
  for (const download of downloads) {
    const { slots } = download;
    if (slots === null) continue;
    const isLarger = lackingIn(download) > LARGER * Math.max(CREDIT_UNIT_BYTES, fewest);
    slots.onWayBytesMax = isLarger ? LITTLE_BYTES : ON_WAY_BYTES_MAX;
  }
}

const WAITING: readonly Download["phase"]["kind"][] = [
  "waiting",
  "resting",
  "readying",
  "held",
  "committing",
];

function isArriving({ phase, lastGoodAt }: Download, now: MonoMs): boolean {
  return !WAITING.includes(phase.kind) && now - lastGoodAt < IDLE_MS;
}

/** Estimates the missing bytes. A download without an index counts as none: most images are small. */
export function lackingIn({ slots, index }: Download): number {
  if (slots === null || index === null) return 0;
  return ((slots.count - countOf(slots, "stored")) * index.totalBytes) / Math.max(1, index.blockCount);
}
