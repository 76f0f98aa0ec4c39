/**
 * Release planning: chooses the version that a canary rollout falls back to, and the one that `rollback`, `release stop`
 * or `release retry` signs again. The command line and the simulated client both call it.
 *
 * The chosen version goes to every server without canary steps, so each choice rests on facts that servers have recorded
 * (`release-history.ts`). The number of servers that hold a version proves nothing, because any of them may have been down.
 */
import type { ImageId } from "../../core/model/ids.ts";
import { isRollbackOf, type VersionRank } from "../../reconciliation/version.ts";
import type { UploadJob } from "../upload/uploader.ts";
import { parseRfc3339 } from "../../core/base/rfc3339.ts";
import {
  findPredecessor,
  latestDeletionOf,
  mergeReleaseHistories,
  newestReleaseIn,
  type ReleaseView,
  rollbackTimestampOf,
  servedImageOf,
  type VersionList,
  type VersionSummary,
} from "./release-history.ts";
import type { SurveyedServer } from "./survey.ts";

/** How long a client collects the reports from which it plans a canary rollout. */
export const ROLLOUT_SURVEY_TIMEOUT_MS = 10_000;

/** Stands in for a live version whose files no server has, so that every kept version precedes it. */
const LOST_VERSION: VersionRank = { image: "" as ImageId, timestamp: Infinity };

type SurveyedReleases<Version extends VersionSummary> = ReleaseView<Version> & {
  readonly silent: readonly SurveyedServer[];
};

/**
 * Returns the image that a new canary rollout restores if it fails, or null if there is none. A rollout that starts
 * during another one skips that one's version, and so inherits the last verified version. It never restores a deleted
 * version. An append has no fallback, because it never replaces a version.
 *
 * @param servers the servers that responded
 */
export function chooseRolloutFallback(
  servers: readonly SurveyedServer[],
  mode: UploadJob["mode"] = "replace",
): ImageId | null {
  if (mode !== "replace") return null;
  const { versions, arriving } = mergeReleaseHistories(servers);
  const deletedAt = latestDeletionOf(servers);
  // Without a history, a version that another server is still downloading may be in a rollout.
  const [listed] = servers
    .flatMap(({ holdings }) =>
      holdings.filter(({ state, image }) => state === "complete" && image !== arriving?.image),
    )
    .toSorted((a, b) => (a.since > b.since ? -1 : 1));
  const fallback =
    listed !== undefined && !versions.some(({ isPresent }) => isPresent)
      ? { image: listed.image, timestamp: parseRfc3339(listed.since) ?? 0 }
      : versions.find(({ isTakenBack, isUnverified }) => !isTakenBack && !isUnverified);
  return fallback === undefined || fallback.timestamp <= deletedAt ? null : fallback.image;
}

export type RollbackPlan = {
  /** `cancel` stops a running deployment, `repeat` completes that of the target, and `restore` fills a path that is lost. */
  readonly kind: "replace" | "cancel" | "repeat" | "restore";
  readonly from: VersionRank;
  readonly job: Pick<UploadJob, "oldImage" | "signedAt" | "newest" | "withoutMajority" | "keepsAuthor">;
};

/** Decides how to sign a rollback to `target`. */
export function planRollback<Version extends VersionSummary>(
  releases: ReleaseView<Version>,
  target: Version,
): RollbackPlan {
  const from = newestReleaseIn(releases);
  // A revoked target has been named by the user, who becomes its author. That needs a timestamp of its own.
  const keepsAuthor = !target.isRevoked;
  if (from === null) return { kind: "restore", from: target, job: { oldImage: null, keepsAuthor } };
  const kind = from.image === target.image ? "repeat" : "replace";
  const isInFlight = releases.arriving?.image === from.image;
  if (keepsAuthor && (isInFlight || isInRollout(releases)) && target === findFallbackVersion(releases, from))
    return { kind: "cancel", from, job: { oldImage: null, signedAt: rollbackTimestampOf(from) } };
  // The same timestamp only waits for the running deployment, so that any version that it cancels stays cancelled.
  if (kind === "repeat" && isInFlight)
    return { kind, from, job: { oldImage: null, signedAt: from.timestamp } };
  // A rollback is an emergency tool, so it does not wait for a majority of the voters.
  const job = {
    oldImage: from.image,
    newest: from.timestamp,
    withoutMajority: "unconditional",
    keepsAuthor,
  } as const;
  return { kind, from, job };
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
  return findRollbackTarget(releases, newest, eligible) ?? findRollbackTarget(releases, newest);
}

export type SkipCause = "rejected" | "cancelled" | "unverified" | "revoked" | "after_failed" | "untrusted";

/** Returns the versions that `chooseRollbackTarget` skipped to reach `target`, newest first, each with the cause. */
export function findSkippedVersions(
  releases: ReleaseView<VersionSummary>,
  target: VersionRank | null,
): readonly { readonly image: ImageId; readonly cause: SkipCause }[] {
  const from = newestReleaseIn(releases) ?? LOST_VERSION;
  if (from.image === target?.image) return [];
  return releases.versions
    .filter(({ image, timestamp }) => image !== from.image && timestamp > (target?.timestamp ?? 0))
    .filter(({ timestamp, isTakenBack }) => timestamp < from.timestamp || isTakenBack)
    .map((version) => ({ image: version.image, cause: skipCauseOf(version) }));
}

function skipCauseOf(version: VersionSummary): SkipCause {
  if (version.isTakenBack) return version.wasRejected ? "rejected" : "cancelled";
  if (version.isRevoked) return "revoked";
  if (version.isUnverified) return "unverified";
  return version.afterFailed ? "after_failed" : "untrusted";
}

/**
 * Returns the version to fall back on when a release is stopped. One whose `after` hook failed everywhere is the last
 * resort.
 */
export function findFallbackVersion<Version extends VersionSummary>(
  releases: VersionList<Version>,
  newest: VersionRank,
): Version | null {
  const healthy = releases.versions.filter(({ afterFailed }) => !afterFailed);
  return findPredecessor({ versions: healthy }, newest) ?? findPredecessor(releases, newest);
}

/**
 * Returns the default target of `rollback`. A version whose `after` hook failed qualifies only if the hook also failed
 * for the current version, which suggests that the hook is broken rather than the version.
 *
 * @param candidates the versions that may be chosen
 */
export function findRollbackTarget<Version extends VersionSummary>(
  { versions }: VersionList<Version>,
  newest: VersionRank,
  candidates: readonly Version[] = versions,
): Version | null {
  const before = findFallbackVersion({ versions: candidates }, newest);
  const hasCurrentFailed = versions.some(({ isPresent, afterFailed }) => isPresent && afterFailed);
  return before?.afterFailed === true && !hasCurrentFailed ? null : before;
}

/**
 * Returns the version that can be released again. This is the current version if some server is behind. Otherwise it is
 * the version that was last refused or rolled back, unless there has been a newer upload since.
 *
 * @param isRollout  true if the user repeats a canary rollout. The fault that failed it usually also fails the `after` hook
 *   of its rollback, and the user does not mean that version.
 */
export function findVersionToRerelease<Version extends VersionSummary>(
  { versions, behind, refused }: ReleaseView<Version>,
  isRollout = false,
): Version | null {
  const current = versions.find(({ isPresent }) => isPresent) ?? null;
  const reverted = isRollout && current !== null ? findVersionRolledBackBy({ versions }, current) : null;
  if (reverted !== null && behind.every((server) => servedImageOf(server) === current?.image))
    return reverted;
  if (behind.length > 0 && current !== null) return current;
  if (refused !== null && refused.timestamp > (current?.timestamp ?? 0))
    return versions.find(({ image }) => image === refused.image) ?? null;
  const currentSince = (current?.first ?? current)?.timestamp ?? 0;
  const isCandidate = (each: Version): boolean =>
    each.timestamp > currentSince || (current !== null && isRollbackOf(current, each));
  return versions.find((each) => each.isTakenBack && isCandidate(each)) ?? null;
}

/**
 * Returns the target of a recent rollback that has not reached all servers. Repeating an interrupted `rollback` must
 * complete it, not undo it. If that rollback cancelled a bad release, lagging and unresponsive servers do not make it
 * count as unfinished.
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
  const start = { image: target.image, timestamp: target.first?.timestamp ?? target.timestamp };
  // Redeploying a version that was rolled back does not count as a rollback: the only version between its two
  // deployments is its own pre-signed rollback.
  const isRollback = versions.some(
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
  return behind.length + silent.length > 0 && findVersionRolledBackBy(releases, newest) === null
    ? target
    : null;
}
const ROLLBACK_WINDOW_MS = 1_800_000; // the client's default upload deadline

/** If deploying `newest` was a rollback, returns the version that it undid. Otherwise returns null. */
export function findVersionRolledBackBy<Version extends VersionSummary>(
  { versions }: { readonly versions: readonly Version[] },
  newest: VersionRank,
): Version | null {
  return versions.find((each) => isRollbackOf(newest, each)) ?? null;
}
