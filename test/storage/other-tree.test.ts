/**
 * Tests that startup detects when the tree at a path is not the committed one, for example after a restore from backup
 * or a disk swap.
 */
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

  /** Changes the tree's modification time, as restoring an older copy would. */
  function putBack(): void {
    inFolder(world, world.roots.images, "group/app", (tree) => calls.setTimes(tree, 1_000_000));
  }

  test("recognises the committed tree after it is re-signed and across restarts", () => {
    expect(isOther()).toBe(false);
    const state = stateOf(sealed.index.image, 50);
    run(world, { kind: "put_state", place: placeAt(world), state, supersedes: null });
    expect([isOther(), isOther()]).toEqual([false, false]);
  });

  test("reports a restored tree as substituted until the image is committed again", () => {
    putBack();
    expect([isOther(), isOther()]).toEqual([true, true]);
    upload(world, { sealed, stage: "s2" });
    expect(isOther()).toBe(false);
  });

  test("does not report a substitution when the floor file has no tree time", () => {
    inFolder(world, world.roots.db, "signatures/key/group", function* (states) {
      yield* putFloor(states, "app", { ...(yield* readFloor(states, "app")), treeTime: null });
    });
    putBack();
    expect(isOther()).toBe(false);
  });
});
