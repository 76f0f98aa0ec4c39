/**
 * Limits the uploads of a batch that servers work on at once.
 *
 * Every running download costs gossip and timers each second, and all downloads share the disk queue. Without a limit, a
 * busy server spends its time on that overhead, and finishes none of them.
 *
 * An upload leaves the window when the servers to which it was offered have it, so the slowest one sets the pace. It also
 * leaves after a timeout, so that large or blocked images cannot hold back the rest. Later uploads then stop waiting for
 * the servers that it is still missing from.
 */
import type { Address } from "../../../core/model/ids.ts";
import { finishIfDecided } from "../progress/completion-rules.ts";
import { serverAt } from "../server-records.ts";
import type { UploaderState, UploadTransfer } from "../state.ts";

export const UPLOADS_IN_FLIGHT_MAX = 8;
const WINDOW_TIMEOUT_MS = 30_000;

/** Computed in each planning pass, from the uploads of a batch in their order. */
export type UploadWindow = { inFlight: number; readonly stalled: Set<Address> };

export function addToWindow(
  { now, links }: UploaderState,
  transfer: UploadTransfer,
  window: UploadWindow,
): void {
  const isOverdue = now.mono - transfer.batchStartedAt >= WINDOW_TIMEOUT_MS;
  if (!transfer.announced || (transfer.finished !== null && !isOverdue)) return;
  let isAwaited = transfer.receipts.size === 0;
  for (const conn of transfer.conns.keys()) {
    const address = links.conns.get(conn)?.address;
    if (address === undefined || serverAt(transfer, address).isDone) continue;
    if (isOverdue) window.stalled.add(address);
    isAwaited ||= !window.stalled.has(address);
  }
  if (isAwaited && !isOverdue) window.inFlight += 1;
}

/** Returns true if the upload may proceed. Its timers, except the deadline, start when it enters the window. */
export function enterWindow(
  state: UploaderState,
  transfer: UploadTransfer,
  { inFlight }: UploadWindow,
): boolean {
  const { now, config } = state;
  if (transfer.begunAt === null && now.mono - transfer.startedAt >= config.deadlineMs)
    finishIfDecided(state, transfer);
  else if (!transfer.announced && inFlight >= UPLOADS_IN_FLIGHT_MAX) transfer.begunAt = null;
  else if (transfer.begunAt === null)
    transfer.begunAt = transfer.batchStartedAt = transfer.disconnectedSince = now.mono;
  return transfer.begunAt !== null;
}
