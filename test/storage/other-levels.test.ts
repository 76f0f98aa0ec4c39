/**
 * Tests images that were stored before `num-levels` changed. They are neither served nor deleted, and the server
 * reports them to the operator.
 */
import { expect, test } from "vitest";
import type { ImageId, VPath } from "../../kernel/ids.ts";
import {
  codeOf,
  done,
  placeAt,
  plant,
  adoptRequest,
  started,
  run,
  seal,
  simWorld,
  type SimWorld,
  stateOf,
  upload,
  uploadedTo,
} from "./world.ts";

// The names of state directories may resemble the server's own temporary and state files.
const PATHS = ["/key/.tmp.old/v1", "/key/group/app", "/key/web.state/cur"] as VPath[];

function startedWith(world: SimWorld, numLevels: number, tag: string) {
  const recovered = started(world, tag, numLevels);
  const trees = [world.tree(world.roots.images), world.tree(world.roots.db)];
  return { recovered, trees };
}

test.each([1, 3, 4])("preserves and reports two-level images once when num-levels is %s", (numLevels) => {
  const { world } = uploadedTo(PATHS);
  const before = startedWith(world, 2, "r1");
  for (const tag of ["r2", "r3"]) {
    if (tag === "r3") expect(run(world, { kind: "mark_clean" }).ok).toBe(true);
    world.restart();
    const { recovered, trees } = startedWith(world, numLevels, tag);
    expect(recovered).toMatchObject({ found: [], unread: [], complete: false, wasClean: tag === "r3" });
    expect(recovered.problems).toEqual([
      expect.stringMatching(
        /^\/key: the disk has paths stored with num-levels 2, such as \/key\/.+: .+ restore the previous num-levels/,
      ),
    ]);
    expect(trees).toEqual(before.trees);
  }
  world.restart();
  expect(startedWith(world, 2, "r4").recovered).toMatchObject({ ...before.recovered, wasClean: false });
});

test("does not report a directory that has no state files left", () => {
  const { world } = uploadedTo(PATHS);
  plant(world, world.roots.db, { "app.floor": "" }, ["signatures", "key", "group"]);
  for (const gone of [".tmp.old", "web.state"]) plant(world, world.roots.db, {}, ["signatures", "key", gone]);
  const { recovered } = startedWith(world, 1, "r2");
  expect(recovered.problems.filter((each) => each.includes("num-levels"))).toEqual([]);
});

test("checks a base directory that is added at run time in the same way", () => {
  const { world } = uploadedTo(PATHS);
  done(world, "recovered", { kind: "recover", keys: [], tag: "r1" });
  const { found, problems, complete } = done(world, "adopted", adoptRequest(world, "r2", 1));
  expect({ found, complete, told: problems.length }).toEqual({ found: [], complete: false, told: 1 });
});

test.each([
  ["directly inside an existing image", "/key/app", "/key/app/v1"],
  ["deep inside an existing image", "/key/app", "/key/app/group/v1"],
  ["to the parent of an existing image", "/key/group/app", "/key/group"],
  ["to a higher ancestor of an existing image", "/key/group/app/v1", "/key/group"],
])("rejects an upload %s, but accepts other paths", (_, kept, path) => {
  const { world, image } = uploadedTo([kept as VPath]);
  const before = [world.tree(world.roots.images), world.tree(world.roots.db)];
  const promise = (to: string, stage: string) =>
    run(world, {
      kind: "put_promise",
      place: placeAt(world, to as VPath),
      state: stateOf(image, 9),
      stage,
      mode: "replace",
    });
  const refused = {
    ok: false,
    code: "images_of_other_levels",
    detail: expect.stringMatching(`^${kept} was stored before`),
  };
  expect(promise(path, "s2")).toEqual(refused);
  expect([world.tree(world.roots.images), world.tree(world.roots.db)]).toEqual(before);
  expect(promise(path.replace("/key/", "/key/new-"), "s3").ok).toBe(true);
});

test.each([
  ["/key/app", "/key/app/v1"],
  ["/key/group/app", "/key/group"],
])("protects the path of the pending upload %s from uploads at another depth", (kept, path) => {
  const world = simWorld("weak");
  const ask = { kind: "put_promise", state: stateOf("ab".repeat(32) as ImageId, 9), mode: "append" } as const;
  expect(run(world, { ...ask, place: placeAt(world, kept as VPath), stage: "s1" }).ok).toBe(true);
  const refused = run(world, { ...ask, place: placeAt(world, path as VPath), stage: "s2" });
  expect(codeOf(refused)).toBe("images_of_other_levels");
});

test("accepts an image in place of a directory whose images were all removed", () => {
  const { world, image } = uploadedTo(["/key/group/app" as VPath]);
  const floor = { timestamp: 7, image };
  const place = placeAt(world, "/key/group/app" as VPath);
  done(world, "done", { kind: "remove", place, floor, stage: "s2" });
  const above = placeAt(world, "/key/group" as VPath);
  done(world, "done", {
    kind: "put_promise",
    place: above,
    state: stateOf(image, 9),
    stage: "s3",
    mode: "replace",
  });
});

test("refuses to remove an image inside which a 0.6.12 server has stored another image", () => {
  const { world, image } = uploadedTo(["/key/group/app" as VPath]);
  plant(world, world.roots.db, { "v1.state": "" }, ["signatures", "key", "group", "app"]);
  const before = world.tree(world.roots.images);
  const place = placeAt(world, "/key/group/app" as VPath);
  const removed = run(world, { kind: "remove", place, floor: { timestamp: 7, image }, stage: "s2" });
  expect(codeOf(removed)).toBe("images_of_other_levels");
  expect(world.tree(world.roots.images)).toEqual(before);
});

test("startup does not delete files inside an image of another depth, even if they look temporary", () => {
  const { world, image } = uploadedTo(["/key/app/v1" as VPath]);
  const place = placeAt(world, "/key/app/v1" as VPath);
  done(world, "done", { kind: "remove", place, floor: { timestamp: 7, image }, stage: "s2" });
  plant(world, world.roots.source, { ".tmp.notes": "1" });
  const above = placeAt(world, "/key/app" as VPath);
  upload(world, { place: above, sealed: seal(world), stage: "s3", mode: "replace" });
  done(world, "done", { kind: "delete_old", place: above, stage: "s3" });
  world.restart();
  expect(startedWith(world, 2, "r2").trees[0]?.has("app/.tmp.notes")).toBe(true);
});
