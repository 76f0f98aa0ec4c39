/** Tests how writes of the state file and of the upload record interact when they concern different versions. */
import { expect, test } from "vitest";
import type { ImageId } from "../../kernel/ids.ts";
import { rename } from "../../kernel/storage/calls.ts";
import {
  codeOf,
  done,
  fileName,
  inFolder,
  PATH,
  placeAt,
  put,
  run,
  simWorld,
  started,
  stateOf,
  WALL,
} from "./world.ts";

const OTHER = "ab".repeat(32) as ImageId;
const PROMISE = "signatures/key/group/app.new.state";

test("re-signing the committed image deletes only the upload record that it supersedes", () => {
  const world = simWorld("weak");
  const sealed = put(world, { file: "1" });
  const place = placeAt(world);
  done(world, "done", { kind: "put_promise", place, state: stateOf(OTHER, 8), stage: "s2", mode: "replace" });
  const state = stateOf(sealed.index.image, 9);
  done(world, "done", { kind: "put_state", place, state, supersedes: "s1" });
  expect(world.tree(world.roots.db).has(PROMISE)).toBe(true);
  done(world, "done", { kind: "put_state", place, state, supersedes: "s2" });
  expect(world.tree(world.roots.db).has(PROMISE)).toBe(false);
  world.disk.crash(() => 0);
  const { found } = started(world);
  expect(found).toMatchObject([{ path: PATH, committed: state, promised: null }]);
  const late = run(world, {
    kind: "commit",
    place,
    image: OTHER,
    stage: "s2",
    mode: "replace",
    again: false,
    wall: WALL,
  });
  expect(codeOf(late)).toBe("index_missing");
});

test("rejects an older upload while the committed tree exists, and accepts it once the tree is gone", () => {
  const world = simWorld("weak");
  put(world, { file: "1" });
  const place = placeAt(world);
  const state = stateOf(OTHER, 6);
  const smaller = { kind: "put_promise", place, state, stage: "s2", mode: "replace" } as const;
  expect(codeOf(run(world, smaller))).toBe("older_than_present");
  inFolder(world, world.roots.images, "group", (dir) =>
    rename(dir, fileName("app"), dir, fileName("elsewhere"), "keep"),
  );
  expect(codeOf(run(world, smaller))).toBe("fine");
});
