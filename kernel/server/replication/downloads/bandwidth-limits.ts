/**
 * Enforces the bandwidth limits `upload-rate` and `download-rate` in `server.yaml`.
 *
 * Responses that carry indexes or blocks are delayed while the upload limit is exhausted, just as they wait for
 * flow-control credit. All downloads share one limit, so they do not request blocks on their own: this module lets them
 * take turns after each event.
 */
import { tickDownload } from "../../../block-scheduling/download.ts";
import { estimateMissingBytes } from "../../../block-scheduling/download-priority.ts";
import type { Download } from "../../../block-scheduling/download-state.ts";
import type { MonoMs } from "../../../core/model/ids.ts";
import { nextAvailableAt, availableBytesAt } from "../../../rpc/rate-limiter.ts";
import { CREDIT_UNIT_BYTES } from "../../../core/wire/limits.ts";
import type { NodeState } from "../../state/node-state.ts";
import { runScheduler } from "./downloads.ts";

const LARGEST_FIRST_INTERVAL = 4;

/** Lets downloads request blocks until the bandwidth limit is exhausted. */
export function runPacedDownloads(node: NodeState): void {
  const { pacing, running, early } = node.downloads;
  const { downloadRate } = node.config.settings;
  if (downloadRate === null || !pacing.isDue) return;
  // A download that has no index yet counts as the smallest, but requests no blocks.
  const all = [...running.values(), ...early.values()];
  all.sort((a, b) => estimateMissingBytes(a) - estimateMissingBytes(b));
  // Small downloads normally go first. Reverse the order every fourth time, so that the largest is not starved.
  pacing.passes += 1;
  if (pacing.passes % LARGEST_FIRST_INTERVAL === 0) all.reverse();
  for (const download of all) {
    const allowance = availableBytesAt(pacing.pace, downloadRate, node.now.mono);
    if (allowance <= 0) {
      pacing.throttledSince ??= node.now.mono;
      return;
    }
    if (pacing.throttledSince !== null) discountThrottledTime(all, pacing.throttledSince, node.now.mono);
    pacing.throttledSince = null;
    const inFlightBytes = download.slots?.inFlightBytes ?? 0;
    const blocks = Math.ceil((inFlightBytes + allowance) / CREDIT_UNIT_BYTES);
    runScheduler(node, (view) => tickDownload(download, view), blocks);
  }
  pacing.isDue = false;
}

/** Excludes time spent throttled from each download's idle time, because the sources were not sent any requests. */
function discountThrottledTime(downloads: readonly Download[], since: MonoMs, now: MonoMs): void {
  for (const { progress } of downloads)
    progress.lastProgressAt = Math.min(now, progress.lastProgressAt + now - since) as MonoMs;
}

/** Returns when the next throttled upload or download may continue, or infinity if none is throttled. */
export function pacingWakeAt({ downloads: { pacing }, serving, config }: NodeState): number {
  const { uploadRate, downloadRate } = config.settings;
  const uploadAt =
    uploadRate === null || !serving.isThrottled ? null : nextAvailableAt(serving.pace, uploadRate);
  const isDue = downloadRate !== null && pacing.isDue;
  const downloadAt = isDue ? nextAvailableAt(pacing.pace, downloadRate) : null;
  return Math.min(uploadAt ?? Infinity, downloadAt ?? Infinity);
}
