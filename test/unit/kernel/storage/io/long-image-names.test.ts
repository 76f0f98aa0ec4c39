/**
 * Tests images whose names are too long for the usual prefixes and suffixes of temporary files. 0.6.12 accepted such
 * names, so they must keep working.
 */
import { beforeEach, describe, expect, test } from "vitest";
import type { VPath } from "../../../../../kernel/core/model/ids.ts";
import {
  entriesBelow,
  mustRun,
  fileName,
  useFreshWorld,
  expectedEntriesOf,
  locationAt,
  populateTree,
  uploadTree,
  restartAndRecover,
  runDiskRequest,
  type SealedSource,
  sealTree,
  signedStateOf,
  runUpload,
  STORAGE_WORLDS,
} from "../storage-fixtures.ts";

/** `NAME.new.state` is exactly 255 bytes for these names, which differ only in their last letter. */
const NAMES = ["a", "b"].map((last) => `${"n".repeat(244)}${last}`);
const PATHS = NAMES.map((name) => `/key/group/${name}` as VPath);
const TREE_SPEC = { file: "1" };

describe.each(STORAGE_WORLDS)("$world", ({ make }) => {
  const world = useFreshWorld(make);
  let sealed: SealedSource;
  beforeEach(() => {
    sealed = sealTree(world, TREE_SPEC);
    for (const path of PATHS) runUpload(world, { place: locationAt(world, path), sealed });
  });

  const images = () => entriesBelow(world.tree(world.roots.images), "group");

  test("replaces two long-named images independently and leaves no temporary files", () => {
    const treeSpecs = NAMES.map((name) => ({ file: name }));
    for (const [at, path] of PATHS.entries()) {
      uploadTree(world, treeSpecs[at] ?? {}, {
        place: locationAt(world, path),
        stage: "s2",
        mode: "replace",
      });
    }
    for (const path of PATHS)
      mustRun(world, "done", { kind: "delete_old", place: locationAt(world, path), stage: "s2" });
    expect([...images().keys()]).toEqual(NAMES.flatMap((name) => [name, `${name}/file`]));
    for (const [at, name] of NAMES.entries())
      expect(entriesBelow(images(), name)).toEqual(expectedEntriesOf(treeSpecs[at] ?? {}));
  });

  test("startup reports long-named images as missing, and they can be downloaded again", () => {
    populateTree(world, world.roots.images, {});
    const { found, problems } = restartAndRecover(world);
    expect(found).toMatchObject(PATHS.map((path) => ({ path, missing: true })));
    expect(problems).toEqual([]);
    for (const path of PATHS) runUpload(world, { place: locationAt(world, path), sealed, stage: "s2" });
    for (const name of NAMES) expect(entriesBelow(images(), name)).toEqual(expectedEntriesOf(TREE_SPEC));
  });

  test("backs up a corrupted state file that has a long name", () => {
    populateTree(
      world,
      world.roots.db,
      { [`${NAMES[0]}.state`]: "x" },
      ["signatures", "key", "group"].map(fileName),
    );
    const { problems } = restartAndRecover(world);
    expect(problems).toEqual([expect.stringContaining("cannot be read as a state; kept as .nnn")]);
  });

  test("re-signs and removes long-named images", () => {
    const { image } = sealed.index;
    for (const path of PATHS) {
      const place = locationAt(world, path);
      mustRun(world, "done", { kind: "put_state", place, state: signedStateOf(image, 8), supersedes: null });
      mustRun(world, "done", { kind: "remove", place, floor: { timestamp: 8, image }, stage: "s3" });
    }
    expect(images().size).toBe(4);
    for (const path of PATHS)
      mustRun(world, "done", { kind: "delete_old", place: locationAt(world, path), stage: "s3" });
    expect([...images()]).toEqual([]);
  });

  test("replaces an image in a directory whose name has the maximum length", () => {
    const directory = "g".repeat(255);
    const place = locationAt(world, `/key/${directory}/app` as VPath);
    for (const stage of ["s1", "s2"]) runUpload(world, { place, sealed, stage, mode: "replace" });
    expect(entriesBelow(entriesBelow(world.tree(world.roots.images), directory), "app")).toEqual(
      expectedEntriesOf(TREE_SPEC),
    );
  });

  test("an upload fails with `name_too_long` when the file name of its upload record would be too long for the file system", () => {
    const place = locationAt(world, `/key/group/${"n".repeat(246)}` as VPath);
    const state = signedStateOf(sealed.index.image, 7);
    const result = runDiskRequest(world, { kind: "put_promise", place, state, stage: "s1", mode: "append" });
    expect(result).toMatchObject({ ok: false, code: "name_too_long" });
  });
});
