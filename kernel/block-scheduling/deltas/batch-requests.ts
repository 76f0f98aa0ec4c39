/** Builds the network and disk requests of a delta batch. Each builder records in `batch.pending` the result that it awaits. */
import { type BlockRange, RANGES_MAX } from "../../core/delta/ranges.ts";
import { summaryBytesOf } from "../../core/delta/summaries.ts";
import { hashesOfBlocks } from "../../core/index/blocks/block-batch.ts";
import { BLOCK_BYTES } from "../../core/index/packed.ts";
import type { OpId } from "../../core/model/ids.ts";
import { BLOCKS_RESPONSE_BYTES_MAX } from "../../core/wire/limits.ts";
import type { Request } from "../../core/wire/messages/message-types.ts";
import type { DiskRequest } from "../../storage/disk-requests.ts";
import { markWriting } from "../blocks/block-states.ts";
import { downloadLocationOf, type DownloadOutput, slotOf } from "../download-state.ts";
import { type BlockPlan, copiedBytesOf, gapsOf, lengthOf, type PlanRange, recipeOf } from "./block-plan.ts";
import { type RoundName, ROUNDS } from "./rounds.ts";
import { type BatchScope, blocksOf } from "./batch-scope.ts";

export function requestRecipes(scope: BatchScope): DownloadOutput {
  const { download, deltas, index, batch } = scope;
  batch.pending = { kind: "recipes" };
  return ask(scope, 0, {
    type: "GetRecipes",
    image: index.image,
    path: download.path,
    base: deltas.older.image,
    blocks: blocksOf(batch.plans),
  });
}

export function requestSummary(scope: BatchScope, name: RoundName): DownloadOutput | null {
  const { download, deltas, index, batch } = scope;
  if (name !== "locate" && deltas.pieceSearch === "stopped") return null;
  const round = ROUNDS[name];
  const ranges = round.select(batch.plans);
  if (ranges.length === 0) return null;
  batch.pending = { kind: "summary", ranges };
  return ask(scope, summaryBytesOf(round, ranges.map(lengthOf)), {
    type: round.kind === "anchors" ? "GetAnchors" : "GetPieceSums",
    image: index.image,
    path: download.path,
    ranges: ranges.map(wireRangeOf),
    size: round.size,
  });
}

/**
 * Tries to copy each block whole from its most likely alignment. This finds all blocks that have only shifted. A second
 * attempt takes a neighbour's alignment, which helps if an anchor is ambiguous or missing from a sparse basis.
 */
export function requestGuesses(scope: BatchScope): DownloadOutput | null {
  const attempt = scope.batch.step === "guess" ? 0 : 1;
  const guessed: BlockPlan[] = [];
  for (const plan of scope.batch.plans) {
    const alignment = plan.alignments[attempt];
    if (alignment === undefined || alignment.offset < 0 || plan.isInPlace) continue;
    // Had the block been at its own position, the stage would have reused it.
    if (alignment.file === plan.file && alignment.offset === plan.offset) continue;
    plan.copies = [{ start: 0, end: plan.length, ...alignment }];
    guessed.push(plan);
  }
  return guessed.length === 0 ? null : requestRebuild(scope, guessed, new Uint8Array(0));
}

/** Requests the gaps of as many blocks as fit into one response. */
export function requestLiterals(scope: BatchScope, bytesMax: number): DownloadOutput {
  const { download, index, batch } = scope;
  const plans: BlockPlan[] = [];
  const ranges: PlanRange[] = [];
  let bytes = 0;
  for (const plan of batch.plans) {
    const [gaps, more] = [gapsOf(plan), plan.length - copiedBytesOf(plan)];
    const fits = bytes + more <= Math.min(bytesMax, BLOCKS_RESPONSE_BYTES_MAX);
    if (plans.length > 0 && (!fits || ranges.length + gaps.length > RANGES_MAX)) break;
    plans.push(plan);
    ranges.push(...gaps);
    bytes += more;
  }
  if (bytes === 0) return requestRebuild(scope, plans, new Uint8Array(0));
  batch.pending = { kind: "literals", plans, bytes };
  const { path } = download;
  return ask(scope, bytes, { type: "GetPieces", image: index.image, path, ranges: ranges.map(wireRangeOf) });
}

export function requestRebuild(
  scope: BatchScope,
  plans: readonly BlockPlan[],
  literals: Uint8Array,
): DownloadOutput {
  const { download, deltas, slots, index, batch } = scope;
  const op = ++download.writes as OpId;
  // A block that arrived by another route meanwhile is written again. That is harmless, because it is verified too.
  for (const { block } of plans) markWriting(slots, slotOf(download, block) ?? -1, op);
  batch.pending = { kind: "rebuild", plans, op };
  return useDisk(scope, {
    kind: "rebuild_blocks",
    place: downloadLocationOf(download),
    stage: download.pending.stage,
    older: deltas.older.path,
    recipes: plans.map(recipeOf),
    hashName: index.hashName,
    hashes: hashesOfBlocks(index, blocksOf(plans)),
    bytes: literals,
  });
}

/** Extends a range at the end of a short block to the full block size, so that it merges with the next on the wire. */
function wireRangeOf({ plan, start, end }: PlanRange): BlockRange {
  return { block: plan.block, start, end: end === plan.length ? BLOCK_BYTES : end };
}

function ask({ download, batch }: BatchScope, bytes: number, request: Request): DownloadOutput {
  const purpose = {
    kind: "delta",
    holder: batch.holder,
    batch: batch.id,
    type: request.type,
    bytes,
  } as const;
  return { kind: "ask", download, purpose, request };
}

export function useDisk({ download, batch }: BatchScope, request: DiskRequest): DownloadOutput {
  return { kind: "disk", download, purpose: { kind: "delta", batch: batch.id }, request };
}
