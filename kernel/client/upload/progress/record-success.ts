/**
 * Records the success of an expiring version in the servers' logs, before the client reports it.
 *
 * The expiry removes the older version of a lagging server only with this evidence. Without it, that server keeps its files and
 * reports a problem, so a failure to store the record does not fail the upload.
 */
import type { Response } from "../../../core/wire/messages/message-types.ts";
import { connSupports } from "../../../rpc/connections.ts";
import { sendTransferRequest } from "../effects.ts";
import type { UploaderState, UploadTransfer } from "../state.ts";

const STORE_TIMEOUT_MS = 3_000;

/** Sends the record of a successful upload. Returns true while it is worth waiting for the first server to store it. */
export function awaitsSuccessRecord(state: UploaderState, transfer: UploadTransfer): boolean {
  const { successRecord, job } = transfer;
  const { links, now, config } = state;
  if (successRecord === null || !transfer.isLogged || transfer.foundExistingImage) return false;
  if (successRecord.sentAt === null) {
    const request = { type: "PutRecords", path: job.path, records: successRecord.records } as const;
    for (const conn of transfer.conns.keys())
      if (
        connSupports(links, conn, "records") &&
        sendTransferRequest(state, transfer, conn, request, config.limits.requestMs * 3)
      )
        successRecord.sentAt = now.mono;
  }
  return successRecord.sentAt !== null && now.mono - successRecord.sentAt < STORE_TIMEOUT_MS;
}

export function handleSuccessRecorded(transfer: UploadTransfer, response: Response): void {
  if (response.type === "PutRecords" && response.reason === null) transfer.successRecord = null;
}
