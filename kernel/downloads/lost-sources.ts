/**
 * Downloads without a source: their uploader has gone, and no server is known to have the rest. The server keeps such an
 * upload record in case a source comes back, but it refuses newer uploads only for a moment.
 *
 *   fed <-> lost (what meets it waits) -> gone (what is newer takes its place)
 */
import { MASK_SLICES } from "../fetch/plan.ts";
import { type Download, progressMask } from "../fetch/state.ts";
import { parentOf } from "../ids.ts";
import type { NodeState } from "../node/state.ts";
import { servers } from "../receipts/watchers.ts";
import { forgetContained } from "../reconcile/state.ts";

/** Notes of each download since when it cannot end unless its uploader comes back. */
export function watchSources(node: NodeState): void {
  for (const download of node.downloads.running.values()) {
    const { path } = download;
    if (isFed(node, download)) download.aloneSince = null;
    else if (download.aloneSince === null) {
      download.aloneSince = node.now.mono;
      const base = parentOf(path);
      // Another image of a listing was refused for the sake of this one.
      if (base !== null && node.reconcile.conflicts.has(path)) forgetContained(node.reconcile, base);
    }
  }
}

function isFed(node: NodeState, download: Download): boolean {
  const { phase, aloneSince } = download;
  // An index that leaves the memory to that of another download, and comes back, brings no source with it.
  const isBeside = aloneSince !== null && (phase.kind === "waiting" || phase.kind === "loading");
  if (!isBeside && phase.kind !== "asking" && phase.kind !== "blocks") return true; // the disk is at work
  return giversOf(node, download) !== null;
}

/**
 * Where the rest of an image is, also if it cannot be asked for just now: the servers have all of it together, or a client has it that is
 * connected here or to another server.
 */
export function giversOf(
  { watch, gossip: { view } }: NodeState,
  download: Download,
): "servers" | "client" | null {
  const { path, promised, sources } = download;
  const { image } = promised;
  let hasClient = servers(watch, image).some((conn) => sources.get(`conn:${conn}`)?.refuses !== true);
  let together = progressMask(download);
  for (const { complete, inProgress } of view.talking) {
    const progress = inProgress.get(path);
    if (complete.get(path) === image) return "servers";
    if (progress?.image !== image) continue;
    hasClient ||= progress.source;
    together |= progress.mask;
  }
  if ((together & MASK_SLICES) === MASK_SLICES) return "servers";
  return hasClient ? "client" : null;
}
