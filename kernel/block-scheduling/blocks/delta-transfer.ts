/**
 * Delta transfer: finds blocks that have shifted within a large file, for example after an insertion, in the older
 * version of that file.
 *
 *   deferred -> request weak checksums from a source -> search the older file -> stored, or wanted again if not found
 *
 * While the search runs, only blocks of other files are requested. Weak checksums are only hints: storage verifies each
 * match against the block's hash. A download caches the checksums for other servers, and fetches on their behalf any
 * ranges that it does not need itself.
 */
import type { Request, Response } from "../../core/wire/messages/message-types.ts";
import type { MonoMs, OpId } from "../../core/model/ids.ts";
import { type PackedIndex, WEAK_CHECKSUM_BYTES } from "../../core/index/packed.ts";
import { firstBlockOf, locateBlock } from "../../core/index/accessors.ts";
import { CHECKSUMS_PER_RESPONSE } from "../../core/wire/limits.ts";
import { MASK_WHOLE } from "../../core/wire/packets/packet-codec.ts";
import { recordStoredBlocks, rewindScheduler, countReusedBlocks } from "./block-transfer.ts";
import { deferDuplicateBlocks } from "./deduplication.ts";
import { type BlockSourceId, markWriting, deferSlot, undeferSlot, markWriteFailed } from "./block-states.ts";
import type { DownloadSource } from "../sources/source-selection.ts";
import {
  type DownloadRequestPurpose,
  type DownloadDiskPurpose,
  type Download,
  type DownloadContext,
  type DeltaTransferState,
  hasStored,
  slotOf,
  type FetchingDownload,
  downloadLocationOf,
  hasSlots,
  isFetching,
} from "../download-state.ts";
import type { DiskResult } from "../../storage/disk-results.ts";
import { hasBit, setBit } from "./bitmap.ts";

/**
 * If no weak checksums arrive for this long, we give up the search and download the blocks. A client checksums 256 MiB
 * in under a second.
 */
const CHECKSUM_TIMEOUT_MS = 10_000;
/**
 * How long to wait for weak checksums while no connected source can supply them. This is shorter than the normal
 * timeout.
 */
const NO_SOURCE_TIMEOUT_MS = 1_000;
/** Delay before we request weak checksums again from a source that did not have them yet. */
const RETRY_MS = 100;
/**
 * Maximum number of block ranges whose weak checksums we queue to fetch because other servers requested them from us.
 */
const PEER_RANGES_MAX = 64;
/**
 * Maximum number of checksum ranges (64 KiB each) that a download caches. This is enough for an image with a few large
 * files.
 */
const CACHED_RANGES_MAX = 512;
/**
 * If a search for shifted blocks finds more than this many, they are announced to followers as a bitmap instead of a
 * list of block numbers.
 */
const ANNOUNCED_BLOCKS_MAX = 1_024;

export function createDeltaTransfer(): DeltaTransferState {
  return {
    files: [],
    sums: new Map(),
    peerRanges: [],
    pendingRequest: null,
    searching: null,
    backoffUntil: new Map(),
    since: 0 as MonoMs,
    isAbandoned: false,
  };
}

/**
 * Defers every block that an older version of its file may contain. Must be called whenever the slots are recreated.
 */
export function deferShiftedBlocks(download: FetchingDownload, now: MonoMs): void {
  const { deltaTransfer, slots, index } = download;
  deltaTransfer.searching = null;
  deltaTransfer.since = now;
  for (const { block } of deltaTransfer.files)
    for (let each = block; each < endOfFile(index, block); each++)
      deferSlot(slots, slotOf(download, each) ?? -1);
}

function endOfFile(index: PackedIndex, block: number): number {
  return firstBlockOf(index, locateBlock(index, block).entry + 1);
}

/**
 * Returns true if blocks are deferred for a local search, in which case having no request in flight does not indicate a
 * stall.
 */
export function isSearchingShiftedBlocks({ deltaTransfer }: Download): boolean {
  return deltaTransfer.files.length > 0;
}

/** Issues the next step of the delta transfer: a request for missing checksums, or a search of the older file. */
export function planDeltaTransfer(download: FetchingDownload, view: DownloadContext): void {
  const { deltaTransfer, index } = download;
  if (deltaTransfer.pendingRequest !== null || deltaTransfer.searching !== null) return;
  const [file] = deltaTransfer.files;
  const missingRanges = file === undefined ? [] : rangesOf(download, index, file.block).filter(isMissing);
  if (file !== undefined && missingRanges.length === 0) return requestSearch(download, file, view);
  const range = missingRanges[0] ?? deltaTransfer.peerRanges.find(isMissing);
  if (range === undefined) return;
  const source = chooseChecksumSource(download, view);
  if (source === null) {
    if (hasTimedOut(deltaTransfer, view) || (file !== undefined && shouldAbandonEarly(download, view)))
      abandonSearch(download);
    return;
  }
  const { holder } = source;
  deltaTransfer.pendingRequest = { holder, range };
  const request: Request = { type: "GetSums", image: index.image, path: download.path, block: range };
  view.out.push({ kind: "ask", download, purpose: { kind: "sums", holder, range }, request });

  function isMissing(each: number): boolean {
    return !deltaTransfer.sums.has(each);
  }
}

/**
 * Returns the first block of each checksum range in the file that still has a missing block. Ranges start at the same
 * blocks on all servers.
 */
function rangesOf(download: Download, index: PackedIndex, first: number): readonly number[] {
  const ranges: number[] = [];
  const end = endOfFile(index, first);
  for (let range = first; range < end; range += CHECKSUMS_PER_RESPONSE) {
    const last = Math.min(end, range + CHECKSUMS_PER_RESPONSE);
    let block = range;
    while (block < last && hasStored(download, block)) block++;
    if (block < last) ranges.push(range);
  }
  return ranges;
}

/**
 * Chooses a source for weak checksums, preferring clients and servers with the whole image because they can compute
 * them. After the timeout no source is retried, because with many or slow sources one is always due for a retry.
 */
function chooseChecksumSource(
  { sources, deltaTransfer }: Download,
  view: DownloadContext,
): DownloadSource | null {
  const eligible = [...sources.values()].filter(
    ({ holder }) =>
      view.supports(holder, "moved-blocks") && view.now >= (deltaTransfer.backoffUntil.get(holder) ?? 0),
  );
  if (hasTimedOut(deltaTransfer, view))
    return eligible.find((each) => canCompute(each) && !deltaTransfer.backoffUntil.has(each.holder)) ?? null;
  return eligible.find(canCompute) ?? eligible[0] ?? null;
}

function hasTimedOut({ since }: DeltaTransferState, view: DownloadContext): boolean {
  return view.now - since >= CHECKSUM_TIMEOUT_MS;
}

function canCompute({ client, mask }: DownloadSource): boolean {
  return client || mask === MASK_WHOLE;
}

function shouldAbandonEarly({ sources, deltaTransfer }: Download, view: DownloadContext): boolean {
  const waited = view.now - deltaTransfer.since;
  const maySupply = (holder: BlockSourceId): boolean =>
    view.supports(holder, "moved-blocks") && deltaTransfer.backoffUntil.get(holder) !== Infinity;
  const hasNoSupplier = ![...sources.values()].some(({ holder }) => maySupply(holder));
  return (hasNoSupplier && waited >= NO_SOURCE_TIMEOUT_MS) || hasOldClient(sources, view);
}

/** Returns true if the uploader does not support weak checksums and no other source can compute them. */
function hasOldClient(sources: Download["sources"], view: DownloadContext): boolean {
  const eligible = [...sources.values()].filter(canCompute);
  return (
    eligible.some(({ client }) => client) &&
    !eligible.some(({ holder }) => view.supports(holder, "moved-blocks"))
  );
}

function isRangeStart(index: PackedIndex, block: number): boolean {
  if (block >= index.blockCount) return false;
  return (block - firstBlockOf(index, locateBlock(index, block).entry)) % CHECKSUMS_PER_RESPONSE === 0;
}

/**
 * Serves another server's request for weak checksums during a download. Returns the checksums, "coming" if we expect to
 * get them, or "none".
 */
export function serveChecksums(
  download: Download,
  range: number,
  view: DownloadContext,
): Uint8Array | "coming" | "none" {
  const { deltaTransfer, sources, index } = download;
  const known = deltaTransfer.sums.get(range);
  if (known !== undefined) return known;
  if (deltaTransfer.isAbandoned || hasOldClient(sources, view)) return "none";
  if (index === null) return "coming";
  if (
    !isRangeStart(index, range) ||
    deltaTransfer.sums.size + deltaTransfer.peerRanges.length >= CACHED_RANGES_MAX
  )
    return "none";
  if (deltaTransfer.files.length + deltaTransfer.peerRanges.length === 0) deltaTransfer.since = view.now;
  if (!deltaTransfer.peerRanges.includes(range) && deltaTransfer.peerRanges.length < PEER_RANGES_MAX)
    deltaTransfer.peerRanges.push(range);
  return "coming";
}

/** Handles a response with weak checksums. If the source has none, `isComing` tells whether it expects to get them. */
export function storeChecksums(
  download: Download,
  { holder, range }: Extract<DownloadRequestPurpose, { kind: "sums" }>,
  { data, isComing }: Extract<Response, { type: "GetSums" }>,
  view: DownloadContext,
): void {
  const { deltaTransfer, index } = download;
  deltaTransfer.pendingRequest = null;
  deltaTransfer.backoffUntil.set(holder, (view.now + RETRY_MS) as MonoMs);
  if (index === null || range >= index.blockCount) return;
  const count = Math.min(CHECKSUMS_PER_RESPONSE, endOfFile(index, range) - range);
  if (data?.length === count * WEAK_CHECKSUM_BYTES) {
    deltaTransfer.sums.set(range, data.slice());
    deltaTransfer.peerRanges = deltaTransfer.peerRanges.filter((each) => each !== range);
    deltaTransfer.since = view.now;
    deltaTransfer.backoffUntil.delete(holder);
  } else if (data !== null) deltaTransfer.backoffUntil.set(holder, Infinity as MonoMs);
  else if (!isComing && hasSlots(download)) abandonSearch(download);
}

/**
 * Backs off a source after a failed checksum request. A refusal is final, because a server that does not list us as a
 * peer refuses all such requests.
 */
export function handleChecksumFailure(
  download: Download,
  holder: BlockSourceId,
  isRefused: boolean,
  view: DownloadContext,
): void {
  const until = isRefused ? Infinity : view.now + view.limits.retryMs;
  download.deltaTransfer.pendingRequest = null;
  download.deltaTransfer.backoffUntil.set(holder, until as MonoMs);
}

/** Abandons the search for shifted blocks, so that the deferred blocks are downloaded normally. */
function abandonSearch(download: FetchingDownload): void {
  const { deltaTransfer, index, slots } = download;
  deltaTransfer.isAbandoned = true;
  deltaTransfer.peerRanges = [];
  const files = deltaTransfer.files.splice(0);
  for (const { block } of files)
    for (let each = block; each < endOfFile(index, block); each++)
      undeferSlot(slots, slotOf(download, each) ?? -1);
  rewindScheduler(download, files[0]?.block ?? 0);
  deferDuplicateBlocks(download);
}

function requestSearch(
  download: FetchingDownload,
  { block: first, older }: DeltaTransferState["files"][number],
  view: DownloadContext,
): void {
  const { deltaTransfer, pending, slots, index } = download;
  const op = ++download.writes as OpId;
  deltaTransfer.searching = op;
  const end = endOfFile(index, first);
  const sums = new Uint8Array((end - first) * WEAK_CHECKSUM_BYTES);
  for (const [range, part] of deltaTransfer.sums)
    if (range >= first && range < end) sums.set(part, (range - first) * WEAK_CHECKSUM_BYTES);
  const wanted = new Uint8Array(Math.ceil((end - first) / 8));
  const ownSlots: number[] = [];
  for (let block = first; block < end; block++) {
    const slot = slotOf(download, block);
    if (slot === null || !markWriting(slots, slot, op)) continue;
    ownSlots.push(slot);
    setBit(wanted, block - first);
  }
  const purpose: DownloadDiskPurpose = { kind: "search", slots: ownSlots, op, block: first };
  const place = downloadLocationOf(download);
  const search = { block: first, older, sums, wanted, sampledAfterBytes: view.limits.sampledAfterBytes };
  const request = {
    kind: "find_moved",
    place,
    image: pending.image,
    stage: pending.stage,
    ...search,
  } as const;
  view.out.push({ kind: "disk", download, purpose, request });
}

/** Handles the result of a search for shifted blocks. Returns false if the disk failed. */
export function handleSearchResult(
  download: Download,
  { slots: ownSlots, op, block: first }: Extract<DownloadDiskPurpose, { kind: "search" }>,
  result: DiskResult,
  view: DownloadContext,
): boolean {
  const { deltaTransfer, announcements } = download;
  if (!isFetching(download) || deltaTransfer.searching !== op) return true;
  deltaTransfer.searching = null;
  deltaTransfer.since = view.now;
  deltaTransfer.files.shift();
  const found = result.ok && result.value.kind === "found" ? result.value.found : new Uint8Array(0);
  const isFound = (slot: number): boolean => hasBit(found, (download.blocks[slot] ?? 0) - first);
  const { unannounced } = announcements;
  announcements.unannounced = [];
  const blocks = recordStoredBlocks(download, ownSlots.filter(isFound), op, view);
  if (blocks.length > ANNOUNCED_BLOCKS_MAX) view.out.push({ kind: "stored_many", download });
  else unannounced.push(...blocks);
  announcements.unannounced = unannounced;
  for (const slot of ownSlots) if (!isFound(slot)) markWriteFailed(download.slots, slot, op);
  countReusedBlocks(download, blocks, view);
  rewindScheduler(download, first);
  deferDuplicateBlocks(download);
  return result.ok;
}
