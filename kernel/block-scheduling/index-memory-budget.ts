/**
 * Limits the total memory used by the indexes of running downloads.
 *
 * A download that exceeds the budget drops its index from memory and waits. The index and the stage remain on disk, so
 * peers can still fetch its blocks. A download that receives no blocks yields its memory to a waiting download and is
 * resumed later.
 */
import { assert } from "../core/base/assert.ts";
import type { Limits } from "../boundary/config.ts";
import { type Download, type DownloadContext, isDownloadIdle } from "./download-state.ts";
import { releaseIndex, startLoadingIndex } from "./index-fetch.ts";

/**
 * Returns true if the indexes in memory fit the budget. The largest index is not counted, or a large image would have
 * to wait for all small ones.
 */
export function fitsIndexBudget(downloads: Iterable<Download>, limits: Limits): boolean {
  const { sum, largest } = indexMemoryOf(downloads);
  return sum - largest <= limits.downloadIndexBytesMax;
}

/**
 * Grants index memory to waiting downloads. Downloads that have spent the least time idle go first, and ties go to the
 * newest.
 */
export function grantIndexMemory(downloads: Iterable<Download>, view: DownloadContext): void {
  const all = [...downloads];
  const waiting = all.filter(({ phase }) => phase.kind === "waiting");
  if (waiting.length === 0) return;
  const { limits, now } = view;
  const isEvictable = (each: Download) =>
    each.phase.kind === "blocks" && isDownloadIdle(each, now - limits.requestMs);
  const idle = all
    .filter(isEvictable)
    .toSorted((a, b) => b.progress.lastProgressAt - a.progress.lastProgressAt);
  let { sum, largest } = indexMemoryOf(all.filter((each) => !isEvictable(each)));
  for (const next of waiting.toReversed().toSorted((a, b) => a.progress.idleMs - b.progress.idleMs)) {
    const { indexBytes } = next;
    if (sum + indexBytes - Math.max(largest, indexBytes) > limits.downloadIndexBytesMax) continue;
    sum += indexBytes;
    largest = Math.max(largest, indexBytes);
    startLoadingIndex(next, view);
    while (!fitsIndexBudget(all, limits)) {
      const longest = idle.pop();
      assert(longest !== undefined, "evicting idle downloads frees enough index memory");
      releaseIndex(longest, view);
    }
  }
}

/** Returns the total and the largest memory size of the indexes that are in memory or being loaded. */
function indexMemoryOf(downloads: Iterable<Download>): { readonly sum: number; readonly largest: number } {
  let sum = 0;
  let largest = 0;
  for (const { phase, index, indexBytes } of downloads) {
    if (index === null && phase.kind !== "loading") continue;
    sum += indexBytes;
    largest = Math.max(largest, indexBytes);
  }
  return { sum, largest };
}
