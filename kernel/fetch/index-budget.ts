/**
 * Indexes of running downloads have a bound in memory together. Beyond it a download waits without its own, which is on our
 * disk: so is its stage, whose blocks peers get meanwhile. A download that gets no blocks gives way to a waiting one, and has
 * a turn again.
 */
import { assert } from "../assert.ts";
import type { Limits } from "../config.ts";
import { load, releaseIndex } from "./download.ts";
import { type Download, type FetchOut, type FetchView, isIdle } from "./state.ts";

/** Whether the indexes in memory are within the bound. The largest is not counted, or a large image would wait for all small ones. */
export function hasRoom(downloads: Iterable<Download>, limits: Limits): boolean {
  const { sum, largest } = roomOf(downloads);
  return sum - largest <= limits.downloadIndexBytesMax;
}

/** Grants index memory to waiting downloads: the one that held it idle for the shortest time first, and of equals the newest. */
export function shareBudget(downloads: Iterable<Download>, view: FetchView): readonly FetchOut[] {
  const out: FetchOut[] = [];
  const all = [...downloads];
  const waiting = all.filter(({ phase }) => phase.kind === "waiting");
  if (waiting.length === 0) return out;
  const { limits, now } = view;
  const isGiving = (each: Download) => each.phase.kind === "blocks" && isIdle(each, now - limits.requestMs);
  const idle = all.filter(isGiving).toSorted((a, b) => b.lastGoodAt - a.lastGoodAt);
  let { sum, largest } = roomOf(all.filter((each) => !isGiving(each)));
  for (const next of waiting.toReversed().toSorted((a, b) => a.idleMs - b.idleMs)) {
    const { indexBytes } = next;
    if (sum + indexBytes - Math.max(largest, indexBytes) > limits.downloadIndexBytesMax) continue;
    sum += indexBytes;
    largest = Math.max(largest, indexBytes);
    load(next, view, out);
    while (!hasRoom(all, limits)) {
      const longest = idle.pop();
      assert(longest !== undefined, "what is idle takes all that is too much");
      releaseIndex(longest, view);
    }
  }
  return out;
}

/** Of indexes that are here, or come from the disk. */
function roomOf(downloads: Iterable<Download>): { readonly sum: number; readonly largest: number } {
  let sum = 0;
  let largest = 0;
  for (const { phase, index, indexBytes } of downloads) {
    if (index === null && phase.kind !== "loading") continue;
    sum += indexBytes;
    largest = Math.max(largest, indexBytes);
  }
  return { sum, largest };
}
