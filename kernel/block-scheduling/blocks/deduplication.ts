/**
 * Block deduplication: identical blocks within an image are transferred only once.
 *
 *   one block of each identical set is wanted, the rest are deferred -> that block is stored -> storage copies it to the other positions
 *
 * If the stage already has one block of a set, because it was resumed or reused an older image, the others are copied
 * from that block.
 */
import type { OpId } from "../../core/model/ids.ts";
import type { PackedIndex } from "../../core/index/packed.ts";
import { hashesOfBlocks, blockLocationArrays } from "../../core/index/blocks/block-batch.ts";
import { locateBlock } from "../../core/index/accessors.ts";
import { BLOCKS_PER_REQUEST_MAX } from "../../core/wire/limits.ts";
import { recordStoredBlocks, countReusedBlocks, requeueFailedWrite } from "./block-transfer.ts";
import { markWriting, deferSlot, slotStateOf } from "./block-states.ts";
import {
  type DownloadDiskPurpose,
  type Download,
  type DownloadContext,
  hasStored,
  slotOf,
  type DeduplicationState,
  type FetchingDownload,
  downloadLocationOf,
  isFetching,
} from "../download-state.ts";
import type { DiskResult } from "../../storage/disk-results.ts";
import { hasBit, setBit } from "../../core/base/bitmap.ts";
import { blockLimitOf } from "../../core/index/block-size.ts";

/**
 * Maximum number of concurrent disk requests that copy duplicate blocks. Each has up to `BLOCKS_PER_REQUEST_MAX`
 * destinations.
 */
const CONCURRENT_COPIES_MAX = 4;

export function createDeduplication(): DeduplicationState {
  return { rings: new Uint32Array(0), due: [], at: 0, next: null, running: new Set() };
}

/**
 * Marks every block that can be copied from an identical block as deferred, so that it is not downloaded. Must be
 * called whenever the slots are recreated.
 */
export function deferDuplicateBlocks(download: FetchingDownload): void {
  const { duplicates, blocks, slots } = download;
  const { rings } = duplicates;
  Object.assign(duplicates, { due: [], at: 0, next: null });
  duplicates.running.clear();
  if (rings.length === 0) return;
  const seen = new Uint8Array(Math.ceil(rings.length / 8));
  for (const first of blocks) {
    if (rings[first] === first || hasStored(download, first) || hasBit(seen, first)) continue;
    let from: number | null = null;
    for (let block = rings[first] ?? first; block !== first; block = rings[block] ?? first) {
      setBit(seen, block);
      const slot = slotOf(download, block); // A block that another local file has gets no slot.
      if (hasStored(download, block)) from = block;
      else if (slot !== null) deferSlot(slots, slot);
    }
    if (from === null) continue;
    deferSlot(slots, slotOf(download, first) ?? -1);
    duplicates.due.push(from);
  }
}

type DuplicateCopy = { readonly from: number; readonly to: number[] };

/** Issues disk requests that copy stored blocks to the positions of their duplicates. */
export function planDuplicateCopies(download: FetchingDownload, view: DownloadContext): void {
  const { index } = download;
  const { running } = download.duplicates;
  while (running.size < CONCURRENT_COPIES_MAX) {
    const op = (download.writes + 1) as OpId;
    const copies = nextCopies(download, op);
    if (copies.length === 0) return;
    download.writes += 1;
    running.add(op);
    const targets = copies.flatMap(({ to }) => to);
    const ownSlots = targets.map((block) => slotOf(download, block) ?? -1);
    const purpose: DownloadDiskPurpose = { kind: "repeat", slots: ownSlots, op };
    const from = copies.map((copy) => copy.from);
    const { files, offsets } = locationArraysOf(index, targets);
    const request = {
      kind: "repeat_blocks",
      place: downloadLocationOf(download),
      stage: download.pending.stage,
      hashes: hashesOfBlocks(index, from),
      counts: copies.map(({ to }) => to.length),
      to: { files, offsets },
      ...locationArraysOf(index, from),
    } as const;
    view.out.push({ kind: "disk", download, purpose, request });
  }
}

function locationArraysOf(index: PackedIndex, blocks: readonly number[]) {
  const parts = blocks.map((block) => ({ location: locateBlock(index, block) }));
  return blockLocationArrays(index, parts);
}

/**
 * Returns the next batch of duplicate blocks to copy within the stage, and marks their slots as being written by `op`.
 */
function nextCopies(download: FetchingDownload, op: OpId): readonly DuplicateCopy[] {
  const { duplicates, slots } = download;
  const { rings, due } = duplicates;
  const copies: DuplicateCopy[] = [];
  const countMax = blockLimitOf(download.index, BLOCKS_PER_REQUEST_MAX);
  let count = 0;
  while (duplicates.at < due.length && count < countMax) {
    const from = due[duplicates.at] ?? 0;
    const to: number[] = [];
    let block = duplicates.next ?? rings[from] ?? from;
    for (; block !== from && count < countMax; block = rings[block] ?? from) {
      const slot = slotOf(download, block);
      if (slot === null || slotStateOf(slots, slot) === "requested" || !markWriting(slots, slot, op))
        continue;
      to.push(block);
      count += 1;
    }
    if (to.length > 0) copies.push({ from, to });
    duplicates.next = block === from ? null : block;
    if (block === from) duplicates.at += 1;
  }
  if (duplicates.at === due.length) Object.assign(duplicates, { due: [], at: 0 });
  return copies;
}

/** Handles the result of copying duplicate blocks. Returns false if the disk failed. */
export function handleDuplicateCopyResult(
  download: Download,
  { slots: ownSlots, op }: Extract<DownloadDiskPurpose, { kind: "repeat" }>,
  result: DiskResult,
  view: DownloadContext,
): boolean {
  download.duplicates.running.delete(op);
  if (!isFetching(download)) return true;
  // A hash mismatch is not a disk failure: the block that we copied from is corrupt. Its duplicates are downloaded
  // instead, and the commit will detect the corrupt block.
  if (!result.ok) return !requeueFailedWrite(download, ownSlots, op) || result.code === "block_hash_mismatch";
  countReusedBlocks(download, recordStoredBlocks(download, ownSlots, op, view), view);
  return true;
}
