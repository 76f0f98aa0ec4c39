/**
 * Adaptive sizing of the batched block requests for a file or tree.
 *
 * A batch starts at the size of one full block and grows while responses arrive quickly. Large batches are efficient,
 * because each request costs the server as much as reading several small files. Over a slow or rate-limited link,
 * however, a large response would miss its deadline.
 */
import type { ConnId, MonoMs } from "../../core/model/ids.ts";
import type { PackedIndex } from "../../core/index/packed.ts";
import { locateBlock } from "../../core/index/accessors.ts";
import { BLOCKS_PER_REQUEST_MAX, CREDIT_UNIT_BYTES } from "../../core/wire/limits.ts";
import { type ReaderFetchState, fillBlockWindow, nextSlotToRequest, type ReadSlot } from "./block-queue.ts";
import { blockLimitOf, endOfBlockRange } from "../../core/index/block-size.ts";

/**
 * Maximum number of block requests in flight to the server. Without batching, this is also the maximum number of
 * outstanding blocks.
 */
export const READ_WINDOW = 32;
/**
 * Number of large multi-block requests in flight. Four keep every step busy: sending the request, reading on the
 * server, the transfer, and writing to the local disk.
 */
const BATCHES_IN_FLIGHT = 4;
/**
 * The batch size doubles if responses are at most `FAST_RESPONSE_MS` apart, and halves if they are more than `SLOW_RESPONSE_MS` apart.
 */
const FAST_RESPONSE_MS = 8;
const SLOW_RESPONSE_MS = 100;

/** Returns how many of the next blocks may be outstanding, which take at most 8 MiB of memory. */
function windowLimitOf({ next }: ReaderFetchState, index: PackedIndex): number {
  const smallBlocks = BATCHES_IN_FLIGHT * BLOCKS_PER_REQUEST_MAX;
  return Math.max(blockLimitOf(index, smallBlocks), endOfBlockRange(index, next, smallBlocks) - next);
}

/** Queues the next blocks once the window has capacity for a whole batch. */
export function fillBatchWindow(fetching: ReaderFetchState, index: PackedIndex): void {
  const { blockCount, totalBytes } = index;
  const averageBlocks = Math.floor((fetching.batchBytes * blockCount) / Math.max(1, totalBytes));
  const windowMax = windowLimitOf(fetching, index);
  const blocks = Math.max(1, Math.min(Math.floor(windowMax / BATCHES_IN_FLIGHT), averageBlocks));
  const window = Math.min(windowMax, Math.max(READ_WINDOW, BATCHES_IN_FLIGHT * blocks));
  if (fetching.slots.size + blocks <= window) fillBlockWindow(fetching, window);
}

/**
 * Builds one batched request from `first` and the slots that follow it in the queue, and marks them as requested.
 * Without batching, the cost per request would dominate for an image of 100,000 small files.
 *
 * @param canJoin  returns false for a block that must not be requested by number on this connection
 */
export function takeNextBatch(
  fetching: ReaderFetchState,
  index: PackedIndex,
  first: ReadSlot,
  conn: ConnId,
  bytesMax: number,
  canJoin: (slot: ReadSlot) => boolean,
): readonly number[] {
  const blocks: number[] = [];
  let bytes = 0;
  for (let slot: ReadSlot | null = first; slot !== null; slot = nextSlotToRequest(fetching)) {
    bytes += locateBlock(index, slot.block).length;
    if (slot !== first && (blocks.length === BLOCKS_PER_REQUEST_MAX || bytes > bytesMax || !canJoin(slot)))
      break;
    slot.requestedOn = [...slot.requestedOn, conn];
    blocks.push(slot.block);
  }
  return blocks;
}

/**
 * Adjusts the batch size from the time since the previous response.
 * @param ratio  the compression ratio. Compressible data grows its batches sooner, because that improves the ratio.
 */
export function adjustBatchSize(
  fetching: ReaderFetchState,
  bytesMax: number,
  ratio: number,
  now: MonoMs,
): void {
  const { batchBytes, lastResponseAt } = fetching;
  fetching.lastResponseAt = now;
  if (lastResponseAt === null) return;
  const fastMs = Math.min(FAST_RESPONSE_MS * ratio, SLOW_RESPONSE_MS / 2);
  if (now - lastResponseAt <= fastMs) fetching.batchBytes = Math.min(bytesMax, 2 * batchBytes);
  if (now - lastResponseAt > SLOW_RESPONSE_MS)
    fetching.batchBytes = Math.max(CREDIT_UNIT_BYTES, batchBytes / 2);
}
