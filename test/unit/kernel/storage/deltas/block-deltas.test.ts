/** Tests the storage routines of block deltas on the real and the simulated file system. */
import { afterEach, describe, expect, test } from "vitest";
import { type ByteString, byteString, bytesOf } from "../../../../../kernel/core/base/text.ts";
import { findAnchor } from "../../../../../kernel/core/delta/basis.ts";
import { anchorAt, type SummaryFormat } from "../../../../../kernel/core/delta/summaries.ts";
import { BLOCK_BYTES } from "../../../../../kernel/core/index/packed.ts";
import type { OldCopy } from "../../../../../kernel/core/delta/recipes.ts";
import {
  createSeededRandom,
  locationAt,
  mustRun,
  PATH,
  prepareStageRequest,
  resultCodeOf,
  runDiskRequest,
  sealTree,
  STORAGE_WORLDS,
  type TreeSpec,
  uploadTree,
  useFreshWorld,
} from "../storage-fixtures.ts";

function randomText(seed: number, length: number): string {
  const random = createSeededRandom(seed);
  return byteString(Uint8Array.from({ length }, () => 32 + random(95)));
}

const TEXT = randomText(1, 4 * BLOCK_BYTES);
const OTHER = randomText(2, 20_000);
const [OLD, NEW] = ["/old", "/new"] as [ByteString, ByteString];

describe.each(STORAGE_WORLDS)("$world: block deltas", ({ make }) => {
  const world = useFreshWorld(make);
  afterEach(() => expect(world.openHandles()).toBe(0));

  /** Commits `before`, and prepares a stage for `after`. */
  function prepareUpdate(before: TreeSpec, after: TreeSpec) {
    const older = { path: PATH, image: uploadTree(world, before).index.image };
    const { index, text } = sealTree(world, after);
    const [place, { image }] = [locationAt(world), index];
    mustRun(world, "index", { kind: "store_index", image, text });
    const request = { ...prepareStageRequest(place, image, "s2"), sources: [older] };
    const stage = mustRun(world, "stage", { ...request, shiftedTails: true });
    const buildBasis = (bytesMax = 1e9, maySample = false) =>
      mustRun(world, "basis", {
        kind: "build_basis",
        place,
        image,
        older,
        stored: stage.stored,
        bytesMax,
        maySample,
      });
    return { index, place, stage, buildBasis };
  }

  function summariseNew(format: SummaryFormat, offset: number, length: number) {
    const ranges = { files: [NEW], offsets: [offset], lengths: [length] };
    return { kind: "summarise_sources", root: world.roots.source, format, ...ranges } as const;
  }

  test("copies the blocks after an insertion without any checksums, even if the last block has changed too", () => {
    const edited = `${TEXT.slice(0, 40_000)}inserted${TEXT.slice(40_000, -1)}\n`;
    expect(prepareUpdate({ old: TEXT }, { old: edited }).stage.stored).toEqual(Uint8Array.of(0b01101));
  });

  test("builds the basis from the unused blocks of changed files and from removed files", () => {
    const edited = `${TEXT.slice(0, 70_000)}\n${TEXT.slice(70_001)}`;
    const [same, renamed] = [randomText(3, 5_000), randomText(4, 5_000)];
    const { buildBasis } = prepareUpdate(
      { changed: TEXT, old: OTHER, same, before: renamed },
      { changed: edited, same, after: renamed },
    );
    const basis = buildBasis();
    expect(basis).toMatchObject({
      files: ["/changed", OLD],
      offsets: [2 * BLOCK_BYTES, 0],
      isPartial: false,
    });
    expect(basis.keys).toHaveLength(32 + 20);
    expect(buildBasis(8_192)).toMatchObject({
      files: ["/changed", OLD],
      firstSegments: [0, 4],
      isPartial: true,
    });
    expect(buildBasis(8_192).keys).toHaveLength(8);
  });

  test("thins out a large file evenly, for a sample and to meet the size limit", () => {
    const { buildBasis } = prepareUpdate({ old: randomText(5, 40 * BLOCK_BYTES) }, { new: OTHER });
    expect(buildBasis()).toMatchObject({ offsets: [0], isSparse: false, isSample: false });
    expect(buildBasis(1e9, true)).toMatchObject({ offsets: [0, 32 * BLOCK_BYTES], isSample: true });
    const offsets = [0, 8, 16, 24, 32].map((block) => block * BLOCK_BYTES);
    expect(buildBasis(10 * BLOCK_BYTES)).toMatchObject({ offsets, isSparse: true, isSample: false });
  });

  test("locates the data of a renamed and shifted file by its anchor", () => {
    const { buildBasis } = prepareUpdate({ old: TEXT }, { new: TEXT.slice(777) });
    const request = summariseNew({ kind: "anchors", size: BLOCK_BYTES }, BLOCK_BYTES, BLOCK_BYTES);
    const { position, fingerprint } = anchorAt(mustRun(world, "sums", request).sums, 0);
    const found = findAnchor(buildBasis(), fingerprint, 0);
    expect(found).toMatchObject({ file: OLD, offset: 777 + BLOCK_BYTES + position });
  });

  test("finds the unchanged pieces at any offset, including an overlapping last piece, and skips a missing file", () => {
    const edited = `${OTHER.slice(10, 300)}\n${OTHER.slice(300, 900)}`;
    const { place } = prepareUpdate({ old: OTHER }, { new: edited });
    const { sums } = mustRun(world, "sums", summariseNew({ kind: "checksums", size: 256 }, 0, edited.length));
    const windows = [NEW, OLD].map((file) => ({ file, offset: 4, length: 2_000 }));
    const searches = [{ pieces: 4, windows }];
    expect(
      mustRun(world, "matches", { kind: "match_pieces", place, older: PATH, size: 256, sums, searches }),
    ).toEqual({
      kind: "matches",
      windows: Uint8Array.of(2, 0, 2, 2),
      offsets: Uint32Array.of(10 - 4, 0, 10 + 511 - 4, 900 - 256 - 4),
    });
  });

  test("fails to summarise a range beyond the end of a source file that has shrunk", () => {
    sealTree(world, { new: OTHER });
    const request = summariseNew({ kind: "checksums", size: 256 }, 0, OTHER.length + 1);
    expect(resultCodeOf(runDiskRequest(world, request))).toBe("io");
  });

  test("writes a rebuilt block only if it matches its hash", () => {
    const content = `head${OTHER.slice(100, 600)}tail`;
    const { index, place } = prepareUpdate({ old: OTHER }, { new: content });
    const whole = { file: NEW, offset: 0, length: content.length };
    const rebuild = (copy: Partial<OldCopy>) =>
      mustRun(world, "found", {
        kind: "rebuild_blocks",
        place,
        stage: "s2",
        older: PATH,
        recipes: [{ ...whole, copies: [{ start: 4, end: 504, file: OLD, offset: 100, ...copy }] }],
        hashName: index.hashName,
        hashes: index.hashes,
        bytes: bytesOf("headtail" as ByteString),
      }).found[0];
    const readBack = { kind: "read_block", place, stage: "s2", ...whole } as const;
    expect([rebuild({ offset: 101 }), rebuild({ offset: 1e9 }), rebuild({ file: NEW })]).toEqual([0, 0, 0]);
    expect(resultCodeOf(runDiskRequest(world, readBack))).toBe("missing");
    expect(rebuild({})).toBe(1);
    expect(byteString(mustRun(world, "bytes", readBack).bytes)).toBe(content);
  });
});
