/**
 * Detects orphaned downloads: the uploader has disconnected, and no server is known to have the missing blocks. The
 * upload record is kept in case a source returns, but it blocks newer uploads only briefly.
 *
 *   has a source <-> orphaned (conflicting uploads wait) -> timed out (newer uploads replace it)
 */
import {
  type Download,
  isCopyingLocally,
  progressMask,
  MASK_SLICES,
} from "../../../block-scheduling/download-state.ts";
import { type ConnId, parentOf } from "../../../core/model/ids.ts";
import type { NodeState } from "../../state/node-state.ts";
import { clientsServing, isUploader } from "../../state/replication/receipts.ts";
import { invalidateReconciledBase } from "../../state/replication/anti-entropy.ts";

/** Records for each download when it lost its last source, or clears that time if it has a source again. */
export function trackOrphanedDownloads(node: NodeState): void {
  for (const download of node.downloads.running.values()) {
    const { path } = download;
    if (hasSource(node, download)) download.sourceLostSince = null;
    else if (download.sourceLostSince === null) {
      download.sourceLostSince = node.now.mono;
      const base = parentOf(path);
      // Compare peers' listings again, because we rejected a peer's image earlier only for conflicting with this
      // download.
      if (base !== null && node.antiEntropy.conflicts.has(path))
        invalidateReconciledBase(node.antiEntropy, base);
    }
  }
}

function hasSource(node: NodeState, download: Download): boolean {
  const { phase, sourceLostSince } = download;
  // An orphaned download stays orphaned while its index is evicted from memory and reloaded.
  const isReloadingIndex = sourceLostSince !== null && (phase.kind === "waiting" || phase.kind === "loading");
  if (!isReloadingIndex && phase.kind !== "asking" && phase.kind !== "blocks") return true; // busy with local disk work
  return isCopyingLocally(download) || remainingSourceOf(node, download) !== null;
}

/**
 * Returns the clients from which a download may request blocks. One that has only declared the image counts only if the
 * scheduler uses it. It may be repeating an aborted change, and the voters make it wait while this download has a source.
 */
export function sourceClientsOf({ receipts }: NodeState, { pending, sources }: Download): readonly ConnId[] {
  return clientsServing(receipts, pending.image).filter(
    (conn) => isUploader(receipts, conn, pending.image) || sources.has(`conn:${conn}`),
  );
}

/**
 * Returns who has the missing blocks, whether or not they can be requested right now: the servers between them, or a
 * client that is connected to this or another server.
 */
export function remainingSourceOf(node: NodeState, download: Download): "servers" | "client" | null {
  const { path, pending, sources } = download;
  const { image } = pending;
  let hasClient = sourceClientsOf(node, download).some(
    (conn) => sources.get(`conn:${conn}`)?.hasRefused !== true,
  );
  let combinedMask = progressMask(download);
  for (const { complete, inProgress } of node.gossip.view.activePeers) {
    const progress = inProgress.get(path);
    if (complete.get(path) === image) return "servers";
    if (progress?.image !== image) continue;
    hasClient ||= progress.source;
    combinedMask |= progress.mask;
  }
  if ((combinedMask & MASK_SLICES) === MASK_SLICES) return "servers";
  return hasClient ? "client" : null;
}
