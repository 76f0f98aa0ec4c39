/** The queries with which the scheduler decides when to use block deltas. */
import { sizeOf } from "../../core/index/accessors.ts";
import type { DeltaBatch } from "./delta-state.ts";
import { MASK_WHOLE } from "../../core/wire/packets/packet-codec.ts";
import type { BlockSourceId } from "../blocks/block-states.ts";
import type { Download, DownloadContext, FetchingDownload } from "../download-state.ts";

/** After this many refused or useless responses, a source is used only for whole blocks. */
export const STRIKES_MAX = 3;
/** Below this many bytes per millisecond (100 Mbit/s), a wrong decision to stop a search would cost too much. */
const FAST_LINK_SPEED = 12_500;

/** Returns true if the source supports block deltas and has not failed at them too often. */
export function suppliesDeltas({ deltas }: Download, holder: BlockSourceId, view: DownloadContext): boolean {
  return (
    deltas.kind === "active" &&
    view.supports(holder, "block-deltas") &&
    (deltas.strikes.get(holder) ?? 0) < STRIKES_MAX
  );
}

/** Returns true if the block in this slot should be fetched as a delta when its source supplies them. */
export function isDeltaCandidate({ deltas }: Download, slot: number): boolean {
  return deltas.kind === "active" && deltas.whole[slot] === 0;
}

/** Returns true if a source that has the whole image can supply deltas now, so that other sources need not be used. */
export function hasDeltaSupplier(download: Download, view: DownloadContext): boolean {
  for (const { holder, mask, notBefore } of download.sources.values())
    if (mask === MASK_WHOLE && view.now >= notBefore && suppliesDeltas(download, holder, view)) return true;
  return false;
}

/** Returns true if the server with the first share of the upload searches for the whole delta, and the others wait. */
export function hasOneSearcher({ deltas }: Download): boolean {
  return deltas.kind === "active" && deltas.hasOneSearcher;
}

/** Returns true if the link to the source would carry whole blocks faster than the download advances with its search. */
export function isLinkFasterThanSearch(
  download: Download,
  holder: BlockSourceId,
  view: DownloadContext,
): boolean {
  const { deltas, progress, neighbours } = download;
  if (deltas.kind !== "active" || deltas.pieceSearch !== "timed") return false;
  if (neighbours.all.get(holder)?.isInOtherZone === true) return false; // Traffic between zones costs money.
  const speed = view.linkSpeedOf(holder) ?? 0;
  return (
    speed >= FAST_LINK_SPEED &&
    speed * view.compressionRatioOf(holder) * (view.now - deltas.startedAt) >
      deltas.reusedBytes + progress.fetchedBytes
  );
}

/**
 * Returns true if the link should be measured with whole blocks before the full search starts. The search's own responses
 * are small and compete with it for the CPU, so they make any link look slow. Only a large file with dense changes is worth
 * these bytes, and only if an earlier response, such as the index, arrived fast.
 */
export function shouldMeasureLink(
  { deltas, index, neighbours }: FetchingDownload,
  { holder, plans }: DeltaBatch,
  view: DownloadContext,
): boolean {
  return (
    deltas.kind === "active" &&
    deltas.maySample &&
    neighbours.all.get(holder)?.isInOtherZone !== true &&
    deltas.pieceSearch === "timed" &&
    (view.linkSpeedOf(holder, "peak") ?? 0) >= FAST_LINK_SPEED &&
    plans.some(({ entry }) => sizeOf(index, entry) >= view.limits.movedBytesMin)
  );
}
