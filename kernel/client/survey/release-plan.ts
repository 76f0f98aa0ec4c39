/**
 * Release planning: chooses the version that a canary rollout falls back to, and the one that `rollback`, `release stop`
 * or `release retry` signs again. The command line and the simulated client both call it.
 *
 * The chosen version goes to every server without canary steps, so each choice rests on facts that servers have recorded
 * (`release-history.ts`). The number of servers that hold a version proves nothing, because any of them may have been down.
 */
import { unreachable } from "../../core/base/assert.ts";
import type { ImageId } from "../../core/model/ids.ts";
import {
  isRollbackOf,
  rollbackTimestampOf,
  type VersionRole,
  inferRole,
  ROLES,
} from "../../reconciliation/version-role.ts";
import { type VersionRank } from "../../reconciliation/version.ts";
import type { UploadJob } from "../upload/uploader.ts";
import { parseRfc3339 } from "../../core/base/rfc3339.ts";
import { inheritedExpiryOf } from "./expiry-plan.ts";
import { roleOf, listedRootOf, type ListedVersion } from "./history-page.ts";
import {
  findPredecessor,
  latestCancellationOf,
  latestDeletionOf,
  latestRemovalOf,
  mergeReleaseHistories,
  newestReleaseIn,
  type ReleaseView,
  servedImageOf,
  type VersionList,
  type VersionSummary,
  hasSucceeded,
} from "./release-history.ts";
import type { SurveyedServer } from "./survey.ts";

/** How long a client collects the reports from which it plans a canary rollout. */
export const ROLLOUT_SURVEY_TIMEOUT_MS = 10_000;

/** Stands in for a live version whose files no server has, so that every kept version precedes it. */
const LOST_VERSION: VersionRank = { image: "" as ImageId, timestamp: Infinity };

type SurveyedReleases<Version extends VersionSummary> = ReleaseView<Version> & {
  readonly silent: readonly SurveyedServer[];
};

/** Why the cluster returns to an earlier version: a canary rollout or a deployment fails, or a user runs `release stop` or `rollback`. */
export type ReturnCause = "rollout" | "undo" | "stop" | "rollback";

/**
 * Chooses the version to return to from `from`. It skips versions that were cancelled, are unverified, or belong to an earlier use
 * of the path. The causes differ only in their treatment of a version whose `after` hook failed everywhere.
 *
 * @param candidates the versions that may be chosen
 */
export function chooseReturnTarget<Version extends VersionSummary>(
  releases: ReleaseView<Version>,
  cause: ReturnCause,
  from: VersionRank,
  candidates: readonly Version[] = releases.versions,
): Version | null {
  const removedUntil = removalBoundaryOf(releases, cause, from);
  const versions = candidates.filter(({ timestamp }) => timestamp > removedUntil);
  const previous = findPredecessor({ versions }, from);
  const findWhere = (isEligible: (version: Version) => boolean): Version | null =>
    findPredecessor({ versions: versions.filter(isEligible) }, from);
  // During an outage, the hook also fails for a restored version. Skipping that would take each attempt one release further back.
  const isProven = ({ image }: Version): boolean => hasSucceeded(releases.responding, image);
  const isPlausible = (version: Version): boolean => !version.afterFailed || isProven(version);
  switch (cause) {
    case "rollout":
      return previous; // The other servers are serving it.
    case "undo":
      // A change to the files of a proven build must not be lost because it was made during an outage.
      return findWhere((each) => isProven(each) || hasProvenRoot(releases, each)) ?? previous;
    case "stop":
      return findWhere(isPlausible) ?? previous;
    case "rollback": {
      // If the hook has also failed for the current version, the hook is more likely broken than the version.
      const hasCurrentFailed = releases.versions.some(
        ({ isPresent, afterFailed }) => isPresent && afterFailed,
      );
      return hasCurrentFailed
        ? (findWhere(isPlausible) ?? previous)
        : findWhere(
            ({ afterFailed, afterPassed, role }) => !afterFailed || (afterPassed ?? role === "cancel"),
          );
    }
    default:
      return unreachable(cause);
  }
}

function hasProvenRoot({ responding }: ReleaseView<VersionSummary>, { origin }: VersionSummary): boolean {
  if (origin?.parent === undefined) return false;
  const isRelated = (each: ListedVersion): boolean =>
    each.image === origin.parent?.image ||
    (origin.root !== undefined && listedRootOf(each)?.id === origin.root.id);
  const related = new Set(
    responding
      .flatMap(({ versions }) => versions ?? [])
      .filter(isRelated)
      .map(({ image }) => image),
  );
  return [...related].some((image) => hasSucceeded(responding, image));
}

/**
 * Returns the timestamp up to which versions were removed, and return only if the user names them. Only `rollback` undoes an expiry
 * or a deletion, and the latter only while the path has not been used for other content.
 */
function removalBoundaryOf(
  { responding, versions }: ReleaseView<VersionSummary>,
  cause: ReturnCause,
  from: VersionRank,
): number {
  if (cause === "undo") {
    // Retention is local. If it has spared the path on a server, the failed deployment has replaced a version there.
    const holders = responding.filter((server) =>
      server.versions?.some(({ timestamp }) => timestamp < from.timestamp),
    );
    return Math.max(
      latestRemovalOf(responding),
      Math.min(...holders.map(({ rules }) => rules?.removedUntil ?? -1)),
    );
  }
  if (cause !== "rollback")
    return Math.max(
      latestDeletionOf(responding),
      ...responding.map(({ rules }) => rules?.removedUntil ?? -1),
    );
  const deletions = responding.flatMap(({ rules }) =>
    rules ? [...rules.deletions, rules.deletedAt ?? -1] : [],
  );
  const current = versions.find(({ image }) => image === from.image);
  // A deployment that fails afterwards signs the restored version again, and is no new use of the path.
  const isRestored =
    current !== undefined && ["restore", "cancel", "assets"].includes(roleOfNewest({ versions }, from));
  const removedAt = Math.max(
    latestDeletionOf(responding),
    ...responding.map(({ rules }) => rules?.expiredAt ?? -1),
  );
  // A deletion that has removed no version ends no use of the path.
  const lastRemoved = Math.max(0, ...responding.map(({ rules }) => rules?.removedUntil ?? 0)) || Infinity;
  const usedSince =
    from === LOST_VERSION
      ? Math.min(removedAt, lastRemoved)
      : isRestored
        ? (lastDeploymentTimeOf(current) ?? (current.first ?? current).timestamp)
        : from.timestamp;
  return deletions.reduce((latest, time) => (time < usedSince ? Math.max(latest, time) : latest), -1);
}

/** Returns when a version that has been signed again was last deployed, or undefined if no server knows. */
function lastDeploymentTimeOf({ source, deployedAt }: VersionSummary): number | undefined {
  return source === undefined ? deployedAt : (source.deployedAt ?? source.timestamp);
}

/** Returns true if a version that was deployed before this one has been restored since. */
export function isRolledBack(history: VersionList<VersionSummary>, version: VersionSummary): boolean {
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

function deploymentTimeOf(version: VersionSummary): number {
  return lastDeploymentTimeOf(version) ?? version.timestamp;
}

/**
 * Returns the image that a new canary rollout restores if it fails, or null if there is none. A rollout that starts
 * during another one skips that one's version, and so inherits the last verified version. An append has no fallback,
 * because it never replaces a version.
 *
 * @param servers the servers that responded
 */
export function chooseRolloutFallback(
  servers: readonly SurveyedServer[],
  mode: UploadJob["mode"] = "replace",
): ImageId | null {
  if (mode !== "replace") return null;
  const releases = mergeReleaseHistories(servers);
  const { versions, arriving } = releases;
  // Without a history, a version that another server is still downloading may be in a rollout.
  const [listed] = servers
    .flatMap(({ holdings }) =>
      holdings.filter(({ state, image }) => state === "complete" && image !== arriving?.image),
    )
    .toSorted((a, b) => (a.since > b.since ? -1 : 1));
  if (listed === undefined || versions.some(({ isPresent }) => isPresent)) {
    const target = chooseReturnTarget(releases, "rollout", LOST_VERSION);
    if (target === null) return null;
    // Applications may still use a version with missing files, and a kept one would downgrade every server.
    const isOutdated = servers.some(
      ({ missing }) => missing && missing.isUnverified !== true && missing.timestamp >= target.timestamp,
    );
    return isOutdated && target.shownBy === 0 ? null : target.image;
  }
  return (parseRfc3339(listed.since) ?? 0) > removalBoundaryOf(releases, "rollout", LOST_VERSION)
    ? listed.image
    : null;
}

/** Returns the fields of a canary plan that describe its pre-signed rollback. */
export function planRolloutFallback(
  servers: readonly SurveyedServer[],
  now: number,
  mode?: UploadJob["mode"],
): Omit<NonNullable<UploadJob["canary"]>, "steps"> {
  const before = chooseRolloutFallback(servers, mode);
  return { before, beforeExpires: inheritedExpiryOf("cancel", servers, before, now) };
}

/** The fields of an upload that signs a kept image again. */
export type ResignJob = Pick<
  UploadJob,
  "oldImage" | "signedAt" | "newest" | "withoutMajority" | "role" | "inheritedExpiry"
> &
  Partial<Pick<UploadJob, "mode">>;

/** Decides how to sign `target` so that it cancels the version `from`. */
export function planCancellation(
  { responding }: ReleaseView<VersionSummary>,
  from: VersionRank,
  target: ImageId,
  now: number,
): ResignJob {
  const inheritedExpiry = inheritedExpiryOf("cancel", responding, target, now);
  return { oldImage: null, role: "cancel", signedAt: rollbackTimestampOf(from), inheritedExpiry };
}

/** Decides how to sign a retry of `target`. There is no current version if the path's first deployment failed. */
export function planRetry(
  releases: ReleaseView<VersionSummary>,
  target: VersionSummary,
  now: number,
): ResignJob {
  const current = releases.versions.find(({ isPresent }) => isPresent);
  return {
    ...planSignature(releases, "retry", target, now),
    oldImage: conditionOf(releases, current?.image ?? null),
    newest: Math.max(target.timestamp, current?.timestamp ?? 0, latestCancellationOf(releases.responding)),
  };
}

/** If a path's first rollout has not passed, only its canaries have a version, and the voters would reject any condition. */
function conditionOf(releases: ReleaseView<VersionSummary>, current: ImageId | null): ImageId | null {
  const served = new Set(releases.responding.map(servedImageOf));
  return isInRollout(releases) && served.has(null) && served.size === 2 ? null : current;
}

function planSignature(
  { responding }: ReleaseView<VersionSummary>,
  role: VersionRole,
  { image, isRevoked }: VersionSummary,
  now: number,
): Omit<ResignJob, "oldImage"> {
  return {
    // A revoked target has been named by the user, who becomes its author.
    ...(!isRevoked && { role }),
    ...(responding.some(({ rules }) => rules?.appendOnly) && { mode: "append" }),
    inheritedExpiry: inheritedExpiryOf(role, responding, image, now),
  };
}

export type RollbackPlan = {
  /** `cancel` stops a running deployment, `repeat` completes that of the target, and `restore` fills a path that is lost. */
  readonly kind: "replace" | "cancel" | "repeat" | "restore";
  readonly from: VersionRank;
  readonly job: ResignJob;
};

/** Decides how to sign a rollback to `target`. */
export function planRollback<Version extends VersionSummary>(
  releases: ReleaseView<Version>,
  target: Version,
  now: number,
): RollbackPlan {
  const from = newestReleaseIn(releases);
  const signature = planSignature(releases, "restore", target, now);
  if (from === null) return { kind: "restore", from: target, job: { ...signature, oldImage: null } };
  const kind = from.image === target.image ? "repeat" : "replace";
  const isInFlight = releases.arriving?.image === from.image;
  // A server remembers the verdict of its `check` hook on a signature, and every cancellation of `from` has the same one.
  const wasRefused = releases.responding.some(
    ({ refused }) => refused?.image === target.image && refused.timestamp === rollbackTimestampOf(from),
  );
  // A new author needs a timestamp of their own.
  if (
    !target.isRevoked &&
    (isInFlight || (isInRollout(releases) && !wasRefused)) &&
    target === chooseReturnTarget(releases, "stop", from)
  )
    return { kind: "cancel", from, job: planCancellation(releases, from, target.image, now) };
  // The same timestamp only waits for the running deployment, so that any version that it cancels stays cancelled.
  if (kind === "repeat" && isInFlight) {
    const role = roleOfNewest(releases, from);
    return { kind, from, job: { ...signature, role, oldImage: null, signedAt: from.timestamp } };
  }
  // A rollback is an emergency tool, so it does not wait for a majority of the voters.
  return {
    kind,
    from,
    job: {
      ...signature,
      oldImage: conditionOf(releases, from.image),
      newest: Math.max(from.timestamp, latestCancellationOf(releases.responding)),
      withoutMajority: "unconditional",
    },
  };
}

/** No history lists a version that is still being downloaded everywhere, so its role is inferred. */
export function roleOfNewest({ versions }: VersionList<VersionSummary>, newest: VersionRank): VersionRole {
  const listed = versions.find(({ image }) => image === newest.image);
  if (findVersionRolledBackBy({ versions }, newest) !== null) return "cancel";
  if (listed?.timestamp === newest.timestamp) return roleOf(listed);
  const role = inferRole(newest);
  return role === "restore" && listed?.isTakenBack === true ? "retry" : role;
}

/** Returns true if the current version is live only as part of a canary rollout. */
export function isInRollout({ versions }: VersionList<VersionSummary>): boolean {
  return versions.some(({ isPresent, isUnverified }) => isPresent && isUnverified);
}

/**
 * Returns the version that `rollback` restores without `--to`. It skips versions whose key has been revoked. If no
 * eligible version remains, it returns an ineligible one, so that the caller's refusal can name that version's key.
 *
 * @param trusted the versions that `--trusted-keys` allows
 */
export function chooseRollbackTarget<Version extends VersionSummary>(
  releases: SurveyedReleases<Version>,
  trusted: readonly Version[],
  now: number,
): Version | null {
  const newest = newestReleaseIn(releases) ?? LOST_VERSION;
  const unfinished = findUnfinishedRollback(releases, now);
  if (unfinished?.isRevoked === false) return unfinished;
  const eligible = trusted.filter(({ isRevoked }) => !isRevoked);
  return (
    chooseReturnTarget(releases, "rollback", newest, eligible) ??
    chooseReturnTarget(releases, "rollback", newest)
  );
}

export type SkipCause =
  "deleted" | "rejected" | "cancelled" | "unverified" | "revoked" | "after_failed" | "untrusted";

/** Returns the versions that `chooseRollbackTarget` skipped to reach `target`, newest first, each with the cause. */
export function findSkippedVersions(
  releases: ReleaseView<VersionSummary>,
  target: VersionRank | null,
): readonly { readonly image: ImageId; readonly cause: SkipCause }[] {
  const from = newestReleaseIn(releases) ?? LOST_VERSION;
  if (from.image === target?.image) return [];
  const deletedUntil = removalBoundaryOf(releases, "rollback", from);
  return releases.versions
    .filter(({ image, timestamp }) => image !== from.image && timestamp > (target?.timestamp ?? 0))
    .filter(({ timestamp, isTakenBack }) => timestamp < from.timestamp || isTakenBack)
    .map((version) => ({
      image: version.image,
      cause: version.timestamp <= deletedUntil ? "deleted" : skipCauseOf(version),
    }));
}

function skipCauseOf(version: VersionSummary): SkipCause {
  if (version.isTakenBack) return version.wasRejected ? "rejected" : "cancelled";
  if (version.isRevoked) return "revoked";
  if (version.isUnverified) return "unverified";
  return version.afterFailed ? "after_failed" : "untrusted";
}

/**
 * Returns the version that can be released again. This is the current version if it is unverified or some server is behind.
 * Otherwise it is the version that was last refused or rolled back, unless there has been a newer upload since.
 *
 * @param isRollout  true if the user repeats a canary rollout. The fault that failed it usually also fails the `after` hook
 *   of its rollback, and the user does not mean that version.
 */
export function findVersionToRerelease<Version extends VersionSummary>(
  { versions: kept, behind, refused, responding }: ReleaseView<Version>,
  isRollout = false,
): Version | null {
  const deletedAt = latestDeletionOf(responding);
  const versions = kept.filter(({ timestamp }) => timestamp > deletedAt);
  const current = versions.find(({ isPresent }) => isPresent) ?? null;
  const reverted = isRollout && current !== null ? findVersionRolledBackBy({ versions }, current) : null;
  const isRepeated = reverted !== null && behind.every((server) => servedImageOf(server) === current?.image);
  if (!isRepeated && current !== null && (behind.length > 0 || current.isUnverified)) return current;
  if (refused !== null && refused.timestamp > (current?.timestamp ?? 0))
    return versions.find(({ image }) => image === refused.image) ?? null;
  if (isRepeated) return reverted;
  // A later upload counts even if it has been rolled back since.
  const released = versions.filter(
    (each) =>
      each.isPresent ||
      (!each.isTakenBack &&
        !each.isUnverified &&
        findVersionRolledBackBy({ versions }, { ...each, ...each.first }) === null),
  );
  const uploadedAt = Math.max(0, ...released.map((each) => (each.first ?? each).timestamp));
  const isCandidate = (each: Version): boolean =>
    each.timestamp > uploadedAt || (current !== null && isRollbackOf(current, each));
  return versions.find((each) => each.isTakenBack && isCandidate(each)) ?? null;
}

/**
 * Returns the target of a recent rollback that has not reached all servers. Repeating an
 * interrupted `rollback` must complete it, not undo it. If that rollback cancelled a bad release, lagging and unresponsive
 * servers do not make it count as unfinished.
 *
 * @param now the current time in Unix milliseconds
 */
export function findUnfinishedRollback<Version extends VersionSummary>(
  releases: SurveyedReleases<Version>,
  now: number,
): Version | null {
  const { versions, arriving, behind, silent } = releases;
  const newest = newestReleaseIn(releases);
  const target = versions.find(({ image }) => image === newest?.image);
  if (newest === null || target === undefined || now - newest.timestamp >= ROLLBACK_WINDOW_MS) return null;
  const role = roleOfNewest(releases, newest);
  if (ROLES[role].event !== "rollback") return null;
  const start = { image: target.image, timestamp: target.first?.timestamp ?? target.timestamp };
  const undoesRemoval = releases.responding.some(
    ({ rules }) => Math.max(rules?.removedUntil ?? 0, ...(rules?.deletions ?? [])) >= start.timestamp,
  );
  // An older client's retry states no role. The only version between its two deployments
  // is its own pre-signed rollback.
  const isRollback =
    undoesRemoval ||
    versions.some(
      (each) =>
        each !== target &&
        each.timestamp > start.timestamp &&
        each.timestamp < newest.timestamp &&
        !isRollbackOf(each, start),
    );
  // A canary rollout of an earlier image is not a rollback either, and completing it would skip its steps.
  const isAwaited = arriving?.servers.some(({ holdings }) =>
    holdings.some(({ hold }) => (hold?.step ?? null) !== null),
  );
  if (!isRollback || target.isUnverified || isAwaited === true) return null;
  if (arriving?.image === newest.image) return target;
  return behind.length + silent.length > 0 && role !== "cancel" ? target : null;
}
const ROLLBACK_WINDOW_MS = 1_800_000; // the client's default upload deadline

/** If deploying `newest` was a rollback, returns the version that it undid. Otherwise returns null. */
export function findVersionRolledBackBy<Version extends VersionSummary>(
  { versions }: { readonly versions: readonly Version[] },
  newest: VersionRank,
): Version | null {
  return versions.find((each) => isRollbackOf(newest, each)) ?? null;
}
