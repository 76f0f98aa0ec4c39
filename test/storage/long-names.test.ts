/**
 * Tests images whose names are too long for the usual prefixes and suffixes of temporary files. 0.6.12 accepted such
 * names, so they must keep working.
 */
import { beforeEach, describe, expect, test } from "vitest";
import type { VPath } from "../../kernel/ids.ts";
import {
  below,
  done,
  fileName,
  freshWorld,
  grown,
  placeAt,
  plant,
  put,
  restarted,
  run,
  type Sealed,
  sealedOf,
  stateOf,
  upload,
  worlds,
} from "./world.ts";

/** `NAME.new.state` is exactly 255 bytes for these names, which differ only in their last letter. */
const NAMES = ["a", "b"].map((last) => `${"n".repeat(244)}${last}`);
const PATHS = NAMES.map((name) => `/key/group/${name}` as VPath);
const GARDEN = { file: "1" };

describe.each(worlds)("$world", ({ make }) => {
  const world = freshWorld(make);
  let sealed: Sealed;
  beforeEach(() => {
    sealed = sealedOf(world, GARDEN);
    for (const path of PATHS) upload(world, { place: placeAt(world, path), sealed });
  });

  const images = () => below(world.tree(world.roots.images), "group");

  test("replaces two long-named images independently and leaves no temporary files", () => {
    const gardens = NAMES.map((name) => ({ file: name }));
    for (const [at, path] of PATHS.entries()) {
      put(world, gardens[at] ?? {}, { place: placeAt(world, path), stage: "s2", mode: "replace" });
    }
    for (const path of PATHS)
      done(world, "done", { kind: "delete_old", place: placeAt(world, path), stage: "s2" });
    expect([...images().keys()]).toEqual(NAMES.flatMap((name) => [name, `${name}/file`]));
    for (const [at, name] of NAMES.entries()) expect(below(images(), name)).toEqual(grown(gardens[at] ?? {}));
  });

  test("startup reports long-named images as missing, and they can be downloaded again", () => {
    plant(world, world.roots.images, {});
    const { found, problems } = restarted(world);
    expect(found).toMatchObject(PATHS.map((path) => ({ path, missing: true })));
    expect(problems).toEqual([]);
    for (const path of PATHS) upload(world, { place: placeAt(world, path), sealed, stage: "s2" });
    for (const name of NAMES) expect(below(images(), name)).toEqual(grown(GARDEN));
  });

  test("backs up a corrupted state file that has a long name", () => {
    plant(
      world,
      world.roots.db,
      { [`${NAMES[0]}.state`]: "x" },
      ["signatures", "key", "group"].map(fileName),
    );
    const { problems } = restarted(world);
    expect(problems).toEqual([expect.stringContaining("cannot be read as a state; kept as .nnn")]);
  });

  test("re-signs and removes long-named images", () => {
    const { image } = sealed.index;
    for (const path of PATHS) {
      const place = placeAt(world, path);
      done(world, "done", { kind: "put_state", place, state: stateOf(image, 8), supersedes: null });
      done(world, "done", { kind: "remove", place, floor: { timestamp: 8, image }, stage: "s3" });
    }
    expect(images().size).toBe(4);
    for (const path of PATHS)
      done(world, "done", { kind: "delete_old", place: placeAt(world, path), stage: "s3" });
    expect([...images()]).toEqual([]);
  });

  test("replaces an image in a directory whose name has the maximum length", () => {
    const folder = "g".repeat(255);
    const place = placeAt(world, `/key/${folder}/app` as VPath);
    for (const stage of ["s1", "s2"]) upload(world, { place, sealed, stage, mode: "replace" });
    expect(below(below(world.tree(world.roots.images), folder), "app")).toEqual(grown(GARDEN));
  });

  test("fails with name_too_long when the upload record's name does not fit", () => {
    const place = placeAt(world, `/key/group/${"n".repeat(246)}` as VPath);
    const state = stateOf(sealed.index.image, 7);
    const promised = run(world, { kind: "put_promise", place, state, stage: "s1", mode: "append" });
    expect(promised).toMatchObject({ ok: false, code: "name_too_long" });
  });
});
