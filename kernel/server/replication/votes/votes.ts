/**
 * The voting protocol's entry points: routes its events, and runs its planner.
 *
 * A conditional change is published only after a majority of the directory's voters has reserved its timestamp.
 * `docs/dev/votes.md` explains the protocol. Events only update the state; `advanceVotes` then examines all of it.
 */
import { directoryAt } from "../../../boundary/config.ts";
import type { Event } from "../../../boundary/event.ts";
import { type Address, type ConnId, hostOf, type MonoMs, type VPath } from "../../../core/model/ids.ts";
import { VOTERS_MAX } from "../../../core/model/votes.ts";
import type { EpochAnnouncement } from "../../../core/wire/messages/membership-types.ts";
import type { VoteResponse } from "../../../core/wire/messages/vote-types.ts";
import type { Response } from "../../../core/wire/messages/message-types.ts";
import { forgetPeer, type Peer, peerAt } from "../../../gossip/peer-table.ts";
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
import { evaluateQueuedUploads } from "../admission/admission.ts";
import { advanceInquiries, failInquiries } from "./commands.ts";
import { advanceEpoch } from "./epochs.ts";
import { foundBeforeFirstSwitch, postponeFounding, releaseFirstSwitch, reviewFoundings } from "./founding.ts";
import { isAmong } from "./epoch-order.ts";
import { reportMajority } from "./majority-health.ts";
import { reviewEpoch, pingFellowVoters } from "./review.ts";
import {
  handleVotesLoaded,
  handleVotesSaved,
  isLoaded,
  type LoadedVotes,
  loadWhenDue,
  respondWithError,
  saveChanges,
} from "./persistence.ts";
import { advanceConsultation, fail } from "./proposer.ts";
import { ABSTENTIONS, endRound, NOT_SERVED, recordReply, sendDialledRequests } from "./rounds.ts";
import { answerVoteRequest, learnEpoch, isBystander } from "./voter.ts";
import { peerAddressOf } from "../../state/network-effects.ts";
import type { DiskResult } from "../../../storage/disk-results.ts";

/** Minimum delay of a poll that a peer's packet or response triggers. */
const TRIGGERED_POLL_DELAY_MS = 1_000;

/** Runs the planner if it has new input, or if one of its timers is due. */
export function advanceVotes(node: NodeState): void {
  const { votes } = node;
  for (const key of votes.deployed) if (votes.deployed.delete(key)) foundBeforeFirstSwitch(node, key);
  if (votes.wakeAt !== null && node.now.mono >= votes.wakeAt) votes.isDirty = true;
  while (votes.isDirty) {
    votes.isDirty = false;
    votes.wakeAt = null;
    for (const directory of votes.directories.values()) {
      advanceDirectory(node, directory);
      releaseFirstSwitch(node, directory);
    }
  }
}

function advanceDirectory(node: NodeState, directory: DirectoryVotes): void {
  if (!isServed(node, directory)) {
    for (const { from } of directory.inbox.splice(0)) respondWithError(node, directory, from, NOT_SERVED);
    for (const consultation of directory.consultations) fail(node, directory, consultation, { kind: "busy" });
    failInquiries(node, directory, NOT_SERVED);
    if (isLoaded(directory)) saveChanges(node, directory);
    return;
  }
  for (const round of directory.rounds.values()) sendDialledRequests(node, directory, round);
  if (isLoaded(directory)) {
    if (directory.inbox.some(({ from }) => "requester" in from && from.isListed))
      postponeFounding(node, directory.key);
    for (const request of directory.inbox.splice(0)) answerVoteRequest(node, directory, request);
    useAnnouncements(node, directory);
    advanceInquiries(node, directory);
    advanceEpoch(node, directory);
    saveChanges(node, directory);
  } else {
    loadWhenDue(node, directory);
    if (!directory.isLoading) failInquiries(node, directory, "disk_failed");
  }
  for (const consultation of directory.consultations) advanceConsultation(node, directory, consultation);
}

export function handleEpochAnnouncement(
  node: NodeState,
  conn: ConnId,
  { path, epoch, isListed }: EpochAnnouncement,
): void {
  const address = peerAddressOf(node, conn);
  const configured = directoryAt(node.config, path);
  if (configured === undefined || address === null || !node.config.features.includes("votes")) return;
  const { announcements } = openDirectoryVotes(node.votes, configured.key);
  announcements.set(hostOf(address), { epoch, isMutual: isListed, hasVersion: false });
}

function useAnnouncements(node: NodeState, directory: LoadedVotes): void {
  for (const [host, { epoch, isMutual, hasVersion }] of directory.announcements) {
    const isFirst = directory.stored.epoch === null;
    if (isFirst && !isMutual && !hasVersion) continue;
    directory.announcements.delete(host);
    if (
      learnEpoch(node, directory, epoch, { machine: null, isMutual: isMutual || isFirst }) !== "foreign" ||
      directory.foreign.size > 0
    )
      continue;
    // A poll finds either a member that vouches for a reset, or the address to report.
    directory.pollsAllPeers = true;
    schedulePollOfVoters(node.votes, directory, node.now.mono + TRIGGERED_POLL_DELAY_MS);
  }
}

function isServed({ config }: NodeState, { key }: DirectoryVotes): boolean {
  return directoryAt(config, `/${key}` as VPath) !== undefined;
}

/** Reviews each directory's epoch, and drops rounds that nobody waits for. Called once per gossip round. */
export function reviewVoters(node: NodeState): void {
  reviewFoundings(node);
  pingFellowVoters(node);
  for (const directory of node.votes.directories.values()) {
    const owned = [directory.task?.round, ...directory.consultations.map(({ round }) => round)];
    for (const round of directory.rounds.values())
      if (!owned.includes(round) && node.now.mono - round.startedAt >= node.config.limits.requestMs)
        endRound(directory, round);
    for (const conn of directory.announcedOn)
      if (!node.connections.conns.has(conn)) directory.announcedOn.delete(conn);
    if (!isServed(node, directory)) setProblem(node, `voters of ${directory.key}`, null);
    else if (isLoaded(directory)) reviewEpoch(node, directory);
    reportMajority(node, directory);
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
    response?.type === "Vote" && isLoaded(directory)
      ? examineResponse(node, directory, to, response)
      : { kind: abstains ? "not_served" : "failed" };
  recordReply(node, directory, round, to, reply);
  const epoch = directory.stored?.epoch ?? null;
  if (reply.kind !== "response" || epoch === null || directory.task?.round.id === round) return;
  if (reply.response.activeIn !== epoch.id && directory.rounds.has(round))
    schedulePollOfVoters(node.votes, directory, node.now.mono + TRIGGERED_POLL_DELAY_MS);
}

/** Learns the responder's epoch and identity, unless it belongs to another cluster. */
function examineResponse(
  node: NodeState,
  directory: LoadedVotes,
  from: Address,
  response: VoteResponse,
): RoundReply {
  const { machine, newerEpoch, otherCluster, activeIn } = response;
  const isListed = node.gossip.view.listed.has(from);
  const isMutual = isListed && response.isListed;
  if (otherCluster !== null || learnEpoch(node, directory, newerEpoch, { machine, isMutual }) === "foreign") {
    directory.pollsAllPeers ||= isMutual && directory.foreign.size === 0;
    if (isListed && directory.foreign.size < VOTERS_MAX) directory.foreign.add(from);
    // The new owner of a reused address sends us no gossip, so clients would still be sent there for its former owner.
    const former = peerAt(node.gossip.view, from);
    if (former !== null && former.machine !== machine) forgetPeer(node.gossip.view, former);
    return { kind: "foreign", response };
  }
  const { epoch } = directory.stored;
  if (isListed) directory.machines.set(from, machine);
  if (epoch !== null && isAmong(epoch.members, response)) {
    directory.voterAddresses.set(machine, from);
    directory.respondedAt.set(machine, node.now.mono);
    directory.isAttached ||= isMutual && activeIn !== null && machine !== node.config.machine;
  }
  return { kind: "response", response };
}

export function handleVotesDiskResult(
  node: NodeState,
  { kind, key }: VotesOperation,
  result: DiskResult,
): void {
  const directory = openDirectoryVotes(node.votes, key);
  const mayBlockUploads = !directory.hasDurableEpoch;
  (kind === "load_votes" ? handleVotesLoaded : handleVotesSaved)(node, directory, result);
  if (mayBlockUploads && node.runtime.phase === "running") evaluateQueuedUploads(node);
}

export function handleCommandVerified(
  { votes }: NodeState,
  { key, inquiry }: Extract<VotesOperation, { kind: "verify_command" }>,
  isAuthorised: boolean,
): void {
  openDirectoryVotes(votes, key).inquiries.push({ ...inquiry, isAuthorised, firstRound: votes.nextRound });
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
  for (const { rounds, firstSwitchAt } of votes.directories.values())
    votes.isDirty ||= rounds.size > 0 || firstSwitchAt !== null;
}

/** Polls a voter that seems to have restarted. If it has lost its database, it does not know that it was one. */
export function notePeerRestart(node: NodeState, peer: Peer): void {
  for (const directory of node.votes.directories.values()) {
    const members = directory.stored?.epoch?.members ?? [];
    if (isAmong(members, peer) && isAmong(members, node.config)) restartReview(node, directory);
  }
}

export function handlePeerListChange(
  node: NodeState,
  { peers, troubles = [], isPartial }: Extract<Event, { kind: "peers_resolved" }>,
): void {
  const resolved = new Set(["peers.txt", ...peers.map(({ name }) => name)]);
  node.votes.isResolving = isPartial === true && troubles.every(({ name }) => resolved.has(name));
  const { listed } = node.gossip.view;
  for (const directory of node.votes.directories.values()) {
    directory.isAttached = false;
    directory.announcedOn.clear();
    for (const addresses of [directory.machines, directory.foreign])
      for (const address of addresses.keys()) if (!listed.has(address)) addresses.delete(address);
  }
  handleVoterSettingsChange(node);
}

export function handleVoterSettingsChange(node: NodeState): void {
  for (const directory of node.votes.directories.values()) {
    const epoch = directory.stored?.epoch ?? null;
    if (epoch !== null && isBystander(node, directory, epoch)) continue;
    schedulePollOfVoters(node.votes, directory, node.now.mono);
    restartReview(node, directory);
  }
}

function restartReview(node: NodeState, directory: DirectoryVotes): void {
  const at = node.now.mono + TRIGGERED_POLL_DELAY_MS;
  node.votes.isDirty = true;
  schedulePollOfVoters(node.votes, directory, at);
  directory.reviewAt = Math.min(directory.reviewAt, at) as MonoMs;
  directory.unsettledSince = null;
}
