/**
 * Merges the version histories that servers report for a path, and chooses the versions to roll back to or release
 * again.
 *
 * Histories differ between servers, because a server may have been down, have refused a version, or be waiting for
 * canaries. The newest version is the one with the newest signature, whichever server has it.
 */
import { compareVersions, type Rank, takesBack, WAY_BACK_MS } from "../catalog/version.ts";
import type { Address, ImageId } from "../ids.ts";
import { parseRfc3339 } from "../rfc3339.ts";
import type { ListedVersion, Surveyed } from "./survey.ts";

/**
 * A version across the cluster. `isPresent` marks the newest one served anywhere, and `afterFailed` a failure on every
 * holder.
 */
export type ClusterVersion = ListedVersion & {
  readonly holders: readonly Address[];
  /** The number of servers that currently serve this version to applications. */
  readonly shownBy: number;
};

export type Releases = {
  /** All known versions, newest first. */
  readonly versions: readonly ClusterVersion[];
  /** The newest version that some server is downloading but does not serve yet. */
  readonly arriving: Arriving | null;
  /**
   * Servers that neither serve the current version nor have a download running, or whose `after` hook failed for it.
   */
  readonly behind: readonly Surveyed[];
  /** The newest version that a server's `check` hook has refused. */
  readonly refused: Rank | null;
};
export type Arriving = Rank & { readonly servers: readonly Surveyed[] };

/**
 * Merges the servers' histories into one view of the path's releases.
 *
 * @param servers the servers that responded
 */
export function releasesAt(servers: readonly Surveyed[]): Releases {
  const all = versionsOf(servers);
  const present = all.find(({ isPresent }) => isPresent); // a lagging server serves an older version
  const versions = all.map((each) => {
    const isBack = isTakenBackAt(servers, each) || all.some((other) => takesBack(other, each));
    const shown = servers.filter((server) => shownBy(server) === each.image).length;
    return { ...each, shownBy: shown, isPresent: each === present, isTakenBack: each !== present && isBack };
  });
  return {
    versions,
    arriving: arrivingAt(servers),
    behind: present === undefined ? [] : servers.filter((each) => isBehind(each, present.image)),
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

type Judged = Pick<
  ClusterVersion,
  "image" | "timestamp" | "isPresent" | "isTakenBack" | "afterFailed" | "holders"
>;
type Signed = Judged & { readonly first: { readonly timestamp: number } | null };
/** Like `Releases`, but generic in the version type, so that callers can attach more details. */
type Situation<Version extends Judged> = Omit<Releases, "versions"> & {
  readonly versions: readonly Version[];
};

/** Returns the newest version, whether it is still being downloaded or already served. */
export function newestIn({ versions, arriving }: Situation<Judged>): Rank | null {
  const present = versions.find(({ isPresent }) => isPresent) ?? null;
  return arriving !== null && (present === null || compareVersions(arriving, present) >= 0)
    ? arriving
    : present;
}

type VersionList<Version> = { readonly versions: readonly Version[] };

/**
 * Returns the version that the cluster served before the given one, regardless of its hook results. Skips versions that
 * were rolled back, and versions that were superseded while on only a few canaries, which shows in an older version
 * having at least twice as many holders.
 */
export function predecessorIn<Version extends Judged>(
  { versions }: VersionList<Version>,
  { image, timestamp }: Rank,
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
export function beforeIn<Version extends Judged>(found: VersionList<Version>, newest: Rank): Version | null {
  const healthy = found.versions.filter(({ afterFailed }) => !afterFailed);
  return predecessorIn({ versions: healthy }, newest) ?? predecessorIn(found, newest);
}

/**
 * Returns the default target of `rollback`. A version whose `after` hook failed qualifies only if the hook also failed
 * for the current version, which suggests that the hook is broken rather than the version.
 *
 * @param candidates the versions that may be chosen
 */
export function rollbackTargetIn<Version extends Judged>(
  { versions }: VersionList<Version>,
  newest: Rank,
  candidates: readonly Version[] = versions,
): Version | null {
  const before = beforeIn({ versions: candidates }, newest);
  const hasCurrentFailed = versions.some(({ isPresent, afterFailed }) => isPresent && afterFailed);
  return before?.afterFailed === true && !hasCurrentFailed ? null : before;
}

/** Returns the version that `rollback` skipped because its `after` hook failed, or null if none was skipped. */
export function skippedForHookIn<Version extends Judged>(
  found: VersionList<Version>,
  newest: Rank,
  target: Rank,
): Version | null {
  const previous = predecessorIn(found, newest);
  return previous?.afterFailed === true && previous.timestamp > target.timestamp ? previous : null;
}

/**
 * Returns the version that can be released again. This is the current version if some server is behind. Otherwise it is
 * the version that was last refused or rolled back, unless there has been a newer upload since.
 */
export function againIn<Version extends Signed>({
  versions,
  behind,
  refused,
}: Situation<Version>): Version | null {
  const present = versions.find(({ isPresent }) => isPresent) ?? null;
  if (behind.length > 0 && present !== null) return present;
  if (refused !== null && refused.timestamp > (present?.timestamp ?? 0))
    return versions.find(({ image }) => image === refused.image) ?? null;
  const cameAt = (present?.first ?? present)?.timestamp ?? 0;
  const isOpen = (each: Version): boolean =>
    each.timestamp > cameAt || (present !== null && takesBack(present, each));
  return versions.find((each) => each.isTakenBack && isOpen(each)) ?? null;
}

/**
 * Returns the target of a recent rollback that has not reached all servers. Repeating an interrupted `rollback` must
 * complete it, not undo it. If that rollback cancelled a bad release, lagging and unresponsive servers do not make it
 * count as unfinished.
 *
 * @param now the current time in Unix milliseconds
 */
export function comingBackIn<Version extends Signed>(
  found: Situation<Version> & { readonly silent: readonly Surveyed[] },
  now: number,
): Version | null {
  const { versions, arriving, behind, silent } = found;
  const newest = newestIn(found);
  const back = versions.find(({ image }) => image === newest?.image);
  if (newest === null || back === undefined || now - newest.timestamp >= COMING_BACK_MS) return null;
  const start = { image: back.image, timestamp: back.first?.timestamp ?? back.timestamp };
  // Releasing a rolled-back version again is not a rollback: the only version in between is its own pre-signed
  // rollback.
  const isBack = versions.some(
    (each) =>
      each !== back &&
      each.timestamp > start.timestamp &&
      each.timestamp < newest.timestamp &&
      !takesBack(each, start),
  );
  if (!isBack) return null;
  if (arriving?.image === newest.image) return back;
  return behind.length + silent.length > 0 && takenBackBy(found, newest) === null ? back : null;
}
const COMING_BACK_MS = 1_800_000; // the client's default upload deadline

/** Returns the version that `newest` rolls back, or null if `newest` is not a rollback. */
export function takenBackBy<Version extends Judged>(
  { versions }: { readonly versions: readonly Version[] },
  newest: Rank,
): Version | null {
  return versions.find((each) => takesBack(newest, each)) ?? null;
}

/**
 * Returns the timestamp to sign a rollback of this version with. It identifies that version, and still loses to newer
 * uploads.
 */
export function wayBackFrom({ timestamp }: Rank): number {
  return timestamp + WAY_BACK_MS;
}

/**
 * Timestamp offset for re-signing a completed canary release, so that it outranks its pre-signed rollback and a
 * reversal of it.
 */
export const RELEASE_END_MS = 2 * WAY_BACK_MS + 1;

/** Merges the histories into one entry per image, with its latest signature and all of its holders, newest first. */
function versionsOf(servers: readonly Surveyed[]): readonly Omit<ClusterVersion, "shownBy">[] {
  const found = new Map<ImageId, Omit<ClusterVersion, "shownBy">>();
  for (const { address, versions } of servers)
    for (const each of versions ?? []) {
      const known = found.get(each.image);
      const newest = known !== undefined && known.timestamp >= each.timestamp ? known : each;
      const first = [known?.first, each.first].flatMap((one) => one ?? []);
      found.set(each.image, {
        ...newest,
        isPresent: each.isPresent || known?.isPresent === true,
        afterFailed: each.afterFailed && known?.afterFailed !== false,
        first: first.toSorted((a, b) => a.timestamp - b.timestamp)[0] ?? null,
        holders: [...new Set([...(known?.holders ?? []), address])],
      });
    }
  return [...found.values()].toSorted((a, b) => compareVersions(b, a));
}

/**
 * Returns true if at least half of a version's holders report it as rolled back. They can disagree, because a server
 * may have received the rollback too late, or its `check` hook may have refused a version that the others served.
 */
function isTakenBackAt(servers: readonly Surveyed[], { image, timestamp }: Rank): boolean {
  const said = servers
    .flatMap(({ versions }) => versions ?? [])
    .filter((each) => each.image === image && each.timestamp === timestamp);
  return 2 * said.filter(({ isTakenBack }) => isTakenBack).length >= said.length;
}

function arrivingAt(servers: readonly Surveyed[]): Arriving | null {
  const coming = servers.flatMap((server) => {
    const shown = shownBy(server);
    // A download of the image that is already being served is a repair, not a new version.
    return server.holdings
      .filter(({ state, image }) => state === "downloading" && image !== shown)
      .map(({ image, since }) => ({ image, timestamp: parseRfc3339(since) ?? 0, server }));
  });
  const newest = newestOf(coming);
  if (newest === null) return null;
  const { image, timestamp } = newest;
  return {
    image,
    timestamp,
    servers: coming.filter((each) => each.image === image).map(({ server }) => server),
  };
}

function isBehind(server: Surveyed, image: ImageId): boolean {
  const isFetching = server.holdings.some(({ state }) => state === "downloading");
  const lacks = shownBy(server) !== image && !isFetching;
  const hasFailed = server.versions?.some(({ isPresent, afterFailed }) => isPresent && afterFailed) === true;
  return server.isConfigured !== false && (lacks || hasFailed);
}

/**
 * Returns the image that a server currently serves. Uses its listing if it reports no history, which is the case for
 * 0.6.12.
 */
export function shownBy({ versions, holdings }: Surveyed): ImageId | null {
  const present = versions?.find(({ isPresent }) => isPresent)?.image;
  return present ?? holdings.find(({ state }) => state === "complete")?.image ?? null;
}

function newestOf<Each extends Rank>(all: readonly Each[]): Each | null {
  return all.toSorted((a, b) => compareVersions(b, a))[0] ?? null;
}
