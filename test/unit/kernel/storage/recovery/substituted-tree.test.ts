/**
 * Tests that startup detects when the tree at a path is not the committed one, for example after a restore from backup
 * or a disk swap.
 */
import { beforeEach, describe, expect, test } from "vitest";
import * as calls from "../../../../../kernel/storage/io/syscalls.ts";
import { putFloor, readFloor } from "../../../../../kernel/storage/database/replay-protection.ts";
import {
  fileName,
  useFreshWorld,
  inDirectory,
  locationAt,
  uploadTree,
  restartAndRecover,
  runDiskRequest,
  type SealedSource,
  signedStateOf,
  runUpload,
  STORAGE_WORLDS,
} from "../storage-fixtures.ts";

describe.each(STORAGE_WORLDS)("$world", ({ make }) => {
  const world = useFreshWorld(make);
  let sealed: SealedSource;
  let starts = 0;
  beforeEach(() => {
    sealed = uploadTree(world, { file: "one" });
  });

  function isSubstituted(): boolean | undefined {
    const { found, problems } = restartAndRecover(world, `r${++starts}`);
    expect(problems).toEqual([]);
    expect(found).toMatchObject([{ committed: {}, missing: false }]);
    return found[0]?.isOther;
  }

  /** Changes the tree's modification time, as restoring an older copy would. */
  function simulateRestore(ms = 1_000_000): void {
    inDirectory(world, world.roots.images, "group/app", (tree) => calls.setTimes(tree, ms));
  }

  test("startup does not report the committed tree as substituted after the image is re-signed", () => {
    expect(isSubstituted()).toBe(false);
    const state = signedStateOf(sealed.index.image, 50);
    runDiskRequest(world, { kind: "put_state", place: locationAt(world), state, supersedes: null });
    expect([isSubstituted(), isSubstituted()]).toEqual([false, false]);
  });

  test("startup reports a tree that was restored from backup as substituted, until the image is committed again", () => {
    simulateRestore();
    expect([isSubstituted(), isSubstituted()]).toEqual([true, true]);
    runUpload(world, { sealed, stage: "s2" });
    expect(isSubstituted()).toBe(false);
  });

  test("startup reports the tree as substituted if the floor records the commit of a newer image", () => {
    inDirectory(world, world.roots.db, "signatures/key/group", function* (states) {
      const floor = yield* readFloor(states, "app");
      const published = { image: "f".repeat(64), timestamp: floor.published.timestamp + 1 };
      yield* putFloor(states, "app", { ...floor, published });
    });
    expect(isSubstituted()).toBe(true);
  });

  test("startup distinguishes two trees of one second, but accepts a backup that has dropped the milliseconds", () => {
    runUpload(world, { sealed, stage: "s2", mode: "replace", timestamp: 9_020, mtimeStepMs: 1 });
    simulateRestore(9_010);
    expect(isSubstituted()).toBe(true);
    simulateRestore(9_000);
    expect(isSubstituted()).toBe(false);
  });

  test("startup reports a tree whose files were replaced as missing", () => {
    inDirectory(world, world.roots.images, "group/app", (tree) =>
      calls.rename(tree, fileName("file"), tree, fileName("maintenance"), "keep"),
    );
    simulateRestore();
    expect(restartAndRecover(world, "r0").found).toMatchObject([{ missing: true, isOther: true }]);
  });

  test("startup cannot detect a substituted tree, and reports none, when the floor file does not record the tree's mtime", () => {
    inDirectory(world, world.roots.db, "signatures/key/group", function* (states) {
      yield* putFloor(states, "app", { ...(yield* readFloor(states, "app")), treeTime: null });
    });
    simulateRestore();
    expect(isSubstituted()).toBe(false);
  });
});
