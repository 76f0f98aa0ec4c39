/**
 * Detects a download that has no usable source right now: no connected server or client has a missing block.
 *
 * This is one of the two conditions that mark a download as `stalled`. The other, in `standstill/paths.ts`, covers
 * sources that exist but deliver nothing for five minutes. In contrast, `lost-sources.ts` checks whether any source
 * exists, connected or not.
 */
import { allStored, countSlots, sliceMaskOf, SLICES, type BlockSlots } from "../fetch/slots.ts";
import { mayHaveSlice, type DownloadSource } from "../fetch/sources.ts";
import type { Download } from "../fetch/state.ts";
import { isSearchingShiftedBlocks } from "../fetch/moved.ts";
import type { Address } from "../ids.ts";
import type { NodeState } from "../node/state.ts";
import { clientsServing } from "../receipts/watchers.ts";
import { isConnOpen } from "../rpc/links.ts";

/**
 * Time without a new block before the sources are examined, so that a healthy download can open its connections first.
 */
const GRACE_MS = 1_000;

export function hasNoConnectedSource(node: NodeState, download: Download): boolean {
  const { phase, slots, lastProgressAt, sources, duplicates } = download;
  if (phase.kind !== "blocks" || slots === null || node.now.mono - lastProgressAt < GRACE_MS) return false;
  if (node.downloads.pacing.throttledSince !== null) return false; // throttled by the bandwidth limit
  const isDiskBusy =
    countSlots(slots, "writing") > 0 || isSearchingShiftedBlocks(download) || duplicates.running.size > 0;
  if (isDiskBusy || allStored(slots)) return false;
  const clients = clientsServing(node.receipts, download.pending.image);
  if (clients.some((conn) => sources.get(`conn:${conn}`)?.hasRefused !== true)) return false;
  return ![...sources.values()].some((source) => isSupplyingPeer(node, download, slots, source));
}

function isSupplyingPeer(
  node: NodeState,
  download: Download,
  slots: BlockSlots,
  source: DownloadSource,
): boolean {
  const address = source.holder as Address;
  const conn = node.connections.dialled.get(address);
  if (conn === undefined || !isConnOpen(node.connections, conn) || source.hasRefused) return false;
  const stored = sliceMaskOf(slots);
  for (let slice = 0; slice < SLICES; slice++)
    if ((stored & (1 << slice)) === 0 && mayHaveSlice(source, slice, download.isFromScratch)) return true;
  // A peer that is receiving the image from a client will have the missing blocks soon.
  const progress = node.gossip.view.listed.get(address)?.currentPeer?.inProgress.get(download.path);
  return progress?.image === download.pending.image && progress.source;
}
