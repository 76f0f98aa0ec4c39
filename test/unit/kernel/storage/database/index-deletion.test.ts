/** Tests the disk requests that garbage collection uses to list and delete stored indexes. */
import { expect, test } from "vitest";
import {
  mustRun,
  locationAt,
  populateTree,
  runStartup,
  sealSource,
  runUpload,
  STORAGE_WORLDS,
} from "../storage-fixtures.ts";

test.each(STORAGE_WORLDS)(
  "garbage collection can list a stored index and delete it, and deleting it twice is harmless: $world",
  async ({ make }) => {
    const world = await make();
    populateTree(world, world.roots.source, { file: "1" });
    const sealed = sealSource(world);
    const { image } = sealed.index;
    const directory = image.slice(0, 2);
    runUpload(world, { place: locationAt(world), sealed, stage: "s1", mode: "append" });
    const listed = () => mustRun(world, "images", { kind: "list_indexes", folder: directory }).images;
    expect(mustRun(world, "folders", { kind: "list_index_folders" }).folders).toEqual([directory]);
    expect(listed()).toEqual([image]);
    mustRun(world, "done", { kind: "drop_index", image });
    mustRun(world, "done", { kind: "drop_index", image });
    expect(listed()).toEqual([]);
    expect(mustRun(world, "images", { kind: "list_indexes", folder: "zz" }).images).toEqual([]);
    expect(runStartup(world).complete).toBe(true);
    world.restart();
    const { complete } = mustRun(world, "recovered", { kind: "recover", keys: [], tag: "r2" });
    expect(complete).toBe(false); // Some state files belong to a directory that is no longer configured.
    world.end();
  },
);
