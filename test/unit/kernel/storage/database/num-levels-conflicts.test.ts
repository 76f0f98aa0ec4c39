/**
 * Tests images that were stored before `num-levels` changed. They are neither served nor deleted, and the server
 * reports them to the operator.
 */
import { expect, test } from "vitest";
import type { ImageId, VPath } from "../../../../../kernel/core/model/ids.ts";
import {
  resultCodeOf,
  mustRun,
  locationAt,
  populateTree,
  adoptRequest,
  runStartup,
  runDiskRequest,
  sealSource,
  createSimWorld,
  type SimStorageWorld,
  signedStateOf,
  runUpload,
  createWorldWithImages,
} from "../storage-fixtures.ts";

// The names of state directories may resemble the server's own temporary and state files.
const PATHS = ["/key/.tmp.old/v1", "/key/group/app", "/key/web.state/cur"] as VPath[];

function startWithLevels(world: SimStorageWorld, numLevels: number, tag: string) {
  const recovered = runStartup(world, tag, numLevels);
  const trees = [world.tree(world.roots.images), world.tree(world.roots.db)];
  return { recovered, trees };
}

test.each([1, 3, 4])(
  "startup keeps images that were stored with `num-levels` 2, and reports them once, when the setting changes to %s",
  (numLevels) => {
    const { world } = createWorldWithImages(PATHS);
    const before = startWithLevels(world, 2, "r1");
    for (const tag of ["r2", "r3"]) {
      if (tag === "r3") expect(runDiskRequest(world, { kind: "mark_clean" }).ok).toBe(true);
      world.restart();
      const { recovered, trees } = startWithLevels(world, numLevels, tag);
      expect(recovered).toMatchObject({ found: [], unread: [], complete: false, wasClean: tag === "r3" });
      expect(recovered.problems).toEqual([
        expect.stringMatching(
          /^\/key: the disk has paths stored with num-levels 2, such as \/key\/.+: .+ restore the previous num-levels/,
        ),
      ]);
      expect(trees).toEqual(before.trees);
    }
    world.restart();
    expect(startWithLevels(world, 2, "r4").recovered).toMatchObject({ ...before.recovered, wasClean: false });
  },
);

test("startup reports no `num-levels` mismatch for a directory that has no state files left", () => {
  const { world } = createWorldWithImages(PATHS);
  populateTree(world, world.roots.db, { "app.floor": "" }, ["signatures", "key", "group"]);
  for (const gone of [".tmp.old", "web.state"])
    populateTree(world, world.roots.db, {}, ["signatures", "key", gone]);
  const { recovered } = startWithLevels(world, 1, "r2");
  expect(recovered.problems.filter((each) => each.includes("num-levels"))).toEqual([]);
});

test("a directory that is configured at run time is checked for images stored under another `num-levels`, as at startup", () => {
  const { world } = createWorldWithImages(PATHS);
  mustRun(world, "recovered", { kind: "recover", keys: [], tag: "r1" });
  const { found, problems, complete } = mustRun(world, "adopted", adoptRequest(world, "r2", 1));
  expect({ found, complete, told: problems.length }).toEqual({ found: [], complete: false, told: 1 });
});

test.each([
  ["directly inside an existing image", "/key/app", "/key/app/v1"],
  ["deep inside an existing image", "/key/app", "/key/app/group/v1"],
  ["to the parent of an existing image", "/key/group/app", "/key/group"],
  ["to a higher ancestor of an existing image", "/key/group/app/v1", "/key/group"],
])(
  "after `num-levels` changes, storage rejects an upload %s, but accepts other paths",
  (_, existing, path) => {
    const { world, image } = createWorldWithImages([existing as VPath]);
    const before = [world.tree(world.roots.images), world.tree(world.roots.db)];
    const writeUploadRecord = (to: string, stage: string) =>
      runDiskRequest(world, {
        kind: "put_promise",
        place: locationAt(world, to as VPath),
        state: signedStateOf(image, 9),
        stage,
        mode: "replace",
      });
    const refused = {
      ok: false,
      code: "images_of_other_levels",
      detail: expect.stringMatching(`^${existing} was stored before`),
    };
    expect(writeUploadRecord(path, "s2")).toEqual(refused);
    expect([world.tree(world.roots.images), world.tree(world.roots.db)]).toEqual(before);
    expect(writeUploadRecord(path.replace("/key/", "/key/new-"), "s3").ok).toBe(true);
  },
);

test.each([
  ["/key/app", "/key/app/v1"],
  ["/key/group/app", "/key/group"],
])("storage rejects an upload above or below the path of the pending upload %s", (existing, path) => {
  const world = createSimWorld("weak");
  const baseRequest = {
    kind: "put_promise",
    state: signedStateOf("ab".repeat(32) as ImageId, 9),
    mode: "append",
  } as const;
  expect(
    runDiskRequest(world, { ...baseRequest, place: locationAt(world, existing as VPath), stage: "s1" }).ok,
  ).toBe(true);
  const refused = runDiskRequest(world, {
    ...baseRequest,
    place: locationAt(world, path as VPath),
    stage: "s2",
  });
  expect(resultCodeOf(refused)).toBe("images_of_other_levels");
});

test("accepts an image in place of a directory whose images were all removed", () => {
  const { world, image } = createWorldWithImages(["/key/group/app" as VPath]);
  const floor = { timestamp: 7, image };
  const place = locationAt(world, "/key/group/app" as VPath);
  mustRun(world, "done", { kind: "remove", place, floor, stage: "s2" });
  const above = locationAt(world, "/key/group" as VPath);
  mustRun(world, "done", {
    kind: "put_promise",
    place: above,
    state: signedStateOf(image, 9),
    stage: "s3",
    mode: "replace",
  });
});

test("removing an image fails when a 0.6.12 server has stored another image inside it", () => {
  const { world, image } = createWorldWithImages(["/key/group/app" as VPath]);
  populateTree(world, world.roots.db, { "v1.state": "" }, ["signatures", "key", "group", "app"]);
  const before = world.tree(world.roots.images);
  const place = locationAt(world, "/key/group/app" as VPath);
  const removed = runDiskRequest(world, {
    kind: "remove",
    place,
    floor: { timestamp: 7, image },
    stage: "s2",
  });
  expect(resultCodeOf(removed)).toBe("images_of_other_levels");
  expect(world.tree(world.roots.images)).toEqual(before);
});

test("startup does not delete temporary-looking files inside an image that was stored under another `num-levels`", () => {
  const { world, image } = createWorldWithImages(["/key/app/v1" as VPath]);
  const place = locationAt(world, "/key/app/v1" as VPath);
  mustRun(world, "done", { kind: "remove", place, floor: { timestamp: 7, image }, stage: "s2" });
  populateTree(world, world.roots.source, { ".tmp.notes": "1" });
  const above = locationAt(world, "/key/app" as VPath);
  runUpload(world, { place: above, sealed: sealSource(world), stage: "s3", mode: "replace" });
  mustRun(world, "done", { kind: "delete_old", place: above, stage: "s3" });
  world.restart();
  expect(startWithLevels(world, 2, "r2").trees[0]?.has("app/.tmp.notes")).toBe(true);
});
