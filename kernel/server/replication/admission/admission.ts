/**
 * Admission: takes an upload from a client's request or a peer's offer to a durable upload record. The uploads of one
 * path are processed one at a time.
 *
 *   received -> verifying -> queued for the path -> storing -> accepted
 *        \___________\______________\________________\_____-> rejected (with a reason code)
 *
 * A conditional upload leaves the queue while the voters reserve it, and then joins the queue again.
 *
 * The catalog may change while signatures are verified, so an upload is evaluated only when it reaches the head of its
 * path's queue. The client receives "accepted" only after the upload record is durable, so that a power failure loses
 * no accepted upload.
 *
 * This module owns the queues and the writes. `verify-signatures.ts` searches for the signing keys, `decide-upload.ts`
 * decides, and `upload-outcome.ts` applies the decision.
 *
 * `docs/dev/architecture.md` describes these steps: validation, writing the upload record, and the acceptance response.
 */
import { assert } from "../../../core/base/assert.ts";
import { withProvenance } from "../../../reconciliation/version-role.ts";
import { beginCanary, canaryFieldOf } from "../../releases/canary/commit-gate.ts";
import {
  getEntry,
  headOf,
  type PendingUpload,
  checkCatalogCapacity,
} from "../../../reconciliation/catalog.ts";
import { checkImageName } from "../../../reconciliation/image-name.ts";
import { sparseMetadataAt } from "../../../reconciliation/sparse-metadata.ts";
import { stateOf, type Version } from "../../../reconciliation/version.ts";
import { requestCleanup } from "../../maintenance/gc/delete-queue.ts";
import { directoryFor } from "../../../boundary/config.ts";
import { startEarlyDownload } from "../downloads/downloads.ts";
import { trackFailedRecord } from "../downloads/storage-failures.ts";
import { localVersionOf } from "../../releases/history/restore.ts";
import type { VPath } from "../../../core/model/ids.ts";
import {
  requestDisk,
  type NodeState,
  type PendingOperation,
  logDiskFailure,
} from "../../state/node-state.ts";
import { recordUploader } from "../../state/replication/receipts.ts";
import { FOLLOW_LISTING_KEY } from "../../state/replication/anti-entropy.ts";
import { connSupports, isConnOpen } from "../../../rpc/connections.ts";
import type { DiskRequest } from "../../../storage/disk-requests.ts";
import { authorisedKeysFor } from "../../cluster/auth/authorised-keys.ts";
import {
  announceReservation,
  refusalFor,
  requestReservation,
  reservationBaseOf,
  reservationStatusOf,
} from "./reservation.ts";
import { claimDraft, discardExpiredDrafts, draftRecord } from "./draft-records.ts";
import { retryReverts, scheduleRevert } from "./revert-failed-writes.ts";
import type {
  IncomingUpload,
  AcceptedChange,
  ReservationResult,
  UploadTicket,
  Upload,
} from "../../state/replication/admission.ts";
import { yieldLostVersion } from "../../maintenance/scrub/missing-paths.ts";
import { waitForEpoch } from "../../state/replication/epoch-announcements.ts";
import { isCancelledUpload } from "../../records/cancellations.ts";
import { decideUpload } from "./decide-upload.ts";
import {
  type UploadRejection,
  acceptImage,
  acceptSignatures,
  permanentRejection,
  rejectUpload,
  respondToUpload,
  temporaryRejection,
} from "./upload-outcome.ts";
import { orderKeys, recordSignatureChecks, tryKeys, withValidSignatures } from "./verify-signatures.ts";
import { describesUpload, judgeUpload, logUpload, verifyAttachedRecord } from "./upload-records.ts";
import { decodeRecord } from "../../../core/wire/record-codec.ts";
import { randomHex } from "../../../gossip/address-aliases.ts";
import type { DiskResult } from "../../../storage/disk-results.ts";
import { incompleteScanAt, isRescanning, scanFieldOf } from "../../state/maintenance/directories.ts";

/**
 * Fraction of `pendingUploadsMax` that may be queued for one path, so that one unresponsive disk cannot use up the
 * limit.
 */
const PATH_QUEUE_FRACTION = 1 / 8;

/** Starts the admission of an upload from a client or a peer. */
export function receiveUpload(node: NodeState, upload: Upload): void {
  const validated = validateUpload(node, upload);
  if (validated.kind === "refused") return rejectUpload(node, upload, validated);
  const { directory, keys } = validated;
  const pending: IncomingUpload = {
    ...upload,
    ticket: node.admission.nextTicket++,
    directory,
    keys: orderKeys(node.admission, keys),
    tried: 0,
    currentKeys: [],
    verified: [],
    attached: [],
  };
  node.admission.uploads.set(pending.ticket, pending);
  tryKeys(node, pending);
}

type ValidatedUpload = { readonly kind: "admitted" } & Pick<IncomingUpload, "directory" | "keys">;

/** Performs the admission checks that need no signature verification. Has no side effects. */
export function validateUpload(
  { config, admission, auth, now }: NodeState,
  upload: Upload,
): ValidatedUpload | UploadRejection {
  const directory = directoryFor(config, upload.path);
  if (typeof directory === "string") return permanentRejection(directory);
  const name = checkImageName(upload.path);
  if (!name.ok) return permanentRejection(name.code, name.detail);
  if (admission.uploads.size >= config.limits.pendingUploadsMax) return temporaryRejection("busy");
  const keys = authorisedKeysFor(auth.keys, directory, upload, now);
  if (keys.length === 0 || upload.version.signatures.length === 0)
    return permanentRejection(
      "signature_mismatch",
      "the version is unsigned, or no key is allowed to deploy to this path",
    );
  return { kind: "admitted", directory, keys };
}

/** Handles a batch of signature checks. After the last batch, queues the upload for its path. */
export function handleVerifyResult(node: NodeState, ticket: UploadTicket, results: readonly boolean[]): void {
  const upload = node.admission.uploads.get(ticket);
  if (upload === undefined || !recordSignatureChecks(node, upload, results)) return;
  if (upload.verified.length > 0)
    return verifyAttachedRecord(node, upload) ? undefined : enqueue(node, upload);
  const detail = "the version is not signed by a key that is allowed to deploy to this path";
  rejectUnqueued(node, upload, permanentRejection("signature_mismatch", detail));
}

/** Handles the signature checks of an upload's record, and queues the upload if the record is its own. */
export function handleAttachedVerified(
  node: NodeState,
  { ticket, candidates }: Extract<PendingOperation, { kind: "verify_attached" }>,
  results: readonly boolean[],
): void {
  const upload = node.admission.uploads.get(ticket);
  if (upload === undefined) return;
  const records = candidates.flatMap((each, at) => (results[at] === true ? (decodeRecord(each) ?? []) : []));
  upload.attached = records.filter((each) => describesUpload(upload, each));
  if (upload.attached.length > 0) return enqueue(node, upload);
  rejectUnqueued(
    node,
    upload,
    permanentRejection("bad_record", "the record is malformed, or was not signed for this version"),
  );
}

function rejectUnqueued(node: NodeState, upload: IncomingUpload, rejection: UploadRejection): void {
  node.admission.uploads.delete(upload.ticket);
  rejectUpload(node, upload, rejection);
}

/** Continues with an upload that the voters have reserved, or rejects it. */
export function resumeAfterReservation(
  node: NodeState,
  ticket: UploadTicket,
  result: ReservationResult,
): void {
  const upload = node.admission.uploads.get(ticket);
  assert(upload?.sender.kind === "client", "a reservation belongs to a client's upload");
  upload.reservation = result;
  // Without its client, the version would have no source, and nobody would learn of it.
  const refusal =
    refusalFor(upload, result) ?? (isConnOpen(node.connections, upload.sender.conn) ? null : "busy");
  if (refusal === null) return enqueue(node, upload);
  node.admission.uploads.delete(ticket);
  const willBeSentAgain = reservationStatusOf(upload) !== undefined;
  if (willBeSentAgain) return respondToUpload(node, upload, refusal);
  const detail = `the voters did not reserve the version (${result.kind})`;
  rejectUpload(node, upload, permanentRejection(refusal, detail));
}

function enqueue(node: NodeState, upload: IncomingUpload): void {
  const turns = node.admission.queues.get(upload.path) ?? [];
  if (turns.length >= node.config.limits.pendingUploadsMax * PATH_QUEUE_FRACTION)
    return rejectUnqueued(node, upload, temporaryRejection("busy"));
  turns.push(upload.ticket);
  node.admission.queues.set(upload.path, turns);
  if (turns.length === 1) evaluateUpload(node, upload);
}

/**
 * Evaluates the first queued upload of a path, unless it is already being stored. A commit or removal that blocked it
 * may have ended.
 */
export function evaluateNextUpload(node: NodeState, path: VPath): void {
  const [ticket] = node.admission.queues.get(path) ?? [];
  if (ticket === undefined || node.admission.storing.has(ticket)) return;
  const upload = node.admission.uploads.get(ticket);
  assert(upload !== undefined, "a queued ticket refers to a known upload");
  evaluateUpload(node, upload);
}

/**
 * Retries failed reverts, deletes unused drafts, and re-evaluates uploads that are blocked by an orphaned download.
 * Called once per gossip round.
 */
export function retryBlockedUploads(node: NodeState): void {
  retryReverts(node);
  discardExpiredDrafts(node);
  evaluateQueuedUploads(node);
}

/** Rejects the uploads that have waited for a path's recovery in vain, because the disk may not recover soon. */
export function rejectQueuedUploads(node: NodeState, path: VPath, code: string): void {
  const { queues, uploads, storing } = node.admission;
  for (const ticket of Array.from(queues.get(path) ?? [])) {
    const upload = uploads.get(ticket);
    if (storing.has(ticket)) return;
    if (upload !== undefined) finish(node, upload, temporaryRejection(code));
  }
}

export function evaluateQueuedUploads(node: NodeState): void {
  for (const path of Array.from(node.admission.queues.keys())) evaluateNextUpload(node, path);
}

/** Evaluates the upload at the head of its path's queue, and persists the resulting change. */
function evaluateUpload(node: NodeState, upload: IncomingUpload): void {
  const { path } = upload;
  const directory = directoryFor(node.config, path);
  if (typeof directory === "string") return finish(node, upload, permanentRejection(directory));
  if (isRescanning(node.directories, directory.key)) return;
  const version = withValidSignatures(node, upload, directory);
  if (version === null) return finish(node, upload, permanentRejection("signature_mismatch"));
  const forbidden = judgeUpload(node, upload, version, directory);
  if (forbidden !== null) return finish(node, upload, permanentRejection(forbidden));
  yieldLostVersion(node, path, version.image);
  const verdict = decideUpload(node, { ...upload, version }, directory);
  if (verdict === "later") return;
  if (verdict.kind === "refuse") {
    // The expected version may be in the part of the directory that the scan could not read.
    const unread = incompleteScanAt(node.directories, path)?.unread;
    const isUnknown =
      verdict.code === "replace_doesnt_match_index" && headOf(getEntry(node.catalog, path)) === null;
    if (isUnknown && unread !== undefined)
      return finish(node, upload, temporaryRejection("not_running", unread));
    return finish(node, upload, permanentRejection(verdict.code, verdict.detail));
  }
  if (isCancelledUpload(node, upload)) return finish(node, upload, permanentRejection("taken_back"));
  if (waitForEpoch(node, upload)) return;
  const base = reservationBaseOf(node, upload);
  if (typeof base === "string") return finish(node, upload, permanentRejection(base));
  if (base !== null) {
    dequeue(node, upload);
    requestReservation(node, upload, base);
    draftRecord(node, path, version);
    return evaluateNextUpload(node, path);
  }
  const { supersedes } = verdict;
  const { pendingUploadsMax } = node.config.limits;
  const entry = getEntry(node.catalog, path);
  if (verdict.kind === "already_here") {
    const { at, version: merged } = verdict;
    const storing: AcceptedChange = { kind: "signatures", version: merged, at };
    const isUnchanged = !verdict.changed && supersedes === null;
    const full = isUnchanged ? null : checkCapacityFor(node, path, merged, pendingUploadsMax);
    if (full !== null) return finish(node, upload, full);
    // An older signature of the same image changes nothing, so it is no deployment.
    if (version.timestamp === merged.timestamp && waitForLog(node, upload, version)) return;
    if (isUnchanged) return finish(node, upload, storing);
    node.admission.storing.set(upload.ticket, storing);
    // The same image is already being downloaded, so let that download continue and only store the merged signatures.
    if (at === "pending" && entry.pending !== null)
      return storeRecord(node, upload, { ...entry.pending, ...merged });
    return storeState(node, upload, merged, supersedes);
  }
  // On a full disk, reject only new paths. A replacement may free space, which we will know once we have its index.
  const { fullRoots } = node.space;
  if ((fullRoots.has(directory.root) || fullRoots.has(null)) && entry.committed === null)
    return finish(
      node,
      upload,
      temporaryRejection("no_space", "free disk space or inodes are below the reserve"),
    );
  const full = checkCapacityFor(node, path, version, pendingUploadsMax);
  if (full !== null) return finish(node, upload, full);
  if (waitForLog(node, upload, version)) return;
  // An append would fail on an existing tree that has no state file. If we published this same image here before and
  // only lost its state file, commit it as a replace.
  const isPublished = sparseMetadataAt(node.catalog.sparse, path).published?.image === version.image;
  const drafted = claimDraft(node, path, version);
  const stage = drafted ?? randomHex(node.runtime.prng, 1);
  const known = withProvenance(localVersionOf(node, path, version.image), version, headOf(entry));
  const promised: PendingUpload = { ...known, stage, mode: isPublished ? "replace" : verdict.mode };
  node.admission.storing.set(upload.ticket, { kind: "promised", promised, superseded: supersedes });
  storeRecord(node, upload, promised, drafted !== null);
  announceReservation(node, upload);
  maybeStartEarly(node, upload, promised);
}

/** Logs the upload. Returns true if it must wait for the log to be durable, or has been rejected because that failed. */
function waitForLog(node: NodeState, upload: IncomingUpload, version: Version): boolean {
  const result = logUpload(node, upload, version);
  if (typeof result !== "string") finish(node, upload, temporaryRejection(result.code));
  return result !== "logged";
}

/**
 * Returns a rejection if the version would make its base directory's listing too large for other servers to read.
 *
 * @param inFlight Number of in-flight uploads to leave capacity for.
 */
function checkCapacityFor(
  node: NodeState,
  path: VPath,
  { signatures }: Version,
  inFlight: number,
): UploadRejection | null {
  const capacity = checkCatalogCapacity(node.catalog, path, signatures.length, inFlight);
  return capacity.ok ? null : temporaryRejection(capacity.code, capacity.detail);
}

/** Writes the upload record. If the upload has a canary plan, this also starts tracking the release. */
function storeRecord(
  node: NodeState,
  upload: IncomingUpload,
  promised: PendingUpload,
  isDrafted = false,
): void {
  const { ticket, path, directory, canary } = upload;
  const { stage, mode } = promised;
  if (canary !== undefined) beginCanary(node, path, promised, canary);
  const plan = canary === undefined ? canaryFieldOf(node, path, promised) : { canary };
  const place = { path, root: directory.root };
  const record = { state: stateOf(promised), stage, mode, ...plan };
  const request: DiskRequest = {
    kind: "put_promise",
    place,
    ...record,
    ...scanFieldOf(node.directories, path),
  };
  requestDisk(node, { kind: "store", ticket }, isDrafted ? { ...request, isDrafted } : request);
}

/**
 * Writes additional signatures of the committed image to its state file, and drops the pending upload `superseded`, if any.
 */
function storeState(
  node: NodeState,
  upload: IncomingUpload,
  version: Version,
  superseded: PendingUpload | null,
): void {
  const { ticket, path, directory, canary } = upload;
  // A canary may have the image from an earlier rollout. Listing it without the new plan would release it everywhere.
  if (canary !== undefined && canary.retreat?.image !== version.image)
    beginCanary(node, path, version, canary);
  const request: DiskRequest = {
    kind: "put_state",
    place: { path, root: directory.root },
    state: stateOf(version),
    supersedes: superseded?.stage ?? null,
    ...canaryFieldOf(node, path, version),
  };
  requestDisk(node, { kind: "store", ticket }, request);
}

/** Starts the download while the upload record is still being written, if the sender supports the `follow` feature. */
function maybeStartEarly(
  node: NodeState,
  { sender, path, directory, reservation }: IncomingUpload,
  pending: PendingUpload,
): void {
  if (sender.kind === "client" && connSupports(node.connections, sender.conn, "follow")) {
    recordUploader(node.receipts, sender.conn, pending.image, node.config.limits);
    startEarlyDownload(node, { path, directory, pending }, sender.conn, reservation?.kind === "reserved");
  }
  if (sender.kind === "peer" && sender.listing === FOLLOW_LISTING_KEY)
    startEarlyDownload(node, { path, directory, pending }, null);
}

/** Handles the result of writing an upload record or state file, and accepts or rejects the upload accordingly. */
export function handleStoreResult(node: NodeState, ticket: UploadTicket, result: DiskResult): void {
  const upload = node.admission.uploads.get(ticket);
  const storing = node.admission.storing.get(ticket);
  assert(
    upload !== undefined && storing !== undefined,
    "a store result belongs to an upload that is being stored",
  );
  node.admission.storing.delete(ticket);
  const { path } = upload;
  if (!result.ok) {
    const { code } = result;
    // `already_exists` is a name conflict, not a disk failure.
    if (code !== "already_exists") logDiskFailure(node, "store", result);
    const write =
      storing.kind === "promised"
        ? { stage: storing.promised.stage }
        : { resignedImage: storing.version.image };
    scheduleRevert(node, path, write, result);
    trackFailedRecord(node, path, upload.version, code);
    return finish(node, upload, temporaryRejection(code));
  }
  // The download that this upload was joining has been aborted. Evaluate the upload again, which starts a new download.
  if (
    storing.kind === "signatures" &&
    getEntry(node.catalog, path)[storing.at]?.image !== storing.version.image
  )
    return evaluateUpload(node, upload);
  const rejection = recheckAfterStore(node, path, storing);
  if (rejection !== null && storing.kind === "promised") {
    const { stage } = storing.promised;
    requestCleanup(node, "abort", { kind: "abort", place: { path, root: upload.directory.root }, stage });
    // The rejected upload record overwrote the record of a download that is still running, so restore that record.
    if (getEntry(node.catalog, path).pending !== null) scheduleRevert(node, path, { stage }, null);
  }
  finish(node, upload, rejection ?? storing);
}

/**
 * Rechecks an upload after its write. A reload may have removed the directory, or added another that filled the
 * catalog.
 */
function recheckAfterStore(node: NodeState, path: VPath, storing: AcceptedChange): UploadRejection | null {
  const directory = directoryFor(node.config, path);
  if (typeof directory === "string") return permanentRejection(directory);
  return storing.kind === "promised" ? checkCapacityFor(node, path, storing.promised, 0) : null;
}

/**
 * Accepts or rejects the upload at the head of its path's queue. The next upload is evaluated after the catalog is
 * updated.
 */
function finish(node: NodeState, upload: IncomingUpload, outcome: AcceptedChange | UploadRejection): void {
  node.admission.uploads.delete(upload.ticket);
  dequeue(node, upload);
  if (outcome.kind === "refused") rejectUpload(node, upload, outcome);
  else if (outcome.kind === "promised") acceptImage(node, upload, outcome.promised, outcome.superseded);
  else acceptSignatures(node, upload, outcome.version, outcome.at);
  evaluateNextUpload(node, upload.path);
}

function dequeue({ admission: { queues } }: NodeState, { path, ticket }: IncomingUpload): void {
  const turns = queues.get(path) ?? [];
  assert(turns[0] === ticket, "only the upload at the head of its path's queue can finish");
  turns.shift();
  if (turns.length === 0) queues.delete(path);
}
