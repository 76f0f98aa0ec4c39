/**
 * Detects a download that has no usable source right now: no connected server or client has a missing block.
 *
 * This is one of the two conditions that mark a download as `stalled`. The other, in `stalls/stalled-downloads.ts`, covers
 * sources that exist but deliver nothing for five minutes. In contrast, `orphaned-downloads.ts` checks whether any source
 * exists, connected or not.
 */
import { allStored, countSlots, sliceMaskOf, SLICES } from "../../../block-scheduling/blocks/block-states.ts";
import { mayHaveSlice, type DownloadSource } from "../../../block-scheduling/sources/source-selection.ts";
import {
  type Download,
  type FetchingDownload,
  isFetching,
} from "../../../block-scheduling/download-state.ts";
import type { Address } from "../../../core/model/ids.ts";
import type { NodeState } from "../../state/node-state.ts";
import { sourceClientsOf } from "./orphaned-downloads.ts";
import { isConnOpen } from "../../../rpc/connections.ts";
import { peerAt } from "../../../gossip/peer-table.ts";

/**
 * Time without a new block before the sources are examined, so that a healthy download can open its connections first.
 */
const GRACE_MS = 1_000;

export function hasNoConnectedSource(node: NodeState, download: Download): boolean {
  if (!isFetching(download) || node.now.mono - download.progress.lastProgressAt < GRACE_MS) return false;
  const { slots, sources, duplicates } = download;
  if (node.downloads.pacing.throttledSince !== null) return false; // throttled by the bandwidth limit
  const isDiskBusy = countSlots(slots, "writing") > 0 || duplicates.running.size > 0;
  if (isDiskBusy || allStored(slots)) return false;
  const clients = sourceClientsOf(node, download);
  if (clients.some((conn) => sources.get(`conn:${conn}`)?.hasRefused !== true)) return false;
  return ![...sources.values()].some((source) => isSupplyingPeer(node, download, source));
}

function isSupplyingPeer(node: NodeState, download: FetchingDownload, source: DownloadSource): boolean {
  const address = source.holder as Address;
  const conn = node.connections.dialled.get(address);
  if (conn === undefined || !isConnOpen(node.connections, conn) || source.hasRefused) return false;
  const stored = sliceMaskOf(download.slots);
  for (let slice = 0; slice < SLICES; slice++)
    if ((stored & (1 << slice)) === 0 && mayHaveSlice(source, slice, download.isFromScratch)) return true;
  // A peer that is receiving the image from a client will have the missing blocks soon.
  const progress = peerAt(node.gossip.view, address)?.inProgress.get(download.path);
  return progress?.image === download.pending.image && progress.source;
}
