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

export function planStop(history: VersionHistory, now: number): PlannedRelease {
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
  if (before !== null) return keep("stop", before, newest);
  const version = findRunningRollout(history.responding);
  return version === null
    ? { kind: "no_stop_target", image: newest.image, history }
    : { halt: { history, version } };
}
