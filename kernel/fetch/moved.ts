/**
 * Blocks that have moved in a large file, as after an insertion, are looked for in the older version of it.
 *
 *   deferred -> sums are requested (of a client or server that has them) -> the disk searches -> stored, or wanted after all
 *
 * Meanwhile only blocks of other files are requested. Sums are hints: the disk compares each block with its hash. A download keeps
 * them for other servers, and asks for those that it does not need itself but is asked for.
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

/** Without new sums for this time the blocks are requested. A client sums up 256 MiB in less than a second. */
const PATIENCE_MS = 10_000;
/** The same while no connection to a holder is open that may give some. */
const ALONE_MS = 1_000;
/** A holder that has no sums yet is asked again after this time. */
const AGAIN_MS = 100;
/** Ranges of sums that other servers have asked for and that are not here yet. */
const FOR_OTHERS_MAX = 64;
/** Ranges that a download keeps, of 64 KiB each: those of an image with few large files. */
const KEPT_MAX = 512;
/** Found blocks that followers are told one by one. */
const TOLD_MAX = 1_024;

export function createMoved(): Moved {
  return {
    files: [],
    sums: new Map(),
    forOthers: [],
    asked: null,
    searching: null,
    rests: new Map(),
    since: 0 as MonoMs,
    isOver: false,
  };
}

/** The slots are new: defers all blocks that an older version may have. */
export function openMoved(download: Download, slots: Slots, index: PackedIndex, now: MonoMs): void {
  const { moved } = download;
  moved.searching = null;
  moved.since = now;
  for (const { block } of moved.files)
    for (let each = block; each < endOfFile(index, block); each++) defer(slots, slotOf(download, each) ?? -1);
}

function endOfFile(index: PackedIndex, block: number): number {
  return firstBlockOf(index, placeOfBlock(index, block).entry + 1);
}

/** Whether blocks are deferred for a search, so that it is no sign of trouble when none is on the way. */
export function isMoving({ moved }: Download): boolean {
  return moved.files.length > 0;
}

export function planMoved(
  download: Download,
  slots: Slots,
  index: PackedIndex,
  view: FetchView,
  out: FetchOut[],
): void {
  const { moved } = download;
  if (moved.asked !== null || moved.searching !== null) return;
  const [file] = moved.files;
  const lacking = file === undefined ? [] : rangesOf(download, index, file.block).filter(isLacking);
  if (file !== undefined && lacking.length === 0) return search(download, slots, index, file, view, out);
  const range = lacking[0] ?? moved.forOthers.find(isLacking);
  if (range === undefined) return;
  const source = holderOf(download, view);
  if (source === null) {
    if (file !== undefined && isHopeless(download, view)) giveUp(download, slots);
    return;
  }
  const { holder } = source;
  moved.asked = { holder, range };
  const request: Request = { type: "GetSums", image: index.image, path: download.path, block: range };
  out.push({ kind: "ask", download, purpose: { kind: "sums", holder, range }, request });

  function isLacking(each: number): boolean {
    return !moved.sums.has(each);
  }
}

/** Sums come in ranges that begin at the same blocks for all servers. Those without a missing block are left out. */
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

/** Clients and servers with the whole image can compute sums, and go first. */
function holderOf({ sources, moved }: Download, view: FetchView): Source | null {
  const able = [...sources.values()].filter(
    ({ holder }) => view.givesSums(holder) && view.now >= (moved.rests.get(holder) ?? 0),
  );
  return able.find(canCompute) ?? able[0] ?? null;
}

function canCompute({ client, mask }: Source): boolean {
  return client || mask === MASK_WHOLE;
}

function isHopeless({ sources, moved }: Download, view: FetchView): boolean {
  const waited = view.now - moved.since;
  const mayGive = (holder: Holder): boolean => view.givesSums(holder) && moved.rests.get(holder) !== Infinity;
  const isAlone = ![...sources.values()].some(({ holder }) => mayGive(holder));
  return waited >= (isAlone ? ALONE_MS : PATIENCE_MS) || hasOldClient(sources, view);
}

/** The client of the upload knows no sums, and no other holder can compute them. */
function hasOldClient(sources: Download["sources"], view: FetchView): boolean {
  const able = [...sources.values()].filter(canCompute);
  return able.some(({ client }) => client) && !able.some(({ holder }) => view.givesSums(holder));
}

function isRange(index: PackedIndex, block: number): boolean {
  if (block >= index.blockCount) return false;
  return (block - firstBlockOf(index, placeOfBlock(index, block).entry)) % SUMS_BLOCKS === 0;
}

/** What another server is told that asks for sums of a running download: they are here, they may come, or they will not. */
export function sumsFor(download: Download, range: number, view: FetchView): Uint8Array | "coming" | "none" {
  const { moved, sources, index } = download;
  const known = moved.sums.get(range);
  if (known !== undefined) return known;
  if (moved.isOver || hasOldClient(sources, view)) return "none";
  if (index === null) return "coming";
  if (!isRange(index, range) || moved.sums.size + moved.forOthers.length >= KEPT_MAX) return "none";
  if (!moved.forOthers.includes(range) && moved.forOthers.length < FOR_OTHERS_MAX)
    moved.forOthers.push(range);
  return "coming";
}

/** @param data  null: the holder has none, and `isComing` says whether it expects them */
export function sumsCame(
  download: Download,
  { holder, range }: Extract<AskPurpose, { kind: "sums" }>,
  data: Uint8Array | null,
  isComing: boolean,
  view: FetchView,
): void {
  const { moved, index, slots } = download;
  moved.asked = null;
  moved.rests.set(holder, (view.now + AGAIN_MS) as MonoMs);
  if (index === null || range >= index.blockCount) return;
  const count = Math.min(SUMS_BLOCKS, endOfFile(index, range) - range);
  if (data?.length === count * SUM_BYTES) {
    moved.sums.set(range, data.slice());
    moved.forOthers = moved.forOthers.filter((each) => each !== range);
    moved.since = view.now;
    moved.rests.delete(holder);
  } else if (data !== null) moved.rests.set(holder, Infinity as MonoMs);
  else if (!isComing && slots !== null) giveUp(download, slots);
}

/** No answer, or an error: a server that does not list this one refuses all its requests for sums. */
export function sumsFailed(download: Download, holder: Holder, isRefused: boolean, view: FetchView): void {
  const until = isRefused ? Infinity : view.now + view.limits.retryMs;
  download.moved.asked = null;
  download.moved.rests.set(holder, until as MonoMs);
}

/** The blocks are requested like all others. */
function giveUp(download: Download, slots: Slots): void {
  const { moved, index } = download;
  moved.isOver = true;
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
  const { moved, promised } = download;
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

/** False where the disk has failed. */
export function searched(
  download: Download,
  { slots: own, op, block: first }: Extract<DiskPurpose, { kind: "search" }>,
  result: DiskResult,
  view: FetchView,
  out: FetchOut[],
): boolean {
  const { slots, index, moved, phase } = download;
  if (slots === null || index === null || phase.kind !== "blocks" || moved.searching !== op) return true;
  moved.searching = null;
  moved.since = view.now;
  moved.files.shift();
  const found = result.ok && result.value.kind === "found" ? result.value.found : new Uint8Array(0);
  const isFound = (slot: number): boolean => {
    const at = (download.blocks[slot] ?? 0) - first;
    return ((found[at >> 3] ?? 0) & (1 << (at & 7))) !== 0;
  };
  const { untold } = download;
  download.untold = [];
  const blocks = countStored(download, slots, own.filter(isFound), op, view, out);
  if (blocks.length > TOLD_MAX) out.push({ kind: "stored_many", download });
  else untold.push(...blocks);
  download.untold = untold;
  for (const slot of own) if (!isFound(slot)) writeFailed(slots, slot, op);
  let bytes = 0;
  for (const block of blocks) bytes += placeOfBlock(index, block).length;
  if (blocks.length > 0) out.push({ kind: "moved", amount: { reused: { bytes, blocks: blocks.length } } });
  wantAgain(download, first);
  openRepeats(download, slots);
  return result.ok;
}
