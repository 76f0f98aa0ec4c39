/**
 * Makes a version that the servers already have current again by signing it with a new timestamp. The client needs
 * neither its index nor its files.
 */
import { mayResign } from "../../../kernel/client/update/revoked-base.ts";
import type { UploadJob } from "../../../kernel/client/upload/uploader.ts";
import type { ImageId, VPath } from "../../../kernel/core/model/ids.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import { EXIT } from "../../cli/session/exit-status.ts";
import { jsonObject } from "../report/json-schema.ts";
import type { ClientErrorCode } from "../report/reason-codes.ts";
import { describeDryRun, type ReleaseOperation } from "../report/operation-messages.ts";
import type { Reporter } from "../report/reporter.ts";
import type { ClusterOptions } from "../../cli/args/options.ts";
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
  formatHistoryError,
} from "../read/version-history.ts";

const READ_TIMEOUT_MS = 60_000;

export type ResignCommand = ClusterOptions & { readonly path: VPath };
export type ReleaseState = VersionHistory & { readonly trust: TrustPolicy };

/** Fetches the versions of the path from all servers, and loads the trusted keys. Returns an exit status on failure. */
export async function fetchReleaseState(
  command: ResignCommand,
  keys: readonly SigningKey[],
  reporter: Reporter,
): Promise<ReleaseState | number> {
  const { path } = command;
  const fail = createPathFailer(reporter, path);
  const trust = await loadTrustPolicy(command, path, keys);
  if (!trust.ok) return fail("keys", trust.detail, EXIT.usage);
  const found = await fetchVersionHistory(
    path,
    readSourceOf(command, READ_TIMEOUT_MS),
    trust.value,
    reporter,
  );
  return found.ok
    ? { ...found.value, trust: trust.value }
    : fail(found.code, formatHistoryError(path, found));
}

/**
 * Checks the signer and the files of the image to be re-signed. Returns null if the command may proceed, possibly after
 * warnings, or else an exit status.
 */
export async function checkTarget(
  command: ResignCommand & { readonly to: string | null; readonly dryRun: boolean },
  { versions, trust }: ReleaseState,
  image: ImageId,
  reporter: Reporter,
  commandName: "rollback" | "release retry" = "rollback",
): Promise<number | null> {
  const version = versions.find((each) => each.image === image);
  const signer = version ?? UNKNOWN_SIGNER;
  const fail = createPathFailer(reporter, command.path);
  if (!mayResign({ image, isRevoked: signer.isRevoked }, command.to)) {
    const remedy = `deploy a trusted copy with \`ciruela sync\`, or check the files and run \`ciruela ${commandName}\` with --to ${image}`;
    return fail("revoked_signer", formatRevokedRefusal(command.path, image, signer, remedy));
  }
  const signerError = checkBaseSigner(
    { scope: trustScopeOf(command, command.path), image, signer, trust },
    reporter,
  );
  if (signerError !== null) return fail("not_signed", signerError);
  if (version !== undefined) await warnAboutSensitiveFiles(command, version, reporter);
  return null;
}

/** Uploads a new signature for an image that the servers already have, and returns the exit status. */
export async function resignVersion(
  command: ResignCommand,
  image: ImageId,
  overrides: Partial<UploadJob>,
  reporter: Reporter,
  keys: readonly SigningKey[],
): Promise<number> {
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
  return result.succeeded ? EXIT.ok : EXIT.upload;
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

/**
 * Prints what a command would do, and returns the exit status.
 *
 * @param summary a summary of the files that would change
 */
export function printDryRun(
  reporter: Reporter,
  { message, operation }: ResignPlan,
  change: { readonly path: VPath; readonly image: ImageId; readonly old_image: ImageId },
  summary: string | null = null,
): number {
  const line = `${message}${summary === null ? "" : `: ${summary}`}; nothing was changed`;
  if (reporter.terminal === undefined) reporter.note(line, jsonObject("dry_run of rollback", change));
  else reporter.terminal.conclude([describeDryRun(operation, summary, Date.now())]);
  return EXIT.ok;
}

/**
 * Reports that there is no version to re-sign, or that one may exist only on servers that did not respond. Returns the
 * exit status.
 */
export function failWithoutVersion(
  reporter: Reporter,
  path: VPath,
  found: VersionHistory,
  message: string,
): number {
  const incompleteError = incompleteHistoryError(found);
  const fail = createPathFailer(reporter, path);
  return incompleteError === null
    ? fail("no_such_version", message)
    : fail(incompleteError.code, formatHistoryError(path, incompleteError));
}

/** Returns a function that reports an error for this path and returns the exit status. */
export function createPathFailer(reporter: Reporter, path: VPath) {
  return (code: ClientErrorCode, message: string, status: number = EXIT.upload): number =>
    reporter.fail(code, message, status, { path });
}
