/**
 * Decides from a poll what this server should do about its epoch without an operator's command. It has no side effects.
 *
 * One server's configuration never moves the voters: a first epoch needs every server that it names, and a successor needs
 * the support of a majority of the members. `docs/dev/votes.md` lists the rules.
 */
import {
  AUTOMATIC_VOTERS_MAX,
  isDissolved,
  majorityOf,
  type Member,
  type UnguardedReason,
  unlessDissolved,
} from "../../../core/model/votes.ts";
import type { RecordSource } from "../../state/replication/votes.ts";
import { isDissolutionAgreed } from "./dissolution.ts";
import { holdsSeat, isAmong, clusterOf } from "./epoch-order.ts";
import {
  isAvailable,
  isMajority,
  type PollSummary,
  type ServerSummary,
  sourcesOf,
  type VoterSummary,
  isProvisional,
} from "./poll-summary.ts";
import { isSameList, isUnusedPair, voterListOf } from "./voter-list.ts";

export type EpochChange = {
  /**
   * A `successor` needs a majority of the members, and a `forced` epoch needs every peer that responded. A `reset` is
   * adopted without an election. A successor without members dissolves the list.
   */
  readonly kind: "successor" | "forced" | "reset";
  readonly members: readonly Member[];
  readonly isManual: boolean;
  /** The IDs of other clusters whose servers are to follow this epoch. */
  readonly absorbs?: readonly string[];
};

export type EpochStep =
  | { readonly kind: "none" }
  /** A peer that was not polled may know a newer epoch. */
  | { readonly kind: "poll_all" }
  /** We are a member that has not inherited the records. They are complete once all `sources` have been read. */
  | { readonly kind: "copy"; readonly sources: readonly RecordSource[] }
  | EpochChange;

const NONE: EpochStep = { kind: "none" };

/** `hasDemand` is true if a client is waiting or `founding.ts` has requested the poll. The first epoch needs it. */
export function planEpochStep(
  poll: PollSummary,
  { hasDemand, isOfAllPeers }: { readonly hasDemand: boolean; readonly isOfAllPeers: boolean },
): EpochStep {
  const { self, epoch, voters, configured, responses } = poll;
  if (!responses.some(({ from }) => from === null)) return NONE;
  const isManual = epoch?.isManual ?? false;
  const force = (isAllowed: boolean, servers: readonly ServerSummary[]): EpochStep => {
    if (!isOfAllPeers) return { kind: "poll_all" };
    return isAllowed ? { kind: "forced", members: servers.map(seatOf), isManual } : NONE;
  };
  if (epoch === null || isDissolved(epoch))
    return hasDemand
      ? force(
          configured.every(isAvailable) && poll.duplicates.size === 0 && obstacleIn(poll) === null,
          chooseFirstVoters(poll),
        )
      : NONE;
  const own = voters.find(({ machine }) => machine === self);
  const sources = own?.state === "joining" ? sourcesOf(epoch, responses) : null;
  // A dissolution that we accepted before a crash may have been chosen.
  if (
    own?.state === "joining" &&
    (poll.hasAcceptedDissolution || (sources !== null && isDissolutionAgreed(poll)))
  )
    return { kind: "successor", members: [], isManual };
  if (sources !== null)
    return {
      kind: "copy",
      sources: sources.flatMap(({ from, token }) => (from === null ? [] : [{ address: from, token }])),
    };
  if (isMajority(voters, isAvailable)) {
    // A server that was removed must not vote itself back in.
    if (own === undefined && !poll.isInvited) return NONE;
    const absorbs = findUnusedClusters(poll);
    const members = planSuccessor(poll) ?? (absorbs.length > 0 ? seatsFor(poll, voters) : null);
    return members === null ? NONE : { kind: "successor", members, isManual, absorbs };
  }
  if (poll.forceVoters === epoch.number)
    return force(
      isMajority(configured, isAvailable) && isAmong(configured, { machine: self }),
      chooseFirstVoters(poll),
    );
  // If every member responds and most have another database, no better source of the records can appear.
  const present = voters.filter((voter) => mayTakeSeat(poll, voter));
  const isBeyondRepair =
    !isMajority(voters, ({ state, response }) => response !== null && state !== "new_database") &&
    voters.every((voter) => voter.seat.token === null || present.includes(voter));
  // A backup may have an outdated epoch, whose successor only a silent peer knows.
  const listed = poll.mode === "pinned" ? poll.peers : configured;
  const isLatest = poll.isResolved && listed.every(({ state }) => state !== "unreachable");
  return isBeyondRepair && own !== undefined ? force(isLatest, present) : NONE;
}

/** Returns why no first epoch will be created, so that changes should proceed without a reservation. */
export function obstacleIn({
  epoch,
  mode,
  configured,
  duplicates,
  isResolved,
  hasAccepted,
}: PollSummary): UnguardedReason | null {
  if (isUnusedPair(epoch, mode)) return "two_voters";
  const mayHaveEpoch = hasAccepted || configured.some(({ state }) => state === "other_cluster");
  if (unlessDissolved(epoch) !== null || mode === "pinned" || mayHaveEpoch) return null;
  if (configured.some(({ state }) => state === "older_server")) return "older_server";
  if (duplicates.size > 0) return "duplicate_machine_id";
  // An unresolved name may stand for the whole cluster, unless this server has an entry of its own.
  const isSizeKnown = isResolved || configured.some(({ address }) => address !== null);
  return configured.length === 2 && isSizeKnown ? "two_voters" : null;
}

function chooseFirstVoters({ configured, mode, voterCount = 0 }: PollSummary): readonly ServerSummary[] {
  const available = configured.filter(isAvailable);
  if (mode === "pinned" || available.length === 2) return available;
  const size = roundDownToOdd(Math.min(available.length, voterCount || AUTOMATIC_VOTERS_MAX));
  return available
    .toSorted((a, b) => Number(b.state === "ready") - Number(a.state === "ready"))
    .slice(0, size);
}

/** An even list needs a larger majority than the next smaller one, but tolerates no more failures. */
export function roundDownToOdd(size: number): number {
  return size % 2 === 1 ? size : size - 1;
}

function planSuccessor(poll: PollSummary): readonly Member[] | null {
  const { epoch, voters, mode } = poll;
  const changed = mode === "pinned" ? planPinnedList(poll) : planRepair(poll);
  const members = seatsFor(poll, changed ?? voters);
  const seats = voters.map(({ seat }) => seat);
  const needsClusterId =
    epoch?.cluster === null && !isUnusedPair(epoch, mode) && voters.every(({ status }) => status !== null);
  return changed !== null || needsClusterId || members.some((member) => !holdsSeat(seats, member))
    ? members
    : null;
}

/**
 * Returns the clusters that chose their voters before they were joined to ours, and have never used them. If neither
 * side has, the smaller ID prevails.
 */
function findUnusedClusters(poll: PollSummary): readonly string[] {
  const { epoch, peers } = poll;
  if (epoch === null || epoch.cluster === null) return [];
  const clusters = peers.flatMap(({ response }) => {
    const [cluster, voters] = [response?.otherCluster, response?.wanted?.machines];
    if (!cluster || !voters || epoch.replaces.includes(cluster)) return [];
    const unused = peers.filter(
      (each) =>
        each.response?.otherCluster === cluster && each.response.isListed && each.status?.isProvisional,
    );
    const prevails = !isProvisional(poll) || clusterOf(epoch) < cluster;
    return prevails && voters.length > 0 && voters.every((machine) => isAmong(unused, { machine }))
      ? [cluster]
      : [];
  });
  return [...new Set(clusters)];
}

function planPinnedList(poll: PollSummary): readonly ServerSummary[] | null {
  const { voters, configured } = poll;
  const list = voterListOf(configured);
  const isAgreed = isMajority(voters, ({ response }) => isSameList(list, response?.wanted ?? null));
  const isLive =
    isMajority(configured, isAvailable) &&
    configured.every((server) => isAmong(voters, server) || mayTakeSeat(poll, server));
  return isAgreed && isLive && !isSameList(list, voterListOf(voters)) ? configured : null;
}

/** Replaces one member that has gone, or else grows the list. Without a spare, it drops the delisted members. */
function planRepair(poll: PollSummary): readonly ServerSummary[] | null {
  const { voters, peers } = poll;
  const counts = voters.map(({ status }) => status?.voterCount ?? 0).toSorted((a, b) => b - a);
  const target = counts[majorityOf(voters.length) - 1] ?? 0;
  const isListedByMajority = ({ machine }: ServerSummary, isListed: boolean): boolean =>
    isMajority(voters, ({ status }) => status?.listed.some((each) => each === machine) === isListed);
  const spares = peers.filter(
    (peer) =>
      peer.state === "ready" &&
      peer.status !== null &&
      mayTakeSeat(poll, peer) &&
      isListedByMajority(peer, true),
  );
  const [spare] = spares;
  if (target === 0) return null;
  if (spare === undefined) return planShrinking(poll);
  const hasGone = ({ response, state, isSilent }: VoterSummary): boolean =>
    response === null && (isSilent || state !== "unreachable");
  const leaver = voters.find(hasGone) ?? voters.find((voter) => isListedByMajority(voter, false));
  if (leaver !== undefined) return voters.map((voter) => (voter === leaver ? spare : voter));
  const size = roundDownToOdd(Math.min(target, voters.length + spares.length));
  return size > voters.length ? [...voters, ...spares].slice(0, size) : null;
}

function planShrinking(poll: PollSummary): readonly ServerSummary[] | null {
  const { self, voters, listedCount, isResolved } = poll;
  // `listed` also omits a server that does not serve the directory, which may last only for a reload.
  const leavers = voters.filter(
    ({ machine, entries }) =>
      entries.every(({ isDelisted }) => isDelisted) &&
      isMajority(
        voters,
        ({ status }) => status?.isListComplete === true && status.listed.every((each) => each !== machine),
      ),
  );
  // We cannot tell which of the two applies to us, so we leave our own departure to the other voters.
  if (isAmong(leavers, { machine: self })) return null;
  const stayers = voters.filter((voter) => !leavers.includes(voter));
  // A listed server without a seat will replace a leaver once it has caught up.
  const size = roundDownToOdd(Math.max(stayers.length, listedCount));
  if (!isResolved || leavers.length === 0 || size < 1 || size > stayers.length) return null;
  // DNS may omit a voter only because it is restarting, which must not make the cluster depend on one server.
  if (size === 1 && leavers.some(({ response, entries }) => response === null && entries.length > 0))
    return null;
  // A voter that still lists a leaver would give it a seat again.
  const isReady = (voter: VoterSummary): boolean =>
    isAvailable(voter) &&
    mayTakeSeat(poll, voter) &&
    voter.status?.listed.every((machine) => !isAmong(leavers, { machine })) === true;
  // A voter that is fetching may keep its seat, because the version may have left with its only holders.
  const rankOf = (voter: VoterSummary): number => (isReady(voter) ? 1 + Number(voter.state === "ready") : 0);
  const kept = stayers.toSorted((a, b) => rankOf(b) - rankOf(a)).slice(0, size);
  return isMajority(kept, isReady) ? kept : null;
}

/** Returns true if the server has responded, lists us, and has our epoch. */
export function mayTakeSeat({ epoch, duplicates }: PollSummary, { response }: ServerSummary): boolean {
  return (
    response?.isListed === true &&
    response.epochId === (epoch?.id ?? null) &&
    !duplicates.has(response.machine)
  );
}

/** Returns the seats of a successor. A member that did not respond keeps the one that it has. */
export function seatsFor(poll: PollSummary, servers: readonly ServerSummary[]): readonly Member[] {
  return servers.map((server) => {
    const voter = poll.voters.find((each) => each === server || isAmong([each], server));
    return voter === undefined || mayTakeSeat(poll, voter) ? seatOf(voter ?? server) : voter.seat;
  });
}

export function seatOf({ machine, name, address, hostname, response }: ServerSummary): Member {
  return { machine, token: response?.token ?? null, name, address, hostname };
}
