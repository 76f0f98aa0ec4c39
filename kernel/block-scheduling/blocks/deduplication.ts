/**
 * Block deduplication: identical blocks within an image are transferred only once.
 *
 *   one block of each identical set is wanted, the rest are deferred -> that block is stored -> storage copies it to the other positions
 *
 * If the stage already has one block of a set, because it was resumed or reused an older image, the others are copied
 * from that block.
 */
import type { DiskResult } from "../../storage/disk-requests.ts";
import type { OpId } from "../../core/model/ids.ts";
import type { PackedIndex } from "../../core/index/packed.ts";
import { hashesOfBlocks, blockLocationArrays } from "../../core/index/blocks/block-batch.ts";
import { type BlockLocation, locateBlock } from "../../core/index/accessors.ts";
import { BLOCKS_PER_REQUEST_MAX } from "../../core/wire/limits.ts";
import { recordStoredBlocks, rewindScheduler } from "./block-transfer.ts";
import { type BlockSlots, markWriting, deferSlot, slotStateOf, markWriteFailed } from "./block-states.ts";
import {
  type DownloadDiskPurpose,
  type Download,
  type DownloadOutput,
  type DownloadContext,
  hasStored,
  slotOf,
  type DeduplicationState,
} from "../download-state.ts";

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
export function deferDuplicateBlocks(download: Download, slots: BlockSlots): void {
  const { duplicates, blocks } = download;
  const { rings } = duplicates;
  Object.assign(duplicates, { due: [], at: 0, next: null });
  duplicates.running.clear();
  if (rings.length === 0) return;
  const seen = new Uint8Array(Math.ceil(rings.length / 8));
  for (const first of blocks) {
    if (rings[first] === first || hasStored(download, first)) continue;
    if (((seen[first >> 3] ?? 0) & (1 << (first & 7))) !== 0) continue;
    let from: number | null = null;
    for (let block = rings[first] ?? first; block !== first; block = rings[block] ?? first) {
      seen[block >> 3] = (seen[block >> 3] ?? 0) | (1 << (block & 7));
      if (hasStored(download, block)) from = block;
      else deferSlot(slots, slotOf(download, block) ?? -1);
    }
    if (from === null) continue;
    deferSlot(slots, slotOf(download, first) ?? -1);
    duplicates.due.push(from);
  }
}

type DuplicateCopy = { readonly from: number; readonly to: number[] };

/** Issues disk requests that copy stored blocks to the positions of their duplicates. */
export function planDuplicateCopies(
  download: Download,
  slots: BlockSlots,
  index: PackedIndex,
  out: DownloadOutput[],
): void {
  const { running } = download.duplicates;
  while (running.size < CONCURRENT_COPIES_MAX) {
    const op = (download.writes + 1) as OpId;
    const copies = nextCopies(download, slots, op);
    if (copies.length === 0) return;
    download.writes += 1;
    running.add(op);
    const ownSlots = copies.flatMap(({ to }) => to.map((block) => slotOf(download, block) ?? -1));
    const purpose: DownloadDiskPurpose = { kind: "repeat", slots: ownSlots, op };
    const from = copies.map((copy) => copy.from);
    const { files, offsets } = blockLocationArrays(
      index,
      locateBlocks(
        index,
        copies.flatMap(({ to }) => to),
      ),
    );
    const request = {
      kind: "repeat_blocks",
      place: { path: download.path, root: download.directory.root },
      stage: download.pending.stage,
      hashes: hashesOfBlocks(index, from),
      counts: copies.map(({ to }) => to.length),
      to: { files, offsets },
      ...blockLocationArrays(index, locateBlocks(index, from)),
    } as const;
    out.push({ kind: "disk", download, purpose, request });
  }
}

function locateBlocks(
  index: PackedIndex,
  blocks: readonly number[],
): readonly { readonly location: BlockLocation }[] {
  return blocks.map((block) => ({ location: locateBlock(index, block) }));
}

/**
 * Returns the next batch of duplicate blocks to copy within the stage, and marks their slots as being written by `op`.
 */
function nextCopies(download: Download, slots: BlockSlots, op: OpId): readonly DuplicateCopy[] {
  const { duplicates } = download;
  const { rings, due } = duplicates;
  const copies: DuplicateCopy[] = [];
  let count = 0;
  while (duplicates.at < due.length && count < BLOCKS_PER_REQUEST_MAX) {
    const from = due[duplicates.at] ?? 0;
    const to: number[] = [];
    let block = duplicates.next ?? rings[from] ?? from;
    for (; block !== from && count < BLOCKS_PER_REQUEST_MAX; block = rings[block] ?? from) {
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
  out: DownloadOutput[],
): boolean {
  const { slots, index, phase } = download;
  download.duplicates.running.delete(op);
  if (slots === null || index === null || phase.kind !== "blocks") return true;
  if (result.ok) {
    const blocks = recordStoredBlocks(download, slots, ownSlots, op, view, out);
    let bytes = 0;
    for (const block of blocks) bytes += locateBlock(index, block).length;
    if (blocks.length > 0) out.push({ kind: "moved", amount: { reused: { bytes, blocks: blocks.length } } });
    return true;
  }
  const requeued = ownSlots.filter((slot) => markWriteFailed(slots, slot, op));
  if (requeued.length === 0) return true;
  for (const slot of requeued) rewindScheduler(download, download.blocks[slot] ?? 0);
  // A hash mismatch is not a disk failure: the block that we copied from is corrupt. Its duplicates are downloaded
  // instead, and the commit will detect the corrupt block.
  return result.code === "block_hash_mismatch";
}
