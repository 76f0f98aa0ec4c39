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
import type { Request } from "../wire/message.ts";
import type { DiskResult } from "../storage/request.ts";
import type { MonoMs, OpId } from "../ids.ts";
import { type PackedIndex, SUM_BYTES } from "../index/packed.ts";
import { firstBlockOf, placeOfBlock } from "../index/view.ts";
import { SUMS_BLOCKS } from "../wire/limits.ts";
import { MASK_WHOLE } from "../wire/packet.ts";
import { countStored, wantAgain } from "./blocks.ts";
import { openRepeats } from "./repeats.ts";
import { type Holder, type Slots, arrived, defer, undefer, writeFailed } from "./slots.ts";
import type { Source } from "./sources.ts";
import {
  type AskPurpose,
  type DiskPurpose,
  type Download,
  type FetchOut,
  type FetchView,
  type Moved,
  hasStored,
  slotOf,
} from "./state.ts";

/**
 * If no weak checksums arrive for this long, we give up the search and download the blocks. A client checksums 256 MiB
 * in under a second.
 */
const PATIENCE_MS = 10_000;
/** The shorter timeout for weak checksums that applies while no connected source could supply them. */
const ALONE_MS = 1_000;
/** Delay before we request weak checksums again from a source that did not have them yet. */
const AGAIN_MS = 100;
/** Maximum number of checksum ranges that we queue to fetch on behalf of other servers. */
const FOR_OTHERS_MAX = 64;
/**
 * Maximum number of checksum ranges (64 KiB each) that a download caches. This is enough for an image with a few large
 * files.
 */
const KEPT_MAX = 512;
/** If a search finds more blocks than this, followers receive a bitmap instead of a list of block numbers. */
const TOLD_MAX = 1_024;

export function createMoved(): Moved {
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
export function openMoved(download: Download, slots: Slots, index: PackedIndex, now: MonoMs): void {
  const { deltaTransfer: moved } = download;
  moved.searching = null;
  moved.since = now;
  for (const { block } of moved.files)
    for (let each = block; each < endOfFile(index, block); each++) defer(slots, slotOf(download, each) ?? -1);
}

function endOfFile(index: PackedIndex, block: number): number {
  return firstBlockOf(index, placeOfBlock(index, block).entry + 1);
}

/**
 * Returns true if blocks are deferred for a local search, in which case having no request in flight does not indicate a
 * stall.
 */
export function isMoving({ deltaTransfer: moved }: Download): boolean {
  return moved.files.length > 0;
}

/** Issues the next step of the delta transfer: a request for missing checksums, or a search of the older file. */
export function planMoved(
  download: Download,
  slots: Slots,
  index: PackedIndex,
  view: FetchView,
  out: FetchOut[],
): void {
  const { deltaTransfer: moved } = download;
  if (moved.pendingRequest !== null || moved.searching !== null) return;
  const [file] = moved.files;
  const lacking = file === undefined ? [] : rangesOf(download, index, file.block).filter(isLacking);
  if (file !== undefined && lacking.length === 0) return search(download, slots, index, file, view, out);
  const range = lacking[0] ?? moved.peerRanges.find(isLacking);
  if (range === undefined) return;
  const source = holderOf(download, view);
  if (source === null) {
    if (file !== undefined && isHopeless(download, view)) giveUp(download, slots);
    return;
  }
  const { holder } = source;
  moved.pendingRequest = { holder, range };
  const request: Request = { type: "GetSums", image: index.image, path: download.path, block: range };
  out.push({ kind: "ask", download, purpose: { kind: "sums", holder, range }, request });

  function isLacking(each: number): boolean {
    return !moved.sums.has(each);
  }
}

/**
 * Returns the first block of each checksum range in the file that still has a missing block. Ranges start at the same
 * blocks on all servers.
 */
function rangesOf(download: Download, index: PackedIndex, first: number): readonly number[] {
  const ranges: number[] = [];
  const end = endOfFile(index, first);
  for (let range = first; range < end; range += SUMS_BLOCKS) {
    const last = Math.min(end, range + SUMS_BLOCKS);
    let block = range;
    while (block < last && hasStored(download, block)) block++;
    if (block < last) ranges.push(range);
  }
  return ranges;
}

/**
 * Chooses a source for weak checksums, preferring clients and servers with the whole image because they can compute
 * them.
 */
function holderOf({ sources, deltaTransfer: moved }: Download, view: FetchView): Source | null {
  const able = [...sources.values()].filter(
    ({ holder }) => view.supportsChecksums(holder) && view.now >= (moved.backoffUntil.get(holder) ?? 0),
  );
  return able.find(canCompute) ?? able[0] ?? null;
}

function canCompute({ client, mask }: Source): boolean {
  return client || mask === MASK_WHOLE;
}

function isHopeless({ sources, deltaTransfer: moved }: Download, view: FetchView): boolean {
  const waited = view.now - moved.since;
  const mayGive = (holder: Holder): boolean => view.supportsChecksums(holder) && moved.backoffUntil.get(holder) !== Infinity;
  const isAlone = ![...sources.values()].some(({ holder }) => mayGive(holder));
  return waited >= (isAlone ? ALONE_MS : PATIENCE_MS) || hasOldClient(sources, view);
}

/** Returns true if the uploader does not support weak checksums and no other source can compute them. */
function hasOldClient(sources: Download["sources"], view: FetchView): boolean {
  const able = [...sources.values()].filter(canCompute);
  return able.some(({ client }) => client) && !able.some(({ holder }) => view.supportsChecksums(holder));
}

function isRange(index: PackedIndex, block: number): boolean {
  if (block >= index.blockCount) return false;
  return (block - firstBlockOf(index, placeOfBlock(index, block).entry)) % SUMS_BLOCKS === 0;
}

/**
 * Serves another server's request for weak checksums during a download. Returns the checksums, "coming" if we expect to
 * get them, or "none".
 */
export function sumsFor(download: Download, range: number, view: FetchView): Uint8Array | "coming" | "none" {
  const { deltaTransfer: moved, sources, index } = download;
  const known = moved.sums.get(range);
  if (known !== undefined) return known;
  if (moved.isAbandoned || hasOldClient(sources, view)) return "none";
  if (index === null) return "coming";
  if (!isRange(index, range) || moved.sums.size + moved.peerRanges.length >= KEPT_MAX) return "none";
  if (!moved.peerRanges.includes(range) && moved.peerRanges.length < FOR_OTHERS_MAX)
    moved.peerRanges.push(range);
  return "coming";
}

/**
 * Handles a response with weak checksums.
 * @param data  null if the source has none, in which case `isComing` tells whether it expects to get them
 */
export function sumsCame(
  download: Download,
  { holder, range }: Extract<AskPurpose, { kind: "sums" }>,
  data: Uint8Array | null,
  isComing: boolean,
  view: FetchView,
): void {
  const { deltaTransfer: moved, index, slots } = download;
  moved.pendingRequest = null;
  moved.backoffUntil.set(holder, (view.now + AGAIN_MS) as MonoMs);
  if (index === null || range >= index.blockCount) return;
  const count = Math.min(SUMS_BLOCKS, endOfFile(index, range) - range);
  if (data?.length === count * SUM_BYTES) {
    moved.sums.set(range, data.slice());
    moved.peerRanges = moved.peerRanges.filter((each) => each !== range);
    moved.since = view.now;
    moved.backoffUntil.delete(holder);
  } else if (data !== null) moved.backoffUntil.set(holder, Infinity as MonoMs);
  else if (!isComing && slots !== null) giveUp(download, slots);
}

/**
 * Backs off a source after a failed checksum request. A refusal is final, because a server that does not list us as a
 * peer refuses all such requests.
 */
export function sumsFailed(download: Download, holder: Holder, isRefused: boolean, view: FetchView): void {
  const until = isRefused ? Infinity : view.now + view.limits.retryMs;
  download.deltaTransfer.pendingRequest = null;
  download.deltaTransfer.backoffUntil.set(holder, until as MonoMs);
}

/** Abandons the search for shifted blocks, so that the deferred blocks are downloaded normally. */
function giveUp(download: Download, slots: Slots): void {
  const { deltaTransfer: moved, index } = download;
  moved.isAbandoned = true;
  const files = moved.files.splice(0);
  if (index === null) return;
  for (const { block } of files)
    for (let each = block; each < endOfFile(index, block); each++)
      undefer(slots, slotOf(download, each) ?? -1);
  wantAgain(download, files[0]?.block ?? 0);
  openRepeats(download, slots);
}

function search(
  download: Download,
  slots: Slots,
  index: PackedIndex,
  { block: first, older }: Moved["files"][number],
  { limits: { sampledAfterBytes } }: FetchView,
  out: FetchOut[],
): void {
  const { deltaTransfer: moved, pending: promised } = download;
  const op = (download.writes + 1) as OpId;
  download.writes += 1;
  moved.searching = op;
  const end = endOfFile(index, first);
  const sums = new Uint8Array((end - first) * SUM_BYTES);
  for (const [range, part] of moved.sums)
    if (range >= first && range < end) sums.set(part, (range - first) * SUM_BYTES);
  const wanted = new Uint8Array(Math.ceil((end - first) / 8));
  const own: number[] = [];
  for (let block = first; block < end; block++) {
    const slot = slotOf(download, block);
    if (slot === null || !arrived(slots, slot, op)) continue;
    own.push(slot);
    const at = block - first;
    wanted[at >> 3] = (wanted[at >> 3] ?? 0) | (1 << (at & 7));
  }
  const purpose: DiskPurpose = { kind: "search", slots: own, op, block: first };
  const place = { path: download.path, root: download.directory.root };
  const { image, stage } = promised;
  out.push({
    kind: "disk",
    download,
    purpose,
    request: {
      kind: "find_moved",
      place,
      image,
      stage,
      block: first,
      older,
      sums,
      wanted,
      sampledAfterBytes,
    },
  });
}

/** Handles the result of a search for shifted blocks. Returns false if the disk failed. */
export function searched(
  download: Download,
  { slots: own, op, block: first }: Extract<DiskPurpose, { kind: "search" }>,
  result: DiskResult,
  view: FetchView,
  out: FetchOut[],
): boolean {
  const { slots, index, deltaTransfer: moved, phase } = download;
  if (slots === null || index === null || phase.kind !== "blocks" || moved.searching !== op) return true;
  moved.searching = null;
  moved.since = view.now;
  moved.files.shift();
  const found = result.ok && result.value.kind === "found" ? result.value.found : new Uint8Array(0);
  const isFound = (slot: number): boolean => {
    const at = (download.blocks[slot] ?? 0) - first;
    return ((found[at >> 3] ?? 0) & (1 << (at & 7))) !== 0;
  };
  const { unannounced: untold } = download;
  download.unannounced = [];
  const blocks = countStored(download, slots, own.filter(isFound), op, view, out);
  if (blocks.length > TOLD_MAX) out.push({ kind: "stored_many", download });
  else untold.push(...blocks);
  download.unannounced = untold;
  for (const slot of own) if (!isFound(slot)) writeFailed(slots, slot, op);
  let bytes = 0;
  for (const block of blocks) bytes += placeOfBlock(index, block).length;
  if (blocks.length > 0) out.push({ kind: "moved", amount: { reused: { bytes, blocks: blocks.length } } });
  wantAgain(download, first);
  openRepeats(download, slots);
  return result.ok;
}
