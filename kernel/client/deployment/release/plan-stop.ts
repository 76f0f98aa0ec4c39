/** Plans `release stop`, which cancels the newest version unless it is live everywhere. */
import { ORDER_GAP_MS } from "../../../reconciliation/version-role.ts";
import type { VersionRank } from "../../../reconciliation/version.ts";
import { newestReleaseIn } from "../../survey/release-history.ts";
import {
  chooseReturnTarget,
  findVersionRolledBackBy,
  isInRollout,
  planCancellation,
} from "../../survey/release-plan.ts";
import { findRunningRollout } from "../../survey/running-rollout.ts";
import { type HistoryVersion, UNKNOWN_SIGNER, type VersionHistory } from "../history.ts";
import type { ReleasePlan } from "../outcome.ts";
import { expiryNoticesOf, type PlannedRelease } from "./planned-release.ts";
import type { Lineage } from "../lineage.ts";
import { releaseIdOf } from "../../../core/model/release.ts";

export function planStop(history: VersionHistory, now: number): PlannedRelease {
  const { versions, arriving, behind, refused } = history;
  const newest = newestReleaseIn(history);
  if (newest === null) return { kind: "nothing_to_stop", image: null };
  const listed = versions.find(({ image }) => image === newest.image);
  const keep = (action: ReleasePlan["action"], target: HistoryVersion, from: VersionRank): PlannedRelease =>
    planKeeping(history, { action, target }, from, now);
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
  if (before !== null) return keep("stop", before, newest);
  const version = findRunningRollout(history.responding);
  return version === null
    ? { kind: "no_stop_target", image: newest.image, history }
    : { halt: { history, version } };
}

/** Stops a deployment with `retain` that has only signed its first step. The live build stays, whatever its health. */
export function planInterimStop(
  history: VersionHistory,
  interim: NonNullable<Lineage["interim"]>,
  current: HistoryVersion,
  now: number,
): PlannedRelease {
  const base = history.versions.find(
    (each) => each.image !== interim.image && each.shownBy > 0 && releaseIdOf(each) === releaseIdOf(current),
  );
  const action = base === undefined ? "stop_assets" : "stop";
  return planKeeping(
    history,
    { action, target: base ?? current, ...(interim.coming && { stopped: interim.coming }) },
    interim,
    now,
  );
}

function planKeeping(
  history: VersionHistory,
  choice: Pick<ReleasePlan, "action" | "target" | "stopped">,
  from: VersionRank,
  now: number,
): PlannedRelease {
  const cancellation = planCancellation(history, from, choice.target.image, now);
  const { signedAt: _, ...undated } = cancellation;
  // The second step of `retain` is superseded by any later signature, even one for its own interim image.
  const job =
    choice.action === "stop_assets" ? { ...undated, newest: from.timestamp + ORDER_GAP_MS } : cancellation;
  const plan = { ...choice, history, from: from.image, job, outdated: [], isReversible: false };
  return { plan, warnings: expiryNoticesOf(plan, now) };
}
