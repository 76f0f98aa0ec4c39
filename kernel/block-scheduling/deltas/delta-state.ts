/** The state of a download's block deltas. */
import type { ImageId, MonoMs, OpId, VPath } from "../../core/model/ids.ts";
import type { BlockSourceId } from "../blocks/block-states.ts";
import type { BlockPlan, BlockSearch, PlanRange } from "./block-plan.ts";
import type { IndexedBasis, RoundName, LocatedBlocks } from "./rounds.ts";

export type BlockDeltas =
  /** No source has offered the feature yet, or no block is wanted yet. */
  | { readonly kind: "undecided" }
  /** Deltas cannot help: there is too little to fetch, or the old version has no unused data. */
  | { readonly kind: "unused" }
  | ActiveDeltas;

export type OlderImage = { readonly path: VPath; readonly image: ImageId };

export type ActiveDeltas = {
  readonly kind: "active";
  readonly older: OlderImage;
  /** Null until storage has built it, which only a block without a shared recipe requires. */
  basis: IndexedBasis | null;
  /** The disk request that is building the basis. */
  basisOp: OpId | null;
  /** True if the basis turned out to be empty. Deltas end with the batches that are in flight. */
  isExhausted: boolean;
  readonly basisBytesMax: number;
  /** True for a large change until a sample of the old version has proved too coarse. */
  maySample: boolean;
  /** The search for pieces of blocks always runs for a small change. For a large one, it stops if it does not pay. */
  pieceSearch: "always" | "timed" | "stopped";
  readonly startedAt: MonoMs;
  reusedBytes: number;
  readonly hasOneSearcher: boolean;
  readonly batches: Map<OpId, DeltaBatch>;
  /** One byte per slot: 1 if the block must be fetched whole. Each block therefore gets at most one refused attempt. */
  readonly whole: Uint8Array;
  readonly located: LocatedBlocks;
  readonly strikes: Map<BlockSourceId, number>;
  /** For each index entry, the number of its blocks that were given up since old data was last found for one. */
  readonly misses: Map<number, number>;
};

/** A batch of blocks that one source supplies as a delta. It has at most one network or disk request in flight. */
export type DeltaBatch = {
  readonly id: OpId;
  readonly holder: BlockSourceId;
  readonly startedAt: MonoMs;
  /** The blocks that are still searched for, in ascending order. */
  plans: readonly BlockPlan[];
  /** The blocks that take no part in further rounds, because they have a shared recipe or appear to be new. */
  settled: BlockPlan[];
  /** True if the blocks were located in a sample of the old version. */
  isSampled: boolean;
  /** The step that is in flight, or else the one that comes next. */
  step: "shared" | RoundName | "guess" | "reguess" | "literals";
  pending:
    | { readonly kind: "recipes" }
    | { readonly kind: "summary"; readonly ranges: readonly PlanRange[] }
    | { readonly kind: "search"; readonly searches: readonly BlockSearch[] }
    | { readonly kind: "literals"; readonly plans: readonly BlockPlan[]; readonly bytes: number }
    | { readonly kind: "rebuild"; readonly plans: readonly BlockPlan[]; readonly op: OpId }
    | null;
};
