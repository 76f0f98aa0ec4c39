/**
 * The plan for rebuilding one missing block: where its content probably lies in the old version, which of its ranges
 * have been found there, and which gaps remain.
 *
 * Everything in a plan derives from a sender's anchors and checksums, so it is untrusted. It determines only which old
 * bytes are read, within the limits below.
 */
import type { ByteString } from "../../core/base/text.ts";
import type { OldPosition } from "../../core/delta/basis.ts";
import { countPieces, pieceStartOf } from "../../core/delta/ranges.ts";
import type { OldCopy } from "../../core/delta/recipes.ts";
import { locateBlock, pathOf } from "../../core/index/accessors.ts";
import type { FileRange } from "../../core/index/blocks/file-ranges.ts";
import type { PackedIndex } from "../../core/index/packed.ts";
import type { BlockRecipe, PieceMatches } from "../../storage/disk-requests.ts";

/** Maximum number of alignments per block. */
const ALIGNMENTS_MAX = 12;
/** Limits for the windows that one search for the pieces of one block may read. */
const WINDOWS_MAX = 16;
const WINDOW_BYTES_MAX = 128 * 1024;

export type BlockPlan = {
  readonly block: number;
  readonly entry: number;
  readonly file: ByteString;
  readonly offset: number;
  readonly length: number;
  /**
   * Positions in the old version at which the block would start if parts of it were unchanged, most likely first. An
   * offset may be negative.
   */
  readonly alignments: OldPosition[];
  /** The positions within the block of the anchors that were found in the old version. */
  readonly anchors: number[];
  /** The ranges that were found in the old version, in ascending order and without overlaps. */
  copies: OldCopy[];
  /** True while the block is assumed to have changed in place, so that it need not be located. */
  isInPlace: boolean;
};

/** The bytes [`start`, `end`) of a planned block. */
export type PlanRange = { readonly plan: BlockPlan; readonly start: number; readonly end: number };

export function createBlockPlan(index: PackedIndex, block: number): BlockPlan {
  const { entry, offset, length } = locateBlock(index, block);
  return {
    block,
    entry,
    file: pathOf(index, entry),
    offset,
    length,
    alignments: [],
    anchors: [],
    copies: [],
    isInPlace: false,
  };
}

export function addAlignment({ alignments }: BlockPlan, file: ByteString, offset: number): void {
  if (alignments.length >= ALIGNMENTS_MAX) return;
  if (!alignments.some((each) => each.file === file && each.offset === offset))
    alignments.push({ file, offset });
}

/** Returns the ranges of the block that have not been found in the old version. */
export function gapsOf(plan: BlockPlan): readonly PlanRange[] {
  const gaps: PlanRange[] = [];
  let start = 0;
  for (const copy of plan.copies) {
    if (copy.start > start) gaps.push({ plan, start, end: copy.start });
    start = copy.end;
  }
  if (start < plan.length) gaps.push({ plan, start, end: plan.length });
  return gaps;
}

export function lengthOf({ start, end }: Pick<PlanRange, "start" | "end">): number {
  return end - start;
}

export function copiedBytesOf({ copies }: BlockPlan): number {
  return copies.reduce((sum, copy) => sum + lengthOf(copy), 0);
}

export function recipeOf({ file, offset, length, copies }: BlockPlan): BlockRecipe {
  return { file, offset, length, copies };
}

/** The search for the pieces of some ranges of one block. */
export type BlockSearch = {
  readonly plan: BlockPlan;
  readonly ranges: PlanRange[];
  readonly windows: readonly FileRange[];
};

/**
 * Groups ranges by block, and chooses the windows of the old version to search for them.
 * @param marginBytes  how far a piece may lie from the position that an alignment predicts
 */
export function planSearches(ranges: readonly PlanRange[], marginBytes: number): readonly BlockSearch[] {
  const groups = new Map<BlockPlan, PlanRange[]>();
  for (const range of ranges) groups.set(range.plan, [...(groups.get(range.plan) ?? []), range]);
  return Array.from(groups, ([plan, own]) => ({
    plan,
    ranges: own,
    windows: windowsFor(plan, own, marginBytes),
  }));
}

function windowsFor(
  plan: BlockPlan,
  ranges: readonly PlanRange[],
  marginBytes: number,
): readonly FileRange[] {
  const windows: { readonly file: ByteString; from: number; to: number }[] = [];
  let bytesLeft = WINDOW_BYTES_MAX;
  const add = ({ start, end }: PlanRange, { file, offset }: OldPosition): void => {
    const from = Math.max(0, offset + start - marginBytes);
    const to = offset + end + marginBytes;
    const known = windows.find((each) => each.file === file && from <= each.to && to >= each.from);
    const growth =
      known === undefined ? to - from : Math.max(0, known.from - from) + Math.max(0, to - known.to);
    if (to <= from || growth > bytesLeft || (known === undefined && windows.length >= WINDOWS_MAX)) return;
    bytesLeft -= growth;
    if (known === undefined) windows.push({ file, from, to });
    else Object.assign(known, { from: Math.min(known.from, from), to: Math.max(known.to, to) });
  };
  // A gap most likely continues the copies on either side of it, so their windows are the first to use the limits.
  for (const range of ranges)
    for (const { start, end, file, offset } of plan.copies)
      if (end === range.start || start === range.end) add(range, { file, offset: offset - start });
  for (const alignment of plan.alignments) for (const range of ranges) add(range, alignment);
  return windows.map(({ file, from, to }) => ({ file, offset: from, length: to - from }));
}

/** Records the pieces of `size` bytes that the searches found as copies in their plans. */
export function recordMatches(searches: readonly BlockSearch[], size: number, matches: PieceMatches): void {
  let at = 0;
  for (const { plan, ranges, windows } of searches) {
    const copies = [...plan.copies];
    for (const range of ranges)
      for (let piece = 0; piece < countPieces(lengthOf(range), size); piece++, at++) {
        const window = windows[(matches.windows[at] ?? 0) - 1];
        if (window === undefined) continue;
        const overlap = piece * size - pieceStartOf(lengthOf(range), size, piece);
        const start = range.start + piece * size;
        const offset = window.offset + (matches.offsets[at] ?? 0) + overlap;
        copies.push({ start, end: Math.min(range.end, start + size), file: window.file, offset });
      }
    plan.copies = mergeCopies(copies.sort((a, b) => a.start - b.start));
  }
}

function mergeCopies(copies: readonly OldCopy[]): OldCopy[] {
  const merged: OldCopy[] = [];
  for (const copy of copies) {
    const last = merged.at(-1);
    if (last?.end === copy.start && last.file === copy.file && last.offset + lengthOf(last) === copy.offset)
      merged[merged.length - 1] = { ...last, end: copy.end };
    else merged.push(copy);
  }
  return merged;
}
