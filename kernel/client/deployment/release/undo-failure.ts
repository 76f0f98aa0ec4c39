/**
 * `sync --rollback-on-failure`: undoes a deployment that a hook or a server has failed.
 *
 * It signs a cancellation, as `release stop` does. A cancellation is dated just after the version that it cancels, so it needs
 * no voters and can never replace a later deployment. It also makes later rollbacks skip the failed version.
 */
import type { ImageId } from "../../../core/model/ids.ts";
import { releaseIdOf } from "../../../core/model/release.ts";
import { REMOVAL_REASONS } from "../../../core/model/record-reasons.ts";
import type { RootName } from "../../../storage/io/syscall-types.ts";
import { mergeReleaseHistories, newestReleaseIn, servedImageOf } from "../../survey/release-history.ts";
import { chooseReturnTarget, planCancellation } from "../../survey/release-plan.ts";
import type { SurveyedServer } from "../../survey/state.ts";
import { currentTime, runTask, sleep, type UpdateRoutine } from "../../update/routine.ts";
import { isConflict, rejectionReasonsOf } from "../../upload/replace-outcome.ts";
import type { UploadTransfer } from "../../upload/state.ts";
import { checkSigner } from "../checks.ts";
import type { VersionHistory } from "../history.ts";
import { fallbacksOf, knownServersOf, observeHistory, observePath } from "../observe.ts";
import type { PathView, Place, UndoResult } from "../outcome.ts";
import { type DeploymentRun, wallTime } from "../request.ts";

/** The rollback has its own time, because the deployment may have used up the deadline. */
const UNDO_MS_MIN = 30_000;
const UNDO_MS_MAX = 300_000;
/** How long to wait for running `check` hooks before the cancellation, and for the servers to switch after it. */
const SETTLE_MS = 10_000;
const POLL_MS = 250;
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
  const run = { ...command, deadline: (yield* currentTime()) + deadlineMs };
  const isServed = (server: SurveyedServer): boolean => servedImageOf(server) === image;
  yield* observeUntil(
    run,
    place,
    (servers) => servers.some(isServed) || mergeReleaseHistories(servers).arriving?.image !== image,
  );
  const { view, history } = yield* observeHistory(run, place);
  if (view.responding.length === 0) return { kind: "unreachable" };
  if ("kind" in history) return { kind: view.responding.some(isServed) ? "no_target" : "not_live" };
  const listed = newestReleaseIn(history);
  // The version may be live only on a server that has stopped responding since its receipt.
  const isHidden =
    view.silent.length > 0 && transfer.receipts.size > 0 && (listed?.timestamp ?? 0) < signedAt;
  const newest = isHidden ? { image, timestamp: signedAt } : listed;
  if (newest?.image !== image || isSuperseded(history, image, signedAt)) return { kind: "not_live" };
  if (wasLive(before, history, image)) return { kind: "was_live" };
  const target = chooseReturnTarget(history, "stop", newest);
  if (target === null || target.isRevoked || checkSigner(run, place, target) !== null)
    return { kind: "no_target" };

  const job = {
    source: "" as RootName,
    path: place.path,
    mode: "replace",
    known: target.image,
    startedAt: command.request.startedAt, // A job that has started since must not be superseded.
    record: undoRecordOf(transfer),
    ...knownServersOf(view),
    ...planCancellation(history, newest, target.image, yield* wallTime(run)),
  } as const;
  const rules = { confirm: view.responding.length, deadlineMs };
  yield* runTask("upload", { job, entryPoints: fallbacksOf(view), rules, isSilent: true, onReport() {} });
  const servers = yield* observeUntil(run, place, (all) => !all.some(isServed));
  return servers.length === 0
    ? { kind: "unreachable" }
    : { kind: "undone", target, holders: servers.filter(isServed) };
}

function wasRejected(transfer: Readonly<UploadTransfer>): boolean {
  const isVerdict = (reason: string): boolean => !isConflict(reason) && !NEUTRAL_REASONS.includes(reason);
  return transfer.hasHookFailed || rejectionReasonsOf(transfer).some(isVerdict);
}

/** Another job may have signed the same files since. They are still ours, unless other files were live in between. */
function isSuperseded({ versions }: VersionHistory, image: ImageId, signedAt: number): boolean {
  return versions.some((each) => each.image !== image && each.timestamp > signedAt && !each.isTakenBack);
}

function wasLive(before: PathView | undefined, { versions }: VersionHistory, image: ImageId): boolean {
  const ours = versions.find((each) => each.image === image) ?? { image };
  return mergeReleaseHistories(before?.responding ?? []).versions.some(
    (each) => each.isPresent && !each.isUnverified && releaseIdOf(each) === releaseIdOf(ours),
  );
}

/** The restored version keeps its own message and commit. */
function undoRecordOf({ job: { record } }: Readonly<UploadTransfer>): { readonly environment?: string } {
  return record?.environment === undefined ? {} : { environment: record.environment };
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
