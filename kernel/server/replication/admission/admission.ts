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
 * `docs/dev/architecture.md` describes these steps: validation, writing the upload record, and the acceptance response.
 */
import { assert } from "../../../core/base/assert.ts";
import { beginCanary, canaryFieldOf } from "../../releases/canary/commit-gate.ts";
import {
  abortPendingUpload,
  type CatalogEntry,
  getEntry,
  headOf,
  type PendingUpload,
  putPendingUpload,
  checkCatalogCapacity,
} from "../../../reconciliation/catalog.ts";
import { checkImageName } from "../../../reconciliation/image-name.ts";
import { sparseMetadataAt } from "../../../reconciliation/sparse-metadata.ts";
import {
  compareVersions,
  mergeVersions,
  withProvenance,
  stateOf,
  type Version,
} from "../../../reconciliation/version.ts";
import { requestCleanup } from "../../maintenance/gc/delete-queue.ts";
import { directoryAt, type DirectoryConfig, directoryFor } from "../../../boundary/config.ts";
import {
  cancelDownload,
  cancelEarlyDownload,
  notifySourcesChanged,
  startEarlyDownload,
  startPendingDownload,
} from "../downloads/downloads.ts";
import { trackFailedRecord } from "../downloads/storage-failures.ts";
import { recordUnsignedVersion } from "../../state/replication/catch-up.ts";
import { discardPushedIndex } from "../../state/replication/downloads.ts";
import { localVersionOf } from "../../releases/history/restore.ts";
import type { VPath } from "../../../core/model/ids.ts";
import type { LogFieldsOf } from "../../../boundary/log-events.ts";
import { emitDomainEvent } from "../../dispatch/domain-events.ts";
import { requestDisk, type NodeState, logEvent } from "../../state/node-state.ts";
import { registerOperation } from "../../../boundary/pending-operations.ts";
import { nextUint32 } from "../../../core/base/prng.ts";
import { clearExpiringProblem } from "../../monitoring/problems/expiring-problems.ts";
import { reportUnstorableOffer, reportUnsignedOffer } from "../../monitoring/problems/image-problems.ts";
import { recordUploader } from "../../state/replication/receipts.ts";
import {
  recordOfferDecided,
  markListingIncomplete,
  FOLLOW_LISTING_KEY,
} from "../../state/replication/anti-entropy.ts";
import { isInKeepList } from "../../state/maintenance/retention.ts";
import { connSupports, isConnOpen } from "../../../rpc/connections.ts";
import { recheckUploaded } from "../../maintenance/scrub/repairs.ts";
import { sendResponse } from "../serving/send-response.ts";
import { hostListFor } from "../serving/host-list.ts";
import { uploadPayload } from "../../../signatures/payload.ts";
import type { DiskRequest, DiskResult } from "../../../storage/disk-requests.ts";
import { fromHex } from "../../../core/base/text.ts";
import { decideAdmission, type AdmissionRules, type AdmissionVerdict } from "./admission-rules.ts";
import { authorisedKeysFor } from "./authorised-keys.ts";
import { refusalFor, requestReservation, reservationBaseOf, reservationStatusOf } from "./reservation.ts";
import { retryReverts, scheduleRevert } from "./revert-failed-writes.ts";
import type {
  IncomingUpload,
  AcceptedChange,
  ReservationResult,
  UploadTicket,
  Upload,
} from "../../state/replication/admission.ts";
import { mayBeDisplaced } from "../../state/maintenance/gc.ts";
import { yieldLostVersion } from "../../maintenance/scrub/missing-paths.ts";
import { waitForEpoch } from "../../state/replication/epoch-announcements.ts";

/** A rejected upload. `isTemporary` is true if a disk error or a limit caused it, so that a retry may succeed. */
type UploadRejection = {
  readonly kind: "refused";
  readonly code: string;
  readonly detail: string;
  readonly isTemporary: boolean;
};

/**
 * Fraction of `pendingUploadsMax` that may be queued for one path, so that one unresponsive disk cannot use up the
 * limit.
 */
const PATH_QUEUE_FRACTION = 1 / 8;
/** Number of recently used signing keys that are tried before all other keys. */
const RECENT_SIGNERS_MAX = 64;
/**
 * Growth factor of the batches of keys tried against a signature. A thousand keys take few batches, with few wasted
 * checks.
 */
const KEY_BATCH_GROWTH = 4;

const STAGE_TAG_LENGTH = 8;

/** Starts the admission of an upload from a client or a peer. */
export function receiveUpload(node: NodeState, upload: Upload): void {
  const validated = validateUpload(node, upload);
  if (validated.kind === "refused") return rejectUpload(node, upload, validated);
  const { directory, keys } = validated;
  const pending: IncomingUpload = {
    ...upload,
    ticket: node.admission.nextTicket++,
    directory,
    keys: [...new Set([...node.admission.signers.filter((key) => keys.includes(key)), ...keys])],
    tried: 0,
    currentKeys: [],
    verified: [],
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

/**
 * Verifies the unmatched signatures against the next batch of keys. A signature does not identify its key, so we have
 * to search.
 */
function tryKeys(node: NodeState, upload: IncomingUpload): void {
  const { ticket, path, version, tried } = upload;
  upload.currentKeys = upload.keys.slice(tried, tried + Math.max(1, tried * KEY_BATCH_GROWTH));
  upload.tried += upload.currentKeys.length;
  const payload = uploadPayload(path, version.image, version.timestamp);
  const checks = unverifiedSignatures(upload).flatMap((signature) =>
    upload.currentKeys.map((key) => ({ payload, signature, publicKey: fromHex(key) })),
  );
  node.effects.push({
    kind: "verify",
    op: registerOperation(node.runtime.operations, { kind: "verify", ticket }),
    checks,
  });
}

function unverifiedSignatures({ version, verified: valid }: IncomingUpload): readonly Uint8Array[] {
  return version.signatures.filter((each) => !valid.some(({ signature }) => signature === each));
}

/**
 * Handles a batch of signature checks: records the valid signatures, and tries further keys on the rest. When done,
 * queues the upload for its path.
 */
export function handleVerifyResult(node: NodeState, ticket: UploadTicket, results: readonly boolean[]): void {
  const state = node.admission;
  const upload = state.uploads.get(ticket);
  if (upload === undefined) return;
  const { currentKeys: keys, verified: valid } = upload;
  const found = unverifiedSignatures(upload)
    .map((signature, at) => ({ signature, by: keys.filter((_, key) => results[at * keys.length + key]) }))
    .filter(({ by }) => by.length > 0);
  valid.push(...found);
  if (upload.tried < upload.keys.length && unverifiedSignatures(upload).length > 0)
    return tryKeys(node, upload);
  if (valid.length === 0) {
    state.uploads.delete(ticket);
    return rejectUpload(
      node,
      upload,
      permanentRejection(
        "signature_mismatch",
        "the version is not signed by a key that is allowed to deploy to this path",
      ),
    );
  }
  state.signers = [...new Set([...valid.flatMap(({ by }) => by), ...state.signers])].slice(
    0,
    RECENT_SIGNERS_MAX,
  );
  enqueue(node, upload);
}

/** Continues with an upload that the voters have reserved, or rejects it. */
export function resumeAfterReservation(
  node: NodeState,
  ticket: UploadTicket,
  result: ReservationResult,
): void {
  const upload = node.admission.uploads.get(ticket);
  assert(upload?.origin.kind === "client", "a reservation belongs to a client's upload");
  upload.reservation = result;
  // Without its client, the version would have no source, and nobody would learn of it.
  const refusal =
    refusalFor(upload, result) ?? (isConnOpen(node.connections, upload.origin.conn) ? null : "busy");
  if (refusal === null) return enqueue(node, upload);
  node.admission.uploads.delete(ticket);
  const willBeSentAgain = reservationStatusOf(upload) !== undefined;
  if (willBeSentAgain) respondToUpload(node, upload, refusal);
  else
    rejectUpload(
      node,
      upload,
      permanentRejection(refusal, `the voters did not reserve the version (${result.kind})`),
    );
}

function enqueue(node: NodeState, upload: IncomingUpload): void {
  const { admission: state } = node;
  const { ticket } = upload;
  const turns = state.queues.get(upload.path) ?? [];
  if (turns.length >= node.config.limits.pendingUploadsMax * PATH_QUEUE_FRACTION) {
    state.uploads.delete(ticket);
    return rejectUpload(node, upload, temporaryRejection("busy"));
  }
  turns.push(ticket);
  state.queues.set(upload.path, turns);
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
 * Retries failed reverts, and re-evaluates uploads that are blocked by an orphaned download. Called once per gossip
 * round.
 */
export function retryBlockedUploads(node: NodeState): void {
  retryReverts(node);
  for (const path of Array.from(node.admission.queues.keys())) evaluateNextUpload(node, path);
}

/** Evaluates the upload at the head of its path's queue, and persists the resulting change. */
function evaluateUpload(node: NodeState, upload: IncomingUpload): void {
  const { path } = upload;
  const directory = directoryFor(node.config, path);
  if (typeof directory === "string") return finish(node, upload, permanentRejection(directory));
  const version = withValidSignatures(node, upload, directory);
  if (version === null) return finish(node, upload, permanentRejection("signature_mismatch"));
  yieldLostVersion(node, path, version.image);
  const verdict = decideUpload(node, { ...upload, version }, directory);
  if (verdict === "later") return;
  if (verdict.kind === "refuse")
    return finish(node, upload, permanentRejection(verdict.code, verdict.detail));
  if (waitForEpoch(node, upload)) return;
  const base = reservationBaseOf(node, upload);
  if (typeof base === "string") return finish(node, upload, permanentRejection(base));
  if (base !== null) {
    dequeue(node, upload);
    requestReservation(node, upload, base);
    return evaluateNextUpload(node, path);
  }
  const { supersedes } = verdict;
  const { pendingUploadsMax } = node.config.limits;
  const entry = getEntry(node.catalog, path);
  if (verdict.kind === "already_here") {
    const { at, version: merged } = verdict;
    const storing: AcceptedChange = { kind: "signatures", version: merged, at };
    if (!verdict.changed && supersedes === null) return finish(node, upload, storing);
    const full = checkCapacityFor(node, path, merged, pendingUploadsMax);
    if (full !== null) return finish(node, upload, full);
    node.admission.storing.set(upload.ticket, storing);
    // The same image is already being downloaded, so let that download continue and only store the merged signatures.
    if (at === "pending" && entry.pending !== null)
      return storeRecord(node, upload, { ...entry.pending, ...merged });
    return storeState(node, upload, merged, supersedes);
  }
  // On a full disk, reject only new paths. A replacement may free space, which we will know once we have its index.
  const { fullRoots } = node.gc;
  if ((fullRoots.has(directory.root) || fullRoots.has(null)) && entry.committed === null)
    return finish(
      node,
      upload,
      temporaryRejection("no_space", "free disk space or inodes are below the reserve"),
    );
  const full = checkCapacityFor(node, path, version, pendingUploadsMax);
  if (full !== null) return finish(node, upload, full);
  // An append would fail on an existing tree that has no state file. If we published this same image here before and
  // only lost its state file, commit it as a replace.
  const isPublished = sparseMetadataAt(node.catalog.sparse, path).published?.image === version.image;
  const stage = nextUint32(node.runtime.prng).toString(16).padStart(STAGE_TAG_LENGTH, "0");
  const known = withProvenance(localVersionOf(node, path, version.image), version, headOf(entry));
  const promised: PendingUpload = { ...known, stage, mode: isPublished ? "replace" : verdict.mode };
  node.admission.storing.set(upload.ticket, { kind: "promised", promised, superseded: supersedes });
  storeRecord(node, upload, promised);
  maybeStartEarly(node, upload, promised);
}

/** Returns the uploaded version with only the signatures whose keys are still valid, or null if there are none. */
function withValidSignatures(
  node: NodeState,
  upload: IncomingUpload,
  directory: DirectoryConfig,
): Version | null {
  assert(upload.verified.length > 0, "an upload is evaluated only after a signature was verified");
  const keys = authorisedKeysFor(node.auth.keys, directory, upload, node.now);
  const valid = upload.verified.filter(({ by }) => by.some((key) => keys.includes(key)));
  const version = { ...upload.version, signatures: valid.map(({ signature }) => signature) };
  return valid.length === 0 ? null : mergeVersions(version, version);
}

/**
 * Decides whether to accept an upload. If the result is "later", the upload stays at the head of its queue until
 * `evaluateNextUpload` retries it.
 */
function decideUpload(
  node: NodeState,
  upload: Upload,
  { appendOnly }: DirectoryConfig,
): AdmissionVerdict | "later" {
  const { path, version } = upload;
  const entry = getEntry(node.catalog, path);
  if (entry.work === "committing" || entry.work === "removing") return "later";
  const sparse = sparseMetadataAt(node.catalog.sparse, path);
  const rules: AdmissionRules = {
    appendOnly,
    futureSkewMs: node.config.limits.futureSkewMs,
    sparse,
    isOnKeepList: () => isInKeepList(node.retention, path),
    hasNoSource: () => false, // `decideAgainstOrphan` handles orphaned downloads
  };
  const verdict = decideAgainstOrphan(entry, version, sourceStatusOf(node, path), (candidate) =>
    decideAdmission(candidate, upload, rules, node.now.wall),
  );
  // Download the committed image again if it is missing from the disk, or a failed commit may have displaced it.
  const mayBeMissing = mayBeDisplaced(node.gc, node.catalog, path) || sparse.isMissing;
  if (mayBeMissing && verdict !== "later" && verdict.kind === "already_here" && verdict.supersedes !== null)
    return { kind: "start", mode: "replace", supersedes: verdict.supersedes };
  return verdict;
}

/**
 * Whether a running download has a source for its missing blocks. "lost" means none for a short time, and "gone" for a
 * long time.
 */
type SourceStatus = "there" | "lost" | "gone";

function sourceStatusOf(node: NodeState, path: VPath): SourceStatus {
  const since = node.downloads.running.get(path)?.sourceLostSince ?? null;
  if (since === null) return "there";
  return node.now.mono - since < node.config.limits.sourceLostMs ? "lost" : "gone";
}

/**
 * Lets a newer upload replace an orphaned download that would otherwise cause its rejection. The original uploader may
 * only have lost its connection, so the new upload first waits briefly, and neither is dropped too early. All servers
 * prefer the newer version, so they converge.
 */
function decideAgainstOrphan(
  entry: CatalogEntry,
  version: Version,
  source: SourceStatus,
  decide: (candidate: CatalogEntry) => AdmissionVerdict,
): AdmissionVerdict | "later" {
  const verdict = decide(entry);
  const { pending } = entry;
  if (verdict.kind !== "refuse" || pending === null || source === "there") return verdict;
  if (compareVersions(version, pending) < 0) return verdict;
  const without = decide({ ...entry, pending: null });
  if (without.kind === "refuse") return verdict;
  return source === "lost" ? "later" : { ...without, supersedes: pending };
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
function storeRecord(node: NodeState, upload: IncomingUpload, promised: PendingUpload): void {
  const { ticket, path, directory, canary } = upload;
  const { stage, mode } = promised;
  if (canary !== undefined) beginCanary(node, path, promised, canary);
  const plan = canary === undefined ? canaryFieldOf(node, path, promised) : { canary };
  const location = { path, root: directory.root };
  const request: DiskRequest = {
    kind: "put_promise",
    place: location,
    state: stateOf(promised),
    stage,
    mode,
    ...plan,
  };
  requestDisk(node, { kind: "store", ticket }, request);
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
  { origin, path, directory }: IncomingUpload,
  pending: PendingUpload,
): void {
  if (origin.kind === "client" && connSupports(node.connections, origin.conn, "follow")) {
    recordUploader(node.receipts, origin.conn, pending.image, node.config.limits);
    startEarlyDownload(node, { path, directory, pending }, origin.conn);
  }
  if (origin.kind === "peer" && origin.listing === FOLLOW_LISTING_KEY)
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
    const { code, detail } = result;
    // `already_exists` is a name conflict, not a disk failure.
    if (code !== "already_exists") logEvent(node, "disk_failed", { what: "store", code, detail });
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

function acceptImage(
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
  respondToUpload(node, upload, null);
  if (upload.origin.kind === "peer") {
    const { image, timestamp } = upload.version;
    logEvent(node, "upload_learnt", { path, image, timestamp, ...signerFieldsOf(node, upload) });
  }
  const directory = directoryAt(node.config, path);
  assert(directory !== undefined, "an accepted upload belongs to a configured directory");
  startPendingDownload(node, path, directory);
}

function acceptSignatures(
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
  const isAwaited = upload.origin.kind === "client" || version.timestamp > (committed?.timestamp ?? 0);
  if (at === "committed" && isAwaited) recheckUploaded(node, path, version.image);
  respondToUpload(node, upload, null);
}

function rejectUpload(node: NodeState, upload: Upload, { code, detail, isTemporary }: UploadRejection): void {
  const { origin, path, version } = upload;
  const { image } = version;
  cancelEarlyDownload(node, path, version);
  logEvent(node, "upload_refused", { path, image, reason: code, detail, ...signerFieldsOf(node, upload) });
  if (origin.kind === "peer" && code === "signature_mismatch") {
    reportUnsignedOffer(node, upload);
    recordUnsignedVersion(node.antiEntropy.catchUp, { path, version });
  }
  // Retry a peer's offer and report a problem only if the rejection is temporary. A permanently rejected offer may be
  // forged, since its signatures may be unverified.
  if (origin.kind === "peer" && isTemporary) {
    markListingIncomplete(node.antiEntropy, origin.listing);
    reportUnstorableOffer(node, upload, code);
  }
  respondToUpload(node, upload, code);
}

/**
 * Sends the decision to the upload's client, or passes it to anti-entropy. `reason` is null if the upload was accepted.
 */
function respondToUpload(node: NodeState, upload: Upload, reason: string | null): void {
  const { origin } = upload;
  if (origin.kind === "peer") {
    return recordOfferDecided(
      node.antiEntropy,
      origin.listing,
      node.now.mono,
      node.config.limits.containedMs,
    );
  }
  const type = upload.mode === "append" ? "AppendDir" : "ReplaceDir";
  const hosts = hostListFor(node, origin.conn, upload.path, { withAddresses: true });
  const accepted = reason === null;
  const requester = { conn: origin.conn, request: origin.request, credit: 0 };
  const vote = reservationStatusOf(upload);
  sendResponse(node, requester, {
    type,
    accepted,
    reason,
    ...hosts,
    ...(vote === undefined ? {} : { vote }),
  });
  discardPushedIndex(node.downloads, origin.conn);
  if (!accepted) return;
  const { image, timestamp } = upload.version;
  recordUploader(node.receipts, origin.conn, image, node.config.limits);
  // A peer may have announced the version first, so add this client as a source of the running download.
  if (node.downloads.running.get(upload.path)?.pending.image === image)
    notifySourcesChanged(node, [upload.path]);
  if (origin.change?.isUnguarded === true || upload.reservation?.kind === "unguarded")
    logEvent(node, "change_unguarded", { path: upload.path, image, timestamp });
  logEvent(node, "upload_accepted", { path: upload.path, image, timestamp, ...signerFieldsOf(node, upload) });
}

type SignerLogFields = Pick<LogFieldsOf<"upload_refused">, "client" | "peer" | "key" | "key_comment">;

/** Returns the log fields that identify an upload's sender and, if a signature was verified, its signing key. */
function signerFieldsOf(
  { auth: { keys }, connections }: NodeState,
  upload: Upload | IncomingUpload,
): SignerLogFields {
  const { origin } = upload;
  const key = "verified" in upload ? upload.verified[0]?.by[0] : undefined;
  const comment = key === undefined ? undefined : keys.comments?.get(key);
  const client = origin.kind === "client" ? connections.conns.get(origin.conn)?.address : undefined;
  return {
    ...(origin.kind === "peer" && origin.address !== null ? { peer: origin.address } : {}),
    ...(client === undefined ? {} : { client }),
    ...(key === undefined ? {} : { key }),
    ...(comment === undefined ? {} : { key_comment: comment }),
  };
}

function permanentRejection(code: string, detail = ""): UploadRejection {
  return { kind: "refused", code, detail, isTemporary: false };
}

function temporaryRejection(code: string, detail = ""): UploadRejection {
  return { kind: "refused", code, detail, isTemporary: true };
}
