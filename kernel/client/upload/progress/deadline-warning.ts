/** Warns as soon as an upload is too slow for its deadline, so that the user need not wait for the failure. */
import type { UploadProgress } from "../../../boundary/upload-events.ts";
import { emitTransferReport } from "../effects.ts";
import type { UploaderState, UploadTransfer } from "../state.ts";

/** An earlier estimate mostly reflects the start of the transfer. */
const MEASURED_MS_MIN = 8_000;

export function warnAboutDeadline(
  state: UploaderState,
  transfer: UploadTransfer,
  { remainingMs, held = null }: UploadProgress,
): void {
  // Without the servers' progress, the estimate assumes that they reuse nothing.
  if (transfer.isDeadlineAtRisk || remainingMs === null || held === null) return;
  const elapsedMs = state.now.mono - transfer.startedAt;
  const leftMs = Math.floor(state.config.deadlineMs - elapsedMs);
  if (elapsedMs < MEASURED_MS_MIN || leftMs <= 0 || remainingMs <= leftMs) return;
  transfer.isDeadlineAtRisk = true;
  emitTransferReport(state, transfer, { type: "deadline_at_risk", remainingMs, leftMs });
}
