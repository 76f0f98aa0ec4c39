/** Tests when a download may trust the verified-file cache, and that a commit evicts the index that it replaces. */
import { expect, test } from "vitest";
import { DEFAULT_LIMITS } from "../../../../../../kernel/boundary/config.ts";
import { setRetainedVersions } from "../../../../../../kernel/server/state/releases/history.ts";
import { markDamaged } from "../../../../../../kernel/server/maintenance/scrub/scrub-scheduler.ts";
import {
  createRig,
  foundImage,
  imageOf,
  indexOf,
  pathOf,
  type Rig,
  START_WALL_MS,
  stageWithMissingBlocks,
  stateOf,
} from "../../../node-rig.ts";

/** A file of this many blocks reaches the default of `verifiedCacheBytesMin`. */
const BLOCKS = 8;

function startWithImages(): Rig {
  const rig = createRig();
  rig.start(
    ["a", "sibling"].map((name, nth) =>
      foundImage(pathOf(name), stateOf(imageOf(nth + 1), START_WALL_MS - 1)),
    ),
  );
  rig.open(2);
  return rig;
}

/** Uploads an image to `/site/a`, up to the request that prepares its stage. */
function upload(rig: Rig, image: number, blocks = BLOCKS): void {
  rig.upload(2, image, "a", imageOf(image), START_WALL_MS + image);
  rig.done("put_promise");
  rig.done("load_index", { kind: "index", index: indexOf(imageOf(image), blocks) });
}

function cacheModeOf(rig: Rig, kind: "prepare_stage" | "commit"): string | undefined {
  const request = rig.pending.find((each) => each.request.kind === kind)?.request;
  if (request?.kind !== kind) throw new Error(`no ${kind} request`);
  return request.verifiedCache;
}

test.each([
  [BLOCKS, "trust"],
  [1, undefined],
])(
  "an update to an image of %i blocks prepares and commits its stage with the cache mode %s",
  (blocks, mode) => {
    const rig = startWithImages();
    upload(rig, 3, blocks);
    expect(cacheModeOf(rig, "prepare_stage")).toBe(mode);
    rig.done("prepare_stage", stageWithMissingBlocks(blocks, []));
    expect(cacheModeOf(rig, "commit")).toBe(mode);
  },
);

test.each(["a", "sibling"])("an update reads every linked file while /site/%s is damaged", (name) => {
  const rig = startWithImages();
  markDamaged(rig.node, pathOf(name), { wrong: "bit rot" });
  upload(rig, 3);
  expect(cacheModeOf(rig, "prepare_stage")).toBe("refresh");
});

test("an update reads every linked file while the live version is being verified for an uploader", () => {
  const rig = startWithImages();
  rig.upload(2, 1, "a", imageOf(1), START_WALL_MS);
  rig.done("put_state");
  upload(rig, 3);
  expect(cacheModeOf(rig, "prepare_stage")).toBe("refresh");
});

test.each([
  ["intact", "trust", () => {}],
  [
    "being verified",
    "verify",
    (rig: Rig) => {
      rig.upload(2, 1, "a", imageOf(1), START_WALL_MS);
      rig.done("put_state");
    },
  ],
  ["damaged", undefined, (rig: Rig) => markDamaged(rig.node, pathOf("a"), { wrong: "bit rot" })],
])("if the live version is %s, an update has the clone mode %s", (_, mode, prepare) => {
  const rig = startWithImages();
  prepare(rig);
  upload(rig, 3);
  expect(
    rig.pending.flatMap(({ request }) => (request.kind === "prepare_stage" ? [request.clones] : [])),
  ).toEqual([mode]);
});

test("a download reads every linked file after a disk error", () => {
  const rig = startWithImages();
  upload(rig, 3);
  rig.disk("prepare_stage", { ok: false, code: "io", detail: "" });
  rig.wait(5_000);
  if (rig.pending.some(({ request }) => request.kind === "load_index"))
    rig.done("load_index", { kind: "index", index: indexOf(imageOf(3), BLOCKS) });
  expect(cacheModeOf(rig, "prepare_stage")).toBe("refresh");
});

test("after a series of updates, only the index of the live version stays cached for serving", () => {
  const rig = startWithImages();
  for (const image of [3, 4, 5]) {
    upload(rig, image);
    rig.done("prepare_stage", stageWithMissingBlocks(BLOCKS, []));
    rig.done("commit");
  }
  expect([...rig.node.serving.indexes.indexes.keys()]).toEqual([imageOf(5)]);
});

test.each([
  [BLOCKS, "refresh"],
  [DEFAULT_LIMITS.readAtOnceBlocks + 1, "trust"],
])("a rollback to a retained image of %i blocks links its files with the cache mode %s", (blocks, mode) => {
  const rig = startWithImages();
  const version = { image: imageOf(3), timestamp: START_WALL_MS - 2, signatures: [] };
  const directory = rig.node.config.directories[0]!;
  setRetainedVersions(rig.node.history, pathOf("a"), [
    { version, directory, stage: "s1", isTakenBack: false },
  ]);
  upload(rig, 3, blocks);
  expect(cacheModeOf(rig, "prepare_stage")).toBe(mode);
});
