/**
 * Merges the version histories that servers report for a path, and chooses the versions to roll back to or release
 * again.
 *
 * Histories differ between servers, because a server may have been down, have refused a version, or be waiting for
 * canaries. The newest version is the one with the newest signature, whichever server has it.
 */
import {
  compareVersions,
  type VersionRank,
  isRollbackOf,
  ROLLBACK_OFFSET_MS,
} from "../../reconciliation/version.ts";
import type { Address, ImageId } from "../../core/model/ids.ts";
import { parseRfc3339 } from "../../core/base/rfc3339.ts";
import type { ListedVersion, SurveyedServer } from "./survey.ts";

/**
 * A version across the cluster. `isPresent` marks the newest one served anywhere, and `afterFailed` a failure on every
 * holder.
 */
export type ClusterVersion = MergedVersion & {
  /** True if the version counts as rolled back, and a `check` hook rejected it. */
  readonly wasRejected: boolean;
  /** The number of servers that currently serve this version to applications. */
  readonly shownBy: number;
};

type MergedVersion = ListedVersion & { readonly holders: readonly Address[] };

export type ClusterReleases = {
  /** All known versions, newest first. */
  readonly versions: readonly ClusterVersion[];
  /** The newest version that some server is downloading but does not serve yet. */
  readonly arriving: IncomingRelease | null;
  /**
   * Servers that neither serve the current version nor have a download running, or whose `after` hook failed for it.
   */
  readonly behind: readonly SurveyedServer[];
  /** The newest version that a server's `check` hook has refused. */
  readonly refused: VersionRank | null;
};
export type IncomingRelease = VersionRank & { readonly servers: readonly SurveyedServer[] };

/**
 * Merges the servers' histories into one view of the path's releases.
 *
 * @param servers the servers that responded
 */
export function mergeReleaseHistories(servers: readonly SurveyedServer[]): ClusterReleases {
  const all = mergeVersions(servers);
  const current = all.find(({ isPresent }) => isPresent); // a lagging server serves an older version
  const versions = all.map((each) => {
    const isRolledBack = isMostlyRolledBack(servers, each) || all.some((other) => isRollbackOf(other, each));
    const servingCount = servers.filter((server) => servedImageOf(server) === each.image).length;
    const reports = reportsOf(servers, each);
    const isTakenBack = each !== current && isRolledBack;
    // An older server reports a rejection only until it commits a later version.
    const isRejected =
      reports.some((report) => report.isRejected === true) ||
      servers.some(({ refused }) => refused?.image === each.image && refused.timestamp === each.timestamp);
    const { canarySteps } = reports.find((report) => report.canarySteps !== undefined) ?? {};
    return {
      ...each,
      ...(canarySteps === undefined ? {} : { canarySteps }),
      wasRejected: isTakenBack && isRejected,
      shownBy: servingCount,
      isPresent: each === current,
      isTakenBack,
    };
  });
  return {
    versions,
    arriving: findIncomingRelease(servers),
    behind: current === undefined ? [] : servers.filter((each) => isBehind(each, current.image)),
    refused: newestOf(servers.flatMap(({ refused }) => refused ?? [])),
  };
}

/**
 * Returns true if a version that no server listed may still exist, because the servers that reported a history are not
 * a majority. Unresponsive servers count towards the total; servers too old to keep a history do not.
 */
export function isHistoryIncomplete(reporting: number, silent: number): boolean {
  return silent > 0 && silent >= reporting;
}

type VersionSummary = Pick<
  ClusterVersion,
  "image" | "timestamp" | "isPresent" | "isTakenBack" | "afterFailed" | "holders"
>;
type SignedVersionSummary = VersionSummary & { readonly first: { readonly timestamp: number } | null };
/** Like `ClusterReleases`, but generic in the version type, so that callers can attach more details. */
type ReleaseView<Version extends VersionSummary> = Omit<ClusterReleases, "versions"> & {
  readonly versions: readonly Version[];
};

/** Returns the newest version, whether it is still being downloaded or already served. */
export function newestReleaseIn({ versions, arriving }: ReleaseView<VersionSummary>): VersionRank | null {
  const current = versions.find(({ isPresent }) => isPresent) ?? null;
  return arriving !== null && (current === null || compareVersions(arriving, current) >= 0)
    ? arriving
    : current;
}

type VersionList<Version> = { readonly versions: readonly Version[] };

/**
 * Returns the version that the cluster served before the given one, regardless of its hook results. Skips versions that
 * were rolled back, and versions that were superseded while on only a few canaries, which shows in an older version
 * having at least twice as many holders.
 */
export function findPredecessor<Version extends VersionSummary>(
  { versions }: VersionList<Version>,
  { image, timestamp }: VersionRank,
): Version | null {
  const before = versions.filter(
    (each) => !each.isTakenBack && each.image !== image && each.timestamp < timestamp,
  );
  const wasEverywhere = ({ holders }: Version, at: number): boolean =>
    !before.slice(at).some((older) => older.holders.length >= 2 * holders.length);
  return before.find(wasEverywhere) ?? null;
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
 * Returns the version that `rollback` restores without `--to`. It skips versions whose key has been revoked. If no
 * eligible version remains, it returns an ineligible one, so that the caller's refusal can name that version's key.
 *
 * @param trusted the versions that `--trusted-keys` allows
 */
export function chooseRollbackTarget<
  Version extends SignedVersionSummary & Pick<ClusterVersion, "isRevoked">,
>(
  releases: ReleaseView<Version> & { readonly silent: readonly SurveyedServer[] },
  trusted: readonly Version[],
  now: number,
): Version | null {
  const newest = newestReleaseIn(releases);
  if (newest === null) return null;
  const unfinished = findUnfinishedRollback(releases, now);
  if (unfinished?.isRevoked === false) return unfinished;
  const eligible = trusted.filter(({ isRevoked }) => !isRevoked);
  return findRollbackTarget(releases, newest, eligible) ?? findRollbackTarget(releases, newest);
}

/** Returns the revoked versions that were served between a rollback's target and the newest version. */
export function findVersionsSkippedAsRevoked<
  Version extends VersionSummary & Pick<ClusterVersion, "isRevoked">,
>({ versions }: VersionList<Version>, newest: VersionRank, target: VersionRank): readonly Version[] {
  return versions.filter(
    ({ image, timestamp, isRevoked, isTakenBack }) =>
      isRevoked && !isTakenBack && image !== newest.image && timestamp > target.timestamp,
  );
}

/** Returns the version that `rollback` skipped because its `after` hook failed, or null if none was skipped. */
export function findVersionSkippedForHook<Version extends VersionSummary>(
  releases: VersionList<Version>,
  newest: VersionRank,
  target: VersionRank,
): Version | null {
  const previous = findPredecessor(releases, newest);
  return previous?.afterFailed === true && previous.timestamp > target.timestamp ? previous : null;
}

/**
 * Returns the version that can be released again. This is the current version if some server is behind. Otherwise it is
 * the version that was last refused or rolled back, unless there has been a newer upload since.
 *
 * @param isRollout  true if the user repeats a canary rollout. The fault that failed it usually also fails the `after` hook
 *   of its rollback, and the user does not mean that version.
 */
export function findVersionToRerelease<Version extends SignedVersionSummary>(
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
export function findUnfinishedRollback<Version extends SignedVersionSummary>(
  releases: ReleaseView<Version> & { readonly silent: readonly SurveyedServer[] },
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
  if (!isRollback) return null;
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

/**
 * Returns the timestamp to sign a rollback of this version with. It identifies that version, and still loses to newer
 * uploads.
 */
export function rollbackTimestampOf({ timestamp }: VersionRank): number {
  return timestamp + ROLLBACK_OFFSET_MS;
}

/**
 * Timestamp offset for re-signing a completed canary release, so that it outranks its pre-signed rollback and a
 * reversal of it.
 */
export const RELEASE_END_OFFSET_MS = 2 * ROLLBACK_OFFSET_MS + 1;

/**
 * Merges the servers' version histories into one list, newest first. Each image appears once, with its latest signature
 * and all servers that have it.
 */
function mergeVersions(servers: readonly SurveyedServer[]): readonly MergedVersion[] {
  const byImage = new Map<ImageId, MergedVersion>();
  for (const { address, versions } of servers)
    for (const each of versions ?? []) {
      const known = byImage.get(each.image);
      const newest = known === undefined || isBetterReport(each, known) ? each : known;
      const first = [known?.first, each.first].flatMap((one) => one ?? []);
      byImage.set(each.image, {
        ...newest,
        isPresent: each.isPresent || known?.isPresent === true,
        afterFailed: each.afterFailed && known?.afterFailed !== false,
        first: first.toSorted((a, b) => a.timestamp - b.timestamp)[0] ?? null,
        holders: [...new Set([...(known?.holders ?? []), address])],
      });
    }
  return [...byImage.values()].toSorted((a, b) => compareVersions(b, a));
}

/**
 * Compares two servers' reports of one image. For the same signature, one report of a revocation is enough, because the
 * other server may be an older release, or its key files may not have been edited yet.
 */
function isBetterReport(report: ListedVersion, known: ListedVersion): boolean {
  if (report.timestamp !== known.timestamp) return report.timestamp > known.timestamp;
  return report.isRevoked === known.isRevoked
    ? report.isRevoked && report.signers.length > known.signers.length
    : report.isRevoked;
}

/**
 * Returns true if at least half of a version's holders report it as rolled back. They can disagree, because a server
 * may have received the rollback too late, or its `check` hook may have refused a version that the others served.
 */
function isMostlyRolledBack(servers: readonly SurveyedServer[], version: VersionRank): boolean {
  const reports = reportsOf(servers, version);
  return 2 * reports.filter(({ isTakenBack }) => isTakenBack).length >= reports.length;
}

function reportsOf(
  servers: readonly SurveyedServer[],
  { image, timestamp }: VersionRank,
): readonly ListedVersion[] {
  return servers
    .flatMap(({ versions }) => versions ?? [])
    .filter((each) => each.image === image && each.timestamp === timestamp);
}

function findIncomingRelease(servers: readonly SurveyedServer[]): IncomingRelease | null {
  const downloads = servers.flatMap((server) => {
    const served = servedImageOf(server);
    // A download of the image that is already being served is a repair, not a new version.
    return server.holdings
      .filter(({ state, image }) => state === "downloading" && image !== served)
      .map(({ image, since }) => ({ image, timestamp: parseRfc3339(since) ?? 0, server }));
  });
  const newest = newestOf(downloads);
  if (newest === null) return null;
  const { image, timestamp } = newest;
  return {
    image,
    timestamp,
    servers: downloads.filter((each) => each.image === image).map(({ server }) => server),
  };
}

function isBehind(server: SurveyedServer, image: ImageId): boolean {
  const isFetching = server.holdings.some(({ state }) => state === "downloading");
  const isMissing = servedImageOf(server) !== image && !isFetching;
  const hasFailed = server.versions?.some(({ isPresent, afterFailed }) => isPresent && afterFailed) === true;
  return server.isConfigured !== false && (isMissing || hasFailed);
}

/**
 * Returns the image that a server currently serves. Uses its listing if it reports no history, which is the case for
 * 0.6.12.
 */
export function servedImageOf({ versions, holdings }: SurveyedServer): ImageId | null {
  const current = versions?.find(({ isPresent }) => isPresent)?.image;
  return current ?? holdings.find(({ state }) => state === "complete")?.image ?? null;
}

function newestOf<Each extends VersionRank>(all: readonly Each[]): Each | null {
  return all.toSorted((a, b) => compareVersions(b, a))[0] ?? null;
}
