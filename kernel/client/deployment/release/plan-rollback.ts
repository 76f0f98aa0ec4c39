/** Plans `rollback`: chooses the version to restore, and how to sign it. */
import { chooseRollbackTarget, findSkippedVersions, planRollback } from "../../survey/release-plan.ts";
import { filterTrustedVersions, type HistoryVersion, type VersionHistory } from "../history.ts";
import type { DeploymentNotice } from "../outcome.ts";
import { expiryNoticesOf, type PlannedRelease, type ReleaseRequest } from "./planned-release.ts";

export function planReturn(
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
