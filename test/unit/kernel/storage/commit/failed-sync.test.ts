/**
 * After a failed sync, Linux forgets which pages were dirty, so a second sync succeeds without making the data durable.
 * A stage whose sync failed must therefore be deleted, or at least never be resumed.
 */
import { describe, expect, test } from "vitest";
import {
  resultCodeOf,
  mustRun,
  withFailingCalls,
  useFreshWorld,
  type TreeSpec,
  prepareStageRequest,
  runDiskRequest,
  sealTree,
  uploadUntilCommit,
  STORAGE_WORLDS,
} from "../storage-fixtures.ts";

const TREE_SPEC: TreeSpec = { some: "1", "sub/more": "22" };
const STAGE = "group/.tmp.app.s1/some";

describe.each(STORAGE_WORLDS)("$world", ({ make }) => {
  const world = useFreshWorld(make);

  test("a commit fails with `stage_unsynced` when it can neither sync nor delete the stage, and a fresh download discards that stage", () => {
    const commit = uploadUntilCommit(world, { sealed: sealTree(world, TREE_SPEC) });
    const prepare = prepareStageRequest(commit.place, commit.image, "s1");
    // The disk also refuses to delete the stage.
    const failingDisk = withFailingCalls(world, ({ call }) => ["sync", "rename", "unlink"].includes(call));
    expect(resultCodeOf(runDiskRequest(failingDisk, commit))).toBe("stage_unsynced");
    expect(world.tree(world.roots.images).has(STAGE)).toBe(true);
    expect([...mustRun(world, "stage", prepare).stored]).toEqual([0b11]);
    expect([...mustRun(world, "stage", { ...prepare, afresh: true }).stored]).toEqual([0]);
    expect(world.tree(world.roots.images).has(STAGE)).toBe(false);
    expect(world.openHandles()).toBe(0);
  });

  test("a commit deletes its stage immediately when syncing the stage fails", () => {
    const commit = uploadUntilCommit(world, { sealed: sealTree(world, TREE_SPEC) });
    const failingSync = withFailingCalls(world, ({ call }) => call === "sync");
    expect(resultCodeOf(runDiskRequest(failingSync, commit))).toBe("io");
    expect(world.tree(world.roots.images).has(STAGE)).toBe(false);
  });
});
