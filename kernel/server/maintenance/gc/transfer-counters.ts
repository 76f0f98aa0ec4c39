/** Counts the bytes and blocks that a server has fetched, reused, linked and served. The totals survive restarts. */
import type { TransferCounters } from "../../../storage/disk-requests.ts";
import type { GcState } from "../../state/maintenance/gc.ts";

export function countTransfer(gc: GcState, amount: Partial<TransferCounters>): void {
  const total = { ...gc.transfer };
  for (const name of ["fetched", "reused", "linked", "served"] as const) {
    const delta = amount[name];
    if (delta === undefined) continue;
    const { bytes, blocks } = total[name];
    total[name] = { bytes: saturatingAdd(bytes, delta.bytes), blocks: saturatingAdd(blocks, delta.blocks) };
  }
  gc.transfer = total;
  gc.isTransferDirty = true;
}

/**
 * Adds with saturation. The previous total comes from a file and may be arbitrarily large, but must stay serialisable.
 */
function saturatingAdd(before: number, more: number): number {
  return Math.min(before + more, Number.MAX_SAFE_INTEGER);
}

/** Restores the transfer counters that were read from the database at startup. */
export function restoreTransferCounters(gc: GcState, transfer: TransferCounters): void {
  gc.transfer = transfer;
  gc.transferAtStart = transfer;
}
