/**
 * Block deltas: fetches a batch of blocks from one source by rebuilding them from the old version.
 *
 *   shared -> inPlace -> locate -> guess (copy shifted blocks whole) -> coarse -> probe -> fine -> literals (fetch and rebuild)
 *
 * The first step requests the recipes that the source itself used. Only blocks without one go through the search, whose
 * rounds `rounds.ts` describes, so a cluster searches for each block about once.
 *
 * A large change starts with a sample of the old version, which is enough for unrelated data and for a few insertions.
 * If its link is faster than its search, the rounds after `guess` are skipped.
 *
 * A step with nothing to do is skipped. The scheduler chooses the source and the
 * blocks exactly as it does for whole blocks, so shares, zones and rarest-first selection apply to deltas too.
 *
 * Any failure returns the blocks to the scheduler, mostly to be fetched whole. A wrong result is not held against the source,
 * because a checksum collision or an edited old file has the same effect. The source is only used for fewer deltas.
 */
import { assert } from "../../core/base/assert.ts";
import { logLine } from "../../boundary/log-events.ts";
import { countPieces, SUMMARISED_BYTES_MAX } from "../../core/delta/ranges.ts";
import { decodeRecipes } from "../../core/delta/recipes.ts";
import { firstBlockOf, locateBlock } from "../../core/index/accessors.ts";
import { BLOCK_BYTES } from "../../core/index/packed.ts";
import type { OpId } from "../../core/model/ids.ts";
import type { DiskRequest } from "../../storage/disk-requests.ts";
import { isWanted, markRequested, markWriteFailed } from "../blocks/block-states.ts";
import {
  queueDuplicateCopies,
  recordStoredBlocks,
  releaseWindow,
  requeueBlocks,
  occupyWindow,
} from "../blocks/block-transfer.ts";
import {
  type Download,
  type DownloadContext,
  downloadLocationOf,
  type DownloadOutput,
  slotOf,
  type FetchingDownload,
} from "../download-state.ts";
import { recordStepTime } from "../sources/neighbour-timeout.ts";
import { inFlightLimitOf } from "../sources/request-sizing.ts";
import {
  type DownloadSource,
  recordSourceFailure,
  recordValidBlocks,
  type RequestFailure,
} from "../sources/source-selection.ts";
import {
  type BlockPlan,
  copiedBytesOf,
  createBlockPlan,
  lengthOf,
  type PlanRange,
  planSearches,
  recordMatches,
} from "./block-plan.ts";
import { isDeltaCandidate, STRIKES_MAX, isLinkFasterThanSearch, shouldMeasureLink } from "./delta-policy.ts";
import type { ActiveDeltas, DeltaBatch } from "./delta-state.ts";
import { assumeInPlace, concludeInPlace } from "./in-place.ts";
import { declineDeltas, requestBasis } from "./prepare-basis.ts";
import { type IndexedBasis, recordAnchors, ROUNDS, selectRelatedBlocks } from "./rounds.ts";
import {
  type BatchScope,
  scopeOf,
  blocksOf,
  isGuess,
  shareRecipe,
  addStrikes,
  fetchWhole,
} from "./batch-scope.ts";
import {
  requestRecipes,
  requestSummary,
  requestGuesses,
  requestLiterals,
  requestRebuild,
  useDisk,
} from "./batch-requests.ts";
import { hasBit } from "../../core/base/bitmap.ts";
import type { DiskResult } from "../../storage/disk-results.ts";

/** Maximum number of blocks in a batch. Its total size is limited by `SUMMARISED_BYTES_MAX`. */
const BATCH_BLOCKS_MAX = 512;
/**
 * A batch counts as this many full-size blocks in its source's request window, and each block as this fraction of its
 * size in the download's window. Several batches therefore run at once, which hides the round trips of each.
 */
const BATCH_CREDIT_UNITS = 4;
const IN_FLIGHT_DIVISOR = 32;
/** Gathering a batch ends after the scheduler has proposed this many blocks that must be fetched whole. */
const REJECTED_PROPOSALS_MAX = 4;
/** A batch fetches up to this much entirely new data itself. More is left to the scheduler, which sizes its requests. */
const NEW_BYTES_MAX = 128 * 1024;
/** Maximum literal bytes that all batches of a download have requested at once. */
const LITERAL_BYTES_IN_FLIGHT_MAX = 1024 * 1024;
/** After this many new blocks in a row, the following blocks of that file are fetched without an attempt. */
const MISSES_BEFORE_SKIP = 64;
/** If a sample leaves more related blocks of a batch unexplained, the full basis is built. */
const SAMPLED_LEFTOVERS_MAX = 8;

const NEXT_STEP = {
  shared: "inPlace",
  inPlace: "locate",
  locate: "guess",
  guess: "reguess",
  reguess: "coarse",
  coarse: "probe",
  probe: "fine",
  fine: "literals",
} as const;

/** The scheduler's rules for adding blocks to a batch. */
export type BatchCandidates = {
  /** Returns true if the block in `slot` may follow the block in `first`, the start of a run of adjacent blocks. */
  readonly mayExtend: (first: number, slot: number) => boolean;
  /** Returns the slot that starts another run, or null if there is none. */
  readonly nextSlot: () => number | null;
};

/** Starts a batch with the block in slot `chosen`, which must be a wanted delta candidate.  */
export function startDeltaBatch(
  download: FetchingDownload,
  chosen: number,
  source: DownloadSource,
  candidates: BatchCandidates,
  view: DownloadContext,
): void {
  const { deltas, slots, index } = download;
  assert(deltas.kind === "active", "a delta batch starts only while deltas are active");
  const batch: DeltaBatch = {
    id: ++download.writes as OpId,
    holder: source.holder,
    startedAt: view.now,
    plans: [],
    settled: [],
    isSampled: false,
    step: !source.client && view.supports(source.holder, "delta-recipes") ? "shared" : "inPlace",
    pending: null,
  };
  const scope: BatchScope = { download, deltas, slots, index, batch, view };
  batch.plans = gatherBlocks(scope, chosen, candidates).map((block) => createBlockPlan(index, block));
  assumeInPlace(download, batch.plans);
  deltas.batches.set(batch.id, batch);
  occupyWindow(download, source, BATCH_CREDIT_UNITS);
  const request = nextRequestOf(scope, Infinity);
  if (request !== null) view.out.push(request);
}

/** Marks runs of wanted blocks as requested until the batch is full, and returns their numbers in ascending order. */
function gatherBlocks(scope: BatchScope, chosen: number, { mayExtend, nextSlot }: BatchCandidates): number[] {
  const { download, slots, index, batch } = scope;
  const isOpen = (slot: number): boolean => isWanted(slots, slot) && isDeltaCandidate(download, slot);
  const blocks: number[] = [];
  let bytes = 0;
  const hasCapacity = (): boolean =>
    blocks.length < BATCH_BLOCKS_MAX && bytes + BLOCK_BYTES <= SUMMARISED_BYTES_MAX;
  let rejected = 0;
  for (let first: number | null = chosen; first !== null; first = nextSlot()) {
    if (!isOpen(first)) rejected += 1;
    for (
      let slot = first;
      hasCapacity() && isOpen(slot) && (slot === first || mayExtend(first, slot));
      slot++
    ) {
      const block = download.blocks[slot] ?? 0;
      const { length } = locateBlock(index, block);
      markRequested(slots, slot, batch.holder, Math.ceil(length / IN_FLIGHT_DIVISOR));
      blocks.push(block);
      bytes += length;
    }
    if (!hasCapacity() || rejected >= REJECTED_PROPOSALS_MAX) break;
  }
  return blocks.sort((a, b) => a - b);
}

/** Issues the next request of every batch that has none in flight, and ends the batches that have no blocks left. */
export function advanceDeltaBatches(download: FetchingDownload, view: DownloadContext): void {
  const { deltas } = download;
  if (deltas.kind !== "active" || deltas.batches.size === 0) return;
  const literalBytesMax = Math.min(LITERAL_BYTES_IN_FLIGHT_MAX, inFlightLimitOf(download, view));
  for (const { id, pending } of deltas.batches.values()) {
    const scope = pending === null ? scopeOf(download, id, view) : null;
    if (scope === null) continue;
    const request = nextRequestOf(scope, literalBytesMax - literalBytesInFlight(deltas));
    if (request !== null) view.out.push(request);
  }
}

/** Ends the batches that remain although every block is stored, because their blocks arrived by another route. */
export function endDeltaBatches(download: Download, view: DownloadContext): void {
  if (download.deltas.kind !== "active") return;
  for (const id of download.deltas.batches.keys()) {
    const scope = scopeOf(download, id, view);
    if (scope !== null) endBatch(scope);
  }
}

function literalBytesInFlight({ batches }: ActiveDeltas): number {
  let bytes = 0;
  for (const { pending } of batches.values()) if (pending?.kind === "literals") bytes += pending.bytes;
  return bytes;
}

/** Returns the batch's next request. Returns null if the batch has ended, or waits for the basis or `literalBytesMax`. */
function nextRequestOf(scope: BatchScope, literalBytesMax: number): DownloadOutput | null {
  const { download, deltas, batch } = scope;
  if (batch.step === "shared") return requestRecipes(scope);
  if (isLinkFasterThanSearch(download, batch.holder, scope.view)) deltas.pieceSearch = "stopped";
  for (; batch.step !== "literals"; completeStep(scope)) {
    if (batch.step === "coarse" && needsFullBasis(scope)) restartSearch(scope);
    if (isAwaitingBasis(scope)) {
      if (batch.step === "probe") deltas.maySample = false;
      if (!deltas.isExhausted) return requestBasis(download, deltas);
      fetchWhole(scope, batch.plans);
      batch.plans = [];
    }
    const request = isGuess(batch.step) ? requestGuesses(scope) : requestSummary(scope, batch.step);
    if (request !== null) return request;
  }
  if (batch.plans.length > 0) return literalBytesMax > 0 ? requestLiterals(scope, literalBytesMax) : null;
  endBatch(scope);
  return null;
}

function needsFullBasis({ deltas, batch }: BatchScope): boolean {
  return batch.isSampled && deltas.pieceSearch !== "stopped" && batch.plans.length > SAMPLED_LEFTOVERS_MAX;
}

/** Returns the batch to its first round, which then waits for the full basis. */
function restartSearch(scope: BatchScope): void {
  const { download, deltas, index, batch, view } = scope;
  if (shouldMeasureLink(download, batch, view)) {
    // The batch ends, so that its part of the window is free for the whole blocks while the basis is built.
    fetchWhole(scope, batch.plans);
    batch.plans = [];
  }
  deltas.maySample = false;
  batch.plans = batch.plans.map(({ block }) => createBlockPlan(index, block));
  batch.isSampled = false;
  batch.step = "locate";
}

/** Returns true if the batch's next round looks up anchors, and their table has yet to be built. */
function isAwaitingBasis({ deltas, batch: { step, plans, isSampled } }: BatchScope): boolean {
  const { basis, maySample, pieceSearch } = deltas;
  if (basis?.isSample === false) return false;
  if (step === "locate") return (basis === null || !maySample) && plans.some(({ isInPlace }) => !isInPlace);
  return step === "probe" && !isSampled && pieceSearch !== "stopped" && ROUNDS.probe.select(plans).length > 0;
}

function completeStep(scope: BatchScope): void {
  const { batch } = scope;
  batch.pending = null;
  if (batch.step === "literals") return;
  if (batch.step === "inPlace") concludeInPlace(batch.plans);
  batch.step = NEXT_STEP[batch.step];
  if (batch.step !== "literals") return;
  batch.plans = [...batch.plans, ...batch.settled].sort((a, b) => a.block - b.block);
  batch.settled = [];
  const fresh = batch.plans.filter(({ copies }) => copies.length === 0);
  for (const { entry, copies } of batch.plans) if (copies.length > 0) scope.deltas.misses.delete(entry);
  if (bytesOf(fresh) <= NEW_BYTES_MAX) return;
  batch.plans = batch.plans.filter(({ copies }) => copies.length > 0);
  giveUpNewBlocks(scope, fresh);
}

function bytesOf(plans: readonly BlockPlan[]): number {
  return plans.reduce((sum, { length }) => sum + length, 0);
}

/** Takes the blocks that have a recipe out of the search. A malformed response counts as one without recipes. */
function adoptRecipes(scope: BatchScope, data: Uint8Array): void {
  const { batch } = scope;
  const recipes = decodeRecipes(data, batch.plans) ?? [];
  batch.plans = batch.plans.filter((plan, at) => {
    const copies = recipes[at] ?? null;
    if (copies === null) return true;
    plan.copies = copies;
    batch.settled.push(plan);
    return false;
  });
  completeStep(scope);
}

/** Handles the response to a batch's request. The caller has checked that `data` has the expected length. */
export function handleDeltaData(download: Download, id: OpId, data: Uint8Array, view: DownloadContext): void {
  const scope = scopeOf(download, id, view);
  if (scope === null) return;
  const { deltas, batch } = scope;
  const { pending, step } = batch;
  const source = download.sources.get(batch.holder);
  if (source !== undefined) source.busySince = view.now;
  if (pending?.kind === "literals")
    return void view.out.push(requestRebuild(scope, pending.plans, data.slice()));
  if (step === "shared") return adoptRecipes(scope, data);
  const { basis } = deltas;
  assert(pending?.kind === "summary" && !isGuess(step) && step !== "literals", "the batch awaits a summary");
  const { kind, size, marginBytes } = ROUNDS[step];
  if (kind === "anchors") {
    assert(basis !== null, "anchors are requested only once the basis is built");
    recordAnchors(basis, pending.ranges, size, data);
    if (step === "locate") setAsideUnrelatedBlocks(scope, basis, pending.ranges);
    return completeStep(scope);
  }
  const searches = planSearches(pending.ranges, marginBytes);
  batch.pending = { kind: "search", searches };
  const request: DiskRequest = {
    kind: "match_pieces",
    place: downloadLocationOf(download),
    older: deltas.older.path,
    size,
    sums: data.slice(),
    searches: searches.map(({ ranges, windows }) => ({
      pieces: ranges.reduce((sum, range) => sum + countPieces(lengthOf(range), size), 0),
      windows,
    })),
  };
  view.out.push(useDisk(scope, request));
}

/** Keeps only the related blocks in the batch's rounds. Much new data goes back to the scheduler at once. */
function setAsideUnrelatedBlocks(
  scope: BatchScope,
  basis: IndexedBasis,
  sampled: readonly PlanRange[],
): void {
  const { batch } = scope;
  const related = new Set(selectRelatedBlocks(basis, batch.plans, sampled, scope.deltas.located));
  const unrelated = batch.plans.filter((plan) => !related.has(plan));
  batch.plans = [...related];
  batch.isSampled = basis.isSample;
  if (bytesOf(unrelated) <= NEW_BYTES_MAX) batch.settled.push(...unrelated);
  else giveUpNewBlocks(scope, unrelated);
}

/** Handles the result of a batch's disk request. Returns false if the stage could not be written. */
export function handleDeltaDiskResult(
  download: Download,
  id: OpId,
  result: DiskResult,
  view: DownloadContext,
): boolean {
  const scope = scopeOf(download, id, view);
  if (scope === null) return true;
  if (!result.ok) return false;
  const { pending, step } = scope.batch;
  if (pending?.kind === "rebuild" && result.value.kind === "found")
    recordRebuiltBlocks(scope, pending, result.value.found);
  else {
    assert(pending?.kind === "search" && result.value.kind === "matches", "the batch awaits its search");
    assert(step === "inPlace" || step === "coarse" || step === "fine", "only checksums are searched for");
    recordMatches(pending.searches, ROUNDS[step].size, result.value);
  }
  completeStep(scope);
  return true;
}

function recordRebuiltBlocks(
  scope: BatchScope,
  { plans, op }: { readonly plans: readonly BlockPlan[]; readonly op: OpId },
  written: Uint8Array,
): void {
  const { download, deltas, slots, batch, view } = scope;
  const retried = new Set<BlockPlan>();
  const fetched = { bytes: 0, blocks: 0 };
  const reused = { bytes: 0, blocks: 0 };
  const stored = plans.filter((plan, at) => {
    if (hasBit(written, at)) return true;
    const slot = slotOf(download, plan.block) ?? -1;
    if (!markWriteFailed(slots, slot, op)) return false;
    markRequested(slots, slot, batch.holder, Math.ceil(plan.length / IN_FLIGHT_DIVISOR));
    plan.copies = [];
    retried.add(plan);
    return false;
  });
  const ownSlots = stored.map(({ block }) => slotOf(download, block) ?? -1);
  const blocks = new Set(recordStoredBlocks(download, ownSlots, op, view));
  for (const plan of stored.filter(({ block }) => blocks.has(block))) {
    queueDuplicateCopies(download, plan.block);
    shareRecipe(download, plan);
    const copiedBytes = copiedBytesOf(plan);
    if (copiedBytes > 0) deltas.misses.delete(plan.entry);
    (copiedBytes === plan.length ? reused : fetched).blocks += 1;
    reused.bytes += copiedBytes;
    fetched.bytes += plan.length - copiedBytes;
  }
  if (blocks.size > 0) {
    download.progress.fetchedBytes += fetched.bytes;
    deltas.reusedBytes += reused.bytes;
    recordValidBlocks(download, batch.holder, view.limits, BATCH_CREDIT_UNITS);
    view.out.push({ kind: "moved", amount: { fetched, reused } });
  }
  // A wrong guess is normal, and its block goes through the further rounds. After those, a mismatch is final.
  const finished = new Set(isGuess(batch.step) ? plans.filter((plan) => !retried.has(plan)) : plans);
  batch.plans = batch.plans.filter((plan) => !finished.has(plan));
  if (isGuess(batch.step) || retried.size === 0) return;
  view.out.push(
    logLine("delta_refused", { path: download.path, holder: batch.holder, blocks: retried.size }),
  );
  if (retried.size > stored.length) addStrikes(scope, 1);
  fetchWhole(scope, [...retried]);
}

/**
 * Ends a batch whose request failed. After a refusal, its blocks are fetched whole. After a timeout they remain delta
 * candidates, because whole blocks would add to the load that caused it.
 * @param cause  `refused` also covers a response of the wrong type or length
 */
export function handleDeltaFailure(
  download: Download,
  id: OpId,
  cause: RequestFailure,
  view: DownloadContext,
): void {
  const scope = scopeOf(download, id, view);
  if (scope === null) return;
  const { batch } = scope;
  const plans = [...batch.plans, ...batch.settled];
  if (cause === "refused") {
    // There is no backoff, because the requests for the whole blocks will show whether the source has them.
    addStrikes(scope, download.sources.get(batch.holder)?.client === true ? STRIKES_MAX : 1);
    fetchWhole(scope, plans);
  } else {
    recordSourceFailure(download.sources, batch.holder, view, cause);
    if (cause === "lost") addStrikes(scope, 1);
    requeueBlocks(scope.download, blocksOf(plans), batch.holder);
  }
  endBatch(scope);
}

/**
 * Returns blocks without old data to the scheduler. In a file with a long run of them, half as many further blocks are
 * fetched whole without an attempt, so the number of attempts on a new file grows only logarithmically with its size.
 * A fast link skips three times as many blocks as were new.
 */
function giveUpNewBlocks(scope: BatchScope, plans: readonly BlockPlan[]): void {
  const { download, deltas, slots, index, batch } = scope;
  fetchWhole(scope, plans);
  for (const plan of plans) shareRecipe(download, plan);
  const related = new Set(batch.plans.map(({ entry }) => entry));
  for (const [at, { entry, block }] of plans.entries()) {
    const end = firstBlockOf(index, entry + 1);
    if (related.has(entry) || end - firstBlockOf(index, entry) <= MISSES_BEFORE_SKIP) continue;
    let misses = (deltas.misses.get(entry) ?? 0) + 1;
    if (misses >= MISSES_BEFORE_SKIP && plans[at + 1]?.entry !== entry) {
      const last = Math.floor((deltas.pieceSearch === "stopped" ? 4 : 1.5) * misses);
      for (
        let slot = slotOf(download, block) ?? 0;
        misses < last && (download.blocks[slot] ?? end) < end;
        slot++
      )
        if (isWanted(slots, slot) && deltas.whole[slot] === 0) {
          deltas.whole[slot] = 1;
          shareRecipe(download, createBlockPlan(index, download.blocks[slot] ?? 0));
          misses += 1;
        }
    }
    deltas.misses.set(entry, misses);
  }
}

function endBatch({ download, deltas, batch, view }: BatchScope): void {
  deltas.batches.delete(batch.id);
  if (deltas.isExhausted && deltas.batches.size === 0) declineDeltas(download);
  recordStepTime(download, view.now - batch.startedAt);
  const source = download.sources.get(batch.holder);
  if (source !== undefined) releaseWindow(download, source, BATCH_CREDIT_UNITS);
}
