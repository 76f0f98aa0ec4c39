/**
 * Drives a conditional change to its outcome (see `docs/dev/votes.md`).
 *
 *   offer to one server -> reserved -> query the outcome -> made | superseded
 *     ^        |-> conflict ---------------^    |
 *     '--- sign a later timestamp <-------------'  the base is still current, or our version cannot be counted
 *
 * No single server decides anything here. Only a majority of the voters does, in the response to a query or in their own
 * receipts. If the cluster cannot vote, the upload becomes unguarded, and the uploader's ordinary rules apply.
 */
import type { ChangeOutcome, VotersNotice } from "../../../boundary/upload-events.ts";
import { randomBelow } from "../../../core/base/prng.ts";
import { compareText } from "../../../core/base/text.ts";
import type { Address, ConnId, MonoMs } from "../../../core/model/ids.ts";
import { type UnguardedReason, majorityOf } from "../../../core/model/votes.ts";
import {
  isTransientError,
  type Response,
  type UploadResponse,
  type Notification,
} from "../../../core/wire/messages/message-types.ts";
import type { LocatedVersion, OutcomeResponse } from "../../../core/wire/messages/vote-types.ts";
import { isRollbackOf, nextUploadTimestamp, ORDER_GAP_MS } from "../../../reconciliation/version-role.ts";
import { connSupports } from "../../../rpc/connections.ts";
import { hasDialFailed } from "../cluster/addresses.ts";
import { isClusterAddress, isDialOverdue } from "../offers/share-assignment.ts";
import { isConflict } from "../replace-outcome.ts";
import { FUTURE_TOLERANCE_MS } from "../source/query-latest-signature.ts";
import { signTransfers } from "../source/sign-transfers.ts";
import { type UploaderState, type UploadTransfer, hasOfferInFlight } from "../state.ts";
import { type ConditionState, type QueryResult, finalOutcomeOf, guardedConditionOf } from "./state.ts";
import { connectTo, emitTransferReport, sendTransferRequest, rejectAt } from "../effects.ts";
import { acceptedAddresses, isRejectedAt } from "../server-records.ts";

/** Mean pause before a refused change is offered again. It is random, so that rivals do not stay in step. */
const RETRY_DELAY_MS = 100;
/** The interval between queries grows to the maximum during a long upload. A receipt triggers a query at once. */
const QUERY_INTERVAL_MS = 250;
const QUERY_INTERVAL_MS_MAX = 1_000;
const NO_MAJORITY_DELAY_MS = 1_000;
const WAIT_MS_MAX = 12_000;
const DEADLINE_MARGIN_MS = 500;
/** How many servers a change tries before it may proceed without a majority. A plain upload uses as many. */
const ENTRY_SERVERS_MAX = 3;
/** How long a change may stay undecided for any reason that `OPEN_ENDED_WAITS` does not list. */
const STALLED_MS_MAX = 30_000;
/** A longer gap between two responses is an outage, which does not count as a stall. */
const RESPONSE_GAP_MS_MAX = 2_000;

/** The only responses to a query with which a change may wait until its deadline. `docs/guarantees.md` lists them too. */
const OPEN_ENDED_WAITS: Record<string, (result: QueryResult, change: Change) => boolean> = {
  majority: ({ kind }) => kind === "no_majority",
  overload: (result) =>
    result.kind === "busy" || (result.kind === "error" && isTransientError(result.reason)),
  download: (result) => result.kind === "read" && (result.arriving !== null || result.isHeld),
  replication: (result, { condition }) =>
    result.kind === "read" && result.verdict === "open" && condition.isReserved,
};

type VotersReading = Extract<OutcomeResponse, { kind: "read" }>;

/** A guarded transfer, with what every step needs. */
type Change = {
  readonly state: UploaderState;
  readonly transfer: UploadTransfer;
  readonly condition: ConditionState;
};

export function changeOf(state: UploaderState, transfer: UploadTransfer): Change | null {
  const condition = guardedConditionOf(transfer);
  return condition === null ? null : { state, transfer, condition };
}

/** Sends the query that is due. If an offer is due instead, returns the connection on which to send it. */
export function advanceChange(change: Change): ConnId | null {
  const { state, transfer, condition } = change;
  const { next, attempt, published, cluster } = condition;
  if (condition.inFlight !== null || next === null || next === "sign") return null;
  if (giveUpIfStalled(change)) return null;
  if (state.now.mono < condition.nextAt) {
    state.tickAt = Math.min(state.tickAt, condition.nextAt) as MonoMs;
    return null;
  }
  const entry = chooseEntryServer(change);
  if (entry === null) return null;
  const { conn, address } = entry;
  const canVote = connSupports(state.links, conn, "votes");
  if (!canVote || (mayForgoMajority(change) && condition.failedAt.has(address))) {
    proceedUnguarded(change, canVote ? "no_majority" : "older_server");
    return null;
  }
  // An offer that is still in flight at the deadline would turn "nothing was changed" into an unknown outcome.
  const remainingMs = transfer.startedAt + state.config.deadlineMs - state.now.mono - DEADLINE_MARGIN_MS;
  if (condition.noMajority !== null && remainingMs < DEADLINE_MARGIN_MS) return null;
  const waitMs = Math.floor(Math.max(DEADLINE_MARGIN_MS, Math.min(condition.waitMs, remainingMs)));
  condition.waitMs = waitMs;
  if (next === "offer") return conn;
  const query = {
    path: transfer.job.path,
    attempt: published && { id: attempt, ...published },
    waitMs,
    ...(cluster !== null && { cluster }),
  };
  const timeoutMs = waitMs + state.config.limits.requestMs;
  if (sendTransferRequest(state, transfer, conn, { type: "Outcome", ...query }, timeoutMs)) {
    condition.inFlight = { kind: "query", conn };
    condition.hasNews = false;
  }
  return null;
}

/** Returns the best server for the next request, or null while there is no connection to it. */
function chooseEntryServer({
  state,
  transfer,
  condition,
}: Change): { conn: ConnId; address: Address } | null {
  const { preferred, failedAt, next } = condition;
  const costOf = (conn: ConnId, address: Address, open: boolean): number => {
    if (open && !connSupports(state.links, conn, "votes")) return Number.MAX_VALUE;
    return preferred.includes(address) ? -1 : (failedAt.get(address) ?? 0);
  };
  const [best] = [...state.links.conns]
    .map(([conn, { address, open }]) => ({ conn, address, open, cost: costOf(conn, address, open) }))
    .filter(({ conn, address }) => isClusterAddress(transfer, address) && !isDialOverdue(state, conn))
    .filter(({ address }) => next === "query" || !isRejectedAt(transfer, address))
    .toSorted((a, b) => a.cost - b.cost || Number(b.open) - Number(a.open) || a.conn - b.conn);
  return best?.open === true ? best : null;
}

/** Ranks a server last, and dials others. It may be the one that is cut off, so the voters that it misses come first. */
function giveUpOnServer(change: Change, address: Address): void {
  const { state, transfer, condition } = change;
  const isUntried = (each: Address): boolean => !condition.failedAt.has(each);
  const missing = condition.noMajority?.missing.filter(({ cause }) => cause === "unreachable") ?? [];
  const voters = missing.flatMap((voter) => voter.address ?? []);
  condition.failedAt.set(address, state.now.mono);
  condition.preferred = voters.filter(isUntried);
  const known = [transfer.cluster.initial, transfer.cluster.named].flatMap((each) =>
    [...each].toSorted(compareText),
  );
  const others = [...new Set(known)].filter((each) => isUntried(each) && !hasDialFailed(state, each));
  for (const each of [...voters, ...others.slice(0, ENTRY_SERVERS_MAX - 1)]) dial(change, each);
}

function mayForgoMajority({ transfer, condition }: Change): boolean {
  return condition.noMajority !== null && transfer.job.withoutMajority !== undefined;
}

function dial({ state, transfer }: Change, address: Address): void {
  transfer.cluster.named.add(address); // notifications are accepted only from known addresses
  connectTo(state, address);
}

function schedule({ state, condition }: Change, next: ConditionState["next"], delayMs: number): void {
  condition.next = next;
  condition.nextAt = (state.now.mono + delayMs) as MonoMs;
}

function markPublished({ condition, transfer }: Change): void {
  const last = transfer.signed?.timestamp ?? 0;
  condition.stall = null;
  condition.published = { first: condition.published?.first ?? last, last };
}

/** Handles the entry server's notice of a reservation, which precedes its response by one flush. */
export function handleReserved(
  change: Change,
  conn: ConnId,
  { attempt, timestamp, cluster }: Extract<Notification, { type: "Reserved" }>,
): void {
  const { condition, transfer } = change;
  if (condition.inFlight?.kind !== "offer" || condition.inFlight.conn !== conn) return;
  if (attempt !== condition.attempt || timestamp !== transfer.signed?.timestamp) return;
  markPublished(change);
  condition.isReserved = true;
  condition.cluster = cluster ?? condition.cluster;
}

/** Handles the response to an offer. Returns false if the uploader's ordinary handling applies as well. */
export function handleOfferResponse(
  change: Change,
  conn: ConnId,
  address: Address,
  response: UploadResponse,
): boolean {
  const { condition, transfer } = change;
  const { accepted, reason, vote } = response;
  const isRefusedAsConflict = reason !== null && isConflict(reason);
  if (condition.inFlight?.kind !== "offer" || condition.inFlight.conn !== conn) {
    if (isRefusedAsConflict) noteOvertaken(change, conn);
    return isRefusedAsConflict;
  }
  condition.inFlight = null;
  condition.noMajority = null;
  condition.hasUnseenPeers ||= response.unseenPeers !== undefined;
  if (accepted || vote?.kind === "reserved") {
    markPublished(change);
    condition.isReserved = accepted && vote?.kind === "reserved";
    if (vote?.kind === "reserved") condition.cluster = vote.cluster ?? condition.cluster;
    if (vote?.kind === "reserved" && vote.isDisputed) reportVoters(change, { kind: "disputed" });
  }
  if (vote !== undefined && vote.kind !== "reserved") handleMissingMajority(change, address, vote, "offer");
  else if (accepted) schedule(change, "query", QUERY_INTERVAL_MS);
  else if (isRefusedAsConflict) schedule(change, "query", 0);
  if (accepted || (!isRefusedAsConflict && (vote === undefined || vote.kind === "reserved"))) return false;
  transfer.conns.delete(conn);
  return true;
}

/** Handles the end of a request that got no usable response. An offer may have been published nevertheless. */
export function handleRequestLost(change: Change, conn: ConnId, address: Address): void {
  const { state, condition } = change;
  if (condition.inFlight?.conn !== conn) return;
  // A hung server may still accept connections, so the others must get their turn.
  condition.failedAt.set(address, state.now.mono);
  condition.preferred = condition.preferred.filter((each) => each !== address);
  if (condition.inFlight.kind === "offer") markPublished(change);
  condition.inFlight = null;
  schedule(change, "query", RETRY_DELAY_MS);
}

/** Records that a server has a later version than ours. Whether that version contains our change is still open. */
export function noteOvertaken(change: Change, conn: ConnId): void {
  const { state, transfer, condition } = change;
  const address = state.links.conns.get(conn)?.address;
  if (address !== undefined) condition.overtaken.add(address);
  if (condition.inFlight?.kind !== "offer" || condition.inFlight.conn !== conn) transfer.conns.delete(conn);
  if (condition.next === null && condition.outcome?.kind === "made") condition.next = "query";
  noteProgress(change);
}

/** Queries the outcome at once, because a server has committed or dropped our version. */
export function noteProgress({ state, condition }: Change): void {
  if (condition.next !== "query") return;
  condition.nextAt = state.now.mono;
  condition.hasNews = true;
}

/** Records that a voter has counted our change. Returns false if only a query can show what the receipt means. */
export function recordCount(
  change: Change,
  { machine, forwarded, count }: Extract<Notification, { type: "ReceivedImage" }>,
): boolean {
  const { transfer, condition } = change;
  if (forwarded) return condition.counts.has(machine);
  const isOurs = count?.attempt === condition.attempt && count.timestamp === transfer.signed?.timestamp;
  if (!isOurs || !condition.isReserved || condition.overtaken.size > 0 || transfer.job.canary !== undefined)
    return false;
  condition.counts.set(machine, count);
  const same = [...condition.counts.values()].filter(
    ({ epoch, timestamp }) => epoch === count.epoch && timestamp === count.timestamp,
  );
  if (condition.outcome === null && same.every(({ size }) => same.length >= majorityOf(size)))
    handleMade(change, null);
  return true;
}

function handleMissingMajority(
  change: Change,
  address: Address,
  failure: Exclude<OutcomeResponse, { kind: "read" }>,
  retry: "offer" | "query",
): void {
  const { state, condition, transfer } = change;
  if (failure.kind === "unguarded") return proceedUnguarded(change, failure.reason);
  if (failure.kind === "no_majority")
    condition.noMajority = { epoch: failure.epoch, size: failure.size, missing: failure.missing };
  giveUpOnServer(change, address);
  if (mayForgoMajority(change)) {
    // Leave at least half of the time for the upload itself.
    const isLate = 2 * (state.now.mono + condition.waitMs - transfer.startedAt) > state.config.deadlineMs;
    const isLast = isLate || condition.failedAt.size >= ENTRY_SERVERS_MAX;
    return isLast ? proceedUnguarded(change, "no_majority") : schedule(change, retry, 0);
  }
  condition.waitMs = Math.min(WAIT_MS_MAX, 2 * condition.waitMs);
  if (failure.kind === "busy") return schedule(change, retry, RETRY_DELAY_MS);
  if (!condition.hasReportedNoMajority) reportVoters(change, failure);
  condition.hasReportedNoMajority = true;
  schedule(change, retry, NO_MAJORITY_DELAY_MS);
}

function proceedUnguarded({ state, condition, transfer }: Change, reason: UnguardedReason): void {
  const isUnconditional = reason === "no_majority" && transfer.job.withoutMajority === "unconditional";
  condition.unguarded = reason;
  emitTransferReport(state, transfer, {
    type: "unguarded",
    reason,
    isUnconditional,
    noMajority: condition.noMajority,
  });
}

function reportVoters({ state, transfer }: Change, notice: VotersNotice): void {
  emitTransferReport(state, transfer, { type: "voters", notice });
}

export function handleOutcomeResponse(change: Change, address: Address, response: Response): void {
  const { state, transfer, condition } = change;
  if (condition.inFlight?.kind !== "query") return;
  condition.inFlight = null;
  const reason = response.type === "Error" ? response.text : "unknown";
  const outcome: QueryResult = response.type === "Outcome" ? response.outcome : { kind: "error", reason };
  recordStall(change, address, outcome);
  const isMade = condition.outcome?.kind === "made";
  if (outcome.kind !== "error") condition.hasVotingEnded = isMade && outcome.kind === "unguarded";
  if (outcome.kind !== "read") {
    if (outcome.kind !== "error" && !isMade) return handleMissingMajority(change, address, outcome, "query");
    if (outcome.kind !== "unguarded") giveUpOnServer(change, address);
    return schedule(change, "query", NO_MAJORITY_DELAY_MS);
  }
  condition.noMajority = null;
  const head = outcome.arriving ?? outcome.newest;
  const ours = { timestamp: condition.published?.last ?? 0, image: transfer.source.index?.image };
  if (head !== null && ours.image !== undefined && isRollbackOf(head, { ...ours, image: ours.image })) {
    // A canary failed, or the release was stopped. The servers report that themselves, with the cause.
    transfer.supersededAt ??= state.now.mono;
    return schedule(change, null, 0);
  }
  if (isMade || outcome.verdict === "made") return handleMade(change, head);
  if (outcome.verdict === "unknown")
    return conclude(change, address, { kind: "unknown" }, "superseded_by_newer");
  if (outcome.verdict === "lost") return handleLost(change, address, outcome);
  if (head?.isOwn === true && head.timestamp === transfer.signed?.timestamp) condition.isReserved = true;
  const needsNewBallot =
    !condition.isReserved || (outcome.verdict === "blocked" && outcome.arriving === null);
  const isOurBase = head !== null && (head.isOwn || head.image === transfer.job.oldImage);
  if (head !== null && needsNewBallot && isOurBase && !outcome.isHeld)
    return retryOn(change, address, head, outcome, "unknown");
  const intervalMs = Math.min(
    QUERY_INTERVAL_MS_MAX,
    QUERY_INTERVAL_MS + (state.now.mono - transfer.startedAt) / 20,
  );
  schedule(change, "query", condition.hasNews ? 0 : intervalMs);
}

/** Advances the progress timer. Only an open-ended wait or a newly published signature resets it. */
function recordStall(change: Change, address: Address, result: QueryResult): void {
  const { stall } = change.condition;
  const at = change.state.now.mono;
  const elapsedMs = stall === null ? 0 : stall.elapsedMs + Math.min(RESPONSE_GAP_MS_MAX, at - stall.at);
  const isOpenEnded = Object.values(OPEN_ENDED_WAITS).some((applies) => applies(result, change));
  change.condition.stall = isOpenEnded ? null : { elapsedMs, at, address, result };
}

function giveUpIfStalled(change: Change): boolean {
  const { stall, outcome } = change.condition;
  if (stall === null || stall.elapsedMs <= STALLED_MS_MAX || outcome !== null) return false;
  const { address, result } = stall;
  // A server that is down may have published our version, so only the voters can declare the change lost.
  const isLost = result.kind === "read" && result.verdict === "lost";
  const reason = result.kind === "error" ? result.reason : lossReasonOf(change.transfer);
  conclude(change, address, isLost ? { kind: "not_made" } : finalOutcomeOf(change.condition), reason);
  return true;
}

function handleMade(change: Change, head: LocatedVersion | null): void {
  const { state, transfer, condition } = change;
  const isReplaced =
    head !== null &&
    head.image !== transfer.source.index?.image &&
    head.timestamp > (condition.published?.first ?? 0);
  condition.outcome = { kind: "made", replacedBy: isReplaced ? head.image : null };
  // Our servers may be waiting for our blocks, and they send receipts only to a client that has offered the version.
  if (!condition.isReserved && head?.isOwn === true && head.timestamp === transfer.signed?.timestamp)
    condition.isReserved = true;
  if (isReplaced) transfer.supersededAt ??= state.now.mono;
  const isUnexplained = !isReplaced && (condition.overtaken.size > 0 || !condition.isReserved);
  if (isUnexplained) return schedule(change, "query", QUERY_INTERVAL_MS);
  // A server that moves on to a later version before we have polled it never confirms ours, and sends no notification.
  schedule(change, isReplaced || state.config.confirm === null ? null : "query", QUERY_INTERVAL_MS_MAX);
}

/** Handles the certainty that none of our signatures is in the result. The change can still succeed on its base. */
function handleLost(change: Change, address: Address, outcome: VotersReading): void {
  const { newest, arriving, isHeld } = outcome;
  const { transfer, condition } = change;
  const { oldImage, isExclusive = false, startedAt = Infinity, newest: seen = 0 } = transfer.job;
  const reason = lossReasonOf(transfer);
  const head = arriving ?? newest;
  condition.isReserved = false;
  if (head === null) return conclude(change, address, { kind: "not_made" }, reason);
  const isEqual = head.image === transfer.source.index?.image && !isExclusive;
  // A command that started later may have stopped ours, or rolled back to our base.
  const isOvertaken = head.timestamp > Math.max(startedAt, seen + ORDER_GAP_MS / 2);
  if ((head.image === oldImage && !isOvertaken) || isEqual) {
    if (isHeld && arriving === null) return schedule(change, "query", RETRY_DELAY_MS);
    return retryOn(change, address, head, outcome, "not_made");
  }
  conclude(change, address, { kind: "superseded", by: head.image, address: head.address }, reason);
}

function lossReasonOf(transfer: UploadTransfer): string {
  return acceptedAddresses(transfer).length > 0 ? "superseded_by_newer" : "replace_doesnt_match_index";
}

/** Offers the change again on top of `head`, with a later timestamp if ours can no longer be granted. */
function retryOn(
  change: Change,
  entry: Address,
  head: LocatedVersion,
  { reserved }: VotersReading,
  outcomeSoFar: "not_made" | "unknown",
): void {
  const { state, transfer, condition } = change;
  const { timestamp = 0 } = transfer.signed ?? {};
  const pauseMs = randomBelow(state.prng, 2 * RETRY_DELAY_MS);
  // Servers report these timestamps without a signature, so they may not move ours far into the future. A reservation
  // may be ahead by the tolerance of two clocks: the rival's and ours.
  const trusted = Math.max(state.now.wall, condition.firstSignedAt ?? 0) + FUTURE_TOLERANCE_MS;
  if (head.timestamp > trusted && !head.isOwn)
    return conclude(change, entry, { kind: outcomeSoFar }, "older_than_present");
  if (reserved > trusted + FUTURE_TOLERANCE_MS || hasOfferInFlight(transfer))
    return schedule(change, "query", NO_MAJORITY_DELAY_MS);
  condition.base = { image: head.image, timestamp: head.isOwn ? head.timestamp : null };
  condition.preferred = [head.address ?? entry];
  if (head.address !== null) dial(change, head.address);
  condition.isReserved = false;
  condition.overtaken.clear();
  transfer.conns.clear();
  const latest = Math.max(reserved, head.timestamp, condition.published?.last ?? 0);
  schedule(change, timestamp > latest ? "offer" : "sign", pauseMs);
  if (timestamp > latest) return;
  const after = Math.min(latest, trusted + FUTURE_TOLERANCE_MS);
  signTransfers(state, [transfer], nextUploadTimestamp(state.now.wall, after, transfer.job));
}

/** Ends a change that has failed, and reports it as a rejection by the entry server. */
function conclude(change: Change, host: Address, outcome: ChangeOutcome, reason: string): void {
  const { state, transfer, condition } = change;
  condition.outcome = outcome;
  condition.isReserved = false;
  schedule(change, null, 0);
  rejectAt(state, transfer, host, reason);
}
