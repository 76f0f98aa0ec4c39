/** Images below a folder with a leading dot, which were taken once: a start keeps them. */
import { expect, test } from "vitest";
import type { VPath } from "../../kernel/ids.ts";
import { below, plant, started, uploadedTo } from "./world.ts";

const PATHS = ["/key/.tmp.probe.x/v1", "/key/.well-known/v1"] as VPath[];

test("they are found with their trees, whatever the folder is called", () => {
  const { world, image } = uploadedTo(PATHS);
  const { found, problems, complete } = started(world);
  expect(found).toMatchObject(PATHS.map((path) => ({ path, committed: { image }, missing: false })));
  expect({ problems, complete }).toEqual({ problems: [], complete: true });
  for (const path of PATHS)
    expect(below(world.tree(world.roots.images), path.slice("/key/".length))).toEqual(
      new Map([["file", "644 1"]]),
    );
});

test("a state there that has no image may be a copy: it is told, and nothing is fetched for it", () => {
  const { world } = uploadedTo(PATHS);
  plant(world, world.roots.images, {});
  const { found, problems, complete } = started(world);
  expect({ found, complete }).toEqual({ found: [], complete: false });
  expect(problems).toEqual(
    PATHS.map((path) => expect.stringContaining(`${path}: this state file has no version`)),
  );
});
