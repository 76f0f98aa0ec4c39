/**
 * Decides when a transfer has succeeded or failed, and builds its progress and completion reports.
 *
 * The success rules are those of 0.6.12: all servers have the image, or enough of them do after the early-success time.
 * In addition, a transfer fails immediately when success has become impossible. A conditional change succeeds only once
 * the voters have decided it, and then does not wait for servers that are down. Neither does a change that the user
 * forces with `--without-majority`. A rollback or a deployment with `retain` takes that shortcut only if the voters have
 * decided it and most servers have it, because a script must not see success while most of them serve another version.
 */
import { ATTEMPTS_BY_DISK_ERROR } from "../../../boundary/disk-reports.ts";
import type { Address, MachineId } from "../../../core/model/ids.ts";
import type { EarlyRule, UploadProgress, UploadEndReason } from "../../../boundary/upload-events.ts";
import { needsApproval } from "../../../core/model/record-reasons.ts";
import { ROLES } from "../../../reconciliation/version-role.ts";
import { unqualifiedPeerName, type ReportedPeerName } from "../../peer-names.ts";
import { addressesOfMachine, machineIdentifiedAt, hasDialFailed } from "../cluster/addresses.ts";
import { awaitsClocks, awaitsPeerDiscovery, awaitsFailureDiagnosis } from "../cluster/periodic-surveys.ts";
import { reportLaggingRejections } from "../offers/lagging-servers.ts";
import {
  isUploadConfirmed,
  hasPermanentRejection,
  haveAllServersDecided,
  isUnconfirmable,
} from "./poll-confirmation.ts";
import { excusesDownServers } from "../../../core/model/confirm-requirement.ts";
import { finalOutcomeOf, guardedConditionOf } from "../conditional/state.ts";
import {
  haveEnoughConfirmed,
  haveLiveServersDecided,
  isMajorityDenied,
  isServerDown,
  majorityNoticeOf,
} from "./majority.ts";
import { isHeldForDepartedCanary } from "../cluster/apply-membership-changes.ts";
import { awaitsSuccessRecord } from "./record-success.ts";
import { rememberTransfer, isStillDown } from "./remember.ts";
import { bytesPerSecond, estimateRemainingMs } from "./throughput.ts";
import {
  countAcceptingServers,
  serversWithImage,
  serversMissingImage,
} from "../cluster/report-server-lists.ts";
import { updateOverallPercent } from "./server-progress.ts";
import { type UploadTransfer, type UploaderState, hasOfferInFlight } from "../state.ts";
import { explainMissing, unconfirmedServersOf } from "./wait-reasons.ts";
import { emitTransferReport } from "../effects.ts";
import {
  acceptedAddresses,
  addressesWhere,
  isRejectedAt,
  rejectionsOf,
  serverAt,
} from "../server-records.ts";

/**
 * An upload whose request has not been sent to any server fails once all servers have been unreachable for this long.
 */
const UNREACHABLE_TIMEOUT_MS = 3_000;

/** After our version is superseded, how long we wait for the remaining servers to report their outcome. */
const SUPERSEDED_GRACE_MS = 3_000;

/** Reason codes that describe one server's disk, and say nothing against the version or the other servers. */
const DISK_REASONS = Object.keys(ATTEMPTS_BY_DISK_ERROR);
const BROKEN_DISK_REASONS = DISK_REASONS.filter((reason) => reason !== "no_space");

/**
 * Finishes the transfer if its outcome is known, unless we are still collecting details from servers to explain that
 * outcome.
 */
export function finishIfDecided(state: UploaderState, transfer: UploadTransfer): void {
  if (transfer.conns.size > 0) transfer.disconnectedSince = null;
  else transfer.disconnectedSince ??= state.now.mono;
  const why = decideOutcome(state, transfer);
  transfer.decidedAt = why === null ? null : (transfer.decidedAt ?? state.now.mono);
  if (why === null || (why !== "deadline" && why !== "no_majority" && awaitsClocks(state, transfer))) return;
  if (why === "received" && awaitsPeerDiscovery(state, transfer)) return;
  const isReceivedByAll =
    why === "received" && !hasPermanentRejection(transfer, toleratedReasons(state, transfer));
  const ok = isReceivedByAll && !transfer.hasHookFailed;
  transfer.finished = { ok, why: ok || why !== "received" ? why : isReceivedByAll ? "hook" : "rejected" };
  transfer.unreportedSince = state.now.mono;
  reportOutcome(state, transfer);
}

/** Returns the reasons for which a server may fail without failing an upload that enough other servers have received. */
function toleratedReasons({ config }: UploaderState, transfer: UploadTransfer): readonly string[] {
  if (config.confirm !== null) return typeof config.confirm === "number" ? DISK_REASONS : [];
  const receipts = countReceipts(transfer);
  const isEnough = receipts > 0 && unmetRules(config, receipts, countKnownServers(transfer)).length === 0;
  return isEnough ? BROKEN_DISK_REASONS : [];
}

/**
 * Reports the outcome. A failure is delayed until a survey shows why other servers are missing the image. If the
 * servers that rejected the upload send receipts during that delay, the outcome is withdrawn and `finishIfDecided` decides again.
 */
export function reportOutcome(state: UploaderState, transfer: UploadTransfer): void {
  const { finished, unreportedSince } = transfer;
  if (finished === null || unreportedSince === null) return;
  if (
    finished.why === "rejected" &&
    !hasPermanentRejection(transfer) &&
    decideOutcome(state, transfer) !== "rejected"
  ) {
    transfer.finished = null;
    transfer.unreportedSince = null;
    return;
  }
  const condition = guardedConditionOf(transfer);
  const isEarly =
    !finished.ok &&
    condition?.outcome?.kind !== "superseded" &&
    finished.why !== "deadline" &&
    finished.why !== "may_not_read" &&
    acceptedAddresses(transfer).length > 0;
  const hasUnexplainedServers =
    isEarly && serversMissingImage(transfer).some(({ refusal }) => refusal === null);
  if (hasUnexplainedServers && awaitsFailureDiagnosis(state, transfer)) return;
  if (finished.ok && awaitsSuccessRecord(state, transfer)) return;
  transfer.unreportedSince = null;
  rememberTransfer(state, transfer);
  if (transfer.receipts.size === 0 || finished.why === "rejected") reportLaggingRejections(state, transfer);
  const progress = transferProgressOf(state, transfer);
  if (finished.ok && transfer.job.mode !== "replace") warnAboutMinority(state, transfer, progress);
  emitTransferReport(state, transfer, {
    type: "finished",
    ...finished,
    ...(condition === null ? {} : { outcome: finalOutcomeOf(condition) }),
    ...(finished.why === "no_majority" && condition?.noMajority ? { noMajority: condition.noMajority } : {}),
    ...(transfer.announced && transfer.signed !== null ? { offer: transfer.signed } : {}),
    servers: [...transfer.receipts.values()],
    known: countKnownServers(transfer),
    elapsedMs: unreportedSince - transfer.startedAt,
    ...progress,
  });
}

/** Each server checks an append alone, so only a majority excludes that another one has succeeded at the same path. */
function warnAboutMinority(
  state: UploaderState,
  transfer: UploadTransfer,
  { holders = [], missing = [] }: UploadProgress,
): void {
  const others = missing.filter(({ refusal, isUnlisted }) => refusal !== "no_config" && isUnlisted !== true);
  const [confirmed, total] = [
    holders.length,
    Math.max(holders.length + others.length, transfer.listedServers),
  ];
  if (confirmed > 0 && 2 * confirmed <= total)
    emitTransferReport(state, transfer, { type: "minority", confirmed, total });
}

export function transferProgressOf(state: UploaderState, transfer: UploadTransfer): UploadProgress {
  const { config } = state;
  const bytesTotal = transfer.source.index?.totalBytes ?? 0;
  const servers = { holders: serversWithImage(transfer), missing: explainMissing(state, transfer) };
  const percentDone = updateOverallPercent(transfer, servers);
  const majority = majorityNoticeOf(state, transfer, servers.missing);
  return {
    bytes: transfer.servedBytes,
    changedBytes: transfer.changed.bytes,
    sentBytes: transfer.sentBytes,
    bytesTotal,
    accepted: acceptedAddresses(transfer),
    received: [...transfer.receipts.values()],
    waitingFor: outstandingServerNames(transfer),
    ...servers,
    unconfirmed: unconfirmedServersOf(state, transfer),
    unmet: unmetRules(config, countReceipts(transfer), countKnownServers(transfer)),
    ...(majority === null ? {} : { majority }),
    held: percentDone,
    bytesPerSecond: bytesPerSecond(transfer.meter),
    remainingMs: estimateRemainingMs(transfer.meter, bytesTotal, percentDone),
  };
}

/**
 * Returns the early-success rules that are not met. Empty until a server has the image, and with `--confirm`, which has
 * none.
 */
export function unmetRules(
  config: UploaderState["config"],
  receiptCount: number,
  known: number,
): readonly EarlyRule[] {
  if (config.confirm !== null || receiptCount === 0) return [];
  const late: readonly EarlyRule[] = config.earlyMs > config.deadlineMs ? ["timeout"] : [];
  return [...unmetCounts(config, receiptCount, known), ...late];
}

export function unmetCounts(
  { earlyHosts, earlyShare }: Pick<UploaderState["config"], "earlyHosts" | "earlyShare">,
  receiptCount: number,
  known: number,
): readonly EarlyRule[] {
  const required = { hosts: earlyHosts, fraction: Math.ceil((known * earlyShare) / 1000) };
  return (["hosts", "fraction"] as const).filter((rule) => receiptCount < Math.min(known, required[rule]));
}

/** Returns the names of the servers that have not reported an outcome yet. */
export function outstandingServerNames(transfer: UploadTransfer): readonly string[] {
  return outstandingServersOf(transfer).map(([, name]) => unqualifiedPeerName(name));
}

/** Returns true if a server has rejected the upload for a reason that the other servers will share. */
function hasFatalRejection(transfer: UploadTransfer): boolean {
  // The permission for a rollback is each server's own record, so a peer may have one that the entry point has missed.
  const isLocal = (reason: string): boolean =>
    DISK_REASONS.includes(reason) ||
    (needsApproval(reason) && ROLES[transfer.job.role ?? "deploy"].approval === "recorded");
  return rejectionsOf(transfer).some(({ fatal, reason }) => fatal && !isLocal(reason));
}

/** Counts the receipts, excluding those of servers that have left the cluster. */
function countReceipts({ receipts, discovered }: UploadTransfer): number {
  let count = 0;
  for (const machine of receipts.keys()) if (discovered.has(machine)) count += 1;
  return count;
}

/** Returns the number of servers that are known to be configured for the path. */
function countKnownServers(transfer: UploadTransfer): number {
  return Math.max(transfer.discovered.size, countAcceptingServers(transfer), countKnownVoters(transfer));
}

/**
 * Returns the number of voters if such a change proceeds without their majority, and otherwise 0. A server that restarted
 * while it was cut off reports no peers, but still knows its voters.
 */
function countKnownVoters(transfer: UploadTransfer): number {
  const { condition } = transfer;
  return needsMostServers(transfer) && condition?.unguarded === "no_majority"
    ? (condition.noMajority?.size ?? 0)
    : 0;
}

function needsMostServers({ job }: UploadTransfer): boolean {
  return job.withoutMajority !== undefined && job.withoutMajority !== "conditional";
}

/** Returns the servers that do not have the image, and have neither aborted nor permanently rejected the upload. */
function outstandingServersOf(transfer: UploadTransfer): readonly [MachineId, ReportedPeerName][] {
  const { discovered, receipts, aborted } = transfer;
  const refusing = addressesWhere(transfer, ({ rejection }) => rejection?.fatal === true);
  const identified = new Set(refusing.map((address) => machineIdentifiedAt(transfer, address)));
  return [...discovered].filter(([machine]) => {
    if (receipts.has(machine) || aborted.has(machine) || identified.has(machine)) return false;
    // A rejection from an older server carries no machine ID, so match it by address.
    const addresses = refusing.length === 0 ? [] : addressesOfMachine(transfer, machine);
    return addresses.length === 0 || addresses.some((address) => !refusing.includes(address));
  });
}

/**
 * Returns true if the server at this address has the image. If its connection has closed, we rely on a receipt that a
 * peer has forwarded under the server's name.
 */
function isDoneAt(transfer: UploadTransfer, address: Address): boolean {
  if (serverAt(transfer, address).isDone) return true;
  for (const machine of transfer.receipts.keys())
    if (addressesOfMachine(transfer, machine).includes(address)) return true;
  return false;
}

/**
 * Applies the success rules of 0.6.12: all servers have the image, or enough of them do after the early-success time.
 */
function isReceived({ config, now }: UploaderState, transfer: UploadTransfer): boolean {
  const accepted = acceptedAddresses(transfer);
  const allDone =
    accepted.some((address) => serverAt(transfer, address).isDone) &&
    accepted.every((address) => isDoneAt(transfer, address) || isRejectedAt(transfer, address));
  if (allDone && !hasOfferInFlight(transfer)) {
    const allReported =
      transfer.discovered.size >= countKnownVoters(transfer) && outstandingServersOf(transfer).length === 0;
    if (allReported || transfer.job.mode === "append_weak") return true;
  }
  if (now.mono - (transfer.begunAt ?? now.mono) < config.earlyMs) return false;
  const known = countKnownServers(transfer);
  const isAnyNeeded = known > 0 && Math.max(config.earlyHosts, config.earlyShare) > 0;
  return isAnyNeeded && unmetCounts(config, countReceipts(transfer), known).length === 0;
}

/** Returns true if every known server has reported, or is down according to the latest survey, which an earlier upload may have made. */
function haveLiveServersReported(state: UploaderState, transfer: UploadTransfer): boolean {
  if (transfer.receipts.size === 0 || awaitsUndiscoveredServer(state, transfer)) return false;
  return outstandingServersOf(transfer).every(([machine]) => {
    const server = transfer.surveyed.byMachine.get(machine);
    if (server !== undefined) return isServerDown(transfer, server);
    return addressesOfMachine(transfer, machine).some((each) => isStillDown(state, each));
  });
}

/** A response lists only the server's peers, so a slow entry server stays undiscovered until it sends its own receipt. */
function awaitsUndiscoveredServer({ links }: UploaderState, transfer: UploadTransfer): boolean {
  return [...transfer.conns].some(([conn, stage]) => {
    const address = links.conns.get(conn)?.address;
    if (stage !== "accepted" || address === undefined || isDoneAt(transfer, address)) return false;
    const machine = machineIdentifiedAt(transfer, address);
    return machine === null || !transfer.discovered.has(machine);
  });
}

function decideOutcome(state: UploaderState, transfer: UploadTransfer): UploadEndReason | null {
  const { condition, signed } = transfer;
  const why = decideByReceipts(state, transfer);
  if (condition === null) return why;
  const { outcome, unguarded } = condition;
  const isForced = unguarded === "no_majority" && !needsMostServers(transfer);
  if (unguarded !== null && !isForced) return why;
  if (isForced || outcome?.kind === "made") {
    // Servers that have moved on to a later version send no receipt for ours.
    const isOvertaken = condition.hasVotingEnded && condition.overtaken.size > 0;
    const isReplaced =
      outcome?.kind === "made" &&
      (outcome.replacedBy !== null || isOvertaken) &&
      signed?.canary === undefined;
    const isEnough = !needsMostServers(transfer) || 2 * countReceipts(transfer) > countKnownServers(transfer);
    const isDone = isReplaced || (isEnough && haveLiveServersReported(state, transfer));
    // The first step of `retain` need not wait for confirmations that can no longer come, because its command plans again.
    if (isReplaced && transfer.job.role === "assets") return "received";
    return state.config.confirm === null && isDone ? "received" : why;
  }
  if (outcome !== null) return "rejected";
  if (why === "received" && hasPermanentRejection(transfer)) return "rejected";
  if (why !== null && why !== "received" && why !== "deadline") return why;
  if (state.now.mono - transfer.startedAt < state.config.deadlineMs) return null;
  const isBlocked = condition.noMajority !== null && finalOutcomeOf(condition).kind === "not_made";
  return isBlocked ? "no_majority" : "deadline";
}

function decideByReceipts(state: UploaderState, transfer: UploadTransfer): UploadEndReason | null {
  const { config, links, now } = state;
  const { cluster, supersededAt } = transfer;
  if (config.confirm !== null && !transfer.foundExistingImage) {
    const { confirm } = config;
    if (
      excusesDownServers(confirm)
        ? haveEnoughConfirmed(state, transfer, confirm)
        : isUploadConfirmed(transfer, confirm)
    )
      return "received";
    const isDecided = (): boolean =>
      haveAllServersDecided(transfer) ||
      (excusesDownServers(confirm) && haveLiveServersDecided(state, transfer));
    if (hasPermanentRejection(transfer) && !hasOfferInFlight(transfer) && isDecided()) return "rejected";
    if (excusesDownServers(confirm) ? isMajorityDenied(state, transfer) : isUnconfirmable(transfer, confirm))
      return "may_not_read";
  } else if (isReceived(state, transfer)) return "received";
  if (transfer.hasLostBlock) return "source";
  if (isHeldForDepartedCanary(transfer)) return "canary_left";
  if (supersededAt !== null && now.mono - supersededAt >= SUPERSEDED_GRACE_MS) return "rejected";
  if (now.mono - transfer.startedAt >= config.deadlineMs) return "deadline";
  // After a `no_config` rejection, wait for pending DNS lookups, because another peer may serve the path. After a
  // permanent rejection, other peers cannot help.
  const awaitsOtherServers = [...cluster.candidates.values()].includes(null) && !hasFatalRejection(transfer);
  const busy = cluster.resolving > 0 || hasOfferInFlight(transfer) || awaitsOtherServers;
  // Ignore servers that accepted the upload and later rejected it, which happens when a newer image arrives or a server
  // restarts without our image.
  const accepted = acceptedAddresses(transfer);
  if (!busy && accepted.every((address) => isRejectedAt(transfer, address))) {
    const addresses = [...cluster.initial, ...[...cluster.candidates.values()].flatMap((each) => each ?? [])];
    const failed = (address: Address): boolean =>
      !links.dialled.has(address) && hasDialFailed(state, address);
    const isExhausted = addresses.every((address) => isRejectedAt(transfer, address) || failed(address));
    if (isExhausted && rejectionsOf(transfer).length > 0) return "rejected";
    // Servers may still need blocks that only this client has, so keep reconnecting for as long as they would wait for
    // a source of those blocks.
    const disconnectedMs = now.mono - (transfer.disconnectedSince ?? now.mono);
    const timeoutMs = transfer.announced ? config.limits.abandonMs : UNREACHABLE_TIMEOUT_MS;
    if (isExhausted && disconnectedMs >= timeoutMs) return "unreachable";
  }
  // Fail if every server that accepted the upload has aborted it.
  const isAborted =
    accepted.length > 0 && transfer.conns.size === 0 && transfer.aborted.size >= accepted.length;
  return isAborted ? "rejected" : null;
}
