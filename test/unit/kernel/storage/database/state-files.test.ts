/** Tests how writes of the state file and of the upload record interact when they concern different versions. */
import { expect, test } from "vitest";
import type { ImageId } from "../../../../../kernel/core/model/ids.ts";
import { rename } from "../../../../../kernel/storage/io/syscalls.ts";
import {
  resultCodeOf,
  mustRun,
  fileName,
  inDirectory,
  PATH,
  locationAt,
  uploadTree,
  runDiskRequest,
  createSimWorld,
  runStartup,
  signedStateOf,
  FUTURE_WALL_MS,
} from "../storage-fixtures.ts";

const OTHER = "ab".repeat(32) as ImageId;
const UPLOAD_RECORD = "signatures/key/group/app.new.state";

test("re-signing the committed image deletes only the upload record that it supersedes", () => {
  const world = createSimWorld("weak");
  const sealed = uploadTree(world, { file: "1" });
  const place = locationAt(world);
  mustRun(world, "done", {
    kind: "put_promise",
    place,
    state: signedStateOf(OTHER, 8),
    stage: "s2",
    mode: "replace",
  });
  const state = signedStateOf(sealed.index.image, 9);
  mustRun(world, "done", { kind: "put_state", place, state, supersedes: "s1" });
  expect(world.tree(world.roots.db).has(UPLOAD_RECORD)).toBe(true);
  mustRun(world, "done", { kind: "put_state", place, state, supersedes: "s2" });
  expect(world.tree(world.roots.db).has(UPLOAD_RECORD)).toBe(false);
  world.disk.crash(() => 0);
  const { found } = runStartup(world);
  expect(found).toMatchObject([{ path: PATH, committed: state, promised: null }]);
  const late = runDiskRequest(world, {
    kind: "commit",
    place,
    image: OTHER,
    stage: "s2",
    mode: "replace",
    wall: FUTURE_WALL_MS,
  });
  expect(resultCodeOf(late)).toBe("index_missing");
});

test("rejects an older upload while the committed tree exists, and accepts it once the tree is gone", () => {
  const world = createSimWorld("weak");
  uploadTree(world, { file: "1" });
  const place = locationAt(world);
  const state = signedStateOf(OTHER, 6);
  const olderUpload = { kind: "put_promise", place, state, stage: "s2", mode: "replace" } as const;
  expect(resultCodeOf(runDiskRequest(world, olderUpload))).toBe("older_than_present");
  inDirectory(world, world.roots.images, "group", (dir) =>
    rename(dir, fileName("app"), dir, fileName("elsewhere"), "keep"),
  );
  expect(resultCodeOf(runDiskRequest(world, olderUpload))).toBe("fine");
});
