/** A removal: its floor, its conditions, and calls that fail. Power cuts are in `test/sim/sweep.test.ts`. */
import { describe, expect, test } from "vitest";
import type { ImageId } from "../../kernel/ids.ts";
import { unlink } from "../../kernel/storage/calls.ts";
import {
  codeOf,
  done,
  failing,
  fileName,
  freshWorld,
  type Garden,
  inFolder,
  isCall,
  PATH,
  placeAt,
  plant,
  put,
  restarted,
  run,
  started,
  stateOf,
  upload,
  type World,
  worlds,
} from "./world.ts";

const TREE: Garden = { file: "content ".repeat(100), "in/side": { run: "tool" } };
const TIMESTAMP = 7; // of every upload of these worlds
const OTHER = "ab".repeat(32) as ImageId;

/** An image, and the request that removes it. */
function removalIn(world: World) {
  const sealed = put(world, TREE);
  const floor = { timestamp: TIMESTAMP, image: sealed.index.image };
  const place = placeAt(world);
  return { sealed, floor, place, request: { kind: "remove", place, floor, stage: "r1" } as const };
}

describe.each(worlds)("in $world", ({ make }) => {
  const world = freshWorld(make);

  test("an image goes, its floor stays, and readers keep what they have until it is deleted", () => {
    const { floor, place, request } = removalIn(world);
    done(world, "done", request);
    expect([...world.tree(world.roots.images).keys()]).toContain("group/.tmp.app.r1/file");
    done(world, "done", { kind: "delete_old", place, stage: "r1" });
    expect([...world.tree(world.roots.images).keys()]).toEqual(["group"]);
    const { found } = restarted(world);
    expect(found).toMatchObject([{ path: PATH, committed: null, promised: null, floor }]);
  });

  test("what was signed again, or is about to be replaced, stays", () => {
    const {
      floor: { image },
      place,
    } = removalIn(world);
    done(world, "done", { kind: "put_state", place, state: stateOf(image, 9), supersedes: null });
    const remove = (timestamp: number): string =>
      codeOf(run(world, { kind: "remove", place, floor: { timestamp, image }, stage: "r1" }));
    const before = world.tree(world.roots.images);
    expect(remove(TIMESTAMP)).toBe("state_changed");
    done(world, "done", {
      kind: "put_promise",
      place,
      state: stateOf(OTHER, 10),
      stage: "s2",
      mode: "replace",
    });
    expect(remove(9)).toBe("state_changed");
    expect(world.tree(world.roots.images)).toEqual(before);
  });

  test("a state that 0.6.12 has brought back below the floor stays, and is not removed again by a start", () => {
    const { sealed, floor, request } = removalIn(world);
    done(world, "done", request);
    upload(world, { sealed, stage: "s2" });
    const { found } = restarted(world);
    expect(found).toMatchObject([{ path: PATH, committed: { image: floor.image }, floor }]);
  });

  test("a start that cannot look at a floor does not promise again what was being removed, and the next one ends it", () => {
    const { floor, request } = removalIn(world);
    // The power goes before the state does.
    expect(codeOf(run(failing(world, isCall("unlink", "app.state")), request))).toBe("removal_begun");
    world.restart();
    const states = () => [...world.tree(world.roots.db)].filter(([path]) => path.startsWith("signatures"));
    const before = states();
    const { found, unread } = started(failing(world, isCall("open_file", "app.floor"), "too_many_open"));
    expect(found).toEqual([]);
    expect(unread).toEqual([{ key: "key", what: expect.stringContaining(PATH) }]);
    expect(states()).toEqual(before);
    expect(restarted(world).found).toMatchObject([{ committed: null, floor }]);
    const files = [...world.tree(world.roots.db).keys()].filter((path) => /app/.test(path));
    expect(files).toEqual(["signatures/key/group/app.floor"]);
  });

  test("without its directory nothing is decided", () => {
    const { request } = removalIn(world);
    plant(world, world.roots.images, {}); // another disk is mounted, or none
    const before = world.tree(world.roots.db);
    expect(codeOf(run(world, request))).toBe("missing");
    expect(world.tree(world.roots.db)).toEqual(before);
  });
});

describe.each(worlds)("in $world", ({ make }) => {
  test.each(["ours", "0.6.12"])(
    "a call that fails once, wherever that is, is made good by the next try: an image of %s",
    async (whose) => {
      for (let nth = 0; ; nth++) {
        const world = await make();
        const { request } = removalIn(world);
        // 0.6.12 writes no floor.
        if (whose === "0.6.12")
          inFolder(world, world.roots.db, "signatures/key/group", (dir) =>
            unlink(dir, fileName("app.floor")),
          );
        let calls = 0;
        const first = codeOf(
          run(
            failing(world, ({ call }) => calls++ === nth && call !== "close"),
            request,
          ),
        );
        const stands = [...world.tree(world.roots.images).keys()].includes("group/app");
        if (first !== "fine") {
          expect([nth, stands, first]).toEqual([nth, stands, stands ? "io" : "removal_begun"]);
          // What still stands is judged again: until then no start ends what a keep list may forbid by now.
          const { found, problems } = restarted(world);
          expect([nth, found[0]?.committed !== null, problems]).toEqual([nth, stands, []]);
          expect(`${nth}: ${codeOf(run(world, { ...request, stage: "r2" }))}`).toBe(`${nth}: fine`);
          done(world, "done", { kind: "delete_old", place: placeAt(world), stage: "r2" });
        }
        done(world, "done", { kind: "delete_old", place: placeAt(world), stage: "r1" });
        expect([...world.tree(world.roots.images).keys()].filter((path) => path !== "group")).toEqual([]);
        const files = [...world.tree(world.roots.db).keys()].filter((path) => /app/.test(path));
        expect(files).toEqual(["signatures/key/group/app.floor"]);
        world.end();
        if (calls <= nth) break;
      }
    },
  );
});
