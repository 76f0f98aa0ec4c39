/** Tests local file reuse when an existing image was indexed with a different hash algorithm. */
import { afterEach, describe, expect, test } from "vitest";
import { done, freshWorld, PATH, placeAt, prepareOf, put, worlds } from "./world.ts";

describe.each(worlds)("$world", ({ make }) => {
  const world = freshWorld(make);
  afterEach(() => expect(world.openHandles()).toBe(0));

  test("skips a local image that uses a different hash algorithm, and still reuses the others", () => {
    const sealed = put(world, { file: "content" });
    const other = done(world, "sealed", {
      kind: "seal_index",
      tree: { ...sealed.index, hashName: "sha512/256" },
    });
    expect(other.index.image).not.toBe(sealed.index.image);
    done(world, "index", { kind: "store_index", image: other.index.image, text: other.text });
    const prepare = prepareOf(placeAt(world, `${PATH}-2` as typeof PATH), sealed.index.image, "s2");
    const alone = done(world, "stage", { ...prepare, sources: [{ path: PATH, image: other.index.image }] });
    expect([alone.linkedBlocks, [...alone.stored]]).toEqual([0, [0]]);
    const same = done(world, "stage", {
      ...prepare,
      sources: [other, sealed].map(({ index: { image } }) => ({ path: PATH, image })),
    });
    expect([same.linkedBlocks, [...same.stored]]).toEqual([1, [1]]);
  });
});
