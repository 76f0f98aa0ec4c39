/**
 * The voting protocol's entry points: routes its events, and runs its planner.
 *
 * A conditional change is published only after a majority of the directory's voters has reserved its timestamp.
 * `docs/dev/votes.md` explains the protocol. Events only update the state; `advanceVotes` then examines all of it.
 */
import { directoryAt } from "../../../boundary/config.ts";
import type { Event } from "../../../boundary/event.ts";
import type { MonoMs, VPath } from "../../../core/model/ids.ts";
import type { Response } from "../../../core/wire/messages/message-types.ts";
import type { Peer } from "../../../gossip/peer-table.ts";
import type { DiskResult } from "../../../storage/disk-requests.ts";
import { setProblem } from "../../state/monitoring/problems.ts";
import type { NodeState } from "../../state/node-state.ts";
import {
  type DirectoryVotes,
  openDirectoryVotes,
  type RoundReply,
  schedulePollOfVoters,
  type VotesOperation,
  type VoteTag,
} from "../../state/replication/votes.ts";
import { isAmong } from "./epoch-plan.ts";
import { advanceEpoch, reviewEpoch } from "./epochs.ts";
import {
  handleVotesLoaded,
  handleVotesSaved,
  isLoaded,
  loadWhenDue,
  respondWithError,
  saveIfAwaited,
} from "./persistence.ts";
import { advanceConsultation, fail } from "./proposer.ts";
import { ABSTENTIONS, endRound, NOT_SERVED, recordReply, sendDialledRequests } from "./rounds.ts";
import { adoptEpoch, answerVoteRequest } from "./voter.ts";

/** Minimum delay of a poll that a peer's packet or response triggers. */
const TRIGGERED_POLL_DELAY_MS = 1_000;

/** Runs the planner if it has new input, or if one of its timers is due. */
export function advanceVotes(node: NodeState): void {
  const { votes } = node;
  if (votes.wakeAt !== null && node.now.mono >= votes.wakeAt) votes.isDirty = true;
  while (votes.isDirty) {
    votes.isDirty = false;
    votes.wakeAt = null;
    for (const directory of votes.directories.values()) advanceDirectory(node, directory);
  }
}

function advanceDirectory(node: NodeState, directory: DirectoryVotes): void {
  if (!isServed(node, directory)) {
    for (const { from } of directory.inbox.splice(0)) respondWithError(node, directory, from, NOT_SERVED);
    for (const consultation of directory.consultations) fail(node, directory, consultation, { kind: "busy" });
    if (isLoaded(directory)) saveIfAwaited(node, directory);
    return;
  }
  for (const round of directory.rounds.values()) sendDialledRequests(node, directory, round);
  if (isLoaded(directory)) {
    for (const request of directory.inbox.splice(0)) answerVoteRequest(node, directory, request);
    advanceEpoch(node, directory);
    saveIfAwaited(node, directory);
  } else loadWhenDue(node, directory);
  for (const consultation of directory.consultations) advanceConsultation(node, directory, consultation);
}

function isServed({ config }: NodeState, { key }: DirectoryVotes): boolean {
  return directoryAt(config, `/${key}` as VPath) !== undefined;
}

/** Reviews each directory's epoch, and drops rounds that nobody waits for. Called once per gossip round. */
export function reviewVoters(node: NodeState): void {
  for (const directory of node.votes.directories.values()) {
    const owned = [directory.task?.round, ...directory.consultations.map(({ round }) => round)];
    for (const round of directory.rounds.values())
      if (!owned.includes(round) && node.now.mono - round.startedAt >= node.config.limits.requestMs)
        endRound(directory, round);
    if (!isServed(node, directory)) setProblem(node, `voters of ${directory.key}`, null);
    else if (isLoaded(directory)) reviewEpoch(node, directory);
  }
}

/** Handles the response to a vote request. `response` is null if the request failed. */
export function handleVoteResponse(
  node: NodeState,
  { key, round, to }: VoteTag,
  response: Response | null,
): void {
  const directory = openDirectoryVotes(node.votes, key);
  const abstains = response?.type === "Error" && ABSTENTIONS.includes(response.text);
  const reply: RoundReply =
    response?.type === "Vote" ? { kind: "response", response } : { kind: abstains ? "not_served" : "failed" };
  const isPoll = directory.task?.round.id === round;
  recordReply(node, directory, round, to, reply);
  if (response?.type !== "Vote" || !isLoaded(directory)) return;
  if (response.newerEpoch !== null) adoptEpoch(node, directory, response.newerEpoch);
  const { epoch } = directory.stored;
  if (!isPoll && epoch !== null && isAmong(epoch.members, response) && response.activeIn !== epoch.id)
    schedulePollOfVoters(node.votes, directory, node.now.mono + TRIGGERED_POLL_DELAY_MS);
}

export function handleVotesDiskResult(
  node: NodeState,
  { kind, key }: VotesOperation,
  result: DiskResult,
): void {
  (kind === "load_votes" ? handleVotesLoaded : handleVotesSaved)(
    node,
    openDirectoryVotes(node.votes, key),
    result,
  );
}

export function handleVoteVerified(
  node: NodeState,
  { key, request }: Extract<VotesOperation, { kind: "verify_vote" }>,
  isValid: boolean,
): void {
  const directory = openDirectoryVotes(node.votes, key);
  if (isValid) directory.inbox.push({ ...request, isVerified: true });
  else respondWithError(node, directory, request.from, "signature_mismatch");
}

/** Makes the planner look at its rounds again, because a connection has opened or closed. */
export function noteConnectionChange({ votes }: NodeState): void {
  for (const { rounds } of votes.directories.values()) votes.isDirty ||= rounds.size > 0;
}

/** Polls a voter that seems to have restarted. If it has lost its database, it does not know that it was one. */
export function notePeerRestart(node: NodeState, peer: Peer): void {
  for (const directory of node.votes.directories.values()) {
    const members = directory.stored?.epoch?.members ?? [];
    const mayBeVoter = isAmong(members, peer) || isAmong(directory.wanted?.voters ?? [], peer);
    if (mayBeVoter && isAmong(members, node.config)) restartReview(node, directory);
  }
}

export function handlePeerListChange(
  node: NodeState,
  { peers, troubles = [], isPartial }: Extract<Event, { kind: "peers_resolved" }>,
): void {
  const resolved = new Set(["peers.txt", ...peers.map(({ name }) => name)]);
  const failing = troubles.map(({ name }) => name).filter((name) => !resolved.has(name));
  node.votes.unresolved = isPartial === undefined ? [] : failing.length > 0 ? failing : null;
  handleVoterSettingsChange(node);
}

export function handleVoterSettingsChange(node: NodeState): void {
  for (const directory of node.votes.directories.values()) {
    directory.wanted = null;
    schedulePollOfVoters(node.votes, directory, node.now.mono);
    restartReview(node, directory);
  }
}

function restartReview(node: NodeState, directory: DirectoryVotes): void {
  const at = node.now.mono + TRIGGERED_POLL_DELAY_MS;
  node.votes.isDirty = true;
  schedulePollOfVoters(node.votes, directory, at);
  directory.reviewAt = Math.min(directory.reviewAt, at) as MonoMs;
  directory.reviewDelayMs = 0;
}
