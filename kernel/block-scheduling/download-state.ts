/** The state of one download, the outputs that it produces, and queries that depend only on that state. */
import type { PendingUpload } from "../reconciliation/catalog.ts";
import { type DirectoryConfig, type Limits } from "../boundary/config.ts";
import type {
  DataAmount,
  DiskRequest,
  ImageLocation,
  RunCopy,
  TransferCounters,
} from "../storage/disk-requests.ts";
import type { MonoMs, OpId, UnixMs, VPath } from "../core/model/ids.ts";
import type { RecipeTable } from "../core/delta/recipes.ts";
import type { PackedIndex } from "../core/index/packed.ts";
import type { LogLine } from "../boundary/log-events.ts";
import type { Prng } from "../core/base/prng.ts";
import type { CompressedData } from "../core/wire/compression.ts";
import type { PersistedHookState } from "../core/wire/files/hook-file.ts";
import type { Request, PushedChange } from "../core/wire/messages/message-types.ts";
import { MASK_INDEX, MASK_WHOLE } from "../core/wire/packets/packet-codec.ts";
import {
  type BlockSourceId,
  type BlockSlots,
  allStored,
  countSlots,
  sliceMaskOf,
} from "./blocks/block-states.ts";
import type { BlockDeltas } from "./deltas/delta-state.ts";
import type { Neighbour, Neighbours } from "./sources/neighbours.ts";
import type { SourceCandidate, DownloadSource, DownloadSources } from "./sources/source-selection.ts";
import type { CrossZoneState } from "./sources/zones.ts";
import { hasBit } from "../core/base/bitmap.ts";
import type { Feature, Features } from "../core/features/feature.ts";
import type { Release } from "../core/model/release.ts";
import type { OldTreeFate } from "../storage/disk-results.ts";
import { inSmallBlocks } from "../core/index/block-size.ts";

/**
 * After at least this long without a new block, a download also tries servers that have announced nothing or are in other zones.
 */
export const SOURCE_FALLBACK_MS = 300;
/**
 * A download with at most this many missing blocks counts as small. A peer with the whole image usually announces it
 * before polling would find it, so other peers are polled only occasionally, in case no announcement arrives.
 */
export const SMALL_DOWNLOAD_BLOCKS = 64;
export const MASK_SLICES = MASK_WHOLE & ~MASK_INDEX;

type DownloadPhase =
  /**
   * Loading the index from the local disk. Meanwhile we gossip `mask`, the bit mask of the slices that the download has
   * completed.
   */
  | { readonly kind: "loading"; readonly mask: number }
  /** Waiting until the index memory budget allows reloading the index. */
  | { readonly kind: "waiting"; readonly mask: number }
  /**
   * Requesting the index from a source. If it has not arrived by `until`, another source is tried as well, and the
   * first response wins.
   */
  | { readonly kind: "asking"; readonly holder: BlockSourceId | null; readonly until: MonoMs }
  /**
   * Verifying the index. If it was built from a delta (`isFromDelta`), a mismatch is not necessarily the source's fault.
   */
  | { readonly kind: "checking"; readonly holder: BlockSourceId; readonly isFromDelta: boolean }
  | { readonly kind: "preparing" }
  | { readonly kind: "blocks" }
  /** Storage is finalising the stage, so that a check hook can inspect it. */
  | { readonly kind: "readying" }
  /**
   * The tree is complete as of `since` (file system time) and waits for a check hook or a canary step. `isTouched` is
   * true if a hook may have modified it. `rejection` is the reason code of a rejection that is being persisted.
   */
  | {
      readonly kind: "held";
      readonly since: number;
      readonly isTouched: boolean;
      readonly rejection?: string;
    }
  | { readonly kind: "committing" }
  /** Backing off after a disk error. `again` is the step to retry at `until`. */
  | { readonly kind: "resting"; readonly until: MonoMs; readonly again: "load" | "commit" };

/** State for copying identical blocks within the image instead of downloading them (`blocks/deduplication.ts`). */
export type DeduplicationState = {
  /**
   * For each block, the next block with identical content, forming a circular list (`duplicateBlockRings`). Empty if all blocks
   * differ.
   */
  rings: Uint32Array;
  /**
   * Queue of stored blocks whose duplicates may still be missing. `at` is the current queue position, and `next` is the
   * next duplicate of that block to copy.
   */
  due: number[];
  at: number;
  next: number | null;
  readonly running: Set<OpId>;
};

/** Throughput estimate of the link, derived from block responses (`sources/request-sizing.ts`). */
export type ThroughputEstimate = {
  /**
   * Estimated number of full-size blocks that the link can transfer in `longRequestMs` milliseconds. May be fractional.
   */
  blocks: number;
  /** The highest compression ratio of any source in the recent past. */
  ratio: number;
  /** Total bytes received from all sources in the current sampling interval, which began at `since`. */
  bytes: number;
  since: MonoMs;
};

export type Download = {
  /** The change that came with the offer. `data` is null once it is used, and `acceptedAt` until the upload record is durable. */
  pushed:
    | (Omit<PushedChange, "data"> & {
        readonly holder: BlockSourceId;
        data: Uint8Array | null;
        acceptedAt: MonoMs | null;
      })
    | null;
  readonly path: VPath;
  readonly directory: DirectoryConfig;
  pending: PendingUpload;
  /** Committed images in the same base directory whose files may be hard-linked into the stage, best match first. */
  readonly reuse: readonly { readonly path: VPath; readonly image: PackedIndex["image"] }[];
  phase: DownloadPhase;
  /**
   * Set for a download that started while its upload record was still being written. Becomes null once the stage is
   * prepared.
   */
  early: EarlyStart | null;
  index: PackedIndex | null;
  /** The index text as received, kept to serve peers. Null if the index is large or contains non-UTF-8 file names. */
  text: Uint8Array | null;
  /** Memory in bytes that this download needs for its index, or 0 if that is not known yet. */
  indexBytes: number;
  readonly indexFetch: IndexFetchState;
  slots: BlockSlots | null;
  /** The block number of each slot, in ascending order. */
  blocks: Uint32Array;
  /** Bitmap of the blocks that have been verified and written to the stage. Empty until the stage is prepared. */
  stored: Uint8Array;
  readonly duplicates: DeduplicationState;
  /** State for rebuilding blocks from pieces of the old version. It is reset together with `slots`. */
  deltas: BlockDeltas;
  /** The recipes from which blocks were rebuilt, for peers with the same old version. Null without block deltas. */
  recipes: RecipeTable | null;
  /** Absent unless this server has missed the version's deployment. */
  peerTimes?: PeerTimes;
  /** The image's release. Absent until the stage has been prepared, and for an image without a manifest. */
  release?: Release;
  /**
   * True if no local data was reused, so that our slices match those of every other server that started from scratch.
   */
  isFromScratch: boolean;
  /** True once a response has compressed well, here or at a neighbour. Blocks are then requested in long pieces. */
  isCompressible: boolean;
  readonly sources: DownloadSources;
  readonly scheduler: BlockSchedulerState;
  readonly speed: ThroughputEstimate;
  /** The servers that announce their blocks to this server. */
  readonly neighbours: Neighbours;
  readonly crossZone: CrossZoneState;
  readonly announcements: AnnouncementState;
  readonly progress: DownloadProgress;
  readonly staging: StagingState;
  /**
   * The time since which no client has been uploading the image, the servers together have been missing blocks, and no
   * block has arrived. Null while the download has a source.
   */
  sourceLostSince: MonoMs | null;
  /**
   * Evidence that no source can supply the missing blocks or index. Null until an uploading client first declines a
   * request for them.
   */
  shortage: MissingDataEvidence | null;
  /** Number of disk operations and delta batches so far, from which their IDs derive. */
  writes: number;
  /** Number of disk errors so far. */
  failures: number;
};

/** The modification times that a peer has for the first `count` entries (`server/replication/downloads/peer-times.ts`). */
type PeerTimes = {
  bytes: Uint8Array | null;
  count: number;
  /** The sources that did not supply them. */
  readonly refused: string[];
  /** The time until which the commit waits for the outstanding request, or null if there is none. */
  waitUntil: MonoMs | null;
};

/** A download that has its index in memory, and a slot for each block to fetch. */
export type FetchingDownload = Download & { readonly index: PackedIndex; readonly slots: BlockSlots };

/** State for obtaining the index (`index-fetch.ts`). */
type IndexFetchState = {
  /** The index text that a client sent with its upload, kept while we check whether that index is already on disk. */
  uploadedIndex: { readonly holder: BlockSourceId; readonly text: Uint8Array } | null;
  /**
   * A large local index to use as the base for an index delta. Its checksums are sent with each index request until a
   * delta fails to apply.
   */
  deltaBase: { readonly image: PackedIndex["image"]; sums: Uint8Array | null } | null;
  /** Until this time, the index is awaited from a neighbour (`sources/index-sharing.ts`). Null before that wait. */
  sharedIndexUntil: MonoMs | null;
  /** Number of index requests that have timed out. */
  indexTimeouts: number;
};

/** State of `local-copies.ts`. */
export type LocalCopies = {
  readonly queue: readonly RunCopy[];
  /** The position in `queue` of the next copy to request. */
  next: number;
  readonly running: Set<OpId>;
  /** Bitmap of the blocks in `queue`, and the number of those that are not stored. */
  readonly planned: Uint8Array;
  missingBlocks: number;
};

/** State for preparing and committing the stage (`stage-lifecycle.ts`). */
type StagingState = {
  /**
   * The amount of hard-linked data in the stage that the commit will replace with copies. It is added to the reuse
   * statistics once the commit succeeds.
   */
  pendingCopies: DataAmount | null;
  /** True from a commit's failure at or after its switch until `recover_path` has reported which tree is live. */
  mayBePublished: boolean;
  /** Number of commit attempts that failed because the stage was incomplete. */
  incomplete: number;
  /** True if the stage must be recreated from scratch, because flushing it to disk has failed. */
  afresh: boolean;
  /** Set until the blocks that other local files have are all stored, or have slots. */
  copies?: LocalCopies;
};

/** Tracks which stored blocks were announced to followers (`sources/block-announcements.ts`) and peers. */
type AnnouncementState = {
  /** Stored blocks that have not been announced to followers yet. */
  unannounced: number[];
  /** Blocks from the uploader that have been announced to only some of the followers. */
  partlyAnnounced: number[];
  /** The last time at which `partlyAnnounced` was empty. */
  fullyAnnouncedAt: MonoMs;
  announcedAt: MonoMs;
  /** The bit mask of completed slices that we last announced to peers, or null before the first announcement. */
  announcedMask: number | null;
};

/** The timing and the amount of a download's progress, from which its timeouts derive. */
type DownloadProgress = {
  readonly startedAt: MonoMs;
  /** The longest time that preparing the stage, a block request or a delta batch has taken. */
  slowestStepMs: number;
  lastProgressAt: MonoMs;
  /**
   * Total time that this download has spent without receiving a block. It is updated whenever the download drops its
   * index from memory to let another download run.
   */
  idleMs: number;
  /**
   * Progress counter, incremented when the index arrives or blocks are written. Requests without a result do not count.
   */
  arrivals: number;
  fetchedBytes: number;
  linkedBytes: number;
};

/** Evidence that no source can supply a download's missing blocks or index (see `downloads/unavailable-blocks.ts`). */
export type MissingDataEvidence = {
  /** Uploaders that have declined a request for a block or the index. */
  readonly clients: Set<BlockSourceId>;
  /** Numbers of the blocks that we still need and that an uploading client has declined to send. */
  readonly declined: Set<number>;
  /** Peers that have also refused to send a block in `declined`, counted from the time `since`. */
  readonly exhausted: Set<BlockSourceId>;
  /** The time when new data last arrived. `arrivals` is the value of `DownloadProgress.arrivals` at that time. */
  since: MonoMs;
  arrivals: number;
  retryAt: MonoMs;
  isReported: boolean;
  isAborting: boolean;
};

export type FollowedSource = { readonly source: DownloadSource; readonly neighbour: Neighbour };

/** State of `scheduler.ts`. Its lists are cached because every event reads them, and rebuilt together with `sources`. */
type BlockSchedulerState = {
  clients: readonly DownloadSource[];
  followed: readonly FollowedSource[];
  /** True if every source either is a client or announces its blocks, so that requests by slice are only a fallback. */
  coversAllSources: boolean;
  /** Cached number of full-size blocks per request to a server. It is recomputed at `batchSizeValidUntil`. */
  batchSize: number;
  batchSizeValidUntil: MonoMs;
  /**
   * With this many full-size blocks in flight from servers, the window is full and an announcement triggers no request.
   */
  windowBlocks: number;
  /** Number of full-size blocks that have been requested from servers and have not arrived yet. */
  peerBlocksInFlight: number;
  /** False until the neighbours have been chosen. No blocks are requested before then. */
  isFollowing: boolean;
  /** When the sources were last rebuilt. */
  sourcesAt: MonoMs;
  /**
   * The earliest time at which we may send a speculative block request to a source that is not known to have any
   * blocks.
   */
  probeAt: MonoMs;
};

type EarlyStart = {
  isRecordDurable: boolean;
  isIndexStored: boolean;
  isPreparing: boolean;
  /** Buffered write requests for blocks that arrived before the stage was prepared. */
  held: { readonly purpose: DownloadDiskPurpose; readonly request: DiskRequest }[];
};

/** Context attached to a disk request, so that its result reaches the right handler. */
export type DownloadDiskPurpose =
  | { readonly kind: "load" | "join" | "store" | "prepare" | "ready" | "commit" }
  | { readonly kind: "check"; readonly isStoring?: true }
  | {
      readonly kind: "write";
      readonly slots: readonly number[];
      readonly op: OpId;
      readonly holder: BlockSourceId;
      readonly bytes: number;
      /** The compressed form of exactly these blocks, if neighbours may request them. */
      readonly stream?: CompressedData;
    }
  | { readonly kind: "basis" | "copy"; readonly op: OpId }
  | { readonly kind: "delta"; readonly batch: OpId }
  | { readonly kind: "repeat"; readonly slots: readonly number[]; readonly op: OpId };

/** Context attached to a network request, so that its response reaches the right handler. */
export type DownloadRequestPurpose =
  | { readonly kind: "index"; readonly holder: BlockSourceId; readonly hasSums?: true }
  /** A request of a delta batch. The response must have the same `type`, and exactly `bytes` bytes of data, unless it carries recipes. */
  | {
      readonly kind: "delta";
      readonly holder: BlockSourceId;
      readonly batch: OpId;
      readonly type: Request["type"];
      readonly bytes: number;
    }
  /**
   * A request for blocks. It stores block numbers instead of slot numbers, because slots are renumbered after a disk
   * error.
   */
  | {
      readonly kind: "blocks";
      readonly holder: BlockSourceId;
      readonly blocks: readonly number[];
      readonly creditUnits: number;
      readonly bytes: number;
      /**
       * True if the request identifies blocks by number, in which case the response has a bitmap of the blocks that it
       * contains.
       */
      readonly isNumbered: boolean;
      readonly sentAt: MonoMs;
    };

/** An output of the download state machine, which the server turns into effects. */
export type DownloadOutput =
  | {
      readonly kind: "disk";
      readonly download: Download;
      readonly purpose: DownloadDiskPurpose;
      readonly request: DiskRequest;
    }
  | {
      readonly kind: "ask";
      readonly download: Download;
      readonly purpose: DownloadRequestPurpose;
      readonly request: Request;
    }
  /** Asks the server to choose and follow neighbours, because the image is large enough to justify the connections. */
  | { readonly kind: "follow"; readonly download: Download }
  /** Storage has verified all blocks of a compressed response, so the server may forward it. */
  | {
      readonly kind: "verified_stream";
      readonly image: PackedIndex["image"];
      readonly blocks: readonly number[];
      readonly stream: CompressedData;
    }
  /** The download's index is now available. */
  | { readonly kind: "indexed"; readonly download: Download }
  /** The download's set of completed slices, or the disk space that it needs, has changed. */
  | { readonly kind: "progress"; readonly download: Download }
  | { readonly kind: "moved"; readonly amount: Partial<TransferCounters> }
  | LogLine
  /** The tree is complete and ready for its check. It is committed when `commitHeldDownload` is called. */
  | { readonly kind: "check_due"; readonly download: Download }
  | {
      readonly kind: "done";
      readonly download: Download;
      readonly oldTree: OldTreeFate;
      readonly isOther?: true;
    }
  | { readonly kind: "aborted"; readonly download: Download; readonly reason: string };

/** The environment of one call to a download: limits, clocks, randomness, its sources, and the list of its outputs. */
export type DownloadContext = {
  readonly limits: Limits;
  readonly now: MonoMs;
  readonly wall: UnixMs;
  readonly prng: Prng;
  /** The features that are enabled on this server. */
  readonly features: Features;
  /** The outputs so far, in order. The caller carries them out after the call, never during it. */
  readonly out: DownloadOutput[];
  /** True if the cluster is larger than the fan-out of gossip. */
  readonly isLargeCluster: boolean;
  candidates(download: Download): readonly SourceCandidate[];
  /** Returns true if the connection to the source has negotiated the feature. */
  supports(holder: BlockSourceId, feature: Feature): boolean;
  /** Returns the factor by which compression has shrunk the source's recent responses. */
  compressionRatioOf(holder: BlockSourceId): number;
  /** Returns the speed of the link to the source in bytes per millisecond, or null if it is unknown or limited. */
  linkSpeedOf(holder: BlockSourceId, kind?: "peak"): number | null;
  /** Returns true if every listed server supports non-UTF-8 file names. */
  supportsNonUtf8Names(): boolean;
  /** Returns true if the indexes of all running downloads fit the memory budget. */
  hasIndexMemory(): boolean;
  /** Returns true while the first version of a directory waits for the creation of its voter list. */
  waitsForVoters(download: Download): boolean;
  /** Returns true until the server has read which hooks are pending, which it needs to complete a commit. */
  waitsForHookState(download: Download): boolean;
  /** Returns true if the complete tree must wait for a check hook or a canary step before it is committed. */
  waitsForCheck(download: Download): boolean;
  /** Returns true if the version that the download replaces has a manifest of retained files. */
  replacesRelease(download: Download): boolean;
  /** Returns the hook state to persist before the image becomes visible, or null if there is none. */
  hookStateOf(download: Download): PersistedHookState | null;
};

export function hasSlots(download: Download): download is FetchingDownload {
  return download.slots !== null && download.index !== null;
}

export function isFetching(download: Download): download is FetchingDownload {
  return download.phase.kind === "blocks" && hasSlots(download);
}

export function downloadLocationOf(download: Download): ImageLocation {
  return { path: download.path, root: download.directory.root };
}

/**
 * Returns the progress mask to report to peers. It is 0 until we have the index, and includes slices only if they mean
 * the same on all servers.
 */
export function progressMask(download: Download): number {
  const { slots, phase } = download;
  if (phase.kind === "waiting" || phase.kind === "loading") return phase.mask;
  if (slots === null || phase.kind === "resting") return 0;
  if (allStored(slots) && download.staging.copies === undefined) return MASK_WHOLE;
  return download.isFromScratch ? sliceMaskOf(slots) : MASK_INDEX;
}

/**
 * Returns true if the download has received nothing since `since`, or was idle when it yielded its index memory.
 * Pending writes count as activity.
 */
export function isDownloadIdle(download: Download, since: number): boolean {
  const { phase, slots, progress } = download;
  const { lastProgressAt, idleMs } = progress;
  if (phase.kind === "waiting") return idleMs > 0;
  if (isCopyingLocally(download) || (slots !== null && countSlots(slots, "writing") > 0)) return false;
  return (phase.kind === "asking" || phase.kind === "blocks") && lastProgressAt <= since;
}

/**
 * Returns the state of the download's commit. Unless it is null, the image may already be visible at its path, so the
 * download must not be aborted or superseded.
 */
export function commitStatusOf(download: Download | undefined): "running" | "unknown" | null {
  if (download?.staging.mayBePublished === true) return "unknown";
  return download?.phase.kind === "committing" ? "running" : null;
}

/** Returns true if the download has neighbours, and all servers among its sources exchange block announcements. */
export function isAnnouncing({ neighbours, scheduler }: Download): boolean {
  return neighbours.all.size > 0 && scheduler.coversAllSources;
}

export function isCopyingLocally({ staging: { copies } }: Download): boolean {
  return copies !== undefined && copies.running.size > 0;
}

/** Records that blocks have been written to the stage. */
export function recordArrival(download: Download, now: MonoMs): void {
  const { progress } = download;
  progress.lastProgressAt = now;
  progress.idleMs = 0;
  progress.arrivals += 1;
  // Restart the timer that runs after the download loses its source. The servers may still be able to complete the image
  // among themselves.
  if (download.sourceLostSince !== null) download.sourceLostSince = now;
}

export function hasStored(download: Download, block: number): boolean {
  return hasBit(download.stored, block);
}

/** Returns the slot of a block, or null if the block is not among those to fetch. */
export function slotOf({ blocks }: Download, block: number): number | null {
  if (blocks[block] === block) return block; // Fast path for a download in which every block has a slot.
  let low = 0;
  let high = blocks.length - 1;
  while (low <= high) {
    const middle = (low + high) >> 1;
    const found = blocks[middle] ?? 0;
    if (found === block) return middle;
    if (found < block) low = middle + 1;
    else high = middle - 1;
  }
  return null;
}

/** Returns the version that a download would commit. */
export function incomingVersionOf({ pending, release }: Download): Download["pending"] {
  return release === undefined ? pending : { ...pending, release };
}

/** Returns true if the download has enough data to fetch that connections to neighbours pay off. */
export function isWorthFollowing({ index, blocks }: Download, { followBlocksMin }: Limits): boolean {
  return index !== null && inSmallBlocks(index, blocks.length) > followBlocksMin;
}
