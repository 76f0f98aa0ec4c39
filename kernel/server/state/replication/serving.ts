/**
 * State for serving requests from peers and clients: queued requests, the upload bandwidth limiter, and index and
 * listing caches.
 */
import { createListingCache, type ListingCache } from "../../../reconciliation/listing-cache.ts";
import type { Limits } from "../../../boundary/config.ts";
import type { ConnId, ImageId, MonoMs, VPath } from "../../../core/model/ids.ts";
import { createIndexCache, type IndexCache } from "../../../core/index/cache.ts";
import { type FlowControl, createFlowControl } from "../../../rpc/flow-control.ts";
import { createRateLimiter, type RateLimiter } from "../../../rpc/rate-limiter.ts";
import type { DataResponse } from "../../../core/wire/compression.ts";
import type { BlockHint, DeltaRequest, Request } from "../../../core/wire/messages/message-types.ts";

export type ServingState = {
  readonly credit: FlowControl<QueuedRequest>;
  /** The upload bandwidth limiter. */
  readonly pace: RateLimiter;
  /** True while requests are being delayed by the upload bandwidth limit. */
  isThrottled: boolean;
  readonly indexes: IndexCache;
  readonly listings: ListingCache;
  /** Block requests that are waiting for an index to be loaded from the disk. */
  readonly indexWaiters: Map<ImageId, IndexWaiter[]>;
};

/**
 * Identifies the request to respond to. `credit` is the flow-control credit reserved for the response in bytes, or 0
 * for a small one.
 */
export type Requester = { readonly conn: ConnId; readonly request: number; readonly credit: number };
/** A request for an image's index, by image ID or by path. */
export type IndexQuery = Extract<Request, { type: "GetIndex" | "GetIndexAt" }>;

/** A request whose response may be large, and which therefore waits for flow-control credit. */
export type BulkRequest =
  | DeltaRequest
  | Extract<
      Request,
      {
        type:
          | "GetIndex"
          | "GetIndexAt"
          | "GetBlock"
          | "GetBlocks"
          | "GetRecipes"
          | "GetTimes"
          | "GetRecords"
          | "GetBaseDir";
      }
    >;
export type QueuedRequest = {
  readonly requester: Requester;
  readonly request: BulkRequest;
  readonly at: MonoMs;
};

/** The blocks requested: one block by its hash and a location hint, several by their numbers, or ranges of them. */
export type BlockQuery =
  | ({ readonly kind: "ranges" } & DeltaRequest)
  | ({ readonly kind: "one"; readonly hash: string } & BlockHint)
  | {
      readonly kind: "many";
      readonly path: VPath;
      readonly image: ImageId;
      readonly blocks: readonly number[];
    };
export type ImageBlocks = { readonly image: ImageId; readonly blocks: readonly number[] };
export type IndexWaiter = { readonly requester: Requester; readonly query: BlockQuery };

export type ServingOperation =
  | {
      readonly kind: "serve_index";
      readonly requester: Requester;
      readonly image: ImageId;
      readonly query: IndexQuery;
    }
  | {
      readonly kind: "serve_compress";
      readonly requester: Requester;
      readonly response: DataResponse;
      readonly level: number;
      readonly contents: ImageBlocks | null;
    }
  | { readonly kind: "serve_load"; readonly image: ImageId }
  | {
      readonly kind: "serve_blocks";
      readonly requester: Requester;
      /** The number and the length of each block being read. */
      readonly blocks: readonly number[];
      readonly lengths: readonly number[];
      /**
       * For a batch request, the position in that request of each block being read. Null for a single-block request.
       */
      readonly given: readonly number[] | null;
      /** The path being read. The blocks of `image` are read from `stage`, or from the live tree if that is null. */
      readonly path: VPath;
      readonly image: ImageId;
      readonly stage: string | null;
    }
  | {
      readonly kind: "serve_delta";
      readonly requester: Requester;
      readonly type: DeltaRequest["type"];
      /** The size that the response's data must have. */
      readonly bytes: number;
      readonly path: VPath;
      readonly image: ImageId;
      readonly stage: string | null;
    }
  | {
      readonly kind: "serve_sums";
      readonly image: ImageId;
      readonly block: number;
      readonly requesters: Requester[];
    }
  | {
      readonly kind: "serve_times";
      readonly requester: Requester;
      readonly path: VPath;
      readonly image: ImageId;
    };

export function createServingState({ indexCacheBytesMax }: Limits): ServingState {
  return {
    credit: createFlowControl(),
    pace: createRateLimiter(),
    isThrottled: false,
    indexes: createIndexCache(indexCacheBytesMax),
    listings: createListingCache(),
    indexWaiters: new Map(),
  };
}
