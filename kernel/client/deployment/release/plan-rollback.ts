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
  lastDeploymentTimeOf,
  planCancellation,
  planRollback,
  roleOfNewest,
} from "../../survey/release-plan.ts";
import type { SurveyedServer } from "../../survey/state.ts";
import { minimumConfirmations, PAIR_SIZE } from "../../../core/model/confirm-requirement.ts";
import { buildIdOf } from "../build-ids.ts";
import { filterTrustedVersions, hasCommit, type HistoryVersion, type VersionHistory } from "../history.ts";
import { isDown } from "../observe.ts";
import type { DeploymentNotice, NotLiveOutcome, ReleasePlan } from "../outcome.ts";
import { isVersionInFlight } from "./contested-rollback.ts";
import { buildsOf, type FaultyVersion } from "./faulty-version.ts";
import { planStop } from "./plan-stop.ts";
import { expiryNoticesOf, type PlannedRelease, type ReleaseRequest } from "./planned-release.ts";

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
  const { name, images } = faulty;
  const { versions, responding, silent } = history;
  const [newest, current] = [newestReleaseIn(history), versions.find(({ isPresent }) => isPresent)];
  if (named !== null && images.has(named.image)) return { kind: "target_is_faulty", image: named.image };
  if (images.size === 0) {
    const mayBeLiveCommit =
      name.length < IMAGE_ID_DIGITS && current !== undefined && !current.annotations?.meta?.["commit"];
    const stop = name.length >= FULL_NAME_DIGITS && faulty.mayBePending ? planStop(history, now) : null;
    if (stop !== null && !("kind" in stop)) return stop;
    if (name.length < FULL_NAME_DIGITS || mayBeLiveCommit) return { kind: "faulty_unknown", name, history };
    // With `auto`, the server that is down may have confirmed this version alone, and would spread it when it returns.
    if (request.confirm === "auto" && responding.length === 1 && silent.length === 1)
      return { kind: "faulty_unconfirmed", name, holders: [], silent };
  }
  const holders = responding.filter((server) => hasAny(server, images));
  const isFaulty = (version: { readonly image: ImageId } | null | undefined): boolean =>
    version != null && images.has(version.image);
  // A rollout that fails returns to the version that the other servers are serving.
  if (isFaulty(newest) || isFaulty(current) || (isInRollout(history) && holders.length > 0)) {
    const trusted = filterTrustedVersions(versions, request);
    const changes = versions.filter(
      (each) => !each.isPresent && findChangedBuild(history, each, name) !== null,
    );
    const avoided = new Set([...images, ...changes.map(({ image }) => image)]);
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
      buildIdOf(buildsOf(history), newest.image) === releaseIdOf(target);
    if (isComposed && isVersionInFlight(history) && request.dryRun !== true) return { kind: "overtaken" };
    const { plan, warnings } = planReturnTo(history, target, now);
    const skipped = named === null ? findSkippedVersionsAvoiding(history, avoided, target) : [];
    return {
      plan,
      warnings: [...skipped.map((each) => ({ kind: "version_skipped", ...each }) as const), ...warnings],
    };
  }
  const base = current === undefined ? null : findChangedBuild(history, current, name);
  if (current !== undefined && base !== null)
    return {
      kind: "faulty_changed",
      name,
      current,
      target: chooseTargetAvoiding(
        history,
        new Set([...images, ...versions.slice(0, versions.indexOf(base)).map(({ image }) => image)]),
      ),
    };
  const failed = findFailedDeployment(history);
  // A server that does not respond may have completed the version, and would spread it when it returns.
  if (failed !== null && isFaulty(failed) && silent.length > 0 && current?.isUnverified === false) {
    const job = planCancellation(history, failed, current.image, now);
    const plan = { history, target: current, from: failed.image, job, isReversible: false, outdated: silent };
    return { plan: { ...plan, action: "cancel" }, warnings: [] };
  }
  if (isConfirmed(request, responding.length - holders.length, history))
    return { kind: "not_live", name, isKnown: images.size > 0, current: current ?? null, holders, silent };
  if (holders.length === 0 || current === undefined)
    return { kind: "faulty_unconfirmed", name, holders, silent };
  // The servers that are behind get the current version again.
  const { plan, warnings } = planReturnTo(history, current, now);
  return { plan: { ...plan, outdated: [...new Set([...holders, ...plan.outdated])] }, warnings };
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

/**
 * A change to single files records no commit, but keeps the other files of the build. Returns that build, if it has this commit.
 */
function findChangedBuild(
  history: VersionHistory,
  version: HistoryVersion,
  commit: string,
): HistoryVersion | null {
  const base = history.versions
    .slice(history.versions.indexOf(version))
    .find(
      (each) =>
        each.annotations?.meta?.["commit"] &&
        (each === version || (!each.isTakenBack && !isRolledBack(history, each))),
    );
  return base !== undefined && base !== version && hasCommit(base, commit) ? base : null;
}

/** Returns true if a version that was deployed before this one has been restored since. */
function isRolledBack(history: VersionHistory, version: HistoryVersion): boolean {
  const served = history.versions.filter(({ isTakenBack, isUnverified }) => !isTakenBack && !isUnverified);
  return served.slice(0, Math.max(0, served.indexOf(version))).some((later, at) => {
    const role = roleOfNewest(history, later);
    if (role !== "restore" && role !== "cancel" && role !== "assets") return false;
    const deployedAt = deploymentTimeOf(later);
    // If no server knows when the restored version was deployed, only the one that it replaced is known to be rolled back.
    return deployedAt === later.timestamp
      ? role === "restore" && served[at + 1] === version
      : deployedAt < deploymentTimeOf(version);
  });
}

function deploymentTimeOf(version: HistoryVersion): number {
  return lastDeploymentTimeOf(version) ?? version.timestamp;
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

function hasAny(server: SurveyedServer, images: ReadonlySet<ImageId>): boolean {
  return [servedImageOf(server), ...server.holdings.map(({ image }) => image)].some(
    (image) => image !== null && images.has(image),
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
