/**
 * Keeps a directory's epoch, the agreed voter list, in line with the configuration.
 *
 *   poll -> prepare -> accept -> adopt the chosen epoch -> poll -> copy the records -> active
 *
 * The voters of an epoch choose its successor by single-decree Paxos. It is not enough for each voter to read from a
 * majority of its own previous list: two quick changes could then skip a list under which a change was decided.
 * `test/simulation/models/` shows both.
 *
 * An idle cluster sends nothing. A poll is triggered by a client, a changed list, or a restarted peer.
 */
import { settingsOf } from "../../../boundary/config.ts";
import { randomBelow } from "../../../core/base/prng.ts";
import { type Address, keyOf, type MonoMs } from "../../../core/model/ids.ts";
import { type Epoch, majorityOf, type Member } from "../../../core/model/votes.ts";
import { ENTRIES_MAX } from "../../../core/wire/limits.ts";
import { RECORDS_PER_COPY } from "../../../core/wire/messages/vote-types.ts";
import { setProblem } from "../../state/monitoring/problems.ts";
import type { NodeState } from "../../state/node-state.ts";
import {
  type EpochTask,
  isDue,
  type RecordSource,
  type Round,
  schedulePollOfVoters,
  type WantedVoters,
} from "../../state/replication/votes.ts";
import {
  disputeIn,
  type EpochSituation,
  isAmong,
  laggardsIn,
  missingMajorityIn,
  obstacleIn,
  planEpochStep,
} from "./epoch-plan.ts";
import { type LoadedVotes, updateVoterState } from "./persistence.ts";
import { inheritRecord, isActiveVoter } from "./register.ts";
import { endRound, isRoundComplete, randomVoteId, responsesOf, startRound } from "./rounds.ts";
import { activateVoter, adoptEpoch, compareBallots, isMemberOf } from "./voter.ts";
import { addressesOf, areListsCompatible, targetsOf, voterListOf, wantedVotersOf } from "./voter-list.ts";

/** How long a poll waits for the remaining servers once a majority has responded. */
const STRAGGLER_WAIT_MS = 1_000;
/** A poll without a majority ends after this time, unless a connection to a silent server is open. */
const DIAL_WAIT_MS = 3_000;
const RETRY_DELAY_MS = 100;
const REVIEW_DELAY_MS = 2_000;
const REVIEW_DELAY_MS_MAX = 60_000;
/** A forced epoch skips this many numbers, so that it also wins against epochs that only the lost voters knew. */
const FORCED_EPOCH_STEP = 1_000;

export function advanceEpoch(node: NodeState, directory: LoadedVotes): void {
  const { task, stored } = directory;
  if (task === null) return pollWhenDue(node, directory);
  if (task.round.request.epoch !== stored.epoch) return endTask(node, directory, 0);
  if (task.kind === "poll") return advancePoll(node, directory, task.round);
  const isOver =
    isRoundComplete(task.round) || isDue(node, task.round.startedAt + node.config.limits.requestMs);
  if (task.kind === "copy") advanceCopy(node, directory, task, isOver);
  else advanceElection(node, directory, task, isOver);
}

/** Ends the current task. If `pollAfterMs` is not null, another poll follows. */
function endTask(node: NodeState, directory: LoadedVotes, pollAfterMs: number | null): void {
  endRound(directory, directory.task?.round ?? null);
  directory.task = null;
  node.votes.isDirty = true;
  if (pollAfterMs !== null) schedulePollOfVoters(node.votes, directory, node.now.mono + pollAfterMs);
}

function pollWhenDue(node: NodeState, directory: LoadedVotes): void {
  if (directory.pollAt === null || !isDue(node, directory.pollAt)) return;
  const wanted = wantedVotersOf(node, directory);
  if (wanted === null) return;
  const { epoch } = directory.stored;
  // The previous voters are sealed by our request, and only a member that is catching up needs them.
  const previous = epoch !== null && isCatchingUp(node, directory) ? (epoch.previous?.members ?? []) : [];
  const members = targetsOf(node, directory, [...(epoch?.members ?? []), ...previous]);
  directory.wanted = wanted;
  directory.pollAt = null;
  directory.task = {
    kind: "poll",
    round: startRound(node, directory, [null, ...addressesOf(wanted), ...members], {
      kind: "status",
      sender: node.config.machine,
    }),
  };
}

function isCatchingUp(node: NodeState, directory: LoadedVotes): boolean {
  const { epoch } = directory.stored;
  return epoch !== null && isMemberOf(node, directory, epoch) && !isActiveVoter(directory);
}

function advancePoll(node: NodeState, directory: LoadedVotes, poll: Round): void {
  const isComplete = isRoundComplete(poll);
  if (!isComplete && !isDue(node, poll.startedAt + STRAGGLER_WAIT_MS)) return;
  for (const [address, reply] of poll.replies) {
    if (address !== null && reply.kind === "response")
      directory.identities.set(address, reply.response.machine);
    if (address !== null && reply.kind === "not_served") directory.identities.set(address, null);
  }
  const listedAs = responsesOf(poll).flatMap(({ result }) =>
    result.kind === "status" ? result.listedAs : [],
  );
  if (listedAs.length > 0) directory.listedAs = [...new Set(listedAs)];
  const wanted = wantedVotersOf(node, directory);
  if (wanted === null || addressesOf(wanted).some((address) => !poll.replies.has(address)))
    return endTask(node, directory, 0);
  directory.wanted = wanted;
  directory.hasPolled = true;
  const situation = situationOf(node, directory, wanted, poll);
  const step = planEpochStep(situation);
  const noMajority = step.kind === "none" ? missingMajorityIn(poll, situation.epoch, wanted) : null;
  const obstacle = obstacleIn(situation);
  if (!isComplete && noMajority !== null && obstacle === null && isWorthWaiting(node, poll)) return;
  directory.lastPoll = { startedAt: poll.startedAt, obstacle, noMajority, laggards: laggardsIn(situation) };
  saveIdentities(node, directory, wanted);
  reportProblem(node, directory, situation);
  endTask(node, directory, step.kind === "poll_again" ? RETRY_DELAY_MS : null);
  if (step.kind === "copy") copyFrom(node, directory, step.sources);
  if (step.kind === "elect") beginElection(node, directory, step.members, step.isForced);
}

function isWorthWaiting(node: NodeState, { startedAt, replies }: Round): boolean {
  const isConnected = [...replies.values()].some(({ kind }) => kind === "pending");
  return !isDue(node, startedAt + (isConnected ? node.config.limits.requestMs : DIAL_WAIT_MS));
}

function situationOf(
  node: NodeState,
  directory: LoadedVotes,
  wanted: WantedVoters,
  poll: Round,
): EpochSituation {
  return {
    self: node.config.machine,
    epoch: directory.stored.epoch,
    wanted,
    poll,
    hasDemand: directory.consultations.length > 0,
    forcedFrom: settingsOf(node.config.settings, directory.key).forceVoters,
  };
}

/** Remembers who is at each address, so that a restart does not turn a server that is down into an unknown entry. */
function saveIdentities(node: NodeState, directory: LoadedVotes, { voters }: WantedVoters): void {
  const { identities, stored } = directory;
  for (const { machine, addresses } of voters)
    if (machine !== null) for (const address of addresses) identities.set(address, machine);
  for (const address of identities.keys())
    if (!node.gossip.view.listed.has(address)) identities.delete(address);
  const isSaved =
    stored.identities.length === identities.size &&
    stored.identities.every(({ address, machine }) => identities.get(address) === machine);
  if (!isSaved)
    updateVoterState(directory, {
      identities: Array.from(identities, ([address, machine]) => ({ address, machine })).slice(
        0,
        ENTRIES_MAX,
      ),
    });
}

function reportProblem(node: NodeState, directory: LoadedVotes, situation: EpochSituation): void {
  const { epoch, wanted } = situation;
  const names = (voters: readonly { readonly name: string }[]): string =>
    voters.map(({ name }) => name).join(", ");
  // A list that is being changed differs for a moment, so only a difference that outlasts several reviews is reported.
  const isStuck =
    epoch !== null && directory.reviewDelayMs >= REVIEW_DELAY_MS_MAX && !matchesEpoch(wanted, epoch);
  const remedy =
    disputeIn(situation) === null
      ? `start a majority of both lists; if most current voters are permanently lost, set \`force-voters: ${epoch?.number}\` for this directory in server.yaml`
      : "give all servers the same peers.txt, or pin `voters` in server.yaml";
  const message = `the voters are still ${names(epoch?.members ?? [])}, but this server's configuration calls for ${names(wanted.voters)}: ${remedy}`;
  setProblem(node, `voters of ${directory.key}`, isStuck ? message : null);
}

function matchesEpoch({ voters }: WantedVoters, { members }: Epoch): boolean {
  return areListsCompatible(voterListOf(voters), voterListOf(members));
}

function beginElection(
  node: NodeState,
  directory: LoadedVotes,
  members: readonly Member[],
  isForced: boolean,
): void {
  const { epoch: current, promised } = directory.stored;
  const previous = current === null ? null : { id: current.id, members: current.members };
  const number = (current?.number ?? 0) + (isForced && current !== null ? FORCED_EPOCH_STEP : 1);
  const epoch = {
    number,
    id: randomVoteId(node),
    members,
    previous,
    isForced,
    cluster: null,
    replaces: [],
    isManual: false,
  };
  // The random part keeps ballots unique even if this server has restarted, or lost its database.
  const round =
    Math.max(directory.ballotRound, promised?.round ?? 0) + 1 + randomBelow(node.runtime.prng, 2 ** 20);
  const ballot = { round, machine: node.config.machine };
  const electorate = isForced || current === null ? members : current.members;
  directory.ballotRound = round;
  const prepare = startRound(node, directory, targetsOf(node, directory, electorate), {
    kind: "prepare",
    ballot,
    isForced,
  });
  directory.task = {
    kind: "prepare",
    round: prepare,
    ballot,
    epoch,
    isForced,
    electorate: electorate.length,
  };
}

function advanceElection(
  node: NodeState,
  directory: LoadedVotes,
  task: Extract<EpochTask, { ballot: unknown }>,
  isOver: boolean,
): void {
  const { round, ballot, isForced } = task;
  const results = responsesOf(round).flatMap(({ result }) => (result.kind === "ballot" ? [result] : []));
  const promises = results.filter(({ promised }) => compareBallots(promised, ballot) === 0);
  if (promises.length < majorityOf(task.electorate)) {
    if (!isOver && promises.length === results.length) return;
    for (const { promised } of results)
      directory.ballotRound = Math.max(directory.ballotRound, promised.round);
    const pauseMs = promises.length === results.length ? REVIEW_DELAY_MS : RETRY_DELAY_MS;
    return endTask(node, directory, pauseMs + randomBelow(node.runtime.prng, 4 * RETRY_DELAY_MS));
  }
  endTask(node, directory, null);
  if (task.kind === "accept") return adoptEpoch(node, directory, task.epoch);
  const earlier = promises.flatMap(({ accepted }) =>
    accepted === null || (isForced && !accepted.epoch.isForced) ? [] : [accepted],
  );
  const { epoch } = earlier.toSorted((a, b) => compareBallots(a.ballot, b.ballot)).at(-1) ?? task;
  const accept = startRound(node, directory, [...round.replies.keys()], {
    kind: "accept",
    proposal: { ballot, epoch },
    isForced,
  });
  directory.task = { ...task, kind: "accept", round: accept, epoch };
}

function copyFrom(node: NodeState, directory: LoadedVotes, sources: readonly RecordSource[]): void {
  const [source] = sources;
  if (source !== undefined) {
    directory.task = {
      kind: "copy",
      sources,
      round: startRound(node, directory, [source.address], { kind: "copy", after: null }),
    };
    return;
  }
  if (directory.stored.epoch !== null) activateVoter(node, directory, directory.stored.epoch);
  schedulePollOfVoters(node.votes, directory, node.now.mono);
}

function advanceCopy(
  node: NodeState,
  directory: LoadedVotes,
  { round, sources }: Extract<EpochTask, { kind: "copy" }>,
  isOver: boolean,
): void {
  if (!isOver) return;
  const [response] = responsesOf(round);
  if (response?.result.kind !== "records" || response.token !== sources[0]?.token)
    return endTask(node, directory, REVIEW_DELAY_MS);
  const { records } = response.result;
  for (const record of records) if (keyOf(record.path) === directory.key) inheritRecord(directory, record);
  endTask(node, directory, null);
  const last = records.at(RECORDS_PER_COPY - 1);
  if (last === undefined) return copyFrom(node, directory, sources.slice(1));
  directory.task = {
    kind: "copy",
    sources,
    round: startRound(node, directory, [response.from], { kind: "copy", after: last.path }),
  };
}

/** Polls again, with a growing delay, while the epoch differs from the configuration or a live voter lags. */
export function reviewEpoch(node: NodeState, directory: LoadedVotes): void {
  const { epoch } = directory.stored;
  const { mono } = node.now;
  if (epoch === null || directory.task !== null || mono < directory.reviewAt) return;
  const wanted = wantedVotersOf(node, directory);
  if (wanted === null) return;
  directory.wanted = wanted;
  const self = { machine: node.config.machine };
  const wasSeen = (address: Address): boolean =>
    mono - (node.gossip.view.listed.get(address)?.lastSeenAt ?? -Infinity) < node.config.limits.silenceMs;
  const isConcerned = isAmong(epoch.members, self) || isAmong(wanted.voters, self);
  const isUnsettled =
    !matchesEpoch(wanted, epoch) ||
    isCatchingUp(node, directory) ||
    (directory.lastPoll?.laggards.some(wasSeen) ?? true);
  if (isConcerned && isUnsettled) {
    schedulePollOfVoters(node.votes, directory, mono);
    directory.reviewDelayMs = Math.min(
      REVIEW_DELAY_MS_MAX,
      Math.max(REVIEW_DELAY_MS, 2 * directory.reviewDelayMs),
    );
  } else {
    directory.reviewDelayMs = 0;
    setProblem(node, `voters of ${directory.key}`, null);
  }
  directory.reviewAt = (mono + Math.max(REVIEW_DELAY_MS, directory.reviewDelayMs)) as MonoMs;
}
