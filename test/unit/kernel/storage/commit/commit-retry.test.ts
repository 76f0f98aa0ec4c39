/**
 * Tests recovering a commit that failed after the atomic switch. By then, the replaced tree has the stage's name and must
 * not be mistaken for the stage.
 */
import { expect, test } from "vitest";
import { stateFile } from "../../../../../kernel/storage/io/on-disk-names.ts";
import {
  entriesBelow,
  createSeededRandom,
  resultCodeOf,
  withFailingCalls,
  type TreeSpec,
  expectedEntriesOf,
  uploadTree,
  runDiskRequest,
  sealTree,
  createSimWorld,
  uploadUntilCommit,
  STORAGE_WORLDS,
} from "../storage-fixtures.ts";

const OLD: TreeSpec = { same: "1", tool: "old" };
const NEW: TreeSpec = { same: "1", tool: { run: "new" }, "sub/empty": "", empty: "", link: { to: "same" } };
const STAGE = "group/.tmp.app.s2";

test.each(STORAGE_WORLDS)(
  "the recovery of a commit leaves the replaced tree unchanged for its readers: $world",
  async ({ make }) => {
    const world = await make();
    uploadTree(world, OLD);
    const commit = uploadUntilCommit(world, { sealed: sealTree(world, NEW), stage: "s2", mode: "replace" });
    let [isExchanged, syncs] = [false, 0];
    const failingOnce = withFailingCalls(world, (call) => {
      isExchanged ||= call.call === "rename" && call.mode === "exchange";
      return isExchanged && call.call === "sync" && ++syncs === 1;
    });
    expect(resultCodeOf(runDiskRequest(failingOnce, commit))).toBe("io");
    expect(entriesBelow(world.tree(world.roots.images), STAGE)).toEqual(expectedEntriesOf(OLD));
    expect(resultCodeOf(runDiskRequest(world, { ...commit, kind: "recover_path" }))).toBe("fine");
    expect(entriesBelow(world.tree(world.roots.images), STAGE)).toEqual(expectedEntriesOf(OLD));
    expect(entriesBelow(world.tree(world.roots.images), "group/app")).toEqual(expectedEntriesOf(NEW));
    world.end();
  },
);

test("the recovery of a commit makes the state file and the floor file durable after the first attempt to sync them failed", () => {
  for (let seed = 0; seed < 20; seed++) {
    const world = createSimWorld("weak");
    const commit = uploadUntilCommit(world, { sealed: sealTree(world, OLD) });
    let isStateRenamed = false;
    const failingFinalSync = withFailingCalls(world, (call) => {
      isStateRenamed ||= call.call === "rename" && call.to === stateFile("app");
      return isStateRenamed && call.call === "sync";
    });
    expect(resultCodeOf(runDiskRequest(failingFinalSync, commit))).toBe("io");
    expect(resultCodeOf(runDiskRequest(world, { ...commit, kind: "recover_path" }))).toBe("fine");
    world.disk.crash(createSeededRandom(seed));
    const remaining = [...world.tree(world.roots.db).keys()].map((path) =>
      path.slice(path.lastIndexOf("/") + 1),
    );
    expect(remaining).toEqual(expect.arrayContaining(["app.floor", "app.state"]));
  }
});
