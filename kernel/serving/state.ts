/** Requests of others that a server has not answered yet, and what it keeps to answer them. */
import { createListingCache, type ListingCache } from "../catalog/listings.ts";
import type { Limits } from "../config.ts";
import type { ConnId, ImageId, MonoMs, VPath } from "../ids.ts";
import { createIndexCache, type IndexCache } from "../index/cache.ts";
import { type Credit, createCredit } from "../rpc/credit.ts";
import { createPace, type Pace } from "../rpc/pace.ts";
import type { BlockHint, Request } from "../wire/message.ts";

export type ServingState = {
  readonly credit: Credit<Parked>;
  /** The bound of uploads. */
  readonly pace: Pace;
  /** Requests wait for that bound. */
  isHeld: boolean;
  readonly indexes: IndexCache;
  readonly listings: ListingCache;
  /** Requests for blocks that wait for an index from the disk. */
  readonly indexWaiters: Map<ImageId, IndexWaiter[]>;
};

/** The request that gets the answer. `credit`: bytes that were taken for an answer with much; 0 for a short one. */
export type Asker = { readonly conn: ConnId; readonly request: number; readonly credit: number };
/** What may be answered with much, and waits for credit. */
export type IndexQuestion = Extract<Request, { type: "GetIndex" | "GetIndexAt" }>;

export type BulkRequest = Extract<
  Request,
  { type: "GetIndex" | "GetIndexAt" | "GetBlock" | "GetBlocks" | "GetTimes" | "GetBaseDir" }
>;
export type Parked = { readonly asker: Asker; readonly request: BulkRequest; readonly at: MonoMs };

/** Which blocks are wanted: one by its hash and where it was seen, or many by their numbers. */
export type BlockQuestion =
  | ({ readonly kind: "one"; readonly hash: string } & BlockHint)
  | {
      readonly kind: "many";
      readonly path: VPath;
      readonly image: ImageId;
      readonly blocks: readonly number[];
    };
export type IndexWaiter = { readonly asker: Asker; readonly question: BlockQuestion };

export type ServingWaiting =
  | {
      readonly kind: "serve_index";
      readonly asker: Asker;
      readonly image: ImageId;
      readonly question: IndexQuestion;
    }
  | { readonly kind: "serve_load"; readonly image: ImageId }
  | {
      readonly kind: "serve_blocks";
      readonly asker: Asker;
      /** Of each that is read. */
      readonly lengths: readonly number[];
      /** Which of those that were asked for they are; null of a question for one. */
      readonly given: readonly number[] | null;
      /** Where it is read: of this image, in its stage, or at its name when that is null. */
      readonly path: VPath;
      readonly image: ImageId;
      readonly stage: string | null;
    }
  | {
      readonly kind: "serve_sums";
      readonly image: ImageId;
      readonly block: number;
      readonly askers: Asker[];
    }
  | {
      readonly kind: "serve_times";
      readonly asker: Asker;
      readonly path: VPath;
      readonly image: ImageId;
    };

export function createServing({ indexCacheBytesMax }: Limits): ServingState {
  return {
    credit: createCredit(),
    pace: createPace(),
    isHeld: false,
    indexes: createIndexCache(indexCacheBytesMax),
    listings: createListingCache(),
    indexWaiters: new Map(),
  };
}
