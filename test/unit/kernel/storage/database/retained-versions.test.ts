/** Tests retained versions: their database records, and how startup recovery treats them. */
import { describe, expect, test } from "vitest";
import type { MachineId, VPath } from "../../../../../kernel/core/model/ids.ts";
import { PAGE_BYTES } from "../../../../../kernel/storage/staging/stage-size.ts";
import {
  entriesBelow,
  resultCodeOf,
  mustRun,
  useFreshWorld,
  type TreeSpec,
  expectedEntriesOf,
  PATH,
  locationAt,
  populateTree,
  uploadTree,
  restartAndRecover,
  runDiskRequest,
  type SealedSource,
  signedStateOf,
  STORAGE_WORLDS,
} from "../storage-fixtures.ts";

const FIRST = { "etc/a": "1", b: "same" };
const SECOND = { "etc/a": "2", b: "same" };
/** The signature of an earlier upload of the same image. */
const SIGNED_BEFORE = { timestamp: 5, signatures: [new Uint8Array(64).fill(3)] };
/** The longest usable name: `NAME.new.state` is exactly 255 bytes. */
const LONG_PATH = `/key/group/${"n".repeat(245)}` as VPath;

describe.each(STORAGE_WORLDS)("$world", ({ make }) => {
  const world = useFreshWorld(make);

  /** Uploads two versions and retains the first, which it returns. */
  function uploadAndRetain(path: VPath, isTakenBack = false): SealedSource {
    const place = locationAt(world, path);
    const first = uploadTree(world, FIRST, { place });
    uploadTree(world, SECOND, { place, stage: "s2", mode: "replace" });
    const state = { ...signedStateOf(first.index.image, 7), first: SIGNED_BEFORE };
    mustRun(world, "done", { kind: "keep_version", place, state, stage: "s2", isTakenBack });
    return first;
  }

  const treeOf = (name: string) => entriesBelow(entriesBelow(world.tree(world.roots.images), "group"), name);
  const records = () => [...entriesBelow(world.tree(world.roots.db), "history/key").keys()];

  test.each([
    [PATH, false],
    [PATH, true],
    [LONG_PATH, false],
  ])(
    "a retained version and its record survive repeated restarts: %s, rolled back: %s",
    (path, isTakenBack) => {
      const { image } = uploadAndRetain(path, isTakenBack).index;
      for (let times = 0; times < 2; times++) {
        const { kept, problems } = restartAndRecover(world);
        expect(problems).toEqual([]);
        const state = { ...signedStateOf(image, 7), first: SIGNED_BEFORE };
        expect(kept).toEqual([{ path, state, stage: "s2", isTakenBack }]);
      }
      const [name = ""] = [...entriesBelow(world.tree(world.roots.images), "group").keys()].filter((each) =>
        /^\.tmp\.[^/]*$/.test(each),
      );
      expect(treeOf(name)).toEqual(expectedEntriesOf(FIRST));
    },
  );

  test("the record of a retained version keeps its rejection and its canary steps", () => {
    const state = signedStateOf(uploadAndRetain(PATH).index.image, 7);
    const canarySteps = [["1".repeat(32) as MachineId]];
    const record = { state, stage: "s2", isTakenBack: true, isRejected: true, canarySteps } as const;
    mustRun(world, "done", { kind: "keep_version", place: locationAt(world, PATH), ...record });
    expect(restartAndRecover(world).kept).toEqual([{ path: PATH, ...record }]);
  });

  test("startup deletes the tree of a retained version that has no history record", () => {
    uploadAndRetain(PATH);
    populateTree(world, world.roots.db, {}, ["history"]);
    expect(restartAndRecover(world).kept).toEqual([]);
    expect(treeOf(".tmp.app.s2").size).toBe(0);
    expect(treeOf("app")).toEqual(expectedEntriesOf(SECOND));
  });

  test("startup deletes the history record of a retained version whose tree is gone, unless the whole image directory is empty", () => {
    uploadAndRetain(PATH);
    const before = entriesBelow(world.tree(world.roots.images), "group/app");
    populateTree(world, world.roots.images, {});
    expect(restartAndRecover(world).kept).toEqual([]);
    expect(records()).toHaveLength(1);
    populateTree(world, world.roots.images, { "group/app/b": "same" });
    expect(restartAndRecover(world).kept).toEqual([]);
    expect(records()).toEqual([]);
    expect(before.size).toBeGreaterThan(0);
  });

  test("startup deletes a corrupted history record together with the tree of its retained version", () => {
    uploadAndRetain(PATH);
    const [name = ""] = records();
    populateTree(world, world.roots.db, { [name]: "damaged" }, ["history", "key"]);
    const { kept, problems } = restartAndRecover(world);
    expect([kept, problems, records()]).toEqual([[], [], []]);
    expect(treeOf(".tmp.app.s2").size).toBe(0);
  });

  test("startup deletes the tree of a retained version whose record `forget_version` removed before the restart", () => {
    uploadAndRetain(PATH);
    mustRun(world, "done", { kind: "forget_version", place: locationAt(world), stage: "s2" });
    expect(treeOf(".tmp.app.s2")).toEqual(expectedEntriesOf(FIRST));
    expect(restartAndRecover(world).kept).toEqual([]);
    expect(treeOf(".tmp.app.s2").size).toBe(0);
  });

  test("deleting a retained version removes both its tree and its record", () => {
    uploadAndRetain(PATH);
    mustRun(world, "done", { kind: "delete_old", place: locationAt(world), stage: "s2" });
    expect(records()).toEqual([]);
    expect(treeOf(".tmp.app.s2").size).toBe(0);
    expect(treeOf("app")).toEqual(expectedEntriesOf(SECOND));
  });

  test("the space that deleting retained versions would free includes a file only if all of its hard links are in those versions", () => {
    const [live, old] = ["l".repeat(20 * PAGE_BYTES), "o".repeat(10 * PAGE_BYTES)];
    const first = uploadTree(world, { live, "etc/old": old, page: "1" });
    const next = (treeSpec: TreeSpec, nth: number, { index }: SealedSource): SealedSource =>
      uploadTree(world, treeSpec, {
        stage: `s${nth}`,
        timestamp: 7 + nth,
        mode: "replace",
        sources: [{ path: PATH, image: index.image }],
      });
    next({ live }, 3, next({ live, "etc/old": old, page: "2" }, 2, first));
    const pagesOf = (...stages: string[]): number => {
      const trees = stages.map((stage) => ({ path: PATH, stage }));
      const request = { kind: "count_reclaimable", root: world.roots.images, trees } as const;
      return mustRun(world, "reclaimable", request).bytes / PAGE_BYTES;
    };
    // Each tree exclusively owns four pages: its record, two directories and the file `page`.
    expect(pagesOf("s2")).toBe(4);
    expect(pagesOf("s2", "s3")).toBe(2 * 4 + 10);
    const trees = ["s2", "s3"].map((stage) => ({ path: PATH, stage }));
    const inodesOf = (countsLinks: boolean): number =>
      mustRun(world, "reclaimable", {
        kind: "count_reclaimable",
        root: world.roots.images,
        trees,
        countsLinks,
      }).inodes;
    expect([inodesOf(false), inodesOf(true)]).toEqual([2 * 4 + 1, 2 * 6]);
    expect(pagesOf("s9", "s2", "s3")).toBeGreaterThanOrEqual(2 * 4 + 10);
  });

  test("refuses to retain a version whose tree is missing", () => {
    const { image } = uploadTree(world, FIRST).index;
    const state = signedStateOf(image, 7);
    const request = {
      kind: "keep_version",
      place: locationAt(world),
      state,
      stage: "s9",
      isTakenBack: false,
    };
    expect(resultCodeOf(runDiskRequest(world, request as never))).toBe("stage_incomplete");
    expect(records()).toEqual([]);
  });
});
