/**
 * Tests that an image that returns to its path is hard-linked from its retained version instead of being downloaded.
 */
import { describe, expect, test } from "vitest";
import type { VPath } from "../../../../../kernel/core/model/ids.ts";
import type { DiskRequest } from "../../../../../kernel/storage/disk-requests.ts";
import {
  entriesBelow,
  mustRun,
  useFreshWorld,
  expectedEntriesOf,
  PATH,
  locationAt,
  populateTree,
  prepareStageRequest,
  uploadTree,
  type SealedSource,
  signedStateOf,
  STORAGE_WORLDS,
} from "../storage-fixtures.ts";

const FIRST = { "sub/a": "first", "sub/b": "same", c: "first too" };
const SECOND = { "sub/a": "second", "sub/b": "same", c: "second too" };
const OTHER = "/key/group/other" as VPath;

describe.each(STORAGE_WORLDS)("$world", ({ make }) => {
  const world = useFreshWorld(make);

  const sourcesOf = ({ index }: SealedSource) => [{ path: PATH, image: index.image }];
  const replace = (first: SealedSource) =>
    uploadTree(world, SECOND, { stage: "s2", mode: "replace", sources: sourcesOf(first) });

  /**
   * Restores the first version from its retained tree, `s2`. Returns the number of missing blocks, and commits only if
   * that is zero.
   */
  function restore({ index }: SealedSource): number {
    const place = locationAt(world);
    const { image } = index;
    const perform = (request: DiskRequest) => mustRun(world, "done", request);
    perform({ kind: "put_promise", place, stage: "s3", mode: "replace", state: signedStateOf(image, 9) });
    const request = prepareStageRequest(place, image, "s3");
    const { stored } = mustRun(world, "stage", { ...request, kept: "s2" });
    let missing = index.blockCount;
    for (const byte of stored) for (let bits = byte; bits > 0; bits >>= 1) missing -= bits & 1;
    if (missing > 0) return missing;
    const comeback = { kept: "s2", hidden: ["s2"] };
    const wall = 4_000_000_000_000 as never;
    perform({ kind: "commit", place, image, stage: "s3", mode: "replace", again: false, wall, comeback });
    return missing;
  }

  const tree = (name: string) => entriesBelow(entriesBelow(world.tree(world.roots.images), "group"), name);
  const inodes = (name: string) =>
    entriesBelow(entriesBelow(world.identities(world.roots.images), "group"), name);
  const inodeOf = (name: string, file: string) => inodes(name).get(file)?.split(" ")[0];

  test("a rollback hard-links every file from the retained version, so that no block has to be downloaded", () => {
    const first = uploadTree(world, FIRST);
    replace(first);
    expect(restore(first)).toBe(0);
    expect(tree("app")).toEqual(expectedEntriesOf(FIRST));
    expect(tree(".tmp.app.s3")).toEqual(expectedEntriesOf(SECOND));
    for (const file of ["sub/a", "sub/b", "c"])
      expect(inodeOf("app", file)).toBe(inodeOf(".tmp.app.s2", file));
  });

  test("a rollback copies a retained file that another image shares instead of linking it, because its mtime must change", () => {
    const first = uploadTree(world, FIRST);
    uploadTree(
      world,
      { c: "first too" },
      { place: locationAt(world, OTHER), stage: "o1", sources: sourcesOf(first) },
    );
    replace(first);
    const other = inodes("other").get("c")?.split(" ")[0];
    expect(other).toBe(inodeOf(".tmp.app.s2", "c"));
    expect(restore(first)).toBe(0);
    expect(tree("app")).toEqual(expectedEntriesOf(FIRST));
    expect(inodeOf("app", "c")).not.toBe(other);
    expect(inodeOf("app", "sub/a")).toBe(inodeOf(".tmp.app.s2", "sub/a"));
  });

  test("a rollback has to download the blocks of retained files that are missing or truncated", () => {
    const first = uploadTree(world, FIRST);
    replace(first);
    populateTree(world, world.roots.images, { a: "firs" }, ["group", ".tmp.app.s2", "sub"]);
    expect(restore(first)).toBe(2);
  });
});
