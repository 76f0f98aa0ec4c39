/**
 * Recognises rejections from lagging servers when an existing image is signed again, as in a rollback.
 *
 * A server that does not have the expected old image rejects a conditional replace. Before re-signing, the client has
 * already checked that condition across the cluster, so such a server is merely behind and will get the version from
 * its peers. The rejection is reported only if it fails the upload, or no server receives it.
 */
import type { UploadTransfer, UploaderState } from "../state.ts";
import { emitTransferReport } from "../effects.ts";
import { rejectionsOf } from "../server-records.ts";

const OLD_IMAGE_MISMATCH = "replace_doesnt_match_index";

export function isLaggingRejection({ job }: UploadTransfer, reason: string): boolean {
  return reason === OLD_IMAGE_MISMATCH && job.known !== undefined;
}

/** Reports the rejections from lagging servers, which were withheld earlier. */
export function reportLaggingRejections(state: UploaderState, transfer: UploadTransfer): void {
  for (const { address: host, reason } of rejectionsOf(transfer))
    if (isLaggingRejection(transfer, reason))
      emitTransferReport(state, transfer, { type: "rejected", host, reason, fatal: true });
}
