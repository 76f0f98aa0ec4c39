/**
 * Decides whether a `rollback` without `--from` or `--to` has one meaning, and lists the meanings otherwise.
 *
 * Its user wants to undo the last deployment. That is clear if the last thing that happened to the path is a deployment that went
 * live, or a removal. After a rollback or a failed deployment, the live version is probably the good one.
 *
 * Two more cases are *minor*: the rollback would undo only a change to files, or restore a build that a deployment has reverted. Both
 * are what earlier releases did and what a script may intend, so only a person is asked about them.
 */
import type { ImageId } from "../../../core/model/ids.ts";
import { newestReleaseIn } from "../../survey/release-history.ts";
import { findVersionRolledBackBy, roleOfNewest } from "../../survey/release-plan.ts";
import type { HistoryVersion, VersionHistory } from "../history.ts";
import type { LastEvent, ReleasePlan, RollbackAmbiguity, RollbackChoice } from "../outcome.ts";
import { buildsOf, imagesOfBuild } from "./faulty-version.ts";
import { chooseTargetAvoiding, findFailedDeployment, findSuspectImages } from "./plan-rollback.ts";
import { releaseIdOf } from "../../../core/model/release.ts";
import { lineageOf } from "../lineage.ts";

export function findAmbiguity(plan: ReleasePlan): RollbackAmbiguity | null {
  const { history, target, action } = plan;
  const current = history.versions.find(({ isPresent }) => isPresent) ?? null;
  // Repeating an unfinished rollback changes no version.
  const event = action === "repeat" ? null : findLastEvent(plan, current);
  if (event === null) return null;
  if (event.cause === "changed") return findEarlierBuild(plan, event, current);
  const builds = buildsOf(history);
  const liveImages = new Set(current ? imagesOfBuild(builds, current.image) : []);
  // A deployment with `retain` starts with an image of the live build, and `--from` would take that for the live version.
  const other = event.other !== null && liveImages.has(event.other) ? null : event.other;
  const isBetweenSteps =
    other === null &&
    (event.cause === "uploading" || (current !== null && roleOfNewest(history, current) === "assets"));
  const leave = (faulty: ImageId): RollbackChoice["command"] => ({ intent: "rollback", faulty });
  const kept = current?.isUnverified && other ? chooseTargetAvoiding(history, new Set([other])) : current;
  const choices: RollbackChoice[] = [
    { result: kept, command: isBetweenSteps ? { intent: "stop" } : other && leave(other) },
  ];
  const earlier =
    current &&
    chooseTargetAvoiding(
      history,
      new Set([...liveImages, ...(event.cause === "reverted" ? [target.image] : [])]),
    );
  if (current && earlier && earlier !== kept)
    choices.push({ result: earlier, command: leave(current.image) });
  if (choices.every(({ result }) => result !== target))
    choices.push({ result: target, command: { intent: "rollback", to: target.image } });
  return { cause: event.cause, other, plan, choices };
}

export function isMinorAmbiguity({ cause }: LastEvent): boolean {
  return cause === "changed" || cause === "reverted";
}

/** Returns null if the rollback already leaves the live build, or if no earlier one is kept. */
function findEarlierBuild(
  plan: ReleasePlan,
  event: LastEvent,
  current: HistoryVersion | null,
): RollbackAmbiguity | null {
  const { history, target } = plan;
  const [lineage, root] = [lineageOf(history.responding), current?.origin?.root?.id ?? releaseIdOf(target)];
  const suspects = findSuspectImages(history, { lineage, builds: new Set([root]) });
  // A build that came between two deployments of the live one has been reverted.
  const own = history.versions.filter(({ image }) => suspects.has(image));
  const since = Math.min(...own.map((each) => (each.first ?? each).timestamp));
  const reverted = history.versions.filter(({ timestamp }) => timestamp > since).map(({ image }) => image);
  const earlier = suspects.has(target.image)
    ? chooseTargetAvoiding(history, new Set([...suspects, ...reverted]))
    : null;
  if (earlier === null || earlier === current) return null;
  const choices = [target, earlier].map((result) => ({
    result,
    command: { intent: "rollback", to: result.image } as const,
  }));
  return { ...event, plan, choices: [{ result: current, command: null }, ...choices] };
}

function findLastEvent({ history, target }: ReleasePlan, current: HistoryVersion | null): LastEvent | null {
  const newest = newestReleaseIn(history);
  if (newest !== null && newest.image !== current?.image) return { cause: "uploading", other: newest.image };
  const failed = findFailedDeployment(history);
  if (failed !== null) {
    const wasLive = history.versions.some(({ image, isTakenBack }) => image === failed.image && !isTakenBack);
    return { cause: wasLive ? "not_restored" : "never_live", other: failed.image };
  }
  if (current === null) return null;
  const role = roleOfNewest(history, current);
  if (role === "cancel" || role === "assets")
    return { cause: "never_live", other: findCancelledVersion(history, current) };
  const isUndone = (current.first?.timestamp ?? 0) < target.timestamp;
  if (role === "restore") return { cause: "rolled_back", other: isUndone ? target.image : null };
  if (current.origin?.parent !== undefined) return { cause: "changed", other: null };
  // Without a new deployment, a failed hook or a finished rollout may also have signed the live files again.
  const isReverted =
    role === "deploy" && current.first !== null && isUndone && target.origin?.parent === undefined;
  return isReverted ? { cause: "reverted", other: target.image } : null;
}

function findCancelledVersion(history: VersionHistory, current: HistoryVersion): ImageId | null {
  const isCancellation = roleOfNewest(history, current) === "cancel";
  const [, next] = history.versions;
  const cancelled =
    findVersionRolledBackBy(history, current) ?? (isCancellation && next?.isTakenBack ? next : null);
  return cancelled?.image ?? null;
}
