/** The last steps of every deployment: its upload, and the final signature of a canary rollout. */
import { readManifest } from "../../core/index/retain-manifest.ts";
import { mergeReleaseHistories } from "../survey/release-history.ts";
import { type UpdateRoutine, remainingTime, runTask, type UploadsResult } from "../update/routine.ts";
import type { UploadJob, ClusterJob } from "../upload/state.ts";
import { finalisationJobsOf, finaliseRollout } from "./finalise-canary.ts";
import { judgeFailedUploads } from "./continued-build.ts";
import { atPlaces } from "./observe.ts";
import type { UploadsOutcome, Place, RetainResult, PathView } from "./outcome.ts";
import type { DeploymentRequest, DeploymentRun } from "./request.ts";
import type { IndexBody } from "../../core/index/builder.ts";
import { rejectionReasonsOf } from "../upload/replace-outcome.ts";
import { measureRetainedFiles } from "./retain/retained-space.ts";

export function* uploadJobs(
  run: DeploymentRun,
  jobs: readonly UploadJob[],
  clusters: readonly ClusterJob[],
  view?: PathView,
): UpdateRoutine<UploadsOutcome> {
  const deadlineMs = Math.min(run.request.deadlineMs, yield* remainingTime(run.deadline));
  const uploaded = yield* runTask("uploads", { jobs, clusters, deadlineMs });
  const { intent } = run.request;
  const result =
    intent === "deploy" || intent === "promote" ? yield* judgeFailedUploads(run, uploaded) : uploaded;
  const live = mergeReleaseHistories(view?.responding ?? []).versions.find(({ isPresent }) => isPresent);
  for (const {
    job,
    cluster,
    source: { index },
    receipts,
    replacesRetained,
  } of result.transfers)
    if (
      (replacesRetained || live?.release !== undefined) &&
      job.mode === "replace" &&
      !job.known &&
      receipts.size > 0 &&
      index &&
      index.image !== live?.image &&
      retainsNothing(run.request, index)
    )
      run.host.notify({ path: job.path, cluster: cluster.job }, { kind: "retained_files_removed" });
  yield* finalise(run, result.transfers);
  return { kind: "uploaded", ...result };
}

/** A promoted image may have the manifest of its source, which does not retain the files of its destination. */
export function retainsNothing({ intent, retention }: DeploymentRequest, index: IndexBody): boolean {
  return (intent === "promote" && !retention) || !readManifest(index);
}

export function* concludeSteps(
  run: DeploymentRun,
  place: Place,
  ended: Exclude<RetainResult, { kind: "resign_instead" }>,
  build: IndexBody,
): UpdateRoutine<UploadsOutcome> {
  run.host.notify(place, { kind: "steps_ended", ended, build });
  const { sourceFailed = false, transfers = [], outcome } = ended.kind === "uploaded" ? ended.result : {};
  for (const { finished, source, ...transfer } of transfers) {
    const isFull = finished?.ok === false && rejectionReasonsOf(transfer).includes("no_space");
    const space = isFull && source.index !== null ? measureRetainedFiles(source.index, build) : null;
    if (space !== null) run.host.notify(place, { kind: "retained_space", ...space });
  }
  const isUnswitched = ended.kind !== "uploaded" || ended.step === "interim";
  yield* finalise(run, transfers);
  return {
    kind: "uploaded",
    succeeded: !isUnswitched && outcome?.kind === "made",
    sourceFailed,
    transfers,
    isUnswitched,
  };
}

/** A failure is only a warning, because the servers already have the version. */
function* finalise(run: DeploymentRun, transfers: UploadsResult["transfers"]): UpdateRoutine<void> {
  const places = transfers.flatMap((transfer) =>
    finalisationJobsOf([transfer]).map((job) => ({ job, path: job.path, cluster: transfer.cluster.job })),
  );
  yield* atPlaces(places, function* (place) {
    if (!(yield* finaliseRollout(place.job, place.cluster.entryPoints, yield* remainingTime(run.deadline))))
      run.host.notify(place, { kind: "not_finalised" });
  });
}
