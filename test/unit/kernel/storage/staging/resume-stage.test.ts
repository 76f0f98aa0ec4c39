/** Tests resuming a stage that an earlier process left behind, and aborting a stage. */
import { describe, expect, test } from "vitest";
import { type FsCall, FsFailure, type FsValue } from "../../../../../kernel/storage/io/syscall-types.ts";
import {
  entriesBelow,
  mustRun,
  useFreshWorld,
  type TreeSpec,
  expectedEntriesOf,
  locationAt,
  populateTree,
  PowerCut,
  prepareStageRequest,
  uploadTree,
  readSourceRequest,
  restartAndRecover,
  runDiskRequest,
  sealTree,
  runStartup,
  signedStateOf,
  uploadUntilCommit,
  withCallObserver,
  type StorageWorld,
  STORAGE_WORLDS,
  writeBlockRequest,
} from "../storage-fixtures.ts";

const BLOCK_BYTES = 32_768;

/** Returns a view of the world that calls `after` once each file-system call has completed. */
function withAfterCallHook(world: StorageWorld, after: (call: FsCall) => void): StorageWorld {
  const perform = (call: FsCall): FsValue => {
    const value = world.fs.perform(call);
    after(call);
    return value;
  };
  return { ...world, fs: { perform } };
}

/** Runs a replace that crashes immediately after the atomic switch, and then restarts. */
function commitCutAfterExchange(world: StorageWorld, treeSpec: TreeSpec) {
  const sealed = sealTree(world, treeSpec);
  const request = uploadUntilCommit(world, { sealed, stage: "s2", mode: "replace" });
  const cut = withAfterCallHook(world, (call) => {
    if (call.call === "rename" && call.mode === "exchange") throw new PowerCut();
  });
  expect(() => runDiskRequest(cut, request)).toThrow(PowerCut);
  world.restart();
  return { sealed, request };
}

describe.each(STORAGE_WORLDS)("$world", ({ make }) => {
  const world = useFreshWorld(make);

  test("resuming a stage treats a block as already downloaded only if its hash matches", () => {
    const sealed = sealTree(world, {
      file: ["a", "b", "c"].map((each) => each.repeat(BLOCK_BYTES)).join(""),
    });
    const uploadSpec = { place: locationAt(world), sealed, stage: "s1" };
    const { image } = sealed.index;
    mustRun(world, "index", { kind: "store_index", image, text: sealed.text });
    const prepare = prepareStageRequest(uploadSpec.place, image, "s1");
    expect([...mustRun(world, "stage", prepare).stored]).toEqual([0]);
    const { bytes } = mustRun(world, "bytes", readSourceRequest(world, sealed.index, 2));
    mustRun(world, "done", writeBlockRequest(uploadSpec, 2, bytes));
    world.restart();
    expect([...mustRun(world, "stage", prepare).stored]).toEqual([0b100]);
  });

  test("resuming a stage truncates a staged file that another process has extended", () => {
    const sealed = sealTree(world, { file: "a".repeat(BLOCK_BYTES) });
    const uploadSpec = { place: locationAt(world), sealed, stage: "s1" };
    const { image } = sealed.index;
    mustRun(world, "index", { kind: "store_index", image, text: sealed.text });
    const prepare = prepareStageRequest(uploadSpec.place, image, "s1");
    mustRun(world, "stage", prepare);
    const { bytes } = mustRun(world, "bytes", readSourceRequest(world, sealed.index, 0));
    mustRun(world, "done", writeBlockRequest(uploadSpec, 0, bytes));
    populateTree(world, world.roots.images, { file: "a".repeat(BLOCK_BYTES + 9) }, ["group", ".tmp.app.s1"]);
    expect([...mustRun(world, "stage", prepare).stored]).toEqual([1]);
    const file = entriesBelow(world.tree(world.roots.images), "group/.tmp.app.s1").get("file");
    expect(file).toEqual(expectedEntriesOf({ file: "a".repeat(BLOCK_BYTES) }).get("file"));
  });

  test("recovering a commit that was interrupted after the directory swap finishes it without writing to the replaced tree", () => {
    const place = locationAt(world);
    uploadTree(world, { file: "a longer file of the image before" }, { place });
    const treeSpec = { file: "content" };
    const { request } = commitCutAfterExchange(world, treeSpec);

    const changes: string[] = [];
    const observed = withCallObserver(world, ({ call }) => {
      if (["open_for_write", "truncate", "set_times"].includes(call)) changes.push(call);
    });
    mustRun(observed, "done", { ...request, kind: "recover_path" });
    expect(changes).toEqual([]);
    mustRun(world, "done", { ...request, kind: "delete_old" });
    expect(entriesBelow(world.tree(world.roots.images), "group")).toEqual(
      new Map([
        ["app", "directory"],
        ...[...expectedEntriesOf(treeSpec)].map(
          ([name, description]) => [`app/${name}`, description] as const,
        ),
      ]),
    );
  });

  test.each([
    [
      "keeps a complete stage",
      "before the switch",
      1,
      (call) => call.call === "set_mode" && call.mode === 0o755,
    ],
    ["deletes the replaced tree", "after the switch", 0, (call) => call.mode === "exchange"],
    ["deletes the replaced tree", "after the floor", 0, (call) => call.to === "app.floor"],
  ])("recovery %s if a commit stops %s and the live tree changes", (_, __, remaining, isLast) => {
    uploadTree(world, { file: "a longer file of the image before" });
    const sealed = sealTree(world, { file: "content" });
    const request = uploadUntilCommit(world, { sealed, stage: "s2", mode: "replace" });
    const cut = withAfterCallHook(world, (call) => {
      if (isLast(call)) throw new PowerCut();
    });
    expect(() => runDiskRequest(cut, request)).toThrow(PowerCut);
    world.restart();
    const staged = () => entriesBelow(world.tree(world.roots.images), "group/.tmp.app.s2").size;
    populateTree(world, world.roots.images, { added: "by another program" }, ["group", "app"]);
    expect(staged()).toBe(1);
    restartAndRecover(world, "r2");
    expect(staged()).toBe(remaining);
  });

  test("reports the image as missing while disk errors prevent startup from finishing its commit", () => {
    uploadTree(world, { file: "a longer file of the image before" });
    const { sealed } = commitCutAfterExchange(world, { file: "content" });
    const broken = withAfterCallHook(world, ({ call }) => {
      if (call === "rename") throw new FsFailure("io", call, "the disk reported an I/O error");
    });
    const { found } = runStartup(broken);
    expect(found).toMatchObject([
      { missing: true, isUnrecovered: true, promised: { state: { image: sealed.index.image } } },
    ]);
    const [recovered] = restartAndRecover(world, "r2").found;
    expect(recovered).toMatchObject({
      missing: false,
      promised: null,
      committed: { image: sealed.index.image },
    });
  });

  test("aborting a replacement leaves the committed image unchanged", () => {
    const sealed = uploadTree(world, { file: "content" });
    const place = locationAt(world);
    const before = [world.tree(world.roots.db), world.tree(world.roots.images)];
    const state = signedStateOf(sealed.index.image, 9);
    mustRun(world, "done", { kind: "put_promise", place, state, stage: "s2", mode: "replace" });
    mustRun(world, "stage", prepareStageRequest(place, sealed.index.image, "s2"));
    expect(world.tree(world.roots.db)).not.toEqual(before[0]);
    mustRun(world, "done", { kind: "abort", place, stage: "s2" });
    expect([world.tree(world.roots.db), world.tree(world.roots.images)]).toEqual(before);
  });
});
