/** Interprets the replies of a round: the state of each voter and peer, and whether a majority is missing. */
import { settingsOf } from "../../../boundary/config.ts";
import type { Address, MachineId } from "../../../core/model/ids.ts";
import {
  type Epoch,
  isDissolved,
  majorityOf,
  type Member,
  type MissingMajority,
  type MissingVoter,
  unlessDissolved,
  type VoterListMode,
  VOTERS_MAX,
} from "../../../core/model/votes.ts";
import type { PolledServer, ServerState } from "../../../core/wire/messages/membership-types.ts";
import type { MemberStatus } from "../../../core/wire/messages/vote-types.ts";
import type { PeerListEntry } from "../../../gossip/peer-table.ts";
import { listedEntriesOf } from "../../cluster/membership/roster.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { DirectoryVotes, Round, RoundReply } from "../../state/replication/votes.ts";
import { holdsSeat, isAmong, isFirstEpoch } from "./epoch-order.ts";
import { responsesOf, type VoterResponse } from "./rounds.ts";
import {
  configuredServersOf,
  distinct,
  listedAddress,
  machineAt,
  type NamedServer,
  targetOf,
  voterListModeOf,
  hasMorePeersThanSeats,
  listedMachinesOf,
} from "./voter-list.ts";

const MANY_PEERS_SILENCE_FACTOR = 6;

export type ServerSummary = PolledServer & {
  readonly response: VoterResponse | null;
  /** Null if the server did not respond, or does not have the `membership` feature. */
  readonly status: MemberStatus | null;
};
export type VoterSummary = ServerSummary & {
  readonly seat: Member;
  readonly isSilent: boolean;
  /** False if we may contact the voter only to take over its seat, and not for a client's change. */
  readonly isUsable: boolean;
  /** The addresses of the voter in our peer list, including those in their grace period. */
  readonly entries: readonly PeerListEntry[];
};

export type PollSummary = {
  readonly self: MachineId;
  readonly epoch: Epoch | null;
  readonly mode: VoterListMode;
  readonly voterCount: number | undefined;
  readonly forceVoters: number | undefined;
  /** One response per machine, without those from other clusters. */
  readonly responses: readonly VoterResponse[];
  readonly voters: readonly VoterSummary[];
  /** The other servers that were polled and that we list, including this one. */
  readonly peers: readonly ServerSummary[];
  /** The servers that our configuration names. Only a poll of all peers has reached all of them. */
  readonly configured: readonly ServerSummary[];
  /** True if every name in `peers.txt` has resolved. */
  readonly isResolved: boolean;
  /** True if we have accepted a proposal, which may have been chosen. */
  readonly hasAccepted: boolean;
  readonly hasAcceptedDissolution: boolean;
  readonly isInvited: boolean;
  /** The number of servers that our peer list currently names, including those that have never responded. */
  readonly listedCount: number;
  readonly duplicates: ReadonlySet<MachineId | null>;
};

export function summarisePoll(node: NodeState, directory: DirectoryVotes, round: Round): PollSummary {
  const { machine: self, hostname, settings } = node.config;
  const { duplicateIds, listed } = node.gossip.view;
  const { epoch } = round.request;
  const responses = responsesOf(round);
  const byMachine = new Map<MachineId | null, VoterResponse>(responses.map((each) => [each.machine, each]));
  const entries = listedEntriesOf(node).map((entry) => ({
    ...entry,
    machine: machineAt(node, directory, entry),
  }));
  const machineByName = new Map(entries.map(({ name, machine }) => [name, machine]));
  const sharedNames = new Set(
    entries.filter(({ name, machine }) => machineByName.get(name) !== machine).map(({ name }) => name),
  );
  const own = entries.find(({ machine }) => machine === self) ?? {
    machine: self,
    name: hostname,
    address: null,
  };

  function describe(
    { machine, name, address, hostname: recorded = null }: NamedServer & Partial<Member>,
    response: VoterResponse | null,
    state: ServerState,
  ): ServerSummary {
    const status = response?.result.kind === "status" ? response.result.member : null;
    const at = response === null ? address : (response.from ?? own.address ?? address);
    const ownName = sharedNames.has(name) ? (status?.hostname ?? at ?? name) : name;
    return {
      machine: response?.machine ?? machine,
      name: ownName,
      hostname: status?.hostname ?? recorded,
      address: at,
      state: state === "ready" && status?.isFetching === true ? "fetching" : state,
      response,
      status,
    };
  }

  function describePeer(server: NamedServer): ServerSummary {
    const reply = server.address === null ? undefined : round.replies.get(server.address);
    if (reply?.kind === "foreign")
      return describe(server, { ...reply.response, from: server.address }, "other_cluster");
    const response = byMachine.get(reply?.kind === "response" ? reply.response.machine : server.machine);
    if (response === undefined) return describe(server, null, absenceOf(reply));
    return describe(server, response, response.isListed ? "ready" : "not_listed");
  }

  function describeVoter(seat: Member, { id, members }: Epoch): ServerSummary {
    // A machine may have changed its ID, and an older release kept seats for addresses that had never responded.
    const response =
      byMachine.get(seat.machine) ??
      responses.find(
        (each) =>
          !isAmong(members, each) &&
          (seat.machine === null
            ? each.from !== null && each.from === seat.address
            : each.token === seat.token),
      );
    if (response === undefined) {
      const target = targetOf(node, directory, seat);
      return describe(seat, null, target === undefined ? "not_listed" : absenceOf(round.replies.get(target)));
    }
    if (!holdsSeat(members, response)) return describe(seat, response, "new_database");
    return describe(seat, response, response.activeIn === id ? "ready" : "joining");
  }

  const voters =
    epoch?.members.map((seat) => ({
      ...describeVoter(seat, epoch),
      seat,
      isSilent: isSilent(node, directory, seat, replacementDelayMsOf(node)),
      isUsable: targetOf(node, directory, seat) !== undefined,
      entries: [...listed.values()].filter((entry) => machineAt(node, directory, entry) === seat.machine),
    })) ?? [];
  const polled = [own, ...entries.filter(({ address }) => round.replies.has(address))].map(describePeer);
  const copies = [...round.replies.values()].flatMap((reply) =>
    reply.kind === "response" && byMachine.get(reply.response.machine)?.token !== reply.response.token
      ? [reply.response.machine]
      : [],
  );
  const mode = voterListModeOf(node, directory);
  const { voterCount, forceVoters } = settingsOf(settings, directory.key);
  const configured = distinct(configuredServersOf(node, directory).map(describePeer)).filter(
    ({ state }) => mode === "pinned" || state !== "not_served",
  );
  const current = listedMachinesOf(node, directory);
  return {
    self,
    epoch,
    mode,
    voterCount,
    forceVoters,
    responses,
    voters,
    peers: distinct(polled).filter((peer) => !isAmong(voters, peer) || peer.state === "other_cluster"),
    configured,
    isInvited: directory.isInvited,
    listedCount: configured.filter(({ machine }) => current.has(machine)).length,
    isResolved: node.auth.isPeerListResolved,
    hasAccepted: (directory.stored?.accepted ?? null) !== null,
    hasAcceptedDissolution: isDissolved(directory.stored?.accepted?.epoch),
    duplicates: new Set([
      ...copies,
      ...entries.filter(({ address }) => duplicateIds.has(address)).flatMap(({ machine }) => machine ?? []),
    ]),
  };
}

function absenceOf(reply: RoundReply | undefined): ServerState {
  if (reply?.kind === "foreign") return "other_cluster";
  if (reply?.kind === "unsupported") return "older_server";
  return reply?.kind === "not_served" ? "not_served" : "unreachable";
}

/**
 * Returns the silence after which a voter is replaced. Among many servers, gossip between two voters is so rare that
 * silence only starts the polls. Replacing the voter after the first of them would punish one slow response.
 */
function replacementDelayMsOf(node: NodeState): number {
  return node.config.limits.silenceMs * (hasMorePeersThanSeats(node) ? MANY_PEERS_SILENCE_FACTOR : 1);
}

/** Returns true if neither gossip nor a response has come from a member for `silenceMs`. */
export function isSilent(
  { config, gossip, now }: NodeState,
  { respondedAt, loadAt }: DirectoryVotes,
  { machine }: Member,
  silenceMs = config.limits.silenceMs,
): boolean {
  if (machine === null || machine === config.machine) return machine === null;
  const seenAt = Math.max(
    loadAt,
    respondedAt.get(machine) ?? 0,
    gossip.view.peers.get(machine)?.lastSeenAt ?? 0,
  );
  return now.mono - seenAt >= silenceMs;
}

/** Returns true for a voter that votes, and for a peer that could be given a seat. */
export function isAvailable({ state }: PolledServer): boolean {
  return state === "ready" || state === "fetching";
}

export function asSeenByClients(voter: VoterSummary): VoterSummary {
  return voter.isUsable ? voter : { ...voter, state: "not_listed", response: null };
}

/** Returns true if a majority of the voters shows that no operator has chosen the list, and no change has used it. */
export function isProvisional({ voters }: PollSummary): boolean {
  return (
    isMajority(voters, isAvailable) &&
    voters.every(({ response, status }) => response === null || status?.isProvisional === true)
  );
}

export function isMajority<Server>(servers: readonly Server[], counts: (server: Server) => boolean): boolean {
  return servers.filter(counts).length >= majorityOf(servers.length);
}

/** Returns the servers whose records together contain everything that was decided before the epoch, or null. */
export function sourcesOf(
  epoch: Epoch,
  responses: readonly VoterResponse[],
): readonly VoterResponse[] | null {
  const sealed = responses.filter(({ epochId }) => epochId === epoch.id);
  const active = sealed.find(({ activeIn }) => activeIn === epoch.id);
  if (active !== undefined) return [active];
  if (isFirstEpoch(epoch)) return [];
  const haveAllResponded = (members: readonly Member[]): boolean =>
    members.every((member) => member.token === null || isAmong(sealed, member));
  if (epoch.isForced || epoch.previous === null) return haveAllResponded(epoch.members) ? sealed : null;
  const { id, members } = epoch.previous;
  const former = sealed.filter(({ activeIn }) => activeIn === id);
  if (former.length >= majorityOf(members.length)) return former;
  return haveAllResponded(members) ? sealed : null;
}

/**
 * Returns the missing voters if a round shows that no majority is available, or the servers that a first epoch is waiting
 * for. A voter that abstains only while it copies the records counts as available.
 */
export function missingMajorityIn(
  node: NodeState,
  directory: DirectoryVotes,
  round: Round,
): MissingMajority | null {
  const { voters, configured, responses } = summarisePoll(node, directory, round);
  const epoch = unlessDissolved(round.request.epoch);
  const canJoin =
    epoch !== null && (round.request.operation.kind !== "status" || sourcesOf(epoch, responses) !== null);
  const servers = epoch === null ? configured : voters.map(asSeenByClients);
  const absent = servers.filter(
    (each) =>
      abstainsOnPath(round, each) ||
      (!isAvailable(each) && !(canJoin && each.state === "joining" && each.response?.epochId === epoch.id)),
  );
  const size = servers.length;
  if (size - absent.length >= (epoch === null ? size : majorityOf(size))) return null;
  const missing = absent.slice(0, VOTERS_MAX).map((server): MissingVoter => {
    const { machine, name, state, response } = server;
    const target = listedAddress(node, targetOf(node, directory, server));
    // The client tries the address itself, which it must not do if another machine has responded there.
    const address = response === null && round.replies.get(target)?.kind === "response" ? null : target;
    if (response !== null || (state !== "unreachable" && state !== "not_listed"))
      return { name, address, cause: "abstains" };
    if (machine === null) return { name, address, cause: "never_seen" };
    const isSlow = isSlowToRespond(node, round, machine, target);
    return { name, address, cause: "unreachable", ...(isSlow && { isSlow }) };
  });
  return { epoch: epoch?.number ?? 0, size, missing };
}

/** Returns true for an active voter that has no reading of the round's path, because its `num-levels` differs. */
function abstainsOnPath({ request }: Round, server: ServerSummary): boolean {
  const { response } = server;
  if (request.operation.kind !== "read" || !isAvailable(server)) return false;
  return response?.result.kind === "none" && response.epochId === request.epoch?.id;
}

/** Returns true if a server has our request and still gossips, which usually means that it waits for its disk. */
function isSlowToRespond(node: NodeState, round: Round, machine: MachineId, target: Address | null): boolean {
  if (machine === node.config.machine) return round.replies.get(null)?.kind === "pending";
  const lastSeenAt = node.gossip.view.peers.get(machine)?.lastSeenAt ?? -Infinity;
  return target !== null && round.replies.get(target)?.kind === "pending" && lastSeenAt > round.startedAt;
}
