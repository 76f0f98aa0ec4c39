/**
 * Promotes a deployed version to another path or cluster: signs the same image for the destination, with the message and
 * the metadata of its deployment. The client needs no source directory, and relays only the blocks that servers request.
 */
import { findOriginalRecord, readLog } from "../../../kernel/client/records/read-log.ts";
import type { CanaryStep } from "../../../kernel/client/survey/canary-groups.ts";
import { preparedTreeOf } from "../../../kernel/client/deployment/retain/retain-plan.ts";
import type { UploadJob } from "../../../kernel/client/upload/uploader.ts";
import { errorResult, okResult, type Result } from "../../../kernel/core/base/result.ts";
import type { IndexBody } from "../../../kernel/core/index/builder.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { type Annotations, annotationsOf, mergeAnnotations } from "../../../kernel/core/model/record.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import { findLiveBuild, judgePromotion } from "../../../kernel/client/records/promotion.ts";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import type { Storage } from "../../runtime/ports.ts";
import { openVersion } from "../blocks/open-version.ts";
import { withVersionAsSource } from "../blocks/version-storage.ts";
import { formatReadError } from "../read/read-errors.ts";
import {
  fetchVersionHistory,
  findVersionByPrefix,
  formatSignedBy,
  type HistoryVersion,
} from "../read/version-history.ts";
import { describeRecordFailure, runRecordRoutine, verifyRecords } from "../records/record-tasks.ts";
import { describeRemoval } from "../report/notices/record-messages.ts";
import type { ClientErrorCode } from "../report/reason-codes.ts";
import { displayId, type Reporter } from "../report/reporter.ts";
import { printable, shellQuote } from "../report/text-formatting.ts";
import type { ReadSettings, UploadSettings } from "../settings.ts";
import { checkBaseSigner, formatRevokedRefusal } from "../trust/check-base-signer.ts";
import { loadTrustPolicy, NO_TRUST, type TrustPolicy, trustScopeOf } from "../trust/trusted-keys.ts";
import { planCanaryRollout } from "./canary.ts";
import { completeRecord, type ExpiryOptions, reportRecord } from "./deployment-record.ts";
import { finaliseCanaryRollouts } from "./finalise-canary.ts";
import { deployBuild, type RetainOptions } from "./retain.ts";
import { runUpload, type UploadRunResult } from "./run-upload.ts";

/** `label` is how the record names the source. */
export type PromotionSource = ReadSettings & {
  readonly path: VPath;
  readonly label: string;
  readonly version: string | null;
};

export type PromoteCommand = UploadSettings &
  ExpiryOptions & {
    readonly path: VPath;
    readonly mode: UploadJob["mode"];
    readonly canary: readonly CanaryStep[] | null;
    readonly retention: RetainOptions | null;
  };

/** Fails if the upload cannot start. The reporter receives the errors of the upload itself. */
export async function promote(
  source: PromotionSource,
  command: PromoteCommand,
  keys: readonly SigningKey[],
  reporter: Reporter,
): Promise<Result<UploadRunResult, ClientErrorCode>> {
  const { path, mode, canary, retention } = command;
  const resolved = await resolvePromotion(source, keys, reporter);
  if (!resolved.ok) return resolved;
  const { version, inherited } = resolved.value;
  const uploads = [{ source: "" as RootName, path, mode, oldImage: null }];
  const record = await completeRecord({ ...command, uploads }, inherited, reporter);
  if (!record.ok) return record;
  const settings = { ...command, uploads, record: record.value };
  const planned =
    canary === null ? okResult(uploads) : await planCanaryRollout(settings, canary, keys, reporter);
  if (!planned.ok) return planned;
  const opened = await openVersion(
    source.path,
    { ...source, entryPoints: version.sources, version: version.image },
    NO_TRUST,
  );
  if (!opened.ok)
    return errorResult(opened.code, formatReadError(source.path, opened, source.access.diagnostics));

  reporter.note(
    `Promoting ${displayId(reporter, version.image)} from ${printable(source.label)} to ${printable(path)}, ${printable(formatSignedBy(version))}.`,
  );
  const [job, tree] = [planned.value[0] as UploadJob, opened.value.index];
  const storage = (disk: Storage): Storage => withVersionAsSource(disk, opened.value);
  const prepare = (image: IndexBody): ReturnType<typeof preparedTreeOf> => preparedTreeOf(image, tree);
  const upload = async (): Promise<UploadRunResult> => {
    if (retention !== null && mode === "replace")
      return deployBuild(
        job,
        { tree, prepare, storage, scanned: null, isDerived: false },
        { ...settings, ...retention },
        keys,
        reporter,
      );
    const run = await runUpload(
      [{ ...job, prepared: prepare(tree) }],
      settings,
      reporter.progressMs,
      keys,
      (each) => reporter.report(each),
      { storage },
    );
    await finaliseCanaryRollouts(run, settings, keys, reporter);
    return run;
  };
  const run = await upload().finally(() => opened.value.close());
  reportRecord(run, record.value, reporter);
  return okResult(run);
}

/** Returns the version to promote and the annotations that it passes on, after verifying their signatures. */
export async function resolvePromotion(
  source: PromotionSource,
  keys: readonly SigningKey[],
  reporter: Reporter,
): Promise<Result<{ readonly version: HistoryVersion; readonly inherited: Annotations }, ClientErrorCode>> {
  const trust = await loadTrustPolicy(source, source.path, keys);
  if (!trust.ok) return trust;
  const chosen = await chooseVersion(source, trust.value, reporter);
  if (!chosen.ok) return chosen;
  const signed = await readAnnotations(source, chosen.value, trust.value);
  if (!signed.ok) return signed;
  const inherited = mergeAnnotations(signed.value, { meta: { promoted_from: source.label } });
  return okResult({ version: chosen.value, inherited });
}

async function chooseVersion(
  source: PromotionSource,
  trust: TrustPolicy,
  reporter: Reporter,
): Promise<Result<HistoryVersion, ClientErrorCode>> {
  const { path, version: named } = source;
  const history = await fetchVersionHistory(path, source, trust, reporter);
  if (!history.ok) return history;
  const { versions } = history.value;
  const live = findLiveBuild(versions);
  const selector = ` -d ${shellQuote(path)} ${source.project === undefined ? source.entryPoints.map(shellQuote).join(" ") : `--target ${shellQuote(source.project.name)}`}`;
  const found =
    named !== null
      ? await findVersionByPrefix(history.value, named, { ...source, selector }, reporter)
      : live === null
        ? errorResult(
            "no_such_version",
            `${printable(path)}: no_such_version: the path ${describeRemoval(history.value.responding) ?? "has no live version"}: name a kept version with --version, which \`ciruela history${printable(selector)}\` lists`,
          )
        : okResult(live);
  if (!found.ok) return found;
  const version = found.value;
  const { image } = version;
  const remedy = `check its files, and name it with --version ${image}`;
  const reason = judgePromotion(versions, version, named);
  if (reason === "revoked_signer")
    return errorResult(reason, formatRevokedRefusal(path, image, version, remedy));
  if (reason !== null)
    return errorResult(
      reason,
      `${printable(path)}: ${displayId(reporter, image)} has not passed its canary rollout or its \`after\` hook: wait, or ${remedy}`,
    );
  if (version.key === null)
    return errorResult(
      "not_signed",
      `${printable(path)}: the signature of ${displayId(reporter, image)} cannot be verified with any key that you or the servers know: give its key with --trusted-keys`,
    );
  const refusal = checkBaseSigner(
    { scope: trustScopeOf(source, path), image, signer: version, trust },
    reporter,
  );
  return refusal === null ? found : errorResult("not_signed", refusal);
}

/** Returns the message and the metadata that the version's author has signed. */
async function readAnnotations(
  source: PromotionSource,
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
