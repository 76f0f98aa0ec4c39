/**
 * From the index to the first block: the stage is prepared, and each missing block gets a slot.
 *
 * An upload record, an index and a stage take some milliseconds each until they are durable. A download that begins early
 * (`Early`) requests blocks meanwhile, and keeps them in memory until the stage is there. Its stage is prepared only after the
 * upload record and the index are durable, so that a power cut leaves the same as without it.
 *
 * These are the steps U3 to U6 in `docs/dev/architecture.md`.
 */
import { assert } from "../assert.ts";
import type { DiskRequest, Movable } from "../storage/request.ts";
import { ringsOf } from "../index/equal-blocks.ts";
import type { PackedIndex } from "../index/packed.ts";
import { countCopies } from "./neighbours.ts";
import { openMoved } from "./moved.ts";
import { REST_SMALL } from "./plan.ts";
import { openRepeats } from "./repeats.ts";
import { createSlots } from "./slots.ts";
import { type Download, type FetchOut, type FetchView, hasStored, placeOf } from "./state.ts";

/** Up to 256 MB. To find the equal blocks of a larger image takes as long as to prepare its stage, and that is done beside the kernel. */
const EARLY_BLOCKS_MAX = 8_192;

type Prepared = {
  readonly stored: Uint8Array;
  readonly rings?: Uint32Array;
  readonly movable?: readonly Movable[];
  readonly linkedBlocks: number;
  readonly linkedBytes: number;
  readonly reusedBlocks: number;
  readonly reusedBytes: number;
};

/** Prepares the stage, or waits until what has to be durable before it is. */
export function prepare(download: Download, view: FetchView, out: FetchOut[]): void {
  const { promised, early } = download;
  if (download.phase.kind !== "blocks") download.phase = { kind: "preparing" };
  if (early !== null) {
    if (!early.isPromised || !early.isIndexStored || early.isPreparing) return;
    early.isPreparing = true;
  }
  const request: DiskRequest = {
    kind: "prepare_stage",
    place: placeOf(download),
    image: promised.image,
    stage: promised.stage,
    sources: download.reuse,
    afresh: download.afresh,
    ...(view.takesBytes() ? {} : { textOnly: true }),
    ...(view.looksForMoved ? { movedBytesMin: view.limits.movedBytesMin } : {}),
  };
  out.push({ kind: "disk", download, purpose: { kind: "prepare" }, request });
}

/** Requests blocks before the stage is prepared, if all of them have to be fetched. */
export function openEarly(download: Download, index: PackedIndex, view: FetchView, out: FetchOut[]): void {
  if (download.early === null || download.reuse.length > 0 || download.text === null) return;
  if (download.failures > 0 || index.blockCount === 0 || index.blockCount > EARLY_BLOCKS_MAX) return;
  download.repeats.rings = ringsOf(index);
  download.stored = new Uint8Array(Math.ceil(index.blockCount / 8));
  openSlots(download, index, view);
  askToFollow(download, view, out);
}

/** The stage is prepared. */
export function takeStage(download: Download, stage: Prepared, view: FetchView, out: FetchOut[]): void {
  const { index, early, phase } = download;
  if (early !== null) early.isPreparing = false;
  if (phase.kind !== "preparing" && (phase.kind !== "blocks" || early === null)) return; // it waits for room, or has failed
  assert(index !== null, "a stage is prepared for an index");
  download.early = null;
  download.afresh = false;
  download.linkedBytes += stage.linkedBytes;
  out.push({
    kind: "moved",
    amount: {
      linked: { bytes: stage.linkedBytes, blocks: stage.linkedBlocks },
      reused: { bytes: stage.reusedBytes, blocks: stage.reusedBlocks },
    },
  });
  const isOpen = phase.kind === "blocks" && stage.stored.every((byte) => byte === 0);
  if (isOpen) for (const each of early?.held ?? []) out.push({ kind: "disk", download, ...each });
  else {
    download.stored = stage.stored.slice();
    download.repeats.rings = stage.rings ?? new Uint32Array(0);
    download.moved.files = download.moved.isOver ? [] : [...(stage.movable ?? [])];
    openSlots(download, index, view);
  }
  // A small rest is here as soon as its beginning would be told.
  const { length } = download.blocks;
  if (length === 0 || length > REST_SMALL) out.push({ kind: "progress", download });
  if (!isOpen) askToFollow(download, view, out);
}

function askToFollow(download: Download, view: FetchView, out: FetchOut[]): void {
  download.isFollowing = download.blocks.length <= view.limits.followBlocksMin;
  if (!download.isFollowing) out.push({ kind: "follow", download });
}

export function openSlots(download: Download, index: PackedIndex, view: FetchView): void {
  // A download that began with nothing keeps all of its slots: other servers know its slices by them.
  const { fromNothing } = download;
  const isWanted = (block: number): boolean => fromNothing || !hasStored(download, block);
  let count = 0;
  for (let block = 0; block < index.blockCount; block++) if (isWanted(block)) count += 1;
  const blocks = new Uint32Array(count);
  for (let block = 0, slot = 0; slot < count; block++) if (isWanted(block)) blocks[slot++] = block;
  download.blocks = blocks;
  download.slots = createSlots(blocks.length, view.prng, (slot) => hasStored(download, blocks[slot] ?? 0));
  download.fromNothing = blocks.length === index.blockCount;
  openRepeats(download, download.slots);
  openMoved(download, download.slots, index, view.now);
  download.lastGoodAt = view.now;
  download.phase = { kind: "blocks" };
  countCopies(download.neighbours, index);
  for (const source of download.sources.values()) source.askFrom = 0;
}
