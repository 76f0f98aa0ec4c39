/** A delta batch with its download, and the operations that its steps share. */
import { addRecipe } from "../../core/delta/recipes.ts";
import { type PackedIndex } from "../../core/index/packed.ts";
import type { OpId } from "../../core/model/ids.ts";
import { type BlockSlots } from "../blocks/block-states.ts";
import { requeueBlocks } from "../blocks/block-transfer.ts";
import {
  type Download,
  type DownloadContext,
  slotOf,
  type FetchingDownload,
  isFetching,
} from "../download-state.ts";
import { type BlockPlan } from "./block-plan.ts";
import type { ActiveDeltas, DeltaBatch } from "./delta-state.ts";

/** A batch together with everything that its steps work on. */
export type BatchScope = {
  readonly download: FetchingDownload;
  readonly deltas: ActiveDeltas;
  readonly slots: BlockSlots;
  readonly index: PackedIndex;
  readonly batch: DeltaBatch;
  readonly view: DownloadContext;
};

export function scopeOf(download: Download, id: OpId, view: DownloadContext): BatchScope | null {
  const { deltas } = download;
  if (deltas.kind !== "active" || !isFetching(download)) return null;
  const batch = deltas.batches.get(id);
  const { slots, index } = download;
  return batch === undefined ? null : { download, deltas, slots, index, batch, view };
}

export function blocksOf(plans: readonly BlockPlan[]): readonly number[] {
  return plans.map(({ block }) => block);
}

export function isGuess(step: DeltaBatch["step"]): step is "guess" | "reguess" {
  return step === "guess" || step === "reguess";
}

export function shareRecipe({ recipes }: Download, plan: BlockPlan): void {
  if (recipes !== null) addRecipe(recipes, plan.block, plan, plan.copies);
}

export function addStrikes({ deltas: { strikes }, batch: { holder } }: BatchScope, count: number): void {
  strikes.set(holder, (strikes.get(holder) ?? 0) + count);
}

/** Returns blocks to the scheduler, which will request them whole. */
export function fetchWhole({ download, deltas, batch }: BatchScope, plans: readonly BlockPlan[]): void {
  for (const { block } of plans) deltas.whole[slotOf(download, block) ?? -1] = 1;
  requeueBlocks(download, blocksOf(plans), batch.holder);
}
