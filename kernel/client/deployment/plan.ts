/** The pure planner: decides from one view of a path what a command signs, or why it refuses. */
import { unreachable } from "../../core/base/assert.ts";
import { type VPath, parseMachineId } from "../../core/model/ids.ts";
import type { VersionRank } from "../../reconciliation/version.ts";
import { type CanaryStep, assignCanaryGroups } from "../survey/canary-groups.ts";
import { mergeReleaseHistories } from "../survey/release-history.ts";
import {
  findVersionToRerelease,
  planRetry,
  findVersionRolledBackBy,
  planRolloutFallback,
} from "../survey/release-plan.ts";
import type { SurveyedServer } from "../survey/state.ts";
import type { UploadMode } from "../upload/state.ts";
import { type Finding, examineVersion } from "./guards.ts";
import { type VersionHistory, type HistoryVersion, findRelease, findVersion } from "./history.ts";
import type {
  DeploymentNotice,
  DeploymentRefusal,
  NotLiveOutcome,
  PathView,
  RolloutPlan,
} from "./outcome.ts";
import type { FaultyVersion } from "./release/faulty-version.ts";
import { planReturn, planRollbackFrom } from "./release/plan-rollback.ts";
import { planStop } from "./release/plan-stop.ts";
import { expiryNoticesOf, type PlannedRelease, type ReleaseRequest } from "./release/planned-release.ts";

/** @param now the current time in Unix milliseconds */
export function planRelease(
  request: ReleaseRequest,
  history: VersionHistory,
  now: number,
  faulty: FaultyVersion | null = null,
): PlannedRelease | NotLiveOutcome {
  const { intent, to } = request;
  if (intent === "retry" && history.arriving !== null)
    return { kind: "still_deploying", image: history.arriving.image, history };
  const named = to === null ? null : findRelease(history, to);
  if (named !== null && "kind" in named) return named;
  switch (intent) {
    case "rollback":
      return faulty === null
        ? planReturn(request, history, named, now)
        : planRollbackFrom(request, history, { faulty, named }, now);
    case "retry":
      return planRepetition(request, history, named, now);
    case "stop":
      return planStop(history, now);
    default:
      return unreachable(intent);
  }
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
