/**
 * Determines the outcome of a change from the readings of a majority of the voters. It has no side effects.
 *
 * Each grant names its base, so the grants form a chain from any decided version back through its ancestors. The change
 * is made if that chain passes through one of its signatures. It is lost only if a decided version skips all of them, or
 * if none of them can have been published.
 */
import { type Grant, majorityOf, type VersionId } from "../../../core/model/votes.ts";
import type { ChangeAttempt, ChangeVerdict, PathReading } from "../../../core/wire/messages/vote-types.ts";
import { compareVersions, newestOf } from "../../../reconciliation/version.ts";
import { isOvertaken, isSameGrant } from "./register.ts";

/** The readings of distinct voters, out of `size` in total. */
export type Readings = { readonly size: number; readonly all: readonly PathReading[] };

export function judgeAttempt(readings: Readings, attempt: ChangeAttempt): ChangeVerdict {
  const { size, all } = readings;
  const quorum = majorityOf(size);
  const hasCounted = ({ counted }: PathReading, version: VersionId): boolean =>
    counted.some((each) => compareVersions(each, version) === 0);
  const isDecided = (version: VersionId): boolean =>
    all.filter((each) => hasCounted(each, version)).length >= quorum;
  const decided = all.flatMap(({ counted }) => counted).filter(isDecided);
  const chains = decided.map((version) => {
    // The readings are not simultaneous: a voter that is behind this version may have granted it since.
    const later = all.filter(
      (each) =>
        hasCounted(each, version) ||
        (each.record.base !== null && compareVersions(each.record.base, version) >= 0),
    );
    return {
      version,
      end: followChain({ size, all: later }, version, attempt),
      isFinal: later.length === size,
    };
  });
  if (chains.some(({ end }) => end === "passes")) return "made";
  if (informedOf(readings, attempt.first).length < quorum) return "unknown";
  const own = plausibleGrants(readings, ({ attempt: id }) => id === attempt.id);
  const last = newestOf(own.map(({ version }) => version));
  if (last === null) return "lost";
  if (chains.some(({ version, end }) => end === "skips" && compareVersions(version, last) >= 0))
    return "lost";
  // If new voters have inherited the grants of two equal changes, no later reading can tell which one was published.
  if (chains.some(({ version, isFinal }) => isFinal && compareVersions(version, last) >= 0)) return "unknown";
  const mayCount = all.filter((each) => !isOvertaken(each.record, last) || hasCounted(each, last));
  return mayCount.length >= quorum ? "open" : "blocked";
}

/**
 * Follows the bases from a decided version until it reaches the attempt, or a version from before it. New voters also
 * inherit the grants of minorities, so a version can have several. The result is clear if all branches agree.
 */
function followChain(
  readings: Readings,
  from: VersionId,
  attempt: ChangeAttempt,
): "passes" | "skips" | "unclear" {
  const ends = new Set<"passes" | "skips">();
  const versions = [from];
  for (const version of versions) {
    const isBefore = version.timestamp < attempt.first;
    if (!isBefore && informedOf(readings, version.timestamp).length < majorityOf(readings.size))
      return "unclear";
    const grants = isBefore ? [] : grantsOf(readings, version); // an unconditional upload has none
    if (grants.length === 0) ends.add("skips");
    for (const { attempt: id, base } of grants) {
      if (id === attempt.id) ends.add("passes");
      else if (compareVersions(base, version) >= 0) return "unclear";
      else if (versions.every((each) => compareVersions(each, base) !== 0)) versions.push(base);
    }
  }
  const [end, other] = ends;
  return end === undefined || other !== undefined ? "unclear" : end;
}

/** Returns the reservations under which a version may have been published. Equal changes can have several. */
export function grantsOf(readings: Readings, version: VersionId): readonly Grant[] {
  return plausibleGrants(readings, (grant) => compareVersions(grant.version, version) === 0);
}

/** Returns the matching grants that a majority may have made, given the voters that are known not to have made them. */
function plausibleGrants(readings: Readings, matches: (grant: Grant) => boolean): readonly Grant[] {
  const grants = readings.all.flatMap(({ record }) => record.grants.filter(matches));
  return grants
    .filter((grant, at) => grants.findIndex((each) => isSameGrant(each, grant)) === at)
    .filter((grant) => {
      const without = informedOf(readings, grant.version.timestamp).filter(
        ({ record }) => !record.grants.some((each) => isSameGrant(each, grant)),
      );
      return readings.size - without.length >= majorityOf(readings.size);
    });
}

/** Returns the voters that still know all their grants from this timestamp on. */
function informedOf({ all }: Readings, timestamp: number): readonly PathReading[] {
  return all.filter(({ record }) => record.forgotten < timestamp);
}
