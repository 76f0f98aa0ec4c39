/** Plans the next step of `sync --rollback-on-failure` (`undo-failure.ts`) from one view of the path. */
import { releaseIdOf } from "../../../core/model/release.ts";
import type { VersionRank } from "../../../reconciliation/version.ts";
import { hasSucceeded, mergeReleaseHistories, newestReleaseIn } from "../../survey/release-history.ts";
import { chooseReturnTarget } from "../../survey/release-plan.ts";
import type { SurveyedServer } from "../../survey/state.ts";
import type { ImageId } from "../../../core/model/ids.ts";
import { buildIdOf } from "../build-ids.ts";
import type { HistoryVersion, VersionHistory } from "../history.ts";
import { containsBuild, type Lineage } from "../lineage.ts";
import type { UndoResult } from "../outcome.ts";
import { describeChangedBuild, findFailedDeployment } from "./plan-rollback.ts";
import { findHookVerdict } from "../hook-verdict.ts";

export type FailedDeployment = VersionRank & {
  readonly build: ImageId;
  /** The servers as they were before the deployment. */
  readonly before: readonly SurveyedServer[];
  readonly hasReceipt: boolean;
  /** True if the upload has reported a failed hook or a rejection, or the job's own test has failed. */
  readonly wasRejected: boolean;
  readonly hasFailedTest?: boolean;
};

export type UndoPlan = {
  /** A cancellation of the signature `from`, or the reason to leave the path as it is. */
  readonly step:
    | { readonly kind: "cancel"; readonly from: VersionRank; readonly target: HistoryVersion }
    | UndoResult;
  /** Set if the path is about to change, so that the step applies only after waiting briefly, for the hook or for another deployment. */
  readonly wait?: "brief" | "hook" | "deployment";
};

export function planUndo(history: VersionHistory, lineage: Lineage, failed: FailedDeployment): UndoPlan {
  const { versions, silent, responding } = history;
  const builds = new Set([failed.build]);
  const isOurs = ({ image }: VersionRank): boolean =>
    image === failed.image || buildIdOf(lineage.builds, image) === failed.build;
  const [newest, current] = [newestReleaseIn(history), versions.find(({ isPresent }) => isPresent)];
  // The version may be live only on a server that has stopped responding since its receipt.
  const isHidden = silent.length > 0 && failed.hasReceipt && (newest?.timestamp ?? 0) < failed.timestamp;
  const from = isHidden ? failed : newest;
  // A later rollout that fails returns to its fallback.
  const fallback = current?.isUnverified ? chooseReturnTarget(history, "rollout", current) : null;
  const live = [current, fallback].find(
    (each) =>
      each &&
      (isOurs(each) ||
        (each.timestamp > failed.timestamp &&
          !isRestored(each, failed) &&
          containsBuild(lineage, each.image, builds) !== "no")),
  );
  if (from === null || (!live && !isOurs(from))) return { step: { kind: "not_live" } };

  // If no server has applied our signature, the hook's result for an earlier one of the same files still stands.
  const isApplied = [from, ...versions].some((each) => isOurs(each) && each.timestamp >= failed.timestamp);
  const since = live && !isApplied ? Math.min(live.timestamp, failed.timestamp) : failed.timestamp;
  const verdict = failed.wasRejected ? "failed" : findHookVerdict(responding, failed.build, since);
  if (verdict === "pending") return { step: { kind: "hook_running" }, wait: "hook" };
  if (verdict === "none" && live && !isOurs(live)) return { step: { kind: "built_upon" } };
  if (verdict === "none") return { step: { kind: "not_rejected" } };
  const isReplacedSince = (time: number): boolean =>
    versions.some(
      (each) => !isOurs(each) && each.timestamp > time && !each.isTakenBack && !each.isUnverified,
    );
  const previous = mergeReleaseHistories(failed.before).versions.find(({ isPresent }) => isPresent);
  const wasLive =
    previous?.isUnverified === false &&
    releaseIdOf(previous) === failed.build &&
    !isReplacedSince(previous.timestamp);
  const isUnchanged = from.timestamp < failed.timestamp || failed.hasFailedTest === true;
  if (wasLive && (isUnchanged || hasSucceeded(failed.before, previous.image)))
    return { step: { kind: "was_live" } };
  if (live && !isOurs(live))
    return { step: { kind: "changed", ...describeChangedBuild(history, { lineage, builds }, live) } };
  // Servers refuse a cancellation that is older than a version that they are downloading.
  if (!isOurs(from)) return { step: { kind: "contested" }, wait: "deployment" };
  // Another job may have signed the same files since. They are still ours, unless other files were live in between.
  if (isReplacedSince(failed.timestamp)) return { step: { kind: "redeployed" } };

  const isFaulty = ({ image }: VersionRank): boolean =>
    containsBuild(lineage, image, builds) === "yes" &&
    ![image, failed.build].some((each) => hasSucceeded(failed.before, each));
  const target = chooseReturnTarget(
    history,
    "undo",
    from,
    versions.filter((each) => !isOurs(each) && !isFaulty(each) && !each.isRevoked),
  );
  const step =
    target === null ? ({ kind: "no_target" } as const) : ({ kind: "cancel", from, target } as const);
  // The remaining `check` hooks may reject the version too, and a job that has added its assets is about to replace it.
  const isSettling =
    !isHidden &&
    (from.image !== current?.image || (lineage.interim !== null && findFailedDeployment(history) === null));
  return isSettling ? { step, wait: "brief" } : { step };
}

/** Returns true if a version was deployed before ours, so that it is no change to ours, even if it has the same root. */
function isRestored({ deployedAt }: HistoryVersion, failed: VersionRank): boolean {
  return (deployedAt ?? Infinity) < failed.timestamp;
}
