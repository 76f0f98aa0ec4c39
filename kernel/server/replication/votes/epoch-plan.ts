/**
 * Decides from a poll of the voters what this server should do about its epoch. It has no side effects.
 *
 * A seat belongs to a machine and its database token, so a changed list, a returning server that missed the last
 * election, and a lost database are all the same case: the members differ from the wanted ones.
 */
import type { Address, MachineId } from "../../../core/model/ids.ts";
import {
  type Epoch,
  majorityOf,
  type Member,
  type MissingMajority,
  type MissingVoter,
  type UnguardedReason,
} from "../../../core/model/votes.ts";
import type { VoteResponse } from "../../../core/wire/messages/vote-types.ts";
import type { RecordSource, Round, WantedVoters } from "../../state/replication/votes.ts";
import { responsesOf, type VoterResponse } from "./rounds.ts";
import { areListsCompatible, voterListOf } from "./voter-list.ts";

export type EpochSituation = {
  readonly self: MachineId;
  readonly epoch: Epoch | null;
  readonly wanted: WantedVoters;
  readonly poll: Round;
  /** True if a client is waiting. Without one, a cluster that has no epoch does not create the first. */
  readonly hasDemand: boolean;
  /** The number of the epoch that the operator allows us to leave without a majority. */
  readonly forcedFrom: number | undefined;
};

export type EpochStep =
  | { readonly kind: "none" }
  /** A server is still identifying its peers. */
  | { readonly kind: "poll_again" }
  /** We are a member that has not inherited the records. They are complete once all `sources` have been read. */
  | { readonly kind: "copy"; readonly sources: readonly RecordSource[] }
  | { readonly kind: "elect"; readonly members: readonly Member[]; readonly isForced: boolean };

export function planEpochStep(situation: EpochSituation): EpochStep {
  const { self, epoch, wanted, poll, hasDemand, forcedFrom } = situation;
  const responses = responsesOf(poll);
  const own = responses.find(({ from }) => from === null);
  if (own === undefined) return { kind: "none" };
  if (epoch !== null && holdsSeat(epoch.members, own) && own.activeIn !== epoch.id) {
    const sources = sourcesOf(epoch, responses);
    if (sources !== null)
      return {
        kind: "copy",
        sources: sources.flatMap(({ from, token }) => (from === null ? [] : [{ address: from, token }])),
      };
  }
  const present = responses.filter(
    (response) => isAmong(wanted.voters, response) && agreesWith(wanted, response),
  );
  // A pinned list has no fallback, so a majority may start it. A later change needs every reachable voter, or two groups
  // could keep replacing each other's list.
  const isDisputed = disputeIn(situation) !== null && !(wanted.isPinned && epoch === null);
  if (present.length < majorityOf(wanted.voters.length) || isDisputed) return { kind: "none" };
  const members = membersFor(wanted, epoch, present);
  const elect = (isForced: boolean): EpochStep =>
    present.some((each) => each.wanted === null)
      ? { kind: "poll_again" }
      : { kind: "elect", members, isForced };
  if (epoch === null) return hasDemand && obstacleIn(situation) === null ? elect(true) : { kind: "none" };
  const quorum = majorityOf(epoch.members.length);
  if (responses.filter(({ activeIn }) => activeIn === epoch.id).length >= quorum)
    // Only members propose, so that a server that was removed cannot vote itself back in.
    return isAmong(epoch.members, own) && !haveSameSeats(members, epoch.members)
      ? elect(false)
      : { kind: "none" };
  // If every member responds and most have another database, no better source of the records can appear.
  const seated = responses.filter((response) => holdsSeat(epoch.members, response));
  const isBeyondRepair = seated.length < quorum && haveAllResponded(epoch.members, responses);
  const mayForce = isBeyondRepair || forcedFrom === epoch.number;
  return mayForce && isAmong(wanted.voters, { machine: self }) ? elect(true) : { kind: "none" };
}

/** Returns the servers whose records together contain everything that was decided before the epoch, or null. */
function sourcesOf(epoch: Epoch, responses: readonly VoterResponse[]): readonly VoterResponse[] | null {
  const sealed = responses.filter(({ epochId }) => epochId === epoch.id);
  const active = sealed.find(({ activeIn }) => activeIn === epoch.id);
  if (active !== undefined) return [active];
  if (epoch.previous === null) return [];
  const { id, members } = epoch.previous;
  const former = sealed.filter(({ activeIn }) => activeIn === id);
  if (former.length >= majorityOf(members.length)) return former;
  const seated = sealed.filter((response) => holdsSeat(epoch.members, response));
  const isAllThereIs = epoch.isForced
    ? seated.length >= majorityOf(epoch.members.length)
    : haveAllResponded(members, sealed);
  return isAllThereIs ? sealed : null;
}

/** Returns the wanted members. A member that did not respond keeps its seat, even if we have never identified it. */
function membersFor(
  { voters }: WantedVoters,
  epoch: Epoch | null,
  present: readonly VoterResponse[],
): readonly Member[] {
  const current = epoch?.members ?? [];
  const isSameList = areListsCompatible(voterListOf(voters), voterListOf(current));
  const unmatched = isSameList
    ? current.filter((member) => member.machine !== null && !isAmong(voters, member))
    : [];
  return voters.map(({ machine, name, addresses: [address = null] }) => {
    if (machine === null) return unmatched.shift() ?? { machine, token: null, name, address };
    const { token = null } = [...present, ...current].find((each) => each.machine === machine) ?? {};
    return { machine, token, name, address };
  });
}

function haveSameSeats(a: readonly Member[], b: readonly Member[]): boolean {
  const covers = (some: readonly Member[], others: readonly Member[]): boolean =>
    some.every((member) => member.token === null || holdsSeat(others, member));
  return a.length === b.length && covers(a, b) && covers(b, a);
}

function haveAllResponded(members: readonly Member[], responses: readonly VoterResponse[]): boolean {
  return members.every((member) => member.token === null || isAmong(responses, member));
}

type Identity = Pick<Member, "machine">;

export function isAmong(servers: readonly Identity[], { machine }: Identity): boolean {
  return machine !== null && servers.some((each) => each.machine === machine);
}

function holdsSeat(
  members: readonly Member[],
  { machine, token }: Pick<Member, "machine" | "token">,
): boolean {
  return members.some((member) => member.machine === machine && member.token === token);
}

/** Returns why the wanted list cannot be used, if the reachable servers contradict it. */
export function disputeIn({ wanted, poll }: EpochSituation): UnguardedReason | null {
  const all = [...poll.replies.values()].flatMap((reply) =>
    reply.kind === "response" ? [reply.response] : [],
  );
  if (all.some((a) => all.some((b) => a.machine === b.machine && a.token !== b.token)))
    return "duplicate_machine_id";
  return all.some((each) => isAmong(wanted.voters, each) && !agreesWith(wanted, each))
    ? "voters_disagree"
    : null;
}

function agreesWith({ voters }: WantedVoters, { isListed, wanted }: VoteResponse): boolean {
  return isListed && (wanted === null || areListsCompatible(wanted, voterListOf(voters)));
}

/** Returns why changes should proceed without a reservation if no epoch has a majority. A pinned list is strict. */
export function obstacleIn(situation: EpochSituation): UnguardedReason | null {
  const { wanted, poll } = situation;
  if (wanted.isPinned) return null;
  const replies = wanted.voters.flatMap(({ addresses }) =>
    addresses.map((address) => poll.replies.get(address)),
  );
  if (replies.some((reply) => reply?.kind === "unsupported")) return "older_server";
  return wanted.voters.length === 2 ? "two_voters" : disputeIn(situation);
}

/**
 * Returns the missing voters if a round shows that no majority is available. A voter that abstains only while it
 * catches up counts as available.
 */
export function missingMajorityIn(
  round: Round,
  epoch: Epoch | null,
  wanted: WantedVoters | null,
): MissingMajority | null {
  const responses = responsesOf(round);
  const seats: readonly Member[] =
    epoch?.members ??
    wanted?.voters.map(({ machine, name, addresses }) => ({
      machine,
      name,
      token: null,
      address: addresses[0] ?? null,
    })) ??
    [];
  const canCatchUp =
    epoch === null || round.request.operation.kind !== "status" || sourcesOf(epoch, responses) !== null;
  const missing = seats.flatMap(({ machine, token, name, address }): readonly MissingVoter[] => {
    const response = responses.find((each) =>
      machine === null ? each.from === address && address !== null : each.machine === machine,
    );
    if (response !== undefined) {
      const canVote =
        epoch === null
          ? wanted === null || agreesWith(wanted, response)
          : response.token === token && canCatchUp;
      return canVote ? [] : [{ name, address, cause: "abstains" }];
    }
    const reply = address === null ? undefined : round.replies.get(address);
    const isUp = reply?.kind === "unsupported" || reply?.kind === "not_served";
    return [{ name, address, cause: isUp ? "abstains" : machine === null ? "never_seen" : "unreachable" }];
  });
  const size = seats.length;
  return size === 0 || size - missing.length >= majorityOf(size)
    ? null
    : { epoch: epoch?.number ?? 0, size, missing };
}

/** Returns the polled servers that are not active voters in the epoch, although they should be. */
export function laggardsIn({ epoch, wanted, poll }: EpochSituation): readonly Address[] {
  const active = responsesOf(poll).filter(({ activeIn }) => activeIn === epoch?.id);
  const isOlder = (address: Address): boolean => poll.replies.get(address)?.kind === "unsupported";
  return wanted.voters
    .filter((voter) => !isAmong(active, voter))
    .flatMap(({ addresses }) => addresses.filter((each) => !isOlder(each)));
}
