/** Tests the linked layout and the locks of readers on a real file system. */
import * as fs from "node:fs";
import { dirname } from "node:path";
import { describe, expect, test } from "vitest";
import { flockShared } from "../../../../../adapters/process/libc.ts";
import type { RootName } from "../../../../../kernel/storage/io/syscall-types.ts";
import {
  adoptRequest,
  createRealWorld,
  locationAt,
  mustRun,
  PATH,
  resultCodeOf,
  runDiskRequest,
  runUpload,
  sealTree,
  uploadTree,
  uploadUntilCommit,
  useFreshWorld,
  withFailingCalls,
} from "../storage-fixtures.ts";

const world = useFreshWorld(createRealWorld);
const base = () => `${world.roots.images}/group`;
const live = () => `${base()}/app`;
const versionsRoot = () => `${dirname(world.roots.images)}/versions` as RootName;
const read = (tree: string) => fs.readFileSync(`${tree}/file`, "utf8");

function layoutOf(isLinked: boolean) {
  fs.mkdirSync(versionsRoot(), { recursive: true });
  return isLinked ? { versions: { root: versionsRoot(), link: "../versions", isPinning: true } } : {};
}
const placeOf = (isLinked = true) => ({ ...locationAt(world), ...layoutOf(isLinked) });
const start = (isLinked = true, tag = "r1") =>
  mustRun(world, "adopted", { ...adoptRequest(world, tag), ...layoutOf(isLinked) });
const deleteOld = (stage: string, isLinked = true, more = {}) =>
  runDiskRequest(world, { kind: "delete_old", place: placeOf(isLinked), stage, ...more });

/** Deploys version `n` in the stage `sN`, and returns its real path. */
function deploy(n: number, isLinked = true): string {
  const options = { place: placeOf(isLinked), stage: `s${n}`, mode: "replace", timestamp: n } as const;
  uploadTree(world, { file: `v${n}` }, options);
  return fs.realpathSync(live());
}

function lock(tree: string): number {
  const fd = fs.openSync(tree, "r");
  flockShared(fd);
  return fd;
}

test("keeps a replaced version at its real path, and shows only the link in the base directory", () => {
  const [first, second] = [deploy(1), deploy(2)];
  expect([read(first), read(second)]).toEqual(["v1", "v2"]);
  expect(fs.readdirSync(base())).toEqual(["app"]);
  expect(fs.readlinkSync(live())).toMatch(/^\.\.\/\.\.\/versions\/group\/app\.[0-9a-f]{12}\.s2[0-9a-z]{8}$/);
  deleteOld("s2");
  expect(fs.readdirSync(dirname(second)).map((name) => `${dirname(second)}/${name}`)).toEqual([second]);
});

test("replaces a link whose tree was deleted", () => {
  fs.rmSync(deploy(1), { recursive: true });
  expect(start().found).toMatchObject([{ missing: true }]);
  expect(read(deploy(2))).toBe("v2");
});

test("converts live and replaced trees in both directions without changing their identity", () => {
  deploy(1, false);
  deploy(2, false);
  const state = start(false).found[0].committed;
  deploy(3, false);
  const keep = {
    kind: "keep_version",
    place: placeOf(false),
    stage: "s3",
    state,
    isTakenBack: false,
  } as const;
  mustRun(world, "done", keep);
  const { ino, mtimeMs } = fs.statSync(live());
  for (const isLinked of [true, false, true]) {
    expect(start(isLinked)).toMatchObject({
      found: [{ isOther: false }],
      kept: [{ stage: "s3" }],
      problems: [],
    });
    expect(fs.lstatSync(live()).isSymbolicLink()).toBe(isLinked);
    expect(fs.statSync(live())).toMatchObject({ ino, mtimeMs });
    expect(fs.readdirSync(base())).toEqual(isLinked ? ["app"] : [".tmp.app.s3", "app"]);
    expect(fs.readdirSync(`${versionsRoot()}/group`)).toHaveLength(isLinked ? 2 : 0);
  }
});

test("keeps a kept version if the conversion cannot write to the versions directory", () => {
  deploy(1, false);
  const state = start(false).found[0].committed;
  deploy(2, false);
  mustRun(world, "done", {
    kind: "keep_version",
    place: placeOf(false),
    stage: "s2",
    state,
    isTakenBack: false,
  });
  const isMove = (call) => call.call === "rename" && call.from === ".tmp.app.s2";
  const failing = withFailingCalls(world, isMove, "not_permitted");
  expect(mustRun(failing, "adopted", { ...adoptRequest(world), ...layoutOf(true) }).unread).toHaveLength(1);
  expect(start().kept).toMatchObject([{ stage: "s2" }]);
});

test("resumes a stage under a new real path, because the old one may have been published", () => {
  const upload = { sealed: sealTree(world, { file: "v1" }), place: placeOf() };
  uploadUntilCommit(world, upload);
  const before = fs.realpathSync(`${versionsRoot()}/group/.tmp.app.s1`);
  expect(runUpload(world, upload).blocks).toBe(0);
  expect([read(live()), fs.existsSync(before)]).toEqual(["v1", false]);
});

test("start-up deletes an unreferenced tree, but neither other names nor the target of an operator's link", () => {
  const [first, second, third] = [deploy(1), deploy(2), deploy(3)];
  fs.unlinkSync(`${dirname(first)}/.tmp.app.s2`);
  fs.unlinkSync(`${dirname(first)}/.tmp.app.s3`);
  fs.symlinkSync(`${second}/`, `${base()}/previous`);
  fs.mkdirSync(`${dirname(first)}/notes`);
  start();
  expect([first, second, third, `${dirname(first)}/notes`].map(fs.existsSync)).toEqual([
    false,
    true,
    true,
    true,
  ]);
});

test("never deletes the tree to which an operator has pointed the path, or that another path has", () => {
  const [first, second] = [deploy(1), deploy(2)];
  fs.symlinkSync(fs.readlinkSync(live()), `${base()}/copy`);
  const copy = { ...placeOf(), path: `${PATH.slice(0, -3)}copy` };
  uploadTree(world, { file: "v2" }, { place: copy, stage: "c1", mode: "replace" });
  runDiskRequest(world, { kind: "delete_old", place: copy, stage: "c1" });
  expect(read(second)).toBe("v2");
  fs.unlinkSync(live());
  fs.symlinkSync(fs.readlinkSync(`${dirname(first)}/.tmp.app.s2`), live());
  deleteOld("s2");
  expect(read(live())).toBe("v1");
});

test("a repair leaves a tree with added files at its real path, and names that path until it is deleted", () => {
  const first = deploy(1);
  fs.writeFileSync(`${first}/maintenance.html`, "");
  const upload = {
    sealed: sealTree(world, { file: "v1" }),
    place: placeOf(),
    stage: "s2",
    mode: "replace",
  } as const;
  const { foreign } = mustRun(world, "done", uploadUntilCommit(world, upload));
  expect(`${dirname(first)}/${foreign}`).toBe(first);
  expect(start().checks).toMatchObject([{ cause: { kind: "foreign", place: first } }]);
  fs.rmSync(first, { recursive: true });
  expect(start().checks).toBeUndefined();
});

test("keeps the tree that the after hook has received until the hook succeeds for a later one", () => {
  const runHook = (succeeds: boolean) => {
    const { entry } = mustRun(world, "located", { kind: "locate_tree", place: placeOf(), stage: null });
    if (succeeds) mustRun(world, "done", { kind: "confirm_pin", place: placeOf() });
    return `${versionsRoot()}/group/${entry}`;
  };
  const first = deploy(1);
  expect(runHook(true)).toBe(first);
  deploy(2);
  runHook(false);
  deploy(3);
  expect(start().left).toMatchObject([{ stage: "s2" }, { stage: "s3" }]);
  runHook(false);
  expect([deleteOld("s2"), deleteOld("s3")].map(resultCodeOf)).toEqual(["tree_pinned", "fine"]);
  runHook(true);
  deleteOld("s2");
  expect(fs.existsSync(first)).toBe(false);
});

describe.each([false, true])("a locked version, with a versions directory: %s", (isLinked) => {
  test("survives its deletion and a start, until the lock is released", () => {
    const fd = lock(deploy(1, isLinked));
    deploy(2, isLinked);
    expect(resultCodeOf(deleteOld("s2", isLinked))).toBe("tree_in_use");
    expect(start(isLinked).left).toMatchObject([{ stage: "s2" }]);
    expect(read(`/proc/self/fd/${fd}`)).toBe("v1");
    const tree = fs.realpathSync(`/proc/self/fd/${fd}`);
    fs.closeSync(fd);
    expect(deleteOld("s2", isLinked)).toEqual({ ok: true, value: { kind: "done" } });
    expect(fs.existsSync(tree)).toBe(false);
  });

  test("is deleted by force, which the result reports", () => {
    const fd = lock(deploy(1, isLinked));
    deploy(2, isLinked);
    expect(deleteOld("s2", isLinked, { isForced: true })).toMatchObject({ value: { wasInUse: true } });
    expect(fs.readdirSync(`/proc/self/fd/${fd}`)).toEqual([]);
    fs.closeSync(fd);
  });

  test("is not trimmed as a spare tree", () => {
    const fd = lock(deploy(1, isLinked));
    deploy(2, isLinked);
    const present = { image: start(isLinked).found[0].committed.image, ages: new Uint8Array(2) };
    const spare = { stage: "s2", behind: 1, stamps: new Float64Array() };
    const trim = { kind: "trim_spare", place: placeOf(isLinked), spare, present } as const;
    expect(resultCodeOf(runDiskRequest(world, trim))).toBe("tree_in_use");
    expect(read(`/proc/self/fd/${fd}`)).toBe("v1");
    fs.closeSync(fd);
  });

  test.each([true, false])("shares its files with a rollback unless it is locked: %s", (isLocked) => {
    const fd = fs.openSync(deploy(1, isLinked), "r");
    if (isLocked) flockShared(fd);
    const before = fs.statSync(`${live()}/file`);
    deploy(2, isLinked);
    const [sealed, place] = [sealTree(world, { file: "v1" }), placeOf(isLinked)];
    const restore = { kept: "s2", hidden: ["s2"] };
    const image = sealed.index.image;
    mustRun(world, "stage", { kind: "prepare_stage", place, image, stage: "s3", sources: [], ...restore });
    const commit = uploadUntilCommit(world, { sealed, place, stage: "s3", mode: "replace" });
    mustRun(world, "done", { ...commit, comeback: restore });
    expect(fs.statSync(`${live()}/file`).ino === before.ino).toBe(!isLocked);
    expect(fs.statSync(`/proc/self/fd/${fd}/file`).mtimeMs === before.mtimeMs).toBe(isLocked);
    fs.closeSync(fd);
  });
});

test.each([
  ["uploads/photo.jpg", { first: "/uploads/photo.jpg", count: 1 }],
  ["a/b/cache", { first: "/a/b/cache", count: 1 }],
  ["notes", { first: "/notes", count: 1 }],
  ["hotfix", undefined],
])("reports the added file %s unless the next version has it", (added, expected) => {
  const files = { uploads: null, "a/b/c": "" };
  const { index } = uploadTree(world, files);
  fs.writeFileSync(`${live()}/${added}`, "");
  const sources = [{ path: PATH, image: index.image }];
  const sealed = sealTree(world, { ...files, hotfix: "x" });
  expect(runUpload(world, { sealed, sources, stage: "s2", mode: "replace" }).stage.addedFiles).toEqual(
    expected,
  );
});

test("adopts only those times of a peer that are later than the previous version, and not ahead of the clock", () => {
  const T = 2_000_000_000_000;
  uploadTree(world, { a: "", b: "", c: "", d: "" }, { timestamp: T });
  const sealed = sealTree(world, { a: "1", b: "2", c: "3", d: "4" });
  const upload = { sealed, stage: "s2", mode: "replace", timestamp: T + 9_000, wall: T + 20_000 } as const;
  const times = new BigUint64Array([0, T + 3_500, T + 500, T + 90_000, 0].map(BigInt));
  mustRun(world, "done", { ...uploadUntilCommit(world, upload), peerTimes: new Uint8Array(times.buffer) });
  const offsets = ["a", "b", "c", "d"].map(
    (name) => Math.round(fs.statSync(`${live()}/${name}`).mtimeMs) - T,
  );
  expect(offsets).toEqual([3_500, 9_000, 9_000, 9_000]);
});
