/**
 * `sync --rollback-on-failure`: undoes a deployment that a hook, a server or the job's own test has failed.
 *
 *   observe -> plan (`plan-undo.ts`) -> wait, or cancel -> observe again, until the build is gone or must stay,
 *   and the hooks of the restored version have ended
 *
 * It signs a cancellation, as `release stop` does. A cancellation is dated just after the version that it cancels, so it needs
 * no voters and can never replace a later deployment. It also makes later rollbacks skip the failed version.
 */
import { annotationsOf } from "../../../core/model/record.ts";
import { REMOVAL_REASONS } from "../../../core/model/record-reasons.ts";
import type { RootName } from "../../../storage/io/syscall-types.ts";
import { findRestorationFaults } from "../../survey/restoration-faults.ts";
import { newestReleaseIn, servedImageOf } from "../../survey/release-history.ts";
import { planCancellation } from "../../survey/release-plan.ts";
import type { SurveyedServer } from "../../survey/state.ts";
import { currentTime, remainingTime, runTask, sleep, type UpdateRoutine } from "../../update/routine.ts";
import { isConflict, rejectionReasonsOf } from "../../upload/replace-outcome.ts";
import type { UploadTransfer } from "../../upload/state.ts";
import { checkSigner } from "../checks.ts";
import type { VersionHistory } from "../history.ts";
import { fallbacksOf, knownServersOf, observeHistory } from "../observe.ts";
import type { PathView, Place, UndoResult } from "../outcome.ts";
import { type DeploymentRun, wallTime } from "../request.ts";
import { releaseIdOf } from "../../../core/model/release.ts";
import { rollbackTimestampOf } from "../../../reconciliation/version-role.ts";
import { buildIdOfTree } from "../build-ids.ts";
import { isProvenWithout, type Lineage, lineageOf, readLineage } from "../lineage.ts";
import { type FailedDeployment, planUndo, type UndoPlan } from "./plan-undo.ts";

/** The rollback has its own time, because the deployment may have used up the deadline. */
const UNDO_MS_MIN = 30_000;
const UNDO_MS_MAX = 300_000;
/** How long to wait for running hooks or the next step of another job before the cancellation, and for the servers to switch after it. */
const SETTLE_MS = 10_000;
const POLL_MS = 250;
const POLL_MS_MAX = 2_000;
const ATTEMPTS_MAX = 3;
/** These reasons are no verdict on the version. */
const NEUTRAL_REASONS: readonly string[] = [
  ...REMOVAL_REASONS,
  "no_config",
  "busy",
  "not_running",
  "taken_back",
];

type Cancellation = Extract<UndoPlan["step"], { kind: "cancel" }>;

/** @param before the path before the deployment */
export function* undoFailedDeployment(
  command: DeploymentRun,
  place: Place,
  transfer: Readonly<UploadTransfer>,
  before: PathView | undefined,
  hasFailedTest: boolean,
): UpdateRoutine<UndoResult> {
  const [{ index }, timestamp] = [transfer.source, transfer.signed?.timestamp];
  if (index === null || timestamp === undefined || !transfer.announced || transfer.job.role === "assets")
    return { kind: "not_live" };
  const deadlineMs = Math.min(UNDO_MS_MAX, Math.max(UNDO_MS_MIN, command.request.deadlineMs));
  const down = before === undefined ? [] : knownServersOf(before).down;
  const run = { ...command, deadline: (yield* currentTime()) + deadlineMs, down };
  const failed: FailedDeployment = {
    image: index.image,
    timestamp,
    build: transfer.job.record?.step?.live.id ?? buildIdOfTree(index),
    before: before?.responding ?? [],
    hasReceipt: transfer.receipts.size > 0,
    wasRejected: hasFailedTest || wasRejected(transfer),
    hasFailedTest,
  };
  const hookDeadline = Math.max(command.deadline, (yield* currentTime()) + SETTLE_MS);
  const cancellations: Cancellation[] = [];
  for (let since = yield* currentTime(), pollMs = POLL_MS; ;) {
    const { view, history } = yield* observeHistory(run, place);
    if (view.responding.length === 0) return { kind: "unreachable" };
    const serving = holdersOf(view.responding, failed);
    if ("kind" in history) return { kind: serving.length > 0 ? "no_target" : "not_live" };
    let plan = planUndo(history, yield* traceLaterVersions(place, history, failed), failed);
    const last = cancellations.at(-1);
    if (last !== undefined && !isOutranked(last, plan, history, cancellations.length)) {
      const faults = findRestorationFaults(view.responding, last.from, last.target.image);
      const holders = view.responding.filter(
        (each) => serving.includes(each) || mayBeCommitting(each, failed),
      );
      const isSwitching = holders.some((holder) => !faults.some(({ server }) => server === holder));
      const isStarting = faults.some(({ kind }) => kind === "after_pending");
      plan = {
        step: { kind: "undone", target: last.target, holders, faults },
        ...((isStarting || isSwitching) && { wait: isStarting ? "deployment" : "brief" }),
      };
    }
    const { step, wait } = plan;
    const now = yield* currentTime();
    if (
      wait !== undefined &&
      now < { brief: since + SETTLE_MS, hook: hookDeadline, deployment: run.deadline - SETTLE_MS }[wait]
    ) {
      // The undo's own time starts when the hook has failed.
      if (wait === "hook") [since, run.deadline] = [now, now + deadlineMs];
      yield* sleep(wait === "brief" ? POLL_MS : pollMs);
      pollMs = Math.min(1.5 * pollMs, POLL_MS_MAX);
      continue;
    }
    if (step.kind !== "cancel") return step;
    if ((yield* checkSigner(run, place, step.target)) !== null) return { kind: "no_target" };
    const time = yield* wallTime(run);
    const cause = hasFailedTest
      ? "test"
      : failed.wasRejected && !transfer.hasHookFailed
        ? "rejection"
        : "hook";
    const job = {
      source: "" as RootName,
      path: place.path,
      mode: "replace",
      known: step.target.image,
      startedAt: command.request.startedAt, // A job that has started since must not be superseded.
      record: {
        ...annotationsOf({ environment: transfer.job.record?.environment }),
        undo: { time: Math.floor(time), cause },
      },
      ...knownServersOf(view),
      ...planCancellation(history, step.from, step.target.image, time),
    } as const;
    const rules = { confirm: view.responding.length, deadlineMs: yield* remainingTime(run.deadline) };
    yield* runTask("upload", { job, entryPoints: fallbacksOf(view), rules, isSilent: true, onReport() {} });
    cancellations.push(step);
    since = yield* currentTime();
    // A slow hook may have used up the time, and the result must still be observed.
    run.deadline = Math.max(run.deadline, since + 2 * SETTLE_MS);
  }
}

/** Reads the log only if a later version is live, and the history does not show what it was made from. */
function* traceLaterVersions(
  { path }: Place,
  history: VersionHistory,
  failed: FailedDeployment,
): UpdateRoutine<Lineage> {
  const lineage = lineageOf(history.responding);
  const current = history.versions.find(({ isPresent }) => isPresent);
  const isClear =
    current === undefined ||
    (current.deployedAt ?? current.timestamp) <= failed.timestamp ||
    releaseIdOf(current) === failed.build ||
    isProvenWithout(lineage, current.image, new Set([failed.build]));
  return isClear ? lineage : yield* readLineage(path, history.responding);
}

/** Returns true if a concurrent job has made the cancellation void with a later signature, so that the new plan applies. */
function isOutranked(
  { from, target }: Cancellation,
  { step }: UndoPlan,
  history: VersionHistory,
  attempts: number,
): boolean {
  const isRestored = history.versions.some(
    (each) => each.isPresent && releaseIdOf(each) === releaseIdOf(target),
  );
  if ((step.kind === "not_live" && isRestored) || (step.kind === "cancel" && attempts === ATTEMPTS_MAX))
    return false;
  return (newestReleaseIn(history)?.timestamp ?? 0) > rollbackTimestampOf(from);
}

/** A server reports a version as a download until its commit has ended. On a slow disk, that is long after the switch. */
function mayBeCommitting({ holdings }: SurveyedServer, { image }: FailedDeployment): boolean {
  return holdings.some((each) => each.image === image && each.hold === undefined && each.hasSource !== false);
}

function holdersOf(
  servers: readonly SurveyedServer[],
  { image, build }: FailedDeployment,
): readonly SurveyedServer[] {
  return servers.filter(
    (server) =>
      servedImageOf(server) === image ||
      server.versions?.some((each) => each.isPresent && releaseIdOf(each) === build),
  );
}

function wasRejected(transfer: Readonly<UploadTransfer>): boolean {
  const isVerdict = (reason: string): boolean => !isConflict(reason) && !NEUTRAL_REASONS.includes(reason);
  return transfer.hasHookFailed || rejectionReasonsOf(transfer).some(isVerdict);
}
