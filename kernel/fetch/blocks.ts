/**
 * Block transfer: builds block requests, checks the responses against them, and writes the blocks to the stage.
 *
 * If a source supports multi-block requests, adjacent blocks are requested in one batch, so that small files cost no
 * more than their bytes. Other sources, such as 0.6.12, need one request per block.
 */
import { assert } from "../assert.ts";
import type { DiskRequest, DiskResult } from "../storage/request.ts";
import type { OpId } from "../ids.ts";
import type { PackedIndex } from "../index/packed.ts";
import { hashesOfBlocks, placesOf } from "../index/some-blocks.ts";
import { type BlockPlace, hashOfBlock, pathOf, placeOfBlock } from "../index/view.ts";
import { logLine } from "../log-events.ts";
import { BLOCKS_ANSWER_BYTES_MAX, BLOCKS_ASKED_MAX, CREDIT_UNIT_BYTES } from "../wire/limits.ts";
import type { Request } from "../wire/message.ts";
import { MASK_WHOLE } from "../wire/packet.ts";
import { printHintPath } from "../index/hint.ts";
import { piecesOf, placeInPart } from "./parts.ts";
import {
  arrived,
  failed,
  type Holder,
  requested,
  type Slots,
  wantedAfter,
  writeFailed,
  written,
} from "./slots.ts";
import { lacksBlock, lookAnew } from "./neighbours.ts";
import { type Source, proved, sourceFailed } from "./sources.ts";
import { answerTimed, longBlocks, takesLong } from "./speed.ts";
import {
  type AskPurpose,
  type DiskPurpose,
  type Download,
  type FetchOut,
  type FetchView,
  placeOf,
  slotOf,
} from "./state.ts";
import { wantAcross } from "./zones.ts";

/**
 * Lower limit for a measured response time. The kernel's clock counts whole milliseconds, but a block can arrive in
 * less than one.
 */
const ANSWER_MS_MIN = 0.2;
/** Weight of the latest sample in the moving average of a source's response time. */
const ANSWER_SHARE = 0.2;

type Asked = Extract<AskPurpose, { kind: "blocks" }>;
type Part = { readonly block: number; readonly location: BlockPlace; readonly start: number };

/**
 * Requests the block in slot `first`, batched with the wanted blocks that follow it in its slice.
 * @param bytesMax  size limit of the batch; 0 requests the first block alone
 */
export function askForBlocks(
  download: Download,
  slots: Slots,
  first: number,
  source: Source,
  bytesMax: number,
  view: FetchView,
): FetchOut {
  const { index } = download;
  assert(index !== null, "blocks are only requested once the index is loaded");
  const blockOf = (slot: number): number => download.blocks[slot] ?? 0;
  const { window, inflight } = source;
  const long = takesLong(source, view) ? longBlocks(download, slots, view) : 0;
  const usual = Math.min((window - inflight) * CREDIT_UNIT_BYTES, BLOCKS_ANSWER_BYTES_MAX);
  // A long request may exceed the window. Otherwise each request could only be as large as the response that freed
  // space for it.
  const most = Math.min(bytesMax, Math.max(usual, Math.min(long, window) * CREDIT_UNIT_BYTES));
  const together = [first];
  let bytes = placeOfBlock(index, blockOf(first)).length;
  let next = most > 0 ? wantedAfter(slots, first) : null;
  while (next !== null && together.length < BLOCKS_ASKED_MAX) {
    const { length } = placeOfBlock(index, blockOf(next));
    if (bytes + length > most) break;
    together.push(next);
    bytes += length;
    next = wantedAfter(slots, next);
  }
  return askFor(download, slots, together, source, view);
}

/** Marks the given wanted slots as requested, and returns a single request for them to `source`. */
export function askFor(
  download: Download,
  slots: Slots,
  together: readonly number[],
  source: Source,
  view: FetchView,
): FetchOut {
  const isAlone = together.length === 1;
  for (const slot of together) requestedOf(download, slots, slot, source, isAlone);
  return requestFor(download, together, source, view);
}

/**
 * Marks a slot as requested from a source, and adds its size to the bytes in flight.
 * @param isAlone  true if the block has its own request, in which case it counts as a full-size block
 */
export function requestedOf(
  { index, blocks }: Download,
  slots: Slots,
  slot: number,
  { holder }: Source,
  isAlone: boolean,
): void {
  assert(index !== null, "blocks are only requested once the index is loaded");
  const { length } = placeOfBlock(index, blocks[slot] ?? 0);
  requested(slots, slot, holder, isAlone ? Math.max(length, CREDIT_UNIT_BYTES) : length);
}

/**
 * Builds the request for the given slots and charges it to the source's window. Marking the slots as requested is up to
 * the caller.
 */
export function requestFor(
  download: Download,
  together: readonly number[],
  source: Source,
  view: FetchView,
): FetchOut {
  const { index, path } = download;
  assert(index !== null, "blocks are only requested once the index is loaded");
  const { holder } = source;
  const blocks = together.map((slot) => download.blocks[slot] ?? 0);
  const hasOther = source.needsSingleRequests && source.mask === null;
  const isNumbered = blocks.length > 1 || (!source.client && !hasOther && view.supportsBatches(holder));
  const bytes = blocks.reduce((sum, block) => sum + placeOfBlock(index, block).length, 0);
  const share = sharesOf(bytes);
  if (source.inflight === 0) source.busySince = view.now;
  source.inflight += share;
  if (!source.client) download.peerBlocksInFlight += share;
  const purpose: Asked = { kind: "blocks", holder, blocks, creditUnits: share, bytes, isNumbered, sentAt: view.now };
  const request: Request = isNumbered
    ? { type: "GetBlocks", image: index.image, path, blocks }
    : questionOfOne(index, path, blocks[0] ?? 0);
  return { kind: "ask", download, purpose, request };
}

function questionOfOne(index: PackedIndex, path: Download["path"], block: number): Request {
  const { entry, offset } = placeOfBlock(index, block);
  const hint = { path, file: printHintPath(pathOf(index, entry)), offset };
  return { type: "GetBlock", hash: hashOfBlock(index, block), hint };
}

/** Releases a request's part of the source's window after the request has completed or failed. */
export function ended(download: Download, source: Source, share: number): void {
  const before = source.inflight;
  source.inflight = Math.max(0, before - share);
  if (!source.client) download.peerBlocksInFlight -= before - source.inflight;
}

function sharesOf(bytes: number): number {
  return Math.max(1, Math.ceil(bytes / CREDIT_UNIT_BYTES));
}

/**
 * Handles a response to a block request: writes the blocks that arrived and requeues the missing ones.
 * @param given bitmap of the requested blocks that the response contains; null for a response to a single-block request
 */
export function blocksCame(
  download: Download,
  asked: Asked,
  given: Uint8Array | null,
  data: Uint8Array,
  view: FetchView,
  out: FetchOut[],
): void {
  const { holder, blocks, creditUnits: share } = asked;
  const source = download.sources.get(holder);
  if (source !== undefined) {
    ended(download, source, share);
    const ms = Math.max(ANSWER_MS_MIN, view.now - asked.sentAt);
    source.responseMs += (ms - source.responseMs) * ANSWER_SHARE;
    answerTimed(download.speed, source, data.length, view);
  }
  const { index, slots, phase } = download;
  if (index === null || slots === null || phase.kind !== "blocks") return;
  const parts: Part[] = [];
  const lacking: number[] = [];
  let end = 0;
  for (const [at, block] of blocks.entries()) {
    if (given !== null && ((given[at >> 3] ?? 0) & (1 << (at & 7))) === 0) {
      lacking.push(block);
      continue;
    }
    const place = placeOfBlock(index, block);
    parts.push({ block, location: place, start: end });
    end += place.length;
  }
  // Reject data of the wrong length. A signed index can list the hash of a block that does not fit its position in the
  // file, so the stage would never be complete.
  if (end !== data.length) {
    if (giveBack(download, slots, asked.blocks, holder) > 0) refused(download, holder, view, out);
    return;
  }
  if (lacking.length > 0) {
    for (const block of lacking) lacksBlock(download.neighbours, holder, block);
    giveBack(download, slots, lacking, holder);
    if (source?.client === true) source.needsSingleRequests = true;
    else sourceFailed(download.sources, holder, view, source?.mask === MASK_WHOLE ? "refusal" : "not_yet");
  }
  write(download, index, slots, { holder, parts, data }, out);
}

/** Requeues blocks that a source did not deliver. Returns how many of them were still assigned to that source. */
export function giveBack(
  download: Download,
  slots: Slots,
  blocks: readonly number[],
  holder: Holder,
): number {
  let count = 0;
  for (const block of blocks) {
    const slot = slotOf(download, block);
    if (slot !== null && failed(slots, slot, holder)) count += 1;
    wantAgain(download, block);
  }
  return count;
}

type Came = { readonly holder: Holder; readonly parts: readonly Part[]; readonly data: Uint8Array };

/**
 * Writes received blocks to the stage, skipping blocks that a resumed stage already had or that another source
 * delivered first.
 */
function write(
  download: Download,
  index: PackedIndex,
  slots: Slots,
  { holder, parts, data }: Came,
  out: FetchOut[],
): void {
  const op = (download.writes + 1) as OpId;
  const own: number[] = [];
  const fresh = parts.filter(({ block }) => {
    const slot = slotOf(download, block);
    if (slot === null || !arrived(slots, slot, op)) return false;
    own.push(slot);
    return true;
  });
  if (fresh.length === 0) return;
  download.writes += 1;
  const bytes = fresh.length === parts.length ? data : joined(fresh, data);
  const purpose: DiskPurpose = { kind: "write", slots: own, op, holder, bytes: bytes.length };
  const request = requestOf(download, index, fresh, bytes);
  if (download.early === null) out.push({ kind: "disk", download, purpose, request });
  else download.early.held.push({ purpose, request });
}

function joined(parts: readonly Part[], data: Uint8Array): Uint8Array {
  const bytes = new Uint8Array(parts.reduce((sum, { location: place }) => sum + place.length, 0));
  let end = 0;
  for (const { location: place, start } of parts) {
    bytes.set(data.subarray(start, start + place.length), end);
    end += place.length;
  }
  return bytes;
}

function requestOf(
  download: Download,
  index: PackedIndex,
  parts: readonly Part[],
  bytes: Uint8Array,
): DiskRequest {
  const place = placeOf(download);
  const { image, stage } = download.pending;
  const [first] = parts;
  assert(first !== undefined, "a write request contains at least one block");
  if (parts.length === 1) {
    const { entry, offset } = first.location;
    const hash = hashOfBlock(index, first.block);
    return { kind: "write_block", place, image, stage, file: pathOf(index, entry), offset, hash, bytes };
  }
  const hashes = hashesOfBlocks(
    index,
    parts.map(({ block }) => block),
  );
  return { kind: "write_blocks", place, stage, hashes, bytes, ...placesOf(index, parts) };
}

/** Handles the result of a block write. Returns false if the disk failed. */
export function blocksWritten(
  download: Download,
  { slots: own, op, holder, bytes }: Extract<DiskPurpose, { kind: "write" }>,
  result: DiskResult,
  view: FetchView,
  out: FetchOut[],
): boolean {
  const { slots } = download;
  if (slots === null || download.phase.kind !== "blocks") return true;
  if (!result.ok) {
    const again = own.filter((slot) => writeFailed(slots, slot, op));
    if (again.length === 0) return true;
    for (const slot of again) wantAgain(download, download.blocks[slot] ?? 0);
    if (result.code !== "block_hash_mismatch") return false;
    refused(download, holder, view, out);
    return true;
  }
  const blocks = countStored(download, slots, own, op, view, out);
  if (blocks.length === 0) return true;
  for (const block of blocks) repeatFrom(download, block);
  download.fetchedBytes += bytes;
  proved(download.sources, holder, view.limits, sharesOf(bytes));
  out.push({ kind: "moved", amount: { fetched: { bytes, blocks: blocks.length } } });
  return true;
}

/**
 * Penalises a source for a block with the wrong content. 0.6.12 serves whatever is on its disk without checking it:
 * holes during a download, and the previous version before that. So a wrong block from such a peer only means "not
 * available yet", until the peer claims to have the whole image.
 */
function refused(download: Download, holder: Holder, view: FetchView, out: FetchOut[]): void {
  const source = download.sources.get(holder);
  const isLegacyPeer = source !== undefined && !source.client && !source.announces && !view.supportsBatches(holder);
  if (isLegacyPeer && source.mask !== MASK_WHOLE)
    return sourceFailed(download.sources, holder, view, "not_yet");
  out.push(logLine("block_refused", { path: download.path, holder }));
  sourceFailed(download.sources, holder, view, "lie");
}

/**
 * Marks the slots written by `op` as stored and returns their block numbers. Slots that another write has taken over
 * are skipped.
 */
export function countStored(
  download: Download,
  slots: Slots,
  own: readonly number[],
  op: OpId,
  view: FetchView,
  out: FetchOut[],
): readonly number[] {
  const blocks: number[] = [];
  let isSliceDone = false;
  for (const slot of own) {
    const done = written(slots, slot, op);
    if (done === null) continue;
    isSliceDone ||= done.sliceDone;
    const block = download.blocks[slot] ?? 0;
    blocks.push(block);
    download.stored[block >> 3] = (download.stored[block >> 3] ?? 0) | (1 << (block & 7));
    download.unannounced.push(block);
  }
  if (blocks.length === 0) return blocks;
  download.lastProgressAt = view.now;
  download.idleMs = 0;
  download.arrivals += 1;
  // Restart the source-lost timer, because the servers may still be able to complete the image among themselves.
  if (download.sourceLostSince !== null) download.sourceLostSince = view.now;
  if (isSliceDone) out.push({ kind: "progress", download });
  return blocks;
}

/** Queues a newly fetched block to be copied to the other positions in the image that have the same content. */
export function repeatFrom({ duplicates: repeats }: Download, block: number): void {
  const { rings, due } = repeats;
  if (rings.length > 0 && rings[block] !== block) due.push(block);
}

/** Rewinds the scheduler's search positions, so that a requeued block can be requested from any source again. */
export function wantAgain({ index, neighbours, sources, crossZone: border }: Download, block: number): void {
  lookAnew(neighbours);
  if (index === null) return;
  wantAcross(border, index, block);
  for (const source of sources.values())
    if (source.client && source.scanPosition > 0)
      source.scanPosition = Math.min(source.scanPosition, placeInPart(piecesOf(index, source.part), block));
}
