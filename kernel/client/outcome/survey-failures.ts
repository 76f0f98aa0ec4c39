/**
 * Surveys the servers after a command's uploads have failed, because only they know what is live. It affects the
 * report, and never the exit status.
 */
import { atPlaces } from "../deployment/observe.ts";
import { currentTime, runTask, sleep, type UpdateRoutine } from "../update/routine.ts";
import type { ClusterJob } from "../upload/state.ts";
import { isSettling } from "./derive-outcome.ts";
import { restorationFaultsOf } from "./restoration.ts";
import type { UploadRecord } from "./upload-record.ts";

const SURVEY_DEADLINE_MS = 5_000;
/** Each survey contacts every server. The outcome of further failures rests on the reports of the upload alone. */
const SURVEYS_MAX = 8;
const SETTLE_TIMEOUT_MS = 10_000;
/** After a cancelled rollout, the restored version's `after` hook decides whether the service runs again. */
const RESTORE_TIMEOUT_MS = 30_000;
const POLL_INTERVAL_MS = 250;
const SLOW_POLL_INTERVAL_MS = 1_000;

/** Records the final state of the servers in each failed upload. It waits briefly for a rollback or a hook that is in progress. */
export function* surveyFailures(
  uploads: readonly UploadRecord[],
  clusters: readonly ClusterJob[],
): UpdateRoutine<void> {
  const start = yield* currentTime();
  const places = uploads.filter(needsSurvey).flatMap((upload) => {
    const cluster = clusters.find(({ name }) => name === upload.cluster);
    return cluster === undefined ? [] : { upload, path: upload.path, cluster };
  });
  yield* atPlaces(places.slice(0, SURVEYS_MAX), function* ({ upload, cluster: { entryPoints } }) {
    for (let surveys = 1; ; surveys++) {
      upload.survey = yield* runTask("survey", { entryPoints, deadlineMs: SURVEY_DEADLINE_MS });
      const elapsedMs = (yield* currentTime()) - start;
      if (elapsedMs >= waitLimitOf(upload, surveys === 1)) return;
      yield* sleep(elapsedMs < SETTLE_TIMEOUT_MS ? POLL_INTERVAL_MS : SLOW_POLL_INTERVAL_MS);
    }
  });
}

function waitLimitOf(upload: UploadRecord, isFirstSurvey: boolean): number {
  // `--rollback-on-failure` has already waited for the hook.
  const isRestoring =
    upload.restored === undefined && restorationFaultsOf(upload).some(({ kind }) => kind === "after_pending");
  return isRestoring ? RESTORE_TIMEOUT_MS : isSettling(upload, isFirstSurvey) ? SETTLE_TIMEOUT_MS : 0;
}

/** Returns true for a failed upload that was signed, and whose servers would respond to a survey. */
function needsSurvey({ finished }: UploadRecord): boolean {
  return (
    finished?.ok === false &&
    finished.offer !== undefined &&
    finished.why !== "unreachable" &&
    finished.why !== "may_not_read"
  );
}
