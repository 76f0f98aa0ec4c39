/**
 * Obtains a download's index from the local disk, the uploader or a peer, and drops it from memory again.
 *
 * A request includes the checksums of an older index, so that the source can send a delta. A received index is
 * untrusted until a storage thread has hashed and parsed it.
 */
import { copyOfBytes } from "../core/base/text.ts";
import { type BlockSourceId, SLOT_BYTES } from "./blocks/block-states.ts";
import {
  type Download,
  type DownloadContext,
  type DownloadRequestPurpose,
  progressMask,
} from "./download-state.ts";
import { awaitsSharedIndex, indexLimitFor } from "./sources/index-sharing.ts";
import { refreshSources, scheduleProbe } from "./sources/source-discovery.ts";
import {
  type RequestFailure,
  hasViableSource,
  recordRequestFailure,
  recordSourceFailure,
} from "./sources/source-selection.ts";
import { openSlots, requestStagePreparation, startEarlyFetch } from "./stage-lifecycle.ts";
import { logLine } from "../boundary/log-events.ts";
import { randomBelow } from "../core/base/prng.ts";
import { bytesOfIndex } from "../core/index/cache.ts";
import { findNonUtf8File } from "../core/index/format/non-utf8-names.ts";
import type { PackedIndex } from "../core/index/packed.ts";
import type { MonoMs } from "../core/model/ids.ts";
import type { Request, PushedIndex } from "../core/wire/messages/message-types.ts";
import { MASK_INDEX, MASK_WHOLE } from "../core/wire/packets/packet-codec.ts";
import type { DiskRequest } from "../storage/disk-requests.ts";
import type { DiskResult } from "../storage/disk-results.ts";

/**
 * Maximum size of an index text that a download keeps in memory to serve peers. Larger indexes are served from the
 * disk.
 */
const CACHED_TEXT_BYTES_MAX = 8 * 1024 * 1024;

/** Up to this size, storing an index that we may already have costs less than looking for it and checking it first. */
const TINY_TEXT_BYTES_MAX = 4_096;

/**
 * Starts to obtain the index of a new download. A tiny index that came with an update is verified and stored in one
 * request, beside the upload record. Verifying it sooner gains nothing, because an update fetches no block before its stage exists.
 */
export function startIndexFetch(
  download: Download,
  uploaded: Download["indexFetch"]["uploadedIndex"],
  view: DownloadContext,
): void {
  if (uploaded === null || uploaded.text.length > TINY_TEXT_BYTES_MAX || download.reuse.length === 0)
    return startLoadingIndex(download, view);
  download.phase = { kind: "checking", holder: uploaded.holder, isFromDelta: false };
  download.text = uploaded.text;
  const request: DiskRequest = {
    kind: "store_index",
    image: download.pending.image,
    text: copyOfBytes(uploaded.text),
  };
  view.out.push({ kind: "disk", download, purpose: { kind: "check", isStoring: true }, request });
}

/** Enters the `loading` phase, and requests the index from the local disk. */
export function startLoadingIndex(download: Download, view: DownloadContext): void {
  download.phase = { kind: "loading", mask: progressMask(download) };
  // Request the index as a delta against that of the previous version, or of the newest image in the same base
  // directory, which probably shares most of its lines.
  const like = download.reuse[0]?.image;
  // Most of an index with retained files is unchanged, and each deployment sends two, so even a small one is worth a delta.
  const bytesMin = view.replacesRelease(download) ? 0 : view.limits.differenceBytesMin;
  const orSumsOf = like === undefined ? {} : { orSumsOf: { like, bytesMin } };
  const request: DiskRequest = { kind: "load_index", image: download.pending.image, ...orSumsOf };
  view.out.push({ kind: "disk", download, purpose: { kind: "load" }, request });
}

/** Handles the result of looking for the index on the local disk. Returns false if the disk failed. */
export function handleIndexLoad(download: Download, result: DiskResult, view: DownloadContext): boolean {
  if (!result.ok && result.code !== "index_missing") return false;
  if (result.ok && result.value.kind === "index") {
    if (download.early !== null) download.early.isIndexStored = true;
    installIndex(download, result.value.index, view);
    return true;
  }
  const { indexFetch } = download;
  // The result holds the section checksums of the older index, if that is large enough for a delta.
  const sums = result.ok && result.value.kind === "sums" ? result.value.sums : null;
  const image = download.reuse[0]?.image;
  indexFetch.deltaBase = sums === null || image === undefined ? null : { image, sums };
  download.progress.lastProgressAt = view.now; // Start the timeout now, because no source could be contacted earlier.
  download.phase = { kind: "asking", holder: null, until: view.now };
  if (indexFetch.uploadedIndex !== null)
    handleIndexText(download, indexFetch.uploadedIndex.holder, indexFetch.uploadedIndex.text, view);
  return true;
}

/**
 * Requests the index. The source that timed out (`timedOutSource`) is retried only if there is no other, and the timeout
 * doubles each time because indexes can be large.
 */
export function planIndex(
  download: Download,
  timedOutSource: BlockSourceId | null,
  view: DownloadContext,
): void {
  refreshSources(download, view);
  const { indexFetchMs, requestMs } = view.limits;
  const isOverdue = view.now - download.progress.lastProgressAt >= indexFetchMs;
  if (isOverdue && !hasViableSource(download.sources, MASK_WHOLE))
    return void view.out.push({ kind: "aborted", download, reason: "cant_fetch_index" });
  const ready = [...download.sources.values()].filter((source) => view.now >= source.notBefore);
  const isShared = awaitsSharedIndex(download, view);
  const known = ready.filter((source) =>
    source.client ? !isShared : ((source.mask ?? 0) & MASK_INDEX) !== 0,
  );
  const mayProbe = known.length === 0 && !isShared && view.now >= download.scheduler.probeAt;
  const eligible = mayProbe ? ready : known;
  const others = eligible.filter((source) => source.holder !== timedOutSource);
  const from = others.length > 0 ? others : eligible;
  const connected = from.filter((source) => source.connected);
  const chosen = connected.length > 0 ? connected : from;
  const source = chosen.length === 0 ? undefined : chosen[randomBelow(view.prng, chosen.length)];
  if (source === undefined) return;
  const { holder } = source;
  if (known.length === 0) scheduleProbe(download, view);
  if (timedOutSource !== null) download.indexFetch.indexTimeouts += 1;
  const timeoutMs = Math.min(requestMs * 2 ** download.indexFetch.indexTimeouts, indexFetchMs);
  download.phase = { kind: "asking", holder, until: (view.now + timeoutMs) as MonoMs };
  const request: Request = { type: "GetIndex", image: download.pending.image, hint: download.path };
  const sums = download.indexFetch.deltaBase?.sums ?? null;
  if (sums === null)
    return void view.out.push({ kind: "ask", download, purpose: { kind: "index", holder }, request });
  const limit = indexLimitFor(download, source, view);
  const deltaRequest = { ...request, sums, ...(limit === null ? {} : { limit }) };
  view.out.push({
    kind: "ask",
    download,
    purpose: { kind: "index", holder, hasSums: true },
    request: deltaRequest,
  });
}

/** Handles a failed request for the index, so that the next source is tried without waiting for the timeout. */
export function handleIndexFailure(
  download: Download,
  holder: BlockSourceId,
  cause: RequestFailure,
  view: DownloadContext,
): void {
  if (download.phase.kind === "asking" && download.phase.holder === holder)
    download.phase = { kind: "asking", holder: null, until: view.now };
  recordRequestFailure(download.sources, holder, view, cause);
}

/** Handles the index that a client sent along with its upload. It is used only if the index is not on the local disk. */
export function acceptUploadedIndex(
  download: Download,
  holder: BlockSourceId,
  { text, change }: PushedIndex,
  view: DownloadContext,
): void {
  if (change !== undefined)
    download.pushed = { ...change, holder, data: copyOfBytes(change.data), acceptedAt: null };
  if (download.phase.kind === "loading") download.indexFetch.uploadedIndex = { holder, text };
  else handleIndexText(download, holder, text, view);
}

/** Starts verifying a received index, unless another source has delivered it first. */
export function handleIndexText(
  download: Download,
  holder: BlockSourceId,
  text: Uint8Array,
  view: DownloadContext,
): void {
  if (download.phase.kind !== "asking") return;
  download.phase = { kind: "checking", holder, isFromDelta: false };
  verifyIndexText(download, text, view);
}

/** Has storage apply a received delta to the older index. Returns false if the download no longer awaits its index. */
export function handleIndexDelta(
  download: Download,
  { holder, hasSums }: Extract<DownloadRequestPurpose, { kind: "index" }>,
  difference: Uint8Array,
  view: DownloadContext,
): boolean {
  if (download.phase.kind !== "asking") return false;
  const { deltaBase } = download.indexFetch;
  download.phase = { kind: "checking", holder, isFromDelta: hasSums === true };
  if (hasSums === true && deltaBase !== null) {
    const request: DiskRequest = { kind: "join_index", like: deltaBase.image, difference };
    view.out.push({ kind: "disk", download, purpose: { kind: "join" }, request });
  } else rejectIndex(download, "received an index delta that was not requested", view);
  return true;
}

function verifyIndexText(download: Download, text: Uint8Array, view: DownloadContext): void {
  const { indexFetch } = download;
  indexFetch.uploadedIndex = null;
  // Storing a large text gives up its buffer.
  download.text = download.early === null && text.length > CACHED_TEXT_BYTES_MAX ? null : text;
  const { image } = download.pending;
  const like = indexFetch.deltaBase === null ? {} : { like: indexFetch.deltaBase.image };
  const request: DiskRequest =
    download.early === null
      ? { kind: "store_index", image, text: transferableText(text), ...like }
      : { kind: "check_index", text, ...like };
  view.out.push({ kind: "disk", download, purpose: { kind: "check" }, request });
}

/**
 * Returns a buffer that can be transferred to a storage thread. The text is copied if we also keep it in memory to
 * serve peers.
 */
function transferableText(text: Uint8Array): Uint8Array {
  return text.length > CACHED_TEXT_BYTES_MAX ? text : text.slice();
}

/** Handles the result of applying an index delta, or of verifying an index text. Returns false if the disk failed. */
export function handleIndexCheck(
  download: Download,
  isStoring: boolean,
  result: DiskResult,
  view: DownloadContext,
): boolean {
  if (!result.ok && result.code !== "index_invalid") return false;
  if (result.ok && result.value.kind === "bytes") verifyIndexText(download, result.value.bytes, view);
  else if (result.ok && result.value.kind === "index")
    handleVerifiedIndex(download, result.value.index, isStoring, view);
  else rejectIndex(download, result.ok ? "" : result.detail, view);
  return true;
}

/** Rejects an index that does not match the requested image, and goes back to requesting it. */
function rejectIndex(download: Download, detail: string, view: DownloadContext): void {
  if (download.phase.kind !== "checking") return;
  const { holder, isFromDelta } = download.phase;
  download.text = null;
  const event = isFromDelta ? "difference_refused" : "index_refused";
  view.out.push(logLine(event, { path: download.path, holder, detail }));
  if (!isFromDelta) recordSourceFailure(download.sources, holder, view, "lie");
  // An index built from a delta can be wrong because of a checksum collision between two of its sections, so request
  // the full index next time.
  else if (download.indexFetch.deltaBase !== null) download.indexFetch.deltaBase.sums = null;
  download.phase = { kind: "asking", holder: null, until: view.now };
}

/**
 * Continues after the index has been verified against its hash. An early-started download now stores the index while it
 * fetches blocks.
 */
function handleVerifiedIndex(
  download: Download,
  index: PackedIndex,
  isStored: boolean,
  view: DownloadContext,
): void {
  const { early, text, pending } = download;
  if (early !== null && isStored) early.isIndexStored = true;
  else if (early !== null && text !== null) {
    if (index.image !== pending.image)
      return rejectIndex(download, "the index belongs to a different version", view);
    const request: DiskRequest = { kind: "store_index", image: pending.image, text: transferableText(text) };
    view.out.push({ kind: "disk", download, purpose: { kind: "store" }, request });
  }
  if (findNonUtf8File(index) !== null || index.textBytes > CACHED_TEXT_BYTES_MAX) download.text = null;
  download.progress.arrivals += 1;
  installIndex(download, index, view);
}

function installIndex(download: Download, index: PackedIndex, view: DownloadContext): void {
  download.index = index;
  download.indexFetch.deltaBase = null;
  const textBytes = download.text?.length ?? 0;
  download.indexBytes = bytesOfIndex(index) + textBytes + index.blockCount * SLOT_BYTES;
  if (!view.hasIndexMemory()) return releaseIndex(download, view);
  if (download.stored.length > 0) openSlots(download, index, view);
  else {
    startEarlyFetch(download, index, view);
    requestStagePreparation(download, view);
  }
  view.out.push({ kind: "indexed", download });
}

/**
 * Drops the index from memory and waits until the memory budget allows reloading it. Writes still in flight are not
 * recorded, so those blocks are fetched again.
 */
export function releaseIndex(download: Download, view: DownloadContext): void {
  if (download.phase.kind === "blocks")
    download.progress.idleMs += view.now - download.progress.lastProgressAt;
  download.phase = { kind: "waiting", mask: progressMask(download) };
  freeMemory(download);
}

/** Frees the download's index, slots and buffered writes. Only the bitmap of stored blocks remains. */
export function freeMemory(download: Download): void {
  download.index = null;
  download.text = null;
  // Only another preparation of the stage finds the local copies again.
  if (download.staging.copies !== undefined) download.stored = new Uint8Array(0);
  delete download.staging.copies;
  download.slots = null;
  download.deltas = { kind: "undecided" };
  download.blocks = new Uint32Array(0);
  if (download.early !== null) {
    Object.assign(download.early, { isIndexStored: false, isPreparing: false, held: [] });
    download.stored = new Uint8Array(0);
  }
  for (const source of download.sources.values()) source.inflight = 0;
  download.scheduler.peerBlocksInFlight = 0;
}
