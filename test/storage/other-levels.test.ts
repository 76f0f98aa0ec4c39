/** `num-levels` was changed: what is there from before is neither served nor lost, and the operator hears of it. */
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

// Folders of states may be called like files of ours.
const PATHS = ["/key/.tmp.old/v1", "/key/group/app", "/key/web.state/cur"] as VPath[];

function startedWith(world: SimWorld, numLevels: number, tag: string) {
  const recovered = started(world, tag, numLevels);
  const trees = [world.tree(world.roots.images), world.tree(world.roots.db)];
  return { recovered, trees };
}

test.each([1, 3, 4])("images of 2 levels where %s are configured stay, and are told once", (numLevels) => {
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

test("a folder that has no states any more is none of them", () => {
  const { world } = uploadedTo(PATHS);
  plant(world, world.roots.db, { "app.floor": "" }, ["signatures", "key", "group"]);
  for (const gone of [".tmp.old", "web.state"]) plant(world, world.roots.db, {}, ["signatures", "key", gone]);
  const { recovered } = startedWith(world, 1, "r2");
  expect(recovered.problems.filter((each) => each.includes("num-levels"))).toEqual([]);
});

test("a directory that is added while the server runs is looked through in the same way", () => {
  const { world } = uploadedTo(PATHS);
  done(world, "recovered", { kind: "recover", keys: [], tag: "r1" });
  const { found, problems, complete } = done(world, "adopted", adoptRequest(world, "r2", 1));
  expect({ found, complete, told: problems.length }).toEqual({ found: [], complete: false, told: 1 });
});

test.each([
  ["in a kept image", "/key/app", "/key/app/v1"],
  ["further down in one", "/key/app", "/key/app/group/v1"],
  ["in the place of a folder with kept images", "/key/group/app", "/key/group"],
  ["further up", "/key/group/app/v1", "/key/group"],
])("nothing is uploaded %s, and others go on", (_, kept, path) => {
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
])("an image that is promised and not here yet keeps its place: %s", (kept, path) => {
  const world = simWorld("weak");
  const ask = { kind: "put_promise", state: stateOf("ab".repeat(32) as ImageId, 9), mode: "append" } as const;
  expect(run(world, { ...ask, place: placeAt(world, kept as VPath), stage: "s1" }).ok).toBe(true);
  const refused = run(world, { ...ask, place: placeAt(world, path as VPath), stage: "s2" });
  expect(codeOf(refused)).toBe("images_of_other_levels");
});

test("where all images of a folder were removed, an image takes its place", () => {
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

test("what a server of 0.6.12 has put into an image is not removed with it", () => {
  const { world, image } = uploadedTo(["/key/group/app" as VPath]);
  plant(world, world.roots.db, { "v1.state": "" }, ["signatures", "key", "group", "app"]);
  const before = world.tree(world.roots.images);
  const place = placeAt(world, "/key/group/app" as VPath);
  const removed = run(world, { kind: "remove", place, floor: { timestamp: 7, image }, stage: "s2" });
  expect(codeOf(removed)).toBe("images_of_other_levels");
  expect(world.tree(world.roots.images)).toEqual(before);
});

test("a start takes nothing out of a kept image, whatever is called like a file of ours in it", () => {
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
