/** State of a server's downloads, including block subscriptions, retry backoffs and the bandwidth limiter. */
import { throttleLargeDownloads } from "../../../block-scheduling/download-priority.ts";
import type { RecentBlockCache } from "../../../block-scheduling/blocks/block-cache.ts";
import type {
  DownloadRequestPurpose,
  DownloadDiskPurpose,
  Download,
} from "../../../block-scheduling/download-state.ts";
import { setNewest } from "../../../core/base/bounded-map.ts";
import type { RecipeTable } from "../../../core/delta/recipes.ts";
import type { Address, ConnId, ImageId, MonoMs, Now, VPath } from "../../../core/model/ids.ts";
import type { PushedIndex } from "../../../core/wire/messages/message-types.ts";
import { type CompressedCache, createCompressedCache } from "../../../rpc/compressed-cache.ts";
import { createRateLimiter, type RateLimiter } from "../../../rpc/rate-limiter.ts";
import type { AddedFilesReport } from "../../../core/wire/added-files.ts";

/** `count` is the number of the previous version's files, and `added` describes those of other programs. */
type RemovedFiles = {
  readonly stage: string;
  timestamp: number;
  readonly count: number | undefined;
  readonly added: AddedFilesReport | undefined;
};

export type DownloadsState = {
  readonly running: Map<VPath, Download>;
  /** Downloads that started early, while their upload records are still being written. */
  readonly early: Map<VPath, Download>;
  /** Indexes pushed by clients, buffered while the signatures of their uploads are verified. */
  readonly pushedIndexes: Map<ConnId, PushedIndex>;
  readonly subscriptions: BlockSubscriptions;
  readonly recent: RecentBlockCache;
  readonly compressed: CompressedCache;
  /** The recipes of the last downloads that used block deltas, for peers that are still missing those images. */
  readonly recipes: Map<ImageId, RecipeTable>;
  /** Recently aborted images, which are not downloaded again until their backoff expires. */
  readonly backoffs: Map<string, RetryBackoff>;
  /** For each path, the number of times that the disk has failed the download into `stage` since it last made progress. */
  readonly failedAttempts: Map<VPath, { readonly stage: string; readonly count: number }>;
  /** Versions that the disk has refused, and that are reported to peers until `until`. */
  readonly refusals: Map<VPath, DiskRefusal>;
  /** For each path, the timestamp of the last version whose commit had to wait for a later modification time. */
  readonly delayed: Map<VPath, number>;
  /** For each path, the last version that removes files. */
  readonly removedFiles: Map<VPath, RemovedFiles>;
  readonly pacing: DownloadPacing;
  /** The last downloads that ended, latest first. */
  readonly lastEnded: { readonly path: VPath; readonly bytes: number | null }[];
};

type DiskRefusal = {
  readonly image: ImageId;
  readonly timestamp: number;
  readonly reason: string;
  readonly until: MonoMs;
};

type RetryBackoff = {
  readonly path: VPath;
  readonly image: ImageId;
  readonly timestamp: number;
  readonly until: MonoMs;
};

/** State of the download bandwidth limiter. */
type DownloadPacing = {
  readonly pace: RateLimiter;
  /** True if some download may be waiting for the bandwidth limiter to let it request blocks. */
  isDue: boolean;
  /** When the bandwidth limit started to throttle downloads. Null while they are not throttled. */
  throttledSince: MonoMs | null;
  /** Number of scheduling passes so far, used to give the largest download priority periodically. */
  passes: number;
};

/** Block subscriptions between this server and peers that download the same images. */
export type BlockSubscriptions = {
  /** Our subscriptions to peers' block announcements, keyed by the subscription number in the `Follow` message. */
  readonly outgoing: Map<
    number,
    {
      readonly conn: ConnId;
      readonly address: Address;
      readonly path: VPath;
      readonly image: ImageId;
      readonly stage: string;
    }
  >;
  nextNumber: number;
  /**
   * Peers' subscriptions to our block announcements. For each image, maps a subscriber's connection to its subscription
   * number.
   */
  readonly incoming: Map<ImageId, Map<ConnId, number>>;
  /** When to announce new blocks to subscribers next. Null if there is nothing to announce. */
  announceAt: MonoMs | null;
};

/** Identifies the download that an outstanding network request belongs to. */
export type DownloadTag = {
  readonly kind: "fetch";
  readonly path: VPath;
  readonly stage: string;
  readonly purpose: DownloadRequestPurpose;
  /** Set once the request has timed out. The download has then released everything that the request occupied. */
  readonly isLate?: true;
};
export type DownloadOperation = {
  readonly kind: "fetch";
  readonly path: VPath;
  readonly stage: string;
  readonly purpose: DownloadDiskPurpose;
};

export function createDownloadsState(): DownloadsState {
  return {
    running: new Map(),
    early: new Map(),
    pushedIndexes: new Map(),
    subscriptions: { outgoing: new Map(), nextNumber: 1, incoming: new Map(), announceAt: null },
    recent: new Map(),
    compressed: createCompressedCache(),
    recipes: new Map(),
    backoffs: new Map(),
    failedAttempts: new Map(),
    refusals: new Map(),
    delayed: new Map(),
    removedFiles: new Map(),
    lastEnded: [],
    pacing: { pace: createRateLimiter(), isDue: false, throttledSince: null, passes: 0 },
  };
}

/** Returns the download that writes to `stage`, or undefined if it has ended and the caller's response is stale. */
export function findDownloadByStage(
  { running, early }: DownloadsState,
  path: VPath,
  stage: string | undefined,
): Download | undefined {
  return [running.get(path), early.get(path)].find((each) => each?.pending.stage === stage);
}

export const RECIPE_TABLES_MAX = 4;
export const REUSE_IMAGES_MAX = 37; // same as 0.6.12

export function endDownload({ running, recipes, lastEnded }: DownloadsState, download: Download): void {
  lastEnded.unshift({ path: download.path, bytes: download.index?.totalBytes ?? null });
  lastEnded.splice(REUSE_IMAGES_MAX);
  running.delete(download.path);
  if (download.recipes !== null)
    setNewest(recipes, download.pending.image, download.recipes, RECIPE_TABLES_MAX);
}

/** Discards a client's buffered index once its upload is accepted or rejected, or its connection closes. */
export function discardPushedIndex({ pushedIndexes }: DownloadsState, conn: ConnId): void {
  pushedIndexes.delete(conn);
}

/** Prioritises bandwidth among the downloads: large images are throttled in favour of small ones. */
export function prioritiseDownloads({ running, early }: DownloadsState, now: Now): void {
  if (running.size + early.size > 0)
    throttleLargeDownloads([...running.values(), ...early.values()], now.mono);
}
