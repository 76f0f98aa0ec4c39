/**
 * Finds the result of a build's `after` hook in the history, for a deployment that got no receipt.
 *
 * A server sends none if another version replaces ours while the hook runs. That version may be a change to our files or the
 * first step of another job, so that our build stays live, and the hook still decides whether the deployment has succeeded.
 */
import type { ImageId } from "../../core/model/ids.ts";
import { releaseIdOf } from "../../core/model/release.ts";
import type { ListedVersion } from "../survey/history-page.ts";
import type { SurveyedServer } from "../survey/state.ts";

export type HookVerdict = "failed" | "pending" | "none";

/** @param since the timestamp of the deployment, because an earlier one of the same build may have ended differently */
export function findHookVerdict(
  servers: readonly SurveyedServer[],
  build: ImageId,
  since: number,
): HookVerdict {
  const isOurs = (each: ListedVersion): boolean => releaseIdOf(each) === build && each.timestamp >= since;
  const histories = servers.map(({ versions }) => versions ?? []);
  if (histories.flat().some((each) => isOurs(each) && each.afterFailed)) return "failed";
  const isPending = (versions: readonly ListedVersion[]): boolean =>
    versions.some(({ isAfterPending }) => isAfterPending) &&
    versions.some((each) => isOurs(each) && (each.isPresent || each.afterPassed !== undefined));
  return histories.some(isPending) ? "pending" : "none";
}
