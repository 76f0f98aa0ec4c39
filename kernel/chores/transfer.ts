/** Counts the bytes and blocks that a server has fetched, reused, linked and served. The totals survive restarts. */
import type { Transfer } from "../storage/request.ts";
import type { ChoresState } from "./state.ts";

export function countMoved(chores: ChoresState, amount: Partial<Transfer>): void {
  const total = { ...chores.transfer };
  for (const name of ["fetched", "reused", "linked", "served"] as const) {
    const moved = amount[name];
    if (moved === undefined) continue;
    const { bytes, blocks } = total[name];
    total[name] = { bytes: counted(bytes, moved.bytes), blocks: counted(blocks, moved.blocks) };
  }
  chores.transfer = total;
  chores.isTransferDirty = true;
}

/**
 * Adds with saturation. The previous total comes from a file and may be arbitrarily large, but must stay serialisable.
 */
function counted(before: number, more: number): number {
  return Math.min(before + more, Number.MAX_SAFE_INTEGER);
}

/** Restores the transfer counters that were read from the database at startup. */
export function transferRead(chores: ChoresState, transfer: Transfer): void {
  chores.transfer = transfer;
  chores.transferAtStart = transfer;
}
