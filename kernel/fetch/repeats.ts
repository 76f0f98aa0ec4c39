/**
 * Block deduplication: identical blocks within an image are transferred only once.
 *
 *   one block of each identical set is wanted, the rest are deferred -> that block is stored -> storage copies it to the other positions
 *
 * If the stage already has one block of a set, because it was resumed or reused an older image, the others are copied
 * from that block.
 */
import type { DiskResult } from "../storage/request.ts";
import type { OpId } from "../ids.ts";
import type { PackedIndex } from "../index/packed.ts";
import { hashesOfBlocks, placesOf } from "../index/some-blocks.ts";
import { type BlockPlace, placeOfBlock } from "../index/view.ts";
import { BLOCKS_ASKED_MAX } from "../wire/limits.ts";
import { countStored, wantAgain } from "./blocks.ts";
import { type Slots, arrived, defer, kindOf, writeFailed } from "./slots.ts";
import {
  type DiskPurpose,
  type Download,
  type FetchOut,
  type FetchView,
  hasStored,
  slotOf,
  type Repeats,
} from "./state.ts";

/**
 * Maximum number of concurrent disk requests that copy duplicate blocks. Each has up to `BLOCKS_ASKED_MAX`
 * destinations.
 */
const REPEATS_AT_ONCE = 4;

export function createRepeats(): Repeats {
  return { rings: new Uint32Array(0), due: [], at: 0, next: null, running: new Set() };
}

/** Defers every block that can be copied from an identical block. Must be called whenever the slots are recreated. */
export function openRepeats(download: Download, slots: Slots): void {
  const { duplicates: repeats, blocks } = download;
  const { rings } = repeats;
  Object.assign(repeats, { due: [], at: 0, next: null });
  repeats.running.clear();
  if (rings.length === 0) return;
  const seen = new Uint8Array(Math.ceil(rings.length / 8));
  for (const first of blocks) {
    if (rings[first] === first || hasStored(download, first)) continue;
    if (((seen[first >> 3] ?? 0) & (1 << (first & 7))) !== 0) continue;
    let from: number | null = null;
    for (let block = rings[first] ?? first; block !== first; block = rings[block] ?? first) {
      seen[block >> 3] = (seen[block >> 3] ?? 0) | (1 << (block & 7));
      if (hasStored(download, block)) from = block;
      else defer(slots, slotOf(download, block) ?? -1);
    }
    if (from === null) continue;
    defer(slots, slotOf(download, first) ?? -1);
    repeats.due.push(from);
  }
}

type Copy = { readonly from: number; readonly to: number[] };

/** Issues disk requests that copy stored blocks to the positions of their duplicates. */
export function planRepeats(download: Download, slots: Slots, index: PackedIndex, out: FetchOut[]): void {
  const { running } = download.duplicates;
  while (running.size < REPEATS_AT_ONCE) {
    const op = (download.writes + 1) as OpId;
    const copies = nextCopies(download, slots, op);
    if (copies.length === 0) return;
    download.writes += 1;
    running.add(op);
    const own = copies.flatMap(({ to }) => to.map((block) => slotOf(download, block) ?? -1));
    const purpose: DiskPurpose = { kind: "repeat", slots: own, op };
    const from = copies.map((copy) => copy.from);
    const { files, offsets } = placesOf(
      index,
      partsOf(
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
      ...placesOf(index, partsOf(index, from)),
    } as const;
    out.push({ kind: "disk", download, purpose, request });
  }
}

function partsOf(index: PackedIndex, blocks: readonly number[]): readonly { readonly location: BlockPlace }[] {
  return blocks.map((block) => ({ location: placeOfBlock(index, block) }));
}

/**
 * Returns the next batch of duplicate blocks to copy within the stage, and marks their slots as being written by `op`.
 */
function nextCopies(download: Download, slots: Slots, op: OpId): readonly Copy[] {
  const { duplicates: repeats } = download;
  const { rings, due } = repeats;
  const copies: Copy[] = [];
  let count = 0;
  while (repeats.at < due.length && count < BLOCKS_ASKED_MAX) {
    const from = due[repeats.at] ?? 0;
    const to: number[] = [];
    let block = repeats.next ?? rings[from] ?? from;
    for (; block !== from && count < BLOCKS_ASKED_MAX; block = rings[block] ?? from) {
      const slot = slotOf(download, block);
      if (slot === null || kindOf(slots, slot) === "requested" || !arrived(slots, slot, op)) continue;
      to.push(block);
      count += 1;
    }
    if (to.length > 0) copies.push({ from, to });
    repeats.next = block === from ? null : block;
    if (block === from) repeats.at += 1;
  }
  if (repeats.at === due.length) Object.assign(repeats, { due: [], at: 0 });
  return copies;
}

/** Handles the result of copying duplicate blocks. Returns false if the disk failed. */
export function blocksRepeated(
  download: Download,
  { slots: own, op }: Extract<DiskPurpose, { kind: "repeat" }>,
  result: DiskResult,
  view: FetchView,
  out: FetchOut[],
): boolean {
  const { slots, index, phase } = download;
  download.duplicates.running.delete(op);
  if (slots === null || index === null || phase.kind !== "blocks") return true;
  if (result.ok) {
    const blocks = countStored(download, slots, own, op, view, out);
    let bytes = 0;
    for (const block of blocks) bytes += placeOfBlock(index, block).length;
    if (blocks.length > 0) out.push({ kind: "moved", amount: { reused: { bytes, blocks: blocks.length } } });
    return true;
  }
  const again = own.filter((slot) => writeFailed(slots, slot, op));
  if (again.length === 0) return true;
  for (const slot of again) wantAgain(download, download.blocks[slot] ?? 0);
  // A hash mismatch means that the original block is corrupt. Its duplicates are downloaded instead, and the commit
  // detects the corrupt block.
  return result.code === "block_hash_mismatch";
}
