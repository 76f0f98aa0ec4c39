/**
 * Decides when a transfer has succeeded or failed, and builds its progress and completion reports.
 *
 * The success rules are those of 0.6.12: all servers have the image, or enough of them do after the early-success time.
 * In addition, a transfer fails immediately when success has become impossible.
 */
import { assert } from "../../assert.ts";
import type { Effect } from "../../effect.ts";
import type { Address, MachineId, Now } from "../../ids.ts";
import type { EarlyRule, Progress, Why } from "../../report.ts";
import { plainName } from "../told-name.ts";
import { addressesOf, identifiedAt } from "./addresses.ts";
import { awaitsClocks, mayNameOthers, maySayWhy } from "./surveys.ts";
import { reportBehind } from "./behind.ts";
import { isConfirmed, isLost, isSettled, isUnconfirmable } from "./confirm.ts";
import { isHeldForDepartedCanary } from "./membership-changes.ts";
import { bytesPerSecond, remainingMs } from "./meter.ts";
import { countAccepting, holdersOf, missingOf } from "./servers.ts";
import { percentOf } from "./shares.ts";
import { report, subjectOf, type Transfer, type UploaderState } from "./state.ts";
import { explainMissing, unconfirmedOf } from "./waiting.ts";

/** An upload that was never offered fails after no server has been reachable for this long. */
const HOPELESS_MS = 3_000;

/** After our version is superseded, how long we wait for the remaining servers to report their outcome. */
const OVERTAKEN_MS = 3_000;

/** Finishes the transfer if its outcome is known and no explanation is still being gathered. */
export function judge(state: UploaderState, transfer: Transfer, now: Now, out: Effect[]): void {
  if (transfer.conns.size > 0) transfer.disconnectedSince = null;
  else transfer.disconnectedSince ??= now.mono;
  const why = verdict(state, transfer, now);
  transfer.decidedAt = why === null ? null : (transfer.decidedAt ?? now.mono);
  if (why === null || (why !== "deadline" && awaitsClocks(transfer, now, out))) return;
  if (why === "received" && mayNameOthers(state, transfer, now)) return;
  const isReceivedByAll = why === "received" && !isLost(transfer);
  const ok = isReceivedByAll && transfer.hookFailed.size === 0;
  transfer.finished = { ok, why: ok || why !== "received" ? why : isReceivedByAll ? "hook" : "rejected" };
  transfer.unreportedSince = now.mono;
  tellEnd(state, transfer, now, out);
}

/**
 * Reports the outcome. A failure is delayed until a survey shows why other servers are missing the image. If the
 * servers that rejected the upload send receipts during that delay, the outcome is withdrawn and `judge` decides again.
 */
export function tellEnd(state: UploaderState, transfer: Transfer, now: Now, out: Effect[]): void {
  const { finished, unreportedSince: untoldSince, accepted } = transfer;
  if (finished === null || untoldSince === null) return;
  if (finished.why === "rejected" && !isLost(transfer) && verdict(state, transfer, now) !== "rejected") {
    transfer.finished = null;
    transfer.unreportedSince = null;
    return;
  }
  const isEarly =
    !finished.ok && finished.why !== "deadline" && finished.why !== "may_not_read" && accepted.size > 0;
  const isOpen = isEarly && missingOf(transfer).some(({ refusal }) => refusal === null);
  if (isOpen && maySayWhy(state, transfer, now, out)) return;
  transfer.unreportedSince = null;
  const subject = subjectOf(transfer);
  assert(subject !== null, "a finished transfer has an index");
  if (transfer.receipts.size === 0) reportBehind(transfer, subject, out);
  report(out, {
    type: "finished",
    ...finished,
    servers: [...transfer.receipts.values()],
    known: knownServers(transfer),
    elapsedMs: untoldSince - transfer.startedAt,
    ...subject,
    ...progressOf(state, transfer),
  });
}

export function progressOf(state: UploaderState, transfer: Transfer): Progress {
  const { config } = state;
  const bytesTotal = transfer.source.index?.totalBytes ?? 0;
  const servers = { holders: holdersOf(transfer), missing: explainMissing(state, transfer) };
  const held = percentOf(transfer, servers);
  return {
    bytes: transfer.servedBytes,
    bytesTotal,
    accepted: [...transfer.accepted],
    received: [...transfer.receipts.values()],
    waitingFor: waitingFor(transfer),
    ...servers,
    unconfirmed: unconfirmedOf(state, transfer),
    unmet: unmetRules(config, countReceipts(transfer), knownServers(transfer)),
    held,
    bytesPerSecond: bytesPerSecond(transfer.meter),
    remainingMs: remainingMs(transfer.meter, bytesTotal, held),
  };
}

/**
 * Returns the early-success rules that are not met. Empty until a server has the image, and with `--confirm`, which has
 * none.
 */
export function unmetRules(
  config: UploaderState["config"],
  done: number,
  known: number,
): readonly EarlyRule[] {
  if (config.confirm !== null || done === 0) return [];
  const late: readonly EarlyRule[] = config.earlyMs > config.deadlineMs ? ["timeout"] : [];
  return [...unmetCounts(config, done, known), ...late];
}

function unmetCounts(
  { earlyHosts, earlyShare }: UploaderState["config"],
  done: number,
  known: number,
): readonly EarlyRule[] {
  const least = { hosts: earlyHosts, fraction: Math.ceil((known * earlyShare) / 1000) };
  return (["hosts", "fraction"] as const).filter((rule) => done < Math.min(known, least[rule]));
}

/** Returns the names of the servers that have not reported an outcome yet. */
export function waitingFor(transfer: Transfer): readonly string[] {
  const names: string[] = [];
  for (const [machine, name] of transfer.discovered)
    if (!hasAnswered(transfer, machine)) names.push(plainName(name));
  return names;
}

function refused({ rejected }: Transfer): boolean {
  return [...rejected.values()].some(({ fatal }) => fatal);
}

/** Counts the receipts, excluding those of servers that have left the cluster. */
function countReceipts({ receipts: done, discovered }: Transfer): number {
  let count = 0;
  for (const machine of done.keys()) if (discovered.has(machine)) count += 1;
  return count;
}

/** Returns the number of servers that are known to be configured for the path. */
function knownServers(transfer: Transfer): number {
  return Math.max(transfer.discovered.size, countAccepting(transfer));
}

/** Returns true if a server has the image, has aborted the download, or has permanently rejected the upload. */
function hasAnswered(transfer: Transfer, machine: MachineId): boolean {
  const { receipts: done, aborted, rejected } = transfer;
  if (done.has(machine) || aborted.has(machine)) return true;
  if (rejected.size === 0) return false;
  for (const [address, { fatal }] of rejected)
    if (fatal && identifiedAt(transfer, address) === machine) return true;
  // A rejection from an older server carries no machine ID, so match it by address.
  const addresses = addressesOf(transfer, machine);
  return addresses.length > 0 && addresses.every((address) => rejected.get(address)?.fatal === true);
}

/**
 * Returns true if the server at this address has the image. If its connection has closed, we rely on a receipt that a
 * peer has forwarded under the server's name.
 */
function isDoneAt(transfer: Transfer, address: Address): boolean {
  if (transfer.doneAt.has(address)) return true;
  for (const machine of transfer.receipts.keys())
    if (addressesOf(transfer, machine).includes(address)) return true;
  return false;
}

/**
 * Applies the success rules of 0.6.12: all servers have the image, or enough of them do after the early-success time.
 */
function isReceived({ config }: UploaderState, transfer: Transfer, elapsed: number): boolean {
  const { accepted, doneAt, rejected } = transfer;
  const unanswered = [...transfer.conns.values()].includes("asked");
  const allDone =
    [...accepted].some((address) => doneAt.has(address)) &&
    [...accepted].every((address) => isDoneAt(transfer, address) || rejected.has(address));
  if (!unanswered && allDone) {
    const everybody = [...transfer.discovered.keys()].every((machine) => hasAnswered(transfer, machine));
    if (everybody || transfer.job.mode === "append_weak") return true;
  }
  if (elapsed < config.earlyMs) return false;
  const known = knownServers(transfer);
  const isAnyNeeded = known > 0 && Math.max(config.earlyHosts, config.earlyShare) > 0;
  return isAnyNeeded && unmetCounts(config, countReceipts(transfer), known).length === 0;
}

function verdict(state: UploaderState, transfer: Transfer, now: Now): Why | null {
  const { config } = state;
  const elapsed = now.mono - transfer.startedAt;
  const unanswered = [...transfer.conns.values()].includes("asked");
  const { accepted, rejected } = transfer;
  if (config.confirm !== null && !transfer.foundExistingImage) {
    if (isConfirmed(transfer, config.confirm)) return "received";
    if (isLost(transfer) && !unanswered && isSettled(transfer)) return "rejected";
    if (isUnconfirmable(transfer, config.confirm)) return "may_not_read";
  } else if (isReceived(state, transfer, now.mono - (transfer.begunAt ?? now.mono))) return "received";
  if (transfer.hasLostBlock) return "source";
  if (isHeldForDepartedCanary(transfer)) return "canary_left";
  if (transfer.supersededAt !== null && now.mono - transfer.supersededAt >= OVERTAKEN_MS) return "rejected";
  if (elapsed >= config.deadlineMs) return "deadline";
  const { cluster } = transfer;
  // After `no_config`, a peer whose name is still unresolved may serve the path. After any other rejection, none can
  // help.
  const elsewhere = [...cluster.candidates.values()].includes(null) && !refused(transfer);
  const busy = cluster.resolving > 0 || unanswered || elsewhere;
  // A server can reject an upload after accepting it, if a newer image arrives or it restarts without ours.
  const stillTaken = [...accepted].some((address) => !rejected.has(address));
  if (!stillTaken && !busy) {
    const every = [...cluster.initial, ...[...cluster.candidates.values()].flatMap((each) => each ?? [])];
    const failed = (address: Address): boolean =>
      !state.links.dialled.has(address) && (state.links.failures.get(address)?.count ?? 0) > 0;
    if (every.length > 0 && every.every((address) => transfer.rejected.has(address))) return "rejected";
    const hopeless = every.every((address) => transfer.rejected.has(address) || failed(address));
    if (hopeless && transfer.rejected.size > 0) return "rejected";
    // A server may still need blocks that only we have, so keep reconnecting for as long as servers wait for a block
    // source.
    const alone = now.mono - (transfer.disconnectedSince ?? now.mono);
    const patience = transfer.announced ? config.limits.abandonMs : HOPELESS_MS;
    if (hopeless && alone >= patience) return "unreachable";
  }
  // Fail if every server that accepted the upload has aborted it.
  if (
    transfer.accepted.size > 0 &&
    transfer.conns.size === 0 &&
    transfer.aborted.size >= transfer.accepted.size
  )
    return "rejected";
  return null;
}
