/**
 * The entry server's side of the protocol: consults the voters on behalf of a client, to reserve a version or to read
 * the outcome of a change. The entry server need not be a voter.
 *
 *   epoch known -> round -> majority: reserved | refused | outcome
 *        ^------- poll <--- no majority -> at the deadline: no_majority | busy, or unguarded if no epoch can be created
 */
import { removalCauseOf } from "../../records/removal-rules.ts";
import { randomBelow } from "../../../core/base/prng.ts";
import type { MonoMs } from "../../../core/model/ids.ts";
import { type Epoch, majorityOf, unlessDissolved, type VersionId } from "../../../core/model/votes.ts";
import type {
  LocatedVersion,
  OutcomeRequest,
  OutcomeResponse,
} from "../../../core/wire/messages/vote-types.ts";
import { getEntry } from "../../../reconciliation/catalog.ts";
import { compareVersions } from "../../../reconciliation/version.ts";
import { finalisableUntil } from "../../../reconciliation/version-role.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { ReservationResult } from "../../state/replication/admission.ts";
import {
  type Consultation,
  type DirectoryVotes,
  isDue,
  POLL_INTERVAL_MS,
  type Round,
  schedulePollOfVoters,
  type VoteTarget,
} from "../../state/replication/votes.ts";
import { resumeAfterReservation } from "../admission/admission.ts";
import { sendErrorResponse, sendResponse } from "../serving/send-response.ts";
import { missingMajorityIn } from "./poll-summary.ts";
import { grantsOf, judgeAttempt } from "./outcome.ts";
import { arrivingAt } from "./register.ts";
import { activeResponsesOf, endRound, isRoundComplete, startRound } from "./rounds.ts";
import { isUnusedPair, listedAddress, targetsOf, voterListModeOf } from "./voter-list.ts";

/** Mean pause before the voters are asked again. It is random, so that rival proposers do not stay in step. */
const RETRY_DELAY_MS = 40;
/** How long an inconclusive round waits for the remaining voters after a majority has responded. */
const STRAGGLER_WAIT_MS = 150;
/** A round that has no majority after this time triggers a poll, in case the epoch is outdated. */
const POLL_AFTER_MS = 500;
/** A client shortens its last query to fit its deadline. A voter that is silent for less than this may only be distant. */
const OVERDUE_MS_MIN = 1_000;

type Failure = Exclude<OutcomeResponse, { kind: "read" }>;

/** Advances a consultation, and responds to its client as soon as there is a result. */
export function advanceConsultation(
  node: NodeState,
  directory: DirectoryVotes,
  consultation: Consultation,
): void {
  const { lastPoll, diskError } = directory;
  const epoch = unlessDissolved(directory.stored?.epoch);
  // A poll must first show that no newer epoch has replaced the pair.
  const isUnused = isUnusedPair(epoch, voterListModeOf(node, directory));
  // A server that cannot write its database could not store the upload either, so the client should go elsewhere.
  if (diskError !== null && diskError.at >= consultation.startedAt && consultation.purpose.kind === "reserve")
    return finishReservation(node, directory, consultation, { kind: "disk_failed", code: diskError.code });
  if (epoch !== null && !isUnused) advanceRound(node, directory, consultation, epoch);
  if (!directory.consultations.includes(consultation)) return;
  const { round, failedRound, startedAt, reachedAt, deadline } = consultation;
  const poll = lastPoll !== null && lastPoll.startedAt >= (reachedAt ?? startedAt) ? lastPoll : null;
  if (poll?.obstacle)
    return fail(node, directory, consultation, { kind: "unguarded", reason: poll.obstacle });
  if (poll?.noMajority)
    return fail(node, directory, consultation, { kind: "no_majority", ...poll.noMajority });
  if (isDue(node, deadline)) {
    const latest =
      reachedAt !== null
        ? null
        : directory.task?.kind === "poll" && round === null
          ? directory.task.round
          : round;
    const { purpose } = consultation;
    const isFollowUp = latest === round && purpose.kind === "outcome" && purpose.request.attempt !== null;
    const overdueMs = Math.max(isFollowUp ? OVERDUE_MS_MIN : 0, (deadline - startedAt) / 2);
    const isOverdue = latest !== null && node.now.mono - latest.startedAt >= overdueMs;
    const failedInThisEpoch = failedRound?.request.epoch === epoch ? failedRound : null;
    const evidence = isOverdue ? latest : failedInThisEpoch;
    const missing = evidence === null ? null : missingMajorityIn(node, directory, evidence);
    return fail(
      node,
      directory,
      consultation,
      missing === null ? { kind: "busy" } : { kind: "no_majority", ...missing },
    );
  }
  const isStuck = epoch === null || isUnused || isDue(node, (reachedAt ?? startedAt) + POLL_AFTER_MS);
  if (isStuck && directory.task === null) requestPoll(node, directory, consultation);
}

function requestPoll(node: NodeState, directory: DirectoryVotes, { startedAt }: Consultation): void {
  const lastAt = directory.lastPoll?.startedAt ?? -Infinity;
  schedulePollOfVoters(node.votes, directory, lastAt < startedAt ? node.now.mono : lastAt + POLL_INTERVAL_MS);
}

function advanceRound(
  node: NodeState,
  directory: DirectoryVotes,
  consultation: Consultation,
  epoch: Epoch,
): void {
  const { round, purpose, path } = consultation;
  if (round === null) {
    if (!isDue(node, consultation.retryAt)) return;
    const operation =
      purpose.kind === "reserve"
        ? purpose.operation
        : ({ kind: "read", attempt: purpose.request.attempt } as const);
    consultation.round = startRound(
      node,
      directory,
      targetsOf(node, directory, epoch.members),
      operation,
      path,
    );
    consultation.majorityAt = null;
    return;
  }
  const retry = (delayMs: number): void => {
    endRound(directory, round);
    consultation.round = null;
    consultation.retryAt = (node.now.mono + delayMs / 2 + randomBelow(node.runtime.prng, delayMs)) as MonoMs;
    node.votes.isDirty = true;
  };
  if (round.request.epoch !== epoch) return retry(RETRY_DELAY_MS);
  const size = epoch.members.length;
  const results = activeResponsesOf(round).filter(({ result }) => result.kind !== "none");
  if (results.length < majorityOf(size)) {
    if (!isRoundComplete(round)) return;
    consultation.failedRound = round;
    if (directory.task === null) requestPoll(node, directory, consultation);
    return retry(POLL_INTERVAL_MS);
  }
  consultation.majorityAt ??= node.now.mono;
  consultation.reachedAt = node.now.mono;
  consultation.failedRound = null;
  const isOver = (): boolean =>
    isRoundComplete(round) || isDue(node, (consultation.majorityAt ?? 0) + STRAGGLER_WAIT_MS);
  if (purpose.kind === "outcome") {
    if (!continuesCluster(epoch, purpose.request.cluster)) {
      end(directory, consultation);
      return sendErrorResponse(node, purpose.requester, "other_voters");
    }
    const response = outcomeOf(node, purpose.request, round, size);
    if (response.verdict !== "made" && response.verdict !== "lost" && !isOver()) return;
    end(directory, consultation);
    return sendResponse(node, purpose.requester, { type: "Outcome", outcome: response });
  }
  const verdicts = results.flatMap(({ result }) => (result.kind === "reservation" ? [result.verdict] : []));
  if (verdicts.filter((verdict) => verdict === "granted").length >= majorityOf(size))
    return finishReservation(node, directory, consultation, {
      kind: "reserved",
      isDisputed: false,
      ...(epoch.cluster !== null && { cluster: epoch.cluster }),
    });
  if (!isOver()) return;
  const refusal = (["stale_base", "stale_time"] as const).find((each) => verdicts.includes(each));
  const willing = verdicts.filter((verdict) => verdict === "granted" || verdict === "wait");
  if (refusal === undefined || willing.length >= majorityOf(size)) return retry(RETRY_DELAY_MS);
  finishReservation(node, directory, consultation, { kind: refusal });
}

/** Returns false if the epoch is known not to descend from the cluster with this ID. */
function continuesCluster({ cluster, replaces }: Epoch, id: string | undefined): boolean {
  return id === undefined || cluster === null || cluster === id || replaces.includes(id);
}

function outcomeOf(
  node: NodeState,
  { path, attempt }: OutcomeRequest,
  round: Round,
  size: number,
): Extract<OutcomeResponse, { kind: "read" }> {
  const voters = activeResponsesOf(round).flatMap(({ from, result }) =>
    result.kind === "reading" ? [{ ...result, from }] : [],
  );
  const readings = { size, all: voters };
  /** Returns the greatest version. On a tie, the first holder wins. */
  const locate = (held: readonly (readonly [VoteTarget, VersionId | null])[]): LocatedVersion | null => {
    const present = held.flatMap(([address, version]) => (version === null ? [] : [{ address, version }]));
    const [found] = present.toSorted((a, b) => compareVersions(b.version, a.version));
    if (found === undefined) return null;
    const grants = grantsOf(readings, found.version);
    const isOwn = grants.length === 1 && grants[0]?.attempt === attempt?.id;
    return {
      timestamp: found.version.timestamp,
      image: found.version.image,
      address: listedAddress(node, found.address),
      isOwn,
    };
  };
  const { committed } = getEntry(node.catalog, path);
  const newest = locate([
    [null, committed],
    ...voters.map(({ from, record }) => [from, record.base] as const),
  ]);
  const arriving = locate([
    [null, arrivingAt(node, path)],
    ...voters.map((each) => [each.from, each.arriving] as const),
  ]);
  const verdict = attempt === null ? "lost" : judgeAttempt(readings, attempt);
  // Voters remember a deleted version. If we named it, the client would keep offering its change on that base.
  const isRemoved = committed === null && newest !== null && removalCauseOf(node, path, newest) !== null;
  // A client whose change is lost may sign it again, and must then pass the possible final signature of its base.
  const head = arriving ?? newest;
  const finalTimestamp = verdict === "lost" && head !== null ? finalisableUntil(head) : 0;
  return {
    kind: "read",
    verdict,
    newest: isRemoved && verdict === "lost" ? null : newest,
    arriving:
      arriving !== null && (newest === null || compareVersions(arriving, newest) > 0) ? arriving : null,
    reserved: Math.max(finalTimestamp, ...voters.map(({ record }) => record.reserved)),
    isHeld: voters.some(({ isHeld }) => isHeld),
  };
}

export function fail(
  node: NodeState,
  directory: DirectoryVotes,
  consultation: Consultation,
  failure: Failure,
): void {
  const { purpose } = consultation;
  if (purpose.kind === "reserve") return finishReservation(node, directory, consultation, failure);
  end(directory, consultation);
  sendResponse(node, purpose.requester, { type: "Outcome", outcome: failure });
}

function finishReservation(
  node: NodeState,
  directory: DirectoryVotes,
  consultation: Consultation,
  result: ReservationResult,
): void {
  const { purpose, path } = consultation;
  if (purpose.kind !== "reserve") return;
  const epoch = unlessDissolved(directory.stored?.epoch);
  if (result.kind !== "reserved" && epoch !== null) {
    const release = { kind: "release", version: purpose.operation.grant.version } as const;
    endRound(
      directory,
      startRound(node, directory, targetsOf(node, directory, epoch.members), release, path),
    );
  }
  end(directory, consultation, result.kind === "reserved");
  resumeAfterReservation(node, purpose.ticket, result);
}

/** Ends a consultation. With `keepsSending`, voters that we are still dialling receive the request too. */
function end(directory: DirectoryVotes, consultation: Consultation, keepsSending = false): void {
  const { round } = consultation;
  const isDialling = round !== null && [...round.replies.values()].some(({ kind }) => kind === "dialling");
  if (!keepsSending || !isDialling) endRound(directory, round);
  directory.consultations = directory.consultations.filter((each) => each !== consultation);
}
