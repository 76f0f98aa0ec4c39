/** Tests the summaries of new data, and the search for it in an old version. A miss costs only traffic, so no other check sees it. */
import { expect, test } from "vitest";
import { anchorKeyOf, fingerprintAt, selectAnchor } from "../../../../../kernel/core/delta/anchors.ts";
import { findAnchor, firstExtentsOf, segmentNear } from "../../../../../kernel/core/delta/basis.ts";
import {
  createPieceSearch,
  findPieces,
  setWantedPieces,
} from "../../../../../kernel/core/delta/piece-checksums.ts";
import { anchorAt, summarise } from "../../../../../kernel/core/delta/summaries.ts";

const BASIS = {
  files: ["/a", "/a", "/b"],
  offsets: [0, 10_240, 2_048],
  firstSegments: [0, 2, 5],
  positions: Uint16Array.of(1, 2, 3, 4, 5, 6, 7),
  keys: Float64Array.from([7, 8, 5, 9, 7, 3, 7], anchorKeyOf).sort(),
};

test("maps an offset to the nearest segment of its own file", () => {
  const near = (file, offsets) =>
    offsets.map((at) => segmentNear(BASIS, firstExtentsOf(BASIS).get(file), at));
  expect(near("/a", [1_023, 1_024, 10_239, 10_240, 11_264, 99_999])).toEqual([0, 1, 1, 2, 3, 4]);
  expect(near("/b", [0, 3_072, 99_999])).toEqual([5, 6, 6]);
});

test("finds the closest anchor with a fingerprint, and the earlier one in a tie", () => {
  expect([0, 2, 3, 5, 9].map((near) => findAnchor(BASIS, 7, near).offset)).toEqual([
    1, 1, 12_293, 12_293, 3_079,
  ]);
  expect([3, 6].map((fingerprint) => findAnchor(BASIS, fingerprint, 0))).toEqual([
    { file: "/b", offset: 2_054, segment: 5 },
    null,
  ]);
});

test("finds each wanted piece once, where a plain search does", () => {
  const pieces = ["aaaaa", "bcdef", "ghijk", "bcdef", "deflm"];
  const sums = summarise({ kind: "checksums", size: 5 }, Buffer.from("aaaaabcdefghijkbcdeflm"), [5, 17]);
  const search = createPieceSearch(5);
  for (const [at, old] of ["bcd", "aaaaabcdefbcdeflm", "ghijk", "xghijkbcdeflmx"].entries()) {
    const [first, found] = [at % 2, pieces.map(() => -1)];
    setWantedPieces(search, sums, first, 4);
    findPieces(search, Buffer.from(old), (piece, offset) => (found[piece] = offset));
    expect(found).toEqual(pieces.map((piece, number) => (number < first ? -1 : old.indexOf(piece))));
  }
});

test("anchors count from the start of their range, and need 128 bytes", () => {
  const bytes = Uint8Array.from({ length: 555 }, (_, at) => (at * at) % 251);
  const summary = summarise({ kind: "anchors", size: 256 }, bytes, [127, 128, 300]);
  const anchor = (base, at) => ({ position: at - base, fingerprint: fingerprintAt(bytes, at) });
  expect([0, 1, 2, 3].map((piece) => anchorAt(summary, piece))).toEqual([
    { position: 0, fingerprint: 0 },
    anchor(127, 255),
    anchor(255, selectAnchor(bytes, 383, 511)),
    anchor(255, selectAnchor(bytes, 427, 555)),
  ]);
});
