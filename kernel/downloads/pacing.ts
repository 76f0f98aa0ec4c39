/**
 * Enforces the bandwidth limits `upload-rate` and `download-rate` in `server.yaml`.
 *
 * Responses that carry indexes or blocks are delayed while the upload limit is exhausted, just as they wait for
 * flow-control credit. All downloads share one limit, so they do not request blocks on their own: this module lets them
 * take turns after each event.
 */
import { tick } from "../fetch/download.ts";
import { lackingIn } from "../fetch/giving-way.ts";
import type { Download } from "../fetch/state.ts";
import type { MonoMs } from "../ids.ts";
import { roomAt, roomIn } from "../rpc/pace.ts";
import { CREDIT_UNIT_BYTES } from "../wire/limits.ts";
import { fetchOuts, fetchView } from "./downloads.ts";
import type { NodeState } from "../node/state.ts";

const TURN_OF_LARGEST = 4;

/** Lets downloads request blocks until the bandwidth limit is exhausted. */
export function downloadPaced(node: NodeState): void {
  const { pacing, running, early } = node.downloads;
  const { downloadRate } = node.config.settings;
  if (downloadRate === null || !pacing.isDue) return;
  const all = [...running.values(), ...early.values()].toSorted(byRest);
  // Small downloads normally go first. Reverse the order every fourth time, so that the largest is not starved.
  pacing.passes += 1;
  if (pacing.passes % TURN_OF_LARGEST === 0) all.reverse();
  for (const download of all) {
    const room = roomIn(pacing.pace, downloadRate, node.now.mono);
    if (room <= 0) {
      pacing.throttledSince ??= node.now.mono;
      return;
    }
    if (pacing.throttledSince !== null) notIdle(all, pacing.throttledSince, node.now.mono);
    pacing.throttledSince = null;
    const onWay = download.slots?.inFlightBytes ?? 0;
    const view = fetchView(node, Math.ceil((onWay + room) / CREDIT_UNIT_BYTES));
    fetchOuts(node, tick(download, view));
  }
  pacing.isDue = false;
}

/** Orders downloads by missing bytes, fewest first. A download without its index requests no blocks. */
function byRest(a: Download, b: Download): number {
  return lackingIn(a) - lackingIn(b);
}

/** Excludes time spent throttled from each download's idle time, because the sources were not sent any requests. */
function notIdle(downloads: readonly Download[], since: MonoMs, now: MonoMs): void {
  for (const download of downloads)
    download.lastProgressAt = Math.min(now, download.lastProgressAt + now - since) as MonoMs;
}

/** Returns when the next throttled upload or download may continue, or infinity if none is throttled. */
export function pacingAt({ downloads: { pacing }, serving, config }: NodeState): number {
  const { uploadRate, downloadRate } = config.settings;
  const uploadAt = uploadRate === null || !serving.isThrottled ? null : roomAt(serving.pace, uploadRate);
  const isDue = downloadRate !== null && pacing.isDue;
  const downloadAt = isDue ? roomAt(pacing.pace, downloadRate) : null;
  return Math.min(uploadAt ?? Infinity, downloadAt ?? Infinity);
}
