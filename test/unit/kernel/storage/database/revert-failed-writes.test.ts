/**
 * Tests that the database is reverted after a failed write of an upload record or a state file, so that a rejected
 * upload leaves no trace.
 */
import { expect, test } from "vitest";
import type { ImageId } from "../../../../../kernel/core/model/ids.ts";
import type { DiskRequest } from "../../../../../kernel/storage/disk-requests.ts";
import {
  mustRun,
  withFailingCalls,
  locationAt,
  uploadTree,
  runDiskRequest,
  type SimStorageWorld,
  createSimWorld,
  runStartup,
  signedStateOf,
} from "../storage-fixtures.ts";

const PENDING_IMAGE = "ab".repeat(32) as ImageId;
const REFUSED_IMAGE = "cd".repeat(32) as ImageId;
const PENDING = { state: signedStateOf(PENDING_IMAGE, 8), stage: "s2", mode: "replace" } as const;

/** Creates a committed image signed at time 7, optionally with a pending download signed at time 8. */
function setUp(hasDownload: boolean) {
  const world = createSimWorld("weak");
  const { image } = uploadTree(world, { file: "1" }).index;
  const place = locationAt(world);
  if (hasDownload) mustRun(world, "done", { kind: "put_promise", place, ...PENDING });
  const revert: DiskRequest<"revert_records"> = {
    kind: "revert_records",
    place,
    committed: { state: signedStateOf(image, 7) },
    pending: hasDownload ? PENDING : null,
    published: { timestamp: 7, image },
    refusedStages: ["s3"],
    resignedImages: [image, PENDING_IMAGE],
  };
  return { world, image, place, revert };
}

function recordsAfterPowerCut(world: SimStorageWorld) {
  world.disk.crash(() => 0);
  return runStartup(world).found.map(({ committed, promised, published }) => ({
    committed,
    promised,
    published,
  }));
}

const WRITES: Record<string, (fixture: ReturnType<typeof setUp>) => DiskRequest> = {
  "a new signature of the committed image": ({ place, image }) => ({
    kind: "put_state",
    place,
    state: signedStateOf(image, 9),
    supersedes: "s2",
  }),
  "an upload of another image": ({ place }) => ({
    kind: "put_promise",
    place,
    state: signedStateOf(REFUSED_IMAGE, 9),
    stage: "s3",
    mode: "replace",
  }),
  "a new signature of the download": ({ place, revert }) => ({
    kind: "put_promise",
    place,
    state: signedStateOf(PENDING_IMAGE, 9),
    stage: revert.pending?.stage ?? "s3",
    mode: "replace",
  }),
};

const CASES = Object.entries(WRITES).flatMap(([name, write]) =>
  [true, false].map((hasDownload) => ({ name, write, hasDownload })),
);

test.each(CASES)(
  "the database is restored after a failed write of $name, whichever file-system call failed (download running: $hasDownload)",
  ({ write, hasDownload }) => {
    const expected = recordsAfterPowerCut(setUp(hasDownload).world);
    let failures = 0;
    for (let firstFailing = 0; ; firstFailing++) {
      const fixture = setUp(hasDownload);
      let calls = 0;
      // The disk keeps failing, so the routine cannot clean up after itself.
      const broken = withFailingCalls(
        fixture.world,
        ({ call }) => call !== "close" && calls++ >= firstFailing,
      );
      if (runDiskRequest(broken, write(fixture)).ok) break;
      failures += 1;
      mustRun(fixture.world, "done", fixture.revert);
      expect(recordsAfterPowerCut(fixture.world), `failing from call ${firstFailing}`).toEqual(expected);
    }
    expect(failures).toBeGreaterThan(5);
  },
);

test("reverting a rejected upload does not touch database records that the upload did not write", () => {
  const { world, image, place, revert } = setUp(false);
  mustRun(world, "done", { kind: "put_state", place, state: signedStateOf(image, 9), supersedes: null });
  mustRun(world, "done", { kind: "put_promise", place, ...PENDING, state: signedStateOf(PENDING_IMAGE, 10) });
  mustRun(world, "done", { ...revert, resignedImages: [REFUSED_IMAGE] });
  expect(recordsAfterPowerCut(world)).toMatchObject([
    { committed: signedStateOf(image, 9), promised: { stage: "s2" }, published: { timestamp: 9 } },
  ]);
});

test("reverting a rejected upload does not recreate an upload record that a commit has since renamed to the state file", () => {
  const { world, revert } = setUp(false);
  const { image } = uploadTree(world, { file: "2" }, { timestamp: 8, mode: "replace", stage: "s2" }).index;
  mustRun(world, "done", { ...revert, pending: { ...PENDING, state: signedStateOf(image, 8) } });
  expect([...world.tree(world.roots.db).keys()].filter((name) => name.endsWith(".new.state"))).toEqual([]);
});
