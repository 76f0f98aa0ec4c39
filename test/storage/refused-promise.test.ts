/**
 * Tests that the upload record of a first upload survives when the disk fails while a second upload to the same path is
 * being recorded.
 */
import { expect, test } from "vitest";
import type { ImageId } from "../../kernel/ids.ts";
import { codeOf, done, failing, placeAt, run, stateOf, type World, worlds } from "./world.ts";

const PROMISE = "signatures/key/group/app.new.state";
const [FIRST, SECOND] = ["11".repeat(32), "22".repeat(32)] as [ImageId, ImageId];

/**
 * Returns a world in which every sync fails from the `nth` onwards. A write syncs the ancestor directories, the file,
 * and then its parent.
 */
function failingFrom(world: World, nth: number): World {
  let syncs = 0;
  return failing(world, ({ call }) => call === "sync" && ++syncs >= nth);
}

test.each(worlds)("keeps the previous upload record whichever sync fails: $world", async ({ make }) => {
  const world = await make();
  const place = placeAt(world);
  const put = (image: ImageId, time: number) =>
    ({
      kind: "put_promise",
      place,
      state: stateOf(image, time),
      stage: `s${time}`,
      mode: "replace",
    }) as const;
  done(world, "done", put(FIRST, 1));
  const before = world.tree(world.roots.db);
  let nth = 1;
  for (; codeOf(run(failingFrom(world, nth), put(SECOND, 2))) === "io"; nth++)
    expect(world.tree(world.roots.db)).toEqual(before);
  expect(nth).toBeGreaterThan(3);
  expect(world.tree(world.roots.db).get(PROMISE)).not.toBe(before.get(PROMISE));
  expect(world.tree(world.roots.db).size).toBe(before.size);
  expect(world.openHandles()).toBe(0);
  world.end();
});
