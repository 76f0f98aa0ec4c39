/** Tests that a stage copies no more data from older files than its space reservation allows. */
import { expect, test } from "vitest";
import { mustRun, PATH, locationAt, sealTree, createSimWorld, runUpload } from "../storage-fixtures.ts";

const BLOCK_BYTES = 32_768;
const COMMON_PREFIX = "a".repeat(BLOCK_BYTES) + "b".repeat(BLOCK_BYTES);

test.each([
  [3 * BLOCK_BYTES, 2 * BLOCK_BYTES],
  [BLOCK_BYTES, 0],
])(
  "preparing a stage with a copy limit of %i bytes copies %i bytes from older files, and still hard-links unchanged files",
  (copyBytesMax, reusedBytes) => {
    const world = createSimWorld("weak");
    const place = locationAt(world);
    const before = sealTree(world, { changed: `${COMMON_PREFIX}1`, same: "same" });
    runUpload(world, { place, sealed: before, timestamp: 7, sources: [] });
    const { index, text } = sealTree(world, { changed: `${COMMON_PREFIX}2`, same: "same" });
    const { image } = index;
    mustRun(world, "index", { kind: "store_index", image, text });
    const sources = [{ path: PATH, image: before.index.image }];
    const request = { kind: "prepare_stage", place, image, stage: "s2", sources, afresh: false } as const;
    expect(mustRun(world, "stage", { ...request, copyBytesMax })).toMatchObject({
      reusedBytes,
      linkedBytes: 4,
      replacedBytes: 2 * BLOCK_BYTES + 5,
    });
  },
);
