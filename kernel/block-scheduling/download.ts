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
 * - `asking` requests the index from one source, then from another after a timeout. The request includes the checksums
 *   of an older index, so that the source can send a delta.
 * - `checking` applies the delta, then hashes and parses the index on a storage thread.
 * - `preparing` creates or resumes the stage and links reusable files into it.
 * - `blocks` requests the missing blocks concurrently, and writes each block whose hash is correct.
 *
 * Event handlers only update the state. `plan` then decides from the state alone, so a lost or duplicated response
 * costs only time.
 */
import type { PendingUpload } from "../reconciliation/catalog.ts";
import type { DirectoryConfig } from "../boundary/config.ts";
import type { DiskRequest, DiskResult } from "../storage/disk-requests.ts";
import type { MonoMs, VPath } from "../core/model/ids.ts";
import { bytesOfIndex } from "../core/index/cache.ts";
import type { PackedIndex } from "../core/index/packed.ts";
import { findNonUtf8File } from "../core/index/format/non-utf8-names.ts";
import { logLine } from "../boundary/log-events.ts";
import type { CompressedData } from "../core/wire/compression.ts";
import type { Notification, Response } from "../core/wire/messages/message-types.ts";
import { MASK_WHOLE } from "../core/wire/packets/packet-codec.ts";
import {
  requestCommit,
  startEarlyFetch,
  openSlots,
  planDownload,
  requestStagePreparation,
  SOURCES_FRESH_MS,
  handlePreparedStage,
} from "./download-planner.ts";
import {
  releaseWindow,
  handleBlockResponse,
  handleWriteResult,
  requeueBlocks,
  buildBlockRequest,
} from "./blocks/block-transfer.ts";
import { createNeighbours, recordAnnouncement, retractBlock } from "./sources/neighbours.ts";
import { startAwaitingSharedIndex } from "./sources/index-sharing.ts";
import { createCrossZoneState } from "./sources/zones.ts";
import {
  createDeltaTransfer,
  handleSearchResult,
  storeChecksums,
  handleChecksumFailure,
} from "./blocks/delta-transfer.ts";
import { handleDeltaData, handleDeltaDiskResult, handleDeltaFailure } from "./deltas/delta-batch.ts";
import { handleBasis } from "./deltas/prepare-basis.ts";
import { handleDuplicateCopyResult, createDeduplication } from "./blocks/deduplication.ts";
import { type BlockSourceId, SLOT_BYTES } from "./blocks/block-states.ts";
import { type DownloadSource, recordSourceFailure } from "./sources/source-selection.ts";
import { createThroughputEstimate, markCompressible } from "./sources/request-sizing.ts";
import {
  type DownloadRequestPurpose,
  type DownloadDiskPurpose,
  type Download,
  type DownloadOutput,
  type DownloadContext,
  progressMask,
  slotOf,
} from "./download-state.ts";

/**
 * Maximum size of an index text that a download keeps in memory to serve peers. Larger indexes are served from the
 * disk.
 */
const CACHED_TEXT_BYTES_MAX = 8 * 1024 * 1024;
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
 * Creates a download, and returns it with its first outputs.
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
): { readonly download: Download; readonly out: readonly DownloadOutput[] } {
  const download: Download = {
    path,
    directory,
    pending,
    reuse,
    phase: { kind: "loading", mask: 0 },
    early: isRecordDurable ? null : { isRecordDurable, isIndexStored: false, isPreparing: false, held: [] },
    index: null,
    text: null,
    uploadedIndex: null,
    deltaBase: null,
    sharedIndexUntil: null,
    indexBytes: 0,
    slots: null,
    blocks: new Uint32Array(0),
    stored: new Uint8Array(0),
    duplicates: createDeduplication(),
    deltaTransfer: createDeltaTransfer(),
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
    },
    peerBlocksInFlight: 0,
    speed: createThroughputEstimate(view.now),
    neighbours: createNeighbours(),
    crossZone: createCrossZoneState(),
    isFollowing: false,
    unannounced: [],
    partlyAnnounced: [],
    fullyAnnouncedAt: view.now,
    announcedAt: -SOURCES_FRESH_MS as MonoMs,
    sourcesAt: -SOURCES_FRESH_MS as MonoMs,
    startedAt: view.now,
    slowestStepMs: 0,
    lastProgressAt: view.now,
    idleMs: 0,
    arrivals: 0,
    sourceLostSince: null,
    writes: 0,
    fetchedBytes: 0,
    linkedBytes: 0,
    pendingCopies: null,
    shortage: null,
    failures: 0,
    mayBePublished: false,
    incomplete: 0,
    afresh: false,
    indexTimeouts: 0,
    announcedMask: null,
    probeAt: (isRecordDurable ? view.now : view.now + EARLY_PROBE_MS) as MonoMs,
  };
  const out: DownloadOutput[] = [];
  if (isRecordDurable) announceStart(download, out);
  startLoadingIndex(download, view, out);
  return { download, out };
}

/**
 * Notifies an early-started download that its upload record is durable. From now on it may create its stage and be
 * announced to peers.
 */
export function handleRecordStored(download: Download, view: DownloadContext): readonly DownloadOutput[] {
  const { early, phase, index } = download;
  const out: DownloadOutput[] = [];
  announceStart(download, out);
  if (early !== null) early.isRecordDurable = true;
  if (index !== null && (phase.kind === "preparing" || phase.kind === "blocks"))
    requestStagePreparation(download, view, out);
  planDownload(download, view, out);
  return out;
}

function announceStart(download: Download, out: DownloadOutput[]): void {
  const { path, pending } = download;
  const { image, timestamp } = pending;
  out.push(logLine("download_started", { path, image, timestamp }), { kind: "progress", download });
}

/** Enters the `loading` phase, and requests the index from the local disk. */
export function startLoadingIndex(download: Download, view: DownloadContext, out: DownloadOutput[]): void {
  download.phase = { kind: "loading", mask: progressMask(download) };
  // Request the index as a delta against that of the previous version, or of the newest image in the same base
  // directory, which probably shares most of its lines.
  const like = download.reuse[0]?.image;
  const orSumsOf = like === undefined ? {} : { orSumsOf: { like, bytesMin: view.limits.differenceBytesMin } };
  const request: DiskRequest = { kind: "load_index", image: download.pending.image, ...orSumsOf };
  out.push({ kind: "disk", download, purpose: { kind: "load" }, request });
}

/** Returns true if this disk error aborts the download, and false if the operation should be retried. */
export function isPermanentDiskError(
  { incomplete, failures }: Download,
  purpose: DownloadDiskPurpose,
  code: string,
): boolean {
  if (code === "index_not_text") return failures + 1 >= NON_UTF8_ATTEMPTS_MAX;
  if (code === "stage_incomplete") return incomplete + 1 >= INCOMPLETE_COMMITS_MAX;
  return PERMANENT_ERROR_CODES[purpose.kind]?.includes(code) ?? false;
}

/** Handles the result of a disk request and advances the download. */
export function handleDownloadDiskResult(
  download: Download,
  purpose: DownloadDiskPurpose,
  result: DiskResult,
  view: DownloadContext,
): readonly DownloadOutput[] {
  const out: DownloadOutput[] = [];
  if (!result.ok && isPermanentDiskError(download, purpose, result.code))
    return [{ kind: "aborted", download, reason: result.code }];
  switch (purpose.kind) {
    case "load":
      if (result.ok && result.value.kind === "index") {
        if (download.early !== null) download.early.isIndexStored = true;
        installIndex(download, result.value.index, view, out);
      } else if (!result.ok && result.code !== "index_missing") backOff(download, result, view, out);
      else
        startRequestingIndex(
          download,
          result.ok && result.value.kind === "sums" ? result.value.sums : null,
          view,
          out,
        );
      break;
    case "join":
      if (result.ok && result.value.kind === "bytes") verifyIndexText(download, result.value.bytes, out);
      else if (!result.ok && result.code !== "index_invalid") backOff(download, result, view, out);
      else rejectIndex(download, result.ok ? "" : result.detail, view, out);
      break;
    case "check":
      if (result.ok && result.value.kind === "index")
        handleVerifiedIndex(download, result.value.index, view, out);
      else if (!result.ok && result.code !== "index_invalid") backOff(download, result, view, out);
      else rejectIndex(download, result.ok ? "" : result.detail, view, out);
      break;
    case "store":
      if (!result.ok) backOff(download, result, view, out);
      else if (download.early !== null) {
        download.early.isIndexStored = true;
        if (download.index !== null) requestStagePreparation(download, view, out);
      }
      break;
    case "prepare":
      if (result.ok && result.value.kind === "stage") handlePreparedStage(download, result.value, view, out);
      else backOff(download, result, view, out);
      break;
    case "write":
      if (!handleWriteResult(download, purpose, result, view, out)) backOff(download, result, view, out);
      break;
    case "repeat":
      if (!handleDuplicateCopyResult(download, purpose, result, view, out))
        backOff(download, result, view, out);
      break;
    case "search":
      if (!handleSearchResult(download, purpose, result, view, out)) backOff(download, result, view, out);
      break;
    case "basis":
      handleBasis(download, purpose.op, result, view);
      break;
    case "delta":
      if (!handleDeltaDiskResult(download, purpose.batch, result, view, out))
        backOff(download, result, view, out);
      break;
    case "ready":
      if (!result.ok || result.value.kind !== "ready") {
        recordStageFailure(download, result);
        backOff(download, result, view, out);
      } else if (result.value.isThere) requestCommit(download, view, out);
      else {
        download.phase = { kind: "held", since: result.value.at ?? 0, isTouched: false };
        out.push({ kind: "check_due", download });
      }
      break;
    default:
      recordStageFailure(download, result);
      if (result.ok && download.pendingCopies !== null)
        out.push({ kind: "moved", amount: { reused: download.pendingCopies } });
      if (result.ok) out.push({ kind: "done", download });
      // A commit that failed near its end may already have made the image visible, so retry the commit instead of the
      // download. If the error shows that the stage has lost data, restart from loading the index to find the missing
      // blocks.
      else backOff(download, result, view, out, RELOAD_CODES.includes(result.code) ? "load" : "commit");
  }
  planDownload(download, view, out);
  return out;
}

/**
 * Starts fetching an index that is not on the local disk. `sums` holds the section checksums of the older index, if it
 * is large enough for a delta.
 */
function startRequestingIndex(
  download: Download,
  sums: Uint8Array | null,
  view: DownloadContext,
  out: DownloadOutput[],
): void {
  const image = download.reuse[0]?.image;
  download.deltaBase = sums === null || image === undefined ? null : { image, sums };
  download.lastProgressAt = view.now; // Start the timeout now, because no source could be contacted earlier.
  download.phase = { kind: "asking", holder: null, until: view.now };
  if (download.uploadedIndex !== null)
    startVerifyingIndex(download, download.uploadedIndex.holder, download.uploadedIndex.text, out);
}

function recordStageFailure(download: Download, result: DiskResult): void {
  if (!result.ok && result.code === "stage_incomplete") download.incomplete += 1;
  if (!result.ok && result.code === "stage_unsynced") download.afresh = true;
}

/** Commits a held download once its check hook has passed or the canary release has reached this server. */
export function commitHeldDownload(download: Download, view: DownloadContext): readonly DownloadOutput[] {
  const out: DownloadOutput[] = [];
  if (download.phase.kind === "held") requestCommit(download, view, out, !download.phase.isTouched);
  return out;
}

/**
 * Continues after the index has been verified against its hash. An early-started download now stores the index while it
 * fetches blocks.
 */
function handleVerifiedIndex(
  download: Download,
  index: PackedIndex,
  view: DownloadContext,
  out: DownloadOutput[],
): void {
  const { early, text, pending } = download;
  if (early !== null && text !== null) {
    if (index.image !== pending.image)
      return rejectIndex(download, "the index belongs to a different version", view, out);
    const request: DiskRequest = { kind: "store_index", image: pending.image, text: transferableText(text) };
    out.push({ kind: "disk", download, purpose: { kind: "store" }, request });
  }
  if (findNonUtf8File(index) !== null || index.textBytes > CACHED_TEXT_BYTES_MAX) download.text = null;
  download.arrivals += 1;
  installIndex(download, index, view, out);
}

function installIndex(
  download: Download,
  index: PackedIndex,
  view: DownloadContext,
  out: DownloadOutput[],
): void {
  download.index = index;
  download.deltaBase = null;
  const textBytes = download.text?.length ?? 0;
  download.indexBytes = bytesOfIndex(index) + textBytes + index.blockCount * SLOT_BYTES;
  if (!view.hasIndexMemory()) return releaseIndex(download, view);
  if (download.stored.length > 0) openSlots(download, index, view);
  else {
    startEarlyFetch(download, index, view, out);
    requestStagePreparation(download, view, out);
  }
  out.push({ kind: "indexed", download });
}

/**
 * Drops the index from memory and waits until the memory budget allows reloading it. Writes still in flight are not
 * recorded, so those blocks are fetched again.
 */
export function releaseIndex(download: Download, view: DownloadContext): void {
  if (download.phase.kind === "blocks") download.idleMs += view.now - download.lastProgressAt;
  download.phase = { kind: "waiting", mask: progressMask(download) };
  freeMemory(download);
}

/** Frees the download's index, slots and buffered writes. Only the bitmap of stored blocks remains. */
function freeMemory(download: Download): void {
  download.index = null;
  download.text = null;
  download.slots = null;
  download.deltas = { kind: "undecided" };
  download.blocks = new Uint32Array(0);
  if (download.early !== null) {
    Object.assign(download.early, { isIndexStored: false, isPreparing: false, held: [] });
    download.stored = new Uint8Array(0);
  }
  for (const source of download.sources.values()) source.inflight = 0;
  download.peerBlocksInFlight = 0;
}

/** Rejects an index that does not match the requested image, and goes back to requesting it. */
function rejectIndex(download: Download, detail: string, view: DownloadContext, out: DownloadOutput[]): void {
  if (download.phase.kind !== "checking") return;
  const { holder, isFromDelta } = download.phase;
  download.text = null;
  out.push(
    logLine(isFromDelta ? "difference_refused" : "index_refused", { path: download.path, holder, detail }),
  );
  if (!isFromDelta) recordSourceFailure(download.sources, holder, view, "lie");
  // An index built from a delta can be wrong because of a checksum collision between two of its sections, so request
  // the full index next time.
  else if (download.deltaBase !== null) download.deltaBase.sums = null;
  download.phase = { kind: "asking", holder: null, until: view.now };
}

/** Handles a response that carries the requested index, blocks or part of a block delta. */
export function handleDataResponse(
  download: Download,
  purpose: Exclude<DownloadRequestPurpose, { kind: "sums" }>,
  data: Uint8Array,
  view: DownloadContext,
  presentBits: Uint8Array | null = null,
  stream?: CompressedData,
): readonly DownloadOutput[] {
  const out: DownloadOutput[] = [];
  if (purpose.kind === "index") startVerifyingIndex(download, purpose.holder, data, out);
  else if (purpose.kind === "delta") handleDeltaData(download, purpose.batch, data, view, out);
  else handleBlockResponse(download, purpose, { presentBits, data, stream }, view, out);
  planDownload(download, view, out);
  return out;
}

/** Handles a response that carries the index as a delta against an older index. */
export function handleDeltaResponse(
  download: Download,
  { holder, hasSums }: Extract<DownloadRequestPurpose, { kind: "index" }>,
  difference: Uint8Array,
  view: DownloadContext,
): readonly DownloadOutput[] {
  const out: DownloadOutput[] = [];
  if (download.phase.kind !== "asking") return out;
  download.phase = { kind: "checking", holder, isFromDelta: hasSums === true };
  if (hasSums === true && download.deltaBase !== null) {
    const request: DiskRequest = { kind: "join_index", like: download.deltaBase.image, difference };
    out.push({ kind: "disk", download, purpose: { kind: "join" }, request });
  } else rejectIndex(download, "received an index delta that was not requested", view, out);
  planDownload(download, view, out);
  return out;
}

/** Handles the uploader's response that the index exceeds the limit in our request. */
export function handleIndexOverLimit(download: Download, view: DownloadContext): readonly DownloadOutput[] {
  const out: DownloadOutput[] = [];
  download.sourcesAt = (view.now - SOURCES_FRESH_MS) as MonoMs;
  startAwaitingSharedIndex(download, view, out);
  return out;
}

/** Handles a response to a request for weak checksums, which may report that the source has none. */
export function handleChecksumResponse(
  download: Download,
  purpose: Extract<DownloadRequestPurpose, { kind: "sums" }>,
  { data, isComing }: Extract<Response, { type: "GetSums" }>,
  view: DownloadContext,
): readonly DownloadOutput[] {
  const out: DownloadOutput[] = [];
  storeChecksums(download, purpose, data, isComing, view);
  planDownload(download, view, out);
  return out;
}

/**
 * Accepts the index that a client sent along with its upload. It is used only if the index is not on the local disk.
 */
export function acceptUploadedIndex(
  download: Download,
  holder: BlockSourceId,
  text: Uint8Array,
): readonly DownloadOutput[] {
  const out: DownloadOutput[] = [];
  if (download.phase.kind === "loading") download.uploadedIndex = { holder, text };
  else startVerifyingIndex(download, holder, text, out);
  return out;
}

/**
 * Returns a buffer that can be transferred to a storage thread. The text is copied if we also keep it in memory to
 * serve peers.
 */
function transferableText(text: Uint8Array): Uint8Array {
  return text.length > CACHED_TEXT_BYTES_MAX ? text : text.slice();
}

function startVerifyingIndex(
  download: Download,
  holder: BlockSourceId,
  text: Uint8Array,
  out: DownloadOutput[],
): void {
  if (download.phase.kind !== "asking") return;
  download.phase = { kind: "checking", holder, isFromDelta: false };
  verifyIndexText(download, text, out);
}

function verifyIndexText(download: Download, text: Uint8Array, out: DownloadOutput[]): void {
  download.uploadedIndex = null;
  // Storing a large text gives up its buffer.
  download.text = download.early === null && text.length > CACHED_TEXT_BYTES_MAX ? null : text;
  const { image } = download.pending;
  const like = download.deltaBase === null ? {} : { like: download.deltaBase.image };
  const request: DiskRequest =
    download.early === null
      ? { kind: "store_index", image, text: transferableText(text), ...like }
      : { kind: "check_index", text, ...like };
  out.push({ kind: "disk", download, purpose: { kind: "check" }, request });
}

/**
 * Handles a failed request: the source refused it, it timed out or lost its connection, or a local limit prevented
 * sending it.
 */
export function handleRequestFailure(
  download: Download,
  purpose: DownloadRequestPurpose,
  cause: "refused" | "lost" | "unsent",
  view: DownloadContext,
): readonly DownloadOutput[] {
  const out: DownloadOutput[] = [];
  if (purpose.kind === "sums" || purpose.kind === "delta") {
    if (purpose.kind === "delta") handleDeltaFailure(download, purpose.batch, cause, view);
    else handleChecksumFailure(download, purpose.holder, cause === "refused", view);
    planDownload(download, view, out);
    return out;
  }
  const source = download.sources.get(purpose.holder);
  if (source !== undefined && purpose.kind === "blocks") releaseWindow(download, source, purpose.creditUnits);
  const partial = source !== undefined && !source.client && source.mask !== MASK_WHOLE;
  if (purpose.kind === "blocks" && download.slots !== null) {
    const count = requeueBlocks(download, download.slots, purpose.blocks, purpose.holder);
    if (count > 0 && cause !== "unsent") {
      out.push(logLine("block_retried", { path: download.path, holder: purpose.holder }));
    }
  }
  if (
    purpose.kind === "index" &&
    download.phase.kind === "asking" &&
    download.phase.holder === purpose.holder
  ) {
    download.phase = { kind: "asking", holder: null, until: view.now };
  }
  if (purpose.kind === "blocks" && cause === "refused")
    for (const block of purpose.blocks) retractBlock(download.neighbours, purpose.holder, block);
  const isMany = purpose.kind === "blocks" && purpose.blocks.length > 1;
  // A server that has a different version of the path cannot look up our blocks by number, but it may still find this
  // block by its hash.
  const hasOtherVersion =
    source?.mask === null && !source.needsSingleRequests && purpose.kind === "blocks" && purpose.isNumbered;
  if (source !== undefined && cause === "refused" && (source.client ? isMany : hasOtherVersion))
    source.needsSingleRequests = true;
  else {
    const failureKind =
      cause === "unsent" ? cause : cause === "lost" ? "failure" : partial ? "not_yet" : "refusal";
    recordSourceFailure(download.sources, purpose.holder, view, failureKind);
  }
  planDownload(download, view, out);
  return out;
}

/** Backs off after a disk error. The stage is kept, and its blocks are verified again when the download resumes. */
function backOff(
  download: Download,
  result: DiskResult,
  view: DownloadContext,
  out: DownloadOutput[],
  again: "load" | "commit" = "load",
): void {
  const code = result.ok ? "unexpected" : result.code;
  const detail = result.ok ? result.value.kind : result.detail;
  // An incomplete stage is usually the result of an earlier error, so it does not count as a second failure.
  if (code !== "stage_incomplete" || download.failures === 0) download.failures += 1;
  out.push(logLine("download_resting", { path: download.path, code, detail }));
  freeMemory(download);
  if (again === "commit" && !result.ok && result.isBeforeSwitch !== true) download.mayBePublished = true;
  if (again === "load")
    Object.assign(download, {
      stored: new Uint8Array(0),
      unannounced: [],
      partlyAnnounced: [],
    } satisfies Partial<Download>);
  const ms = Math.min(BACKOFF_MS_MAX, BACKOFF_MS * 2 ** (download.failures - 1));
  download.phase = { kind: "resting", until: (view.now + ms) as MonoMs, again };
}

/** Ends the backoff of a source, so that the next call to `planDownload` may send it a request. */
export function retrySource(source: DownloadSource, now: MonoMs): void {
  source.notBefore = now;
}

/** Ends the backoff after a disk error, so that the next `tickDownload` retries. */
export function retryNow(download: Download, now: MonoMs): void {
  if (download.phase.kind === "resting") download.phase = { ...download.phase, until: now };
}

/** Requests a missing block from a source, regardless of its backoff and of other requests for that block. */
export function probeSource(
  download: Download,
  source: DownloadSource,
  block: number,
  view: DownloadContext,
): readonly DownloadOutput[] {
  const slot = slotOf(download, block);
  if (slot === null) return [];
  // Back the source off for 1 ms. This probe does not mark the slot as requested, so the scheduler could otherwise send
  // the same request again in this step.
  source.notBefore = Math.max(source.notBefore, view.now + 1) as MonoMs;
  return [buildBlockRequest(download, [slot], source, view)];
}

/** Refreshes the list of sources and plans again, after a source has appeared or disappeared. */
export function handleSourcesChanged(download: Download, view: DownloadContext): readonly DownloadOutput[] {
  download.sourcesAt = (view.now - SOURCES_FRESH_MS) as MonoMs;
  const out: DownloadOutput[] = [];
  planDownload(download, view, out);
  return out;
}

/** Starts requesting blocks once the neighbours that this download follows have been chosen. */
export function handleNeighboursChosen(download: Download, view: DownloadContext): readonly DownloadOutput[] {
  download.isFollowing = true;
  const out: DownloadOutput[] = [];
  planDownload(download, view, out);
  return out;
}

/** Handles a neighbour's announcement of the blocks that it has. */
export function handleBlockAnnouncement(
  download: Download,
  holder: BlockSourceId,
  { have, isCompressible }: Pick<Extract<Notification, { type: "Have" }>, "have" | "isCompressible">,
  view: DownloadContext,
): readonly DownloadOutput[] {
  if (isCompressible === true) markCompressible(download);
  const isFirst = download.neighbours.all.get(holder)?.hasIndex === false;
  recordAnnouncement(download.neighbours, holder, have);
  if (isFirst) download.sourcesAt = (view.now - SOURCES_FRESH_MS) as MonoMs;
  // Skip planning while the request window is full, because the next response will trigger it.
  else if (download.peerBlocksInFlight >= download.scheduler.windowBlocks) return [];
  const out: DownloadOutput[] = [];
  planDownload(download, view, out);
  return out;
}

/** Handles the passage of time: retries after an expired backoff, and plans again. */
export function tickDownload(download: Download, view: DownloadContext): readonly DownloadOutput[] {
  const out: DownloadOutput[] = [];
  if (download.phase.kind === "resting" && view.now >= download.phase.until) {
    if (download.phase.again === "commit") requestCommit(download, view, out);
    else startLoadingIndex(download, view, out);
  }
  planDownload(download, view, out);
  return out;
}
