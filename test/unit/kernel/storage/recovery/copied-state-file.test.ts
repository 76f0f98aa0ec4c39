/** Tests startup recovery of a state file that was copied to another image's name, by an operator or from a backup. */
import { copyFileSync } from "node:fs";
import { afterEach, beforeEach, expect, test } from "vitest";
import type { VPath } from "../../../../../kernel/core/model/ids.ts";
import {
  locationAt,
  uploadTree,
  createRealWorld,
  restartAndRecover,
  runDiskRequest,
  runStartup,
  type StorageWorld,
} from "../storage-fixtures.ts";

const [A, B] = ["/key/group/a", "/key/group/b"] as VPath[] as [VPath, VPath];

let world: StorageWorld;
beforeEach(async () => {
  world = await createRealWorld();
  for (const path of [A, B]) {
    uploadTree(world, { file: path }, { place: locationAt(world, path) });
  }
  world.restart();
});
afterEach(() => {
  world.restart();
  world.end();
});

const copy = (from: string, to: string) => {
  const states = `${world.roots.db}/signatures/key/group`;
  copyFileSync(`${states}/${from}`, `${states}/${to}`);
};

test.each(["b.state", "c.state", "c.new.state"])(
  "startup reports another image's state file that was copied to %s, and does not treat the copy as an image",
  (name) => {
    const trees = world.tree(world.roots.images);
    copy("a.state", name);
    const { found, problems, complete } = runStartup(world);
    const recovered = found.filter(({ committed, promised }) => committed !== null || promised !== null);
    expect(recovered.map(({ path }) => path)).toEqual(name === "b.state" ? [A] : [A, B]);
    expect(problems).toEqual([expect.stringMatching(`${name} belongs to ${A}; kept as .${name}.backup.r1`)]);
    expect(complete).toBe(false);
    expect(world.tree(world.roots.images)).toEqual(trees);
  },
);

test("startup detects a state file copied from another image, even if that image was re-signed before the copy", () => {
  const { found } = runStartup(world);
  const state = found[0]?.committed;
  if (state === undefined || state === null) throw new Error("expected a committed image");
  expect(
    runDiskRequest(world, { kind: "put_state", place: locationAt(world, A), state, supersedes: null }).ok,
  ).toBe(true);
  copy("a.state", "b.state");
  expect(restartAndRecover(world, "r2").problems).toHaveLength(1);
});
