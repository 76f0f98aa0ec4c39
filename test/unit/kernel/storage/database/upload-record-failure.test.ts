/**
 * Tests that the upload record of a first upload survives when the disk fails while a second upload to the same path is
 * being recorded.
 */
import { expect, test } from "vitest";
import type { ImageId } from "../../../../../kernel/core/model/ids.ts";
import {
  resultCodeOf,
  mustRun,
  withFailingCalls,
  locationAt,
  runDiskRequest,
  signedStateOf,
  type StorageWorld,
  STORAGE_WORLDS,
} from "../storage-fixtures.ts";

const UPLOAD_RECORD = "signatures/key/group/app.new.state";
const [FIRST, SECOND] = ["11".repeat(32), "22".repeat(32)] as [ImageId, ImageId];

/**
 * Returns a world in which every sync fails from the `nth` onwards. A write syncs the ancestor directories, the file,
 * and then its parent.
 */
function failingFrom(world: StorageWorld, nth: number): StorageWorld {
  let syncs = 0;
  return withFailingCalls(world, ({ call }) => call === "sync" && ++syncs >= nth);
}

test.each(STORAGE_WORLDS)(
  "the first upload's record survives when any sync fails while a second upload to the path is being recorded: $world",
  async ({ make }) => {
    const world = await make();
    const place = locationAt(world);
    const recordRequest = (image: ImageId, time: number) =>
      ({
        kind: "put_promise",
        place,
        state: signedStateOf(image, time),
        stage: `s${time}`,
        mode: "replace",
      }) as const;
    mustRun(world, "done", recordRequest(FIRST, 1));
    const before = world.tree(world.roots.db);
    let nth = 1;
    for (; resultCodeOf(runDiskRequest(failingFrom(world, nth), recordRequest(SECOND, 2))) === "io"; nth++)
      expect(world.tree(world.roots.db)).toEqual(before);
    expect(nth).toBeGreaterThan(3);
    expect(world.tree(world.roots.db).get(UPLOAD_RECORD)).not.toBe(before.get(UPLOAD_RECORD));
    expect(world.tree(world.roots.db).size).toBe(before.size);
    expect(world.openHandles()).toBe(0);
    world.end();
  },
);
