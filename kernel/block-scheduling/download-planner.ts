/**
 * Download planner: requests the index from one source, prepares the stage, requests blocks from the sources that may
 * have them, and commits.
 *
 * `plan` runs after every event and examines only the state, so a lost or duplicated response costs only time.
 *
 * The upload record, the index and the stage each take a few milliseconds to become durable. An early-started download
 * (`EarlyStart`) requests blocks in the meantime and buffers them in memory. Its stage must not be prepared until both the
 * upload record and the index are durable, so that a power failure leaves the same files as in a normal download.
 *
 * `docs/dev/architecture.md` explains how sources are chosen.
 */
import { assert } from "../core/base/assert.ts";
import { duplicateBlockRings } from "../core/index/blocks/duplicate-blocks.ts";
import type { PackedIndex } from "../core/index/packed.ts";
import type { DiskRequest, DiskValue } from "../storage/disk-requests.ts";
import type { MonoMs } from "../core/model/ids.ts";
import { randomBelow } from "../core/base/prng.ts";
import { CREDIT_UNIT_BYTES } from "../core/wire/limits.ts";
import type { Request } from "../core/wire/messages/message-types.ts";
import { MASK_INDEX, MASK_WHOLE } from "../core/wire/packets/packet-codec.ts";
import { requestBlockBatch } from "./blocks/block-transfer.ts";
import { isSearchingShiftedBlocks, deferShiftedBlocks, planDeltaTransfer } from "./blocks/delta-transfer.ts";
import {
  advanceDeltaBatches,
  type BatchCandidates,
  endDeltaBatches,
  startDeltaBatch,
} from "./deltas/delta-batch.ts";
import { hasDeltaSupplier, isDeltaCandidate, suppliesDeltas } from "./deltas/delta-policy.ts";
import { decideOnDeltas } from "./deltas/prepare-basis.ts";
import { neighbourTimeoutMsOf, recordStepTime } from "./sources/neighbour-timeout.ts";
import { countCopies } from "./sources/neighbours.ts";
import { deferDuplicateBlocks, planDuplicateCopies } from "./blocks/deduplication.ts";
import {
  type BlockSourceId,
  type BlockSlots,
  allStored,
  countSlots,
  createSlots,
  sliceMaskOf,
  nextWanted,
} from "./blocks/block-states.ts";
import {
  type DownloadSource,
  bestSource,
  hasViableSource,
  mayHaveSlice,
  restartShare,
  updateSources,
} from "./sources/source-selection.ts";
import { awaitsSharedIndex, indexLimitFor } from "./sources/index-sharing.ts";
import { inFlightLimitOf } from "./sources/request-sizing.ts";
import { scheduleRequests } from "./scheduler.ts";
import {
  type BlockSchedulerState,
  type Download,
  type DownloadOutput,
  type DownloadContext,
  hasStored,
  isAnnouncing,
  downloadLocationOf,
} from "./download-state.ts";

/**
 * A download with at most this many missing blocks counts as small. A peer with the whole image usually announces it
 * before polling would find it, so other peers are polled only occasionally, in case no announcement arrives.
 */
export const SMALL_DOWNLOAD_BLOCKS = 64;
const PROBE_MS = 200;
const PROBE_MS_MAX = 3_000;
const PROBES_PER_WAIT = 4;
/** The fraction of `abandonMs` after which probes no longer back off. */
const PROBE_BACKOFF_FRACTION = 0.75;
export const MASK_SLICES = MASK_WHOLE & ~MASK_INDEX;

/** A download rebuilds its list of sources after this time, even if it was not notified of any change. */
export const SOURCES_FRESH_MS = 1_000;

/**
 * Largest image (256 MB) whose blocks are requested before its stage exists. For a larger image, finding duplicate
 * blocks takes as long as preparing the stage, which runs on a storage thread.
 */
const EARLY_BLOCKS_MAX = 8_192;

type PreparedStageSummary = Extract<DiskValue, { kind: "stage" }>;

/** Examines the whole state of a download and issues every request that is possible now. */
export function planDownload(download: Download, view: DownloadContext, out: DownloadOutput[]): void {
  if (download.phase.kind === "asking" && view.now >= download.phase.until) {
    planIndex(download, download.phase.holder, view, out);
  }
  if (download.phase.kind !== "blocks") return;
  const { slots, index } = download;
  assert(slots !== null && index !== null, "a download in the blocks phase has an index and slots");
  refreshSources(download, view);
  planDeltaTransfer(download, slots, index, view, out);
  if (download.isFollowing) planBlocks(download, view, out);
}

/**
 * Requests the index. The source that timed out (`timedOutSource`) is retried only if there is no other, and the timeout
 * doubles each time because indexes can be large.
 */
function planIndex(
  download: Download,
  timedOutSource: BlockSourceId | null,
  view: DownloadContext,
  out: DownloadOutput[],
): void {
  refreshSources(download, view);
  const { indexFetchMs, requestMs } = view.limits;
  if (view.now - download.lastProgressAt >= indexFetchMs && !hasViableSource(download.sources, MASK_WHOLE)) {
    out.push({ kind: "aborted", download, reason: "cant_fetch_index" });
    return;
  }
  const ready = [...download.sources.values()].filter((source) => view.now >= source.notBefore);
  const isShared = awaitsSharedIndex(download, view);
  const known = ready.filter((source) =>
    source.client ? !isShared : ((source.mask ?? 0) & MASK_INDEX) !== 0,
  );
  const eligible = known.length > 0 || isShared ? known : view.now >= download.probeAt ? ready : [];
  const others = eligible.filter((source) => source.holder !== timedOutSource);
  const from = others.length > 0 ? others : eligible;
  const connected = from.filter((source) => source.connected);
  const chosen = connected.length > 0 ? connected : from;
  const source = chosen.length === 0 ? undefined : chosen[randomBelow(view.prng, chosen.length)];
  if (source !== undefined) {
    const { holder } = source;
    if (known.length === 0) scheduleProbe(download, view);
    if (timedOutSource !== null) download.indexTimeouts += 1;
    const timeoutMs = Math.min(requestMs * 2 ** download.indexTimeouts, indexFetchMs);
    download.phase = { kind: "asking", holder, until: (view.now + timeoutMs) as MonoMs };
    const request: Request = { type: "GetIndex", image: download.pending.image, hint: download.path };
    const sums = download.deltaBase?.sums ?? null;
    const purpose = { kind: "index", holder } as const;
    const limit = indexLimitFor(download, source, view);
    if (sums === null) out.push({ kind: "ask", download, purpose, request });
    else
      out.push({
        kind: "ask",
        download,
        purpose: { ...purpose, hasSums: true },
        request: { ...request, sums, ...(limit === null ? {} : { limit }) },
      });
  }
}

/**
 * Requests preparation of the stage. An early-started download first waits until its upload record and index are
 * durable.
 */
export function requestStagePreparation(
  download: Download,
  view: DownloadContext,
  out: DownloadOutput[],
): void {
  const { pending, early } = download;
  if (download.phase.kind !== "blocks") download.phase = { kind: "preparing" };
  if (early !== null) {
    if (!early.isRecordDurable || !early.isIndexStored || early.isPreparing) return;
    early.isPreparing = true;
  }
  const request: DiskRequest = {
    kind: "prepare_stage",
    place: downloadLocationOf(download),
    image: pending.image,
    stage: pending.stage,
    sources: download.reuse,
    afresh: download.afresh,
    wall: view.wall,
    ...(view.supportsNonUtf8Names() ? {} : { textOnly: true }),
    ...(view.isDeltaTransferEnabled ? { movedBytesMin: view.limits.movedBytesMin } : {}),
    ...(view.areBlockDeltasEnabled ? { shiftedTails: true } : {}),
  };
  out.push({ kind: "disk", download, purpose: { kind: "prepare" }, request });
}

/** Starts requesting blocks before the stage is prepared, provided that no local files can be reused. */
export function startEarlyFetch(
  download: Download,
  index: PackedIndex,
  view: DownloadContext,
  out: DownloadOutput[],
): void {
  if (download.early === null || download.reuse.length > 0 || download.text === null) return;
  if (download.failures > 0 || index.blockCount === 0 || index.blockCount > EARLY_BLOCKS_MAX) return;
  download.duplicates.rings = duplicateBlockRings(index);
  download.stored = new Uint8Array(Math.ceil(index.blockCount / 8));
  openSlots(download, index, view);
  requestNeighbours(download, view, out);
}

/**
 * Prepares the stage a second time, to copy the local files that the first preparation skipped because disk space had
 * not been reserved for them yet.
 */
export function repeatStagePreparation(download: Download, view: DownloadContext): readonly DownloadOutput[] {
  const out: DownloadOutput[] = [];
  if (download.early !== null) download.early.isPreparing = false;
  download.afresh = false;
  requestStagePreparation(download, view, out);
  return out;
}

/**
 * Reports the bytes that one preparation of the stage linked and copied. A later preparation does not report them
 * again.
 */
export function countReusedData(download: Download, stage: PreparedStageSummary): DownloadOutput {
  download.linkedBytes += stage.linkedBytes;
  return {
    kind: "moved",
    amount: {
      linked: { bytes: stage.linkedBytes, blocks: stage.linkedBlocks },
      reused: { bytes: stage.reusedBytes, blocks: stage.reusedBlocks },
    },
  };
}

/**
 * Returns true if the download is still waiting for its stage to be prepared. This is false if it has since failed or
 * dropped its index from memory.
 */
export function awaitsStage({ phase, early }: Download): boolean {
  return phase.kind === "preparing" || (phase.kind === "blocks" && early !== null);
}

/** Handles a prepared stage: records the blocks that it already has, and starts fetching the rest. */
export function handlePreparedStage(
  download: Download,
  stage: PreparedStageSummary,
  view: DownloadContext,
  out: DownloadOutput[],
): void {
  const { index, early, phase } = download;
  if (early !== null) early.isPreparing = false;
  if (!awaitsStage(download)) return;
  assert(index !== null, "a stage is only prepared once the index is loaded");
  if (download.failures === 0) recordStepTime(download, view.now - download.startedAt);
  download.early = null;
  download.afresh = false;
  download.pendingCopies = stage.pendingCopies ?? null;
  out.push(countReusedData(download, stage));
  const isOpen = phase.kind === "blocks" && stage.stored.every((byte) => byte === 0);
  if (isOpen) for (const each of early?.held ?? []) out.push({ kind: "disk", download, ...each });
  else {
    download.stored = stage.stored.slice();
    download.duplicates.rings = stage.rings ?? new Uint32Array(0);
    download.deltaTransfer.files = download.deltaTransfer.isAbandoned ? [] : [...(stage.movable ?? [])];
    openSlots(download, index, view);
  }
  // Do not report the start of a small download, because it would finish before peers received the report.
  const { length } = download.blocks;
  if (length === 0 || length > SMALL_DOWNLOAD_BLOCKS) out.push({ kind: "progress", download });
  if (!isOpen) requestNeighbours(download, view, out);
}

function requestNeighbours(download: Download, view: DownloadContext, out: DownloadOutput[]): void {
  download.isFollowing = download.blocks.length <= view.limits.followBlocksMin;
  if (!download.isFollowing) out.push({ kind: "follow", download });
}

/** Creates a slot for each block to fetch, and enters the `blocks` phase. */
export function openSlots(download: Download, index: PackedIndex, view: DownloadContext): void {
  // A download that started with an empty stage keeps a slot for every block, so that its slices, which are defined by
  // slot number, match those of its peers.
  const { isFromScratch } = download;
  const isWanted = (block: number): boolean => isFromScratch || !hasStored(download, block);
  let count = 0;
  for (let block = 0; block < index.blockCount; block++) if (isWanted(block)) count += 1;
  const blocks = new Uint32Array(count);
  for (let block = 0, slot = 0; slot < count; block++) if (isWanted(block)) blocks[slot++] = block;
  download.blocks = blocks;
  download.deltas = { kind: "undecided" };
  download.slots = createSlots(blocks.length, view.prng, (slot) => hasStored(download, blocks[slot] ?? 0));
  download.isFromScratch = blocks.length === index.blockCount;
  deferDuplicateBlocks(download, download.slots);
  deferShiftedBlocks(download, download.slots, index, view.now);
  if (download.slowestStepMs === 0) recordStepTime(download, view.now - download.startedAt);
  download.lastProgressAt = view.now;
  download.phase = { kind: "blocks" };
  countCopies(download.neighbours, index);
  download.sources.forEach(restartShare);
}

function planBlocks(download: Download, view: DownloadContext, out: DownloadOutput[]): void {
  const { slots } = download;
  assert(slots !== null, "a download in the blocks phase has slots");
  if (allStored(slots)) {
    if (download.early !== null) return;
    endDeltaBatches(download, view);
    if (view.waitsForCheck(download)) requestStageFinalisation(download, view, out);
    else requestCommit(download, view, out);
    return;
  }
  if (download.index !== null) planDuplicateCopies(download, slots, download.index, out);
  if (view.limits.blocksInflightMax === 0) return; // The bandwidth limit is reached.
  refreshSources(download, view);
  if (download.index !== null) decideOnDeltas(download, slots, download.index, view);
  advanceDeltaBatches(download, view, out);
  const inFlightLimit = inFlightLimitOf(download, slots, view);
  const isBusy = (): boolean => slots.inFlightBytes > 0;
  const { all: neighbours } = download.neighbours;
  if (neighbours.size > 0) scheduleRequests(download, slots, view, out);
  // Fall back to other sources if the neighbours have not supplied a block for a while.
  const fallbackAfterMs = neighbourTimeoutMsOf(download);
  const isFallback =
    neighbours.size === 0 || (!isBusy() && view.now - download.lastProgressAt >= fallbackAfterMs);
  const isExcluded = (source: DownloadSource): boolean => !isFallback && (source.client || source.announces);
  if (!isFallback && download.scheduler.coversAllSources) return;
  if (isBusy() && inFlightLimit - slots.inFlightBytes < view.limits.blocksTogether * CREDIT_UNIT_BYTES)
    return;
  const isSmall = slots.count <= SMALL_DOWNLOAD_BLOCKS;
  const isProbingPaced = isSmall || (isAnnouncing(download) && !isAboutToAbandon(download, view));
  for (const slice of slots.order) {
    for (;;) {
      if (slots.inFlightBytes >= inFlightLimit) return;
      const slot = nextWanted(slots, slice);
      if (slot === null) break;
      const aligned = download.isFromScratch;
      const probing = isFallback && (!isProbingPaced || view.now >= download.probeAt);
      // A delta is worth waiting for, so other sources are not used while a complete source supplies deltas.
      const wantsDelta = isDeltaCandidate(download, slot);
      const isWithoutDeltas = ({ holder }: DownloadSource): boolean =>
        !suppliesDeltas(download, holder, view);
      const isDeltaOnly = wantsDelta && hasDeltaSupplier(download, view);
      // A neighbour would refuse a delta that it has not announced, and all its blocks would then be fetched whole.
      const isUnannounced = ({ holder, mask }: DownloadSource): boolean =>
        wantsDelta && neighbours.has(holder) && mask !== MASK_WHOLE;
      const criteria = {
        aligned,
        isSmall,
        probing: probing && !isDeltaOnly,
        isExcluded: (source: DownloadSource) =>
          isExcluded(source) ||
          (isDeltaOnly && isWithoutDeltas(source)) ||
          (!probing && isUnannounced(source)),
      };
      const source = bestSource(download.sources, slice, criteria, view);
      if (source === null) break;
      const has = mayHaveSlice(source, slice, aligned) && !isUnannounced(source);
      if (!has) scheduleProbe(download, view);
      if (has && wantsDelta && !isWithoutDeltas(source)) {
        out.push(
          ...startDeltaBatch(download, slot, source, deltaCandidatesOf(download, slots, source, slice), view),
        );
        continue;
      }
      const isMany = has && !source.needsSingleRequests && view.supportsBatches(source.holder);
      const bytesMax = isMany ? inFlightLimit - slots.inFlightBytes : 0;
      out.push(requestBlockBatch(download, slots, slot, source, bytesMax, view));
    }
  }
  if (isBusy() || isSearchingShiftedBlocks(download) || countSlots(slots, "writing") > 0) return;
  const idleMs = download.idleMs + view.now - download.lastProgressAt;
  if (idleMs >= view.limits.abandonMs && !hasViableSource(download.sources, missingSlicesOf(download))) {
    out.push({ kind: "aborted", download, reason: "cluster_abort_no_file_source" });
  }
}

/**
 * Sets the time of the next request to a server that is not known to have anything. The interval grows with the wait,
 * because each probe may open a connection, and all waiting servers of a busy cluster send them.
 */
function scheduleProbe(download: Download, view: DownloadContext): void {
  // Without neighbours, probes are the only way to find blocks.
  const isUrgent =
    isAboutToAbandon(download, view) || (download.phase.kind === "blocks" && !isAnnouncing(download));
  const backoffMs = isUrgent ? 0 : (view.now - download.lastProgressAt) / PROBES_PER_WAIT;
  download.probeAt = (view.now + Math.min(PROBE_MS_MAX, Math.max(PROBE_MS, Math.floor(backoffMs)))) as MonoMs;
}

/** A download is abandoned only after its sources have refused many probes, so a backoff must not delay those. */
function isAboutToAbandon({ idleMs, lastProgressAt }: Download, { now, limits }: DownloadContext): boolean {
  return idleMs + now - lastProgressAt >= PROBE_BACKOFF_FRACTION * limits.abandonMs;
}

/** Lets a delta batch span all slices if its source has the whole image, because each batch costs several round trips. */
function deltaCandidatesOf(
  download: Download,
  slots: BlockSlots,
  { mask }: DownloadSource,
  slice: number,
): BatchCandidates {
  const isComplete = mask === MASK_WHOLE;
  const heads = (): readonly (number | null)[] =>
    (isComplete ? slots.order : [slice]).map((each) => nextWanted(slots, each));
  return {
    mayExtend: () => isComplete,
    nextSlot: () => heads().find((slot) => slot !== null && isDeltaCandidate(download, slot)) ?? null,
  };
}

/**
 * Returns the mask of slices that are incomplete here, so that peers with only the same slices do not count as sources.
 * If we reused local files, our slices differ from those of peers, so any slice may be useful.
 */
function missingSlicesOf({ slots, isFromScratch }: Download): number {
  return slots === null || !isFromScratch ? MASK_SLICES : MASK_SLICES & ~sliceMaskOf(slots);
}

function refreshSources(download: Download, view: DownloadContext): void {
  if (view.now - download.sourcesAt < SOURCES_FRESH_MS) return;
  download.sourcesAt = view.now;
  updateSources(download.sources, view.candidates(download), view.now);
  download.scheduler = createSchedulerState(download);
}

function createSchedulerState({ sources, neighbours }: Download): BlockSchedulerState {
  const clients: DownloadSource[] = [];
  const followed: BlockSchedulerState["followed"][number][] = [];
  let coversAllSources = true;
  for (const source of sources.values()) {
    const neighbour = neighbours.all.get(source.holder);
    if (source.client) clients.push(source);
    else if (!source.announces) coversAllSources = false;
    if (neighbour !== undefined) followed.push({ source, neighbour });
  }
  return {
    clients,
    followed,
    coversAllSources,
    batchSize: 1,
    batchSizeValidUntil: 0 as MonoMs,
    windowBlocks: Infinity,
  };
}

function requestStageFinalisation(download: Download, view: DownloadContext, out: DownloadOutput[]): void {
  const { image, stage } = download.pending;
  download.phase = { kind: "readying" };
  const request: DiskRequest = {
    kind: "ready_stage",
    place: downloadLocationOf(download),
    image,
    stage,
    wall: view.wall,
  };
  out.push({ kind: "disk", download, purpose: { kind: "ready" }, request });
}

/** Requests the commit of a complete stage. */
export function requestCommit(
  download: Download,
  view: DownloadContext,
  out: DownloadOutput[],
  isReady = false,
): void {
  const { pending } = download;
  const hookState = view.hookStateOf(download);
  download.phase = { kind: "committing" };
  const request: DiskRequest = {
    kind: "commit",
    place: downloadLocationOf(download),
    image: pending.image,
    stage: pending.stage,
    mode: pending.mode,
    again: download.failures > 0,
    wall: view.wall,
    ...(isReady ? { isReady } : {}),
    ...(hookState === null ? {} : { mark: hookState }),
  };
  out.push({ kind: "disk", download, purpose: { kind: "commit" }, request });
}
