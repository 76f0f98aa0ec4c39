/**
 * Decides from gossip when the voters need a poll, and which peers it includes. A healthy cluster sends none.
 * A poll decides what follows, so a wrong suspicion costs only its messages.
 */
import { problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import { sample } from "../../../core/base/prng.ts";
import { supportsFeature } from "../../../core/features/feature.ts";
import type { MonoMs } from "../../../core/model/ids.ts";
import { type Epoch, isDissolved, VOTERS_MAX } from "../../../core/model/votes.ts";
import { sendPing } from "../../../gossip/address-aliases.ts";
import { type PeerListEntry, exceedsGossipFanout } from "../../../gossip/peer-table.ts";
import { isWithdrawn, isSelfListed } from "../../cluster/membership/roster.ts";
import { setProblem } from "../../state/monitoring/problems.ts";
import type { NodeState } from "../../state/node-state.ts";
import { schedulePollOfVoters } from "../../state/replication/votes.ts";
import { isHandoverToOne } from "./dissolution.ts";
import { roundDownToOdd } from "./epoch-plan.ts";
import { isAmong } from "./epoch-order.ts";
import { type LoadedVotes, updateVoterState } from "./persistence.ts";
import { isSilent, isMajority } from "./poll-summary.ts";
import { awaitsImages, isObsolete } from "./unbacked-records.ts";
import {
  configuredServersOf,
  hasMorePeersThanSeats,
  isSameList,
  listedMachinesOf,
  machineAt,
  servingEntriesOf,
  voterCountOf,
  voterListModeOf,
  voterListOf,
} from "./voter-list.ts";

export const REVIEW_DELAY_MS = 2_000;
/** The pause between polls grows with the time for which the list has been unsettled, up to this limit. */
const REVIEW_DELAY_MS_MAX = 10_000;
const PING_LEAD_MS = 3_000;
const STUCK_MS = 60_000;
const RECORD_SWEEP_MS = 60_000;

export function reviewEpoch(node: NodeState, directory: LoadedVotes): void {
  const { epoch } = directory.stored;
  const { mono } = node.now;
  if (epoch === null || directory.task !== null || mono < directory.reviewAt) return;
  if (!directory.stored.wasSelfListed && isAmong(epoch.members, node.config) && isSelfListed(node)) {
    updateVoterState(directory, { wasSelfListed: true });
    node.votes.isDirty = true;
  }
  const pinned =
    voterListModeOf(node, directory) === "pinned" ? configuredServersOf(node, directory) : epoch.members;
  const differs = !isDissolved(epoch) && !isSameList(voterListOf(pinned), voterListOf(epoch.members));
  const isUnsettled =
    differs ||
    directory.foreign.size > 0 ||
    (isAmong(epoch.members, node.config) ? mayNeedRepair : mayBeStranded)(node, directory, epoch);
  directory.unsettledSince = isUnsettled ? (directory.unsettledSince ?? mono) : null;
  const unsettledMs = mono - (directory.unsettledSince ?? mono);
  if (isUnsettled || isSweepDue(node, directory)) schedulePollOfVoters(node.votes, directory, mono);
  directory.reviewAt = (mono + Math.min(REVIEW_DELAY_MS_MAX, REVIEW_DELAY_MS + unsettledMs / 4)) as MonoMs;
  const names = (servers: readonly { readonly name: string }[]): readonly string[] =>
    servers.map(({ name }) => name);
  const problem =
    directory.foreign.size > 0
      ? problemOf("foreign_cluster", { servers: [...directory.foreign] })
      : differs && unsettledMs >= STUCK_MS
        ? problemOf("voters_differ", { servers: names(epoch.members), names: names(pinned) })
        : null;
  setProblem(node, `voters of ${directory.key}`, problem);
}

function mayNeedRepair(node: NodeState, directory: LoadedVotes, { members }: Epoch): boolean {
  const { lastPoll } = directory;
  if (lastPoll === null || lastPoll.laggards.length > 0 || awaitsImages(node, directory)) return true;
  if (members.some((member) => isSilent(node, directory, member))) return true;
  const spares = nonMembersOf(node, directory).filter((entry) => isSpare(node, entry)).length;
  const size = roundDownToOdd(Math.min(voterCountOf(node, directory), members.length + spares));
  return size > members.length || awaitsHandover(node, directory);
}

function awaitsHandover(node: NodeState, directory: LoadedVotes): boolean {
  const listed = listedMachinesOf(node, directory);
  const members = directory.stored.epoch?.members ?? [];
  return voterCountOf(node, directory) > 0 && members.some(({ machine }) => !listed.has(machine));
}

/** Returns true if a server without a seat may have lost most of the voters, or has to take over from them. */
function mayBeStranded(node: NodeState, directory: LoadedVotes, epoch: Epoch): boolean {
  const { lastPoll } = directory;
  const { members } = epoch;
  if (isDissolved(epoch)) return false;
  if (lastPoll?.noMajority || (directory.isInvited && awaitsHandover(node, directory))) return true;
  // A member that has not joined yet may dissolve the list, which we must learn before that member fails.
  if (isHandoverToOne(epoch) && !hasMorePeersThanSeats(node) && lastPoll?.laggards.length !== 0) return true;
  const { peers, listed } = node.gossip.view;
  return !isMajority(members, (member) => {
    const peer = member.machine === null ? undefined : peers.get(member.machine);
    const isSuspect = peer === undefined || Boolean(listed.get(peer.address)?.probes?.reported);
    return !isSuspect || !isSilent(node, directory, member, STUCK_MS);
  });
}

/** Gossip between two of many servers is rare. One ping spares a poll for each directory in which both vote. */
export function pingFellowVoters({
  votes,
  gossip: { view },
  config,
  now,
  runtime,
  effects,
}: NodeState): void {
  if (!exceedsGossipFanout(view)) return;
  const fellows = [...votes.directories.values()].flatMap(({ stored }) =>
    stored?.epoch && isAmong(stored.epoch.members, config) ? stored.epoch.members : [],
  );
  for (const machine of new Set(fellows.flatMap((member) => member.machine ?? []))) {
    const peer = view.peers.get(machine);
    const entry = peer && view.listed.get(peer.address);
    const silentMs = now.mono - (peer?.lastSeenAt ?? 0);
    const remainingMs = config.limits.silenceMs - silentMs;
    if (entry !== undefined && remainingMs > 0 && remainingMs <= PING_LEAD_MS)
      sendPing(view, entry, now.mono, runtime.prng, effects);
  }
}

function isSweepDue(node: NodeState, directory: LoadedVotes): boolean {
  if (node.now.mono < directory.sweepAt) return false;
  directory.sweepAt = (node.now.mono + RECORD_SWEEP_MS) as MonoMs;
  return [...directory.records.values()].some((record) => isObsolete(node, record));
}

function nonMembersOf(node: NodeState, directory: LoadedVotes): readonly PeerListEntry[] {
  const known = [node.config, ...(directory.stored.epoch?.members ?? [])];
  return servingEntriesOf(node, directory).filter(
    (entry) => !isWithdrawn(node, entry) && !isAmong(known, { machine: machineAt(node, directory, entry) }),
  );
}

function isSpare({ now, config }: NodeState, { currentPeer }: PeerListEntry): boolean {
  return (
    currentPeer !== null &&
    supportsFeature(currentPeer, "membership") &&
    now.mono - currentPeer.lastSeenAt < config.limits.silenceMs
  );
}

/** Returns a few peers that may become voters, or that may know a newer epoch if all of our voters have gone. */
export function samplePeers(node: NodeState, directory: LoadedVotes): readonly PeerListEntry[] {
  const others = nonMembersOf(node, directory);
  const spares = others.filter((entry) => isSpare(node, entry));
  const hasMajority = directory.lastPoll?.noMajority === null;
  // The servers that are to replace us send no gossip if they do not list us.
  const hasSpares = spares.length > 0 || !awaitsHandover(node, directory);
  return sample(node.runtime.prng, hasMajority && hasSpares ? spares : others, (VOTERS_MAX - 1) / 2);
}
