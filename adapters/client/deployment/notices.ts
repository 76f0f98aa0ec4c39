/** Prints the notices of a deployment (`kernel/client/deployment/outcome.ts`). */
import type { UntrustedSigner } from "../../../kernel/client/deployment/outcome.ts";
import type { Finding } from "../../../kernel/client/deployment/guards.ts";
import type { SignedImage } from "../../../kernel/client/deployment/history.ts";
import type {
  RestoreObstacle,
  DeploymentNotice,
  ReleasePlan,
} from "../../../kernel/client/deployment/outcome.ts";
import { findAmbiguity } from "../../../kernel/client/deployment/release/ambiguity.ts";
import type { SkipCause } from "../../../kernel/client/survey/release-plan.ts";
import { SOURCE_EMPTY } from "../../../kernel/client/upload/uploader.ts";
import { unreachable } from "../../../kernel/core/base/assert.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { releaseIdOf } from "../../../kernel/core/model/release.ts";
import { pluralise } from "../../plural.ts";
import { describeExposedFiles } from "../local/sensitive-files.ts";
import { formatSignedBy, asDeployed } from "../read/version-history.ts";
import { jsonObject } from "../report/json-schema.ts";
import { printExpiryWarning } from "../report/notices/expiry-messages.ts";
import { formatUtcTime } from "../report/notices/record-messages.ts";
import { noteRelayedResponses } from "../report/notices/relayed-responses.ts";
import { printRetainNotice, formatFileSample } from "../report/notices/retain-messages.ts";
import { formatServerNames } from "../report/notices/server-descriptions.ts";
import {
  describeCancellation,
  type ReleaseOperation,
  describeSuccess,
} from "../report/operation-messages.ts";
import type { ClientErrorCode } from "../report/reason-codes.ts";
import { displayId, type Reporter, type Warning, printWarning } from "../report/reporter.ts";
import { printable, quoted, shortId, shellQuote, textOfPath } from "../report/text-formatting.ts";
import { describeVersion } from "../report/version-label.ts";
import {
  type BaseSignerCheck,
  formatSignerRefusal,
  warnAboutRevokedSigner,
} from "../trust/check-base-signer.ts";
import { describeSigner } from "../trust/identify-signer.ts";
import { trustScopeOf } from "../trust/trusted-keys.ts";
import type { PlaceContext } from "./command.ts";
import { labelOfBuild, nameOfBuild, reportUndo, warnAboutAmbiguity } from "./rollback-messages.ts";
import { printReplacementNotice } from "./replacement-messages.ts";
import { announceRollout, describeCanarySetting, formatCanarySteps } from "./rollout-messages.ts";
import { EMPTINESS_PHRASES } from "./empty-messages.ts";

export const SKIP_CAUSES: Readonly<Record<SkipCause | "faulty" | "rolled_back", string>> = {
  deleted: "it was deleted before the path was used again",
  rejected: "a `check` hook rejected it",
  cancelled: "it was cancelled or failed its canary rollout",
  unverified: "it was replaced before it passed its canary rollout",
  revoked: "the servers no longer accept its key",
  after_failed: "its `after` hook failed",
  untrusted: "no key in --trusted-keys signed it",
  faulty: "--from names it too, or the build that it has changed",
  rolled_back: "it has been rolled back",
};

const RESTORE_OBSTACLES: Readonly<Record<RestoreObstacle, string>> = {
  busy: "another deployment is running",
  unreadable: "the servers did not send the index of both versions",
  approval: "no image with other files has been approved",
  assets_failed: "its assets could not be deployed first",
};

export function printNotice(
  context: PlaceContext,
  notice: Exclude<DeploymentNotice, { kind: "steps_ended" | "failure_judged" }>,
): void {
  const { command, reporter, where } = context;
  const [{ path }, name] = [where, printable(where.path)];
  const id = (image: string): string => displayId(reporter, image);
  const warn = (reason: Warning["reason"], text: string, image?: string): void =>
    printWarning(reporter, { reason, message: `${name}: ${text}`, path, ...(image && { image }) });
  switch (notice.kind) {
    case "guard":
      return warn(...describeFinding(context, notice.finding));
    case "later_commit_replaced":
    case "changes_discarded":
    case "files_removed":
      return printReplacementNotice(context, notice);
    case "observed":
      return noteRelayedResponses(notice.servers, reporter);
    case "revoked_named":
      return warnAboutRevokedSigner(signerCheckOf(context, notice.version), reporter, notice.isFallback);
    case "rollout":
      return announceRollout(context, notice.rollout, notice.view);
    case "promoting": {
      const [{ version, omitted }, from] = [
        notice,
        printable("origin" in command ? command.origin.label : ""),
      ];
      const without =
        omitted.length === 0
          ? ""
          : `, without the ${pluralise(omitted.length, "file")} that it retains from other builds`;
      const label = describeVersion(version);
      const suffix = label !== null && reporter.terminal ? ` (${label})` : "";
      return reporter.note(
        `Promoting ${id(version.image)}${suffix} from ${from} to ${name}, ${printable(formatSignedBy(version))}${without}.`,
      );
    }
    case "releasing": {
      command.onRelease?.();
      const { message, operation } = describeRelease(path, notice.plan);
      if (reporter.terminal !== undefined) return reporter.terminal.begin(operation);
      if (operation.kind !== "redeploy") reporter.concludePlain?.(`${describeSuccess(operation)}.`);
      reporter.note(message);
      return printReleaseLabels(reporter, path, notice.plan);
    }
    case "version_skipped": {
      const { image, cause } = notice;
      const text = `skipped ${id(image)} because ${SKIP_CAUSES[cause]}; to roll back to it, use --to ${id(image)}`;
      if (cause === "revoked") return warn("revoked_skipped", text, image);
      const message = `${name}: ${text}`;
      return reporter.note(message, jsonObject("warning", { reason: notice.kind, message, path, image }));
    }
    case "rollback_repeated": {
      const { outdated, target } = notice.plan;
      const text = `the client cannot confirm that the last rollback has reached ${formatServerNames(outdated)}, so this command repeats it, and ${id(target.image)} stays live; to change the version, use --to with an ID from \`ciruela history\``;
      return warn(notice.kind, text, target.image);
    }
    case "rollback_undone": {
      // The warning about the ambiguity says the same, but the plain format keeps this line for scripts.
      if (reporter.terminal !== undefined && findAmbiguity(notice.plan) !== null) return;
      const from = shortId(notice.plan.from);
      const to = shortId(asDeployed(notice.plan.target).image);
      return reporter.note(
        `warning: ${from} was deployed to ${name} both before and after ${to}, so this rollback restores ${to}; to go further back, use --to with an ID from \`ciruela history\``,
      );
    }
    case "ambiguous_rollback":
      return warnAboutAmbiguity(context, notice.ambiguity);
    case "deployment_superseded":
      return warn(
        notice.kind,
        `this rollback also cancels the unfinished deployment of ${nameOfBuild(notice.build)}; if you want that build, deploy it again`,
        notice.build.id,
      );
    case "build_changed":
      return warn(
        notice.kind,
        `the servers no longer keep ${nameOfBuild(notice.build)} as it was built, so this command restores ${id(notice.target.image)}, which is that build with later changes to its files`,
        notice.target.image,
      );
    case "undo_ended":
      return reportUndo(context, notice.image, notice.result);
    case "rollback_completed":
      return reporter.note(
        `note: this completes the rollback to ${id(notice.image)}; to deploy the reverted version again, add --to ${id(notice.reverted)}`,
      );
    case "steps_skipped": {
      const { image, canarySteps } = notice.plan.target;
      if (canarySteps === undefined)
        return reporter.note(
          "note: a retry deploys to all servers at once, without canary steps; to retry in steps, add an option such as --canary 1,all",
        );
      const steps = shellQuote(formatCanarySteps(canarySteps, notice.plan.history.responding));
      const text = `the failed rollout of ${id(image)} had canary steps, but this retry deploys to all servers at once; to repeat the steps, add --canary ${steps}`;
      return warn("canary_skipped", text, image);
    }
    case "expiry_inherited":
      return reporter.note(
        `note: this version was deployed with --expires, so ${name} will expire at ${formatUtcTime(notice.expires)}`,
      );
    case "permanent_replaced":
    case "expiry_cancelled":
    case "cleanup_before_expiry":
      return printExpiryWarning(reporter, path, notice);
    case "restored_as_kept":
      return warn(
        "not_retained",
        `the version is restored as it was kept, with the retained files of that time, because ${RESTORE_OBSTACLES[notice.cause]}`,
      );
    case "current_unusable":
      return warn(
        "not_retained",
        "no file of the current version is retained, because its key is revoked or untrusted, or its rollout has not passed",
      );
    case "retained_files_removed":
      return warn(
        "assets_deleted",
        `the replaced version was deployed with \`retain\`, and this deployment ${command.dryRun === true ? "would delete" : "deleted"} the assets of earlier builds, which open pages may still request; to keep such files, always add --retain, or use --target instead of a host, with \`retain\` in that target`,
      );
    case "not_finalised": {
      const message = `warning: ${name}: the rollout finished, but the version could not be re-signed, so its pre-signed rollback may still be valid; unless the path was deployed again meanwhile, deploy the same version again ${describeCanarySetting(command).without}`;
      return reporter.note(message, jsonObject("warning", { reason: "way_back_valid", message, path }));
    }
    default:
      return printRetainNotice(reporter, where, notice);
  }
}

/** Returns the reason code and the cause of a finding, as a warning states them. */
export function describeFinding(
  { reporter }: PlaceContext,
  finding: Finding,
): readonly [ClientErrorCode | "excluded_file", string] {
  switch (finding.guard) {
    case "empty":
      return [
        SOURCE_EMPTY,
        `${displayId(reporter, finding.source)} ${EMPTINESS_PHRASES[finding.emptiness]}, so it empties the path`,
      ];
    case "excluded":
      return [
        "excluded_file",
        `the destination excludes ${formatFileSample(finding.files)}: they are left out, so the image has another ID`,
      ];
    case "sensitive": {
      const files = describeExposedFiles(finding.files, (path) => quoted(textOfPath(path)));
      const id = displayId(reporter, finding.version.image);
      return [
        "sensitive_file",
        `nothing was changed, because ${id} would publish ${files}, which the live version does not have`,
      ];
    }
    case "stale":
      return [
        "servers_silent",
        `${formatServerNames(finding.silent)} did not respond, and may have a later version: check the ID of the version that this command takes`,
      ];
    case "revoked":
      return ["revoked_signer", describeSigner(finding.version.image, finding.version)];
    case "unverified":
      return [
        "unverified_base",
        `${displayId(reporter, finding.version.image)} has not passed its canary rollout or its \`after\` hook`,
      ];
    case "deleted":
      return ["no_such_version", `${displayId(reporter, finding.version.image)} has been deleted`];
    default:
      return unreachable(finding);
  }
}

export function describeUntrusted(context: PlaceContext, { version, acceptance }: UntrustedSigner): string {
  return formatSignerRefusal(signerCheckOf(context, version), acceptance, context.reporter);
}

function signerCheckOf({ settings, trust }: PlaceContext, signer: SignedImage): BaseSignerCheck {
  return { scope: trustScopeOf(settings, settings.path), image: signer.image, signer, trust };
}

/** The plain format names the commits and messages of a plan's versions in lines of their own. */
export function printReleaseLabels(
  reporter: Reporter,
  path: VPath,
  { history, from, target }: ReleasePlan,
): void {
  for (const version of new Set([history.versions.find(({ image }) => image === from), target])) {
    const label = describeVersion(version);
    if (version !== undefined && label !== null)
      reporter.note(`${printable(path)}: ${version.image} is ${label}`);
  }
}

/** Describes a plan, as a message for the plain format and as structured data for the concise format. */
export function describeRelease(
  path: VPath,
  { action, history, target, from, stopped, outdated, isReversible }: ReleasePlan,
): { readonly message: string; readonly operation: ReleaseOperation } {
  const [shown, replaced] = [asDeployed(target), history.versions.find(({ image }) => image === from)];
  const back = `back to ${shown.image}, ${formatSignedBy(shown)}`;
  // A rollback that also supersedes an arriving version is one from the version that is live.
  const live = history.versions.find(({ isPresent }) => isPresent);
  const left = action === "replace" && live !== target ? (live ?? replaced) : replaced;
  const deployed = {
    path,
    target: target.source ?? target,
    from: left?.source?.image ?? left?.image ?? from,
    fromLabel: describeVersion(left),
  };
  // Leaving the interim image of `retain` for its own build changes no page either.
  const keepsFiles =
    target.isPresent || (replaced !== undefined && releaseIdOf(replaced) === releaseIdOf(target));
  const redeploy = { kind: "redeploy", ...deployed } as const;
  // An interim image has the ID of the live build, so it stands for the build whose assets it adds.
  const coming = stopped ?? (keepsFiles ? replaced?.step?.coming : undefined);
  const stop = {
    kind: "stop",
    ...deployed,
    ...(coming && { from: coming.id, fromLabel: labelOfBuild(coming) }),
  } as const;
  const rollback = [
    `from ${from}, ${replaced ? formatSignedBy(replaced) : "which is still being deployed"}, ${back}${target.isPresent ? `; ${describeCancellation(from)}` : ""}`,
    keepsFiles
      ? ({ kind: "cancel", ...deployed } as const)
      : ({ kind: "rollback", ...deployed, isReversible } as const),
  ] as const;
  const texts: Readonly<Record<ReleasePlan["action"], readonly [string, ReleaseOperation]>> = {
    replace: rollback,
    cancel: rollback,
    restore: [`no version is live, so going ${back}`, redeploy],
    repeat: [
      `deploying ${target.image} again for ${formatServerNames(outdated)}; to roll back to another version, use --to`,
      redeploy,
    ],
    retry: [
      `retrying ${target.image}, ${formatSignedBy(target)}${outdated.length > 0 ? `, for ${formatServerNames(outdated)}` : ""}`,
      redeploy,
    ],
    stop: [`cancelling ${from} and keeping ${target.image}, ${formatSignedBy(target)}`, stop],
    stopped: [`${from} is already cancelled; keeping ${target.image}`, stop],
    stop_assets: [`cancelling the deployment that has added its assets, and keeping ${target.image}`, stop],
  };
  const [text, operation] = texts[action];
  return { message: `${printable(path)}: ${text}`, operation };
}
