/**
 * Runs a server's downloads. The block scheduler (`block-scheduling/scheduler.ts` and its siblings) decides what each download does
 * next. This module supplies it with candidate sources, carries out its network and disk requests, and feeds the
 * results back.
 *
 * Results may arrive after a download was superseded, so they are matched by stage name and not only by path.
 */
import { problemOf } from "../../../boundary/status/problem-codes/catalog.ts";
import { assert, unreachable } from "../../../core/base/assert.ts";
import { getEntry, newestEntriesIn, setPathActivity } from "../../../reconciliation/catalog.ts";
import { compareVersions, type VersionRank } from "../../../reconciliation/version.ts";
import type { DirectoryConfig } from "../../../boundary/config.ts";
import {
  handleDataResponse,
  handleRequestFailure,
  handleDownloadDiskResult,
  handleNeighboursChosen,
  isPermanentDiskError,
  handleRecordStored,
  retryNow,
  handleSourcesChanged,
  startDownload,
  tickDownload,
  planDownload,
  startWithRecovery,
} from "../../../block-scheduling/download.ts";
import {
  type DownloadRequestPurpose,
  commitStatusOf,
  type DownloadDiskPurpose,
  type Download,
  type DownloadOutput,
  progressMask,
  type DownloadContext,
} from "../../../block-scheduling/download-state.ts";
import { cacheWrittenBlocks } from "../../../block-scheduling/blocks/block-cache.ts";
import { grantIndexMemory } from "../../../block-scheduling/index-memory-budget.ts";
import { setProblem } from "../../state/monitoring/problems.ts";
import { withRetainedTree } from "../../releases/history/restore.ts";
import { queueCheckHook } from "../../releases/hooks/persistent-state.ts";
import { watchersOf } from "../../../gossip/peer-activity.ts";
import {
  type Address,
  type ConnId,
  type ImageId,
  type MonoMs,
  type VPath,
  parentOf,
} from "../../../core/model/ids.ts";
import { VOTERS_MAX } from "../../../core/model/votes.ts";
import { hookSettingsAt } from "../../state/releases/hooks.ts";
import { isUploader } from "../../state/replication/receipts.ts";
import { sendRpcRequest, connectionTo, isAtRequestLimit, mayDial } from "../../../rpc/connections.ts";
import { cacheCompressed } from "../../../rpc/compressed-cache.ts";
import type { ResponseOutcome } from "../../../rpc/compression.ts";
import { blockTimeoutMsOf, hasBacklog } from "../../../rpc/request-timeout.ts";
import { reserveTransfer, finishTransfer } from "../../../rpc/rate-limiter.ts";
import {
  BUSY,
  INDEX_OVER_LIMIT,
  type Request,
  type PushedIndex,
  type Response,
} from "../../../core/wire/messages/message-types.ts";
import type { GossipMessage } from "../../../core/wire/packets/packet-codec.ts";
import {
  reserveSpace,
  isMeasured,
  requestMeasurement,
  updateReservation,
  withSpaceLimit,
} from "../../maintenance/space/space-reservations.ts";
import { recordRecyclingResult, withSpareTree } from "../../maintenance/gc/tree-recycling.ts";
import { logAddedFiles, trackRemovedFiles } from "../receipts/removed-files.ts";
import { trackCommitDelay, withMtimeStep } from "./mtime-step.ts";
import { withVerifiedCache } from "../../maintenance/scrub/cache-trust.ts";
import { distrustTree } from "../../maintenance/scrub/scrub-scheduler.ts";
import { countTransfer } from "../../maintenance/gc/transfer-counters.ts";
import { emitDomainEvent } from "../../dispatch/domain-events.ts";
import { probePeerVersions, nonUtf8NameProblem } from "../../cluster/membership/version-detection.ts";
import {
  endSubscriptions,
  refreshSubscriptions,
  subscribeToNeighbours,
  announceIndex,
} from "./subscriptions.ts";
import { type NodeState, type RequestTag, requestDisk, scheduleSweep } from "../../state/node-state.ts";
import { trackDiskResult } from "./storage-failures.ts";
import { trackOrphanedDownloads } from "./orphaned-downloads.ts";
import { checkShortage, hasSupplyingClient, noteDamagedBlock, noteRefusal } from "./unavailable-blocks.ts";
import {
  findDownloadByStage,
  type DownloadTag,
  prioritiseDownloads,
  REUSE_IMAGES_MAX,
} from "../../state/replication/downloads.ts";
import { bulkBaseOf } from "../../state/replication/bulk-mode.ts";
import { schedulerView, connOf } from "./scheduler-view.ts";
import { acceptUploadedIndex, handleIndexDelta } from "../../../block-scheduling/index-fetch.ts";
import {
  awaitsStage,
  countReusedData,
  repeatStagePreparation,
} from "../../../block-scheduling/stage-lifecycle.ts";
import { startAwaitingSharedIndex } from "../../../block-scheduling/sources/index-sharing.ts";
import { broadcastGossip } from "../../state/network-effects.ts";
import type { DiskResult } from "../../../storage/disk-results.ts";
import { incompleteScanAt } from "../../state/maintenance/directories.ts";
import { recordPeerTimes, requestPeerTimes, withPeerTimes } from "./peer-times.ts";
import { recordBlockSize } from "./large-block-transfers.ts";

export const SWEEP_INTERVAL_MS = 250;

/** Error codes that a download recovers from by itself. All other codes are reported to the operator as problems. */
const RECOVERABLE_CODES: readonly string[] = [
  "index_missing",
  "index_invalid",
  "block_hash_mismatch",
  "copy_unreserved",
];

const NO_SPACE_RESULT = {
  ok: false,
  code: "no_space",
  detail: "free space would drop below the reserve",
} as const;

/**
 * Starts the download once its upload record is durable, or allows a download that started early to write to the disk.
 */
export function startPendingDownload(node: NodeState, path: VPath, directory: DirectoryConfig): void {
  const { pending } = getEntry(node.catalog, path);
  assert(pending !== null, "a download requires a pending upload");
  const early = node.downloads.early.get(path);
  node.downloads.early.delete(path);
  if (early?.pending.stage === pending.stage) {
    recordBlockSize(node, early);
    setRunning(node, early);
    return runScheduler(node, (view) => handleRecordStored(early, view));
  }
  // A repair can start while a newer upload writes its record. That upload then starts its download again.
  if (early !== undefined) endSubscriptions(node, early, false);
  const reuse = reusableImagesFor(node, path, pending.image);
  runScheduler(node, (view) => setRunning(node, startDownload(path, directory, pending, reuse, view)));
}

/** Resumes the download of a path whose recovery has failed at startup. */
export function recoverPendingDownload(
  node: NodeState,
  target: Pick<Download, "path" | "directory" | "pending">,
): void {
  const reuse = reusableImagesFor(node, target.path, target.pending.image);
  runScheduler(node, (view) => setRunning(node, startWithRecovery({ ...target, reuse }, view)));
}

function updateActivity({ catalog }: NodeState, download: Download): void {
  setPathActivity(catalog, download.path, commitStatusOf(download) === "unknown" ? "unsure" : "fetching");
}

function setRunning(node: NodeState, download: Download): void {
  node.downloads.running.set(download.path, download);
  node.votes.deployed.add(download.directory.key);
  updateActivity(node, download);
  prioritiseDownloads(node.downloads, node.now);
}

/**
 * Starts a download while its upload record is still being written, so that the index and first blocks are requested
 * sooner. This requires a sender with the `follow` feature. Servers and clients of 0.6.12 are not contacted until the
 * record is durable.
 *
 * @param client The connection that carried the upload. Null if a subscribing peer announced the version, in which case
 *   it is forwarded to our neighbours immediately.
 * @param isReserved True for a conditional change. The voters must commit it too, so it is also forwarded immediately,
 *   unless the client sends it to them itself. Among more than ten servers, gossip spreads it instead:
 *   forwarding would involve every server, and overtake the gossip that names the servers at which the client waits.
 */
export function startEarlyDownload(
  node: NodeState,
  { path, directory, pending }: Pick<Download, "path" | "directory" | "pending">,
  client: ConnId | null,
  isReserved = false,
): void {
  const reuse = reusableImagesFor(node, path, pending.image);
  const view = schedulerView(node);
  const sent = client === null ? undefined : node.downloads.pushedIndexes.get(client);
  const isUrgent = isReserved && node.gossip.view.peers.size <= VOTERS_MAX;
  const isForwarded = client === null || (isUrgent && (sent?.change?.recipients.length ?? 0) === 0);
  // Neighbours wait for the index, so it must be verified without waiting for its flush.
  const uploaded =
    !isForwarded && sent?.image === pending.image
      ? { holder: `conn:${client}` as const, text: sent.text }
      : null;
  const download = startDownload(path, directory, pending, reuse, view, false, uploaded);
  node.downloads.early.set(path, download);
  prioritiseDownloads(node.downloads, node.now);
  if (isForwarded) subscribeToNeighbours(node, download);
  applyDownloadActions(node, view.out);
  if (client !== null && sent?.image === pending.image) deliverIndex(node, download, client, sent);
}

/**
 * Handles an index that a client pushes right after its upload request. It is buffered until the signature is verified.
 */
export function handlePushedIndex(node: NodeState, conn: ConnId, pushed: PushedIndex): void {
  const { image } = pushed;
  for (const download of node.downloads.early.values())
    if (download.pending.image === image && isUploader(node.receipts, conn, image))
      return deliverIndex(node, download, conn, pushed);
  for (const { sender, version } of node.admission.uploads.values())
    if (sender.kind === "client" && sender.conn === conn && version.image === image)
      node.downloads.pushedIndexes.set(conn, pushed);
}

function deliverIndex(node: NodeState, download: Download, conn: ConnId, pushed: PushedIndex): void {
  node.downloads.pushedIndexes.delete(conn);
  runScheduler(node, (view) => acceptUploadedIndex(download, `conn:${conn}`, pushed, view));
}

/** Cancels a download that was started early, because its upload was rejected. */
export function cancelEarlyDownload(node: NodeState, path: VPath, version: VersionRank): void {
  const download = node.downloads.early.get(path);
  if (download === undefined || compareVersions(download.pending, version) !== 0) return;
  node.downloads.early.delete(path);
  endSubscriptions(node, download, false);
  // Clear the problem reported for this download, because its message says that the download will resume.
  if (download.failures > 0 && !node.downloads.running.has(path)) setProblem(node, `download ${path}`, null);
}

/**
 * Returns the local images to reuse files from: the image being replaced, then its siblings. If the
 * directory could not be scanned completely, the wanted image itself may already be at the path, so it is tried first.
 */
function reusableImagesFor(node: NodeState, path: VPath, image: ImageId): Download["reuse"] {
  const base = parentOf(path);
  const { committed: own } = getEntry(node.catalog, path);
  const others = base === null ? [] : siblingsIn(node, base);
  const known = [
    ...(own === null ? [] : [{ path, image: own.image }]),
    ...others.filter((each) => each.path !== path),
  ].slice(0, REUSE_IMAGES_MAX);
  const isHidden = own === null && incompleteScanAt(node.directories, path) !== null;
  return isHidden ? [{ path, image }, ...known] : known;
}

/**
 * Returns the newest images of a base directory. A backlog is fetched newest first, so in bulk mode the last downloads
 * are closer in age, and need no search.
 */
function siblingsIn(node: NodeState, base: VPath): Download["reuse"] {
  const { catalog, downloads } = node;
  if (bulkBaseOf(node) !== base)
    return newestEntriesIn(catalog, base, REUSE_IMAGES_MAX, ({ committed }) => committed).map(
      ([name, { image }]) => ({ path: `${base}/${name}` as VPath, image }),
    );
  const pathByImage = new Map<ImageId, VPath>();
  for (const { path } of downloads.lastEnded) {
    const { committed } = getEntry(catalog, path);
    if (committed !== null) pathByImage.set(committed.image, path);
  }
  return Array.from(pathByImage, ([image, path]) => ({ path, image }));
}

/**
 * Cancels the download into `stage` because a newer version superseded it. Its outstanding responses will be ignored.
 */
export function cancelDownload(node: NodeState, path: VPath, stage: string, by: VersionRank): void {
  const download = node.downloads.running.get(path);
  if (download === undefined || download.pending.stage !== stage) return;
  emitDomainEvent(node, { kind: "superseded", download, by });
  scheduleSweep(node.runtime, node.now.mono + SWEEP_INTERVAL_MS);
}

/** Runs four times per second: checks deadlines, subscribes to new neighbours, and rebalances bandwidth and memory. */
export function sweepDownloads(node: NodeState): void {
  for (const download of node.downloads.running.values()) {
    refreshSubscriptions(node, download);
    if (isMeasured(node, download)) retryNow(download, node.now.mono);
    if (download.shortage !== null) runScheduler(node, (view) => checkShortage(node, download, view));
    if (isRunning(node, download)) runScheduler(node, (view) => tickDownload(download, view));
  }
  prioritiseDownloads(node.downloads, node.now);
  trackOrphanedDownloads(node);
  requestMeasurement(node);
  runScheduler(node, (view) => grantIndexMemory(node.downloads.running.values(), view));
}

/** Handles a disk result for a download. Once the stage is prepared, space for its missing blocks is reserved. */
export function dispatchDownloadDiskResult(
  node: NodeState,
  download: Download,
  purpose: DownloadDiskPurpose,
  result: DiskResult,
): void {
  recordRecyclingResult(node, download, result);
  trackCommitDelay(node, download, result);
  trackRemovedFiles(node, download, result);
  if (purpose.kind === "write" && !result.ok && result.code === "block_hash_mismatch")
    noteDamagedBlock(node, download, purpose);
  const stage = result.ok && result.value.kind === "stage" ? result.value : null;
  if (stage === null) updateReservation(node, download, purpose, result);
  const decision = stage === null ? "now" : reserveSpace(node, download, stage);
  if (decision === "never")
    return applyDownloadActions(node, [{ kind: "aborted", download, reason: NO_SPACE_RESULT.code }]);
  const hasDeferred = stage?.hasDeferredCopies === true && awaitsStage(download);
  if (stage !== null && (decision === "later" || hasDeferred))
    applyDownloadActions(node, [countReusedData(download, stage)]);
  if (decision === "now" && hasDeferred)
    return runScheduler(node, (view) => repeatStagePreparation(download, view));
  if (result.ok && result.value.kind === "unswitched") {
    if (result.value.isOther) distrustTree(node, download.path);
  } else if (decision === "now") {
    reportDiskResult(node, download, purpose, result);
    if (isRunning(node, download) && trackDiskResult(node, download, purpose, result))
      return applyDownloadActions(node, [{ kind: "aborted", download, reason: NO_SPACE_RESULT.code }]);
  }
  const view = schedulerView(node);
  handleDownloadDiskResult(download, purpose, decision === "later" ? NO_SPACE_RESULT : result, view);
  if (isRunning(node, download)) updateActivity(node, download);
  applyDownloadActions(node, view.out);
}

function reportDiskResult(
  node: NodeState,
  download: Download,
  purpose: DownloadDiskPurpose,
  result: DiskResult,
): void {
  const { path } = download;
  const isFatal = !result.ok && isPermanentDiskError(download, purpose, result.code);
  if (!result.ok && result.code === "index_not_text") {
    probePeerVersions(node);
    if (isFatal) setProblem(node, `download ${path}`, nonUtf8NameProblem(node, path, result.detail));
  } else if (!result.ok && !RECOVERABLE_CODES.includes(result.code)) {
    const fields = { error: result.code, detail: result.detail, aborted: isFatal };
    setProblem(node, `download ${path}`, problemOf("download_failed", fields));
  } else if (result.ok && purpose.kind === "commit") setProblem(node, `download ${path}`, null);
}

/**
 * Handles a server's or client's response to a download's request. `download-rate` limits the size of its data before
 * decompression.
 */
export function handleSourceResponse(
  node: NodeState,
  tag: DownloadTag,
  { response: message, wireBytes, compressed }: Extract<ResponseOutcome, { kind: "ready" }>,
): void {
  const { purpose } = tag;
  const download = findDownloadByStage(node.downloads, tag.path, tag.stage);
  if (download === undefined) return finishRequest(node, purpose, wireBytes);
  const isOverLimit = message.type === "Error" && message.text === INDEX_OVER_LIMIT;
  if (purpose.kind === "index" && isOverLimit && download.indexFetch.sharedIndexUntil === null)
    return runScheduler(node, (view) => startAwaitingSharedIndex(download, view));
  if (purpose.kind === "delta") {
    if (tag.isLate === true) return finishRequest(node, purpose, wireBytes);
    const data = message.type === purpose.type && "data" in message ? message.data : null;
    if (data === null || (data.length !== purpose.bytes && purpose.type !== "GetRecipes"))
      return handleSourceFailure(node, tag, "refused");
    finishRequest(node, purpose, data.length);
    return runScheduler(node, (view) => handleDataResponse(download, purpose, data, view));
  }
  const isNumbered = purpose.kind === "blocks" && purpose.isNumbered;
  const wanted = purpose.kind === "index" ? "GetIndex" : isNumbered ? "GetBlocks" : "GetBlock";
  if (message.type !== wanted || !("data" in message) || message.data === null) {
    const isBusy = message.type === "Error" && message.text === BUSY;
    if (!isBusy && tag.isLate !== true) noteRefusal(node, download, purpose, message);
    return handleSourceFailure(node, tag, isBusy ? "lost" : "refused");
  }
  finishRequest(node, purpose, wireBytes);
  const { data } = message;
  if (purpose.kind === "index" && "isDifference" in message)
    return runScheduler(node, (view) => {
      if (handleIndexDelta(download, purpose, data, view)) planDownload(download, view);
    });
  if (purpose.kind === "blocks") requestPeerTimes(node, download); // No source may have been connected before.
  const given = "given" in message ? message.given : null;
  runScheduler(node, (view) => handleDataResponse(download, purpose, data, view, given, compressed));
}

export function handleTimesResponse(
  node: NodeState,
  { path, stage, holder }: Extract<RequestTag, { kind: "times" }>,
  response: Response | null,
): void {
  const download = findDownloadByStage(node.downloads, path, stage);
  if (download === undefined) return;
  recordPeerTimes(node, download, holder, response);
  runScheduler(node, (view) => planDownload(download, view));
}

export function handleSourceFailure(node: NodeState, tag: DownloadTag, cause: "refused" | "lost"): void {
  finishRequest(node, tag.purpose, 0);
  const download = findDownloadByStage(node.downloads, tag.path, tag.stage);
  if (download === undefined || tag.isLate === true) return;
  runScheduler(node, (view) => handleRequestFailure(download, tag.purpose, cause, view));
}

/**
 * Returns the tag under which a request that has timed out still awaits its response. Late blocks are stored, because
 * their cost has been paid. A late part of a delta serves only to measure the response time.
 */
export function lateTagOf(tag: RequestTag): RequestTag | null {
  if (tag.kind !== "fetch" || tag.isLate === true) return null;
  const { purpose } = tag;
  if (purpose.kind === "blocks")
    return { ...tag, isLate: true, purpose: { ...purpose, creditUnits: 0, bytes: 0 } };
  return purpose.kind === "delta" ? { ...tag, isLate: true, purpose: { ...purpose, bytes: 0 } } : null;
}

/** Updates the bandwidth limiter when a request completes or fails. `receivedBytes` is the number of bytes received. */
function finishRequest(node: NodeState, purpose: DownloadRequestPurpose, receivedBytes: number): void {
  const requestedBytes = "bytes" in purpose ? purpose.bytes : 0;
  const { downloadRate } = node.config.settings;
  finishTransfer(node.downloads.pacing.pace, downloadRate, requestedBytes, receivedBytes, node.now.mono);
}

/** Calls the block scheduler with a new view of the server, and carries out the outputs that it appends to the view. */
export function runScheduler(node: NodeState, call: (view: DownloadContext) => void, blocks = 0): void {
  const view = schedulerView(node, blocks);
  call(view);
  applyDownloadActions(node, view.out);
}

function applyDownloadActions(node: NodeState, actions: readonly DownloadOutput[]): void {
  for (const each of actions) {
    switch (each.kind) {
      case "disk":
        sendDiskRequest(node, each);
        break;
      case "ask":
        sendSourceRequest(node, each.download, each.purpose, each.request);
        break;
      case "indexed":
        recordBlockSize(node, each.download);
        announceIndex(node, each.download);
        break;
      case "follow":
        subscribeToNeighbours(node, each.download);
        requestPeerTimes(node, each.download);
        runScheduler(node, (view) => handleNeighboursChosen(each.download, view));
        break;
      case "progress":
        gossipProgress(node, each.download);
        break;
      case "verified_stream":
        cacheCompressed(node.downloads.compressed, each.image, each.blocks, each.stream, node.now.mono);
        break;
      case "moved":
        node.downloads.subscriptions.announceAt = node.now.mono;
        countTransfer(node.gc, each.amount);
        break;
      case "trace":
        node.effects.push(each);
        break;
      case "check_due":
        if (isRunning(node, each.download)) queueCheckHook(node, each.download);
        break;
      case "done":
        logAddedFiles(node, each.download);
        if (isRunning(node, each.download)) emitDomainEvent(node, { ...each, kind: "committed" });
        break;
      case "aborted":
        if (isRunning(node, each.download)) emitDomainEvent(node, { ...each, kind: "given_up" });
        break;
      default:
        unreachable(each);
    }
  }
}

function sendDiskRequest(
  node: NodeState,
  { download, purpose, request }: Extract<DownloadOutput, { kind: "disk" }>,
): void {
  const { path, pending } = download;
  const sourced = withSpareTree(node, download, withRetainedTree(node, path, request));
  const cached = withVerifiedCache(node, download, sourced, hookSettingsAt(node, path).check !== null);
  const limited = withSpaceLimit(
    node,
    download,
    withMtimeStep(node, download, withPeerTimes(download, cached)),
  );
  cacheWrittenBlocks(node.downloads.recent, download, limited);
  requestDisk(node, { kind: "fetch", path, stage: pending.stage, purpose }, limited);
  if (request.kind === "commit") setPathActivity(node.catalog, path, "committing");
}

/** Broadcasts a download's progress mask, unless peers already have it. */
export function gossipProgress(node: NodeState, download: Download): void {
  const { path, pending, announcements } = download;
  const mask = progressMask(download);
  if (mask === announcements.announcedMask || !isRunning(node, download)) return;
  announcements.announcedMask = mask;
  const source = hasSupplyingClient(node, download);
  const watches = [
    ...(node.receipts.paths.has(path) ? [node.config.machine] : []),
    ...watchersOf(node.gossip.view, path).map((peer) => peer.machine),
  ].slice(0, 16);
  const message: GossipMessage = { type: "Downloading", path, image: pending.image, mask, source, watches };
  broadcastGossip(node, path, message, download);
}

function sendSourceRequest(
  node: NodeState,
  download: Download,
  purpose: DownloadRequestPurpose,
  request: Request,
): void {
  const tag: RequestTag = { kind: "fetch", path: download.path, stage: download.pending.stage, purpose };
  const conn =
    connOf(node, purpose.holder) ??
    connectionTo(node.connections, purpose.holder as Address, node.now.mono, node.effects);
  const timeoutMs =
    purpose.kind === "index" ? node.config.limits.indexFetchMs : blockTimeoutMsOf(node.connections, conn);
  const deadline = (node.now.mono + timeoutMs) as MonoMs;
  const isHeld =
    conn !== null && purpose.kind !== "index" && hasBacklog(node.connections, conn, node.now.mono);
  if (
    conn !== null &&
    !isHeld &&
    sendRpcRequest(node.connections, conn, request, deadline, tag, node.effects, node.now.mono)
  )
    return reserveTransfer(node.downloads.pacing.pace, "bytes" in purpose ? purpose.bytes : 0);
  const isDeferred =
    conn === null
      ? mayDial(node.connections, purpose.holder as Address, node.now.mono)
      : isHeld || isAtRequestLimit(node.connections, conn);
  const cause = isDeferred ? "unsent" : "lost";
  runScheduler(node, (view) => handleRequestFailure(download, purpose, cause, view));
}

/** Returns false if the download has ended or been superseded. */
function isRunning({ downloads }: NodeState, download: Download): boolean {
  return downloads.running.get(download.path) === download;
}

/** Reschedules the downloads at these paths after a block source has appeared or disappeared. */
export function notifySourcesChanged(node: NodeState, paths: Iterable<VPath>): void {
  for (const path of paths) {
    const download = node.downloads.running.get(path);
    if (download !== undefined) runScheduler(node, (view) => handleSourcesChanged(download, view));
  }
}
