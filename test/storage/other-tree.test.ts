/** A start tells a tree that a backup or another disk has put at a path from the one that was committed there. */
import { beforeEach, describe, expect, test } from "vitest";
import * as calls from "../../kernel/storage/calls.ts";
import { putFloor, readFloor } from "../../kernel/storage/floor.ts";
import {
  freshWorld,
  inFolder,
  placeAt,
  put,
  restarted,
  run,
  type Sealed,
  stateOf,
  upload,
  worlds,
} from "./world.ts";

describe.each(worlds)("$world", ({ make }) => {
  const world = freshWorld(make);
  let sealed: Sealed;
  let starts = 0;
  beforeEach(() => {
    sealed = put(world, { file: "one" });
  });

  function isOther(): boolean | undefined {
    const { found, problems } = restarted(world, `r${++starts}`);
    expect(problems).toEqual([]);
    expect(found).toMatchObject([{ committed: {}, missing: false }]);
    return found[0]?.isOther;
  }

  /** As if a copy of another time were there. */
  function putBack(): void {
    inFolder(world, world.roots.images, "group/app", (tree) => calls.setTimes(tree, 1_000_000));
  }

  test("what was committed is no other, also after a new signature and another start", () => {
    expect(isOther()).toBe(false);
    const state = stateOf(sealed.index.image, 50);
    run(world, { kind: "put_state", place: placeAt(world), state, supersedes: null });
    expect([isOther(), isOther()]).toEqual([false, false]);
  });

  test("what was put back is another, until the image is committed again", () => {
    putBack();
    expect([isOther(), isOther()]).toEqual([true, true]);
    upload(world, { sealed, stage: "s2" });
    expect(isOther()).toBe(false);
  });

  test("where no time was noted nothing is another", () => {
    inFolder(world, world.roots.db, "signatures/key/group", function* (states) {
      yield* putFloor(states, "app", { ...(yield* readFloor(states, "app")), treeTime: null });
    });
    putBack();
    expect(isOther()).toBe(false);
  });
});
