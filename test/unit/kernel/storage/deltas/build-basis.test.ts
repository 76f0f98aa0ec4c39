/** Tests how the basis of block deltas divides its size limit, and how blocks are rebuilt from an old version. */
import { describe, expect, test } from "vitest";
import { utf8Encode } from "../../../../../kernel/core/base/text.ts";
import { SEGMENT_BYTES } from "../../../../../kernel/core/delta/anchors.ts";
import type { DiskRequest } from "../../../../../kernel/storage/disk-requests.ts";
import { deployTree, failAt, LIVE, pathsCalled, putPath, STAGED, stageTree } from "../path-fixtures.ts";
import { entriesBelow, expectedEntriesOf, mustRun, PATH, sealTree } from "../storage-fixtures.ts";

describe("with one changed and one removed file of 8 KiB, and one that is too small to use", () => {
  const {
    world,
    place,
    image: older,
  } = deployTree({ changed: "a".repeat(8192), removed: "b".repeat(8192), tiny: "c" });
  const { image } = stageTree(world, { changed: "new" });
  const request = {
    kind: "build_basis",
    place,
    image,
    older: { path: PATH, image: older },
    stored: new Uint8Array(1),
    bytesMax: 16_384,
    maySample: true,
  } as const;

  test.each([
    [20_000, 8192],
    [16_384, 8192],
    [8192, 4096],
  ])("a limit of %i bytes gives each file %i", (bytesMax, each) => {
    const basis = mustRun(world, "basis", { ...request, bytesMax });
    const segments = each / SEGMENT_BYTES;
    expect(basis).toMatchObject({
      files: ["/changed", "/removed"],
      offsets: [0, 0],
      firstSegments: [0, segments],
      isPartial: each < 8192,
      isSparse: each < 8192,
      isSample: false,
    });
    expect([basis.keys.length, basis.positions.length, world.openHandles()]).toEqual([
      2 * segments,
      2 * segments,
      0,
    ]);
  });

  test("the basis is empty without a budget, the older index or readable files", () => {
    expect(mustRun(world, "basis", { ...request, bytesMax: 0 }).files).toEqual([]);
    for (const pattern of [`open_file .*${older}.*`, `open_file ${LIVE}/.*`, `read ${LIVE}/.*`])
      expect(mustRun(failAt(world, pattern), "basis", request).keys).toHaveLength(0);
  });
});

test("rebuilds blocks from copies and literals, opens the old file once, and creates no file for a mismatch", () => {
  const { world, place } = deployTree({ old: "0123456789" });
  const { index } = sealTree(world, { a: "A12B67C", b: "wrong", c: "01D", d: "E01", e: "345" });
  putPath(world, STAGED, null);
  const recipe = (file: string, length: number, ...copies: number[][]) => ({
    file,
    offset: 0,
    length,
    copies: copies.map(([start, end, offset]) => ({ file: "/old", start, end, offset })),
  });
  const recipes = [
    recipe("/a", 7, [1, 3, 1], [4, 6, 6]),
    recipe("/b", 5, [0, 4, 0]),
    recipe("/c", 3, [0, 2, 0]),
    recipe("/d", 3, [1, 3, 0]),
    recipe("/e", 3, [0, 3, 3]),
  ];
  const request = {
    kind: "rebuild_blocks",
    place,
    stage: "s2",
    older: PATH,
    recipes,
    hashName: index.hashName,
    hashes: index.hashes,
    bytes: utf8Encode("ABC?DE"),
  } as DiskRequest;
  const opened = pathsCalled(world, "open_file", (view) =>
    expect(mustRun(view, "found", request).found).toEqual(Uint8Array.of(0b11101)),
  );
  expect(opened).toEqual([`${LIVE}/old`]);
  expect(entriesBelow(world.tree(place.root), "group/.tmp.app.s2")).toEqual(
    expectedEntriesOf({ a: "A12B67C", c: "01D", d: "E01", e: "345" }),
  );
});
