/**
 * After a failed sync, Linux forgets which pages were dirty, so a second sync succeeds without making the data durable.
 * A stage whose sync failed must therefore be deleted, or at least never be resumed.
 */
import { describe, expect, test } from "vitest";
import {
  codeOf,
  done,
  failing,
  freshWorld,
  type Garden,
  prepareOf,
  run,
  sealedOf,
  upToCommit,
  worlds,
} from "./world.ts";

const GARDEN: Garden = { some: "1", "sub/more": "22" };
const STAGE = "group/.tmp.app.s1/some";

describe.each(worlds)("$world", ({ make }) => {
  const world = freshWorld(make);

  test("reports stage_unsynced when the stage cannot be deleted either, and discards it on a fresh preparation", () => {
    const commit = upToCommit(world, { sealed: sealedOf(world, GARDEN) });
    const prepare = prepareOf(commit.place, commit.image, "s1");
    // The disk also refuses to delete the stage.
    const refusing = failing(world, ({ call }) => ["sync", "rename", "unlink"].includes(call));
    expect(codeOf(run(refusing, commit))).toBe("stage_unsynced");
    expect(world.tree(world.roots.images).has(STAGE)).toBe(true);
    expect([...done(world, "stage", prepare).stored]).toEqual([0b11]);
    expect([...done(world, "stage", { ...prepare, afresh: true }).stored]).toEqual([0]);
    expect(world.tree(world.roots.images).has(STAGE)).toBe(false);
    expect(world.openHandles()).toBe(0);
  });

  test("deletes a stage immediately when its sync fails", () => {
    const commit = upToCommit(world, { sealed: sealedOf(world, GARDEN) });
    const unsynced = failing(world, ({ call }) => call === "sync");
    expect(codeOf(run(unsynced, commit))).toBe("io");
    expect(world.tree(world.roots.images).has(STAGE)).toBe(false);
  });
});
