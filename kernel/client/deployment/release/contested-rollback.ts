/**
 * Lets `rollback --from` succeed when another command removes the faulty version first, as when two people react to one incident.
 *
 *   attempt -> lost a race -> watch the path -> the version is gone: success
 *      ^                            |
 *      '----------------------------'  nothing more happens, and it is still live
 */
import { releaseIdOf } from "../../../core/model/release.ts";
import { newestReleaseIn } from "../../survey/release-history.ts";
import { roleOfNewest } from "../../survey/release-plan.ts";
import { currentTime, sleep, type UpdateRoutine } from "../../update/routine.ts";
import { isConflict, rejectionReasonsOf } from "../../upload/replace-outcome.ts";
import { buildIdOf } from "../build-ids.ts";
import type { VersionHistory } from "../history.ts";
import type { DeploymentOutcome, NotLiveOutcome, ReleasePlan } from "../outcome.ts";
import type { DeploymentRun } from "../request.ts";
import { buildsOf } from "./faulty-version.ts";

const ATTEMPTS_MAX = 3;
/** A rollback with `retain` pauses for up to five seconds between its steps. */
const IDLE_MS = 8_000;
const POLL_MS = 200;

export type ContestedRollback = {
  attempt(): UpdateRoutine<DeploymentOutcome>;
  /** Returns the outcome if the faulty version is gone, or else the path's history, if any server has one. */
  observe(): UpdateRoutine<NotLiveOutcome | VersionHistory | null>;
};

export function* runContestedRollback(
  run: DeploymentRun,
  rollback: ContestedRollback,
): UpdateRoutine<DeploymentOutcome> {
  for (let attempts = 1; ; attempts++) {
    const outcome = yield* rollback.attempt();
    if (!hasLostRace(outcome) || attempts === ATTEMPTS_MAX || run.request.dryRun === true) return outcome;
    for (
      let activeAt = yield* currentTime();
      (yield* currentTime()) - activeAt < IDLE_MS;
      yield* sleep(POLL_MS)
    ) {
      const observed = yield* rollback.observe();
      if (observed !== null && "kind" in observed) return observed;
      const now = yield* currentTime();
      if (now >= run.deadline) return outcome;
      if (observed !== null && isVersionInFlight(observed)) activeAt = now;
    }
  }
}

/** Returns true if a server is downloading a version, and can finish without a client that has gone. */
export function isVersionInFlight({ arriving }: VersionHistory): boolean {
  return (arriving?.servers ?? []).some(({ holdings }) =>
    holdings.some(
      ({ image, hasSource, hold }) =>
        image === arriving?.image && hasSource !== false && !hold?.waitsFor.length,
    ),
  );
}

/**
 * Returns true if a plan would cancel an image that only adds assets to the faulty build, which is live already. That image is
 * usually the first step of a colleague's rollback, and a cancellation would return to the target without the retained files.
 */
export function cancelsAssetsOfFaultyBuild({ action, history, from, target }: ReleasePlan): boolean {
  const newest = newestReleaseIn(history);
  const base = history.versions.find(({ image, isTakenBack }) => image !== from && !isTakenBack);
  if (action !== "cancel" || newest === null || base === undefined) return false;
  if (releaseIdOf(base) === releaseIdOf(target)) return false;
  // Until a server has the image's index, only its timestamp shows that a rollback has signed it.
  return (
    buildIdOf(buildsOf(history), from) === releaseIdOf(base) || roleOfNewest(history, newest) === "restore"
  );
}

function hasLostRace(outcome: DeploymentOutcome): boolean {
  if (outcome.kind === "refused") return outcome.refusal.kind === "overtaken";
  if (outcome.kind !== "uploaded" || outcome.succeeded) return false;
  // The steps of `retain` end without an upload if they find another version, or at the deadline.
  return outcome.transfers.every((transfer) => {
    const reasons = rejectionReasonsOf(transfer);
    return !transfer.hasHookFailed && reasons.length > 0 && reasons.every(isConflict);
  });
}
