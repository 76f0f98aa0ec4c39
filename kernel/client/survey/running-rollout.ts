/** Finds, in a survey, the canary rollout that can still reach further servers. */
import type { VersionRank } from "../../reconciliation/version.ts";
import { mergeReleaseHistories, newestReleaseIn } from "./release-history.ts";
import { chooseRolloutFallback } from "./release-plan.ts";
import type { SurveyedServer } from "./survey.ts";

/**
 * Returns the newest version if its canaries have not passed it. A canary that is down lists nothing, so the servers
 * that wait for it are evidence too. A rollout that has failed without a fallback has ended, although its canary keeps it.
 *
 * @param servers the servers that responded
 */
export function findRunningRollout(servers: readonly SurveyedServer[]): VersionRank | null {
  const releases = mergeReleaseHistories(servers);
  const newest = newestReleaseIn(releases);
  if (newest === null) return null;
  const listed = releases.versions.find(
    ({ image, timestamp }) => image === newest.image && timestamp === newest.timestamp,
  );
  if (listed === undefined || !listed.isPresent) {
    const downloads = servers.flatMap(({ holdings }) =>
      holdings.filter(({ image }) => image === newest.image),
    );
    return downloads.some(({ hold }) => (hold?.waitsFor.length ?? 0) > 0) ? newest : null;
  }
  const canChange =
    releases.arriving?.image === newest.image ||
    listed.isAfterPending === true ||
    chooseRolloutFallback(servers) !== null;
  return listed.isUnverified && canChange ? newest : null;
}
