/** Tests retained versions: their database records, and how startup recovery treats them. */
import { describe, expect, test } from "vitest";
import type { VPath } from "../../kernel/ids.ts";
import { PAGE_BYTES } from "../../kernel/storage/stage-size.ts";
import {
  below,
  codeOf,
  done,
  freshWorld,
  type Garden,
  grown,
  PATH,
  placeAt,
  plant,
  put,
  restarted,
  run,
  type Sealed,
  stateOf,
  worlds,
} from "./world.ts";

const FIRST = { "etc/a": "1", b: "same" };
const SECOND = { "etc/a": "2", b: "same" };
/** The signature of an earlier upload of the same image. */
const SIGNED_BEFORE = { timestamp: 5, signatures: [new Uint8Array(64).fill(3)] };
/** The longest usable name: `NAME.new.state` is exactly 255 bytes. */
const LONG = `/key/group/${"n".repeat(245)}` as VPath;

describe.each(worlds)("$world", ({ make }) => {
  const world = freshWorld(make);

  /** Uploads two versions and retains the first, which it returns. */
  function replaced(path: VPath, isTakenBack = false): Sealed {
    const place = placeAt(world, path);
    const first = put(world, FIRST, { place });
    put(world, SECOND, { place, stage: "s2", mode: "replace" });
    const state = { ...stateOf(first.index.image, 7), first: SIGNED_BEFORE };
    done(world, "done", { kind: "keep_version", place, state, stage: "s2", isTakenBack });
    return first;
  }

  const treeOf = (name: string) => below(below(world.tree(world.roots.images), "group"), name);
  const records = () => [...below(world.tree(world.roots.db), "history/key").keys()];

  test.each([
    [PATH, false],
    [PATH, true],
    [LONG, false],
  ])(
    "a retained version and its record survive repeated restarts: %s, rolled back: %s",
    (path, isTakenBack) => {
      const { image } = replaced(path, isTakenBack).index;
      for (let times = 0; times < 2; times++) {
        const { kept, problems } = restarted(world);
        expect(problems).toEqual([]);
        const state = { ...stateOf(image, 7), first: SIGNED_BEFORE };
        expect(kept).toEqual([{ path, state, stage: "s2", isTakenBack }]);
      }
      const [name = ""] = [...below(world.tree(world.roots.images), "group").keys()].filter((each) =>
        /^\.tmp\.[^/]*$/.test(each),
      );
      expect(treeOf(name)).toEqual(grown(FIRST));
    },
  );

  test("startup deletes a retained tree that has no record", () => {
    replaced(PATH);
    plant(world, world.roots.db, {}, ["history"]);
    expect(restarted(world).kept).toEqual([]);
    expect(treeOf(".tmp.app.s2").size).toBe(0);
    expect(treeOf("app")).toEqual(grown(SECOND));
  });

  test("startup deletes a record that has no tree, unless the whole image directory is empty", () => {
    replaced(PATH);
    const before = below(world.tree(world.roots.images), "group/app");
    plant(world, world.roots.images, {});
    expect(restarted(world).kept).toEqual([]);
    expect(records()).toHaveLength(1);
    plant(world, world.roots.images, { "group/app/b": "same" });
    expect(restarted(world).kept).toEqual([]);
    expect(records()).toEqual([]);
    expect(before.size).toBeGreaterThan(0);
  });

  test("startup deletes a corrupted record together with its tree", () => {
    replaced(PATH);
    const [name = ""] = records();
    plant(world, world.roots.db, { [name]: "damaged" }, ["history", "key"]);
    const { kept, problems } = restarted(world);
    expect([kept, problems, records()]).toEqual([[], [], []]);
    expect(treeOf(".tmp.app.s2").size).toBe(0);
  });

  test("startup deletes the tree of a version that was forgotten before the restart", () => {
    replaced(PATH);
    done(world, "done", { kind: "forget_version", place: placeAt(world), stage: "s2" });
    expect(treeOf(".tmp.app.s2")).toEqual(grown(FIRST));
    expect(restarted(world).kept).toEqual([]);
    expect(treeOf(".tmp.app.s2").size).toBe(0);
  });

  test("deleting a retained version removes both its tree and its record", () => {
    replaced(PATH);
    done(world, "done", { kind: "delete_old", place: placeAt(world), stage: "s2" });
    expect(records()).toEqual([]);
    expect(treeOf(".tmp.app.s2").size).toBe(0);
    expect(treeOf("app")).toEqual(grown(SECOND));
  });

  test("counts a file as reclaimable only if all of its links are in the given trees", () => {
    const [live, old] = ["l".repeat(20 * PAGE_BYTES), "o".repeat(10 * PAGE_BYTES)];
    const first = put(world, { live, "etc/old": old, page: "1" });
    const next = (garden: Garden, nth: number, { index }: Sealed): Sealed =>
      put(world, garden, {
        stage: `s${nth}`,
        timestamp: 7 + nth,
        mode: "replace",
        sources: [{ path: PATH, image: index.image }],
      });
    next({ live }, 3, next({ live, "etc/old": old, page: "2" }, 2, first));
    const pagesOf = (...stages: string[]): number => {
      const trees = stages.map((stage) => ({ path: PATH, stage }));
      const request = { kind: "count_reclaimable", root: world.roots.images, trees } as const;
      return done(world, "reclaimable", request).bytes / PAGE_BYTES;
    };
    // Each tree exclusively owns four pages: its record, two directories and the file `page`.
    expect(pagesOf("s2")).toBe(4);
    expect(pagesOf("s2", "s3")).toBe(2 * 4 + 10);
    expect(pagesOf("s9", "s2", "s3")).toBeGreaterThanOrEqual(2 * 4 + 10);
  });

  test("refuses to retain a version whose tree is missing", () => {
    const { image } = put(world, FIRST).index;
    const state = stateOf(image, 7);
    const request = { kind: "keep_version", place: placeAt(world), state, stage: "s9", isTakenBack: false };
    expect(codeOf(run(world, request as never))).toBe("stage_incomplete");
    expect(records()).toEqual([]);
  });
});
