/**
 * The life of a download's stage: prepares it, creates the slots for its missing blocks, finalises it and commits it.
 *
 * The upload record, the index and the stage each take a few milliseconds to store. An early-started download
 * (`EarlyStart`) requests blocks in the meantime and buffers them in memory. Its stage must not be prepared until the
 * upload record is durable and the index is stored, so that a power failure leaves the same files as in a normal download.
 */
import { createSlots } from "./blocks/block-states.ts";
import { deferDuplicateBlocks } from "./blocks/deduplication.ts";
import {
  SMALL_DOWNLOAD_BLOCKS,
  type Download,
  type DownloadContext,
  type DownloadOutput,
  downloadLocationOf,
  type FetchingDownload,
  hasSlots,
  hasStored,
  isWorthFollowing,
} from "./download-state.ts";
import { expectedBlocksOf, startLocalCopies } from "./local-copies.ts";
import { recordStepTime } from "./sources/neighbour-timeout.ts";
import { countCopies } from "./sources/neighbours.ts";
import { restartShare } from "./sources/source-selection.ts";
import { assert } from "../core/base/assert.ts";
import { hasBit } from "../core/base/bitmap.ts";
import { duplicateBlockRings } from "../core/index/blocks/duplicate-blocks.ts";
import type { PackedIndex } from "../core/index/packed.ts";
import type { DiskRequest } from "../storage/disk-requests.ts";
import { type DiskResult, type DiskValue, oldTreeFateOf } from "../storage/disk-results.ts";
import { inSmallBlocks } from "../core/index/block-size.ts";

/**
 * Largest image (256 MB) whose blocks are requested before its stage exists. For a larger image, finding duplicate
 * blocks takes as long as preparing the stage, which runs on a storage thread.
 */
const EARLY_BLOCKS_MAX = 8_192;

type PreparedStageSummary = Extract<DiskValue, { kind: "stage" }>;

/**
 * Requests preparation of the stage. An early-started download first waits until its upload record and index are
 * stored.
 */
export function requestStagePreparation(download: Download, view: DownloadContext): void {
  const { pending, early, pushed } = download;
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
    afresh: download.staging.afresh,
    wall: view.wall,
    ...(view.supportsNonUtf8Names() ? {} : { textOnly: true }),
    ...(view.features.includes("block-deltas") ? { shiftedTails: true } : {}),
    ...(pushed?.data &&
      download.phase.kind === "preparing" && { pushed: { block: pushed.block, bytes: pushed.data } }),
  };
  view.out.push({ kind: "disk", download, purpose: { kind: "prepare" }, request });
}

/** Starts requesting blocks before the stage is prepared, provided that no local files can be reused. */
export function startEarlyFetch(download: Download, index: PackedIndex, view: DownloadContext): void {
  if (download.early === null || download.reuse.length > 0 || download.text === null) return;
  if (download.failures > 0 || index.blockCount === 0 || index.blockCount > EARLY_BLOCKS_MAX) return;
  download.duplicates.rings = duplicateBlockRings(index);
  download.stored = new Uint8Array(Math.ceil(index.blockCount / 8));
  openSlots(download, index, view);
  requestNeighbours(download, view);
}

/**
 * Prepares the stage a second time, to copy the local files that the first preparation skipped because disk space had
 * not been reserved for them yet.
 */
export function repeatStagePreparation(download: Download, view: DownloadContext): void {
  if (download.early !== null) download.early.isPreparing = false;
  download.staging.afresh = false;
  requestStagePreparation(download, view);
}

/**
 * Reports the bytes that one preparation of the stage linked, copied and wrote. A later preparation does not report them
 * again.
 */
export function countReusedData(download: Download, stage: PreparedStageSummary): DownloadOutput {
  const { pushedBytes } = stage;
  download.progress.linkedBytes += stage.linkedBytes;
  download.progress.fetchedBytes += pushedBytes ?? 0;
  return {
    kind: "moved",
    amount: {
      linked: { bytes: stage.linkedBytes, blocks: stage.linkedBlocks },
      reused: { bytes: stage.reusedBytes, blocks: stage.reusedBlocks },
      ...(pushedBytes !== undefined && { fetched: { bytes: pushedBytes, blocks: 1 } }),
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
): void {
  const { index, early, phase } = download;
  if (early !== null) early.isPreparing = false;
  if (!awaitsStage(download)) return;
  assert(index !== null, "a stage is only prepared once the index is loaded");
  if (download.failures === 0) recordStepTime(download, view.now - download.progress.startedAt);
  download.early = null;
  download.staging.afresh = false;
  download.staging.pendingCopies = stage.pendingCopies ?? null;
  if (stage.release !== undefined) download.release = stage.release;
  view.out.push(countReusedData(download, stage));
  const isOpen =
    phase.kind === "blocks" && stage.runCopies === undefined && stage.stored.every((byte) => byte === 0);
  if (isOpen) for (const each of early?.held ?? []) view.out.push({ kind: "disk", download, ...each });
  else {
    download.stored = stage.stored.slice();
    download.duplicates.rings = stage.rings ?? new Uint32Array(0);
    if (stage.runCopies !== undefined) startLocalCopies(download, stage.runCopies, view);
    openSlots(download, index, view);
  }
  // Do not report the start of a small download, because it would finish before peers received the report.
  const length = download.blocks.length + (stage.pushedBytes === undefined ? 0 : 1);
  if (length === 0 || inSmallBlocks(index, length) > SMALL_DOWNLOAD_BLOCKS)
    view.out.push({ kind: "progress", download });
  if (!isOpen) requestNeighbours(download, view);
}

function requestNeighbours(download: Download, view: DownloadContext): void {
  download.scheduler.isFollowing = !isWorthFollowing(download, view.limits);
  if (!download.scheduler.isFollowing) view.out.push({ kind: "follow", download });
}

/** Creates a slot for each block to fetch, and enters the `blocks` phase. */
export function openSlots(download: Download, index: PackedIndex, view: DownloadContext): void {
  // A download that started with an empty stage keeps a slot for every block, so that its slices, which are defined by
  // slot number, match those of its peers.
  const { isFromScratch } = download;
  const expected = expectedBlocksOf(download);
  const isWanted = (block: number): boolean => isFromScratch || !hasBit(expected, block);
  let count = 0;
  for (let block = 0; block < index.blockCount; block++) if (isWanted(block)) count += 1;
  const blocks = new Uint32Array(count);
  for (let block = 0, slot = 0; slot < count; block++) if (isWanted(block)) blocks[slot++] = block;
  download.blocks = blocks;
  download.deltas = { kind: "undecided" };
  download.slots = createSlots(blocks.length, view.prng, (slot) => hasStored(download, blocks[slot] ?? 0));
  download.isFromScratch = blocks.length === index.blockCount;
  assert(hasSlots(download), "slots are created only once the index is loaded");
  deferDuplicateBlocks(download);
  if (download.progress.slowestStepMs === 0) recordStepTime(download, view.now - download.progress.startedAt);
  download.progress.lastProgressAt = view.now;
  download.phase = { kind: "blocks" };
  countCopies(download.neighbours, index);
  download.sources.forEach(restartShare);
}

/** Fetches the blocks that their local copies did not supply. All other blocks must be stored. */
export function fetchUncopiedBlocks(download: FetchingDownload, view: DownloadContext): void {
  delete download.staging.copies;
  openSlots(download, download.index, view);
}

/** Commits a stage that has all its blocks, or only finalises it if the tree must wait for a check. */
export function finishStage(download: Download, view: DownloadContext): void {
  if (!view.waitsForCheck(download)) return requestCommit(download, view);
  const { image, stage } = download.pending;
  download.phase = { kind: "readying" };
  const place = downloadLocationOf(download);
  const request: DiskRequest = { kind: "ready_stage", place, image, stage, wall: view.wall };
  view.out.push({ kind: "disk", download, purpose: { kind: "ready" }, request });
}

/** Handles the result of finalising the stage. Returns false if that failed. */
export function handleFinalisedStage(download: Download, result: DiskResult, view: DownloadContext): boolean {
  recordStageFailure(download, result);
  if (!result.ok || result.value.kind !== "ready") return false;
  download.phase = { kind: "held", since: result.value.at ?? 0, isTouched: false };
  view.out.push({ kind: "check_due", download });
  return true;
}

/** Commits a held download once its check hook has passed or the canary release has reached this server. */
export function commitHeldDownload(download: Download, view: DownloadContext): void {
  if (download.phase.kind === "held") requestCommit(download, view, !download.phase.isTouched);
}

/** Requests the commit of a complete stage. */
export function requestCommit(download: Download, view: DownloadContext, isReady = false): void {
  const { pending } = download;
  const hookState = view.hookStateOf(download);
  download.phase = { kind: "committing" };
  const request: DiskRequest = {
    kind: "commit",
    place: downloadLocationOf(download),
    image: pending.image,
    stage: pending.stage,
    mode: pending.mode,
    wall: view.wall,
    ...(isReady ? { isReady } : {}),
    ...(hookState === null ? {} : { mark: hookState }),
    ...(download.release && { release: download.release }),
  };
  view.out.push({ kind: "disk", download, purpose: { kind: "commit" }, request });
}

/** Requests the outcome of a commit that has failed at or after its switch. */
export function requestRecovery(download: Download, view: DownloadContext): void {
  if (view.waitsForHookState(download)) return;
  const { image, stage } = download.pending;
  download.phase = { kind: "committing" };
  const recovery: DiskRequest = { kind: "recover_path", place: downloadLocationOf(download), image, stage };
  view.out.push({ kind: "disk", download, purpose: { kind: "commit" }, request: recovery });
}

/** Handles the result of a commit or of its recovery. Returns false if it failed. */
export function handleCommitResult(download: Download, result: DiskResult, view: DownloadContext): boolean {
  const { pendingCopies } = download.staging;
  recordStageFailure(download, result);
  if (!result.ok) return false;
  download.staging.mayBePublished = false;
  if (result.value.kind === "unswitched") {
    const isRepair = download.reuse.some(
      ({ path, image }) => path === download.path && image === download.pending.image,
    );
    // Unless storage has recognised the previous version at the path, the stage's name may hold that one.
    const isVerified = download.stored.length > 0 && !result.value.isOther && !isRepair;
    if (!isVerified) forgetStoredBlocks(download);
    // The retry waits for the next tick, so that an upload that has waited for this result can supersede the download.
    download.phase = { kind: "resting", until: view.now, again: isVerified ? "commit" : "load" };
    return true;
  }
  if (pendingCopies !== null) view.out.push({ kind: "moved", amount: { reused: pendingCopies } });
  const isOther = result.value.kind === "done" && result.value.isOther;
  view.out.push({
    kind: "done",
    download,
    oldTree: oldTreeFateOf(result.value),
    ...(isOther && { isOther }),
  });
  return true;
}

export function forgetStoredBlocks(download: Download): void {
  download.stored = new Uint8Array(0);
  download.announcements.unannounced = [];
  download.announcements.partlyAnnounced = [];
}

function recordStageFailure({ staging }: Download, result: DiskResult): void {
  if (!result.ok && result.code === "stage_incomplete") staging.incomplete += 1;
  if (!result.ok && result.code === "stage_unsynced") staging.afresh = true;
}
