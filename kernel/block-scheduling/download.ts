/**
 * Download state machine: fetches one image and commits it on this server.
 *
 *   loading -> asking -> checking -> preparing -> blocks -> committing -> done
 *      \__________________________________\_________\___________\-----> resting (backoff after a disk error)
 *   loading, checking, blocks -> waiting (for index memory) -> loading
 *   asking, blocks -> aborted (no source has the data)
 *   preparing, committing -> aborted (the file system cannot store the image at this path, or keeps losing writes)
 *   blocks -> readying -> held -> committing (if the complete tree must wait for a check)
 *
 * - `loading` looks for the index on the local disk.
 * - `asking` requests the index from one source, then from another after a timeout.
 * - `checking` applies the delta, then hashes and parses the index on a storage thread.
 * - `preparing` creates or resumes the stage and links or clones local data into it.
 * - `blocks` requests the missing blocks concurrently, and writes each block whose hash is correct. It also copies local ones.
 *
 * `index-fetch.ts` implements the first three phases, `scheduler.ts` the `blocks` phase, and `stage-lifecycle.ts` the
 * others. This module routes events to them. An event only updates the state. `planDownload` then decides from the state
 * alone, so a lost or duplicated response costs only time.
 */
import type { PendingUpload } from "../reconciliation/catalog.ts";
import type { DirectoryConfig } from "../boundary/config.ts";
import type { MonoMs, VPath } from "../core/model/ids.ts";
import { logLine } from "../boundary/log-events.ts";
import type { CompressedData } from "../core/wire/compression.ts";
import type { Notification } from "../core/wire/messages/message-types.ts";
import {
  handleBlockResponse,
  handleWriteResult,
  handleBlockFailure,
  writePushedBlock,
} from "./blocks/block-transfer.ts";
import { createNeighbours, recordAnnouncement } from "./sources/neighbours.ts";
import { createCrossZoneState } from "./sources/zones.ts";
import {
  handleDeltaData,
  handleDeltaDiskResult,
  handleDeltaFailure,
  endDeltaBatches,
} from "./deltas/delta-batch.ts";
import { handleBasis } from "./deltas/prepare-basis.ts";
import {
  handleDuplicateCopyResult,
  createDeduplication,
  planDuplicateCopies,
} from "./blocks/deduplication.ts";
import { type BlockSourceId, allStored } from "./blocks/block-states.ts";
import type { DownloadSource, RequestFailure } from "./sources/source-selection.ts";
import { createThroughputEstimate, markCompressible } from "./sources/request-sizing.ts";
import {
  type DownloadRequestPurpose,
  type DownloadDiskPurpose,
  type Download,
  type DownloadContext,
  hasSlots,
  isCopyingLocally,
} from "./download-state.ts";
import { SOURCES_FRESH_MS, invalidateSources, refreshSources } from "./sources/source-discovery.ts";
import {
  fetchUncopiedBlocks,
  handlePreparedStage,
  requestCommit,
  requestRecovery,
  requestStagePreparation,
  finishStage,
  handleCommitResult,
  handleFinalisedStage,
  forgetStoredBlocks,
} from "./stage-lifecycle.ts";
import {
  freeMemory,
  handleIndexCheck,
  handleIndexFailure,
  handleIndexLoad,
  handleIndexText,
  planIndex,
  startLoadingIndex,
  startIndexFetch,
} from "./index-fetch.ts";
import { handleLocalCopyResult } from "./local-copies.ts";
import { scheduleRequests } from "./scheduler.ts";
import { assert, unreachable } from "../core/base/assert.ts";
import type { DiskResult } from "../storage/disk-results.ts";

/**
 * For this long after an early start, a download requests the index only from servers that have announced that they
 * have it.
 */
const EARLY_PROBE_MS = 200;
/** Backoff after the first disk error of a download. It doubles with each further error. */
const BACKOFF_MS = 1_000;
const BACKOFF_MS_MAX = 10_000;
/**
 * Number of commits that may find the stage incomplete before we abort. A transient data loss would not recur this
 * often.
 */
const INCOMPLETE_COMMITS_MAX = 5;
/**
 * Number of attempts to store an image with non-UTF-8 file names before we abort. Each attempt gives the other servers
 * a few seconds to confirm that they support such names.
 */
const NON_UTF8_ATTEMPTS_MAX = 4;
/**
 * Commit errors that guarantee that the image was not made visible, so the download can restart from loading its index.
 */
const RELOAD_CODES: readonly string[] = [
  "stage_incomplete",
  "stage_unsynced",
  "index_missing",
  "copy_unreserved",
];
/** Errors from preparing a stage which mean that the file system cannot store the image's file names. */
export const UNSTORABLE_NAME_CODES: readonly string[] = [
  "index_conflict",
  "index_name_too_long",
  "name_too_long",
];
/**
 * For each kind of disk operation, the error codes that persist until an operator intervenes, so that retrying is
 * pointless.
 */
const PERMANENT_ERROR_CODES: { readonly [purpose in DownloadDiskPurpose["kind"]]?: readonly string[] } = {
  prepare: UNSTORABLE_NAME_CODES,
  commit: ["exchange_unsupported", "already_exists"],
};

/**
 * Creates a download, and starts loading its index.
 * @param isRecordDurable true if the upload record is already durable. If false, the download starts early, and the caller
 *   must call `handleRecordStored` later.
 */
export function startDownload(
  path: VPath,
  directory: DirectoryConfig,
  pending: PendingUpload,
  reuse: Download["reuse"],
  view: DownloadContext,
  isRecordDurable = true,
  uploaded: Download["indexFetch"]["uploadedIndex"] = null,
): Download {
  const download = createDownload({ path, directory, pending, reuse }, view, isRecordDurable);
  if (isRecordDurable) announceStart(download, view);
  startIndexFetch(download, uploaded, view);
  return download;
}

type DownloadTarget = Pick<Download, "path" | "directory" | "pending" | "reuse">;

/** Resumes a download that startup could not recover. Its stage may hold the replaced tree, so recovery comes first. */
export function startWithRecovery(target: DownloadTarget, view: DownloadContext): Download {
  const download = createDownload(target, view, true);
  download.staging.mayBePublished = true;
  download.phase = { kind: "resting", until: view.now, again: "commit" };
  announceStart(download, view);
  return download;
}

function createDownload(
  { path, directory, pending, reuse }: DownloadTarget,
  view: DownloadContext,
  isRecordDurable: boolean,
): Download {
  return {
    path,
    directory,
    pending,
    reuse,
    phase: { kind: "loading", mask: 0 },
    early: isRecordDurable ? null : { isRecordDurable, isIndexStored: false, isPreparing: false, held: [] },
    index: null,
    text: null,
    indexBytes: 0,
    indexFetch: { uploadedIndex: null, deltaBase: null, sharedIndexUntil: null, indexTimeouts: 0 },
    pushed: null,
    slots: null,
    blocks: new Uint32Array(0),
    stored: new Uint8Array(0),
    duplicates: createDeduplication(),
    deltas: { kind: "undecided" },
    recipes: null,
    isFromScratch: false,
    isCompressible: false,
    sources: new Map(),
    scheduler: {
      clients: [],
      followed: [],
      coversAllSources: true,
      batchSize: 1,
      batchSizeValidUntil: view.now,
      windowBlocks: Infinity,
      peerBlocksInFlight: 0,
      isFollowing: false,
      sourcesAt: -SOURCES_FRESH_MS as MonoMs,
      probeAt: (isRecordDurable ? view.now : view.now + EARLY_PROBE_MS) as MonoMs,
    },
    speed: createThroughputEstimate(view.now),
    neighbours: createNeighbours(),
    crossZone: createCrossZoneState(),
    announcements: {
      unannounced: [],
      partlyAnnounced: [],
      fullyAnnouncedAt: view.now,
      announcedAt: -SOURCES_FRESH_MS as MonoMs,
      announcedMask: null,
    },
    progress: {
      startedAt: view.now,
      slowestStepMs: 0,
      lastProgressAt: view.now,
      idleMs: 0,
      arrivals: 0,
      fetchedBytes: 0,
      linkedBytes: 0,
    },
    staging: { pendingCopies: null, mayBePublished: false, incomplete: 0, afresh: false },
    sourceLostSince: null,
    shortage: null,
    writes: 0,
    failures: 0,
  };
}

/** Examines the whole state of a download and issues every request that is possible now. */
export function planDownload(download: Download, view: DownloadContext): void {
  if (download.phase.kind === "asking" && view.now >= download.phase.until)
    planIndex(download, download.phase.holder, view);
  if (download.phase.kind !== "blocks") return;
  assert(hasSlots(download), "a download in the blocks phase has an index and slots");
  refreshSources(download, view);
  writePushedBlock(download, view);
  if (!download.scheduler.isFollowing) return;
  if (download.staging.copies !== undefined && allStored(download.slots)) {
    endDeltaBatches(download, view);
    if (isCopyingLocally(download)) return;
    fetchUncopiedBlocks(download, view);
  }
  if (!allStored(download.slots)) {
    planDuplicateCopies(download, view);
    scheduleRequests(download, view);
  } else if (download.early === null && !view.waitsForVoters(download)) {
    endDeltaBatches(download, view);
    if (view.now >= (download.peerTimes?.waitUntil ?? view.now)) finishStage(download, view);
  }
}

/**
 * Notifies an early-started download that its upload record is durable. From now on it may create its stage and be
 * announced to peers.
 */
export function handleRecordStored(download: Download, view: DownloadContext): void {
  const { early, phase, index, pushed } = download;
  if (pushed !== null) pushed.acceptedAt = view.now;
  announceStart(download, view);
  if (early !== null) early.isRecordDurable = true;
  if (index !== null && (phase.kind === "preparing" || phase.kind === "blocks"))
    requestStagePreparation(download, view);
  planDownload(download, view);
}

function announceStart(download: Download, view: DownloadContext): void {
  const { path, pending } = download;
  const { image, timestamp } = pending;
  view.out.push(logLine("download_started", { path, image, timestamp }), { kind: "progress", download });
}

/** Returns true if this disk error aborts the download, and false if the operation should be retried. */
export function isPermanentDiskError(
  { staging, failures }: Download,
  purpose: DownloadDiskPurpose,
  code: string,
): boolean {
  if (code === "index_not_text") return failures + 1 >= NON_UTF8_ATTEMPTS_MAX;
  if (code === "stage_incomplete") return staging.incomplete + 1 >= INCOMPLETE_COMMITS_MAX;
  return PERMANENT_ERROR_CODES[purpose.kind]?.includes(code) ?? false;
}

/** Handles the result of a disk request and advances the download. */
export function handleDownloadDiskResult(
  download: Download,
  purpose: DownloadDiskPurpose,
  result: DiskResult,
  view: DownloadContext,
): void {
  if (!result.ok && isPermanentDiskError(download, purpose, result.code))
    return void view.out.push({ kind: "aborted", download, reason: result.code });
  if (!applyDiskResult(download, purpose, result, view)) backOff(download, purpose, result, view);
  planDownload(download, view);
}

/** Passes a disk result to the module that issued the request. Returns false if the download must back off. */
function applyDiskResult(
  download: Download,
  purpose: DownloadDiskPurpose,
  result: DiskResult,
  view: DownloadContext,
): boolean {
  switch (purpose.kind) {
    case "load":
      return handleIndexLoad(download, result, view);
    case "join":
    case "check":
      return handleIndexCheck(download, "isStoring" in purpose, result, view);
    case "store":
      if (!result.ok || download.early === null) return result.ok;
      download.early.isIndexStored = true;
      if (download.index !== null) requestStagePreparation(download, view);
      return true;
    case "prepare":
      if (!result.ok || result.value.kind !== "stage") return false;
      handlePreparedStage(download, result.value, view);
      return true;
    case "copy":
      return handleLocalCopyResult(download, purpose.op, result, view);
    case "write":
      return handleWriteResult(download, purpose, result, view);
    case "repeat":
      return handleDuplicateCopyResult(download, purpose, result, view);
    case "basis":
      handleBasis(download, purpose.op, result, view);
      return true;
    case "delta":
      return handleDeltaDiskResult(download, purpose.batch, result, view);
    case "ready":
      return handleFinalisedStage(download, result, view);
    case "commit":
      return handleCommitResult(download, result, view);
    default:
      return unreachable(purpose);
  }
}

/** Backs off after a disk error. The stage is kept, and its blocks are verified again when the download resumes. */
function backOff(
  download: Download,
  { kind }: DownloadDiskPurpose,
  result: DiskResult,
  view: DownloadContext,
): void {
  const code = result.ok ? "unexpected" : result.code;
  const detail = result.ok ? result.value.kind : result.detail;
  // An incomplete stage is usually the result of an earlier error, so it does not count as a second failure.
  if (code !== "stage_incomplete" || download.failures === 0) download.failures += 1;
  view.out.push(logLine("download_resting", { path: download.path, code, detail }));
  freeMemory(download);
  // A commit that failed near its end may already have made the image visible, so its path is recovered before the
  // retry. If the error shows that the stage has lost data, restart from loading the index to find the missing blocks.
  // A directory above the stage may have been deleted, and only the preparation creates it again.
  const isLost =
    RELOAD_CODES.includes(code) || (code === "missing" && !result.ok && result.isBeforeSwitch === true);
  const again = download.staging.mayBePublished || (kind === "commit" && !isLost) ? "commit" : "load";
  if (again === "load") forgetStoredBlocks(download);
  else if (!result.ok && result.isBeforeSwitch !== true) download.staging.mayBePublished = true;
  const ms = Math.min(BACKOFF_MS_MAX, BACKOFF_MS * 2 ** (download.failures - 1));
  download.phase = { kind: "resting", until: (view.now + ms) as MonoMs, again };
}

/** Handles a response that carries the requested index, blocks or part of a block delta. */
export function handleDataResponse(
  download: Download,
  purpose: DownloadRequestPurpose,
  data: Uint8Array,
  view: DownloadContext,
  presentBits: Uint8Array | null = null,
  stream?: CompressedData,
): void {
  if (purpose.kind === "index") handleIndexText(download, purpose.holder, data, view);
  else if (purpose.kind === "delta") handleDeltaData(download, purpose.batch, data, view);
  else handleBlockResponse(download, purpose, { presentBits, data, stream }, view);
  planDownload(download, view);
}

export function handleRequestFailure(
  download: Download,
  purpose: DownloadRequestPurpose,
  cause: RequestFailure,
  view: DownloadContext,
): void {
  if (purpose.kind === "index") handleIndexFailure(download, purpose.holder, cause, view);
  else if (purpose.kind === "blocks") handleBlockFailure(download, purpose, cause, view);
  else handleDeltaFailure(download, purpose.batch, cause, view);
  planDownload(download, view);
}

/** Ends the backoff of a source, so that the next call to `planDownload` may send it a request. */
export function retrySource(source: DownloadSource, now: MonoMs): void {
  source.notBefore = now;
}

/** Ends the backoff after a disk error, so that the next `tickDownload` retries. */
export function retryNow(download: Download, now: MonoMs): void {
  if (download.phase.kind === "resting") download.phase = { ...download.phase, until: now };
}

/** Refreshes the list of sources and plans again, after a source has appeared or disappeared. */
export function handleSourcesChanged(download: Download, view: DownloadContext): void {
  invalidateSources(download, view.now);
  planDownload(download, view);
}

/** Starts requesting blocks once the neighbours that this download follows have been chosen. */
export function handleNeighboursChosen(download: Download, view: DownloadContext): void {
  download.scheduler.isFollowing = true;
  planDownload(download, view);
}

/** Handles a neighbour's announcement of the blocks that it has. */
export function handleBlockAnnouncement(
  download: Download,
  holder: BlockSourceId,
  { have, isCompressible }: Pick<Extract<Notification, { type: "Have" }>, "have" | "isCompressible">,
  view: DownloadContext,
): void {
  if (isCompressible === true) markCompressible(download);
  const isFirst = download.neighbours.all.get(holder)?.hasIndex === false;
  recordAnnouncement(download.neighbours, holder, have);
  if (isFirst) invalidateSources(download, view.now);
  // Skip planning while the request window is full, because the next response will trigger it.
  else if (download.scheduler.peerBlocksInFlight >= download.scheduler.windowBlocks) return;
  planDownload(download, view);
}

/** Handles the passage of time: retries after an expired backoff, and plans again. */
export function tickDownload(download: Download, view: DownloadContext): void {
  if (download.phase.kind === "resting" && view.now >= download.phase.until) {
    if (download.staging.mayBePublished) requestRecovery(download, view);
    else if (download.phase.again === "commit") requestCommit(download, view);
    else startLoadingIndex(download, view);
  }
  planDownload(download, view);
}
