/**
 * Tests that an image that returns to its path is hard-linked from its retained version instead of being downloaded.
 */
import { describe, expect, test } from "vitest";
import type { VPath } from "../../kernel/ids.ts";
import type { DiskRequest } from "../../kernel/storage/request.ts";
import {
  below,
  done,
  freshWorld,
  grown,
  PATH,
  placeAt,
  plant,
  prepareOf,
  put,
  type Sealed,
  stateOf,
  worlds,
} from "./world.ts";

const FIRST = { "sub/a": "first", "sub/b": "same", c: "first too" };
const SECOND = { "sub/a": "second", "sub/b": "same", c: "second too" };
const OTHER = "/key/group/other" as VPath;

describe.each(worlds)("$world", ({ make }) => {
  const world = freshWorld(make);

  const sourcesOf = ({ index }: Sealed) => [{ path: PATH, image: index.image }];
  const replace = (first: Sealed) =>
    put(world, SECOND, { stage: "s2", mode: "replace", sources: sourcesOf(first) });

  /**
   * Restores the first version from its retained tree, `s2`. Returns the number of missing blocks, and commits only if
   * that is zero.
   */
  function comeBack({ index }: Sealed): number {
    const place = placeAt(world);
    const { image } = index;
    const ask = (request: DiskRequest) => done(world, "done", request);
    ask({ kind: "put_promise", place, stage: "s3", mode: "replace", state: stateOf(image, 9) });
    const request = prepareOf(place, image, "s3");
    const { stored } = done(world, "stage", { ...request, kept: "s2" });
    let missing = index.blockCount;
    for (const byte of stored) for (let bits = byte; bits > 0; bits >>= 1) missing -= bits & 1;
    if (missing > 0) return missing;
    const comeback = { kept: "s2", hidden: ["s2"] };
    const wall = 4_000_000_000_000 as never;
    ask({ kind: "commit", place, image, stage: "s3", mode: "replace", again: false, wall, comeback });
    return missing;
  }

  const tree = (name: string) => below(below(world.tree(world.roots.images), "group"), name);
  const inodes = (name: string) => below(below(world.identities(world.roots.images), "group"), name);
  const inodeOf = (name: string, file: string) => inodes(name).get(file)?.split(" ")[0];

  test("links every file from the retained tree, so that no block is missing", () => {
    const first = put(world, FIRST);
    replace(first);
    expect(comeBack(first)).toBe(0);
    expect(tree("app")).toEqual(grown(FIRST));
    expect(tree(".tmp.app.s3")).toEqual(grown(SECOND));
    for (const file of ["sub/a", "sub/b", "c"])
      expect(inodeOf("app", file)).toBe(inodeOf(".tmp.app.s2", file));
  });

  test("copies a file that another image shares, because its modification time must change", () => {
    const first = put(world, FIRST);
    put(world, { c: "first too" }, { place: placeAt(world, OTHER), stage: "o1", sources: sourcesOf(first) });
    replace(first);
    const other = inodes("other").get("c")?.split(" ")[0];
    expect(other).toBe(inodeOf(".tmp.app.s2", "c"));
    expect(comeBack(first)).toBe(0);
    expect(tree("app")).toEqual(grown(FIRST));
    expect(inodeOf("app", "c")).not.toBe(other);
    expect(inodeOf("app", "sub/a")).toBe(inodeOf(".tmp.app.s2", "sub/a"));
  });

  test("reports the blocks of missing or truncated retained files as missing", () => {
    const first = put(world, FIRST);
    replace(first);
    plant(world, world.roots.images, { a: "firs" }, ["group", ".tmp.app.s2", "sub"]);
    expect(comeBack(first)).toBe(2);
  });
});
