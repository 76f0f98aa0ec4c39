/**
 * Questions for many blocks of a file or tree. They begin with the bytes of one large block, and grow while answers come quickly: each
 * costs the server as much as several small files, but behind a slow line or a bound of bandwidth a long answer would miss its deadline.
 */
import type { ConnId, MonoMs } from "../../ids.ts";
import type { PackedIndex } from "../../index/packed.ts";
import { placeOfBlock } from "../../index/view.ts";
import { BLOCKS_ASKED_MAX, CREDIT_UNIT_BYTES } from "../../wire/limits.ts";
import { type Fetching, fill, nextToAsk, type Slot } from "./slots.ts";

/** Questions that a server has at once, and blocks that are wanted at once while each takes a question. */
export const WINDOW = 32;
/** Long questions at once: one is read, one is sent, one is written, and one is on its way to the server. */
const PARTS_AT_ONCE = 4;
/** From one answer to the next: up to the first, questions get twice as long, and beyond the second half as long. */
const QUICK_MS = 8;
const SLOW_MS = 100;

/** Wants the next blocks, once there is room for a whole question. */
export function fillParts(fetching: Fetching, { blockCount, totalBytes }: PackedIndex): void {
  const usual = Math.floor((fetching.partBytes * blockCount) / Math.max(1, totalBytes));
  const blocks = Math.min(BLOCKS_ASKED_MAX, Math.max(1, usual));
  const window = Math.max(WINDOW, PARTS_AT_ONCE * blocks);
  if (fetching.slots.size + blocks <= window) fill(fetching, window);
}

/** The blocks of one question: the first one, and those that follow in the queue. They count as asked for from now on. */
export function nextPart(
  fetching: Fetching,
  index: PackedIndex,
  first: Slot,
  conn: ConnId,
  bytesMax: number,
): readonly Slot[] {
  const part: Slot[] = [];
  let room = Math.min(bytesMax, fetching.partBytes);
  for (
    let slot: Slot | null = first;
    slot !== null && part.length < BLOCKS_ASKED_MAX;
    slot = nextToAsk(fetching)
  ) {
    room -= placeOfBlock(index, slot.block).length;
    if (room < 0 && part.length > 0) break;
    slot.asked = [conn];
    part.push(slot);
  }
  return part;
}

export function partCame(fetching: Fetching, bytesMax: number, now: MonoMs): void {
  const { partBytes, answeredAt } = fetching;
  fetching.answeredAt = now;
  if (answeredAt === null) return;
  if (now - answeredAt <= QUICK_MS) fetching.partBytes = Math.min(bytesMax, 2 * partBytes);
  if (now - answeredAt > SLOW_MS) fetching.partBytes = Math.max(CREDIT_UNIT_BYTES, partBytes / 2);
}
