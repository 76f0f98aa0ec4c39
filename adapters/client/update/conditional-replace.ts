/**
 * Connects the kernel's conditional replace (`kernel/client/update/replace.ts`) to a command: it supplies the settings
 * and tasks, and passes on the reports.
 */
import type { UploaderReport } from "../../../kernel/boundary/upload-events.ts";
import type { SupersededAttempt } from "../../../kernel/client/update/change.ts";
import type {
  FinishedReport,
  ReplaceResult,
  ReplaceSettings,
} from "../../../kernel/client/update/replace.ts";
import { isConflict } from "../../../kernel/client/upload/replace-outcome.ts";
import type { ImageId, VPath } from "../../../kernel/core/model/ids.ts";
import { printExpiryWarning } from "../report/notices/expiry-messages.ts";
import {
  formatNewerVersionConflict,
  formatWaitingForNewerVersion,
  formatWaitingForRollout,
} from "../report/notices/version-provenance.ts";
import { type Reporter, displayId } from "../report/reporter.ts";
import { printable } from "../report/text-formatting.ts";
import { applyReport, createOutputState, type OutputState } from "../report/upload-state.ts";
import type { TrustPolicy } from "../trust/trusted-keys.ts";
import type { UploadSettings } from "../settings.ts";
import { formatDeployedThenReplaced, formatSuperseded } from "../report/notices/upload-messages.ts";
import { entryPointsOf, queryPerformers, uploadPerformer, type UploadTaskOptions } from "./cluster-tasks.ts";
import type { StepPerformers, TaskPerformer } from "./run-routine.ts";
import { indexObserverOf, observeBuilds } from "./observe-builds.ts";

type ReplaceCommand = UploadSettings & { readonly path: VPath };

export type ReplaceSessionOptions = Pick<UploadTaskOptions, "keys" | "connections" | "storage"> & {
  readonly reporter: Reporter;
  /** Returns the keys that may have signed the current version. It is called only when a version is read. */
  readonly trust: () => TrustPolicy;
  /** Receives every report, including a final one that is withheld. */
  readonly onReport?: (report: UploaderReport) => void;
  /** Rewrites a report before it is shown to the user. */
  readonly rewriteReport?: ((report: UploaderReport) => UploaderReport) | undefined;
};

export type ReplaceSession = {
  readonly performers: StepPerformers & { readonly upload: TaskPerformer<"upload"> };
  /** Prints the final report of the latest upload, which is withheld until the outcome is known. */
  reportFinished(result: ReplaceResult): void;
  /** Prints the final report, followed by any notes that explain the outcome. It warns if the result is `base`. */
  reportResult(result: ReplaceResult, base: ImageId | null): void;
};

export function replaceSettingsOf(command: ReplaceCommand): ReplaceSettings {
  const { path, deadlineMs, confirm, clusters } = command;
  return {
    path,
    entryPoints: entryPointsOf(command),
    deadlineMs,
    mustConfirm: confirm !== null,
    hasOtherClusters: clusters.length > 1,
  };
}

export function createReplaceSession(
  command: ReplaceCommand,
  options: ReplaceSessionOptions,
): ReplaceSession {
  const { reporter, trust, rewriteReport = (report) => report } = options;
  const { path } = command;
  // With several clusters, no winner is determined, so each cluster's `finished` report is printed immediately.
  const withholdsFinished = command.clusters.length === 1;
  let latest = { state: createOutputState(), startedAt: 0 };
  const upload = uploadPerformer(command, {
    ...options,
    progressMs: reporter.progressMs,
    onIndex: indexObserverOf(reporter),
  });

  function reportFinished({ outcome, finished, transfers = [] }: ReplaceResult): void {
    if (!withholdsFinished) return;
    const report = finished ?? synthesiseFinalReport(latest.state, performance.now() - latest.startedAt);
    if (report === null) return;
    if (outcome.kind === "made") return reporter.report(asSuccessReport(report));
    if (finished !== null) return reporter.report(finished);
    // The upload was stopped when a later version replaced it, and its hook has failed since.
    const { finished: failure, signed: offer } = transfers[0] ?? {};
    if (outcome.kind === "failed" && failure?.ok === false && offer)
      reporter.report({ ...report, ...failure, offer });
  }

  return {
    performers: {
      ...observeBuilds(reporter, queryPerformers(command, trust, entryPointsOf(command))),
      upload(request, stop) {
        latest = { state: createOutputState(), startedAt: performance.now() };
        const onReport = (report: UploaderReport): void => {
          applyReport(latest.state, report);
          request.onReport(report);
          options.onReport?.(report);
          if (report.type !== "finished" || !withholdsFinished) reporter.report(rewriteReport(report));
        };
        return upload({ ...request, onReport }, stop);
      },
      notify(notice) {
        if (notice.kind === "awaiting_majority")
          reporter.note(
            `warning: ${printable(path)}: no more than half of the servers have the change, so the others could still erase it: waiting for them; start the missing servers, remove them from peers.txt, or use --confirm N`,
          );
        if (notice.kind === "awaiting_version")
          reporter.note(formatWaitingForNewerVersion(path, displayId(reporter, notice.image)));
        if (notice.kind === "expiry_cancelled") printExpiryWarning(reporter, path, notice);
        if (notice.kind === "awaiting_rollout")
          reporter.note(formatWaitingForRollout(path, displayId(reporter, notice.image)));
      },
    },
    reportFinished,
    reportResult(result, base) {
      const { outcome, winner, image, blockedBy } = result;
      reportFinished(result);
      if (blockedBy !== null)
        reporter.error("arriving", formatNewerVersionConflict(path, displayId(reporter, blockedBy)));
      if (winner !== null && !("by" in outcome))
        reporter.note(formatDeployedThenReplaced(path, displayId(reporter, winner)));
      if (outcome.kind === "made" && image === base)
        reporter.note("warning: nothing was changed: the result is identical to the current version");
    },
  };
}

/**
 * Converts a final report into a success. Conflict rejections are dropped, because those servers ended up with the
 * change too.
 */
function asSuccessReport(finalReport: FinishedReport): FinishedReport {
  const missing = finalReport.missing?.filter(({ refusal }) => refusal === null || !isConflict(refusal));
  return { ...finalReport, ok: true, why: "received", ...(missing === undefined ? {} : { missing }) };
}

/**
 * Synthesises the final report for an upload that was stopped early because polling showed that the servers have the
 * image.
 */
function synthesiseFinalReport({ uploads }: OutputState, elapsedMs: number): FinishedReport | null {
  const [upload] = uploads.values();
  if (upload === undefined) return null;
  const { accepted, waitingFor } = upload;
  const received = upload.received.length > 0 ? upload.received : accepted; // The receipts may not have arrived yet.
  return {
    ...upload,
    type: "finished",
    ok: true,
    why: "received",
    received,
    servers: received,
    known: Math.max(accepted.length, received.length + waitingFor.length),
    elapsedMs: Math.round(elapsedMs),
  };
}

export function reportRedo(reporter: Reporter, path: VPath, { winner, isIncluded }: SupersededAttempt): void {
  const id = displayId(reporter, winner);
  const reapplying = `${formatSuperseded(path, id)}: reapplying your change on top of it`;
  reporter.note(isIncluded ? formatDeployedThenReplaced(path, id) : reapplying);
}

export function formatOldImageMismatch(
  { path, oldImage }: { readonly path: VPath; readonly oldImage?: string | null },
  current: ImageId,
): string {
  return `${path}: the current version is ${current}, but --old-image expects ${oldImage}: download the files again and redo your change`;
}
