/** Completes the record of a deployment with what only the project or the cluster can tell, and reports what became of it. */
import type { UploadJob } from "../../../kernel/client/upload/uploader.ts";
import { okResult, type Result } from "../../../kernel/core/base/result.ts";
import type { Annotations } from "../../../kernel/core/model/record.ts";
import { inheritAnnotations } from "../input/annotations.ts";
import { formatUtcTime } from "../report/notices/record-messages.ts";
import type { ClientErrorCode } from "../report/reason-codes.ts";
import { printWarning, type Reporter } from "../report/reporter.ts";
import { printable } from "../report/text-formatting.ts";
import type { UploadSettings } from "../settings.ts";
import type { UploadRunResult } from "./run-upload.ts";

export type ExpiryOptions = {
  /** How long after the deployment its paths are deleted, or null. */
  readonly expiresMs?: number | null;
  readonly allowOlderServers?: boolean;
};

/** @param inherited annotations that the user's own override */
export async function completeRecord(
  settings: UploadSettings & ExpiryOptions & { readonly uploads: readonly UploadJob[] },
  inherited: Annotations,
  reporter: Reporter,
): Promise<Result<Annotations, ClientErrorCode>> {
  const { expiresMs = null, allowOlderServers = false, uploads, clusters } = settings;
  const record = inheritAnnotations(inherited, settings.record ?? {});
  if (!record.ok || expiresMs === null) return record;
  const { findExpiryTime } = await import("../records/change-records.ts");
  const times = await Promise.all(
    clusters.flatMap(({ entryPoints }) =>
      uploads.map(({ path }) =>
        findExpiryTime({ ...settings, entryPoints, path }, expiresMs, allowOlderServers, reporter),
      ),
    ),
  );
  return (
    times.find((time) => !time.ok) ??
    okResult({ ...record.value, expires: Math.max(...times.map((time) => (time.ok ? time.value : 0))) })
  );
}

/** Reports when the deployed paths expire, and warns if no server that received one could store its record. */
export function reportRecord(
  { transfers = [] }: UploadRunResult,
  { message, expires }: Annotations,
  reporter: Reporter,
): void {
  for (const {
    job: { path, canary, role },
    receipts,
    finished,
    isLogged,
    foundExistingImage,
  } of transfers) {
    if (
      finished?.ok === false &&
      expires !== undefined &&
      receipts.size > 0 &&
      !canary?.before &&
      role !== "assets"
    )
      reporter.note(
        `note: although the deployment has failed, the servers that serve this version remove ${printable(path)} at ${formatUtcTime(expires)}`,
      );
    if (finished?.ok !== true || foundExistingImage || (message ?? expires) === undefined) continue;
    const lost = expires === undefined ? "the message was not stored" : "the path will not expire";
    if (!isLogged)
      printWarning(reporter, {
        reason: "older_servers",
        path,
        message: `${printable(path)}: ${lost}, because the servers that received the version do not support records`,
      });
    else if (expires !== undefined)
      reporter.note(`${printable(path)} expires at ${formatUtcTime(expires)}, unless it is deployed again.`);
  }
}
