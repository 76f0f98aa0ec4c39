/** Two uploads of one path: the disk fails for the second one, and the first one is still promised. */
import { expect, test } from "vitest";
import type { ImageId } from "../../kernel/ids.ts";
import { codeOf, done, failing, placeAt, run, stateOf, type World, worlds } from "./world.ts";

const PROMISE = "signatures/key/group/app.new.state";
const [FIRST, SECOND] = ["11".repeat(32), "22".repeat(32)] as [ImageId, ImageId];

/** Every sync fails from the `nth` on: of the folders on the way, of the file, of the folder that has its name. */
function failingFrom(world: World, nth: number): World {
  let syncs = 0;
  return failing(world, ({ call }) => call === "sync" && ++syncs >= nth);
}

test.each(worlds)("whichever sync fails: $world", async ({ make }) => {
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
