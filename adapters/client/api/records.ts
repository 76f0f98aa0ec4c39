/** The library's calls that write or read records, and deploy nothing. */
import { parseImageId, type VPath } from "../../../kernel/core/model/ids.ts";
import type { Annotations } from "../../../kernel/core/model/record.ts";
import { APPROVED_IMAGES_MAX } from "../../../kernel/client/records/commands.ts";
import { printPublicKey } from "../../crypto/ssh-keys/public-keys.ts";
import { approveOnCluster, deleteFromCluster } from "../records/change-records.ts";
import { listLog } from "../records/read-log.ts";
import { printApprovalSubject } from "../records/approval-subject.ts";
import { usageError } from "./arguments.ts";
import { type Call, serverOf } from "./call.ts";
import type * as api from "./declarations.d.ts";
import { CiruelaError, unwrap } from "./error.ts";
import { describeRecordFailure } from "../records/record-tasks.ts";

const DEFAULT_APPROVAL_MS = 24 * 3_600_000;

export async function deletePath(
  call: Call,
  path: VPath,
  { ifExists = false, allowOlderServers = false, dryRun = false }: api.DeleteOptions,
): Promise<api.Deletion> {
  const command = { ...call.settings, record: call.uploadSettings.record, path, ifExists, allowOlderServers };
  const keys = call.signingKeys();
  let live: string | null = null;
  const confirm = (_: string, image: string): boolean => {
    live = image;
    return !dryRun;
  };
  call.mayHaveSent = !dryRun;
  const result = await deleteFromCluster({ ...command, confirm }, keys, call.reporter);
  if (!result.ok && result.code === "declined") return { path, image: live, servers: [], missing: [] };
  if (!result.ok) {
    // A server may have stored the deletion although its response was lost.
    const outcome =
      result.isApplied === true
        ? "applied"
        : result.code === "unreachable" && !dryRun
          ? "unknown"
          : "not_applied";
    throw new CiruelaError(result.code, result.detail, { outcome });
  }
  const { image, confirmed, unconfirmed } = result.value;
  return { path, image, servers: confirmed.map(serverOf), missing: unconfirmed.map(serverOf) };
}

export async function approve(
  call: Call,
  path: VPath,
  given: unknown,
  { validForMs = DEFAULT_APPROVAL_MS, dryRun = false }: api.ApproveOptions,
): Promise<api.Approval> {
  const texts: readonly unknown[] = given === "delete" ? [] : [given].flat();
  const images = texts.flatMap((text) =>
    typeof text === "string" ? (parseImageId(text.toLowerCase()) ?? []) : [],
  );
  if (
    given !== "delete" &&
    (images.length === 0 || images.length < texts.length || images.length > APPROVED_IMAGES_MAX)
  )
    throw usageError(`approve needs up to ${APPROVED_IMAGES_MAX} image IDs with all 64 digits, or "delete"`);
  const command = { ...call.settings, record: call.uploadSettings.record, path, validMs: validForMs };
  const hasResponded = unwrap(await printApprovalSubject(command, images, call.reporter));
  const keys = call.signingKeys();
  if (dryRun && !hasResponded)
    unwrap(describeRecordFailure(command, { kind: "unreachable", servers: [] }, ""));
  if (dryRun) return { path, expires: new Date(Date.now() + validForMs), servers: [] };
  const { expires, confirmed } = unwrap(await approveOnCluster(command, images, keys, call.reporter));
  return { path, expires: new Date(expires), servers: confirmed.map(serverOf) };
}

export async function readLogEntries(
  call: Call,
  path: VPath,
  { verify = false }: api.LogOptions,
): Promise<api.LogEntry[]> {
  const { events } = unwrap(await listLog({ ...call.settings, path, verify }, await call.trustPolicy(path)));
  return events.map(({ action, path, time, image, signers, verdict, annotations }) => ({
    action,
    path,
    time: new Date(time),
    image,
    signers: signers.map(({ key, comment, isRevoked }) => ({
      key: printPublicKey(key),
      keyComment: comment,
      revoked: isRevoked,
    })),
    signature: verdict,
    ...recordOf(annotations),
  }));
}

export function recordOf(annotations: Annotations = {}): { readonly record?: api.Annotations } {
  const { message = null, meta = {}, environment = null, expires } = annotations;
  return Object.keys(annotations).length === 0
    ? {}
    : { record: { message, meta, environment, expires: expires === undefined ? null : new Date(expires) } };
}
