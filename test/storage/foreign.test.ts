/**
 * Tests replacing a foreign tree, which is one that has no state file, while each call fails in turn. The path must
 * never be empty or hold a mixture, and the foreign tree must survive intact. `test/sim/sweep.test.ts` covers power
 * cuts.
 */
import { describe, expect, test } from "vitest";
import type { VPath } from "../../kernel/ids.ts";
import { FsFailure } from "../../kernel/storage/call.ts";
import {
  below,
  type Garden,
  grown,
  placeAt,
  plant,
  put,
  requestsOf,
  restarted,
  run,
  type Sealed,
  sealedOf,
  simWorld,
  watched,
  type World,
} from "./world.ts";

const THEIRS: Garden = { file: "theirs ".repeat(300), "in/side": { run: "tool" } };
const OURS: Garden = { file: "ours", other: "ours, too" };
const shown = (map: Map<string, string>): string =>
  JSON.stringify([...map].toSorted(([a], [b]) => (a < b ? -1 : 1)));
const [WANT_THEIRS, WANT_OURS] = [shown(grown(THEIRS)), shown(grown(OURS))];

function begin(): { readonly world: World; readonly sealed: Sealed } {
  const world = simWorld("weak");
  const sealed = sealedOf(world, OURS);
  plant(world, world.roots.images, THEIRS, ["group", "app"]);
  return { world, sealed };
}

const atName = (world: World): string => shown(below(world.tree(world.roots.images), "group/app"));

/**
 * Runs a replace in which call number `failed` fails, and checks the path after each rename. Returns the number of
 * calls made.
 */
function replace(world: World, sealed: Sealed, stage: string, failed = -1): number {
  let [calls, isRenamed] = [0, false];
  const seen = watched(world, ({ call }) => {
    if (isRenamed) expect([WANT_THEIRS, WANT_OURS], `call ${calls}`).toContain(atName(world));
    isRenamed = call === "rename";
    if (calls++ === failed && call !== "close") throw new FsFailure("io", call, "EIO");
  });
  const requests = requestsOf(world, { sealed, stage, mode: "replace" });
  for (let next = requests.next(); next.done !== true; ) {
    const result = run(next.value.kind === "read_source" ? world : seen, next.value);
    if (!result.ok) return calls;
    next = requests.next(result);
  }
  run(seen, { kind: "delete_old", place: placeAt(world), stage });
  return calls;
}

/** Returns true if the foreign tree is intact, either at the path or set aside next to the new image. */
function isKept(world: World): boolean {
  if (atName(world) !== WANT_OURS) return atName(world) === WANT_THEIRS;
  const tree = world.tree(world.roots.images);
  const aside = [...tree.keys()].filter((path) => /^group\/\.tmp\.foreign\.[^/]+$/.test(path));
  return aside.some((path) => shown(below(tree, path)) === WANT_THEIRS);
}

describe("replacing a tree that has no state file", () => {
  test("sets the foreign tree aside and never leaves the path empty", () => {
    const { world, sealed } = begin();
    replace(world, sealed, "s1");
    expect([atName(world), isKept(world)]).toEqual([WANT_OURS, true]);
  });

  test("preserves the foreign tree whichever call fails, even after a second upload", () => {
    for (let failed = 0, calls = 1; failed <= calls; failed++) {
      const { world, sealed } = begin();
      calls = replace(world, sealed, "s1", failed);
      replace(world, sealed, "s2");
      run(world, { kind: "delete_old", place: placeAt(world), stage: "s1" });
      expect(isKept(world), `call ${failed}`).toBe(true);
    }
  });
});

test("leaves nothing behind when it replaces an image whose name starts with `foreign.`", () => {
  const world = simWorld("weak");
  const place = placeAt(world, "/key/group/foreign.app" as VPath);
  put(world, { file: "old" }, { place });
  put(world, { more: "new" }, { place, stage: "s2", mode: "replace" });
  restarted(world);
  const names = [...world.tree(world.roots.images).keys()].filter((path) => /^group\/[^/]*$/.test(path));
  expect(names).toEqual(["group/foreign.app"]);
});
