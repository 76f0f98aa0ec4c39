/**
 * `sync --rollback-on-failure`: undoes a deployment that a hook or a server has failed.
 *
 * It signs a cancellation, as `release stop` does. A cancellation is dated just after the version that it cancels, so it needs
 * no voters and can never replace a later deployment. It also makes later rollbacks skip the failed version.
 */
import type { ImageId } from "../../../core/model/ids.ts";
import { annotationsOf } from "../../../core/model/record.ts";
import { releaseIdOf } from "../../../core/model/release.ts";
import { REMOVAL_REASONS } from "../../../core/model/record-reasons.ts";
import type { VersionRank } from "../../../reconciliation/version.ts";
import type { RootName } from "../../../storage/io/syscall-types.ts";
import { mergeReleaseHistories, newestReleaseIn, servedImageOf } from "../../survey/release-history.ts";
import { chooseReturnTarget, planCancellation } from "../../survey/release-plan.ts";
import type { SurveyedServer } from "../../survey/state.ts";
import { currentTime, remainingTime, runTask, sleep, type UpdateRoutine } from "../../update/routine.ts";
import { isConflict, rejectionReasonsOf } from "../../upload/replace-outcome.ts";
import type { UploadTransfer } from "../../upload/state.ts";
import { checkSigner } from "../checks.ts";
import type { HistoryVersion, VersionHistory } from "../history.ts";
import { fallbacksOf, knownServersOf, observeHistory, observePath } from "../observe.ts";
import type { PathView, Place, UndoResult } from "../outcome.ts";
import { type DeploymentRun, wallTime } from "../request.ts";

/** The rollback has its own time, because the deployment may have used up the deadline. */
const UNDO_MS_MIN = 30_000;
const UNDO_MS_MAX = 300_000;
/** How long to wait for running `check` hooks before the cancellation, and for the servers to switch after it. */
const SETTLE_MS = 10_000;
const POLL_MS = 250;
const ATTEMPTS_MAX = 3;
/** These reasons are no verdict on the version. */
const NEUTRAL_REASONS: readonly string[] = [
  ...REMOVAL_REASONS,
  "no_config",
  "busy",
  "not_running",
  "taken_back",
];

/** @param before the path before the deployment */
export function* undoFailedDeployment(
  command: DeploymentRun,
  place: Place,
  transfer: Readonly<UploadTransfer>,
  before: PathView | undefined,
): UpdateRoutine<UndoResult> {
  const [image, signedAt] = [transfer.source.index?.image, transfer.signed?.timestamp];
  if (image === undefined || signedAt === undefined || transfer.job.role === "assets")
    return { kind: "not_live" };
  if (!wasRejected(transfer)) return { kind: transfer.receipts.size > 0 ? "not_rejected" : "not_live" };
  const deadlineMs = Math.min(UNDO_MS_MAX, Math.max(UNDO_MS_MIN, command.request.deadlineMs));
  const down = before === undefined ? [] : knownServersOf(before).down;
  const run = { ...command, deadline: (yield* currentTime()) + deadlineMs, down };
  yield* observeUntil(
    run,
    place,
    (servers) =>
      holdersOf(servers, image).length > 0 || mergeReleaseHistories(servers).arriving?.image !== image,
  );
  const failed = { image, timestamp: signedAt };
  for (let attempts = 1; ; attempts++) {
    const { view, history } = yield* observeHistory(run, place);
    if (view.responding.length === 0) return { kind: "unreachable" };
    if ("kind" in history)
      return { kind: holdersOf(view.responding, image).length > 0 ? "no_target" : "not_live" };
    const planned = planUndo(history, failed, { before, hasReceipt: transfer.receipts.size > 0 });
    if ("kind" in planned) return planned;
    const { from, target } = planned;
    if (checkSigner(run, place, target) !== null) return { kind: "no_target" };
    const job = {
      source: "" as RootName,
      path: place.path,
      mode: "replace",
      known: target.image,
      startedAt: command.request.startedAt, // A job that has started since must not be superseded.
      record: annotationsOf({ environment: transfer.job.record?.environment }),
      ...knownServersOf(view),
      ...planCancellation(history, from, target.image, yield* wallTime(run)),
    } as const;
    const rules = { confirm: view.responding.length, deadlineMs: yield* remainingTime(run.deadline) };
    yield* runTask("upload", { job, entryPoints: fallbacksOf(view), rules, isSilent: true, onReport() {} });
    // A second job with the same files outranks the cancellation, and takes them for the version that was live before it.
    const isSignedAgain = (servers: readonly SurveyedServer[]): boolean => {
      const newest = newestReleaseIn(mergeReleaseHistories(servers));
      return newest?.image === image && newest.timestamp > from.timestamp;
    };
    const servers = yield* observeUntil(
      run,
      place,
      (all) => holdersOf(all, image).length === 0 || isSignedAgain(all),
    );
    if (servers.length === 0) return { kind: "unreachable" };
    if (!isSignedAgain(servers) || attempts === ATTEMPTS_MAX)
      return { kind: "undone", target, holders: holdersOf(servers, image) };
  }
}

/** Returns the signature to cancel and the version to return to, or the reason to leave the path as it is. */
function planUndo(
  history: VersionHistory,
  failed: VersionRank,
  { before, hasReceipt }: { readonly before: PathView | undefined; readonly hasReceipt: boolean },
): { readonly from: VersionRank; readonly target: HistoryVersion } | UndoResult {
  const { versions, silent } = history;
  const newest = newestReleaseIn(history);
  // The version may be live only on a server that has stopped responding since its receipt.
  const isHidden = silent.length > 0 && hasReceipt && (newest?.timestamp ?? 0) < failed.timestamp;
  const from = isHidden ? failed : newest;
  const build = releaseIdOf(versions.find(({ image }) => image === failed.image) ?? failed);
  const isReplacedSince = (time: number): boolean =>
    versions.some((each) => releaseIdOf(each) !== build && each.timestamp > time && !each.isTakenBack);
  // Another job may have signed the same files since. They are still ours, unless other files were live in between.
  if (from?.image !== failed.image || isReplacedSince(failed.timestamp)) return { kind: "not_live" };
  const previous = mergeReleaseHistories(before?.responding ?? []).versions.find(
    ({ isPresent }) => isPresent,
  );
  if (
    previous?.isUnverified === false &&
    releaseIdOf(previous) === build &&
    !isReplacedSince(previous.timestamp)
  )
    return { kind: "was_live" };
  const target = chooseReturnTarget(history, "stop", from);
  return target === null || target.isRevoked ? { kind: "no_target" } : { from, target };
}

function holdersOf(servers: readonly SurveyedServer[], image: ImageId): readonly SurveyedServer[] {
  return servers.filter((server) => servedImageOf(server) === image);
}

function wasRejected(transfer: Readonly<UploadTransfer>): boolean {
  const isVerdict = (reason: string): boolean => !isConflict(reason) && !NEUTRAL_REASONS.includes(reason);
  return transfer.hasHookFailed || rejectionReasonsOf(transfer).some(isVerdict);
}

/** Returns the responding servers once they meet the condition, or after a short time. */
function* observeUntil(
  run: DeploymentRun,
  place: Place,
  condition: (servers: readonly SurveyedServer[]) => boolean,
): UpdateRoutine<readonly SurveyedServer[]> {
  const until = (yield* currentTime()) + SETTLE_MS;
  for (;;) {
    const { responding } = yield* observePath(run, place);
    if (condition(responding) || (yield* currentTime()) >= until) return responding;
    yield* sleep(POLL_MS);
  }
}
