/**
 * Tests startup recovery of images below a directory whose name starts with a dot. Such paths are rejected now, but
 * existing images must be preserved.
 */
import { expect, test } from "vitest";
import type { VPath } from "../../../../../kernel/core/model/ids.ts";
import { entriesBelow, populateTree, runStartup, createWorldWithImages } from "../storage-fixtures.ts";

const PATHS = ["/key/.tmp.probe.x/v1", "/key/.well-known/v1"] as VPath[];

test("startup recovers images below a directory whose name starts with a dot, even if that name looks temporary", () => {
  const { world, image } = createWorldWithImages(PATHS);
  const { found, problems, complete } = runStartup(world);
  expect(found).toMatchObject(PATHS.map((path) => ({ path, committed: { image }, missing: false })));
  expect({ problems, complete }).toEqual({ problems: [], complete: true });
  for (const path of PATHS)
    expect(entriesBelow(world.tree(world.roots.images), path.slice("/key/".length))).toEqual(
      new Map([["file", "644 1"]]),
    );
});

test("startup reports a state file in a dot directory as a possible stray copy when its image is missing, and does not download the image", () => {
  const { world } = createWorldWithImages(PATHS);
  populateTree(world, world.roots.images, {});
  const { found, problems, complete } = runStartup(world);
  expect({ found, complete }).toEqual({ found: [], complete: false });
  expect(problems).toEqual(
    PATHS.map((path) => expect.stringContaining(`${path}: this state file has no version`)),
  );
});
