/** Tests when a download starts, limits and gives up block deltas. */
import { expect, test } from "vitest";
import {
  hasDeltaSupplier,
  hasOneSearcher,
  isDeltaCandidate,
  isLinkFasterThanSearch,
  shouldMeasureLink,
  suppliesDeltas,
} from "../../../../../kernel/block-scheduling/deltas/delta-policy.ts";
import type { ActiveDeltas } from "../../../../../kernel/block-scheduling/deltas/delta-state.ts";
import { newNeighbour } from "../../../../../kernel/block-scheduling/sources/neighbours.ts";
import { BLOCK_BYTES } from "../../../../../kernel/core/index/packed.ts";
import { pathOf } from "../../node-rig.ts";
import {
  candidate,
  type DownloadRig,
  OLDER,
  range,
  type RigOptions,
  startFetching,
} from "../download-rig.ts";

const FEATURES = ["many-blocks", "block-deltas"];
const RECIPES = [...FEATURES, "delta-recipes"];
const BYTES = 4 * BLOCK_BYTES;
const BASIS = {
  kind: "basis",
  files: ["/old"],
  offsets: [0],
  firstSegments: [0],
  keys: Float64Array.of(2 ** 40),
  positions: Uint16Array.of(200),
  isPartial: false,
  isSparse: false,
  isSample: false,
};
const FAST = { linkSpeedOf: () => 12_500 };
const start = (options: RigOptions = {}) =>
  startFetching({ blocks: 4, reuse: [OLDER], features: FEATURES, sources: [candidate("n1")], ...options });
const deltasOf = ({ download }: DownloadRig) => download.deltas as ActiveDeltas;

function locating(options: RigOptions = {}, basis = {}): DownloadRig {
  const rig = start(options);
  rig.done("build_basis", { ...BASIS, ...basis });
  return rig;
}

test.each([
  [{ deltaBytesMin: BYTES + 1 }, []],
  [
    { deltaBytesMin: BYTES, sampledAfterBytes: BYTES + 1, basisBytesMax: 800 },
    [{ maySample: false, bytesMax: 800 }],
  ],
  [{ sampledAfterBytes: BYTES, basisBytesMax: 80 * BYTES }, [{ maySample: true, bytesMax: 26 * BYTES }]],
])("sizes the basis by the missing data, with the limits %j", (limits, requests) => {
  expect(
    start({ limits })
      .open("build_basis")
      .map(({ request }) => request),
  ).toMatchObject(requests);
});

test.each([
  [{ blocks: 1_024 }, true],
  [{ blocks: 1_025 }, false],
  [{ features: FEATURES }, false],
  [{ reuse: [{ ...OLDER, path: pathOf("b") }] }, false],
])("one server searches for up to 32 MiB of an update if it can share recipes (%#)", (options, expected) => {
  expect(hasOneSearcher(start({ features: RECIPES, ...options }).download)).toBe(expected);
});

test.each([
  [0, 1],
  [1, 0],
])("only the first share searches: share %i builds %i bases", (part, count) => {
  const sources = [candidate("c1", { part: { part, parts: 2 } }), candidate("n1", { announces: true })];
  expect(start({ features: RECIPES, sources }).open("build_basis")).toHaveLength(count);
});

test("searches after malformed recipes, and ends deltas if the basis is empty", () => {
  const rig = start({ features: RECIPES });
  expect(rig.respond("GetRecipes", Uint8Array.of(255))).toEqual(["build_basis"]);
  expect(rig.done("build_basis", { ...BASIS, keys: new Float64Array(0) })).toEqual(["GetBlocks n1"]);
  expect(suppliesDeltas(rig.download, "n1", rig.view)).toBe(false);
});

test.each([
  ["lost", "GetBlocks n1"],
  ["unsent", "GetAnchors n1"],
] as const)("continues after three %s requests with %s", (cause, last) => {
  const rig = locating();
  const retries = range(3).flatMap(() => {
    expect(hasDeltaSupplier(rig.download, rig.view)).toBe(true);
    expect([rig.refuse("GetAnchors", cause), hasDeltaSupplier(rig.download, rig.view)]).toEqual([[], false]);
    return rig.wait(cause === "lost" ? 3_000 : 20);
  });
  expect(retries).toEqual(["GetAnchors n1", "GetAnchors n1", last]);
});

test.each([
  ["c1", false],
  ["n1", true],
])("after one refusal, %s still supplies deltas: %s", (holder, expected) => {
  const rig = locating({ sources: [candidate(holder)] });
  expect(rig.refuse("GetAnchors")).toEqual([`GetBlocks ${holder}`]);
  expect(suppliesDeltas(rig.download, holder, rig.view)).toBe(expected);
});

test.each([
  [4, "GetPieces n1"],
  [5, "GetBlocks n1"],
])("fetches %i new blocks with %s", (blocks, request) => {
  expect(locating({ blocks }).respond("GetAnchors")).toEqual([request]);
});

function rebuilding(): DownloadRig {
  const rig = locating();
  rig.respond("GetAnchors");
  rig.respond("GetPieces");
  return rig;
}

test.each([
  [0b1111, ["progress", "moved", "commit"], [], 0],
  [0b0101, ["moved", "delta_refused", "GetBlocks n1"], [1, 3], 0],
  [0b0001, ["moved", "delta_refused", "GetBlocks n1"], [1, 2, 3], 1],
  [0b0000, ["delta_refused", "GetBlocks n1"], [0, 1, 2, 3], 1],
])(
  "fetches wrongly rebuilt blocks whole, and blames the source if they are the majority (%#)",
  (found, outputs, whole, strikes) => {
    const rig = rebuilding();
    expect(rig.done("rebuild_blocks", { kind: "found", found: Uint8Array.of(found) })).toEqual(outputs);
    expect([rig.requested("n1"), deltasOf(rig).strikes.get("n1") ?? 0]).toEqual([whole, strikes]);
    expect(rig.download.progress.fetchedBytes).toBe(BYTES - whole.length * BLOCK_BYTES);
  },
);

test("backs off when rebuilt blocks cannot be written", () => {
  expect(rebuilding().fail("rebuild_blocks", "io")).toEqual(["download_resting"]);
});

test("a rebuilt block without old data does not end a file's run of new blocks", () => {
  const rig = rebuilding();
  deltasOf(rig).misses.set(1, 9);
  rig.done("rebuild_blocks", { kind: "found", found: Uint8Array.of(1) });
  expect(deltasOf(rig).misses.get(1)).toBe(9);
});

test.each([
  [63, "always", 63],
  [64, "always", 96],
  [64, "stopped", 256],
] as const)(
  "after %i new blocks of a file (search: %s), %i are fetched whole",
  (count, pieceSearch, whole) => {
    const rig = start({ blocks: 300, sources: [candidate("n1", { announces: true })] });
    rig.announce("n1", range(count));
    deltasOf(rig).pieceSearch = pieceSearch;
    rig.done("build_basis", BASIS);
    rig.respond("GetAnchors");
    expect(range(300).filter((slot) => !isDeltaCandidate(rig.download, slot))).toEqual(range(whole));
  },
);

test.each([
  ["searches for 8 blocks in the sample", 8, {}, 0, ["GetPieceSums n1"]],
  ["builds the full basis for 9 blocks", 9, {}, 0, ["build_basis"]],
  ["measures a fast link with whole blocks", 9, FAST, 0, ["GetBlocks n1", "GetBlocks n1"]],
  ["skips the search once the link is faster", 4, FAST, 1, ["GetPieces n1"]],
])("after a sample of the old version, a batch %s", (_, blocks, context, ms, outputs) => {
  const rig = locating(
    { blocks, context, limits: { sampledAfterBytes: 0, movedBytesMin: 0 } },
    { isSample: true, isPartial: true },
  );
  rig.wait(ms);
  expect(rig.respond("GetAnchors")).toEqual(outputs);
});

test.each([
  ["a large change on a fast link", {}, true, true],
  ["a slower link", { speed: 12_499 }, false, false],
  ["a small change", { movedBytesMin: BYTES + 1 }, false, false],
  ["a link to another zone", { isFar: true }, false, false],
  ["a search that keeps up", { reusedBytes: 200_000 }, false, true],
  ["a full basis", { maySample: false }, true, false],
])("decides whether to stop the search and to measure the link for %s", (_, changes, stops, measures) => {
  const { speed, movedBytesMin, isFar, ...progress } = {
    speed: 12_500,
    movedBytesMin: BYTES,
    isFar: false,
    reusedBytes: 100_000,
    maySample: true,
    ...changes,
  };
  const rig = locating({
    limits: { movedBytesMin },
    context: { linkSpeedOf: () => speed, compressionRatioOf: () => 2 },
  });
  const { download, view } = rig;
  rig.wait(10);
  download.neighbours.all.set("n1", newNeighbour(isFar));
  download.progress.fetchedBytes = 50_000;
  const [batch] = Object.assign(deltasOf(rig), progress).batches.values();
  expect([isLinkFasterThanSearch(download, "n1", view), shouldMeasureLink(download, batch!, view)]).toEqual([
    stops,
    measures,
  ]);
});
