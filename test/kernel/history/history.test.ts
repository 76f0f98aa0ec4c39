/** Which replaced versions a server keeps. */
import { expect, test } from "vitest";
import { DEFAULT_SETTINGS } from "../../../kernel/config.ts";
import { getEntry } from "../../../kernel/catalog/catalog.ts";
import { beginCanary } from "../../../kernel/canary/plans.ts";
import { takeKept } from "../../../kernel/history/history.ts";
import type { ImageId } from "../../../kernel/ids.ts";
import {
  createRig,
  directoryOf,
  imageOf,
  machineOf,
  pathOf,
  type Rig,
  type RigOptions,
  stateOf,
  WALL,
} from "../rig.ts";

const PATH = pathOf("a");

/** The operator sets how many versions stay. */
function keep(rig: Rig, keepVersions: number, settings: RigOptions["settings"] = {}): void {
  const everywhere = { ...DEFAULT_SETTINGS.everywhere, keepVersions };
  const directories = [directoryOf("site", settings)];
  rig.feed({ kind: "config_changed", directories, settings: { ...DEFAULT_SETTINGS, everywhere } });
}

function rigWith(keepVersions: number, more: RigOptions = {}): Rig {
  const rig = createRig({ limits: { oldTreeGraceMs: 2_000 }, ...more });
  rig.start();
  rig.open(2);
  keep(rig, keepVersions, more.settings);
  return rig;
}

let uploads = 0;
function put(rig: Rig, image: ImageId, name = "a"): void {
  uploads += 1;
  rig.upload(2, uploads, name, image, WALL + uploads);
  rig.commit(image);
}

const keptOf = (rig: Rig, path = PATH): readonly ImageId[] =>
  (rig.node.history.kept.get(path) ?? []).map(({ version }) => version.image);

const requestsOf = (rig: Rig, kind: string): number =>
  rig.pending.filter(({ request }) => request.kind === kind).length;

test("the newest versions stay, as many as are set, and the others are deleted", () => {
  const rig = rigWith(2);
  for (const image of [1, 2, 3, 4]) put(rig, imageOf(image));
  expect(keptOf(rig)).toEqual([imageOf(3), imageOf(2)]);
  rig.wait(10_000);
  // The first upload has replaced nothing, and what would have the name of its stage is deleted as well.
  expect(requestsOf(rig, "delete_old")).toBe(2);
});

test("without the setting none stays", () => {
  const rig = rigWith(0);
  for (const image of [1, 2]) put(rig, imageOf(image));
  expect(keptOf(rig)).toEqual([]);
  expect(requestsOf(rig, "keep_version")).toBe(0);
});

test("an image that comes back is not kept beside itself", () => {
  const rig = rigWith(5);
  for (const image of [1, 2, 1, 2]) put(rig, imageOf(image));
  expect(keptOf(rig)).toEqual([imageOf(1)]);
});

test("a lower number counts after a minute: the file that had it may be missing for a moment", () => {
  const rig = rigWith(3);
  for (const image of [1, 2, 3, 4]) put(rig, imageOf(image));
  keep(rig, 1);
  rig.wait(50_000);
  expect(keptOf(rig)).toHaveLength(3);
  rig.wait(20_000);
  expect(keptOf(rig)).toEqual([imageOf(3)]);
});

test("with auto-clean images and kept versions together are at most keep-max-directories", () => {
  const settings = { autoClean: true, keepMax: 4, keepMin: 1 };
  const rig = rigWith(5, { settings });
  put(rig, imageOf(9), "b");
  for (const image of [1, 2, 3, 4, 5]) put(rig, imageOf(image));
  rig.wait(1_000);
  expect(keptOf(rig)).toEqual([imageOf(4), imageOf(3)]);
});

test("when room gets short the older half goes first, and an upload is refused only after the last one", () => {
  const rig = rigWith(5);
  for (const image of [1, 2, 3, 4, 5]) put(rig, imageOf(image));
  rig.wait(3_000);
  const places = [{ root: null, totalBytes: 2 ** 36, freeBytes: 1 }];
  const left: number[] = [];
  for (let look = 0; look < 4; look++) {
    rig.feed({ kind: "space", places });
    left.push(keptOf(rig).length);
    rig.wait(1_000);
  }
  expect(left).toEqual([2, 1, 0, 0]);
  expect(rig.node.chores.fullRoots.size).toBe(1);
});

test("a version without a record on the disk is dropped", () => {
  const rig = rigWith(5);
  for (const image of [1, 2]) put(rig, imageOf(image));
  rig.disk("keep_version", { ok: false, code: "no_space", detail: "" });
  expect(keptOf(rig)).toEqual([]);
});

test("an image that is signed again, or comes back, still knows how it came first", () => {
  const rig = rigWith(5);
  for (const image of [1, 2, 1]) put(rig, imageOf(image));
  const { committed } = getEntry(rig.node.catalog, PATH);
  expect(committed?.first?.timestamp).toBe(WALL + uploads - 2);
  uploads += 1;
  rig.upload(2, uploads, "a", imageOf(1), WALL + uploads);
  const last = rig.pending.findLast(({ request }) => request.kind === "put_state")?.request;
  expect(last).toMatchObject({ state: { first: { timestamp: WALL + uploads - 3 } } });
});

test("a version that does not stay is unknown to the next start at once, also while programs still read its tree", () => {
  const rig = rigWith(1);
  for (const image of [1, 2, 3]) put(rig, imageOf(image));
  expect(requestsOf(rig, "forget_version")).toBe(1);
  expect(requestsOf(rig, "delete_old")).toBe(0);
});

test("after a power cut a version is kept once, although it has two records", () => {
  const rig = rigWith(5);
  for (const image of [1, 2]) put(rig, imageOf(image));
  const tree = { path: PATH, isTakenBack: false };
  const trees = [
    { ...tree, state: stateOf(imageOf(3), WALL - 3), stage: "x" },
    { ...tree, state: stateOf(imageOf(3), WALL - 9), stage: "y" },
    { ...tree, state: stateOf(imageOf(2), WALL - 5), stage: "z" },
  ];
  takeKept(rig.node, trees);
  expect(keptOf(rig)).toEqual([imageOf(1), imageOf(3)]);
});

/** The way back from the newest version: signed for the very next moment. */
function takeBack(rig: Rig, image: ImageId): void {
  rig.upload(2, 100 + uploads, "a", image, WALL + uploads + 1);
  rig.commit(image);
}

test("a version that was taken back is known as such, and goes before all others when a newer upload comes", () => {
  const rig = rigWith(2);
  for (const image of [1, 2, 3]) {
    put(rig, imageOf(image));
    uploads += 10; // people are slower than that
  }
  uploads -= 10;
  takeBack(rig, imageOf(2));
  const marked = () => rig.node.history.kept.get(PATH)?.map((each) => each.isTakenBack);
  expect([keptOf(rig), marked()]).toEqual([
    [imageOf(3), imageOf(1)],
    [true, false],
  ]);
  const last = rig.pending.findLast(({ request }) => request.kind === "keep_version")?.request;
  expect(last).toMatchObject({ state: { image: imageOf(3) }, isTakenBack: true });
  uploads += 10;
  put(rig, imageOf(4));
  expect(keptOf(rig)).toEqual([imageOf(2), imageOf(1)]);
});

test("the last version that was refused stays beside as many others as are set, until a newer upload comes", () => {
  const rig = rigWith(2);
  for (const image of [1, 2, 3]) put(rig, imageOf(image));
  const state = stateOf(imageOf(9), WALL + uploads + 5);
  const trees = [{ path: PATH, isTakenBack: true, state, stage: "x" }];
  takeKept(rig.node, trees);
  rig.wait(70_000);
  expect(keptOf(rig)).toEqual([imageOf(9), imageOf(2), imageOf(1)]);
  uploads += 10;
  put(rig, imageOf(4));
  expect(keptOf(rig)).toEqual([imageOf(3), imageOf(2)]);
});

test("a version that is uploaded again is not taken back any more", () => {
  const rig = rigWith(3);
  for (const image of [1, 2]) {
    put(rig, imageOf(image));
    uploads += 10;
  }
  uploads -= 10;
  takeBack(rig, imageOf(1));
  uploads += 10;
  put(rig, imageOf(2));
  uploads += 10;
  put(rig, imageOf(3));
  expect(rig.node.history.kept.get(PATH)?.map((each) => each.isTakenBack)).toEqual([false, false]);
});

test("a version whose canary release has failed is taken back, also by a newer upload", () => {
  const rig = rigWith(2);
  put(rig, imageOf(1));
  uploads += 10;
  put(rig, imageOf(2));
  const version = { image: imageOf(2), timestamp: WALL + uploads };
  beginCanary(rig.node, PATH, version, { steps: [[machineOf(9)]], retreat: null });
  for (const canary of rig.node.canary.running.values()) canary.failed = machineOf(9);
  uploads += 10;
  put(rig, imageOf(3));
  expect(rig.node.history.kept.get(PATH)?.map((each) => each.isTakenBack)).toEqual([true, false]);
});
