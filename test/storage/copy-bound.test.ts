/** Tests that a stage copies no more data from older files than its space reservation allows. */
import { expect, test } from "vitest";
import { done, PATH, placeAt, sealedOf, simWorld, upload } from "./world.ts";

const BLOCK = 32_768;
const BEGINNING = "a".repeat(BLOCK) + "b".repeat(BLOCK);

test.each([
  [3 * BLOCK, 2 * BLOCK],
  [BLOCK, 0],
])(
  "with a copy limit of %i bytes, copies %i bytes and still links unchanged files",
  (copyBytesMax, reusedBytes) => {
    const world = simWorld("weak");
    const place = placeAt(world);
    const before = sealedOf(world, { changed: `${BEGINNING}1`, same: "same" });
    upload(world, { place, sealed: before, timestamp: 7, sources: [] });
    const { index, text } = sealedOf(world, { changed: `${BEGINNING}2`, same: "same" });
    const { image } = index;
    done(world, "index", { kind: "store_index", image, text });
    const sources = [{ path: PATH, image: before.index.image }];
    const request = { kind: "prepare_stage", place, image, stage: "s2", sources, afresh: false } as const;
    expect(done(world, "stage", { ...request, copyBytesMax })).toMatchObject({
      reusedBytes,
      linkedBytes: 4,
      replacedBytes: 2 * BLOCK + 5,
    });
  },
);
