/** Counts how much of an image the servers needed from the client, for the summary of an upload. */
import { locateBlock } from "../../../core/index/accessors.ts";
import type { ConnId } from "../../../core/model/ids.ts";
import type { UploaderState, UploadSource } from "../state.ts";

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
    const { changed } = transfer;
    if (changed.blocks.length === 0) changed.blocks = new Uint8Array(Math.ceil(index.blockCount / 8));
    for (const block of blocks) {
      const [bits, bit] = [changed.blocks[block >> 3] ?? 0, 1 << (block & 7)];
      if ((bits & bit) !== 0) continue;
      changed.blocks[block >> 3] = bits | bit;
      changed.bytes += locateBlock(index, block).length;
    }
  }
}
