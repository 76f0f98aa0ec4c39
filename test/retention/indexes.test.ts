/** Tests the disk requests that garbage collection uses to list and delete stored indexes. */
import { expect, test } from "vitest";
import { done, placeAt, plant, started, seal, upload, worlds } from "../storage/world.ts";

test.each(worlds)(
  "lists a stored index under its directory and deletes it idempotently in $world",
  async ({ make }) => {
    const world = await make();
    plant(world, world.roots.source, { file: "1" });
    const sealed = seal(world);
    const { image } = sealed.index;
    const folder = image.slice(0, 2);
    upload(world, { place: placeAt(world), sealed, stage: "s1", mode: "append" });
    const listed = () => done(world, "images", { kind: "list_indexes", folder }).images;
    expect(done(world, "folders", { kind: "list_index_folders" }).folders).toEqual([folder]);
    expect(listed()).toEqual([image]);
    done(world, "done", { kind: "drop_index", image });
    done(world, "done", { kind: "drop_index", image });
    expect(listed()).toEqual([]);
    expect(done(world, "images", { kind: "list_indexes", folder: "zz" }).images).toEqual([]);
    expect(started(world).complete).toBe(true);
    world.restart();
    const { complete } = done(world, "recovered", { kind: "recover", keys: [], tag: "r2" });
    expect(complete).toBe(false); // Some state files belong to a directory that is no longer configured.
    world.end();
  },
);
