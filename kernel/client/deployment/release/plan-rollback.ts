/**
 * Plans `rollback`: chooses the version to restore, and how to sign it.
 *
 * `--to` names the version that must be live, and `--from` one that must not be. Both are idempotent. Without either, the command
 * leaves the newest version, whichever that is, and `ambiguity.ts` decides whether the user can have meant something else.
 */
import type { ImageId } from "../../../core/model/ids.ts";
import { releaseIdOf } from "../../../core/model/release.ts";
import { compareVersions, type VersionRank } from "../../../reconciliation/version.ts";
import { latestDeletionOf, newestReleaseIn, servedImageOf } from "../../survey/release-history.ts";
import type { PathServers } from "../../records/commands.ts";
import {
  chooseReturnTarget,
  chooseRollbackTarget,
  findSkippedVersions,
  isInRollout,
  isRolledBack,
  planCancellation,
  planRollback,
} from "../../survey/release-plan.ts";
import type { SurveyedServer } from "../../survey/state.ts";
import { minimumConfirmations, PAIR_SIZE } from "../../../core/model/confirm-requirement.ts";
import { buildIdOf } from "../build-ids.ts";
import { filterTrustedVersions, type HistoryVersion, type VersionHistory } from "../history.ts";
import { isDown } from "../../survey/survey.ts";
import type { DeploymentNotice, NotLiveOutcome, ReleasePlan, ChangedBuild } from "../outcome.ts";
import { isVersionInFlight } from "./contested-rollback.ts";
import type { FaultyVersion } from "./faulty-version.ts";
import { planInterimStop, planStop } from "./plan-stop.ts";
import { expiryNoticesOf, type PlannedRelease, type ReleaseRequest } from "./planned-release.ts";
import { type Containment, containsBuild } from "../lineage.ts";
import type { BuildRef } from "../../../core/model/origin.ts";
import { listedRootOf } from "../../survey/history-page.ts";

/** The length of a SHA-1 commit. Shorter names are typed by people, and an unknown one is probably a mistake. */
const FULL_NAME_DIGITS = 40;
const IMAGE_ID_DIGITS = 64;

export function planReturn(
  request: ReleaseRequest,
  history: VersionHistory,
  named: HistoryVersion | null,
  now: number,
): PlannedRelease {
  const target =
    named ?? chooseRollbackTarget(history, filterTrustedVersions(history.versions, request), now);
  if (target === null) return { kind: "no_rollback_target", history };
  const { plan, warnings, isUndone, isHealthy } = planReturnTo(history, target, now);
  if (named !== null) return { plan, warnings };
  const isReversible = plan.action === "replace" && history.silent.length === 0 && isHealthy && !isUndone;
  return {
    plan: { ...plan, isReversible },
    warnings: [
      ...findSkippedVersions(history, target).map((each) => ({ kind: "version_skipped", ...each }) as const),
      ...warnings,
      ...(plan.action === "repeat" ? [{ kind: "rollback_repeated", plan } as const] : []),
      ...(isUndone ? [{ kind: "rollback_undone", plan } as const] : []),
    ],
  };
}

/** Plans `rollback --from`. */
export function planRollbackFrom(
  request: ReleaseRequest,
  history: VersionHistory,
  { faulty, named }: { readonly faulty: FaultyVersion; readonly named: HistoryVersion | null },
  now: number,
): PlannedRelease | NotLiveOutcome {
  const { name, builds, lineage } = faulty;
  const { versions, responding, silent } = history;
  const [newest, current] = [newestReleaseIn(history), versions.find(({ isPresent }) => isPresent)];
  const isFaulty = (version: { readonly image: ImageId } | null | undefined): boolean =>
    version != null && builds.has(buildIdOf(lineage.builds, version.image));
  const containment = (image: ImageId): Containment => containsBuild(lineage, image, builds);
  if (named !== null && containment(named.image) === "yes")
    return { kind: "target_is_faulty", image: named.image, isChange: !isFaulty(named) };
  const failed = findFailedDeployment(history);
  const { interim } = lineage;
  if (builds.size === 0) {
    const isFull = name.length >= FULL_NAME_DIGITS;
    // The first step of an older client does not name its build.
    if (isFull && interim !== null && interim.coming === undefined && history.refused === null && current)
      return planInterimStop(history, interim, current, now);
    // A version without an origin may be a change to a build that has left the history and the log.
    const hasOrigin = current !== undefined && lineage.origins.has(releaseIdOf(current));
    const mayBeLive =
      current !== undefined &&
      (containment(current.image) !== "no" ||
        ((name.length < IMAGE_ID_DIGITS || !hasOrigin) && listedRootOf(current)?.commit === undefined));
    if (!isFull || mayBeLive) return { kind: "faulty_unknown", name, history };
    // With `auto`, the server that is down may have confirmed this version alone, and would spread it when it returns.
    if (request.confirm === "auto" && responding.length === 1 && silent.length === 1)
      return { kind: "faulty_unconfirmed", name, holders: [], silent };
  }
  // A rollout that fails returns to the version that the other servers are serving.
  const fallback = newest && isInRollout(history) ? chooseReturnTarget(history, "rollout", newest) : null;
  const restoring = isFaulty(current) ? null : versions.find(({ image }) => image === newest?.image);
  const changed = [current, fallback, restoring].find(
    (each) => each && !isFaulty(each) && containment(each.image) !== "no",
  );
  if (changed) return { kind: "faulty_changed", name, ...describeChangedBuild(history, faulty, changed) };
  const hasBuild = (image: ImageId): boolean => containment(image) === "yes";
  const isSpreading = isInRollout(history) && responding.some((server) => imagesOn(server).some(hasBuild));
  if (isFaulty(newest) || isFaulty(current) || isSpreading) {
    const trusted = filterTrustedVersions(versions, request);
    const avoided = findSuspectImages(history, faulty);
    const target = named ?? chooseTargetAvoiding(history, avoided, trusted);
    if (target === null)
      return isFaulty(newest) && (current === undefined || current.isUnverified)
        ? planStop(history, now)
        : { kind: "no_rollback_target", history, avoided };
    // Another rollback is deploying the target with the current assets, which a signature of the kept image would drop.
    const isComposed =
      newest !== null &&
      newest.image !== target.image &&
      !target.isPresent &&
      buildIdOf(lineage.builds, newest.image) === releaseIdOf(target);
    if (isComposed && isVersionInFlight(history) && request.dryRun !== true) return { kind: "overtaken" };
    const { plan, warnings } = planReturnTo(history, target, now);
    const skipped = named === null ? findSkippedVersionsAvoiding(history, avoided, target) : [];
    const isRunning = failed === null || failed.image === newest?.image;
    const superseded = isRunning ? findSupersededBuild(faulty, target) : undefined;
    return {
      plan,
      warnings: [
        ...skipped.map((each) => ({ kind: "version_skipped", ...each }) as const),
        ...(superseded ? [{ kind: "deployment_superseded", build: superseded } as const] : []),
        ...warnings,
      ],
    };
  }
  if (interim?.coming && builds.has(interim.coming.id) && !isFaulty(failed) && current !== undefined)
    return planInterimStop(history, interim, current, now);
  // A server that does not respond may have completed the version, and would spread it when it returns.
  if (failed !== null && isFaulty(failed) && silent.length > 0 && current?.isUnverified === false) {
    const job = planCancellation(history, failed, current.image, now);
    const plan = { history, target: current, from: failed.image, job, isReversible: false, outdated: silent };
    return { plan: { ...plan, action: "cancel" }, warnings: [] };
  }
  // A server that is behind may serve an older client's change to the build, which states no origin.
  const mayHaveBuild = (image: ImageId): boolean =>
    containment(image) === "unknown" &&
    versions.some((each) => each.image === image && each.timestamp < (current?.timestamp ?? 0));
  const holders = responding.filter((server) =>
    imagesOn(server).some((each) => hasBuild(each) || mayHaveBuild(each)),
  );
  if (isConfirmed(request, responding.length - holders.length, history))
    return { kind: "not_live", name, isKnown: builds.size > 0, current: current ?? null, holders, silent };
  if (holders.length === 0 || current === undefined)
    return { kind: "faulty_unconfirmed", name, holders, silent };
  // The servers that are behind get the current version again.
  const { plan, warnings } = planReturnTo(history, current, now);
  return { plan: { ...plan, outdated: [...new Set([...holders, ...plan.outdated])] }, warnings };
}

/** Describes a version that keeps a faulty build live, and finds the last one without that build. */
export function describeChangedBuild(
  history: VersionHistory,
  faulty: Omit<FaultyVersion, "name">,
  current: HistoryVersion,
): ChangedBuild {
  const isCertain = containsBuild(faulty.lineage, current.image, faulty.builds) === "yes";
  return { current, isCertain, target: chooseTargetAvoiding(history, findSuspectImages(history, faulty)) };
}

/** Returns the listed images that contain the faulty builds, or may. */
export function findSuspectImages(
  { versions }: VersionHistory,
  { lineage, builds }: Omit<FaultyVersion, "name">,
): ReadonlySet<ImageId> {
  return new Set(
    versions.map(({ image }) => image).filter((image) => containsBuild(lineage, image, builds) !== "no"),
  );
}

/** Returns the build of another unfinished deployment, which a rollback to `target` ends too. */
function findSupersededBuild(
  { lineage, builds }: FaultyVersion,
  target: HistoryVersion,
): BuildRef | undefined {
  const image = lineage.interim?.coming?.id ?? newestReleaseIn(lineage.releases)?.image;
  const id = image && buildIdOf(lineage.builds, image);
  if (id === undefined || builds.has(id) || id === releaseIdOf(target)) return undefined;
  return { ...lineage.known.findLast((each) => each.id === image && each.commit !== undefined), id };
}

/** Returns the version to which `--from` returns: neither one of `faulty`, nor one that an earlier rollback has left. */
export function chooseTargetAvoiding(
  history: VersionHistory,
  faulty: ReadonlySet<ImageId>,
  trusted: readonly HistoryVersion[] = history.versions,
): HistoryVersion | null {
  const newest = newestReleaseIn(history);
  const current = history.versions.find(({ isPresent }) => isPresent);
  if (newest === null) return null;
  // The version that is arriving may be the target of another rollback.
  const from = current !== undefined && faulty.has(current.image) ? current : newest;
  const choose = (versions: readonly HistoryVersion[]): HistoryVersion | null =>
    chooseReturnTarget(
      history,
      "rollback",
      from,
      versions.filter((each) => !faulty.has(each.image) && !isRolledBack(history, each)),
    );
  // If the faulty version is only arriving, the live one stays, whatever its health.
  if (current !== undefined && !faulty.has(current.image) && !current.isUnverified) return current;
  // An ineligible version makes the refusal name its key.
  return choose(trusted.filter(({ isRevoked }) => !isRevoked)) ?? choose(history.versions);
}

export function findSkippedVersionsAvoiding(
  history: VersionHistory,
  faulty: ReadonlySet<ImageId>,
  target: HistoryVersion | null,
): readonly Omit<Extract<DeploymentNotice, { kind: "version_skipped" }>, "kind">[] {
  return findSkippedVersions(history, target).flatMap((skipped) => {
    const version = history.versions.find(({ image }) => image === skipped.image);
    if (faulty.has(skipped.image)) return version?.isPresent ? [] : { ...skipped, cause: "faulty" as const };
    const isLeft = skipped.cause === "untrusted" && version !== undefined && isRolledBack(history, version);
    return isLeft ? { ...skipped, cause: "rolled_back" as const } : skipped;
  });
}

/** Returns the deployment that was rejected or aborted since the live version was signed, or the path was removed. */
export function findFailedDeployment({ versions, refused, responding }: VersionHistory): VersionRank | null {
  const current = versions.find(({ isPresent }) => isPresent);
  const since = Math.max(
    current?.timestamp ?? 0,
    latestDeletionOf(responding),
    ...responding.flatMap(({ rules, missing }) => [
      rules?.removedUntil ?? 0,
      rules?.expiredAt ?? 0,
      missing?.timestamp ?? 0,
    ]),
  );
  const attempts = [
    ...versions.filter(({ isTakenBack }) => isTakenBack),
    ...[refused, ...responding.map(({ lastAccepted }) => lastAccepted)].flatMap((each) => each ?? []),
  ];
  const later = attempts.filter(({ image, timestamp }) => timestamp > since && image !== current?.image);
  return later.toSorted((a, b) => compareVersions(b, a))[0] ?? null;
}

function imagesOn(server: SurveyedServer): readonly ImageId[] {
  return [servedImageOf(server), ...server.holdings.map(({ image }) => image)].filter(
    (image) => image !== null,
  );
}

/** Without `confirm`, the rule is that of a rollback: every running server, if that is more than half. */
export function isConfirmed(
  { confirm }: ReleaseRequest,
  servers: number,
  { responding, silent }: PathServers,
): boolean {
  const total = responding.length + silent.length;
  if (servers < minimumConfirmations(confirm ?? "majority", total)) return false;
  // One server of a pair is enough only if the other is down.
  if (confirm === "auto" && total === PAIR_SIZE) return servers === responding.length && silent.every(isDown);
  return confirm !== null || servers === responding.length;
}

function planReturnTo(
  history: VersionHistory,
  target: HistoryVersion,
  now: number,
): Extract<PlannedRelease, { plan: ReleasePlan }> & Readonly<Record<"isUndone" | "isHealthy", boolean>> {
  const { versions, arriving, behind, silent } = history;
  const { kind: action, from, job } = planRollback(history, target, now);
  const replaced =
    action === "restore" || action === "repeat"
      ? undefined
      : versions.find(({ image }) => image === from.image);
  const downloading = arriving?.image === from.image ? arriving.servers : [];
  const outdated = [...downloading, ...behind, ...silent];
  const plan = { action, history, target, from: from.image, job, isReversible: false, outdated };
  return {
    plan,
    warnings: action === "repeat" && downloading.length > 0 ? [] : expiryNoticesOf(plan, now),
    // A version that was first deployed before the target has undone it, either as a rollback or as a new upload.
    isUndone: (replaced?.first?.timestamp ?? Infinity) < target.timestamp,
    isHealthy: replaced?.afterFailed === false && !replaced.isRevoked,
  };
}
