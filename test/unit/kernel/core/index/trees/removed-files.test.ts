/** Tests the count of removed files against a reference that compares sets of paths. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { entryOf } from "../../../../../../kernel/core/index/accessors.ts";
import type { IndexBody } from "../../../../../../kernel/core/index/builder.ts";
import { MANIFEST_DIRECTORY } from "../../../../../../kernel/core/index/retain-manifest.ts";
import { findCommonRanges } from "../../../../../../kernel/core/index/trees/common-ranges.ts";
import { countRemovedFiles } from "../../../../../../kernel/core/index/trees/removed-files.ts";
import { anyTree, indexOf, mixTrees } from "../../../tree-fixtures.ts";

function filesOf(index: IndexBody): readonly string[] {
  const entries = Array.from({ length: index.entryCount }, (_, at) => entryOf(index, at));
  return entries.filter(({ kind }) => kind !== "directory").map(({ path }) => path);
}

test("counts the files and links that only the older tree has, with any subset of the common ranges", async () => {
  await fc.assert(
    fc.property(anyTree, anyTree, fc.nat(5), (one, two, left) => {
      const [before, after] = [indexOf(one), indexOf(mixTrees(one, two, left))];
      const expected = filesOf(before).filter((path) => !filesOf(after).includes(path)).length;
      const ranges = findCommonRanges(before, after);
      for (const known of [ranges, ranges.filter((_, at) => at % 2 === 1), []])
        expect(countRemovedFiles(before, after, known)).toBe(expected);
    }),
    { numRuns: 300 },
  );
});

test("does not count the manifest of `retain`", () => {
  const file = { size: 1, mark: 1, executable: false };
  const before = indexOf({ "/a": file, [`${MANIFEST_DIRECTORY}/period-1`]: file });
  expect(countRemovedFiles(before, indexOf({}), [])).toBe(1);
});
