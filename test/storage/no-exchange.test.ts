import { expect, test } from "vitest";
import { adoptRequest, failing, run, worlds } from "./world.ts";

test.each(worlds)(
  "$world: a file system that cannot swap directories is refused at the start, and left as it was",
  async ({ make }) => {
    const world = await make();
    const before = world.tree(world.roots.images);
    const plain = failing(world, (call) => call.call === "rename" && call.mode === "exchange", "unsupported");
    const result = run(plain, adoptRequest(world));
    expect(result).toMatchObject({ ok: false, code: "exchange_unsupported" });
    expect(result.ok ? "" : result.detail).toMatch(
      `${world.roots.images}: the file system cannot swap two directories atomically: use one that can`,
    );
    expect(world.tree(world.roots.images)).toEqual(before);
    expect(world.openHandles()).toBe(0);
    world.end();
  },
);
