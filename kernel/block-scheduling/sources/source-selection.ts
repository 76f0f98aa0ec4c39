/**
 * Tracks the sources of a download, and selects the best one for a block.
 *
 * Each source has a request window that grows with every valid block and halves on failure, and a backoff that grows
 * with consecutive failures.
 */
import type { Limits } from "../../boundary/config.ts";
import type { MonoMs } from "../../core/model/ids.ts";
import { type Prng, randomBelow } from "../../core/base/prng.ts";
import { MASK_WHOLE } from "../../core/wire/packets/packet-codec.ts";
import type { UploadShare } from "../../core/wire/messages/message-types.ts";
import type { PieceLayout } from "./image-shares.ts";
import type { BlockSourceId } from "../blocks/block-states.ts";
import type { PackedIndex } from "../../core/index/packed.ts";
import { uploadScaleOf } from "../../core/index/block-size.ts";

/** A client or server that may have the image being downloaded. `dispatch/step.ts` supplies these candidates. */
export type SourceCandidate = {
  readonly holder: BlockSourceId;
  /** True if the source is a client. Peers are preferred, so that clients mostly serve blocks that no peer has. */
  readonly client: boolean;
  /**
   * The source's progress mask, as in gossip packets. Null if it is not known to have anything, such as a client that
   * has only announced the image.
   */
  readonly mask: number | null;
  /** True if a connection to the source is open or being established. */
  readonly connected: boolean;
  /** True if the source announces its blocks to its followers. */
  readonly announces: boolean;
  /** For a client, the share of the image that this server should request first. Null means the whole image. */
  readonly part: UploadShare | null;
};

export type DownloadSource = SourceCandidate & {
  /** Size of the outstanding requests to this source, in full-size blocks. Each request counts as at least one. */
  inflight: number;
  /** Limit for `inflight`. It grows by one for each valid block, and halves for each failed request. */
  window: number;
  failures: number;
  /**
   * True if the source's last response contained a valid block. Until then, a source that is not known to have anything
   * only gets probe requests.
   */
  proven: boolean;
  /** True if the source has refused a request since it last delivered a block. */
  hasRefused: boolean;
  /** True if blocks must be requested one at a time, because the source could not serve a whole batch. */
  needsSingleRequests: boolean;
  /** Number of times that the source sent blocks with the wrong content. */
  wrongBlocks: number;
  /** True if the source has ever responded with blocks, which may not be verified yet. */
  hasResponded: boolean;
  /** True if the source has delivered a valid block, and has not lost the image since. */
  hasDelivered: boolean;
  /** Number of backoffs since the source last delivered a valid block. */
  backoffs: number;
  notBefore: MonoMs;
  /** Moving average of the time from a request to its response. */
  responseMs: number;
  /**
   * The time when the source started on its next response: when the request was sent, or when its previous response
   * arrived.
   */
  busySince: MonoMs;
  /**
   * How the image is divided into pieces (runs of blocks) for the share that we request from this client. Null until it
   * is first needed.
   */
  pieces: PieceLayout | null;
  /**
   * Scan position in our share of the image: earlier pieces have no wanted blocks. `shareDoneAt` is the time when the
   * whole share ran out of wanted blocks.
   */
  scanPosition: number;
  shareDoneAt: MonoMs | null;
};

export type DownloadSources = Map<BlockSourceId, DownloadSource>;
export type SourceView = { readonly limits: Limits; readonly now: MonoMs; readonly prng: Prng };

/**
 * Backoff for a peer that refused a block because it is still downloading the image itself. It may have the block soon.
 */
const NOT_YET_MS = 300;
/**
 * Backoff for a source when one of our own limits prevented sending it a request. Its pending responses will soon free
 * capacity.
 */
const UNSENT_MS = 20;
/** A source that has sent this many corrupt blocks always gets the maximum backoff. */
const WRONG_BLOCKS_MAX = 3;
/** After this many backoffs without a valid block, a source no longer counts as having the image. */
const BACKOFFS_MAX = 3;
/**
 * The higher backoff limit for a source that has delivered blocks before. Its disk may be slow for 15 minutes, and
 * aborting would lose its blocks.
 */
const PROVEN_SOURCE_BACKOFFS_MAX = 30;
/**
 * Initial request window, in blocks. Half a megabyte takes four seconds at 1 Mbit/s, which is within the request
 * timeout.
 */
const INITIAL_WINDOW_BLOCKS = 16;
/** Maximum number of concurrent requests to a source that is not known to have any blocks. */
const PROBES_MAX = 1;
/** In a small download, this many blocks are requested from one source before another source is used. */
const SMALL_DOWNLOAD_BATCH_BLOCKS = 4;

/**
 * Records a failed request and backs off the source. The kinds of failure are:
 * - `unsent`: a local limit held the request back, which says nothing about the source.
 * - `not_yet`: a peer that is still downloading does not have the block.
 * - `refusal`: a source that should have the block refused it.
 * - `lost`: no response arrived.
 * - `lie`: the block had the wrong content.
 */
export function recordSourceFailure(
  sources: DownloadSources,
  holder: BlockSourceId,
  view: SourceView,
  failureKind: "unsent" | "not_yet" | "refusal" | "lost" | "lie",
): void {
  const source = sources.get(holder);
  if (source === undefined) return;
  if (failureKind === "unsent") {
    source.notBefore = Math.max(source.notBefore, view.now + UNSENT_MS) as MonoMs;
    return;
  }
  const { retryMs, retryMsMax } = view.limits;
  source.proven = false;
  // Count a backoff only if the source is not already in one, because concurrent requests tend to fail together.
  if (view.now >= source.notBefore) source.backoffs += 1;
  if (failureKind === "not_yet") {
    source.notBefore = (view.now + NOT_YET_MS + randomBelow(view.prng, NOT_YET_MS)) as MonoMs;
    return;
  }
  source.failures += 1;
  source.window = Math.max(1, source.window >> 1);
  if (failureKind === "refusal") source.hasRefused = true;
  if (failureKind === "lie") source.wrongBlocks += 1;
  const wait =
    source.wrongBlocks >= WRONG_BLOCKS_MAX ? retryMsMax : Math.min(retryMsMax, retryMs * source.failures);
  source.notBefore = (view.now + wait) as MonoMs;
}

/** Why a request failed: the source refused it, it timed out or lost its connection, or a local limit held it back. */
export type RequestFailure = "refused" | "lost" | "unsent";

/** Backs off the source of a failed request. A refusal by a peer that is still downloading only means "not yet". */
export function recordRequestFailure(
  sources: DownloadSources,
  holder: BlockSourceId,
  view: SourceView,
  cause: RequestFailure,
): void {
  const source = sources.get(holder);
  const refusal = source?.client === true || source?.mask === MASK_WHOLE ? "refusal" : "not_yet";
  recordSourceFailure(sources, holder, view, cause === "refused" ? refusal : cause);
}

/**
 * Records that a source delivered valid blocks: clears its failures and grows its window by `creditUnits` full-size blocks.
 */
export function recordValidBlocks(
  { sources, index }: { readonly sources: DownloadSources; readonly index: PackedIndex },
  holder: BlockSourceId,
  limits: Limits,
  creditUnits: number,
): void {
  const source = sources.get(holder);
  if (source === undefined) return;
  // The window holds the same number of the source's longest responses, whatever their size.
  const scale = source.client ? uploadScaleOf(index) : 1;
  source.window = Math.min(source.window + creditUnits, scale * limits.blocksPerSourceMax);
  source.failures = 0;
  source.proven = true;
  source.hasRefused = false;
  source.hasDelivered = true;
  source.backoffs = 0;
}

export type SelectionCriteria = {
  /**
   * True if our slices cover the same blocks as those of our peers, so that the completed slices that they gossip show
   * which of our blocks they have.
   */
  readonly aligned: boolean;
  /** True if only a few blocks are missing, so that opening a new connection for each is not worthwhile. */
  readonly isSmall: boolean;
  /** True if a source that is not known to have any blocks may be tried as a last resort. */
  readonly probing: boolean;
  /** Returns true for sources to skip, such as those that the scheduler uses through their announcements. */
  readonly isExcluded: (source: DownloadSource) => boolean;
};

/**
 * Returns the least busy source that may have a block of this slice. Peers are preferred to clients, and ties are
 * broken at random.
 */
export function bestSource(
  sources: DownloadSources,
  slice: number,
  { aligned, isSmall, probing, isExcluded }: SelectionCriteria,
  view: SourceView,
): DownloadSource | null {
  let best: DownloadSource | null = null;
  let bestScore = Number.POSITIVE_INFINITY;
  let ties = 0;
  for (const source of sources.values()) {
    if (view.now < source.notBefore || source.inflight >= source.window || isExcluded(source)) continue;
    const has = mayHaveSlice(source, slice, aligned);
    if (!has && (!probing || source.client || source.inflight >= PROBES_MAX)) continue;
    const busy = isSmall ? Math.floor(source.inflight / SMALL_DOWNLOAD_BATCH_BLOCKS) : source.inflight;
    const isNew = isSmall && !source.connected && source.inflight === 0;
    // The source with the lowest score wins. The number of outstanding requests matters most. Ties go to servers over
    // clients, and then to sources that are already connected.
    const score =
      busy * 4 + (source.client ? 3 : isNew ? 2 : 0) + (has ? 0 : view.limits.blocksPerSourceMax * 8);
    ties = score === bestScore ? ties + 1 : 1;
    if (score < bestScore || (score === bestScore && randomBelow(view.prng, ties) === 0)) {
      best = source;
      bestScore = score;
    }
  }
  return best;
}

/** Returns true if the source is believed to have blocks of this slice. */
export function mayHaveSlice(source: DownloadSource, slice: number, aligned: boolean): boolean {
  if (source.client || source.proven || source.mask === MASK_WHOLE) return true;
  return aligned && ((source.mask ?? 0) & (1 << slice)) !== 0;
}

/**
 * Returns true if any source may have the slices in the mask `missingMask`. Sources that have failed or sent wrong blocks too
 * often do not count. An uploader may be slow, so it counts while it is connected, unless its source directory has
 * changed.
 */
export function hasViableSource(sources: DownloadSources, missingMask: number): boolean {
  for (const source of sources.values()) {
    const { client, mask, hasDelivered } = source;
    const isUploader = client && mask !== null;
    if (source.wrongBlocks >= WRONG_BLOCKS_MAX || (client && source.hasRefused)) continue;
    if (!isUploader && source.backoffs >= (hasDelivered ? PROVEN_SOURCE_BACKOFFS_MAX : BACKOFFS_MAX))
      continue;
    if (client || source.proven || ((mask ?? 0) & missingMask) !== 0) return true;
  }
  return false;
}

/**
 * Updates the sources from the current candidates. Sources that remain keep their failure counts and outstanding
 * requests.
 */
export function updateSources(
  sources: DownloadSources,
  candidates: readonly SourceCandidate[],
  now: MonoMs,
): void {
  const current = new Set(candidates.map((candidate) => candidate.holder));
  for (const [holder, source] of sources) {
    if (!current.has(holder) && source.inflight === 0) sources.delete(holder);
  }
  for (const candidate of candidates) {
    const known = sources.get(candidate.holder);
    if (known === undefined) {
      sources.set(candidate.holder, createSource(candidate));
      continue;
    }
    // If the source reports a different set of completed slices, it has new blocks, so end its backoff.
    if (known.mask !== candidate.mask && known.wrongBlocks < WRONG_BLOCKS_MAX) known.notBefore = now;
    const [before, part] = [known.part, candidate.part];
    if (before?.part !== part?.part || before?.parts !== part?.parts) restartShare(known);
    Object.assign(known, candidate);
  }
}

/** Restarts the scan of a client's share, because the share now consists of other blocks. */
export function restartShare(source: DownloadSource): void {
  source.pieces = null;
  source.scanPosition = 0;
  source.shareDoneAt = null;
}

function createSource({ holder, client, mask, connected, announces, part }: SourceCandidate): DownloadSource {
  return {
    inflight: 0,
    responseMs: 1,
    busySince: 0 as MonoMs,
    notBefore: 0 as MonoMs,
    holder,
    client,
    mask,
    connected,
    announces,
    part,
    pieces: null,
    scanPosition: 0,
    shareDoneAt: null,
    window: INITIAL_WINDOW_BLOCKS,
    failures: 0,
    proven: false,
    hasRefused: false,
    needsSingleRequests: false,
    wrongBlocks: 0,
    hasResponded: false,
    hasDelivered: false,
    backoffs: 0,
  };
}

/**
 * Returns the typical response time of the given sources. The harmonic mean keeps a few slow sources from dominating
 * it.
 */
export function typicalResponseMs(sources: DownloadSources, holders: Iterable<BlockSourceId>): number {
  let count = 0;
  let rate = 0;
  for (const holder of holders) {
    const source = sources.get(holder);
    if (source === undefined) continue;
    count += 1;
    rate += 1 / source.responseMs;
  }
  return rate === 0 ? 0 : count / rate;
}
