/**
 * Takes records from clients and peers into the log.
 *
 *   received -> decoded, with an authorised key -> signature verified -> permitted by the policy -> stored -> durable
 *
 * A deletion or an expiry is judged once, here. The log holds only those that took effect, so a later change of the policy
 * neither brings a path back nor activates a deletion that was refused.
 */
import { blake2b } from "@noble/hashes/blake2.js";
import { type DirectoryConfig, directoryFor } from "../../boundary/config.ts";
import { registerOperation } from "../../boundary/pending-operations.ts";
import { concatChunks, equalBytes, fromHex, toHex } from "../../core/base/text.ts";
import { type Address, keyOf, type MonoMs } from "../../core/model/ids.ts";
import { isPolicyReason } from "../../core/model/record-reasons.ts";
import {
  APPROVAL_MS_MAX,
  RECORD_KINDS,
  type SignedPayload,
  type SignedRecord,
} from "../../core/model/record.ts";
import { RECORDS_PER_MESSAGE_MAX } from "../../core/wire/limits.ts";
import { decodeRecord } from "../../core/wire/record-codec.ts";
import { bucketOf, hasRecord, isRemoval } from "../../reconciliation/record-log.ts";
import type { PublicKey } from "../../signatures/public-key.ts";
import { logEvent, type NodeState } from "../state/node-state.ts";
import { invalidateReconciledDirectory } from "../state/replication/anti-entropy.ts";
import {
  forgetReconciledLogs,
  logAt,
  type LogReconciliation,
  type RecordSource,
  type RecordsOperation,
} from "../state/replication/records.ts";
import { markReconciled, storeRecord } from "./log-store.ts";
import { judgeEnvironment } from "./permissions.ts";
import { isAuthorised, policyOf, recordRejection, hasHadPolicy } from "./policy-history.ts";
import { judgeRemoval } from "./policy.ts";
import { noteRefusedRecord } from "./refused-removals.ts";
import { noteRefusedKey } from "./revoked-approvals.ts";

const FUTURE_RETRY_MS = 30_000;
const OFFER_HOLD_MS = 2_000;
/** Further records that accompany versions are dropped, and arrive when the logs are compared. */
export const VERIFYING_BATCHES_MAX = 64;

/** Starts verifying the records that are new. Returns a reason code for a client if none of them can be accepted. */
export function receiveRecords(
  node: NodeState,
  payloads: readonly SignedPayload[],
  source: RecordSource,
): string | null {
  const decoded = payloads.flatMap((each) => decodeRecord(each) ?? []);
  if (source.kind === "client") {
    const isOwnKind = (kind: string): boolean =>
      kind !== RECORD_KINDS.version && kind !== RECORD_KINDS.deploy;
    const isValid =
      decoded.length === payloads.length &&
      decoded.every(({ statement }) => statement.path === source.path && isOwnKind(statement.kind));
    if (!isValid) return "bad_record";
  }
  const records = decoded.filter((record) => {
    const { path } = record.statement;
    const directory = directoryFor(node.config, path);
    if (
      typeof directory === "string" ||
      (source.kind === "peer" && hasRecord(logAt(node.records, path), record))
    )
      return false;
    if (isAuthorised(node, { directory, from: source.kind }, record)) return true;
    if (source.kind === "client") return false;
    noteRefusedRecord(node, record.statement, "signature_mismatch");
    noteRefusedKey(node, record.statement);
    return false;
  });
  if (source.kind === "peer" && source.reconciliation !== null) {
    const known = decoded.filter((record) => hasRecord(logAt(node.records, record.statement.path), record));
    const refused = payloads.length - known.length - records.length;
    if (refused > 0) confirmRefusal(node, source.reconciliation, payloads, refused);
  }
  if (records.length === 0) return "signature_mismatch";
  if (source.kind === "peer" && node.records.verifying++ === 0)
    node.records.offersHeldUntil = (node.now.mono + OFFER_HOLD_MS) as MonoMs;
  node.effects.push({
    kind: "verify",
    op: registerOperation(node.runtime.operations, { kind: "verify_records", records, source }),
    checks: records.map(({ payload, signature, key }) => ({ payload, signature, publicKey: fromHex(key) })),
  });
  return null;
}

/**
 * A record that is refused without verification may have been damaged in transit, which its ID does not show. The peer's
 * digests therefore count as reconciled only once the same bytes have arrived twice.
 */
function confirmRefusal(
  node: NodeState,
  reconciliation: LogReconciliation,
  payloads: readonly SignedPayload[],
  refused: number,
): void {
  // A recording replaces keys with pseudonyms, so a damaged key shows only in the count.
  const bytes = concatChunks(payloads.flatMap(({ payload, signature }) => [payload, signature]));
  const response = `${refused} ${toHex(blake2b(bytes, { dkLen: 16 }))}`;
  if (!node.records.reconciled.has(response)) reconciliation.covered = null;
  markReconciled(node.records, [response]);
}

/** Handles the records that accompany a peer's listing or announcement. */
export function receivePeerRecords(
  node: NodeState,
  address: Address,
  payloads: readonly SignedPayload[] = [],
): void {
  if (node.config.features.includes("records") && node.records.verifying < VERIFYING_BATCHES_MAX)
    receiveRecords(node, payloads.slice(0, RECORDS_PER_MESSAGE_MAX), {
      kind: "peer",
      address,
      reconciliation: null,
    });
}

/** Stores the verified records that the policy permits. Returns a reason code if it has refused any. */
export function handleRecordsVerified(
  node: NodeState,
  { records, source }: Extract<RecordsOperation, { kind: "verify_records" }>,
  holds: readonly boolean[],
): string | null {
  const verified = records.filter((_, at) => holds[at] === true);
  if (source.kind === "peer") {
    node.records.verifying -= 1;
    if (source.reconciliation !== null && verified.length < records.length)
      source.reconciliation.covered = null;
    // A deletion may depend on an approval in the same batch.
    const removesPath = ({ statement }: SignedRecord): number => Number(isRemoval(statement));
    for (const record of verified.toSorted((a, b) => removesPath(a) - removesPath(b)))
      decide(node, [record], verified, source);
    return null;
  }
  const reason = verified.length < records.length ? "bad_record" : decide(node, verified, verified, source);
  const directory = node.records.directories.get(keyOf(source.path));
  if (reason !== null || directory === undefined) return reason ?? "no_config";
  directory.waiting = [
    ...directory.waiting,
    { requester: source.requester, buckets: records.map(({ statement }) => bucketOf(statement.time)) },
  ];
  return null;
}

/** Stores all of the records or none. */
function decide(
  node: NodeState,
  records: readonly SignedRecord[],
  batch: readonly SignedRecord[],
  source: RecordSource,
): string | null {
  for (const record of records) {
    const directory = directoryFor(node.config, record.statement.path);
    const reason =
      typeof directory === "string" ? directory : judgeRecord(node, directory, record, batch, source);
    if (reason === null) continue;
    logEvent(node, "record_refused", { ...logFieldsOf(node, record, source), reason });
    if (source.kind === "peer") noteRefusedRecord(node, record.statement, reason);
    if (source.kind === "peer" && (isPolicyReason(reason) || reason === "delete_not_allowed"))
      recordRejection(node, record.statement.path, record.statement.time);
    return reason;
  }
  for (const record of records) {
    const { kind, path } = record.statement;
    if (!storeRecord(node, record)) continue;
    if (kind !== RECORD_KINDS.version && kind !== RECORD_KINDS.deploy && kind !== RECORD_KINDS.confirm)
      logEvent(node, "record_accepted", logFieldsOf(node, record, source));
    if (!hasHadPolicy(node, keyOf(path))) continue;
    // A version or a deletion that was rejected without this record may now be acceptable.
    invalidateReconciledDirectory(node.antiEntropy, keyOf(path));
    if (kind === RECORD_KINDS.approve && record.statement.image === undefined)
      forgetReconciledLogs(node.records, node.now);
  }
  return null;
}

function judgeRecord(
  node: NodeState,
  directory: DirectoryConfig,
  record: SignedRecord,
  batch: readonly SignedRecord[],
  { kind: from }: RecordSource,
): string | null {
  const { kind, path, time, expires } = record.statement;
  const scope = { directory, path, from };
  if (!isAuthorised(node, scope, record)) return "signature_mismatch"; // The keys may have changed during the verification.
  if (time > node.now.wall + node.config.limits.futureSkewMs) {
    if (from === "peer")
      node.records.forgetAt = Math.min(node.records.forgetAt, node.now.mono + FUTURE_RETRY_MS) as MonoMs;
    return "timestamp_in_future";
  }
  if (isRemoval(record.statement)) {
    const stored = logAt(node.records, path).removals.get(path) ?? [];
    return judgeRemoval(
      node,
      scope,
      [...batch, ...stored].filter(({ payload }) => equalBytes(payload, record.payload)),
    );
  }
  if (kind !== RECORD_KINDS.approve) return null;
  if (expires === undefined || expires - time > APPROVAL_MS_MAX) return "bad_record";
  if (from === "peer") return null;
  const policy = policyOf(node, directory.key);
  return expires < node.now.wall ? "approval_expired" : policy && judgeEnvironment(policy, [record]);
}

function logFieldsOf(
  { auth }: NodeState,
  { key, statement: { kind, path, time, image } }: SignedRecord,
  source: RecordSource,
) {
  const comment = auth.keys.comments?.get(key as PublicKey);
  return {
    kind,
    path,
    time,
    key,
    ...(image !== undefined && { image }),
    ...(source.kind === "peer" && { peer: source.address }),
    ...(comment !== undefined && { key_comment: comment }),
  };
}
