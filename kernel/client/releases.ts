/**
 * Which versions a cluster has of a path, by what its servers say: one that was down, refuses a version or waits for others has another
 * history. The newest one counts by its signature, wherever it is.
 */
import { compareVersions, type Rank, takesBack, WAY_BACK_MS } from "../catalog/version.ts";
import type { Address, ImageId } from "../ids.ts";
import { parseRfc3339 } from "../rfc3339.ts";
import type { ListedVersion, Surveyed } from "./survey.ts";

/** `isPresent`: the newest one that a server shows. `afterFailed`: on each server that has it. */
export type ClusterVersion = ListedVersion & {
  readonly holders: readonly Address[];
  /** On how many servers programs read it. */
  readonly shownBy: number;
};

export type Releases = {
  /** The newest first. */
  readonly versions: readonly ClusterVersion[];
  /** The newest one that some server does not show although it is on its way there. */
  readonly arriving: Arriving | null;
  /** Servers that do not show the present version, and do not fetch it; or whose command `after` has failed for it. */
  readonly behind: readonly Surveyed[];
  /** The newest version that the check of a server keeps out. */
  readonly refused: Rank | null;
};
export type Arriving = Rank & { readonly servers: readonly Surveyed[] };

/** @param servers  those that have answered */
export function releasesAt(servers: readonly Surveyed[]): Releases {
  const all = versionsOf(servers);
  const present = all.find(({ isPresent }) => isPresent); // a server that is behind has an older one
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
 * Whether a version that no server has listed may still exist, because the servers that have reported their history are no majority.
 * Silent servers are counted; servers that are too old to keep a history are not.
 */
export function isHistoryIncomplete(reporting: number, silent: number): boolean {
  return silent > 0 && silent >= reporting;
}

type Judged = Pick<
  ClusterVersion,
  "image" | "timestamp" | "isPresent" | "isTakenBack" | "afterFailed" | "holders"
>;
type Signed = Judged & { readonly first: { readonly timestamp: number } | null };
/** The same with more about each version. */
type Situation<Version extends Judged> = Omit<Releases, "versions"> & {
  readonly versions: readonly Version[];
};

/** The newest version: the one on its way, or else the present one. */
export function newestIn({ versions, arriving }: Situation<Judged>): Rank | null {
  const present = versions.find(({ isPresent }) => isPresent) ?? null;
  return arriving !== null && (present === null || compareVersions(arriving, present) >= 0)
    ? arriving
    : present;
}

type VersionList<Version> = { readonly versions: readonly Version[] };

/**
 * The version that the cluster served before the given one, whatever the result of its hooks. Skips versions that were rolled back, and
 * those that a newer upload superseded while they were on a few canaries: an older version is then on at least twice as many servers.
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

/** The version that stays when a release is stopped. One whose `after` hook failed on every server is the last resort. */
export function beforeIn<Version extends Judged>(found: VersionList<Version>, newest: Rank): Version | null {
  const healthy = found.versions.filter(({ afterFailed }) => !afterFailed);
  return predecessorIn({ versions: healthy }, newest) ?? predecessorIn(found, newest);
}

/**
 * The default target of `rollback`. A version whose `after` hook failed qualifies only if the hook failed for the current version too,
 * which suggests that the hook is broken rather than the version.
 *
 * @param candidates  the versions that may be chosen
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

/** The version that `rollback` would have chosen instead of its default target, had its `after` hook not failed. */
export function skippedForHookIn<Version extends Judged>(
  found: VersionList<Version>,
  newest: Rank,
  target: Rank,
): Version | null {
  const previous = predecessorIn(found, newest);
  return previous?.afterFailed === true && previous.timestamp > target.timestamp ? previous : null;
}

/**
 * What can be released again: the present version where some server lacks it, else the one that was refused or taken back last, until a
 * newer upload has come.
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
 * The version that was brought back a moment ago, and that not all servers show: a rollback that ends in the middle is repeated, and must
 * not take itself back. Where it was the way back from a bad version, a server that is down does not count.
 *
 * @param now  milliseconds since 1970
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
  // A version that was taken back and is released again has only its way back in between.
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
const COMING_BACK_MS = 1_800_000; // as long as a client waits for servers

/** The version that another one takes back. */
export function takenBackBy<Version extends Judged>(
  { versions }: { readonly versions: readonly Version[] },
  newest: Rank,
): Version | null {
  return versions.find((each) => takesBack(newest, each)) ?? null;
}

/** When the way back from a version is signed: servers know by that what was taken back, and a newer upload still wins. */
export function wayBackFrom({ timestamp }: Rank): number {
  return timestamp + WAY_BACK_MS;
}

/** So much later a complete canary release is signed once more: after its way back, and the moment that would take that back. */
export const RELEASE_END_MS = 2 * WAY_BACK_MS + 1;

/** Each image once, as it was signed last, with all servers that have it; the newest first. */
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

/** A server may have heard of the way back too late, and the check of a server may have refused what the others have shown. */
function isTakenBackAt(servers: readonly Surveyed[], { image, timestamp }: Rank): boolean {
  const said = servers
    .flatMap(({ versions }) => versions ?? [])
    .filter((each) => each.image === image && each.timestamp === timestamp);
  return 2 * said.filter(({ isTakenBack }) => isTakenBack).length >= said.length;
}

function arrivingAt(servers: readonly Surveyed[]): Arriving | null {
  const coming = servers.flatMap((server) => {
    const shown = shownBy(server);
    // A repair is of the image that is there.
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

/** A server that does not tell its versions, as one of 0.6.12, still lists the image that it has. */
export function shownBy({ versions, holdings }: Surveyed): ImageId | null {
  const present = versions?.find(({ isPresent }) => isPresent)?.image;
  return present ?? holdings.find(({ state }) => state === "complete")?.image ?? null;
}

function newestOf<Each extends Rank>(all: readonly Each[]): Each | null {
  return all.toSorted((a, b) => compareVersions(b, a))[0] ?? null;
}
