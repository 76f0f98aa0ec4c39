/** Images of names so long that nothing fits around them: 0.6.12 has taken them, and they are served like others. */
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

/** `NAME.new.state` has 255 bytes. The names differ in their last letter alone. */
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

  test("they are replaced, each by its own, and nothing is left beside them", () => {
    const gardens = NAMES.map((name) => ({ file: name }));
    for (const [at, path] of PATHS.entries()) {
      put(world, gardens[at] ?? {}, { place: placeAt(world, path), stage: "s2", mode: "replace" });
    }
    for (const path of PATHS)
      done(world, "done", { kind: "delete_old", place: placeAt(world, path), stage: "s2" });
    expect([...images().keys()]).toEqual(NAMES.flatMap((name) => [name, `${name}/file`]));
    for (const [at, name] of NAMES.entries()) expect(below(images(), name)).toEqual(grown(gardens[at] ?? {}));
  });

  test("a start finds them, and one that is gone is promised and fetched again", () => {
    plant(world, world.roots.images, {});
    const { found, problems } = restarted(world);
    expect(found).toMatchObject(PATHS.map((path) => ({ path, missing: true })));
    expect(problems).toEqual([]);
    for (const path of PATHS) upload(world, { place: placeAt(world, path), sealed, stage: "s2" });
    for (const name of NAMES) expect(below(images(), name)).toEqual(grown(GARDEN));
  });

  test("a state that is damaged is kept under another name", () => {
    plant(
      world,
      world.roots.db,
      { [`${NAMES[0]}.state`]: "x" },
      ["signatures", "key", "group"].map(fileName),
    );
    const { problems } = restarted(world);
    expect(problems).toEqual([expect.stringContaining("cannot be read as a state; kept as .nnn")]);
  });

  test("a signature more is stored, and they are removed one by one", () => {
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

  test("what is in a folder whose name has no room for that is brought again", () => {
    const folder = "g".repeat(255);
    const place = placeAt(world, `/key/${folder}/app` as VPath);
    for (const stage of ["s1", "s2"]) upload(world, { place, sealed, stage, mode: "replace" });
    expect(below(below(world.tree(world.roots.images), folder), "app")).toEqual(grown(GARDEN));
  });

  test("where a promise has no room the disk says so", () => {
    const place = placeAt(world, `/key/group/${"n".repeat(246)}` as VPath);
    const state = stateOf(sealed.index.image, 7);
    const promised = run(world, { kind: "put_promise", place, state, stage: "s1", mode: "append" });
    expect(promised).toMatchObject({ ok: false, code: "name_too_long" });
  });
});
