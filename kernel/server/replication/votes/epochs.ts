/**
 * Runs the rounds that find, change and join a directory's epoch, the agreed voter list.
 *
 *   poll -> prepare -> accept -> adopt the chosen epoch -> poll -> copy the records -> active
 *
 * The voters of an epoch choose its successor by single-decree Paxos. It is not enough for each voter to read from a
 * majority of its own previous list: two quick changes could then skip a list under which a change was decided.
 * `test/simulation/models/` shows both.
 *
 * A poll is triggered by a client, a changed configuration, a restarted peer, `founding.ts` or `review.ts`.
 */
import { randomBelow } from "../../../core/base/prng.ts";
import { keyOf } from "../../../core/model/ids.ts";
import {
  type Epoch,
  isDissolved,
  majorityOf,
  REPLACED_CLUSTERS_MAX,
  unlessDissolved,
} from "../../../core/model/votes.ts";
import { RECORDS_PER_COPY, STATUS_MACHINES_MAX } from "../../../core/wire/messages/vote-types.ts";
import type { NodeState } from "../../state/node-state.ts";
import {
  type EpochTask,
  isDue,
  type RecordSource,
  type Round,
  schedulePollOfVoters,
  type VoteTarget,
} from "../../state/replication/votes.ts";
import { answerInquiries, isOlderRelease } from "./commands.ts";
import { isDissolutionPossible } from "./dissolution.ts";
import { type EpochChange, mayTakeSeat, obstacleIn, planEpochStep } from "./epoch-plan.ts";
import { FOUNDERS_MIN, yieldsToRival } from "./founding.ts";
import { clusterOf, isAmong } from "./epoch-order.ts";
import type { LoadedVotes } from "./persistence.ts";
import {
  isAvailable,
  missingMajorityIn,
  type PollSummary,
  summarisePoll,
  asSeenByClients,
} from "./poll-summary.ts";
import { inheritRecord, isActiveVoter } from "./register.ts";
import { REVIEW_DELAY_MS, samplePeers } from "./review.ts";
import { endRound, isRoundComplete, randomVoteId, responsesOf, startRound } from "./rounds.ts";
import { awaitsImages, settleUnbackedRecords, unbackedVersionsOf } from "./unbacked-records.ts";
import { activateVoter, adoptEpoch, compareBallots, isMemberOf } from "./voter.ts";
import {
  configuredServersOf,
  isUnusedPair,
  listedAddress,
  machineAt,
  servingEntriesOf,
  targetsOf,
  voterListModeOf,
  handoverTargetsOf,
  unlistedVotersOf,
} from "./voter-list.ts";

/** How long a poll waits for the remaining servers once a majority has responded. */
const STRAGGLER_WAIT_MS = 1_000;
/** A poll without a majority ends after this time, unless a connection to a silent server is open. */
const DIAL_WAIT_MS = 3_000;
const RETRY_DELAY_MS = 100;

export function advanceEpoch(node: NodeState, directory: LoadedVotes): void {
  const { task, stored } = directory;
  if (task === null) return pollWhenDue(node, directory);
  if (task.round.request.epoch !== stored.epoch) return endTask(node, directory, 0);
  if (task.kind === "poll") return advancePoll(node, directory, task);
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
  const epoch = unlessDissolved(directory.stored.epoch);
  if (epoch === null && node.votes.isResolving && directory.inquiries.length === 0) return;
  const isOfAllPeers =
    directory.pollsAllPeers ||
    (epoch === null && (directory.isFounding || directory.consultations.length > 0)) ||
    directory.inquiries.some(({ request }) => request.withPeers || request.command !== null);
  const peers = isOfAllPeers ? servingEntriesOf(node, directory) : samplePeers(node, directory);
  const members = epoch?.members ?? [];
  const pinned = voterListModeOf(node, directory) === "pinned" ? configuredServersOf(node, directory) : [];
  const targets = [
    null,
    ...handoverTargetsOf(node, directory, [...members, ...pinned]),
    ...previousVotersOf(node, directory),
    ...peers.map(({ address }) => address),
    ...directory.foreign,
  ];
  const machines = [
    ...(directory.isInvited ? [node.config.machine] : []),
    ...members.map(({ machine }) => machine),
    ...peers.map((entry) => machineAt(node, directory, entry)),
  ];
  const unlisted = unlistedVotersOf(node, directory);
  const round = startRound(node, directory, targets, {
    kind: "status",
    sender: node.config.machine,
    ...(unlisted.length > 0 && { unlisted }),
    machines: machines.filter((machine) => machine !== null).slice(0, STATUS_MACHINES_MAX),
    versions: unbackedVersionsOf(node, directory),
  });
  directory.pollAt = null;
  directory.pollsAllPeers = false;
  directory.task = { kind: "poll", round, isOfAllPeers };
}

/** Returns the previous voters while we need their records or images. Our request seals them. */
function previousVotersOf(node: NodeState, directory: LoadedVotes): readonly VoteTarget[] {
  const { epoch } = directory.stored;
  if (epoch === null || !isMemberOf(node, directory, epoch)) return [];
  if (isActiveVoter(directory) && !awaitsImages(node, directory)) return [];
  const targets = handoverTargetsOf(node, directory, epoch.previous?.members ?? []);
  // After the reset of a clone, the unlisted ones are the servers from which it was copied.
  return epoch.isForced ? targets.filter((target) => listedAddress(node, target) !== null) : targets;
}

function advancePoll(
  node: NodeState,
  directory: LoadedVotes,
  { round, isOfAllPeers }: Extract<EpochTask, { kind: "poll" }>,
): void {
  const isComplete = isRoundComplete(round);
  if (!isComplete && !isDue(node, round.startedAt + STRAGGLER_WAIT_MS)) return;
  const poll = summarisePoll(node, directory, round);
  // The poll is repeated if we have learnt since its start where a voter is, or that we may contact it.
  const list = unlessDissolved(poll.epoch);
  const needed = list?.members ?? (isOfAllPeers ? poll.configured : []);
  if (targetsOf(node, directory, needed).some((target) => !round.replies.has(target))) {
    directory.pollsAllPeers ||= isOfAllPeers;
    return endTask(node, directory, RETRY_DELAY_MS);
  }
  const isFounding =
    directory.isFounding &&
    !yieldsToRival(node, directory) &&
    poll.peers.filter(isAvailable).length >= FOUNDERS_MIN &&
    !poll.peers.some(isOlderRelease);
  const hasDemand = (isFounding || directory.consultations.length > 0) && !node.votes.isResolving;
  const planned = planEpochStep(poll, { hasDemand, isOfAllPeers });
  const obstacle = list !== null || isOfAllPeers ? obstacleIn(poll) : null;
  const noMajority = planned.kind === "none" ? missingMajorityIn(node, directory, round) : null;
  const awaitsConsent = planned.kind === "copy" && isDissolutionPossible(poll);
  const hasCommand = directory.inquiries.some(({ request }) =>
    request.command?.machines.some((machine) => !isAmong([...poll.responses, ...poll.voters], { machine })),
  );
  // A distant spare may always be slower than the voters.
  const awaitsSpare =
    planned.kind === "none" &&
    directory.consultations.length + directory.inquiries.length === 0 &&
    poll.peers.some(({ address }) => round.replies.get(address)?.kind === "pending");
  if (
    !isComplete &&
    ((noMajority !== null && obstacle === null) || hasCommand || awaitsSpare || awaitsConsent) &&
    isWorthWaiting(node, round)
  )
    return;
  directory.isFounding &&= !isOfAllPeers;
  const laggards = poll.voters
    .map(asSeenByClients)
    .filter((voter) => !isAvailable(voter) && voter.state !== "older_server")
    .map(({ seat }) => seat);
  directory.lastPoll = { startedAt: round.startedAt, obstacle, noMajority, laggards };
  for (const [address, { kind }] of round.replies)
    if (address !== null && kind !== "foreign") directory.foreign.delete(address);
  settleUnbackedRecords(node, directory, round, poll);
  const step = answerInquiries(node, directory, round, poll) ?? planned;
  directory.pollsAllPeers ||= step.kind === "poll_all";
  endTask(node, directory, step.kind === "poll_all" ? 0 : null);
  if (step.kind === "copy") copyFrom(node, directory, step.sources);
  else if (step.kind === "reset") concludeElection(node, directory, nextEpoch(node, poll, step));
  else if ("members" in step) beginElection(node, directory, poll, step);
}

function isWorthWaiting(node: NodeState, { startedAt, replies }: Round): boolean {
  const isConnected = [...replies.values()].some(({ kind }) => kind === "pending");
  return !isDue(node, startedAt + (isConnected ? node.config.limits.requestMs : DIAL_WAIT_MS));
}

function nextEpoch(
  node: NodeState,
  poll: PollSummary,
  { kind, members, isManual, absorbs = [] }: EpochChange,
): Epoch {
  const { epoch: current, mode, forceVoters } = poll;
  const servers = [...poll.voters, ...poll.peers].filter((server) => isAmong(members, server));
  const number = (current?.number ?? 0) + 1;
  const epoch = {
    // A `force-voters` that was left in the configuration must not match a later list.
    number: number === forceVoters ? number + 1 : number,
    id: randomVoteId(node),
    members,
    previous: current && { id: current.id, members: current.members },
    isForced: kind !== "successor",
    cluster: current?.cluster ?? null,
    replaces: [...absorbs, ...(current?.replaces ?? [])].slice(0, REPLACED_CLUSTERS_MAX),
    isManual,
    ...(kind === "reset" && { isReset: true }),
  };
  if (isDissolved(epoch) && current !== null) return { ...epoch, id: clusterOf(current) };
  const staysWithoutId =
    servers.some(isOlderRelease) || (!isManual && isUnusedPair(current, mode) && isUnusedPair(epoch, mode));
  if (epoch.cluster === null ? staysWithoutId : !epoch.isForced) return epoch;
  const merged = servers.flatMap(({ response }) => response?.otherCluster ?? []);
  const replaced = epoch.isForced ? [...(current === null ? [] : [clusterOf(current)]), ...merged] : [];
  const replaces = [...new Set([...replaced, ...epoch.replaces])].slice(0, REPLACED_CLUSTERS_MAX);
  return { ...epoch, cluster: randomVoteId(node), replaces };
}

function beginElection(
  node: NodeState,
  directory: LoadedVotes,
  poll: PollSummary,
  change: EpochChange,
): void {
  const { promised } = directory.stored;
  const epoch = nextEpoch(node, poll, change);
  const { isForced } = epoch;
  // The random part keeps ballots unique even if this server has restarted, or lost its database.
  const round =
    Math.max(directory.ballotRound, promised?.round ?? 0) + 1 + randomBelow(node.runtime.prng, 2 ** 20);
  const ballot = { round, machine: node.config.machine };
  const electorate = isForced
    ? [...poll.voters, ...poll.peers].flatMap((each) =>
        each.response !== null && mayTakeSeat(poll, each) ? [each.response.from] : [],
      )
    : handoverTargetsOf(node, directory, poll.voters);
  const quorum = isForced
    ? Math.max(epoch.members.length, electorate.length)
    : majorityOf(poll.voters.length);
  const prepare = startRound(node, directory, electorate, { kind: "prepare", ballot, isForced });
  directory.ballotRound = round;
  directory.task = { kind: "prepare", round: prepare, ballot, epoch, isForced, quorum };
}

/** Adopts an epoch that we have chosen. The next poll notifies the members, and every peer of a new or ended cluster. */
function concludeElection(node: NodeState, directory: LoadedVotes, epoch: Epoch): void {
  directory.pollsAllPeers ||=
    isDissolved(epoch) || epoch.cluster !== directory.stored.epoch?.cluster || directory.foreign.size > 0;
  adoptEpoch(node, directory, epoch);
  schedulePollOfVoters(node.votes, directory, node.now.mono);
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
  if (promises.length < task.quorum) {
    if (!isOver && promises.length === results.length) return;
    for (const { promised } of results)
      directory.ballotRound = Math.max(directory.ballotRound, promised.round);
    const pauseMs = promises.length === results.length ? REVIEW_DELAY_MS : RETRY_DELAY_MS;
    return endTask(node, directory, pauseMs + randomBelow(node.runtime.prng, 4 * RETRY_DELAY_MS));
  }
  endTask(node, directory, null);
  if (task.kind === "accept") return concludeElection(node, directory, task.epoch);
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
