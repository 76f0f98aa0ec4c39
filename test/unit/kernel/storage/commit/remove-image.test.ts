/**
 * Tests the removal of an image: its tombstone, its preconditions, and failing calls. `test/simulation/experiments/crash-points/sweep.test.ts` covers
 * power cuts.
 */
import { describe, expect, test } from "vitest";
import type { ImageId } from "../../../../../kernel/core/model/ids.ts";
import { unlink } from "../../../../../kernel/storage/io/syscalls.ts";
import {
  resultCodeOf,
  mustRun,
  withFailingCalls,
  fileName,
  useFreshWorld,
  type TreeSpec,
  inDirectory,
  isCall,
  PATH,
  locationAt,
  populateTree,
  uploadTree,
  restartAndRecover,
  runDiskRequest,
  runStartup,
  signedStateOf,
  runUpload,
  type StorageWorld,
  STORAGE_WORLDS,
} from "../storage-fixtures.ts";

const TREE: TreeSpec = { file: "content ".repeat(100), "in/side": { run: "tool" } };
const TIMESTAMP = 7; // the default for uploads in these tests
const OTHER = "ab".repeat(32) as ImageId;

/** Uploads an image, and returns it with the request that removes it. */
function setUpRemoval(world: StorageWorld) {
  const sealed = uploadTree(world, TREE);
  const floor = { timestamp: TIMESTAMP, image: sealed.index.image };
  const place = locationAt(world);
  return { sealed, floor, place, request: { kind: "remove", place, floor, stage: "r1" } as const };
}

describe.each(STORAGE_WORLDS)("$world", ({ make }) => {
  const world = useFreshWorld(make);

  test("removing an image renames its tree to a hidden name for later deletion, and leaves a tombstone", () => {
    const { floor, place, request } = setUpRemoval(world);
    mustRun(world, "done", request);
    expect([...world.tree(world.roots.images).keys()]).toContain("group/.tmp.app.r1/file");
    mustRun(world, "done", { kind: "delete_old", place, stage: "r1" });
    expect([...world.tree(world.roots.images).keys()]).toEqual(["group"]);
    const { found } = restartAndRecover(world);
    expect(found).toMatchObject([{ path: PATH, committed: null, promised: null, floor }]);
  });

  test("a removal is refused when the image has since been re-signed or has a pending replacement", () => {
    const {
      floor: { image },
      place,
    } = setUpRemoval(world);
    mustRun(world, "done", { kind: "put_state", place, state: signedStateOf(image, 9), supersedes: null });
    const remove = (timestamp: number): string =>
      resultCodeOf(
        runDiskRequest(world, { kind: "remove", place, floor: { timestamp, image }, stage: "r1" }),
      );
    const before = world.tree(world.roots.images);
    expect(remove(TIMESTAMP)).toBe("state_changed");
    mustRun(world, "done", {
      kind: "put_promise",
      place,
      state: signedStateOf(OTHER, 10),
      stage: "s2",
      mode: "replace",
    });
    expect(remove(9)).toBe("state_changed");
    expect(world.tree(world.roots.images)).toEqual(before);
  });

  test("startup keeps a removed version that 0.6.12 has restored despite the tombstone", () => {
    const { sealed, floor, request } = setUpRemoval(world);
    mustRun(world, "done", request);
    runUpload(world, { sealed, stage: "s2" });
    const { found } = restartAndRecover(world);
    expect(found).toMatchObject([{ path: PATH, committed: { image: floor.image }, floor }]);
  });

  test("startup skips a half-removed image whose floor file is unreadable, and the next start finishes the removal", () => {
    const { floor, request } = setUpRemoval(world);
    // Interrupt the removal just before it deletes the state file.
    expect(
      resultCodeOf(runDiskRequest(withFailingCalls(world, isCall("unlink", "app.state")), request)),
    ).toBe("removal_begun");
    world.restart();
    const states = () => [...world.tree(world.roots.db)].filter(([path]) => path.startsWith("signatures"));
    const before = states();
    const { found, unread } = runStartup(
      withFailingCalls(world, isCall("open_file", "app.floor"), "too_many_open"),
    );
    expect(found).toEqual([]);
    expect(unread).toEqual([{ key: "key", what: expect.stringContaining(PATH) }]);
    expect(states()).toEqual(before);
    expect(restartAndRecover(world).found).toMatchObject([{ committed: null, floor }]);
    const files = [...world.tree(world.roots.db).keys()].filter((path) => /app/.test(path));
    expect(files).toEqual(["signatures/key/group/app.floor"]);
  });

  test("removing an image fails without writing a tombstone when the base directory is missing", () => {
    const { request } = setUpRemoval(world);
    populateTree(world, world.roots.images, {}); // as if the wrong disk, or none, were mounted
    const before = world.tree(world.roots.db);
    expect(resultCodeOf(runDiskRequest(world, request))).toBe("missing");
    expect(world.tree(world.roots.db)).toEqual(before);
  });

  test("removing an image succeeds when its base directory was deleted from a volume that is still mounted", () => {
    const { floor, place, request } = setUpRemoval(world);
    populateTree(world, world.roots.images, {});
    const volume = { identity: null, outer: "/", isStacked: false, inner: null };
    mustRun(world, "done", { ...request, place: { ...place, volume } });
    expect(restartAndRecover(world).found).toMatchObject([{ path: PATH, committed: null, floor }]);
  });
});

describe.each(STORAGE_WORLDS)("$world with failing calls", { tags: "full" }, ({ make }) => {
  test.each(["this release", "0.6.12"])(
    "a retry completes the removal whichever call failed, for an image written by %s",
    async (writer) => {
      for (let nth = 0; ; nth++) {
        const world = await make();
        const { request } = setUpRemoval(world);
        // 0.6.12 does not write a floor file.
        if (writer === "0.6.12")
          inDirectory(world, world.roots.db, "signatures/key/group", (dir) =>
            unlink(dir, fileName("app.floor")),
          );
        let calls = 0;
        const first = resultCodeOf(
          runDiskRequest(
            withFailingCalls(world, ({ call }) => calls++ === nth && call !== "close"),
            request,
          ),
        );
        const isVisible = [...world.tree(world.roots.images).keys()].includes("group/app");
        if (first !== "fine") {
          expect([nth, isVisible, first]).toEqual([nth, isVisible, isVisible ? "io" : "removal_begun"]);
          // If the tree is still visible, startup must not finish the removal, because a keep list may now forbid it.
          const { found, problems } = restartAndRecover(world);
          expect([nth, found[0]?.committed !== null, problems]).toEqual([nth, isVisible, []]);
          const retry = isVisible ? request : { ...request, kind: "recover_path", image: null };
          expect(`${nth}: ${resultCodeOf(runDiskRequest(world, { ...retry, stage: "r2" }))}`).toBe(
            `${nth}: fine`,
          );
          mustRun(world, "done", { kind: "delete_old", place: locationAt(world), stage: "r2" });
        }
        mustRun(world, "done", { kind: "delete_old", place: locationAt(world), stage: "r1" });
        expect([...world.tree(world.roots.images).keys()].filter((path) => path !== "group")).toEqual([]);
        const files = [...world.tree(world.roots.db).keys()].filter((path) => /app/.test(path));
        expect(files).toEqual(["signatures/key/group/app.floor"]);
        world.end();
        if (calls <= nth) break;
      }
    },
  );
});
