/**
 * Adaptive sizing of the batched block requests for a file or tree.
 *
 * A batch starts at the size of one full block and grows while responses arrive quickly. Large batches are efficient,
 * because each request costs the server as much as reading several small files. Over a slow or rate-limited link,
 * however, a large response would miss its deadline.
 */
import type { ConnId, MonoMs } from "../../ids.ts";
import type { PackedIndex } from "../../index/packed.ts";
import { placeOfBlock } from "../../index/view.ts";
import { BLOCKS_ASKED_MAX, CREDIT_UNIT_BYTES } from "../../wire/limits.ts";
import { type Fetching, fill, nextToAsk, type Slot } from "./slots.ts";

/** Maximum number of requests in flight to the server, which is also the block window when requests are not batched. */
export const WINDOW = 32;
/** Number of large batches in flight: one each being requested, read by the server, transferred, and written here. */
const PARTS_AT_ONCE = 4;
/**
 * The batch size doubles if responses are at most `QUICK_MS` apart, and halves if they are more than `SLOW_MS` apart.
 */
const QUICK_MS = 8;
const SLOW_MS = 100;

/** Queues the next blocks once the window has capacity for a whole batch. */
export function fillParts(fetching: Fetching, { blockCount, totalBytes }: PackedIndex): void {
  const usual = Math.floor((fetching.batchBytes * blockCount) / Math.max(1, totalBytes));
  const blocks = Math.min(BLOCKS_ASKED_MAX, Math.max(1, usual));
  const window = Math.max(WINDOW, PARTS_AT_ONCE * blocks);
  if (fetching.slots.size + blocks <= window) fill(fetching, window);
}

/** Builds one batched request from `first` and the slots that follow it in the queue, and marks them as requested. */
export function nextPart(
  fetching: Fetching,
  index: PackedIndex,
  first: Slot,
  conn: ConnId,
  bytesMax: number,
): readonly Slot[] {
  const part: Slot[] = [];
  let room = Math.min(bytesMax, fetching.batchBytes);
  for (
    let slot: Slot | null = first;
    slot !== null && part.length < BLOCKS_ASKED_MAX;
    slot = nextToAsk(fetching)
  ) {
    room -= placeOfBlock(index, slot.block).length;
    if (room < 0 && part.length > 0) break;
    slot.requestedOn = [conn];
    part.push(slot);
  }
  return part;
}

/** Adjusts the batch size from the time since the previous response. */
export function partCame(fetching: Fetching, bytesMax: number, now: MonoMs): void {
  const { batchBytes: partBytes, lastResponseAt: answeredAt } = fetching;
  fetching.lastResponseAt = now;
  if (answeredAt === null) return;
  if (now - answeredAt <= QUICK_MS) fetching.batchBytes = Math.min(bytesMax, 2 * partBytes);
  if (now - answeredAt > SLOW_MS) fetching.batchBytes = Math.max(CREDIT_UNIT_BYTES, partBytes / 2);
}
