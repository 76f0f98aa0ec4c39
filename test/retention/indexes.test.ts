import { expect, test } from "vitest";
import { done, placeAt, plant, started, seal, upload, worlds } from "../storage/world.ts";

test.each(worlds)(
  "in $world an index is listed by its folder and goes when it is dropped",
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
    expect(complete).toBe(false); // states of a directory that is not configured any more
    world.end();
  },
);
