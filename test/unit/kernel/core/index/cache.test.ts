/** Tests the eviction order and the memory limit of the index cache. */
import { expect, test } from "vitest";
import {
  bytesOfIndex,
  cachedIndex,
  cacheIndex,
  createIndexCache,
  evictIndex,
} from "../../../../../kernel/core/index/cache.ts";
import { indexOf } from "../../client/update/scripted-routine.ts";

test.each([
  [2, "+a +b +c +d", "cd"],
  [2, "+a +b ?a +c", "ac"],
  [2, "+a +a +b", "ab"],
  [2, "+a +b -b -d +c", "ac"],
  [0, "+a +b", "b"],
])("a cache for %i indexes keeps the most recently used after %s", (count, steps, expected) => {
  const cache = createIndexCache(count * bytesOfIndex(indexOf("")));
  for (const [sign, image] of steps.split(" "))
    if (sign === "+") cacheIndex(cache, indexOf(image));
    else (sign === "?" ? cachedIndex : evictIndex)(cache, image);
  expect(["a", "b", "c", "d"].map((image) => cachedIndex(cache, image)?.image).join("")).toBe(expected);
});
