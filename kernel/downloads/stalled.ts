/**
 * Detects a download that has no usable source right now: no connected server or client has a missing block.
 *
 * This is one of the two conditions that mark a download as `stalled`. The other, in `standstill/paths.ts`, covers
 * sources that exist but deliver nothing for five minutes. In contrast, `lost-sources.ts` checks whether any source
 * exists, connected or not.
 */
import { allStored, countOf, maskOf, SLICES, type Slots } from "../fetch/slots.ts";
import { mayHave, type Source } from "../fetch/sources.ts";
import type { Download } from "../fetch/state.ts";
import { isMoving } from "../fetch/moved.ts";
import type { Address } from "../ids.ts";
import type { NodeState } from "../node/state.ts";
import { servers } from "../receipts/watchers.ts";
import { isOpen } from "../rpc/links.ts";

/**
 * Time without a new block before the sources are examined, so that a healthy download can open its connections first.
 */
const GRACE_MS = 1_000;

export function hasNoConnectedSource(node: NodeState, download: Download): boolean {
  const { phase, slots, lastProgressAt: lastGoodAt, sources, duplicates: repeats } = download;
  if (phase.kind !== "blocks" || slots === null || node.now.mono - lastGoodAt < GRACE_MS) return false;
  if (node.downloads.pacing.throttledSince !== null) return false; // throttled by the bandwidth limit
  const isDiskBusy = countOf(slots, "writing") > 0 || isMoving(download) || repeats.running.size > 0;
  if (isDiskBusy || allStored(slots)) return false;
  const clients = servers(node.receipts, download.pending.image);
  if (clients.some((conn) => sources.get(`conn:${conn}`)?.hasRefused !== true)) return false;
  return ![...sources.values()].some((source) => isSupplyingPeer(node, download, slots, source));
}

function isSupplyingPeer(node: NodeState, download: Download, slots: Slots, source: Source): boolean {
  const address = source.holder as Address;
  const conn = node.connections.dialled.get(address);
  if (conn === undefined || !isOpen(node.connections, conn) || source.hasRefused) return false;
  const stored = maskOf(slots);
  for (let slice = 0; slice < SLICES; slice++)
    if ((stored & (1 << slice)) === 0 && mayHave(source, slice, download.isFromScratch)) return true;
  // A peer that is receiving the image from a client will have the missing blocks soon.
  const progress = node.gossip.view.listed.get(address)?.currentPeer?.inProgress.get(download.path);
  return progress?.image === download.pending.image && progress.source;
}
