/**
 * Decides how long a download waits for its neighbours before it turns to the uploader, other servers or other zones.
 *
 * When CPUs are busy, every step takes longer on every server. A fixed timeout would then send all servers to the few
 * that have the data, and slow those further. The timeout is therefore a multiple of this download's slowest step.
 */
import { type Download, SOURCE_FALLBACK_MS, type FetchingDownload } from "../download-state.ts";
import { hasOneSearcher } from "../deltas/delta-policy.ts";
import { hasLongPieces } from "./request-sizing.ts";
import type { MonoMs } from "../../core/model/ids.ts";

/** A block may pass several servers before a neighbour announces it. */
const STEPS_AWAITED = 4;
/** The only searcher of a delta builds its basis and completes all rounds before it announces a block. */
const SEARCH_STEPS_AWAITED = 8;
/** Added for deltas and long pieces, which a neighbour announces only after much work. */
const LARGE_STEP_MS = 500;
const TIMEOUT_MS_MAX = 60_000;

/** Returns how long a download may go without a new block before it also uses sources that announced none. */
function neighbourTimeoutMsOf(download: Download): number {
  const steps = hasOneSearcher(download) ? SEARCH_STEPS_AWAITED : STEPS_AWAITED;
  const ms = (hasLongPieces(download) ? LARGE_STEP_MS : 0) + steps * download.progress.slowestStepMs;
  return Math.min(TIMEOUT_MS_MAX, Math.max(SOURCE_FALLBACK_MS, ms));
}

/** Returns true if nothing is in flight and the neighbours have not supplied a block for a while. */
export function haveNeighboursTimedOut(download: FetchingDownload, now: MonoMs): boolean {
  const { slots, progress } = download;
  // Downloads that take turns with the index memory may each have it for less than the timeout, so earlier turns count.
  const idleMs = progress.idleMs + now - progress.lastProgressAt;
  return slots.inFlightBytes === 0 && idleMs >= neighbourTimeoutMsOf(download);
}

/** Returns how long a server that has its own share waits before it requests other shares from the uploader. */
export function otherSharesDelayMsOf(download: Download, uploaderResponseMs: number): number {
  const ms = STEPS_AWAITED * uploaderResponseMs;
  return hasLongPieces(download) ? Math.max(ms, neighbourTimeoutMsOf(download)) : ms;
}

export function recordStepTime(download: Download, ms: number): void {
  download.progress.slowestStepMs = Math.max(download.progress.slowestStepMs, ms);
}
