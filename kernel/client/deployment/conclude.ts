/**
 * The end of `sync` and `promote`: the job's own test, the undo of a failure, and the report of what was replaced.
 *
 *   uploads confirmed -> test passed ----------------> report
 *        |                 |-> deadline or signal ---> report, and the build stays
 *        '-> failed <------'-> failed -> undo
 */
import { remainingTime, type UpdateRoutine } from "../update/routine.ts";
import { atPlaces } from "./observe.ts";
import type { PathView, Place, TestFailure, UndoResult, UploadsOutcome } from "./outcome.ts";
import { undoFailedDeployment } from "./release/undo-failure.ts";
import { reportReplacements } from "./replaced-version.ts";
import type { DeploymentRun } from "./request.ts";

type Uploads = Omit<UploadsOutcome, "kind">;

/** @param views the paths before the deployment */
export function* concludeDeployment(
  run: DeploymentRun,
  views: ReadonlyMap<Place, PathView>,
  uploads: Uploads,
): UpdateRoutine<UploadsOutcome> {
  const { request, host } = run;
  const test =
    uploads.succeeded && request.hasTest ? yield* host.runTest(yield* remainingTime(run.deadline)) : null;
  const succeeded = uploads.succeeded && test === null;
  const isUndone =
    request.rollbackOnFailure === true && !succeeded && (yield* undoFailures(run, views, uploads, test));
  if (!isUndone) yield* reportReplacements(run, uploads, views);
  if (test !== null) host.reportTest(test);
  return { ...uploads, kind: "uploaded", succeeded, ...(isUndone && { isUndone }) };
}

/** Returns true if uploads have failed, and all of them have been rolled back. A failed test counts against every upload. */
function* undoFailures(
  run: DeploymentRun,
  views: ReadonlyMap<Place, PathView>,
  { transfers }: Uploads,
  test: TestFailure | null,
): UpdateRoutine<boolean> {
  const failures = [...views].flatMap(([{ path, cluster }, before]) => {
    const transfer = transfers.find(
      (each) => each.job.path === path && each.cluster.job.name === cluster.name,
    );
    return transfer === undefined || (transfer.finished?.ok === true && test === null)
      ? []
      : { path, cluster, transfer, before };
  });
  const undone = yield* atPlaces(failures, function* (place): UpdateRoutine<boolean> {
    // A test that has not ended says nothing about the build.
    const result: UndoResult =
      test === null || test.kind === "failed"
        ? yield* undoFailedDeployment(run, place, place.transfer, place.before, test !== null)
        : { kind: "untested" };
    const image = place.transfer.source.index?.image;
    if (image !== undefined) run.host.notify(place, { kind: "undo_ended", image, result });
    return result.kind === "undone" && result.holders.length === 0;
  });
  return undone.length > 0 && undone.every(Boolean);
}
