/**
 * Bounds of bandwidth: `upload-rate` and `download-rate` of `server.yaml`.
 *
 * Uploads: answers with indexes and blocks begin while the bound has room, and wait as they do for credit (`serving.ts`). Downloads: all
 * of them share one bound, so they request blocks in turn here, after each event, and not as they go.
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

/** Downloads request blocks, as far as the bound has room. */
export function downloadPaced(node: NodeState): void {
  const { pacing, running, early } = node.downloads;
  const { downloadRate } = node.config.settings;
  if (downloadRate === null || !pacing.isDue) return;
  const all = [...running.values(), ...early.values()].toSorted(byRest);
  // Every fourth time the largest is the first, so that it never stands still.
  pacing.turns += 1;
  if (pacing.turns % TURN_OF_LARGEST === 0) all.reverse();
  for (const download of all) {
    const room = roomIn(pacing.pace, downloadRate, node.now.mono);
    if (room <= 0) {
      pacing.heldSince ??= node.now.mono;
      return;
    }
    if (pacing.heldSince !== null) notIdle(all, pacing.heldSince, node.now.mono);
    pacing.heldSince = null;
    const onWay = download.slots?.onWayBytes ?? 0;
    const view = fetchView(node, Math.ceil((onWay + room) / CREDIT_UNIT_BYTES));
    fetchOuts(node, tick(download, view));
  }
  pacing.isDue = false;
}

/** The download that lacks the fewest bytes first; one without its index requests none. */
function byRest(a: Download, b: Download): number {
  return lackingIn(a) - lackingIn(b);
}

/** Time without a block says nothing about its holders if none was requested. */
function notIdle(downloads: readonly Download[], since: MonoMs, now: MonoMs): void {
  for (const download of downloads)
    download.lastGoodAt = Math.min(now, download.lastGoodAt + now - since) as MonoMs;
}

/** When something that waits for a bound can go on; infinite if nothing does. */
export function pacingAt({ downloads: { pacing }, serving, config }: NodeState): number {
  const { uploadRate, downloadRate } = config.settings;
  const uploadAt = uploadRate === null || !serving.isHeld ? null : roomAt(serving.pace, uploadRate);
  const isDue = downloadRate !== null && pacing.isDue;
  const downloadAt = isDue ? roomAt(pacing.pace, downloadRate) : null;
  return Math.min(uploadAt ?? Infinity, downloadAt ?? Infinity);
}
