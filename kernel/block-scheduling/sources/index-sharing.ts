/**
 * Index sharing: the uploader sends a large index delta once, instead of once to every server that it connects to.
 *
 * With block deltas, the hashes in the index are often half of an update. A server that does not have the first share
 * of an upload therefore sets a size limit in its request. If the uploader declines, the server follows its neighbours
 * and takes the index from the first that has it. If none does in time, it repeats its request without the limit.
 */
import type { MonoMs } from "../../core/model/ids.ts";
import type { Download, DownloadContext } from "../download-state.ts";
import type { DownloadSource } from "./source-selection.ts";
import { invalidateSources } from "./source-discovery.ts";

/** A smaller response, measured before compression, is not worth the delay of another hop. */
const SHARED_INDEX_BYTES_MIN = 32 * 1024;
/**
 * Long enough for a first server that is busy or has a slow link. The wait ends sooner if that server leaves the upload,
 * because the shares are then reassigned, or if no neighbour can be reached.
 */
const NEIGHBOUR_WAIT_MS = 10_000;

/** Returns the size limit for a request for an index delta, or null if the source should send it regardless. */
export function indexLimitFor(
  { indexFetch: { sharedIndexUntil } }: Download,
  { holder, client, part }: DownloadSource,
  view: DownloadContext,
): number | null {
  if (!client || !view.supports(holder, "block-deltas")) return null;
  // The share may still be in flight. It arrives before the response, and `awaitsSharedIndex` then takes it into account.
  const isSecondary = part?.part !== 0;
  return isSecondary && sharedIndexUntil === null ? SHARED_INDEX_BYTES_MIN : null;
}

/** Handles the uploader's response that the index exceeds the limit. */
export function startAwaitingSharedIndex(download: Download, view: DownloadContext): void {
  invalidateSources(download, view.now);
  if (download.phase.kind !== "asking") return;
  download.indexFetch.sharedIndexUntil = (view.now + NEIGHBOUR_WAIT_MS) as MonoMs;
  download.phase = { kind: "asking", holder: null, until: view.now };
  view.out.push({ kind: "follow", download });
}

/** Returns true while the index may be requested only from servers that are known to have it. */
export function awaitsSharedIndex(
  { indexFetch: { sharedIndexUntil }, neighbours, sources }: Download,
  view: DownloadContext,
): boolean {
  if (sharedIndexUntil === null || view.now >= sharedIndexUntil || neighbours.all.size === 0) return false;
  return [...sources.values()].some(({ client, part }) => client && (part?.part ?? 0) > 0);
}
