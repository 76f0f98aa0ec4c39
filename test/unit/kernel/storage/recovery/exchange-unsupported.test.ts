/**
 * Tests the startup check that the file system can exchange two directories atomically, which every replace depends on.
 */
import { expect, test } from "vitest";
import { adoptRequest, withFailingCalls, runDiskRequest, STORAGE_WORLDS } from "../storage-fixtures.ts";

test.each(STORAGE_WORLDS)(
  "$world: startup rejects a file system that cannot exchange directories, and leaves it unchanged",
  async ({ make }) => {
    const world = await make();
    const before = world.tree(world.roots.images);
    const withoutExchange = withFailingCalls(
      world,
      (call) => call.call === "rename" && call.mode === "exchange",
      "unsupported",
    );
    const result = runDiskRequest(withoutExchange, adoptRequest(world));
    expect(result).toMatchObject({ ok: false, code: "exchange_unsupported" });
    expect(result.ok ? "" : result.detail).toMatch(
      `${world.roots.images}: the file system cannot swap two directories atomically: use one that can`,
    );
    expect(world.tree(world.roots.images)).toEqual(before);
    expect(world.openHandles()).toBe(0);
    world.end();
  },
);
