/** An image gets room only if the reserve stays free, or if it frees room itself. */
import { expect, test } from "vitest";
import { isAvoided } from "../../../kernel/downloads/avoided.ts";
import type { RootName } from "../../../kernel/storage/call.ts";
import {
  createRig,
  found,
  imageOf,
  indexOf,
  pathOf,
  type Rig,
  sentFrames,
  stageLacking,
  stateOf,
  WALL,
} from "../rig.ts";

const MIB = 2 ** 20;
const BLOCKS_OF_MIB = 32;
const [OLD, NEW, OTHER] = [imageOf(1), imageOf(2), imageOf(3)];
const REFUSED = { notification: { type: "AbortedImage", reason: "no_space" } };

/** Its reserve is 2 MiB. */
function look(rig: Rig, freeMib: number): void {
  const place = { root: "/srv/site" as RootName, totalBytes: 64 * MIB, freeBytes: freeMib * MIB };
  rig.feed({ kind: "space", places: [place] });
}

/** It has an image at `x`. */
function server(freeMib: number): Rig {
  const rig = createRig();
  rig.start([found(pathOf("x"), stateOf(OLD, WALL - 1))]);
  rig.open(2);
  look(rig, freeMib);
  return rig;
}

/** The disk has the index, and none of the blocks. */
function prepare(rig: Rig, mib: number, image = NEW, more: object = {}): void {
  const blocks = mib * BLOCKS_OF_MIB;
  const all = Array.from({ length: blocks }, (_, block) => block);
  rig.done("load_index", { kind: "index", index: indexOf(image, blocks) });
  rig.done("prepare_stage", { ...stageLacking(blocks, all), ...more });
}

function upload(rig: Rig, name: string, mib: number, image = NEW, more: object = {}): void {
  rig.upload(2, 1, name, image);
  rig.done("put_promise");
  prepare(rig, mib, image, more);
}

const phaseOf = (rig: Rig, name: string) => rig.node.downloads.running.get(pathOf(name))?.phase.kind;

test("an image that would eat the reserve is given up after one more look, and taken again when it fits", () => {
  const rig = server(9);
  upload(rig, "y", 8);
  expect(phaseOf(rig, "y")).toBe("resting");
  rig.wait(1_000);
  look(rig, 9);
  prepare(rig, 8);
  expect(sentFrames(rig.all).at(-1)).toMatchObject(REFUSED);
  expect(Object.fromEntries(rig.node.problems.list)).toEqual({
    "download /site/y": expect.stringMatching(
      /^the image needs 8 MiB, and 7 MiB are free beyond the reserve/,
    ),
  });
  const isKeptOut = () =>
    isAvoided(rig.node.downloads, pathOf("y"), { image: NEW, timestamp: WALL }, rig.now().mono);
  look(rig, 9);
  expect(isKeptOut()).toBe(true);
  look(rig, 10);
  expect([isKeptOut(), rig.node.problems.list.size]).toEqual([false, 0]);
});

test("room that was made just before the upload counts", () => {
  const rig = server(9);
  upload(rig, "y", 8);
  rig.wait(1_000);
  look(rig, 10);
  prepare(rig, 8);
  expect([phaseOf(rig, "y"), rig.node.problems.list.size]).toEqual(["blocks", 0]);
});

test("an image that is larger than the disk is given up at once", () => {
  const rig = server(60);
  upload(rig, "y", 63);
  expect(sentFrames(rig.all).at(-1)).toMatchObject(REFUSED);
});

test.each([false, true])("two downloads do not get the same room; a look between them: %s", (isLooked) => {
  const rig = server(9);
  upload(rig, "y", 4);
  if (isLooked) look(rig, 9);
  upload(rig, "z", 4, OTHER);
  expect([phaseOf(rig, "y"), phaseOf(rig, "z")]).toEqual(["blocks", "resting"]);
});

test("linked files take no room, and copied ones do", () => {
  const whole = stageLacking(8 * BLOCKS_OF_MIB, []);
  const [linking, copying] = [server(3), server(3)];
  upload(linking, "y", 8, NEW, { ...whole, linkedBytes: 8 * MIB });
  upload(copying, "y", 8, NEW, { ...whole, reusedBytes: 8 * MIB });
  expect([phaseOf(linking, "y"), phaseOf(copying, "y")]).toEqual(["committing", "resting"]);
  expect(copying.all).toContainEqual(
    expect.objectContaining({ request: expect.objectContaining({ copyBytesMax: 1.5 * MIB }) }),
  );
});

test.each([
  ["an empty one", 0, 20, "committing"],
  ["a small one", 0.5, 20, "blocks"],
  ["no smaller one that takes most of what is left", 1, 20, undefined],
  ["no larger one", 0.5, 0.25, undefined],
])("below the reserve a version is replaced by %s", (_, mib, replacedMib, phase) => {
  const rig = server(1.5);
  upload(rig, "x", mib, NEW, { replacedBytes: replacedMib * MIB });
  expect(phaseOf(rig, "x")).toBe(phase);
  if (phase === undefined) expect(sentFrames(rig.all).at(-1)).toMatchObject(REFUSED);
});

test("a download that has begun goes on below the reserve, also after an error of the disk", () => {
  const rig = server(9);
  upload(rig, "y", 1, NEW, stageLacking(BLOCKS_OF_MIB, []));
  rig.disk("commit", { ok: false, code: "stage_incomplete", detail: "" });
  look(rig, 1);
  rig.wait(1_000);
  prepare(rig, 1);
  expect(phaseOf(rig, "y")).toBe("blocks");
});

test("copies that a stage has made before it waits count as its own", () => {
  const rig = server(5);
  const whole = stageLacking(4 * BLOCKS_OF_MIB, []);
  upload(rig, "y", 4, NEW, { ...whole, reusedBytes: 4 * MIB });
  rig.wait(1_000);
  look(rig, 1);
  prepare(rig, 4, NEW, whole);
  expect(rig.node.problems.list.get("download /site/y")).toMatch(/needs 4 MiB, and 3 MiB are free/);
});
