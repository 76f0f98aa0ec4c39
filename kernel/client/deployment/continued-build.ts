/**
 * Decides a plain deployment that a later version has replaced before it had all receipts.
 *
 * The servers report such an upload as superseded. If the later version is only a change to its files, the build is live, and
 * the deployment succeeds once its `after` hook has passed. `retain/replaced-build.ts` does the same for a conditional upload.
 */
import { minimumConfirmations } from "../../core/model/confirm-requirement.ts";
import type { ImageId } from "../../core/model/ids.ts";
import { SUPERSEDED } from "../outcome/failures.ts";
import { hasSucceeded } from "../survey/release-history.ts";
import type { SurveyedServer } from "../survey/state.ts";
import { currentTime, sleep, type UpdateRoutine, type UploadsResult } from "../update/routine.ts";
import { unmetCounts } from "../upload/progress/completion-rules.ts";
import { rejectionReasonsOf } from "../upload/replace-outcome.ts";
import type { UploadTransfer } from "../upload/state.ts";
import { buildIdOfTree } from "./build-ids.ts";
import { findHookVerdict } from "./hook-verdict.ts";
import { containsBuild, lineageOf } from "./lineage.ts";
import { isDown } from "../survey/survey.ts";
import { atPlaces, observePath } from "./observe.ts";
import type { Continuation, PathView, Place } from "./outcome.ts";
import type { DeploymentRequest, DeploymentRun } from "./request.ts";

const POLL_MS = 100;
const POLL_MS_MAX = 2_000;

type Transfer = Readonly<UploadTransfer>;

/** Returns the result with every continued upload as a success. It sends `failure_judged` for each upload that had failed. */
export function* judgeFailedUploads(run: DeploymentRun, result: UploadsResult): UpdateRoutine<UploadsResult> {
  const failures = result.transfers
    .filter(({ finished }) => finished?.ok === false)
    .map((transfer) => ({ path: transfer.job.path, cluster: transfer.cluster.job, transfer }));
  const continued = new Map<Transfer, UploadTransfer>();
  yield* atPlaces(failures, function* (place): UpdateRoutine<void> {
    const { transfer } = place;
    const continuation = wasSuperseded(transfer) ? yield* awaitContinuation(run, place, transfer) : null;
    run.host.notify(place, { kind: "failure_judged", continuation });
    if (continuation === null) return;
    const receipts = new Map(continuation.holders.map(({ machine, hostname }) => [machine, hostname ?? ""]));
    const finished = { ok: true, why: "received" } as const;
    continued.set(transfer, { ...transfer, finished, receipts: receipts as UploadTransfer["receipts"] });
  });
  if (continued.size === 0) return result;
  const transfers = result.transfers.map((each) => continued.get(each) ?? each);
  const succeeded = !result.sourceFailed && transfers.every(({ finished }) => finished?.ok === true);
  return { ...result, transfers, succeeded };
}

/** A change cannot be made to a rollout that has not passed, and the voters decide a conditional upload. */
function wasSuperseded(transfer: Transfer): boolean {
  const [{ job, condition, hasHookFailed }, reasons] = [transfer, rejectionReasonsOf(transfer)];
  const isPlain = job.mode === "replace" && job.canary === undefined && condition === null;
  return (
    isPlain && !hasHookFailed && reasons.length > 0 && reasons.every((each) => SUPERSEDED.includes(each))
  );
}

function* awaitContinuation(
  run: DeploymentRun,
  place: Place,
  { source: { index }, signed }: Transfer,
): UpdateRoutine<Continuation | null> {
  if (index === null || signed === null) return null;
  const build = buildIdOfTree(index);
  for (
    let pollMs = POLL_MS;
    (yield* currentTime()) < run.deadline;
    pollMs = Math.min(2 * pollMs, POLL_MS_MAX)
  ) {
    const verdict = judgeContinuation(run.request, yield* observePath(run, place), build, signed.timestamp);
    if (verdict !== "pending") return verdict;
    yield* sleep(pollMs);
  }
  return null;
}

/** Returns null if the deployment has failed. */
function judgeContinuation(
  request: DeploymentRequest,
  { responding, silent }: PathView,
  build: ImageId,
  since: number,
): Continuation | "pending" | null {
  const lineage = lineageOf(responding);
  const { versions, arriving } = lineage.releases;
  const contains = (image: ImageId): boolean => containsBuild(lineage, image, new Set([build])) === "yes";
  const live = versions.find(({ isPresent }) => isPresent);
  if (live === undefined || live.timestamp < since || !contains(live.image)) return null;
  const verdict = findHookVerdict(responding, build, since);
  // If every server has skipped our hook, that of the later change has tested our build.
  if (verdict === "failed" || (live.afterFailed && !hasSucceeded(responding, build))) return null;

  const hasBuild = (server: SurveyedServer): boolean => {
    const own = server.versions?.find(({ isPresent }) => isPresent);
    if (own === undefined || own.timestamp < since || !contains(own.image)) return false;
    const isTested = (own.isAfterPending !== true && !own.afterFailed) || hasSucceeded([server], build);
    return isTested && server.holdings.every(({ isVerifying }) => isVerifying !== true);
  };
  const holders = responding.filter(hasBuild);
  const isBusy = (server: SurveyedServer): boolean =>
    server.versions?.some(({ isAfterPending }) => isAfterPending) === true ||
    arriving?.servers.includes(server) === true;
  if (verdict === "pending" || responding.some((each) => !holders.includes(each) && isBusy(each)))
    return "pending";
  if (holders.length < responding.length || !silent.every(isDown)) return null;
  const total = holders.length + silent.length;
  const isEnough =
    request.confirm === null
      ? unmetCounts(request, holders.length, total).length === 0
      : holders.length >= minimumConfirmations(request.confirm, total);
  return isEnough ? { image: live.image, holders } : null;
}
