/**
 * The parts of a download that only large blocks need: recording their size, and timeouts that allow for slow links.
 *
 * One large block takes 33 seconds at 256 kbit/s, and its link may be shared. A request for one therefore stays alive while a
 * response arrives on its connection. A silent source is replaced as quickly as with small blocks.
 */
import type { Download } from "../../../block-scheduling/download-state.ts";
import { LARGE_BLOCK_BYTES } from "../../../core/index/packed.ts";
import type { ConnId, MonoMs } from "../../../core/model/ids.ts";
import { getEntry, putPendingUpload } from "../../../reconciliation/catalog.ts";
import { withLargeBlocks } from "../../../reconciliation/version.ts";
import { blockTimeoutMsOf } from "../../../rpc/request-timeout.ts";
import type { NodeState } from "../../state/node-state.ts";
import { findDownloadByStage } from "../../state/replication/downloads.ts";

/** A source that trickles its response cannot hold a block for longer than this. */
const REQUEST_MS_MAX = 600_000;

/** Replaces the sender's claim about the block size with that of the index. The commit corrects the upload record. */
export function recordBlockSize({ catalog }: NodeState, download: Download): void {
  const { path, index } = download;
  const { pending } = getEntry(catalog, path);
  if (index === null) return;
  const isLarge = index.blockBytes === LARGE_BLOCK_BYTES;
  if (isLarge !== (download.pending.hasLargeBlocks === true))
    download.pending = withLargeBlocks(download.pending, isLarge);
  if (pending?.stage === download.pending.stage && isLarge !== (pending.hasLargeBlocks === true))
    putPendingUpload(catalog, path, withLargeBlocks(pending, isLarge));
}

/** Postpones the timeouts of the requests for large blocks on a connection on which a frame is arriving. */
export function extendBlockRequests(node: NodeState, conn: ConnId): void {
  const until = node.now.mono + blockTimeoutMsOf(node.connections, conn);
  for (const call of node.connections.conns.get(conn)?.calls.values() ?? []) {
    const { tag } = call;
    if (tag.kind !== "fetch" || tag.purpose.kind !== "blocks") continue;
    const download = findDownloadByStage(node.downloads, tag.path, tag.stage);
    if (download?.index?.blockBytes !== LARGE_BLOCK_BYTES) continue;
    call.until = Math.max(call.until, Math.min(until, tag.purpose.sentAt + REQUEST_MS_MAX)) as MonoMs;
    download.progress.lastProgressAt = node.now.mono;
  }
}
