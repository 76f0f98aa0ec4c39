/**
 * Uploads a conditional replace, which succeeds only over one specific version, and determines its outcome.
 *
 * Normally the voters decide the outcome, and the uploader reports it. Only if the upload proceeds without a
 * reservation does the client poll the servers itself (`unguarded-race.ts`).
 */
import type { ChangeOutcome, UploaderReport } from "../../boundary/upload-events.ts";
import { unreachable } from "../../core/base/assert.ts";
import { compareText } from "../../core/base/text.ts";
import type { IndexBody } from "../../core/index/builder.ts";
import type { ImageId, Address } from "../../core/model/ids.ts";
import { qualifyPeerName, type ReportedPeerName } from "../peer-names.ts";
import {
  areAllConflicts,
  createReplaceAttempt,
  decideReplaceOutcome,
  recordReplaceReport,
  type ReplaceConvergence,
  type ReplaceOutcome,
} from "../upload/replace-outcome.ts";
import type { UploadJob } from "../upload/uploader.ts";
import { type BaseVersion, newestTimestampOf, type UpdateTarget } from "./read-base.ts";
import {
  awaitTask,
  currentTime,
  hasEnded,
  stopUpload,
  startTask,
  type UpdateRoutine,
  waitUntil,
  type UploadRequest,
  type UploadResult,
} from "./routine.ts";
import { awaitRaceResult, type RaceResult } from "./unguarded-race.ts";

export type FinishedReport = Extract<UploaderReport, { type: "finished" }>;

export type ReplaceSettings = UpdateTarget & {
  /** True if servers must confirm the image directly, as with `--confirm`. */
  readonly mustConfirm: boolean;
  /** True if the upload also goes to other clusters. Each may have another winner, so no winner is determined. */
  readonly hasOtherClusters: boolean;
};

/** Where the uploader finds the new image. */
export type ReplaceSource = Pick<UploadJob, "source" | "base" | "baseText" | "prepared" | "content">;

export type ReplaceOptions = Pick<
  UploadJob,
  | "isExclusive"
  | "attempt"
  | "canary"
  | "role"
  | "inheritedExpiry"
  | "withoutMajority"
  | "record"
  | "origin"
  | "nextImage"
  | "startedAt"
> & {
  /** How many more times the change may be reapplied on top of a competing version. */
  readonly redosLeft: number;
  readonly rules?: UploadRequest["rules"];
  /** Called if the upload proceeds without a reservation. */
  readonly onUnguarded?: () => void;
  readonly watcher?: UploadWatcher | undefined;
};

/** Runs beside an upload until `isOver`. If it returns true earlier, the upload is stopped, and has no outcome. */
export type UploadWatcher = (isOver: () => boolean) => UpdateRoutine<boolean>;

/** The version that an upload replaces. */
export type ReplacedVersion = {
  readonly image: ImageId;
  /** Its tree. If given, a competing version that wins is checked for whether it contains our change. */
  readonly tree?: IndexBody;
  /** The time that our signature must be later than, in Unix milliseconds. */
  readonly newest?: number;
  /** A newer image that the servers were still downloading when the change was prepared, if any. */
  readonly arriving: ImageId | null;
  /** True if the client has already waited for `arriving` until its deadline. */
  readonly isStuck?: boolean;
  /** Hosts that have this version. */
  readonly entryPoints: readonly string[];
  /** The other servers that the read has discovered. */
  readonly peers?: readonly ReportedPeerName[];
};

export type ReplaceResult = {
  readonly outcome: ReplaceOutcome;
  /** Our image ID, or null if the scan did not finish. */
  readonly image: ImageId | null;
  /** The version that the servers converged on instead of ours. If the change was made, that version contains it. */
  readonly winner: ImageId | null;
  /** Set if the upload has failed without voters, but the servers serve its image, which another client may have signed. */
  readonly isUnconfirmed?: true;
  /** The uploader's final report, or null if it was stopped before it made one. */
  readonly finished: FinishedReport | null;
  /** The reason codes of rejections, aborted downloads and client errors. */
  readonly refusals: readonly string[];
  /** The servers that have rejected the upload, and so are reachable. */
  readonly rejectedBy?: readonly Address[];
  readonly sourceFailed: boolean;
  readonly transfers?: UploadResult["transfers"];
  /** The incomplete newer version that made the servers reject the upload, if any. */
  readonly blockedBy: ImageId | null;
};

export function replacedVersionOf({ index, provenance, entryPoints }: BaseVersion): ReplacedVersion {
  const { arriving, address, hosts } = provenance;
  const newest = newestTimestampOf(provenance);
  return {
    image: index.image,
    newest,
    arriving: arriving?.image ?? null,
    isStuck: arriving?.hasSource === true,
    entryPoints,
    peers:
      address === null
        ? []
        : [...hosts.values()].map((name) => qualifyPeerName(address, name)).sort(compareText),
  };
}

export function* replaceVersion(
  settings: ReplaceSettings,
  source: ReplaceSource,
  replaced: ReplacedVersion,
  { redosLeft, rules, onUnguarded, watcher, ...condition }: ReplaceOptions,
): UpdateRoutine<ReplaceResult> {
  const { path, deadlineMs, hasOtherClusters } = settings;
  const { image: oldImage, newest, entryPoints, arriving, peers } = replaced;
  const attempt = createReplaceAttempt(oldImage);
  const rejectedBy: Address[] = [];
  const deadline = (yield* currentTime()) + deadlineMs;
  const upload = yield* startTask("upload", {
    job: {
      ...source,
      ...condition,
      path,
      mode: "replace",
      oldImage,
      ...(peers && { peers }),
      ...(newest === undefined ? {} : { newest }),
    },
    entryPoints,
    rules: { deadlineMs, ...rules },
    onReport(report) {
      recordReplaceReport(attempt, report);
      if (report.type === "rejected") rejectedBy.push(report.host);
      if (report.type === "unguarded") onUnguarded?.();
    },
  });
  const isRacing = (): boolean => attempt.unguarded !== null && !hasOtherClusters;
  const isOver = (): boolean => hasEnded(upload) || isRacing();
  if (watcher !== undefined && (yield* watcher(isOver)) && !isOver()) yield* stopUpload(upload);
  yield* waitUntil(isOver);
  const race = { ...settings, entryPoints, attempt, upload, before: replaced.tree, deadline };
  const raced = isRacing() ? yield* awaitRaceResult(race) : null;
  const uploaded = yield* awaitTask(upload);
  const { ours, refusals, hasHookFailed, finished } = attempt;
  const decided = hasOtherClusters ? undefined : finished?.outcome;
  const { succeeded, convergence }: RaceResult = raced ?? {
    succeeded: uploaded.succeeded,
    convergence: convergenceOf(decided, replaced.isStuck === true ? arriving : null),
  };
  // The uploader has applied its own success rules to a decided change, so its failure stands.
  const mustConfirm = settings.mustConfirm || hasHookFailed || raced === null;
  const outcome = decideReplaceOutcome(succeeded, convergence, mustConfirm, redosLeft);
  const isAbsent = decided?.kind === "not_made" || decided?.kind === "superseded";
  const isShortOfMajority = finished?.ok === true && raced?.succeeded === false;
  return {
    outcome: outcome.kind === "failed" && isAbsent ? { kind: "failed", isAbsent } : outcome,
    ...(outcome.kind === "failed" && raced?.convergence.kind === "ours" && { isUnconfirmed: true }),
    image: ours,
    winner: convergence.kind === "superseded" ? convergence.by : null,
    finished: isShortOfMajority
      ? { ...finished, ok: false, why: outcome.kind === "failed" ? "deadline" : "rejected" }
      : finished,
    refusals,
    rejectedBy,
    sourceFailed: uploaded.sourceFailed,
    transfers: uploaded.transfers,
    blockedBy: outcome.kind === "failed" && areAllConflicts(refusals) ? arriving : null,
  };
}

/** Uploads a replace without a condition, as a plain `sync` does. Its outcome is that of the uploader. */
export function* replaceAnyVersion(
  { path, entryPoints, deadlineMs }: ReplaceSettings,
  source: Omit<UploadJob, "path" | "mode" | "oldImage">,
  { rules, watcher }: Pick<ReplaceOptions, "rules" | "watcher"> = {},
): UpdateRoutine<ReplaceResult> {
  let finished = null as FinishedReport | null;
  const refusals: string[] = [];
  const upload = yield* startTask("upload", {
    job: { ...source, path, mode: "replace", oldImage: null },
    entryPoints,
    rules: { deadlineMs, ...rules },
    onReport(report) {
      if (report.type === "finished") finished = report;
      if (report.type === "rejected" || report.type === "aborted") refusals.push(report.reason);
    },
  });
  if (watcher !== undefined && (yield* watcher(() => hasEnded(upload)))) yield* stopUpload(upload);
  const { succeeded, sourceFailed, index, transfers } = yield* awaitTask(upload);
  const outcome = { kind: succeeded ? "made" : "failed" } as const;
  return {
    outcome,
    image: index?.image ?? null,
    winner: null,
    finished,
    refusals,
    sourceFailed,
    transfers,
    blockedBy: null,
  };
}

/**
 * Expresses the voters' decision as the version that the servers converge on. A `stuck` version is no reason for a redo,
 * because the client has already waited for it in vain.
 */
function convergenceOf(outcome: ChangeOutcome | undefined, stuck: ImageId | null): ReplaceConvergence {
  if (outcome === undefined) return { kind: "open" };
  switch (outcome.kind) {
    case "made":
      return outcome.replacedBy === null
        ? { kind: "ours" }
        : { kind: "superseded", by: outcome.replacedBy, isIn: true };
    case "superseded":
      return outcome.by === stuck ? { kind: "open" } : { kind: "superseded", by: outcome.by };
    case "not_made":
    case "unknown":
      return { kind: "open" };
    default:
      return unreachable(outcome);
  }
}
