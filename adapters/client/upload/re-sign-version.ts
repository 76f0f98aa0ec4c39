/**
 * Makes a version that the servers already have current again by signing it with a new timestamp. The client needs
 * neither its index nor its files.
 */
import { mayResign } from "../../../kernel/client/update/revoked-base.ts";
import type { UploadJob } from "../../../kernel/client/upload/uploader.ts";
import type { ImageId, VPath } from "../../../kernel/core/model/ids.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import { type ErrorResult, type Result, errorResult, okResult } from "../../../kernel/core/base/result.ts";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import type { ReleaseOperation } from "../report/operation-messages.ts";
import type { Reporter } from "../report/reporter.ts";
import { checkBaseSigner, formatRevokedRefusal } from "../trust/check-base-signer.ts";
import { finaliseCanaryRollouts } from "./finalise-canary.ts";
import { readSourceOf } from "../read/read-image.ts";
import { warnAboutSensitiveFiles } from "../read/sensitive-version.ts";
import { UNKNOWN_SIGNER } from "../trust/identify-signer.ts";
import { trustScopeOf, type TrustPolicy, loadTrustPolicy } from "../trust/trusted-keys.ts";
import { runUpload } from "./run-upload.ts";
import {
  incompleteHistoryError,
  type VersionHistory,
  fetchVersionHistory,
  type HistoryError,
  type HistoryErrorCode,
} from "../read/version-history.ts";
import type { UploadSettings } from "../settings.ts";

const READ_TIMEOUT_MS = 60_000;

export type ResignCommand = UploadSettings & { readonly path: VPath };
export type ReleaseState = VersionHistory & { readonly trust: TrustPolicy };

/** Fetches the versions of the path from all servers, and loads the trusted keys. */
export async function fetchReleaseState(
  command: ResignCommand,
  keys: readonly SigningKey[],
  reporter: Reporter,
): Promise<Result<ReleaseState, HistoryErrorCode | "keys">> {
  const { path } = command;
  const trust = await loadTrustPolicy(command, path, keys);
  if (!trust.ok) return trust;
  const found = await fetchVersionHistory(
    path,
    readSourceOf(command, READ_TIMEOUT_MS),
    trust.value,
    reporter,
  );
  return found.ok ? okResult({ ...found.value, trust: trust.value }) : found;
}

/**
 * Checks the signer and the files of the image to be re-signed. Returns null if the command may proceed, possibly after
 * warnings, or else the error.
 */
export async function checkTarget(
  command: ResignCommand & { readonly to: string | null; readonly dryRun: boolean },
  { versions, trust }: ReleaseState,
  image: ImageId,
  reporter: Reporter,
  commandName: "rollback" | "release retry" = "rollback",
): Promise<ErrorResult<"revoked_signer" | "not_signed"> | null> {
  const version = versions.find((each) => each.image === image);
  const signer = version ?? UNKNOWN_SIGNER;
  if (!mayResign({ image, isRevoked: signer.isRevoked }, command.to)) {
    const remedy = `deploy a trusted copy with \`ciruela sync\`, or check the files and run \`ciruela ${commandName}\` with --to ${image}`;
    return errorResult("revoked_signer", formatRevokedRefusal(command.path, image, signer, remedy));
  }
  const signerError = checkBaseSigner(
    { scope: trustScopeOf(command, command.path), image, signer, trust },
    reporter,
  );
  if (signerError !== null) return errorResult("not_signed", signerError);
  if (version !== undefined) await warnAboutSensitiveFiles(command, version, reporter);
  return null;
}

/** Uploads a new signature for an image that the servers already have. Returns true on success. */
export async function resignVersion(
  command: ResignCommand,
  image: ImageId,
  overrides: Partial<UploadJob>,
  reporter: Reporter,
  keys: readonly SigningKey[],
): Promise<boolean> {
  const source = "" as RootName; // No local files are read.
  const job = {
    source,
    known: image,
    path: command.path,
    mode: "replace",
    oldImage: null,
    ...overrides,
  } as const;
  const result = await runUpload([job], command, reporter.progressMs, keys, (report) =>
    reporter.report(report.type === "finished" ? { ...report, isSignedAgain: true } : report),
  );
  await finaliseCanaryRollouts(result, command, keys, reporter);
  return result.succeeded;
}

/**
 * Describes the operation about to run, as a message for the plain format and as structured data for the concise
 * format.
 */
export type ResignPlan = { readonly message: string; readonly operation: ReleaseOperation };

export function announcePlan(reporter: Reporter, { message, operation }: ResignPlan): void {
  if (reporter.terminal === undefined) reporter.note(message);
  else reporter.terminal.begin(operation);
}

/** Returns the error that there is no version to re-sign, unless one may exist only on servers that did not respond. */
export function missingVersionError(
  command: ResignCommand,
  found: VersionHistory,
  message: string,
): HistoryError {
  return incompleteHistoryError(command, found) ?? errorResult("no_such_version", message);
}
