/**
 * Tests that servers whose clocks are up to a minute apart retain the same subset of a thousand images, with
 * `keep-min 2`, `keep-max 100`, `keep-recent 1 day` and a keep list. Some images expire during the test, at a different
 * moment on each server.
 *
 * @module-tag full
 */
import { expect, test } from "vitest";
import {
  createRig,
  foundImage,
  imageOf,
  keepList,
  pathOf,
  type Rig,
  stateOf,
  START_WALL_MS,
} from "../../../node-rig.ts";

const [IMAGE_COUNT, KEEP_MAX, DAY_MS] = [1_000, 100, 86_400_000];
const SETTINGS = {
  autoClean: true,
  keepMin: 2,
  keepMax: KEEP_MAX,
  keepRecentMs: DAY_MS,
  keepListFile: "/keep",
};
const EXPIRY_MARGIN_MS = 90_000; // An image within this margin of a day old expires during the test on every server.
const CLOCK_OFFSETS_MS = [-30_000, 0, 30_000];

type AgedImage = { readonly name: string; readonly age: number; readonly listed: boolean };

/**
 * Generates images whose ages are unrelated to their names: `recent` that stay recent, ten that expire during the test,
 * and the rest already expired.
 */
function images(recent: number): readonly AgedImage[] {
  return Array.from({ length: IMAGE_COUNT }, (_, at) => {
    const rank = (at * 377) % IMAGE_COUNT;
    const soon = rank - recent;
    const age =
      rank < recent ? rank * 60_000 : soon < 10 ? DAY_MS - soon * 5_000 : DAY_MS + 60_000 + rank * 60_000;
    return { name: `v${String(at).padStart(4, "0")}`, age, listed: at % 25 === 3 };
  });
}

/** Runs the server for `seconds`, completing its disk requests, and returns the paths that it removed. */
function removedBy(rig: Rig, seconds: number): readonly string[] {
  const removed: string[] = [];
  for (let second = 0; second < seconds; second++) {
    rig.wait(1_000);
    // Complete the other requests too, or the server would consider its disk frozen.
    for (const { request } of rig.pending.filter((each) => each.request.kind !== "remove"))
      rig.done(
        request.kind,
        request.kind === "list_index_folders" ? { kind: "folders", folders: [] } : { kind: "done" },
      );
    for (;;) {
      const next = rig.pending.find(({ request }) => request.kind === "remove");
      if (next?.request.kind !== "remove") break;
      removed.push(next.request.place.path);
      rig.done("remove");
    }
  }
  return removed;
}

test.each([
  ["more recent images than keep-max", 150],
  ["fewer recent images than keep-max", 60],
])(
  "retention removes the same images on servers with different clocks, and none before the keep list is read, with %s",
  (_, recent) => {
    const all = images(recent);
    const stored = all.map(({ name, age }, at) =>
      foundImage(pathOf(name), stateOf(imageOf(at), START_WALL_MS - age)),
    );

    const listed = all.filter((each) => each.listed).map(({ name }) => pathOf(name));
    // Compute the expected set independently: the listed images, plus the newest of those younger than a day.
    const isRetained = ({ age, listed: named }: AgedImage) =>
      named || (age < DAY_MS - EXPIRY_MARGIN_MS && all.filter((other) => other.age < age).length < KEEP_MAX);
    const expectedRemovals = all.filter((each) => !isRetained(each)).map(({ name }) => pathOf(name));
    for (const clock of CLOCK_OFFSETS_MS) {
      const rig = createRig({ settings: SETTINGS, peers: 0, limits: { oldTreeGraceMs: 0 } });
      rig.setClock(clock);
      rig.start(stored);
      expect(removedBy(rig, 35)).toEqual([]); // The keep list has not been read yet.
      rig.feed(keepList(null));
      expect(removedBy(rig, 35)).toEqual([]);
      expect([...rig.node.problems.list.keys()]).toEqual(["keep list of site"]);
      rig.feed(keepList(listed));
      expect(removedBy(rig, EXPIRY_MARGIN_MS / 1_000 + 60).toSorted()).toEqual(expectedRemovals.toSorted());
      expect([...rig.node.problems.list.keys()]).toEqual([]);
    }
  },
);
