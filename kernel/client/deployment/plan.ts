/** The pure planner: decides from one view of a path what a command signs, or why it refuses. */
import { unreachable } from "../../core/base/assert.ts";
import { type VPath, parseMachineId } from "../../core/model/ids.ts";
import { ORDER_GAP_MS } from "../../reconciliation/version-role.ts";
import type { VersionRank } from "../../reconciliation/version.ts";
import { type CanaryStep, assignCanaryGroups } from "../survey/canary-groups.ts";
import { findExpiryWarnings } from "../survey/expiry-plan.ts";
import { newestReleaseIn, mergeReleaseHistories } from "../survey/release-history.ts";
import {
  chooseRollbackTarget,
  planRollback,
  findSkippedVersions,
  findVersionToRerelease,
  planRetry,
  findVersionRolledBackBy,
  planCancellation,
  isInRollout,
  chooseReturnTarget,
  planRolloutFallback,
} from "../survey/release-plan.ts";
import type { SurveyedServer } from "../survey/state.ts";
import type { UploadMode } from "../upload/state.ts";
import { type Finding, examineVersion } from "./guards.ts";
import {
  type VersionHistory,
  type HistoryVersion,
  findRelease,
  filterTrustedVersions,
  UNKNOWN_SIGNER,
  findVersion,
} from "./history.ts";
import type { DeploymentNotice, DeploymentRefusal, PathView, ReleasePlan, RolloutPlan } from "./outcome.ts";
import type { DeploymentRequest, ReleaseIntent } from "./request.ts";

type ReleaseRequest = Extract<DeploymentRequest, { intent: ReleaseIntent }>;
type PlannedRelease =
  | { readonly plan: ReleasePlan; readonly warnings: readonly DeploymentNotice[] }
  | DeploymentRefusal;

/** @param now the current time in Unix milliseconds */
export function planRelease(request: ReleaseRequest, history: VersionHistory, now: number): PlannedRelease {
  const { intent, to } = request;
  if (intent === "retry" && history.arriving !== null)
    return { kind: "still_deploying", image: history.arriving.image, history };
  const named = to === null ? null : findRelease(history, to);
  if (named !== null && "kind" in named) return named;
  switch (intent) {
    case "rollback":
      return planReturn(request, history, named, now);
    case "retry":
      return planRepetition(request, history, named, now);
    case "stop":
      return planStop(history, now);
    default:
      return unreachable(intent);
  }
}

function planReturn(
  request: ReleaseRequest,
  history: VersionHistory,
  named: HistoryVersion | null,
  now: number,
): PlannedRelease {
  const { versions, arriving, behind, silent } = history;
  const target = named ?? chooseRollbackTarget(history, filterTrustedVersions(versions, request), now);
  if (target === null) return { kind: "no_rollback_target", history };
  const { kind: action, from, job } = planRollback(history, target, now);
  const replaced =
    action === "restore" || action === "repeat"
      ? undefined
      : versions.find(({ image }) => image === from.image);
  const downloading = arriving?.image === from.image ? arriving.servers : [];
  // A version that was first deployed before the target has undone it, either as a rollback or as a new upload.
  const isUndone = (replaced?.first?.timestamp ?? Infinity) < target.timestamp;
  const isHealthy = replaced?.afterFailed === false && !replaced.isRevoked;
  const isReversible =
    named === null && action === "replace" && silent.length === 0 && isHealthy && !isUndone;
  const plan = {
    action,
    history,
    target,
    from: from.image,
    job,
    isReversible,
    outdated: [...downloading, ...behind, ...silent],
  };
  const skipped = named === null ? findSkippedVersions(history, target) : [];
  const warnings: DeploymentNotice[] = skipped.map((each) => ({ kind: "version_skipped", ...each }));
  if (action !== "repeat" || downloading.length === 0) warnings.push(...expiryNoticesOf(plan, now));
  if (named === null && action === "repeat") warnings.push({ kind: "rollback_repeated", plan });
  if (named === null && isUndone) warnings.push({ kind: "rollback_undone", plan });
  return { plan, warnings };
}

function planRepetition(
  { canary = null }: ReleaseRequest,
  history: VersionHistory,
  named: HistoryVersion | null,
  now: number,
): PlannedRelease {
  const { refused, behind } = history;
  const target = named ?? findVersionToRerelease(history, canary !== null);
  if (target === null)
    return refused === null
      ? { kind: "nothing_to_retry" }
      : { kind: "not_kept", image: refused.image, history };
  const job = planRetry(history, target, now);
  const [from, outdated] = [job.oldImage ?? target.image, target.isPresent ? behind : []];
  const plan = { action: "retry", history, target, from, job, outdated, isReversible: false } as const;
  const reverted = named === null && target.isPresent ? findVersionRolledBackBy(history, target) : null;
  const warnings: DeploymentNotice[] = [];
  if (reverted !== null)
    warnings.push({ kind: "rollback_completed", image: target.image, reverted: reverted.image });
  else if (canary === null) warnings.push({ kind: "steps_skipped", plan });
  return { plan, warnings: [...warnings, ...expiryNoticesOf(plan, now)] };
}

function planStop(history: VersionHistory, now: number): PlannedRelease {
  const { versions, arriving, behind, refused } = history;
  const newest = newestReleaseIn(history);
  if (newest === null) return { kind: "nothing_to_stop", image: null };
  const listed = versions.find(({ image }) => image === newest.image);
  function keep(action: ReleasePlan["action"], target: HistoryVersion, from: VersionRank): PlannedRelease {
    const cancellation = planCancellation(history, from, target.image, now);
    const { signedAt: _, ...undated } = cancellation;
    // The second step of `retain` is superseded by any later signature, even one for its own interim image.
    const job =
      action === "stop_assets" ? { ...undated, newest: from.timestamp + ORDER_GAP_MS } : cancellation;
    const plan = { action, history, target, from: from.image, job, outdated: [], isReversible: false };
    return { plan, warnings: expiryNoticesOf(plan, now) };
  }
  if (arriving === null && behind.length === 0 && !isInRollout(history))
    return listed?.role === "assets" && refused === null
      ? keep("stop_assets", listed, newest)
      : { kind: "nothing_to_stop", image: newest.image };
  const cancelled = findVersionRolledBackBy(history, newest);
  if (cancelled !== null) {
    const unlisted = { ...cancelled, ...UNKNOWN_SIGNER, image: newest.image, sources: [] };
    return keep("stopped", { ...(listed ?? unlisted), isUnverified: false }, cancelled);
  }
  const before = chooseReturnTarget(history, "stop", newest);
  return before === null
    ? { kind: "no_stop_target", image: newest.image, history }
    : keep("stop", before, newest);
}

/** Describes what signing a kept version again does to the expiry. A cancellation only returns to the previous state. */
function expiryNoticesOf({ history, target, job }: ReleasePlan, now: number): readonly DeploymentNotice[] {
  const { role, inheritedExpiry: expires } = job;
  const periodMs = expires === undefined ? null : expires - now;
  const warnings = role === "cancel" ? [] : findExpiryWarnings(history.responding, periodMs, target.image);
  return expires === undefined ? warnings : [...warnings, { kind: "expiry_inherited", expires }];
}

/** Chooses the version to promote. A derived image has files of other builds, so the author's own image stands for it. */
export function planPromotion(
  path: VPath,
  history: VersionHistory,
  named: string | null,
): { readonly version: HistoryVersion; readonly findings: readonly Finding[] } | DeploymentRefusal {
  const live = history.versions.find(({ isPresent }) => isPresent);
  const version = named === null ? (live?.source ?? live) : findVersion(history, named);
  if (version === undefined) return { kind: "no_live_version", history };
  if ("kind" in version) return version;
  const isUnverified =
    live !== undefined &&
    (live.isUnverified || !history.responding.some((server) => hasPassedHook(server, path, live)));
  const examined = { ...version, isUnverified, timestamp: (live ?? version).timestamp };
  return { version, findings: examineVersion(history, examined, named) };
}

function hasPassedHook(
  { versions, afterPending = [] }: SurveyedServer,
  path: VPath,
  { image }: VersionRank,
): boolean {
  if (afterPending.some((each) => each.path === path && each.image === image)) return false;
  return (
    versions?.some(
      (each) => each.image === image && each.isPresent && !each.afterFailed && !each.isAfterPending,
    ) === true
  );
}

export function planRollout(
  steps: readonly CanaryStep[],
  view: PathView,
  mode: UploadMode,
  now: number,
): RolloutPlan | DeploymentRefusal {
  const { responding } = view;
  if (responding.length === 0) return { kind: "canary_unreachable", view };
  const unsupported = responding.filter(({ features }) => !features.includes("canary"));
  if (unsupported.length > 0) return { kind: "canary_unsupported", servers: unsupported };
  const groups = assignCanaryGroups(responding, steps);
  if (!groups.ok) return { kind: "canary_unmatched", name: groups.detail, view };
  const machines = groups.value.map((group) =>
    group.flatMap(({ machine }) => parseMachineId(machine ?? "") ?? []),
  );
  const canary = { steps: machines, ...planRolloutFallback(responding, now, mode) };
  const { versions } = mergeReleaseHistories(responding);
  return {
    groups: groups.value,
    canary,
    fallback: versions.find(({ image }) => image === canary.before),
    superseded: versions.find(({ isPresent, isUnverified }) => isPresent && isUnverified)?.image,
  };
}
