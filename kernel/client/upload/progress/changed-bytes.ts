/** Counts how much of an image the servers needed from the client, for the summary of an upload. */
import { locateBlock } from "../../../core/index/accessors.ts";
import type { ConnId } from "../../../core/model/ids.ts";
import type { UploaderState, UploadSource } from "../state.ts";
import { addBlocks } from "../source/block-lookup.ts";

/** Records that a server has requested blocks, whole or as deltas. Each block counts once per transfer. */
export function countChangedBlocks(
  state: UploaderState,
  source: UploadSource,
  conn: ConnId,
  blocks: readonly number[],
): void {
  const { index } = source;
  if (index === null) return;
  for (const transfer of state.transfers) {
    if (transfer.source !== source || !transfer.conns.has(conn)) continue;
    for (const block of addBlocks(transfer.changed, index, blocks))
      transfer.changed.bytes += locateBlock(index, block).length;
  }
}
