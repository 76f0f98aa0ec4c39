/**
 * A sync that failed has forgotten which pages were dirty: another one of the same file says "well", and promises nothing.
 * So what it was of goes; and where it does not go, it is not used.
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

  test("a stage whose sync failed is not taken up again", () => {
    const commit = upToCommit(world, { sealed: sealedOf(world, GARDEN) });
    const prepare = prepareOf(commit.place, commit.image, "s1");
    // The disk refuses to delete it, too.
    const refusing = failing(world, ({ call }) => ["sync", "rename", "unlink"].includes(call));
    expect(codeOf(run(refusing, commit))).toBe("stage_unsynced");
    expect(world.tree(world.roots.images).has(STAGE)).toBe(true);
    expect([...done(world, "stage", prepare).stored]).toEqual([0b11]);
    expect([...done(world, "stage", { ...prepare, afresh: true }).stored]).toEqual([0]);
    expect(world.tree(world.roots.images).has(STAGE)).toBe(false);
    expect(world.openHandles()).toBe(0);
  });

  test("and goes at once where the disk lets it", () => {
    const commit = upToCommit(world, { sealed: sealedOf(world, GARDEN) });
    const unsynced = failing(world, ({ call }) => call === "sync");
    expect(codeOf(run(unsynced, commit))).toBe("io");
    expect(world.tree(world.roots.images).has(STAGE)).toBe(false);
  });
});
