/** Tests that pages which changed in place are found without a basis, and that other blocks still get the full search. */
import { expect, test } from "vitest";
import { BLOCK_BYTES } from "../../../../../kernel/core/index/packed.ts";
import { bitmapOf } from "../../../../../kernel/core/index/blocks/block-batch.ts";
import { candidate, createDownload, type DownloadRig, OLDER, range } from "../download-rig.ts";

const BLOCKS = 64;
const PIECES_PER_BLOCK = BLOCK_BYTES / 2_048;

function startWithout(missing: readonly number[]): { rig: DownloadRig; outputs: readonly string[] } {
  const features = ["many-blocks", "block-deltas"];
  const rig = createDownload({ blocks: BLOCKS, reuse: [OLDER], features, sources: [candidate("n1")] });
  rig.load();
  const stored = bitmapOf(range(BLOCKS).filter((block) => !missing.includes(block)));
  return { rig, outputs: rig.prepare({ stored }) };
}

/** Completes the comparison of two blocks with their old positions, in which the first `changed` pieces are not found. */
function compare(changed: number): { rig: DownloadRig; outputs: readonly string[] } {
  const { rig } = startWithout([10, 20]);
  rig.respond("GetPieceSums");
  const pieces = range(2 * PIECES_PER_BLOCK).map((at) => at % PIECES_PER_BLOCK);
  const windows = Uint8Array.from(pieces, (piece) => Number(piece >= changed));
  const offsets = Uint32Array.from(pieces, (piece) => 8_192 + piece * 2_048);
  return { rig, outputs: rig.done("match_pieces", { kind: "matches", windows, offsets }) };
}

test("a changed page is fetched without a basis", () => {
  const { rig, outputs } = compare(2);
  expect(outputs).toEqual(["GetPieceSums n1"]);
  rig.respond("GetPieceSums");
  rig.done("match_pieces", { kind: "matches", windows: new Uint8Array(32), offsets: new Uint32Array(32) });
  expect(rig.open("GetPieces n1")).toMatchObject([{ purpose: { bytes: 2 * 4_096 } }]);
  expect(rig.open("build_basis")).toEqual([]);
});

test.each([
  ["a long gap", 6],
  ["a block of which nothing is in place", PIECES_PER_BLOCK],
])("%s is looked up in the basis, because it may have moved", (_, changed) => {
  expect(compare(changed).outputs).toEqual(["build_basis"]);
});

test.each([
  [4, "GetPieceSums n1"],
  [5, "build_basis"],
])("a run of %i missing blocks starts with %s", (count, first) => {
  expect(startWithout(range(count).map((at) => 10 + at)).outputs).toEqual(["moved", first]);
});
