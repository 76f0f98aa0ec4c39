/**
 * Prepares a rollback, which makes an earlier version current again by re-signing it, and explains the choice of that version.
 * `kernel/client/survey/release-plan.ts` makes the choice.
 */
import {
  chooseRollbackTarget,
  findSkippedVersions,
  planRollback,
  type SkipCause,
} from "../../../kernel/client/survey/release-plan.ts";
import type { ImageId } from "../../../kernel/core/model/ids.ts";
import { type Result, okResult } from "../../../kernel/core/base/result.ts";
import type { UploadJob } from "../../../kernel/client/upload/uploader.ts";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import { jsonObject } from "../report/json-schema.ts";
import { reportInheritedExpiry } from "../report/notices/expiry-messages.ts";
import { formatServerNames } from "../report/notices/server-descriptions.ts";
import { printable, shortId } from "../report/text-formatting.ts";
import type { ReleaseOperation } from "../report/operation-messages.ts";
import { displayId, type Reporter, printWarning } from "../report/reporter.ts";
import {
  filterTrustedVersions,
  asDeployed,
  findReleaseByPrefix,
  type HistoryVersion,
  formatSignedBy,
  KEEP_VERSIONS_ADVICE,
  noSuchVersionError,
} from "../read/version-history.ts";
import type { ClientErrorCode } from "../report/reason-codes.ts";
import {
  checkTarget,
  type ReleaseState,
  fetchReleaseState,
  type ResignCommand,
  type ResignPlan,
  missingVersionError,
} from "./re-sign-version.ts";

const SKIP_CAUSES: Readonly<Record<SkipCause, string>> = {
  deleted: "it was deleted before the path was used again",
  rejected: "a `check` hook rejected it",
  cancelled: "it was cancelled or failed its canary rollout",
  unverified: "it was replaced before it passed its canary rollout",
  revoked: "the servers no longer accept its key",
  after_failed: "its `after` hook failed",
  untrusted: "no key in --trusted-keys signed it",
};

export type PreparedRollback = ResignPlan & {
  readonly state: ReleaseState;
  readonly target: HistoryVersion;
  /** The newest version, and its entry in the history. The entry is null if that version is still being deployed. */
  readonly newest: ImageId;
  readonly from: HistoryVersion | null;
  /** The overrides for `restoreVersion`, or null if every server already has the target as its current version. */
  readonly job: Partial<UploadJob> | null;
};

export async function prepareRollback(
  command: ResignCommand & { readonly to: string | null; readonly dryRun: boolean },
  keys: readonly SigningKey[],
  reporter: Reporter,
): Promise<Result<PreparedRollback, ClientErrorCode>> {
  const { path } = command;
  const fetched = await fetchReleaseState(command, keys, reporter);
  if (!fetched.ok) return fetched;
  const state = fetched.value;
  const selected =
    command.to === null ? null : await findReleaseByPrefix(state, command.to, command, reporter);
  if (selected?.ok === false) return selected;
  const target =
    selected?.value ??
    chooseRollbackTarget(state, filterTrustedVersions(state.versions, state.trust), Date.now());
  if (target === null) return missingVersionError(command, state, noTargetMessage(command, state, reporter));
  const { kind, from: newest, job } = planRollback(state, target, Date.now());
  const from = kind === "restore" ? undefined : state.versions.find(({ image }) => image === newest.image);
  const signed = from === undefined ? "which is still being deployed" : formatSignedBy(from);
  const isSame = kind === "repeat";
  const isInFlight = state.arriving?.image === newest.image;
  const outdatedServers = [
    ...((isInFlight ? state.arriving?.servers : null) ?? []),
    ...state.behind,
    ...state.silent,
  ];
  const versions = { state, target, newest: newest.image, from: from ?? null };
  if (isSame && outdatedServers.length === 0) {
    const message = `${printable(path)}: ${displayId(reporter, target.image)} is already the current version: nothing to do`;
    return okResult({ ...versions, message, operation: { kind: "redeploy", path, target }, job: null });
  }
  const refusal = await checkTarget(command, state, target.image, reporter);
  if (refusal !== null) return refusal;
  for (const { image, cause } of selected === null ? findSkippedVersions(state, target) : []) {
    const id = displayId(reporter, image);
    const message = `${printable(path)}: skipped ${id} because ${SKIP_CAUSES[cause]}; to roll back to it, use --to ${id}`;
    const reason = cause === "revoked" ? "revoked_skipped" : "version_skipped";
    reporter.note(
      cause === "revoked" ? `warning: ${message}` : message,
      jsonObject("warning", { reason, message, path, image }),
    );
  }
  if (!(isSame && isInFlight)) reportInheritedExpiry(reporter, path, state.responding, target.image, job);
  const shown = asDeployed(target);
  const origin = kind === "restore" ? "no version is live, so going" : `from ${newest.image}, ${signed},`;
  const message = isSame
    ? `${printable(path)}: deploying ${target.image} again for ${formatServerNames(outdatedServers)}; to roll back to another version, use --to`
    : `${printable(path)}: ${origin} back to ${shown.image}, ${formatSignedBy(shown)}`;
  if (selected === null && isSame)
    printWarning(reporter, {
      reason: "rollback_repeated",
      message: `${printable(path)}: the client cannot confirm that the last rollback has reached ${formatServerNames(outdatedServers)}, so this command repeats it, and ${displayId(reporter, target.image)} stays live; to change the version, use --to with an ID from \`ciruela history\``,
      path,
      image: target.image,
    });
  if (selected === null && !isSame && from !== undefined && wasRestoredAfter(from, target))
    reporter.note(
      `warning: ${shortId(from.image)} was deployed to ${printable(path)} both before and after ${shortId(shown.image)}, so this rollback restores ${shortId(shown.image)}; to go further back, use --to with an ID from \`ciruela history\``,
    );
  const isReversible =
    selected === null &&
    kind !== "cancel" &&
    state.silent.length === 0 &&
    from?.afterFailed === false &&
    !from.isRevoked &&
    !wasRestoredAfter(from, target);
  const operation: ReleaseOperation =
    isSame || kind === "restore"
      ? { kind: "redeploy", path, target }
      : { kind: "rollback", path, target: shown, from: newest.image, isReversible };
  return okResult({ ...versions, message, operation, job });
}

/**
 * Returns true if `current` was first deployed before `replaced`, which means that its latest deployment undid
 * `replaced`. The history does not show whether that was a rollback or a new upload.
 */
function wasRestoredAfter(current: HistoryVersion, replaced: HistoryVersion): boolean {
  return current.first !== null && current.first.timestamp < replaced.timestamp;
}

/**
 * Explains why `rollback` found no version to roll back to. The user can still select a skipped retained version with
 * `--to`.
 */
function noTargetMessage(command: ResignCommand, state: ReleaseState, reporter: Reporter): string {
  const skipped = findSkippedVersions(state, null);
  const suggested = skipped.find(({ cause }) => cause === "after_failed") ?? skipped[0];
  if (suggested === undefined)
    return noSuchVersionError(
      command,
      reporter,
      "no previous version was kept",
      `deploy the version that you want with \`ciruela sync\`; ${KEEP_VERSIONS_ADVICE}`,
    ).detail;
  const causes = skipped.map(
    ({ image, cause }) => `${displayId(reporter, image)} because ${SKIP_CAUSES[cause]}`,
  );
  const problem = `other versions are retained, but each of them was skipped (${causes.join("; ")}), so nothing was changed`;
  const remedy = `to roll back anyway, choose one from \`ciruela history\`, such as --to ${displayId(reporter, suggested.image)}`;
  const code = reporter.terminal === undefined ? "no_such_version: " : "";
  return `${printable(command.path)}: ${code}${problem}; ${remedy}`;
}
