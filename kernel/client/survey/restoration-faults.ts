/**
 * Finds out how the return to an earlier version has ended, after `--rollback-on-failure` or a cancelled rollout.
 *
 * A restored version passes through the same hooks as a new one. `check` may reject it, so that the failed build stays live,
 * and `after` may fail or still be running, so that its files are back but its service is not.
 */
import type { ReportedProblem } from "../../boundary/status/server-status.ts";
import type { ImageId } from "../../core/model/ids.ts";
import type { VersionRank } from "../../reconciliation/version.ts";
import { servedImageOf } from "./release-history.ts";
import type { SurveyedServer } from "./state.ts";

export type RestorationFault = {
  readonly kind: "check_rejected" | "after_failed" | "after_pending";
  readonly server: SurveyedServer;
  /** The version that was to be restored. */
  readonly image: ImageId;
  /** How the hook ended, and its last output. Empty if the server does not report them. */
  readonly detail: string;
};

/**
 * Returns the servers on which a hook objects to the restored version, or has yet to finish.
 *
 * @param failed the signature that was cancelled
 */
export function findRestorationFaults(
  servers: readonly SurveyedServer[],
  failed: VersionRank,
  restored: ImageId,
): readonly RestorationFault[] {
  return servers.flatMap((server): RestorationFault | readonly [] => {
    const problemOf = (code: "check_rejected" | "after_failed"): ReportedProblem | undefined =>
      server.problems.find((each) => each.code === code && each.fields.image === restored);
    const fault = (kind: RestorationFault["kind"], problem?: ReportedProblem): RestorationFault => ({
      kind,
      server,
      image: restored,
      detail: problem?.fields.detail ?? "",
    });
    const { refused, versions } = server;
    if (servedImageOf(server) !== restored) {
      // Only the problem shows a hook that has timed out or could not start.
      const problem = problemOf("check_rejected");
      const isRefused = refused?.image === restored && refused.timestamp > failed.timestamp;
      return isRefused || problem !== undefined ? fault("check_rejected", problem) : [];
    }
    const live = versions?.find(({ isPresent }) => isPresent);
    if (live?.isAfterPending === true) return fault("after_pending");
    return live?.afterFailed === true ? fault("after_failed", problemOf("after_failed")) : [];
  });
}
