/**
 * Tests startup recovery of images below a directory whose name starts with a dot. Such paths are rejected now, but
 * existing images must be preserved.
 */
import { expect, test } from "vitest";
import type { VPath } from "../../../../../kernel/core/model/ids.ts";
import { entriesBelow, populateTree, runStartup, createWorldWithImages } from "../storage-fixtures.ts";

const PATHS = ["/key/.tmp.probe.x/v1", "/key/.well-known/v1"] as VPath[];

test("recovers images below dot directories, even if the name looks like a temporary file", () => {
  const { world, image } = createWorldWithImages(PATHS);
  const { found, problems, complete } = runStartup(world);
  expect(found).toMatchObject(PATHS.map((path) => ({ path, committed: { image }, missing: false })));
  expect({ problems, complete }).toEqual({ problems: [], complete: true });
  for (const path of PATHS)
    expect(entriesBelow(world.tree(world.roots.images), path.slice("/key/".length))).toEqual(
      new Map([["file", "644 1"]]),
    );
});

test("reports a state file without a tree in a dot directory as a possible copy, and does not download it", () => {
  const { world } = createWorldWithImages(PATHS);
  populateTree(world, world.roots.images, {});
  const { found, problems, complete } = runStartup(world);
  expect({ found, complete }).toEqual({ found: [], complete: false });
  expect(problems).toEqual(
    PATHS.map((path) => expect.stringContaining(`${path}: this state file has no version`)),
  );
});
