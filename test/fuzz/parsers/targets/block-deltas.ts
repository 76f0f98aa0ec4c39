/** Fuzz target for the decoders of block deltas: the ranges of a request, and the anchors and checksums of a response. */
import { isDeepStrictEqual } from "node:util";
import {
  type BlockPlan,
  copiedBytesOf,
  gapsOf,
  lengthOf,
  planSearches,
  recordMatches,
} from "../../../../kernel/block-scheduling/deltas/block-plan.ts";
import {
  type IndexedBasis,
  recordAnchors,
  ROUNDS,
} from "../../../../kernel/block-scheduling/deltas/rounds.ts";
import type { ByteString } from "../../../../kernel/core/base/text.ts";
import { anchorKeyOf, SEGMENT_BYTES } from "../../../../kernel/core/delta/anchors.ts";
import {
  createPieceSearch,
  findPieces,
  setWantedPieces,
} from "../../../../kernel/core/delta/piece-checksums.ts";
import { decodeRanges, encodeRanges, RANGES_MAX } from "../../../../kernel/core/delta/ranges.ts";
import { anchorAt, summarise, summaryBytesOf } from "../../../../kernel/core/delta/summaries.ts";
import type { FuzzTarget } from "../engine.ts";
import { mutateBytes } from "../mutators/bytes.ts";
import { assertInvariant, sizeBucket } from "./assertions.ts";

const FILE = "/old" as ByteString;
const OLD = Uint8Array.from({ length: 6_000 }, (_, at) => Math.imul(at * at + 1, 0x9e3779b1) >>> 24);
const NEW = OLD.slice(100, 5_100);
const SEGMENT_FORMAT = { kind: "anchors", size: SEGMENT_BYTES } as const;
const OLD_ANCHORS = Array.from({ length: 5 }, (_, at) =>
  anchorAt(summarise(SEGMENT_FORMAT, OLD, [OLD.length]), at),
);
const BASIS: IndexedBasis = {
  files: [FILE],
  offsets: [0],
  firstSegments: [0],
  keys: Float64Array.from(OLD_ANCHORS, ({ fingerprint }, at) => anchorKeyOf(fingerprint, at)).toSorted(
    (a, b) => a - b,
  ),
  positions: Uint16Array.from(OLD_ANCHORS, ({ position }, at) => position - at * SEGMENT_BYTES),
  isPartial: false,
  firstExtents: new Map([[FILE, 0]]),
};

/** Pads or cuts the input to the length that the kernel requires of a response. */
function resized(input: Uint8Array, length: number): Uint8Array {
  const data = new Uint8Array(length);
  data.set(input.subarray(0, length));
  return data;
}

/** Uses the input as the anchors and then as the checksums of one block. */
function planBlock(input: Uint8Array): BlockPlan {
  const { length } = NEW;
  const plan: BlockPlan = {
    block: 0,
    entry: 1,
    file: FILE,
    offset: 0,
    length,
    alignments: [],
    anchors: [],
    copies: [],
  };
  const ranges = gapsOf(plan);
  const { probe, fine } = ROUNDS;
  recordAnchors(BASIS, ranges, probe.size, resized(input, summaryBytesOf(probe, [length])));
  plan.alignments.push({ file: FILE, offset: 0 });
  const sums = resized(input, summaryBytesOf(fine, [length]));
  const count = sums.length / 4;
  const matches = { windows: new Uint8Array(count), offsets: new Uint32Array(count) };
  const searches = planSearches(ranges, fine.marginBytes);
  const search = createPieceSearch(fine.size);
  setWantedPieces(search, sums, 0, count);
  for (const [nth, window] of (searches[0]?.windows ?? []).entries()) {
    assertInvariant(window.offset >= 0 && window.length > 0, "a window is a valid file range");
    findPieces(search, OLD.subarray(window.offset, window.offset + window.length), (piece, at) => {
      matches.windows[piece] = nth + 1;
      matches.offsets[piece] = at;
    });
  }
  recordMatches(searches, fine.size, matches);
  return plan;
}

export const deltas: FuzzTarget = {
  name: "deltas",
  about: "block deltas: ranges are bounded and round-trip, and any anchors or checksums yield a valid plan",
  files: ["kernel/core/delta/", "kernel/block-scheduling/deltas/"],
  msPerMiB: 200,
  seeds: () => [
    encodeRanges([0, 1, 2, 700].map((block) => ({ block, start: block === 2 ? 512 : 0, end: 32_768 }))),
    summarise(ROUNDS.probe, NEW, [NEW.length]),
    summarise(ROUNDS.fine, NEW, [NEW.length]),
  ],
  mutate: mutateBytes,
  run(input) {
    const ranges = decodeRanges(input);
    if (ranges !== null) {
      assertInvariant(ranges.length > 0 && ranges.length <= RANGES_MAX, "the number of ranges is bounded");
      assertInvariant(
        ranges.every(({ start, end }) => start >= 0 && start < end && end <= 32_768),
        "each range lies within a block",
      );
      assertInvariant(isDeepStrictEqual(decodeRanges(encodeRanges(ranges)), ranges), "ranges round-trip");
    }
    const plan = planBlock(input);
    const gapBytes = gapsOf(plan).reduce((sum, gap) => sum + lengthOf(gap), 0);
    assertInvariant(
      copiedBytesOf(plan) + gapBytes === plan.length,
      "copies and gaps cover the block exactly once",
    );
    assertInvariant(
      plan.copies.every((copy) => copy.offset >= 0 && copy.offset + lengthOf(copy) <= OLD.length),
      "each copy lies within the old file",
    );
    return `${ranges === null ? "refused" : sizeBucket(ranges.length)} ${plan.anchors.length} ${plan.copies.length}`;
  },
};
