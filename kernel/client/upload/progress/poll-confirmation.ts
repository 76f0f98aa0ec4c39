/**
 * Implements `--confirm`: polls each server for its index of the path until that equals the uploaded index, byte for
 * byte. A server that supports `index-differences` verifies its own index and sends only the image ID.
 *
 * A short upload needs no poll of a server whose receipt has the confirmation. Otherwise, we poll the servers that:
 *
 * - a peer reports as configured for the path, in a response to the upload or to a poll
 * - have sent a receipt, directly or through a peer
 * - were offered the upload
 * - are in a peer list but have never been seen, because they may be configured for the path
 *
 * In a large cluster we request each server's `/confirmation/PATH/` page instead, because a response to `GetIndexAt` lists
 * all peers. A server is still polled for its index if it fails to serve the page, or has the image but sent no receipt.
 *
 * `relayed-confirm.ts` polls the servers that the client cannot reach directly.
 */
import type { Event } from "../../../boundary/event.ts";
import { registerOperation } from "../../../boundary/pending-operations.ts";
import { parsePeerDigest } from "../../../boundary/status/peer-digest.ts";
import { confirmationPagePath } from "../../../boundary/status/relay.ts";
import { parseJsonPage, stringFieldOf } from "../../../boundary/status/status-page-parser.ts";
import { arePeerListsKnown, isLargeAndActive, isLargeCluster } from "../cluster/large-cluster.ts";
import type { Address, ConnId, MachineId, MonoMs, Now } from "../../../core/model/ids.ts";
import { isConnOpen, connSupports } from "../../../rpc/connections.ts";
import { isIndexOf } from "../source/re-sign.ts";
import { isUndecidedConflict } from "../replace-outcome.ts";
import type { SurveyedServer } from "../../survey/survey.ts";
import { MAY_NOT_READ } from "../../../boundary/security-mode.ts";
import { equalBytes } from "../../../core/base/text.ts";
import type { Response } from "../../../core/wire/messages/message-types.ts";
import { confirmerOf } from "./confirmer.ts";
import { duplicateIdServersOf, surveyedServerAt, addressesOfMachine } from "../cluster/addresses.ts";
import { discoverHosts, resolveCandidate, sharedNames } from "../cluster/discovery.ts";
import type { UploadTransfer, UploaderState, OperationOf } from "../state.ts";
import { connectTo, emitTransferReport, sendTransferRequest } from "../effects.ts";
import {
  type ConfirmPoll,
  acceptedAddresses,
  addressesWhere,
  countConfirmedAddresses,
  ensureServer,
  rejectionsOf,
  serverAt,
  type ServerRecord,
  UNSENT_POLL,
} from "../server-records.ts";

const POLL_BACKOFF_MS = 2_000;
const POLL_BACKOFF_MS_MAX = 30_000; // matches the longest reconnection backoff
const PAGE_ATTEMPTS_MAX = 3; // a timeout usually means that the server is busy, and a connection would cost it more
const PEERS_FRESH_MS = 3_000;
const POLLS_IN_FLIGHT_MAX = 8; // each response may be an index of several megabytes
/**
 * Number of surveys that try to read a confirming server's status pages before we give up, since a proxy may block
 * them.
 */
const SURVEYS_MIN = 3;

/**
 * Polls servers for confirmation: immediately after their receipt, and otherwise periodically, because a receipt can be
 * lost.
 */
export function pollForConfirmations(state: UploaderState, transfer: UploadTransfer): void {
  if (state.config.confirm === null || transfer.receipts.size === 0) return;
  for (const name of transfer.discovered.values()) resolveCandidate(state, transfer.cluster, name);
  const { now, config } = state;
  const timeoutMs = config.limits.requestMs * 3;
  const isAwaited = ({ confirmPoll: poll }: ServerRecord): boolean =>
    poll?.isInFlight === true && now.mono < poll.nextAt;
  let inFlight = addressesWhere(transfer, isAwaited).length;
  const needsReceipt = isLargeAndActive(state, transfer);
  for (const [key, serverAddresses] of serversToConfirm(transfer)) {
    const hasReceipt =
      transfer.receipts.has(key as MachineId) ||
      serverAddresses.some((each) => serverAt(transfer, each).isDone);
    if (needsReceipt && !hasReceipt) continue;
    for (const address of serverAddresses) {
      if (inFlight >= POLLS_IN_FLIGHT_MAX) return;
      const server = ensureServer(transfer, address);
      if (server.isConfirmed) continue;
      const poll = (server.confirmPoll ??= { ...UNSENT_POLL, nextAt: nextPollTime(now, 1), page: "untried" });
      const hasNewReceipt = hasReceipt && !poll.hadReceipt;
      if (now.mono < poll.nextAt && (poll.isInFlight || !hasNewReceipt)) continue;
      if (isLargeCluster(transfer) && poll.page !== "failed") requestPage(state, transfer, address);
      else if (!requestIndex(state, transfer, address, timeoutMs)) continue;
      poll.isInFlight = true;
      poll.nextAt = (now.mono + timeoutMs) as MonoMs;
      poll.hadReceipt = hasReceipt;
      poll.attempts = hasNewReceipt ? 1 : poll.attempts + 1;
      inFlight += 1;
    }
  }
}

function requestPage(state: UploaderState, transfer: UploadTransfer, address: Address): void {
  const op = registerOperation(state, { kind: "confirmation_page", transfer, address });
  const path = confirmationPagePath(transfer.job.path);
  state.effects.push({ kind: "http_get", op, address, path, extendedTimeout: true, isOneOff: true });
}

/** Returns false if the request cannot be sent yet, usually because the connection is not open. */
function requestIndex(
  state: UploaderState,
  transfer: UploadTransfer,
  address: Address,
  timeoutMs: number,
): boolean {
  const conn = connectTo(state, address);
  if (conn === null || !isConnOpen(state.links, conn)) return false;
  const request = { type: "GetIndexAt", path: transfer.job.path, idOnly: true } as const;
  return sendTransferRequest(state, transfer, conn, request, timeoutMs);
}

/**
 * Returns the time of the next poll. It backs off exponentially, because each response may be an index of several
 * megabytes.
 */
function nextPollTime(now: Now, attempts: number): MonoMs {
  return (now.mono +
    Math.min(POLL_BACKOFF_MS_MAX, POLL_BACKOFF_MS * 2 ** Math.min(attempts - 1, 16))) as MonoMs;
}

export function handleConfirmationPage(
  state: UploaderState,
  { transfer, address }: OperationOf<"confirmation_page">,
  { body, machine, timedOut }: Extract<Event, { kind: "http_got" }>,
): void {
  const poll = serverAt(transfer, address).confirmPoll;
  const page = parseJsonPage(body);
  if (poll === null || transfer.finished !== null) return;
  poll.isInFlight = false;
  poll.nextAt = nextPollTime(state.now, poll.attempts);
  if (timedOut === true && poll.attempts < PAGE_ATTEMPTS_MAX) return;
  const pollAgain = (outcome: ConfirmPoll["page"]): void =>
    void Object.assign(poll, { nextAt: state.now.mono, page: outcome });
  // Leave every unusual case to `handleConfirmResponse`, such as an older server, a denial or an unknown machine.
  if (page === null || machine === undefined || !transfer.discovered.has(machine)) return pollAgain("failed");
  poll.page = "working";
  const { book } = transfer.cluster;
  book.machineAt.set(address, machine);
  const hostname = stringFieldOf(page, "hostname");
  if (hostname !== null) book.hostnames.set(machine, hostname);
  if (stringFieldOf(page, "image") !== transfer.source.index?.image) return;
  // Only a receipt shows that the server has written or verified the index during this upload.
  if (!poll.hadReceipt) return pollAgain(transfer.receipts.has(machine) ? "working" : "failed");
  confirmAt(state, transfer, address, machine);
  const digest = parsePeerDigest(page["peers_digest"]);
  if (digest !== null) transfer.confirmedMachines.set(machine, { address, digest });
}

/**
 * Accepts the confirmation in a server's own receipt. A poll also returns the server's peers, so it is still needed if those
 * may have changed since the server accepted the upload, or if a large cluster needs their digest.
 */
export function confirmByReceipt(
  state: UploaderState,
  transfer: UploadTransfer,
  address: Address,
  machine: MachineId,
): void {
  const isRecent = state.now.mono - (transfer.begunAt ?? -Infinity) < PEERS_FRESH_MS;
  if (state.config.confirm === null || transfer.finished !== null || !isRecent || isLargeCluster(transfer))
    return;
  const { isAccepted, isConfirmed } = serverAt(transfer, address);
  if (isAccepted && !isConfirmed) confirmAt(state, transfer, address, machine);
}

export function handleConfirmResponse(
  state: UploaderState,
  transfer: UploadTransfer,
  conn: ConnId,
  address: Address,
  message: Response,
): void {
  const server = ensureServer(transfer, address);
  const poll = server.confirmPoll;
  if (poll !== null)
    Object.assign(poll, { isInFlight: false, nextAt: nextPollTime(state.now, poll.attempts) });
  const responder = message.type === "GetIndexAt" ? (message.details?.machine ?? null) : null;
  if (responder !== null && !isMember(transfer, address, responder)) {
    transfer.cluster.book.machineAt.set(address, responder);
    return;
  }
  if (message.type === "Error" && message.text === MAY_NOT_READ) server.isUnreadable = true;
  if (message.type !== "GetIndexAt") return;
  server.isUnreadable = false;
  discoverHosts(transfer, address, message.hosts, message.details);
  const { index, text } = transfer.source;
  if (index === null || message.data === null || message.isOwing === true) return;
  const isId = text === null || connSupports(state.links, conn, "index-differences");
  if (isId ? !isIndexOf(message.data, index.image) : !equalBytes(message.data, text)) return;
  confirmAt(state, transfer, address, responder);
}

/**
 * Records a confirmation that arrived from `host`, and reports it if it is the server's first.
 *
 * @param responder the sender's machine ID, or null for an older server, which does not report it
 */
export function confirmAt(
  state: UploaderState,
  transfer: UploadTransfer,
  host: Address,
  responder: MachineId | null,
  route?: { readonly relayedBy: Address },
): void {
  const isFirstConfirmation = responder === null || confirmerOf(transfer, responder, []) === null;
  const server = ensureServer(transfer, host);
  server.isConfirmed = true;
  server.confirmer = responder ?? server.confirmer;
  if (responder !== null && !transfer.confirmedMachines.has(responder))
    transfer.confirmedMachines.set(responder, null);
  if (!isFirstConfirmation) return;
  const servers = countConfirmedServers(transfer);
  emitTransferReport(state, transfer, { type: "confirmed", host, ...route, servers });
}

/**
 * Returns true if the server belongs to the cluster that we upload to. From the client's network, a private address may
 * lead to a server of a different cluster.
 */
function isMember(transfer: UploadTransfer, address: Address, machine: MachineId): boolean {
  const { cluster, discovered, surveyed } = transfer;
  if (surveyed.byMachine.has(machine) || discovered.has(machine)) return true;
  return cluster.initial.has(address) || serverAt(transfer, address).isAccepted;
}

/**
 * Returns true if the required servers have confirmed the image, and no server has a conflicting upload that may
 * replace it.
 */
export function isUploadConfirmed(transfer: UploadTransfer, required: "all" | number): boolean {
  const unconfirmed = confirmationsOf(transfer).filter(({ confirmer }) => confirmer === null);
  if (required === "all") {
    if (unconfirmed.length > 0 || transfer.hasTooManyServers) return false;
    return countConfirmedAddresses(transfer) > 0 && haveAllListedConfirmed(transfer);
  }
  if (countConfirmedServers(transfer) < required) return false;
  return !unconfirmed.some(({ addresses }) => addresses.some((each) => mayStillAdopt(transfer, each)));
}

/**
 * Returns true if every machine in the servers' peer lists has confirmed the image, including any that no peer has ever
 * seen.
 */
function haveAllListedConfirmed(transfer: UploadTransfer): boolean {
  const { hasResults, completedCount } = transfer.cluster.surveys;
  const { machines } = transfer.surveyed;
  if (!hasResults) return arePeerListsKnown(transfer);
  const isAccountedFor = ({ machine, addresses, answered }: SurveyedServer): boolean =>
    confirmerOf(transfer, machine, addresses) !== null && (answered || completedCount >= SURVEYS_MIN);
  return machines.length > 0 && machines.every(isAccountedFor);
}

/** Returns true if so many servers deny this user read access to the path that confirmation cannot succeed. */
export function isUnconfirmable(transfer: UploadTransfer, required: "all" | number): boolean {
  const unreadable = new Set(addressesWhere(transfer, ({ isUnreadable }) => isUnreadable));
  if (unreadable.size === 0) return false;
  if (typeof required !== "number") return true;
  const isReadable = (addresses: readonly Address[]): boolean =>
    !addresses.some((each) => unreadable.has(each));
  return [...serversToConfirm(transfer).values()].filter(isReadable).length < required;
}

/** Returns true if every server has either confirmed the image, rejected it permanently or aborted its download. */
export function haveAllServersDecided(transfer: UploadTransfer): boolean {
  if (countConfirmedAddresses(transfer) === 0) return false;
  return confirmationsOf(transfer).every(
    ({ key, addresses, confirmer }) => confirmer !== null || hasFailedAt(transfer, key, addresses),
  );
}

/** Returns true if this server has aborted its download or permanently rejected the upload. */
export function hasFailedAt(transfer: UploadTransfer, key: string, addresses: readonly Address[]): boolean {
  const refuses = (address: Address): boolean =>
    serverAt(transfer, address).rejection?.fatal === true && !mayStillAdopt(transfer, address);
  return transfer.aborted.has(key as MachineId) || addresses.some(refuses);
}

/**
 * Returns true if some server has permanently rejected or aborted the upload, and has not confirmed the image since.
 *
 * @param tolerated reason codes that do not count
 */
export function hasPermanentRejection(transfer: UploadTransfer, tolerated: readonly string[] = []): boolean {
  const holding = confirmationsOf(transfer).filter(({ confirmer }) => confirmer !== null);
  const confirmed = new Set(holding.flatMap(({ key, addresses }) => [key, ...addresses]));
  const counts = (server: string, reason: string): boolean =>
    !confirmed.has(server) && !tolerated.includes(reason);
  return (
    [...transfer.aborted].some(([machine, reason]) => counts(machine, reason)) ||
    rejectionsOf(transfer).some(({ address, fatal, reason }) => fatal && counts(address, reason))
  );
}

/**
 * Returns true if this server rejected our upload because of a competing version, but may still adopt ours later
 * through anti-entropy.
 */
export function mayStillAdopt(transfer: UploadTransfer, address: Address): boolean {
  return isUndecidedConflict(serverAt(transfer, address).rejection?.reason ?? "");
}

export function countConfirmedServers(transfer: UploadTransfer): number {
  return new Set(confirmationsOf(transfer).flatMap(({ confirmer }) => confirmer ?? [])).size;
}

/** `confirmer` is the identity whose confirmation counts for the server, or null if it has not confirmed. */
type ServerConfirmation = { key: string; addresses: readonly Address[]; confirmer: string | null };

function confirmationsOf(transfer: UploadTransfer): ServerConfirmation[] {
  return Array.from(serversToConfirm(transfer), ([key, addresses]) => {
    return { key, addresses, confirmer: confirmerFor(transfer, key, addresses) };
  });
}

/**
 * Returns the identity whose confirmation counts for a server, or null if it has not confirmed.
 *
 * @param server a key of `serversToConfirm`: a machine ID or an address
 */
export function confirmerFor(
  transfer: UploadTransfer,
  server: string,
  serverAddresses: readonly Address[],
): string | null {
  if (transfer.discovered.has(server as MachineId)) return confirmerOf(transfer, server, serverAddresses);
  // A server that we know only by address may already have confirmed the image under another address, for example
  // through a forwarded port.
  const seen = surveyedServerAt(transfer, server as Address);
  const elsewhere = seen === null || seen.isCopy ? null : confirmerOf(transfer, seen.machine, []);
  return elsewhere ?? confirmerOf(transfer, null, serverAddresses);
}

/**
 * Returns the servers that must be polled, with their addresses.
 *
 * Discovered servers are keyed by machine ID; one whose name does not resolve has no address and cannot be polled.
 * Other servers that accepted the upload, or may still adopt it, are keyed by address. So are servers with a duplicate
 * machine ID, and the unidentified addresses of a shared name, so that one server cannot confirm on behalf of another.
 */
export function serversToConfirm(transfer: UploadTransfer): ReadonlyMap<string, readonly Address[]> {
  const { cluster, discovered } = transfer;
  const servers = new Map<string, Address[]>();
  const shared = sharedNames(transfer);
  for (const [machine, name] of discovered)
    servers.set(machine, [
      ...(shared.has(name) ? addressesOfMachine(transfer, machine) : (cluster.candidates.get(name) ?? [])),
    ]);
  for (const [address, { machine }] of transfer.servers)
    if (machine !== null) servers.get(machine)?.push(address);
  for (const [machine, seen] of transfer.surveyed.byMachine) {
    const serverAddresses = servers.get(machine);
    if (seen.answered && serverAddresses?.includes(seen.address) === false)
      serverAddresses.push(seen.address);
  }
  const named = new Set([...servers.values()].flat());
  const others = [
    ...acceptedAddresses(transfer),
    ...addressesWhere(transfer, ({ rejection }) => isUndecidedConflict(rejection?.reason ?? "")),
    ...[...shared].flatMap((name) => cluster.candidates.get(name) ?? []),
  ];
  for (const address of others) if (!named.has(address)) servers.set(address, [address]);
  if (shared.size > 0)
    for (const [machine, name] of discovered)
      if (shared.has(name) && servers.get(machine)?.length === 0) servers.delete(machine);
  for (const { machine, address, addresses } of duplicateIdServersOf(transfer)) {
    for (const [server, serverAddresses] of servers)
      if (server === machine || serverAddresses.some((each) => addresses.includes(each)))
        servers.delete(server);
    servers.set(address, [...addresses]);
  }
  return servers;
}
