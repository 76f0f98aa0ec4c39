/**
 * Recognises the blocks of a large file that have probably changed in place, as the pages of a database do. They are
 * compared with their old position first, which needs no basis.
 */
import { isLargeFile } from "../../core/index/blocks/block-runs.ts";
import { sizeOf } from "../../core/index/accessors.ts";
import { type FetchingDownload, slotOf } from "../download-state.ts";
import { addAlignment, type BlockPlan } from "./block-plan.ts";

/** A longer run of missing blocks is more likely to be new or to have moved. */
const RUN_BLOCKS_MAX = 4;

export function assumeInPlace(download: FetchingDownload, plans: readonly BlockPlan[]): void {
  for (const plan of plans) {
    if (!isLargeFile(sizeOf(download.index, plan.entry)) || !isIsolated(download, plan.block)) continue;
    plan.isInPlace = true;
    addAlignment(plan, plan.file, plan.offset);
  }
}

/** Drops the assumption for the blocks of which no piece was found. They go through the full search. */
export function concludeInPlace(plans: readonly BlockPlan[]): void {
  for (const plan of plans) {
    if (!plan.isInPlace || plan.copies.length > 0) continue;
    plan.isInPlace = false;
    plan.alignments.length = 0;
  }
}

/** Returns true if the block belongs to a short run of the blocks that the prepared stage was missing. */
function isIsolated(download: FetchingDownload, block: number): boolean {
  const slot = slotOf(download, block) ?? 0;
  let count = 1;
  for (const direction of [-1, 1])
    for (
      let at = direction;
      count <= RUN_BLOCKS_MAX && download.blocks[slot + at] === block + at;
      at += direction
    )
      count += 1;
  return count <= RUN_BLOCKS_MAX;
}
