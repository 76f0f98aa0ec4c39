/**
 * Determines the outcome of a conditional replace that has no reservation, because the cluster cannot vote.
 *
 * Each server then accepts whichever competing upload reaches it first, so the client polls the cluster to see which
 * version the servers converge on. Polling starts while the upload is still running, because a server sends its receipt
 * only after its `after` hook has finished. By then, another change may already have been deployed on top of ours.
 *
 * A change counts as made only if it reached a majority, since the other servers could otherwise agree on a rival. That
 * is necessary, but not sufficient: no client can stop a lagging server from accepting a later change to the old version.
 */
import { isJsonObject } from "../../boundary/status/status-page-parser.ts";
import type { IndexBody } from "../../core/index/builder.ts";
import type { ImageId } from "../../core/model/ids.ts";
import type { SurveyedServer } from "../survey/survey.ts";
import {
  areAllConflicts,
  checkConvergence,
  containsChange,
  evaluateReplacePoll,
  hasReachedMajority,
  hasSeenNewerVersion,
  isMajority,
  isServedByMajority,
  type ReplaceAttempt,
  type ReplaceConvergence,
} from "../upload/replace-outcome.ts";
import type { UpdateTarget } from "./read-base.ts";
import {
  currentTime,
  hasEnded,
  notify,
  runTask,
  sleep,
  startTask,
  stopUpload,
  type TaskOf,
  type UpdateRoutine,
  waitUntil,
} from "./routine.ts";

const POLL_INTERVAL_MS = 1_000; // Interval between surveys of the cluster.
export const SURVEY_TIMEOUT_MS = 60_000;
const CONVERGENCE_TIMEOUT_MS = 30_000; // How long to wait for the servers to converge after the upload ends.

export type UnguardedRace = UpdateTarget & {
  readonly attempt: ReplaceAttempt;
  readonly upload: TaskOf<"upload">;
  /** The tree that the upload replaces. If known, a winning version is checked for whether it contains our change. */
  readonly before: IndexBody | undefined;
  readonly mustConfirm: boolean;
  /** When the upload's deadline passes, on the monotonic clock. */
  readonly deadline: number;
};

/** `succeeded` is true if the upload met its own success rules, and reached enough servers. */
export type RaceResult = { readonly succeeded: boolean; readonly convergence: ReplaceConvergence };

type PollResult = { readonly convergence: ReplaceConvergence; readonly servers: readonly SurveyedServer[] };

const OPEN = { kind: "open" } as const;

/** Follows the upload until its outcome is known, and ends it. */
export function* awaitRaceResult(race: UnguardedRace): UpdateRoutine<RaceResult> {
  const { attempt, upload, mustConfirm } = race;
  const poll = yield* pollUntilDecided(race);
  const succeeded = upload.result?.succeeded === true;
  yield* stopUpload(upload);
  // With `--confirm` or `--without-majority`, the user has chosen how many servers are enough.
  const needsMajority = !mustConfirm && attempt.unguarded !== "no_majority";
  if (succeeded) {
    if (!needsMajority || (yield* haveMostListedServersReported(attempt)))
      return { succeeded, convergence: OPEN };
    const convergence = yield* awaitMajority(race);
    return { succeeded: convergence.kind === "ours", convergence };
  }
  const convergence = yield* withContainment(race, poll.convergence);
  const isOnMinority =
    convergence.kind === "superseded" &&
    convergence.isIn === true &&
    !attempt.wasOurs &&
    !isServedByMajority(poll.servers, convergence.by);
  return { succeeded, convergence: isOnMinority && needsMajority ? yield* awaitMajority(race) : convergence };
}

/**
 * Polls the cluster until it has converged or the upload has ended. If the upload failed only because of conflicts, the
 * polling continues for a while, because either side may still win.
 */
function* pollUntilDecided({
  entryPoints,
  deadlineMs,
  mustConfirm,
  attempt,
  upload,
}: UnguardedRace): UpdateRoutine<PollResult> {
  let giveUpAt = Infinity;
  /** Waits for a condition or a time. Returns false if there is no reason to poll any longer. */
  function* wait(condition: () => boolean, until: number): UpdateRoutine<boolean> {
    if (giveUpAt === Infinity) {
      yield* waitUntil(() => condition() || hasEnded(upload), until);
      if (upload.result === undefined) return true;
      const { succeeded, sourceFailed } = upload.result;
      if (succeeded || sourceFailed || attempt.isTooEarly || !areAllConflicts(attempt.refusals)) return false;
      giveUpAt = (yield* currentTime()) + Math.min(CONVERGENCE_TIMEOUT_MS, deadlineMs);
    }
    // A survey that has started is always awaited, because it has a timeout of its own.
    yield* waitUntil(condition, until === Infinity ? until : Math.min(until, giveUpAt));
    return condition() || (yield* currentTime()) < giveUpAt;
  }
  while (yield* wait(() => false, (yield* currentTime()) + POLL_INTERVAL_MS)) {
    const context = {
      isOvertaken: hasSeenNewerVersion(attempt),
      hasEnded: hasEnded(upload),
      mustSay: mustConfirm,
    };
    const survey = yield* startTask("survey", { entryPoints, deadlineMs: SURVEY_TIMEOUT_MS });
    if (!(yield* wait(() => hasEnded(survey), Infinity))) break;
    const { result: servers = [] } = survey;
    const convergence = evaluateReplacePoll(attempt, servers, context);
    if (convergence.kind !== "open") return { convergence, servers };
  }
  return { convergence: OPEN, servers: [] };
}

/** Checks whether the winner contains our change, which can happen even if no poll saw our version on all servers. */
function* withContainment(
  { entryPoints, deadlineMs, before, upload }: UnguardedRace,
  convergence: ReplaceConvergence,
): UpdateRoutine<ReplaceConvergence> {
  const ours = upload.result?.index ?? null;
  if (convergence.kind !== "superseded" || convergence.isIn === true || before === undefined || ours === null)
    return convergence;
  const later = yield* runTask("read", {
    entryPoints,
    wanted: { kind: "index" },
    deadlineMs: Math.min(SURVEY_TIMEOUT_MS, deadlineMs),
  });
  return later.ok && containsChange(before, ours, later.index) ? { ...convergence, isIn: true } : convergence;
}

/**
 * Returns true if the receipts are a majority even of the entry server's whole peer list, which saves a survey. The
 * uploader itself counts only the servers that the entry server has seen since it started. 0.6.12 reports no others.
 */
function* haveMostListedServersReported({ entry, received }: ReplaceAttempt): UpdateRoutine<boolean> {
  const status = entry === null ? null : yield* runTask("page", { address: entry, target: "/status/" });
  if (status === null) return false;
  const { peers } = status;
  const listed = isJsonObject(peers) ? peers["listed"] : undefined;
  return typeof listed !== "number" || isMajority(received.size, listed + 1); // a server need not list itself
}

/** Polls until a majority has had our version or agrees on another one, or until the deadline. */
function* awaitMajority(race: UnguardedRace): UpdateRoutine<ReplaceConvergence> {
  const { entryPoints, attempt, deadline } = race;
  const ours: ImageId = attempt.ours ?? attempt.before;
  for (let polls = 1; ; polls++) {
    const servers = yield* runTask("survey", { entryPoints, deadlineMs: SURVEY_TIMEOUT_MS });
    if (hasReachedMajority(servers, ours, attempt.received)) return { kind: "ours" };
    const found = checkConvergence(servers, attempt.before, ours);
    if (found.kind === "superseded" && isServedByMajority(servers, found.by))
      return yield* withContainment(race, found);
    if ((yield* currentTime()) + POLL_INTERVAL_MS >= deadline) return OPEN;
    if (polls === 1) yield* notify({ kind: "awaiting_majority" });
    yield* sleep(POLL_INTERVAL_MS);
  }
}
