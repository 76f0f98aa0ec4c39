/** Tests local file reuse when an existing image was indexed with a different hash algorithm. */
import { afterEach, describe, expect, test } from "vitest";
import {
  mustRun,
  useFreshWorld,
  PATH,
  locationAt,
  prepareStageRequest,
  uploadTree,
  STORAGE_WORLDS,
} from "../storage-fixtures.ts";

describe.each(STORAGE_WORLDS)("$world", ({ make }) => {
  const world = useFreshWorld(make);
  afterEach(() => expect(world.openHandles()).toBe(0));

  test("file reuse skips a local image that was indexed with another hash algorithm, and still uses the other local images", () => {
    const sealed = uploadTree(world, { file: "content" });
    const other = mustRun(world, "sealed", {
      kind: "seal_index",
      tree: { ...sealed.index, hashName: "sha512/256" },
    });
    expect(other.index.image).not.toBe(sealed.index.image);
    mustRun(world, "index", { kind: "store_index", image: other.index.image, text: other.text });
    const prepare = prepareStageRequest(
      locationAt(world, `${PATH}-2` as typeof PATH),
      sealed.index.image,
      "s2",
    );
    const withOtherHashOnly = mustRun(world, "stage", {
      ...prepare,
      sources: [{ path: PATH, image: other.index.image }],
    });
    expect([withOtherHashOnly.linkedBlocks, [...withOtherHashOnly.stored]]).toEqual([0, [0]]);
    const withBothHashes = mustRun(world, "stage", {
      ...prepare,
      sources: [other, sealed].map(({ index: { image } }) => ({ path: PATH, image })),
    });
    expect([withBothHashes.linkedBlocks, [...withBothHashes.stored]]).toEqual([1, [1]]);
  });
});
