/** Tests resuming a stage that an earlier process left behind, and aborting a stage. */
import { describe, expect, test } from "vitest";
import { type FsCall, FsFailure, type FsValue } from "../../kernel/storage/call.ts";
import {
  below,
  done,
  freshWorld,
  type Garden,
  grown,
  placeAt,
  plant,
  PowerCut,
  prepareOf,
  put,
  readOf,
  restarted,
  run,
  sealedOf,
  started,
  stateOf,
  upToCommit,
  watched,
  type World,
  worlds,
  writeOf,
} from "./world.ts";

const BLOCK = 32_768;

/** Returns a view of the world that calls `after` once each file-system call has completed. */
function followed(world: World, after: (call: FsCall) => void): World {
  const perform = (call: FsCall): FsValue => {
    const value = world.fs.perform(call);
    after(call);
    return value;
  };
  return { ...world, fs: { perform } };
}

/** Runs a replace that crashes immediately after the atomic switch, and then restarts. */
function commitCutAfterExchange(world: World, garden: Garden) {
  const sealed = sealedOf(world, garden);
  const request = upToCommit(world, { sealed, stage: "s2", mode: "replace" });
  const cut = followed(world, (call) => {
    if (call.call === "rename" && call.mode === "exchange") throw new PowerCut();
  });
  expect(() => run(cut, request)).toThrow(PowerCut);
  world.restart();
  return { sealed, request };
}

describe.each(worlds)("$world", ({ make }) => {
  const world = freshWorld(make);

  test("a resumed stage counts only the blocks whose hashes match", () => {
    const sealed = sealedOf(world, { file: ["a", "b", "c"].map((each) => each.repeat(BLOCK)).join("") });
    const asked = { place: placeAt(world), sealed, stage: "s1" };
    const { image } = sealed.index;
    done(world, "index", { kind: "store_index", image, text: sealed.text });
    const prepare = prepareOf(asked.place, image, "s1");
    expect([...done(world, "stage", prepare).stored]).toEqual([0]);
    const { bytes } = done(world, "bytes", readOf(world, sealed.index, 2));
    done(world, "done", writeOf(asked, 2, bytes));
    world.restart();
    expect([...done(world, "stage", prepare).stored]).toEqual([0b100]);
  });

  test("truncates a staged file that another process has extended", () => {
    const sealed = sealedOf(world, { file: "a".repeat(BLOCK) });
    const asked = { place: placeAt(world), sealed, stage: "s1" };
    const { image } = sealed.index;
    done(world, "index", { kind: "store_index", image, text: sealed.text });
    const prepare = prepareOf(asked.place, image, "s1");
    done(world, "stage", prepare);
    const { bytes } = done(world, "bytes", readOf(world, sealed.index, 0));
    done(world, "done", writeOf(asked, 0, bytes));
    plant(world, world.roots.images, { file: "a".repeat(BLOCK + 9) }, ["group", ".tmp.app.s1"]);
    expect([...done(world, "stage", prepare).stored]).toEqual([1]);
    const file = below(world.tree(world.roots.images), "group/.tmp.app.s1").get("file");
    expect(file).toEqual(grown({ file: "a".repeat(BLOCK) }).get("file"));
  });

  test("does not write to a stage that holds the replaced tree, and finishes the commit instead", () => {
    const place = placeAt(world);
    put(world, { file: "a longer file of the image before" }, { place });
    const garden = { file: "content" };
    const { sealed, request } = commitCutAfterExchange(world, garden);

    const changes: string[] = [];
    const seen = watched(world, ({ call }) => {
      if (["open_for_write", "write", "truncate", "set_mode", "set_times"].includes(call)) changes.push(call);
    });
    const { image } = sealed.index;
    const prepare = prepareOf(place, image, "s2");
    const { stored } = done(seen, "stage", prepare);
    expect(changes).toEqual([]);
    expect([...stored]).toEqual([1]);
    done(world, "done", request);
    expect(below(world.tree(world.roots.images), "group")).toEqual(
      new Map([
        ["app", "directory"],
        ...[...grown(garden)].map(([name, what]) => [`app/${name}`, what] as const),
      ]),
    );
  });

  test("reports the image as missing while disk errors prevent startup from finishing its commit", () => {
    put(world, { file: "a longer file of the image before" });
    const { sealed } = commitCutAfterExchange(world, { file: "content" });
    const broken = followed(world, ({ call }) => {
      if (call === "rename") throw new FsFailure("io", call, "the disk reported an I/O error");
    });
    const { found } = started(broken);
    expect(found).toMatchObject([{ missing: true, promised: { state: { image: sealed.index.image } } }]);
    const [ended] = restarted(world, "r2").found;
    expect(ended).toMatchObject({ missing: false, promised: null, committed: { image: sealed.index.image } });
  });

  test("aborting a replacement leaves the committed image unchanged", () => {
    const sealed = put(world, { file: "content" });
    const place = placeAt(world);
    const before = [world.tree(world.roots.db), world.tree(world.roots.images)];
    const state = stateOf(sealed.index.image, 9);
    done(world, "done", { kind: "put_promise", place, state, stage: "s2", mode: "replace" });
    done(world, "stage", prepareOf(place, sealed.index.image, "s2"));
    expect(world.tree(world.roots.db)).not.toEqual(before[0]);
    done(world, "done", { kind: "abort", place, stage: "s2" });
    expect([world.tree(world.roots.db), world.tree(world.roots.images)]).toEqual(before);
  });
});
