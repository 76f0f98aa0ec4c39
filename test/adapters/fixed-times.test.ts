/** Reproducible file system images give every release the same whole-second timestamps, so the digest cache must not trust those. */
import { afterEach, expect, test, vi } from "vitest";
import { last } from "../../adapters/disk/stat.ts";
import type { Known } from "../../kernel/storage/known-digests.ts";
import { done, fileName, freshWorld, plant, realWorld, seal } from "../storage/world.ts";

const world = freshWorld(realWorld);
afterEach(() => {
  vi.useRealTimers();
  vi.restoreAllMocks();
});

test.each([
  [false, 0],
  [true, 300],
])("with fixed timestamps %s, a second scan has to read %i files again", (hasFixedTimes, unknown) => {
  if (hasFixedTimes) vi.spyOn(last, "changedMs").mockReturnValue(1_700_000_000_000);
  vi.useFakeTimers({ toFake: ["Date"], now: Date.now() + 60_000 });
  const { source: root, db } = world.roots;
  plant(world, root, Object.fromEntries(Array.from({ length: 300 }, (_, at) => [`${at}`, ""])));
  const shelf = { folder: db, file: fileName("source.digests") };
  const walk = () => done(world, "tree", { kind: "walk", root, shelf }).known as Known;
  const { index: tree, text } = seal(world);
  done(world, "done", { kind: "keep_digests", known: walk(), tree, text });
  const { found, older } = walk();
  expect(found.filter((isFound) => isFound === 0)).toHaveLength(unknown);
  // With fixed timestamps, the cached directory listing is not reused either.
  expect(older?.runs).toHaveLength(hasFixedTimes ? 0 : 1);
});
