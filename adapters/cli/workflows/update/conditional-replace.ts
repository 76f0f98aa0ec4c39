/**
 * Uploads a conditional replace, which succeeds only over one specific version.
 *
 * Each server accepts whichever competing upload reaches it first, so the client polls the cluster to see which version
 * the servers converge on.
 */
import type { ImageId, VPath } from "../../../../kernel/core/model/ids.ts";
import type { UploaderReport } from "../../../../kernel/boundary/upload-events.ts";
import {
  recordReplaceReport,
  isConflict,
  areAllConflicts,
  type ReplaceOutcome,
  decideReplaceOutcome,
} from "../../../../kernel/client/upload/replace-outcome.ts";
import type { UploadJob } from "../../../../kernel/client/upload/uploader.ts";
import type { Storage } from "../../../runtime/ports.ts";
import type { SigningKey } from "../../../crypto/ssh-keys/private-keys.ts";
import { SYSEXIT } from "../../session/exit-status.ts";
import { createOutputState, type OutputState, applyReport } from "../../output/upload-state.ts";
import { formatNewerVersionConflict } from "../../output/notices/version-origin.ts";
import { formatDeployedThenReplaced } from "../../output/plain/messages.ts";
import type { Reporter } from "../../output/reporter.ts";
import type { ClusterOptions } from "../../args/options.ts";
import { runUpload } from "../upload/run-upload.ts";
import { type StagedChange, watchReplaceRace, checkWinnerContainsChange } from "./replace-outcome.ts";

type FinishedReport = Extract<UploaderReport, { type: "finished" }>;

export type ReplaceOptions = {
  readonly reporter: Reporter;
  /** The number of `--redo` attempts that remain. */
  readonly redosLeft: number;
  /** A newer image that the servers were still downloading when the change was prepared, if any. */
  readonly arriving: ImageId | null;
  /** The change being uploaded, used to check whether a competing version already contains it. */
  readonly change?: StagedChange;
  readonly storage?: (disk: Storage) => Storage;
  /** Rewrites a report before it is shown to the user. */
  readonly rewriteReport: (report: UploaderReport) => UploaderReport;
};

/**
 * The result of a conditional replace: an exit status with our image ID, if it was computed, or the competing image
 * that won.
 */
export type ReplaceResult =
  | { readonly status: number; readonly image: ImageId | null }
  | Extract<ReplaceOutcome, { readonly by: ImageId }>;

export async function replaceVersion(
  command: ClusterOptions & { readonly path: VPath },
  source: Omit<UploadJob, "path" | "mode"> & { readonly oldImage: ImageId },
  keys: readonly SigningKey[],
  { reporter, redosLeft, arriving, change, storage, rewriteReport }: ReplaceOptions,
): Promise<ReplaceResult> {
  const { oldImage } = source;
  const job: UploadJob = { ...source, path: command.path, mode: "replace" };
  let finished: FinishedReport | null = null;
  const state = createOutputState();
  const startedAt = performance.now();
  const race = watchReplaceRace(command, oldImage);
  const stop = new AbortController();
  const uploading = runUpload(
    [job],
    command,
    reporter.progressMs,
    keys,
    (report) => {
      applyReport(state, report);
      recordReplaceReport(race.contest, report);
      // Delay the `finished` report until the servers agree on which of the competing images won.
      if (report.type === "finished") finished = report;
      else reporter.report(rewriteReport(report));
    },
    // Use one connection, so that the index is sent to a single server, which passes it to the others.
    { connections: 1, stop: stop.signal, ...(storage === undefined ? {} : { storage }) },
  );
  const first = await Promise.race([uploading, race.decided]);
  const uploadResult = "succeeded" in first ? first : null;
  const found = "succeeded" in first ? await race.after(first) : first;
  race.stop();
  stop.abort();
  await uploading;
  const raceResult = change === undefined ? found : await checkWinnerContainsChange(command, found, change);
  const outcome = decideReplaceOutcome(
    uploadResult?.succeeded === true,
    raceResult,
    command.confirm !== null || race.contest.hasHookFailed,
    redosLeft,
  );
  const won = outcome.kind === "made";
  const { ours, refusals } = race.contest;
  const finalReport = finished ?? (won ? synthesiseFinalReport(state, performance.now() - startedAt) : null);
  if (finalReport !== null) reporter.report(won ? asSuccessReport(finalReport) : finalReport);
  if (won && raceResult.kind === "superseded")
    reporter.note(formatDeployedThenReplaced(command.path, raceResult.by));
  if (won && ours === oldImage)
    reporter.note("warning: nothing was changed: the result is identical to the current version");
  if ("by" in outcome) return outcome;
  if (!won && arriving !== null && areAllConflicts(refusals))
    reporter.error("arriving", formatNewerVersionConflict(command.path, arriving));
  return {
    status: won ? SYSEXIT.ok : exitStatusOf(uploadResult?.sourceFailed === true, finished, refusals),
    image: ours,
  };
}

/**
 * Converts a final report into a success. Conflict rejections are dropped, because those servers ended up with the
 * change too.
 */
export function asSuccessReport(finalReport: FinishedReport): FinishedReport {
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

function exitStatusOf(
  sourceFailed: boolean,
  finished: FinishedReport | null,
  refusals: readonly string[],
): number {
  if (sourceFailed) return SYSEXIT.local;
  if (!refusals.every(isConflict) || finished?.why === "may_not_read") return SYSEXIT.refused;
  return finished?.why === "unreachable" ? SYSEXIT.unreachable : SYSEXIT.again;
}
