/** Admission's use of records: it verifies the one that an upload carries, applies the policy, and logs what it accepts. */
import type { DirectoryConfig } from "../../../boundary/config.ts";
import { registerOperation } from "../../../boundary/pending-operations.ts";
import { fromHex } from "../../../core/base/text.ts";
import { RECORD_KINDS, type SignedRecord } from "../../../core/model/record.ts";
import { needsApproval, type RecordReason } from "../../../core/model/record-reasons.ts";
import { decodeRecord } from "../../../core/wire/record-codec.ts";
import { bucketOf, isRemoval } from "../../../reconciliation/record-log.ts";
import type { Version } from "../../../reconciliation/version.ts";
import { uploadPayload } from "../../../signatures/payload.ts";
import { isDurable, saveErrorOf, storeRecord, retrySaveNow } from "../../records/log-store.ts";
import { policyOf, hasHadPolicy } from "../../records/policy-history.ts";
import { judgeRemoval, judgeVersion } from "../../records/policy.ts";
import { hasPassed, removalCauseOf } from "../../records/removal-rules.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { IncomingUpload } from "../../state/replication/admission.ts";

/** Starts finding the keys of the upload's record among those that signed its version. Returns false if it has no record. */
export function verifyAttachedRecord(node: NodeState, { ticket, record, verified }: IncomingUpload): boolean {
  if (record === undefined || !node.config.features.includes("records")) return false;
  const keys = [...new Set(verified.flatMap(({ by }) => by))];
  const candidates = keys.flatMap((key) =>
    record.signatures.map((signature) => ({ payload: record.payload, key, signature })),
  );
  node.effects.push({
    kind: "verify",
    op: registerOperation(node.runtime.operations, { kind: "verify_attached", ticket, candidates }),
    checks: candidates.map(({ payload, signature, key }) => ({
      payload,
      signature,
      publicKey: fromHex(key),
    })),
  });
  return true;
}

export function describesUpload({ path, version }: IncomingUpload, { statement }: SignedRecord): boolean {
  const { kind, image, time } = statement;
  return (
    kind === RECORD_KINDS.deploy &&
    statement.path === path &&
    image === version.image &&
    time === version.timestamp
  );
}

/**
 * Returns the reason for which the records of the path forbid an upload, or null.
 *
 * @param version the uploaded version, with only its valid signatures
 */
export function judgeUpload(
  node: NodeState,
  upload: IncomingUpload,
  version: Version,
  directory: DirectoryConfig,
): RecordReason | null {
  const { path, sender, attached } = upload;
  const scope = { directory, path, from: sender.kind };
  const reason =
    removalCauseOf(node, path, version) ??
    (hasHadPolicy(node, directory.key)
      ? judgeVersion(
          node,
          scope,
          version,
          signaturesOf(upload, version).map(({ key }) => key),
          attached,
        )
      : null);
  const removal = attached.find(({ statement }) => isRemoval(statement))?.statement;
  // No approval of the image permits a forbidden expiry, so the client must not be sent to get one.
  if (removal === undefined || (reason !== null && !needsApproval(reason))) return reason;
  return (
    judgeRemoval(node, scope, attached) ??
    reason ??
    (hasPassed(node, removal.expires ?? Infinity) ? "path_expired" : null)
  );
}

function signaturesOf(
  { path, verified }: IncomingUpload,
  { image, timestamp, signatures }: Version,
): readonly SignedRecord[] {
  const payload = uploadPayload(path, image, timestamp);
  const valid = verified.filter(({ signature }) =>
    signatures.some((each) => each.every((byte, at) => byte === signature[at])),
  );
  return valid.flatMap(({ signature, by: [key = ""] }) => decodeRecord({ payload, key, signature }) ?? []);
}

/**
 * Adds an acceptable upload to the log. If a policy or an expiry depends on its records, they must be durable before the
 * upload is, so the result is `later` until then, or the error code of their write.
 */
export function logUpload(
  node: NodeState,
  upload: IncomingUpload,
  version: Version,
): "logged" | "later" | { readonly code: string } {
  const {
    attached,
    directory: { key },
  } = upload;
  const directory = node.records.directories.get(key);
  if (directory === undefined || !node.config.features.includes("records")) return "logged";
  for (const record of [...signaturesOf(upload, version), ...attached]) storeRecord(node, record);
  const isNeeded = policyOf(node, key) !== null || attached.some(({ statement }) => isRemoval(statement));
  if (!isNeeded || isDurable(directory, [bucketOf(version.timestamp)])) return "logged";
  if (upload.ticket >= (directory.failure?.nextTicket ?? 0) && retrySaveNow(node, directory)) return "later";
  const code = saveErrorOf(directory);
  return code === null ? "later" : { code };
}
