/**
 * Answers vote requests, from peers and from this server's own rounds.
 *
 * Every request carries the sender's epoch. Adopting a greater epoch seals ours: from then on this voter grants and
 * counts nothing until it has copied the records of the previous voters (`epochs.ts`). Only peers may change the epoch.
 * Anybody with read access may reserve, because a reservation needs a deploy key's signature.
 */
import { directoryFor } from "../../../boundary/config.ts";
import { registerOperation } from "../../../boundary/pending-operations.ts";
import { unreachable } from "../../../core/base/assert.ts";
import { compareText, fromHex } from "../../../core/base/text.ts";
import { compareVPath, keyOf, type MachineId, type ConnId, hostOf } from "../../../core/model/ids.ts";
import { type Ballot, type Epoch, isDissolved } from "../../../core/model/votes.ts";
import {
  RECORDS_PER_COPY,
  type VoteOperation,
  type VoteRequest,
  type VoteResult,
  type PathReading,
} from "../../../core/wire/messages/vote-types.ts";
import { uploadPayload } from "../../../signatures/payload.ts";
import {
  isPeerListComplete,
  isSelfListed,
  isWithdrawn,
  listedEntriesOf,
} from "../../cluster/membership/roster.ts";
import { peerAddressOf, requestPage } from "../../state/network-effects.ts";
import { logEvent, type NodeState } from "../../state/node-state.ts";
import {
  schedulePollOfVoters,
  type VoterRequest,
  type DirectoryVotes,
} from "../../state/replication/votes.ts";
import { authorisedKeysFor } from "../../cluster/auth/authorised-keys.ts";
import { draftRecord } from "../admission/draft-records.ts";
import { isHandoverToOne, supportsDissolution } from "./dissolution.ts";
import { type LoadedVotes, respondWhenDurable, respondWithError, updateVoterState } from "./persistence.ts";
import { currentRecordOf, isActiveVoter, readPath, release, reserve } from "./register.ts";
import {
  clusterOf,
  compareEpochs,
  type EpochOrder,
  holdsSeat,
  isAmong,
  isFirstEpoch,
  seatsOf,
} from "./epoch-order.ts";
import { holdsVersion, isFetching, hasMissingImages } from "./unbacked-records.ts";
import {
  hasMorePeersThanSeats,
  listedMachinesOf,
  machineAt,
  voterCountOf,
  wantedListOf,
} from "./voter-list.ts";

const NO_RESULT: VoteResult = { kind: "none" };

export function answerVoteRequest(node: NodeState, directory: LoadedVotes, received: VoterRequest): void {
  const { request, from, isVerified } = received;
  if (request.operation.kind === "reserve" && !isVerified)
    return verifyReservation(node, directory, received, request.operation);
  const isListed = "round" in from || from.isListed;
  const { operation } = request;
  const isStatus = operation.kind === "status";
  // Only a poll identifies its sender, so no other request can move this server to another cluster.
  const isMutual =
    isStatus &&
    (directory.stored.epoch === null || operation.unlisted?.includes(node.config.machine) !== true);
  const sender = { machine: isStatus ? operation.sender : null, isMutual };
  const order = isListed
    ? learnEpoch(node, directory, request.epoch, sender)
    : compareEpochs(request.epoch, directory.stored.epoch, false);
  const isInvitation =
    !isListed && order !== "foreign" && isAmong(directory.stored.epoch?.members ?? [], sender);
  const isFirstInvitation = isInvitation && !directory.isInvited;
  directory.isInvited ||= isInvitation;
  if (isFirstInvitation || (order === "newer" && !isListed))
    schedulePollOfVoters(node.votes, directory, node.now.mono + UNLISTED_POLL_DELAY_MS);
  const isCurrent = request.epoch?.id === directory.stored.epoch?.id;
  const result = isCurrent || isStatus ? perform(node, directory, request, isListed) : NO_RESULT;
  if (result.kind === "reading" && "requester" in from)
    fetchGrantedVersion(node, from.requester.conn, result);
  const { token, epoch, activeIn } = directory.stored;
  respondWhenDurable(node, directory, from, {
    machine: node.config.machine,
    token,
    newerEpoch: order === "older" ? epoch : null,
    epochId: epoch?.id ?? null,
    activeIn,
    otherCluster: order === "foreign" && isStatus && epoch !== null ? clusterOf(epoch) : null,
    wanted: isStatus ? wantedListOf(node, directory) : null,
    isListed,
    result,
  });
}

/** Limits the rate at which an unlisted host can make us poll the voters. */
const UNLISTED_POLL_DELAY_MS = 1_000;

/** An entry server that has delisted us sends no gossip, so we would never count the version that we have granted. */
function fetchGrantedVersion(node: NodeState, conn: ConnId, { record, arriving }: PathReading): void {
  const sender = peerAddressOf(node, conn);
  const isMissing = record.grants.some(({ version }) => version.timestamp > (record.base?.timestamp ?? 0));
  if (sender === null || arriving !== null || !isMissing) return;
  for (const { address, lastSeenAt } of listedEntriesOf(node))
    if (
      hostOf(address) === hostOf(sender) &&
      node.now.mono - (lastSeenAt ?? 0) > node.config.limits.quietAfterMs
    )
      requestPage(node, { kind: "page", address }, "/base-dirs/");
}

function verifyReservation(
  node: NodeState,
  directory: LoadedVotes,
  received: VoterRequest,
  { grant: { version }, key, signature }: Extract<VoteOperation, { kind: "reserve" }>,
): void {
  const { path } = received.request;
  const configured = directoryFor(node.config, path);
  const refuse = (code: string): void => respondWithError(node, directory, received.from, code);
  if (typeof configured === "string") return refuse(configured);
  if (version.timestamp > node.now.wall + node.config.limits.futureSkewMs)
    return refuse("timestamp_in_future");
  const keys: readonly string[] = authorisedKeysFor(
    node.auth.keys,
    configured,
    { sender: { kind: "client" }, version },
    node.now,
  );
  if (!keys.includes(key)) return refuse("signature_mismatch");
  node.effects.push({
    kind: "verify",
    op: registerOperation(node.runtime.operations, {
      kind: "verify_vote",
      key: directory.key,
      request: received,
    }),
    checks: [
      { payload: uploadPayload(path, version.image, version.timestamp), signature, publicKey: fromHex(key) },
    ],
  });
}

function perform(
  node: NodeState,
  directory: LoadedVotes,
  { path, epoch, operation }: VoteRequest,
  isListed: boolean,
): VoteResult {
  const isVoter = isActiveVoter(directory) && typeof directoryFor(node.config, path) !== "string";
  switch (operation.kind) {
    case "status":
      return statusOf(node, directory, epoch, operation);
    case "reserve": {
      if (!isVoter) return NO_RESULT;
      const { grant, signature } = operation;
      const verdict = reserve(node, directory, path, grant);
      if (verdict === "granted") draftRecord(node, path, { ...grant.version, signatures: [signature] });
      return { kind: "reservation", verdict };
    }
    case "release":
      release(directory, path, operation.version);
      return NO_RESULT;
    case "read":
      return isVoter ? { kind: "reading", ...readPath(node, directory, path, operation.attempt) } : NO_RESULT;
    case "prepare":
    case "accept":
      return isListed && (operation.isForced || isActiveVoter(directory) || isSoleMember(node, directory))
        ? castBallot(directory, operation)
        : NO_RESULT;
    case "copy": {
      const { after } = operation;
      const paths = (directory.sortedPaths ??= [...directory.records.keys()].toSorted(compareVPath));
      const from = paths.findIndex((each) => after === null || compareVPath(each, after) > 0);
      const page = from < 0 ? [] : paths.slice(from, from + RECORDS_PER_COPY);
      return { kind: "records", records: page.map((each) => currentRecordOf(node, directory, each)) };
    }
    default:
      return unreachable(operation);
  }
}

function statusOf(
  node: NodeState,
  directory: LoadedVotes,
  epoch: Epoch | null,
  { sender, machines, versions }: Extract<VoteOperation, { kind: "status" }>,
): VoteResult {
  const address = node.gossip.view.peers.get(sender)?.address;
  const listedAs = address === undefined ? [] : [address];
  if (!node.config.features.includes("membership")) return { kind: "status", listedAs, member: null };
  const listed = listedMachinesOf(node, directory);
  const held = versions.filter(
    (each) =>
      keyOf(each.path) === directory.key &&
      typeof directoryFor(node.config, each.path) !== "string" &&
      holdsVersion(node, each),
  );
  // The proposer's seat may have no address. After a restart, it can then be any entry that has not responded yet.
  const mayListVoter =
    listed.has(null) &&
    directory.stored.epoch?.members.some(
      ({ machine, address }) => address === null && !listed.has(machine),
    ) === true;
  const member = {
    hostname: node.config.hostname,
    isFetching: isFetching(node, directory),
    voterCount: voterCountOf(node, directory),
    listed: machines.filter((machine) => listed.has(machine) || isListedVoter(node, directory, machine)),
    held: held.map(({ path }) => path),
    isListComplete: isPeerListComplete(node) && !mayListVoter,
    isProvisional: directory.stored.epoch?.isManual !== true && directory.records.size === 0,
    ...(isHandoverToOne(epoch) && { supportsDissolution: supportsDissolution(node, directory) }),
  };
  return { kind: "status", listedAs, member };
}

/** A voter that does not serve the directory may only be reloading, so it counts as listed until the operator removes it. */
function isListedVoter(node: NodeState, directory: LoadedVotes, machine: MachineId): boolean {
  return (
    isAmong(directory.stored.epoch?.members ?? [], { machine }) &&
    listedEntriesOf(node).some(
      (entry) => !isWithdrawn(node, entry) && machineAt(node, directory, entry) === machine,
    )
  );
}

/** The only member of a list decides on its dissolution before it has joined. */
function isSoleMember(node: NodeState, directory: LoadedVotes): boolean {
  const { epoch } = directory.stored;
  return epoch !== null && isHandoverToOne(epoch) && isMemberOf(node, directory, epoch);
}

/** Acts as a Paxos acceptor for the choice of the next epoch. */
function castBallot(
  directory: LoadedVotes,
  operation: Extract<VoteOperation, { kind: "prepare" | "accept" }>,
): VoteResult {
  const ballot = operation.kind === "prepare" ? operation.ballot : operation.proposal.ballot;
  const { promised, accepted } = directory.stored;
  directory.ballotRound = Math.max(directory.ballotRound, ballot.round);
  if (promised !== null && compareBallots(ballot, promised) < 0)
    return { kind: "ballot", promised, accepted };
  const state = { promised: ballot, accepted: operation.kind === "accept" ? operation.proposal : accepted };
  updateVoterState(directory, state);
  return { kind: "ballot", ...state };
}

/** Adopts another server's epoch if it succeeds ours. `isMutual` is true if the two servers list each other. */
export function learnEpoch(
  node: NodeState,
  directory: LoadedVotes,
  theirs: Epoch | null,
  sender: { readonly machine: MachineId | null; readonly isMutual: boolean },
): EpochOrder {
  const ours = directory.stored.epoch;
  const order = compareEpochs(theirs, ours, sender.isMutual);
  if (theirs === null) return order;
  if (order === "newer") {
    // A new server may have taken the epoch of a clone together with a version, so only a member vouches for a reset.
    const isReset = ours !== null && theirs.replaces.length > 0 && theirs.cluster !== ours.cluster;
    if (isReset && !isAmong(theirs.members, sender) && !isMemberOf(node, directory, theirs)) return "foreign";
    adoptEpoch(node, directory, theirs);
    // Every server learns of the epoch, and the polls of a large cluster would overload its few voters.
    if (!isBystander(node, directory, theirs)) schedulePollOfVoters(node.votes, directory, node.now.mono);
  }
  // An older release drops the cluster ID from the epochs that it passes on.
  if (order === "same" && ours?.cluster === null && theirs.cluster !== null)
    updateVoterState(directory, { epoch: theirs });
  return order;
}

/** Returns true for one of many servers that neither has nor had a seat, and lists every voter. */
export function isBystander(
  node: NodeState,
  directory: DirectoryVotes,
  { members, previous }: Epoch,
): boolean {
  if (!hasMorePeersThanSeats(node)) return false;
  const listed = listedMachinesOf(node, directory);
  return (
    !isAmong([...members, ...(previous?.members ?? [])], node.config) &&
    members.every(({ machine }) => listed.has(machine))
  );
}

export function adoptEpoch(node: NodeState, directory: LoadedVotes, chosen: Epoch): void {
  const before = directory.stored.epoch;
  const { cluster, replaces, isManual } = chosen.cluster === null ? (before ?? chosen) : chosen;
  const epoch = { ...chosen, cluster, replaces, isManual };
  updateVoterState(directory, { epoch, wasSelfListed: isSelfListed(node), promised: null, accepted: null });
  directory.announcedOn.clear();
  directory.respondedAt.clear();
  for (const machine of directory.voterAddresses.keys())
    if (!isAmong(seatsOf(epoch), { machine })) directory.voterAddresses.delete(machine);
  directory.lastPoll = null;
  directory.unsettledSince = null;
  directory.isInvited &&= cluster === before?.cluster;
  const isForced = epoch.isForced && !isFirstEpoch(epoch);
  if (isForced && (isManual || epoch.isReset === true) && before !== null) node.votes.resetAt = node.now.mono;
  directory.isAttached &&= cluster === before?.cluster;
  // Counts of the old epoch decide nothing in the new one, but no later base may be below them.
  for (const [path, activity] of directory.activity) {
    if (directory.records.has(path)) directory.records.set(path, currentRecordOf(node, directory, path));
    activity.counted = [];
  }
  const voters = isDissolved(epoch) ? "none" : epoch.members.map(({ name }) => name).join(", ");
  logEvent(node, "voters_changed", { directory: directory.key, epoch: epoch.number, voters });
  if (isForced)
    logEvent(node, "voters_forced", {
      directory: directory.key,
      epoch: epoch.number,
      warning: FORCED_WARNING,
    });
  // The first epoch has no records to inherit.
  if (isFirstEpoch(epoch) && isMemberOf(node, directory, epoch)) activateVoter(node, directory, epoch);
}

/** Makes this server a voter. Call it only when it has all the records that the epoch inherits. */
export function activateVoter(node: NodeState, directory: LoadedVotes, { id, number }: Epoch): void {
  updateVoterState(directory, { activeIn: id, needsImages: hasMissingImages(node, directory) });
  logEvent(node, "voter_active", { directory: directory.key, epoch: number });
}

const FORCED_WARNING =
  "the voters changed without a majority of the previous databases, so recent conditional changes may be lost";

export function isMemberOf({ config }: NodeState, { stored }: LoadedVotes, { members }: Epoch): boolean {
  return holdsSeat(members, { machine: config.machine, token: stored.token });
}

export function compareBallots(a: Ballot, b: Ballot): number {
  return a.round - b.round || compareText(a.machine, b.machine);
}
