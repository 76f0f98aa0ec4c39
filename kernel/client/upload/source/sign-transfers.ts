/**
 * Signs everything that an upload may need in one request, so that a key is not used again after the servers have switched: the
 * version, the rollback of its canary rollout, its record, and the record that confirms the success of an expiring version.
 */
import type { Event } from "../../../boundary/event.ts";
import { registerOperation } from "../../../boundary/pending-operations.ts";
import { assert } from "../../../core/base/assert.ts";
import { annotationsOf, RECORD_KINDS } from "../../../core/model/record.ts";
import { ROLES, rollbackTimestampOf } from "../../../reconciliation/version-role.ts";
import { recordPayload, uploadPayload } from "../../../signatures/payload.ts";
import type { UploadTransfer, UploaderState, OperationOf } from "../state.ts";

type Payloads = Readonly<
  Record<"version" | "rollback" | "record" | "success", Uint8Array<ArrayBuffer> | null>
>;

function payloadsOf({ job, source: { index } }: UploadTransfer, time: number, issued: number): Payloads {
  assert(index !== null, "only a sealed source is signed");
  const { path, canary, role = "deploy", inheritedExpiry, origin } = job;
  const { action } = ROLES[role];
  const subject = { path, time, image: index.image };
  const fields = {
    ...annotationsOf({ expires: inheritedExpiry }),
    ...job.record,
    ...(origin && { origin }),
    ...(action !== null && { action }),
    ...(role === "cancel" && { issued }),
    ...(canary?.before && { fallback: canary.before }),
    ...(canary?.beforeExpires !== undefined && { fallbackExpires: canary.beforeExpires }),
  };
  const isConfirmed = fields.expires !== undefined && ROLES[role].event !== null;
  return {
    version: uploadPayload(path, index.image, time),
    rollback: canary?.before
      ? uploadPayload(path, canary.before, rollbackTimestampOf({ timestamp: time }))
      : null,
    record:
      Object.keys(fields).length > 0
        ? recordPayload({ ...fields, ...subject, kind: RECORD_KINDS.deploy })
        : null,
    success: isConfirmed ? recordPayload({ ...subject, kind: RECORD_KINDS.confirm }) : null,
  };
}

function flatten(all: readonly Payloads[]): readonly Uint8Array<ArrayBuffer>[] {
  return (["version", "rollback", "record", "success"] as const).flatMap((kind) =>
    all.flatMap((each) => each[kind] ?? []),
  );
}

/** Requests signatures with this timestamp for transfers that have the same source. */
export function signTransfers(
  state: UploaderState,
  transfers: readonly UploadTransfer[],
  timestamp: number,
): void {
  const issued = Math.max(timestamp, Math.floor(transfers[0]?.job.startedAt ?? state.now.wall));
  state.effects.push({
    kind: "sign",
    op: registerOperation(state, { kind: "sign", transfers, issued }),
    timestamp,
    payloads: flatten(transfers.map((transfer) => payloadsOf(transfer, timestamp, issued))),
  });
}

/** Attaches the signatures to their transfers. They arrive in the order of the payloads in `signTransfers`. */
export function attachSignatures(
  { transfers, issued }: OperationOf<"sign">,
  { timestamp, signatures, keys = [] }: Extract<Event, { kind: "signed" }>,
): void {
  const all = new Map(transfers.map((transfer) => [transfer, payloadsOf(transfer, timestamp, issued)]));
  const positions = new Map(flatten([...all.values()]).map((payload, at) => [payload, at]));
  const positionOf = (payload: Payloads["version"]): number => (payload && positions.get(payload)) ?? -1;
  const signaturesOf = (payload: Payloads["version"]): readonly Uint8Array[] =>
    signatures[positionOf(payload)] ?? [];
  for (const [transfer, { version, rollback, record, success }] of all) {
    const { canary } = transfer.job;
    const retreat = canary?.before
      ? {
          image: canary.before,
          timestamp: rollbackTimestampOf({ timestamp }),
          signatures: signaturesOf(rollback),
        }
      : null;
    transfer.signed = {
      timestamp,
      signatures: signaturesOf(version),
      ...(canary && { canary: { steps: canary.steps, retreat } }),
      ...(record && { record: { payload: record, signatures: signaturesOf(record) } }),
    };
    const records = (keys[positionOf(success)] ?? []).flatMap((key, at) => {
      const signature = signaturesOf(success)[at];
      return success && signature ? { payload: success, key, signature } : [];
    });
    transfer.successRecord = records.length === 0 ? null : { records, sentAt: null };
  }
}
