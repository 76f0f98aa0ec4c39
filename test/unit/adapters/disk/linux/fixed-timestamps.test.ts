/** Reproducible file system images give every release the same whole-second timestamps, so the digest cache must not trust those. */
import { afterEach, expect, test, vi } from "vitest";
import { lastStat } from "../../../../../adapters/disk/linux/stat.ts";
import type { DigestCacheLookup } from "../../../../../kernel/storage/source/digest-cache.ts";
import {
  mustRun,
  fileName,
  useFreshWorld,
  populateTree,
  createRealWorld,
  sealSource,
} from "../../../kernel/storage/storage-fixtures.ts";

const world = useFreshWorld(createRealWorld);
afterEach(() => {
  vi.useRealTimers();
  vi.restoreAllMocks();
});

test.each([
  [false, 0],
  [true, 300],
])(
  "the scan cache distrusts constant whole-second timestamps (present: %s), so a second scan re-reads %i files",
  (hasFixedTimes, uncachedCount) => {
    if (hasFixedTimes) vi.spyOn(lastStat, "changedMs").mockReturnValue(1_700_000_000_000);
    vi.useFakeTimers({ toFake: ["Date"], now: Date.now() + 60_000 });
    const { source: root, db } = world.roots;
    populateTree(world, root, Object.fromEntries(Array.from({ length: 300 }, (_, at) => [`${at}`, ""])));
    const scanCache = { directory: db, file: fileName("source.digests") };
    const walk = () =>
      mustRun(world, "tree", { kind: "walk", root, cacheFile: scanCache }).known as DigestCacheLookup;
    const { index: tree, text } = sealSource(world);
    mustRun(world, "done", { kind: "keep_digests", known: walk(), tree, text });
    const { found, older } = walk();
    expect(found.filter((isFound) => isFound === 0)).toHaveLength(uncachedCount);
    // With fixed timestamps, the cached directory listing is not reused either.
    expect(older?.runs).toHaveLength(hasFixedTimes ? 0 : 1);
  },
);
