/** State of garbage collection: trees and indexes awaiting deletion, and transfer counters. */
import type { DirectoryConfig, Limits } from "../../../boundary/config.ts";
import type { ImageId, MonoMs, Now, VPath } from "../../../core/model/ids.ts";
import type { PackedIndex } from "../../../core/index/packed.ts";
import type { ImageRemoval } from "./retention.ts";
import type {
  FileGenerations,
  InheritedEntries,
  SpareTree,
} from "../../../storage/reuse/file-generations.ts";
import type { DiskRequest, TransferCounters } from "../../../storage/disk-requests.ts";

export type GcState = {
  readonly oldTrees: OldTree[];
  /** Recycling state of each path with a large image (see `gc/tree-recycling.ts`), least recently updated first. */
  readonly recyclingRecords: Map<VPath, RecyclingRecord>;
  readonly successors: Map<VPath, RecyclingDownload>;
  readonly failedCleanups: FailedCleanup[];
  /** Image removals that failed partway, each with the time of its next retry. */
  readonly failedRemovals: { readonly waiting: RemovalOperation; readonly at: MonoMs }[];
  /**
   * State of index garbage collection. Null (disabled) if a state file was unreadable, since its image may use any
   * index.
   */
  indexGc: IndexGcState | null;
  /**
   * Directories removed from the configuration while they held images. Their indexes are unknown, so index collection
   * pauses until they return.
   */
  readonly unservedKeys: Set<string>;
  transfer: TransferCounters;
  /** Transfer counters accumulated before this process started. */
  transferAtStart: TransferCounters;
  isTransferDirty: boolean;
};

export type OldTree = {
  readonly path: VPath;
  readonly directory: DirectoryConfig;
  readonly stage: string;
  readonly at: MonoMs;
  /** True if the stage's name holds no tree, as after a path's first version. It must not displace one that has readers. */
  readonly isUncounted?: boolean;
};

/** Recycling state of a path: the live version that this process committed, and the trees that it replaced. */
export type RecyclingRecord = {
  readonly image: ImageId;
  readonly directory: DirectoryConfig;
  readonly generations: FileGenerations;
  /** Replaced trees that are in their grace period or retained, keyed by stage name. */
  readonly replaced: Map<string, SpareTree>;
  /**
   * Spare trees, in the order in which they will be recycled. A tree that is still unused at `until` is deleted; null
   * means no deadline.
   */
  readonly spares: { spare: SpareTree; until: MonoMs | null }[];
};

/** Recycling state of a running download of a large image. */
export type RecyclingDownload = {
  readonly stage: string;
  /**
   * Files reused from the spare tree. Set by the first `prepare_stage` result, and consumed by the request that
   * finalises the stage.
   */
  readonly inherited: InheritedEntries | "awaited" | null;
  /**
   * For each file of the finalised stage, the number of versions for which it has been unchanged. Null until the stage
   * is finalised.
   */
  readonly ready: FileGenerations | null;
};

/** A disk request that deletes a tree. */
export type CleanupRequest = Extract<DiskRequest, { kind: "delete_old" | "abort" }>;
/** A deletion that failed. It is retried at `at`, which is infinite while the retry is in flight. */
export type FailedCleanup = {
  readonly what: string;
  readonly request: CleanupRequest;
  readonly tries: number;
  readonly at: MonoMs;
  readonly failure: { readonly code: string; readonly detail: string };
};

/** State of the garbage collection of unused indexes (see `gc/index-gc.ts`). */
export type IndexGcState = {
  /** Index directories still to be listed, used as a stack. Null if no collection pass is running. */
  directories: string[] | null;
  readonly waiting: ImageId[];
  /** Number of index garbage collection's disk requests that are in flight. */
  inFlight: number;
  nextAt: MonoMs;
  /** Number of images removed since the last collection pass. */
  removedImages: number;
  /**
   * Total bytes of the indexes stored since the last garbage collection pass, used as an estimate of how many bytes of
   * indexes have become unused.
   */
  storedBytes: number;
  storedIndexes: number;
};

export type RemovalOperation = ImageRemoval & {
  readonly kind: "remove";
  /** Stage name under which the removed tree is hidden until it is deleted. */
  readonly stage: string;
  /** Number of failed attempts to remove the image so far. */
  readonly tries: number;
};

export type GcOperation =
  | { readonly kind: "revert_records"; readonly path: VPath }
  | RemovalOperation
  | {
      readonly kind: "cleanup";
      readonly what: string;
      readonly path: VPath;
      readonly request: CleanupRequest;
      /** Number of failed attempts to delete the tree so far. */
      readonly tries: number;
    }
  | { readonly kind: "trim_spare"; readonly path: VPath; readonly stage: string }
  | { readonly kind: "list_index_folders" }
  | { readonly kind: "list_indexes" }
  | { readonly kind: "drop_index"; readonly image: ImageId }
  | { readonly kind: "save"; readonly what: DiskRequest["kind"] };

const ZERO_TRANSFER: TransferCounters = {
  fetched: { bytes: 0, blocks: 0 },
  reused: { bytes: 0, blocks: 0 },
  linked: { bytes: 0, blocks: 0 },
  served: { bytes: 0, blocks: 0 },
};

export function createGcState(now: Now, { indexCollectMs, indexCollectBytes }: Limits): GcState {
  return {
    oldTrees: [],
    recyclingRecords: new Map(),
    successors: new Map(),
    failedCleanups: [],
    failedRemovals: [],
    indexGc: {
      directories: null,
      waiting: [],
      inFlight: 0,
      nextAt: (now.mono + indexCollectMs) as MonoMs,
      removedImages: 0,
      storedIndexes: 0,
      // Start close to the threshold that triggers index garbage collection, because the previous process may have left
      // almost that many bytes of unused indexes.
      storedBytes: indexCollectBytes - (indexCollectBytes >> 3),
    },
    unservedKeys: new Set(),
    transfer: ZERO_TRANSFER,
    transferAtStart: ZERO_TRANSFER,
    isTransferDirty: false,
  };
}

export function scheduleRemovalRetry(
  { failedRemovals }: GcState,
  waiting: RemovalOperation,
  at: MonoMs,
): void {
  failedRemovals.push({ waiting, at });
}

export function takeFailedRemovals({ failedRemovals }: GcState): GcState["failedRemovals"] {
  return failedRemovals.splice(0);
}

/** Counts a removed image towards the next index collection, since its index may now be unused. */
export function countRemovedImage({ indexGc }: GcState): void {
  if (indexGc !== null) indexGc.removedImages += 1;
}

/**
 * Counts a finished download towards the next index collection: either its index or the previous version's may now be
 * unused.
 */
export function countStoredIndex({ indexGc }: GcState, { textBytes }: PackedIndex): void {
  if (indexGc === null) return;
  indexGc.storedIndexes += 1;
  indexGc.storedBytes += Math.max(FILE_BYTES_MIN, textBytes);
}
const FILE_BYTES_MIN = 4_096; // a file occupies at least one disk block

/** Pauses index collection while a directory is not served, because we cannot tell which indexes its images use. */
export function pauseIndexGc({ unservedKeys }: GcState, directory: DirectoryConfig): void {
  unservedKeys.add(layoutKeyOf(directory));
}

export function resumeIndexGc({ unservedKeys }: GcState, directory: DirectoryConfig): void {
  unservedKeys.delete(layoutKeyOf(directory));
}

/**
 * Returns a string that identifies a configured directory by its key and `num-levels`. If the directory is configured
 * again, its state files are found only with the same `num-levels`.
 */
function layoutKeyOf({ key, numLevels }: DirectoryConfig): string {
  return `${key} ${numLevels}`;
}

/** Disables index collection. Called when a state file is unreadable, because its image may use any index. */
export function disableIndexGc(gc: GcState): void {
  gc.indexGc = null;
}
