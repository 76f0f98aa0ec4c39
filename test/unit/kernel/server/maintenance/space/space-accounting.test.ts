/** Tests the arithmetic of space reservations. Sizes are in blocks, and the disk reserves 100 blocks and 100 inodes. */
import { expect, test } from "vitest";
import type { Download } from "../../../../../../kernel/block-scheduling/download-state.ts";
import type { DiskSpace } from "../../../../../../kernel/boundary/event.ts";
import type { MonoMs } from "../../../../../../kernel/core/model/ids.ts";
import {
  handleFailedWrite,
  isMeasured,
  recomputeReservations,
  requestMeasurement,
  reserveSpace,
  updateReservation,
  withSpaceLimit,
} from "../../../../../../kernel/server/maintenance/space/space-reservations.ts";
import type { DiskRequest } from "../../../../../../kernel/storage/disk-requests.ts";
import { createStory } from "../../../../../support/story/interpreter.ts";
import { imageOf, stageWithMissingBlocks } from "../../../node-rig.ts";

const BLOCK = 32_768;
const COPIES = { pendingCopies: { diskBytes: 4 * BLOCK }, pendingInodes: 4 };
const RETAINED = "always delete_old: done delete_old\nput r R@0; put r S@1; skip 1h";

/** Returns a disk that has this much space above its reserve. */
function diskOf(blocks: number, inodes = 100, countsLinks = false) {
  return {
    root: "/srv/site",
    identity: "1:1",
    totalBytes: 3_200 * BLOCK,
    freeBytes: (100 + blocks) * BLOCK,
    inodes: { total: 3_200, free: 100 + inodes, countsLinks },
  };
}

/** Starts two downloads of ten blocks. The second is in another directory on the same disk. */
function setUp(disk: object, commands = "") {
  const story = createStory("has a A@-1; start other site keepVersions=1", ...commands.split("\n"));
  for (const path of ["a B@0", "/other/b C@0"])
    story.run(`upload ${path}; done put_promise load_index blocks=10`);
  const { node } = story.scene.rig;
  const [first, second] = [...node.downloads.running.values()] as [Download, Download];
  const measure = (next = disk, identity = "1:2") =>
    recomputeReservations(node, [next, { ...next, root: "/srv/other", identity }] as DiskSpace[]);
  const limit = (download = first, kind = "prepare_stage") =>
    withSpaceLimit(node, download, { kind } as DiskRequest) as DiskRequest<"prepare_stage">;
  measure();
  return {
    node,
    story,
    first,
    second,
    measure,
    limit,
    wait: (ms: number) => void (node.now = { ...node.now, mono: (node.now.mono + ms) as MonoMs }),
    reserve: (fields = {}, download = first) =>
      reserveSpace(node, download, {
        ...stageWithMissingBlocks(10, [...Array(10).keys()]),
        ...fields,
      } as never),
    finish: (kind: string, code: string | null) =>
      updateReservation(node, first, { kind } as never, { ok: code === null, code } as never),
    /** Returns the unreserved blocks and inodes, of which a huge stage is advanced half. */
    left() {
      const { copyBytesMax, copyInodesMax } = limit({
        ...second,
        index: { ...second.index!, entryCount: 1e6 },
      });
      return [(2 * copyBytesMax!) / BLOCK, 2 * copyInodesMax!];
    },
  };
}
type Server = ReturnType<typeof setUp>;

test.each<[string, object, number, number, boolean?]>([
  ["missing blocks", { newInodes: 2 }, 10, 2],
  ["copies", { ...COPIES, reusedBytes: 2 * BLOCK, newLinks: 6 }, 16, 4],
  ["links that take inodes", { ...COPIES, newLinks: 6 }, 14, 6, true],
  ["a version as large as the old one", { newInodes: 2, replacedBytes: 10 * BLOCK }, 10, 2],
  ["a smaller version", { newInodes: 2, replacedBytes: 10 * BLOCK + 1 }, -80, -96],
  ["directories alone", { ...stageWithMissingBlocks(10, []), newInodes: 2, directoryBytes: BLOCK }, -98, -96],
])("requires exactly the space for %s", (_, stage, blocks, inodes, countsLinks) => {
  const outcomes = [
    [blocks, inodes],
    [blocks - 1, inodes],
    [blocks, inodes - 1],
  ].map(([a, b]) => setUp(diskOf(a!, b, countsLinks)).reserve(stage));
  expect(outcomes).toEqual(["now", "later", "later"]);
});

test("lets a repair use the reserve", () => {
  const { reserve, first } = setUp(diskOf(-80));
  expect(reserve({}, { ...first, pending: { ...first.pending, image: imageOf(1) } })).toBe("now");
});

test.each<[string, (server: Server) => unknown, number, number]>([
  ["an advance", (s) => s.limit(), 89.75, 98],
  ["a repeated advance", (s) => [s.limit(), s.limit(), s.measure()], 89.75, 98],
  ["a failed preparation", (s) => [s.limit(), s.finish("prepare", "io")], 89.75, 98],
  [
    "a failed preparation and a measurement",
    (s) => [s.limit(), s.finish("prepare", "io"), s.measure()],
    100,
    100,
  ],
  [
    "another failure during a preparation",
    (s) => [s.limit(), s.finish("write", "io"), s.measure()],
    89.75,
    98,
  ],
  ["a reservation", (s) => [s.limit(), s.reserve({ ...COPIES, reusedBytes: BLOCK })], 85, 96],
  ["a reservation on another disk", (s) => [s.reserve(), s.measure(undefined, "2:1")], 100, 100],
  ["a refused reservation", (s) => [s.limit(), s.reserve({ newInodes: 101 }), s.measure()], 100, 100],
  ["the copies are made", (s) => [s.reserve(COPIES), s.finish("ready", null), s.measure()], 90, 100],
  ["the copies have failed", (s) => [s.reserve(COPIES), s.finish("ready", "io"), s.measure()], 86, 96],
  ["a write before the copies", (s) => [s.reserve(COPIES), s.finish("write", null), s.measure()], 86, 96],
  [
    "a block is stored",
    (s) => [
      s.story.run("done prepare_stage missing=[0 1] newInodes=2; done GetBlock write_block"),
      s.measure(),
    ],
    99,
    100,
  ],
  [
    "a block is stored and a write fails",
    (s) => [
      s.story.run("done prepare_stage missing=[0 1]; done GetBlock write_block GetBlock; fail write_block"),
      s.measure(),
    ],
    99,
    100,
  ],
])("leaves the remaining space to other downloads after %s", (_, act, blocks, inodes) => {
  const server = setUp(diskOf(100));
  act(server);
  expect(server.left()).toEqual([blocks, inodes]);
});

test("limits the copies of a finalisation, and of a preparation on a disk that reports any limit", () => {
  const { limit, reserve, measure, first, second } = setUp({ root: "/srv/site" });
  expect([limit(), limit(first, "commit")]).toEqual([{ kind: "prepare_stage" }, { kind: "commit" }]);
  measure({ ...diskOf(0, 3), totalBytes: 0 });
  expect(limit(second).copyInodesMax).toBe(1);
  measure(diskOf(100));
  reserve(COPIES);
  expect(["ready_stage", "commit", "write_block"].map((kind) => limit(first, kind).copyBytesMax)).toEqual([
    4 * BLOCK,
    4 * BLOCK,
    undefined,
  ]);
});

test("refuses a stage only after a measurement that is at least a second later", () => {
  const { node, first, reserve, wait, measure } = setUp(diskOf(9));
  const poll = () => {
    node.effects.length = 0;
    requestMeasurement(node);
    return [node.effects.length, isMeasured(node, first), reserve()];
  };
  expect(poll()).toEqual([0, false, "later"]);
  wait(999);
  measure();
  expect(poll()).toEqual([0, false, "later"]);
  wait(1);
  expect(poll()).toEqual([1, false, "later"]);
  measure();
  expect([poll(), isMeasured(node, first)]).toEqual([[0, true, "never"], false]);
});

test.each<[string, (server: Server) => unknown, boolean]>([
  ["a successful request", (s) => s.finish("load", null), true],
  ["a failed request", (s) => s.finish("load", "io"), false],
  ["a reservation", (s) => s.reserve({ replacedBytes: Infinity }), false],
  ["the end of the download", (s) => s.node.downloads.running.clear(), false],
])("decides whether a stage still awaits a measurement after %s", (_, act, expected) => {
  const server = setUp(diskOf(9));
  server.reserve();
  act(server);
  server.wait(1_000);
  server.measure();
  expect(isMeasured(server.node, server.first)).toBe(expected);
});

test.each([
  ["/srv/site", "never"],
  [null, "never"],
  ["/srv/other", "later"],
])("does not measure again if the stage's disk or the database is known to be full (%s)", (root, outcome) => {
  const { node, reserve } = setUp(diskOf(9));
  node.space.fullRoots = new Set([root as DiskSpace["root"]]);
  expect(reserve()).toBe(outcome);
});

test.each([
  [10, "1:2", "later"],
  [9, "1:2", "never"],
  [9, "2:1", "never"],
])(
  "waits for another stage's advance only if that would suffice (%i blocks, device %s)",
  (blocks, identity, outcome) => {
    const { second, limit, reserve, wait, measure } = setUp(diskOf(blocks));
    limit(second);
    reserve();
    wait(1_000);
    measure(undefined, identity);
    expect(reserve()).toBe(outcome);
  },
);

test.each<[string, (server: Server) => unknown, boolean, number?]>([
  ["may not fit", () => {}, false],
  ["ran out of space", (s) => s.finish("prepare", "no_space"), false],
  ["has completed a request", (s) => s.finish("load", null), false],
  ["failed for another reason", (s) => s.finish("prepare", "io"), true],
  ["has a reservation", (s) => [s.reserve(), s.limit()], true],
  ["has ended", (s) => [s.node.downloads.running.clear(), s.measure()], true],
  ["certainly fits", () => {}, true, 11],
  ["found the disk full", () => {}, true, 0],
])("evicts on a full disk only if no stage can be the cause: the stage %s", (_, act, evicts, blocks = 10) => {
  const server = setUp(diskOf(blocks), RETAINED);
  server.limit();
  act(server);
  server.story.run("watch log:version_evicted; space freeBytes=1");
  expect(server.story.lines).toHaveLength(Number(evicts));
});

test.each([
  [0, "1:2", 1],
  [1, "1:2", 0],
  [1, "2:1", 1],
])(
  "frees space after a failed write unless another download on the disk fails too (%i failures, device %s)",
  (failures, identity, requests) => {
    const { node, first, second, measure } = setUp(diskOf(100), RETAINED);
    measure(undefined, identity);
    [first.failures, second.failures, node.effects.length] = [1, failures, 0];
    handleFailedWrite(node, first, false);
    expect(node.effects).toMatchObject(
      Array.from({ length: requests }, () => ({ request: { kind: "count_reclaimable" } })),
    );
  },
);
