/**
 * Recognises rejections from lagging servers when an existing image is signed again, as in a rollback.
 *
 * A server that does not have the expected old image rejects a conditional replace. Before re-signing, the client has
 * already checked that condition across the cluster, so such a server is merely behind and will get the version from
 * its peers. The rejection is reported only if no server receives the upload.
 */
import type { Effect } from "../../effect.ts";
import type { Subject } from "../../report.ts";
import { report, type Transfer } from "./state.ts";

const BEHIND = "replace_doesnt_match_index";

export function saysBehind({ job }: Transfer, reason: string): boolean {
  return reason === BEHIND && job.known !== undefined;
}

/** Reports the suppressed rejections, once the upload has ended without any server receiving it. */
export function reportBehind(transfer: Transfer, subject: Subject, out: Effect[]): void {
  for (const [host, { reason }] of transfer.rejected)
    if (saysBehind(transfer, reason))
      report(out, { type: "rejected", host, reason, fatal: true, ...subject });
}
