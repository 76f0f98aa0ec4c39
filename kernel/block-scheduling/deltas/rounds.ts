/**
 * The rounds of a block delta: which ranges each round requests a summary of, and what its anchors reveal.
 *
 *   inPlace  a checksum per 2 KiB           is an isolated block still partly at its position? (then skip the next two)
 *   locate   one anchor per block           where does the block lie in the old version? (then try to copy it whole)
 *   coarse   a checksum per 2 KiB           which pieces lie near that position?
 *   probe    an anchor per 2 KiB of a gap   does a long gap come from somewhere else, or is it new?
 *   fine     a checksum per 256 bytes       which pieces of the gaps are unchanged?
 *
 * Each round is spent only where the earlier ones found evidence of old data. A long run of new data therefore costs only
 * `locate`, which is at most 6 bytes per 4 KiB.
 */
import type { ByteString } from "../../core/base/text.ts";
import { type Basis, findAnchor, segmentNear } from "../../core/delta/basis.ts";
import { countPieces, RANGE_UNIT_BYTES, RANGES_MAX } from "../../core/delta/ranges.ts";
import { anchorAt, type SummaryFormat } from "../../core/delta/summaries.ts";
import { BLOCK_BYTES } from "../../core/index/packed.ts";
import { addAlignment, type BlockPlan, gapsOf, lengthOf, type PlanRange } from "./block-plan.ts";

const COARSE_BYTES = 2_048;
const COARSE_MARGIN_BYTES = 8 * 1024;
/** Blocks below this size count as small. `locate` samples one of them for each such amount of data. */
const SAMPLED_BYTES = 4_096;
/** A gap of up to this size in a block with an alignment gets fine checksums without a probe. */
const SHORT_GAP_BYTES = 2 * COARSE_BYTES;
/** If at least one in this many anchors is found, the other blocks of the batch probably have old data too. */
const RELATED_ONE_IN = 8;
/** With a sparse basis, a block that was found suggests the alignment of the blocks within this distance. */
const SPARSE_REACH_BLOCKS = 256;

export type IndexedBasis = Basis & { readonly firstExtents: ReadonlyMap<ByteString, number> };
/** For each block whose anchor was found: its index entry, the old file, and the distance to its offset there. */
export type LocatedBlocks = Map<
  number,
  { readonly entry: number; readonly file: ByteString; readonly shift: number }
>;

type Round = SummaryFormat & {
  /** For checksums: how far the search extends beyond the predicted position of a range. */
  readonly marginBytes: number;
  readonly select: (plans: readonly BlockPlan[]) => readonly PlanRange[];
};

export const ROUNDS = {
  inPlace: {
    kind: "checksums",
    size: COARSE_BYTES,
    marginBytes: COARSE_MARGIN_BYTES,
    select: (plans) => selectGaps(plans, ({ plan }) => plan.isInPlace),
  },
  locate: { kind: "anchors", size: BLOCK_BYTES, marginBytes: 0, select: sampleBlocks },
  coarse: {
    kind: "checksums",
    size: COARSE_BYTES,
    marginBytes: COARSE_MARGIN_BYTES,
    select: (plans) =>
      selectGaps(plans, (gap) => lengthOf(gap) >= COARSE_BYTES && isAligned(gap) && !gap.plan.isInPlace),
  },
  probe: {
    kind: "anchors",
    size: COARSE_BYTES,
    marginBytes: 0,
    select: (plans) => selectGaps(plans, (gap) => !isShortGap(gap)),
  },
  fine: {
    kind: "checksums",
    size: RANGE_UNIT_BYTES,
    marginBytes: 2 * 1024,
    select: (plans) => selectGaps(plans, (gap) => isShortGap(gap) || containsAnchor(gap)),
  },
} as const satisfies Readonly<Record<string, Round>>;

export type RoundName = keyof typeof ROUNDS;

function sampleBlocks(plans: readonly BlockPlan[]): readonly PlanRange[] {
  const ranges: PlanRange[] = [];
  let smallBytes = SAMPLED_BYTES;
  for (const plan of plans) {
    if (plan.isInPlace) continue;
    if (isSmall(plan)) {
      smallBytes += plan.length;
      if (smallBytes < SAMPLED_BYTES || plan.length < RANGE_UNIT_BYTES) continue;
      smallBytes = 0;
    }
    ranges.push({ plan, start: 0, end: plan.length });
  }
  return ranges;
}

function selectGaps(
  plans: readonly BlockPlan[],
  isWorthwhile: (gap: PlanRange) => boolean,
): readonly PlanRange[] {
  const gaps = plans.flatMap(gapsOf).filter((gap) => lengthOf(gap) >= RANGE_UNIT_BYTES && isWorthwhile(gap));
  return gaps.slice(0, RANGES_MAX);
}

function isSmall({ length }: BlockPlan): boolean {
  return length < SAMPLED_BYTES;
}

function isAligned({ plan }: PlanRange): boolean {
  return plan.alignments.length > 0;
}

function isShortGap(gap: PlanRange): boolean {
  return lengthOf(gap) <= SHORT_GAP_BYTES && isAligned(gap);
}

function containsAnchor({ plan, start, end }: PlanRange): boolean {
  return plan.anchors.some((position) => position > start && position <= end);
}

/** Looks up the anchors of a response in the basis, and records each one that is found as an alignment of its block. */
export function recordAnchors(
  basis: IndexedBasis,
  ranges: readonly PlanRange[],
  size: number,
  summary: Uint8Array,
): void {
  let [at, lastSegment] = [0, 0];
  for (const range of ranges) {
    const { plan, start, end } = range;
    const extent = basis.firstExtents.get(plan.file);
    for (let piece = 0; piece < countPieces(lengthOf(range), size); piece++) {
      const anchor = anchorAt(summary, at++);
      const position = start + anchor.position;
      // If the old version has the anchor several times, prefer the same place in the same file.
      const near = extent === undefined ? lastSegment : segmentNear(basis, extent, plan.offset + position);
      const found = position <= end ? findAnchor(basis, anchor.fingerprint, near) : null;
      if (found === null) continue;
      lastSegment = found.segment;
      plan.anchors.push(position);
      addAlignment(plan, found.file, found.offset - position);
    }
  }
}

/**
 * Concludes `locate`. Returns the blocks that deserve further rounds, and gives each of them the alignments that
 * its neighbours in the file and its own path suggest. Small and large blocks are judged separately, so that a large
 * new file does not hide the edits in small ones.
 */
export function selectRelatedBlocks(
  basis: IndexedBasis,
  plans: readonly BlockPlan[],
  sampled: readonly PlanRange[],
  located: LocatedBlocks,
): readonly BlockPlan[] {
  const isClassRelated = (isOfSmall: boolean): boolean => {
    const own = sampled.filter(({ plan }) => isSmall(plan) === isOfSmall);
    const found = own.filter(({ plan }) => plan.anchors.length > 0).length;
    return basis.isPartial || (found > 0 && found * RELATED_ONE_IN >= own.length);
  };
  const [areSmallRelated, areLargeRelated] = [isClassRelated(true), isClassRelated(false)];
  for (const {
    block,
    entry,
    offset,
    isInPlace,
    alignments: [found],
  } of plans)
    if (found !== undefined && !isInPlace)
      located.set(block, { entry, file: found.file, shift: found.offset - offset });
  const reach = basis.isSparse ? SPARSE_REACH_BLOCKS : 1;
  return plans.filter((plan) => {
    for (const direction of [-1, 1]) {
      let distance = 1;
      while (distance < reach && !located.has(plan.block + direction * distance)) distance++;
      const other = located.get(plan.block + direction * distance);
      if (other?.entry === plan.entry) addAlignment(plan, other.file, plan.offset + other.shift);
    }
    if (plan.alignments.length === 0 && !(isSmall(plan) ? areSmallRelated : areLargeRelated)) return false;
    if (basis.isPartial || basis.firstExtents.has(plan.file)) addAlignment(plan, plan.file, plan.offset);
    return true;
  });
}
