/**
 * Uploads a conditional replace, which succeeds only over one specific version, and determines its outcome.
 *
 * Each server accepts whichever competing upload reaches it first, so the client polls the cluster to see which version
 * the servers converge on. Polling starts while the upload is still running, because a server sends its receipt only
 * after its `after` hook has finished. By then, another change may already have been deployed on top of ours.
 */
import type { UploaderReport } from "../../boundary/upload-events.ts";
import type { IndexBody } from "../../core/index/builder.ts";
import type { ImageId } from "../../core/model/ids.ts";
import {
  areAllConflicts,
  containsChange,
  createReplaceAttempt,
  decideReplaceOutcome,
  evaluateReplacePoll,
  hasSeenNewerVersion,
  recordReplaceReport,
  type ReplaceAttempt,
  type ReplaceConvergence,
  type ReplaceOutcome,
} from "../upload/replace-outcome.ts";
import type { UploadJob } from "../upload/uploader.ts";
import type { UpdateTarget } from "./read-base.ts";
import {
  currentTime,
  hasEnded,
  runTask,
  startTask,
  stopUpload,
  type TaskOf,
  type UpdateRoutine,
  waitUntil,
} from "./routine.ts";

const POLL_INTERVAL_MS = 1_000; // Interval between surveys of the cluster.
export const SURVEY_TIMEOUT_MS = 60_000;
const CONVERGENCE_TIMEOUT_MS = 30_000; // How long to wait for the servers to converge after the upload ends.

export type FinishedReport = Extract<UploaderReport, { type: "finished" }>;

export type ReplaceSettings = UpdateTarget & {
  /** True if servers must confirm the image directly, as with `--confirm`. */
  readonly mustConfirm: boolean;
  /** True if the upload also goes to other clusters. Each may have another winner, so no winner is determined. */
  readonly hasOtherClusters: boolean;
};

/** Where the uploader finds the new image. */
export type ReplaceSource = Pick<UploadJob, "source" | "base" | "baseText" | "prepared">;

/** The version that an upload replaces. */
export type ReplacedVersion = {
  readonly image: ImageId;
  /** Its tree. If given, a competing version that wins is checked for whether it contains our change. */
  readonly tree?: IndexBody;
  /** The time that our signature must be later than, in Unix milliseconds. */
  readonly newest?: number;
  /** A newer image that the servers were still downloading when the change was prepared, if any. */
  readonly arriving: ImageId | null;
  /** Hosts that have this version. */
  readonly entryPoints: readonly string[];
};

export type ReplaceResult = {
  readonly outcome: ReplaceOutcome;
  /** Our image ID, or null if the scan did not finish. */
  readonly image: ImageId | null;
  /** The version that the servers converged on instead of ours. If the change was made, that version contains it. */
  readonly winner: ImageId | null;
  /** The uploader's final report, or null if it was stopped before it made one. */
  readonly finished: FinishedReport | null;
  /** The reason codes of rejections, aborted downloads and client errors. */
  readonly refusals: readonly string[];
  readonly sourceFailed: boolean;
  /** The incomplete newer version that made the servers reject the upload, if any. */
  readonly blockedBy: ImageId | null;
};

/** @param redosLeft  how many more times the change may be reapplied on top of a competing version */
export function* replaceVersion(
  settings: ReplaceSettings,
  source: ReplaceSource,
  replaced: ReplacedVersion,
  redosLeft: number,
): UpdateRoutine<ReplaceResult> {
  const { image: oldImage, newest, entryPoints } = replaced;
  const attempt = createReplaceAttempt(oldImage);
  let finished: FinishedReport | null = null;
  const upload = yield* startTask("upload", {
    job: {
      ...source,
      path: settings.path,
      mode: "replace",
      oldImage,
      ...(newest === undefined ? {} : { newest }),
    },
    entryPoints,
    onReport(report) {
      recordReplaceReport(attempt, report);
      if (report.type === "finished") finished = report;
    },
  });
  let convergence = yield* pollUntilDecided({ ...settings, entryPoints }, attempt, upload);
  const succeeded = upload.result?.succeeded === true;
  const { sourceFailed, index } = yield* stopUpload(upload);
  if (convergence.kind === "superseded" && convergence.isIn !== true && replaced.tree && index !== null) {
    // The winner can contain our change even if no poll saw our version on all servers.
    const deadlineMs = Math.min(SURVEY_TIMEOUT_MS, settings.deadlineMs);
    const later = yield* runTask("read", { entryPoints, wanted: { kind: "index" }, deadlineMs });
    if (later.ok && containsChange(replaced.tree, index, later.index))
      convergence = { ...convergence, isIn: true };
  }
  const { ours, refusals, hasHookFailed } = attempt;
  const mustConfirm = settings.mustConfirm || hasHookFailed;
  const outcome = decideReplaceOutcome(succeeded, convergence, mustConfirm, redosLeft);
  return {
    outcome,
    image: ours,
    winner: convergence.kind === "superseded" ? convergence.by : null,
    finished,
    refusals,
    sourceFailed,
    blockedBy: outcome.kind === "failed" && areAllConflicts(refusals) ? replaced.arriving : null,
  };
}

/**
 * Polls the cluster until it has converged or the upload has ended. If the upload failed only because of conflicts, the
 * polling continues for a while, because either side may still win.
 */
function* pollUntilDecided(
  { entryPoints, deadlineMs, mustConfirm, hasOtherClusters }: ReplaceSettings,
  attempt: ReplaceAttempt,
  upload: TaskOf<"upload">,
): UpdateRoutine<ReplaceConvergence> {
  if (hasOtherClusters) {
    yield* waitUntil(() => hasEnded(upload));
    return { kind: "open" };
  }
  let giveUpAt = Infinity;
  /** Waits for a condition or a time. Returns false if there is no reason to poll any longer. */
  function* wait(condition: () => boolean, until: number): UpdateRoutine<boolean> {
    if (giveUpAt === Infinity) {
      yield* waitUntil(() => condition() || hasEnded(upload), until);
      if (upload.result === undefined) return true;
      const { succeeded, sourceFailed } = upload.result;
      if (succeeded || sourceFailed || attempt.isTooEarly || !areAllConflicts(attempt.refusals)) return false;
      giveUpAt = (yield* currentTime()) + Math.min(CONVERGENCE_TIMEOUT_MS, deadlineMs);
    }
    // A survey that has started is always awaited, because it has a timeout of its own.
    yield* waitUntil(condition, until === Infinity ? until : Math.min(until, giveUpAt));
    return condition() || (yield* currentTime()) < giveUpAt;
  }
  while (yield* wait(() => false, (yield* currentTime()) + POLL_INTERVAL_MS)) {
    if (attempt.ours === null) continue;
    const context = {
      isOvertaken: hasSeenNewerVersion(attempt),
      hasEnded: hasEnded(upload),
      mustSay: mustConfirm,
    };
    const survey = yield* startTask("survey", { entryPoints, deadlineMs: SURVEY_TIMEOUT_MS });
    if (!(yield* wait(() => hasEnded(survey), Infinity))) break;
    const found = evaluateReplacePoll(attempt, survey.result ?? [], context);
    if (found.kind !== "open") return found;
  }
  return { kind: "open" };
}
