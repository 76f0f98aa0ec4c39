/** Completes the record of a deployment with what only the project or the cluster can tell, and reports what became of it. */
import type { HistoryVersion } from "../../../kernel/client/deployment/history.ts";
import type { UploadsOutcome } from "../../../kernel/client/deployment/outcome.ts";
import { readLog, findOriginalRecord } from "../../../kernel/client/records/read-log.ts";
import { okResult, type Result, errorResult } from "../../../kernel/core/base/result.ts";
import { type Annotations, annotationsOf, mergeAnnotations } from "../../../kernel/core/model/record.ts";
import { inheritAnnotations } from "../input/annotations.ts";
import {
  type RecordCommand,
  runRecordRoutine,
  describeRecordFailure,
  verifyRecords,
} from "../records/record-tasks.ts";
import { formatUtcTime } from "../report/notices/record-messages.ts";
import type { ClientErrorCode } from "../report/reason-codes.ts";
import { printWarning, type Reporter } from "../report/reporter.ts";
import { printable } from "../report/text-formatting.ts";
import type { UploadSettings } from "../settings.ts";
import type { TrustPolicy } from "../trust/trusted-keys.ts";
import type { PlaceContext } from "./command.ts";

/** Adds the Git commit of the project, unless the user has named one or disabled that. */
export async function withGitMetadata(
  { project, record = {} }: UploadSettings,
  isEnabled: boolean,
  reporter: Reporter,
): Promise<Result<Annotations, "usage">> {
  const readsGit =
    project !== undefined && isEnabled && project.git !== false && record.meta?.["commit"] === undefined;
  const read = readsGit
    ? await (await import("../project/git-metadata.ts")).readGitMetadata(project.directory)
    : okResult({});
  if (!read.ok)
    printWarning(reporter, {
      reason: "commit_not_recorded",
      message: `the Git commit cannot be recorded: ${printable(read.detail)}; fix that, or add \`git: false\` to the target`,
    });
  return inheritAnnotations(annotationsOf({ meta: read.ok ? read.value : {} }), record);
}

/** Returns the record of a promotion. The context is that of its source. */
export async function inheritRecord(
  { command, settings, trust, where }: PlaceContext,
  version: HistoryVersion,
): Promise<Result<Annotations, ClientErrorCode>> {
  const signed = await readAnnotations(settings, version, trust);
  if (!signed.ok) return signed;
  return inheritAnnotations(
    mergeAnnotations(signed.value, { meta: { promoted_from: where.cluster } }),
    command.record ?? {},
  );
}

/** Returns the message and the metadata that the version's author has signed. */
async function readAnnotations(
  source: RecordCommand,
  version: HistoryVersion,
  trust: TrustPolicy,
): Promise<Result<Annotations, ClientErrorCode>> {
  if (version.annotations === undefined) return okResult({});
  const merged = await runRecordRoutine(source, readLog(source.path, source.entryPoints));
  if (merged.kind !== "log") return describeRecordFailure(source, merged, "");
  const record = findOriginalRecord(merged.log, source.path, version);
  if (record === null) return okResult({});
  const [isValid] = await verifyRecords([record]);
  if (isValid !== true || (trust.mustBeSigned && !trust.keys.some((key) => key === record.key)))
    return errorResult(
      "not_signed",
      `${printable(source.path)}: the record of ${version.image} has no valid signature by a trusted key: see \`ciruela history --all --verify\``,
    );
  return okResult(annotationsOf({ message: record.statement.message, meta: record.statement.meta }));
}

/** Reports when the deployed paths expire, and warns if no server that received one could store its record. */
export function reportRecord({ transfers, isUndone }: UploadsOutcome, reporter: Reporter): void {
  for (const {
    job: { path, canary, role, record: { message, expires } = {} },
    receipts,
    finished,
    isLogged,
    foundExistingImage,
  } of transfers) {
    if (
      finished?.ok === false &&
      !isUndone &&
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
    else if (expires !== undefined && expires <= Date.now())
      printWarning(reporter, {
        reason: "already_expired",
        path,
        message: `${printable(path)} expired at ${formatUtcTime(expires)}, before the command ended: use a longer --expires`,
      });
    else if (expires !== undefined)
      reporter.note(`${printable(path)} expires at ${formatUtcTime(expires)}, unless it is deployed again.`);
  }
}
