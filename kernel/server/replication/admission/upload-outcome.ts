/**
 * Applies admission's decision on an upload: updates the catalog and the downloads, and reports the decision to the
 * client or to anti-entropy. An accepted change must already be durable.
 */
import { directoryAt } from "../../../boundary/config.ts";
import { keyOf, type ImageId } from "../../../core/model/ids.ts";
import { awaitsScan } from "../../state/maintenance/directories.ts";
import type { LogFieldsOf } from "../../../boundary/log-events.ts";
import { assert } from "../../../core/base/assert.ts";
import {
  type PendingUpload,
  abortPendingUpload,
  getEntry,
  putPendingUpload,
} from "../../../reconciliation/catalog.ts";
import type { Version } from "../../../reconciliation/version.ts";
import { emitDomainEvent } from "../../dispatch/domain-events.ts";
import { recheckUploaded } from "../../maintenance/scrub/repairs.ts";
import { clearExpiringProblem } from "../../monitoring/problems/expiring-problems.ts";
import {
  reportForbiddenOffer,
  reportUnsignedOffer,
  reportUnstorableOffer,
} from "../../monitoring/problems/image-problems.ts";
import { recordRejection } from "../../records/policy-history.ts";
import { findApprovalRemedy } from "../../records/revoked-approvals.ts";
import { reservationStatusOf } from "./reservation.ts";
import {
  cancelDownload,
  cancelEarlyDownload,
  notifySourcesChanged,
  startPendingDownload,
} from "../downloads/downloads.ts";
import { hostListFor } from "../serving/host-list.ts";
import { sendResponse } from "../serving/send-response.ts";
import { type NodeState, logEvent } from "../../state/node-state.ts";
import type { IncomingUpload, Upload } from "../../state/replication/admission.ts";
import { markListingIncomplete, recordOfferDecided } from "../../state/replication/anti-entropy.ts";
import { recordUnsignedVersion } from "../../state/replication/catch-up.ts";
import { discardPushedIndex } from "../../state/replication/downloads.ts";
import { isPolicyReason, needsApproval } from "../../../core/model/record-reasons.ts";
import { checkRemovalSoon } from "../../state/replication/records.ts";
import { recordUploader } from "../../state/replication/receipts.ts";
import { noteFailedVersion } from "../../monitoring/problems/failed-versions.ts";
import { sum } from "../../../core/base/iterables.ts";
import { unseenPeerEntries } from "../../cluster/membership/roster.ts";
import { connSupports } from "../../../rpc/connections.ts";
import { dependsOnBlockSize } from "../../../core/index/block-size.ts";
import { cachedIndex } from "../../../core/index/cache.ts";

/** A rejected upload. `isTemporary` is true if a disk error or a limit caused it, so that a retry may succeed. */
export type UploadRejection = {
  readonly kind: "refused";
  readonly code: string;
  readonly detail: string;
  readonly isTemporary: boolean;
};

export function permanentRejection(code: string, detail = ""): UploadRejection {
  return { kind: "refused", code, detail, isTemporary: false };
}

export function temporaryRejection(code: string, detail = ""): UploadRejection {
  return { kind: "refused", code, detail, isTemporary: true };
}

export function acceptImage(
  node: NodeState,
  upload: Upload,
  promised: PendingUpload,
  superseded: PendingUpload | null,
): void {
  const { path } = upload;
  clearExpiringProblem(node, `download ${path}`);
  if (superseded !== null) cancelDownload(node, path, superseded.stage, promised);
  const put = putPendingUpload(node.catalog, path, promised);
  assert(put.ok, "the catalog has capacity for an accepted upload");
  checkRemovalSoon(node.records, path);
  respondToUpload(node, upload, null);
  if (upload.sender.kind === "peer") {
    const { image, timestamp } = upload.version;
    logEvent(node, "upload_learnt", { path, image, timestamp, ...signerFieldsOf(node, upload) });
  }
  const directory = directoryAt(node.config, path);
  assert(directory !== undefined, "an accepted upload belongs to a configured directory");
  startPendingDownload(node, path, directory);
}

export function acceptSignatures(
  node: NodeState,
  upload: Upload,
  version: Version,
  at: "committed" | "pending",
): void {
  const { path } = upload;
  clearExpiringProblem(node, `download ${path}`);
  const { pending, committed } = getEntry(node.catalog, path);
  if (at === "pending") emitDomainEvent(node, { kind: "resigned", path, version, at });
  else if (committed?.image === version.image) {
    emitDomainEvent(node, { kind: "resigned", path, version, at });
    if (pending !== null && pending.image !== committed.image) {
      cancelDownload(node, path, pending.stage, version);
      abortPendingUpload(node.catalog, path, pending.stage);
    }
  }
  // If the image is damaged, check it again now, because this uploader may have the only intact copy.
  // A newer signature from a peer means that a client is waiting there for our receipt.
  const isAwaited = upload.sender.kind === "client" || version.timestamp > (committed?.timestamp ?? 0);
  if (at === "committed" && isAwaited) recheckUploaded(node, path, version.image);
  respondToUpload(node, upload, null);
}

export function rejectUpload(
  node: NodeState,
  upload: Upload,
  { code, detail, isTemporary }: UploadRejection,
): void {
  const { sender, path, version } = upload;
  const { image } = version;
  cancelEarlyDownload(node, path, version);
  logEvent(node, "upload_refused", { path, image, reason: code, detail, ...signerFieldsOf(node, upload) });
  if (sender.kind === "peer" && code === "signature_mismatch") {
    reportUnsignedOffer(node, upload);
    recordUnsignedVersion(node.antiEntropy.catchUp, { path, version });
  }
  if (sender.kind === "peer" && isPolicyReason(code)) {
    recordRejection(node, path, version.timestamp);
    reportForbiddenOffer(
      node,
      upload,
      code,
      needsApproval(code) ? findApprovalRemedy(node, path, version) : null,
    );
  }
  // Retry a peer's offer and report a problem only if the rejection is temporary. A permanently rejected offer may be
  // forged, since its signatures may be unverified.
  if (sender.kind === "peer" && isTemporary) {
    markListingIncomplete(node.antiEntropy, sender.listing);
    reportUnstorableOffer(node, upload, code);
  }
  if (sender.kind === "peer") noteFailedVersion(node, path, version);
  respondToUpload(node, upload, code);
}

/**
 * Sends the decision to the upload's client, or passes it to anti-entropy. `reason` is null if the upload was accepted.
 */
export function respondToUpload(node: NodeState, upload: Upload, reason: string | null): void {
  const { sender } = upload;
  if (sender.kind === "peer") {
    return recordOfferDecided(
      node.antiEntropy,
      sender.listing,
      node.now.mono,
      node.config.limits.containedMs,
    );
  }
  const type = upload.mode === "append" ? "AppendDir" : "ReplaceDir";
  const hosts = hostListFor(node, sender.conn, upload.path, { withAddresses: true });
  const accepted = reason === null;
  const requester = { conn: sender.conn, request: sender.request, credit: 0 };
  const vote = reservationStatusOf(upload);
  // A client would otherwise not count this server. One that gets no details may be 0.6.12, which knows no further fields.
  const isScanning =
    reason === "no_config" && hosts.details !== undefined && awaitsScan(node.directories, keyOf(upload.path));
  // An append needs a majority of all servers. A conditional change waits only for those that may be running.
  const isCounted =
    hosts.details !== undefined && (type === "AppendDir" ? accepted : vote?.kind === "reserved");
  const unseenPeers = sum(
    isCounted ? unseenPeerEntries(node) : [],
    ({ probes }) => type === "AppendDir" || probes?.reported == null,
  );
  const { committed } = getEntry(node.catalog, upload.path);
  const changesBlockSize =
    accepted &&
    committed !== null &&
    committed.image !== upload.version.image &&
    committed.hasLargeBlocks !== upload.version.hasLargeBlocks &&
    mayHaveLargeFiles(node, committed.image) &&
    connSupports(node.connections, sender.conn, "large-blocks");
  const isFirstInPlace =
    accepted &&
    sender.isCode === true &&
    committed === null &&
    directoryAt(node.config, upload.path)?.versions === undefined;
  sendResponse(node, requester, {
    type,
    accepted,
    reason,
    ...hosts,
    ...(vote === undefined ? {} : { vote }),
    ...(isScanning && { isScanning }),
    ...(unseenPeers > 0 && { unseenPeers }),
    ...(isFirstInPlace && { isFirstInPlace }),
    ...(changesBlockSize && { changesBlockSize }),
  });
  discardPushedIndex(node.downloads, sender.conn);
  if (!accepted) return;
  const { image, timestamp } = upload.version;
  recordUploader(node.receipts, sender.conn, image, node.config.limits);
  // A peer may have announced the version first, so add this client as a source of the running download.
  if (node.downloads.running.get(upload.path)?.pending.image === image)
    notifySourcesChanged(node, [upload.path]);
  // The final signature of a rollout bypasses the voters too, but it changes no files.
  const isUnguarded = sender.change?.isUnguarded === true || upload.reservation?.kind === "unguarded";
  if (isUnguarded && sender.oldImage !== image)
    logEvent(node, "change_unguarded", { path: upload.path, image, timestamp });
  logEvent(node, "upload_accepted", { path: upload.path, image, timestamp, ...signerFieldsOf(node, upload) });
}

type SignerLogFields = Pick<LogFieldsOf<"upload_refused">, "client" | "peer" | "key" | "key_comment">;

/** Returns the log fields that identify an upload's sender and, if a signature was verified, its signing key. */
function signerFieldsOf(
  { auth: { keys }, connections }: NodeState,
  upload: Upload | IncomingUpload,
): SignerLogFields {
  const { sender } = upload;
  const key = "verified" in upload ? upload.verified[0]?.by[0] : undefined;
  const comment = key === undefined ? undefined : keys.comments?.get(key);
  const client = sender.kind === "client" ? connections.conns.get(sender.conn)?.address : undefined;
  return {
    ...(sender.kind === "peer" && sender.address !== null ? { peer: sender.address } : {}),
    ...(client === undefined ? {} : { client }),
    ...(key === undefined ? {} : { key }),
    ...(comment === undefined ? {} : { key_comment: comment }),
  };
}

/** Returns false if the image is known to have no file that a change of the block size would transfer again. */
function mayHaveLargeFiles({ serving }: NodeState, image: ImageId): boolean {
  const index = cachedIndex(serving.indexes, image);
  return index === null || dependsOnBlockSize(index);
}
