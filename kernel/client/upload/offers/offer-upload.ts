/**
 * Offers an upload to servers of a cluster, and handles their responses and receipts.
 *
 * Peers that servers have reported as configured for the path are tried before the remaining entry points.
 */
import { utf8Encode } from "../../../core/base/text.ts";
import { parseJsonPage } from "../../../boundary/status/status-page-parser.ts";
import { INVALID } from "../../../boundary/status/json-values.ts";
import { parseProblem } from "../../../boundary/status/reported-problem.ts";
import { escapeBytes } from "../../../core/index/format/escape.ts";
import { findNonUtf8File } from "../../../core/index/format/non-utf8-names.ts";
import type { Address, ConnId, ImageId, MachineId, MonoMs } from "../../../core/model/ids.ts";
import { shuffle } from "../../../core/base/prng.ts";
import {
  extendRequestDeadlines,
  handleConnClosed,
  isAtRequestLimit,
  mayDial,
  connSupports,
} from "../../../rpc/connections.ts";
import { hasDialFailed, machineAtAddress, machineIdentifiedAt, serverNameOf } from "../cluster/addresses.ts";
import {
  advanceChange,
  changeOf,
  handleOfferResponse,
  handleReserved,
  handleRequestLost,
  noteOvertaken,
  noteProgress,
  recordCount,
} from "../conditional/attempt.ts";
import { guardedConditionOf } from "../conditional/state.ts";
import { isConflict } from "../replace-outcome.ts";
import { failForwardedRequests } from "../source/forward-requests.ts";
import { serverCodeOf } from "../source/server-code.ts";
import { isLaggingRejection } from "./lagging-servers.ts";
import { discoverServerAt } from "../cluster/apply-membership-changes.ts";
import { TIMESTAMP_IN_FUTURE } from "../cluster/clock-skew.ts";
import { pushIndex } from "./push-index.ts";
import { DIRECT_OFFERS_MAX, directOfferTargets } from "./reoffer-after-abort.ts";
import { outstandingServerNames } from "../progress/completion-rules.ts";
import { confirmByReceipt } from "../progress/poll-confirmation.ts";
import type { Notification, Request, Response } from "../../../core/wire/messages/message-types.ts";
import {
  addCandidate,
  discoverServer,
  discoverHosts,
  resolveCandidate,
  qualifiedName,
} from "../cluster/discovery.ts";
import {
  connectionLimitFor,
  usableConnections,
  assignShares,
  isClusterAddress,
  isDialOverdue,
} from "./share-assignment.ts";
import type { UploadTransfer, UploaderState } from "../state.ts";
import {
  emitReport,
  connectTo,
  emitTransferReport,
  sendNotification,
  sendTransferRequest,
  rejectAt,
} from "../effects.ts";
import { ensureServer, isRejectedAt, recordResponse, rejectionsOf, serverAt } from "../server-records.ts";
import { REMOVAL_REASONS } from "../../../core/model/record-reasons.ts";
import { LARGE_BLOCK_BYTES } from "../../../core/index/packed.ts";
import { LARGE_BLOCKS_UNSUPPORTED } from "../source/preflight.ts";
import { dependsOnBlockSize } from "../../../core/index/block-size.ts";

/** Rejection reasons that apply to one server only, so that another server may still accept the upload. */
const TRY_ELSEWHERE_REASONS = ["no_config"];
/** Rejection reasons that mean another version or a removal has superseded ours. Every server will eventually report the same. */
const SUPERSEDED_REASONS = [
  "superseded_by_newer",
  "older_than_present",
  "taken_back",
  "canary_failed",
  ...REMOVAL_REASONS,
];
/** Rejection reasons that concern our signature. They count as a failure even if the server already has the image. */
const SIGNATURE_REASONS = [
  "signature_mismatch",
  "already_removed",
  "bad_record",
  "delete_not_allowed",
  "dir_is_append_only",
  TIMESTAMP_IN_FUTURE,
];
/**
 * Rejection reasons that `--append-weak` tolerates: the path already has an image, or one is being downloaded there.
 */
const ALREADY_EXISTS = "already_exists";
const DOWNLOAD_IN_PROGRESS = "already_uploading_different_version";
const BUSY_RETRY_MS = 5_000;
const SCAN_RETRY_MS = 500;
/** Reason code for a server whose release does not support canary uploads. */
const CANARY_UNSUPPORTED = "canary_unknown";

/** Dials servers until the transfer has enough connections, preferring reported peers to entry points. */
export function connectTransfer(state: UploaderState, transfer: UploadTransfer): void {
  const { cluster } = transfer;
  // The peers belong to one cluster, and a job does not say to which.
  const peers = state.clusters.length === 1 && cluster.resolving === 0 ? transfer.job.peers : undefined;
  if (peers !== undefined && [...cluster.initial].every((each) => hasDialFailed(state, each)))
    for (const name of peers) addCandidate(cluster, name);
  for (const name of cluster.candidates.keys()) resolveCandidate(state, cluster, name);
  const connections = connectionLimitFor(state, transfer);
  if (transfer.conns.size >= connections) return;
  const isAwaited = (conn: ConnId): boolean => connections > 1 || !isDialOverdue(state, conn);
  let left = connections - usableConnections(state, transfer).filter(isAwaited).length;
  if (left <= 0) return;
  // Filter before shuffling, because in a large cluster there is usually no server left to dial.
  const isDialable = (address: Address): boolean =>
    !isRejectedAt(transfer, address) &&
    !state.links.dialled.has(address) &&
    mayDial(state.links, address, state.now.mono);
  const reported: Address[] = [];
  for (const addresses of cluster.candidates.values())
    for (const address of addresses ?? []) if (isDialable(address)) reported.push(address);
  const initial = [...cluster.initial].filter(isDialable);
  for (const address of new Set([...shuffle(state.prng, reported), ...shuffle(state.prng, initial)])) {
    if (left === 0) break;
    if (connectTo(state, address) !== null) left -= 1;
  }
}

export function announceTransfer(state: UploaderState, transfer: UploadTransfer): void {
  const change = changeOf(state, transfer);
  const entry = change === null ? null : advanceChange(change);
  if (change !== null && entry !== null) {
    const { condition } = change;
    transfer.conns.delete(entry);
    sendOffer(state, transfer, entry, condition.base.image);
    if (transfer.conns.has(entry)) condition.inFlight = { kind: "offer", conn: entry };
  }
  if (guardedConditionOf(transfer)?.isReserved === false) return;
  const connections = connectionLimitFor(state, transfer);
  for (const address of directOfferTargets(state, transfer)) {
    if (transfer.conns.size >= connections + DIRECT_OFFERS_MAX) break;
    transfer.cluster.named.add(address); // notifications are accepted only from known addresses
    ensureServer(transfer, address).isStranded = true;
    const conn = connectTo(state, address);
    if (conn !== null) sendOffer(state, transfer, conn, null);
  }
  if (transfer.conns.size >= connections) return;
  for (const conn of usableConnections(state, transfer)) {
    if (transfer.conns.size >= connections) return;
    sendOffer(state, transfer, conn, expectedImageAt(state, transfer, conn));
  }
}

/**
 * Returns the condition for an offer that needs no reservation. A reserved version may be offered without one, except to
 * an older server, which may not compare timestamps.
 */
function expectedImageAt(
  { links }: UploaderState,
  { job, condition }: UploadTransfer,
  conn: ConnId,
): ImageId | null {
  if (condition?.unguarded === null) return connSupports(links, conn, "votes") ? null : job.oldImage;
  return condition?.unguarded === "no_majority" && job.withoutMajority === "unconditional"
    ? null
    : job.oldImage;
}

/**
 * Sends the upload request on a connection, unless the connection is not open or is full, or the request has already been sent on
 * it.
 */
function sendOffer(
  state: UploaderState,
  transfer: UploadTransfer,
  conn: ConnId,
  oldImage: ImageId | null,
): void {
  const { job, signed, source, condition } = transfer;
  const image = source.index?.image;
  if (signed === null || image === undefined) return;
  const connection = state.links.conns.get(conn);
  if (transfer.conns.has(conn) || connection?.open !== true || isAtRequestLimit(state.links, conn)) return;
  const { address } = connection;
  const { busyUntil } = serverAt(transfer, address);
  if (state.now.mono < (busyUntil ?? 0)) return;
  // Do not retry a superseded upload: 0.6.12 does not compare timestamps, so it would replace the newer version.
  if (transfer.supersededAt !== null && busyUntil !== null) return;
  if (condition?.unguarded === null && condition.isReserved && condition.overtaken.has(address)) return;
  const { record, ...version } = signed;
  const isLarge = source.index?.blockBytes === LARGE_BLOCK_BYTES;
  const upload = {
    path: job.path,
    image,
    ...version,
    ...(isLarge && ({ hasLargeBlocks: true } as const)),
    ...(record && connSupports(state.links, conn, "records") && { record }),
  };
  const change =
    condition === null || oldImage === null || !connSupports(state.links, conn, "votes")
      ? {}
      : {
          change: {
            attempt: condition.attempt,
            oldTimestamp: condition.base.timestamp,
            waitMs: condition.waitMs,
            isUnguarded: condition.unguarded !== null,
          },
        };
  // A server without canary support would commit and spread the version at once.
  if (signed.canary !== undefined && !connSupports(state.links, conn, "canary"))
    return rejectAt(state, transfer, address, CANARY_UNSUPPORTED);
  if (isLarge && !connSupports(state.links, conn, "large-blocks"))
    return rejectAt(state, transfer, address, LARGE_BLOCKS_UNSUPPORTED);
  // A job that has not observed the path does not know its cancellations, so a slow clock could make it look older.
  const isDated =
    job.startedAt !== undefined &&
    job.newest !== undefined &&
    job.role !== "cancel" &&
    job.role !== "finalise";
  const age = job.scanStartedAt !== undefined && {
    ageMs: Math.max(0, Math.floor(state.now.wall - job.scanStartedAt)),
  };
  const order = connSupports(state.links, conn, "records") && (isDated ? { isDated } : age);
  const code =
    connSupports(state.links, conn, "records") && serverCodeOf(source.index) && ({ isCode: true } as const);
  const request: Request =
    job.mode === "replace"
      ? { type: "ReplaceDir", oldImage, ...upload, ...change, ...order, ...code }
      : { type: "AppendDir", ...upload };
  sendNotification(state, conn, { type: "PublishImage", image });
  if (!sendTransferRequest(state, transfer, conn, request, state.config.limits.requestMs * 3)) return;
  transfer.conns.set(conn, "asked");
  transfer.announced = true;
  // Assign shares before sending the index, so that the server knows which blocks to request from us before it starts.
  assignShares(state, transfer);
  pushIndex(state, transfer, conn);
}

/**
 * Returns true if the upload stops a release. 0.6.12 cannot cancel a download, so it rejects this until the download
 * ends.
 */
function stopsRelease({ job }: UploadTransfer): boolean {
  return job.signedAt !== undefined && job.oldImage === null;
}

/** Handles a server's response to an upload request. */
export function handleUploadResponse(
  state: UploaderState,
  transfer: UploadTransfer,
  conn: ConnId,
  address: Address,
  message: Response,
): void {
  // The server is working through its queue. A timeout would close the connection, and repeat every unfinished offer.
  extendRequestDeadlines(state.links, conn, (state.now.mono + state.config.limits.requestMs * 3) as MonoMs);
  const change = changeOf(state, transfer);
  if (message.type === "Error") {
    if (change !== null)
      handleOfferResponse(change, conn, address, { accepted: false, reason: message.text, hosts: new Map() });
    transfer.conns.delete(conn);
    return rejectAt(state, transfer, address, message.text);
  }
  if (message.type !== "AppendDir" && message.type !== "ReplaceDir") return;
  discoverHosts(transfer, address, message.hosts, message.details);
  if (message.unseenPeers !== undefined) {
    const seen = 1 + (message.details?.addresses.size ?? 0);
    transfer.listedServers = Math.max(transfer.listedServers, seen + message.unseenPeers);
  }
  if (change !== null && handleOfferResponse(change, conn, address, message)) return;
  const server = ensureServer(transfer, address);
  const reason = message.reason ?? "unknown";
  const isWeak = transfer.job.mode === "append_weak";
  // Its peers do not list a server during its scan.
  if (message.isScanning === true && message.details !== undefined)
    discoverServerAt(transfer, message.details.machine, address);
  const isBusy = reason === DOWNLOAD_IN_PROGRESS && (isWeak || stopsRelease(transfer));
  if (isBusy || message.isScanning === true) {
    // Retry until the server has committed or aborted its download of another image, or has scanned the directory.
    if (isBusy && server.busyUntil === null)
      emitTransferReport(state, transfer, { type: "rejected", host: address, reason, fatal: false });
    server.busyUntil = (state.now.mono + (isBusy ? BUSY_RETRY_MS : SCAN_RETRY_MS)) as MonoMs;
    transfer.conns.delete(conn);
    return;
  }
  server.busyUntil = null;
  const hasImage = isWeak && reason === ALREADY_EXISTS;
  if (message.accepted || hasImage) {
    transfer.conns.set(conn, "accepted");
    transfer.isLogged ||= connSupports(state.links, conn, "records");
    recordResponse(transfer, address, "accepted");
    server.isDone ||= hasImage;
    transfer.foundExistingImage ||= hasImage;
    const code = message.isFirstInPlace === true ? serverCodeOf(transfer.source.index) : null;
    if (code !== null) emitTransferReport(state, transfer, { type: "code_in_place", host: address, ...code });
    const { index } = transfer.source;
    if (message.changesBlockSize && index !== null && dependsOnBlockSize(index))
      emitTransferReport(state, transfer, { type: "block_size_changed", blockBytes: index.blockBytes });
    return emitTransferReport(state, transfer, { type: "accepted", host: address });
  }
  const isBehind = isLaggingRejection(transfer, reason);
  const fatal = !TRY_ELSEWHERE_REASONS.includes(reason) && !isBehind;
  if (SUPERSEDED_REASONS.includes(reason)) transfer.supersededAt ??= state.now.mono;
  if (reason === TIMESTAMP_IN_FUTURE && transfer.clocks === "alike") transfer.clocks = "wanted";
  transfer.conns.delete(conn);
  recordResponse(transfer, address, { reason, fatal });
  if (!isBehind) emitTransferReport(state, transfer, { type: "rejected", host: address, reason, fatal });
}

/** Handles the notice of a reservation, or a receipt or an abort notification, which the sender may have forwarded for a peer. */
export function handleUploadNotification(state: UploaderState, conn: ConnId, message: Notification): void {
  if (message.type === "Reserved")
    for (const change of state.transfers.flatMap((each) => changeOf(state, each) ?? []))
      handleReserved(change, conn, message);
  const address = state.links.conns.get(conn)?.address;
  if (address === undefined || (message.type !== "ReceivedImage" && message.type !== "AbortedImage")) return;
  const { machine, hostname, forwarded } = message;
  for (const transfer of state.transfers) {
    const { job, source } = transfer;
    if (source.index === null || job.path !== message.path || !isClusterAddress(transfer, address)) continue;
    if (message.image !== source.index.image) {
      // A receipt for a different image does not count towards our upload. It does show that the server is no longer
      // busy, so an `--append-weak` upload can be retried now.
      if (job.mode === "append_weak") for (const server of transfer.servers.values()) server.busyUntil = null;
      continue;
    }
    // If the server has not responded to us yet, this abort refers to another client's earlier upload of the same
    // image.
    if (message.type === "AbortedImage" && !forwarded && transfer.conns.get(conn) === "asked") continue;
    if (!discoverServer(transfer, machine, qualifiedName(transfer.cluster, address, hostname))) continue;
    if (!forwarded) ensureServer(transfer, address).machine = machine;
    const change = changeOf(state, transfer);
    if (change !== null && !(message.type === "ReceivedImage" && recordCount(change, message)))
      noteProgress(change);
    if (message.type === "ReceivedImage") {
      transfer.removedFiles ||= message.removedFiles ?? 0;
      handleReceipt(state, transfer, address, message);
      if (message.isConfirmed === true && !forwarded) confirmByReceipt(state, transfer, address, machine);
    } else if (change === null || !isConflict(message.reason))
      handleAbort(state, transfer, conn, address, message);
    else if (!forwarded) noteOvertaken(change, conn);
  }
}

function handleAbort(
  state: UploaderState,
  transfer: UploadTransfer,
  conn: ConnId,
  address: Address,
  message: Extract<Notification, { type: "AbortedImage" }>,
): void {
  const { machine, hostname: host, forwarded, reason, detail, hooks } = message;
  // A server that rejected our own offer also reports that through its peers.
  const isRepeat = rejectionsOf(transfer).some(
    (each) => each.reason === reason && machineIdentifiedAt(transfer, each.address) === machine,
  );
  if (forwarded && hooks === undefined && isRepeat) return;
  if (SUPERSEDED_REASONS.includes(reason)) transfer.supersededAt ??= state.now.mono;
  const explanation = detail === undefined ? {} : { detail };
  if (!transfer.aborted.has(machine)) {
    const server = { host, ...serverNameOf(transfer, machine), machine };
    const cause = { ...reasonOf(transfer, reason), ...explanation, hooks: hooks ?? null };
    emitTransferReport(state, transfer, { type: "aborted", ...server, ...cause });
  }
  transfer.aborted.set(machine, reason);
  if (forwarded) return;
  transfer.conns.delete(conn);
  const codeAndFields = parseJsonPage(utf8Encode(message.problem ?? "{}"));
  const problem = parseProblem({ ...codeAndFields, about: `download ${transfer.job.path}`, what: detail });
  recordResponse(transfer, address, { reason, fatal: true, ...(problem === INVALID ? {} : { problem }) });
}

function handleReceipt(
  state: UploaderState,
  transfer: UploadTransfer,
  address: Address,
  {
    machine,
    hostname: host,
    forwarded,
    hooks,
    isDelayed,
    addedFiles,
  }: Extract<Notification, { type: "ReceivedImage" }>,
): void {
  if (!forwarded) {
    const record = ensureServer(transfer, address);
    record.isDone = true;
    record.rejection = null; // the server was busy or aborted, but has since fetched the image from a peer
    // A server that was still verifying the image at the last poll sends another receipt when it can confirm.
    if (record.confirmPoll !== null) record.confirmPoll.hadReceipt = false;
  }
  if (isDelayed === true && !transfer.isDelayed) {
    transfer.isDelayed = true;
    emitTransferReport(state, transfer, { type: "delayed", host });
  }
  if (addedFiles !== undefined)
    emitTransferReport(state, transfer, { type: "added_files", host, ...addedFiles });
  transfer.hasHookFailed ||= hooks?.after === "failed";
  if (transfer.receipts.has(machine)) {
    if (hooks !== undefined) emitTransferReport(state, transfer, { type: "hooks", machine, hooks });
    return;
  }
  transfer.receipts.set(machine, host);
  transfer.aborted.delete(machine);
  if (forwarded) clearRejection(transfer, machine);
  // The host name in a receipt may be just a name from a peer list, so add the server's own.
  const server = { host, ...serverNameOf(transfer, machine), machine };
  const details = { forwarded, waitingFor: outstandingServerNames(transfer), hooks: hooks ?? null };
  emitTransferReport(state, transfer, { type: "received", ...server, ...details });
  emitTransferReport(state, transfer, { type: "safe", servers: transfer.receipts.size });
}

/**
 * Clears a server's rejection after a peer has forwarded its receipt. Rejections about a newer version or about our
 * signature stay, because the receipt may predate that version and does not cover the signature.
 */
function clearRejection(transfer: UploadTransfer, machine: MachineId): void {
  for (const { address, reason } of rejectionsOf(transfer)) {
    if (SUPERSEDED_REASONS.includes(reason) || SIGNATURE_REASONS.includes(reason)) continue;
    if (machineAtAddress(transfer, address) === machine) ensureServer(transfer, address).rejection = null;
  }
}

/** Adds the offending file name to an `index_not_text` abort, because the server sends only the reason code. */
function reasonOf(
  { source }: UploadTransfer,
  reason: string,
): { readonly reason: string; readonly file?: string } {
  const file = reason === "index_not_text" && source.index !== null ? findNonUtf8File(source.index) : null;
  return file === null ? { reason } : { reason, file: escapeBytes(file) };
}

export function handleUploadConnectionClosed(state: UploaderState, conn: ConnId): void {
  const address = state.links.conns.get(conn)?.address;
  const wasOpen = state.links.conns.get(conn)?.open === true;
  failForwardedRequests(state, handleConnClosed(state.links, conn, state.now.mono));
  for (const transfer of state.transfers) {
    const change = changeOf(state, transfer);
    if (change !== null && address !== undefined) handleRequestLost(change, conn, address);
    transfer.conns.delete(conn);
    if (!wasOpen && transfer.signed !== null && address !== undefined)
      reportUnreachable(state, transfer, address);
  }
}

/** Reports the entry points that could not be reached while the source was still being scanned and signed. */
export function reportUnreachableEntryPoints(state: UploaderState, transfer: UploadTransfer): void {
  for (const address of transfer.cluster.initial)
    if (state.links.failures.has(address)) reportUnreachable(state, transfer, address);
}

function reportUnreachable(state: UploaderState, { cluster }: UploadTransfer, host: Address): void {
  if (!cluster.initial.has(host)) return;
  emitReport(state, { type: "unreachable", cluster: cluster.job.name, host, reason: "no connection" });
}
