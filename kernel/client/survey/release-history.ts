/**
 * Merges the version histories that servers report for a path into the facts from which `release-plan.ts` decides.
 *
 * Histories differ between servers, because a server may have been down, have refused a version, or be waiting for
 * canaries. The newest version is the one with the newest signature, whichever server has it.
 */
import { isRollbackOf, inferRole } from "../../reconciliation/version-role.ts";
import { compareVersions, type VersionRank } from "../../reconciliation/version.ts";
import type { Address, ImageId } from "../../core/model/ids.ts";
import { parseRfc3339 } from "../../core/base/rfc3339.ts";
import { type Folded, foldReleases } from "./fold-releases.ts";
import type { ListedVersion, SurveyedServer } from "./survey.ts";
import { releaseIdOf } from "../../core/model/release.ts";

/**
 * A version across the cluster. `isPresent` marks the newest one served anywhere, and `afterFailed` a failure on every
 * holder.
 */
export type ClusterVersion = Folded<JudgedVersion>;
type JudgedVersion = MergedVersion & {
  /** True if the version counts as rolled back, and a `check` hook rejected it. */
  readonly wasRejected: boolean;
  /** True if the version has not passed its canary rollout, which is still running, has failed or was superseded. */
  readonly isUnverified: boolean;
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
  /** The servers that responded. */
  readonly responding: readonly SurveyedServer[];
};
export type IncomingRelease = VersionRank & { readonly servers: readonly SurveyedServer[] };

/**
 * Merges the servers' histories into one view of the path's releases.
 *
 * @param servers the servers that responded
 */
export function mergeReleaseHistories(servers: readonly SurveyedServer[]): ClusterReleases {
  const all = mergeVersions(servers);
  const removedUntil = latestRemovalOf(servers);
  // A lagging server serves an older version, or one that the servers which have removed the path would never take back.
  const current = all.find(({ isPresent, timestamp }) => isPresent && timestamp > removedUntil);
  const versions = all.map((each) => {
    const servingCount = servers.filter((server) => servedImageOf(server) === each.image).length;
    const reports = reportsOf(servers, each);
    const isRolledBack = isCancelledIn(reports) || all.some((other) => isRollbackOf(other, each));
    const isTakenBack = each !== current && isRolledBack;
    // An older server reports a rejection only until it commits a later version.
    const isRejected =
      reports.some((report) => report.isRejected === true) ||
      servers.some(({ refused }) => refused?.image === each.image && refused.timestamp === each.timestamp);
    const { canarySteps } = reports.find((report) => report.canarySteps !== undefined) ?? {};
    // A server that is missing the record takes every role for `restore`.
    const roles = reports.flatMap((report) => report.role ?? []);
    // A deployment of the build that a rollback has restored signs the derived image again, and states no role.
    const inferred = each.release?.isDerived === true && each.first !== null ? inferRole(each) : undefined;
    const role = roles.find((one) => one !== "restore") ?? roles[0] ?? inferred;
    return {
      ...each,
      ...(canarySteps === undefined ? {} : { canarySteps }),
      ...(role && { role }),
      wasRejected: isTakenBack && isRejected,
      isUnverified: isUnverifiedIn(reports, servers, each.image),
      shownBy: servingCount,
      isPresent: each === current,
      isTakenBack,
    };
  });
  return {
    versions: foldReleases(versions),
    arriving: findIncomingRelease(servers),
    behind: current === undefined ? [] : servers.filter((each) => isBehind(each, current.image)),
    refused: newestOf(servers.flatMap(({ refused }) => refused ?? [])),
    responding: servers,
  };
}

/**
 * Returns the current version if no server has a live one because files were deleted, and otherwise null. An unverified
 * version does not count as live, because it stays on a canary that has no fallback.
 */
export function findMissingVersion(servers: readonly SurveyedServer[]): ClusterVersion | null {
  const { versions } = mergeReleaseHistories(servers);
  const others = servers.filter(
    (server) => !versions.some(({ image, isUnverified }) => isUnverified && image === servedImageOf(server)),
  );
  if (others.some((server) => servedImageOf(server) !== null)) return null;
  return mergeReleaseHistories(listMissingAsLive(others)).versions.find(({ isPresent }) => isPresent) ?? null;
}

/** Returns the survey as it was before the servers noticed that files of their current version are missing. */
export function listMissingAsLive(servers: readonly SurveyedServer[]): readonly SurveyedServer[] {
  return servers.map((server) =>
    server.missing ? { ...server, versions: [server.missing, ...(server.versions ?? [])] } : server,
  );
}

/** Returns true if the build of an image has been live and has passed its `after` hook on some server, at any time. */
export function hasSucceeded(servers: readonly SurveyedServer[], image: ImageId): boolean {
  const reports = servers.flatMap(({ versions }) => versions ?? []);
  const build = releaseIdOf(reports.find((each) => each.image === image && each.release) ?? { image });
  // An older server keeps only the last result. For a restored version, that is not the result of its deployment.
  const hasPassed = ({ afterPassed, afterFailed, isAfterPending, role }: ListedVersion): boolean =>
    afterPassed ?? (role === "cancel" || role === "restore" || (!afterFailed && isAfterPending !== true));
  const own = reports.filter((each) => releaseIdOf(each) === build && !each.isTakenBack);
  // A server without the hook reports no failure for any build, so it counts only if no other has tested this one.
  const tested = own.filter(({ isUntested }) => isUntested !== true);
  return (tested.length > 0 ? tested : own).some(hasPassed);
}

/** Returns the time of the latest deletion that any server has applied to the path, or -1. */
export function latestDeletionOf(servers: readonly Pick<SurveyedServer, "rules">[]): number {
  return Math.max(-1, ...servers.map(({ rules }) => rules?.deletedAt ?? -1));
}

/** Returns the timestamp up to which a deletion or an expiry has removed the path's versions, or -1. */
export function latestRemovalOf(servers: readonly Pick<SurveyedServer, "rules">[]): number {
  const expired = servers.map(({ rules }) => (rules?.expiredAt ? (rules.removedUntil ?? -1) : -1));
  return Math.max(latestDeletionOf(servers), ...expired);
}

/** Returns the time of the latest cancellation, or 0. It supersedes every command that started earlier. */
export function latestCancellationOf(servers: readonly Pick<SurveyedServer, "rules">[]): number {
  return Math.max(0, ...servers.map(({ rules }) => rules?.cancelledAt ?? 0));
}

/**
 * Returns true if a version that no server listed may still exist, because the servers that reported a history are not
 * a majority. Unresponsive servers count towards the total; servers too old to keep a history do not.
 */
export function isHistoryIncomplete(reporting: number, silent: number): boolean {
  return silent > 0 && silent >= reporting;
}

export type VersionSummary = Pick<
  ClusterVersion,
  | "image"
  | "timestamp"
  | "isPresent"
  | "isTakenBack"
  | "wasRejected"
  | "isUnverified"
  | "afterFailed"
  | "afterPassed"
  | "origin"
  | "isRevoked"
  | "role"
  | "deployedAt"
> & {
  readonly first: { readonly timestamp: number } | null;
  readonly source?: Pick<ListedVersion, "timestamp" | "deployedAt">;
};
/** Like `ClusterReleases`, but generic in the version type, so that callers can attach more details. */
export type ReleaseView<Version extends VersionSummary> = Omit<ClusterReleases, "versions"> & {
  readonly versions: readonly Version[];
};

/** Returns the newest version, whether it is still being downloaded or already served. */
export function newestReleaseIn({ versions, arriving }: ReleaseView<VersionSummary>): VersionRank | null {
  const current = versions.find(({ isPresent }) => isPresent) ?? null;
  return arriving !== null && (current === null || compareVersions(arriving, current) >= 0)
    ? arriving
    : current;
}

export type VersionList<Version> = { readonly versions: readonly Version[] };

/**
 * Returns the version that the cluster served before the given one, regardless of its `after` hook. Skips versions that
 * were rolled back or never passed their canary rollout.
 */
export function findPredecessor<Version extends VersionSummary>(
  { versions }: VersionList<Version>,
  { image, timestamp }: VersionRank,
): Version | null {
  const released = versions.filter(({ isTakenBack, isUnverified }) => !isTakenBack && !isUnverified);
  return released.find((each) => each.image !== image && each.timestamp < timestamp) ?? null;
}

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
      const release = each.release ?? known?.release; // An older server does not report it.
      // A server that is older, or is missing the record, omits these fields.
      const { annotations, deployedAt, origin, step } =
        known?.timestamp === each.timestamp ? { ...known, ...each } : newest;
      const first = [known?.first, each.first].flatMap((one) => one ?? []);
      byImage.set(each.image, {
        ...newest,
        ...(release && { release }),
        ...(annotations && { annotations }),
        ...(deployedAt && { deployedAt }),
        ...(origin && { origin }),
        ...(step && { step }),
        isPresent: each.isPresent || known?.isPresent === true,
        afterFailed: each.afterFailed && known?.afterFailed !== false,
        ...((each.afterPassed === true || known?.afterPassed === true) && { afterPassed: true }),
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
 * One record of a cancellation is enough, because the other servers may have missed it. If `check` hooks have
 * contradicted each other, the prevailing verdict stands, so that one broken hook does not discard a release.
 */
function isCancelledIn(reports: readonly ListedVersion[]): boolean {
  const [against, served] = [
    reports.filter((each) => each.isTakenBack),
    reports.filter((each) => !each.isTakenBack),
  ];
  return against.some(({ isRejected }) => isRejected !== true) || against.length >= served.length;
}

/**
 * One server that saw the rollout finish is enough, because the others may have missed the last step. Older servers do
 * not record this, and reveal a rollout only while they wait for its canaries.
 */
function isUnverifiedIn(
  reports: readonly ListedVersion[],
  servers: readonly SurveyedServer[],
  image: ImageId,
): boolean {
  if (reports.some((each) => each.isUnverified === false && !each.isTakenBack)) return false;
  const isAwaited = servers.some(({ holdings }) =>
    holdings.some((each) => each.image === image && (each.hold?.waitsFor.length ?? 0) > 0),
  );
  return isAwaited || reports.some(({ isUnverified }) => isUnverified === true);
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
